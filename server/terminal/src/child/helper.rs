//! Helper processes of this program, each tied to the life of its parent. They clean up when the parent is
//! killed.

use core::fmt::Display;
use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getppid};

/// Signal that the kernel sends to a helper process when its parent ends.
const PARENT_ENDED: Signal = Signal::SIGHUP;

/// Command that starts this program again with the same arguments and `--part PART`. Runs the same binary,
/// also if a newer one has replaced the file since.
#[must_use]
pub fn helper_process(part: &impl Display) -> Command {
    let mut words: Vec<OsString> = env::args_os().skip(1).collect();
    let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.splice(end_of_flags..end_of_flags, ["--part".into(), part.to_string().into()]);
    let mut command = Command::new("/proc/self/exe");
    crate::program::withhold_keys(&mut command).arg0(crate::program::name()).args(words);
    command
}

/// Helper process that outlives this one and cleans up after it. Killed when this value is dropped.
#[derive(Debug)]
pub struct CleanupProcess(Child);

impl CleanupProcess {
    /// Starts a helper process with this `--part`.
    ///
    /// # Errors
    ///
    /// If the process cannot be started.
    pub fn start(part: &impl Display) -> io::Result<Self> {
        let mut process = helper_process(part);
        // A process group of its own: killing the parent's group must not kill the helper.
        process.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for CleanupProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Blocks all signals and returns those to wait for: the end of a child or of the parent. Signals that a
/// terminal sends to the whole process group are meant for the parent.
///
/// # Errors
///
/// If the system refuses to block signals.
pub(crate) fn block_signals() -> io::Result<SigSet> {
    SigSet::all().thread_block()?;
    set_pdeathsig(PARENT_ENDED)?;
    Ok(SigSet::from_iter([Signal::SIGCHLD, PARENT_ENDED]))
}

/// Waits until the parent process has ended.
///
/// # Errors
///
/// If waiting for signals fails.
pub fn wait_for_parent(parent: Pid) -> io::Result<()> {
    let news = block_signals()?;
    while getppid() == parent {
        news.wait()?;
    }
    Ok(())
}

/// Replaces this process with a command, which receives `signal` when the parent process ends. Returns only
/// on failure, with the message `killed` if the parent has already ended. The command inherits the signal mask.
#[must_use]
pub fn exec_command(parent: Pid, signal: Signal, command: &[OsString], killed: &str) -> io::Error {
    if let Err(error) = set_pdeathsig(signal) {
        return error.into();
    }
    if getppid() != parent {
        return io::Error::other(killed.to_owned());
    }
    Command::new(&command[0]).args(&command[1..]).exec()
}
