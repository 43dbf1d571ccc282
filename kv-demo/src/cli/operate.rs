//! Arguments of the commands that operate a running node.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kv_admin::operate::{self, KeyClient, OperateError};
use kv_config::SeedAddr;
use kv_config::keys::KeyChange;
use kv_terminal::exit::ChangeOutput;

use super::client::format;
use super::{HTTP_DEFAULT, values};

#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Address of the node's HTTP API
    #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT)]
    http: SeedAddr,
    /// Timeout for each address, at most 60s
    #[arg(long, value_name = "TIME", value_parser = values::millis, default_value = "10s")]
    timeout: u32,
    /// Members of the cluster to join, in the forms that `kv-demo node --join` takes
    #[arg(value_name = "[NAME/]HOST[:PORT]|_SERVICE")]
    seeds: Vec<String>,
}

impl JoinArgs {
    pub(crate) fn run(&self) -> Result<(), OperateError> {
        operate::join(&self.http, &self.seeds, millis(self.timeout), format(), &mut ChangeOutput)
    }
}

#[derive(Debug, Args)]
pub(crate) struct ForgetArgs {
    /// Address of the node's HTTP API
    #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT)]
    http: SeedAddr,
    /// Name of the member, as shown by `kv-demo members`, or a seed for which a new store waits
    #[arg(value_name = "NAME")]
    name: String,
}

impl ForgetArgs {
    pub(crate) fn run(&self) -> Result<(), OperateError> {
        operate::forget(&self.http, &self.name, format(), &mut ChangeOutput)
    }
}

#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// Address of the node's HTTP API
    #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT)]
    http: SeedAddr,
    /// Maximum time to wait until the node has left and stopped
    #[arg(long, value_name = "TIME", value_parser = values::millis, default_value = "30s")]
    timeout: u32,
    /// Succeed only once another node has all keys, so that you can delete this node's --data-dir afterwards
    #[arg(long)]
    pub(crate) decommission: bool,
}

impl LeaveArgs {
    /// Makes the node leave, and returns whether it has given up keys or messages.
    pub(crate) fn run(&self) -> Result<bool, OperateError> {
        let out = &mut ChangeOutput;
        operate::leave(&self.http, millis(self.timeout), self.decommission, format(), out)
    }
}

#[derive(Debug, Args)]
pub(crate) struct KeysArgs {
    /// Address of the HTTP API of a node, or of a cell's server
    #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT, global = true)]
    http: SeedAddr,
    /// File with one of the member's current keys, as proof that you may change them without a token. By default, the
    /// command reads the key file of a member on this machine
    #[arg(long, value_name = "FILE", global = true)]
    encrypt_key_file: Option<PathBuf>,
    #[command(subcommand)]
    command: KeysCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Show the fingerprints of the node's keys, the primary key first. The keys are never shown; the node's
    /// key file contains them
    List,
    /// Add a key for decryption
    Install {
        /// File with a key in base64, as printed by `kv-demo keygen`; `-` for standard input
        #[arg(value_name = "FILE|-")]
        file: PathBuf,
    },
    /// Make an installed key the primary key, which encrypts
    Use {
        /// Fingerprint as shown by `kv-demo keys list`, or its first digits
        fingerprint: String,
        /// Continue although chats or embedded cell servers are members, which cannot change their keys
        #[arg(long)]
        force: bool,
    },
    /// Remove a key. Messages that are still encrypted with it can no longer be read
    Remove {
        /// Fingerprint as shown by `kv-demo keys list`, or its first digits
        fingerprint: String,
        /// Continue although chats or embedded cell servers are members, which cannot change their keys
        #[arg(long)]
        force: bool,
    },
}

impl KeysArgs {
    /// Returns whether the command only reads.
    pub(crate) const fn is_reading(&self) -> bool {
        matches!(self.command, KeysCommand::List)
    }

    pub(crate) fn run(&self) -> Result<(), OperateError> {
        let (addr, out) = (&self.http, &mut ChangeOutput);
        let client = || KeyClient::new(addr, self.encrypt_key_file.as_deref(), format());
        match &self.command {
            KeysCommand::List => operate::list_keys(addr, format(), out),
            KeysCommand::Install { file } => client()?.install(file, out),
            KeysCommand::Use { fingerprint, force } => {
                client()?.change(&KeyChange::Use(fingerprint.clone()), *force, out)
            }
            KeysCommand::Remove { fingerprint, force } => {
                client()?.change(&KeyChange::Remove(fingerprint.clone()), *force, out)
            }
        }
    }
}

fn millis(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}
