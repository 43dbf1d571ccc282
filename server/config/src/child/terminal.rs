//! Lends the terminal to a command that has a process group of its own.
//!
//! Only the terminal's foreground group may read from the terminal, and the kernel stops any other group that tries. The
//! foreground group may also contain a pager or the script that has started this process. A command therefore gets the
//! terminal only once it has been stopped for a prompt.

use std::fs::File;

use nix::sys::signal::{SigSet, SigmaskHow, Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};

/// Returns the controlling terminal if this process is in its foreground group.
fn open_in_foreground() -> Option<File> {
    File::open("/dev/tty").ok().filter(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}

pub(super) fn is_foreground() -> bool {
    open_in_foreground().is_some()
}

/// The terminal while another group is in its foreground. Dropping the loan takes the terminal back.
#[derive(Debug)]
pub(super) struct TerminalLoan {
    terminal: File,
    borrower: Pid,
}

impl TerminalLoan {
    /// Moves a stopped group to the foreground and continues it. Returns `None` while this process is in the background.
    pub(super) fn grant(group: Pid) -> Option<Self> {
        let terminal = open_in_foreground()?;
        tcsetpgrp(&terminal, group).ok()?;
        let _ = killpg(group, Signal::SIGCONT);
        Some(Self { terminal, borrower: group })
    }
}

impl Drop for TerminalLoan {
    fn drop(&mut self) {
        // The shell takes the terminal for itself when it finds this process stopped.
        if tcgetpgrp(&self.terminal) != Ok(self.borrower) {
            return;
        }
        // Without blocking this signal, a background process that calls `tcsetpgrp` would be stopped.
        let blocked = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK);
        let Ok(mask) = blocked else { return };
        let _ = tcsetpgrp(&self.terminal, getpgrp());
        let _ = mask.thread_set_mask();
        // A pager in this group was stopped if it has used the terminal meanwhile.
        let _ = killpg(getpgrp(), Signal::SIGCONT);
    }
}
