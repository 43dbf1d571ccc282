//! Latency tables whose columns are in the order of their rows, because they have names on at most one side.

use super::cell::{self, CAPTION_LINES_MAX, Cells, SEPARATORS};
use super::grid::{Grid, GridRow, TableError};
use crate::topology::file::list;

/// Reads a text that is known to be a table.
pub(super) fn read(text: &str) -> Result<Grid<'_>, TableError> {
    let row = |(line, text)| {
        let (separator, cells) = split(text);
        GridRow { line, site: 0, separator, cells }
    };
    let mut rows: Vec<GridRow<'_>> = cell::lines(text).map(row).collect();
    let above: Vec<_> = rows.drain(..rows.iter().take_while(|row| is_prose(row)).count()).collect();
    let below =
        rows.split_off(rows.iter().rposition(|row| !is_prose(row)).map_or(0, |last| last + 1));
    let hosts = rows.len();
    if hosts == 0 {
        return Err((
            None,
            "contains no round trips: write one line of them for each host".to_owned(),
        ));
    }
    let header = above.last().map(|row| cell::trimmed(&row.cells));
    let captions: Vec<String> = above.iter().chain(&below).map(|row| row.cells.join(" ")).collect();
    let sites = if rows.iter().all(|row| row.cells.first().is_some_and(|it| cell::is_word(it))) {
        rows.iter_mut().map(|row| row.cells.remove(0).into_owned()).collect()
    } else if let Some(names) = header.filter(|names| names.len() == hosts) {
        names.iter().map(ToString::to_string).collect()
    } else {
        vec![String::new(); hosts]
    };
    for (site, row) in rows.iter_mut().enumerate() {
        row.site = site;
        // Several tabs in a row may only align the numbers.
        if row.separator == '\t' && row.cells.iter().filter(|it| !it.is_empty()).count() == hosts {
            row.cells.retain(|it| !it.is_empty());
        }
    }
    Ok(Grid { sites, columns: (0..hosts).map(Some).collect(), rows, captions, remarks: Vec::new() })
}

/// Reads a text that may also be a list of links or of neighbours. `None` unless the text is a square with a diagonal.
pub(super) fn find(text: &str) -> Option<Grid<'_>> {
    let top: Vec<_> =
        cell::lines(text).take(CAPTION_LINES_MAX + 1).map(|it| split(it.1).1).collect();
    let width = top.iter().map(Vec::len).max()?;
    if cell::lines(text).nth(width + 2 * CAPTION_LINES_MAX).is_some()
        || top.iter().any(|it| list::names_ends(it))
    {
        return None;
    }
    let grid = read(text).ok()?;
    let rows = &grid.rows;
    let is_row = |row: &GridRow<'_>| {
        (cell::trimmed(&row.cells).len()..=row.cells.len()).contains(&rows.len())
            && cell::is_diagonal(&row.cells, row.site)
            && !row.cells.iter().any(|it| cell::is_word(it))
    };
    // Three links with their weights also form a square, so this size needs more evidence.
    let is_evident = || {
        rows[0].cells[1] == rows[1].cells[0]
            && rows.iter().all(|row| cell::is_void(&row.cells[row.site]))
    };
    (rows.len() >= 3 && rows.iter().all(is_row) && (rows.len() > 3 || is_evident())).then_some(grid)
}

/// Splits a line at its least ambiguous separator.
fn split(line: &str) -> (char, Cells<'_>) {
    let separates = |&mark: &char| match mark {
        // Tabs that stand beside commas, or among spaces between numbers, only align the cells.
        '\t' => {
            line.contains('\t')
                && !line.contains(",\t")
                && cell::split(line, '\t').iter().all(|it| is_single(it))
        }
        // In `0 1,5`, the comma is a decimal sign.
        ',' => line.contains(',') && cell::split(line, ',').iter().all(|it| is_single(it)),
        mark => line.contains(mark),
    };
    let is_padded_csv = line.contains(',') && !line.trim().contains('\t');
    let line = if is_padded_csv { line.trim() } else { line };
    let separator = SEPARATORS.into_iter().find(separates).unwrap_or(' ');
    (separator, cell::split(line, separator))
}

/// Returns whether a cell holds at most one time.
fn is_single(text: &str) -> bool {
    !text.contains(' ') || text.split_whitespace().any(cell::is_word)
}

/// Returns whether a line is a title, a header or a note, and not a row of times.
fn is_prose(row: &GridRow<'_>) -> bool {
    let filled = || row.cells.iter().filter(|it| !it.is_empty());
    let words = filled().filter(|it| cell::is_word(it)).count();
    words * 2 > filled().count()
        || words * 2 == filled().count() && filled().take(1).all(|it| cell::is_word(it))
}
