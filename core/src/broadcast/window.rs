//! Backpressure for the rumours that this node starts along trees or by gossip. The relay route has its own.
//!
//! Neither mechanism tells the origin when all members have a rumour. The origin therefore limits what it can observe:
//!
//! - **On a tree**, a rumour is outstanding until the neighbours have confirmed it. The window is a small part of the
//!   payload cache, so a writer cannot evict a payload that a neighbour has requested. The writer does not wait for a
//!   silent neighbour.
//! - **With gossip**, a rumour is outstanding while it is queued. The window is what a few seconds of ticks can send.
//!
//! Rumours of other origins do not count, so a member that ignores backpressure cannot stop this node's writers. Every
//! rumour leaves the window after a limited time, so a writer never waits forever.

use alloc::vec::Vec;

use super::Broadcast;
use super::rumor::{Rumor, ShortId};
use super::strategy::Strategy;
use crate::context::Context;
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
}

impl Window {
    pub(super) const fn is_full(&self) -> bool {
        self.bytes > self.bytes_max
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
        // Counting stops at twice the window, which bounds the list for a writer that ignores backpressure.
        let is_overrun = self.window.bytes / 2 > self.window.bytes_max;
        if is_exempt || membership.table().live() < 2 || is_overrun {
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
                let capacity = TICKS * params.gossip_fanout * params.packet_size_max();
                let copies = self.rumor_limit(cx, membership).max(1) as usize;
                self.window.bytes += rumor.message_len();
                self.window.bytes_max = (capacity / copies).min(params.rumor_queue_bytes_max / 2);
            }
            Strategy::Flood | Strategy::Relay => {}
        }
    }

    /// Removes the rumours that are no longer outstanding. Call this at each gossip tick.
    pub(super) fn advance_window(&mut self, cx: &Context, membership: &Membership) {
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
