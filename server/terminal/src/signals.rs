//! Handlers for signals that ask a process to end or to reload. A signal that the parent process set to be ignored, as
//! `nohup` does with `SIGHUP`, ends no process.
//!
//! A command can install its handlers only once it has started, which may take seconds. [`defer_until_handled`] and
//! [`exit_until_handled`] cover that time. Without them a signal would kill the process, or be lost if the process is the
//! first of a container.

use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{io, process, thread};

use tokio::time::Instant;

use crate::output_file;

/// Signals within this time of the first count as the same signal. `timeout` signals both the process and its group, and
/// some wrappers forward a Ctrl-C that the terminal has sent to their child too.
const ONE_SIGNAL: Duration = Duration::from_millis(100);
/// Time for which a server may continue to start after a termination signal, so that it can then stop in order.
const STARTUP_GRACE: Duration = Duration::from_secs(2);
/// Exit code of an interrupted command, as usual in shells.
const EXIT_INTERRUPTED: i32 = 130;

type Handler = Arc<dyn Fn() + Send + Sync>;
type StopHandler = Arc<dyn Fn(Stop) + Send + Sync>;

/// The way in which a process is asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The process should finish its work first. This request can come several times, because one Ctrl-C may also close
    /// the log's pipe, and a closed terminal sends several hangups.
    Gracefully,
    /// The user has sent a second `SIGINT` or `SIGTERM`, and so accepts the loss of unfinished work.
    AtOnce,
}

/// The receiver of the signals for which the start-up has installed handlers.
enum Recipient {
    /// The start-up has installed no handlers.
    Nobody,
    /// A server that is starting, with the signals that it has yet to handle.
    StartingServer { must_end: bool, must_reload: bool },
    /// A command that has nothing to clean up yet.
    StartingCommand,
    /// The handlers of the running command.
    Handlers { end: StopHandler, reload: Option<Handler> },
}

static RECIPIENT: Mutex<Recipient> = Mutex::new(Recipient::Nobody);

fn recipient() -> MutexGuard<'static, Recipient> {
    RECIPIENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps signals for the next call of [`on_stop_or_reload`]. If that call does not come within two seconds of a
/// termination signal, or a second signal comes first, the process exits with code 0. A server survives that like a crash.
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn defer_until_handled() -> io::Result<()> {
    let server = Recipient::StartingServer { must_end: false, must_reload: false };
    cover_startup(server, Some(Arc::new(forward_reload)))
}

/// Makes a termination signal call [`exit_interrupted`], until the next call of [`on_stop`].
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn exit_until_handled() -> io::Result<()> {
    cover_startup(Recipient::StartingCommand, None)
}

/// Changes from [`defer_until_handled`] to [`exit_until_handled`], for a process that turns out not to be a server.
pub fn stop_deferring() {
    let mut recipient = recipient();
    match *recipient {
        Recipient::StartingServer { must_end: true, .. } => process::exit(EXIT_INTERRUPTED),
        Recipient::StartingServer { .. } => *recipient = Recipient::StartingCommand,
        _ => {}
    }
}

fn cover_startup(starting: Recipient, reload: Option<Handler>) -> io::Result<()> {
    let mut recipient = recipient();
    if matches!(*recipient, Recipient::Nobody) {
        install(&(Arc::new(forward_end) as StopHandler), reload)?;
        *recipient = starting;
    }
    Ok(())
}

/// Exits with code 130, and leaves neither an unfinished [output file](output_file) nor a running script check behind.
pub fn exit_interrupted() -> ! {
    crate::child::kill_captured_commands();
    let _no_new_files = output_file::discard_all();
    process::exit(EXIT_INTERRUPTED)
}

/// Makes a termination signal remove the unfinished [output files](output_file), and then end the process as usual.
///
/// A shell stops a script at Ctrl-C only if the signal has killed the running command. After an exit code, the script would go
/// on, and might delete older backups.
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn clean_up_on_signal() -> io::Result<()> {
    serve(system::cleanup_handlers)
}

/// Asks a server that has called [`defer_until_handled`] to stop gracefully. The request does not count as a signal.
pub fn request_stop() {
    forward_end(Stop::Gracefully);
}

fn forward_end(stop: Stop) {
    let mut recipient = recipient();
    match &mut *recipient {
        Recipient::Handlers { end, .. } => end(stop),
        Recipient::StartingServer { .. } if stop == Stop::AtOnce => process::exit(0),
        Recipient::StartingServer { must_end, .. } => {
            *must_end = true;
            if thread::Builder::new().spawn(exit_unless_started).is_err() {
                process::exit(0);
            }
        }
        Recipient::Nobody | Recipient::StartingCommand => exit_interrupted(),
    }
}

fn exit_unless_started() {
    thread::sleep(STARTUP_GRACE);
    if matches!(*recipient(), Recipient::StartingServer { .. }) {
        process::exit(0);
    }
}

fn forward_reload() {
    match &mut *recipient() {
        Recipient::Handlers { reload: Some(reload), .. } => reload(),
        Recipient::StartingServer { must_reload, .. } => *must_reload = true,
        _ => {}
    }
}

/// Calls `handler` for each termination signal. These are Ctrl-C, `SIGTERM` and `SIGHUP` on Unix. On Windows they are Ctrl-C,
/// Ctrl-Break, the closing of the console, and the shutdown of the system. The handler learns whether the user insists.
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn on_stop(handler: impl Fn(Stop) + Send + Sync + 'static) -> io::Result<()> {
    listen(Arc::new(handler), None)
}

/// Like [`on_stop`], but `SIGHUP` calls `reload`. Once the terminal has closed, `SIGHUP` ends a process that started in
/// the terminal's foreground or writes to the terminal.
///
/// # Errors
///
/// If a signal handler or a thread cannot be created.
pub fn on_stop_or_reload(
    stop: impl Fn(Stop) + Send + Sync + 'static,
    reload: impl Fn() + Send + Sync + 'static,
) -> io::Result<()> {
    listen(Arc::new(stop), Some(Arc::new(reload)))
}

/// Takes over the signals from the start-up, including deferred ones, or else installs new handlers.
fn listen(end: StopHandler, reload: Option<Handler>) -> io::Result<()> {
    let mut recipient = recipient();
    match *recipient {
        Recipient::Nobody | Recipient::Handlers { .. } => return install(&end, reload),
        Recipient::StartingServer { must_end: true, .. } => end(Stop::Gracefully),
        Recipient::StartingServer { must_reload: true, .. } => reload.iter().for_each(|it| it()),
        Recipient::StartingServer { .. } | Recipient::StartingCommand => {}
    }
    *recipient = Recipient::Handlers { end, reload };
    Ok(())
}

/// Returns the handler for the signals that a user sends. Only a repetition of such a signal stops a process at once.
fn count_signals(end: &StopHandler) -> Handler {
    let end = Arc::clone(end);
    let first_at = OnceLock::new();
    Arc::new(move || {
        let now = Instant::now();
        let is_repeated = now > *first_at.get_or_init(|| now) + ONE_SIGNAL;
        end(if is_repeated { Stop::AtOnce } else { Stop::Gracefully });
    })
}

fn install(end: &StopHandler, reload: Option<Handler>) -> io::Result<()> {
    serve(|| system::handlers(end, reload))
}

/// Calls `handler` for each of the `signals`. A signal that is ignored gets no handler, so that child processes inherit
/// that it is ignored.
#[cfg(unix)]
pub(crate) fn on_each(
    signals: &[nix::sys::signal::Signal],
    handler: fn(nix::sys::signal::Signal),
) -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};

    let subscribe = |&number: &nix::sys::signal::Signal| {
        let subscription = signal(SignalKind::from_raw(number as i32))?;
        Ok((subscription, Arc::new(move || handler(number)) as Handler))
    };
    serve(|| signals.iter().filter(|&&number| !is_ignored(number)).map(subscribe).collect())
}

/// Returns whether this process ignores a signal. Only Linux tells.
#[cfg(unix)]
pub(crate) fn is_ignored(signal: nix::sys::signal::Signal) -> bool {
    system::is_ignored(tokio::signal::unix::SignalKind::from_raw(signal as i32))
}

/// Starts a thread that calls the handlers. `subscribe` runs inside that thread's runtime.
fn serve(subscribe: impl FnOnce() -> io::Result<Vec<(system::Signal, Handler)>>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    for (mut signal, handler) in subscribe()? {
        runtime.spawn(async move {
            while signal.recv().await.is_some() {
                handler();
            }
        });
    }
    drop(entered);
    let wait = move || runtime.block_on(pending::<()>());
    thread::Builder::new().name("signals".to_owned()).spawn(wait).map(drop)
}

#[cfg(unix)]
mod system {
    use std::fs;
    use std::io::{self, IsTerminal as _};
    use std::sync::Arc;

    use nix::unistd::{getpgrp, tcgetpgrp};
    pub(super) use tokio::signal::unix::Signal;
    use tokio::signal::unix::{SignalKind, signal};

    use super::{Handler, Stop, StopHandler, count_signals};

    pub(super) fn handlers(
        end: &StopHandler,
        reload: Option<Handler>,
    ) -> io::Result<Vec<(Signal, Handler)>> {
        let unless_ignored =
            |kind: SignalKind, handler: &Handler| (!is_ignored(kind)).then(|| Arc::clone(handler));
        let counted = count_signals(end);
        let end = Arc::clone(end);
        let uncounted: Handler = Arc::new(move || end(Stop::Gracefully));
        let [interrupt, terminate, hangup] =
            [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let on_hangup = match (unless_ignored(hangup, &uncounted), reload) {
            (Some(end), Some(reload)) if is_tied_to_terminal() => {
                Some(Arc::new(move || if has_terminal() { reload() } else { end() }) as Handler)
            }
            (end, reload) => reload.or(end),
        };
        let all = [
            (interrupt, unless_ignored(interrupt, &counted)),
            (terminate, unless_ignored(terminate, &counted)),
            (hangup, on_hangup),
        ];
        all.into_iter()
            .filter_map(|(kind, handler)| handler.map(|it| Ok((signal(kind)?, it))))
            .collect()
    }

    pub(super) fn cleanup_handlers() -> io::Result<Vec<(Signal, Handler)>> {
        fn die(kind: SignalKind) {
            let _no_new_files = crate::output_file::discard_all();
            // The first process of a container cannot be killed by its own signal.
            if std::process::id() != 1 {
                let _ = signal_hook::low_level::emulate_default_handler(kind.as_raw_value());
            }
            std::process::exit(super::EXIT_INTERRUPTED);
        }
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()]
            .into_iter()
            .filter(|&kind| !is_ignored(kind))
            .map(|kind| Ok((signal(kind)?, Arc::new(move || die(kind)) as Handler)))
            .collect()
    }

    pub(super) fn is_ignored(kind: SignalKind) -> bool {
        let mask = ignored(&fs::read_to_string("/proc/self/status").unwrap_or_default());
        mask >> (kind.as_raw_value() - 1) & 1 == 1
    }

    /// Whether the process has a controlling terminal that is still open.
    fn has_terminal() -> bool {
        fs::File::open("/dev/tty").is_ok()
    }

    /// Whether the process should end with its terminal, because it runs in the foreground or writes to the terminal.
    ///
    /// A background job with a log file survives a logout. Each later `SIGHUP` is then an operator's request to reload.
    fn is_tied_to_terminal() -> bool {
        let Ok(terminal) = fs::File::open("/dev/tty") else { return false };
        let is_foreground = tcgetpgrp(&terminal) == Ok(getpgrp()) && !is_background_job_of_script();
        is_foreground || io::stdout().is_terminal() || io::stderr().is_terminal()
    }

    /// Whether the process looks like a job that a script has started with `&`, and that stays in the script's process group.
    ///
    /// A shell makes such a command ignore `SIGINT` and `SIGQUIT`, and redirects its standard input from `/dev/null`.
    /// All three marks must be present, because a wrapper may also make a process in the foreground ignore those signals.
    fn is_background_job_of_script() -> bool {
        is_ignored(SignalKind::interrupt())
            && is_ignored(SignalKind::quit())
            && !io::stdin().is_terminal()
    }

    /// Bit mask of ignored signals, from Linux's `/proc/self/status`; the lowest bit is signal 1. On other
    /// systems the file is missing, and no signal counts as ignored.
    pub(super) fn ignored(status: &str) -> u64 {
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default()
    }
}

#[cfg(windows)]
mod system {
    use std::io;
    use std::sync::Arc;

    use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

    use super::{Handler, Stop, StopHandler, count_signals};

    /// A subscription to one of the console's events, each of which has a type of its own in tokio.
    pub(super) enum Signal {
        /// The user has pressed Ctrl-C.
        Interrupt(CtrlC),
        /// The user has pressed Ctrl-Break, or a supervisor has sent that event to a process group.
        Break(CtrlBreak),
        /// The console's window closes. Windows ends the process a few seconds later.
        Close(CtrlClose),
        /// The system shuts down. Windows tells this only to services.
        Shutdown(CtrlShutdown),
    }

    impl Signal {
        pub(super) async fn recv(&mut self) -> Option<()> {
            match self {
                Self::Interrupt(events) => events.recv().await,
                Self::Break(events) => events.recv().await,
                Self::Close(events) => events.recv().await,
                Self::Shutdown(events) => events.recv().await,
            }
        }
    }

    pub(super) fn handlers(
        end: &StopHandler,
        _: Option<Handler>,
    ) -> io::Result<Vec<(Signal, Handler)>> {
        let counted = count_signals(end);
        let end = Arc::clone(end);
        // Like a hangup on Unix, a closed window after a Ctrl-C does not mean that the user accepts losses.
        let uncounted: Handler = Arc::new(move || end(Stop::Gracefully));
        subscribe(counted, uncounted)
    }

    pub(super) fn cleanup_handlers() -> io::Result<Vec<(Signal, Handler)>> {
        let exit: Handler = Arc::new(|| super::exit_interrupted());
        subscribe(Arc::clone(&exit), exit)
    }

    fn subscribe(on_key: Handler, on_close: Handler) -> io::Result<Vec<(Signal, Handler)>> {
        Ok(vec![
            (Signal::Interrupt(windows::ctrl_c()?), Arc::clone(&on_key)),
            (Signal::Break(windows::ctrl_break()?), on_key),
            (Signal::Close(windows::ctrl_close()?), Arc::clone(&on_close)),
            (Signal::Shutdown(windows::ctrl_shutdown()?), on_close),
        ])
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::system::ignored;

    #[test]
    fn the_lowest_bit_is_the_first_signal() {
        assert_eq!(ignored("Name:\tsh\nSigBlk:\tffff\nSigIgn:\t0000000000001001\n"), 0x1001);
        assert_eq!(ignored("no such line"), 0);
    }
}
