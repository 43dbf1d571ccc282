//! Clients that are blocked in `WAIT` until other nodes have acknowledged their writes.

use std::time::Duration;

use kv_store::{Now, Replica};
use rumormill::Instant;
use rumormill_redis::reply::Reply;

use super::{Clients, instant_from_ms};

/// Interval between ack requests to the other nodes while a client is in `WAIT`.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay of the first ack request: the write has only just been sent.
pub(super) const FIRST_ACK_POLL_DELAY: Duration = Duration::from_millis(2);

impl Clients {
    /// Returns the time of the next ack request or timeout, if any client is blocked in `WAIT`.
    pub(super) fn ack_check_at(&self) -> Option<Instant> {
        let timeouts = self.awaiting_acks.iter().filter_map(|token| {
            let until_ms = self.clients.get(token)?.session.wait?.until_ms?;
            Some(instant_from_ms(until_ms))
        });
        timeouts.chain((!self.awaiting_acks.is_empty()).then_some(self.poll_acks_at)).min()
    }

    /// Replies to each `WAIT` that has enough acknowledgements or has timed out.
    pub(super) fn complete_waits(&mut self, at: Instant, now: Now, replica: &mut Replica) {
        for token in core::mem::take(&mut self.awaiting_acks) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            let Some(wait) = client.session.wait else { continue };
            let members = replica.count_acks(wait.write);
            if members >= wait.members
                || wait.until_ms.is_some_and(|until_ms| now.steady_ms >= until_ms)
            {
                (client.session.wait, client.session.is_blocked) = (None, false);
                client.session.reply(&Reply::count(members));
                self.enqueue(token);
            } else {
                self.awaiting_acks.push(token);
            }
        }
        if self.awaiting_acks.is_empty() {
            self.poll_acks_at = at + ACK_POLL_INTERVAL;
        } else if self.poll_acks_at <= at {
            self.poll_acks_at = at + ACK_POLL_INTERVAL;
            let waits = self.awaiting_acks.iter();
            let writes =
                waits.filter_map(|token| Some(self.clients.get(token)?.session.wait?.write));
            replica.request_missing_acks(now, writes.max().unwrap_or(0));
        }
    }
}
