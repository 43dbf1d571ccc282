//! Comparison of leader elections under the same crashes, partition and delays, in virtual time.
//!
//! Members are whole nodes that know each other from the beginning. An outside observer records which members would act
//! as leader at each moment, because that matters to any resource that a leader changes.

mod render;
mod world;

use core::ops::ControlFlow;
use core::time::Duration;

use rumormill_group::election::Algorithm;
use rumormill_sim::{Chance, Part};
use serde::Serialize;

use crate::plot::{Band, leader_bands};
use crate::summary::Statistics;
use world::{CandidateCluster, RunObservation};

/// Maximum number of members.
pub(crate) const MEMBERS_MAX: usize = 99;

/// Options of a comparison.
#[derive(Clone, Debug)]
pub(crate) struct ElectionPlan {
    /// Algorithms to compare.
    pub algorithms: Vec<Algorithm>,
    /// Number of members, 3 to [`MEMBERS_MAX`].
    pub members: usize,
    /// Whether algorithms without agreement know the number of members, too. They then name no leader while fewer than
    /// half of the members are live.
    pub is_size_known: bool,
    /// Number of runs per algorithm.
    pub runs: u32,
    /// Seed of all randomness.
    pub seed: u64,
}

/// Scripted event of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScriptedEvent {
    /// Kill the current leader.
    KillLeader,
    /// Restart all killed members.
    RestartMembers,
    /// Partition the leader with a minority of the members.
    Partition,
    Heal,
    /// Slow the network down by a factor of 100, with some loss.
    Slow,
    End,
}

/// Time by which the first leader has been found.
const SETTLED: Duration = Duration::from_secs(10);
/// Events of each run, by time in seconds. A random time of up to a second is added.
const SCRIPT: [(u64, ScriptedEvent); 10] = [
    (20, ScriptedEvent::KillLeader),
    (35, ScriptedEvent::RestartMembers),
    (50, ScriptedEvent::KillLeader),
    (65, ScriptedEvent::RestartMembers),
    (80, ScriptedEvent::Partition),
    (110, ScriptedEvent::Heal),
    (130, ScriptedEvent::Slow),
    (145, ScriptedEvent::KillLeader),
    (165, ScriptedEvent::RestartMembers),
    (180, ScriptedEvent::End),
];

impl ScriptedEvent {
    /// Name in plots.
    const fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "leader dies",
            Self::RestartMembers => "it returns",
            Self::Partition => "partition",
            Self::Heal => "it heals",
            Self::Slow => "slow network",
            Self::End => "",
        }
    }
}

/// Results of a comparison.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ElectionResults {
    /// Number of members.
    pub members: usize,
    /// Whether algorithms without agreement knew the number of members.
    pub is_size_known: bool,
    /// Number of runs per algorithm.
    pub runs: u32,
    /// Seed of all randomness.
    pub seed: u64,
    /// Duration of a run, in milliseconds.
    pub run_ms: u64,
    /// Results per algorithm.
    pub rows: Vec<AlgorithmResult>,
}

/// Results of one algorithm.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct AlgorithmResult {
    /// Name of the algorithm.
    pub algorithm: &'static str,
    /// Whether a majority agrees on the leader. Otherwise the leader is a hint.
    pub is_agreed: bool,
    /// Messages of all members per second without events, mean of all runs.
    pub calm_per_s: f64,
    /// Messages of all members per run, mean of all runs.
    pub messages: f64,
    /// Time from the death of a leader until another member leads, in milliseconds: median.
    pub after_death_ms: Option<f64>,
    /// Time from the death of a leader until another member leads, in milliseconds: maximum.
    pub after_death_max_ms: Option<f64>,
    /// Time from the partition of a leader until another member leads, in milliseconds: median.
    pub after_cut_ms: Option<f64>,
    /// Time without a leader per run, in milliseconds, mean of all runs.
    pub none_ms: f64,
    /// Time with two or more leaders per run, in milliseconds, mean of all runs.
    pub two_ms: f64,
    /// Number of leaders over time in the first run: start time in milliseconds, and count.
    pub course: Vec<(u64, usize)>,
}

/// Runs the comparison. Calls `progress` before each run, which may stop the comparison; the result is then `None`.
pub(crate) fn run(
    plan: &ElectionPlan,
    mut progress: impl FnMut(&str) -> ControlFlow<()>,
) -> Option<ElectionResults> {
    let mut rows = Vec::new();
    for algorithm in &plan.algorithms {
        let mut observations = Vec::new();
        for run in 0..plan.runs {
            if progress(algorithm.name()).is_break() {
                return None;
            }
            observations.push(run_once(plan, algorithm, run));
        }
        rows.push(AlgorithmResult::new(algorithm, observations));
    }
    let &ElectionPlan { members, is_size_known, runs, seed, .. } = plan;
    let run_ms = SCRIPT.last().map_or(0, |(at, _)| at * 1_000);
    Some(ElectionResults { members, is_size_known, runs, seed, run_ms, rows })
}

fn run_once(plan: &ElectionPlan, algorithm: &Algorithm, run: u32) -> RunObservation {
    // The same script for all algorithms.
    let mut rng = Chance::child(plan.seed, Part::Process(run, 0));
    let has_size = algorithm.is_agreed() || plan.is_size_known;
    let expected = if has_size { plan.members } else { 0 };
    let mut cluster = CandidateCluster::new(rng.below(u64::MAX), plan.members, algorithm, expected);
    cluster.run_to(SETTLED);
    cluster.measure_calm();
    for (at, event) in SCRIPT {
        let shift =
            if event == ScriptedEvent::End { Duration::ZERO } else { Duration::from_secs(1) };
        cluster.run_to(Duration::from_secs(at) + rng.below_duration(shift));
        cluster.apply_event(event);
    }
    cluster.into_observation()
}

impl AlgorithmResult {
    #[allow(clippy::cast_precision_loss, reason = "figures for people")]
    fn new(algorithm: &Algorithm, mut observations: Vec<RunObservation>) -> Self {
        let mean = |figure: &dyn Fn(&RunObservation) -> f64| -> f64 {
            observations.iter().map(figure).collect::<Statistics>().mean().unwrap_or_default()
        };
        let ms = |time: &Duration| time.as_secs_f64() * 1_000.0;
        let deaths: Vec<f64> =
            observations.iter().flat_map(|run| &run.after_death).map(ms).collect();
        let cuts = observations.iter().flat_map(|run| &run.after_cut).map(ms);
        Self {
            algorithm: algorithm.name(),
            is_agreed: algorithm.is_agreed(),
            calm_per_s: mean(&|run| run.calm as f64 / world::CALM.as_secs_f64()),
            messages: mean(&|run| run.messages as f64),
            after_death_ms: deaths.iter().copied().collect::<Statistics>().median(),
            after_death_max_ms: deaths.iter().copied().reduce(f64::max),
            after_cut_ms: cuts.collect::<Statistics>().median(),
            none_ms: mean(&|run| ms(&run.none)),
            two_ms: mean(&|run| ms(&run.two)),
            course: observations.drain(..).next().map(|first| first.leaders).unwrap_or_default(),
        }
    }
}

impl ElectionResults {
    /// Draws the number of leaders over time in the first run of each algorithm, as SVG.
    #[must_use]
    #[allow(clippy::cast_precision_loss, reason = "seconds of a figure")]
    pub(crate) fn to_svg(&self) -> String {
        let bands = self.rows.iter().map(|row| Band {
            name: row.algorithm,
            leaders: row.course.iter().map(|&(ms, leaders)| (ms as f64 / 1e3, leaders)).collect(),
        });
        let events = SCRIPT.map(|(at, event)| (at as f64, event.name()));
        let known = if self.is_size_known { ", whose number all know" } else { "" };
        let about =
            format!("{} members{known}; the first run with seed {}", self.members, self.seed);
        leader_bands(&about, &bands.collect::<Vec<_>>(), &events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(seed: u64, algorithms: &[Algorithm]) -> ElectionResults {
        let plan = ElectionPlan {
            algorithms: algorithms.to_vec(),
            members: 5,
            is_size_known: false,
            runs: 1,
            seed,
        };
        run(&plan, |_| ControlFlow::Continue(())).unwrap()
    }

    #[test]
    fn only_algorithms_without_agreement_have_two_leaders_in_a_partition() {
        let outcome = outcome(1, &[Algorithm::Highest, Algorithm::Votes]);
        let [highest, votes] = &outcome.rows[..] else { panic!("two rows") };
        assert!(highest.two_ms > 10_000.0 && highest.messages == 0.0, "{highest:?}");
        assert!(votes.two_ms == 0.0 && votes.messages > 1_000.0, "{votes:?}");
        assert!(votes.after_death_ms < highest.after_death_ms, "{outcome:?}");
        let svg = outcome.to_svg();
        assert!(svg.contains("votes") && svg.contains("partition"));
    }

    #[test]
    fn the_same_seed_gives_the_same_outcome() {
        let algorithms = [Algorithm::Bully, Algorithm::ZooKeeper];
        assert_eq!(outcome(7, &algorithms), outcome(7, &algorithms));
        assert_ne!(outcome(7, &algorithms).rows, outcome(8, &algorithms).rows);
    }
}
