//! `kv-demo run`: registers a command as a service while it runs.
//!
//! The command shares the terminal and the process group of this program, as with `env` or `nice`. On Linux
//! nothing is left behind if this program is killed: the kernel sends a signal to the command, and a helper
//! process deregisters the service at once and kills the command if it does not end.

use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_admin::client::{NodeClient, RequestError};
use kv_admin::services::{self, RENEW_EVERY, ServiceDefinition};
use kv_terminal::child::{self, Job, POLL_INTERVAL, Signal, Witness};
#[cfg(target_os = "linux")]
use kv_terminal::child::{BlockedSignals, helper};
use kv_terminal::terminal::tell;
#[cfg(target_os = "linux")]
use nix::unistd::Pid;
use thiserror::Error;

#[cfg(target_os = "linux")]
pub(crate) use self::parts::Part;

/// Interval at which the state of the command is checked. On Unix, `SIGCHLD` reports the command's end at once, and
/// the checks only find a prompt that needs the terminal.
const CHECK_INTERVAL: Duration =
    if cfg!(unix) { Duration::from_millis(250) } else { POLL_INTERVAL };

/// A command and the service that it provides.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) client: NodeClient,
    pub(crate) service: ServiceDefinition,
    pub(crate) command: Vec<OsString>,
}

/// Reason why the command could not run.
#[derive(Debug, Error)]
pub(crate) enum RunError {
    /// The node could not be reached, or refused the service.
    #[error(transparent)]
    Node(#[from] RequestError),
    /// The command could not be started.
    #[error("{}: {source}", command.display())]
    Command {
        /// Name of the command.
        command: OsString,
        /// Error of the operating system.
        source: io::Error,
    },
    /// Signals could not be blocked, or a process or thread could not be started.
    #[error("signals cannot be handled, or a process cannot be started: {0}")]
    System(#[from] io::Error),
}

/// Whether the command has ended, so that the service must not be renewed.
type HasEnded = Arc<Mutex<bool>>;

fn lock(has_ended: &HasEnded) -> MutexGuard<'_, bool> {
    has_ended.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Run {
    /// Registers the service, runs the command and deregisters the service. Returns the exit status of the
    /// command.
    pub(crate) fn run(self) -> Result<ExitStatus, RunError> {
        let (sender, signals) = mpsc::channel();
        child::on_signal(move |signal| {
            let _ = sender.send(signal);
        })?;
        let registered = services::renew(&self.client, &self.service);
        // A Ctrl-C during the registration has reached no command, so the command must not start.
        if let Some(signal) = signals.try_iter().find(|signal| signal.is_fatal()) {
            if registered.is_ok() {
                self.deregister();
            }
            signal.die();
        }
        registered?;
        let ended = self.run_registered(&signals);
        self.deregister();
        // Likewise, only this process can pass on a Ctrl-C during the deregistration to a calling script.
        signals.try_iter().filter(|signal| signal.is_interrupt()).for_each(Signal::act_by_default);
        ended
    }

    fn deregister(&self) {
        // The node may have stopped, or may have removed the service already.
        if let Err(RequestError::Refused { reason }) =
            services::release(&self.client, self.service.id(), std::process::id())
        {
            tell(format!("kv-demo: the service was not deregistered: {reason}"));
        }
    }

    fn run_registered(&self, signals: &Receiver<Signal>) -> Result<ExitStatus, RunError> {
        let failed = |source| RunError::Command { command: self.command[0].clone(), source };
        let mut job = Job::start(&mut self.process()).map_err(failed)?;
        let mut witness = Witness::start();
        #[cfg(target_os = "linux")]
        let _cleanup = helper::CleanupProcess::start(&self.cleanup(&job))?;
        let has_ended = self.keep_registered()?;
        let ended = loop {
            if let Some(ended) = job.try_wait().transpose() {
                break ended;
            }
            if let Ok(signal) = signals.recv_timeout(CHECK_INTERVAL) {
                job.forward(witness.examine(signal));
            }
            witness.forget_strays();
        };
        // These signals came while the command ran, and the command has decided what they mean.
        signals.try_iter().for_each(drop);
        *lock(&has_ended) = true;
        Ok(ended?)
    }

    /// Builds a helper process that becomes the command.
    #[cfg(target_os = "linux")]
    fn process(&self) -> Command {
        helper::helper_process(&Part::Command(Pid::this(), BlockedSignals::of_this_process()))
    }

    /// Builds the command, which survives if this process is killed.
    #[cfg(not(target_os = "linux"))]
    fn process(&self) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        command
    }

    /// Helper process that ends the command and deregisters the service if this process is killed.
    #[cfg(target_os = "linux")]
    fn cleanup(&self, job: &Job) -> Part {
        Part::Closer(
            Pid::this(),
            Pid::from_raw(job.id().cast_signed()),
            self.service.id().to_owned(),
        )
    }

    /// Starts a thread that renews the service while the command runs.
    fn keep_registered(&self) -> io::Result<HasEnded> {
        let has_ended = HasEnded::default();
        let (flag, service) = (Arc::clone(&has_ended), self.service.clone());
        let client = self.client.clone();
        let renew = move || {
            let mut last_refusal = None;
            loop {
                std::thread::sleep(RENEW_EVERY);
                let has_ended = lock(&flag);
                if *has_ended {
                    return;
                }
                match services::renew(&client, &service) {
                    Ok(()) => last_refusal = None,
                    Err(RequestError::Refused { reason })
                        if last_refusal.as_ref() != Some(&reason) =>
                    {
                        tell(format!(
                            "kv-demo: the service cannot be renewed, and will turn critical: {reason}"
                        ));
                        last_refusal = Some(reason);
                    }
                    // Other errors are ignored, since the node may be restarting.
                    Err(_) => {}
                }
            }
        };
        std::thread::Builder::new().name("renew".to_owned()).spawn(renew)?;
        Ok(has_ended)
    }
}

/// Helper processes of `kv-demo run`, each tied to the life of its parent.
#[cfg(target_os = "linux")]
mod parts {
    use core::fmt;
    use core::str::FromStr;
    use std::process::ExitStatus;

    use kv_admin::services;
    use kv_terminal::child::{BlockedSignals, KILL_AFTER, helper};
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;

    use super::{Run, RunError};

    /// Error for a command whose parent process ended before it started.
    const KILLED: &str = "`kv-demo run` was killed";

    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) enum Part {
        /// Unblocks the signals, and becomes the command.
        Command(Pid, BlockedSignals),
        /// Deregisters the service with this id if the parent process is killed, and kills the command if it
        /// does not end.
        Closer(Pid, Pid, String),
    }

    impl fmt::Display for Part {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            match self {
                Self::Command(parent, blocked) => write!(f, "command,{parent},{blocked}"),
                Self::Closer(parent, command, id) => write!(f, "closer,{parent},{command},{id}"),
            }
        }
    }

    impl FromStr for Part {
        type Err = &'static str;

        fn from_str(text: &str) -> Result<Self, Self::Err> {
            let words: Vec<&str> = text.splitn(4, ',').collect();
            let pid = |word: &str| word.parse().map(Pid::from_raw);
            match *words {
                ["command", parent, blocked] => {
                    pid(parent).and_then(|parent| Ok(Self::Command(parent, blocked.parse()?)))
                }
                ["closer", parent, command, id] => pid(parent)
                    .and_then(|parent| Ok(Self::Closer(parent, pid(command)?, id.to_owned()))),
                _ => return Err("this is only for the program itself"),
            }
            .map_err(|_| "this is only for the program itself")
        }
    }

    impl Part {
        pub(crate) fn run(&self, run: &Run) -> Result<ExitStatus, RunError> {
            match self {
                Self::Command(parent, blocked) => {
                    blocked.unblock()?;
                    let source =
                        helper::exec_command(*parent, Signal::SIGTERM, &run.command, KILLED);
                    Err(RunError::Command { command: run.command[0].clone(), source })
                }
                Self::Closer(parent, command, id) => {
                    helper::wait_for_parent(*parent)?;
                    let _ = services::release(&run.client, id, parent.as_raw().cast_unsigned());
                    std::thread::sleep(KILL_AFTER);
                    let _ = kill(*command, Signal::SIGKILL);
                    Ok(ExitStatus::default())
                }
            }
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_part_survives_formatting_and_parsing() {
            let (parent, command) = (Pid::from_raw(7), Pid::from_raw(8));
            for part in [
                Part::Command(parent, "6".parse().unwrap()),
                Part::Closer(parent, command, "web,1".to_owned()),
            ] {
                assert_eq!(part.to_string().parse(), Ok(part));
            }
            assert!("closer,7".parse::<Part>().is_err());
        }
    }
}
