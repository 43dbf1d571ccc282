//! The overlay, which delivers broadcasts (*rumours*) along spanning trees, following Plumtree §3.2-3.5.
//!
//! A node has *links* to a few other members, its *neighbours*. In each tree, a link is either *eager* or *lazy*. An
//! eager link carries a rumour's payload. A lazy link carries only an *announcement* (IHAVE) with the rumour's id. A
//! node that receives a duplicate payload *prunes* the link, which makes it lazy. A node that receives an id but no
//! payload *grafts* the link, which requests the payload and makes the link eager.
//!
//! # Fewer announcements
//!
//! Plumtree announces every rumour on every lazy link. We do that only when there are signs of loss. Otherwise the
//! rumour is *calm*, and a node announces it only to its successor in a ring of all members, and to one more neighbour.
//! Suppose that B follows A in the ring:
//!
//! - If B gets A's announcement but no payload, B requests the payload from A.
//! - If B gets the payload but no announcement from A, then A may have missed the rumour. B announces the rumour to all
//!   its neighbours.
//!
//! # Dead neighbours
//!
//! The receiver *confirms* back-to-back payloads by echoing their ids. If a confirmation is missing, the sender asks
//! for it once more. If that fails too, the link is marked *silent*, and carries only ids until the neighbour sends any
//! message.
//!
//! A delayed rumour suggests that members have died. A neighbour that has sent nothing recently therefore gets the
//! payload of only one delayed rumour, and then only ids until it answers.
//!
//! # States of a link
//!
//! | state | carries | changes |
//! |---|---|---|
//! | eager | payloads | to lazy on a duplicate, on PRUNE, or when a faster link replaces it |
//! | lazy | ids | to eager when GRAFT is received or sent, or when it replaces a slower link |
//! | silent | ids | to lazy when a message arrives from the neighbour |
//! | down | nothing | when its member is live again; configured links and eager ring links then become eager |
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the state, and the updating of links after membership changes |
//! | `spread`, `paths` | the effects of a received payload on its tree |
//! | `trees` | the eager links of each tree |
//! | `broadcast_state`, `missing` | the state of each received rumour, and of each missing rumour |
//! | `announcements`, `handle_control` | incoming control messages, and timeouts |
//! | `send_control`, `controls`, `compose` | outgoing control messages and datagrams |
//! | `serve_pull`, `requests`, `shares` | answers to requests for payloads, and their limits |
//! | `repair` | anti-entropy with digests of recent ids |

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

/// Maximum number of remembered IDONTWANT messages for rumours that have not arrived here yet.
const UNWANTED_MAX: usize = 256;

/// Maximum bytes of requested payloads that a node sends per [`SERVED_SPAN`]. Each requester is limited to a share of
/// this. Requests beyond the limit are queued.
const SERVED_BYTES_MAX: usize = 1 << 20;
const SERVED_SPAN: Duration = Duration::from_millis(200);

/// Bytes of requested payloads that were sent in the current `SERVED_SPAN`.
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
    /// The plain memberlist members to which this node forwards rumours as their proxy.
    pub(crate) clients: Vec<MemberId>,
    pub(crate) unlinked: Unlinked,
    /// Version of the member table with which `links` and `clients` were last reconciled.
    pub(crate) reconciled_version: Option<u64>,
    /// Number of rings for the current cluster size. A node that discovers its links always uses the maximum instead.
    pub(crate) rings: usize,
    /// Whether the cluster is so large that only some of the ring links start eager.
    has_sparse_eager_links: bool,
    digests: Digests,
    /// This node's successor and predecessor in the first ring.
    pub(super) ring: Option<(SocketAddr, SocketAddr)>,
    /// How much later than this node its ring predecessor receives the rumours of each tree.
    predecessor_lag: TreeLagEstimator,
    /// For each tree, the number of rumours delivered since the tree last changed here, and the time of the first.
    delivered_since_change: BTreeMap<u8, (u8, Instant)>,
    served: ServedBytes,
    pub(crate) requests: Requests,
    pub(crate) degraded_at: Option<Instant>,
    pub(crate) is_isolated: bool,
    unwanted: VecDeque<(ShortId, LinkSet)>,
    /// One bit per tree, which is set if the tree has not changed since its last large rumour.
    unchanged_trees: u64,
}

impl Overlay {
    pub(crate) fn new(params: &Params) -> Self {
        Self { links: Links::new(&params.neighbors), ..Self::default() }
    }

    /// Applies new parameters. Links that remain keep their state in each tree, and pending timeouts keep running.
    pub(super) fn set_params(&mut self, old: &Params, new: &Params) {
        if old.has_overlay() != new.has_overlay() {
            // A mode without an overlay does not keep this state up to date, so start from scratch.
            *self = Self::new(new);
            return;
        }
        // Force the next reconciliation, which adds the new links and reassigns the trees.
        self.reconciled_version = None;
        if old.finds_links() != new.finds_links() || !new.finds_links() && !new.floor {
            for kind in [Kind::Ring, Kind::Floor, Kind::Near] {
                self.set_links(kind, &[]);
            }
            (self.ring, self.vicinity) = (None, Vicinity::default());
        }
        self.set_links(Kind::Static, &new.neighbors);
        if new.gossip_interval.is_none() {
            // Retransmissions are sent at gossip ticks. Without ticks they would stay queued forever.
            self.proxies.repeats = Repeats::default();
        }
    }

    /// Sets the ring links to this node's neighbours in the rings.
    pub(super) fn reconcile_rings(&mut self, table: &Table, me: MemberId, finds_links: bool) {
        self.rings = floor::ring_count(table.live(), self.rings);
        let all = floor::neighbors(table, me, if finds_links { RINGS_MAX } else { self.rings });
        // In a cluster of two, the other member is both successor and predecessor.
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
        // The order matters. If a link changes from `Ring` to `Floor`, the first call removes it, and the second
        // call adds it again.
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

    /// Marks each link as up or down, according to the member table.
    ///
    /// Returns the addresses of the neighbours that have just become live, and may have missed rumours.
    pub(super) fn reconcile_liveness(
        &mut self,
        table: &Table,
        me: MemberId,
    ) -> SmallVec<SocketAddr, 8> {
        let live = self.links.live(table, me);
        let ids: SmallVec<LinkId, 8> = self.links.iter().map(|(id, _)| id).collect();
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
                // Seed the link's round-trip time from the member table, so that the first rumour has a good timeout.
                link.measure(rtt);
            }
            // A new near link leads to a member that was already reachable, so that member has missed nothing.
            if up && link.kind != Kind::Near {
                newly_live.push(link.addr);
            }
            if up && link.kind.starts_eager() {
                self.trees.graft_everywhere(id);
            }
        }
        newly_live
    }

    /// Returns the links that carry a tree's payloads: its eager links, without the silent ones.
    pub(super) fn eager(&mut self, tree: u8) -> LinkSet {
        let first = self.links.initially_eager();
        self.trees.eager(tree, first).intersection(self.links.answering())
    }

    /// Applies the rate limit to a payload of `len` bytes, and counts the payload if it is admitted.
    ///
    /// `to` is the member that requested the payload, or `None` if the payload was not requested.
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
                // Each member may get at least one payload per span. A payload that exceeds the whole limit is admitted
                // if it is the first of the span.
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

    /// Returns the time at which queued requests are served, or `None` if no request is queued.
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

    /// Removes and returns the links on which an IDONTWANT for this rumour arrived before the rumour did.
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

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.broadcasts.check_cost() + self.missing.check_cost() + self.proxies.repeats.check_cost()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn overlay() -> Overlay {
        Overlay::new(&Params::try_from(Config::memberlist()).unwrap())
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

    #[test]
    fn the_oldest_unwanted_id_is_evicted_at_the_limit() {
        let mut overlay = overlay();
        let (link, _) = Links::new(&[addr(1).unwrap()]).iter().next().unwrap();
        for id in 0..=256 {
            overlay.note_unwanted(ShortId(id), link);
        }
        assert!(
            (0..=256).filter(|&id| overlay.take_unwanted(ShortId(id)).contains(link)).eq(1..=256)
        );
    }
}
