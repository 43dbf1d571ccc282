//! Definition of a run, and evaluation of its files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::ValueEnum;
use kv_config::Overrides;
use kv_terminal::text_file;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::cluster_error::{ClusterError, FileError};
use super::hosts::HostSpec;
use crate::agent::job::trace_path;
use crate::conditions::Conditions;
use crate::metrics::{
    HostCopies, MetricsError, Outage, Run, RunFigures, Scene, copies_between_hosts,
    copies_between_quarters, measure_all,
};
use crate::report::{Barrier, HostClock, RunCounts, offset_of};
use crate::topology::Graph;
use crate::trace::{self, Event, Trace, TraceError, TraceFormat};
use crate::world::{Delay, WorldPlan};

pub(crate) use crate::quantities::KEY_AND_VALUE;

/// Maximum length of a settings or results file, in bytes.
const JSON_LEN_MAX: u64 = 1 << 30;

/// Initial knowledge of the nodes of a run about each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Start {
    /// None: nodes join one after another through the first one.
    #[default]
    Join,
    /// All nodes know each other, as after a long time in one cluster.
    Known,
}

/// Description of a run, stored beside its traces so that they can be evaluated again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunFile {
    /// Topology, mode and parameters.
    pub run: Run,
    /// Initial knowledge of the nodes about each other.
    #[serde(default)]
    pub start: Start,
    /// Parameters of the start phase.
    pub barrier: Barrier,
    /// Parameters that replace those of the preset, as command-line flags.
    pub overrides: Vec<String>,
    /// Requested hosts, in order. Empty if all nodes ran on the coordinator's host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked_hosts: Vec<HostSpec>,
    /// Version of the program.
    #[serde(default)]
    pub version: String,
    /// Conditions of the simulation. `None` for processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub world: Option<WorldPlan>,
    /// Simulated delay of processes. `None`: no delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Delay>,
    /// Load and faults.
    #[serde(default)]
    pub conditions: Conditions,
    /// Periods in which nodes were down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<Outage>,
    /// Hosts with their clock offsets. Empty if all nodes ran on the coordinator's host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<HostClock>,
}

impl RunFile {
    /// Returns the delay that the simulator or the processes added to datagrams.
    pub(super) fn applied_delay(&self) -> Option<Delay> {
        self.world.map(|world| world.delay).or(self.delay)
    }
}

/// Whole contents of `run.json`. [`RunFile`] cannot hold the counts, because programs write that struct as a literal.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RunRecord {
    #[serde(flatten)]
    pub(super) file: RunFile,
    /// `None` until the run has ended, and for the runs of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) counts: Option<RunCounts>,
}

/// Plan of a run.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// Description of the run.
    pub file: RunFile,
    /// Links between the nodes.
    pub graph: Arc<Graph>,
    /// Indices of the nodes to kill.
    pub victims: Vec<usize>,
    /// Parameters that replace those of the preset.
    pub overrides: Overrides,
    /// Format of the traces.
    pub trace_format: TraceFormat,
    /// Folder for the traces.
    pub dir: PathBuf,
}

/// Reason why a run failed, in one line.
#[derive(Debug, Error)]
pub enum RunError {
    /// The processes failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A file or folder could not be written or read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The first node could not write the key.
    #[error("the first node did not store the key: {0}")]
    Write(String),
    /// The folder contains a run with other parameters.
    #[error("{}: contains a run with other parameters: name another --out. Runs of another release cannot be continued either", dir.display())]
    Other {
        /// Path of the folder.
        dir: PathBuf,
    },
    /// A trace could not be decoded.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// The traces do not form a valid run.
    #[error("{error}")]
    Metrics {
        /// Folder of the run.
        dir: PathBuf,
        /// Reason.
        error: MetricsError,
    },
}

impl RunError {
    /// Returns whether the user interrupted the run.
    #[must_use]
    pub const fn is_interrupt(&self) -> bool {
        matches!(self, Self::Cluster(ClusterError::Interrupted))
    }

    /// Returns whether a host was lost, together with its traces.
    #[must_use]
    pub(crate) const fn is_lost_host(&self) -> bool {
        matches!(self, Self::Cluster(ClusterError::Host(_)))
    }
}

/// Files to keep of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Keep {
    /// Traces, from which all results can be computed again.
    Traces,
    /// Only the computed results.
    Figures,
}

/// Stage of a run, for the progress bar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Processes are starting.
    Starting,
    /// Nodes are joining. Contains the number of nodes that see all nodes.
    Joining(usize),
    /// Membership updates are being sent. Contains the number of nodes that have finished.
    Settling(usize),
    /// A message is spreading. Contains the number of nodes that have received it.
    Spreading(usize),
    /// All nodes have the message or the horizon has passed. Datagrams are still recorded until the end of the window.
    Watching,
}

/// Evaluates a run from the traces in its folder. If the traces were not kept, returns the stored results.
///
/// # Errors
///
/// [`RunError`] if files are missing or invalid.
pub(crate) fn measure_again(dir: &Path, graph: &Graph) -> Result<Vec<RunFigures>, RunError> {
    let file = read_run_file(dir)?;
    measure(dir, &file, graph, &read_copies(dir, &file)?)
}

/// Reads the traces without the messages that carry no copy. Those matter only for the animation, and may be half of
/// all events.
fn read_copies(dir: &Path, file: &RunFile) -> Result<Vec<Trace>, RunError> {
    read_traces(dir, file, |event| !matches!(event, Event::Tell { .. }))
}

fn measure(
    dir: &Path,
    file: &RunFile,
    graph: &Graph,
    traces: &[Trace],
) -> Result<Vec<RunFigures>, RunError> {
    let figures = figures_path(dir);
    // If the removal of traces was interrupted, a part of them remains, but the stored results are complete.
    if traces.len() < file.run.nodes as usize && figures.exists() {
        return Ok(read_json(&figures)?);
    }
    measure_all(&file.run, &scene(file, Some(graph)), traces)
        .map_err(|error| RunError::Metrics { dir: dir.to_owned(), error })
}

/// Counts the copies that crossed between the hosts of a run, for each measured message. If the traces were not kept,
/// returns the stored counts; runs of earlier releases have none.
pub(super) fn host_copies(dir: &Path, file: &RunFile) -> Result<Vec<HostCopies>, RunError> {
    let traces = read_copies(dir, file)?;
    if traces.len() < file.run.nodes as usize && is_finished(dir) {
        let stored = host_copies_path(dir);
        return if stored.exists() { Ok(read_json(&stored)?) } else { Ok(Vec::new()) };
    }
    copies_between_hosts(&file.run, &scene(file, None), &traces, &file.hosts)
        .map_err(|error| RunError::Metrics { dir: dir.to_owned(), error })
}

/// Returns the copies between quarters in a run of the suite. Earlier releases did not store this figure, so their runs
/// have it only if the traces were kept.
pub(super) fn quarter_copies(dir: &Path, file: &RunFile) -> Result<Option<f64>, RunError> {
    let stored = quarter_copies_path(dir);
    if stored.exists() {
        return Ok(read_json(&stored)?);
    }
    Ok(copies_between_quarters(&file.run, &scene(file, None), &read_copies(dir, file)?))
}

/// Context for the evaluation of a run's traces.
#[must_use]
pub fn scene<'a>(file: &'a RunFile, graph: Option<&'a Graph>) -> Scene<'a> {
    let warm = file.conditions.warm_in(file.run.mode);
    let delay = file.applied_delay();
    Scene { warm, messages: file.conditions.messages, graph, delay, outages: &file.outages }
}

/// Reads the traces of a run in the order of its nodes, keeping only events that `is_wanted` selects. Times are
/// converted to the coordinator's clock.
///
/// # Errors
///
/// [`RunError::Trace`] for invalid traces. Missing and empty traces are skipped.
pub(crate) fn read_traces(
    dir: &Path,
    file: &RunFile,
    is_wanted: impl Fn(&Event) -> bool,
) -> Result<Vec<Trace>, RunError> {
    let mut traces = Vec::new();
    for (index, path) in trace_paths(dir, &file.run).enumerate() {
        if path.exists() {
            let mut trace = trace::read(&path)?;
            trace.events.retain(&is_wanted);
            trace.events.shrink_to_fit();
            let offset_ns = offset_of(&file.hosts, index);
            trace.events.iter_mut().for_each(|event| event.shift(offset_ns.saturating_neg()));
            traces.push(trace);
        }
    }
    // Only a thesis log may be empty, if its node saw nothing. Traces in other formats begin with the node's name.
    if traces.iter().any(|trace| trace.addr.is_some()) {
        traces.retain(|trace| !trace.is_blank());
    }
    Ok(traces)
}

/// Reads the description of a run from its folder.
///
/// # Errors
///
/// [`RunError::File`] if the file is missing or invalid.
pub(crate) fn read_run_file(dir: &Path) -> Result<RunFile, RunError> {
    Ok(read_json(&run_file_path(dir))?)
}

pub(super) fn read_record(dir: &Path) -> Result<RunRecord, RunError> {
    Ok(read_json(&run_file_path(dir))?)
}

/// Returns whether a run was completed.
pub(crate) fn is_finished(dir: &Path) -> bool {
    figures_path(dir).exists()
}

/// Results of an earlier run. `None` if the folder contains no completed run.
///
/// # Errors
///
/// [`RunError::Other`] if the folder contains a run with other parameters.
pub(super) fn finished(plan: &RunPlan) -> Result<Option<Vec<RunFigures>>, RunError> {
    if !run_file_path(&plan.dir).exists() || !is_finished(&plan.dir) {
        return Ok(None);
    }
    // Clocks and outages are recorded during the run, and therefore not part of the plan.
    let (hosts, outages) = (Vec::new(), Vec::new());
    let file = RunFile { hosts, outages, ..read_run_file(&plan.dir)? };
    if file != plan.file {
        return Err(RunError::Other { dir: plan.dir.clone() });
    }
    Ok(Some(read_json(&figures_path(&plan.dir))?))
}

/// Evaluates a run that has just ended, and removes the files that should not be kept.
pub(super) fn conclude(
    plan: &RunPlan,
    keep: Keep,
    is_suite: bool,
) -> Result<Vec<RunFigures>, RunError> {
    let file = read_run_file(&plan.dir)?;
    let traces = read_copies(&plan.dir, &file)?;
    let figures = measure(&plan.dir, &file, &plan.graph, &traces)?;
    if is_suite {
        let copies = copies_between_quarters(&file.run, &scene(&file, None), &traces);
        write_json(&quarter_copies_path(&plan.dir), &copies)?;
    }
    drop(traces);
    if !file.hosts.is_empty() {
        write_json(&host_copies_path(&plan.dir), &host_copies(&plan.dir, &file)?)?;
    }
    // The existence of this file marks the run as completed, so it is written last.
    write_json(&figures_path(&plan.dir), &figures)?;
    if keep == Keep::Figures {
        for path in trace_paths(&plan.dir, &plan.file.run) {
            fs::remove_file(&path).map_err(FileError::at(path))?;
        }
    }
    Ok(figures)
}

/// Writes a value as JSON, atomically.
pub(super) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), FileError> {
    let text = serde_json::to_string(value).map_err(FileError::at(path))?;
    crate::report::write_file(path, &text).map_err(FileError::at(path))
}

pub(super) fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, FileError> {
    let text = text_file::read(path, JSON_LEN_MAX).map_err(FileError::at(path))?;
    serde_json::from_str(&text).map_err(FileError::at(path))
}

pub(super) fn write_record(dir: &Path, record: &RunRecord) -> Result<(), RunError> {
    let path = run_file_path(dir);
    let text = serde_json::to_string_pretty(record).map_err(FileError::at(&path))?;
    Ok(crate::report::write_file(&path, &text).map_err(FileError::at(path))?)
}

pub(super) fn trace_paths(dir: &Path, run: &Run) -> impl Iterator<Item = PathBuf> {
    (1..=run.nodes).map(move |number| trace_path(dir, number))
}

fn run_file_path(dir: &Path) -> PathBuf {
    dir.join("run.json")
}

fn host_copies_path(dir: &Path) -> PathBuf {
    dir.join("host-copies.json")
}

fn quarter_copies_path(dir: &Path) -> PathBuf {
    dir.join("quarter-copies.json")
}

fn figures_path(dir: &Path) -> PathBuf {
    dir.join("figures.json")
}
