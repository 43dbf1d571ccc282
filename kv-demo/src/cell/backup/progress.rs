//! Reports on standard error how far a backup or a restore has come, and what an interrupted restore has left behind.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_terminal::signals;
use kv_terminal::terminal::tell;

use crate::cell::lock::EXIT_INTERRUPTED;

/// Size in bytes below which a transfer is too short for a report.
const REPORTED_FROM: u64 = 4 << 20;
/// Number of lines for a transfer of the expected size.
const LINES: u64 = 10;
/// Maximum time that an interrupted restore gets to finish its request and to delete its temporary key.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Counts the bytes of a transfer, and prints a line at the start and after each tenth.
#[derive(Debug)]
pub(super) struct Progress {
    /// Formats a line from the transferred and the expected size in MiB.
    describe: fn(u64, u64) -> String,
    expected: u64,
    done: Cell<u64>,
    next_line_at: Cell<u64>,
}

impl Progress {
    pub(super) const fn new(expected: u64, describe: fn(u64, u64) -> String) -> Self {
        Self { describe, expected, done: Cell::new(0), next_line_at: Cell::new(0) }
    }

    /// Counts `len` bytes that are about to be written.
    pub(super) fn advance(&self, len: usize) {
        let done = self.done.replace(self.done.get() + len as u64);
        if self.expected >= REPORTED_FROM && done >= self.next_line_at.get() {
            self.next_line_at.set(done + self.expected / LINES);
            tell((self.describe)(done >> 20, self.expected.max(done).div_ceil(1 << 20)));
        }
    }
}

/// The progress of a restore, which a termination signal reports before it ends the process.
#[derive(Debug)]
pub(crate) struct RestoreProgress {
    progress: Progress,
    state: Arc<Mutex<RestoreState>>,
}

/// The state that a restore shares with the handler of the termination signals.
#[derive(Debug, Default)]
struct RestoreState {
    stage: RestoreStage,
    is_interrupted: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum RestoreStage {
    #[default]
    Reading,
    Writing,
    Complete,
}

impl RestoreState {
    /// Reports the outcome, and exits. The caller holds the lock, so no first write can begin after the report.
    fn exit(&self) -> ! {
        let outcome = match self.stage {
            RestoreStage::Reading => "Nothing was restored",
            RestoreStage::Writing => {
                "The restore is partial: run the same command again to complete it"
            }
            RestoreStage::Complete => "The restore is complete",
        };
        tell(format_args!("kv-demo: interrupted. {outcome}"));
        std::process::exit(EXIT_INTERRUPTED);
    }
}

fn lock(state: &Mutex<RestoreState>) -> MutexGuard<'_, RestoreState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RestoreProgress {
    /// Takes over the termination signals of the process.
    pub(super) fn start() -> io::Result<Self> {
        let state = Arc::default();
        let signalled = Arc::clone(&state);
        signals::on_stop(move |_| {
            let mut state = lock(&signalled);
            if state.stage != RestoreStage::Writing {
                state.exit();
            }
            // The restore cleans up and exits before its next write. A deletion from this thread could overtake the
            // request that creates the temporary key, so we exit here only if the cell does not respond.
            state.is_interrupted = true;
            drop(state);
            std::thread::sleep(CLEANUP_TIMEOUT);
            lock(&signalled).exit();
        })?;
        let describe = |done, expected| {
            format!(
                "restored {done} of at most {expected} MiB; the restore is partial until this command succeeds"
            )
        };
        Ok(Self { progress: Progress::new(0, describe), state })
    }

    /// Sets the size in bytes of all names and values in the backup.
    pub(super) const fn set_expected(&mut self, len: usize) {
        self.progress.expected = len as u64;
    }

    /// Returns whether a termination signal has arrived. Check this before each write, and call
    /// [`exit_interrupted`](Self::exit_interrupted) after cleaning up.
    pub(crate) fn is_interrupted(&self) -> bool {
        lock(&self.state).is_interrupted
    }

    /// Reports how far the restore has come, and ends the process.
    pub(crate) fn exit_interrupted(&self) -> ! {
        lock(&self.state).exit()
    }

    /// Must be called before each request that writes, with the size in bytes of its names and values.
    pub(crate) fn on_write(&self, len: usize) {
        lock(&self.state).stage = RestoreStage::Writing;
        self.progress.advance(len);
    }

    /// Records that the whole backup is restored.
    pub(super) fn finish(&self) {
        lock(&self.state).stage = RestoreStage::Complete;
        if self.is_interrupted() {
            self.exit_interrupted();
        }
    }
}
