//! Reader for lists and tables with a link per line, or with a node and all its neighbours.
//!
//! ```text
//! # three in a row
//! berlin munich 6ms
//! munich vienna 5ms
//! ```
//!
//! Fields are separated by spaces, tabs, commas, semicolons or arrows. A header can name the columns. A third column of
//! numbers is read as the delay. `#` and `%` begin comments. A comment such as `# node 3: New York` sets the display
//! name of node 3, as written by this program.

mod columns;
mod counted;
mod delays;
mod shape;
mod sheet;
mod top;

use std::borrow::Cow;

use super::delay::LinkDelay;
use super::fields::{FIELDS_MAX, Fields};
use super::problem::{EdgeListProblem, Found};
use super::raw::Raw;
use columns::Columns;
use delays::DelayColumn;
use shape::{Certainty, Shape};
use sheet::{Row, Sheet};
use top::FirstRow;

pub(super) fn read(text: &str) -> Result<Raw<'_>, Found> {
    let sheet = Sheet::new(text).map_err(|problem| (None, problem))?;
    let sheet = sheet.with_aligning_tabs().unwrap_or(sheet);
    read_sheet(text, sheet).or_else(|error| {
        if let (Some(line), EdgeListProblem::NoPair { .. }) = error && sheet.has_double_tab(line) {
            let reason = "two tabs in a row leave a cell empty: fill the cell, or put only one tab between the fields";
            return Err((Some(line), malformed(reason)));
        }
        // A comma separates fields wherever that makes sense, so commas in names are only the second guess.
        let mut raw = read_sheet(text, sheet.with_commas_in_names().ok_or(error)?)?;
        raw.remarks.push("commas were taken for parts of the names".to_owned());
        Ok(raw)
    })
}

fn malformed(reason: &str) -> EdgeListProblem {
    EdgeListProblem::Malformed { form: "list of links", reason: reason.to_owned() }
}

/// Returns whether a header names the two ends of links, as `Source` and `Target` do.
pub(super) fn names_ends(header: &[Cow<'_, str>]) -> bool {
    Columns::of(header).is_some()
}

fn read_sheet<'a>(text: &'a str, sheet: Sheet<'a>) -> Result<Raw<'a>, Found> {
    if shape::is_matrix(|| sheet.rows()) {
        return Err((None, EdgeListProblem::NotRead { form: "a matrix of links" }));
    }
    if text.contains('"')
        && let Some(row) = sheet.rows().find(|row| row.is_open)
    {
        return Err((Some(row.line), EdgeListProblem::OpenQuote));
    }
    let mut raw = match top::header(sheet)? {
        Some((rows, columns)) => table(|| sheet.rows().skip(rows), columns)?,
        None => without_header(sheet)?,
    };
    raw.drop_decimals();
    raw.remark_on_case();
    if text.contains("# node ") {
        let titles = text.lines().filter_map(|line| line.strip_prefix("# node ")?.split_once(": "));
        titles.for_each(|(id, title)| raw.title(id, title.trim()));
    }
    Ok(raw)
}

fn table<'a, Rows: Iterator<Item = Row<'a>>>(
    rows: impl Fn() -> Rows,
    columns: Columns,
) -> Result<Raw<'a>, Found> {
    let mut raw = Raw::default();
    raw.remarks.extend(columns.remark);
    let total = rows().last().filter(|row| is_total(row, columns.ends)).map(|row| row.line);
    raw.remarks.extend(total.map(|line| format!("line {line} was taken for a total")));
    let rows = || rows().filter(|row| Some(row.line) != total);
    let mut delays =
        columns.delay.map_or_else(DelayColumn::default, |(at, _)| DelayColumn::new(rows(), at));
    for Row { line, mut fields, .. } in rows() {
        let delay = columns.delay.and_then(|(at, attribute)| {
            let value = fields.get(at).filter(|value| !value.is_empty())?;
            delays.read(line, value, attribute)
        });
        let mut end = |at: usize| fields.get_mut(at).map(core::mem::take).unwrap_or_default();
        let [a, b] = columns.ends.map(&mut end);
        link(&mut raw, a, b, delay).map_err(|problem| (Some(line), problem))?;
    }
    raw.remarks.extend(delays.remarks());
    Ok(raw)
}

/// Returns whether a row is the sum or average that a spreadsheet has below a column.
fn is_total(row: &Row<'_>, ends: [usize; 2]) -> bool {
    const LABELS: [&str; 8] =
        ["", "total", "sum", "average", "mean", "summe", "gesamt", "ergebnis"];
    let [a, b] = ends.map(|at| row.fields.get(at).map_or("", |cell| cell.trim_end_matches(':')));
    (a.is_empty() || b.is_empty()) && LABELS.contains(&format!("{a}{b}").to_lowercase().as_str())
}

/// Reads a list whose first lines may be titles or counts.
fn without_header(sheet: Sheet<'_>) -> Result<Raw<'_>, Found> {
    let line_of = |row| sheet.rows().nth(row).map_or(0, |row: Row<'_>| row.line);
    let titles = top::titles(sheet);
    let mut remarks: Vec<String> =
        (0..titles).map(|row| format!("line {} was taken for a heading", line_of(row))).collect();
    let has_counts = top::counts_longer(sheet.rows().skip(titles));
    if has_counts {
        remarks.push(format!("line {} {}", line_of(titles), FirstRow::Counts));
    }
    let start = titles + usize::from(has_counts);
    let (mut raw, shape) = match pairs(sheet.rows().skip(start))? {
        Some(raw) => (raw, Shape::Links(Certainty::Known)),
        None => {
            let shape = Shape::of(sheet, start);
            if top::has_lone_counts(sheet, start, shape)
                || top::has_inexact_counts(sheet, start, shape)
            {
                let reason = "this line seems to count nodes or links: put a `#` before each line that is not a \
                              link, or write lists of neighbours as `1: 2 3`";
                return Err((Some(line_of(start)), malformed(reason)));
            }
            if matches!(shape, Shape::Links(_))
                && let Some(found) = shape::tagged(sheet.rows().skip(start))
            {
                return Err((Some(line_of(start)), EdgeListProblem::NoPair { found }));
            }
            (list(|| sheet.rows().skip(start), shape)?, shape)
        }
    };
    if !has_counts && !sheet.has_heads() && !matches!(shape, Shape::Counted(_)) {
        match sheet.rows().nth(start).and_then(|first| FirstRow::of(&first, &raw)) {
            Some(meaning) => {
                if meaning != FirstRow::Unclear {
                    raw = list(|| sheet.rows().skip(start + 1), shape)?;
                }
                remarks.push(format!("line {} {meaning}", line_of(start)));
            }
            None => remarks.extend(top::warn_of_counts(sheet, start)),
        }
    }
    remarks.extend(shape.remark().map(str::to_owned));
    remarks.append(&mut raw.remarks);
    raw.remarks = remarks;
    Ok(raw)
}

/// Reads rows of exactly two nodes. `None` if there are others.
fn pairs<'a>(rows: impl Iterator<Item = Row<'a>>) -> Result<Option<Raw<'a>>, Found> {
    let mut raw = Raw::default();
    for Row { line, fields, .. } in rows {
        if fields.len() != 2 {
            return Ok(None);
        }
        let mut ends = fields.into_iter();
        let [a, b] = [(); 2].map(|()| ends.next().unwrap_or_default());
        link(&mut raw, a, b, None).map_err(|problem| (Some(line), problem))?;
    }
    Ok(Some(raw))
}

fn list<'a, Rows: Iterator<Item = Row<'a>>>(
    rows: impl Fn() -> Rows,
    shape: Shape,
) -> Result<Raw<'a>, Found> {
    let mut raw = Raw::default();
    let mut delays = match shape {
        Shape::Links(_) => DelayColumn::new(rows(), 2),
        Shape::Counted(_) => DelayColumn::new(rows(), 3),
        Shape::Neighbors(_) => DelayColumn::default(),
    };
    for row in rows() {
        let line = row.line;
        let read = match shape {
            _ if row.fields.len() >= FIELDS_MAX => Err(EdgeListProblem::TooManyNodes),
            Shape::Links(_) => pair(&mut raw, row, &mut delays),
            Shape::Counted(_) => {
                let fields = row.fields.into_iter().skip(1).collect();
                pair(&mut raw, Row { fields, ..row }, &mut delays)
            }
            Shape::Neighbors(_) => neighbors(&mut raw, row.fields),
        };
        read.map_err(|problem| (Some(line), problem))?;
    }
    raw.remarks.extend(delays.remarks());
    Ok(raw)
}

fn pair<'a>(
    raw: &mut Raw<'a>,
    row: Row<'a>,
    delays: &mut DelayColumn,
) -> Result<(), EdgeListProblem> {
    let found = row.fields.len();
    let mut fields = row.fields.into_iter();
    let (a, b) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
    // Any text after a number is not a node.
    let delay = fields
        .next()
        .map(|field| delays.value(row.line, &field).ok_or(EdgeListProblem::NoPair { found }));
    link(raw, a, b, delay.transpose()?.flatten())
}

fn link<'a>(
    raw: &mut Raw<'a>,
    a: Cow<'a, str>,
    b: Cow<'a, str>,
    delay: Option<LinkDelay>,
) -> Result<(), EdgeListProblem> {
    if a.is_empty() || b.is_empty() {
        let found = usize::from(!a.is_empty()) + usize::from(!b.is_empty());
        return Err(EdgeListProblem::NoPair { found });
    }
    let (a, b) = (raw.node(a)?, raw.node(b)?);
    raw.link(a, b, delay)
}

/// Reads a node with its neighbours.
fn neighbors<'a>(raw: &mut Raw<'a>, fields: Fields<'a>) -> Result<(), EdgeListProblem> {
    let mut nodes = fields.into_iter().filter(|field| !field.is_empty());
    let Some(head) = nodes.next() else { return Ok(()) };
    let head = raw.node(head)?;
    nodes.try_for_each(|node| {
        let node = raw.node(node)?;
        raw.link(head, node, None)
    })
}
