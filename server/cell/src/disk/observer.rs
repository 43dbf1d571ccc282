//! Durations of the disk's syncs, for metrics.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use redb::WriteTransaction;
use rumormill_net::Clock;

type Callback = Box<dyn Fn(Duration) + Send + Sync>;

/// Receiver of the duration of each sync. Its clones share one callback, which may be set after the disk's thread has
/// started.
#[derive(Clone, Default)]
pub(super) struct SyncObserver(Arc<OnceLock<Callback>>);

impl SyncObserver {
    /// Sets the callback, unless there is one already.
    pub(super) fn set(&self, callback: Callback) {
        self.0.get_or_init(|| callback);
    }

    pub(super) fn report(&self, duration: Duration) {
        if let Some(callback) = self.0.get() {
            callback(duration);
        }
    }

    /// Commits a transaction, and reports how long the commit took.
    pub(super) fn commit(&self, writing: WriteTransaction) -> Result<(), redb::Error> {
        let clock = Clock::start();
        let began = clock.now();
        writing.commit()?;
        self.report(clock.now().saturating_since(began));
        Ok(())
    }
}

impl fmt::Debug for SyncObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncObserver").finish_non_exhaustive()
    }
}
