//! Placement of an experiment's nodes on several hosts, and the copies that crossed between the hosts.

use std::net::IpAddr;

use kv_config::Mode;
use serde::{Deserialize, Serialize};

use super::short::short;
use crate::metrics::{HostClock, HostCopies, Run, rounded};
use crate::summary::Statistics;
use crate::topology::{self, Topology};

/// Hosts of the nodes of one network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Placement {
    topology: Topology,
    nodes: u32,
    hosts: Vec<HostNodes>,
    /// One entry per mode, in the order of the table.
    crossings: Vec<Crossings>,
}

/// The block of nodes that one host ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct HostNodes {
    host: String,
    addr: IpAddr,
    /// Number of the first node, from 1.
    first_node: u32,
    /// Number of the last node.
    last_node: u32,
}

/// Copies that one mode sent from one host to another in the window, as means over all messages. The figures are `None`
/// if the traces do not name the recipients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Crossings {
    mode: Mode,
    copies_between_hosts: Option<f64>,
    /// All copies of a message, including those within a host.
    copies: Option<f64>,
}

/// A run on several hosts, with the copies of each measured message.
#[derive(Clone, Debug)]
pub(crate) struct HostedRun {
    pub(crate) run: Run,
    pub(crate) hosts: Vec<HostClock>,
    pub(crate) messages: Vec<HostCopies>,
}

impl Placement {
    /// Summarises runs by network, in the order of the table.
    pub(crate) fn of_runs(mut runs: Vec<HostedRun>) -> Vec<Self> {
        let network = |hosted: &HostedRun| (hosted.run.topology, hosted.run.nodes);
        runs.sort_by_key(|hosted| (network(hosted), hosted.run.mode));
        runs.chunk_by(|a, b| network(a) == network(b)).map(Self::of_network).collect()
    }

    fn of_network(runs: &[HostedRun]) -> Self {
        let HostedRun { run, hosts, .. } = &runs[0];
        let mut last_node = 0_u32;
        let block = |clock: &HostClock| {
            let first_node = last_node.saturating_add(1);
            last_node = last_node.saturating_add(clock.nodes);
            HostNodes { host: clock.host.clone(), addr: clock.addr, first_node, last_node }
        };
        let modes = runs.chunk_by(|a, b| a.run.mode == b.run.mode);
        Self {
            topology: run.topology,
            nodes: run.nodes,
            hosts: hosts.iter().map(block).collect(),
            crossings: modes.map(Crossings::of_mode).collect(),
        }
    }

    /// Describes the placement and the crossings in two sentences.
    pub(super) fn describe(&self) -> String {
        let network = topology::short_title(self.topology, self.nodes as usize);
        let hosts: Vec<String> = self.hosts.iter().map(HostNodes::describe).collect();
        let placement = format!("Hosts of {network}: {}.", hosts.join("; "));
        let modes: Vec<String> =
            self.crossings.iter().rev().filter_map(Crossings::describe).collect();
        match (self.hosts.len(), modes.is_empty()) {
            (1, _) => placement,
            (_, true) => {
                format!("{placement} The traces do not tell which copies crossed between them.")
            }
            (_, false) => format!(
                "{placement} Copies of a message that crossed between the hosts: {}.",
                modes.join("; ")
            ),
        }
    }
}

impl HostNodes {
    fn describe(&self) -> String {
        let Self { host, addr, first_node, last_node } = self;
        if first_node == last_node {
            format!("{host} ({addr}) ran Node{first_node}")
        } else {
            format!("{host} ({addr}) ran Node{first_node}..Node{last_node}")
        }
    }
}

impl Crossings {
    fn of_mode(runs: &[HostedRun]) -> Self {
        let mean = |count: fn(&HostCopies) -> u64| {
            let messages = runs.iter().flat_map(|hosted| &hosted.messages);
            messages.map(|copies| count(copies) as f64).collect::<Statistics>().mean().map(rounded)
        };
        Self {
            mode: runs[0].run.mode,
            copies_between_hosts: mean(|copies| copies.between_hosts),
            copies: mean(|copies| copies.all),
        }
    }

    fn describe(&self) -> Option<String> {
        let (between, all) = (short(self.copies_between_hosts?), short(self.copies?));
        Some(format!("{} {between} of {all}", self.mode))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Overlay, Runtime};
    use kv_config::Preset;

    fn hosted(mode: Mode, messages: &[(u64, u64)]) -> HostedRun {
        let run = Run {
            topology: Topology::Bus,
            dim: 2,
            nodes: 3,
            mode,
            overlay: Overlay::Static,
            repeat: 0,
            runtime: Runtime::Udp,
            preset: Preset::Lan,
            interval_ms: 200,
            window_ms: 1_000,
            horizon_ms: 2_000,
        };
        let host = |host: &str, last: u8, nodes| {
            let addr = IpAddr::from([192, 0, 2, last]);
            HostClock { host: host.to_owned(), addr, nodes, offset_ns: 0, error_ns: 0 }
        };
        let messages =
            messages.iter().map(|&(between_hosts, all)| HostCopies { between_hosts, all });
        HostedRun {
            run,
            hosts: vec![host("a", 1, 2), host("b", 2, 1)],
            messages: messages.collect(),
        }
    }

    #[test]
    fn hosts_are_named_with_their_nodes_and_crossings_are_means_over_all_messages() {
        let runs = vec![
            hosted(Mode::Classic, &[(10, 20)]),
            hosted(Mode::Matching, &[(1, 2)]),
            hosted(Mode::Classic, &[(14, 20), (18, 26)]),
        ];
        let placements = Placement::of_runs(runs);
        assert_eq!(
            placements.iter().map(Placement::describe).collect::<Vec<_>>(),
            [
                "Hosts of bus of 3: a (192.0.2.1) ran Node1..Node2; b (192.0.2.2) ran Node3. Copies of a \
              message that crossed between the hosts: matching 1 of 2; classic 14 of 22."
            ]
        );
    }

    #[test]
    fn unknown_crossings_are_not_reported_as_none() {
        let text = Placement::of_runs(vec![hosted(Mode::Classic, &[])])[0].describe();
        assert!(
            text.ends_with(" The traces do not tell which copies crossed between them."),
            "{text}"
        );
    }
}
