//! Construction of the graph from a parsed file: sorts the nodes, removes duplicate links, and ensures that the graph
//! is connected.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use kv_terminal::terminal::escape;

use super::fit::{self, Fit, Parts};
use super::groups::Groups;
use super::problem::EdgeListProblem;
use super::raw::{Link, Node, Raw};
use crate::topology::graph::labels::Labels;
use crate::topology::{DEGREE_MAX, Graph, Topology};

/// Builds the graph. Also returns remarks for the user, and whether some delays are guesses.
pub(super) fn graph(
    topology: Topology,
    mut raw: Raw<'_>,
    fit: Fit,
) -> Result<(Graph, Vec<String>, bool), EdgeListProblem> {
    let mut remarks = raw.take_remarks();
    if raw.links.is_empty() {
        return Err(match raw.ids.first() {
            Some(id) if raw.loops > 0 => EdgeListProblem::Loop { name: id.clone().into_owned() },
            _ => EdgeListProblem::Empty,
        });
    }
    match raw.loops {
        0 => {}
        1 => remarks.push("a link of a node with itself was left out".to_owned()),
        loops => remarks.push(format!("{loops} links of nodes with themselves were left out")),
    }
    let order = order(&raw);
    let mut names = names(&raw, &order);
    let (mut links, ambiguous) = in_order(core::mem::take(&mut raw.links), &order);
    drop(raw);
    if let Some(ends) = ambiguous.first() {
        let [a, b] = ends.map(|end| escape(&names[end as usize]).into_owned());
        remarks.push(match ambiguous.len() {
            1 => format!("the link of `{a}` and `{b}` has several delays or weights: the first counts"),
            links => format!(
                "{links} links have several delays or weights, such as that of `{a}` and `{b}`: the first counts"
            ),
        });
    }
    if let Some(links_max) = fit.links_max {
        let left_out = fit::thin_out(&mut links, names.len(), links_max.min(DEGREE_MAX));
        if left_out > 0 {
            remarks.push(format!(
                "{left_out} links were dropped: a node may have at most {links_max}"
            ));
        }
    }
    let (is_kept, parts) = fit::largest_part(&links, names.len());
    if parts > 1 {
        if fit.parts == Parts::All {
            return Err(disconnected_error(&links, &names));
        }
        let all = names.len();
        (names, links) = keep_component(names, links, &is_kept);
        remarks.push(format!("the largest of {parts} parts, {} of {all} nodes", names.len()));
    }
    let graph = build_adjacency(topology, names, &links)?;
    let is_guess = links.iter().any(|link| link.delay.is_some_and(|delay| delay.is_guess));
    Ok((graph, remarks, is_guess))
}

/// Indices of the file's nodes in the order of the graph: by number if all ids are numbers, otherwise as in the file.
fn order(raw: &Raw<'_>) -> Vec<usize> {
    let numbers: Result<Vec<u64>, _> = raw.ids.iter().map(|id| id.parse()).collect();
    let mut order: Vec<usize> = (0..raw.ids.len()).collect();
    if let Ok(numbers) = numbers {
        order.sort_by_key(|&node| numbers[node]);
    }
    order
}

/// Display names of the nodes: titles, or ids for nodes without a unique title.
fn names(raw: &Raw<'_>, order: &[usize]) -> Vec<String> {
    let ids = || raw.ids.iter().map(|id| Cow::Borrowed(&**id));
    let mut names: Vec<Cow<'_, str>> = ids().collect();
    for (node, title) in &raw.titles {
        names[*node] = Cow::Borrowed(title);
    }
    let mut count: BTreeMap<Cow<'_, str>, usize> = BTreeMap::new();
    for name in &names {
        *count.entry(name.clone()).or_default() += 1;
    }
    for (name, id) in names.iter_mut().zip(&raw.ids) {
        if count[name] > 1 {
            *name = format!("{name} ({id})").into();
        }
    }
    if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        names = ids().collect();
    }
    order.iter().map(|&node| names[node].to_string()).collect()
}

/// Renumbers the ends of all links, sorts them, and removes duplicates. Also returns links with several different
/// delays.
fn in_order(mut links: Vec<Link>, order: &[usize]) -> (Vec<Link>, Vec<[Node; 2]>) {
    let mut indices: Vec<Node> = vec![0; order.len()];
    for (index, &node) in (0..).zip(order) {
        indices[node] = index;
    }
    for link in &mut links {
        link.ends = link.ends.map(|end| indices[end as usize]);
        link.ends.sort_unstable();
    }
    links.sort_by_key(|link| link.ends);
    // The first delay of a duplicate link counts.
    let mut ambiguous = Vec::new();
    links.dedup_by(|next, first| {
        let is_same = next.ends == first.ends;
        if is_same {
            let times = [first.delay, next.delay].map(|delay| delay.map(|delay| delay.time));
            if let [Some(one), Some(other)] = times
                && one != other
            {
                ambiguous.push(first.ends);
            }
            first.delay = first.delay.or(next.delay);
        }
        is_same
    });
    ambiguous.dedup();
    (links, ambiguous)
}

/// Keeps only some nodes with their links, and renumbers them.
fn keep_component(
    names: Vec<String>,
    links: Vec<Link>,
    is_kept: &[bool],
) -> (Vec<String>, Vec<Link>) {
    let mut kept = 0;
    let indices: Vec<Node> = is_kept
        .iter()
        .map(|&is_kept| {
            let index = kept;
            kept += Node::from(is_kept);
            index
        })
        .collect();
    let names = names.into_iter().zip(is_kept).filter(|(_, is_kept)| **is_kept).map(|it| it.0);
    let links = links.into_iter().filter(|link| is_kept[link.ends[0] as usize]);
    let renumbered = |link: Link| Link { ends: link.ends.map(|end| indices[end as usize]), ..link };
    (names.collect(), links.map(renumbered).collect())
}

/// Builds the error for a disconnected graph, with two nodes that have no path between them.
fn disconnected_error(links: &[Link], names: &[String]) -> EdgeListProblem {
    let mut groups = Groups::of(names.len(), links.iter().map(|link| link.ends));
    let apart = (0..names.len()).find(|&node| groups.root_of(node) != 0).unwrap_or_default();
    EdgeListProblem::Apart { first: names[0].clone(), apart: names[apart].clone() }
}

fn build_adjacency(
    topology: Topology,
    names: Vec<String>,
    links: &[Link],
) -> Result<Graph, EdgeListProblem> {
    let mut degrees = vec![0; names.len()];
    links.iter().flat_map(|link| link.ends).for_each(|end| degrees[end as usize] += 1);
    if let Some(node) = degrees.iter().position(|&degree| degree > DEGREE_MAX) {
        return Err(EdgeListProblem::DegreeTooHigh { name: names[node].clone() });
    }
    // As links are sorted, the lists of neighbours are ascending: first the lower neighbours, then the higher ones.
    let mut neighbors: Vec<Vec<usize>> =
        degrees.iter().map(|&degree| Vec::with_capacity(degree)).collect();
    let has_delays = links.iter().any(|link| link.delay.is_some());
    let mut delays = vec![Vec::new(); if has_delays { names.len() } else { 0 }];
    for link in links {
        let [a, b] = link.ends.map(|end| end as usize);
        for (from, to) in [(a, b), (b, a)] {
            neighbors[from].push(to);
            if has_delays {
                delays[from].push(link.delay.map(|delay| delay.time));
            }
        }
    }
    Ok(Graph::from_parts(topology, neighbors, Labels::new(names, delays)))
}
