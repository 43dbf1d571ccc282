//! History of a run, event by event, for replay on the page.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use super::infection::{Infection, Receipt};
use super::rumor_events::{self, RumorEvents};
use super::{MetricsError, Outage, Run, Scene, check};
use crate::trace::{Saying, Trace, Why};

/// Events of one rumour. Nodes are given by the index of their trace. Times are in nanoseconds since the creation, and
/// 0 for events that clock skew puts before the creation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History {
    /// Names of the nodes.
    pub names: Vec<String>,
    /// Node that created the rumour.
    pub creator: usize,
    /// First receipt of each node, in the order of time.
    pub receipts: Vec<Receipt>,
    /// Datagrams with the rumour, in the order of time. For a thesis log, its copies.
    pub sent: Vec<SentDatagram>,
    /// Control messages about the rumour, in the order of time.
    pub told: Vec<ControlMessage>,
    /// Outages during or after the creation, in the order of time.
    pub outages: Vec<NodeOutage>,
}

/// A datagram that carried the rumour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentDatagram {
    /// Sending time.
    pub t_ns: u64,
    /// Sending node.
    pub from: usize,
    /// Receiving node. `None` if no trace has the address.
    pub to: Option<usize>,
    /// Reason for sending.
    pub why: Why,
    /// Number of copies of the rumour in the datagram, at least 1.
    pub copies: u64,
}

/// A control message about the rumour, or about a link while the rumour was the latest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ControlMessage {
    /// Sending time.
    pub t_ns: u64,
    /// Sending node.
    pub from: usize,
    /// Receiving node. `None` if no trace has the address.
    pub to: Option<usize>,
    /// Kind of message.
    pub saying: Saying,
}

/// Outage of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeOutage {
    /// Index of the node in the plan, whether or not there is a trace.
    pub place: usize,
    /// Start, in nanoseconds since the creation. Negative if earlier.
    pub from_ns: i64,
    /// End, in nanoseconds since the creation. `None` if the node stayed down.
    pub until_ns: Option<i64>,
}

/// Returns the history of a measured rumour of `run`, by index. If there are fewer rumours, returns the last one.
///
/// # Errors
///
/// As [`measure_all`](super::measure_all).
pub(crate) fn history_of(
    run: &Run,
    scene: &Scene<'_>,
    traces: &[Trace],
    message: u32,
) -> Result<History, MetricsError> {
    check(run, traces)?;
    let rumors = rumor_events::group_by_rumor(scene, traces)?;
    let rumor = rumors.get(message as usize).or(rumors.last());
    let rumor = rumor.ok_or(MetricsError::NoCreation)?;
    let nodes = nodes_by_address(traces);
    let infection = Infection::of(run, rumor, &nodes, traces.len());
    Ok(History {
        names: traces.iter().map(|trace| trace.node.clone()).collect(),
        creator: rumor.creation.creator,
        receipts: infection.first_receipts(),
        sent: sent(rumor, &nodes),
        told: told(rumor, &nodes),
        outages: outages(scene, rumor.creation.t),
    })
}

fn sent(rumor: &RumorEvents, nodes: &BTreeMap<SocketAddr, usize>) -> Vec<SentDatagram> {
    let of = |(from, datagram): &(usize, rumor_events::DatagramRecord)| SentDatagram {
        t_ns: datagram.t.saturating_sub(rumor.creation.t),
        from: *from,
        to: nodes.get(&datagram.to).copied(),
        why: datagram.why,
        copies: datagram.copies,
    };
    let mut sent: Vec<SentDatagram> = rumor.sent.iter().map(of).collect();
    sent.sort_by_key(|datagram| datagram.t_ns);
    sent
}

fn told(rumor: &RumorEvents, nodes: &BTreeMap<SocketAddr, usize>) -> Vec<ControlMessage> {
    let of = |(from, told): &(usize, rumor_events::ControlRecord)| ControlMessage {
        t_ns: told.t.saturating_sub(rumor.creation.t),
        from: *from,
        to: nodes.get(&told.to).copied(),
        saying: told.saying,
    };
    let mut told: Vec<ControlMessage> = rumor.told.iter().map(of).collect();
    told.sort_by_key(|told| told.t_ns);
    told
}

fn outages(scene: &Scene<'_>, created: u64) -> Vec<NodeOutage> {
    let since = |t: u64| i64::try_from(i128::from(t) - i128::from(created));
    let of = |outage: &Outage| {
        let place = (outage.node as usize).checked_sub(1)?;
        let until_ns = outage.until_ns.and_then(|until| since(until).ok());
        Some(NodeOutage { place, from_ns: since(outage.from_ns).ok()?, until_ns })
    };
    let is_over = |down: &NodeOutage| down.until_ns.is_some_and(|until_ns| until_ns <= 0);
    let mut outages: Vec<NodeOutage> =
        scene.outages.iter().filter_map(of).filter(|down| !is_over(down)).collect();
    outages.sort_by_key(|down| (down.from_ns, down.place));
    outages
}

/// Index of the trace by the node's address.
pub(super) fn nodes_by_address(traces: &[Trace]) -> BTreeMap<SocketAddr, usize> {
    let addresses = traces.iter().enumerate();
    addresses.filter_map(|(index, trace)| Some((trace.addr?, index))).collect()
}
