//! Says which modes are faster than others, and how sure that is.
//!
//! The modes of a network are ranked by their mean time, and each mode is compared with the next slower one.

use std::collections::BTreeMap;

use super::checks::depends_on_start_order;
use super::grid::Section;
use super::sentences::{Answer, has_churn, largest, prefix};
use super::short::short;
use super::{Header, Results};
use crate::metrics::RunFigures;
use crate::summary::GroupSummary;
use crate::summary::estimate::{Better, Difference, Estimate, REACH_TOLERANCE, Verdict, run_means};

/// The times of one mode.
struct ModeTimes<'a> {
    group: &'a GroupSummary,
    /// Mean time of each repeat, in milliseconds.
    by_repeat: BTreeMap<u32, f64>,
}

impl<'a> ModeTimes<'a> {
    /// Takes the times of the column `convergence`, or under churn those of `full`, as the sentences on the modes do.
    fn of(group: &'a GroupSummary, results: &Results) -> Self {
        let time_ms = |run: &RunFigures| match has_churn(&results.header) {
            true => run.delivery.t_full_ms,
            false => run.convergence_ms,
        };
        let runs = results.runs.iter().filter(|run| group.sums_up(run));
        Self {
            group,
            by_repeat: run_means(runs.filter_map(|run| Some((run.repeat, time_ms(run)?)))),
        }
    }

    fn mean_ms(&self) -> f64 {
        self.by_repeat.values().copied().collect::<Estimate>().mean
    }
}

/// Compares the modes on the largest network of each topology. `None` if no network has two modes with a time.
pub(super) fn answer(results: &Results) -> Option<Answer> {
    let mut sentences = Vec::new();
    for section in largest(results) {
        for pair in ranked(&section, results).windows(2) {
            sentences
                .push(prefix(results, &section) + &compare(&pair[0], &pair[1], &results.header));
        }
    }
    let heading = "Which differences in time are shown? (mean ± 95 % confidence)".to_owned();
    (!sentences.is_empty()).then_some(Answer { heading, sentences })
}

/// Returns the modes that have a time, the fastest first.
fn ranked<'a>(section: &Section<'a>, results: &Results) -> Vec<ModeTimes<'a>> {
    let modes = section.groups.iter().rev().map(|group| ModeTimes::of(group, results));
    let mut modes: Vec<_> = modes.filter(|mode| !mode.by_repeat.is_empty()).collect();
    modes.sort_by(|a, b| a.mean_ms().total_cmp(&b.mean_ms()));
    modes
}

fn compare(fast: &ModeTimes<'_>, slow: &ModeTimes<'_>, header: &Header) -> String {
    let both = format!("{} and {}", fast.group.mode, slow.group.mode);
    let reach_percent = |mode: &ModeTimes<'_>| 100.0 * mode.group.delivery.reliability;
    if (reach_percent(fast) - reach_percent(slow)).abs() > REACH_TOLERANCE {
        return format!(
            "{both} are not comparable, because they reached different shares of the nodes."
        );
    }
    let pair = |(repeat, &time_ms)| Some((time_ms, *slow.by_repeat.get(repeat)?));
    let pairs: Vec<_> = fast.by_repeat.iter().filter_map(pair).collect();
    if pairs.len() < 2 {
        return format!(
            "{both} may differ by chance, because one run has no interval: raise --repeat."
        );
    }
    let Difference { change, verdict, .. } = Difference::of_pairs(&pairs, Better::Lower);
    let size = format!("{} ± {} ms", short(change.mean.abs()), short(change.ci95));
    let is_ordered = [fast, slow].iter().any(|mode| depends_on_start_order(mode.group, header));
    let condition = if is_ordered { " with this order of starts" } else { "" };
    let faster = |a: &ModeTimes<'_>, b: &ModeTimes<'_>| {
        format!("{} is faster than {} by {size}{condition}.", a.group.mode, b.group.mode)
    };
    match verdict {
        Verdict::Loss => faster(fast, slow),
        // The pairs can contradict the ranking if one mode lacks some repeats.
        Verdict::Gain => faster(slow, fast),
        Verdict::Equal => format!("{both} took the same time in every run."),
        Verdict::NotShown | Verdict::NotComparable => format!(
            "No difference in time is shown between {both}: {size} includes zero. A higher --repeat narrows the \
             interval."
        ),
    }
}

#[cfg(test)]
mod tests {
    use kv_config::Mode;

    use super::super::tests::run;
    use super::*;
    use crate::topology::Topology;

    /// Returns the only sentence about `matching` and `classic` with these times and this reliability of `classic`.
    fn sentence(matching: &[f64], classic: &[f64], reliability: f64) -> String {
        let mut runs = Vec::new();
        for (mode, times) in [(Mode::Matching, matching), (Mode::Classic, classic)] {
            for (repeat, &time_ms) in (0..).zip(times) {
                let mut figures = run(Topology::Ring, 2, mode, repeat);
                figures.convergence_ms = Some(time_ms);
                figures.delivery.reliability =
                    if mode == Mode::Classic { reliability } else { 1.0 };
                runs.push(figures);
            }
        }
        answer(&Results::new(BTreeMap::new(), Vec::new(), runs)).unwrap().sentences.concat()
    }

    #[test]
    fn each_verdict_has_its_sentence() {
        let times = [100.0, 200.0, 300.0];
        for (classic, reliability, start) in [
            (&[110.0, 211.0, 309.0][..], 1.0, "matching is faster than classic by 10 ± 2.48 ms."),
            (&[90.0, 189.0, 291.0], 1.0, "classic is faster than matching by 10 ± 2.48 ms."),
            (
                &[300.0, 100.0, 230.0],
                1.0,
                "No difference in time is shown between matching and classic: 10 ± ",
            ),
            (&times, 1.0, "matching and classic took the same time in every run."),
            (&[10.0, 20.0, 30.0], 0.9, "classic and matching are not comparable, "),
            (&[900.0], 1.0, "matching and classic may differ by chance, "),
        ] {
            let text = sentence(&times, classic, reliability);
            assert!(text.starts_with(start), "{text}");
        }
    }
}
