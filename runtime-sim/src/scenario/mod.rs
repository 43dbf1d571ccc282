//! A whole configuration drawn from a seed, and the rules that must hold in it.
//!
//! A scenario has two phases. In the first, all faults that the seed draws happen: links lose, duplicate, reorder, cut
//! and clog; processes crash, pause, move and have clock skew; attackers forge messages; and users broadcast. The rules
//! of [`check`](crate::check) must hold at every step, as must each node's internal invariants, which builds with debug
//! assertions check in small clusters. Then every link heals and every process is up. Now, within a bound, all nodes
//! must converge on the same member list and the same broadcasts, new ones included; and a leave message must be seen
//! as a leave.
//!
//! Broadcasts are sent as rumours, and a node's received broadcasts are part of its push/pull state, as any
//! application's should be: rumours alone occasionally miss a node, by design.
//!
//! Where members find their links, some also broadcast *bulk* payloads of up to hundreds of kB, often through narrow
//! uplinks. No push/pull carries those, so each must arrive as a rumour or be reported as missed.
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
use thiserror::Error;

use crate::chance::{Chance, Part, Ratio};
use crate::check::Breach;
use crate::network::{Latency, Network, PIECE_LEN, Streams};
use crate::process::Spawn;
use crate::trace::{Hash, Tracer};
use crate::world::WorldStats;

use caps::Caps;
pub use class::{Class, Classes, Fired, UnknownClass};
use route::Route;

/// Maximum number of nodes that a seed draws.
pub const NODES_DRAWN_MAX: usize = 64;
/// Maximum number of nodes. Each node holds a record of each node, and sends all records to another node every second:
/// memory and time grow with the square.
pub const NODES_MAX: usize = 1_000;
/// Maximum number of crashes.
pub const CRASHES_MAX: u64 = 1_000;
/// Maximum number of broadcasts: each push/pull of a node lists all that the node has received.
pub const BROADCASTS_MAX: u64 = 1_000;
/// Maximum number of user actions beside short broadcasts.
const ERRANDS_MAX: u64 = 30;
/// Groups of nodes, if there are any.
const GROUPS: usize = 4;
/// Number of contacts with a node that is cut off before the bound runs out: probes, questions and exchanges.
const CONTACTS: u32 = 40;
/// Time for which the name of a dead member stays bound to its address, where addresses change.
const RECLAIM_AFTER: Duration = Duration::from_secs(5);
/// Time after which dead members are forgotten where no operator points nodes at the seed, and the interval of calls to
/// missing members: the mean pause between calls of a part is a third of this time.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
const HEAL_INTERVAL: Duration = Duration::from_secs(3);

/// Settings drawn by a seed, each of which may be replaced. Prints as `name = value` lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    /// The seed.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: usize,
    /// Mode in which rumours spread.
    pub mode: Mode,
    /// Links of the matching modes: each node is linked with the nodes at these distances along a ring.
    pub strides: Vec<usize>,
    /// Whether rumours ride on probes.
    pub piggyback: bool,
    /// Behaviour of links in the first phase.
    pub network: Network,
    /// Duration of the first phase.
    pub faults_for: Duration,
    /// Number of crashes with restarts in the first phase.
    pub crashes: u64,
    /// Number of broadcasts in the first phase.
    pub broadcasts: u64,
    /// Number of other user actions in the first phase: a new meta, a long broadcast, a broadcast that replaces an
    /// earlier one, or a message to one node.
    pub errands: u64,
    /// Kinds of faults in the first phase.
    pub faults: Classes,
    /// Protection of datagrams and streams.
    pub guard: Guard,
    /// Whether operators point all nodes at the seed again once links are healed. Otherwise a node that lost the rest
    /// of the cluster must find it without help, long after the dead were forgotten. Where addresses change there are
    /// operators: no node can find members at unknown addresses.
    pub operators: bool,
}

/// Protection of datagrams and streams.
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
    /// The configuration that a seed draws.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut rng = Chance::child(seed, Part::Scenario);
        // Clusters of a few nodes are cases of their own, and large clusters take long.
        let size_max = *rng.pick(&[4, 16, NODES_DRAWN_MAX]);
        let nodes = 2 + rng.index_below(size_max - 1);
        // Not `ThesisClassic`, which queues every duplicate again, so that its rumours never end.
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
        let broadcasts = rng.below(30);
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
    }

    /// The same configuration without some faults. All other faults happen as before.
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

    /// The same configuration with another number of nodes: as many groups as before, which grow or
    /// shrink.
    #[must_use]
    pub const fn with_nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        if let Latency::Groups { size, .. } = &mut self.network.latency {
            *size = group_size(nodes);
        }
        self
    }

    /// Maximum time from healing to convergence: enough contacts of every node with the rest, at memberlist's pace, for
    /// a node that all members declared dead to be heard. Moved names and forged members must first be found dead.
    #[must_use]
    pub fn heals_within(&self) -> Duration {
        let config = self.config(0);
        let exchange = config.push_pull_interval.unwrap_or_default();
        let probe = config.probe_interval.unwrap_or_default();
        let round =
            self.network.held_back + self.network.jitter + 4 * self.network.latency.longest();
        let ghosts = self.faults.has(Class::Ghosts) || self.faults.has(Class::Replay);
        let burial = if ghosts || self.can_names_be_misdirected() {
            // Members that found the table full are learned again once the fake members have been reaped.
            let turns = if self.faults.has(Class::FewMembers) { 2 } else { 1 };
            (self.stale_address_timeout(&config) + FORGOTTEN_AFTER) * turns - FORGOTTEN_AFTER
        } else {
            Duration::ZERO
        };
        (exchange + probe + round) * CONTACTS + burial
    }

    /// Maximum time for which a single node may believe in an address without a member. The node probes the address
    /// once in a round, and from the first position of one round to the last of the next are two rounds; then the
    /// longest suspicion passes, `mult * log10(nodes) * max_mult` intervals, for no member confirms it; then the name
    /// is bound for a while. With 45 nodes: 90 s + 48 s + 5 s.
    fn stale_address_timeout(&self, config: &Config) -> Duration {
        let probe = config.probe_interval.unwrap_or_default();
        let nodes = u32::try_from(self.nodes).unwrap_or(u32::MAX);
        let suspicion = config.suspicion_mult * config.suspicion_max_mult * (nodes.ilog10() + 1);
        let bound = config.reclaim_after.unwrap_or_default();
        probe * (2 * nodes + suspicion) + bound
    }

    /// Returns whether a name may come to stand for an address without its owner: the owner moved, a statement was
    /// forged, or a byte changed.
    fn can_names_be_misdirected(&self) -> bool {
        do_addresses_change(self.faults) || self.faults.has(Class::Hijack) || self.is_garbling()
    }

    /// Returns whether links change bytes unnoticed by some layer: answers to probes have no checksum, as in
    /// memberlist, and carry statements.
    fn is_garbling(&self) -> bool {
        !self.guard.is_encrypted && self.faults.has(Class::Corruption)
    }

    /// Returns a node's configuration. Push/pulls happen at least once a second, so that a scenario heals quickly.
    fn config(&self, index: usize) -> Config {
        let mut config = Config::lan();
        config.rumor_mode = self.mode;
        config.rumor_piggyback = self.piggyback;
        config.push_pull_interval = Some(Duration::from_secs(1));
        config.join_retry_max = Duration::from_secs(2);
        config.stagger = Stagger::Random;
        // Without another setting, the dead are remembered until the end of the scenario. In a small table they must
        // make room.
        let forgets = !self.operators || self.faults.has(Class::FewMembers);
        config.gossip_to_dead = if forgets { FORGOTTEN_AFTER } else { Duration::from_secs(3_600) };
        if !self.operators {
            config.heal_interval = Some(HEAL_INTERVAL);
        }
        Caps::of(self).apply(&mut config);
        config.neighbors = self.links(index).map(|end| numbered(end).addr).collect();
        Route::of(self).apply(index, &mut config);
        // In memberlist a name comes free when the dead are forgotten, unlike above.
        config.reclaim_after = self.can_names_be_misdirected().then_some(RECLAIM_AFTER);
        config.label = self.guard.label.into();
        config.compression = self.guard.is_compressed;
        if self.guard.is_encrypted {
            config.keyring = keyring(self.seed);
        }
        config
    }

    /// Checks a node's configuration, and adds the extra settings of this scenario.
    fn params(&self, config: Config) -> Params {
        let params =
            Params::try_from(config).and_then(|params| params.with(Route::of(self).extra()));
        params.expect("a scenario's numbers fit together")
    }

    /// The ends of a node's links, each once.
    fn links(&self, index: usize) -> impl Iterator<Item = usize> + use<> {
        let nodes = self.nodes;
        let ends = self.strides.iter().flat_map(|stride| {
            let stride = stride % nodes;
            [(index + stride) % nodes, (index + nodes - stride) % nodes]
        });
        let ends: BTreeSet<usize> = ends.filter(|&end| end != index).collect();
        ends.into_iter()
    }

    /// Runs the scenario: returns the outcome or the broken rule, and the tracer, which has the hash in either case.
    pub fn run(&self, tracer: Tracer) -> (Result<Outcome, Violation>, Tracer) {
        play::run(self, tracer)
    }
}

/// Returns whether processes may end at addresses that no other member knew.
const fn do_addresses_change(faults: Classes) -> bool {
    faults.has(Class::Move) || faults.has(Class::Renumber)
}

/// Links with all faults of datagrams and streams, as strong as the seed draws them.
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
    let params = Params::try_from(Config::lan()).expect("a preset is valid");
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
        /// Name of the node, with its view.
        who: String,
    },
    /// Links are healed, and the nodes' broadcasts differ, or the last broadcast is missing.
    #[error("no convergence: after {bound:?} {reached} of {nodes} nodes know what the first knows")]
    KnowledgeApart {
        /// Time allowed.
        bound: Duration,
        /// Number of nodes that know all entries of the first node, the first node included.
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
    /// Name of the broken rule, without time, place and amount.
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

    /// Returns whether a forbidden event happened, rather than an expected one being absent.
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
        writeln!(f, "hash            {}", self.hash)
    }
}
