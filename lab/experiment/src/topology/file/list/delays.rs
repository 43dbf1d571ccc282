//! The delays in the rows of a list or table.

use std::borrow::Cow;
use std::collections::BTreeSet;

use kv_terminal::terminal::escape;

use super::sheet::{Row, Sheet};
use crate::topology::file::attribute::Attribute;
use crate::topology::file::delay::{self, DelayFault, LinkDelay};
use crate::topology::file::link_attributes::Attributes;
use crate::topology::file::number::DecimalSigns;
use crate::topology::file::problem::{EdgeListProblem, shortened};
use crate::topology::file::raw::Raw;

/// Reader for the delays of one column, whose numbers explain each other.
#[derive(Clone, Copy, Debug)]
pub(super) struct DelayColumn {
    attribute: Attribute,
    signs: DecimalSigns,
    has_semicolons: bool,
    /// Whether some value is a delay above zero. A column of weights without any has another meaning.
    has_delay: bool,
}

impl DelayColumn {
    /// Examines all values of a column.
    pub(super) fn new<'a>(
        sheet: Sheet<'_>,
        attribute: Attribute,
        values: impl Iterator<Item = Cow<'a, str>>,
    ) -> Self {
        let mut signs = DecimalSigns::default();
        let mut has_delay = false;
        for value in values {
            signs.add(delay::number_and_unit(&value).0);
            has_delay = has_delay
                || delay::parse(&value, attribute, DecimalSigns::default())
                    .is_ok_and(|delay| !delay.time.is_zero());
        }
        Self { attribute, signs, has_semicolons: sheet.is_separated_by(';'), has_delay }
    }

    /// Parses a value of this column.
    pub(super) fn read(
        self,
        raw: &mut Raw<'_>,
        line: usize,
        value: &str,
    ) -> Result<Option<LinkDelay>, EdgeListProblem> {
        if value.starts_with('{') {
            return Attributes::of_dictionary(raw, value).delay(raw);
        }
        // Spreadsheets separate by semicolons where the comma is the decimal sign.
        let has_comma = self.has_semicolons && value.contains(',');
        let signs = if has_comma { self.signs.or_comma() } else { self.signs };
        match delay::parse(value, self.attribute, signs) {
            Ok(delay) => Ok(Some(delay)),
            // Such a column holds timestamps, or the kinds of the links.
            Err(DelayFault::NoTime | DelayFault::OutOfRange)
                if self.attribute == Attribute::WEIGHT && !self.has_delay =>
            {
                raw.skip_weight(value);
                Ok(None)
            }
            Err(fault) => Err(fault.into_problem(value, Some(line))),
        }
    }
}

/// Reader for the values behind the links of a list, which has no header to explain them.
#[derive(Debug)]
pub(super) struct UnnamedValues {
    column: DelayColumn,
    /// Index of the first field behind the two nodes.
    start: usize,
    /// Whether some row has its time behind another value. That value is then no weight in any row.
    has_later_times: bool,
    /// Indices of the values that were reported as unused.
    skipped: BTreeSet<usize>,
}

impl UnnamedValues {
    pub(super) fn new<'a>(
        sheet: Sheet<'_>,
        rows: impl Iterator<Item = Row<'a>>,
        start: usize,
    ) -> Self {
        let mut has_later_times = false;
        let delays = rows.filter_map(|mut row| {
            let values = row.fields.get_mut(start..)?;
            let index = delay_index(values)?;
            has_later_times |= index > 0;
            Some(core::mem::take(&mut values[index]))
        });
        let column = DelayColumn::new(sheet, Attribute::WEIGHT, delays);
        Self { column, start, has_later_times, skipped: BTreeSet::new() }
    }

    /// Returns the delay in a row, and reports its other values.
    pub(super) fn read(
        &mut self,
        raw: &mut Raw<'_>,
        row: &Row<'_>,
    ) -> Result<Option<LinkDelay>, EdgeListProblem> {
        let Some(values @ [first, others @ ..]) = row.fields.get(self.start..) else {
            return Ok(None);
        };
        // A word behind two nodes may be a third node, or part of a name with a blank.
        if !delay::is_value(first) {
            return Err(if self.column.has_delay && others.is_empty() {
                let reason = format!(
                    "`{}` in line {} is not a time: write a time such as `12.5ms`, or leave it out; write names with \
                     blanks or commas in quotes",
                    shortened(first),
                    row.line
                );
                delay::invalid(reason)
            } else {
                EdgeListProblem::NoPair { found: values.len() + 2 }
            });
        }
        let index =
            delay_index(values).filter(|&at| !self.has_later_times || delay::is_time(&values[at]));
        if let Some(index @ 1..) = index
            && let Some(rival) = values[index + 1..].iter().find(|it| delay::is_time(it))
        {
            return Err(delay::invalid(format!(
                "`{}` and `{}` in line {} are both times: put the delay right behind the two nodes",
                shortened(&values[index]),
                shortened(rival),
                row.line
            )));
        }
        for (at, value) in values.iter().enumerate() {
            if Some(at) != index && !value.is_empty() && self.skipped.insert(at) {
                skip_unnamed(raw, value);
            }
        }
        index.map_or(Ok(None), |at| self.column.read(raw, row.line, &values[at]))
    }
}

/// Finds the delay among the values of a row: the first time with a unit, or else a number right behind the nodes.
pub(super) fn delay_index(values: &[Cow<'_, str>]) -> Option<usize> {
    let first = values.first().filter(|first| !delay::is_quantity(first)).map(|_| 0);
    values.iter().position(|value| delay::is_time(value)).or(first)
}

/// Reports a column without a heading as unused, by one of its values.
pub(super) fn skip_unnamed(raw: &mut Raw<'_>, value: &str) {
    raw.skip(|| format!("the column with `{}`", escape(&shortened(value))));
}
