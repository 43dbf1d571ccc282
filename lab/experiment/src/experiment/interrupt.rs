//! Handling of Ctrl-C.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use kv_terminal::signals::{self, Stop};
use kv_terminal::terminal::tell;

/// Interval at which waiting loops check for an interrupt.
pub(super) const SLICE: Duration = Duration::from_millis(50);

/// Timeout for an orderly end. Reading traces and drawing pages does not check for signals, and may take minutes. Both
/// can be repeated.
const ORDER_TAKES: Duration = Duration::from_secs(5);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Exit code after an interrupt, as usual in shells.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;

/// Installs the handler. The first interrupt ends the experiment in order. A second interrupt, or a timeout, ends the
/// process at once, and its children exit when their input is closed.
///
/// # Errors
///
/// Error of the operating system if the handler is refused.
pub(crate) fn catch_interrupts() -> io::Result<()> {
    signals::on_stop(|stop| {
        if stop == Stop::AtOnce {
            signals::exit_interrupted();
        }
        if !INTERRUPTED.swap(true, Ordering::SeqCst) {
            thread::spawn(|| {
                thread::sleep(ORDER_TAKES);
                tell(
                    "kv-demo: interrupted; an experiment keeps the runs that ended, and its --resume goes on with them",
                );
                signals::exit_interrupted();
            });
        }
    })
}

/// Returns whether the user has interrupted.
#[must_use]
pub(crate) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::SeqCst)
}
