//! Randomized fault tests. A *scenario* is a cluster configuration and a schedule of faults, generated from one seed.
//!
//! A scenario has two phases:
//!
//! 1. **Faults.** Links lose, duplicate, reorder and block messages. Processes crash, pause, change address and have
//!    clock skew. Attackers forge messages. Meanwhile, users broadcast.
//! 2. **Recovery.** All faults end and all processes run again. Within a time limit, the nodes must converge on the
//!    same member list and the same broadcasts, including new ones. A member that leaves must be seen as left.
//!
//! The rules of [`check`](crate::check) must hold at every step. So must each node's internal invariants, which builds
//! with debug assertions check in small clusters.
//!
//! Broadcasts are gossiped as *rumours*, which by design occasionally miss a node. The test application therefore also
//! includes its received broadcasts in its push/pull state, as a real application should.
//!
//! In scenarios where members choose their own overlay links, some members also broadcast *bulk* payloads of up to
//! hundreds of kB, often with limited bandwidth. Push/pull does not repair bulk payloads, so each must either arrive as
//! a rumour or be reported as missed.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the settings that a seed draws |
//! | `class` | the kinds of faults |
//! | `route` | the links, zones and memory of members in mode `matching` |
//! | `plan` | the schedule of faults and user actions |
//! | `active_faults` | overlapping faults |
//! | `play` | the two phases |
//! | `listener` | the application of every process |
//! | `adversary` | forged messages |
//! | `caps` | limits low enough to be reached |

mod active_faults;
mod adversary;
mod caps;
mod class;
mod listener;
mod plan;
mod play;
mod route;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;

use rumormill::{Config, Instant, Key, Keyring, Mode, Params, Stagger};
use rumormill_sim::{
    Chance, Hash, Latency, Network, PIECE_LEN, Part, Ratio, Spawn, Streams, Tracer, WorldStats,
};
use thiserror::Error;

use crate::check::Breach;

use caps::Caps;
pub use class::{Class, Classes, Fired, UnknownClass};
use route::Route;

/// Maximum number of nodes that a seed draws.
pub const NODES_DRAWN_MAX: usize = 64;
/// Maximum number of nodes.
///
/// Memory and time grow quadratically, because every node sends its whole member table to a peer once per second.
pub const NODES_MAX: usize = 1_000;
/// Maximum number of crashes.
pub const CRASHES_MAX: u64 = 1_000;
/// Maximum number of broadcasts: each push/pull of a node lists all that the node has received.
pub const BROADCASTS_MAX: u64 = 1_000;
/// Limit on the number of broadcasts that a seed draws, not counting [`PATH_BROADCASTS`].
const BROADCASTS_DRAWN_MAX: u64 = 30;
/// Maximum number of user actions other than short broadcasts.
const ERRANDS_MAX: u64 = 30;
/// Number of further broadcasts in scenarios whose members follow paths.
const PATH_BROADCASTS: u64 = 200;
/// Number of latency groups in scenarios that do not have uniform latency.
const GROUPS: usize = 4;
/// Number of rounds of probing and push/pull that the cluster is given to converge after the faults end.
const CONTACTS: u32 = 40;
/// Time after which another address may claim a dead member's name, in scenarios where addresses change.
const RECLAIM_AFTER: Duration = Duration::from_secs(5);
/// Time after which dead members are forgotten, in scenarios without operators or with small member tables.
///
/// Without operators, nodes try to contact missing members every `HEAL_INTERVAL`, about a third of this time.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
const HEAL_INTERVAL: Duration = Duration::from_secs(3);

/// The settings of a randomized test, generated from a seed. Each may be overridden. Prints as `name = value` lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    /// The seed.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: usize,
    /// Mode in which rumours spread.
    pub mode: Mode,
    /// Overlay links in the matching modes. The nodes form a ring, and each links to the nodes at these distances.
    pub strides: Vec<usize>,
    /// Whether rumours are piggybacked on probes.
    pub piggyback: bool,
    /// Behaviour of links in the first phase.
    pub network: Network,
    /// Duration of the first phase.
    pub faults_for: Duration,
    /// Number of crashes with restarts in the first phase.
    pub crashes: u64,
    /// Number of broadcasts in the first phase.
    pub broadcasts: u64,
    /// Number of other user actions in the first phase: metadata changes, long or keyed broadcasts, direct messages.
    pub errands: u64,
    /// Kinds of faults in the first phase.
    pub faults: Classes,
    /// Label, encryption and compression of the traffic.
    pub guard: Guard,
    /// Whether simulated operators make every node join again after the faults end.
    ///
    /// Without operators, an isolated node must find the cluster by itself, long after it forgot the dead members.
    /// Scenarios in which addresses change always have operators, because a node cannot guess a new address.
    pub operators: bool,
}

/// Label, encryption and compression of a cluster's traffic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guard {
    /// The cluster's label.
    pub label: &'static str,
    /// Whether messages are encrypted.
    pub is_encrypted: bool,
    /// Whether messages are compressed.
    pub is_compressed: bool,
}

impl Scenario {
    /// Generates the scenario for a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut rng = Chance::child(seed, Part::Scenario);
        // Favour small clusters, because they have their own edge cases and run faster.
        let size_max = *rng.pick(&[4, 16, NODES_DRAWN_MAX]);
        let nodes = 2 + rng.index_below(size_max - 1);
        // `ThesisClassic` is left out because it forwards duplicates, so its rumours never stop circulating.
        let mode = *rng.pick(&[Mode::ThesisMatching, Mode::Classic, Mode::Matching]);
        let strides = match rng.below(3) {
            0 => vec![1],
            1 => vec![1, 2],
            _ => vec![1, 2 + rng.index_below(6), 8 + rng.index_below(8)],
        };
        let piggyback = rng.below(2) == 0;
        let latency = drawn_latency(&mut rng, nodes);
        let jitter = Duration::from_micros(rng.below(20_000));
        let network = Network { latency, jitter, ..Network::default() };
        let faults_for = Duration::from_secs(10 + rng.below(50));
        let crashes = 1 + rng.below(nodes as u64 / 2 + 1);
        let broadcasts = rng.below(BROADCASTS_DRAWN_MAX);
        let guard = Guard {
            label: if rng.below(2) == 0 { "" } else { "blue" },
            is_encrypted: rng.below(3) == 0,
            is_compressed: rng.below(4) == 0,
        };
        let faults = Classes::draw(seed);
        let operators = rng.below(2) == 0 || do_addresses_change(faults);
        let errands = rng.below(ERRANDS_MAX);
        Self {
            seed,
            nodes,
            mode,
            strides,
            piggyback,
            network: with_faults(network, seed),
            faults_for,
            crashes,
            broadcasts,
            errands,
            faults,
            guard,
            operators,
        }
        .without(Class::ALL.iter().copied().collect::<Classes>().without(faults))
        .adapt_to_paths()
    }

    /// Lets the paths form, if the members follow them. The mesh must then decide the delays, and each member must write several
    /// times, because its first piece only starts a survey.
    fn adapt_to_paths(mut self) -> Self {
        if Route::of(&self).mesh().is_some() {
            self.network.latency = Latency::Uniform(Duration::from_micros(100));
            self.network.jitter /= 20;
            self.broadcasts += PATH_BROADCASTS;
        }
        self
    }

    /// Disables the given kinds of faults. All other faults happen as before.
    #[must_use]
    pub fn without(mut self, masked: Classes) -> Self {
        self.faults = self.faults.without(masked);
        let quiet = Network::default();
        let network = &mut self.network;
        for class in masked.iter() {
            match class {
                Class::Loss => network.loss = quiet.loss,
                Class::Duplication => network.duplication = quiet.duplication,
                Class::Reordering => network.reordering = quiet.reordering,
                Class::Corruption => network.corruption = quiet.corruption,
                Class::Split => network.streams.piece_max = quiet.streams.piece_max,
                Class::Reset => network.streams.resets = quiet.streams.resets,
                Class::BlackHole => network.streams.black_holes = quiet.streams.black_holes,
                Class::Crash => self.crashes = 0,
                _ => {}
            }
        }
        self
    }

    /// Changes the number of nodes. Latency groups are resized so that their number stays the same.
    #[must_use]
    pub const fn with_nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        if let Latency::Groups { size, .. } = &mut self.network.latency {
            *size = group_size(nodes);
        }
        self
    }

    /// Returns the time within which the cluster must converge after the faults end.
    ///
    /// The limit allows enough probes and push/pulls for a node that everyone declared dead to be heard again. It is
    /// longer if stale addresses or forged members are possible, because those must first be detected as dead.
    #[must_use]
    pub fn heals_within(&self) -> Duration {
        let config = self.config(0);
        let exchange = config.push_pull_interval.unwrap_or_default();
        let probe = config.probe_interval.unwrap_or_default();
        let across_mesh = Route::of(self).mesh().map_or(Duration::ZERO, |it| it.mesh.longest());
        let longest = self.network.latency.longest() + across_mesh;
        let round = self.network.held_back + self.network.jitter + 4 * longest;
        let ghosts = self.faults.has(Class::Ghosts) || self.faults.has(Class::Replay);
        let burial = if ghosts || self.can_names_be_misdirected() {
            // A full table rejects real members. They can be added only after the fake members have been reaped.
            let turns = if self.faults.has(Class::FewMembers) { 2 } else { 1 };
            (self.stale_address_timeout(&config) + FORGOTTEN_AFTER) * turns - FORGOTTEN_AFTER
        } else {
            Duration::ZERO
        };
        (exchange + probe + round) * CONTACTS + burial
    }

    /// Returns the maximum time for which a node may keep a member's stale address.
    ///
    /// The time is the sum of three parts, which are 90 s, 48 s and 5 s with 45 nodes:
    ///
    /// 1. Two probe rounds, because the member may be probed first in one round and last in the next.
    /// 2. The longest suspicion timeout, `mult * log10(nodes) * max_mult` probe intervals, because no peer confirms.
    /// 3. The time until another address may claim the dead member's name.
    fn stale_address_timeout(&self, config: &Config) -> Duration {
        let probe = config.probe_interval.unwrap_or_default();
        let nodes = u32::try_from(self.nodes).unwrap_or(u32::MAX);
        let suspicion = config.suspicion_mult * config.suspicion_max_mult * (nodes.ilog10() + 1);
        let bound = config.reclaim_after.unwrap_or_default();
        probe * (2 * nodes + suspicion) + bound
    }

    /// Returns whether nodes may hold a wrong address for a member, because of a move, a forgery or corruption.
    fn can_names_be_misdirected(&self) -> bool {
        do_addresses_change(self.faults) || self.faults.has(Class::Hijack) || self.is_garbling()
    }

    /// Returns whether corruption can go undetected.
    ///
    /// As in memberlist, unencrypted replies to probes have no checksum, although they carry piggybacked gossip.
    fn is_garbling(&self) -> bool {
        !self.guard.is_encrypted && self.faults.has(Class::Corruption)
    }

    /// Returns a node's configuration. Push/pulls happen at least once a second, so that a scenario heals quickly.
    fn config(&self, index: usize) -> Config {
        let mut config = Config::memberlist();
        config.rumor_mode = self.mode;
        config.rumor_piggyback = self.piggyback;
        config.push_pull_interval = Some(Duration::from_secs(1));
        config.join_retry_max = Duration::from_secs(2);
        config.stagger = Stagger::Random;
        // By default, dead members are remembered for the whole scenario. They are forgotten early if no operators
        // help with rejoining, or if a small member table needs the room.
        let forgets = !self.operators || self.faults.has(Class::FewMembers);
        config.gossip_to_dead = if forgets { FORGOTTEN_AFTER } else { Duration::from_secs(3_600) };
        if !self.operators {
            config.heal_interval = Some(HEAL_INTERVAL);
        }
        Caps::of(self).apply(&mut config);
        config.neighbors = self.links(index).map(|end| numbered(end).addr).collect();
        Route::of(self).apply(index, &mut config);
        // memberlist frees a name when it forgets the dead member. That may take an hour here, so free names earlier.
        config.reclaim_after = self.can_names_be_misdirected().then_some(RECLAIM_AFTER);
        config.label = self.guard.label.into();
        config.compression = self.guard.is_compressed;
        if self.guard.is_encrypted {
            config.keyring = keyring(self.seed);
        }
        config
    }

    /// Adds the relay settings of this scenario to a node's configuration, and checks the result.
    fn params(&self, index: usize, mut config: Config) -> Params {
        Route::of(self).configure_relays(index, &mut config);
        Params::try_from(config).expect("a scenario's numbers fit together")
    }

    /// Returns the indexes of a node's overlay neighbours, without duplicates.
    fn links(&self, index: usize) -> impl Iterator<Item = usize> + use<> {
        let nodes = self.nodes;
        let ends = self.strides.iter().flat_map(|stride| {
            let stride = stride % nodes;
            [(index + stride) % nodes, (index + nodes - stride) % nodes]
        });
        let ends: BTreeSet<usize> = ends.filter(|&end| end != index).collect();
        ends.into_iter()
    }

    /// Runs the scenario. Also returns the tracer, which holds the hash of the run even if a rule was violated.
    pub fn run(&self, tracer: Tracer) -> (Result<Outcome, Violation>, Tracer) {
        play::run(self, tracer)
    }
}

/// Returns whether the faults can move a process to a new address.
const fn do_addresses_change(faults: Classes) -> bool {
    faults.has(Class::Move) || faults.has(Class::Renumber)
}

/// Adds all datagram and stream faults to a network, at rates generated from the seed.
fn with_faults(network: Network, seed: u64) -> Network {
    let draw = |class: Class| {
        let mut rng = class.rng(seed);
        // Skip the number that `Classes::draw` has used.
        rng.below(1);
        rng
    };
    let share = |class: Class, least: u32, most: u32| {
        let more = draw(class).below((most - least).into());
        Ratio::per_million(least + u32::try_from(more).unwrap_or_default())
    };
    let percent = 10_000;
    Network {
        loss: share(Class::Loss, percent, 30 * percent),
        duplication: share(Class::Duplication, percent, 10 * percent),
        reordering: share(Class::Reordering, percent, 20 * percent),
        held_back: Duration::from_millis(1 + draw(Class::Reordering).below(400)),
        corruption: share(Class::Corruption, 100, percent),
        streams: Streams {
            piece_max: 1 + draw(Class::Split).index_below(2_000).min(PIECE_LEN - 2),
            resets: share(Class::Reset, percent, 30 * percent),
            black_holes: share(Class::BlackHole, percent, 15 * percent),
        },
        ..network
    }
}

/// The key that all members of a cluster have.
fn keyring(seed: u64) -> Keyring {
    let mut ring = Keyring::new();
    let key = Key::new(&Chance::child(seed, Part::Fault(254)).node_seed());
    let installed = ring.install(key.expect("a seed has the length of a key"));
    debug_assert!(installed.is_ok(), "an empty ring has room");
    ring
}

fn drawn_latency(rng: &mut Chance, nodes: usize) -> Latency {
    let inside = Duration::from_micros(rng.below(30_000));
    match rng.below(2) {
        0 => Latency::Uniform(inside),
        _ => Latency::Groups {
            size: group_size(nodes),
            inside,
            between: inside + Duration::from_micros(rng.below(250_000)),
        },
    }
}

const fn group_size(nodes: usize) -> usize {
    nodes.div_ceil(GROUPS)
}

fn numbered(index: usize) -> Spawn {
    let params = Params::try_from(Config::memberlist()).expect("a preset is valid");
    Spawn::numbered(index, params)
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Network { latency, jitter, loss, duplication, reordering, held_back, .. } =
            &self.network;
        let Streams { piece_max, resets, black_holes } = &self.network.streams;
        let Guard { label, is_encrypted, is_compressed } = &self.guard;
        writeln!(f, "seed        = {}", self.seed)?;
        writeln!(f, "nodes       = {}", self.nodes)?;
        writeln!(f, "mode        = {:?}", self.mode)?;
        writeln!(f, "strides     = {:?}{}", self.strides, Route::of(self))?;
        writeln!(f, "piggyback   = {}", self.piggyback)?;
        writeln!(f, "label       = {label:?}")?;
        writeln!(f, "encryption  = {is_encrypted}")?;
        writeln!(f, "compression = {is_compressed}")?;
        writeln!(f, "latency     = {latency}")?;
        writeln!(f, "jitter      = {jitter:?}")?;
        writeln!(f, "loss        = {loss}")?;
        writeln!(f, "duplication = {duplication}")?;
        writeln!(f, "reordering  = {reordering}, held back {held_back:?}")?;
        writeln!(f, "corruption  = {}", self.network.corruption)?;
        writeln!(f, "pieces      = up to {piece_max} bytes")?;
        writeln!(f, "resets      = {resets}")?;
        writeln!(f, "black holes = {black_holes}")?;
        writeln!(f, "faults      = {}", self.faults)?;
        writeln!(f, "faults for  = {:?}", self.faults_for)?;
        writeln!(f, "crashes     = {}", self.crashes)?;
        writeln!(f, "broadcasts  = {}", self.broadcasts)?;
        writeln!(f, "errands     = {}", self.errands)?;
        writeln!(f, "limits      = {}", Caps::of(self))?;
        writeln!(f, "operators   = {}", self.operators)
    }
}

/// A failed expectation of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Violation {
    /// A rule was broken: a forbidden event happened in the cluster.
    #[error(transparent)]
    Broken(#[from] Breach),
    /// All links are healed and all processes are up, but the member lists have not converged.
    #[error("no convergence: {bound:?} after the healing {who}")]
    MembersApart {
        /// Time allowed.
        bound: Duration,
        /// Description of a node whose member list is wrong, and of the difference.
        who: String,
    },
    /// The faults have ended, but the nodes have different sets of broadcasts or lack the latest broadcast.
    #[error("no convergence: after {bound:?} {reached} of {nodes} nodes know what the first knows")]
    KnowledgeApart {
        /// Time allowed.
        bound: Duration,
        /// Number of nodes that have the same broadcasts as the first node, including that node.
        reached: usize,
        /// Number of nodes.
        nodes: usize,
    },
    /// Gossip alone reached less than half of the nodes.
    #[error("no convergence: by gossip alone, {reached} of {nodes} nodes hear {what} in {bound:?}")]
    GossipSilent {
        /// Time allowed.
        bound: Duration,
        /// Name of the message.
        what: &'static str,
        /// Number of nodes with the message, its origin included.
        reached: usize,
        /// Number of nodes.
        nodes: usize,
    },
    /// A member lacks broadcasts that their origin has accepted, and has not reported them as missed.
    #[error(
        "no convergence: after {bound:?} {who} lacks the broadcasts {lacking:?}, and has reported {reported}"
    )]
    #[non_exhaustive]
    BroadcastsLost {
        /// Time allowed.
        bound: Duration,
        /// Name of the member.
        who: String,
        /// Numbers of the broadcasts.
        lacking: Vec<u64>,
        /// Number of broadcasts that the member has reported as missed.
        reported: u64,
    },
    /// A leave message did not reach all nodes.
    #[error("no convergence: after {bound:?} {reached} of {nodes} nodes know that {who} left")]
    GoodbyeUnheard {
        /// Time allowed.
        bound: Duration,
        /// Name of the member that left.
        who: String,
        /// Number of nodes that know of the departure, without the member itself.
        reached: usize,
        /// Number of nodes that should know.
        nodes: usize,
    },
}

impl Violation {
    /// Returns the name of the violated rule, without the details of this particular failure.
    #[must_use]
    pub fn rule(&self) -> String {
        match self {
            Self::Broken(breach) => breach.rule.to_string(),
            Self::MembersApart { .. } => "members apart".to_owned(),
            Self::KnowledgeApart { .. } => "knowledge apart".to_owned(),
            Self::GossipSilent { what, .. } => format!("by gossip alone: {what}"),
            Self::BroadcastsLost { .. } => "broadcasts lost unreported".to_owned(),
            Self::GoodbyeUnheard { .. } => "a leave message not received".to_owned(),
        }
    }

    /// Returns whether a safety rule was violated. The other violations are failures to make progress in time.
    #[must_use]
    pub const fn is_breach(&self) -> bool {
        matches!(self, Self::Broken(_))
    }
}

/// Result of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Hash of the run.
    pub hash: Hash,
    /// Virtual time at the end.
    pub ended_at: Instant,
    /// Time from healing until the member lists converged.
    pub healed_after: Duration,
    /// Time from the last broadcast until all nodes had the same broadcasts.
    pub delivered_after: Duration,
    /// Number of faults that really happened, by kind.
    pub fired: Fired,
    /// Counters of the world.
    pub stats: WorldStats,
    /// Number of pieces that nodes have sent along their shortest-path trees.
    pub pieces_on_paths: u64,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WorldStats { steps, datagrams, lost, duplicated, crashes, restarts, streams, .. } =
            self.stats;
        let fired = Class::ALL.iter().filter(|&&class| self.fired.times(class) > 0);
        let fired: Vec<_> =
            fired.map(|&class| format!("{class} {}", self.fired.times(class))).collect();
        writeln!(f, "healed after    {:?}", self.healed_after)?;
        writeln!(f, "delivered after {:?}", self.delivered_after)?;
        writeln!(f, "ended at        {:?}", self.ended_at)?;
        writeln!(f, "steps           {steps}")?;
        writeln!(f, "datagrams       {datagrams}, {lost} lost, {duplicated} doubled")?;
        writeln!(f, "streams         {streams}")?;
        writeln!(f, "bytes on wire   {}", self.stats.wire_bytes())?;
        writeln!(f, "crashes         {crashes}, {restarts} started anew")?;
        writeln!(f, "faults          {}", fired.join(", "))?;
        if self.pieces_on_paths > 0 {
            writeln!(f, "on paths        {} pieces", self.pieces_on_paths)?;
        }
        writeln!(f, "hash            {}", self.hash)
    }
}
