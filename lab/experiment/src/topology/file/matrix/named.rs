//! Latency tables with the names of the sites in the first row and in the first column.
//!
//! The names decide which column belongs to which row, so the columns may have any order. A site may also lack its row
//! or its column, as the first and the last site of a triangular table often do.

use std::borrow::Cow;
use std::collections::BTreeSet;

use indexmap::{IndexMap, IndexSet};
use kv_terminal::terminal::escape;

use super::caption::unit_in;
use super::cell::{self, CAPTION_LINES_MAX, Cells, SEPARATORS, key};
use super::grid::{Grid, GridRow, TableError};
use crate::topology::file::list;

/// Maximum number of sites, which limits the memory that a short file can claim.
const SITES_MAX: usize = 4_096;
/// Maximum number of words in a name without quotes, in a table that is separated by blanks.
const NAME_WORDS_MAX: usize = 6;
/// Number of numeric columns from which a table cannot plausibly be a list of links.
const WIDE: usize = 5;
/// Names of the rows and columns that a spreadsheet adds to a table.
const SUMMARIES: [&str; 8] = ["total", "sum", "average", "avg", "mean", "median", "min", "max"];

/// A table whose columns have not been assigned to its rows yet.
struct NamedTable<'a> {
    header_line: usize,
    columns: Vec<String>,
    rows: Vec<(String, GridRow<'a>)>,
    captions: Vec<String>,
    /// One remark for each line below the header that is not read as a site.
    skipped: Vec<String>,
}

/// Finds the header and the separator by trying all of them. `None` if the text is no such table.
pub(super) fn find(text: &str) -> Option<Result<Grid<'_>, TableError>> {
    if cell::lines(text).nth(SITES_MAX + 2 * CAPTION_LINES_MAX).is_some() {
        return None;
    }
    let lines: Vec<_> = cell::lines(text).collect();
    // A few lines of a list of neighbours may resemble a table by chance.
    let is_most_of_file = |table: &NamedTable<'_>| 2 * (table.rows.len() + 1) > lines.len();
    // A title may mention some sites too, so the header is the last line that fits.
    let (titles, mut table) =
        (0..lines.len().min(CAPTION_LINES_MAX + 1)).rev().find_map(|titles| {
            let mut tables =
                SEPARATORS.into_iter().filter_map(|it| NamedTable::split(&lines[titles..], it));
            Some((titles, tables.find(|it| is_most_of_file(it) && it.is_plausible())?))
        })?;
    if SEPARATORS.into_iter().any(|separator| lists_neighbors(&lines, separator)) {
        return None;
    }
    let comments = text.lines().filter(|line| line.starts_with('#')).take(CAPTION_LINES_MAX);
    table.captions.extend(lines[..titles].iter().map(|it| it.1).chain(comments).map(str::to_owned));
    Some(table.into_grid())
}

/// Returns whether every cell also begins a line, as in lists of neighbours. Cells that look like times are then nodes.
fn lists_neighbors(lines: &[(usize, &str)], separator: char) -> bool {
    let rows = || lines.iter().map(|it| cell::split(it.1, separator));
    let heads: BTreeSet<_> = rows().filter_map(|cells| cells.into_iter().next()).collect();
    rows().any(|cells| cells.len() > 1) && rows().flatten().all(|it| heads.contains(&it))
}

impl<'a> NamedTable<'a> {
    /// Splits a header and the lines below it. `None` if too many of those lines are no rows of times.
    fn split(lines: &[(usize, &'a str)], separator: char) -> Option<Self> {
        let (&(header_line, header), body) = lines.split_first()?;
        let mut header = cell::split(header, separator);
        header.truncate(cell::trimmed(&header).len());
        if !(2..=SITES_MAX).contains(&header.len())
            || !(may_be_header(&header) || separator == ' ' && numbers_rows(&header, body))
        {
            return None;
        }
        let names = name_column(body, separator).filter(|&at| at < header.len()).unwrap_or(0);
        // Columns without a heading on the left of the names are empty, or number the rows.
        let margin = header[..names].iter().take_while(|it| it.is_empty()).count();
        let spare = spare_labels(body, separator, &header, names);
        let put_name_first = |mut cells: Cells<'a>| {
            for &column in spare.iter().rev() {
                if column < cells.len() {
                    cells.remove(column);
                }
            }
            if names < cells.len() {
                cells[margin..=names].rotate_right(1);
                cells.drain(..margin);
            }
            cells
        };
        let header = &put_name_first(header)[..];
        let header_key = key(&header.join(" "));
        let (mut rows, mut notes, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
        for &(line, text) in body {
            let mut cells = put_name_first(cell::split(text, separator));
            let len = if separator == ' ' { name_len(&cells, header) } else { cells.len().min(1) };
            let name = cells.drain(..len).collect::<Vec<_>>().join(" ");
            let times = cells.iter().filter(|it| cell::is_time(it)).count();
            let words = cells.iter().filter(|it| cell::is_word(it)).count();
            let is_known = header_key.contains(&key(&name));
            // A row with one mistyped time must cause an error, and must not pass for a note.
            let is_row = times > words || is_known && words <= 1;
            if SUMMARIES.contains(&key(&name).trim()) {
                skipped.push(summary_remark("row", &name));
            } else if is_row && !name.is_empty() {
                rows.push((name, GridRow { line, site: 0, separator, cells }));
            } else if notes.len() < CAPTION_LINES_MAX {
                let units = cell::trimmed(&cells).last().filter(|_| name.is_empty());
                notes.push(units.map_or(text, |unit| &**unit).to_owned());
                // The rule below the header of a Markdown table holds nothing that could be lost.
                if text.contains(char::is_alphanumeric) {
                    let label = if name.is_empty() { text } else { &name };
                    skipped.push(format!("line {line} (`{}`) was taken for a note", escape(label)));
                }
            } else {
                return None;
            }
        }
        let mut table =
            Self { header_line, columns: Vec::new(), rows, captions: Vec::new(), skipped };
        table.read_header(header, separator);
        table.captions.extend(notes);
        Some(table)
    }

    /// Divides the header into the corner, which may be absent, and the names of the columns.
    fn read_header(&mut self, mut header: &[Cow<'_, str>], separator: char) {
        let known = self.row_keys();
        let is_known = |name: &str| known.contains(&key(name));
        while !header.is_empty() {
            let longest = if separator == ' ' { NAME_WORDS_MAX.min(header.len()) } else { 1 };
            let is_name = |&len: &usize| {
                !key(&header[0]).trim().is_empty() && is_known(&header[..len].join(" "))
            };
            let (name, rest) = header.split_at((2..=longest).rev().find(is_name).unwrap_or(1));
            self.columns.push(name.join(" "));
            header = rest;
        }
        let width = self.rows.iter().map(|(_, row)| cell::trimmed(&row.cells).len()).max();
        let spare = self.columns.len().saturating_sub(width.unwrap_or_default());
        let corner = self.columns.iter().take(spare).take_while(|name| !is_known(name)).count();
        // Only blanks can split the corner into several cells.
        let corner = if separator == ' ' { corner } else { corner.min(1) };
        self.captions.push(self.columns.drain(..corner).collect::<Vec<_>>().join(" "));
        for name in &mut self.columns {
            if let Some(at) = name
                .rfind(['(', '['])
                .filter(|&at| !is_known(name) && unit_in(&name[at..]).is_some())
            {
                self.captions.push(name.split_off(at));
            }
        }
    }

    /// Returns whether a column has words and no times, such as a column of remarks.
    fn is_text_column(&self, column: usize) -> bool {
        let cells = || self.rows.iter().filter_map(|(_, row)| row.cells.get(column));
        cells().any(|it| cell::is_word(it)) && !cells().any(|it| cell::is_time(it))
    }

    fn row_keys(&self) -> IndexSet<String> {
        self.rows.iter().map(|(name, _)| key(name)).collect()
    }

    /// Returns whether each row's shortest time stands where the diagonal would be if the columns had the rows' order.
    fn has_diagonal(&self) -> bool {
        self.rows.len() == self.columns.len()
            && self.rows.iter().enumerate().all(|(at, (_, row))| cell::is_diagonal(&row.cells, at))
    }

    /// Returns whether this is a latency table, and not a list of links or a table without names.
    fn is_plausible(&self) -> bool {
        let (rows, width, known) = (&self.rows, self.columns.len(), self.row_keys());
        let count = |test: fn(&str) -> bool| {
            rows.iter().flat_map(|it| &it.1.cells).filter(|it| test(it)).count()
        };
        let (times, words) = (count(cell::is_time), count(cell::is_word));
        if width < 2
            || known.len() < 2
            || times <= 2 * words
            || times < width.max(rows.len())
            || rows.iter().all(|it| it.1.cells.len() < 2)
        {
            return false;
        }
        // A list of links has one time in each line. Among tables, only one of two sites has so few.
        let has_several =
            |row: &GridRow<'_>| row.cells.iter().filter(|it| cell::is_time(it)).count() > 1;
        if rows.len() > 2 && !rows.iter().any(|(_, row)| has_several(row)) {
            return false;
        }
        // The name of a site among the times shows that the lines are links or neighbours.
        let columns: BTreeSet<String> = self.columns.iter().map(|name| key(name)).collect();
        let is_site = |it: &Cow<'_, str>| {
            cell::is_word(it) && (known.contains(&key(it)) || columns.contains(&key(it)))
        };
        if rows.iter().flat_map(|it| &it.1.cells).any(is_site) {
            return false;
        }
        let shared = self.columns.iter().filter(|name| known.contains(&key(name))).count();
        if rows.iter().filter(|(name, _)| cell::is_word(name)).count() * 2 < rows.len() {
            // Numbers as names look like the first row and column of a symmetric table without names. But the header
            // counts from 0 or 1, which measured times hardly ever do.
            return shared == width && self.has_diagonal();
        }
        let header: Cells<'_> =
            self.captions[..1].iter().chain(&self.columns).map(Into::into).collect();
        // Between blanks, a name of two words may also be the two ends of a link.
        let has_ends = list::names_ends(&header)
            || rows.iter().all(|(name, row)| row.separator == ' ' && name.split(' ').count() == 2);
        let is_wide =
            width >= WIDE && (3..=2 * width).contains(&rows.len()) && times >= 2 * rows.len();
        shared * 2 >= width.min(rows.len())
            || self.similar_row_keys().is_some()
            || !has_ends && (is_wide || width >= 3 && self.has_diagonal())
    }

    /// Finds the row of each column if one side has longer names, such as `Europe (Paris) eu-west-3` for `eu-west-3`.
    fn similar_row_keys(&self) -> Option<Vec<String>> {
        let rows = self.row_keys();
        let similar = |column: String| {
            let mut found =
                rows.iter().filter(|row| row.contains(&column) || column.contains(*row));
            found.next().filter(|_| found.next().is_none()).cloned()
        };
        let keys: IndexSet<String> =
            self.columns.iter().map(|name| similar(key(name))).collect::<Option<_>>()?;
        (keys.len() == self.columns.len()).then(|| keys.into_iter().collect())
    }

    /// Returns a key for each column, which equals the key of the same site's row.
    fn column_keys(&self, remarks: &mut Vec<String>) -> Result<Vec<String>, TableError> {
        let rows = self.row_keys();
        let keys: Vec<String> = self.columns.iter().map(|name| key(name)).collect();
        let Some(odd) = keys.iter().position(|key| !rows.contains(key)) else { return Ok(keys) };
        let shares_names = keys.iter().any(|key| rows.contains(key));
        if !shares_names && let Some(keys) = self.similar_row_keys() {
            return Ok(keys);
        }
        let name = escape(&self.columns[odd]);
        let is_in_place = |(at, key)| rows.get_index_of::<String>(key).is_none_or(|row| row == at);
        if self.has_diagonal() && keys.iter().enumerate().all(is_in_place) {
            let row = escape(&self.rows[odd].0);
            remarks.push(format!(
                "the columns were taken in the order of the rows, so `{name}` is `{row}`"
            ));
            return Ok(rows.into_iter().collect());
        }
        let reason =
            format!("the column `{name}` has no row: give the columns the same names as the rows");
        shares_names.then_some(keys).ok_or((Some(self.header_line), reason))
    }

    fn into_grid(mut self) -> Result<Grid<'a>, TableError> {
        let twice = |line, name: &str, parts| {
            (Some(line), format!("`{}` has two {parts}: keep one of them", escape(name)))
        };
        let mut sites = IndexMap::new();
        for (name, row) in &self.rows {
            if sites.insert(key(name), name.clone()).is_some() {
                return Err(twice(row.line, name, "rows"));
            }
        }
        let mut remarks = core::mem::take(&mut self.skipped);
        if self.captions[0].is_empty() && self.columns[0] == "1" {
            remarks
                .push("the first row and column were taken as the numbers of the sites".to_owned());
        }
        let keys = self.column_keys(&mut remarks)?;
        let (mut seen, mut without_row) = (BTreeSet::new(), Vec::new());
        for (column, (key, name)) in keys.iter().zip(&self.columns).enumerate() {
            let is_text = !sites.contains_key(key) && self.is_text_column(column);
            let is_summary = SUMMARIES.contains(&key.trim());
            // A site of a triangular table may have only a column.
            if is_summary && !remarks.contains(&summary_remark("row", name)) {
                remarks.push(summary_remark("column", name));
            }
            if key.trim().is_empty() || is_summary || is_text {
                continue;
            }
            if !seen.insert(key) {
                return Err(twice(self.header_line, name, "columns"));
            }
            if !sites.contains_key(key) {
                // The first site of a lower triangle has no row, and must remain the first.
                sites.shift_insert(
                    if column == 0 { 0 } else { sites.len() },
                    key.clone(),
                    name.clone(),
                );
                without_row.push(name);
            }
        }
        let without_column =
            sites.iter().filter(|(key, _)| !seen.contains(key)).map(|it| it.1).collect();
        for (names, part) in [(without_row, "row"), (without_column, "column")] {
            match names[..] {
                [] => {}
                [name] => remarks.push(format!("the site `{}` has no {part}", escape(name))),
                [name, ..] => remarks.push(format!(
                    "{} sites have no {part}, such as `{}`",
                    names.len(),
                    escape(name)
                )),
            }
        }
        for (name, row) in &mut self.rows {
            row.site = sites.get_index_of(&key(name)).expect("each row has added its site");
        }
        Ok(Grid {
            columns: keys.iter().map(|key| sites.get_index_of(key)).collect(),
            sites: sites.into_values().collect(),
            rows: self.rows.into_iter().map(|(_, row)| row).collect(),
            captions: self.captions,
            remarks,
        })
    }
}

/// Names a row or column that is skipped because of its name, since a host may be called `max` too.
fn summary_remark(part: &str, name: &str) -> String {
    format!("the {part} `{}` was skipped as a summary: rename it if it is a site", escape(name))
}

/// Returns whether a line has mostly words after its first cell, or numbers its columns from 0 or 1.
fn may_be_header(cells: &[Cow<'_, str>]) -> bool {
    let (corner, names) = (&cells[0], &cells[1..]);
    let counts_from =
        |first: usize| (first..).zip(names).all(|(number, name)| name.parse() == Ok(number));
    // A row such as `a, 5ms, 7ms` is also tried between blanks, where each time keeps its comma.
    let bare = || names.iter().map(|name| name.trim_end_matches([',', ';']));
    bare().filter(|it| cell::is_word(it)).count() > bare().filter(|it| cell::is_time(it)).count()
        || (corner.is_empty() || cell::is_word(corner)) && (counts_from(0) || counts_from(1))
}

/// Returns whether a header consists of the numbers with which the lines begin. Between blanks, the empty corner of such a
/// table is invisible.
fn numbers_rows(header: &[Cow<'_, str>], body: &[(usize, &str)]) -> bool {
    let begins = |(number, (_, line)): (&Cow<'_, str>, &(usize, &str))| {
        let cells = cell::split(line, ' ');
        cells.len() == header.len() + 1 && cells[0] == *number
    };
    header.len() > 2 && body.len() == header.len() && header.iter().zip(body).all(begins)
}

/// Finds the column with the names, which holds the first word of the first rows.
fn name_column(body: &[(usize, &str)], separator: char) -> Option<usize> {
    let rows = body.iter().take(CAPTION_LINES_MAX).map(|it| cell::split(it.1, separator));
    let rows = rows.filter(|cells| separator != ' ' && cells.iter().any(|it| cell::is_time(it)));
    rows.map(|cells| cells.iter().position(|it| cell::is_word(it))).min()?
}

/// Returns the columns to ignore if each row has several labels from column `first` on, such as a name and a code. The
/// label that the header repeats names the site.
fn spare_labels(
    body: &[(usize, &str)],
    separator: char,
    header: &[Cow<'_, str>],
    first: usize,
) -> Vec<usize> {
    // Between blanks, all labels of a row already form one name.
    if separator == ' ' {
        return Vec::new();
    }
    let rows = body.iter().take(CAPTION_LINES_MAX).map(|it| cell::split(it.1, separator));
    let rows: Vec<_> = rows.filter(|cells| cells.iter().any(|it| cell::is_time(it))).collect();
    let count = |column: usize, test: &dyn Fn(&str) -> bool| {
        rows.iter().filter(|cells| cells.get(column).is_some_and(|it| test(it))).count()
    };
    let is_label = |&column: &usize| 2 * count(column, &cell::is_word) > rows.len();
    let labels = first..first + (first..header.len()).take_while(is_label).count();
    let sites: BTreeSet<_> = header[labels.end..].iter().map(|name| key(name)).collect();
    let matches = |&column: &usize| count(column, &|it| sites.contains(&key(it)));
    match labels.clone().max_by_key(matches) {
        Some(best) if 2 * matches(&best) > rows.len() => labels.filter(|&it| it != best).collect(),
        _ => Vec::new(),
    }
}

/// Returns how many words at the start of a row are its name. The header tells whether the 2 in `East US 2` is a time.
fn name_len(cells: &[Cow<'_, str>], header: &[Cow<'_, str>]) -> usize {
    let words = cells.iter().take_while(|it| cell::is_word(it)).count();
    let longest = if words == 0 { 0 } else { NAME_WORDS_MAX.min(cells.len()) };
    let is_in_header = |&len: &usize| header.windows(len).any(|name| name == &cells[..len]);
    (words.max(1)..=longest).rev().find(is_in_header).unwrap_or(words.max(1)).min(cells.len())
}
