//! Task description for a child process of an experiment.
//!
//! The description is typed and contains no path, program or free text: the process that starts the child, the
//! coordinator on its own host or an agent elsewhere, builds the command line.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use kv_config::{Mode, Overrides, Preset};
use serde::{Deserialize, Serialize};

use crate::trace::TraceFormat;

/// Part of one child in an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    /// Number of the node in the topology, from 1. The node is named `Node1`, `Node2`, …
    pub number: u32,
    /// Kind of work.
    pub task: Task,
}

/// Kind of work of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Task {
    /// A cluster member that receives messages and passes them on.
    Node {
        /// Way of spreading rumours.
        mode: Mode,
        /// Preset of protocol parameters.
        preset: Preset,
        /// Parameters that replace those of the preset.
        overrides: Overrides,
        /// Format of the trace.
        trace_format: TraceFormat,
    },
    /// Flooding of bare datagrams, for calibration.
    Flood,
}

impl Job {
    /// Name of the child in traces and error files.
    #[must_use]
    pub fn name(&self) -> String {
        node_name(self.number)
    }

    /// Command-line arguments of the process, which binds `bind` and writes its files to `dir`.
    #[must_use]
    pub fn arguments(&self, bind: IpAddr, dir: &Path) -> Vec<OsString> {
        let job = serde_json::to_string(self).unwrap_or_default();
        vec![
            "child".into(),
            "--bind".into(),
            bind.to_string().into(),
            "--dir".into(),
            dir.into(),
            job.into(),
        ]
    }
}

impl FromStr for Job {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }
}

/// Path of a node's trace in a folder of traces.
#[must_use]
pub(crate) fn trace_path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{}.log", node_name(number)))
}

pub(crate) fn node_name(number: u32) -> String {
    format!("Node{number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_reads_its_job_from_its_arguments() {
        let overrides = Overrides { gossip_interval_ms: Some(100), ..Overrides::default() };
        let (mode, preset, trace_format) = (Mode::Classic, Preset::Lan, TraceFormat::Thesis);
        let node = Task::Node { mode, preset, overrides, trace_format };
        for (task, bind) in [(node, "192.0.2.1"), (Task::Flood, "2001:db8::1")] {
            let job = Job { number: 3, task };
            let arguments = job.arguments(bind.parse().unwrap(), Path::new("there"));
            assert_eq!(arguments[..5], ["child", "--bind", bind, "--dir", "there"]);
            assert_eq!(arguments[5].to_str().unwrap().parse::<Job>().unwrap(), job);
        }
    }
}
