//! The tree strategy, which forwards rumours (broadcasts) as in Plumtree §3.2-3.5.
//!
//! The payload goes along the *eager* links of the rumour's tree. The other links are *lazy*, and carry only its id.
//! Suppose that the links A – B, A – C, B – C, B – D and C – D all start eager, and that A sends rumours:
//!
//! 1. The first rumour floods. B and C get it from A, and send it to each other and to D. B's copy reaches D first.
//! 2. Each duplicate is answered with PRUNE, so B – C and C – D become lazy. The tree is now A → B → D and A → C.
//! 3. The second rumour needs only three copies of the payload. B and C send each other its id (IHAVE), and C sends the
//!    id to D.
//! 4. The third rumour is lost between B and D. D gets the id from C, times out waiting for the payload, and sends
//!    GRAFT to C. C sends the payload, and C – D is eager again. The next duplicate at D prunes one of its two links.
//!
//! A node never sends a payload back to its sender, or to a neighbour that is known to have it. The following rules go
//! beyond Plumtree:
//!
//! - Some rumours are only announced, and every neighbour must request the payload ([`PullOnly`]). This applies to
//!   rumours that exceed a datagram, and to plain memberlist messages that arrived outside their tree.
//! - A neighbour that has not confirmed earlier payloads may be dead. It gets only the id, with a request to answer.
//! - If there is no sign of loss and the tree is stable, only a few lazy links get the id ([`AnnouncementScope::Few`]).
//! - If this node had to request the payload, it sends the ids without delay, because other members may lack it too.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::links::{Late, LinkSet};
use crate::broadcast::overlay::broadcast_state::{BroadcastState, RumorPhase};
use crate::broadcast::overlay::controls::Purpose;
use crate::broadcast::overlay::{Overlay, PullOnly, is_late};
use crate::broadcast::rumor::{Rumor, ShortId};
use crate::context::Context;
use crate::membership::Membership;
use crate::outbox::Intent;

/// Payload length in bytes above which this node sends IDONTWANT, to stop neighbours from sending it a duplicate.
const IDONTWANT_FROM: usize = 1_000;

/// The set of lazy links on which a rumour is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AnnouncementScope {
    /// Only the links that are needed to detect a loss. The other links get the id later if a loss is detected.
    Few,
    /// All links, as in Plumtree.
    All,
    /// All links, without batching. The tree failed to deliver the rumour here, so other members may lack it too.
    Alarm,
    /// All links. Each neighbour must request the payload, because nobody will push it.
    PullOnly,
}

impl Broadcast {
    /// Sends a rumour along the links that carry payloads, and its id along the rest.
    pub(super) fn forward_along_tree(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: &Arc<Rumor>,
    ) {
        let PullOnly(is_pull_only) = self.is_pull_only(cx, rumor);
        let (overlay, id) = (&mut self.overlay, rumor.key.short());
        let Some(&state) = overlay.broadcasts.get(id) else { return };
        let live = overlay.envelope_links(membership.table(), membership.me().id);
        let lacking = live.without(state.parent).difference(state.known_by);
        let eager = if is_pull_only {
            LinkSet::EMPTY
        } else {
            lacking.intersection(overlay.eager(state.tree))
        };
        overlay.send_payloads(cx, rumor, &state, eager);
        let scope = if is_pull_only {
            overlay.broadcasts.start_repair(id);
            AnnouncementScope::PullOnly
        } else if state.phase == RumorPhase::Calm && overlay.is_settled(cx.now, state.tree) {
            AnnouncementScope::Few
        } else if state.requested_on.is_empty() {
            AnnouncementScope::All
        } else {
            AnnouncementScope::Alarm
        };
        overlay.send_ids(cx, id, &state, live.difference(eager), scope);
    }
}

impl Overlay {
    /// Sends the payload along the `eager` links, and starts the timer that notices its loss. A link whose member may
    /// be dead gets the id instead.
    fn send_payloads(
        &mut self,
        cx: &mut Context,
        rumor: &Arc<Rumor>,
        broadcast: &BroadcastState,
        eager: LinkSet,
    ) {
        let id = rumor.key.short();
        if rumor.payload.len() > IDONTWANT_FROM && self.take_tree_changed(broadcast.tree) {
            // Send IDONTWANT before the payloads, so that it does not wait behind them.
            self.send_idontwant(cx, id, eager);
        }
        let late = Late(is_late(rumor));
        let doubtful = eager.intersection(self.links.doubtful(cx.now, late));
        let sure = eager.difference(doubtful);
        // With ring links, a timely payload is confirmed only on a busy or doubtful link. A late payload must be
        // confirmed on every link.
        let mut awaited = if self.ring.is_some() && !late.0 { doubtful } else { eager };
        if !sure.is_empty() {
            let (rumor, off_tree) = (Arc::clone(rumor), broadcast.phase.is_off_tree());
            cx.intend(Intent::Forward { rumor, to: sure, off_tree });
            awaited = awaited.union(self.links.on_payload_sent(cx.now, sure, late));
        }
        if !eager.is_empty() {
            self.broadcasts.on_sent(id, eager, awaited, cx.now + self.confirm_timeout(eager));
        } else if broadcast.phase == RumorPhase::Calm {
            self.await_predecessor(cx, id);
        }
        for link in doubtful.iter() {
            // Only the first request is urgent, because one answer shows that the neighbour is alive.
            let is_first = self.links.on_answer_requested(link);
            let purpose = if is_first { Purpose::Ask } else { Purpose::AskBatched };
            self.announce(cx, link, id, broadcast.tree, purpose);
        }
    }

    /// Announces a rumour on `others`, the links that do not carry its payload, or on a few of them.
    fn send_ids(
        &mut self,
        cx: &mut Context,
        id: ShortId,
        broadcast: &BroadcastState,
        others: LinkSet,
        scope: AnnouncementScope,
    ) {
        let (announced, lazy) = match scope {
            AnnouncementScope::Few => {
                (self.calm_announcement_links(others, broadcast), Purpose::Lazy)
            }
            AnnouncementScope::All => (others, Purpose::Lazy),
            AnnouncementScope::Alarm => (others, Purpose::Alarm),
            AnnouncementScope::PullOnly => (others, Purpose::Fetch),
        };
        if let Some(broadcast) = self.broadcasts.get_mut(id) {
            broadcast.unannounced = others.difference(announced);
        }
        // The sender of the payload and the ring successor both wait for this id, even if they have the rumour.
        let successor = self.successor().filter(|_| scope != AnnouncementScope::PullOnly);
        for link in announced.iter() {
            let is_awaited = broadcast.parent == Some(link) || successor == Some(link);
            let purpose = if is_awaited { Purpose::Confirm } else { lazy };
            self.announce(cx, link, id, broadcast.tree, purpose);
        }
    }
}
