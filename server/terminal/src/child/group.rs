//! The process group of a command that has its own.

use std::process::Command;

#[cfg(unix)]
use nix::sys::signal::{Signal::SIGKILL, killpg};
#[cfg(unix)]
use nix::unistd::Pid;

/// A process group that a command leads. Errors of signals are ignored, since the processes may have ended already.
/// Windows has no such groups, so all methods do nothing there.
#[derive(Clone, Copy, Debug)]
pub struct Group(#[cfg_attr(not(unix), allow(dead_code))] pub(super) u32);

#[cfg(unix)]
impl Group {
    /// Makes `command` start in a new process group.
    pub(super) fn request_for(command: &mut Command) {
        std::os::unix::process::CommandExt::process_group(command, 0);
    }

    pub(super) const fn id(self) -> Pid {
        Pid::from_raw(self.0.cast_signed())
    }

    pub(super) fn is_empty(self) -> bool {
        killpg(self.id(), None).is_err()
    }

    /// Kills all members. On Linux, their descendants in other groups are killed too.
    pub fn kill(self) {
        if self.is_empty() {
            return;
        }
        // The descendants can be found only while their parents are alive.
        #[cfg(target_os = "linux")]
        for process in super::descendants::of_group(self.id()) {
            let _ = nix::sys::signal::kill(process, SIGKILL);
        }
        let _ = killpg(self.id(), SIGKILL);
    }
}

#[cfg(not(unix))]
impl Group {
    pub(super) fn request_for(_: &mut Command) {}

    pub(super) const fn is_empty(self) -> bool {
        true
    }

    /// Does nothing.
    pub fn kill(self) {}
}
