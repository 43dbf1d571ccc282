//! Summary of the delivery of a group's messages.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{MeanStd, over};
use crate::metrics::{RunFigures, rounded};

/// Summary of the deliveries of one configuration over all messages. Unless stated otherwise, a figure is the mean over
/// the messages with a value, and `None` if there are none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DeliverySummary {
    /// Number of measured messages.
    pub messages: usize,
    /// See [`Delivery::reliability`](crate::metrics::Delivery::reliability).
    pub reliability: f64,
    /// Minimum of the reliability.
    pub reliability_min: f64,
    /// Share of messages that reached all live nodes, 0 to 1.
    pub atomic_rate: f64,
    /// RMR over the last tenth of each run's messages, at least one: the value of a stable tree.
    pub rmr_last_decile: Option<f64>,
    /// See [`Delivery::t50_ms`](crate::metrics::Delivery::t50_ms).
    pub t50_ms: Option<f64>,
    /// See [`Delivery::t99_ms`](crate::metrics::Delivery::t99_ms).
    pub t99_ms: Option<f64>,
    /// See [`Delivery::t_full_ms`](crate::metrics::Delivery::t_full_ms).
    pub t_full_ms: Option<f64>,
    /// Maximum of `t_full_ms`.
    pub t_full_ms_max: Option<f64>,
    /// Standard deviation of `t_full_ms`.
    pub t_full_ms_std: Option<f64>,
    /// Duration of a bare flood along the links with all nodes alive. `None` without a calibration. Figures
    /// `…_over_floor` refer to `direct_ms` instead.
    pub floor_ms: Option<f64>,
    /// `t_full_ms` / `floor_ms`. `None` also if a flood takes no time.
    pub stretch: Option<f64>,
    /// See [`Delivery::repair_copies`](crate::metrics::Delivery::repair_copies).
    pub repair_copies: Option<f64>,
    /// See [`Delivery::control_messages`](crate::metrics::Delivery::control_messages).
    pub control_messages: Option<f64>,
    /// See [`Delivery::control_bytes`](crate::metrics::Delivery::control_bytes).
    pub control_bytes: Option<f64>,
    /// Maximum number of copies of one message sent by one node.
    pub out_degree_max: Option<u64>,
    /// See [`Delivery::flaps`](crate::metrics::Delivery::flaps).
    pub flaps: Option<f64>,
    /// Maximum number of components of the graph during any message.
    pub parts_max: Option<u32>,
    /// See [`Delivery::direct_ms`](crate::metrics::Delivery::direct_ms).
    #[serde(default)]
    pub direct_ms: Option<f64>,
    /// Multiple of `direct_ms` within which half of the messages reached all live nodes. `None` also if fewer than half
    /// did.
    #[serde(default)]
    pub t_full_p50_over_floor: Option<f64>,
    /// Multiple of `direct_ms` within which 99 % of the messages reached all live nodes.
    #[serde(default)]
    pub t_full_p99_over_floor: Option<f64>,
    /// See [`Delivery::region_copies`](crate::metrics::Delivery::region_copies).
    #[serde(default)]
    pub region_copies: Option<f64>,
    /// See [`Delivery::region_copy_share`](crate::metrics::Delivery::region_copy_share).
    #[serde(default)]
    pub region_copy_share: Option<f64>,
    /// See [`Delivery::quiet_bytes_per_second`](crate::metrics::Delivery::quiet_bytes_per_second).
    #[serde(default)]
    pub quiet_bytes_per_second: Option<f64>,
    /// See [`Delivery::links_per_node`](crate::metrics::Delivery::links_per_node).
    #[serde(default)]
    pub links_per_node: Option<f64>,
    /// Maximum number of links per node.
    #[serde(default)]
    pub links_max: Option<u64>,
    /// See [`Delivery::link_changes`](crate::metrics::Delivery::link_changes).
    #[serde(default)]
    pub link_changes: Option<f64>,
}

impl DeliverySummary {
    /// Summarises the messages of one configuration. `runs` must not be empty.
    pub(super) fn of(runs: &[&RunFigures]) -> Self {
        let mean = |figure: fn(&RunFigures) -> Option<f64>| MeanStd::of(runs, figure).mean;
        let count = |figure: fn(&RunFigures) -> Option<u64>| MeanStd::of_counts(runs, figure).mean;
        let reliability = |run: &&RunFigures| run.delivery.reliability;
        let all = runs.iter().filter(|run| run.delivery.unreached.is_none()).count();
        let times = runs.iter().filter_map(|run| run.delivery.t_full_ms);
        let over_floor = times_over_floor(runs);
        Self {
            messages: runs.len(),
            reliability: mean(|run| Some(run.delivery.reliability)).unwrap_or_default(),
            reliability_min: runs.iter().map(reliability).fold(1.0, f64::min),
            atomic_rate: rounded(all as f64 / runs.len().max(1) as f64),
            rmr_last_decile: over(&last_tenths(runs), |run| run.rmr).mean().map(rounded),
            t50_ms: mean(|run| run.delivery.t50_ms),
            t99_ms: mean(|run| run.delivery.t99_ms),
            t_full_ms: mean(|run| run.delivery.t_full_ms),
            t_full_ms_max: times.reduce(f64::max),
            t_full_ms_std: MeanStd::of(runs, |run| run.delivery.t_full_ms).std,
            floor_ms: None,
            stretch: None,
            repair_copies: count(|run| run.delivery.repair_copies),
            control_messages: mean(|run| run.delivery.control_messages),
            control_bytes: mean(|run| run.delivery.control_bytes),
            out_degree_max: runs.iter().filter_map(|run| run.delivery.out_degree_max).max(),
            flaps: mean(|run| run.delivery.flaps),
            parts_max: runs.iter().filter_map(|run| run.delivery.parts).max(),
            direct_ms: mean(|run| run.delivery.direct_ms),
            t_full_p50_over_floor: within(&over_floor, 50),
            t_full_p99_over_floor: within(&over_floor, 99),
            region_copies: count(|run| run.delivery.region_copies),
            region_copy_share: mean(|run| run.delivery.region_copy_share),
            quiet_bytes_per_second: mean(|run| run.delivery.quiet_bytes_per_second),
            links_per_node: mean(|run| run.delivery.links_per_node),
            links_max: runs.iter().filter_map(|run| run.delivery.links_max).max(),
            link_changes: mean(|run| run.delivery.link_changes),
        }
    }

    /// Sets the duration of a bare flood, and the ratio to it.
    pub(crate) fn compare(&mut self, flood_ms: f64) {
        self.floor_ms = Some(rounded(flood_ms));
        let stretch = |t_full_ms: f64| rounded(t_full_ms / flood_ms);
        self.stretch = self.t_full_ms.filter(|_| flood_ms > 0.0).map(stretch);
    }
}

/// Ratio of each message's time to its lower bound, ascending. Infinite for messages that missed a node.
fn times_over_floor(runs: &[&RunFigures]) -> Vec<f64> {
    let with_floor = runs.iter().filter(|run| run.delivery.direct_ms.is_some());
    let times = with_floor.map(|run| run.delivery.t_full_over_floor.unwrap_or(f64::INFINITY));
    let mut times: Vec<f64> = times.collect();
    times.sort_by(f64::total_cmp);
    times
}

/// Smallest figure that the given percentage of all figures does not exceed. `None` if infinite.
fn within(figures: &[f64], percent: usize) -> Option<f64> {
    let rank = (figures.len() * percent).div_ceil(100).max(1);
    figures.get(rank - 1).copied().filter(|figure| figure.is_finite())
}

/// Selects the last tenth of each repeat's messages, at least one.
fn last_tenths<'a>(runs: &[&'a RunFigures]) -> Vec<&'a RunFigures> {
    let mut counts: BTreeMap<u32, u32> = BTreeMap::new();
    for run in runs {
        let count = counts.entry(run.repeat).or_default();
        *count = (*count).max(run.delivery.message + 1);
    }
    let is_late = |run: &&&RunFigures| {
        let count = counts[&run.repeat];
        run.delivery.message >= count - count.div_ceil(10)
    };
    runs.iter().filter(is_late).copied().collect()
}
