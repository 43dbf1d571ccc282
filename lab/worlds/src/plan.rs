//! The plan of a run, equal for every protocol that is compared: the origin and time of each message, and the delays
//! between nodes.

use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rumormill_sim::{Latency, Network, regions};
use serde::Serialize;

use crate::regions_file::RegionsFile;

/// Bytes of each payload, its number included.
pub const PAYLOAD_LEN: usize = 64;

/// Every this-many-th node in turn sends: a prime, so that all get their turn, and those of one region
/// not one after the other.
const STRIDE: usize = 7_919;

#[derive(Clone, Debug, Args, Serialize)]
pub struct Plan {
    /// How many nodes
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = nodes)]
    pub nodes: usize,
    /// How many messages count
    #[arg(long, value_name = "N", default_value_t = 1_000,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub messages: u32,
    /// How many go before them, at the same rate
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub warm: u32,
    /// Messages per second, of all nodes together
    #[arg(long, value_name = "R", default_value_t = 200,
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: u32,
    /// Who sends them
    #[arg(long, value_enum, default_value_t = Origin::Turns)]
    pub origin: Origin,
    /// Delay of a path: `regions` for cities on all continents, `uniform:MS`, or a FILE.csv of regions
    ///
    /// The file's first line names the columns `latitude`, `longitude` and `machines`; nodes are spread like the
    /// machines. A round trip takes 4 ms and 1 ms per 75 km, within a region 1 ms, and each datagram up to 15 % longer.
    #[arg(long, value_name = "DELAY", default_value = "regions")]
    pub delay: Delay,
    /// Maximum random delay on top, in milliseconds [default: 1, and 0 with a file of regions]
    #[arg(long, value_name = "MS")]
    pub jitter: Option<u32>,
    /// Seconds before the first message, in which nodes may find their links
    #[arg(long, value_name = "T", default_value_t = 60)]
    pub settle: u32,
    /// Seed of all random choices
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// All nodes in turn
    Turns,
    /// Always the first one
    First,
}

#[derive(Clone, Debug)]
pub enum Delay {
    Regions,
    Uniform(Duration),
    File(RegionsFile),
}

impl std::str::FromStr for Delay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let millis = text.strip_prefix("uniform:").and_then(|millis| millis.parse().ok());
        match (text, millis) {
            ("regions", _) => Ok(Self::Regions),
            (_, Some(millis @ 1..=60_000)) => Ok(Self::Uniform(Duration::from_millis(millis))),
            _ if Path::new(text).extension().is_some_and(|end| end == "csv") => {
                RegionsFile::read(text).map(Self::File)
            }
            _ => {
                Err("give regions, uniform:MS with 1 to 60000 milliseconds, or FILE.csv".to_owned())
            }
        }
    }
}

impl Serialize for Delay {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Regions => serializer.serialize_str("regions"),
            Self::File(file) => serializer.serialize_str(&file.path),
            Self::Uniform(delay) => {
                serializer.collect_str(&format_args!("uniform:{}", delay.as_millis()))
            }
        }
    }
}

fn nodes(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|nodes| (2..=10_000).contains(nodes));
    number.ok_or_else(|| "give a number of nodes from 2 to 10000".to_owned())
}

impl Plan {
    /// The links between nodes, without their [distances](Self::distances).
    pub fn network(&self) -> Network {
        let (latency, jitter) = match self.delay {
            Delay::Regions => (Latency::Regions { nodes: self.nodes }, 1),
            Delay::Uniform(delay) => (Latency::Uniform(delay), 1),
            Delay::File(_) => (Latency::Uniform(Duration::ZERO), 0),
        };
        let jitter = Duration::from_millis(self.jitter.unwrap_or(jitter).into());
        Network { latency, jitter, ..Network::default() }
    }

    /// Delays from each node to each node by a file of regions, without jitter. Empty without a file.
    pub fn distances(&self) -> Vec<Vec<Duration>> {
        let Delay::File(_) = self.delay else { return Vec::new() };
        let row = |from| (0..self.nodes).map(|to| self.one_way(from, to)).collect();
        (0..self.nodes).map(row).collect()
    }

    /// Delay from one node to another, without jitter.
    fn one_way(&self, from: usize, to: usize) -> Duration {
        match &self.delay {
            Delay::File(file) => file.one_way(self.region_of(from), self.region_of(to)),
            _ => self.network().latency.between(from, to),
        }
    }

    fn region_of(&self, node: usize) -> usize {
        match &self.delay {
            Delay::Regions => regions::region_of(node, self.nodes),
            Delay::Uniform(_) => 0,
            Delay::File(file) => file.region_of(node, self.nodes),
        }
    }

    pub const fn has_regions(&self) -> bool {
        !matches!(self.delay, Delay::Uniform(_))
    }

    /// Who sends this message.
    pub fn origin(&self, number: usize) -> usize {
        match self.origin {
            Origin::Turns => number * STRIDE % self.nodes,
            Origin::First => 0,
        }
    }

    /// How long after the first message this one is sent.
    pub fn sent_after(&self, number: usize) -> Duration {
        Duration::from_secs(number as u64) / self.rate
    }

    /// The longest direct path from a node, without jitter: nobody can reach all sooner.
    pub fn floor(&self, origin: usize) -> Duration {
        let others = (0..self.nodes).filter(|&node| node != origin);
        others.map(|node| self.one_way(origin, node)).max().unwrap_or_default()
    }

    /// Whether two nodes lie in different regions.
    pub fn is_far(&self, from: usize, to: usize) -> bool {
        self.region_of(from) != self.region_of(to)
    }
}

/// What a message carries: its number comes first.
pub fn payload(number: usize) -> [u8; PAYLOAD_LEN] {
    let mut payload = [7; PAYLOAD_LEN];
    payload[..8].copy_from_slice(&(number as u64).to_be_bytes());
    payload
}

/// Which message carries this.
pub fn number_in(payload: &[u8]) -> usize {
    let number = payload.first_chunk().expect("every payload begins with its number");
    usize::try_from(u64::from_be_bytes(*number)).expect("a number given by `payload`")
}
