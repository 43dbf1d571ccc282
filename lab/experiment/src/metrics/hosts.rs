//! Copies that were sent from one host to another, or from one quarter of the thesis' network to another.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::copies::Load;
use super::delivery::numbers;
use super::map::copies_between;
use super::{MetricsError, Run, Scene, history, is_blind, rounded, rumor_events};
use crate::trace::Trace;

/// A host of an experiment with its clock offset.
///
/// Traces keep the times of the host. `offset_ns` is subtracted during the evaluation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostClock {
    /// Name of the host.
    pub host: String,
    /// Address that its nodes bind.
    pub addr: IpAddr,
    /// Number of nodes. Nodes are assigned in contiguous blocks, in the order of the hosts.
    pub nodes: u32,
    /// The host's clock minus the coordinator's, in nanoseconds.
    pub offset_ns: i64,
    /// Maximum error of the offset in nanoseconds: half of the fastest round trip.
    pub error_ns: u64,
}

/// Copies of one message in its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostCopies {
    pub(crate) between_hosts: u64,
    pub(crate) all: u64,
}

/// Counts the copies of each measured rumour in its window. Leaves out a rumour if the sender or the recipient of one of
/// its copies is unknown, as in thesis logs.
pub(crate) fn copies_between_hosts(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
    hosts: &[HostClock],
) -> Result<Vec<HostCopies>, MetricsError> {
    if is_blind(traces) {
        return Ok(Vec::new());
    }
    let blocks = hosts.iter().enumerate();
    let host_of = blocks.flat_map(|(index, host)| core::iter::repeat_n(index, host.nodes as usize));
    let host_of: Vec<usize> = host_of.take(run.nodes as usize).collect();
    let (names, senders) = (numbers(traces), history::nodes_by_address(traces));
    let count = |rumor: &rumor_events::RumorEvents| {
        let between_hosts = copies_between(&host_of, run, rumor, &names, &senders)?;
        Some(HostCopies { between_hosts, all: Load::of(run, rumor, None, false).in_window.total() })
    };
    Ok(rumor_events::group_by_rumor(scene, traces)?.iter().filter_map(count).collect())
}

/// Returns the mean number of copies of a measured rumour that went from one quarter of the nodes to another in its
/// window. `None` if the network has no quarters, or if the sender or the recipient of a copy is unknown.
pub(crate) fn copies_between_quarters(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
) -> Option<f64> {
    let quarters = scene.delay?.quarters(run.nodes as usize).filter(|_| !is_blind(traces))?;
    let (names, senders) = (numbers(traces), history::nodes_by_address(traces));
    let rumors = rumor_events::group_by_rumor(scene, traces).ok()?;
    let count = |rumor| Some(copies_between(&quarters, run, rumor, &names, &senders)? as f64);
    Some(rounded(rumors.iter().map(count).sum::<Option<f64>>()? / rumors.len() as f64))
}
