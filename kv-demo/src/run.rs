//! `kv-demo run`: registers a command as a service while it runs.
//!
//! The command shares the terminal and the process group of this program, as with `env` or `nice`. On Linux
//! nothing is left behind if this program is killed: the kernel sends a signal to the command, and a helper
//! process deregisters the service at once and kills the command if it does not end.

use std::io;
#[cfg(not(target_os = "linux"))]
use std::process::Command;
use std::process::{Child, ExitStatus};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kv_admin::members::{NodeClient, RequestError};
use kv_admin::services::{self, RENEW_EVERY, ServiceDefinition};
use kv_config::terminal::tell;
#[cfg(target_os = "linux")]
use nix::unistd::Pid;
use thiserror::Error;

#[cfg(target_os = "linux")]
pub(crate) use self::parts::Part;

/// A command and the service that it provides.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) client: NodeClient,
    pub(crate) service: ServiceDefinition,
    pub(crate) command: Vec<String>,
}

/// Reason why the command could not run.
#[derive(Debug, Error)]
pub(crate) enum RunError {
    /// The node could not be reached, or refused the service.
    #[error(transparent)]
    Node(#[from] RequestError),
    /// The command could not be started.
    #[error("{command}: {source}")]
    Command {
        /// Name of the command.
        command: String,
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
    ///
    /// # Errors
    ///
    /// [`RunError`]
    pub(crate) fn run(self) -> Result<ExitStatus, RunError> {
        let signals = Signals::block()?;
        services::renew(&self.client, &self.service)?;
        let ended = self.run_registered(&signals);
        // The node may have stopped, or may have removed the service already.
        if let Err(RequestError::Refused { reason }) =
            services::release(&self.client, self.service.id(), std::process::id())
        {
            tell(format!("kv-demo: the service was not deregistered: {reason}"));
        }
        ended
    }

    fn run_registered(&self, signals: &Signals) -> Result<ExitStatus, RunError> {
        let mut child = self.start(signals)?;
        #[cfg(target_os = "linux")]
        let _cleanup = kv_config::parts::CleanupProcess::start(&self.cleanup(&child)?)?;
        let has_ended = self.keep_registered()?;
        let ended = signals.wait(&mut child);
        *lock(&has_ended) = true;
        Ok(ended?)
    }

    fn start(&self, signals: &Signals) -> Result<Child, RunError> {
        // The helper process unblocks the signals before it becomes the command.
        #[cfg(target_os = "linux")]
        let (_, child) =
            (signals, kv_config::parts::helper_process(&Part::Command(Pid::this())).spawn());
        #[cfg(not(target_os = "linux"))]
        let child =
            signals.free_for(|| Command::new(&self.command[0]).args(&self.command[1..]).spawn());
        let failed = |source| RunError::Command { command: self.command[0].clone(), source };
        child.map_err(failed)
    }

    /// Helper process that ends the command and deregisters the service if this process is killed.
    #[cfg(target_os = "linux")]
    fn cleanup(&self, command: &Child) -> io::Result<Part> {
        let command = Pid::from_raw(i32::try_from(command.id()).map_err(io::Error::other)?);
        Ok(Part::Closer(Pid::this(), command, self.service.id().to_owned()))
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

/// Signals that are forwarded to the command.
#[cfg(unix)]
#[derive(Debug)]
struct Signals(nix::sys::signal::SigSet);

#[cfg(unix)]
impl Signals {
    /// Blocks the signals, so that they can be waited for.
    fn block() -> io::Result<Self> {
        use nix::sys::signal::{SigSet, Signal};
        let meant = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];
        let all = SigSet::from_iter(meant.into_iter().chain([Signal::SIGCHLD]));
        all.thread_block()?;
        Ok(Self(all))
    }

    /// Starts a process that does not inherit the blocked signals.
    #[cfg(not(target_os = "linux"))]
    fn free_for<T>(&self, start: impl FnOnce() -> T) -> T {
        // Signals that could be blocked can also be unblocked.
        let _ = self.0.thread_unblock();
        let started = start();
        let _ = self.0.thread_block();
        started
    }

    /// Waits until the command has ended, and forwards signals to it.
    fn wait(&self, child: &mut Child) -> io::Result<ExitStatus> {
        use nix::sys::signal::{Signal, kill};
        use nix::unistd::{Pid, getpgrp, tcgetpgrp};
        let id = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
        loop {
            if let Some(ended) = child.try_wait()? {
                return Ok(ended);
            }
            let signal = self.0.wait()?;
            // The terminal sends Ctrl-C to the command, too, so it is not forwarded.
            let is_typed = matches!(signal, Signal::SIGINT | Signal::SIGQUIT)
                && tcgetpgrp(io::stdin()) == Ok(getpgrp());
            if signal != Signal::SIGCHLD && !is_typed {
                let _ = kill(id, signal);
            }
        }
    }
}

#[cfg(not(unix))]
#[derive(Debug)]
struct Signals;

#[cfg(not(unix))]
impl Signals {
    #[allow(clippy::unnecessary_wraps, reason = "other systems refuse")]
    fn block() -> io::Result<Self> {
        Ok(Self)
    }

    #[allow(clippy::unused_self, reason = "other systems free their signals")]
    fn free_for<T>(&self, start: impl FnOnce() -> T) -> T {
        start()
    }

    fn wait(&self, child: &mut Child) -> io::Result<ExitStatus> {
        child.wait()
    }
}

/// Helper processes of `kv-demo run`, each tied to the life of its parent.
#[cfg(target_os = "linux")]
mod parts {
    use core::fmt;
    use core::str::FromStr;
    use std::process::ExitStatus;
    use std::time::Duration;

    use kv_admin::services;
    use kv_config::parts;
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;

    use super::{Run, RunError};

    /// Error for a command whose parent process ended before it started.
    const KILLED: &str = "`kv-demo run` was killed";
    /// Time between SIGTERM and SIGKILL.
    const KILL_AFTER: Duration = Duration::from_secs(5);

    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) enum Part {
        /// Becomes the command.
        Command(Pid),
        /// Deregisters the service with this id if the parent process is killed, and kills the command if it
        /// does not end.
        Closer(Pid, Pid, String),
    }

    impl fmt::Display for Part {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            match self {
                Self::Command(parent) => write!(f, "command,{parent}"),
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
                ["command", parent] => pid(parent).map(Self::Command),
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
                Self::Command(parent) => {
                    let source =
                        parts::exec_command(*parent, Signal::SIGTERM, &run.command, KILLED);
                    Err(RunError::Command { command: run.command[0].clone(), source })
                }
                Self::Closer(parent, command, id) => {
                    parts::wait_for_parent(*parent)?;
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
            for part in [Part::Command(parent), Part::Closer(parent, command, "web,1".to_owned())] {
                assert_eq!(part.to_string().parse(), Ok(part));
            }
            assert!("closer,7".parse::<Part>().is_err());
        }
    }
}
