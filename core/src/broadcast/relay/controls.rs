//! The queue of the relay route's outgoing control messages: acks, pings, pongs, offers and requests.
//!
//! Control messages are sent before any payload, and congestion control does not delay them. Acks are batched per peer.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::time::Instant;
use crate::wire::control::{Entries, Entry};
use crate::wire::encoded;
use crate::wire::relay::{PieceAck, RelayControl};

/// Time for which acks are batched. The first ack to a peer is sent at once, and the following ones share a datagram.
const ACK_DELAY: Duration = Duration::from_millis(2);

/// Number of acks at which a batch is sent early. It is less than half of the datagrams that a peer may have in flight,
/// so the peer does not stall while it waits for acks.
const ACKS_MAX: usize = 24;

/// Maximum number of peers with an open batch. Acks to further peers are sent at once.
const ACK_BATCHES_MAX: usize = 64;

/// Maximum number of queued messages. Further messages are dropped, which peers handle like packet loss.
const QUEUE_MAX: usize = 1_024;

#[derive(Debug)]
struct AckBatch {
    to: SocketAddr,
    /// Time at which the batch is sent.
    until: Instant,
    acks: Vec<PieceAck>,
}

/// Encoded messages that are ready to send, and the open batches of acks.
#[derive(Debug, Default)]
pub(super) struct Controls {
    queue: VecDeque<(SocketAddr, Vec<u8>)>,
    /// The open batches, sorted by deadline.
    batches: VecDeque<AckBatch>,
    /// Whether this node is overloaded. Its acks then ask their recipients to choose other relays.
    is_busy: bool,
}

impl Controls {
    pub(super) const fn set_busy(&mut self, is_busy: bool) {
        self.is_busy = is_busy;
    }

    pub(super) fn pop(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        self.queue.pop_front()
    }

    /// Queues a message that has no entries.
    pub(super) fn send(&mut self, to: SocketAddr, message: RelayControl<'_>) {
        self.send_with::<PieceAck>(to, message, &[]);
    }

    /// Queues a message with these entries.
    pub(super) fn send_with<E: Entry>(
        &mut self,
        to: SocketAddr,
        head: RelayControl<'_>,
        entries: &[E],
    ) {
        if self.queue.len() < QUEUE_MAX {
            let bytes = encoded(|bytes| {
                bytes.reserve(RelayControl::OVERHEAD + entries.len() * E::LEN);
                head.encode_head(bytes)?;
                entries.iter().try_for_each(|entry| entry.put(bytes))
            });
            self.queue.push_back((to, bytes));
        }
    }

    pub(super) fn acknowledge(&mut self, now: Instant, to: SocketAddr, ack: PieceAck) {
        self.flush_due(now);
        let Some(batch) = self.batches.iter_mut().find(|batch| batch.to == to) else {
            if self.batches.len() < ACK_BATCHES_MAX {
                self.batches.push_back(AckBatch { to, until: now + ACK_DELAY, acks: Vec::new() });
            }
            return self.send_acks(to, &[ack]);
        };
        batch.acks.push(ack);
        if batch.acks.len() == ACKS_MAX {
            let acks = core::mem::take(&mut batch.acks);
            self.send_acks(to, &acks);
        }
    }

    fn send_acks(&mut self, to: SocketAddr, acks: &[PieceAck]) {
        self.send_with(
            to,
            RelayControl::Acks { is_busy: self.is_busy, acks: Entries::none() },
            acks,
        );
    }

    /// Queues the acks that have waited long enough.
    pub(super) fn flush_due(&mut self, now: Instant) {
        while self.batches.front().is_some_and(|batch| batch.until <= now)
            && let Some(batch) = self.batches.pop_front()
        {
            if !batch.acks.is_empty() {
                self.send_acks(batch.to, &batch.acks);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.batches.iter().find(|batch| !batch.acks.is_empty()).map(|batch| batch.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::relay::Ticket;

    const NOW: Instant = Instant::ZERO;

    const ACK: PieceAck = PieceAck {
        ticket: Ticket { number: 7, attempt: 0 },
        is_done: true,
        is_congested: false,
        is_deferred: false,
    };

    fn addr(peer: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], peer as u16))
    }

    /// Empties the queue, and returns the number of acks in each message.
    fn drain(controls: &mut Controls) -> Vec<usize> {
        let head = encoded(|bytes| {
            RelayControl::Acks { is_busy: false, acks: Entries::none() }.encode_head(bytes)
        });
        let messages = core::iter::from_fn(|| controls.pop());
        messages.map(|(_, bytes)| (bytes.len() - head.len()) / PieceAck::LEN).collect()
    }

    #[test]
    fn the_first_ack_goes_at_once_and_later_ones_when_the_batch_is_full_or_due() {
        let mut controls = Controls::default();
        controls.acknowledge(NOW, addr(1), ACK);
        assert_eq!((drain(&mut controls), controls.deadline()), ([1].into(), None));
        (0..ACKS_MAX + 2).for_each(|_| controls.acknowledge(NOW, addr(1), ACK));
        controls.flush_due(NOW);
        assert_eq!(drain(&mut controls), [ACKS_MAX]);
        assert_eq!(controls.deadline(), Some(NOW + ACK_DELAY));
        controls.flush_due(NOW + ACK_DELAY);
        assert_eq!((drain(&mut controls), controls.deadline()), ([2].into(), None));
    }

    #[test]
    fn batches_and_queued_messages_are_bounded() {
        let mut controls = Controls::default();
        for expected in [ACK_BATCHES_MAX + 1, 1] {
            (0..=ACK_BATCHES_MAX).for_each(|peer| controls.acknowledge(NOW, addr(peer), ACK));
            assert_eq!(drain(&mut controls).len(), expected, "a peer without a batch never waits");
        }
        (0..=QUEUE_MAX).for_each(|peer| controls.send(addr(peer), RelayControl::Ping(1)));
        assert_eq!(drain(&mut controls).len(), QUEUE_MAX);
    }
}
