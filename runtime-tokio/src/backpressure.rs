//! Backpressure for broadcasts.
//!
//! A node drops broadcasts when its outgoing queue overflows. So `Cluster::broadcast` waits here until the queue has
//! room. Tasks that broadcast concurrently are served in the order of their calls.

use rumormill::{BroadcastError, Channel, RumorId};

use crate::shared::{Shared, State};

impl State {
    /// Returns whether the node has room for another broadcast.
    pub(crate) fn may_broadcast(&self) -> bool {
        // A node reports a backlog only if it broadcasts through relays. Any other node just drops broadcasts
        // when its queue is full, so we also keep that queue half empty.
        let room = self.node.params().rumor_queue_bytes_max / 2;
        !self.has_unpolled_broadcast
            && !self.node.is_backlogged()
            && self.node.rumor_bytes_waiting() <= room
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
        // Tokio's mutex is fair, so the tasks broadcast in the order of their calls.
        let _turn = self.broadcast_turn.lock().await;
        loop {
            let polled = self.polled.notified();
            {
                let state = self.lock();
                if state.listeners.has_ended() {
                    return Err(BroadcastError::Left);
                }
                // The node will reject an oversized payload anyway, so the caller gets that error without waiting.
                if state.may_broadcast() || payload.len() > state.node.broadcast_len_max() {
                    break;
                }
            }
            polled.await;
        }
        self.call(|state, now| {
            state.has_unpolled_broadcast = true;
            state.node.broadcast(now, channel, payload)
        })
    }
}
