//! The column of a list or table with the delays of its links.

use std::borrow::Cow;

use kv_config::terminal::escape;

use super::sheet::Row;
use crate::topology::file::delay::{self, Attribute, LinkDelay};
use crate::topology::file::number::DecimalSigns;

/// Reader for the delays of a column. Collects remarks for the user about its numbers.
#[derive(Debug, Default)]
pub(super) struct DelayColumn {
    signs: DecimalSigns,
    /// Number of values that are not numbers, and line of the first one.
    unreadable: Option<(usize, usize)>,
    /// First number with two possible values, and its line.
    ambiguous: Option<(usize, String)>,
    /// First number whose point may separate thousands, and its line.
    unclear: Option<(usize, String)>,
    /// Whether there are numbers without a point, so that not all have three decimals.
    has_whole: bool,
}

impl DelayColumn {
    /// Examines all rows for the decimal signs of the column with this index.
    pub(super) fn new<'a>(rows: impl Iterator<Item = Row<'a>>, column: usize) -> Self {
        let values = rows.filter_map(|mut row| row.fields.get_mut(column).map(core::mem::take));
        let numbers = values.map(|value: Cow<'_, str>| delay::number_and_unit(&value).0.to_owned());
        Self { signs: DecimalSigns::of(numbers), ..Self::default() }
    }

    /// Parses a value of a named column.
    pub(super) fn read(
        &mut self,
        line: usize,
        value: &str,
        attribute: Attribute,
    ) -> Option<LinkDelay> {
        if self.value(line, value).is_none() {
            let (count, first) = self.unreadable.unwrap_or((0, line));
            self.unreadable = Some((count + 1, first));
        }
        attribute.read(value, self.signs)
    }

    /// Parses a value of a column without a name. `None` for text that may be a node.
    pub(super) fn value(&mut self, line: usize, value: &str) -> Option<Option<LinkDelay>> {
        let number = delay::number_and_unit(value).0.trim();
        self.has_whole |= !number.contains('.');
        let noted = || Some((line, number.to_owned()));
        if self.signs.is_ambiguous(number) {
            self.ambiguous = self.ambiguous.take().or_else(noted);
        } else if self.signs.is_guess(number) {
            self.unclear = self.unclear.take().or_else(noted);
        }
        delay::value_in(value, self.signs)
    }

    pub(super) fn remarks(self) -> impl Iterator<Item = String> {
        let unreadable = self.unreadable.map(|(count, line)| {
            format!("{count} of the delays or weights are no numbers, first in line {line}")
        });
        let ambiguous = self.ambiguous.map(|(line, number)| {
            let [whole, decimal] = ["", "."].map(|sign| number.replace(['.', ','], sign));
            format!(
                "`{}` in line {line} could be thousands or decimals, so its link has no delay: write `{whole}` or \
                 `{decimal}0`",
                escape(&number)
            )
        });
        let unclear = self.unclear.filter(|_| self.has_whole).map(|(line, number)| {
            let whole = number.replace('.', "");
            format!(
                "`{}` in line {line} was read with a decimal point: write `{whole}` if it is in the thousands",
                escape(&number)
            )
        });
        [unreadable, ambiguous, unclear].into_iter().flatten()
    }
}
