//! The result of a comparison, as `comparison.json` stores it.

use serde::{Deserialize, Serialize};

use super::row::Row;
use crate::metrics::Runtime;
use crate::summary::estimate::{Difference, Estimate};
use crate::topology::Topology;

/// Version of the format of [`Comparison`]. Added fields do not change the version.
pub const FORMAT_VERSION: u32 = 1;

/// Name of the file that stores a [`Comparison`] in its folder.
pub const FILE_NAME: &str = "comparison.json";

/// All that a comparison has measured, and the conditions under which it did.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// Version of the format, [`FORMAT_VERSION`] when written.
    pub format: u32,
    /// Conditions that all rows share.
    pub setup: Setup,
    /// The physical network.
    pub network: NetworkMap,
    /// Figures of the measured rows, in the order of [`Row::ALL`].
    pub rows: Vec<RowFigures>,
    /// Differences between pairs of rows, grouped by their [`Effect`].
    pub gains: Vec<Gain>,
    /// The reason why [`Row::Relays`] is missing, although the user did not exclude it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relays_omitted: Option<Omission>,
    /// The reason why [`Row::Paths`] is missing, although the user did not exclude it. `None` in the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths_omitted: Option<Omission>,
}

/// Reason why a comparison has no figures for a row that uses relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Omission {
    /// The network has so many nodes or such long paths that the row is measured only on request.
    Expensive,
    /// In at least one run, the relays sent more than the links could carry.
    Overloaded,
}

impl Comparison {
    /// Returns the figures of a row. `None` if the row was not measured.
    #[must_use]
    pub fn figures(&self, row: Row) -> Option<&RowFigures> {
        self.rows.iter().find(|figures| figures.row == row)
    }
}

/// Conditions that all rows of a comparison share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// Whether the nodes are processes or run in virtual time.
    pub runtime: Runtime,
    /// Seed of the random overlays and the origins, and in virtual time of everything else.
    pub seed: u64,
    /// Number of runs per row, at least 2. Each run has new nodes, another random overlay and other origins.
    pub repeats: u32,
    /// Number of measured broadcasts per run, one after another and from different origins.
    pub broadcasts: u32,
    /// Time between two gossip ticks, in milliseconds.
    pub interval_ms: u32,
    /// Length of the value that a broadcast writes, in bytes.
    pub payload_bytes: u32,
    /// Capacity of each direction of each link, in bits per second. `None`: unlimited.
    pub link_bits_per_second: Option<u64>,
    /// The node or link that fails before the first measured broadcast.
    pub failure: Option<Failure>,
}

/// A part of the network that fails. Nodes are given by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    /// The node crashes. The network still forwards the datagrams of other nodes past it.
    Node(usize),
    /// The link between two nodes breaks. Datagrams take the shortest remaining path, and are lost if there is none.
    Link(usize, usize),
}

/// The nodes and links of a physical network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NetworkMap {
    /// The rule or file that the links come from.
    pub topology: Topology,
    /// Names of the nodes, by index. Names from a file are the user's text, and need escaping.
    pub nodes: Vec<String>,
    /// All links, ascending by their ends.
    pub links: Vec<Link>,
    /// Delay of the longest of all shortest paths before any failure, in milliseconds.
    pub longest_path_ms: f64,
}

/// A physical link.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Link {
    /// Indices of the two nodes, the lower one first.
    pub ends: (usize, usize),
    /// Delay in each direction, in milliseconds.
    pub delay_ms: f64,
}

/// Figures of one row. All figures are per broadcast.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowFigures {
    /// The way of forwarding that was measured.
    pub row: Row,
    /// Percentage of the live nodes, other than the origin, that received the broadcast.
    pub reached_percent: Estimate,
    /// Time until the last node that was reached had its first copy, in milliseconds.
    pub time_ms: Estimate,
    /// Copies of the payload that the nodes sent.
    pub copies: Estimate,
    /// Link crossings: each copy counts once for every physical link on its path.
    pub crossings: Estimate,
    /// Copies on the link that carried most copies of the broadcast, in both directions together.
    ///
    /// The busiest link differs between broadcasts, so this figure is at least the maximum of
    /// [`link_copies`](Self::link_copies).
    pub busiest_link: Estimate,
    /// Bytes of the datagrams with copies, including UDP and IP headers, summed over the links that they crossed.
    pub bytes: Estimate,
    /// Bytes of control messages that the nodes sent, such as the ids on pruned links, without headers.
    pub control_bytes: Estimate,
    /// Mean number of copies on each link, in the order of [`NetworkMap::links`].
    pub link_copies: Vec<f64>,
    /// Mean share of [`bytes`](Self::bytes) on each link, in bytes and in the same order.
    pub link_bytes: Vec<f64>,
    /// The load of all datagrams. `None` in the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub totals: Option<Totals<Estimate>>,
}

/// The load of the copies together with all other datagrams after the warm-up, such as acks, ids and pings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Totals<T> {
    /// Link crossings of the copies, plus those of the datagrams without a copy.
    pub crossings: T,
    /// Bytes including UDP and IP headers, summed over the links that they crossed.
    pub bytes: T,
}

/// The one thing in which two compared rows differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// Sending to the physical neighbours instead of random members or a random overlay.
    Matching,
    /// Forwarding at once instead of at the next tick.
    AtOnce,
    /// Pruning the links to trees.
    Pruning,
    /// Adding ring links and repair to the trees.
    Repair,
    /// Replacing the whole route with relays, which changes more than one thing.
    Relays,
    /// Letting the relays follow each origin's shortest-path tree.
    Paths,
}

/// What one [`Effect`] gained: the differences between the row without the effect and the row with it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gain {
    /// The thing in which the rows differ.
    pub effect: Effect,
    /// The row without the effect.
    pub before: Row,
    /// The row with the effect.
    pub after: Row,
    /// Difference in [`RowFigures::reached_percent`].
    pub reached_percent: Difference,
    /// Difference in [`RowFigures::time_ms`].
    pub time_ms: Difference,
    /// Difference in [`RowFigures::crossings`].
    pub crossings: Difference,
    /// Differences in [`RowFigures::totals`]. `None` in the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub totals: Option<Totals<Difference>>,
}
