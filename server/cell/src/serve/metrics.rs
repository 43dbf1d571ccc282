//! Measurements of a server that the state machine cannot make, because they need a real clock or disk.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use kv_common::metrics::Histogram;

/// Timings of the disk and of writes, shared by the threads that record and read them.
#[derive(Debug, Default)]
pub(crate) struct WriteMetrics {
    /// Durations of the syncs of journal and database.
    pub(crate) syncs: Histogram,
    /// Time from the arrival of a client's write at this server until its result.
    pub(crate) commits: Histogram,
    /// Number of writes that were refused, or that found no quorum in time.
    pub(crate) failed: AtomicU64,
}

impl WriteMetrics {
    /// Records the end of a client's write.
    pub(super) fn record_write(&self, duration: Duration, has_failed: bool) {
        if has_failed {
            self.failed.fetch_add(1, Ordering::Relaxed);
        } else {
            self.commits.observe(duration);
        }
    }
}
