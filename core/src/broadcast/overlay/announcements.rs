//! Handles incoming announcements, requests missing rumours, and detects neighbours that have stopped answering.
//!
//! A rumour's payload travels along a broadcast tree. Other links carry only an *announcement* (IHAVE) with its id. If
//! an announced payload does not arrive in time, this node requests it. The timeout depends on the tree's *lag*, which
//! is the usual delay between the first news of a rumour and its payload.
//!
//! This node also expects two kinds of announcements for a rumour that it already has:
//!
//! - A neighbour to which it sent the payload may have to *confirm* the payload by announcing the id back.
//! - Its *predecessor* in a ring of all members announces every rumour.
//!
//! If either is overdue, the tree may be broken. This node then raises an *alarm*: it announces the rumour to all
//! neighbours that may lack it.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::broadcast_state::{Overdue, RumorPhase};
use super::controls::Purpose;
use super::missing::{Distance, HolderReport};
use super::requests::FETCH_TIMEOUT;
use super::shares::Admission;
use super::{ArrivalPath, Overlay};
use crate::broadcast::links::{ANSWER_UNMEASURED, Kind, Link, LinkId, LinkSet};
use crate::broadcast::rumor::{RumorId, ShortId};
use crate::broadcast::rumors::Rumors;
use crate::config::Params;
use crate::context::Context;
use crate::event::EventKind;
use crate::log::debug;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::control::Announced;

/// Minimum time to wait for a tree to deliver a payload, if gossip ticks are disabled.
const TIMEOUT_WITHOUT_TICK: Duration = Duration::from_millis(250);

/// Time to wait beyond a stable tree's usual lag, before requesting a rumour that the ring predecessor has announced.
const PREDECESSOR_MARGIN: Duration = Duration::from_millis(20);

/// Source of an announcement, with its flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AnnouncementSource {
    pub(crate) from: SocketAddr,
    pub(crate) link: Option<LinkId>,
    pub(crate) answer: bool,
    pub(crate) fetch: bool,
    pub(crate) passed: bool,
}

impl Overlay {
    /// Records the arrival of a message on a link.
    pub(crate) fn on_link_activity(&mut self, now: Instant, link: LinkId) {
        if let Some(link) = self.links.get_mut(link) {
            link.on_message(now);
        }
    }

    /// Records the arrival of a payload on a link.
    pub(crate) fn on_link_payload(&mut self, now: Instant, link: LinkId) {
        if let Some(link) = self.links.get_mut(link) {
            link.on_payload(now);
        }
    }

    pub(super) fn on_announced(
        &mut self,
        cx: &mut Context,
        rumors: &mut Rumors,
        source: AnnouncementSource,
        entry: Announced,
    ) {
        let (id, hold) = (ShortId(entry.id), Duration::from_millis(entry.hold_ms.into()));
        if !rumors.knows(id) {
            self.on_missing(cx, source, entry, cx.now.before(hold));
            return;
        }
        let Some(link) = source.link else { return };
        let Some(broadcast) = self.broadcasts.get_mut(id) else {
            if source.answer {
                self.confirm(cx, id, entry.tree, link);
            }
            return;
        };
        if broadcast.can_measure_rtt(link)
            && let Some(link) = self.links.get_mut(link)
        {
            link.measure(cx.now.saturating_since(broadcast.since).saturating_sub(hold));
        }
        broadcast.known_by.insert(link);
        let tree = broadcast.tree;
        if self.ring.is_some_and(|(_, predecessor)| predecessor == source.from) {
            let lag = cx.now.before(hold).saturating_since(broadcast.since);
            // The predecessor may have been paused. Cap the sample, so that one late announcement does not delay later
            // alarms.
            let longest = cx.params.payloads_found_for();
            let usual = self.predecessor_lag.timeout(tree, ANSWER_UNMEASURED, longest);
            self.predecessor_lag.add_sample(tree, lag.min(usual * 2));
        }
        if source.passed {
            self.on_tree_caught_up(cx, id, link);
        }
        if source.answer {
            self.confirm(cx, id, tree, link);
        }
    }

    /// Handles an IDONTWANT, by which a neighbour reports that it already has a rumour.
    pub(super) fn on_unwanted(&mut self, rumors: &mut Rumors, id: ShortId, link: LinkId) {
        match self.broadcasts.get_mut(id) {
            Some(broadcast) => broadcast.known_by.insert(link),
            None if !rumors.knows(id) => self.note_unwanted(id, link),
            None => {}
        }
    }

    // ── Missing rumours ─────────────────────────────────────────────────────────────────────────

    /// Handles the announcement of a rumour that this node lacks.
    fn on_missing(
        &mut self,
        cx: &mut Context,
        source: AnnouncementSource,
        entry: Announced,
        since: Instant,
    ) {
        let link = source.link.and_then(|link| self.links.get(link));
        let distance = match link.map(|link| link.kind) {
            Some(Kind::Static | Kind::Ring | Kind::Near) => Distance::Near,
            Some(Kind::Floor) => Distance::Floor,
            None => Distance::Far,
        };
        let usual_lag_and = |margin| {
            let due =
                since + self.tree_lag.timeout(entry.tree, margin, cx.params.payloads_found_for());
            due.saturating_since(cx.now)
        };
        let wait = match (distance, link) {
            // Request the payload at once. A neighbour asks for an answer if its payload was lost, or if it withholds
            // payloads until we answer.
            (Distance::Near | Distance::Floor, _) if source.answer => Duration::ZERO,
            _ if source.fetch || source.passed => Duration::ZERO,
            (Distance::Near, Some(link)) => link.graft_timeout(),
            (Distance::Floor, _) if self.is_predecessor_announcement(source.from, entry.tree) => {
                usual_lag_and(PREDECESSOR_MARGIN)
            }
            _ => self.tree_timeout(&cx.params, entry.tree),
        };
        let report = HolderReport {
            id: ShortId(entry.id),
            tree: entry.tree,
            holder: source.from,
            distance,
            since,
            fetch: source.fetch,
        };
        self.note_missing(cx, report, wait);
        if wait.is_zero() {
            self.request_missing(cx);
        }
    }

    /// Returns whether `from` is the ring predecessor and the tree's lag is stable enough for a tight timeout.
    fn is_predecessor_announcement(&self, from: SocketAddr, tree: u8) -> bool {
        self.ring.is_some_and(|(_, predecessor)| predecessor == from) && self.has_stable_lag(tree)
    }

    /// Records a missing rumour that a digest listed. The payload is requested only if the tree does not deliver it in
    /// time.
    pub(super) fn on_missing_in_digest(
        &mut self,
        cx: &mut Context,
        holder: SocketAddr,
        (tree, id): (u8, ShortId),
    ) {
        let (distance, since) = (Distance::Far, cx.now);
        let report = HolderReport { id, tree, holder, distance, since, fetch: false };
        self.note_missing(cx, report, self.tree_timeout(&cx.params, tree));
    }

    fn note_missing(&mut self, cx: &mut Context, report: HolderReport, wait: Duration) {
        match self.missing.add_holder(report, cx.now + wait) {
            Admission::Admitted => {}
            Admission::OverShare => cx.stats.shares_spent += 1,
            Admission::Full => cx.stats.controls_dropped += 1,
        }
    }

    /// Returns how long to wait for a tree before requesting the payload from a member that is not a neighbour.
    fn tree_timeout(&self, params: &Params, tree: u8) -> Duration {
        let least = params.gossip_interval.unwrap_or(TIMEOUT_WITHOUT_TICK);
        self.tree_lag.timeout(tree, least, params.payloads_found_for())
    }

    /// Requests overdue payloads.
    pub(super) fn request_missing(&mut self, cx: &mut Context) {
        while let Some((id, tree, holder)) = self.missing.pop_due(cx.now) {
            let Some(holder) = holder else {
                cx.stats.rumors_given_up += 1;
                continue;
            };
            let link = self.links.find(holder.addr);
            let is_fetched = self.missing.is_pull_only(id);
            let near = link.filter(|_| cx.params.has_trees() && holder.distance != Distance::Far);
            if let Some(link) = near {
                if !is_fetched {
                    self.graft(tree, link);
                    // The tree lost a payload. Treat it as changed even if the link was already eager.
                    self.on_tree_changed(tree);
                    debug!(tree, rumor = %id, by = %holder.addr, "tree repaired: a payload did not come in time");
                }
                let is_queued =
                    self.send_urgent(cx, holder.addr, |pending| pending.grafts.push((tree, id)));
                cx.stats.grafts_sent += u64::from(is_queued);
            } else {
                let is_queued = self.send_urgent(cx, holder.addr, |pending| pending.pulls.push(id));
                cx.stats.pulls_sent += u64::from(is_queued);
            }
            let rtt = link.and_then(|link| self.links.get(link)?.rtt());
            let wait = if is_fetched { FETCH_TIMEOUT } else { Link::request_timeout(rtt) };
            self.missing.set_timeout(id, cx.now + wait);
        }
    }

    // ── Silent members ──────────────────────────────────────────────────────────────────────────

    /// Handles overdue confirmations and announcements. A neighbour that misses a confirmation is asked once more, and
    /// is then marked silent.
    pub(super) fn handle_overdue(&mut self, cx: &mut Context) {
        while let Some((id, overdue)) = self.broadcasts.pop_overdue(cx.now) {
            let Some(&broadcast) = self.broadcasts.get(id) else { continue };
            match overdue {
                Overdue::First(links) if !links.is_empty() => {
                    for link in links.iter() {
                        self.announce(cx, link, id, broadcast.tree, Purpose::Ask);
                    }
                    self.broadcasts.on_asked_again(id, cx.now + self.confirm_timeout(links));
                    self.raise_alarm(cx, id);
                }
                Overdue::First(_) if broadcast.phase == RumorPhase::Calm => {
                    self.await_predecessor(cx, id);
                }
                Overdue::First(_) => {}
                Overdue::Predecessor => {
                    if self.predecessor().is_some_and(|link| !broadcast.known_by.contains(link)) {
                        self.raise_alarm(cx, id);
                    }
                }
                Overdue::Again(links) => {
                    links.iter().for_each(|link| self.mark_silent(cx, link, broadcast.since));
                }
            }
        }
    }

    /// Returns the link to the successor in the ring, to which this node announces every rumour.
    pub(crate) fn successor(&self) -> Option<LinkId> {
        self.ring.and_then(|(successor, _)| self.links.find(successor))
    }

    /// Returns the link to the predecessor in the ring, which announces every rumour to this node.
    fn predecessor(&self) -> Option<LinkId> {
        self.ring.and_then(|(_, predecessor)| self.links.find(predecessor))
    }

    /// Starts the timer for the ring predecessor's announcement of a rumour.
    pub(crate) fn await_predecessor(&mut self, cx: &Context, id: ShortId) {
        let Some((broadcast, link)) = self.broadcasts.get(id).copied().zip(self.predecessor())
        else {
            return;
        };
        if broadcast.known_by.contains(link) {
            return;
        }
        let least = self.links.get(link).map_or(Duration::ZERO, Link::confirm_timeout);
        let wait =
            self.predecessor_lag.timeout(broadcast.tree, least, cx.params.payloads_found_for());
        self.broadcasts.await_predecessor(id, broadcast.since + wait);
    }

    /// Starts the repair of a rumour, and announces it to all neighbours that may lack it. Does nothing if the repair
    /// has started before.
    fn raise_alarm(&mut self, cx: &mut Context, id: ShortId) {
        if !self.broadcasts.start_repair(id) {
            return;
        }
        let Some(&broadcast) = self.broadcasts.get(id) else { return };
        // Neighbours that were sent the payload may have lost it, so announce to them too.
        for link in
            broadcast.unannounced.union(broadcast.sent).difference(broadcast.known_by).iter()
        {
            self.announce(cx, link, id, broadcast.tree, Purpose::Alarm);
        }
    }

    /// Returns the longest confirmation timeout of these links.
    pub(crate) fn confirm_timeout(&self, links: LinkSet) -> Duration {
        let links = links.iter().filter_map(|link| self.links.get(link));
        links.map(Link::confirm_timeout).max().unwrap_or_default()
    }

    /// Marks a link silent if nothing has arrived on it since `since`. It then carries only ids until its next message.
    fn mark_silent(&mut self, cx: &mut Context, id: LinkId, since: Instant) {
        let Some(link) = self.links.get_mut(id) else { return };
        if link.silent || link.received_at.is_some_and(|at| at > since) {
            return;
        }
        link.silent = true;
        debug!(neighbor = %link.addr, "tree repaired: a silent neighbor gets ids only");
        self.trees.prune_everywhere(id);
        cx.stats.links_silenced += 1;
    }

    /// Returns the addresses of the configured neighbours that are down or silent.
    fn lost_neighbors(&self) -> Vec<SocketAddr> {
        let links = self.links.iter();
        let lost = links.filter(|(_, link)| link.kind == Kind::Static && (!link.up || link.silent));
        lost.map(|(_, link)| link.addr).collect()
    }

    /// Reports to the application when all configured neighbours are lost.
    pub(super) fn check_isolation(&mut self, cx: &mut Context, table: &Table) {
        let statics = self.links.statics();
        let lost = self.lost_neighbors();
        let is_isolated = !statics.is_empty() && lost.len() == statics.len() as usize;
        let was = core::mem::replace(&mut self.is_isolated, is_isolated);
        // At startup no neighbour is known yet, which is not a loss.
        if is_isolated && !was && table.live() > 1 && cx.stats.rumors_received > 0 {
            cx.emit(EventKind::OverlayDegraded { lost, beyond: None });
        }
    }

    /// Emits `OverlayDegraded` if the configured links appear to be partitioned.
    ///
    /// The sign of a partition is a rumour that had to be pulled outside its tree, while a configured neighbour is
    /// lost. The event is emitted at most once per `payload_cache_for`.
    pub(crate) fn check_partition(
        &mut self,
        cx: &mut Context,
        table: &Table,
        from: SocketAddr,
        path: ArrivalPath,
        id: &RumorId,
    ) {
        if !path.off_tree || matches!(id, RumorId::Content(_)) {
            return;
        }
        let pause = cx.params.payload_cache_for;
        if self.degraded_at.is_some_and(|at| cx.now.saturating_since(at) < pause) {
            return;
        }
        let lost = self.lost_neighbors();
        if lost.is_empty() {
            return;
        }
        self.degraded_at = Some(cx.now);
        let fetched = table.find_addr(from).filter(|_| path.link.is_none());
        let beyond = fetched.and_then(|id| table.name_of(id));
        cx.emit(EventKind::OverlayDegraded { lost, beyond });
    }
}
