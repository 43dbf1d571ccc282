//! Detection of lines above the links: titles, a header, or the numbers of nodes and links.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::columns::{self, Columns};
use super::counted::RowNumbering;
use super::headings::check_guessed_ends;
use super::shape::{Certainty, Shape};
use super::sheet::{Row, Sheet};
use crate::topology::NODES_MAX;
use crate::topology::file::attribute::{Attribute, Evidence};
use crate::topology::file::delay;
use crate::topology::file::groups::Groups;
use crate::topology::file::problem::{EdgeListProblem, Found};
use crate::topology::file::raw::{Link, Raw};

/// Maximum number of lines above the header or the first link.
const TITLES_MAX: usize = 3;
/// Minimum number of links for the conclusion that the line above counts them.
const LINKS_MIN: usize = 2;

/// Finds the header. Returns the number of rows up to and including it, and its columns.
pub(super) fn header(sheet: Sheet<'_>) -> Result<Option<(usize, Columns)>, Found> {
    for (rows, row) in (1..).zip(sheet.rows().take(TITLES_MAX + 1)) {
        let next = sheet.rows().nth(rows);
        if let Some(columns) = known_header(sheet, rows - 1, &row) {
            if let Some(names) = next.as_ref().and_then(|next| with_units(&row, next, columns.ends))
            {
                return Ok(Some((rows + 1, Columns::with_ends(columns.ends, &names))));
            }
            let is_shifted = has_row_names(sheet, rows, &row, columns.ends)?;
            return Ok(Some((rows, if is_shifted { columns.shifted() } else { columns })));
        }
        if rows == 1
            && has_index(sheet)
            && let Some(columns) = Columns::behind(1, &row.fields)
        {
            check_guessed_ends(sheet, rows, &row, &columns)?;
            return Ok(Some((rows, columns)));
        }
        if columns::is_of_nodes(&row.fields) && is_title(sheet, rows - 1, &row) {
            return Err((Some(row.line), EdgeListProblem::NodesOnly));
        }
        if let Some(column) = columns::missing(&row.fields)
            && is_title(sheet, rows - 1, &row)
        {
            return Err((Some(row.line), EdgeListProblem::NoColumn { column }));
        }
        // In an unknown language, a header has words where the next row has numbers.
        let delay = row.fields.iter().position(|name| Attribute::of(name).is_some()).unwrap_or(2);
        let is_value = |row: &Row<'_>| Some(delay::is_value(row.fields.get(delay)?));
        if (is_value(&row), next.and_then(|next| is_value(&next))) == (Some(false), Some(true))
            && is_title(sheet, rows - 1, &row)
        {
            let is_counted = RowNumbering::of(|| sheet.rows().skip(rows)) >= RowNumbering::Probably;
            let first = usize::from(is_counted);
            let Some(columns) = Columns::behind(first, &row.fields) else { return Ok(None) };
            check_guessed_ends(sheet, rows, &row, &columns)?;
            return Ok(Some((rows, columns)));
        }
    }
    Ok(None)
}

/// Reads the row with this index as a header whose names for the two ends are known. `None` if those may be nodes.
fn known_header(sheet: Sheet<'_>, at: usize, row: &Row<'_>) -> Option<Columns> {
    // Nodes can be called `node1` and `node2` as well, but no node is called `delay_ms`.
    let is_delay = |name: &Cow<'_, str>| {
        Attribute::of(name).is_some_and(|attribute| attribute.evidence != Evidence::Mention)
    };
    let names_delay = || row.fields.iter().any(is_delay);
    let are_apart = |columns: &Columns| {
        names_delay() || is_apart(sheet, at, columns.ends.iter().map(|&end| &*row.fields[end]))
    };
    let has_rows = sheet.rows().nth(at + 1).is_some();
    Columns::of(&row.fields).filter(are_apart).or_else(|| {
        Columns::of_pair(&row.fields)
            .filter(|_| has_rows && (names_delay() || is_title(sheet, at, row)))
    })
}

/// Returns whether the rows from `start` on begin with a name of their own, for which the header has no cell. R and
/// pandas print such tables.
///
/// The rows are also longer than the header if the last column lacks a heading. So the first cells must look like the
/// names of rows, and a table of numbers that fits both readings is refused.
fn has_row_names(
    sheet: Sheet<'_>,
    start: usize,
    header: &Row<'_>,
    ends: [usize; 2],
) -> Result<bool, Found> {
    let rows = || sheet.rows().skip(start);
    let is_quoted = sheet.is_quoted_as_by_r(header.line);
    let mut names = BTreeSet::new();
    let has_own_name = |mut row: Row<'_>| {
        let name = row.fields.swap_remove(0);
        (is_quoted || name.parse::<u64>().is_ok()) && names.insert(name.into_owned())
    };
    let is_longer = rows().next().is_some_and(|row| row.fields.len() == header.fields.len() + 1);
    if !is_longer || !rows().all(has_own_name) {
        return Ok(false);
    }
    let has_words = |row: Row<'_>| {
        ends.iter().all(|at| row.fields.get(at + 1).is_some_and(|cell| !delay::is_value(cell)))
    };
    if rows().any(|row| row.fields.get(2).is_some_and(|cell| delay::is_quantity(cell))) {
        return Ok(false);
    }
    if is_quoted || rows().any(has_words) || RowNumbering::of(rows) >= RowNumbering::Probably {
        return Ok(true);
    }
    let reason = format!(
        "line {} has fewer headings than the rows have cells: give every column a heading, such as `weight` for a last \
         column or `row` for a first one",
        header.line
    );
    Err((Some(header.line), super::malformed(&reason)))
}

/// Adds the units in the row below a header to its names. `None` if that row names a node, or no unit of time.
fn with_units<'a>(
    header: &Row<'a>,
    below: &Row<'a>,
    ends: [usize; 2],
) -> Option<Vec<Cow<'a, str>>> {
    let cell = |at: usize| below.fields.get(at).filter(|cell| !cell.is_empty());
    let is_unit = |cell: &Cow<'_, str>| {
        let is_word = !cell.is_empty() && !cell.contains(char::is_numeric);
        let attribute = Attribute::of(&format!("delay ({cell})"));
        is_word && attribute.is_some_and(|it| it.evidence == Evidence::Delay)
    };
    let join = |(at, name): (usize, &Cow<'a, str>)| match cell(at).filter(|cell| is_unit(cell)) {
        Some(unit) if !name.contains(&format!("({unit})")) => format!("{name} ({unit})").into(),
        _ => name.clone(),
    };
    let has_units = ends.iter().all(|&at| cell(at).is_none()) && below.fields.iter().any(is_unit);
    has_units.then(|| header.fields.iter().enumerate().map(join).collect())
}

/// Returns whether the first column has no name, but a whole number in each row: the index written by pandas and R.
fn has_index(sheet: Sheet<'_>) -> bool {
    let is_numbered = |row: Row<'_>| row.fields.len() > 2 && row.fields[0].parse::<u64>().is_ok();
    let mut rows = sheet.rows();
    let is_nameless =
        rows.next().is_some_and(|row| row.fields.len() > 2 && row.fields[0].is_empty());
    is_nameless && rows.next().is_some_and(is_numbered) && rows.all(is_numbered)
}

/// Number of title rows at the top. A title has words that never occur again. A row of two fields may be a link, so it
/// is a title only if it is a labelled count.
pub(super) fn titles(sheet: Sheet<'_>) -> usize {
    let rows = sheet.rows().enumerate().take(TITLES_MAX);
    rows.take_while(|(at, row)| {
        let has_rows = sheet.rows().nth(at + 2).is_some();
        has_rows
            && (is_labelled_count(sheet, *at, row)
                || row.fields.len() != 2 && is_title(sheet, *at, row))
    })
    .count()
}

/// Returns whether a row such as `nodes 14` states a count. Its label would otherwise become a neighbour of node 14.
fn is_labelled_count(sheet: Sheet<'_>, at: usize, row: &Row<'_>) -> bool {
    const LABELS: [&str; 5] = ["nodes", "vertices", "links", "edges", "arcs"];
    let [first, second] = &row.fields[..] else { return false };
    [(first, second), (second, first)].into_iter().any(|(label, count)| {
        LABELS.contains(&label.trim_end_matches(':').to_lowercase().as_str())
            && count.parse::<usize>().is_ok()
            && is_apart(sheet, at, std::iter::once(label.as_ref()))
    })
}

/// Returns whether a row contains words, and shares no field with another row.
fn is_title(sheet: Sheet<'_>, at: usize, row: &Row<'_>) -> bool {
    let has_words = row.fields.iter().any(|field| !delay::is_value(field));
    has_words && is_apart(sheet, at, row.fields.iter().map(AsRef::as_ref))
}

/// Returns whether none of these fields of a row occurs in another row.
fn is_apart<'a>(sheet: Sheet<'_>, at: usize, fields: impl Iterator<Item = &'a str>) -> bool {
    let fields: BTreeSet<&str> = fields.filter(|field| !field.is_empty()).collect();
    let mut others = sheet.rows().enumerate().filter(|(other, _)| *other != at);
    !others.any(|(_, row)| row.fields.iter().any(|field| fields.contains(&**field)))
}

/// Returns whether the first row contains the numbers of nodes and links, and all others are links with further fields.
pub(super) fn counts_longer<'a>(mut rows: impl Iterator<Item = Row<'a>>) -> bool {
    let Some(first) = rows.next() else { return false };
    let [a, b] = &first.fields[..] else { return false };
    let (Ok(told_nodes), Ok(told_links)) = (a.parse::<usize>(), b.parse::<usize>()) else {
        return false;
    };
    let mut nodes = BTreeSet::new();
    let mut links = 0;
    let are_longer = rows.all(|row| {
        links += 1;
        let is_longer = row.fields.len() > 2;
        nodes.extend(row.fields.into_iter().take(2));
        is_longer && nodes.len() <= told_nodes.min(NODES_MAX) && links <= told_links
    });
    are_longer && links > 0 && links == told_links
}

/// Returns whether the rows from `start` on, which seem to have this `shape`, begin with counts on lines of their own.
///
/// Such counts give the lines different lengths, so links with weights look like a list of neighbours, and each weight
/// would become a node. A true list of neighbours can begin with single numbers too, if other lines have the links of
/// those nodes. But it has only one line for each node, and the numbers do not count what follows.
pub(super) fn has_lone_counts(sheet: Sheet<'_>, start: usize, shape: Shape) -> bool {
    let rows = || sheet.rows().skip(start);
    let lone_number = |row: Row<'_>| match &row.fields[..] {
        [field] => field.parse::<usize>().ok(),
        _ => None,
    };
    let counts: Vec<usize> = rows().take(TITLES_MAX).map_while(lone_number).collect();
    if counts.is_empty() || sheet.has_heads() {
        return false;
    }
    let below = || rows().skip(counts.len());
    let width = below().next().map_or(0, |row| row.fields.len());
    if width < 2 {
        return false;
    }
    let Shape::Neighbors(certainty) = shape else { return true };
    let links = || below().take_while(|row| row.fields.len() == width);
    let nodes: BTreeSet<_> = links().flat_map(|row| row.fields.into_iter().take(2)).collect();
    let (nodes, links) = (nodes.len(), links().count());
    let is_exact = counts == [nodes, links] || counts == [links, nodes];
    let mut heads = BTreeSet::new();
    if rows().any(|mut row| !heads.insert(row.fields.swap_remove(0))) {
        return is_exact || !matches!(Shape::of(sheet, start + counts.len()), Shape::Neighbors(_));
    }
    let is_unlinked =
        |(at, row): (usize, Row<'_>)| is_apart(sheet, at, row.fields.iter().map(AsRef::as_ref));
    is_exact
        && links == below().count()
        && (certainty == Certainty::Guessed
            || (start..).zip(rows()).take(counts.len()).any(is_unlinked))
}

/// Returns whether the row at `start` counts the nodes of links with weights, but not those links.
///
/// Some files count each link in both directions, or put the number of links first. The short row gives such a list the
/// `shape` of a list of neighbours, so each weight would become a node.
pub(super) fn has_inexact_counts(sheet: Sheet<'_>, start: usize, shape: Shape) -> bool {
    let Some(first) = sheet.rows().nth(start) else { return false };
    let [a, b] = &first.fields[..] else { return false };
    let (Ok(a), Ok(b)) = (a.parse::<usize>(), b.parse::<usize>()) else { return false };
    let below = || sheet.rows().skip(start + 1);
    let width = below().next().map_or(0, |row| row.fields.len());
    if shape != Shape::Neighbors(Certainty::Guessed) || below().any(|row| row.fields.len() != width)
    {
        return false;
    }
    let nodes: BTreeSet<_> = below().flat_map(|row| row.fields.into_iter().take(2)).collect();
    // A true list of neighbours has only one line for each node.
    let mut heads = BTreeSet::new();
    [a, b].contains(&nodes.len()) && below().any(|mut row| !heads.insert(row.fields.swap_remove(0)))
}

/// Refuses a list whose row at `start` may hold the numbers of nodes and links, although it also fits the network.
///
/// The inputs of shortest-path programs also name a source, and perhaps a target, either after the counts or on a shorter
/// last line. A first row such as `14 21 1` is a valid link with a weight too, so only the user can decide.
pub(super) fn check_counts(sheet: Sheet<'_>, start: usize) -> Result<(), Found> {
    let Some(first) = sheet.rows().nth(start) else { return Ok(()) };
    let [a, b, further @ ..] = &first.fields[..] else { return Ok(()) };
    let (Ok(a), Ok(b)) = (a.parse::<usize>(), b.parse::<usize>()) else { return Ok(()) };
    let below = || sheet.rows().skip(start + 1);
    let width = below().next().map_or(0, |row| row.fields.len());
    // A long first row above rows of different lengths is a node with its neighbours.
    if further.len() > 2 && below().any(|row| row.fields.len() != width) {
        return Ok(());
    }
    let source = below().last().filter(|row| row.fields.len() < width).map(|row| row.line);
    let links = || below().filter(|row| Some(row.line) != source);
    // If the same link follows anyway, both readings give the same network.
    let is_same = |row: Row<'_>| {
        row.fields.len() == 2 && row.fields.iter().all(|it| first.fields.contains(it))
    };
    if further.is_empty() && links().any(is_same) {
        return Ok(());
    }
    let ids: BTreeSet<_> = links().flat_map(|row| row.fields.into_iter().take(2)).collect();
    let (nodes, links) = (ids.len(), links().count());
    // A count may include nodes without links, count each link in both directions, or come in the other order.
    let is_count =
        a >= nodes && b == links || [a, b] == [nodes, 2 * links] || [a, b] == [links, nodes];
    // A sparse matrix begins with the numbers of its rows, columns and entries.
    let is_matrix_size =
        a == b && a >= nodes && matches!(further, [entries] if entries.parse() == Ok(links));
    // After an edit of the links, their count is out of date. As a node, it would lie far beyond all others.
    let is_stale = a == nodes
        && b > nodes + 1
        && ids.iter().all(|id| id.parse().is_ok_and(|id: usize| id <= nodes));
    // With few links, only exact counts are more than a coincidence.
    let is_exact = [a, b] == [nodes, links] && links >= LINKS_MIN && !further.is_empty();
    // A source is a whole number too, whereas `4 5 12.5` is almost surely a link.
    let is_whole = further.iter().all(|field| field.parse::<usize>().is_ok());
    if is_exact || (is_count || is_matrix_size || is_stale) && is_whole && links > LINKS_MIN {
        return Err(doubtful_counts(first.line, source));
    }
    Ok(())
}

/// Builds the error for a first line that may be counts or a link. `source` is a last line that may name a source.
pub(super) fn doubtful_counts(line: usize, source: Option<usize>) -> Found {
    let also = source.map(|line| format!(", and before line {line} if that names a source"));
    let reason = format!(
        "line {line} may hold the counts of nodes and links: if so, put a `#` before it{}; if it is a link, move it to \
         the end",
        also.unwrap_or_default()
    );
    (Some(line), super::malformed(&reason))
}

/// Meaning of a first row with two fields that may not be a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstRow {
    /// Names of columns.
    Header,
    /// Numbers of nodes and links.
    Counts,
    /// Either a link, or the numbers of nodes and links.
    Unclear,
}

impl FirstRow {
    /// Compares the first row with the network that results from reading it as a link.
    pub(super) fn of(row: &Row<'_>, raw: &Raw<'_>) -> Option<Self> {
        let [a, b] = &row.fields[..] else { return None };
        if a == b {
            return None;
        }
        let (link, others) = raw.links.split_first()?;
        let comes_again = link.ends.map(|end| others.iter().any(|other| other.ends.contains(&end)));
        let nodes = raw.ids.len() - comes_again.iter().filter(|comes| !**comes).count();
        match (a.parse::<usize>(), b.parse::<usize>()) {
            (Ok(a), Ok(b)) if !others.is_empty() => {
                let once = || others.iter().map(Link::both).collect::<BTreeSet<_>>().len();
                let are_links = |told: usize| told == others.len() + raw.loops || told == once();
                // In `3 2`, `2 1`, `1 0` a path continues from line to line.
                let goes_on = others[0].ends[0] == link.ends[1];
                let is_evident = others.len() >= LINKS_MIN && !goes_on;
                // Some files count each link in both directions. In a small tree, such a number could also be a leaf.
                let is_doubled = b == 2 * others.len() && others.len() >= nodes && !comes_again[1];
                if a == nodes
                    && comes_again != [true, true]
                    && (is_doubled || are_links(b))
                    && is_evident
                {
                    return Some(Self::Counts);
                }
                // Nodes without links may be included in the count, and some programs write the number of links first.
                // With few links, this would often be a coincidence.
                let is_odd = || a >= nodes && are_links(b) || b == nodes && are_links(a);
                let are_numbered =
                    || raw.ids.iter().all(|id| id.parse().is_ok_and(|id: usize| id <= a));
                let may_be_counts = if others.len() > LINKS_MIN {
                    is_odd()
                } else {
                    a == nodes && are_links(b) && are_numbered()
                };
                let is_known = || others.iter().any(|other| other.both() == link.both());
                (may_be_counts && !is_known()).then_some(Self::Unclear)
            }
            (Err(_), Err(_)) if comes_again == [false, false] && others.len() > 1 => {
                // Three groups: the two nodes of the first row, and all others.
                let groups = Groups::of(raw.ids.len(), others.iter().map(|link| link.ends));
                (groups.count() == 3).then_some(Self::Header)
            }
            _ => None,
        }
    }
}
