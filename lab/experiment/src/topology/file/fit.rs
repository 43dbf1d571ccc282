//! Reduction of a network to what can be run.

use super::groups::Groups;
use super::raw::{Link, Node};

/// Permitted reductions of a network that cannot be run as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fit {
    /// Treatment of disconnected networks.
    pub parts: Parts,
    /// Maximum number of links that a node keeps, up to [`DEGREE_MAX`](crate::topology::DEGREE_MAX). `None` rejects
    /// networks with more.
    pub links_max: Option<usize>,
}

/// Treatment of networks with several connected components.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Parts {
    /// Reject the network.
    #[default]
    All,
    /// Keep the largest component, the first one if several are equal.
    Largest,
}

/// Removes links until no node has more than `links_max`. Returns the number of removed links.
///
/// As many nodes as possible should stay connected. Therefore links between separate components are kept first,
/// starting with those of nodes that have few. Links are sorted before and after.
pub(super) fn thin_out(links: &mut Vec<Link>, nodes: usize, links_max: usize) -> usize {
    let mut left = vec![0_usize; nodes];
    for link in &*links {
        link.ends.iter().for_each(|&end| left[end as usize] += 1);
    }
    if left.iter().all(|&degree| degree <= links_max) {
        return 0;
    }
    links.sort_by_key(|link| link.ends.map(|end| left[end as usize]).into_iter().min());
    left.fill(links_max);
    let mut has_room = |[a, b]: [Node; 2]| {
        let (a, b) = (a as usize, b as usize);
        let has_room = left[a] > 0 && left[b] > 0;
        if has_room {
            left[a] -= 1;
            left[b] -= 1;
        }
        has_room
    };
    let mut groups = Groups::new(nodes);
    let mut is_kept: Vec<bool> = Vec::with_capacity(links.len());
    for &Link { ends: [a, b], .. } in &*links {
        is_kept.push(!groups.are_joined(a, b) && has_room([a, b]) && groups.join(a, b));
    }
    for (link, is_kept) in links.iter().zip(&mut is_kept) {
        *is_kept = *is_kept || has_room(link.ends);
    }
    let before = links.len();
    let mut is_kept = is_kept.into_iter();
    links.retain(|_| is_kept.next().unwrap_or_default());
    links.sort_unstable_by_key(|link| link.ends);
    before - links.len()
}

/// Returns for each node whether it belongs to the largest component, and the number of components.
pub(super) fn largest_part(links: &[Link], nodes: usize) -> (Vec<bool>, usize) {
    let mut groups = Groups::of(nodes, links.iter().map(|link| link.ends));
    let leaders: Vec<usize> = (0..nodes).map(|node| groups.root_of(node)).collect();
    let mut sizes = vec![0_usize; nodes];
    leaders.iter().for_each(|&leader| sizes[leader] += 1);
    let largest = (0..nodes).rev().max_by_key(|&leader| sizes[leader]);
    (leaders.into_iter().map(|leader| Some(leader) == largest).collect(), groups.count())
}
