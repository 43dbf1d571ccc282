//! The cells of a latency table, and their conversion to a square of round trips.

use kv_terminal::terminal::escape;

use super::caption::Meaning;
use super::cell::{self, Cells};
use crate::topology::file::delay;
use crate::topology::file::number::{DecimalSigns, describe_ambiguity};
use crate::topology::file::problem::shortened;
use crate::topology::round_trips::Row;

/// Maximum round trip, in milliseconds: twice the maximum of a uniform delay.
const ROUND_TRIP_MS_MAX: f64 = 120_000.0;

/// The line of an error, if there is one, and a reason that names the fix.
pub(super) type TableError = (Option<usize>, String);

/// A table whose rows and columns have been assigned to sites.
pub(super) struct Grid<'a> {
    /// Names of the sites, which are empty if the table has none.
    pub(super) sites: Vec<String>,
    /// Index of each column's site. `None` for a column that is skipped, such as one of averages.
    pub(super) columns: Vec<Option<usize>>,
    pub(super) rows: Vec<GridRow<'a>>,
    /// Texts around the table, the most reliable first.
    pub(super) captions: Vec<String>,
    pub(super) remarks: Vec<String>,
}

/// The times from one site, without the site's name.
pub(super) struct GridRow<'a> {
    pub(super) line: usize,
    pub(super) site: usize,
    pub(super) separator: char,
    pub(super) cells: Cells<'a>,
}

/// Round trips with a row and a column for each site, in the same order.
pub(super) struct Matrix {
    pub(super) rows: Vec<Row>,
    pub(super) meaning: Meaning,
    pub(super) remarks: Vec<String>,
}

/// The parts of each row that a file contains. Between blanks, an empty cell is invisible, so only the lengths of the
/// rows show which cells were left out.
#[derive(Clone, Copy)]
struct Layout {
    has_lower: bool,
    has_diagonal: bool,
    has_upper: bool,
}

impl Layout {
    const FULL: Self = Self { has_lower: true, has_diagonal: true, has_upper: true };
    const PARTIAL: [Self; 5] = [
        Self { has_diagonal: false, ..Self::FULL },
        Self { has_upper: false, ..Self::FULL },
        Self { has_lower: false, ..Self::FULL },
        Self { has_upper: false, has_diagonal: false, ..Self::FULL },
        Self { has_lower: false, has_diagonal: false, ..Self::FULL },
    ];

    /// Returns the columns of a row's cells. A row whose site has no column is always complete.
    fn columns(self, width: usize, diagonal: Option<usize>) -> impl Iterator<Item = usize> {
        (0..width).filter(move |&column| match diagonal {
            Some(diagonal) if column < diagonal => self.has_lower,
            Some(diagonal) if column > diagonal => self.has_upper,
            Some(_) => self.has_diagonal,
            None => true,
        })
    }
}

impl Grid<'_> {
    pub(super) fn into_matrix(self) -> Result<Matrix, TableError> {
        let (layout, meaning) = (self.layout()?, Meaning::of(&self.captions));
        let cells = self.rows.iter().flat_map(|row| &row.cells);
        let signs = DecimalSigns::of(cells.map(|cell| cell::number_and_unit(cell).0));
        let line = self.rows.first().map_or(1, |row| row.line);
        let empty =
            |name: &String| Row { name: name.clone(), line, micros: vec![None; self.sites.len()] };
        let mut rows: Vec<Row> = self.sites.iter().map(empty).collect();
        for row in &self.rows {
            rows[row.site].line = row.line;
            // Programs write bare numbers between blanks, and never separate thousands. The folder of an experiment
            // keeps its round trips in that form.
            let is_bare = row.separator == ' ' && !self.has_names();
            let signs = if is_bare { signs.or_point() } else { signs };
            for (column, text) in
                layout.columns(self.columns.len(), self.diagonal(row)).zip(&row.cells)
            {
                let Some(site) = self.columns[column] else { continue };
                rows[row.site].micros[site] =
                    parse(text, row.separator, signs, meaning).map_err(|fault| {
                        let quoted = shortened(text);
                        let column = match self.sites[site].as_str() {
                            "" => (column + 1).to_string(),
                            name => format!("`{}`", escape(name)),
                        };
                        (
                            Some(row.line),
                            format!("`{}` in column {column} {fault}", escape(&quoted)),
                        )
                    })?;
            }
        }
        if self.has_names() {
            clear_zero_triangle(&mut rows);
        }
        Ok(Matrix { rows, meaning, remarks: self.remarks })
    }

    fn has_names(&self) -> bool {
        self.sites.first().is_some_and(|name| !name.is_empty())
    }

    /// Returns the column of a row's own site.
    fn diagonal(&self, row: &GridRow<'_>) -> Option<usize> {
        self.columns.iter().position(|&site| site == Some(row.site))
    }

    /// Finds the layout that explains the lengths of all rows.
    fn layout(&self) -> Result<Layout, TableError> {
        let width = self.columns.len();
        let filled = |row: &GridRow<'_>| cell::trimmed(&row.cells).len();
        // Programs drop the separators at the end of a line. That is harmless if the row ends just before its
        // diagonal. Any other short row may have lost a cell in the middle.
        let is_full = |row: &GridRow<'_>| {
            let ends_at_diagonal = || {
                row.separator != ' '
                    && self.diagonal(row).is_some_and(|at| at == filled(row) || filled(row) == 0)
            };
            filled(row) <= width && (row.cells.len() >= width || ends_at_diagonal())
        };
        let Some(odd) = self.rows.iter().find(|row| !is_full(row)) else { return Ok(Layout::FULL) };
        let fits = |layout: Layout, row: &GridRow<'_>| {
            let columns = || layout.columns(width, self.diagonal(row));
            // Without names, only a diagonal of zeros or dashes shows that no row is missing.
            let has_diagonal = || {
                columns().zip(&row.cells).any(|(at, text)| at == row.site && cell::is_void(text))
            };
            columns().count() == filled(row) && (self.has_names() || has_diagonal())
        };
        let found =
            Layout::PARTIAL.into_iter().find(|&it| self.rows.iter().all(|row| fits(it, row)));
        found.ok_or_else(|| {
            let part = if self.has_names() { "column" } else { "line" };
            let reason = format!(
                "has {} round trips, but the matrix has {width} {part}s: write one round trip for each {part}, and - \
                 for a missing one",
                filled(odd)
            );
            (Some(odd.line), reason)
        })
    }
}

/// Marks the zeros as missing with which a program has filled the unused half of a triangular table.
fn clear_zero_triangle(rows: &mut [Row]) {
    let sites = rows.len();
    let half = |is_upper: bool| {
        (0..sites).flat_map(move |a| (0..a).map(move |b| if is_upper { (b, a) } else { (a, b) }))
    };
    let [lower, upper] =
        [false, true].map(|it| half(it).all(|(a, b)| rows[a].micros[b] == Some(0)));
    if lower != upper {
        half(upper).for_each(|(a, b)| rows[a].micros[b] = None);
    }
}

/// Parses a cell into a round trip in microseconds. `None` for a missing time, which a negative number also marks.
fn parse(
    text: &str,
    separator: char,
    signs: DecimalSigns,
    meaning: Meaning,
) -> Result<Option<u32>, String> {
    if cell::is_missing(text) {
        return Ok(None);
    }
    let (number, unit) = cell::number_and_unit(text);
    let number = match signs.parse(number) {
        // Spreadsheets separate by semicolons where the comma is the decimal sign.
        None if separator == ';' => number.replace(',', ".").parse().ok(),
        _ if signs.is_ambiguous(number) || signs.is_guess(number) => {
            return Err(describe_ambiguity(number));
        }
        parsed => parsed,
    };
    let length = delay::length_of(unit);
    let micros = number
        .filter(|_| unit.is_empty() || length.is_some())
        .map(|number| meaning.round_trip_micros(number, length))
        .filter(|&micros| micros <= ROUND_TRIP_MS_MAX * 1e3)
        .ok_or_else(|| {
            format!("is not a round trip: write milliseconds up to {ROUND_TRIP_MS_MAX}, such as 12.5, or - for a missing one")
        })?;
    // Cannot overflow: the value lies between 0 and 120 million.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    Ok((micros >= 0.0).then(|| micros.round() as u32))
}
