//! `kv-demo lock`: runs a command while holding a lock.

mod error;

use std::io::{self, IsTerminal as _};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(target_os = "linux")]
use kv_config::parts;
use kv_config::signals;
use kv_config::terminal::tell;
#[cfg(target_os = "linux")]
use nix::unistd::Pid;
use rumormill_lock::ClientError;
use rumormill_lock::Standing;
use rumormill_lock::blocking::{Client, Mode, Session};
use rumormill_mio::Clock;

use crate::job::{Group, Job, KILL_AFTER, POLL_INTERVAL};
#[cfg(target_os = "linux")]
use crate::keeper::Part;
pub use error::LockError;

/// Environment variable of the command with the lock's fencing token.
pub const TOKEN: &str = "LOCK_TOKEN";
/// Environment variable of the command with the lock's key.
pub const KEY: &str = "LOCK_KEY";

/// Interval at which the cell is asked whether the lock is still held. The session does not report that its
/// key was deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Exit code of an interrupted process.
pub(crate) const EXIT_INTERRUPTED: i32 = 130;

/// A command to run under a lock.
#[derive(Debug)]
pub struct LockedCommand {
    /// Key of the lock.
    pub key: String,
    /// Exclusive or shared.
    pub mode: Mode,
    /// Maximum time to wait for the lock.
    pub timeout: Duration,
    /// Minimum time from the acquisition of the lock to its release, whatever the command's exit status is.
    pub hold: Duration,
    /// Time after which the lock expires if this process no longer renews it.
    pub ttl: Duration,
    /// Command with its arguments.
    pub command: Vec<String>,
}

/// Progress of the command, which determines the effect of a signal. The mutex is held during each change, so
/// that no signal is handled in between.
enum Stage {
    Begins,
    Waits(Arc<Session>),
    Runs {
        group: Group,
        /// Whether a signal has already asked the command to end.
        is_asked: bool,
    },
    /// The command has ended, and the lock is kept for its minimum time.
    Holds {
        is_interrupted: bool,
    },
}

impl Stage {
    fn on_signal(&mut self) {
        match self {
            Self::Begins => std::process::exit(EXIT_INTERRUPTED),
            Self::Waits(session) => {
                // Other clients should not wait until the session expires.
                session.close();
                std::process::exit(EXIT_INTERRUPTED);
            }
            // The lock is released after the command has ended.
            Self::Runs { group, is_asked } => {
                if *is_asked {
                    group.kill();
                } else {
                    group.end();
                }
                *is_asked = true;
            }
            Self::Holds { is_interrupted } => *is_interrupted = true,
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

/// Returns whether SIGINT has ended a process.
fn is_ended_by_interrupt(status: ExitStatus) -> bool {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    #[cfg(not(unix))]
    let signal = status.code().and(None::<i32>);
    signal == Some(EXIT_INTERRUPTED - 128)
}

fn lock(stage: &Mutex<Stage>) -> MutexGuard<'_, Stage> {
    stage.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LockedCommand {
    /// Acquires the lock, runs the command and releases the lock. Returns the command's exit status. A signal
    /// ends this process while it waits; later the signal is sent to the command.
    ///
    /// # Errors
    ///
    /// [`LockError`]
    pub fn run(&self, client: &Client) -> Result<ExitStatus, LockError> {
        let stage = Arc::new(Mutex::new(Stage::Begins));
        let signalled = Arc::clone(&stage);
        signals::on_end(move || lock(&signalled).on_signal()).map_err(LockError::System)?;
        // If this process loses the connection to the cell, the command has this much time to end.
        let client = &client.clone().with_lock_delay(KILL_AFTER);
        let session = Arc::new(client.open_session(&session_name(), self.ttl)?);
        *lock(&stage) = Stage::Waits(Arc::clone(&session));
        let ended = self.run_in(client, &session, &stage);
        session.close();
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
            let _cleanup = parts::CleanupProcess::start(&cleanup).map_err(LockError::System)?;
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
        let mut command = self.process(session);
        command.env(TOKEN, token.to_string()).env(KEY, &self.key);
        let mut job = Job::start(&mut command).map_err(failed)?;
        *now = Stage::Runs { group: job.group(), is_asked: false };
        drop(now);
        let acquired = Clock::start();
        loop {
            if let Some(status) = job.try_wait().map_err(failed)? {
                // An interrupted script may leave child processes behind.
                if !status.success() {
                    job.end();
                }
                // Dropping the job takes the terminal back, so that Ctrl-C reaches this process.
                drop(job);
                // While the command has the terminal, only the command receives Ctrl-C.
                if status.code() != Some(EXIT_INTERRUPTED) && !is_ended_by_interrupt(status) {
                    self.hold_lock(&acquired, session, &state, stage);
                }
                return Ok(status);
            }
            let is_expiring = session.standing() != Standing::Safe;
            let why = if is_expiring && state.is_token_refused.load(Ordering::SeqCst) {
                "the servers no longer accept the token, and the command was ended"
            } else if is_expiring {
                "no server answered in time, and the command was ended"
            } else if state.is_deleted.load(Ordering::SeqCst) {
                "its key was deleted, and the command was ended"
            } else {
                std::thread::sleep(POLL_INTERVAL);
                continue;
            };
            tell("kv-demo: the lock is lost: the command is ended");
            job.end();
            return Err(LockError::Lost(why));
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
        let mut now = lock(stage);
        if remaining().is_zero() || matches!(*now, Stage::Runs { is_asked: true, .. }) {
            return;
        }
        *now = Stage::Holds { is_interrupted: false };
        drop(now);
        if io::stderr().is_terminal() {
            let seconds = remaining().as_secs();
            tell(format!(
                "the command has ended: the lock is kept for {seconds} s more, or until Ctrl-C"
            ));
        }
        while !remaining().is_zero()
            && matches!(*lock(stage), Stage::Holds { is_interrupted: false })
        {
            if session.standing() == Standing::Expired || state.is_deleted.load(Ordering::SeqCst) {
                return tell(
                    "kv-demo: the lock was lost before the end of --hold, so the command may run again",
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Builds the command below a keeper process, which takes it from the arguments of this process.
    #[cfg(target_os = "linux")]
    fn process(&self, session: &Session) -> Command {
        parts::helper_process(&Part::Keeper(Pid::this(), session.id().to_owned()))
    }

    /// Builds the command, which survives if this process is killed.
    #[cfg(not(target_os = "linux"))]
    fn process(&self, _: &Session) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        command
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
