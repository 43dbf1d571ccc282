//! Receives the signals that are meant for a command, and ends this process as a command has ended.

use std::io;
use std::process::{ExitCode, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

#[cfg(target_os = "linux")]
pub use self::linux::BlockedSignals;

// POSIX fixes these numbers for all systems.
const HANGUP: i32 = 1;
const INTERRUPT: i32 = 2;
const QUIT: i32 = 3;
const TERMINATE: i32 = 15;
/// A shell reports a death by a signal as this exit code plus the number of the signal.
const EXIT_SIGNALLED: i32 = 128;

/// The signals that this module receives. `SIGCHLD` only tells that a child process may have ended. The signals of job
/// control are missing on purpose: a shell notices Ctrl-Z only if the wrapper stops too.
#[cfg(unix)]
const RECEIVED: [nix::sys::signal::Signal; 9] = {
    use nix::sys::signal::Signal::{
        SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH,
    };
    [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH, SIGCHLD]
};

type Handler = Box<dyn Fn(Signal) + Send>;

static HANDLER: Mutex<Option<Handler>> = Mutex::new(None);
static IS_RECEIVING: AtomicBool = AtomicBool::new(false);

/// A signal that this process has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signal {
    pub(super) number: i32,
    /// Id of the process that has sent the signal, if that is known.
    pub(super) sender: Option<u32>,
    is_from_terminal: bool,
    /// Whether a [`Witness`](super::Witness) has received the signal too.
    pub(super) has_reached_group: bool,
    is_fatal: bool,
}

impl Signal {
    /// Returns whether the terminal has sent the signal, and so has sent it to the whole process group.
    #[must_use]
    pub const fn is_from_terminal(self) -> bool {
        self.is_from_terminal
    }

    /// Returns whether the signal would end a process without handlers. A signal that the parent process has set to be
    /// ignored or blocked, as `nohup` does with `SIGHUP`, would not.
    #[must_use]
    pub const fn is_fatal(self) -> bool {
        self.is_fatal
    }

    /// Returns whether this is a fatal `SIGINT` or `SIGTERM`. Unlike `SIGHUP`, these never ask for a reload.
    #[must_use]
    pub const fn is_request_to_end(self) -> bool {
        self.is_fatal && matches!(self.number, INTERRUPT | TERMINATE)
    }

    /// Returns whether this is `SIGHUP`.
    #[must_use]
    pub const fn is_hangup(self) -> bool {
        self.number == HANGUP
    }

    /// Returns whether this is `SIGINT`, the signal of Ctrl-C.
    #[must_use]
    pub const fn is_interrupt(self) -> bool {
        self.number == INTERRUPT
    }

    /// Returns whether this is `SIGQUIT`, the signal of Ctrl-\\.
    #[must_use]
    pub const fn is_quit(self) -> bool {
        self.number == QUIT
    }

    /// Ends this process by the signal.
    pub fn die(self) -> ! {
        raise_fatally(self.number);
        std::process::exit(EXIT_SIGNALLED + self.number)
    }

    /// Sends the signal to the command that leads `group`, or to all members if the signal has come from the terminal.
    #[cfg(unix)]
    pub fn forward_to(self, group: super::Group) {
        use nix::sys::signal::{kill, killpg};

        let Some(signal) = self.to_forward() else { return };
        // An error means that the command has ended already.
        let _ = if self.is_from_terminal {
            killpg(group.id(), signal)
        } else {
            kill(group.id(), signal)
        };
    }

    /// Does nothing, because Windows has no process groups.
    #[cfg(not(unix))]
    pub fn forward_to(self, _: super::Group) {}

    /// Does what the signal would do to a process without handlers.
    pub fn act_by_default(self) {
        if self.is_fatal {
            self.die();
        }
    }

    #[cfg(unix)]
    fn new(signal: nix::sys::signal::Signal, is_from_terminal: bool, is_disabled: bool) -> Self {
        use nix::sys::signal::Signal::{SIGCHLD, SIGWINCH};
        let is_fatal = !is_disabled && !matches!(signal, SIGCHLD | SIGWINCH);
        Self {
            number: signal as i32,
            sender: None,
            is_from_terminal,
            has_reached_group: false,
            is_fatal,
        }
    }

    /// Returns the signal to send to a command. `None` for `SIGCHLD`, which concerns only this process.
    #[cfg(unix)]
    pub(super) fn to_forward(self) -> Option<nix::sys::signal::Signal> {
        self.number.try_into().ok().filter(|&signal| signal != nix::sys::signal::Signal::SIGCHLD)
    }
}

/// Ends this process by the signal that has killed a command, or else returns the command's exit code.
///
/// An exit code cannot stand in for the signal. At Ctrl-C, a shell stops its script only if the signal has killed the
/// running command. After the exit code 130 the script would go on, and might delete older backups.
pub fn exit_as(status: ExitStatus) -> ExitCode {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    #[cfg(not(unix))]
    let signal = None;
    let code = status.code().or_else(|| {
        raise_fatally(signal?);
        Some(EXIT_SIGNALLED + signal?)
    });
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Kills this process by a signal. Returns if that is impossible, so that the caller exits with a code instead.
fn raise_fatally(number: i32) {
    // A core dump of this process could overwrite the command's. Only Linux can be told to write none.
    #[cfg(target_os = "linux")]
    let dumps_no_core = nix::sys::prctl::set_dumpable(false).is_ok();
    #[cfg(not(target_os = "linux"))]
    let dumps_no_core = matches!(number, HANGUP | INTERRUPT | TERMINATE);
    // The first process of a container cannot be killed by its own signal.
    if dumps_no_core && std::process::id() != 1 {
        #[cfg(unix)]
        let _ = signal_hook::low_level::emulate_default_handler(number);
    }
}

/// Makes this process a wrapper, which receives signals on behalf of its command. Each signal keeps its default effect
/// until [`on_signal`] is called.
///
/// Call this function before any thread starts, or a signal may reach that thread and kill the process. On Linux the
/// signals are blocked, so a command must be started through a helper process that calls `BlockedSignals::unblock`.
///
/// # Errors
///
/// If the signals cannot be received, or a thread cannot be created.
pub fn intercept_signals() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return receive_once(linux::receive_blocked);
    #[cfg(not(target_os = "linux"))]
    receive_once(install_handlers)
}

/// Calls `handler` on another thread for each signal, instead of any earlier handler.
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn on_signal(handler: impl Fn(Signal) + Send + 'static) -> io::Result<()> {
    *HANDLER.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(handler));
    receive_once(install_handlers)
}

fn receive_once(start: fn() -> io::Result<()>) -> io::Result<()> {
    if IS_RECEIVING.swap(true, Ordering::SeqCst) { Ok(()) } else { start() }
}

fn dispatch(signal: Signal) {
    match &*HANDLER.lock().unwrap_or_else(PoisonError::into_inner) {
        Some(handler) => handler(signal),
        None => signal.act_by_default(),
    }
}

/// Receives the signals through handlers, which a command does not inherit. A handler does not learn who has sent a
/// signal, so a Ctrl-C is taken to come from the terminal whenever this process is in the foreground.
#[cfg(unix)]
fn install_handlers() -> io::Result<()> {
    use nix::sys::signal::Signal::{SIGINT, SIGQUIT, SIGWINCH};

    crate::signals::on_each(&RECEIVED, |signal| {
        let is_from_terminal = matches!(signal, SIGINT | SIGQUIT | SIGWINCH)
            && super::terminal::is_foreground(nix::unistd::getpgrp());
        dispatch(Signal::new(signal, is_from_terminal, false));
    })
}

/// Receives the console's events, which reach all processes of the console.
#[cfg(not(unix))]
fn install_handlers() -> io::Result<()> {
    let interrupt = Signal {
        number: INTERRUPT,
        sender: None,
        is_from_terminal: true,
        has_reached_group: true,
        is_fatal: true,
    };
    crate::signals::on_stop(move |_| dispatch(interrupt))
}

/// Makes the system keep the exit status of child processes. The system discards that status while `SIGCHLD` is ignored,
/// which a process inherits from a careless parent.
pub(super) fn keep_exit_statuses() {
    #[cfg(unix)]
    {
        use nix::sys::signal::Signal::SIGCHLD;

        static CHECKED: std::sync::Once = std::sync::Once::new();
        CHECKED.call_once(|| {
            if crate::signals::is_ignored(SIGCHLD) {
                catch_without_effect(SIGCHLD);
            }
        });
    }
}

/// Installs a handler that does nothing. A command starts with the signal's default action.
#[cfg(unix)]
pub(super) fn catch_without_effect(signal: nix::sys::signal::Signal) {
    // The registration fails only for signals that cannot be caught.
    let _ = signal_hook::flag::register(signal as i32, std::sync::Arc::default());
}

/// Blocks the signals and reads them from a descriptor, which tells who has sent each. No handler is installed, so a command
/// inherits which signals are ignored.
#[cfg(target_os = "linux")]
mod linux {
    use core::fmt;
    use core::num::ParseIntError;
    use core::str::FromStr;
    use std::io;
    use std::sync::OnceLock;

    use nix::errno::Errno;
    use nix::libc::SI_KERNEL;
    use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGQUIT, SIGWINCH};
    use nix::sys::signal::{self, SigSet, SigmaskHow};
    use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};
    use nix::unistd::{Pid, getsid};

    use super::{RECEIVED, Signal, dispatch};

    static BLOCKED: OnceLock<BlockedSignals> = OnceLock::new();

    /// The signals that a wrapper has blocked in addition to the mask that it inherited, with one bit for each signal.
    /// The text form is for the arguments of a helper process.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct BlockedSignals(u64);

    impl BlockedSignals {
        /// Returns the signals that [`intercept_signals`](super::intercept_signals) has blocked in this process.
        #[must_use]
        pub fn of_this_process() -> Self {
            BLOCKED.get().copied().unwrap_or_default()
        }

        /// Restores the mask with which the wrapper was started. A signal that is pending takes effect now.
        ///
        /// # Errors
        ///
        /// If the system refuses to change the mask.
        pub fn unblock(self) -> io::Result<()> {
            let signals: SigSet = RECEIVED.into_iter().filter(|&it| self.contains(it)).collect();
            Ok(signals.thread_unblock()?)
        }

        const fn contains(self, signal: signal::Signal) -> bool {
            self.0 >> signal as i32 & 1 == 1
        }
    }

    impl fmt::Display for BlockedSignals {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.0.fmt(f)
        }
    }

    impl FromStr for BlockedSignals {
        type Err = ParseIntError;

        fn from_str(text: &str) -> Result<Self, Self::Err> {
            text.parse().map(Self)
        }
    }

    pub(super) fn receive_blocked() -> io::Result<()> {
        let signals = SigSet::from_iter(RECEIVED);
        let inherited = signals.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let added = RECEIVED.into_iter().filter(|&it| !inherited.contains(it));
        BLOCKED.get_or_init(|| BlockedSignals(added.map(|it| 1 << it as i32).sum()));
        let queue = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)?;
        let receive = move || {
            loop {
                match queue.read_signal() {
                    Ok(Some(info)) => classify(&info).into_iter().for_each(dispatch),
                    Ok(None) | Err(Errno::EINTR) => {}
                    Err(_) => return,
                }
            }
        };
        std::thread::Builder::new().name("signals".to_owned()).spawn(receive).map(drop)
    }

    fn classify(info: &siginfo) -> Option<Signal> {
        let signal = signal::Signal::try_from(info.ssi_signo.cast_signed()).ok()?;
        let is_from_terminal = info.ssi_code == SI_KERNEL
            && match signal {
                SIGINT | SIGQUIT | SIGWINCH => true,
                // A terminal that closes signals only the leader of its session, as under `ssh -t HOST COMMAND`.
                SIGHUP => getsid(None) != Ok(Pid::this()),
                _ => false,
            };
        let is_disabled = !BlockedSignals::of_this_process().contains(signal)
            || crate::signals::is_ignored(signal);
        // Positive codes are the kernel's, and then the id is not that of a sender.
        let sender = (info.ssi_code <= 0).then_some(info.ssi_pid);
        Some(Signal { sender, ..Signal::new(signal, is_from_terminal, is_disabled) })
    }
}
