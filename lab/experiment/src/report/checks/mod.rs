//! Checks that an experiment measured what its flags asked for. Every output shows the findings before its verdicts.
//!
//! Suppose that a user asks for `--churn 1%/min` among 16 nodes. A death is then due every six minutes, and a run lasts
//! seconds. All figures of that run are correct, but the conclusion that the modes survive churn would be unfounded. A
//! finding therefore says that no node died, and names the flag to change.
//!
//! | module | question |
//! |---|---|
//! | `faults` | Did the requested faults and the requested load happen, and how often? |
//! | `spans` | Do the window, the horizon and the traces cover the whole spread of each message? |
//! | `settings` | Did each flag have an effect, and does a default decide the result? |

mod faults;
mod settings;
mod spans;

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Answer, Results, clocks};
use crate::summary::GroupSummary;

pub(super) use settings::depends_on_start_order;

/// Heading above the findings.
pub(crate) const HEADING: &str = "What was measured?";

/// A fact that the reader must know in order to judge the verdicts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) kind: FindingKind,
    /// Whole sentences. They can contain the name of a user's file, so each output must escape them.
    pub(crate) text: String,
}

/// Subject of a finding. `results.json` contains these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FindingKind {
    MixedRuns,
    Kill,
    Churn,
    Loss,
    Bandwidth,
    Rate,
    NoReceiver,
    Traces,
    Horizon,
    Window,
    Overlap,
    Delay,
    StartOrder,
    WarmUp,
    Clocks,
    NoEffect,
}

/// Runs all checks. Each finding covers all networks, so their number does not grow with the experiment.
pub(crate) fn findings(results: &Results) -> Vec<Finding> {
    let observed = results.observed.as_ref();
    let texts = [
        (FindingKind::MixedRuns, observed.and_then(settings::mixed_runs)),
        (FindingKind::Kill, observed.and_then(|it| faults::kill(results, it))),
        (FindingKind::Churn, observed.and_then(|it| faults::churn(results, it))),
        (FindingKind::Loss, observed.and_then(|it| faults::loss(results, it))),
        (FindingKind::Bandwidth, observed.and_then(|it| faults::bandwidth(&results.setup, it))),
        (FindingKind::Rate, observed.and_then(|it| faults::rate(results, it))),
        (FindingKind::NoReceiver, spans::no_receiver(results)),
        (FindingKind::Traces, spans::incomplete_traces(results)),
        (FindingKind::Traces, spans::thesis_logs(results)),
        (FindingKind::Horizon, spans::horizon(results)),
        (FindingKind::Window, spans::window(results)),
        (FindingKind::Overlap, spans::overlap(results)),
        (FindingKind::Delay, settings::delays(results)),
        (FindingKind::StartOrder, settings::start_order(results)),
        (FindingKind::WarmUp, settings::unsettled_routes(results)),
        (FindingKind::Clocks, clocks::warning(results)),
    ];
    let texts = texts.into_iter().filter_map(|(kind, text)| Some((kind, text?)));
    let flags = settings::ineffective_flags(results).map(|text| (FindingKind::NoEffect, text));
    texts.chain(flags).map(|(kind, text)| Finding { kind, text }).collect()
}

/// Returns all findings under their heading. `None` if there are none.
pub(crate) fn answer(results: &Results) -> Option<Answer> {
    let sentences: Vec<_> = findings(results).into_iter().map(|it| it.text).collect();
    (!sentences.is_empty()).then(|| Answer { heading: HEADING.to_owned(), sentences })
}

/// Names the modes of the selected groups. `None` if no group is selected.
fn name_modes(results: &Results, is_selected: impl Fn(&GroupSummary) -> bool) -> Option<String> {
    let groups = results.summary.iter().filter(|group| is_selected(group));
    join_names(groups.map(|group| group.mode).collect::<BTreeSet<_>>())
}

/// Joins names as in `a, b and c`. `None` if there are none.
fn join_names(names: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let mut names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    let last = names.pop()?;
    Some(if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) })
}

/// Formats a number with its noun: `1 run`, or `2 runs`.
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests;
