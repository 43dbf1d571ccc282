//! Handling of Ctrl-C.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, process, thread};

use kv_config::signals;
use kv_config::terminal::tell;
use rumormill::Instant;
use rumormill_mio::Clock;

/// Interval at which waiting loops check for an interrupt.
pub(super) const SLICE: Duration = Duration::from_millis(50);

/// Signals within this time of the first count as the same one: `timeout` sends a signal both to the process and to its
/// group.
const ONE_SIGNAL: Duration = Duration::from_millis(100);

/// Timeout for an orderly end. Reading traces and drawing pages does not check for signals, and may take minutes. Both
/// can be repeated.
const ORDER_TAKES: Duration = Duration::from_secs(5);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Exit code after an interrupt, as usual in shells.
pub const EXIT_INTERRUPTED: u8 = 130;

/// Installs the handler. The first interrupt ends the experiment in order. A second interrupt, or a timeout, ends the
/// process at once, and its children exit when their input is closed.
///
/// # Errors
///
/// Error of the operating system if the handler is refused.
pub fn catch_interrupts() -> io::Result<()> {
    let (clock, first) = (Clock::start(), Mutex::new(None::<Instant>));
    signals::on_end(move || {
        if !INTERRUPTED.swap(true, Ordering::SeqCst) {
            thread::spawn(|| {
                thread::sleep(ORDER_TAKES);
                tell(
                    "kv-demo: interrupted; an experiment keeps the runs that ended, and its --resume goes on with them",
                );
                process::exit(EXIT_INTERRUPTED.into());
            });
        }
        let now = clock.now();
        let mut first = first.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if now.saturating_since(*first.get_or_insert(now)) > ONE_SIGNAL {
            process::exit(EXIT_INTERRUPTED.into());
        }
    })
}

/// Returns whether the user has interrupted.
#[must_use]
pub fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::SeqCst)
}
