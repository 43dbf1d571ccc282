//! The route's outgoing messages without a payload. They go before all pieces, and the pacer does not hold them back.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::time::Instant;
use crate::wire::control::{Entries, Entry};
use crate::wire::encoded;
use crate::wire::relay::{PieceAck, RelayControl};

/// The first ack for a peer goes at once. Further acks wait this long, so that those of a burst share a datagram.
const ACK_DELAY: Duration = Duration::from_millis(2);

/// Number of acks that go out without further waiting: less than half of the datagrams that fill a peer's window, so
/// that the peer need not pause.
const ACKS_MAX: usize = 24;

/// Maximum number of peers whose acks can wait.
const ACK_BATCHES_MAX: usize = 64;

/// Maximum number of messages between two drains; further ones are dropped, as a network would.
const QUEUE_MAX: usize = 1_024;

#[derive(Debug)]
struct AckBatch {
    to: SocketAddr,
    /// The end of the time in which acks wait.
    until: Instant,
    acks: Vec<PieceAck>,
}

/// Encoded messages that wait to be polled, and acks that wait for company.
#[derive(Debug, Default)]
pub(super) struct Controls {
    queue: VecDeque<(SocketAddr, Vec<u8>)>,
    /// In the order of their `until`.
    batches: VecDeque<AckBatch>,
    /// Whether acks ask their recipients to choose other relays.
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
