//! Backpressure for broadcasts: tasks take turns, and each waits until the node can take its payload.

use rumormill::{BroadcastError, Channel, RumorId};

use crate::shared::{Shared, State};

impl State {
    /// Returns whether the node can take a broadcast.
    pub(crate) fn may_broadcast(&self) -> bool {
        // Without the relay route, a node has no backlog, and drops rumours when their queue is full.
        let room = self.node.params().rumor_queue_bytes_max / 2;
        !self.has_unpolled_broadcast
            && !self.node.is_backlogged()
            && self.node.rumor_bytes_waiting() <= room
    }
}

impl Shared {
    /// Waits until the node can take a broadcast, and then starts it. No `await` follows the start, so a cancelled call
    /// has sent nothing.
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
                // The node refuses a payload that is too long, and that error need not wait.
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
