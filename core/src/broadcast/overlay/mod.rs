//! The overlay as seen by this node: rumours go along its links, payloads to eager ones and ids to lazy ones, and
//! control messages turn the links into trees (Plumtree §3.2-3.5).
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the state, and the reconciliation of links with members |
//! | `spread` | arrival of rumours, and its consequences for trees |
//! | `broadcast_state` | what this node knows about each recent rumour |
//! | `paths` | the choice between two paths of a tree |
//! | `announcements` | incoming announcements, missing rumours, silent neighbours |
//! | `send_control` | outgoing control messages |
//! | `repair` | anti-entropy with digests |
//!
//! States of a link in a tree, and their changes:
//!
//! | state | carries | becomes |
//! |---|---|---|
//! | eager | payloads | lazy on a duplicate, on PRUNE, or when a faster link replaces it |
//! | lazy | ids | eager when GRAFT is received or sent, or when it replaces a slower link |
//! | silent: an answer timed out | ids | lazy at its next message; eager when grafted |
//! | down: no live member | nothing | with a live member again: eager (static and ring links) or lazy (floor and nearby links) |
//!
//! While no loss is observed, a rumour is *calm*: its id goes only to the successor in a ring and to one further
//! neighbour. A member that gets an id and no payload requests the payload. A member that does not get the id from its
//! ring predecessor in time announces the rumour to all its neighbours.
//!
//! Payloads in quick succession along a link are confirmed by an id. A member that does not confirm is asked once, and
//! then gets ids only, until its next message. A neighbour that has been quiet gets a single payload of a late rumour,
//! and then ids until its next message.

mod announcements;
pub(crate) mod broadcast_state;
mod compose;
pub(crate) mod controls;
mod handle_control;
mod missing;
mod paths;
mod repair;
mod requests;
mod send_control;
mod serve_pull;
pub(crate) mod shares;
mod spread;
pub(crate) mod trees;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use smallvec::SmallVec;

use super::links::floor::RINGS_MAX;
use super::links::vicinity::Vicinity;
use super::links::{Kind, LinkId, LinkSet, Links, floor};
use super::rumor::ShortId;
use super::unlinked::classic_members::Unlinked;
use super::unlinked::proxies::Proxies;
use super::unlinked::repeats::Repeats;
use crate::config::Params;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::control::TREES;
pub(crate) use announcements::AnnouncementSource;
use broadcast_state::BroadcastStates;
use controls::Controls;
use missing::{MissingRumors, TreeLagEstimator};
pub(crate) use repair::DigestScope;
use repair::Digests;
use requests::Requests;
use shares::{Admission, admit};
pub(crate) use spread::{ArrivalPath, PullOnly, is_late};
use trees::Trees;

/// Maximum number of remembered rumours that neighbours refused before the rumours arrived here.
const UNWANTED_MAX: usize = 256;

/// Maximum bytes of payload that a node sends on request per [`SERVED_SPAN`]. Each member has a share; further requests
/// wait.
const SERVED_BYTES_MAX: usize = 1 << 20;
const SERVED_SPAN: Duration = Duration::from_millis(200);

/// Bytes of payload sent on request in the present span.
#[derive(Debug, Default)]
struct ServedBytes {
    since: Instant,
    bytes: usize,
    /// Bytes by requester.
    to: BTreeMap<SocketAddr, usize>,
}

/// State of the overlay: links, trees, expected confirmations, missing rumours and control messages.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    pub(crate) links: Links,
    pub(crate) vicinity: Vicinity,
    pub(crate) trees: Trees,
    pub(crate) broadcasts: BroadcastStates,
    pub(crate) missing: MissingRumors,
    pub(crate) tree_lag: TreeLagEstimator,
    pub(crate) controls: Controls,
    pub(crate) proxies: Proxies,
    /// The plain members for which this node is a proxy.
    pub(crate) clients: Vec<MemberId>,
    pub(crate) unlinked: Unlinked,
    /// Version of the member table with which `links` and `clients` were last reconciled.
    pub(crate) reconciled_version: Option<u64>,
    /// Number of rings for this cluster size, if links are not discovered.
    pub(crate) rings: usize,
    /// Only some of the ring links start eager.
    has_sparse_eager_links: bool,
    digests: Digests,
    /// This node's successor and predecessor in the first ring.
    pub(super) ring: Option<(SocketAddr, SocketAddr)>,
    /// Lag of the predecessor in the ring behind this node, by tree.
    predecessor_lag: TreeLagEstimator,
    /// Number of rumours that each tree has delivered since its last local change, with the time of the first.
    delivered_since_change: BTreeMap<u8, (u8, Instant)>,
    served: ServedBytes,
    pub(crate) requests: Requests,
    pub(crate) degraded_at: Option<Instant>,
    pub(crate) is_isolated: bool,
    unwanted: VecDeque<(ShortId, LinkSet)>,
    /// Trees without a change since the last large rumour, a bit each.
    unchanged_trees: u64,
}

impl Overlay {
    pub(crate) fn new(params: &Params) -> Self {
        Self { links: Links::new(&params.neighbors), ..Self::default() }
    }

    /// Adopts new parameters. Every link that the new parameters still want keeps its place in the trees, and pending
    /// requests and confirmations keep their deadlines.
    pub(super) fn set_params(&mut self, old: &Params, new: &Params) {
        if old.has_overlay() != new.has_overlay() {
            // Nothing maintains the overlay's state in a mode without one.
            *self = Self::new(new);
            return;
        }
        // The next reconciliation adds the links that are wanted now, and assigns the trees again.
        self.reconciled_version = None;
        if old.finds_links() != new.finds_links() || !new.finds_links() && !new.floor {
            for kind in [Kind::Ring, Kind::Floor, Kind::Near] {
                self.set_links(kind, &[]);
            }
            (self.ring, self.vicinity) = (None, Vicinity::default());
        }
        self.set_links(Kind::Static, &new.neighbors);
        if new.gossip_interval.is_none() {
            // Only gossip ticks send these, so they would wait forever.
            self.proxies.repeats = Repeats::default();
        }
    }

    /// Sets the ring links to this node's neighbours in the rings.
    pub(super) fn reconcile_rings(&mut self, table: &Table, me: MemberId, finds_links: bool) {
        self.rings = floor::ring_count(table.live(), self.rings);
        let all = floor::neighbors(table, me, if finds_links { RINGS_MAX } else { self.rings });
        // With only one other member, that is both successor and predecessor.
        self.ring = all.first().map(|&next| (next, all.get(1).copied().unwrap_or(next)));
        if !finds_links {
            self.set_links(Kind::Floor, &all);
            return;
        }
        self.has_sparse_eager_links =
            floor::has_sparse_eager_links(table.live(), self.has_sparse_eager_links);
        let all_are_eager = !self.has_sparse_eager_links;
        let name = |id| table.get(id).map(|record| &record.name);
        let is_eager = |addr: &SocketAddr| {
            let pair = name(me).zip(table.find_addr(*addr).and_then(name));
            all_are_eager || pair.is_none_or(|(mine, theirs)| floor::starts_eager(mine, theirs))
        };
        let (eager, lazy): (Vec<_>, Vec<_>) = all.into_iter().partition(is_eager);
        // Links that change their kind are removed first.
        self.set_links(Kind::Ring, &eager);
        self.set_links(Kind::Floor, &lazy);
    }

    /// Sets the links of one kind to these addresses. Returns the number of links added or removed.
    pub(super) fn set_links(&mut self, kind: Kind, wanted: &[SocketAddr]) -> u32 {
        let changed = self.links.set(kind, wanted);
        if !changed.is_empty() {
            self.trees.forget(changed);
            self.broadcasts.forget_links(changed);
            for (_, links) in &mut self.unwanted {
                *links = links.difference(changed);
            }
        }
        changed.len()
    }

    /// Updates the links whose members are live. Returns the addresses of newly live members.
    pub(super) fn reconcile_liveness(
        &mut self,
        table: &Table,
        me: MemberId,
    ) -> SmallVec<[SocketAddr; 8]> {
        let live = self.links.live(table, me);
        let ids: SmallVec<[LinkId; 8]> = self.links.iter().map(|(id, _)| id).collect();
        let mut newly_live = SmallVec::new();
        for id in ids {
            let Some(link) = self.links.get_mut(id) else { continue };
            let up = live.contains(id);
            if core::mem::replace(&mut link.up, up) == up {
                continue;
            }
            link.clear_doubt();
            let rtt = table.find_addr(link.addr).and_then(|id| table.rtt(id));
            if let Some(rtt) = rtt.filter(|_| link.kind.is_discovered() && link.rtt().is_none()) {
                // The value was measured before the first rumour on this link.
                link.measure(rtt);
            }
            // A nearby member was reachable before, and needs no digest.
            if up && link.kind != Kind::Near {
                newly_live.push(link.addr);
            }
            if up && link.kind.starts_eager() {
                self.trees.graft_everywhere(id);
            }
        }
        newly_live
    }

    /// Links that carry a tree's payloads.
    pub(super) fn eager(&mut self, tree: u8) -> LinkSet {
        let first = self.links.initially_eager();
        self.trees.eager(tree, first).intersection(self.links.answering())
    }

    /// Returns whether one more payload of `len` bytes may be sent, at the request of `to` or unasked, and counts the
    /// payload if so.
    pub(super) fn may_serve(
        &mut self,
        now: Instant,
        to: Option<SocketAddr>,
        len: usize,
    ) -> Admission {
        if now.saturating_since(self.served.since) >= SERVED_SPAN {
            self.served = ServedBytes { since: now, ..ServedBytes::default() };
        }
        let own = to.and_then(|to| self.served.to.get(&to)).copied().unwrap_or_default();
        let bytes = self.served.bytes.saturating_add(len);
        let admission =
            match admit(bytes.saturating_sub(1), own.saturating_add(len), SERVED_BYTES_MAX) {
                // Every member gets one payload, and a payload above the limit goes out alone.
                Admission::OverShare if own == 0 => Admission::Admitted,
                Admission::Full if self.served.bytes == 0 => Admission::Admitted,
                admission => admission,
            };
        if admission == Admission::Admitted {
            self.served.bytes = bytes;
            if let Some(to) = to {
                self.served.to.insert(to, own.saturating_add(len));
            }
        }
        admission
    }

    /// Time at which waiting requests are served, if any wait.
    pub(super) fn serves_again_at(&self) -> Option<Instant> {
        (!self.requests.is_empty()).then(|| self.served.since + SERVED_SPAN)
    }

    /// Records a local change of a tree.
    fn on_tree_changed(&mut self, tree: u8) {
        self.unchanged_trees &= !(1 << (tree % TREES));
        self.delivered_since_change.remove(&(tree % TREES));
    }

    /// Returns whether a tree changed here since the last call.
    pub(super) const fn take_tree_changed(&mut self, tree: u8) -> bool {
        let bit = 1 << (tree % TREES);
        let was_shaped = self.unchanged_trees & bit != 0;
        self.unchanged_trees |= bit;
        !was_shaped
    }

    /// Records an IDONTWANT for a rumour that has not arrived yet.
    fn note_unwanted(&mut self, id: ShortId, by: LinkId) {
        if let Some((_, links)) = self.unwanted.iter_mut().find(|(other, _)| *other == id) {
            links.insert(by);
            return;
        }
        if self.unwanted.len() >= UNWANTED_MAX {
            self.unwanted.pop_front();
        }
        let mut links = LinkSet::EMPTY;
        links.insert(by);
        self.unwanted.push_back((id, links));
    }

    /// Removes and returns the links whose other end does not want a rumour that has just arrived.
    fn take_unwanted(&mut self, id: ShortId) -> LinkSet {
        let index = self.unwanted.iter().position(|&(other, _)| other == id);
        index.and_then(|index| self.unwanted.remove(index)).map_or(LinkSet::EMPTY, |(_, by)| by)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        Instant::first([
            self.broadcasts.deadline(),
            self.missing.deadline(),
            self.controls.deadline(),
            self.vicinity.deadline(),
            self.serves_again_at(),
        ])
    }

    pub(crate) fn check(&self) {
        self.links.check();
        self.vicinity.check();
        self.broadcasts.check();
        self.missing.check();
        self.controls.check();
        self.proxies.check();
        self.requests.check();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn overlay() -> Overlay {
        Overlay::new(&Params::try_from(Config::lan()).unwrap())
    }

    fn addr(port: u16) -> Option<SocketAddr> {
        Some(SocketAddr::from(([10, 0, 0, 1], port)))
    }

    #[test]
    fn who_asks_for_all_that_may_be_sent_leaves_enough_for_others() {
        let mut overlay = overlay();
        let mut serve = |at, port| overlay.may_serve(Instant::from_micros(at), addr(port), 1 << 10);
        let mut greedy = 0;
        while serve(0, 1) == Admission::Admitted {
            greedy += 1;
        }
        assert_eq!((greedy, serve(0, 1)), (512, Admission::OverShare));
        assert!((0..127).all(|_| serve(0, 2) == Admission::Admitted));
        assert_eq!(serve(0, 2), Admission::OverShare, "an eighth");
        assert_eq!(serve(199_999, 1), Admission::OverShare);
        assert_eq!(serve(200_000, 1), Admission::Admitted, "another fifth of a second");
    }

    #[test]
    fn a_payload_larger_than_all_that_may_be_sent_goes_out_alone() {
        let mut overlay = overlay();
        let mut serve = |port, len| overlay.may_serve(Instant::ZERO, addr(port), len);
        assert_eq!(serve(1, SERVED_BYTES_MAX + 1), Admission::Admitted);
        assert_eq!(serve(2, 1), Admission::Full);
    }

    #[test]
    fn everybody_gets_one_payload_that_is_larger_than_a_share() {
        let mut overlay = overlay();
        let mut serve = |port| overlay.may_serve(Instant::ZERO, addr(port), SERVED_BYTES_MAX / 4);
        assert!((1..=4).all(|port| serve(port) == Admission::Admitted));
        assert_eq!(serve(5), Admission::Full);
    }
}
