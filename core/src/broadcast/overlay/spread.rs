//! Updates the broadcast trees when the payload of a rumour arrives, either for the first time or as a duplicate.
//!
//! A copy is *off-tree* if a member pulled it outside the tree, here or at an earlier hop. Such a copy says nothing
//! about the tree's links. A tree's *lag* is the delay between the first news of a rumour and its arrival along the
//! tree. A rumour is *calm* if it arrived without any sign of loss, and is then announced to only a few neighbours.
//!
//! The [strategies](crate::broadcast::strategy) do the actual forwarding.

use core::time::Duration;

use smallvec::SmallVec;

use super::Overlay;
use super::broadcast_state::{BroadcastState, Carrier, RumorPhase};
use super::controls::Purpose;
use super::missing::Distance;
use super::trees::Trees;
use crate::broadcast::links::{Kind, LinkId, LinkSet};
use crate::broadcast::rumor::{Arrival, Rumor, RumorId, ShortId, Source};
use crate::config::Params;
use crate::context::Context;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::time::Instant;
use crate::wire::control::TREES;

/// Age from which a rumour counts as late. Trees forward at once, so an older rumour must have been pulled somewhere,
/// which suggests dead members nearby.
const LATE: Duration = Duration::from_millis(100);

/// Maximum time that a rumour is assumed to take along one link.
const LINK_DELAY_MAX: Duration = Duration::from_millis(300);

/// Number of rumours that are announced on all links after a tree has changed.
const SETTLED: u8 = 3;

/// Minimum time for which rumours are announced on all links after a tree has changed. Many rumours may still be
/// travelling along the old links.
const SETTLES_FOR: Duration = Duration::from_secs(1);

/// Number of rumours after which a changed tree's lag counts as stable. By then the upstream members have found their
/// fastest paths too.
const STABLE_LAG_AFTER: u8 = 8;

/// Placeholder for the tree number when confirming a rumour that has no state here. The recipient knows the real
/// number.
const TREE_UNKNOWN: u8 = 0;

/// Path by which a copy of a rumour arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ArrivalPath {
    pub(crate) link: Option<LinkId>,
    pub(crate) off_tree: bool,
}

/// Whether a rumour is only announced, so that neighbours must request its payload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PullOnly(pub(crate) bool);

impl Overlay {
    // ── New rumours ─────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn arrival_path(&self, params: &Params, arrival: &Arrival<'_>) -> ArrivalPath {
        if !params.has_overlay() {
            return ArrivalPath::default();
        }
        // A payload on a TCP stream has a source address that matches no link. It always answers a request, so
        // attribute it to the member that was asked.
        let asked = || self.missing.last_asked(arrival.key.short());
        let link = self.links.find(arrival.from);
        let link = link.or_else(|| self.links.find(asked()?));
        // A plain memberlist message has no off-tree flag, so infer the flag from this node's own request.
        let answers = matches!(arrival.source, Source::Content)
            && self.missing.answers_off_tree(arrival.key.short(), arrival.from);
        ArrivalPath { link, off_tree: arrival.off_tree || answers }
    }

    /// Starts tracking a rumour that this node has just received or started.
    pub(crate) fn track_broadcast(&mut self, cx: &mut Context, rumor: &Rumor, path: ArrivalPath) {
        let id = rumor.key.short();
        let trees = cx.params.trees;
        let tree = match rumor.tree {
            Some(tree) => tree % trees,
            None => Trees::of(&rumor.id, trees),
        };
        let mut broadcast = BroadcastState::new(cx.now, tree);
        broadcast.parent = path.link;
        if let Some(link) = path.link {
            self.on_link_payload(cx.now, link);
            broadcast.known_by.insert(link);
        }
        broadcast.known_by = broadcast.known_by.union(self.take_unwanted(id));
        let is_fetched = self.missing.is_pull_only(id);
        if let Some(missing) = self.missing.remove(id) {
            for holder in missing.holders() {
                let Some(link) = self.links.find(holder.addr) else {
                    // A configured link may exist at only one end. The holder then waits for the confirmation of the
                    // payload that it has served, although this node announces the rumour only on its own links.
                    if is_fetched && holder.was_asked() {
                        self.announce_at(cx, holder.addr, id, tree, Purpose::Confirm);
                    }
                    continue;
                };
                // A member that has announced the rumour needs no copy, even if its link has become eager.
                broadcast.known_by.insert(link);
                if holder.was_asked() && holder.distance != Distance::Far {
                    broadcast.requested_on.insert(link);
                }
            }
            // A malicious member could announce a rumour before it exists, to make the tree look slow or its own link
            // look fast. So announcements count no earlier than the rumour can have started.
            let earliest = earliest_start(cx.now, rumor);
            broadcast.far_since = missing.far_since().map(|since| since.max(earliest));
            let first = missing.first_near().map(|near| (near.addr, near.since.max(earliest)));
            if let (Some((addr, since)), Some(_), false) = (first, path.link, path.off_tree) {
                self.consider_swap(cx, (tree, id), path, addr, cx.now.saturating_since(since));
            }
        }
        if let Some(link) = path.link.filter(|_| !path.off_tree) {
            self.learn_lag(cx.now, tree, broadcast.far_since);
            if cx.params.has_trees() {
                broadcast.parent = Some(self.on_first_copy(cx, (tree, id), link));
            }
        }
        let can_be_calm = cx.params.has_trees() && self.ring.is_some();
        broadcast.phase = if path.off_tree {
            RumorPhase::Hot(Carrier::Repair)
        } else if can_be_calm && broadcast.requested_on.is_empty() && !is_late(rumor) {
            RumorPhase::Calm
        } else {
            RumorPhase::Hot(Carrier::Tree)
        };
        self.broadcasts.insert(id, broadcast, cx.params.payload_cache_for);
    }

    fn learn_lag(&mut self, now: Instant, tree: u8, far_since: Option<Instant>) {
        let lag = far_since.map_or(Duration::ZERO, |since| now.saturating_since(since));
        self.tree_lag.add_sample(tree, lag);
    }

    // ── Duplicates ──────────────────────────────────────────────────────────────────────────────

    /// Handles a duplicate of a known rumour.
    pub(crate) fn on_duplicate(&mut self, cx: &mut Context, id: ShortId, path: ArrivalPath) {
        let Some(link) = path.link else { return };
        self.on_link_payload(cx.now, link);
        let has_trees = cx.params.has_trees();
        let Some(broadcast) = self.broadcasts.get_mut(id) else {
            // The rumour has no state here. Either the state has expired, or the rumour first arrived as a plain
            // memberlist message with another id. Confirm anyway, or the sender would consider the link dead.
            if has_trees {
                self.confirm(cx, id, TREE_UNKNOWN, link);
            }
            return;
        };
        broadcast.known_by.insert(link);
        let tree = broadcast.tree;
        if !has_trees || path.off_tree {
            return;
        }
        if broadcast.phase.is_off_tree() {
            self.on_tree_caught_up(cx, id, link);
        } else if broadcast.parent != Some(link) {
            self.on_redundant_path(cx, (tree, id), link);
        }
        self.confirm(cx, id, tree, link);
    }

    /// Handles the tree's delivery of a rumour that this node has already pulled. The tree was not broken, only slow.
    ///
    /// This node records the lag. It also notifies its children in the tree, so that they can measure their own lag.
    pub(super) fn on_tree_caught_up(&mut self, cx: &mut Context, id: ShortId, link: LinkId) {
        let was_pulled = |state: &&mut BroadcastState| state.phase.is_off_tree();
        let Some(broadcast) = self.broadcasts.get_mut(id).filter(was_pulled) else { return };
        broadcast.parent = Some(link);
        broadcast.phase.attribute_to_tree();
        let broadcast = *broadcast;
        self.learn_lag(cx.now, broadcast.tree, broadcast.far_since.or(Some(broadcast.since)));
        let eager = self.eager(broadcast.tree).without(Some(link));
        for child in eager.intersection(broadcast.known_by).iter() {
            self.announce(cx, child, id, broadcast.tree, Purpose::Pass);
        }
    }

    // ── Forwarding ───────────────────────────────────────────────────────────────────────────────────

    /// Returns whether forwarding a rumour would make recipients think that it came along the tree, although it did
    /// not. This happens with plain memberlist messages, which have no off-tree flag.
    pub(super) fn would_mislead(&self, rumor: &Rumor) -> bool {
        let broadcast = self.broadcasts.get(rumor.key.short());
        matches!(rumor.id, RumorId::Content(_))
            && broadcast.is_some_and(|broadcast| broadcast.phase.is_off_tree())
    }

    /// Counts a rumour, and returns whether its tree has been unchanged for long enough to reduce announcements.
    ///
    /// Until then, rumours are announced to all neighbours, which lets them find the fastest paths.
    pub(crate) fn is_settled(&mut self, now: Instant, tree: u8) -> bool {
        let (brought, first) = self.delivered_since_change.entry(tree % TREES).or_insert((0, now));
        let is_settled = *brought >= SETTLED && now.saturating_since(*first) >= SETTLES_FOR;
        *brought = brought.saturating_add(1);
        is_settled
    }

    /// Returns whether a tree has delivered enough rumours since its last change for its lag estimate to be reliable.
    pub(super) fn has_stable_lag(&self, tree: u8) -> bool {
        self.delivered_since_change
            .get(&(tree % TREES))
            .is_some_and(|&(brought, _)| brought >= STABLE_LAG_AFTER)
    }

    /// Selects the links, out of `links`, on which a calm rumour is announced:
    ///
    /// - The successor in the ring, so that every member has a second source besides the tree.
    /// - The link on which the rumour arrived, if that neighbour expects a confirmation.
    /// - One more neighbour, in rotation, which may discover that this node is a faster source.
    pub(crate) fn calm_announcement_links(
        &self,
        links: LinkSet,
        broadcast: &BroadcastState,
    ) -> LinkSet {
        let mut few = LinkSet::EMPTY;
        let successor = self.successor();
        let fed = broadcast
            .parent
            .filter(|&link| self.links.get(link).is_some_and(|l| l.expects_confirmation));
        successor.into_iter().chain(fed).for_each(|link| few.insert(link));
        let others =
            links.difference(broadcast.known_by).without(successor).without(broadcast.parent);
        let is_candidate =
            |link: &LinkId| self.links.get(*link).is_some_and(|l| l.kind != Kind::Floor);
        let candidates: SmallVec<LinkId, 16> = others.iter().filter(is_candidate).collect();
        if !candidates.is_empty() {
            few.insert(candidates[self.digests.ticks as usize % candidates.len()]);
        }
        few.intersection(links)
    }

    /// Returns the links to live members that understand Rumormill's messages, and not only memberlist's.
    pub(crate) fn envelope_links(&self, table: &Table, me: MemberId) -> LinkSet {
        let mut ours = self.links.live(table, me);
        for link in ours.iter() {
            let member = self.links.member(link, table, me);
            let record = member.and_then(|id| table.get(id));
            if !record.is_some_and(Record::takes_envelopes) {
                ours.remove(link);
            }
        }
        ours
    }
}

/// Returns whether a rumour arrived later than a tree would deliver it.
pub(crate) fn is_late(rumor: &Rumor) -> bool {
    Duration::from_millis(rumor.age_ms.into()) >= LATE
}

/// Returns the earliest time at which a rumour can have started.
///
/// The rumour's age covers the time spent inside members, and [`LINK_DELAY_MAX`] is added for each hop. A plain
/// memberlist message has no age, so there is no bound for it.
fn earliest_start(now: Instant, rumor: &Rumor) -> Instant {
    if matches!(rumor.id, RumorId::Content(_)) {
        return Instant::ZERO;
    }
    let age = Duration::from_millis(rumor.age_ms.into());
    now.before(age + LINK_DELAY_MAX * u32::from(rumor.hop))
}
