//! Main function of one process of an experiment.

use std::error::Error;
use std::fs::File;
use std::net::IpAddr;
use std::path::Path;

use kv_config::settings::Settings;

use crate::agent::job::{Job, Task, trace_path};
use crate::agent::key::GossipKey;
use crate::experiment::flood;
use crate::subject;
use crate::trace::{TraceFileError, TraceWriter};

/// Runs a task at an address, with its files in a folder, until the coordinator closes standard input. A node
/// encrypts its gossip with `key`.
///
/// # Errors
///
/// Reason for a failure, in one line.
pub(crate) fn run(
    job: &Job,
    bind: IpAddr,
    dir: &Path,
    follows_paths: bool,
    key: Option<&GossipKey>,
) -> Result<(), Box<dyn Error>> {
    match job.task {
        Task::Flood => Ok(flood::run_node(bind)?),
        Task::Node { mode, preset, overrides, trace_format } => {
            let path = trace_path(dir, job.number);
            let file = File::create(&path).map_err(|source| TraceFileError { path, source })?;
            let trace = TraceWriter::new(file, trace_format);
            let mut settings = Settings::new(preset, mode, overrides.obeyed_by(mode));
            settings.wire.keyring = key.map(GossipKey::to_keyring).unwrap_or_default();
            settings.follow_paths = follows_paths;
            Ok(subject::run(&job.name(), bind, settings, trace)?)
        }
    }
}
