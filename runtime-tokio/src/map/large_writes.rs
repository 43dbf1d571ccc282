//! Decides whether a write that exceeds a datagram is broadcast, or left for the other holders to fetch.
//!
//! A broadcast is prompt, keeps its order, and needs no connection. But a map has no backpressure, and the member's later
//! broadcasts queue behind its writes. Large writes are therefore broadcast only while the network takes them easily.

use std::time::Duration;

use kv_store::driver::{LargeRumorLimiter, is_paced};
use rumormill::{Instant, Node, RumorId};

/// Maximum length of a write that is broadcast. It has room for a value of 16 KiB with its key.
const LEN_MAX: usize = 17 << 10;
/// Rate of one map's large writes above which fetching is cheaper, because a fetch brings many writes and skips overwritten ones.
const BYTES_PER_SECOND: usize = 128 << 10;
/// Time after which a broadcast that still lacks its acks shows a queue. It exceeds the round trip between continents.
const QUEUED_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct LargeWrites {
    limiter: LargeRumorLimiter,
    /// A recent broadcast of this map with its start. Its progress also shows the queues at relays and recipients.
    sample: Option<(RumorId, Instant)>,
}

impl LargeWrites {
    pub(super) const fn new() -> Self {
        Self { limiter: LargeRumorLimiter::new(LEN_MAX, BYTES_PER_SECOND), sample: None }
    }

    /// Returns whether a write of `len` bytes may be broadcast. `holders` counts the other members that have the map.
    pub(super) fn try_admit(
        &mut self,
        node: &Node,
        now: Instant,
        holders: usize,
        len: usize,
    ) -> bool {
        // A broadcast also goes to the members without this map.
        let is_widely_held = 2 * (holders + 1) >= node.live_members();
        let is_late =
            |(id, at): &(RumorId, Instant)| now >= *at + QUEUED_AFTER && node.is_in_transit(id);
        let has_queue = node.is_backlogged() || self.sample.as_ref().is_some_and(is_late);
        self.limiter.try_admit(now, len) && is_widely_held && !has_queue && is_paced(node)
    }

    pub(super) fn on_broadcast(&mut self, node: &Node, now: Instant, id: RumorId) {
        if self.sample.as_ref().is_none_or(|(sample, _)| !node.is_in_transit(sample)) {
            self.sample = Some((id, now));
        }
    }
}
