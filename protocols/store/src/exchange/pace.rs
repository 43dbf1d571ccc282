//! Adapts fetches to the speed of a link.
//!
//! A batch of 256 KiB takes eight seconds on a link of 256 kbit/s. With a fixed size and a fixed timeout, the receiver
//! would request that batch again and again, and the copies would fill the link. So the sender chooses a size that
//! takes about a second. A single large value cannot be split, so the receiver also adapts its timeout.

use crate::batch::BATCH_LEN_MAX;

/// Size of the first reply to a member, in bytes.
const REPLY_LEN_FIRST: usize = 32 << 10;
/// Minimum size of a full reply in bytes, so that a fetch also makes progress on a link with a long round trip.
const REPLY_LEN_MIN: usize = 8 << 10;
/// Time in milliseconds that a reply should take, including the round trip.
const REPLY_DURATION_MS: usize = 1_500;
/// Timeout for the reply to a request by stream, unless replies have been slow.
pub(super) const STREAM_REPLY_TIMEOUT_MS: u64 = 5_000;
/// Maximum timeout of a fetch. A value of the maximum length takes this long at about 100 kbit/s.
pub(super) const TIMEOUT_MAX_MS: u64 = 80_000;
/// A store counts as behind when it has fetched for this many milliseconds without catching up.
const BEHIND_AFTER_MS: u64 = 3_000;
/// Minimum time in milliseconds after which a request counts as stalled. A switch to another member may transfer a
/// batch twice, so the time exceeds that of a first batch on all but the slowest links.
const STALLED_AFTER_MS: u64 = 1_000;

/// Size of the replies to one member's fetches.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplySizer {
    /// Size in bytes at which a reply is full.
    len: usize,
    /// Real size of the last reply in bytes. A single large value can exceed `len`.
    sent_len: usize,
    sent_at: u64,
}

impl Default for ReplySizer {
    fn default() -> Self {
        Self { len: REPLY_LEN_FIRST, sent_len: 0, sent_at: 0 }
    }
}

impl ReplySizer {
    /// Returns the size of the next reply. Only a request that continues a fetch shows how long the last reply took.
    pub(super) fn next_len(&mut self, now_ms: u64, continues_fetch: bool) -> usize {
        // The time of a short reply shows only the latency of the link.
        if continues_fetch && self.sent_len >= REPLY_LEN_MIN / 2 {
            let took_ms =
                usize::try_from(now_ms.saturating_sub(self.sent_at)).unwrap_or(usize::MAX);
            let len = self.sent_len.saturating_mul(REPLY_DURATION_MS) / took_ms.max(1);
            self.len = len.clamp(REPLY_LEN_MIN, BATCH_LEN_MAX);
        }
        self.len
    }

    pub(super) const fn on_sent(&mut self, now_ms: u64, len: usize) {
        (self.sent_at, self.sent_len) = (now_ms, len);
    }
}

/// Timing of this node's fetches, on the steady clock.
#[derive(Debug, Default)]
pub(super) struct FetchTimer {
    /// Time for which the last batch was awaited.
    waited_ms: u64,
    requested_at: u64,
    /// Start of the first fetch since the store last caught up.
    lagging_since: Option<u64>,
}

impl FetchTimer {
    pub(super) fn on_request(&mut self, now_ms: u64) {
        if !self.is_lagging(now_ms) {
            self.lagging_since = None;
        }
        self.lagging_since.get_or_insert(now_ms);
        self.requested_at = now_ms;
    }

    /// Records that the requested batch has arrived or timed out.
    pub(super) const fn on_wait_ended(&mut self, now_ms: u64) {
        self.waited_ms = now_ms.saturating_sub(self.requested_at);
    }

    pub(super) const fn on_caught_up(&mut self) {
        self.lagging_since = None;
    }

    pub(super) fn stream_timeout_ms(&self) -> u64 {
        (2 * self.waited_ms).clamp(STREAM_REPLY_TIMEOUT_MS, TIMEOUT_MAX_MS)
    }

    /// Returns the time at which the pending request has taken much longer than the previous one.
    pub(super) const fn stalls_at(&self) -> u64 {
        self.requested_at + STALLED_AFTER_MS + 2 * self.waited_ms
    }

    /// Returns whether the last fetch has not caught up. After a long pause, that fetch says nothing about the present lag.
    pub(super) fn is_lagging(&self, now_ms: u64) -> bool {
        self.lagging_since.is_some()
            && now_ms <= self.requested_at + self.stream_timeout_ms() + BEHIND_AFTER_MS
    }

    pub(super) fn is_behind(&self, now_ms: u64) -> bool {
        self.lagging_since.is_some_and(|since| now_ms >= since + BEHIND_AFTER_MS)
    }
}
