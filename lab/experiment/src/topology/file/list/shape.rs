//! Detection of the meaning of a line: a single link, or all links of a node.

use std::borrow::Cow;
use std::collections::BTreeSet;

use indexmap::IndexSet;

use super::counted::RowNumbering;
use super::sheet::{Row, Sheet};
use crate::topology::NODES_MAX;
use crate::topology::file::delay;
use crate::topology::file::raw::without_decimals;

/// Minimum number of lines for a conclusion.
const LINES_MIN: usize = 3;
/// At most one line in this many may lack the weight that the others have.
const LACKING_MAX: usize = 4;

/// Meaning of the lines in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Two nodes with an optional delay.
    Links(Certainty),
    /// A row number, followed by a link.
    Counted(Certainty),
    /// A node with its neighbours.
    Neighbors(Certainty),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    Known,
    Guessed,
}

impl Shape {
    /// Detects the meaning of the rows from `skipped` on.
    ///
    /// Lists of neighbours have one line per node. So no two lines begin with the same node, and every node of a line
    /// begins another one, in contrast to weights and delays. With three fields in each line, as for a ring, the fields
    /// could still be links with weights, unless both ends of each link name it.
    ///
    /// Numbers in lines of different lengths are neighbours as well: a column of weights would be present in all lines.
    pub(super) fn of(sheet: Sheet<'_>, skipped: usize) -> Self {
        let rows = || sheet.rows().skip(skipped);
        if sheet.has_heads() {
            return Self::Neighbors(Certainty::Known);
        }
        let links = || match RowNumbering::of(rows) {
            RowNumbering::No if may_be_neighbors(rows) => Self::Links(Certainty::Guessed),
            RowNumbering::No => Self::Links(Certainty::Known),
            RowNumbering::Perhaps => Self::Links(Certainty::Guessed),
            RowNumbering::Probably => Self::Counted(Certainty::Guessed),
            RowNumbering::Surely => Self::Counted(Certainty::Known),
        };
        let Some(heads) = heads(rows()) else { return uneven(rows).unwrap_or_else(links) };
        let lengths: BTreeSet<usize> = rows().map(|row| row.fields.len()).collect();
        let is_head = |field: &Cow<'_, str>| heads.contains(field);
        let is_closed = rows().all(|row| row.fields.iter().all(is_head));
        let has_many = lengths.last() > Some(&3);
        // Values such as `40ms` and `10Mbit` are no neighbours, even if some links lack them.
        let has_quantities =
            || rows().any(|row| row.fields.iter().any(|it| !is_head(it) && delay::is_quantity(it)));
        match (is_closed, lengths.len() == 1) {
            // Numbers could still be weights that some links lack.
            (true, false) if lengths.iter().eq(&[2, 3]) && uneven(rows).is_some() => {
                Self::Neighbors(Certainty::Guessed)
            }
            (true, false) => Self::Neighbors(Certainty::Known),
            (true, true) if has_many || is_mutual(rows(), &heads) => {
                Self::Neighbors(Certainty::Guessed)
            }
            (true, true) => match links() {
                Self::Links(_) => Self::Links(Certainty::Guessed),
                counted => counted,
            },
            (false, false) => match uneven(rows) {
                Some(shape) => shape,
                None if has_many && !has_quantities() => Self::Neighbors(Certainty::Guessed),
                None => links(),
            },
            (false, true) => links(),
        }
    }

    /// Remark for the user about a guess.
    pub(super) const fn remark(self) -> Option<&'static str> {
        match self {
            Self::Neighbors(Certainty::Guessed) => {
                Some("each line was read as a node and all its neighbours")
            }
            Self::Links(Certainty::Guessed) => {
                Some("each line was read as a link and its delay or weight")
            }
            Self::Counted(Certainty::Guessed) => Some(
                "the first column was taken for the numbers of the lines, the next two for nodes",
            ),
            _ => None,
        }
    }
}

/// First field of each row. `None` if any of them occurs twice.
fn heads<'a>(mut rows: impl Iterator<Item = Row<'a>>) -> Option<IndexSet<Cow<'a, str>>> {
    let mut heads = IndexSet::new();
    let is_new =
        |mut row: Row<'a>| heads.len() <= NODES_MAX && heads.insert(row.fields.swap_remove(0));
    let all_are_new = rows.all(is_new);
    (all_are_new && heads.len() >= LINES_MIN).then_some(heads)
}

/// Returns whether a field could be a node in a list of numbers.
fn is_integer(field: &str) -> bool {
    !field.is_empty() && field.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether numeric rows that were read as links could also be lists of neighbours: no node begins two of them,
/// or more than a weight follows the links. Also if rows differ in length, and have decimals that a spreadsheet may
/// have added.
fn may_be_neighbors<'a, Rows: Iterator<Item = Row<'a>>>(rows: impl Fn() -> Rows) -> bool {
    let lengths: BTreeSet<usize> = rows().map(|row| row.fields.len()).collect();
    if lengths.len() > 1 {
        return rows()
            .all(|row| row.fields.iter().all(|field| is_integer(without_decimals(field))));
    }
    let mut heads = BTreeSet::new();
    let are_integers =
        rows().all(|row| row.fields.len() > 2 && row.fields.iter().all(|field| is_integer(field)));
    are_integers
        && (rows().any(|row| row.fields.len() > 3)
            || rows()
                .all(|mut row| heads.len() <= NODES_MAX && heads.insert(row.fields.swap_remove(0))))
}

/// Detects the meaning of whole numbers in lines of different lengths: neighbours, unless only a few lack a weight.
/// `None` for other lines.
fn uneven<'a, Rows: Iterator<Item = Row<'a>>>(rows: impl Fn() -> Rows) -> Option<Shape> {
    let lengths: BTreeSet<usize> = rows().map(|row| row.fields.len()).collect();
    let (&shortest, &longest) = (lengths.first()?, lengths.last()?);
    if shortest == longest
        || longest < 3
        || !rows().all(|row| row.fields.iter().all(|field| is_integer(field)))
    {
        return None;
    }
    // A single number above links is a count, and rejected as an invalid link.
    if rows().next()?.fields.len() == 1 && rows().skip(1).all(|row| row.fields.len() == longest) {
        return None;
    }
    let is_weighted = lengths.len() == 2 && shortest == 2 && has_weights(rows);
    Some(if is_weighted {
        Shape::Links(Certainty::Guessed)
    } else {
        Shape::Neighbors(Certainty::Guessed)
    })
}

/// Returns whether few lines have only two numbers, and the additional numbers of the others are unlikely to be nodes:
/// no link contains them, or most lines begin with a repeated node, in contrast to a list of neighbours.
fn has_weights<'a, Rows: Iterator<Item = Row<'a>>>(rows: impl Fn() -> Rows) -> bool {
    let lines = rows().count();
    if rows().filter(|row| row.fields.len() == 2).count() * LACKING_MAX > lines {
        return false;
    }
    let (mut heads, mut ends) = (BTreeSet::new(), BTreeSet::new());
    for row in rows() {
        heads.insert(row.fields[0].clone());
        ends.extend(row.fields.into_iter().take(2));
        if ends.len() > NODES_MAX {
            return true;
        }
    }
    heads.len() * 2 <= lines
        || !rows().any(|row| row.fields.iter().skip(2).any(|field| ends.contains(field)))
}

/// Number of fields of the first line, if all lines begin with the same word followed by numbers: `e 1 2`. The word is
/// either a line type, or the centre of a star with weighted links.
pub(super) fn tagged<'a>(mut rows: impl Iterator<Item = Row<'a>>) -> Option<usize> {
    let first = rows.next()?;
    let tag = &first.fields[0];
    let is_tagged = |row: &Row<'_>| {
        row.fields.len() > 2
            && row.fields[0] == *tag
            && row.fields[1..3].iter().all(|field| is_integer(field))
    };
    let mut others = rows.peekable();
    let is_it = !is_integer(tag) && is_tagged(&first) && others.peek().is_some();
    (is_it && others.all(|row| is_tagged(&row))).then_some(first.fields.len())
}

/// Returns whether every link is named by both ends.
fn is_mutual<'a>(rows: impl Iterator<Item = Row<'a>>, heads: &IndexSet<Cow<'a, str>>) -> bool {
    let mut links = Vec::new();
    for (head, row) in rows.enumerate() {
        let others = row.fields[1..].iter().filter_map(|other| heads.get_index_of(other));
        links.extend(others.map(|other| (head, other)));
    }
    links.sort_unstable();
    links.iter().all(|&(a, b)| a != b && links.binary_search(&(b, a)).is_ok())
}

/// Returns whether the rows form an adjacency matrix: as many columns as rows, with an empty diagonal, and possibly
/// with names around.
pub(super) fn is_matrix<'a, Rows: Iterator<Item = Row<'a>>>(rows: impl Fn() -> Rows) -> bool {
    let top: Vec<Row<'a>> = rows().take(2).collect();
    let [first, second] = &top[..] else { return false };
    let columns = first.fields.len();
    let is_row = |(at, row): &(usize, Row<'a>)| {
        row.fields.len() == columns && matches!(&*row.fields[*at], "" | "0" | "0.0" | "0,0")
    };
    let is_mutual = || first.fields[1] == second.fields[0];
    // An additional row rules out a matrix.
    let is_square = rows().enumerate().take_while(|row| row.0 < columns && is_row(row)).count()
        == columns
        && rows().nth(columns).is_none();
    columns > 2 && is_square && (columns > 3 || is_mutual())
}
