//! Readers for formats with nodes numbered from 1: Pajek, Matrix Market and METIS.

use std::collections::BTreeSet;

use super::delay;
use super::fields::words;
use super::link_attributes::Attributes;
use super::problem::{EdgeListProblem, Found};
use super::raw::{Node, Raw};
use crate::topology::NODES_MAX;

/// Lines with their numbers, without empty lines and comments.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().map(str::trim));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('%'))
}

/// Creates a network with the nodes 1 to `nodes`.
fn of_nodes(nodes: usize) -> Result<Raw<'static>, EdgeListProblem> {
    if nodes > NODES_MAX {
        return Err(EdgeListProblem::TooManyNodes);
    }
    let mut raw = Raw::default();
    (1..=nodes).try_for_each(|node| raw.node(node.to_string()).map(drop))?;
    Ok(raw)
}

/// Finds a node by its number.
fn node(raw: &Raw<'_>, word: &str) -> Result<Node, EdgeListProblem> {
    let number = word.parse().ok().filter(|number| (1..=raw.ids.len()).contains(number));
    let node = number.and_then(|number: usize| Node::try_from(number - 1).ok());
    node.ok_or_else(|| EdgeListProblem::NoSuchNode { name: word.to_owned() })
}

/// Parses a link: two nodes and an optional value.
fn link(raw: &mut Raw<'_>, line: &str) -> Result<(), EdgeListProblem> {
    let mut words = line.split_whitespace();
    let (Some(a), Some(b)) = (words.next(), words.next()) else {
        return Err(EdgeListProblem::NoPair { found: 1 });
    };
    let (a, b) = (node(raw, a)?, node(raw, b)?);
    let mut attributes = Attributes::default();
    match (words.next(), words.next()) {
        (Some(number), Some(unit)) if delay::is_apart(number, unit) => {
            attributes.take(raw, "weight", &format!("{number}{unit}"));
        }
        (weight, _) => attributes.take(raw, "weight", weight.unwrap_or_default()),
    }
    let delay = attributes.delay(raw)?;
    raw.link(a, b, delay)
}

/// Kind of lines in a section of a Pajek file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Nothing,
    Vertices,
    Links,
    /// A node with its neighbours.
    Lists,
}

/// Reads Pajek files with `*Vertices`, `*Edges`, `*Arcs` and their list variants.
pub(super) fn read_pajek(text: &str) -> Result<Raw<'_>, Found> {
    let mut raw = Raw::default();
    let mut part = Part::Nothing;
    for (number, line) in lines(text) {
        let here = |problem| (Some(number), problem);
        if let Some(title) = line.strip_prefix('*') {
            part = pajek_part(title, &mut raw).map_err(here)?;
            continue;
        }
        match part {
            Part::Nothing => {}
            Part::Vertices => {
                let mut words = words(line, char::is_whitespace).into_iter();
                let vertex = node(&raw, &words.next().unwrap_or_default()).map_err(here)?;
                if let Some(label) = words.next() {
                    raw.title_of(vertex, label);
                }
            }
            Part::Links => link(&mut raw, line).map_err(here)?,
            Part::Lists => neighbors(&mut raw, line).map_err(here)?,
        }
    }
    Ok(raw)
}

fn pajek_part(title: &str, raw: &mut Raw<'_>) -> Result<Part, EdgeListProblem> {
    let mut words = title.split_whitespace();
    let name = words.next().unwrap_or_default().to_lowercase();
    match name.trim_end_matches(':') {
        "vertices" if raw.ids.is_empty() => {
            let nodes = words.next().and_then(|count| count.parse().ok());
            let reason = "`*Vertices` lacks their number".to_owned();
            *raw = of_nodes(nodes.ok_or(EdgeListProblem::Malformed { form: "Pajek", reason })?)?;
            Ok(Part::Vertices)
        }
        "vertices" => Err(EdgeListProblem::NotRead { form: "Pajek with several networks" }),
        "edges" | "arcs" => Ok(Part::Links),
        "edgeslist" | "arcslist" => Ok(Part::Lists),
        "network" => Ok(Part::Nothing),
        "matrix" => Err(EdgeListProblem::NotRead { form: "Pajek's `*Matrix`" }),
        _ => Err(EdgeListProblem::Malformed {
            form: "Pajek",
            reason: format!("`*{name}` is no part of a network"),
        }),
    }
}

fn neighbors(raw: &mut Raw<'_>, line: &str) -> Result<(), EdgeListProblem> {
    let mut words = line.split_whitespace();
    let head = node(raw, words.next().unwrap_or_default())?;
    words.try_for_each(|word| raw.link(head, node(raw, word)?, None))
}

/// Reads the coordinate format of Matrix Market, with a link for each entry.
pub(super) fn read_matrix_market(text: &str) -> Result<Raw<'_>, Found> {
    let banner = text.trim_start().lines().next().unwrap_or_default().to_lowercase();
    let malformed = |reason: String| EdgeListProblem::Malformed { form: "Matrix Market", reason };
    if banner.split_whitespace().nth(2) != Some("coordinate") {
        return Err((Some(1), EdgeListProblem::NotRead { form: "Matrix Market's `array`" }));
    }
    let mut lines = lines(text);
    let (number, size) = lines.next().ok_or((None, EdgeListProblem::Empty))?;
    let here = |problem| (Some(number), problem);
    let sizes: Vec<usize> = size.split_whitespace().map_while(|word| word.parse().ok()).collect();
    let [rows, columns, entries] = sizes[..] else {
        return Err(here(malformed(
            "the numbers of rows, columns and entries are missing".to_owned(),
        )));
    };
    if rows != columns {
        let reason = format!("{rows} rows and {columns} columns link no nodes with each other");
        return Err(here(malformed(reason)));
    }
    let mut raw = of_nodes(rows).map_err(here)?;
    let mut found = 0;
    for (number, line) in lines {
        link(&mut raw, line).map_err(|problem| (Some(number), problem))?;
        found += 1;
    }
    if found != entries {
        let reason = format!("{found} entries instead of {entries}: is the file whole?");
        return Err((None, malformed(reason)));
    }
    Ok(raw)
}

/// Reads METIS files: the numbers of nodes and links, followed by one line with the neighbours of each node. `None` for
/// other lists of numbers.
pub(super) fn read_metis(text: &str) -> Option<Raw<'static>> {
    let mut lines = text.lines().filter(|line| !line.trim_start().starts_with('%'));
    let numbers = |line: &str| -> Option<Vec<usize>> {
        line.split_whitespace().map(|word| word.parse().ok()).collect()
    };
    let [nodes, links] = numbers(lines.next()?)?[..] else { return None };
    // An empty line is a node without neighbours, but editors also leave empty lines at the end.
    let mut rest = lines.clone().skip(nodes.saturating_sub(1));
    if !(2..=NODES_MAX).contains(&nodes)
        || rest.next().is_none()
        || rest.any(|line| !line.trim().is_empty())
    {
        return None;
    }
    let mut raw = of_nodes(nodes).ok()?;
    let mut both = BTreeSet::new();
    for (line, head) in lines.zip(1..) {
        for other in numbers(line)? {
            if other == head || !both.insert((head, other)) {
                return None;
            }
            let [a, b] = [head, other].map(|number| node(&raw, &number.to_string()).ok());
            raw.link(a?, b?, None).ok()?;
        }
    }
    let is_mutual = both.iter().all(|(a, b)| both.contains(&(*b, *a)));
    (both.len() == 2 * links && is_mutual).then_some(raw)
}

/// Returns whether a text is a METIS file with weights, whose lines would pass for lists of neighbours.
///
/// The third number of such a file says whether each node has a weight (10), each link (1), or both (11).
pub(super) fn is_weighted_metis(text: &str) -> bool {
    let mut lines = lines(text).map(|(_, line)| line);
    let first = lines.next().unwrap_or_default().split_whitespace();
    let first: Option<Vec<u32>> = first.map(|word| word.parse().ok()).collect();
    let Some(&[nodes, links, format @ (0 | 1 | 10 | 11)]) = first.as_deref() else { return false };
    let [nodes, links, format] = [nodes, links, format].map(u64::from);
    let count = |(rows, words): (u64, u64), line: &str| {
        (rows + 1, words + line.split_whitespace().count() as u64)
    };
    lines.fold((0, 0), count) == (nodes, nodes * (format / 10) + 2 * links * (1 + format % 10))
}
