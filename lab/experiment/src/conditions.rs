//! Load and faults of a run.
//!
//! The bandwidth limit applies only from the first message onwards. Nodes join more aggressively here than in a real
//! cluster, and the queues from joining would otherwise delay that message.
//!
//! Packet loss and churn are available only in virtual time. The experiment cannot control the losses of a real
//! network, and a restarted node would be a different process.
//!
//! A churned node is down for 5 s. Churn therefore begins 5 s before the first measured message, which then finds as
//! many nodes down as any later message.
//!
//! A payload must fit into one datagram. Classic gossip cannot carry larger payloads. The mode `matching` would fetch
//! them over streams, where the traces do not record copies.
//!
//! Without `--rate`, the origin waits until the previous message has arrived or timed out, and until its window has
//! ended.

use core::fmt;
use core::num::NonZeroU32;
use core::str::FromStr;
use core::time::Duration;

use kv_config::Mode;
use rumormill_sim::Ratio;
use rumormill_sim::{Chance, Part, named_seed};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::topology::{Cut, Graph, stem};

/// Maximum number of messages per run.
pub(crate) const MESSAGES_MAX: u32 = 100_000;
/// Maximum number of messages per second.
pub(crate) const RATE_MAX: u32 = 100_000;
/// Index of the node that writes. This node is never killed.
pub(crate) const ORIGIN: usize = 0;

/// Load and faults of a run. By default one message without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// Number of messages before the measured ones, where a warm-up makes sense: see [`Self::warm_in`].
    pub warm: u32,
    /// Number of measured messages, at least 1.
    pub messages: u32,
    /// Messages per second, sent regardless of the arrival of earlier ones. `None`: each message waits for the previous
    /// one.
    pub rate: Option<NonZeroU32>,
    /// Nodes killed right before the first measured message, all at once and without a leave message.
    pub kill: Option<Kill>,
    /// Share of nodes that crash and restart during the measurement.
    pub churn: Option<Churn>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self { warm: 0, messages: 1, rate: None, kill: None, churn: None }
    }
}

impl Conditions {
    /// Number of messages before the measured ones. Only trees improve with a warm-up. In the modes of the thesis,
    /// rumours are repeated for ever, and earlier ones would disturb the measurement.
    #[must_use]
    pub const fn warm_in(&self, mode: Mode) -> u32 {
        if kv_config::core_mode(mode).has_overlay() { self.warm } else { 0 }
    }

    /// Time between two messages at a fixed rate.
    pub(crate) fn gap(&self) -> Option<Duration> {
        Some(Duration::from_secs(1) / self.rate?.get())
    }
}

impl fmt::Display for Conditions {
    /// Formats the conditions as command-line flags, without defaults.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { warm, messages, rate, kill, churn } = *self;
        let words = [
            (warm > 0).then(|| format!("--warm {warm}")),
            (messages != 1).then(|| format!("--messages {messages}")),
            rate.map(|rate| format!("--rate {rate}")),
            kill.map(|kill| format!("--kill {kill}")),
            churn.map(|churn| format!("--churn {churn}")),
        ];
        let words: Vec<String> = words.into_iter().flatten().collect();
        f.pad(&words.join(" "))
    }
}

/// Selection of the nodes to kill at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Kill {
    /// A share of all nodes, at least one.
    Share(Ratio),
    /// A number of nodes.
    Count(u32),
    /// The smallest set that disconnects other nodes from the first one: a single node, or two if no single node
    /// suffices.
    Cut,
}

/// Error for text that is not a [`Kill`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{given}` is not valid here: use a percentage such as 10%, a number of nodes, or `cut`")]
pub struct BadKill {
    /// Rejected text.
    pub given: String,
}

/// Selection that the graph does not permit.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KillError {
    /// Too many nodes: the first one writes, and at least one other must receive.
    #[error("--kill {kill} of {nodes} nodes leaves nobody to receive: kill {} at most", nodes.saturating_sub(2))]
    TooMany {
        /// Requested selection.
        kill: Kill,
        /// Number of nodes in the graph.
        nodes: usize,
    },
    /// No single node and none of the pairs that were tried disconnects the graph.
    #[error(
        "--kill cut: no one or two deaths part this {title}: kill a percentage or a number of nodes instead"
    )]
    NoCut {
        /// Name of the graph.
        title: String,
    },
}

impl Kill {
    /// Indices of the nodes to kill, ascending. The same seed and repeat select the same nodes in every mode.
    ///
    /// # Errors
    ///
    /// [`KillError`] if the graph does not permit the selection.
    pub fn victims(self, graph: &Graph, seed: u64, repeat: u32) -> Result<Vec<usize>, KillError> {
        let nodes = graph.nodes();
        let name = format!("{}-kill-{repeat}", stem(graph.topology(), nodes));
        let mut rng = Chance::child(named_seed(seed, &name), Part::Scenario);
        let count = match self {
            Self::Cut => {
                let title = crate::topology::title(graph.topology(), nodes);
                let cut = graph.cut(ORIGIN, &mut rng);
                return cut.map(|Cut(dead)| dead).ok_or(KillError::NoCut { title });
            }
            Self::Count(count) => count as usize,
            Self::Share(share) => {
                let parts = nodes as u64 * u64::from(share.as_per_million());
                let rounded = (parts + 500_000) / 1_000_000;
                usize::try_from(rounded).unwrap_or(usize::MAX).max(usize::from(parts > 0))
            }
        };
        if count > nodes.saturating_sub(2) {
            return Err(KillError::TooMany { kill: self, nodes });
        }
        let mut others: Vec<usize> = (0..nodes).filter(|&node| node != ORIGIN).collect();
        rng.shuffle(&mut others);
        others.truncate(count);
        others.sort_unstable();
        Ok(others)
    }
}

impl fmt::Display for Kill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share(share) => share.fmt(f),
            Self::Count(count) => count.fmt(f),
            Self::Cut => f.pad("cut"),
        }
    }
}

impl FromStr for Kill {
    type Err = BadKill;

    fn from_str(text: &str) -> Result<Self, BadKill> {
        let bad = || BadKill { given: text.to_owned() };
        match text {
            "cut" => Ok(Self::Cut),
            _ if text.ends_with('%') => text.parse().map(Self::Share).map_err(|_| bad()),
            _ => text.parse().map(Self::Count).map_err(|_| bad()),
        }
    }
}

kv_config::written_as_text!(Kill);

/// Share of all nodes that crash within a minute, one after another. Each restarts soon afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Churn(Ratio);

/// Error for text that is not a [`Churn`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{given}` is not a churn rate: write it as 50%/min, from 0.0001% to 100%")]
pub struct BadChurn {
    /// Rejected text.
    pub given: String,
}

impl Churn {
    /// Time between two crashes among this many nodes.
    pub(crate) fn gap(self, nodes: usize) -> Duration {
        let deaths_ppm = u64::from(self.0.as_per_million()) * nodes as u64;
        Duration::from_micros((60_000_000 * 1_000_000) / deaths_ppm.max(1))
    }
}

impl fmt::Display for Churn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/min", self.0)
    }
}

impl FromStr for Churn {
    type Err = BadChurn;

    fn from_str(text: &str) -> Result<Self, BadChurn> {
        let share = text.strip_suffix("/min").unwrap_or(text).parse::<Ratio>();
        let share = share.ok().filter(|share| *share > Ratio::ZERO);
        share.map(Self).ok_or_else(|| BadChurn { given: text.to_owned() })
    }
}

kv_config::written_as_text!(Churn);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Topology;

    fn victims(kill: &str, topology: Topology, nodes: usize) -> Result<Vec<usize>, KillError> {
        let graph = Graph::of(topology, nodes, 1).unwrap();
        kill.parse::<Kill>().unwrap().victims(&graph, 1, 0)
    }

    #[test]
    fn the_value_of_kill_is_a_percentage_a_number_or_cut() {
        for text in ["10%", "0.5%", "3", "cut"] {
            let kill: Kill = text.parse().unwrap();
            assert_eq!(kill.to_string(), text);
            assert_eq!(serde_json::to_string(&kill).unwrap(), format!("{text:?}"));
        }
        for bad in ["", "%", "-1", "0.5", "101%", "Cut", "half"] {
            assert!(bad.parse::<Kill>().is_err(), "{bad}");
        }
    }

    #[test]
    fn shares_are_rounded_and_kill_at_least_one() {
        let count = |kill| victims(kill, Topology::Ring, 64).unwrap().len();
        assert_eq!(["1%", "10%", "50%", "0%", "7", "0"].map(count), [1, 6, 32, 0, 7, 0]);
    }

    #[test]
    fn the_first_node_and_at_least_one_receiver_survive() {
        let all = victims("14", Topology::Ring, 16).unwrap();
        assert!(all.len() == 14 && !all.contains(&0), "{all:?}");
        for kill in ["15", "100%"] {
            let error = victims(kill, Topology::Ring, 16).unwrap_err().to_string();
            assert!(error.ends_with("kill 14 at most"), "{error}");
        }
    }

    #[test]
    fn a_cut_is_one_node_of_a_bus_two_of_a_ring_and_none_of_a_full_graph() {
        assert_eq!(victims("cut", Topology::Bus, 16).unwrap().len(), 1);
        assert_eq!(victims("cut", Topology::Ring, 16).unwrap().len(), 2);
        let error = victims("cut", Topology::Full, 16).unwrap_err().to_string();
        assert!(error.contains("this full: 16 nodes"), "{error}");
    }

    #[test]
    fn seed_and_repeat_determine_the_killed_nodes() {
        let graph = Graph::of(Topology::Ring, 64, 1).unwrap();
        let dead = |seed, repeat| Kill::Count(9).victims(&graph, seed, repeat).unwrap();
        assert_eq!(dead(1, 0), dead(1, 0));
        assert_ne!(dead(1, 0), dead(1, 1));
        assert_ne!(dead(1, 0), dead(2, 0));
    }

    #[test]
    fn churn_is_a_share_per_minute() {
        let churn: Churn = "50%/min".parse().unwrap();
        assert_eq!(churn.to_string(), "50%/min");
        assert_eq!("50%".parse(), Ok(churn));
        assert_eq!(churn.gap(60), Duration::from_secs(2));
        for bad in ["", "0%", "101%/min", "400%/min", "50%/s", "often"] {
            let error = bad.parse::<Churn>().unwrap_err().to_string();
            assert!(error.ends_with("write it as 50%/min, from 0.0001% to 100%"), "{error}");
        }
    }

    #[test]
    fn conditions_are_printed_as_flags() {
        assert_eq!(Conditions::default().to_string(), "");
        let all = Conditions {
            warm: 50,
            messages: 10,
            rate: NonZeroU32::new(5),
            kill: Some(Kill::Cut),
            churn: "50%/min".parse().ok(),
        };
        let flags = "--warm 50 --messages 10 --rate 5 --kill cut --churn 50%/min";
        assert_eq!(all.to_string(), flags);
        assert_eq!(all.gap(), Some(Duration::from_millis(200)));
        let json = serde_json::to_string(&all).unwrap();
        assert_eq!(serde_json::from_str::<Conditions>(&json).unwrap(), all);
    }
}
