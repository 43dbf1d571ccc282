//! Decides when the broadcasts of a leaving node no longer depend on that node.
//!
//! Each route has its own evidence:
//!
//! - **On the relay route**, every listed member has confirmed the broadcast.
//! - **On a tree**, the neighbours have confirmed the broadcast, and forward it without the origin.
//! - **With gossip**, the node has sent all copies that it would have sent if it had stayed.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::Broadcast;
use super::links::LinkSet;
use super::overlay::controls::Purpose;
use super::rumor::{Rumor, ShortId};
use crate::context::Context;
use crate::membership::Membership;

/// Age up to which a leaving node has a broadcast confirmed even without a sign of loss. Repair would have revealed the
/// loss of an older broadcast by now, so a node that has been idle for this long leaves at once.
const DOUBTED_FOR: Duration = Duration::from_secs(4);

/// Maximum number of rumours on trees whose confirmation is requested at one gossip tick.
const QUESTIONS_PER_TICK: usize = 256;

/// The state of this node's own broadcasts during a drain.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DrainStatus {
    /// Number of broadcasts that still depend on this node.
    pub(crate) pending: u64,
    /// Number of further broadcasts that have reached nobody. They have expired during the drain, or their recipients
    /// have all been declared dead.
    pub(crate) undeliverable: u64,
    /// A counter that grows whenever a part of a broadcast is delivered.
    pub(super) progress: u64,
}

impl DrainStatus {
    pub(crate) const fn is_ahead_of(self, earlier: Self) -> bool {
        self.pending < earlier.pending || self.progress > earlier.progress
    }
}

/// A rumour of this node on a tree, with the links whose neighbours may lack the rumour.
struct UnconfirmedRumor {
    id: ShortId,
    tree: u8,
    links: LinkSet,
}

impl Broadcast {
    /// Asks the members to confirm this node's recent broadcasts, because the node is about to leave.
    pub(crate) fn begin_drain(&mut self, cx: &Context, membership: &Membership) {
        let then = cx.now.before(DOUBTED_FOR);
        self.doubted_since = Some(then);
        if let Some(route) = &mut self.relay {
            route.reconcile(cx, membership);
            route.begin_drain(cx, membership.table(), then);
        }
    }

    /// Drops the broadcasts that the relay route has not begun to send, so that they do not delay the announcement.
    pub(crate) fn end_drain(&mut self, cx: &mut Context) {
        self.doubted_since = None;
        if let Some(route) = &mut self.relay {
            // Exempt broadcasts have had no time yet, so they may use that of the announcement. But Serf's leave intent is
            // a broadcast too, and must not queue behind them.
            let stays = |rumor: &Rumor| !cx.drains(rumor.channel) && !cx.params.serf_intents;
            let dropped = route.iter_waiting().filter(|rumor| !stays(rumor)).count();
            route.retain_waiting(stays);
            cx.stats.rumors_dropped += dropped as u64;
        }
    }

    /// Returns how far the drain has come. The time taken is linear in the number of queued and cached rumours.
    pub(crate) fn drain_status(&self, cx: &Context, membership: &Membership) -> DrainStatus {
        let has_recipients = self.has_recipients(cx, membership);
        let queued =
            self.rumors.iter_waiting().filter(|rumor| has_recipients && cx.drains(rumor.channel));
        let (own, echoes): (Vec<&Rumor>, Vec<&Rumor>) = queued.partition(|rumor| rumor.is_own);
        let mut pending: BTreeSet<_> = own.iter().map(|rumor| rumor.key.short()).collect();
        // A mode that forwards duplicates never lets a rumour die out. An echo shows that the others carry the rumour on.
        echoes.iter().for_each(|rumor| _ = pending.remove(&rumor.key.short()));
        let repeated = self
            .overlay
            .proxies
            .repeats
            .iter()
            .filter(|rumor| rumor.is_own && cx.drains(rumor.channel));
        pending.extend(repeated.map(|rumor| rumor.key.short()));
        pending.extend(self.unconfirmed_on_trees(cx, membership).map(|rumor| rumor.id));

        let relayed = self.relay.as_ref().map(|route| route.drain_status(cx)).unwrap_or_default();
        DrainStatus {
            pending: relayed.pending + pending.len() as u64,
            progress: relayed.progress + self.rumors.own_copies_sent,
            ..relayed
        }
    }

    /// Asks the neighbours for the confirmations that a drain awaits. Call this at each gossip tick.
    pub(super) fn request_confirmations(&mut self, cx: &mut Context, membership: &Membership) {
        if self.doubted_since.is_none() {
            return;
        }
        let due: Vec<_> =
            self.unconfirmed_on_trees(cx, membership).take(QUESTIONS_PER_TICK).collect();
        for UnconfirmedRumor { id, tree, links } in due {
            links
                .iter()
                .for_each(|link| self.overlay.announce(cx, link, id, tree, Purpose::AskBatched));
        }
    }

    fn unconfirmed_on_trees(
        &self,
        cx: &Context,
        membership: &Membership,
    ) -> impl Iterator<Item = UnconfirmedRumor> {
        let live = self.overlay.envelope_links(membership.table(), membership.me().id);
        // A neighbour that has no link back to this node never sends anything on the link, and so never confirms.
        let mut mutual = LinkSet::EMPTY;
        let heard = self.overlay.links.iter().filter(|(_, link)| link.received_at.is_some());
        heard.for_each(|(id, _)| mutual.insert(id));
        let own = self
            .rumors
            .recent()
            .filter(|rumor| rumor.is_own && cx.params.has_trees() && cx.drains(rumor.channel));
        own.filter_map(move |rumor| {
            let id = rumor.key.short();
            let state = self.overlay.broadcasts.get(id)?;
            let age = cx.now.saturating_since(state.since);
            // A tree does not have every payload confirmed, so the silence about an older one means nothing.
            let is_doubted = Some(state.since) >= self.doubted_since || !state.is_confirmed();
            let awaited = match age < DOUBTED_FOR || state.known_by.is_empty() {
                true => live,
                false => live.intersection(mutual),
            };
            let links = awaited.difference(state.known_by);
            let is_pending = is_doubted && !links.is_empty() && age < cx.params.payload_cache_for;
            is_pending.then_some(UnconfirmedRumor { id, tree: state.tree, links })
        })
    }
}
