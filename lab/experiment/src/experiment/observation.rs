//! Sums up the records of all runs for the checks of the report.

use std::collections::BTreeMap;

use super::run::{RunFile, RunRecord, Start};
use crate::report::{Observed, RunCounts};
use crate::topology::Topology;

/// Predicate whether two runs agree in a setting.
type Agrees = fn(&RunFile, &RunFile) -> bool;

/// Settings that runs must share to be comparable. The seed is not among them, because any seed is a fair sample.
const SETTINGS: [(&str, Agrees); 9] = [
    ("--runtime", |a, b| a.run.runtime == b.run.runtime),
    ("--preset", |a, b| a.run.preset == b.run.preset),
    ("--horizon", |a, b| a.run.horizon_ms == b.run.horizon_ms),
    ("--hosts", |a, b| a.asked_hosts == b.asked_hosts),
    ("--delay", |a, b| a.applied_delay() == b.applied_delay()),
    ("--loss", |a, b| a.world.map_or(0, |it| it.loss_ppm) == b.world.map_or(0, |it| it.loss_ppm)),
    ("their messages or deaths", |a, b| a.conditions == b.conditions),
    ("the start of their nodes", |a, b| (a.start, a.barrier) == (b.start, b.barrier)),
    ("the settings of their nodes", |a, b| a.overrides == b.overrides),
];

pub(super) fn sum_up(records: &[RunRecord], unused_delays: Vec<Topology>) -> Observed {
    let outages = || records.iter().flat_map(|record| &record.file.outages);
    let add = |sum: RunCounts, record: &RunRecord| Some(sum.saturating_add(record.counts?));
    Observed {
        runs: records.len(),
        killed: outages().filter(|outage| outage.until_ns.is_none()).count(),
        churned: outages().filter(|outage| outage.until_ns.is_some()).count(),
        counts: records.iter().try_fold(RunCounts::default(), add),
        is_start_known: records.iter().all(|record| record.file.start == Start::Known),
        unused_delays,
        mixed_settings: mixed_settings(records),
    }
}

fn mixed_settings(records: &[RunRecord]) -> Vec<String> {
    let differs =
        |agrees: Agrees| records.windows(2).any(|pair| !agrees(&pair[0].file, &pair[1].file));
    let mixed = SETTINGS.into_iter().filter(|(_, agrees)| differs(*agrees)).map(|(name, _)| name);
    // The default window grows with the network, so only the runs of one network must share their window.
    let mut windows = BTreeMap::new();
    let has_mixed_windows = records.iter().map(|record| record.file.run).any(|run| {
        *windows.entry((run.topology, run.nodes)).or_insert(run.window_ms) != run.window_ms
    });
    mixed.chain(has_mixed_windows.then_some("--window")).map(str::to_owned).collect()
}
