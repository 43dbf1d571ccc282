//! `kv-demo lock`: runs a command while holding a lock.

mod error;
#[cfg(target_os = "linux")]
pub(crate) mod keeper;
mod leftovers;
#[cfg(target_os = "linux")]
mod pipes;
mod runner;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(target_os = "linux")]
use kv_terminal::child::helper::CleanupProcess;
use kv_terminal::child::{self, KILL_AFTER, POLL_INTERVAL, Signal};
use kv_terminal::terminal::tell;
#[cfg(target_os = "linux")]
use nix::unistd::Pid;
use rumormill_lock::ClientError;
use rumormill_lock::Standing;
use rumormill_lock::blocking::{Client, Mode, Session};
use rumormill_net::Clock;

#[cfg(target_os = "linux")]
use self::keeper::Part;
pub(crate) use error::LockError;
use runner::{Ending, Runner, Wakeup};

/// Environment variable of the command with the lock's fencing token.
pub(crate) const TOKEN: &str = "LOCK_TOKEN";
/// Environment variable of the command with the lock's key.
pub(crate) const KEY: &str = "LOCK_KEY";

/// Interval at which the cell is asked whether the lock is still held. The session does not report that its
/// key was deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time between SIGTERM and SIGKILL after the lock's key was deleted. The lock-delay has begun up to [`CHECK_INTERVAL`]
/// earlier, and the command must be gone before that delay ends.
const KILL_AFTER_DELETION: Duration = Duration::from_millis(2_500);
/// Exit code of an interrupted process.
pub(crate) const EXIT_INTERRUPTED: i32 = 130;

/// A command to run under a lock.
#[derive(Debug)]
pub(crate) struct LockedCommand {
    /// Key of the lock.
    pub(crate) key: String,
    /// Exclusive or shared.
    pub(crate) mode: Mode,
    /// Maximum time to wait for the lock.
    pub(crate) timeout: Duration,
    /// Minimum time from the acquisition of the lock to its release, whatever the command's exit status is.
    pub(crate) hold: Duration,
    /// Time after which the lock expires if this process no longer renews it.
    pub(crate) ttl: Duration,
    /// Command with its arguments.
    pub(crate) command: Vec<OsString>,
}

/// Progress of the command, which determines the effect of a signal. The mutex is held during each change, so
/// that no signal is handled in between.
enum Stage {
    Begins,
    Waits(Arc<Session>),
    Runs(Sender<Wakeup>),
    /// The command has ended, and the lock is kept for its minimum time.
    Holds {
        /// The signal that has asked for an early release.
        signal: Option<Signal>,
    },
}

impl Stage {
    fn on_signal(&mut self, signal: Signal) {
        match self {
            // The lock is released after the command has ended.
            Self::Runs(wakeups) => drop(wakeups.send(Wakeup::Signal(signal))),
            _ if !signal.is_fatal() => {}
            Self::Begins => signal.die(),
            Self::Waits(session) => {
                // Other clients should not wait until the session expires.
                session.close();
                signal.die();
            }
            // A signal that was meant for the command, such as a request to reload, must not let the job run again elsewhere.
            Self::Holds { signal: first } => {
                if signal.is_request_to_end() || signal.is_hangup() || signal.is_quit() {
                    first.get_or_insert(signal);
                }
            }
        }
    }
}

/// Name of the session, shown to clients that ask for the lock's holder.
fn session_name() -> String {
    #[cfg(unix)]
    let host = nix::unistd::gethostname().map(|host| host.to_string_lossy().into_owned());
    #[cfg(not(unix))]
    let host = std::env::var("COMPUTERNAME");
    let host = host.map(|host| format!(" on {host}")).unwrap_or_default();
    format!("kv-demo lock, process {}{host}", std::process::id())
}

/// Returns whether SIGINT has killed a process, or the process has exited as if it had.
fn is_interrupted(status: ExitStatus) -> bool {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    #[cfg(not(unix))]
    let signal = status.code().and(None::<i32>);
    signal == Some(EXIT_INTERRUPTED - 128) || status.code() == Some(EXIT_INTERRUPTED)
}

fn lock(stage: &Mutex<Stage>) -> MutexGuard<'_, Stage> {
    stage.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LockedCommand {
    /// Acquires the lock, runs the command and releases the lock. Returns the command's exit status. A signal
    /// ends this process while it waits; later the signal is sent to the command. The program must have called
    /// [`child::intercept_signals`] at its start.
    pub(crate) fn run(&self, client: &Client) -> Result<ExitStatus, LockError> {
        let stage = Arc::new(Mutex::new(Stage::Begins));
        let signalled = Arc::clone(&stage);
        child::on_signal(move |signal| lock(&signalled).on_signal(signal))
            .map_err(LockError::System)?;
        // If this process loses the connection to the cell, the command has this much time to end.
        let client = &client.clone().with_lock_delay(KILL_AFTER);
        let session = Arc::new(client.open_session(&session_name(), self.ttl)?);
        *lock(&stage) = Stage::Waits(Arc::clone(&session));
        let ended = self.run_in(client, &session, &stage);
        session.close();
        // The command has not received this Ctrl-C, and only a death by the signal stops a calling script.
        if let Stage::Holds { signal: Some(signal) } = *lock(&stage)
            && signal.is_interrupt()
        {
            signal.die();
        }
        ended
    }

    fn run_in(
        &self,
        client: &Client,
        session: &Session,
        stage: &Mutex<Stage>,
    ) -> Result<ExitStatus, LockError> {
        let mut token = session.lock(&self.key, self.mode, Duration::ZERO);
        if !matches!(token, Ok(Some(_))) && !self.timeout.is_zero() {
            if token.is_ok() {
                tell(format!(
                    "the lock on {:?} is taken: this command waits in the queue",
                    self.key
                ));
            }
            #[cfg(target_os = "linux")]
            let cleanup = Part::Closer(Pid::this(), session.id().to_owned());
            #[cfg(target_os = "linux")]
            let _cleanup = CleanupProcess::start(&cleanup).map_err(LockError::System)?;
            token = session.lock(&self.key, self.mode, self.timeout);
        }
        // If a signal ended the wait, the process exits before this lock is acquired.
        let mut now = lock(stage);
        let token = token?.ok_or_else(|| LockError::Busy(self.key.clone()))?;
        if session.standing() != Standing::Safe {
            return Err(LockError::Lost("no server answered in time, and the command did not run"));
        }
        let state = self.watch_lock(client.clone(), token).map_err(LockError::System)?;
        let failed = |source| LockError::Command { command: self.command[0].clone(), source };
        let (sender, wakeups) = mpsc::channel();
        let mut runner = Runner::start(self, session, token, sender.clone()).map_err(failed)?;
        *now = Stage::Runs(sender);
        drop(now);
        let (acquired, mut is_asked_to_end) = (Clock::start(), false);
        let ending = loop {
            if let Ok(Wakeup::Signal(signal)) = wakeups.recv_timeout(POLL_INTERVAL) {
                // A command may handle Ctrl-C and do its work all the same, so its exit status decides about the hold.
                is_asked_to_end |= signal.is_request_to_end() && !signal.is_from_terminal();
                runner.forward(signal);
            }
            let is_deleted = state.is_deleted.load(Ordering::SeqCst);
            if let Some(ending) = runner.poll(session, is_deleted).map_err(failed)? {
                break ending;
            }
        };
        drop(runner);
        *lock(stage) = Stage::Holds { signal: None };
        match ending {
            Ending::Finished(status) => {
                if !is_asked_to_end && !is_interrupted(status) {
                    self.hold_lock(&acquired, session, &state, stage);
                }
                Ok(status)
            }
            Ending::Expired if state.is_token_refused.load(Ordering::SeqCst) => {
                Err(LockError::Lost(
                    "the servers no longer accept the token, and the command was ended",
                ))
            }
            Ending::Expired => {
                Err(LockError::Lost("no server answered in time, and the command was ended"))
            }
            Ending::Deleted => {
                Err(LockError::Lost("its key was deleted, and the command was ended"))
            }
            Ending::Survived => Err(LockError::Lost(
                "the command could not be ended and may still run: if it runs as another user, start `kv-demo lock` as that user or with sudo",
            )),
        }
    }

    /// Waits until the minimum time has passed since the lock was `acquired`. A signal ends the wait, and so does the
    /// loss of the lock. That loss is no error, because the command has already finished under the lock.
    fn hold_lock(
        &self,
        acquired: &Clock,
        session: &Session,
        state: &LockState,
        stage: &Mutex<Stage>,
    ) {
        let remaining =
            || self.hold.saturating_sub(Duration::from_micros(acquired.now().as_micros()));
        if remaining().is_zero() {
            return;
        }
        if io::stderr().is_terminal() {
            let seconds = remaining().as_secs();
            tell(format!(
                "the command has ended: the lock is kept for {seconds} s more, or until Ctrl-C"
            ));
        }
        while !remaining().is_zero() && matches!(*lock(stage), Stage::Holds { signal: None }) {
            if session.standing() == Standing::Expired || state.is_deleted.load(Ordering::SeqCst) {
                return tell(
                    "kv-demo: the lock was lost before the end of --hold, so the command may run again",
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Starts a thread that checks whether the lock is still held, until the returned value is dropped.
    fn watch_lock(&self, client: Client, token: u64) -> io::Result<Arc<LockState>> {
        let state = Arc::<LockState>::default();
        let (wanted, key) = (Arc::downgrade(&state), self.key.clone());
        let ask = move || {
            while let Some(state) = wanted.upgrade() {
                let is_held = client.is_held(&key, token);
                if matches!(is_held, Ok(false)) {
                    return state.is_deleted.store(true, Ordering::SeqCst);
                }
                let is_refused =
                    matches!(is_held, Err(ClientError::Refused { status: 401 | 403, .. }));
                state.is_token_refused.store(is_refused, Ordering::SeqCst);
                drop(state);
                std::thread::sleep(CHECK_INTERVAL);
            }
        };
        std::thread::Builder::new().name("watch".to_owned()).spawn(ask)?;
        Ok(state)
    }
}

/// The result of the latest check of a held lock.
#[derive(Debug, Default)]
struct LockState {
    is_deleted: AtomicBool,
    is_token_refused: AtomicBool,
}
