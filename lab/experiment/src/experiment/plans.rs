//! Expansion of the options into a list of runs.

use std::sync::Arc;

use kv_config::settings::Settings;
use kv_config::{Mode, Phase};

use super::cluster_error::ClusterError;
use super::error::ExperimentError;
use super::hosts::HostsPlan;
use super::options::Options;
use super::run::{RunFile, RunPlan};
use crate::metrics::{self, Overlay, Run, window_ms};
use crate::report::Barrier;
use crate::topology::{self, Graph};

/// Interval of push/pulls until the barrier, in milliseconds.
const BARRIER_PUSH_PULL_MS: u64 = 1_000;
/// Factor of the retransmit limit of membership updates until the barrier.
const BARRIER_RETRANSMIT_MULT: u32 = 4;

fn barrier(options: &Options) -> Barrier {
    Barrier {
        push_pull_ms: BARRIER_PUSH_PULL_MS,
        retransmit_mult: BARRIER_RETRANSMIT_MULT,
        spacing_ms: match options.overrides.phase {
            Some(Phase::Aligned) => 0,
            _ => options.spacing_ms,
        },
        warm_up_ms: options.warm_up_ms,
    }
}

/// Plans all runs, repeat by repeat, so that drifts of the machine's speed affect all modes alike.
pub(super) fn of(options: &Options) -> Result<Vec<RunPlan>, ExperimentError> {
    let mut plans = Vec::new();
    for graph in &options.graphs {
        for repeat in 0..options.repeats {
            let kill = options.conditions.kill;
            let victims = kill.map(|kill| kill.victims(graph, options.seed, repeat)).transpose()?;
            let victims = victims.unwrap_or_default();
            for &mode in &options.modes {
                let plan = plan(options, graph, mode, repeat);
                plans.push(RunPlan { victims: victims.clone(), ..plan });
            }
        }
    }
    check(options, plans.first())?;
    Ok(plans)
}

fn plan(options: &Options, graph: &Arc<Graph>, mode: Mode, repeat: u32) -> RunPlan {
    let (preset, overrides) = (options.preset, options.overrides);
    let config = Settings::new(preset, mode, overrides).config();
    let interval = config.gossip_interval.unwrap_or_default().as_millis();
    let run = Run {
        topology: graph.topology(),
        dim: graph.dim(),
        nodes: nodes_of(graph),
        mode,
        overlay: Overlay::of(mode, graph.topology(), overrides),
        repeat,
        runtime: options.place.runtime(),
        preset,
        interval_ms: u64::try_from(interval).unwrap_or(u64::MAX),
        window_ms: options
            .window_ms
            .unwrap_or_else(|| window_ms(preset, graph.topology(), graph.dim())),
        horizon_ms: options.horizon_ms,
    };
    let dir = options.out.join("runs").join(label(&run));
    let file = RunFile {
        run,
        start: options.start,
        barrier: barrier(options),
        overrides: options.override_words.clone(),
        asked_hosts: options.hosts.as_ref().map(|plan| plan.hosts.clone()).unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        world: options.place.world(),
        delay: options.place.delay(),
        conditions: options.conditions,
        outages: Vec::new(),
        hosts: Vec::new(),
    };
    let (graph, trace_format) = (Arc::clone(graph), options.trace_format);
    RunPlan { file, graph, victims: Vec::new(), overrides, trace_format, dir }
}

/// Name of a run and of its folder.
pub(super) fn label(run: &Run) -> String {
    let network = topology::stem(run.topology, run.nodes as usize);
    format!("{network}-{}-{}", run.mode, run.repeat)
}

/// Checks all parameters before the first process starts.
fn check(options: &Options, first: Option<&RunPlan>) -> Result<(), ExperimentError> {
    for &mode in &options.modes {
        let (preset, overrides) = (options.preset, options.overrides);
        Settings::new(preset, mode, overrides).params()?;
    }
    if let Some(plan) = first {
        metrics::check_numbers(&plan.file.run).map_err(ExperimentError::Numbers)?;
    }
    let smallest = options.graphs.iter().map(|graph| graph.nodes()).min();
    smallest.map_or(Ok(()), |nodes| check_hosts(options.hosts.as_ref(), nodes))
}

/// Checks that the hosts can share this number of nodes.
pub(super) fn check_hosts(hosts: Option<&HostsPlan>, nodes: usize) -> Result<(), ExperimentError> {
    let checked = hosts.map_or(Ok(()), |plan| plan.check(nodes));
    checked.map_err(|error| ClusterError::from(error).into())
}

pub(super) fn nodes_of(graph: &Graph) -> u32 {
    u32::try_from(graph.nodes()).unwrap_or(u32::MAX)
}
