//! `kv-demo lock`.

use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
#[cfg(target_os = "linux")]
use kv_cell::keeper::Part;
use kv_cell::lock::{LockError, LockedCommand};
use rumormill_lock::blocking::Mode;

use super::cell::CellAddrArgs;
use super::values;

#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    #[command(flatten)]
    cell: CellAddrArgs,
    /// Maximum time to wait in the queue; 0 tries once
    #[arg(long, value_name = "TIME", value_parser = values::pause, default_value = "1h")]
    wait: u32,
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
    command: Vec<String>,
}

impl LockArgs {
    /// Returns whether this process is a helper that another `kv-demo lock` has started.
    pub(crate) const fn is_helper(&self) -> bool {
        #[cfg(target_os = "linux")]
        if self.part.is_some() {
            return true;
        }
        false
    }

    /// Explains why the command fails, if servers of another kind answer at the given addresses.
    pub(crate) fn wrong_port(&self) -> Option<String> {
        if self.is_helper() {
            return None;
        }
        self.cell.wrong_port()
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
            timeout: millis(self.wait),
            ttl: millis(self.ttl),
            command: self.command.clone(),
        };
        command.run(&self.cell.client())
    }
}
