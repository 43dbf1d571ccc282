//! Detection of row numbers in the first column, as written by pandas and R.

use std::collections::BTreeSet;

use indexmap::IndexSet;

use super::sheet::Row;
use crate::topology::NODES_MAX;
use crate::topology::file::delay;
use crate::topology::file::groups::Groups;
use crate::topology::file::raw::Node;

/// Minimum number of rows. Fewer may be numbered by chance.
const LINES_MIN: usize = 3;

/// Likelihood that the first column contains row numbers, where the second and third may contain nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowNumbering {
    /// The first column does not count the rows.
    No,
    /// The rows are numbered, but might also be a ring of nodes with weights.
    Perhaps,
    /// The rows are numbered, and form a better network without the first column.
    Probably,
    /// The rows are numbered, and followed by two names.
    Surely,
}

impl RowNumbering {
    pub(super) fn of<'a, Rows: Iterator<Item = Row<'a>>>(rows: impl Fn() -> Rows) -> Self {
        let Some(first) = rows().next() else { return Self::No };
        let columns = first.fields.len();
        let start = usize::from(&*first.fields[0] != "0");
        let counts = |(at, row): (usize, Row<'a>)| {
            row.fields.len() == columns
                && row.fields[0].parse() == Ok(at)
                && row.fields.get(3).is_none_or(|value| delay::is_value(value))
        };
        if !(3..=4).contains(&columns) || !(start..).zip(rows()).all(counts) {
            return Self::No;
        }
        // A name after a number could also be the type of a link.
        let is_named = |row: &Row<'_>| row.fields[1..3].iter().all(|field| !delay::is_value(field));
        if rows().filter(is_named).count() * 2 > rows().count() {
            return Self::Surely;
        }
        let is_number =
            |field: &str| !field.is_empty() && field.bytes().all(|byte| byte.is_ascii_digit());
        let has_lines = rows().nth(LINES_MIN - 1).is_some();
        if !has_lines || !rows().all(|row| row.fields[1..3].iter().all(|field| is_number(field))) {
            return Self::No;
        }
        let [with, without] = [[0, 1], [1, 2]].map(|ends| CandidateNetwork::of(rows(), ends));
        let (Some(with), Some(without)) = (with, without) else { return Self::Perhaps };
        // Weights and delays repeat, and rarely form so many links between so few nodes.
        let is_network = without.is_simple && 2 * without.links >= 3 * without.nodes;
        if without.parts == 1 && (is_network || with.parts > 1) {
            Self::Probably
        } else {
            Self::Perhaps
        }
    }
}

/// Properties of the network if two columns contain the nodes.
struct CandidateNetwork {
    nodes: usize,
    links: usize,
    parts: usize,
    /// Whether there are neither duplicate links nor loops.
    is_simple: bool,
}

impl CandidateNetwork {
    /// `None` if there are too many nodes.
    fn of<'a>(rows: impl Iterator<Item = Row<'a>>, ends: [usize; 2]) -> Option<Self> {
        let mut nodes = IndexSet::new();
        let mut links = Vec::new();
        for mut row in rows {
            let [a, b] = ends.map(|at| nodes.insert_full(core::mem::take(&mut row.fields[at])).0);
            links.push([Node::try_from(a).ok()?, Node::try_from(b).ok()?]);
            if nodes.len() > NODES_MAX {
                return None;
            }
        }
        let parts = Groups::of(nodes.len(), links.iter().copied()).count();
        let once: BTreeSet<&[Node; 2]> = links.iter().filter(|[a, b]| a != b).collect();
        let is_simple = once.len() == links.len();
        Some(Self { nodes: nodes.len(), links: links.len(), parts, is_simple })
    }
}
