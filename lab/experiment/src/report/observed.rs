//! What happened during the runs of an experiment, as far as the figures of the messages do not show it.

use serde::{Deserialize, Serialize};

use crate::topology::Topology;

/// Facts about all runs of an experiment, which the [checks](super::checks) compare with the flags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observed {
    pub(crate) runs: usize,
    /// Number of deaths by `--kill`.
    pub(crate) killed: usize,
    /// Number of deaths by `--churn`.
    pub(crate) churned: usize,
    /// Sums over all runs. `None` if an earlier release made one of the runs.
    pub(crate) counts: Option<RunCounts>,
    /// Whether all runs had `--start known`.
    pub(crate) is_start_known: bool,
    /// Networks whose files have delays that a run did not use.
    pub(crate) unused_delays: Vec<Topology>,
    /// Settings that differ between runs, which `--resume` permits for runs of other modes or networks.
    pub(crate) mixed_settings: Vec<String>,
}

/// Counts of a run from its first measured message on. Datagrams are counted only in virtual time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunCounts {
    /// Number of datagrams of all kinds that the nodes sent.
    pub(crate) datagrams: u64,
    /// Number of datagrams that `--loss` discarded.
    pub(crate) lost: u64,
    /// Number of datagrams that did not fit into a queue of `--bandwidth`.
    pub(crate) overflowed: u64,
    /// Number of messages that were written while `--churn` kept a node down.
    pub(crate) writes_during_churn: u64,
    /// Time from the first measured write to the last one, in microseconds.
    pub(crate) writing_us: u64,
}

impl RunCounts {
    pub(crate) const fn saturating_add(self, other: Self) -> Self {
        Self {
            datagrams: self.datagrams.saturating_add(other.datagrams),
            lost: self.lost.saturating_add(other.lost),
            overflowed: self.overflowed.saturating_add(other.overflowed),
            writes_during_churn: self.writes_during_churn.saturating_add(other.writes_during_churn),
            writing_us: self.writing_us.saturating_add(other.writing_us),
        }
    }
}
