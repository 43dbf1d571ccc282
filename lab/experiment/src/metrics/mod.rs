//! Evaluation of a run from the traces of its nodes. Pure: the same traces give the same results, whether written by
//! processes or by the simulator.
//!
//! A run spreads one rumour, or several that are evaluated one by one. Definitions follow the original experiment where
//! possible, so that results are comparable (docs/design/experiment.md):
//!
//! - *reached*: the creator, and every node that received the rumour within the horizon;
//! - *convergence time*: from the creation to the last first receipt, over the nodes reached;
//! - *window*: from the creation, up to and not including the creation + `window_ms`;
//! - *until convergence*: from the creation, up to and including the last first receipt;
//! - *copies*: the number of times that the rumour was put into a datagram. The original experiment logged the copies
//!   of gossip ticks, one line each, and called them packets. Copies forwarded at once and copies on probes are counted
//!   separately, and so are datagrams and bytes;
//! - *live*: nodes that were up from the creation until the horizon, see [`Delivery`];
//! - *RMR* (relative message redundancy, from the Plumtree paper): copies / (reached − 1) − 1, so 0 is a tree.
//!
//! Nodes without a trace are left out, and the results name them.
//!
//! All clocks count as synchronous. A receipt before the creation, which only clock skew can cause, counts as one
//! at the creation.

mod copies;
mod delivery;
mod history;
mod hosts;
mod infection;
mod links;
mod map;
mod parts;
mod rumor_events;
mod scene;
mod window;

use core::fmt;
use std::collections::BTreeSet;

use clap::ValueEnum;
use kv_config::{Mode, Overrides, Preset};
use serde::{Deserialize, Serialize};

use crate::topology::Topology;
use crate::trace::{RumorTag, Trace, TraceFormat};

pub use delivery::Delivery;
#[cfg(test)]
pub(crate) use history::ControlMessage;
pub(crate) use history::{History, NodeOutage, SentDatagram, history_of};
pub(crate) use hosts::HostClock;
pub(crate) use hosts::{HostCopies, copies_between_hosts, copies_between_quarters};
pub(crate) use infection::Receipt;
pub(crate) use scene::{Outage, Scene};
pub use window::window_ms;

use copies::Load;
use delivery::{Upkeep, numbers};
use infection::Infection;
use links::Links;
use map::Map;

/// Maximum number of gossip intervals in a horizon: two days at 200 ms. Limits the length of
/// [`RunFigures::infected_per_epoch`], which a trace with a time far in the future could otherwise inflate.
pub const EPOCHS_MAX: u64 = 1_000_000;

const NS_PER_MS: u64 = 1_000_000;

/// Kind of links that rumours follow.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Overlay {
    /// No links: members are drawn at random.
    None,
    /// Links of the plan.
    Static,
    /// Links found by the nodes themselves.
    Auto,
}

impl Overlay {
    /// Kind of links used by a mode on a topology. Nodes may find additional links beside those of a plan.
    #[must_use]
    pub fn of(mode: Mode, topology: Topology, overrides: Overrides) -> Self {
        match topology {
            _ if mode.is_classic() => Self::None,
            _ if overrides.obeyed_by(mode).find_links == Some(true) => Self::Auto,
            Topology::Auto => Self::Auto,
            _ => Self::Static,
        }
    }
}

impl fmt::Display for Overlay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::None => "none",
            Self::Static => "static",
            Self::Auto => "auto",
        })
    }
}

/// Runtime of the nodes.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Runtime {
    /// Processes with sockets.
    #[value(alias = "processes")]
    Udp,
    /// Simulated nodes in virtual time.
    Sim,
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Udp => "udp",
            Self::Sim => "sim",
        })
    }
}

/// Parameters of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Topology of the plan.
    pub topology: Topology,
    /// Dimension of the topology.
    pub dim: u32,
    /// Number of nodes.
    pub nodes: u32,
    /// Mode of broadcast.
    pub mode: Mode,
    /// Kind of links that rumours follow.
    pub overlay: Overlay,
    /// Index of the repeat, from 0.
    pub repeat: u32,
    /// Processes or the simulator.
    pub runtime: Runtime,
    /// Preset of protocol parameters.
    pub preset: Preset,
    /// Gossip interval in milliseconds, at least 1. Also the length of an epoch.
    pub interval_ms: u64,
    /// Time after the creation in which copies are counted, in milliseconds.
    pub window_ms: u64,
    /// Time after the creation in which the run was observed, in milliseconds. Later events do not count.
    pub horizon_ms: u64,
}

/// Results of one rumour. Serialised with these names, in this order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunFigures {
    /// See [`Run::topology`].
    pub topology: Topology,
    /// See [`Run::dim`].
    pub dim: u32,
    /// See [`Run::nodes`].
    pub nodes: u32,
    /// See [`Run::mode`].
    pub mode: Mode,
    /// See [`Run::overlay`].
    pub overlay: Overlay,
    /// See [`Run::repeat`].
    pub repeat: u32,
    /// See [`Run::runtime`].
    pub runtime: Runtime,
    /// See [`Run::preset`].
    pub preset: Preset,
    /// Share of the nodes with a trace that received the rumour, 0 to 1.
    pub convergence_rate: f64,
    /// Convergence time in milliseconds. `None` if no node received the rumour.
    pub convergence_ms: Option<f64>,
    /// Copies sent by gossip ticks until convergence. `None` if no node received the rumour.
    pub tick_copies_until_convergence: Option<u64>,
    /// Copies sent by gossip ticks in the window: the original's "packets".
    pub tick_copies_in_window: u64,
    /// Copies forwarded at once, in the window. `None` for thesis logs, which lack them.
    pub immediate_copies: Option<u64>,
    /// Copies on probes, acks and other datagrams, in the window. `None` for thesis logs.
    pub piggybacked_copies: Option<u64>,
    /// Datagrams with the rumour in the window. `None` for thesis logs.
    pub datagrams_in_window: Option<u64>,
    /// Bytes of those datagrams without UDP and IP headers. `None` for thesis logs.
    pub bytes_in_window: Option<u64>,
    /// Relative message redundancy over all copies in the window. `None` for thesis logs, and if no node received the
    /// rumour.
    pub rmr: Option<f64>,
    /// Depth of the infection tree: number of links from the creator to the farthest node. `None` if no node received
    /// the rumour, or if a trace has no sender or a wrong one.
    pub last_delivery_hop: Option<u32>,
    /// Number of newly reached nodes in each gossip interval since the creation, up to the last receipt. The creator
    /// counts in the first.
    pub infected_per_epoch: Vec<u32>,
    /// As `immediate_copies`, until convergence. `None` also if no node received the rumour.
    pub immediate_copies_until_convergence: Option<u64>,
    /// As `piggybacked_copies`, until convergence. `None` also if no node received the rumour.
    pub piggybacked_copies_until_convergence: Option<u64>,
    /// All three kinds of copies until convergence. `None` as for the parts.
    pub copies_until_convergence: Option<u64>,
    /// Delivery to the live nodes.
    #[serde(flatten)]
    pub delivery: Delivery,
    /// See [`Run::interval_ms`].
    pub interval_ms: u64,
    /// See [`Run::window_ms`].
    pub window_ms: u64,
    /// See [`Run::horizon_ms`].
    pub horizon_ms: u64,
    /// Infection curve: times of the first receipts since the creation in milliseconds, ascending. Does not include the
    /// creator.
    pub receipts_ms: Vec<f64>,
    /// Missing or truncated traces, because of which the results may be too low. `None` if all are complete.
    pub error: Option<String>,
}

/// Reason why traces do not form a valid run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetricsError {
    /// The gossip interval is 0.
    #[error("the gossip interval is 0 ms: give at least 1")]
    IntervalZero,
    /// The horizon contains more than [`EPOCHS_MAX`] gossip intervals.
    #[error(
        "a horizon of {horizon_ms} ms has too many gossip intervals of {interval_ms} ms: \
         shorten it to {EPOCHS_MAX} intervals at most"
    )]
    HorizonTooLong {
        /// [`Run::horizon_ms`].
        horizon_ms: u64,
        /// [`Run::interval_ms`].
        interval_ms: u64,
    },
    /// There are more traces than nodes.
    #[error("{traces} traces for {nodes} nodes: remove those of other runs")]
    TooManyTraces {
        /// Number of traces.
        traces: usize,
        /// [`Run::nodes`].
        nodes: u32,
    },
    /// Two traces belong to the same node.
    #[error("two traces belong to node `{node}`: remove the one of another run")]
    NodeTwice {
        /// Name of the node.
        node: String,
    },
    /// No node created a rumour.
    #[error(
        "no trace contains a created rumour: write a message in the run, or check that its creator started"
    )]
    NoCreation,
    /// The number of created rumours differs from the expected one.
    #[error("the traces have {count} created rumours: a run spreads {}", in_words(*expected))]
    OtherCreations {
        /// Actual number.
        count: usize,
        /// Expected number.
        expected: usize,
    },
}

/// Creation of a rumour.
#[derive(Clone, Copy, Debug)]
struct Creation {
    /// Index of the creator's trace.
    creator: usize,
    tag: RumorTag,
    /// Time in nanoseconds since the Unix epoch.
    t: u64,
}

/// Evaluates each measured rumour of `run`, in the order of creation. The traces may come in any order.
///
/// # Errors
///
/// [`MetricsError`] if the traces cannot belong to this run. Missing or truncated traces are no error, but reported in
/// [`RunFigures::error`].
pub fn measure_all(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
) -> Result<Vec<RunFigures>, MetricsError> {
    check(run, traces)?;
    let (is_blind, upkeep) = (is_blind(traces), Upkeep::of(traces));
    let (map, links) = (Map::of(scene), Links::of(run, scene, traces));
    let (names, senders) = (numbers(traces), history::nodes_by_address(traces));
    let silent = silent(run, scene, &names);
    let error = incompleteness(run, scene, traces, &silent);
    let figures_of = |(message, rumor): (u32, &rumor_events::RumorEvents)| {
        let infection = Infection::of(run, rumor, &senders, traces.len());
        let load = Load::of(run, rumor, infection.last_receipt(), is_blind);
        let map = map.as_ref();
        let mut delivery = Delivery::of(run, scene, (&names, &silent), map, &infection, &load);
        delivery.message = message;
        let between = map.and_then(|map| map.copies_between_regions(run, rumor, &names, &senders));
        delivery.note_regions(between, load.in_window.total());
        if let Some(upkeep) = upkeep {
            upkeep.share(scene.messages, &mut delivery);
        }
        links.note(&mut delivery);
        let reporting = f64::from(run.nodes) - silent.len() as f64;
        let convergence_rate = rounded(f64::from(infection.reached()) / reporting);
        let figures = figures(run, &infection, &load, error.clone());
        RunFigures { convergence_rate, delivery, ..figures }
    };
    Ok((0..).zip(&rumor_events::group_by_rumor(scene, traces)?).map(figures_of).collect())
}

fn figures(run: &Run, infection: &Infection, load: &Load, error: Option<String>) -> RunFigures {
    let reached = infection.reached();
    let until = load.until_convergence;
    RunFigures {
        topology: run.topology,
        dim: run.dim,
        nodes: run.nodes,
        mode: run.mode,
        overlay: run.overlay,
        repeat: run.repeat,
        runtime: run.runtime,
        preset: run.preset,
        convergence_rate: 0.0,
        convergence_ms: infection.convergence_ms(),
        tick_copies_until_convergence: until.map(|copies| copies.tick),
        tick_copies_in_window: load.in_window.tick,
        immediate_copies: load.unless_blind(load.in_window.immediate),
        piggybacked_copies: load.unless_blind(load.in_window.piggybacked),
        datagrams_in_window: load.unless_blind(load.datagrams_in_window),
        bytes_in_window: load.unless_blind(load.bytes_in_window),
        rmr: load
            .unless_blind(load.in_window.total())
            .and_then(|copies| redundancy(copies, reached)),
        last_delivery_hop: infection.last_delivery_hop(),
        infected_per_epoch: infection.per_epoch(run.interval_ms),
        immediate_copies_until_convergence: until
            .and_then(|copies| load.unless_blind(copies.immediate)),
        piggybacked_copies_until_convergence: until
            .and_then(|copies| load.unless_blind(copies.piggybacked)),
        copies_until_convergence: until.and_then(|copies| load.unless_blind(copies.total())),
        delivery: Delivery::default(),
        interval_ms: run.interval_ms,
        window_ms: run.window_ms,
        horizon_ms: run.horizon_ms,
        receipts_ms: infection.receipts_ms(),
        error,
    }
}

/// Checks the parameters of a run that do not depend on traces.
///
/// # Errors
///
/// [`MetricsError::IntervalZero`] and [`MetricsError::HorizonTooLong`].
pub const fn check_numbers(run: &Run) -> Result<(), MetricsError> {
    let Run { interval_ms, horizon_ms, .. } = *run;
    if interval_ms == 0 {
        return Err(MetricsError::IntervalZero);
    }
    if horizon_ms / interval_ms > EPOCHS_MAX {
        return Err(MetricsError::HorizonTooLong { horizon_ms, interval_ms });
    }
    Ok(())
}

fn check(run: &Run, traces: &[Trace]) -> Result<(), MetricsError> {
    check_numbers(run)?;
    let nodes = run.nodes;
    if u32::try_from(traces.len()).is_ok_and(|traces| traces <= nodes) {
        let mut names: Vec<&str> = traces.iter().map(|trace| trace.node.as_str()).collect();
        names.sort_unstable();
        match names.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(MetricsError::NodeTwice { node: pair[0].to_owned() }),
            None => Ok(()),
        }
    } else {
        Err(MetricsError::TooManyTraces { traces: traces.len(), nodes })
    }
}

/// Indices of nodes whose traces are missing. Killed nodes need not have one.
fn silent(run: &Run, scene: &Scene<'_>, names: &[Option<u32>]) -> BTreeSet<usize> {
    let has_none = |number: &u32| !names.contains(&Some(*number));
    let missing = (run.nodes as usize).saturating_sub(names.len());
    let without = (1..=run.nodes).filter(has_none).take(missing);
    let living = without.filter(|number| !scene.stayed_down(Some(*number)));
    living.map(|number| number as usize - 1).collect()
}

/// Describes missing and truncated traces in one line.
fn incompleteness(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
    silent: &BTreeSet<usize>,
) -> Option<String> {
    let mut lacks = Vec::new();
    if !silent.is_empty() {
        let who = parts::names(&silent.iter().copied().collect::<Vec<_>>());
        lacks.push(format!("{} of {} traces missing or empty: {who}", silent.len(), run.nodes));
    }
    // A killed node may leave half a line. This does not matter, because the node was down when the rumour spread.
    let is_torn =
        |trace: &&Trace| trace.is_torn && !scene.stayed_down(scene::number_of(&trace.node));
    let torn: Vec<&str> = traces.iter().filter(is_torn).map(|trace| trace.node.as_str()).collect();
    match torn.as_slice() {
        [] => {}
        [node] => lacks.push(format!("the trace of {node} is cut off")),
        [node, rest @ ..] => {
            lacks.push(format!("the traces of {node} and {} more are cut off", rest.len()));
        }
    }
    (!lacks.is_empty()).then(|| lacks.join("; "))
}

fn in_words(count: usize) -> String {
    if count == 1 { "one".to_owned() } else { count.to_string() }
}

/// Relative message redundancy. `None` if only the creator has the rumour.
fn redundancy(copies: u64, reached: u32) -> Option<f64> {
    let deliveries = reached.checked_sub(1).filter(|deliveries| *deliveries > 0)?;
    // Above 2^53 copies the last digits are rounded, which does not matter.
    Some(rounded(copies as f64 / f64::from(deliveries) - 1.0))
}

/// Rounds to six decimals, that is, to nanoseconds for a figure in milliseconds. Keeps JSON short and exactly
/// reversible.
pub(crate) fn rounded(figure: f64) -> f64 {
    const MILLION: f64 = 1e6;
    // From 2^53 millionths on, a float has no more than six decimals anyway.
    if figure.abs() < 9e9 { (figure * MILLION).round() / MILLION } else { figure }
}

/// Converts nanoseconds to milliseconds. Exact for the first 104 days.
fn as_ms(ns: u64) -> f64 {
    ns as f64 / NS_PER_MS as f64
}

/// Time `ms` milliseconds after `t`, saturating.
fn after(t: u64, ms: u64) -> u64 {
    t.saturating_add(ms.saturating_mul(NS_PER_MS))
}

/// Returns whether the traces lack the same events as thesis logs.
fn is_blind(traces: &[Trace]) -> bool {
    traces.iter().any(|trace| trace.format == TraceFormat::Thesis)
}

#[cfg(test)]
mod tests;
