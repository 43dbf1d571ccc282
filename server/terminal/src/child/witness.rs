//! Tells a signal to the whole process group from a signal to the wrapper alone.
//!
//! `kill %1` signals both a wrapper and its command. If the wrapper forwarded that signal, the command would get a second
//! one, and might abort its clean-up. The kernel does not say whom else a signal has reached, so the wrapper keeps an idle
//! process in the group, the *witness*. The witness inherits the wrapper's blocked signals, which stay pending there, and
//! `/proc` shows them. Linux signals the members of a group from the youngest to the oldest, so the witness has a signal
//! before the wrapper does.
//!
//! The witness is `cat`, and not a helper process of this program. `kill $(pidof kv-demo)` would reach such a helper but not
//! the command, and that signal would never be forwarded. Without a witness, as without `cat`, every signal is forwarded.

use std::fs;
use std::process::{Child, Command, Stdio};

use rumormill_net::Clock;

use super::Signal;

/// Interval at which the signals that only the witness has received are forgotten.
const FORGET_INTERVAL_MICROS: u64 = 500_000;

/// A process that records the signals to the group of this process. It ends when this value is dropped.
#[derive(Debug)]
pub struct Witness {
    process: Option<Child>,
    /// The signals of earlier witnesses that this process has not received yet, with one bit for each signal.
    unmatched: u64,
    since_forgetting: Clock,
}

impl Witness {
    /// Starts a witness. Call this after the command has started, because the command has not received earlier signals.
    #[must_use]
    pub fn start() -> Self {
        Self { process: spawn(), unmatched: 0, since_forgetting: Clock::start() }
    }

    /// Notes in a signal whether it has reached the whole group. Call this for every signal that this process receives.
    #[must_use]
    pub fn examine(&mut self, mut signal: Signal) -> Signal {
        let bit = 1_u64 << (signal.number - 1);
        self.unmatched |= self.take_pending();
        signal.has_reached_group |= self.unmatched & bit != 0;
        self.unmatched &= !bit;
        signal
    }

    /// Forgets the signals that only the witness has received, so that they hide no later signal. Call this regularly.
    pub fn forget_strays(&mut self) {
        if self.since_forgetting.now().as_micros() >= FORGET_INTERVAL_MICROS {
            self.since_forgetting = Clock::start();
            // A signal that is pending now may still be on its way through this process, so it stays for one more interval.
            self.unmatched = self.take_pending();
        }
    }

    /// Ends the witness. All later signals count as signals to this process alone.
    pub fn dismiss(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Returns the pending signals of the witness. Nobody else can clear them, so a new witness takes over.
    fn take_pending(&mut self) -> u64 {
        let pending = self.process.as_ref().and_then(read_pending).unwrap_or_default();
        if pending != 0 {
            self.dismiss();
            self.process = spawn();
        }
        pending
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.dismiss();
    }
}

/// Starts a process that waits for the end of a pipe, and so does not outlive this process.
fn spawn() -> Option<Child> {
    let mut command = Command::new("cat");
    crate::program::withhold_keys(&mut command);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    cfg!(target_os = "linux").then(|| command.spawn().ok()).flatten()
}

fn read_pending(process: &Child) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id())).ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
