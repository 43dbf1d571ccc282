//! Backpressure for broadcasts.
//!
//! A node drops broadcasts when its outgoing queue overflows. So `Cluster::broadcast` waits here until the queue has
//! room. Tasks that broadcast concurrently are served in the order of their calls, within each class of traffic.
//!
//! While there is room, a call returns without waiting for the driver. A loop thus starts a *batch* of broadcasts
//! before the driver polls the node, so that the broadcasts can share datagrams and system calls.

use std::future::poll_fn;
use std::task::{Context, Poll};

use rumormill::{BroadcastError, Channel, Instant, Node, RumorId, TrafficClass};

use crate::shared::{Shared, State};
use crate::waitlist::{Ticket, Waitlist};

/// Size in bytes at which a batch is full, so that further broadcasts wait until the driver has polled the node.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Minimum number of bytes that a broadcast counts for in a batch. This limits a batch to 256 broadcasts, because the
/// node buffers only a limited number of datagrams.
const BROADCAST_BYTES_MIN: usize = BATCH_BYTES_MAX / 256;

/// Returns whether the node has room for another broadcast of a class.
fn has_room(node: &Node, batch_bytes: usize, class: TrafficClass) -> bool {
    // Some modes never report a backlog, and just drop broadcasts when their queue is full. So we also keep that
    // queue half empty.
    let room = node.params().rumor_queue_bytes_max / 2;
    batch_bytes < BATCH_BYTES_MAX
        && !node.is_backlogged_for(class)
        && node.gauges().rumor_bytes_waiting() <= room
}

impl State {
    /// Wakes the next waiting broadcast of each class that has room. Returns the time at which the driver must call again.
    pub(crate) fn admit_broadcast(&mut self, now: Instant) -> Option<Instant> {
        let all = self.broadcasters.iter_mut();
        let admitted = all.filter(|(class, _)| has_room(&self.node, self.batch_bytes, **class));
        admitted.filter_map(|(_, waitlist)| waitlist.offer_turn(now)).min()
    }

    pub(crate) fn wake_broadcasters(&mut self) {
        self.broadcasters.values_mut().for_each(Waitlist::wake_all);
    }

    fn broadcasters_of(&mut self, class: TrafficClass) -> &mut Waitlist {
        self.broadcasters.entry(class).or_default()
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
        let mut call = BroadcastCall {
            shared: self,
            channel,
            payload,
            class: TrafficClass::default(),
            ticket: None,
        };
        poll_fn(|cx| call.poll(cx)).await
    }
}

/// A broadcast that has not started yet. Dropping it gives up its position in the waitlist.
struct BroadcastCall<'a> {
    shared: &'a Shared,
    channel: Channel,
    payload: &'a [u8],
    /// The class of the channel at the first poll, in whose waitlist the ticket is valid.
    class: TrafficClass,
    ticket: Option<Ticket>,
}

impl BroadcastCall<'_> {
    fn poll(&mut self, cx: &Context<'_>) -> Poll<Result<RumorId, BroadcastError>> {
        let mut state = self.shared.lock();
        if state.protocols.is_closed() {
            return Poll::Ready(Err(BroadcastError::Left));
        }
        if self.ticket.is_none() {
            self.class = state.node.traffic_class(self.channel);
        }
        let has_turn = has_room(&state.node, state.batch_bytes, self.class)
            && state.broadcasters_of(self.class).is_first(self.ticket);
        // The node will reject an oversized payload anyway, so the caller gets that error without waiting.
        if !has_turn && self.payload.len() <= state.node.broadcast_len_max() {
            self.ticket = Some(state.broadcasters_of(self.class).insert(self.ticket, cx.waker()));
            return Poll::Pending;
        }
        let now = self.shared.now();
        let started = state.node.broadcast(now, self.channel, self.payload);
        state.batch_bytes += self.payload.len().max(BROADCAST_BYTES_MIN);
        if let Some(ticket) = self.ticket.take() {
            state.broadcasters_of(self.class).remove(ticket);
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
            self.shared.lock().broadcasters_of(self.class).remove(ticket);
            // The driver passes the turn on.
            self.shared.called.notify_one();
        }
    }
}
