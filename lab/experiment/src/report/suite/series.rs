//! Time and load of each mode against the size of the network, with confidence intervals.

use std::collections::BTreeMap;

use kv_config::Mode;
use kv_terminal::table::Column;

use super::super::Results;
use super::super::grid::sections;
use super::super::sentences::has_churn;
use super::super::short::short;
use crate::metrics::RunFigures;
use crate::summary::GroupSummary;
use crate::summary::estimate::{Estimate, ROUNDING, run_means};
use crate::topology::Topology;

/// A figure by which the suite compares modes. The thesis measures the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Figure {
    /// Convergence time in milliseconds.
    Time,
    /// Number of copies in the window.
    Load,
    /// Number of those copies that crossed the slow links between quarters.
    SlowLoad,
}

/// The networks of one topology, ascending by size. There is at least one.
pub(crate) struct Series<'a> {
    pub(crate) topology: Topology,
    pub(crate) networks: Vec<NetworkRuns<'a>>,
}

/// The runs of all modes on one network.
pub(crate) struct NetworkRuns<'a> {
    pub(crate) nodes: u32,
    pub(crate) modes: Vec<ModeRuns<'a>>,
}

/// The runs of one mode on one network.
pub(crate) struct ModeRuns<'a> {
    pub(crate) group: &'a GroupSummary,
    pub(super) window_ms: u64,
    /// Whether a node received its first copy after the window, in any run.
    pub(super) outlasts_window: bool,
    /// Whether messages were written at a rate, so that they share their datagrams and control messages.
    has_rate: bool,
    times_ms: BTreeMap<u32, f64>,
    copies: BTreeMap<u32, f64>,
    slow_copies: BTreeMap<u32, f64>,
}

impl<'a> Series<'a> {
    /// Returns the series of each topology. The hypercube, which is the subject of the thesis, comes first.
    pub(crate) fn all(results: &'a Results) -> Vec<Self> {
        let mut by_topology: BTreeMap<Topology, Vec<NetworkRuns<'a>>> = BTreeMap::new();
        for section in sections(results) {
            let GroupSummary { topology, nodes, .. } = *section.groups[0];
            let modes = section.groups.iter().map(|group| ModeRuns::of(group, results)).collect();
            by_topology.entry(topology).or_default().push(NetworkRuns { nodes, modes });
        }
        let series = |(topology, networks)| Self { topology, networks };
        let mut all: Vec<Self> = by_topology.into_iter().map(series).collect();
        all.sort_by_key(|series| series.topology != Topology::Hypercube);
        all
    }
}

impl<'a> NetworkRuns<'a> {
    pub(crate) fn mode(&self, mode: Mode) -> Option<&ModeRuns<'a>> {
        self.modes.iter().find(|runs| runs.group.mode == mode)
    }
}

impl<'a> ModeRuns<'a> {
    fn of(group: &'a GroupSummary, results: &Results) -> Self {
        let runs: Vec<&RunFigures> = results.runs.iter().filter(|run| group.sums_up(run)).collect();
        // Under churn, the convergence time includes nodes that caught up after their restart.
        let time_ms = |run: &RunFigures| match has_churn(&results.header) {
            true => run.delivery.t_full_ms,
            false => run.convergence_ms,
        };
        let copies = |run: &RunFigures| {
            let others = run.immediate_copies? as f64
                + run.piggybacked_copies? as f64
                + run.delivery.repair_copies? as f64;
            Some(run.tick_copies_in_window as f64 + others)
        };
        let key = (group.topology, group.nodes, group.mode);
        let slow =
            results.quarter_copies.iter().filter(|run| (run.topology, run.nodes, run.mode) == key);
        Self {
            group,
            window_ms: runs.first().map_or(0, |run| run.window_ms),
            outlasts_window: runs.iter().any(|run| time_ms(run) >= Some(run.window_ms as f64)),
            has_rate: results.header.conditions.is_some_and(|it| it.rate.is_some()),
            times_ms: run_means(runs.iter().filter_map(|run| Some((run.repeat, time_ms(run)?)))),
            copies: run_means(runs.iter().filter_map(|run| Some((run.repeat, copies(run)?)))),
            slow_copies: slow.map(|run| (run.repeat, run.copies)).collect(),
        }
    }

    /// Returns the value of each repeat that has one.
    pub(super) const fn values(&self, figure: Figure) -> &BTreeMap<u32, f64> {
        match figure {
            Figure::Time => &self.times_ms,
            Figure::Load => &self.copies,
            Figure::SlowLoad => &self.slow_copies,
        }
    }

    /// Returns the mean over the runs. `None` if no run has the figure.
    pub(crate) fn estimate(&self, figure: Figure) -> Option<Estimate> {
        let values = self.values(figure);
        (!values.is_empty()).then(|| values.values().copied().collect())
    }

    /// Returns whether the figure covers only a part of the broadcast, and is therefore too low.
    pub(crate) fn is_partial(&self, figure: Figure) -> bool {
        self.group.delivery.atomic_rate < 1.0 || (figure != Figure::Time && self.outlasts_window)
    }

    /// Returns the mean bytes of copies and control messages in the window. Control messages are counted until the run
    /// ends, so this is `None` if the run went on after the window, to wait for a node or for further messages.
    pub(super) fn bytes_with_control(&self) -> Option<f64> {
        let bytes = self.group.bytes_in_window? + self.group.delivery.control_bytes?;
        (!self.has_rate && !self.is_partial(Figure::Load)).then_some(bytes)
    }

    /// Formats the share of the live nodes that were reached. It is rounded down, so that 100 % means all.
    pub(super) fn reach(&self) -> String {
        format!("{} %", (self.group.delivery.reliability * 1_000.0).floor() / 10.0)
    }
}

impl Figure {
    /// Returns the figures that an experiment has. Only the network of the thesis has quarters.
    pub(crate) const fn all(results: &Results) -> &'static [Self] {
        match results.quarter_copies.is_empty() {
            true => &[Self::Time, Self::Load],
            false => &[Self::Time, Self::Load, Self::SlowLoad],
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Load => "copies",
            Self::SlowLoad => "copies between quarters",
        }
    }

    pub(super) const fn column(self) -> Column {
        match self {
            Self::SlowLoad => Column::new("between\nquarters", 2),
            _ => Column::new(self.name(), 2),
        }
    }

    /// Formats a mean with its interval, unless that is zero. A time also has its unit.
    pub(crate) fn format(self, Estimate { mean, ci95 }: Estimate) -> String {
        let (factor, unit) = match self {
            Self::Time if mean >= 1_000.0 => (1_000.0, " s"),
            Self::Time => (1.0, " ms"),
            Self::Load | Self::SlowLoad => (1.0, ""),
        };
        match ci95 < ROUNDING {
            true => format!("{}{unit}", short(mean / factor)),
            false => format!("{} ± {}{unit}", short(mean / factor), short(ci95 / factor)),
        }
    }
}
