//! The experiment: runs clusters one after the other, and writes the results.

mod agent_link;
mod agent_pool;
mod batch;
mod clock;
mod cluster;
mod cluster_error;
pub mod epidemic;
mod error;
pub mod flood;
mod folder;
mod hosts;
mod interrupt;
mod observation;
mod options;
mod plans;
mod processes;
pub mod run;
mod run_driver;
mod simulated_nodes;
pub(crate) mod suite;
mod udp_check;

use std::path::Path;
use std::sync::Arc;

use indicatif::ProgressBar;

pub use crate::conditions::Conditions;
pub(crate) use crate::conditions::{Churn, Kill, MESSAGES_MAX, RATE_MAX};
pub use crate::quantities::OptionError;
pub(crate) use crate::quantities::{Bandwidth, Payload};
pub use crate::world::{Delay, WorldPlan};
pub use cluster::Cluster;
pub(crate) use cluster::ProcessHosts;
pub use cluster_error::ClusterError;
pub(crate) use cluster_error::FileError;
pub use error::ExperimentError;
pub(crate) use folder::{create, report_again};
pub(crate) use folder::{read_graph, runs};
pub(crate) use hosts::{HostSpec, HostsPlan, LAUNCHER_DEFAULT};
pub(crate) use interrupt::{EXIT_INTERRUPTED, catch_interrupts, is_interrupted};
pub use options::{Continue, Options, Place};
pub use run::{Keep, Start};

use crate::agent::temp_dir;
use crate::report::{Flood, Results, Setup};
use crate::topology::{self, Graph, RoundTrips};
use batch::{Batch, progress_bar};
use flood::Calibration;
use folder::CreatedFolders;
use run::RunPlan;

/// Runs the experiment and writes its results.
///
/// # Errors
///
/// [`ExperimentError`]. Finished runs are kept, and no process remains.
pub fn run_all(program: &Path, options: &Options) -> Result<Results, ExperimentError> {
    options.check().map_err(FileError::at(&options.out))?;
    let options = &match &options.round_trips {
        Some(matrix) => with_round_trips(options, matrix)?,
        None => options.clone(),
    };
    let mut plans = plans::of(options)?;
    if options.is_suite {
        suite::fit_windows(options, &mut plans);
    }
    if options.go_on == Continue::Never && folder::run_dirs(&options.out).is_ok() {
        return Err(ExperimentError::Occupied { out: options.out.clone() });
    }
    let created = CreatedFolders::create(&options.out)?;
    let results = run_plans(program, options, &plans);
    if results.is_err() {
        created.remove();
    }
    results
}

/// Returns the options with the delays of a matrix in place of their own.
fn with_round_trips(options: &Options, matrix: &RoundTrips) -> Result<Options, FileError> {
    let mut options = options.clone();
    for graph in &mut options.graphs {
        *graph = Arc::new(Graph::clone(graph).with_round_trips(matrix.for_nodes(graph.nodes())?));
    }
    options.place = match options.place {
        Place::Processes | Place::Delayed(_) => Place::Delayed(Delay::File),
        Place::World(world) => Place::World(WorldPlan { delay: Delay::File, ..world }),
    };
    Ok(options)
}

fn run_plans(
    program: &Path,
    options: &Options,
    plans: &[RunPlan],
) -> Result<Results, ExperimentError> {
    let mut setup = Setup::new(options.payload, options.bandwidth, options.round_trips.as_deref());
    setup.is_suite = options.is_suite;
    folder::write_setup(&options.out, &setup)?;
    folder::write_graphs(&options.out, &options.graphs)?;
    let bar = progress_bar(plans.len());
    let (figures, floods) = match options.place {
        Place::Processes | Place::Delayed(_) => {
            let mut process_hosts = open_hosts(program, options, &bar)?;
            let floods = match options.place.delay() {
                Some(delay) => delays_floods(options, delay),
                None => calibrate_all(&mut process_hosts, options, &bar)?,
            };
            let batch = Batch { options, floods: &floods, bar: &bar };
            (batch.run_in_turn(&mut process_hosts, plans)?, floods)
        }
        Place::World(world) => {
            let floods = delays_floods(options, world.delay);
            let batch = Batch { options, floods: &floods, bar: &bar };
            (batch.run_side_by_side(world, plans)?, floods)
        }
    };
    if options.go_on == Continue::Finished {
        // The folder may contain more runs than requested this time.
        folder::write_floods(&options.out, &merged(folder::read_floods(&options.out), floods))?;
        return report_again(&options.out);
    }
    folder::write_floods(&options.out, &floods)?;
    let run_dirs = plans.iter().map(|plan| plan.dir.as_path());
    folder::write_results(&options.out, run_dirs, floods, figures)
}

/// Starts agents on the hosts, if any are given.
fn open_hosts(
    program: &Path,
    options: &Options,
    bar: &ProgressBar,
) -> Result<ProcessHosts, ExperimentError> {
    let hosts = options.hosts.as_ref();
    if let Some(plan) = hosts {
        bar.set_message(format!("starting agents on {} hosts", plan.hosts.len()));
    }
    udp_check::open_checked(program, hosts, &options.out).map_err(|error| {
        bar.finish_and_clear();
        interrupted_or(error, &options.out, ExperimentError::Hosts)
    })
}

/// Reports an interrupt as such, at whatever point it occurs.
fn interrupted_or(
    error: ClusterError,
    out: &Path,
    other: impl FnOnce(ClusterError) -> ExperimentError,
) -> ExperimentError {
    match error {
        ClusterError::Interrupted => {
            ExperimentError::Interrupted { finished: 0, out: out.to_owned() }
        }
        error => other(error),
    }
}

/// Merges two lists of floods. The later one takes precedence.
fn merged(earlier: Vec<Flood>, later: Vec<Flood>) -> Vec<Flood> {
    let is_later = |flood: &Flood| {
        later.iter().any(|other| (other.topology, other.nodes) == (flood.topology, flood.nodes))
    };
    let mut floods: Vec<Flood> = earlier.into_iter().filter(|flood| !is_later(flood)).collect();
    floods.extend(later);
    floods
}

/// Measures a bare flood for one graph, on this machine or between hosts.
///
/// # Errors
///
/// [`ExperimentError`] if the processes fail.
pub fn calibrate(
    program: &Path,
    hosts: Option<&HostsPlan>,
    graph: &Graph,
    rounds: u32,
) -> Result<Calibration, ExperimentError> {
    plans::check_hosts(hosts, graph.nodes())?;
    let temporary = temporary()?;
    let mut process_hosts = udp_check::open_checked(program, hosts, temporary.path())?;
    let result = flood::calibrate(&mut process_hosts, temporary.path(), graph, rounds);
    result.map_err(|error| match error {
        ClusterError::Interrupted => ExperimentError::CalibrationInterrupted,
        error => ExperimentError::Calibrate(error),
    })
}

/// Temporary folder for the error files of processes that write nothing else.
fn temporary() -> Result<tempfile::TempDir, FileError> {
    temp_dir::create().map_err(|(path, error)| FileError::at(path)(error))
}

fn calibrate_all(
    process_hosts: &mut ProcessHosts,
    options: &Options,
    bar: &ProgressBar,
) -> Result<Vec<Flood>, ExperimentError> {
    let mut floods = Vec::new();
    if options.calibrate_rounds == 0 {
        return Ok(floods);
    }
    let temporary = temporary()?;
    for graph in listed(options) {
        let stem = topology::stem(graph.topology(), graph.nodes());
        bar.set_message(format!("calibrating {stem}"));
        let rounds = options.calibrate_rounds;
        let found = flood::calibrate(process_hosts, temporary.path(), graph, rounds);
        let found = found.map_err(|error| {
            bar.finish_and_clear();
            interrupted_or(error, &options.out, ExperimentError::Calibrate)
        })?;
        if let Some(median_ms) = found.median_ms() {
            let repeats = u32::try_from(found.rounds_ms.len()).unwrap_or(u32::MAX);
            floods.push(flood_of(graph, median_ms, repeats));
        }
    }
    Ok(floods)
}

/// Computes the time of a flood where delays are given: the longest of the shortest paths. Nothing has to be measured.
fn delays_floods(options: &Options, delay: Delay) -> Vec<Flood> {
    let of = |graph: &Arc<Graph>| {
        let flood = crate::world::flood_time(graph, delay);
        flood_of(graph, flood.as_secs_f64() * 1_000.0, 1)
    };
    listed(options).map(of).collect()
}

/// Graphs with links that can be flooded.
fn listed(options: &Options) -> impl Iterator<Item = &Arc<Graph>> {
    options.graphs.iter().filter(|graph| graph.topology().has_links())
}

fn flood_of(graph: &Graph, median_ms: f64, repeats: u32) -> Flood {
    let (topology, dim) = (graph.topology(), graph.dim());
    Flood { topology, dim, nodes: plans::nodes_of(graph), median_ms, repeats }
}
