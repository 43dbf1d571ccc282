//! The suite's answer in a terminal: the warnings, a line for each mode, and one table of verdicts. The page has the
//! intervals and the smaller networks.

use indexmap::IndexSet;
use kv_terminal::table::{Column, NONE, Sheet};
use kv_terminal::terminal::escape;

use super::series::{Figure, ModeRuns, Series};
use super::verdicts::{Statement, shortcuts};
use super::{Contest, conditions, contests, warnings};
use crate::prose;
use crate::report::sentences::{recipients, timing};
use crate::report::{Header, Results};
use crate::summary::estimate::{Estimate, Verdict};

/// Formats the answer for a terminal of the given width.
pub(in crate::report) fn to_text(results: &Results, width: usize) -> String {
    let paragraph = |text: &str| prose::wrap(&escape(text), width);
    let (all, header) = (Series::all(results), &results.header);
    let mut blocks: Vec<String> = warnings(results).iter().map(|it| paragraph(it)).collect();
    if let Some(series) = all.first()
        && let Some(network) = series.networks.last()
    {
        let heading = format!(
            "{} On the {} of {} nodes:",
            conditions(results).join(" "),
            series.topology,
            network.nodes
        );
        let items: Vec<_> =
            network.modes.iter().rev().map(|runs| describe_mode(runs, header)).collect();
        blocks.push(prose::list(&escape(&heading), &items, width));
    }
    let contests = contests(&all, results);
    if contests.iter().any(|contest| !contest.topologies.is_empty()) {
        blocks.push(paragraph(&caveats(&all, &contests)));
        blocks.push(
            sheet(&contests, Figure::all(results)).to_text(width).trim_end().to_owned() + "\n",
        );
    }
    blocks.join("\n")
}

fn describe_mode(runs: &ModeRuns<'_>, header: &Header) -> String {
    let group = runs.group;
    let (whom, when) = (recipients(group), timing(group, header));
    let mean =
        |figure: Figure| Some(figure.format(Estimate { ci95: 0.0, ..runs.estimate(figure)? }));
    let mut text = format!("{} ({whom}, {when}): {}", group.mode, runs.reach());
    text.extend(mean(Figure::Time).map(|time| format!(" in {time}")));
    text.extend(mean(Figure::Load).map(|load| format!(", {load} copies")));
    text
}

/// Says what a reader must know so that the table does not mislead. Each sentence appears once.
fn caveats(all: &[Series<'_>], contests: &[Contest]) -> String {
    let mut sentences: IndexSet<String> =
        contests.iter().filter_map(|it| it.cause.map(str::to_owned)).collect();
    for runs in all.iter().filter_map(|it| it.networks.last()).flat_map(|it| &it.modes) {
        let mode = runs.group.mode;
        if runs.group.delivery.control_bytes > Some(0.0) {
            sentences.insert(format!("The copies omit the control messages of {mode}."));
        }
        if shortcuts(runs).is_some() {
            sentences.insert(format!("Mode {mode} takes shortcuts past the links."));
        }
    }
    let statements = contests.iter().flat_map(|it| &it.topologies).flat_map(|it| &it.statements);
    let reasons = statements.filter_map(|it| it.change.as_ref().err());
    sentences.extend(reasons.map(|reason| format!("Not comparable ({NONE}): {reason}")));
    sentences.insert("The page has the intervals, and the verdicts for other sizes.".to_owned());
    Vec::from_iter(sentences).join(" ")
}

/// Builds the table, with a row for each pair of modes on the largest network of each topology.
fn sheet(contests: &[Contest], figures: &[Figure]) -> Sheet {
    let mut columns = ["mode", "against", "network"].map(Column::words).to_vec();
    columns.extend(figures.iter().map(|figure| figure.column()));
    let mut rows = Vec::new();
    for Contest { modes: [a, b], topologies, .. } in contests {
        for verdicts in topologies {
            let network = format!("{} {}", verdicts.topology, verdicts.nodes);
            let keys = [a.to_string(), b.to_string(), escape(&network).into_owned()];
            rows.push(keys.into_iter().chain(verdicts.statements.iter().map(cell)).collect());
        }
    }
    Sheet { keys: 3, ..Sheet::new(&columns, rows) }
}

fn cell(statement: &Statement) -> String {
    let Ok(change) = &statement.change else { return NONE.to_owned() };
    match change.verdict {
        Verdict::Gain => format!("-{} %", change.percent()),
        Verdict::Loss if change.before.mean > 0.0 => format!("+{} %", change.percent()),
        Verdict::Loss => "more".to_owned(),
        Verdict::Equal => "equal".to_owned(),
        Verdict::NotShown | Verdict::NotComparable => "unclear".to_owned(),
    }
}
