//! Delivery of a rumour to the live nodes: completeness, time, and overhead beside the copies.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::copies::Load;
use super::infection::Infection;
use super::map::Map;
use super::scene::{Scene, number_of};
use super::{Overlay, Run, after, as_ms, parts, rounded};
use crate::trace::{Event, Trace};

/// Nanoseconds per second.
const SECOND_NS: f64 = 1e9;
/// Nanoseconds per minute.
const MINUTE_NS: f64 = 60e9;

/// Delivery of a rumour. A node is *live* if it was up from the creation until the horizon. Shares refer to the live
/// nodes, including the creator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    /// Index of the rumour among the measured ones, from 0.
    pub message: u32,
    /// Number of live nodes, as far as known from the traces.
    pub live: u32,
    /// Share of the live nodes that received the rumour, 0 to 1.
    pub reliability: f64,
    /// Time from the creation until half of the live nodes had the rumour, in milliseconds. `None` if never.
    pub t50_ms: Option<f64>,
    /// Time until 99 % of the live nodes had the rumour, in milliseconds.
    pub t99_ms: Option<f64>,
    /// Time until all live nodes had the rumour, in milliseconds.
    pub t_full_ms: Option<f64>,
    /// Copies in the window sent to nodes that lacked the rumour. `None` for thesis logs.
    pub repair_copies: Option<u64>,
    /// Maximum number of copies sent by one node in the window. `None` for thesis logs.
    pub out_degree_max: Option<u64>,
    /// Messages without a copy that maintain links and request repairs, of all nodes from the first measured creation
    /// until the end, per measured rumour. `None` if the traces lack them.
    pub control_messages: Option<f64>,
    /// Bytes of `control_messages`, per measured rumour.
    pub control_bytes: Option<f64>,
    /// Number of links that started or stopped carrying copies, per node and minute.
    pub flaps: Option<f64>,
    /// Number of connected components of the graph without the dead nodes. `None` if rumours do not follow the graph.
    pub parts: Option<u32>,
    /// Live nodes that did not receive the rumour, by name, and the components they form. `None` if there are none.
    pub unreached: Option<String>,
    /// Components without a link to the writer that received the rumour nevertheless, by random links or digests.
    /// `None` if the graph is connected, or some nodes did not receive the rumour.
    #[serde(default)]
    pub bridged: Option<String>,
    /// Lower bound of `t_full_ms`: the time that direct datagrams from the writer to all live nodes would take without
    /// jitter, in milliseconds. `None` if datagrams take no time, or an unknown time.
    #[serde(default)]
    pub direct_ms: Option<f64>,
    /// `t_full_ms` / `direct_ms`.
    #[serde(default)]
    pub t_full_over_floor: Option<f64>,
    /// Copies in the window sent between regions. `None` without regions.
    #[serde(default)]
    pub region_copies: Option<u64>,
    /// Share of copies in the window that were sent between regions, 0 to 1.
    #[serde(default)]
    pub region_copy_share: Option<f64>,
    /// Bytes of all datagrams without a copy of any rumour, per node and second, from the first measured creation until
    /// the end. `None` if the traces lack them.
    #[serde(default)]
    pub quiet_bytes_per_second: Option<f64>,
    /// Mean number of links per node: those of the plan or, if nodes find links themselves, those at the end of the
    /// run. `None` if rumours do not follow links.
    #[serde(default)]
    pub links_per_node: Option<f64>,
    /// Maximum number of links per node.
    #[serde(default)]
    pub links_max: Option<u64>,
    /// Number of links that nodes added or removed themselves, per node and minute. `None` if nodes do not find links.
    #[serde(default)]
    pub link_changes: Option<f64>,
}

impl Delivery {
    /// Evaluates a rumour. `names` contains the node numbers of the traces, `silent` the indices of nodes without a
    /// trace.
    pub(super) fn of(
        run: &Run,
        scene: &Scene<'_>,
        (names, silent): (&[Option<u32>], &BTreeSet<usize>),
        map: Option<&Map>,
        infection: &Infection,
        load: &Load,
    ) -> Self {
        let created = infection.created();
        let until = after(created, run.horizon_ms);
        let living = scene.living(run.nodes, created, until);
        // Outages refer to node numbers, so a node without a number counts as always up.
        let is_alive =
            |index: Option<usize>| index.is_none_or(|index| living.get(index) != Some(&false));
        let is_live = |index: usize| living.get(index) == Some(&true);
        let is_known = |index: &usize| !silent.contains(index);
        let counted = (0..run.nodes as usize).filter(|index| is_live(*index)).filter(is_known);
        let counted: BTreeSet<usize> = counted.collect();
        let live = counted.len();
        let (mut times, mut has) = (Vec::new(), BTreeSet::new());
        for (trace, delay) in infection.reached_after() {
            let index = names[trace].map(|number| number as usize - 1);
            if is_alive(index) {
                times.push(delay);
                has.extend(index);
            }
        }
        times.sort_unstable();
        let when = |share: f64| time_of(&times, live, share);
        let direct_ms = map.and_then(|map| map.direct_ms(is_live));
        let graph = scene.graph.filter(|_| run.overlay == Overlay::Static);
        let parts = graph.map(|graph| graph.parts(is_live));
        let unreached = (times.len() < live).then(|| {
            let missing = counted.difference(&has).copied().collect();
            parts::in_words(parts.as_deref(), &missing, scene.graph)
        });
        let is_bridged = unreached.is_none() && parts.as_ref().is_some_and(|parts| parts.len() > 1);
        let bridged = is_bridged.then(|| {
            // The first node writes the messages, and is never killed.
            let of_others = parts.iter().flatten().filter(|part| !part.contains(&0));
            let of_others = of_others.flatten().copied().collect();
            parts::in_words(parts.as_deref(), &of_others, scene.graph)
        });
        Self {
            live: u32::try_from(live).unwrap_or(u32::MAX),
            reliability: rounded(times.len() as f64 / live.max(1) as f64),
            t50_ms: when(0.5),
            t99_ms: when(0.99),
            t_full_ms: when(1.0),
            repair_copies: load.unless_blind(load.in_window.repaired),
            out_degree_max: load.unless_blind(load.out_degree_max),
            parts: parts.map(|parts| u32::try_from(parts.len()).unwrap_or(u32::MAX)),
            unreached,
            bridged,
            direct_ms,
            t_full_over_floor: when(1.0)
                .zip(direct_ms)
                .map(|(full, direct)| rounded(full / direct)),
            ..Self::default()
        }
    }

    /// Sets the number and share of copies sent between regions.
    pub(super) fn note_regions(&mut self, between: Option<u64>, copies: u64) {
        self.region_copies = between;
        let share = |between: u64| rounded(between as f64 / copies as f64);
        self.region_copy_share = between.filter(|_| copies > 0).map(share);
    }
}

/// Time until the given share of live nodes had the rumour, in milliseconds. `times` must be ascending.
fn time_of(times: &[u64], live: usize, share: f64) -> Option<f64> {
    // Cannot overflow: node counts are far below 2^53, and the share is at most 1.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let wanted = (live as f64 * share).ceil() as usize;
    times.get(wanted.max(1) - 1).copied().map(as_ms)
}

/// Activity of all nodes during the measurement beside sending copies.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Upkeep {
    control_messages: u64,
    control_bytes: u64,
    flips: u64,
    links_changed: u64,
    /// Bytes of datagrams without a copy.
    quiet_bytes: u64,
    /// Total observation time of all nodes, in nanoseconds.
    watched_ns: u64,
}

impl Upkeep {
    /// Sums up the differences of the counters between the marks and ends of all traces. `None` if no trace has both.
    pub(super) fn of(traces: &[Trace]) -> Option<Self> {
        let mut sum = None;
        for trace in traces {
            let mut since = None;
            let mut with_copies = 0_u64;
            for event in &trace.events {
                match (event, since) {
                    (Event::Mark { t, counters }, _) => {
                        since = Some((*t, counters));
                        with_copies = 0;
                    }
                    (Event::Send { bytes, rumors, .. }, _) if !rumors.is_empty() => {
                        with_copies = with_copies.saturating_add((*bytes).into());
                    }
                    (Event::End { t, counters }, Some((start, before))) => {
                        let grown = |name: &str| {
                            let at = |counters: &std::collections::BTreeMap<String, u64>| {
                                counters.get(name).copied().unwrap_or_default()
                            };
                            at(counters).saturating_sub(at(before))
                        };
                        sum.get_or_insert_with(Self::default).add(&Self {
                            control_messages: grown("control_sent"),
                            control_bytes: grown("control_bytes_sent"),
                            flips: grown("eager_flips"),
                            links_changed: grown("links_changed"),
                            quiet_bytes: grown("bytes_sent").saturating_sub(with_copies),
                            watched_ns: t.saturating_sub(start),
                        });
                        since = None;
                    }
                    _ => {}
                }
            }
        }
        sum
    }

    const fn add(&mut self, other: &Self) {
        self.control_messages = self.control_messages.saturating_add(other.control_messages);
        self.control_bytes = self.control_bytes.saturating_add(other.control_bytes);
        self.flips = self.flips.saturating_add(other.flips);
        self.links_changed = self.links_changed.saturating_add(other.links_changed);
        self.quiet_bytes = self.quiet_bytes.saturating_add(other.quiet_bytes);
        self.watched_ns = self.watched_ns.saturating_add(other.watched_ns);
    }

    /// Distributes the overhead evenly over the measured rumours.
    pub(super) fn share(self, messages: u32, delivery: &mut Delivery) {
        // Above 2^53 the last digits are rounded, which does not matter.
        let each = |count: u64| Some(rounded(count as f64 / f64::from(messages.max(1))));
        delivery.control_messages = each(self.control_messages);
        delivery.control_bytes = each(self.control_bytes);
        let for_each = |count: u64, unit_ns: f64| {
            let units = self.watched_ns as f64 / unit_ns;
            (units > 0.0).then(|| rounded(count as f64 / units))
        };
        delivery.flaps = for_each(self.flips, MINUTE_NS);
        delivery.link_changes = for_each(self.links_changed, MINUTE_NS);
        delivery.quiet_bytes_per_second = for_each(self.quiet_bytes, SECOND_NS);
    }
}

/// Node number of each trace.
pub(super) fn numbers(traces: &[Trace]) -> Vec<Option<u32>> {
    traces.iter().map(|trace| number_of(&trace.node)).collect()
}
