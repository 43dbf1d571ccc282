//! This node's part of each broadcast tree: the links that carry the tree's payloads (Plumtree §3.2).
//!
//! In each tree, a link is either *eager* and carries payloads, or *lazy* and carries only rumour ids. Most links start
//! eager, so the first rumour of a tree floods the cluster. Each duplicate then *prunes* its link, which makes the link
//! lazy. The remaining eager links form a tree of the fastest paths. Fallback links in the ring (the *floor*) start
//! lazy, and are used when other links fail.
//!
//! Each tree records its *parent*, the link that delivers its payloads to this node. Suppose that this node receives a
//! rumour from A and from B, and prunes B. B has already sent the next rumour, and that copy arrives before A's.
//! Without a recorded parent, this node would prune A because of the duplicate, and be cut off.
//!
//! There are up to 64 trees, so that rumours take the shortest paths from their origin. The origin either chooses a
//! tree, or the tree follows from the origin's name. Sharing a tree has a cost. Simultaneous rumours from two origins
//! may prune different links of a cycle, which cuts members off until they request the payloads.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::broadcast::links::{LinkId, LinkSet};
use crate::broadcast::rumor::RumorId;
use crate::hash;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::control::TREES;

/// Time for which a link pruned from a tree is not considered as a faster path.
pub(super) const BACK_OFF: Duration = Duration::from_secs(5);

/// Maximum number of links in back-off; the oldest back-off ends early.
const BACK_OFFS_MAX: usize = 256;

/// Number of axes of the network coordinate that select a shared tree. The sign on each axis gives one bit of its
/// number.
const SIGNS: usize = 6;
const _: () = assert!(1 << SIGNS == TREES as usize);

/// Distance from zero, in microseconds, that a coordinate must have before its sign counts.
const AXIS_MARGIN: i64 = 5_000;

/// A link that was pruned from a tree.
#[derive(Clone, Copy, Debug)]
struct BackOff {
    since: Instant,
    tree: u8,
    link: LinkId,
}

/// The trees of this node.
#[derive(Debug, Default)]
pub(crate) struct Trees {
    /// Eager links by tree; empty until the first use.
    eager: Vec<LinkSet>,
    /// Parent link of each tree; empty until the first payload.
    parents: Vec<Option<LinkId>>,
    back_offs: VecDeque<BackOff>,
    /// This node's exclusive tree; `None` if there are more members than trees.
    unshared: Option<u8>,
    /// The signs of this node's network coordinate, one bit per axis. `None` if no component has exceeded
    /// `AXIS_MARGIN`.
    sides: Option<u8>,
    /// Number of times that a link became eager or lazy.
    pub(crate) flips: u64,
}

impl Trees {
    /// Returns the default tree of a rumour, from a hash of its origin's name. Plain memberlist messages have no
    /// origin, and use tree 0.
    pub(crate) fn of(id: &RumorId, trees: u8) -> u8 {
        let RumorId::Numbered { origin, .. } = id else { return 0 };
        Self::of_origin(origin.as_bytes(), trees)
    }

    /// Returns the tree that this node chooses for its own rumours.
    ///
    /// If trees must be shared, nearby nodes choose the same tree, because their best paths are the same. Returns
    /// `None` if all nodes are close together. The hash of the name then spreads them over all trees.
    pub(crate) fn own(&self) -> Option<u8> {
        self.unshared.or(self.sides)
    }

    /// Assigns this node a tree of its own, if there are at least as many trees as members.
    ///
    /// Every member computes the same assignment. In the order of their names, each member takes the tree that its name
    /// hashes to, or the next free tree. A membership change therefore moves few members to another tree.
    pub(super) fn assign_trees(&mut self, table: &Table, me: MemberId, trees: u8) {
        self.unshared = None;
        if table.live() > usize::from(trees) {
            return;
        }
        let live = table.iter().filter(|(_, record)| record.state.is_live());
        let mut members: Vec<_> = live.map(|(id, record)| (&record.name, id)).collect();
        members.sort_unstable();
        let mut free: Vec<u8> = (0..trees).collect();
        for (name, id) in members {
            let of_name = Self::of_origin(name.as_bytes(), trees);
            let tree = free.remove(free.partition_point(|&tree| tree < of_name) % free.len());
            if id == me {
                self.unshared = Some(tree);
                return;
            }
        }
    }

    /// Updates the signs from a new network coordinate. A component near zero keeps its previous sign, to avoid
    /// flapping.
    pub(crate) fn set_coordinate(&mut self, at: &Coordinate) {
        for (axis, micros) in at.micros().into_iter().enumerate().take(SIGNS) {
            if micros.abs() > AXIS_MARGIN {
                let others = self.sides.unwrap_or_default() & !(1 << axis);
                self.sides = Some(others | u8::from(micros > 0) << axis);
            }
        }
    }

    fn of_origin(origin: &[u8], trees: u8) -> u8 {
        if trees <= 1 {
            return 0;
        }
        let hash = hash::agreed(&[b"tree", &[0], origin]);
        u8::try_from(hash % u128::from(trees)).expect("a remainder of a u8 fits one")
    }

    fn tree(&mut self, tree: u8, first: LinkSet) -> &mut LinkSet {
        if self.eager.is_empty() {
            self.eager.resize(usize::from(TREES), first);
        }
        &mut self.eager[usize::from(tree % TREES)]
    }

    /// Returns the eager links of a tree. `first` is the initial set, which applies if no tree has been used yet.
    pub(super) fn eager(&mut self, tree: u8, first: LinkSet) -> LinkSet {
        *self.tree(tree, first)
    }

    /// Makes a link eager. Returns `true` if it was lazy.
    pub(super) fn graft(&mut self, tree: u8, link: LinkId, first: LinkSet) -> bool {
        let eager = self.tree(tree, first);
        let was = eager.contains(link);
        eager.insert(link);
        self.flips += u64::from(!was);
        !was
    }

    /// Makes a link lazy, and starts its back-off. Returns `true` if it was eager.
    pub(crate) fn prune(&mut self, now: Instant, tree: u8, link: LinkId, first: LinkSet) -> bool {
        let eager = self.tree(tree, first);
        let was = eager.contains(link);
        eager.remove(link);
        self.flips += u64::from(was);
        if was {
            if self.back_offs.len() >= BACK_OFFS_MAX {
                self.back_offs.pop_front();
            }
            self.back_offs.push_back(BackOff { since: now, tree, link });
        }
        was
    }

    /// Returns whether a link was pruned from a tree within the last `within`. Prunes are remembered for [`BACK_OFF`].
    pub(super) fn was_pruned(
        &mut self,
        now: Instant,
        tree: u8,
        link: LinkId,
        within: Duration,
    ) -> bool {
        let lasts = |back_off: &BackOff, time| now.saturating_since(back_off.since) < time;
        while self.back_offs.front().is_some_and(|back_off| !lasts(back_off, BACK_OFF)) {
            self.back_offs.pop_front();
        }
        let mut pruned = self.back_offs.iter().filter(|b| b.tree == tree && b.link == link);
        pruned.any(|back_off| lasts(back_off, within))
    }

    /// Records that the first copy of a rumour arrived on `link`, and returns the tree's parent.
    ///
    /// `link` becomes the parent, unless it has been pruned and the current parent is still eager.
    pub(super) fn update_parent(&mut self, tree: u8, link: LinkId, eager: LinkSet) -> LinkId {
        let parent = self.parent(tree);
        match parent.filter(|&parent| eager.contains(parent)) {
            Some(parent) if !eager.contains(link) => parent,
            _ => *parent.insert(link),
        }
    }

    /// Sets the parent of a tree.
    pub(super) fn set_parent(&mut self, tree: u8, link: LinkId) {
        *self.parent(tree) = Some(link);
    }

    fn parent(&mut self, tree: u8) -> &mut Option<LinkId> {
        if self.parents.is_empty() {
            self.parents.resize(usize::from(TREES), None);
        }
        &mut self.parents[usize::from(tree % TREES)]
    }

    /// Makes a link lazy in every tree, because its other end does not answer.
    pub(super) fn prune_everywhere(&mut self, link: LinkId) {
        for eager in &mut self.eager {
            self.flips += u64::from(eager.contains(link));
            eager.remove(link);
        }
    }

    /// Makes a link eager in every tree. This is for a neighbour that has just become live, and has no tree state yet.
    pub(super) fn graft_everywhere(&mut self, link: LinkId) {
        for eager in &mut self.eager {
            self.flips += u64::from(!eager.contains(link));
            eager.insert(link);
        }
    }

    /// Clears the state of link slots that have been reassigned.
    pub(crate) fn forget(&mut self, links: LinkSet) {
        for eager in &mut self.eager {
            *eager = eager.difference(links);
        }
        for parent in &mut self.parents {
            *parent = parent.filter(|&parent| !links.contains(parent));
        }
        self.back_offs.retain(|back_off| !links.contains(back_off.link));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{BootEpoch, NodeName};

    fn links(count: usize) -> (LinkSet, Vec<LinkId>) {
        let addrs: Vec<_> = (0..count)
            .map(|port| core::net::SocketAddr::from(([10, 0, 0, 1], port as u16 + 1)))
            .collect();
        let links = crate::broadcast::links::Links::new(&addrs);
        (links.statics(), links.iter().map(|(id, _)| id).collect())
    }

    #[test]
    fn links_of_the_list_begin_eager_and_each_tree_is_its_own() {
        let (statics, ids) = links(3);
        let mut trees = Trees::default();
        assert_eq!(trees.eager(5, statics), statics);
        assert!(trees.prune(Instant::ZERO, 5, ids[1], statics));
        assert!(!trees.prune(Instant::ZERO, 5, ids[1], statics), "it was lazy already");
        assert_eq!(trees.eager(5, statics), statics.without(Some(ids[1])));
        assert_eq!(trees.eager(6, statics), statics);
        assert!(trees.graft(5, ids[1], statics));
        assert_eq!((trees.eager(5, statics), trees.flips), (statics, 2));
    }

    #[test]
    fn a_pruned_link_is_no_better_way_for_five_seconds_in_its_tree() {
        let (statics, ids) = links(2);
        let mut trees = Trees::default();
        trees.prune(Instant::ZERO, 1, ids[0], statics);
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        assert!(trees.was_pruned(at(4_999), 1, ids[0], BACK_OFF));
        assert!(!trees.was_pruned(at(4_999), 1, ids[0], BACK_OFF / 2));
        assert!(!trees.was_pruned(at(4_999), 2, ids[0], BACK_OFF));
        assert!(!trees.was_pruned(at(4_999), 1, ids[1], BACK_OFF));
        assert!(!trees.was_pruned(at(5_000), 1, ids[0], BACK_OFF));
    }

    #[test]
    fn a_silent_link_is_lazy_everywhere_and_a_new_end_eager_everywhere() {
        let (statics, ids) = links(2);
        let mut trees = Trees::default();
        trees.eager(0, statics);
        trees.prune_everywhere(ids[0]);
        assert!((0..TREES).all(|tree| !trees.eager(tree, statics).contains(ids[0])));
        trees.graft_everywhere(ids[0]);
        assert!((0..TREES).all(|tree| trees.eager(tree, statics) == statics));
    }

    #[test]
    fn what_was_under_way_when_its_link_was_pruned_makes_no_feeder() {
        let (statics, ids) = links(3);
        let mut trees = Trees::default();
        let first = |trees: &mut Trees, link| {
            let eager = trees.eager(5, statics);
            trees.update_parent(5, link, eager)
        };
        assert_eq!(first(&mut trees, ids[0]), ids[0]);
        trees.prune(Instant::ZERO, 5, ids[1], statics);
        assert_eq!(first(&mut trees, ids[1]), ids[0], "the link that is left brings it too");
        assert_eq!(first(&mut trees, ids[2]), ids[2], "this one may be faster now");
        trees.prune(Instant::ZERO, 5, ids[2], statics);
        assert_eq!(first(&mut trees, ids[1]), ids[1], "nobody else brings it");
        let mut gone = LinkSet::EMPTY;
        gone.insert(ids[1]);
        trees.forget(gone);
        assert_eq!(*trees.parent(5), None);
    }

    #[test]
    fn a_tree_is_shared_by_those_on_one_side_and_stays_near_an_axis() {
        let mut trees = Trees::default();
        let mut tree = |x: f64, y: f64| {
            let mut position = [0.0; 8];
            (position[0], position[2]) = (x, y);
            trees.set_coordinate(&Coordinate::new(position, 0.0, 0.0, 0.1).unwrap());
            trees.own()
        };
        assert_eq!(tree(0.004, -0.004), None, "nobody is far away");
        assert_eq!(tree(-0.040, 0.030), Some(0b100));
        assert_eq!(tree(0.004, 0.004), Some(0b100));
        assert_eq!(tree(0.006, -0.006), Some(0b001));
    }

    #[test]
    fn as_many_members_as_trees_share_none_and_hardly_any_changes_when_one_comes() {
        let taken = |size| {
            let (table, _) = Table::sample(size);
            let own = |id| {
                let mut trees = Trees::default();
                trees.assign_trees(&table, id, TREES);
                trees.own()
            };
            table.iter().map(|(id, _)| own(id)).collect::<Vec<_>>()
        };
        let all = taken(TREES.into());
        assert!((0..TREES).all(|tree| all.contains(&Some(tree))), "{all:?}");
        assert!(taken(u16::from(TREES) + 1).iter().all(Option::is_none));
        let (before, after) = (taken(18), taken(19));
        let changed = before.iter().zip(&after).filter(|(before, after)| before != after).count();
        assert!(changed <= 2, "{before:?} {after:?}");
    }

    #[test]
    fn an_origin_has_one_tree_and_origins_spread_over_all() {
        let of = |name: &str, trees| {
            let origin = NodeName::new(name).unwrap();
            let id = RumorId::Numbered { origin, epoch: BootEpoch(1), sequence: 1 };
            Trees::of(&id, trees)
        };
        assert_eq!(of("node-a", 64), of("node-a", 64));
        assert!((0..100).all(|n| of(&alloc::format!("{n}"), 1) == 0));
        let mut used: Vec<u8> = (0..1_000).map(|n| of(&alloc::format!("{n}"), TREES)).collect();
        used.sort_unstable();
        used.dedup();
        assert_eq!(used.len(), usize::from(TREES));
        assert_eq!(Trees::of(&RumorId::Content(9), TREES), 0);
    }

    #[test]
    fn the_tree_of_an_origin_is_pinned_because_all_must_agree() {
        let trees: Vec<u8> = [&b"Node1"[..], b"Node2", b"node-a"]
            .iter()
            .map(|origin| Trees::of_origin(origin, TREES))
            .collect();
        assert_eq!(trees, PINNED);
    }

    const PINNED: [u8; 3] = [20, 48, 46];

    #[test]
    fn the_oldest_back_off_ends_early_at_the_limit() {
        let (statics, ids) = links(5);
        let mut trees = Trees::default();
        let prunes = || (0..TREES).flat_map(|tree| ids.iter().map(move |&id| (tree, id))).take(257);
        assert!(prunes().all(|(tree, link)| trees.prune(Instant::ZERO, tree, link, statics)));
        let kept =
            prunes().filter(|&(tree, link)| trees.was_pruned(Instant::ZERO, tree, link, BACK_OFF));
        assert!(kept.eq(prunes().skip(1)));
    }
}
