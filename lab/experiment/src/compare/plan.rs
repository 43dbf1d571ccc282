//! The plan of a comparison, and what follows from it for each run: overlays, origins and the nodes' settings.

use core::time::Duration;

use kv_config::{Mode, Overrides, Preset};
use rumormill_sim::{Chance, Part, named_seed};

use super::error::PlanError;
use super::network::{PhysicalNetwork, Routes};
use super::result::{Failure, Omission, Setup};
use super::row::{Row, Targets};
use crate::metrics::Runtime;
use crate::node_params::PROBES_OFF_MS;
use crate::topology::Graph;

/// Maximum number of nodes in virtual time. The routes take 16 bytes per pair of nodes.
pub(super) const SIMULATED_NODES_MAX: usize = 2_048;
/// Maximum number of processes that run at the same time, and so of the nodes of a run with processes.
pub(super) const PROCESSES_MAX: usize = 128;
/// Maximum length of the written value in bytes. A broadcast must fit one datagram, since traces do not see streams.
pub(super) const PAYLOAD_BYTES_MAX: u32 = 16 << 10;
/// Delay of a link for which neither the user nor a file gives one.
pub(super) const LINK_DELAY_DEFAULT: Duration = Duration::from_millis(10);
/// Number of unmeasured broadcasts that each origin sends so that its tree forms.
pub(super) const WARM_UP_BROADCASTS: usize = 3;

/// Maximum delay of a link.
const LINK_DELAY_MAX: Duration = Duration::from_secs(60);
/// Maximum delay of a path between processes, and maximum time between their ticks. A process remembers a broadcast for
/// two minutes, and would take a later duplicate for a new broadcast.
const PROCESS_DELAY_MAX: Duration = Duration::from_secs(2);
/// Maximum number of nodes and maximum delay of a path with which relays are measured by default. Beyond these, electing
/// the regions takes far longer than all other rows together.
const RELAY_NODES_MAX: usize = 64;
const RELAY_DELAY_MAX: Duration = Duration::from_secs(1);
/// Bytes that a datagram needs beside the written value.
const DATAGRAM_OVERHEAD: u32 = 200;
/// The preset from which all rows start.
pub(super) const PRESET: Preset = Preset::Lan;
/// The key that every broadcast writes.
pub(super) const KEY: &str = "mgossip";

/// The user's description of a comparison, not yet checked.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Conditions that all rows share.
    pub setup: Setup,
    /// The physical network.
    pub graph: Graph,
    /// Delay of every link. `None`: the delays in the network's file if it has any, else 10 ms.
    pub link_delay: Option<Duration>,
    /// Rows to measure. Empty: all rows, but [`Row::Repaired`] only if something fails, and [`Row::Relays`] and
    /// [`Row::Paths`] only if the network is not [too large](Omission::Expensive).
    pub rows: Vec<Row>,
}

/// A checked [`Plan`] with the paths of its network, which all runs share.
#[derive(Debug)]
pub(crate) struct Testbed {
    pub(super) setup: Setup,
    pub(super) rows: Vec<Row>,
    pub(super) relays_omitted: Option<Omission>,
    pub(super) network: PhysicalNetwork,
    /// The paths during the warm-up.
    pub(super) intact_routes: Routes,
    /// The paths around the failed link, if a link fails.
    detours: Option<Routes>,
}

impl Testbed {
    /// Checks a plan, and computes the paths of its network.
    ///
    /// # Errors
    ///
    /// [`PlanError`], which names the flag to change.
    pub(crate) fn new(plan: Plan) -> Result<Self, PlanError> {
        let Plan { setup, graph, link_delay, rows } = plan;
        check_setup(&setup, &graph)?;
        let network = with_delays(&graph, link_delay)?;
        let intact_routes = Routes::new(&network, None);
        let detours = match setup.failure {
            Some(Failure::Link(a, b)) => Some(Routes::new(&network, Some((a, b)))),
            Some(Failure::Node(_)) | None => None,
        };
        let is_large = graph.nodes() > RELAY_NODES_MAX || intact_routes.diameter > RELAY_DELAY_MAX;
        let relays_omitted = (rows.is_empty() && is_large).then_some(Omission::Expensive);
        let is_wanted = |row: &Row| match rows.is_empty() {
            true if row.uses_relays() => !is_large,
            true => *row != Row::Repaired || setup.failure.is_some(),
            false => rows.contains(row),
        };
        let rows = Row::ALL.into_iter().filter(is_wanted).collect();
        let testbed = Self { setup, rows, relays_omitted, network, intact_routes, detours };
        let slowest = testbed.routes().diameter.max(testbed.interval());
        if setup.runtime == Runtime::Udp && slowest > PROCESS_DELAY_MAX {
            return Err(PlanError::TooSlowForProcesses { max: PROCESS_DELAY_MAX });
        }
        Ok(testbed)
    }

    /// Returns the number of runs of the whole comparison.
    #[must_use]
    pub(crate) const fn runs(&self) -> u64 {
        self.rows.len() as u64 * self.setup.repeats as u64
    }

    pub(super) const fn nodes(&self) -> usize {
        self.network.graph.nodes()
    }

    /// Returns the paths during the measurement.
    pub(super) fn routes(&self) -> &Routes {
        self.detours.as_ref().unwrap_or(&self.intact_routes)
    }

    pub(super) const fn interval(&self) -> Duration {
        Duration::from_millis(self.setup.interval_ms as u64)
    }

    pub(super) const fn failed_node(&self) -> Option<usize> {
        match self.setup.failure {
            Some(Failure::Node(node)) => Some(node),
            Some(Failure::Link(..)) | None => None,
        }
    }

    /// Returns the number of nodes that should receive a measured broadcast.
    pub(super) fn receivers(&self) -> usize {
        self.nodes() - 1 - usize::from(self.failed_node().is_some())
    }

    /// Returns the number of links of each node.
    pub(super) fn degrees(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes()).map(|node| self.network.graph.neighbors(node).len())
    }

    /// Returns the number of copies that a node sends of each broadcast, in the rows without trees.
    pub(super) fn copies_per_node(&self) -> u32 {
        copies_per_node(self.nodes(), self.degree_max())
    }

    fn degree_max(&self) -> usize {
        self.degrees().max().unwrap_or(1)
    }
}

/// Returns the number of copies that all nodes together send of one broadcast, in the rows without trees.
pub(crate) fn copies_per_broadcast(graph: &Graph) -> u64 {
    let nodes = graph.nodes();
    let degree_max = (0..nodes).map(|node| graph.neighbors(node).len()).max().unwrap_or(1);
    nodes as u64 * u64::from(copies_per_node(nodes, degree_max))
}

/// Returns the number of copies that each of so many nodes sends, if no node has more than `degree_max` links.
pub(super) fn copies_per_node(nodes: usize, degree_max: usize) -> u32 {
    retransmit_mult(nodes, degree_max) * size_digits(nodes)
}

/// Returns the preset's multiplier of transmissions, or a higher one if some node has more links than copies. A flood
/// sends a copy along every link in any case, and the other rows would otherwise send fewer copies.
fn retransmit_mult(nodes: usize, degree_max: usize) -> u32 {
    let degree = u32::try_from(degree_max).unwrap_or(u32::MAX);
    let usual = kv_config::settings::preset_config(PRESET).rumor_retransmit_mult;
    usual.max(degree.div_ceil(size_digits(nodes)))
}

/// Returns the factor by which the number of transmissions grows with the cluster: ⌈log10 (nodes + 1)⌉.
fn size_digits(nodes: usize) -> u32 {
    nodes.max(1).ilog10() + 1
}

fn check_setup(setup: &Setup, graph: &Graph) -> Result<(), PlanError> {
    let nodes = graph.nodes();
    let is_simulated = setup.runtime == Runtime::Sim;
    let error = match setup.failure {
        _ if !graph.topology().has_links() => PlanError::NoLinks,
        _ if nodes > SIMULATED_NODES_MAX => {
            PlanError::TooManyNodes { nodes, max: SIMULATED_NODES_MAX }
        }
        _ if nodes > PROCESSES_MAX && !is_simulated => {
            PlanError::TooManyProcesses { nodes, max: PROCESSES_MAX }
        }
        _ if setup.link_bits_per_second.is_some() && !is_simulated => PlanError::CapacityNeedsSim,
        _ if setup.payload_bytes > PAYLOAD_BYTES_MAX => {
            PlanError::PayloadTooLarge { max: PAYLOAD_BYTES_MAX }
        }
        _ if setup.repeats < 2 || setup.broadcasts == 0 => PlanError::TooFewRuns,
        Some(Failure::Node(node)) if node >= nodes => PlanError::NoSuchNode { nodes },
        Some(Failure::Link(a, b)) if a.max(b) >= nodes => PlanError::NoSuchNode { nodes },
        Some(Failure::Node(_)) if nodes < 3 => PlanError::NoReceiver,
        Some(Failure::Link(a, b)) if !graph.neighbors(a).contains(&b) => {
            let name = |node| graph.name(node).into_owned();
            PlanError::NoSuchLink { from: name(a), to: name(b), other: name(graph.neighbors(a)[0]) }
        }
        _ => return Ok(()),
    };
    Err(error)
}

/// Gives the links their delays.
fn with_delays(graph: &Graph, link_delay: Option<Duration>) -> Result<PhysicalNetwork, PlanError> {
    let has_delays = graph.edges().into_iter().any(|(a, b)| graph.delay(a, b).is_some());
    if let (None, true, Some((a, b))) = (link_delay, has_delays, graph.link_without_delay()) {
        let (from, to) = (graph.name(a).into_owned(), graph.name(b).into_owned());
        return Err(PlanError::MissingDelay { from, to });
    }
    let delay = |a, b| link_delay.or_else(|| graph.delay(a, b)).unwrap_or(LINK_DELAY_DEFAULT);
    let network = PhysicalNetwork::new(graph.clone(), delay);
    if network.links.iter().any(|&(_, delay)| delay > LINK_DELAY_MAX) {
        return Err(PlanError::DelayTooLong { max: LINK_DELAY_MAX });
    }
    Ok(network)
}

/// One run: a new cluster that forwards as one row says.
#[derive(Debug)]
pub(super) struct RunSpec<'a> {
    pub(super) testbed: &'a Testbed,
    pub(super) row: Row,
    /// Seed of the run. The runs of all rows in one repeat have the same seed, and so the same origins and overlay.
    pub(super) seed: u64,
    /// The neighbours of each node in the overlay of the row, ascending.
    neighbors: Vec<Vec<usize>>,
    /// The node that starts each measured broadcast.
    pub(super) origins: Vec<usize>,
}

impl<'a> RunSpec<'a> {
    pub(super) fn new(testbed: &'a Testbed, row: Row, repeat: u32) -> Self {
        let seed = named_seed(testbed.setup.seed, &format!("compare-{repeat}"));
        let (graph, nodes) = (&testbed.network.graph, testbed.nodes());
        // The node that takes each place of the graph.
        let mut occupants: Vec<usize> = (0..nodes).collect();
        if row.targets() == Targets::Overlay {
            Chance::child(seed, Part::Scenario).shuffle(&mut occupants);
        }
        let mut neighbors = vec![Vec::new(); nodes];
        for (place, &node) in occupants.iter().enumerate() {
            neighbors[node] = graph.neighbors(place).iter().map(|&end| occupants[end]).collect();
            neighbors[node].sort_unstable();
        }
        let mut live: Vec<usize> =
            (0..nodes).filter(|&node| Some(node) != testbed.failed_node()).collect();
        Chance::child(seed, Part::Errands).shuffle(&mut live);
        let origins = live.into_iter().cycle().take(testbed.setup.broadcasts as usize).collect();
        Self { testbed, row, seed, neighbors, origins }
    }

    /// Returns the origins of the unmeasured broadcasts. Each origin has its own tree, or its own round trips to relays.
    pub(super) fn warm_up_origins(&self) -> Vec<usize> {
        let count = if self.row.learns_routes() { self.testbed.receivers() + 1 } else { 0 };
        let origins = self.origins.iter().take(count);
        origins.flat_map(|&origin| [origin; WARM_UP_BROADCASTS]).collect()
    }

    /// Returns the label of the flows of a broadcast, whose number counts the warm-up too.
    pub(super) const fn flow_label(&self, number: usize) -> u64 {
        self.seed.wrapping_add(number as u64)
    }

    /// Returns the value that every broadcast writes.
    pub(super) fn value(&self) -> String {
        "x".repeat(self.testbed.setup.payload_bytes as usize)
    }

    pub(super) fn mode(&self) -> Mode {
        if self.row.targets() == Targets::Members { Mode::Classic } else { Mode::Matching }
    }

    pub(super) fn follows_paths(&self) -> bool {
        self.row == Row::Paths
    }

    /// Returns the links that a node is configured with. Nodes that send to random members or to relays have none.
    pub(super) fn links(&self, node: usize) -> &[usize] {
        match self.row.targets() {
            Targets::Members | Targets::Relays | Targets::Paths => &[],
            Targets::Overlay | Targets::Neighbours => &self.neighbors[node],
        }
    }

    /// Returns the settings of a node, which differ between rows only in what the rows name.
    ///
    /// A flood goes to all neighbours, so in every row a node's fanout is its number of links. Piggybacking, ring links,
    /// repair and push/pulls would each carry broadcasts past the targets of the row. Probes are off because a long
    /// path exceeds their timeout, and false suspicions would then remove links. Relays choose their own
    /// targets and cut long payloads into pieces, so their rows keep the defaults of the route.
    pub(super) fn overrides(&self, node: usize) -> Overrides {
        let Setup { interval_ms, payload_bytes, .. } = self.testbed.setup;
        let usual_size = kv_config::settings::preset_config(PRESET).packet_size_max;
        let needed_size = payload_bytes + DATAGRAM_OVERHEAD;
        let shared = Overrides {
            gossip_interval_ms: Some(interval_ms),
            push_pull_interval_ms: Some(0),
            probe_interval_ms: Some(PROBES_OFF_MS),
            ..Overrides::default()
        };
        if self.row.uses_relays() {
            return shared;
        }
        let overrides = Overrides {
            fanout: u32::try_from(self.neighbors[node].len()).ok(),
            retransmit_mult: Some(retransmit_mult(self.testbed.nodes(), self.testbed.degree_max())),
            packet_size_max: (needed_size as usize > usual_size).then_some(needed_size),
            immediate: Some(self.row.is_immediate()),
            prune: Some(self.row.has_trees()),
            floor: Some(self.row == Row::Repaired),
            repair: Some(self.row == Row::Repaired),
            piggyback: Some(false),
            find_links: Some(false),
            ..shared
        };
        overrides.obeyed_by(self.mode())
    }
}
