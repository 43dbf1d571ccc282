//! Reports of the writer thread's progress, and a watchdog that notices when that thread hangs in the disk.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_common::storage::WorkerThread;

/// Interval at which the watchdog looks for activity.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks without activity after which the disk counts as hanging. A slow disk may need some seconds for one
/// large commit. The watchdog counts checks instead of reading a clock, so that a suspended process raises no alarm.
const IDLE_CHECKS_MAX: u32 = 10;

/// Number of the last durable change, and the disk's error.
type Report = (u64, Option<io::ErrorKind>);

/// The writer thread's way to the event loop. The writer thread must show activity every few seconds, even when it has
/// nothing to write; otherwise the watchdog reports the error `TimedOut` in its place.
pub(super) struct Progress {
    shared: Arc<SharedProgress>,
    _watchdog: WorkerThread<()>,
}

struct SharedProgress {
    /// Set by the writer thread, and cleared by each check of the watchdog.
    is_active: AtomicBool,
    reporter: Mutex<Reporter>,
}

struct Reporter {
    on_synced: Box<dyn Fn(u64, Option<io::ErrorKind>) + Send>,
    last: Report,
    is_hanging: bool,
}

impl Progress {
    /// Starts the watchdog for the store at `path`.
    pub(super) fn start(
        path: &Path,
        on_synced: impl Fn(u64, Option<io::ErrorKind>) + Send + 'static,
    ) -> io::Result<Self> {
        let reporter =
            Reporter { on_synced: Box::new(on_synced), last: (0, None), is_hanging: false };
        let shared = Arc::new(SharedProgress {
            is_active: AtomicBool::new(true),
            reporter: Mutex::new(reporter),
        });
        let (watched, path) = (Arc::clone(&shared), path.to_owned());
        let watchdog = WorkerThread::start(move |stop: &_| watched.watch(&path, stop))?;
        Ok(Self { shared, _watchdog: watchdog })
    }

    /// Tells the watchdog that the writer thread does not hang.
    pub(super) fn note_activity(&self) {
        self.shared.is_active.store(true, Ordering::Relaxed);
    }

    /// Calls `on_synced` if the last durable change or the disk's error has changed.
    pub(super) fn report(&self, written: u64, error: Option<io::ErrorKind>) {
        self.note_activity();
        let mut reporter = self.shared.lock();
        if core::mem::take(&mut reporter.is_hanging) {
            tracing::info!("the disk responds again");
        }
        reporter.send((written, error));
    }
}

impl SharedProgress {
    fn lock(&self) -> MutexGuard<'_, Reporter> {
        self.reporter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watch(&self, path: &Path, stop: &Receiver<()>) {
        let mut idle_checks = 0_u32;
        while stop.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            // The lock comes first, so that an alarm cannot follow the report that should have ended it.
            let mut reporter = self.lock();
            let is_active = self.is_active.swap(false, Ordering::Relaxed);
            idle_checks = if is_active { 0 } else { idle_checks.saturating_add(1) };
            if idle_checks == IDLE_CHECKS_MAX {
                tracing::error!(
                    "{}: the disk hangs: it has not finished a write for {} s, so this node refuses writes until it responds",
                    path.display(),
                    (CHECK_INTERVAL * IDLE_CHECKS_MAX).as_secs()
                );
                reporter.is_hanging = true;
                let written = reporter.last.0;
                reporter.send((written, Some(io::ErrorKind::TimedOut)));
            }
        }
    }
}

impl Reporter {
    fn send(&mut self, report: Report) {
        if core::mem::replace(&mut self.last, report) != report {
            (self.on_synced)(report.0, report.1);
        }
    }
}
