//! The plan of a run, equal for every protocol that is compared: the origin and time of each message, and the delays
//! and bandwidths between nodes.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rumormill_sim::{Latency, Network, Ratio, regions};
use serde::Serialize;

use crate::links::Links;
use crate::matrix_file::MatrixFile;
use crate::regions_file::{self, RegionsFile};

/// Limits of the messages per second.
const RATES: RangeInclusive<f64> = 0.001..=1_000_000.0;

/// Maximum number of messages that a duration may amount to. The tally keeps a flag for each message and node.
const MESSAGES_MAX: f64 = 1_000_000.0;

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
    #[arg(long, value_name = "R", default_value_t = 200.0,
          value_parser = |text: &str| number_within(text, RATES))]
    #[serde(serialize_with = "serialize_rate")]
    pub rate: f64,
    /// Bytes of each payload
    #[arg(long, value_name = "BYTES", default_value_t = 64,
          value_parser = clap::value_parser!(u32).range(8..=16 << 20))]
    pub size: u32,
    /// Who sends them
    #[arg(long, value_enum, default_value_t = Origin::Turns)]
    pub origin: Origin,
    /// Number of nodes that take turns as writers [default: all]
    #[arg(long, value_name = "N", conflicts_with = "origin",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub writers: Option<u32>,
    /// Writers skip their turn while their node is backlogged; only `matching` ever says so
    #[arg(long)]
    pub backpressure: bool,
    #[command(flatten)]
    #[serde(flatten)]
    pub links: Links,
    /// Delay of a path: `regions` for cities on all continents, `uniform:MS`, a FILE.csv of regions, or
    /// `matrix:FILE`
    ///
    /// The first line of a file of regions names the columns `latitude`, `longitude` and `machines`; nodes are spread like the
    /// machines. A round trip takes 4 ms and 1 ms per 75 km, within a region 1 ms, and each datagram up to 15 % longer.
    ///
    /// A matrix is square, and has round trips in milliseconds, separated by spaces, tabs or commas. Node N is the
    /// host of row N, and further nodes begin again at the first row. No round trip is shorter than 0.5 ms.
    #[arg(long, value_name = "DELAY", default_value = "regions")]
    pub delay: Delay,
    /// Maximum random delay on top, in milliseconds [default: 1, and 0 with a file]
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
    Matrix(MatrixFile),
}

impl std::str::FromStr for Delay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(path) = text.strip_prefix("matrix:") {
            return MatrixFile::read(path).map(Self::Matrix);
        }
        let millis = text.strip_prefix("uniform:").and_then(|millis| millis.parse::<f64>().ok());
        match (text, millis) {
            ("regions", _) => Ok(Self::Regions),
            (_, Some(millis @ 0.01..=60_000.0)) => {
                Ok(Self::Uniform(Duration::from_micros((millis * 1e3).round() as u64)))
            }
            _ if Path::new(text).extension().is_some_and(|end| end == "csv") => {
                RegionsFile::read(text).map(Self::File)
            }
            _ => Err("give regions, uniform:MS with 0.01 to 60000 ms, FILE.csv, or matrix:FILE"
                .to_owned()),
        }
    }
}

impl Serialize for Delay {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Regions => serializer.serialize_str("regions"),
            Self::File(file) => serializer.serialize_str(&file.path),
            Self::Matrix(file) => serializer.collect_str(&format_args!("matrix:{}", file.path)),
            Self::Uniform(delay) => {
                serializer.collect_str(&format_args!("uniform:{}", delay.as_micros() as f64 / 1e3))
            }
        }
    }
}

fn nodes(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|nodes| (2..=10_000).contains(nodes));
    number.ok_or_else(|| "give a number of nodes from 2 to 10000".to_owned())
}

/// Parses a number that may have a fraction.
pub fn number_within(text: &str, range: RangeInclusive<f64>) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("give a number from {} to {}", range.start(), range.end()))
}

/// Writes a whole rate without a fraction, so that a reader may take it for an integer.
fn serialize_rate<S: serde::Serializer>(rate: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    if rate.fract() == 0.0 {
        serializer.serialize_u64(*rate as u64)
    } else {
        serializer.serialize_f64(*rate)
    }
}

impl Plan {
    /// Returns the plan of one run: with the rate that makes up a load, and the messages that fill some seconds.
    pub fn resolve(&self, load: Option<f64>, seconds: Option<f64>) -> Result<Self, String> {
        if self.writers.is_some_and(|writers| writers as usize > self.nodes) {
            return Err(format!("give at most {} --writers, or more --nodes", self.nodes));
        }
        let mut plan = self.clone();
        if let Some((load, uplink)) = load.zip(self.links.mean_uplink()) {
            plan.rate = load * uplink / f64::from(self.size);
            if !RATES.contains(&plan.rate) {
                return Err(format!(
                    "a load of {load} means {} messages a second: change --load, --uplink or --size to get {} to {}",
                    plan.rate,
                    RATES.start(),
                    RATES.end(),
                ));
            }
        }
        if let Some(seconds) = seconds {
            let messages = (plan.rate * seconds).ceil();
            if messages > MESSAGES_MAX {
                return Err(format!(
                    "{seconds} seconds mean {messages} messages: lower --seconds to get at most {MESSAGES_MAX}"
                ));
            }
            plan.messages = messages as u32;
        }
        Ok(plan)
    }

    /// The payload bytes per second that the writers offer, as a share of the mean uplink. Every node must receive every
    /// payload, so all uplinks together carry a load of about 1 at most. `None` if uplinks are unlimited.
    pub fn load(&self) -> Option<f64> {
        Some(self.rate * f64::from(self.size) / self.links.mean_uplink()?)
    }

    /// The links between nodes, without their [distances](Self::distances).
    pub fn network(&self) -> Network {
        let (latency, jitter) = match self.delay {
            Delay::Regions => (Latency::Regions { nodes: self.nodes }, 1),
            Delay::Uniform(delay) => (Latency::Uniform(delay), 1),
            Delay::File(_) | Delay::Matrix(_) => (Latency::Uniform(Duration::ZERO), 0),
        };
        let jitter = Duration::from_millis(self.jitter.unwrap_or(jitter).into());
        Network { latency, jitter, ..Network::default() }
    }

    /// Delays from each node to each node by a file, without jitter. Empty without a file.
    pub fn distances(&self) -> Vec<Vec<Duration>> {
        let (Delay::File(_) | Delay::Matrix(_)) = self.delay else { return Vec::new() };
        let row = |from| (0..self.nodes).map(|to| self.one_way(from, to)).collect();
        (0..self.nodes).map(row).collect()
    }

    /// Maximum random delay on top of each of the [distances](Self::distances), as a share of it.
    pub const fn distance_jitter(&self) -> Ratio {
        if matches!(self.delay, Delay::File(_)) { regions_file::JITTER } else { Ratio::ZERO }
    }

    /// Delay from one node to another, without jitter.
    fn one_way(&self, from: usize, to: usize) -> Duration {
        match &self.delay {
            Delay::File(file) => file.one_way(self.region_of(from), self.region_of(to)),
            Delay::Matrix(file) => file.one_way(from, to),
            _ => self.network().latency.between(from, to),
        }
    }

    fn region_of(&self, node: usize) -> usize {
        match &self.delay {
            Delay::Regions => regions::region_of(node, self.nodes),
            Delay::Uniform(_) | Delay::Matrix(_) => 0,
            Delay::File(file) => file.region_of(node, self.nodes),
        }
    }

    pub const fn has_regions(&self) -> bool {
        matches!(self.delay, Delay::Regions | Delay::File(_))
    }

    /// Who sends this message.
    pub fn origin(&self, number: usize) -> usize {
        let turn = self.writers.map_or(number, |writers| number % writers as usize);
        match self.origin {
            Origin::Turns => turn * STRIDE % self.nodes,
            Origin::First => 0,
        }
    }

    /// How long after the first message this one is sent.
    pub fn sent_after(&self, number: usize) -> Duration {
        Duration::from_nanos((number as f64 * 1e9 / self.rate) as u64)
    }

    /// The longest direct path from a node, without jitter, plus the time to send one copy. Nobody can reach all sooner,
    /// unless a matrix has detours that are faster than its direct paths.
    pub fn floor(&self, origin: usize) -> Duration {
        let others = (0..self.nodes).filter(|&node| node != origin);
        let direct = others.map(|node| self.one_way(origin, node)).max().unwrap_or_default();
        direct + self.links.copy_time(self.size)
    }

    /// Whether two nodes lie in different regions.
    pub fn is_far(&self, from: usize, to: usize) -> bool {
        self.region_of(from) != self.region_of(to)
    }
}

/// What a message carries: its number comes first.
pub fn payload(number: usize, size: u32) -> Vec<u8> {
    let mut payload = vec![7; size as usize];
    payload[..8].copy_from_slice(&(number as u64).to_be_bytes());
    payload
}

/// Which message carries this.
pub fn number_in(payload: &[u8]) -> usize {
    let number = payload.first_chunk().expect("every payload begins with its number");
    usize::try_from(u64::from_be_bytes(*number)).expect("a number given by `payload`")
}
