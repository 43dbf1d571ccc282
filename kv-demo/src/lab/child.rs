//! `kv-demo child`: a process started by experiments.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use kv_demo::agent::job::Job;
use kv_demo::config::server_options::LogLevel;

use crate::{Outcome, log};

#[derive(Debug, Args)]
pub(crate) struct ChildArgs {
    /// IP address to listen on, on free ports
    #[arg(long, value_name = "IP")]
    bind: IpAddr,
    /// Directory for output files
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Task of the process
    job: Job,
}

impl ChildArgs {
    pub(super) fn run(&self) -> Outcome {
        log::init(None, LogLevel::Warn, None);
        kv_demo::child::run(&self.job, self.bind, &self.dir)
    }
}
