//! Backpressure for broadcasts.
//!
//! A node drops broadcasts when its outgoing queue overflows. So `Cluster::broadcast` waits here until the queue has
//! room. Tasks that broadcast concurrently are served in the order of their calls.
//!
//! While there is room, a call returns without waiting for the driver. A loop thus starts a *batch* of broadcasts
//! before the driver polls the node, so that the broadcasts can share datagrams and system calls.

use std::future::poll_fn;
use std::task::{Context, Poll};

use rumormill::{BroadcastError, Channel, Instant, RumorId};

use crate::shared::{Shared, State};
use crate::waitlist::Ticket;

/// Size in bytes at which a batch is full, so that further broadcasts wait until the driver has polled the node.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Minimum number of bytes that a broadcast counts for in a batch. This limits a batch to 256 broadcasts, because the
/// node buffers only a limited number of datagrams.
const BROADCAST_BYTES_MIN: usize = BATCH_BYTES_MAX / 256;

impl State {
    /// Returns whether the node has room for another broadcast.
    fn may_broadcast(&self) -> bool {
        // Some modes never report a backlog, and just drop broadcasts when their queue is full. So we also keep that
        // queue half empty.
        let room = self.node.params().rumor_queue_bytes_max / 2;
        self.batch_bytes < BATCH_BYTES_MAX
            && !self.node.is_backlogged()
            && self.node.rumor_bytes_waiting() <= room
    }

    /// Wakes the next waiting broadcast if the node has room. Returns the time at which the driver must call again.
    pub(crate) fn admit_broadcast(&mut self, now: Instant) -> Option<Instant> {
        if self.may_broadcast() { self.broadcasters.offer_turn(now) } else { None }
    }
}

impl Shared {
    /// Waits until the node has room for a broadcast, and then starts the broadcast.
    ///
    /// Cancel safe: nothing is awaited after the start, so a cancelled call has sent nothing.
    pub(crate) async fn broadcast(
        &self,
        channel: Channel,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        let mut call = BroadcastCall { shared: self, channel, payload, ticket: None };
        poll_fn(|cx| call.poll(cx)).await
    }
}

/// A broadcast that has not started yet. Dropping it gives up its position in the waitlist.
struct BroadcastCall<'a> {
    shared: &'a Shared,
    channel: Channel,
    payload: &'a [u8],
    ticket: Option<Ticket>,
}

impl BroadcastCall<'_> {
    fn poll(&mut self, cx: &Context<'_>) -> Poll<Result<RumorId, BroadcastError>> {
        let mut state = self.shared.lock();
        if state.is_leaving || state.listeners.has_ended() {
            return Poll::Ready(Err(BroadcastError::Left));
        }
        let has_turn = state.may_broadcast() && state.broadcasters.is_first(self.ticket);
        // The node will reject an oversized payload anyway, so the caller gets that error without waiting.
        if !has_turn && self.payload.len() <= state.node.broadcast_len_max() {
            self.ticket = Some(state.broadcasters.insert(self.ticket, cx.waker()));
            return Poll::Pending;
        }
        let now = self.shared.now();
        let started = state.node.broadcast(now, self.channel, self.payload);
        state.batch_bytes += self.payload.len().max(BROADCAST_BYTES_MIN);
        if let Some(ticket) = self.ticket.take() {
            state.broadcasters.remove(ticket);
            state.admit_broadcast(now);
        }
        drop(state);
        self.shared.called.notify_one();
        Poll::Ready(started)
    }
}

impl Drop for BroadcastCall<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.shared.lock().broadcasters.remove(ticket);
            // The driver passes the turn on.
            self.shared.called.notify_one();
        }
    }
}
