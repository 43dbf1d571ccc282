//! Backpressure for the rumours that this node starts along trees or by gossip. The relay route has its own.
//!
//! Neither mechanism tells the origin when all members have a rumour. The origin therefore limits what it can observe:
//!
//! - **On a tree**, a rumour is outstanding until the neighbours have confirmed it. The window is a small part of the
//!   payload cache, so a writer cannot evict a payload that a neighbour has requested. The writer does not wait for a
//!   silent neighbour.
//! - **With gossip**, a rumour is outstanding while it is queued. The window is what a few seconds of ticks can send.
//!
//! In mode `matching`, [`wait_for_gossip_members`](crate::Config::wait_for_gossip_members) applies the window of gossip in
//! addition, to the rumours that must also reach a member which runs mode `classic` or memberlist.
//!
//! Rumours of other origins do not count, so a member that ignores backpressure cannot stop this node's writers. Every
//! rumour leaves the window after a limited time, so a writer never waits forever.

use alloc::vec::Vec;

use super::Broadcast;
use super::rumor::{Rumor, ShortId};
use super::strategy::Strategy;
use crate::context::Context;
use crate::identity::Channel;
use crate::membership::Membership;

/// The window on a tree is the size of the payload cache divided by this, and a rumour stays in it for at most the
/// cache's lifetime divided by this. Without any confirmation, the writer thus fills the cache once per lifetime.
const CACHE_SHARE: u32 = 8;

/// Bytes added to the length of a rumour on a tree, which limits the number of short rumours in the window.
const RUMOR_OVERHEAD: usize = 128;

/// Number of gossip ticks that can send all copies of a full window.
const TICKS: usize = 20;

/// The outstanding rumours of this node.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The rumours on trees, with their costs in bytes.
    unconfirmed: Vec<(ShortId, usize)>,
    bytes: usize,
    bytes_max: usize,
    /// Bytes of the rumours for members that only gossip reaches, and their limit, in mode `matching`.
    gossiped: usize,
    gossiped_max: usize,
}

impl Window {
    pub(super) const fn is_full(&self) -> bool {
        self.bytes > self.bytes_max || self.gossiped > self.gossiped_max
    }
}

impl Broadcast {
    /// Counts a rumour that this node starts.
    pub(super) fn enter_window(
        &mut self,
        cx: &Context,
        membership: &Membership,
        strategy: Strategy,
        rumor: &Rumor,
    ) {
        let params = &cx.params;
        // Without gossip ticks, nothing would open the window again.
        let is_exempt = params.gossip_interval.is_none() || params.mode().gossips_as_original;
        if is_exempt || membership.table().live() < 2 {
            return;
        }
        if self.waits_for_gossip_members(cx, membership, rumor.channel) {
            self.window.gossiped_max = self.gossip_window(cx, membership);
            // The bound keeps a writer that ignores backpressure from closing the window for longer than its queue lasts.
            self.window.gossiped =
                (self.window.gossiped + rumor.message_len()).min(2 * self.window.gossiped_max);
        }
        // Counting stops at twice the window, which bounds the list for a writer that ignores backpressure.
        if self.window.bytes / 2 > self.window.bytes_max {
            return;
        }
        match strategy {
            Strategy::Tree => {
                let cost = rumor.message_len() + RUMOR_OVERHEAD;
                self.window.unconfirmed.push((rumor.key.short(), cost));
                self.window.bytes += cost;
                self.window.bytes_max = params.payload_cache_bytes_max / CACHE_SHARE as usize;
            }
            Strategy::Random | Strategy::Neighbors => {
                self.window.bytes += rumor.message_len();
                self.window.bytes_max = self.gossip_window(cx, membership);
            }
            Strategy::Flood | Strategy::Relay => {}
        }
    }

    /// Returns the bytes of rumours of which classic gossip sends all copies in [`TICKS`] ticks.
    fn gossip_window(&self, cx: &Context, membership: &Membership) -> usize {
        let capacity = TICKS * cx.params.gossip_fanout * cx.params.packet_size_max();
        let copies = self.rumor_limit(cx, membership).max(1) as usize;
        (capacity / copies).min(cx.params.rumor_queue_bytes_max / 2)
    }

    /// Returns whether this node's rumours on a channel must keep to the pace of gossip, although it runs mode `matching`.
    fn waits_for_gossip_members(
        &self,
        cx: &Context,
        membership: &Membership,
        channel: Channel,
    ) -> bool {
        let has_plain_recipient =
            channel == Channel::BARE && membership.table().summary().plain > 0;
        cx.params.wait_for_gossip_members
            && cx.params.has_overlay()
            && (has_plain_recipient || !self.overlay.unlinked.is_empty())
    }

    /// Releases one tick's share of the rumours for members that only gossip reaches.
    fn release_gossiped(&mut self, cx: &Context, membership: &Membership) {
        self.window.gossiped = if self.waits_for_gossip_members(cx, membership, Channel::BARE) {
            // Other members send most of the copies, and this node cannot see their queues, so it assumes the pace of
            // classic gossip. Its own queue may be slower still, because a tick sends one datagram to a member at most.
            let paced =
                self.window.gossiped.saturating_sub(self.window.gossiped_max.div_ceil(TICKS));
            paced.max(self.rumors.bytes_waiting_from(cx, &membership.me().name))
        } else {
            0
        };
    }

    /// Removes the rumours that are no longer outstanding. Call this at each gossip tick.
    pub(super) fn advance_window(&mut self, cx: &Context, membership: &Membership) {
        if self.window.gossiped > 0 {
            self.release_gossiped(cx, membership);
        }
        if membership.table().live() < 2 {
            self.window = Window::default();
        } else if cx.params.has_trees() {
            self.release_confirmed(cx);
        } else if self.window.bytes > 0 {
            self.window.bytes = self.rumors.bytes_waiting_from(cx, &membership.me().name);
        }
    }

    /// Removes the rumours on trees that have been confirmed, or whose confirmation is no longer awaited.
    pub(super) fn release_confirmed(&mut self, cx: &Context) {
        let Window { unconfirmed, bytes, .. } = &mut self.window;
        let timeout = cx.params.payload_cache_for / CACHE_SHARE;
        unconfirmed.retain(|&(id, cost)| {
            let state = self.overlay.broadcasts.get(id);
            let stays = state.is_some_and(|it| !it.is_confirmed() && cx.now < it.since + timeout);
            *bytes -= if stays { 0 } else { cost };
            stays
        });
    }
}
