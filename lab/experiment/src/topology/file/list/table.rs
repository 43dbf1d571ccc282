//! Reader for the rows below a header.

use std::borrow::Cow;

use kv_terminal::terminal::escape;

use super::columns::Columns;
use super::delays::{DelayColumn, skip_unnamed};
use super::sheet::{Row, Sheet};
use super::{link, malformed};
use crate::topology::file::attribute::{self, Attribute, Candidate, Evidence};
use crate::topology::file::delay;
use crate::topology::file::problem::{EdgeListProblem, Found, shortened};
use crate::topology::file::raw::Raw;

/// Reads the links of a table, whose header ends after `start` rows.
pub(super) fn read<'a>(
    sheet: Sheet<'a>,
    start: usize,
    columns: &Columns,
) -> Result<Raw<'a>, Found> {
    let mut raw = Raw::default();
    let last = sheet.rows().skip(start).last();
    let total = last.filter(|row| is_total(row, columns.ends)).map(|row| row.line);
    raw.remarks.extend(total.map(|line| format!("line {line} was taken for a total")));
    let rows = || sheet.rows().skip(start).filter(|row| Some(row.line) != total);
    let header_line = sheet.rows().take(start).last().map(|row| row.line);
    let delays = choose_delays(&mut raw, columns, &ColumnContents::of(rows()))
        .map_err(|problem| (header_line, problem))?
        .map(|(at, attribute)| {
            let values = rows().filter_map(|row| columns.delay_in(&row, at));
            (at, DelayColumn::new(sheet, attribute, values))
        });
    for mut row in rows() {
        let line = row.line;
        let here = |problem| (Some(line), problem);
        let mut delay = None;
        if let Some((at, column)) = delays
            && let Some(value) = columns.delay_in(&row, at)
        {
            if sheet.is_separated_by(',') && row.fields.len() > columns.names.len() {
                check_unquoted_comma(&row, at).map_err(here)?;
            }
            delay = column.read(&mut raw, line, &value).map_err(here)?;
        }
        let end = |at: usize| row.fields.get_mut(at).map(core::mem::take).unwrap_or_default();
        let [a, b] = columns.ends.map(end);
        link(&mut raw, a, b, delay).map_err(here)?;
    }
    Ok(raw)
}

/// Returns whether a row is the sum or average that a spreadsheet has below a column.
fn is_total(row: &Row<'_>, ends: [usize; 2]) -> bool {
    const LABELS: [&str; 8] =
        ["", "total", "sum", "average", "mean", "summe", "gesamt", "ergebnis"];
    let [a, b] = ends.map(|at| row.fields.get(at).map_or("", |cell| cell.trim_end_matches(':')));
    (a.is_empty() || b.is_empty()) && LABELS.contains(&format!("{a}{b}").to_lowercase().as_str())
}

/// Refuses a row with more cells than headings if its delay may continue in the next cell, as in `a,b,12,5`.
fn check_unquoted_comma(row: &Row<'_>, at: usize) -> Result<(), EdgeListProblem> {
    match &row.fields[at..] {
        [whole, rest, ..]
            if whole.parse::<u64>().is_ok() && rest.starts_with(|it: char| it.is_ascii_digit()) =>
        {
            Err(malformed(&format!(
                "`{whole},{}` in line {} may be one number or two cells: write the number with a decimal point, or \
                 give every column a heading",
                shortened(rest),
                row.line
            )))
        }
        _ => Ok(()),
    }
}

/// The kinds of values in a column.
#[derive(Clone, Debug, Default)]
struct ColumnContents<'a> {
    /// First value that is not empty.
    example: Option<Cow<'a, str>>,
    has_values: bool,
    has_times: bool,
}

impl<'a> ColumnContents<'a> {
    fn of(rows: impl Iterator<Item = Row<'a>>) -> Vec<Self> {
        let mut columns: Vec<Self> = Vec::new();
        for row in rows {
            columns.resize(columns.len().max(row.fields.len()), Self::default());
            for (column, cell) in columns.iter_mut().zip(row.fields).filter(|it| !it.1.is_empty()) {
                column.has_values = column.has_values || delay::is_value(&cell);
                column.has_times = column.has_times || delay::is_time(&cell);
                column.example.get_or_insert(cell);
            }
        }
        columns
    }
}

/// Finds the column of the delays, and reports the columns that are not used.
fn choose_delays(
    raw: &mut Raw<'_>,
    columns: &Columns,
    contents: &[ColumnContents<'_>],
) -> Result<Option<(usize, Attribute)>, EdgeListProblem> {
    let name = |at: usize| columns.names.get(at).map_or("", String::as_str);
    // A first column without a heading numbers the rows.
    let is_known = |at: usize| {
        columns.ends.contains(&at) || columns.unit == Some(at) || at == 0 && name(at).is_empty()
    };
    let others = || {
        let others = contents.iter().enumerate().filter(|(at, _)| !is_known(*at));
        others.filter_map(|(at, column)| Some((at, column, column.example.as_deref()?)))
    };
    let mut candidates: Vec<_> = others()
        .filter_map(|(at, column, example)| {
            let attribute = Attribute::classify(name(at), column.has_times)
                .filter(|it| column.has_values || it.evidence <= Evidence::RoundTrip)?;
            let name = if name(at).is_empty() { example } else { name(at) };
            Some(Candidate { attribute, name: name.to_owned(), source: at })
        })
        .collect();
    attribute::rank(&mut candidates)?;
    let chosen = candidates.first();
    if let Some(chosen) = chosen {
        raw.name_delay(&chosen.name, chosen.attribute);
    }
    for (at, _, example) in others().filter(|it| chosen.is_none_or(|chosen| chosen.source != it.0))
    {
        match name(at) {
            "" => skip_unnamed(raw, example),
            name => raw.skip(|| format!("the column `{}`", escape(&shortened(name)))),
        }
    }
    Ok(chosen.map(|chosen| (chosen.source, chosen.attribute)))
}
