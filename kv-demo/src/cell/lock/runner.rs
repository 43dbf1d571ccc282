//! Runs the command of `kv-demo lock`, and ends it if the lock is lost.
//!
//! On Linux a [keeper](super::keeper) does both, so that the command cannot outlast the lock even if this process is
//! stopped or killed. On other systems this process does so itself.

use std::process::ExitStatus;

use kv_terminal::child::Signal;

#[cfg(not(target_os = "linux"))]
pub(super) use self::direct::DirectRunner as Runner;
#[cfg(target_os = "linux")]
pub(super) use self::kept::KeeperRunner as Runner;

/// An event that wakes the thread which waits for the command.
#[derive(Debug)]
pub(super) enum Wakeup {
    Signal(Signal),
    /// The keeper has sent its verdict, or has died.
    #[cfg(target_os = "linux")]
    Keeper,
}

/// The way in which a command has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    /// The command has ended under the lock.
    Finished(ExitStatus),
    /// The command was ended, because the session may have expired.
    Expired,
    /// The command was ended, because the lock's key was deleted.
    Deleted,
    /// The lock is lost, but a process of the command could not be ended.
    Survived,
}

#[cfg(target_os = "linux")]
mod kept {
    use std::io::{self, BufReader, PipeWriter};
    use std::os::fd::AsRawFd as _;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::ExitStatus;
    use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
    use std::time::Duration;

    use kv_terminal::child::{BlockedSignals, Job, Signal, Witness, helper};
    use nix::unistd::dup;
    use rumormill_lock::blocking::Session;

    use super::super::keeper::Part;
    use super::super::pipes::{self, HeldLock, Update, Verdict, read_boot_clock};
    use super::super::{KEY, LockedCommand, TOKEN};
    use super::{Ending, Wakeup};

    /// A keeper with the command below it.
    #[derive(Debug)]
    pub(crate) struct KeeperRunner {
        keeper: Job,
        witness: Witness,
        updates: PipeWriter,
        /// Disconnects without a message if the keeper dies.
        verdict: Receiver<Verdict>,
    }

    /// Returns the time by [`read_boot_clock`] until which the session cannot expire, if that time is still ahead.
    fn safe_until(session: &Session) -> Option<Duration> {
        // The clock is read first, so that a pause between the two calls errs on the safe side.
        let now = read_boot_clock();
        Some(session.safe_for()).filter(|left| !left.is_zero()).map(|left| now + left)
    }

    impl KeeperRunner {
        pub(in super::super) fn start(
            locked: &LockedCommand,
            session: &Session,
            token: u64,
            wakeups: Sender<Wakeup>,
        ) -> io::Result<Self> {
            let (keepers_input, mut updates) = io::pipe()?;
            let (verdicts, keepers_output) = io::pipe()?;
            let (sender, verdict) = mpsc::channel();
            let receive = move || {
                if let Some(verdict) = pipes::receive(&mut BufReader::new(verdicts)) {
                    let _ = sender.send(verdict);
                }
                drop(sender);
                let _ = wakeups.send(Wakeup::Keeper);
            };
            std::thread::Builder::new().name("keeper".to_owned()).spawn(receive)?;
            // Unlike the originals, these copies are inherited by a child process.
            let (input, output) = (dup(keepers_input)?, dup(keepers_output)?);
            let blocked = BlockedSignals::of_this_process();
            let part = Part::Keeper(blocked, input.as_raw_fd(), output.as_raw_fd());
            let mut command = helper::helper_process(&part);
            command.env(TOKEN, token.to_string()).env(KEY, &locked.key);
            let keeper = Job::start_with_descendants(&mut command)?;
            drop((input, output));
            let held = HeldLock {
                session: session.id().to_owned(),
                key: locked.key.clone(),
                token,
                ttl: locked.ttl,
                safe_until: safe_until(session).unwrap_or_default(),
            };
            pipes::send(&mut updates, &held);
            Ok(Self { keeper, witness: Witness::start(), updates, verdict })
        }

        pub(in super::super) fn forward(&mut self, signal: Signal) {
            pipes::send(&mut self.updates, &Update::Signal(self.witness.examine(signal)));
        }

        /// Tells the keeper the state of the lock. Returns how the command has ended, if it has.
        pub(in super::super) fn poll(
            &mut self,
            session: &Session,
            is_deleted: bool,
        ) -> io::Result<Option<Ending>> {
            self.witness.forget_strays();
            let verdict = match self.verdict.try_recv() {
                Ok(verdict) => verdict,
                Err(TryRecvError::Disconnected) => return self.outlive_keeper(),
                Err(TryRecvError::Empty) => {
                    if is_deleted {
                        pipes::send(&mut self.updates, &Update::Deleted);
                    } else if let Some(time) = safe_until(session) {
                        pipes::send(&mut self.updates, &Update::SafeUntil(time));
                    }
                    return Ok(None);
                }
            };
            // The keeper would release the lock when the pipe closes, but `--hold` may keep the lock for longer.
            self.keeper.kill();
            Ok(Some(match verdict {
                Verdict::Ended(status) => Ending::Finished(ExitStatus::from_raw(status)),
                Verdict::Expired => Ending::Expired,
                Verdict::Deleted => Ending::Deleted,
                Verdict::Survived => Ending::Survived,
            }))
        }

        /// Ends the processes that a dead keeper has left behind. The keeper's status stands in for the command's.
        fn outlive_keeper(&mut self) -> io::Result<Option<Ending>> {
            let status = self.keeper.try_wait()?;
            if status.is_some() {
                // The witness is a descendant too, and would hold out against SIGTERM.
                self.witness.dismiss();
                self.keeper.end();
            }
            Ok(status.map(Ending::Finished))
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod direct {
    use std::io;
    use std::process::Command;
    use std::sync::mpsc::Sender;

    use kv_terminal::child::{Job, Signal};
    use rumormill::Instant;
    use rumormill_lock::Standing;
    use rumormill_lock::blocking::Session;
    use rumormill_net::Clock;

    use super::super::leftovers::{Leftovers, announce_end};
    use super::super::{KEY, KILL_AFTER_DELETION, LockedCommand, TOKEN};
    use super::{Ending, Wakeup};

    /// A command that is a child of this process, and survives if this process is killed.
    #[derive(Debug)]
    pub(crate) struct DirectRunner {
        job: Job,
        leftovers: Leftovers,
    }

    impl DirectRunner {
        pub(in super::super) fn start(
            locked: &LockedCommand,
            _: &Session,
            token: u64,
            _: Sender<Wakeup>,
        ) -> io::Result<Self> {
            let mut command = Command::new(&locked.command[0]);
            command.args(&locked.command[1..]).env(TOKEN, token.to_string()).env(KEY, &locked.key);
            let job = Job::start_with_descendants(&mut command)?;
            Ok(Self { job, leftovers: Leftovers::default() })
        }

        pub(in super::super) fn forward(&mut self, signal: Signal) {
            self.leftovers.on_signal(signal);
            self.job.forward(signal);
        }

        /// Ends the command if the lock is lost. Returns how the command has ended, if it has.
        pub(in super::super) fn poll(
            &mut self,
            session: &Session,
            is_deleted: bool,
        ) -> io::Result<Option<Ending>> {
            let (job, began) = (&mut self.job, Clock::start());
            let is_overdue = || is_deleted && began.now() >= Instant::ZERO + KILL_AFTER_DELETION;
            let is_held = !is_deleted && session.standing() == Standing::Safe;
            if let Some(status) = job.try_wait()? {
                let is_settled = self.leftovers.settle(job, status, is_held, is_overdue);
                return Ok(is_settled.then_some(Ending::Finished(status)));
            }
            if is_held {
                return Ok(None);
            }
            announce_end("the lock is lost");
            if !job.end_by(is_overdue) {
                return Ok(Some(Ending::Survived));
            }
            Ok(Some(if is_deleted { Ending::Deleted } else { Ending::Expired }))
        }
    }
}
