//! Confidence intervals, and the judgement of differences. The experiment and the comparison both use this method.
//!
//! A run is one sample, and its value is the mean over its messages. The messages of a run share an overlay and the
//! phases of the nodes' ticks, so an interval over single messages would be too narrow.
//!
//! A difference is judged by its own interval. Suppose that A takes 100, 200 and 300 ms in three repeats, and B takes
//! 110, 211 and 309 ms. The intervals of A and B overlap widely, but B is slower in each pair of runs. The differences
//! have the interval 10 ± 2.5 ms, which excludes zero.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::statistics::Statistics;

/// Largest difference between two values that only rounding can have caused.
pub(crate) const ROUNDING: f64 = 1e-6;

/// Largest difference in the percentage of reached nodes at which times and loads can still be compared.
pub(crate) const REACH_TOLERANCE: f64 = 1.0;

/// A mean over runs, with its uncertainty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Estimate {
    /// Mean of the runs' values.
    pub mean: f64,
    /// Half the width of the 95 % confidence interval of the mean, by Student's t.
    pub ci95: f64,
}

impl FromIterator<f64> for Estimate {
    /// Estimates the mean from one value per run. The caller must supply at least two values.
    fn from_iter<I: IntoIterator<Item = f64>>(values: I) -> Self {
        let sample: Statistics = values.into_iter().collect();
        Self { mean: sample.mean().unwrap_or_default(), ci95: sample.ci95().unwrap_or_default() }
    }
}

/// The difference between two set-ups in one figure.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Difference {
    /// The figure of the first set-up, which in a comparison is the row without the effect.
    pub before: Estimate,
    /// The figure of the second set-up.
    pub after: Estimate,
    /// `after` minus `before`, estimated from the pairs of runs that belong to the same repeat.
    pub change: Estimate,
    /// The conclusion that the interval of `change` allows.
    pub verdict: Verdict,
}

/// The conclusion from a [`Difference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The interval of the change excludes zero, and the second set-up is better.
    Gain,
    /// The interval of the change excludes zero, and the second set-up is worse.
    Loss,
    /// The interval of the change includes zero, so the runs do not show a difference.
    NotShown,
    /// Both set-ups had the same value in every run.
    Equal,
    /// The set-ups reached different shares of the nodes. Reaching fewer nodes is faster and cheaper, but no gain.
    NotComparable,
}

/// The direction in which a figure improves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Better {
    Higher,
    Lower,
}

impl Difference {
    /// Judges the values of one figure in two set-ups. The caller must supply at least two pairs, one per repeat.
    pub(crate) fn of_pairs(pairs: &[(f64, f64)], better: Better) -> Self {
        let change = pairs.iter().map(|(before, after)| after - before).collect();
        Self {
            before: pairs.iter().map(|pair| pair.0).collect(),
            after: pairs.iter().map(|pair| pair.1).collect(),
            change,
            verdict: Verdict::of(change, better),
        }
    }
}

impl Verdict {
    /// Judges a change by its interval.
    pub(crate) fn of(change: Estimate, better: Better) -> Self {
        if change.mean.abs() + change.ci95 < ROUNDING {
            Self::Equal
        } else if change.mean.abs() <= change.ci95 {
            Self::NotShown
        } else if (change.mean > 0.0) == (better == Better::Higher) {
            Self::Gain
        } else {
            Self::Loss
        }
    }
}

/// Averages the values of messages, each with the number of its repeat. Returns one value per repeat.
pub(crate) fn run_means(messages: impl Iterator<Item = (u32, f64)>) -> BTreeMap<u32, f64> {
    let mut by_repeat: BTreeMap<u32, Vec<f64>> = BTreeMap::new();
    for (repeat, value) in messages {
        by_repeat.entry(repeat).or_default().push(value);
    }
    let mean = |(repeat, values)| Some((repeat, Statistics::from_iter(values).mean()?));
    by_repeat.into_iter().filter_map(mean).collect()
}

#[cfg(test)]
mod tests {
    use rumormill_sim::{Chance, Part};

    use super::*;

    #[test]
    fn a_difference_is_judged_by_its_own_interval() {
        let verdict = |by: [f64; 3], better| {
            let pairs = [(100.0, 100.0 + by[0]), (200.0, 200.0 + by[1]), (300.0, 300.0 + by[2])];
            Difference::of_pairs(&pairs, better).verdict
        };
        assert_eq!(verdict([10.0, 11.0, 9.0], Better::Lower), Verdict::Loss);
        assert_eq!(verdict([10.0, 11.0, 9.0], Better::Higher), Verdict::Gain);
        // The interval of these changes is ± 2.48.
        assert_eq!(verdict([-1.5, -2.5, -3.5], Better::Lower), Verdict::Gain);
        assert_eq!(verdict([-1.4, -2.4, -3.4], Better::Lower), Verdict::NotShown);
        assert_eq!(verdict([1.0, -1.0, 0.0], Better::Lower), Verdict::NotShown);
        assert_eq!(verdict([0.0; 3], Better::Lower), Verdict::Equal);
    }

    #[test]
    fn intervals_hold_for_skewed_times_that_the_messages_of_a_run_share() {
        // A run has an exponential time with a mean of 100 ms, to which each message adds 5 ms on average.
        const TRUE_MEAN_MS: f64 = 105.0;
        let (mut covered, mut different) = (0, 0);
        for seed in 0..200 {
            let mut rng = Chance::child(seed, Part::Workload);
            let mut uniform = || (rng.below(1 << 20) as f64 + 0.5) / f64::from(1 << 20);
            let mut experiment = || {
                let mut messages = Vec::new();
                for repeat in 0..30 {
                    let shared_ms = -100.0 * uniform().ln();
                    messages.extend((0..20).map(|_| (repeat, shared_ms + 10.0 * uniform())));
                }
                run_means(messages.into_iter()).into_values()
            };
            let pairs: Vec<_> = experiment().zip(experiment()).collect();
            let Difference { before, verdict, .. } = Difference::of_pairs(&pairs, Better::Lower);
            covered += u32::from((before.mean - TRUE_MEAN_MS).abs() <= before.ci95);
            different += u32::from(verdict != Verdict::NotShown);
        }
        assert!(covered >= 180 && different <= 20, "{covered} covered, {different} different");
    }
}
