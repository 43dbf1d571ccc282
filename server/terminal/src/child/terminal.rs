//! Lends the terminal to a command that has a process group of its own.
//!
//! Only the terminal's foreground group may read from the terminal, and the kernel stops any other group that tries. The
//! foreground group may also contain a pager or the script that has started this process. A command therefore gets the
//! terminal only once it has been stopped for a prompt.

use std::fs::File;

use nix::sys::signal::{SigSet, SigmaskHow, Signal, killpg};
use nix::unistd::{Pid, tcgetpgrp, tcsetpgrp};

/// Returns the controlling terminal if `group` is in its foreground.
fn open_in_foreground(group: Pid) -> Option<File> {
    File::open("/dev/tty").ok().filter(|terminal| tcgetpgrp(terminal) == Ok(group))
}

pub(super) fn is_foreground(group: Pid) -> bool {
    open_in_foreground(group).is_some()
}

/// The terminal while another group is in its foreground. Dropping the loan takes the terminal back.
#[derive(Debug)]
pub(super) struct TerminalLoan {
    terminal: File,
    lender: Pid,
    borrower: Pid,
}

impl TerminalLoan {
    /// Moves a stopped group to the foreground and continues it. Returns `None` while the lender is in the background.
    pub(super) fn grant(lender: Pid, borrower: Pid) -> Option<Self> {
        let terminal = open_in_foreground(lender)?;
        tcsetpgrp(&terminal, borrower).ok()?;
        let _ = killpg(borrower, Signal::SIGCONT);
        Some(Self { terminal, lender, borrower })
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
        let _ = tcsetpgrp(&self.terminal, self.lender);
        let _ = mask.thread_set_mask();
        // A pager in the lender's group was stopped if it has used the terminal meanwhile.
        let _ = killpg(self.lender, Signal::SIGCONT);
    }
}
