//! Reader for lists and tables with a link per line, or with a node and all its neighbours.
//!
//! ```text
//! # three in a row
//! berlin munich 6ms
//! munich vienna 5ms
//! ```
//!
//! Fields are separated by spaces, tabs, commas, semicolons or arrows. A header can name the columns. Without a header, the
//! delay is a time with a unit, or else a number in the third column. `#` and `%` begin comments. A comment such as
//! `# node 3: New York` sets the display name of node 3, as written by this program.

mod columns;
mod counted;
mod delays;
mod headings;
mod shape;
mod sheet;
mod table;
mod top;

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::delay::{self, LinkDelay};
use super::fields::{FIELDS_MAX, Fields};
use super::problem::{EdgeListProblem, Found, shortened};
use super::raw::Raw;
use columns::Columns;
use delays::UnnamedValues;
use shape::{Certainty, Shape};
use sheet::{Row, Sheet};
use top::FirstRow;

pub(super) fn read(text: &str) -> Result<Raw<'_>, Found> {
    let sheet = Sheet::new(text).map_err(|problem| (None, problem))?;
    let sheet = sheet.with_aligning_tabs().unwrap_or(sheet);
    let first_guess = read_sheet(text, sheet);
    // A file is not ambiguous if only blanks make links of its lines.
    if sheet.has_rival_blanks()
        && matches!(top::header(sheet), Ok(None))
        && (first_guess.is_ok() || sheet.with_commas_in_names().is_none())
    {
        return Err((sheet.rows().next().map(|row| row.line), EdgeListProblem::CommasOrBlanks));
    }
    first_guess.or_else(|error| {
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
        Some((rows, columns)) => table::read(sheet, rows, &columns)?,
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

/// Reads a list whose first lines may be titles or counts.
fn without_header(sheet: Sheet<'_>) -> Result<Raw<'_>, Found> {
    let line_of = |row| sheet.rows().nth(row).map_or(0, |row: Row<'_>| row.line);
    let titles = top::titles(sheet);
    let mut remarks: Vec<String> =
        (0..titles).map(|row| format!("line {} was taken for a heading", line_of(row))).collect();
    let has_counts = top::counts_longer(sheet.rows().skip(titles));
    if has_counts {
        remarks.push(counts_remark(line_of(titles)));
    }
    let start = titles + usize::from(has_counts);
    let (mut raw, shape) = match pairs(sheet.rows().skip(start))? {
        Some(raw) => {
            if sheet.has_heads() {
                check_no_times(|| sheet.rows().skip(start))?;
            }
            (raw, Shape::Links(Certainty::Known))
        }
        None => {
            let shape = Shape::of(sheet, start);
            if top::has_lone_counts(sheet, start, shape)
                || top::has_inexact_counts(sheet, start, shape)
            {
                let reason = format!(
                    "line {} seems to hold counts of nodes or links: put a `#` before each line that is not a link, \
                     or write lists of neighbours as `1: 2 3`",
                    line_of(start)
                );
                return Err((Some(line_of(start)), malformed(&reason)));
            }
            if matches!(shape, Shape::Links(_))
                && let Some(found) = shape::tagged(sheet.rows().skip(start))
            {
                return Err((Some(line_of(start)), EdgeListProblem::NoPair { found }));
            }
            (list(sheet, start, shape)?, shape)
        }
    };
    if !has_counts && !sheet.has_heads() && !matches!(shape, Shape::Counted(_)) {
        let line = line_of(start);
        let remark = match sheet.rows().nth(start).and_then(|first| FirstRow::of(&first, &raw)) {
            Some(FirstRow::Header) => Some(format!(
                "line {line} was taken for a heading: if it is a link, put `source target` above it"
            )),
            Some(FirstRow::Counts) => Some(counts_remark(line)),
            Some(FirstRow::Unclear) => return Err(top::doubtful_counts(line, None)),
            None => top::check_counts(sheet, start).map(|()| None)?,
        };
        if let Some(remark) = remark {
            raw = list(sheet, start + 1, shape)?;
            remarks.push(remark);
        }
    }
    remarks.extend(shape.remark().map(str::to_owned));
    remarks.append(&mut raw.remarks);
    raw.remarks = remarks;
    Ok(raw)
}

fn counts_remark(line: usize) -> String {
    format!("line {line} was taken for the numbers of nodes and links")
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

/// Reads the rows from `start` on.
fn list(sheet: Sheet<'_>, start: usize, shape: Shape) -> Result<Raw<'_>, Found> {
    let rows = || sheet.rows().skip(start);
    let mut raw = Raw::default();
    let first = usize::from(matches!(shape, Shape::Counted(_)));
    let has_values = !matches!(shape, Shape::Neighbors(_));
    if has_values {
        headings::check_commented_header(sheet, start, first)?;
    } else {
        check_no_times(rows)?;
    }
    let mut values = has_values.then(|| UnnamedValues::new(sheet, rows(), first + 2));
    for row in rows() {
        let line = row.line;
        let read = match &mut values {
            _ if row.fields.len() >= FIELDS_MAX => Err(EdgeListProblem::TooManyNodes),
            Some(values) => values.read(&mut raw, &row).and_then(|delay| {
                let mut ends = row.fields.into_iter().skip(first);
                let [a, b] = [(); 2].map(|()| ends.next().unwrap_or_default());
                link(&mut raw, a, b, delay)
            }),
            None => neighbors(&mut raw, row.fields),
        };
        read.map_err(|problem| (Some(line), problem))?;
    }
    Ok(raw)
}

/// Refuses lists of neighbours that contain a time, which would become a node. A node with a line of its own may have any
/// name.
fn check_no_times<'a, Rows: Iterator<Item = Row<'a>>>(
    rows: impl Fn() -> Rows,
) -> Result<(), Found> {
    let heads = rows().map(|mut row| row.fields.swap_remove(0));
    let heads: BTreeSet<_> =
        heads.filter(|head| delay::is_time(head) || delay::length_of(head).is_some()).collect();
    // In lines such as `Berlin - Paris: 12`, the numbers are times even without a unit.
    let has_only_values = rows().all(|row| match &row.fields[..] {
        [name, value] => !delay::is_value(name) && delay::is_value(value),
        _ => false,
    });
    for Row { line, fields, .. } in rows() {
        let time_at = |at: usize| {
            let (before, field) = (&fields[at - 1], &fields[at]);
            if heads.contains(field) {
                None
            } else if at > 1 && delay::length_of(field).is_some() && delay::is_apart(before, field)
            {
                Some(format!("{before}{field}"))
            } else {
                (has_only_values || delay::is_time(field)).then(|| field.to_string())
            }
        };
        if let Some(time) = (1..fields.len()).find_map(time_at) {
            let time = shortened(&time);
            let reason = format!(
                "`{time}` in line {line} stands among the neighbours of a node: write one link per line, as in \
                 `a b {time}`"
            );
            return Err((Some(line), delay::invalid(reason)));
        }
    }
    Ok(())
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
