//! Settings of the simulated network, which apply to all links between processes.
//!
//! Datagrams can be delayed, lost, duplicated, reordered and corrupted. Streams model TCP: they have the same delay and
//! jitter, but their bytes arrive in order and unchanged. A stream can deliver its bytes in arbitrary pieces, be reset,
//! or silently stop delivering (a *black hole*).

use core::fmt;
use core::time::Duration;

use crate::chance::{Chance, Ratio};
use crate::regions;

/// The one-way delay of a link without jitter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    /// The same between any two processes.
    Uniform(Duration),
    /// Processes with consecutive indexes form groups, like hosts that share a provider's network.
    Groups {
        /// Number of processes per group. The last group may be smaller.
        size: usize,
        /// Delay within a group.
        inside: Duration,
        /// Delay between any two groups.
        between: Duration,
    },
    /// Processes are spread over geographic [`regions`].
    Regions {
        /// Number of processes.
        nodes: usize,
    },
}

/// Number of groups in the network of [`Latency::thesis`].
const THESIS_GROUPS: usize = 4;

impl Latency {
    /// Four groups with 25 ms within a group and 250 ms between groups, as in the thesis that Rumormill builds on.
    #[must_use]
    pub const fn thesis(nodes: usize) -> Self {
        Self::Groups {
            size: nodes.div_ceil(THESIS_GROUPS),
            inside: Duration::from_millis(25),
            between: Duration::from_millis(250),
        }
    }

    /// The delay from one process to another, by index.
    #[must_use]
    pub fn between(self, from: usize, to: usize) -> Duration {
        match self {
            Self::Uniform(delay) => delay,
            Self::Groups { size, inside, between } => {
                let group = |index: usize| index / size.max(1);
                if group(from) == group(to) { inside } else { between }
            }
            Self::Regions { nodes } => {
                let [from, to] = [from, to].map(|index| regions::region_of(index, nodes));
                regions::one_way(from, to)
            }
        }
    }

    /// The maximum delay between any two processes.
    #[must_use]
    pub fn longest(self) -> Duration {
        match self {
            Self::Uniform(delay) => delay,
            Self::Groups { inside, between, .. } => inside.max(between),
            Self::Regions { .. } => regions::longest(),
        }
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uniform(delay) => write!(f, "{delay:?}"),
            Self::Groups { size, inside, between } => {
                write!(f, "{inside:?} within {size} nodes, {between:?} between")
            }
            Self::Regions { .. } => f.write_str("that of cities on all continents"),
        }
    }
}

/// Delays and faults of the simulated network. The [`Default`] has neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// The delay of each link.
    pub latency: Latency,
    /// Maximum additional delay, which is uniformly random. Jitter can reorder datagrams that are sent close together.
    pub jitter: Duration,
    /// Share of datagrams that are lost.
    pub loss: Ratio,
    /// Share of datagrams that arrive twice.
    pub duplication: Ratio,
    /// Share of datagrams that are held back by [`held_back`](Self::held_back), so that later datagrams overtake them.
    pub reordering: Ratio,
    /// Additional delay of the datagrams that are chosen for reordering.
    pub held_back: Duration,
    /// Share of datagrams that arrive with one to three changed bytes. Models errors that UDP's 16-bit checksum misses.
    pub corruption: Ratio,
    /// Behaviour of streams.
    pub streams: Streams,
}

/// Default length of the pieces in which a stream is delivered.
///
/// The value is not round on purpose, because receivers must not rely on message boundaries in a stream.
pub const PIECE_LEN: usize = 16_381;

/// Faults of simulated streams. The [`Default`] has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Streams {
    /// Maximum length of a delivered piece in bytes. If this is below [`PIECE_LEN`], pieces have random lengths.
    pub piece_max: usize,
    /// Share of writes during which the stream is reset. Both ends see the failure.
    pub resets: Ratio,
    /// Share of connection attempts and writes after which the stream silently stops delivering bytes.
    pub black_holes: Ratio,
}

impl Default for Streams {
    fn default() -> Self {
        Self { piece_max: PIECE_LEN, resets: Ratio::ZERO, black_holes: Ratio::ZERO }
    }
}

impl Default for Network {
    fn default() -> Self {
        Self {
            latency: Latency::Uniform(Duration::ZERO),
            jitter: Duration::ZERO,
            loss: Ratio::ZERO,
            duplication: Ratio::ZERO,
            reordering: Ratio::ZERO,
            held_back: Duration::from_millis(50),
            corruption: Ratio::ZERO,
            streams: Streams::default(),
        }
    }
}

/// Path of one copy of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    /// Duration of the transfer.
    pub(crate) delay: Duration,
    /// Whether other datagrams may overtake this copy.
    pub(crate) is_held_back: bool,
}

/// Fate of one datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    /// The datagram arrives once.
    One(Path),
    /// The datagram arrives twice.
    Two(Path, Path),
    /// The datagram is lost.
    None,
}

impl Network {
    /// The same links without any fault: only delay and jitter stay.
    #[must_use]
    pub fn healed(self) -> Self {
        let Self { latency, jitter, held_back, .. } = self;
        Self { latency, jitter, held_back, ..Self::default() }
    }

    /// Decides whether a datagram is lost, duplicated or delayed.
    pub(crate) fn draw_copies(&self, from: usize, to: usize, rng: &mut Chance) -> Copies {
        if rng.happens(self.loss) {
            return Copies::None;
        }
        let first = self.path(from, to, rng);
        if rng.happens(self.duplication) {
            return Copies::Two(first, self.path(from, to, rng));
        }
        Copies::One(first)
    }

    fn path(&self, from: usize, to: usize, rng: &mut Chance) -> Path {
        let is_held_back = rng.happens(self.reordering);
        let held = if is_held_back { self.held_back } else { Duration::ZERO };
        Path { delay: self.stream_delay(from, to, rng) + held, is_held_back }
    }

    /// Returns the latency between two processes plus a random jitter.
    pub(crate) fn stream_delay(&self, from: usize, to: usize, rng: &mut Chance) -> Duration {
        self.latency.between(from, to) + rng.below_duration(self.jitter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chance::Part;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn groups_are_contiguous() {
        let latency = Latency::Groups { size: 4, inside: 25 * MS, between: 250 * MS };
        assert_eq!(latency.between(0, 3), 25 * MS);
        assert_eq!(latency.between(3, 4), 250 * MS);
        assert_eq!(latency.between(15, 12), 25 * MS);
    }

    #[test]
    fn a_network_without_faults_delays_and_nothing_else() {
        let network = Network { latency: Latency::Uniform(3 * MS), ..Network::default() };
        let mut rng = Chance::child(1, Part::Network);
        for _ in 0..100 {
            let path = Path { delay: 3 * MS, is_held_back: false };
            assert_eq!(network.draw_copies(0, 1, &mut rng), Copies::One(path));
        }
    }

    #[test]
    fn every_fault_happens_as_often_as_it_says() {
        let network = Network {
            jitter: 2 * MS,
            loss: Ratio::percent(20),
            duplication: Ratio::percent(10),
            reordering: Ratio::percent(10),
            ..Network::default()
        };
        let mut rng = Chance::child(1, Part::Network);
        let fates: Vec<_> = (0..10_000).map(|_| network.draw_copies(0, 1, &mut rng)).collect();
        let count = |is: &dyn Fn(&Copies) -> bool| {
            fates.iter().filter(|draw_copies| is(draw_copies)).count()
        };
        let lost = count(&|draw_copies| *draw_copies == Copies::None);
        let twice = count(&|draw_copies| matches!(draw_copies, Copies::Two(..)));
        let held = count(
            &|draw_copies| matches!(draw_copies, Copies::One(path) if path.is_held_back && path.delay >= 50 * MS),
        );
        assert!((1_800..2_200).contains(&lost), "{lost}");
        assert!((650..950).contains(&twice), "{twice}");
        assert!((600..850).contains(&held), "{held}");
    }

    #[test]
    fn a_healed_network_keeps_its_delays() {
        let network = Network {
            jitter: MS,
            loss: Ratio::ONE,
            duplication: Ratio::ONE,
            corruption: Ratio::ONE,
            streams: Streams { piece_max: 1, resets: Ratio::ONE, black_holes: Ratio::ONE },
            ..Network::default()
        };
        assert_eq!(network.healed(), Network { jitter: MS, ..Network::default() });
    }
}
