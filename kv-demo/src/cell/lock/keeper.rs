//! Helper processes that keep the command within its lock, even if `kv-demo lock` is stopped or killed.
//!
//! `kv-demo lock` and the command are both in the caller's process group, so that the shell treats them like the command
//! alone. Between the two stands the *keeper*, the command's parent. The keeper runs in a process group of its own, where
//! no signal of the terminal and no signal to the caller's group reaches it.
//!
//! Suppose that the user presses Ctrl-Z, and that the command ignores it. `kv-demo lock` stops, and so do its renewals and
//! its heartbeats to the keeper. The keeper then renews the lock itself, as a stopped `flock` keeps its lock too. If no
//! renewal succeeds in time, the keeper ends the command.
//!
//! If `kv-demo lock` is killed, the keeper ends the command with all its child processes, and releases the lock. If the
//! keeper is killed too, the kernel kills the command.

use core::cell::Cell;
use core::fmt;
use core::str::FromStr;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader};
use std::os::fd::RawFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use kv_terminal::child::{BlockedSignals, Job, POLL_INTERVAL, helper, is_orphaned};
use nix::sys::signal::{SigEvent, SigSet, SigevNotify, Signal, killpg};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;
use nix::unistd::{Pid, getpgid, getpgrp, getppid, setpgid, setsid};
use rumormill_lock::blocking::Client;

use super::leftovers::{Leftovers, announce_end};
use super::pipes::{self, HeldLock, Update, Verdict, read_boot_clock};
use super::{CHECK_INTERVAL, KILL_AFTER_DELETION, LockError};

/// Reason why a command does not start, or is ended.
const KILLED: &str = "the process that held the lock was killed";
/// Time without a heartbeat after which the keeper asks the cell itself. With the shortest time to live, 2 s, the
/// session is then still safe for at least 1 s.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum time for which the keeper stays stopped.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which the keeper checks that a stopped parent still has a shell.
const SHELL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Role of a helper process, started by the program itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Ends this session if this parent process is killed while it waits for the lock.
    Closer(Pid, String),
    /// Runs the command under the lock. The descriptors are those of the pipes from and to the parent process.
    Keeper(BlockedSignals, RawFd, RawFd),
    /// Becomes the command, below this keeper.
    Command(Pid),
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closer(parent, session) => write!(f, "closer,{parent},{session}"),
            Self::Keeper(blocked, input, output) => write!(f, "keeper,{blocked},{input},{output}"),
            Self::Command(parent) => write!(f, "command,{parent}"),
        }
    }
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let pid = |word: &str| word.parse().ok().map(Pid::from_raw);
        let parse = || match *text.split(',').collect::<Vec<_>>() {
            ["closer", parent, session] => Some(Self::Closer(pid(parent)?, session.to_owned())),
            ["keeper", blocked, input, output] => {
                Some(Self::Keeper(blocked.parse().ok()?, input.parse().ok()?, output.parse().ok()?))
            }
            ["command", parent] => pid(parent).map(Self::Command),
            _ => None,
        };
        parse().ok_or("this is only for the program itself")
    }
}

impl Part {
    /// Runs the helper process for a command.
    pub(crate) fn run(
        &self,
        client: &Client,
        command: &[OsString],
    ) -> Result<ExitStatus, LockError> {
        let ended = match self {
            Self::Closer(parent, session) => {
                helper::wait_for_parent(*parent).map(|()| end_session(session, client))
            }
            Self::Keeper(blocked, input, output) => run_keeper(*blocked, *input, *output, client),
            Self::Command(keeper) => {
                // Until the keeper has left the caller's group, the command could stop or kill it with a signal to the group.
                while getppid() == *keeper && getpgid(Some(*keeper)).is_ok_and(|id| id != *keeper) {
                    thread::sleep(Duration::from_millis(1));
                }
                let source = helper::exec_command(*keeper, Signal::SIGKILL, command, KILLED);
                return Err(LockError::Command { command: command[0].clone(), source });
            }
        };
        ended.map(|()| ExitStatus::default()).map_err(LockError::System)
    }
}

/// Ends the session at once, so that the next client need not wait until the session expires.
fn end_session(session: &str, client: &Client) {
    let _ = client.end_session(session);
}

/// The keeper's knowledge of the lock. All times are by [`read_boot_clock`].
#[derive(Debug)]
struct Lease {
    safe_until: Duration,
    last_heartbeat: Duration,
    /// Time at which the keeper has learnt that the key was deleted.
    deleted_at: Option<Duration>,
}

impl Lease {
    /// Returns the reason why the command must not run, if there is one.
    fn loss(&self) -> Option<Verdict> {
        if self.deleted_at.is_some() {
            return Some(Verdict::Deleted);
        }
        (read_boot_clock() >= self.safe_until).then_some(Verdict::Expired)
    }

    fn on_deleted(&mut self) {
        self.deleted_at.get_or_insert_with(read_boot_clock);
    }

    fn extend(&mut self, safe_until: Duration) {
        self.safe_until = self.safe_until.max(safe_until);
    }
}

fn lock(lease: &Mutex<Lease>) -> MutexGuard<'_, Lease> {
    lease.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A timer with which the kernel continues a stopped keeper. `killall -STOP kv-demo` stops both the keeper and its parent,
/// but not the command.
struct Watchdog(Timer);

impl Watchdog {
    fn new() -> io::Result<Self> {
        let event =
            SigEvent::new(SigevNotify::SigevSignal { signal: Signal::SIGCONT, si_value: 0 });
        Ok(Self(Timer::new(ClockId::CLOCK_MONOTONIC, event)?))
    }

    /// Postpones the next signal. A stop would discard a signal that is pending, so none should fire while the keeper runs.
    fn restart(&mut self) -> io::Result<()> {
        let expiration = Expiration::Interval(WATCHDOG_INTERVAL.into());
        Ok(self.0.set(expiration, TimerSetTimeFlags::empty())?)
    }
}

/// An event that wakes the keeper's main thread.
#[derive(Debug)]
enum KeeperEvent {
    Update(Update),
    ChildChanged,
    ParentDied,
}

fn run_keeper(
    blocked: BlockedSignals,
    input: RawFd,
    output: RawFd,
    client: &Client,
) -> io::Result<()> {
    let mut input = BufReader::new(pipes::take_inherited(input, false)?);
    let mut output = pipes::take_inherited(output, true)?;
    let held: HeldLock = pipes::receive(&mut input).ok_or_else(|| io::Error::other(KILLED))?;
    let last_heartbeat = read_boot_clock();
    let lease = Lease { safe_until: held.safe_until, last_heartbeat, deleted_at: None };
    // The whole process group may have been stopped since the lock was acquired.
    if let Some(verdict) = lease.loss() {
        pipes::send(&mut output, &verdict);
        return Ok(());
    }
    let mut watchdog = Watchdog::new()?;
    // The command inherits the caller's signal mask and process group, so the keeper changes both only afterwards.
    blocked.unblock()?;
    let mut command = helper::helper_process(&Part::Command(Pid::this()));
    let mut job = Job::start_with_descendants(&mut command)?;
    SigSet::all().thread_block()?;
    let lease = Arc::new(Mutex::new(lease));
    leave_callers_group(&lease)?;

    let events = listen(input)?;
    let session = held.session.clone();
    // The parent process reports an outage, and a keeper must never wait for standard error.
    stand_in(client.clone().on_silence(|_| {}), held, &lease)?;
    let verdict = supervise(&mut job, &events, &lease, &mut watchdog)?;
    // Without a command, the lock of a stopped parent may expire.
    drop(lease);
    if let Some(verdict) = verdict {
        pipes::send(&mut output, &verdict);
        // The parent kills this process when it has the verdict, unless one signal has killed both it and the command.
        events.iter().find(|event| matches!(event, KeeperEvent::ParentDied));
    }
    end_session(&session, client);
    Ok(())
}

/// Moves the keeper to a process group of its own, without changing how the terminal treats the command.
///
/// The kernel never stops an *orphaned* group for the terminal, because no shell could resume the group. Ctrl-Z has no effect
/// there, and a prompt in the background fails. A group is orphaned unless a member has a parent in another group of the
/// same session, and the keeper is the command's parent.
fn leave_callers_group(lease: &Arc<Mutex<Lease>>) -> io::Result<()> {
    let callers_group = getpgrp();
    // Under `ssh -t HOST COMMAND`, a keeper within the session would let Ctrl-Z stop the command for good.
    if is_orphaned(callers_group) {
        setsid()?;
        return Ok(());
    }
    // A keeper outside the session would orphan the group that a command such as `timeout` creates.
    setpgid(Pid::this(), Pid::this())?;
    // The kernel hangs up on a stopped group whose shell has died. It now takes the keeper for a shell, so the keeper must do
    // that, or the lock would be held forever. The last heartbeat identifies a stop.
    let stop_with_shell = Cell::new(None);
    repeat_without_parent("shell", lease, SHELL_CHECK_INTERVAL, move |lease| {
        let stop = Some(lock(lease).last_heartbeat);
        if !is_orphaned(callers_group) {
            stop_with_shell.set(stop);
        } else if stop_with_shell.take() == stop {
            let _ = killpg(callers_group, Signal::SIGHUP);
            let _ = killpg(callers_group, Signal::SIGCONT);
        }
    })
}

/// Starts the threads that turn the parent's messages and `SIGCHLD` into events.
fn listen(mut input: BufReader<File>) -> io::Result<Receiver<KeeperEvent>> {
    let (sender, events) = mpsc::channel();
    let on_child = sender.clone();
    thread::Builder::new().name("parent".to_owned()).spawn(move || {
        while let Some(update) = pipes::receive(&mut input) {
            let _ = sender.send(KeeperEvent::Update(update));
        }
        let _ = sender.send(KeeperEvent::ParentDied);
    })?;
    thread::Builder::new().name("children".to_owned()).spawn(move || {
        // The watchdog fires again only after its last signal has been received.
        while let Ok(signal) = (Signal::SIGCHLD | Signal::SIGCONT).wait() {
            if signal == Signal::SIGCHLD {
                let _ = on_child.send(KeeperEvent::ChildChanged);
            }
        }
    })?;
    Ok(events)
}

/// Waits until the command has ended, or ends it. Returns `None` if the parent process has died.
fn supervise(
    job: &mut Job,
    events: &Receiver<KeeperEvent>,
    lease: &Mutex<Lease>,
    watchdog: &mut Watchdog,
) -> io::Result<Option<Verdict>> {
    let mut leftovers = Leftovers::default();
    let has_parent = Cell::new(true);
    // The key may be deleted, or the parent may die, while the command is being ended for another reason.
    let is_overdue = || {
        let mut lease = lock(lease);
        for event in events.try_iter() {
            match event {
                KeeperEvent::Update(Update::Deleted) => lease.on_deleted(),
                KeeperEvent::ParentDied => has_parent.set(false),
                KeeperEvent::Update(_) | KeeperEvent::ChildChanged => {}
            }
        }
        lease.deleted_at.is_some_and(|at| read_boot_clock() >= at + KILL_AFTER_DELETION)
    };
    loop {
        watchdog.restart()?;
        // All waiting events come first, because one of them may extend the lease.
        for event in events.recv_timeout(POLL_INTERVAL).into_iter().chain(events.try_iter()) {
            match event {
                KeeperEvent::Update(Update::SafeUntil(time)) => {
                    let mut lease = lock(lease);
                    lease.extend(time);
                    lease.last_heartbeat = read_boot_clock();
                }
                KeeperEvent::Update(Update::Deleted) => lock(lease).on_deleted(),
                KeeperEvent::Update(Update::Signal(signal)) => {
                    leftovers.on_signal(signal);
                    job.forward(signal);
                }
                KeeperEvent::ChildChanged if job.try_wait()?.is_none() => job.reap_orphans(),
                KeeperEvent::ChildChanged => {}
                KeeperEvent::ParentDied => {
                    announce_end(KILLED);
                    job.end_by(is_overdue);
                    return Ok(None);
                }
            }
        }
        let loss = lock(lease).loss();
        if let Some(status) = job.try_wait()? {
            if leftovers.settle(job, status, loss.is_none(), is_overdue) {
                return Ok(has_parent.get().then(|| Verdict::Ended(status.into_raw())));
            }
        } else if let Some(loss) = loss {
            announce_end("the lock is lost");
            let verdict = if job.end_by(is_overdue) { loss } else { Verdict::Survived };
            return Ok(has_parent.get().then_some(verdict));
        }
    }
}

/// Starts the threads that renew the session and check the lock whenever the parent's heartbeats are missing. Each has a
/// thread, so that a slow check cannot delay a renewal. Both end when the `lease` is dropped.
fn stand_in(client: Client, held: HeldLock, lease: &Arc<Mutex<Lease>>) -> io::Result<()> {
    let HeldLock { session, key, token, ttl, .. } = held;
    let (renewer, path) = (client.clone(), format!("session/renew/{session}"));
    repeat_without_parent("renew", lease, ttl / 20, move |lease| {
        // The servers count from a later moment, so the time of sending errs on the safe side.
        let now = read_boot_clock();
        // The keeper renews no lease that has run out. After a suspend, the parent has given the session up, and a successful
        // renewal could keep the command running.
        let is_due = (now..now + ttl * 2 / 3).contains(&lock(lease).safe_until);
        if is_due && renewer.ask_path("PUT", &path, "").is_ok() {
            lock(lease).extend(now + ttl);
        }
    })?;
    repeat_without_parent("watch", lease, CHECK_INTERVAL, move |lease| {
        if matches!(client.is_held(&key, token), Ok(false)) {
            lock(lease).on_deleted();
        }
    })
}

/// Starts a thread that calls `task`, with a pause after each call, while the parent's heartbeats are missing.
fn repeat_without_parent(
    name: &str,
    lease: &Arc<Mutex<Lease>>,
    pause: Duration,
    task: impl Fn(&Mutex<Lease>) + Send + 'static,
) -> io::Result<()> {
    let lease = Arc::downgrade(lease);
    let repeat = move || {
        while let Some(lease) = lease.upgrade() {
            let is_missing = read_boot_clock() > lock(&lease).last_heartbeat + HEARTBEAT_TIMEOUT;
            if is_missing {
                task(&lease);
            }
            drop(lease);
            thread::sleep(if is_missing { pause } else { POLL_INTERVAL });
        }
    };
    thread::Builder::new().name(name.to_owned()).spawn(repeat).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_survives_formatting_and_parsing() {
        let parent = Pid::from_raw(7);
        let closer = Part::Closer(parent, "a-b".to_owned());
        for part in [closer, Part::Keeper("6".parse().unwrap(), 3, 4), Part::Command(parent)] {
            assert_eq!(part.to_string().parse(), Ok(part));
        }
    }
}
