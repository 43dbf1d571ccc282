//! Starts a command, waits for it, and ends it.

use std::io;
use std::process::{Child, ChildStdin, Command, ExitStatus};
use std::time::Duration;

use rumormill_net::Clock;

use super::{Group, Signal};

/// Interval at which callers check the state of a command.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time between SIGTERM and SIGKILL, and the maximum time to wait after SIGKILL.
pub const KILL_AFTER: Duration = Duration::from_secs(5);

/// The processes that belong to a job, and that end with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Only the command.
    Command,
    /// The process group that the command leads.
    Group,
    /// All descendants of this process, which adopts the orphans among them.
    #[cfg(target_os = "linux")]
    Descendants,
}

/// A running command. Dropping the job does not end the command.
#[derive(Debug)]
pub struct Job {
    child: Child,
    scope: Scope,
    /// The exit status, once the command is reaped. From then on, its process id may belong to another process.
    status: Option<ExitStatus>,
    #[cfg(unix)]
    control: unix::JobControl,
}

impl Job {
    /// Starts a command in the process group of this process.
    ///
    /// # Errors
    ///
    /// If the command cannot be started.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        Self::spawn(command, Scope::Command)
    }

    /// Starts a command in a process group of its own, which Ctrl-C does not reach. The command gets the terminal if it
    /// prompts the user.
    ///
    /// # Errors
    ///
    /// If the command cannot be started.
    pub fn start_in_own_group(command: &mut Command) -> io::Result<Self> {
        Group::request_for(command);
        Self::spawn(command, Scope::Group)
    }

    /// Starts a command in such a way that [`end`](Self::end) finds all its descendants.
    ///
    /// On Linux the command stays in the process group of this process, which must run no other command. Other systems
    /// can find descendants only by a process group. Ctrl-Z does not reach that group, so this process then refuses to be
    /// suspended too.
    ///
    /// # Errors
    ///
    /// If the command cannot be started.
    pub fn start_with_descendants(command: &mut Command) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        {
            nix::sys::prctl::set_child_subreaper(true)?;
            Self::spawn(command, Scope::Descendants)
        }
        #[cfg(not(target_os = "linux"))]
        {
            #[cfg(unix)]
            {
                use nix::sys::signal::Signal::{SIGTSTP, SIGTTIN, SIGTTOU};
                for signal in [SIGTSTP, SIGTTIN, SIGTTOU] {
                    super::signals::catch_without_effect(signal);
                }
            }
            Self::start_in_own_group(command)
        }
    }

    fn spawn(command: &mut Command, scope: Scope) -> io::Result<Self> {
        super::signals::keep_exit_statuses();
        Ok(Self {
            child: crate::program::withhold_keys(command).spawn()?,
            scope,
            status: None,
            #[cfg(unix)]
            control: unix::JobControl::new(),
        })
    }

    /// Process id of the command.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The command's process group, if the command was started in a group of its own.
    #[must_use]
    pub fn group(&self) -> Option<Group> {
        (self.scope == Scope::Group).then(|| Group(self.id()))
    }

    /// Takes the pipe to the command's standard input.
    pub const fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Returns the command's exit status, if it has ended. Call this regularly, because the call also answers the
    /// command's need for the terminal.
    ///
    /// # Errors
    ///
    /// If the system cannot report the state of the command.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.status.is_none() {
            self.status = match self.group() {
                #[cfg(unix)]
                Some(group) => self.control.try_wait(group.id())?,
                #[cfg(target_os = "linux")]
                None => {
                    let status = self.child.try_wait()?;
                    self.control.follow_wrapped(self.pid(), status);
                    status
                }
                #[cfg(not(target_os = "linux"))]
                _ => self.child.try_wait()?,
            };
        }
        Ok(self.status)
    }

    /// Ends all processes of the job, first with SIGTERM, and after [`KILL_AFTER`] with SIGKILL. Returns false if a
    /// process remains, as one of another user does.
    pub fn end(&mut self) -> bool {
        self.end_by(|| false)
    }

    /// Like [`end`](Self::end), but sends SIGKILL earlier if `is_overdue` says so.
    pub fn end_by(&mut self, is_overdue: impl Fn() -> bool) -> bool {
        self.terminate();
        let clock = Clock::start();
        loop {
            // The command itself may end before its child processes do.
            let _ = self.try_wait();
            let waited = Duration::from_micros(clock.now().as_micros());
            let is_gone = self.is_gone();
            if is_gone || waited >= 2 * KILL_AFTER {
                return is_gone;
            }
            // Repeated, because the remaining processes may start new ones meanwhile.
            if waited >= KILL_AFTER || is_overdue() {
                self.send_kill();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Kills the command and waits for it. If the command has a process group of its own, that group is killed too.
    pub fn kill(&mut self) {
        if let Some(group) = self.group() {
            group.kill();
        }
        if self.status.is_none() {
            // The command may have ended already.
            let _ = self.child.kill();
            self.status = self.child.wait().ok();
        }
    }
}

#[cfg(unix)]
mod unix {
    use std::io;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::ExitStatus;

    use nix::errno::Errno;
    use nix::sys::signal::Signal::{
        SIGCONT, SIGINT, SIGKILL, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU,
    };
    use nix::sys::signal::{self, kill, killpg};
    use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
    use nix::unistd::{Pid, getpgid, getpgrp};

    use super::super::terminal::TerminalLoan;
    #[cfg(target_os = "linux")]
    use super::super::{descendants, terminal::is_foreground};
    use super::{Job, Scope, Signal};

    /// Minimum time between two searches for a stopped process, each of which reads all of `/proc`.
    #[cfg(target_os = "linux")]
    const SEARCH_INTERVAL_MICROS: u64 = 200_000;

    /// The relation of a command to the terminal.
    #[derive(Debug)]
    pub(super) struct JobControl {
        /// The process group of this process when the command started.
        callers_group: Pid,
        /// Whether the command is stopped until it gets the terminal.
        needs_terminal: bool,
        loan: Option<TerminalLoan>,
        #[cfg(target_os = "linux")]
        since_search: super::Clock,
    }

    impl JobControl {
        pub(super) fn new() -> Self {
            Self {
                callers_group: getpgrp(),
                needs_terminal: false,
                loan: None,
                #[cfg(target_os = "linux")]
                since_search: super::Clock::start(),
            }
        }

        /// Lends the terminal to a command that has left the caller's group and prompts the user.
        ///
        /// `timeout` creates a group, which is in the foreground only if the shell has started `timeout` directly. A prompt
        /// stops the child of `timeout` but not `timeout` itself, so `waitpid` would not report the stop.
        #[cfg(target_os = "linux")]
        pub(super) fn follow_wrapped(&mut self, command: Pid, status: Option<ExitStatus>) {
            if let Some(status) = status {
                return self.end_loan(status.signal().and_then(|number| number.try_into().ok()));
            }
            if self.since_search.now().as_micros() < SEARCH_INTERVAL_MICROS {
                return;
            }
            self.since_search = super::Clock::start();
            // Ctrl-Z during a loan is undone, because the shell does not know the command's group.
            if getpgid(Some(command)) == Ok(command)
                && (self.loan.is_some() || is_foreground(self.callers_group))
                && descendants::has_stopped_member(command)
            {
                self.lend_terminal(command);
            }
        }

        fn lend_terminal(&mut self, group: Pid) {
            // An earlier loan has ended if the shell has taken the terminal meanwhile.
            self.loan = None;
            self.loan = TerminalLoan::grant(self.callers_group, group);
        }

        /// Takes the terminal back from a command that has exited, or that `signal` has killed.
        fn end_loan(&mut self, signal: Option<signal::Signal>) {
            // While the command has the terminal, Ctrl-C reaches neither this process nor a calling script.
            if self.loan.take().is_some() && matches!(signal, Some(SIGINT | SIGQUIT)) {
                let _ = killpg(self.callers_group, signal);
            }
        }

        /// Returns the exit status of the leader of a process group, and handles its stops as a shell would.
        pub(super) fn try_wait(&mut self, leader: Pid) -> io::Result<Option<ExitStatus>> {
            match waitpid(leader, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)) {
                Ok(WaitStatus::Exited(_, code)) => {
                    return Ok(Some(ExitStatus::from_raw(code << 8)));
                }
                Ok(WaitStatus::Signaled(_, signal, _)) => {
                    self.end_loan(Some(signal));
                    return Ok(Some(ExitStatus::from_raw(signal as i32)));
                }
                Ok(WaitStatus::Stopped(_, SIGTTIN | SIGTTOU)) => self.needs_terminal = true,
                // The shell does not know the command's group, so nobody could resume the command after Ctrl-Z.
                Ok(WaitStatus::Stopped(_, SIGTSTP)) => drop(killpg(leader, SIGCONT)),
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
            if self.needs_terminal {
                self.lend_terminal(leader);
                self.needs_terminal = self.loan.is_none();
            }
            Ok(None)
        }
    }

    impl Job {
        /// Sends a signal to the command, unless the command has received it as a member of the caller's group.
        pub fn forward(&self, signal: Signal) {
            let Some(forwarded) = signal.to_forward() else { return };
            // A signal that the command sends to its parent or to its group must not come back to the command.
            if self.status.is_some() || signal.sender == Some(self.id()) {
                return;
            }
            // The command may be in another group by its own choice, as `timeout` is.
            let other_group =
                getpgid(Some(self.pid())).ok().filter(|&group| group != self.control.callers_group);
            // Errors are ignored, since the command may have ended already.
            let _ = match other_group {
                Some(group) if signal.is_from_terminal() => killpg(group, forwarded),
                None if signal.is_from_terminal() || signal.has_reached_group => Ok(()),
                _ => kill(self.pid(), forwarded),
            };
        }

        /// Reaps the adopted orphans that have ended.
        pub fn reap_orphans(&self) {
            #[cfg(target_os = "linux")]
            if self.scope == Scope::Descendants {
                descendants::reap_children(self.status.is_none().then(|| self.pid()));
            }
        }

        pub(super) fn pid(&self) -> Pid {
            Pid::from_raw(self.id().cast_signed())
        }

        pub(super) fn terminate(&self) {
            // A stopped process handles SIGTERM only after SIGCONT.
            self.signal_all(&[SIGTERM, SIGCONT]);
        }

        pub(super) fn send_kill(&self) {
            match self.group() {
                Some(group) => group.kill(),
                None => self.signal_all(&[SIGKILL]),
            }
        }

        fn signal_all(&self, signals: &[signal::Signal]) {
            let targets = match self.scope {
                Scope::Command => Vec::from_iter(self.status.is_none().then(|| self.pid())),
                // A negative id addresses a process group.
                Scope::Group => vec![Pid::from_raw(-self.pid().as_raw())],
                #[cfg(target_os = "linux")]
                Scope::Descendants => descendants::of_this_process(),
            };
            for &signal in signals {
                for &target in &targets {
                    let _ = kill(target, signal);
                }
            }
        }

        /// Returns whether all processes of the job have ended.
        #[must_use]
        pub fn is_gone(&self) -> bool {
            self.reap_orphans();
            self.status.is_some()
                && match self.scope {
                    Scope::Command => true,
                    Scope::Group => self.group().is_none_or(super::Group::is_empty),
                    #[cfg(target_os = "linux")]
                    Scope::Descendants => !descendants::has_children(),
                }
        }
    }
}

/// On other systems, only the command itself can be ended, and only by force.
#[cfg(not(unix))]
impl Job {
    /// Does nothing, because the console's events reach the command directly.
    pub fn forward(&self, _: Signal) {}

    fn terminate(&mut self) {
        self.send_kill();
    }

    fn send_kill(&mut self) {
        // The command may have ended already.
        let _ = self.child.kill();
    }

    /// Returns whether the command has ended.
    #[must_use]
    pub const fn is_gone(&self) -> bool {
        self.status.is_some()
    }
}
