//! Refusal of tables whose headings leave the columns in doubt.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::columns::Columns;
use super::delays::delay_index;
use super::malformed;
use super::sheet::{Row, Sheet};
use crate::topology::file::attribute::{Attribute, Evidence};
use crate::topology::file::delay::{self, MS};
use crate::topology::file::problem::{Found, shortened};

/// Refuses a table with unknown headings if a further column could hold the ends of the links, whose rows begin at
/// `start`.
///
/// A further column, such as the type of a link, is harmless if it names no node and the two chosen columns have a node in
/// common. A date or a provider in the first column has no value in common with the second.
pub(super) fn check_guessed_ends(
    sheet: Sheet<'_>,
    start: usize,
    header: &Row<'_>,
    columns: &Columns,
) -> Result<(), Found> {
    let [a, b] = columns.ends;
    let is_further = |at: &usize| {
        *at > b && columns.unit != Some(*at) && Attribute::of(&header.fields[*at]).is_none()
    };
    let further: BTreeSet<usize> = (0..header.fields.len()).filter(is_further).collect();
    if further.is_empty() {
        return Ok(());
    }
    let rows = || sheet.rows().skip(start);
    let [firsts, seconds] = [a, b].map(|at| {
        let cells = rows().filter_map(|row| row.fields.into_iter().nth(at));
        cells.filter(|cell| !cell.is_empty()).collect::<BTreeSet<_>>()
    });
    let have_common_node = !firsts.is_disjoint(&seconds);
    let is_whole = |cell: &str| cell.parse::<u64>().is_ok();
    // Numbers are usually values of the link. They can only be nodes beside other numbers, and before the last column.
    let may_be_numbered = b + 2 < header.fields.len()
        && seconds.iter().all(|cell| is_whole(cell))
        && rows().all(|row| row.fields.get(b + 1).is_none_or(|cell| is_whole(cell)));
    let is_rival = |(at, cell): &(usize, Cow<'_, str>)| {
        further.contains(at)
            && (!cell.is_empty() && !delay::is_value(cell) || may_be_numbered && *at == b + 1)
            && (!have_common_node || firsts.contains(cell) || seconds.contains(cell))
    };
    let Some((rival, _)) = rows().flat_map(|row| row.fields.into_iter().enumerate()).find(is_rival)
    else {
        return Ok(());
    };
    let [a, b, rival] = [a, b, rival].map(|at| shortened(&header.fields[at]));
    let reason = format!(
        "the columns `{a}`, `{b}` and `{rival}` in line {} could each hold nodes: give the two ends of the links the \
         headings `source` and `target`",
        header.line
    );
    Err((Some(header.line), malformed(&reason)))
}

/// Refuses a list if the comment above it seems to be a header that contradicts the reading without a header. The links
/// begin at the row `start`, and their nodes at the field `first`.
pub(super) fn check_commented_header(
    sheet: Sheet<'_>,
    start: usize,
    first: usize,
) -> Result<(), Found> {
    let rows = || sheet.rows().skip(start);
    let Some(comment) = rows().next().and_then(|row| sheet.comment_above(row.line)) else {
        return Ok(());
    };
    let headings = &comment.fields;
    let is_as_long = |row: &Row<'_>| row.fields.len() == headings.len();
    let Some(row) = rows().find(is_as_long) else { return Ok(()) };
    let attributes =
        headings.iter().enumerate().filter_map(|(at, name)| Some((at, Attribute::of(name)?)));
    let times = attributes.filter(|(_, attribute)| attribute.evidence <= Evidence::Time);
    let Some((at, attribute)) = times.min_by_key(|(_, attribute)| attribute.evidence) else {
        return Ok(());
    };
    let names_ends = Columns::of(headings).or_else(|| Columns::of_pair(headings)).is_some();
    let values = first + 2;
    // A sentence such as `Latency between sites` or `Measured with ping` can have as many words as a row has fields.
    if at < values && !names_ends {
        return Ok(());
    }
    let used = row.fields.get(values..).and_then(delay_index).map(|index| values + index);
    let has_other_unit = attribute.unit != MS && !delay::is_time(&row.fields[at]);
    if used == Some(at) && !has_other_unit && !(attribute.is_round_trip && names_ends) {
        return Ok(());
    }
    let reason = format!(
        "line {} is a comment, so its heading `{}` would be ignored: remove the comment sign if the line names the \
         columns, or else delete the line",
        comment.line,
        shortened(&headings[at])
    );
    Err((Some(comment.line), delay::invalid(reason)))
}
