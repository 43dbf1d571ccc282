//! Tells a signal to the whole process group from a signal to the wrapper alone.
//!
//! `kill %1` signals both a wrapper and its command. If the wrapper forwarded that signal, the command would get a second
//! one, and might abort its clean-up. The kernel does not say whom else a signal has reached, so the wrapper keeps an idle
//! process in the group, the *witness*. The witness inherits the wrapper's blocked signals, which stay pending there, and
//! `/proc` shows them. Linux signals the members of a group from the youngest to the oldest, so the witness has a signal
//! before the wrapper does.
//!
//! A sender may also pick single processes, as `kill $(pgrep -P $wrapper)` does, and miss the command. So a second idle process,
//! the *outsider*, runs in a group of its own. A signal that the outsider has too was not sent to the group, and is forwarded.
//!
//! Both are `cat`, and not helper processes of this program, so that they cost next to nothing. Without `cat`, every signal is
//! forwarded.

use std::fs;
use std::process::{Child, Command, Stdio};

use rumormill_net::Clock;

use super::Signal;

/// Interval at which the signals that only the witness has received are forgotten.
const FORGET_INTERVAL_MICROS: u64 = 500_000;

/// A process that records the signals to the group of this process. It ends when this value is dropped.
#[derive(Debug)]
pub struct Witness {
    /// The outsider and the witness.
    processes: Option<[Idle; 2]>,
    /// The signals of earlier witnesses that this process has not received yet, with one bit for each signal.
    unmatched: u64,
    since_forgetting: Clock,
}

impl Witness {
    /// Starts a witness. Call this after the command has started, because the command has not received earlier signals.
    #[must_use]
    pub fn start() -> Self {
        Self { processes: spawn(), unmatched: 0, since_forgetting: Clock::start() }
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
        self.processes = None;
    }

    /// Returns the signals that only the group has received. Nobody else can clear pending signals, so new processes take over.
    fn take_pending(&mut self) -> u64 {
        let Some([outsider, witness]) = &self.processes else { return 0 };
        // A sender that goes through a list of processes reaches the older outsider first, so the outsider is read last.
        let (inside, outside) = (witness.pending().unwrap_or(0), outsider.pending().unwrap_or(0));
        if inside | outside != 0 {
            // These signals get a whole interval in which to arrive here too.
            (self.processes, self.since_forgetting) = (spawn(), Clock::start());
        }
        inside & !outside
    }
}

fn spawn() -> Option<[Idle; 2]> {
    let start = |command: &mut Command| {
        crate::program::withhold_keys(command);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        cfg!(target_os = "linux").then(|| command.spawn().ok().map(Idle)).flatten()
    };
    let mut outsider = Command::new("cat");
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut outsider, 0);
    Some([start(&mut outsider)?, start(&mut Command::new("cat"))?])
}

/// A process that waits for the end of a pipe, and so does not outlive this process.
#[derive(Debug)]
struct Idle(Child);

impl Idle {
    fn pending(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.id())).ok()?;
        let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"))?;
        u64::from_str_radix(mask.trim(), 16).ok()
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
