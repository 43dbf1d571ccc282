//! Decides whether a write that exceeds a datagram is broadcast, or left for the other holders to fetch.
//!
//! A broadcast is prompt, keeps its order, and needs no connection. But a map has no backpressure, and the member's later
//! broadcasts queue behind its writes. Large writes are therefore broadcast only while the network takes them easily.
//! A narrow link shows only after the first of them has caused a delay, so the program must ask for such broadcasts.

use core::time::Duration;
use std::collections::VecDeque;

use kv_store::Store;
use kv_store::driver::{LargeRumorLimiter, is_paced};
use rumormill::{Instant, Node, RumorId};

/// Maximum length of a write that is broadcast. It has room for a value of 16 KiB with its key.
const LEN_MAX: usize = 17 << 10;
/// Rate of a member's large writes above which they are fetched. It also limits the burst that a later broadcast must wait for.
const BYTES_PER_SECOND: usize = 64 << 10;
/// Time within which writes count as one burst, and so do not see each other as a queue.
const BURST_TIME: Duration = Duration::from_millis(5);
/// Bytes of earlier bursts that may still lack their acks. This leaves room for a steady writer on a long path.
const IN_TRANSIT_MAX: usize = 6 << 10;
/// Time after which even a single broadcast without its acks shows a queue. It exceeds the round trip between continents.
const LATE_AFTER: Duration = Duration::from_millis(500);
/// Time for which writes are fetched after a queue has shown. Without the pause, each ack would let the queue fill again.
const PAUSE: Duration = Duration::from_secs(10);
/// The pause after a late ack. It is longer, because the next burst would delay the member's broadcasts as much again.
const PAUSE_AFTER_LATE: Duration = Duration::from_secs(60);

/// This member's writes to one map since the last turn.
#[derive(Debug, Default)]
pub(super) struct Burst {
    bytes: usize,
    /// Number of this member's last write before the burst.
    after: u64,
}

impl Burst {
    pub(super) const fn add(&mut self, value_len: usize) {
        self.bytes = self.bytes.saturating_add(value_len);
    }

    /// Returns the burst, and begins the next one.
    pub(super) fn take(&mut self, store: &Store) -> Self {
        std::mem::replace(self, Self { bytes: 0, after: store.last_write() })
    }

    /// Returns whether the members must fetch the burst's writes in any case.
    ///
    /// A broadcast of the large writes would then only compete with the fetch.
    pub(super) fn needs_fetch(&self, store: &Store) -> bool {
        // An overwritten write is not broadcast, and only a fetch closes the gap in the numbers.
        self.bytes > BYTES_PER_SECOND
            || self.after + (store.keys_written(self.after).count() as u64) < store.last_write()
    }
}

#[derive(Debug)]
struct SentWrite {
    id: RumorId,
    at: Instant,
    len: usize,
}

/// The large writes of all maps of a member, which share one queue.
#[derive(Debug)]
pub(super) struct LargeWrites {
    pub(super) is_enabled: bool,
    limiter: LargeRumorLimiter,
    /// The broadcasts of the rounds with large writes that may lack their acks, oldest first. Acks also show the queues at relays and recipients.
    in_transit: VecDeque<SentWrite>,
    paused_until: Instant,
    /// Whether the member is leaving. Its leave would wait for the slowest recipient of a broadcast, but needs only one fetch.
    pub(super) is_leaving: bool,
}

impl Default for LargeWrites {
    fn default() -> Self {
        let limiter = LargeRumorLimiter::new(LEN_MAX, BYTES_PER_SECOND);
        Self {
            is_enabled: false,
            limiter,
            in_transit: VecDeque::new(),
            paused_until: Instant::ZERO,
            is_leaving: false,
        }
    }
}

impl LargeWrites {
    /// Forgets the broadcasts that have their acks, and notices late ones. Call this at the start of each turn.
    pub(super) fn check_acks(&mut self, node: &Node, now: Instant) {
        while self.in_transit.front().is_some_and(|write| !node.is_in_transit(&write.id)) {
            self.in_transit.pop_front();
        }
        if self.in_transit.front().is_some_and(|write| write.at + LATE_AFTER < now) {
            tracing::debug!("a broadcast is late, so members will fetch the maps' large values");
            self.paused_until = now + PAUSE_AFTER_LATE;
            self.in_transit.clear();
        }
    }

    /// Returns whether a write of `len` bytes may be broadcast. `holders` counts the other members that have the map.
    pub(super) fn try_admit(
        &mut self,
        node: &Node,
        now: Instant,
        holders: usize,
        len: usize,
    ) -> bool {
        if !self.is_enabled
            || !self.limiter.try_admit(now, len)
            || now < self.paused_until
            || self.is_leaving
        {
            return false;
        }
        let earlier = self.in_transit.iter().filter(|write| write.at + BURST_TIME < now);
        if earlier.map(|write| write.len).sum::<usize>() > IN_TRANSIT_MAX {
            tracing::debug!(
                "broadcasts are queueing, so members will fetch the maps' large values"
            );
            self.paused_until = now + PAUSE;
            return false;
        }
        // A broadcast also goes to the members without this map.
        let is_widely_held = 2 * (holders + 1) >= node.live_members();
        is_widely_held && is_paced(node) && !node.is_backlogged()
    }

    /// Records a broadcast of a round in which a large write was admitted.
    pub(super) fn on_broadcast(&mut self, id: RumorId, at: Instant, len: usize) {
        self.in_transit.push_back(SentWrite { id, at, len });
    }
}
