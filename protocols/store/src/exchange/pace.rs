//! Adapts fetches to the speed of a link.
//!
//! A batch of 256 KiB takes eight seconds on a link of 256 kbit/s. With a fixed size and a fixed timeout, the receiver
//! would request that batch again and again, and the copies would fill the link. So the sender chooses a size that
//! takes about a second. A single large value cannot be split, so the receiver also adapts its timeout.

use crate::batch::BATCH_LEN_MAX;

/// Size of the first batch for a member, in bytes.
const BATCH_LEN_FIRST: usize = 32 << 10;
const BATCH_LEN_MIN: usize = 8 << 10;
/// Time in milliseconds that a batch should take, including the round trip.
const BATCH_DURATION_MS: usize = 1_500;
/// Timeout for the reply to a request by stream, unless replies have been slow.
pub(super) const STREAM_REPLY_TIMEOUT_MS: u64 = 5_000;
/// Maximum timeout of a fetch. A value of the maximum length takes this long at about 100 kbit/s.
const TIMEOUT_MAX_MS: u64 = 80_000;
/// A store counts as behind when it has fetched for this many milliseconds without catching up.
const BEHIND_AFTER_MS: u64 = 3_000;

/// Size of the batches for one member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BatchSizer {
    /// Size limit of the last batch in bytes. `None` before the first batch.
    len: Option<usize>,
    sent_at: u64,
}

impl BatchSizer {
    /// Returns the size of the next batch. Only a request that continues a fetch shows how long the last batch took.
    pub(super) fn next_len(&mut self, now_ms: u64, continues_fetch: bool) -> usize {
        let len = self.len.get_or_insert(BATCH_LEN_FIRST);
        if continues_fetch {
            let took_ms =
                usize::try_from(now_ms.saturating_sub(self.sent_at)).unwrap_or(usize::MAX);
            *len = (*len * BATCH_DURATION_MS / took_ms.max(1)).clamp(BATCH_LEN_MIN, BATCH_LEN_MAX);
        }
        self.sent_at = now_ms;
        *len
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
        // After a long pause, the last unfinished fetch says nothing about the present lag.
        if now_ms > self.requested_at + self.stream_timeout_ms() + BEHIND_AFTER_MS {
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

    /// Returns whether the pending request has taken much longer than the previous one, and at least a second.
    pub(super) const fn is_stalled(&self, now_ms: u64) -> bool {
        now_ms >= self.requested_at + 1_000 + 2 * self.waited_ms
    }

    pub(super) fn is_behind(&self, now_ms: u64) -> bool {
        self.lagging_since.is_some_and(|since| now_ms >= since + BEHIND_AFTER_MS)
    }
}
