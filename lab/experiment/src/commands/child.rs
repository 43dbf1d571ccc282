//! `kv-demo child`: a process started by experiments.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use kv_terminal::exit::Outcome;

use crate::agent::job::Job;
use crate::agent::key::GossipKey;

#[derive(Debug, Args)]
pub struct ChildArgs {
    /// IP address to listen on, on free ports
    #[arg(long, value_name = "IP")]
    bind: IpAddr,
    /// Directory for output files
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Let the node follow paths
    #[arg(long)]
    follow_paths: bool,
    /// Read the gossip key from the first line of standard input
    #[arg(long)]
    read_key: bool,
    /// Task of the process
    job: Job,
}

impl ChildArgs {
    pub(super) fn run(&self) -> Outcome {
        let key = self.read_key.then(GossipKey::read_from_stdin).transpose()?;
        crate::child::run(&self.job, self.bind, &self.dir, self.follow_paths, key.as_ref())
    }
}
