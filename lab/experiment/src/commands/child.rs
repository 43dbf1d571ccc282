//! `kv-demo child`: a process started by experiments.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use kv_config::exit::Outcome;

use crate::agent::job::Job;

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
    /// Task of the process
    job: Job,
}

impl ChildArgs {
    pub(super) fn run(&self) -> Outcome {
        crate::child::run_with_paths(&self.job, self.bind, &self.dir, self.follow_paths)
    }
}
