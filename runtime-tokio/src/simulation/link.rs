//! One direction of a host's link with limited bandwidth, which transmits packets one after the other.

use std::time::Duration;

use tokio::time::Instant;

/// Maximum time for which a datagram waits in the queue of a link. A longer queue drops the datagram.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(200);
/// Bytes that the headers of a packet add to its payload, roughly.
const HEADER_LEN: usize = 50;

#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) bits_per_second: u64,
    /// Time at which the last queued packet has been transmitted.
    free_at: Instant,
}

impl Link {
    pub(super) fn new(bits_per_second: u64) -> Self {
        Self { bits_per_second, free_at: Instant::now() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.free_at > Instant::now() + QUEUE_DELAY_MAX
    }

    /// Queues a packet, and returns the time that passes until it has been transmitted.
    pub(super) fn transmit(&mut self, len: usize) -> Duration {
        let now = Instant::now();
        let bits = 8 * (len + HEADER_LEN) as u64;
        self.free_at = self.free_at.max(now)
            + Duration::from_nanos(bits * 1_000_000_000 / self.bits_per_second);
        self.free_at - now
    }
}
