//! The answer of the thesis' suite, which the terminal and the page share.
//!
//! | file | contents |
//! |---|---|
//! | `series` | time and load of each mode against size |
//! | `verdicts` | the sentences on which of two modes is faster, and which is cheaper |
//! | `terminal` | the short answer, which ends in one table |

mod series;
mod terminal;
mod verdicts;

use kv_config::Mode;
use kv_terminal::table::{Column, NONE, Sheet};

use super::checks::findings;
use super::sentences::{recipients, timing};
use super::short::range;
use super::{Header, Results};
use crate::summary::GroupSummary;
use crate::summary::estimate::ROUNDING;
use crate::world::Delay;
use series::ModeRuns;

pub(crate) use series::{Figure, Series};
pub(super) use terminal::to_text;
pub(crate) use verdicts::{Statement, TopologyVerdicts};

/// A comparison of two modes on all topologies.
pub(crate) struct Contest {
    pub(crate) heading: String,
    /// The mode that matches the network, and its baseline.
    pub(crate) modes: [Mode; 2],
    /// What distinguishes the two modes.
    pub(crate) explanation: String,
    pub(crate) topologies: Vec<TopologyVerdicts>,
    /// The cause of the difference in load, if the runs of a third mode reveal it.
    pub(crate) cause: Option<&'static str>,
}

/// Compares each pair of modes that ran. The pair of the thesis comes first.
pub(crate) fn contests(all: &[Series<'_>], results: &Results) -> Vec<Contest> {
    // Runs with different flags allow no verdict.
    if results.has_mixed_runs() {
        return Vec::new();
    }
    let header = &results.header;
    let pairs = [
        ("The thesis", [Mode::ThesisMatching, Mode::ThesisClassic]),
        ("Like for like", [Mode::ThesisMatching, Mode::Classic]),
        ("Rumormill", [Mode::Matching, Mode::Classic]),
    ];
    let describe = |mode| {
        let runs = all.iter().flat_map(|series| &series.networks).find_map(|it| it.mode(mode))?;
        let (whom, when) = (recipients(runs.group), timing(runs.group, header));
        Some(format!("{mode} sends {whom} {when}, and {}.", duplicates(mode, header)))
    };
    let contest = |(name, [a, b]): (&str, [Mode; 2])| {
        Some(Contest {
            heading: format!("{name}: {a} against {b}"),
            modes: [a, b],
            explanation: format!("{} {}", describe(a)?, describe(b)?),
            topologies: all
                .iter()
                .filter_map(|it| TopologyVerdicts::of(it, [a, b], Figure::all(results)))
                .collect(),
            cause: cause_of_saving(all).filter(|_| b == Mode::ThesisClassic),
        })
    };
    pairs.into_iter().filter_map(contest).collect()
}

/// Explains the saving of the thesis, if `classic` saves exactly as much on every network without following its links.
fn cause_of_saving(all: &[Series<'_>]) -> Option<&'static str> {
    for network in all.iter().flat_map(|series| &series.networks) {
        let load = |mode| Some(network.mode(mode)?.estimate(Figure::Load)?.mean);
        let matching = load(Mode::ThesisMatching)?;
        let (own, baseline) =
            (network.mode(Mode::ThesisMatching)?, network.mode(Mode::ThesisClassic)?);
        // Only a saving that the verdict confirms has a cause to explain.
        if verdicts::judge(own, baseline, Figure::Load).winner != Some(Mode::ThesisMatching)
            || (matching - load(Mode::Classic)?).abs() > ROUNDING
        {
            return None;
        }
    }
    Some(
        "The saving in copies against thesis-classic comes from dropping duplicates: classic saves as many without \
         matching.",
    )
}

/// Says what a mode does with a duplicate, which determines most of its load.
fn duplicates(mode: Mode, header: &Header) -> &'static str {
    let dedup = header.parse_overrides().dedup.unwrap_or(mode != Mode::ThesisClassic);
    if dedup || mode == Mode::Matching { "drops duplicates" } else { "forwards duplicates" }
}

/// Returns the warnings that a reader must see before any verdict.
pub(crate) fn warnings(results: &Results) -> Vec<String> {
    findings(results).into_iter().map(|finding| finding.text).collect()
}

/// Describes the conditions of the runs, and the meaning of the figures.
pub(crate) fn method(results: &Results) -> String {
    let header = &results.header;
    let mut sentences = vec![format!(
        "The time runs until the last node has the message, and the load counts all copies in the window. Figures \
         are means with 95 % confidence intervals (runs per mode and network: {}). A verdict needs a difference \
         whose own interval excludes zero, which chance alone causes once in twenty times. Each verdict also holds \
         for the smaller sizes that it does not name.",
        range(results.summary.iter().map(|group| group.repeats))
    )];
    if results.summary.iter().any(|group| group.delivery.control_bytes > Some(0.0)) {
        let text = "Control messages are counted from at most one tick before the window until just after it.";
        sentences.push(text.to_owned());
    }
    sentences.extend(header.interval_ms.map(|ms| format!("Nodes tick every {ms} ms.")));
    if header.world.map(|world| world.delay).or(header.delay) == Some(Delay::Thesis) {
        let text =
            "A datagram takes 25 ms within each quarter of the nodes, and 250 ms between quarters.";
        sentences.push(text.to_owned());
    }
    let has_shortcuts = |group: &GroupSummary| {
        group.mode == Mode::ThesisMatching && group.piggybacked_copies > Some(0.0)
    };
    if results.summary.iter().any(has_shortcuts) {
        let text = "Probes also carry copies of thesis-matching to random members, unless you pass --piggyback off.";
        sentences.push(text.to_owned());
    }
    sentences.extend(conditions(results));
    sentences.join(" ")
}

/// Describes the conditions that the user can change with flags.
fn conditions(results: &Results) -> Vec<String> {
    let header = &results.header;
    let mut sentences = Vec::new();
    sentences.extend(header.world.map(|world| format!("Virtual time: {world}.")));
    sentences.extend(header.delay.map(|delay| format!("Nodes held datagrams back: {delay}.")));
    let mut flags = header.overrides.clone();
    flags.extend(header.conditions.map(|conditions| conditions.to_string()));
    sentences.extend((!flags.is_empty()).then(|| format!("The runs had {}.", flags.join(" "))));
    sentences.extend(results.setup.notes());
    sentences.extend(results.placements.last().map(super::Placement::describe));
    sentences
}

/// Builds the table of one topology.
pub(crate) fn sheet(series: &Series<'_>, figures: &[Figure]) -> Sheet {
    let mut columns = vec![Column::new("nodes", 2), Column::words("mode")];
    columns.extend(figures.iter().map(|figure| figure.column()));
    columns.extend(["window", "reached", "runs"].map(|name| Column::new(name, 2)));
    let row = |runs: &ModeRuns<'_>| {
        let cell = |&figure: &Figure| {
            runs.estimate(figure).map_or(NONE.to_owned(), |it| figure.format(it))
        };
        let mut cells = vec![runs.group.nodes.to_string(), runs.group.mode.to_string()];
        cells.extend(figures.iter().map(cell));
        cells.extend([window(runs), runs.reach(), runs.group.repeats.to_string()]);
        cells
    };
    Sheet::new(&columns, series.networks.iter().flat_map(|it| &it.modes).map(row).collect())
}

fn window(runs: &ModeRuns<'_>) -> String {
    let remark = if runs.outlasts_window { " (too short)" } else { "" };
    format!("{} s{remark}", runs.window_ms as f64 / 1_000.0)
}

#[cfg(test)]
mod tests;
