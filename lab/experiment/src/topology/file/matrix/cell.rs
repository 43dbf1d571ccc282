//! The cells of a latency table: splitting of lines, and the kinds of text in a cell.

use std::borrow::Cow;

use crate::topology::file::delay;
use crate::topology::file::fields::{between, is_rule, words};
use crate::topology::file::number::DecimalSigns;
use crate::topology::file::records::records;

/// Separators of cells, least ambiguous first. The space stands for any number of blanks.
pub(super) const SEPARATORS: [char; 5] = ['|', ';', '\t', ',', ' '];
/// Maximum number of lines above a table, and below it, apart from comments.
pub(super) const CAPTION_LINES_MAX: usize = 8;
/// Spellings of a missing time besides dashes, in lower case.
const MISSING: [&str; 11] =
    ["?", "na", "n/a", "#n/a", "n.a.", "nan", "null", "none", "x", "×", "/"];

pub(super) type Cells<'a> = Vec<Cow<'a, str>>;

/// Returns the lines with their numbers from 1, without comments, rules and empty rows.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    records(text).filter(|(_, line)| {
        let line = line.trim();
        // A spreadsheet saves an empty row as a line of separators.
        let is_empty = line.chars().all(|it| it == '"' || SEPARATORS.contains(&it));
        !(is_empty || line.starts_with(['#', '%']) || line.starts_with("```") || is_rule(line))
    })
}

/// Splits a line into at least one cell, and removes the emphasis of Markdown.
pub(super) fn split(line: &str, separator: char) -> Cells<'_> {
    let fields = match separator {
        ' ' => words(line, char::is_whitespace),
        '|' => {
            let inner = line.trim().strip_prefix('|').and_then(|line| line.strip_suffix('|'));
            between(inner.unwrap_or(line), '|')
        }
        mark => between(line, mark),
    };
    let mut cells = Cells::with_capacity(fields.len());
    for field in fields {
        match (cells.last_mut(), field) {
            (Some(number), unit)
                if separator == ' ' && delay::length_of(&unit).is_some() && is_time(number) =>
            {
                number.to_mut().push_str(&unit);
            }
            // A quoted name may be wrapped over several lines.
            (_, field) if field.contains('\n') => cells.push(field.replace('\n', " ").into()),
            (_, Cow::Borrowed(field)) => cells.push(field.trim_matches(['*', '`', ' ']).into()),
            (_, field) => cells.push(field),
        }
    }
    cells
}

/// Returns the cells without the empty ones at the end.
pub(super) fn trimmed<'a, 'b>(cells: &'b [Cow<'a, str>]) -> &'b [Cow<'a, str>] {
    &cells[..cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)]
}

/// Splits a cell into its number and its unit. `<1` counts as 1, and `12 ± 3 ms` as 12 ms.
pub(super) fn number_and_unit(cell: &str) -> (&str, &str) {
    let (number, unit) = delay::number_and_unit(cell.trim_start_matches(['<', '~']));
    (number.split_once('±').map_or(number, |(mean, _)| mean).trim(), unit)
}

/// Returns the number in a cell without regard to its unit or to the table's decimal sign. `None` for other text.
pub(super) fn magnitude(cell: &str) -> Option<f64> {
    let (number, unit) = number_and_unit(cell);
    let parsed =
        DecimalSigns::default().parse(number).or_else(|| number.replace(',', ".").parse().ok());
    // An IPv4 address such as 192.168.100.200 is a name, although it looks like a number with thousands.
    parsed.filter(|&number| number < 1e9 && (unit.is_empty() || delay::length_of(unit).is_some()))
}

pub(super) fn is_time(cell: &str) -> bool {
    magnitude(cell).is_some()
}

pub(super) fn is_missing(cell: &str) -> bool {
    cell.chars().all(|it| matches!(it, '-' | '–' | '—' | '−'))
        || MISSING.iter().any(|word| cell.eq_ignore_ascii_case(word))
}

/// Returns whether a cell is neither a time nor a mark for a missing time.
pub(super) fn is_word(cell: &str) -> bool {
    !is_missing(cell) && !is_time(cell)
}

/// Returns whether a cell has no time above zero, as is usual on the diagonal.
pub(super) fn is_void(cell: &str) -> bool {
    is_missing(cell) || magnitude(cell).is_some_and(|number| number <= 0.0)
}

/// Returns whether this cell of a row can be a site's time to itself, because all other times are longer.
pub(super) fn is_diagonal(cells: &[Cow<'_, str>], column: usize) -> bool {
    cells.get(column).filter(|cell| !is_void(cell)).is_none_or(|cell| {
        let times = cells.iter().filter_map(|cell| magnitude(cell));
        magnitude(cell).is_some_and(|own| times.filter(|&time| time <= own).count() == 1)
    })
}

/// Returns the words of a text in lower case, each between spaces. `US-East` and `us east` have the same key.
pub(super) fn key(text: &str) -> String {
    let words = text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty());
    format!(" {} ", words.collect::<Vec<_>>().join(" ").to_lowercase())
}
