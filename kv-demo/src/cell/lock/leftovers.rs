//! The end of a locked command, and of the processes that it leaves behind.

use std::process::ExitStatus;
use std::time::Duration;

use kv_terminal::child::{Job, Signal};
use kv_terminal::terminal::tell;
use rumormill_net::Clock;

/// Time for which the remaining processes of a failed command may finish, such as a `tee` that writes its log.
const GRACE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Time for which the remaining processes of a successful command stay under the lock. A command may exit at Ctrl-C before
/// the news of that signal has arrived.
const GRACE_AFTER_SUCCESS: Duration = Duration::from_millis(250);

/// Decides about the processes that a command leaves behind. An interrupted or failed script may leave workers, which must
/// not outlast the lock. A script that succeeds may have started a daemon.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    is_asked_to_end: bool,
    since_exit: Option<Clock>,
}

impl Leftovers {
    /// Takes note of a signal for the command.
    pub(super) const fn on_signal(&mut self, signal: Signal) {
        self.is_asked_to_end |= signal.is_request_to_end();
    }

    /// Ends or releases the processes of a command that has ended. Returns false while they get more time under the lock.
    /// `is_overdue` is passed on to [`Job::end_by`].
    pub(super) fn settle(
        &mut self,
        job: &mut Job,
        status: ExitStatus,
        is_held: bool,
        is_overdue: impl Fn() -> bool,
    ) -> bool {
        if job.is_gone() {
            return true;
        }
        let is_interrupted = self.is_asked_to_end || status.code().is_none();
        let grace = if status.success() { GRACE_AFTER_SUCCESS } else { GRACE_AFTER_FAILURE };
        let waited = self.since_exit.get_or_insert_with(Clock::start).now();
        if is_held && !is_interrupted && Duration::from_micros(waited.as_micros()) < grace {
            return false;
        }
        if is_interrupted || !status.success() {
            job.end_by(is_overdue);
        }
        true
    }
}

/// Prints why the command is being ended, without waiting. Standard error may be a pipe that a pager does not read.
/// A full pipe must not delay the end of the command.
pub(super) fn announce_end(reason: &'static str) {
    let print = move || tell(format!("kv-demo: {reason}: the command is being ended"));
    let _ = std::thread::Builder::new().spawn(print);
}
