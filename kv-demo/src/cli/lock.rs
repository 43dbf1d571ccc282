//! `kv-demo lock`.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::ExitStatus;
use std::time::Duration;

#[cfg(target_os = "linux")]
use crate::cell::lock::keeper::Part;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use rumormill_lock::blocking::Mode;

use super::cell::CellAddrArgs;
use super::values;
use crate::cell::lock::{LockError, LockedCommand};

/// Default of `--wait` in milliseconds.
const WAIT_DEFAULT_MS: u32 = 3_600_000;

#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    #[command(flatten)]
    cell: CellAddrArgs,
    /// Maximum time to wait in the queue; 0 tries once [default: 1h, or 0 with --hold]
    #[arg(long, value_name = "TIME", value_parser = values::pause)]
    wait: Option<u32>,
    /// Keep the lock for at least this time, so that a short cron job on several machines runs once
    ///
    /// Put the same line into the crontab of each machine:
    ///
    /// 0 * * * * kv-demo lock --hold 5m jobs/report -- ./report.sh
    ///
    /// The first machine runs the command, and keeps the lock until TIME has passed since it got the
    /// lock, also if the command fails. The other machines skip the command and exit with 75, without
    /// a message that cron would mail. Choose a TIME above the clock skew and below the job's period.
    /// Ctrl-C or SIGTERM releases the lock early. If this process is killed after the command has
    /// ended, the lock expires after --ttl.
    #[arg(long, value_name = "TIME", value_parser = values::millis, conflicts_with = "read")]
    hold: Option<u32>,
    /// Time after which the lock expires if this machine dies or loses its connection; at least 2s
    #[arg(long, value_name = "TIME", value_parser = values::millis, default_value = "15s")]
    ttl: u32,
    /// Take the lock in shared mode, together with other readers
    #[arg(long)]
    read: bool,
    /// Role of this helper process; used by the program itself
    #[cfg(target_os = "linux")]
    #[arg(long, hide = true, overrides_with = "part")]
    part: Option<Part>,
    /// Key of the lock
    #[arg(value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    key: String,
    /// Command to run, after `--`
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,
}

impl LockArgs {
    /// Returns whether this process is a helper that another `kv-demo lock` has started.
    pub(crate) const fn is_helper(&self) -> bool {
        cfg_select! {
            target_os = "linux" => self.part.is_some(),
            _ => false,
        }
    }

    /// Explains why the command fails, if servers of another kind answer at the given addresses.
    pub(crate) fn wrong_port(&self) -> Option<String> {
        if self.is_helper() {
            return None;
        }
        self.cell.wrong_port()
    }

    /// Returns whether a lock that is taken deserves no message. With `--hold`, all machines but one find the lock
    /// taken at every run, and cron would mail each message.
    pub(crate) fn skips_silently(&self) -> bool {
        self.hold.is_some() && self.wait_ms() == 0 && !io::stderr().is_terminal()
    }

    /// Returns the maximum time in the queue. With `--hold`, a machine that waited would run the job a second time.
    fn wait_ms(&self) -> u32 {
        self.wait.unwrap_or(if self.hold.is_some() { 0 } else { WAIT_DEFAULT_MS })
    }

    pub(crate) fn run(&self) -> Result<ExitStatus, LockError> {
        #[cfg(target_os = "linux")]
        if let Some(part) = &self.part {
            return part.run(&self.cell.client(), &self.command);
        }
        let millis = |millis: u32| Duration::from_millis(millis.into());
        let command = LockedCommand {
            key: self.key.clone(),
            mode: if self.read { Mode::Read } else { Mode::Write },
            timeout: millis(self.wait_ms()),
            hold: millis(self.hold.unwrap_or_default()),
            ttl: millis(self.ttl),
            command: self.command.clone(),
        };
        command.run(&self.cell.client())
    }
}
