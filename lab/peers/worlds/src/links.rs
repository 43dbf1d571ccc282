//! The bandwidths of the nodes.
//!
//! A link is charged for the bytes of datagrams and streams, without the headers of UDP and IP, as in the simulator.

use std::time::Duration;

use clap::Args;
use rumormill::Instant;
use rumormill_sim::Bandwidth;
use serde::Serialize;

use crate::plan::number_within;

const BYTES_PER_MBIT: f64 = 125_000.0;

/// Factor by which the uplink of a slow node is narrower.
const SLOWER_BY: f64 = 10.0;

/// A link queues the bytes of 100 ms, but at least 32 KiB. It drops further datagrams.
const QUEUE_SECONDS: f64 = 0.1;
const QUEUE_BYTES_MIN: u64 = 32_768;

#[derive(Clone, Debug, Args, Serialize)]
pub struct Links {
    /// Mbit/s at which a node sends; nodes take several values in turn [default: unlimited]
    ///
    /// A link queues 100 ms, but at least 32 KiB. Beyond that, Rumormill's datagrams are dropped, while the streams of
    /// iroh-gossip wait.
    #[arg(long, value_name = "MBIT,…", value_delimiter = ',', value_parser = mbit)]
    pub uplink: Vec<f64>,
    /// Mbit/s at which a node receives; nodes take several values in turn [default: unlimited]
    #[arg(long, value_name = "MBIT,…", value_delimiter = ',', value_parser = mbit)]
    pub downlink: Vec<f64>,
    /// Give every N-th node a tenth of its uplink
    #[arg(long, value_name = "N", requires = "uplink",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub slow: Option<u32>,
}

fn mbit(text: &str) -> Result<f64, String> {
    number_within(text, 0.01..=100_000.0)
}

impl Links {
    /// The uplink of a node; `None` if it is unlimited.
    pub fn uplink(&self, node: usize) -> Option<Bandwidth> {
        let is_slow = self.slow.is_some_and(|every| (node + 1).is_multiple_of(every as usize));
        let mbit = self.uplink[node.checked_rem(self.uplink.len())?];
        Some(bandwidth(if is_slow { mbit / SLOWER_BY } else { mbit }))
    }

    /// The downlink of a node; `None` if it is unlimited.
    pub fn downlink(&self, node: usize) -> Option<Bandwidth> {
        Some(bandwidth(self.downlink[node.checked_rem(self.downlink.len())?]))
    }

    /// Mean of the given uplinks in bytes per second. Slow nodes do not lower it, so that a load means the same rate
    /// with and without them.
    pub fn mean_uplink(&self) -> Option<f64> {
        mean_bytes_per_second(&self.uplink)
    }

    /// Time for one copy of a payload on the mean uplink, or on the mean downlink if that is narrower.
    pub fn copy_time(&self, size: u32) -> Duration {
        let speeds = self.mean_uplink().into_iter().chain(mean_bytes_per_second(&self.downlink));
        let times = speeds.map(|speed| Duration::from_secs_f64(f64::from(size) / speed));
        times.max().unwrap_or_default()
    }
}

fn mean_bytes_per_second(mbits: &[f64]) -> Option<f64> {
    (!mbits.is_empty()).then(|| mbits.iter().sum::<f64>() * BYTES_PER_MBIT / mbits.len() as f64)
}

fn bandwidth(mbit: f64) -> Bandwidth {
    let speed = mbit * BYTES_PER_MBIT;
    let queue_bytes_max = ((speed * QUEUE_SECONDS) as u64).max(QUEUE_BYTES_MIN);
    Bandwidth { bytes_per_second: speed as u64, queue_bytes_max }
}

/// One direction of a node's link as reliable streams see it: bytes wait for their turn, and none are dropped.
pub struct LosslessLink {
    bandwidth: Option<Bandwidth>,
    /// Time at which the queue will be empty.
    busy_until: Instant,
}

impl LosslessLink {
    pub const fn new(bandwidth: Option<Bandwidth>) -> Self {
        Self { bandwidth, busy_until: Instant::ZERO }
    }

    pub const fn is_limited(&self) -> bool {
        self.bandwidth.is_some()
    }

    /// Queues bytes, and returns the time at which the last of them has crossed the link.
    pub fn carry(&mut self, now: Instant, len: usize) -> Instant {
        let Some(bandwidth) = self.bandwidth else { return now };
        let micros = (len as u64 * 1_000_000).div_ceil(bandwidth.bytes_per_second);
        self.busy_until = self.busy_until.max(now) + Duration::from_micros(micros);
        self.busy_until
    }
}
