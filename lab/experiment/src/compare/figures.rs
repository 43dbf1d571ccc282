//! Evaluation of runs: the load of the links, the figures of each row, and the differences between rows.
//!
//! The command finds the busiest link of each broadcast, and then averages these loads. The alternative would be to
//! average each link's load first and then take the maximum. That figure would fall as more broadcasts are measured.

use super::log::{RunLog, Traffic};
use super::network::Flow;
use super::plan::RunSpec;
use super::result::{Effect, Gain, RowFigures, Totals};
use super::row::Row;
use crate::summary::estimate::{Better, Difference, Estimate, REACH_TOLERANCE, Verdict};

/// The pairs of rows that differ in one effect, the row without the effect first.
const CONTRASTS: [(Effect, Row, Row); 12] = [
    (Effect::Matching, Row::MembersTicks, Row::NeighboursTicks),
    (Effect::Matching, Row::MembersAtOnce, Row::NeighboursAtOnce),
    (Effect::Matching, Row::OverlayTicks, Row::NeighboursTicks),
    (Effect::Matching, Row::OverlayAtOnce, Row::NeighboursAtOnce),
    (Effect::AtOnce, Row::MembersTicks, Row::MembersAtOnce),
    (Effect::AtOnce, Row::NeighboursTicks, Row::NeighboursAtOnce),
    (Effect::Pruning, Row::NeighboursAtOnce, Row::Pruned),
    (Effect::Repair, Row::Pruned, Row::Repaired),
    (Effect::Relays, Row::MembersTicks, Row::Relays),
    (Effect::Relays, Row::Pruned, Row::Relays),
    (Effect::Relays, Row::Repaired, Row::Relays),
    (Effect::Paths, Row::Relays, Row::Paths),
];

/// The means over the measured broadcasts of one run. [`RowFigures`] describes the fields.
#[derive(Clone, Debug, Default)]
pub(super) struct RunMeans {
    reached_percent: f64,
    time_ms: f64,
    copies: f64,
    crossings: f64,
    busiest_link: f64,
    bytes: f64,
    control_bytes: f64,
    link_copies: Vec<f64>,
    link_bytes: Vec<f64>,
    totals: Totals<f64>,
}

impl RunMeans {
    /// Sends all copies of a run along their paths, and averages over its broadcasts.
    pub(super) fn measure(spec: &RunSpec<'_>, log: &RunLog) -> Self {
        let (testbed, count) = (spec.testbed, spec.origins.len() as f64);
        let links = testbed.network.links.len();
        let mut sums = vec![Traffic::default(); links];
        let (mut receivers, mut copies, mut busiest) = (0, 0, 0);
        let mut times_ms = Vec::new();
        let measured = log.broadcasts.iter().enumerate().skip(spec.warm_up_origins().len());
        for (number, broadcast) in measured {
            let mut load = vec![0; links];
            for (&(from, to), traffic) in &broadcast.traffic {
                copies += traffic.copies;
                testbed.routes().walk(Flow { from, to, label: spec.flow_label(number) }, |link| {
                    load[link] += traffic.copies;
                    sums[link].bytes += traffic.bytes;
                });
            }
            sums.iter_mut().zip(&load).for_each(|(sum, copies)| sum.copies += copies);
            busiest += load.into_iter().max().unwrap_or_default();
            receivers += broadcast.receivers;
            if broadcast.receivers > 0 {
                times_ms.push((broadcast.last_receipt_ns - broadcast.started_ns) as f64 / 1e6);
            }
        }
        let crossings = sums.iter().map(|sum| sum.copies).sum();
        let bytes = sums.iter().map(|sum| sum.bytes).sum();
        let mut totals = Totals { crossings, bytes };
        for (&(from, to), overhead) in &log.overhead {
            // The label only chooses among paths with equally many links, so any label gives the same sums.
            testbed.routes().walk(Flow { from, to, label: 0 }, |_| {
                totals.crossings += overhead.datagrams;
                totals.bytes += overhead.bytes;
            });
        }
        let mean = |sum: u64| sum as f64 / count;
        Self {
            reached_percent: (100 * receivers) as f64 / (count * testbed.receivers() as f64),
            time_ms: times_ms.into_iter().collect::<Estimate>().mean,
            copies: mean(copies),
            crossings: mean(crossings),
            busiest_link: mean(busiest),
            bytes: mean(bytes),
            control_bytes: mean(log.control_bytes),
            link_copies: sums.iter().map(|sum| mean(sum.copies)).collect(),
            link_bytes: sums.iter().map(|sum| mean(sum.bytes)).collect(),
            totals: Totals { crossings: mean(totals.crossings), bytes: mean(totals.bytes) },
        }
    }
}

/// The runs of one row, in the order of the repeats.
#[derive(Debug)]
pub(super) struct RowRuns {
    pub(super) row: Row,
    pub(super) runs: Vec<RunMeans>,
}

impl RowRuns {
    pub(super) fn figures(&self) -> RowFigures {
        let estimate = |figure: fn(&RunMeans) -> f64| self.runs.iter().map(figure).collect();
        let per_link = |load: fn(&RunMeans) -> &Vec<f64>| {
            let sum = |link: usize| self.runs.iter().map(|run| load(run)[link]).sum::<f64>();
            let links = self.runs.first().map_or(0, |run| load(run).len());
            (0..links).map(|link| sum(link) / self.runs.len() as f64).collect()
        };
        RowFigures {
            row: self.row,
            reached_percent: estimate(|run| run.reached_percent),
            time_ms: estimate(|run| run.time_ms),
            copies: estimate(|run| run.copies),
            crossings: estimate(|run| run.crossings),
            busiest_link: estimate(|run| run.busiest_link),
            bytes: estimate(|run| run.bytes),
            control_bytes: estimate(|run| run.control_bytes),
            link_copies: per_link(|run| &run.link_copies),
            link_bytes: per_link(|run| &run.link_bytes),
            totals: Some(Totals {
                crossings: estimate(|run| run.totals.crossings),
                bytes: estimate(|run| run.totals.bytes),
            }),
        }
    }
}

/// Compares all pairs of measured rows that differ in one effect.
pub(super) fn gains(rows: &[RowRuns]) -> Vec<Gain> {
    let runs_of = |row| rows.iter().find(|runs| runs.row == row).map(|runs| &runs.runs);
    let gain = |(effect, before, after)| {
        let pairs = runs_of(before)?.iter().zip(runs_of(after)?);
        let compare = |figure: fn(&RunMeans) -> f64, better| {
            let values: Vec<_> = pairs.clone().map(|(a, b)| (figure(a), figure(b))).collect();
            Difference::of_pairs(&values, better)
        };
        let reached_percent = compare(|run| run.reached_percent, Better::Higher);
        let cost = |figure| {
            let mut difference = compare(figure, Better::Lower);
            if reached_percent.change.mean.abs() > REACH_TOLERANCE {
                difference.verdict = Verdict::NotComparable;
            }
            difference
        };
        let (time_ms, crossings) = (cost(|run| run.time_ms), cost(|run| run.crossings));
        let totals = Some(Totals {
            crossings: cost(|run| run.totals.crossings),
            bytes: cost(|run| run.totals.bytes),
        });
        Some(Gain { effect, before, after, reached_percent, time_ms, crossings, totals })
    };
    CONTRASTS.into_iter().filter_map(gain).collect()
}
