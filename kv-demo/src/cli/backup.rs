//! `kv-demo backup`.

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kv_admin::client::NodeClient;
use kv_admin::members::MembersFormat;
use kv_config::SeedAddr;
use kv_terminal::exit::ChangeOutput;
use kv_terminal::terminal::notify_if_slow;

use super::{HTTP_DEFAULT, values};
use crate::cell::backup::{self, is_standard_stream};

/// Maximum time for copying and downloading a store.
const TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// File to write, in the format of a node's store.redb; `-` for standard output
    #[arg(value_name = "FILE|-")]
    file: PathBuf,
    /// Save the store even if the node is not ready or may be cut off. That store may lack the latest writes
    #[arg(long)]
    stale: bool,
    /// Address of the node's HTTP API
    #[arg(long, value_name = "HOST:PORT", value_parser = values::http_addr, default_value = HTTP_DEFAULT)]
    http: SeedAddr,
    /// Output format
    #[arg(long, default_value = "table")]
    format: MembersFormat,
}

impl BackupArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn Error>> {
        if is_standard_stream(&self.file) && io::stdout().is_terminal() {
            return Err("a backup is binary: redirect standard output, or specify a file".into());
        }
        kv_terminal::signals::clean_up_on_signal()?;
        let progress = notify_if_slow("the node is copying its store".to_owned());
        let mut download =
            NodeClient::with_timeout(self.http.clone(), TIMEOUT).backup(self.stale)?;
        drop(progress);
        let is_json = self.format == MembersFormat::Json;
        Ok(backup::save_download(&mut download, &self.file, is_json, &mut ChangeOutput)?)
    }
}
