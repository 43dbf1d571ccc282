//! The two pipes between `kv-demo lock` and its keeper, and the messages on them. Each message is a line of JSON.
//!
//! Both processes run the same binary, so the format need not be stable.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::os::fd::RawFd;
use std::time::Duration;

use kv_terminal::child::Signal;
use nix::time::ClockId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The lock that a keeper guards. This is the first message to the keeper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HeldLock {
    pub(crate) session: String,
    pub(crate) key: String,
    pub(crate) token: u64,
    pub(crate) ttl: Duration,
    /// Time by [`read_boot_clock`] until which the session cannot expire.
    pub(crate) safe_until: Duration,
}

/// A later message to the keeper.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Update {
    /// The session cannot expire before this time by [`read_boot_clock`]. Also serves as a heartbeat.
    SafeUntil(Duration),
    /// The lock's key was deleted.
    Deleted,
    /// A signal for the command.
    Signal(Signal),
}

/// The keeper's only message.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Verdict {
    /// The command has ended with this status, in the encoding of `waitpid`.
    Ended(i32),
    /// The keeper has ended the command, because the session may have expired.
    Expired,
    /// The keeper has ended the command, because the lock's key was deleted.
    Deleted,
    /// The lock is lost, but the keeper could not end all processes of the command.
    Survived,
}

/// Reads `CLOCK_BOOTTIME`, which is the same for all processes and keeps counting while the machine is suspended.
pub(crate) fn read_boot_clock() -> Duration {
    // Every kernel that Rust supports has this clock.
    ClockId::CLOCK_BOOTTIME.now().map_or(Duration::ZERO, Duration::from)
}

/// Sends a message. A failure means that the other process has ended, which the other pipe reports too.
pub(crate) fn send(pipe: &mut impl Write, message: &impl Serialize) {
    if let Ok(line) = serde_json::to_string(message) {
        let _ = pipe.write_all((line + "\n").as_bytes());
    }
}

/// Waits for a message. Returns `None` if the other process has ended.
pub(crate) fn receive<T: DeserializeOwned>(pipe: &mut BufReader<impl Read>) -> Option<T> {
    let mut line = String::new();
    pipe.read_line(&mut line).ok()?;
    serde_json::from_str(&line).ok()
}

/// Takes over an end of a pipe that this process has inherited, so that the command does not inherit it in turn.
pub(crate) fn take_inherited(descriptor: RawFd, is_for_writing: bool) -> io::Result<File> {
    // Opening the descriptor again is the only safe way to own it.
    let path = format!("/proc/self/fd/{descriptor}");
    let pipe = File::options().read(!is_for_writing).write(is_for_writing).open(path)?;
    nix::unistd::close(descriptor)?;
    Ok(pipe)
}
