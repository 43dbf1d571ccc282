//! Summary of the results in sentences: nodes reached, time, and number of copies.

use std::collections::BTreeMap;

use super::grid::{Section, sections};
use super::short::short;
use super::{Header, Results};
use crate::metrics::Overlay;
use crate::summary::{GroupSummary, Statistics};
use crate::topology;

/// A question that a reader has about the results, with the sentences that answer it.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) heading: String,
    pub(crate) sentences: Vec<String>,
}

/// Returns the largest network of each topology. The summary is about these.
pub(super) fn largest(results: &Results) -> Vec<Section<'_>> {
    let mut largest = BTreeMap::new();
    // Sections ascend by size, so the last one of each key remains.
    for section in sections(results) {
        let group = section.groups[0];
        largest.insert((group.topology, group.runtime, group.preset), section);
    }
    largest.into_values().collect()
}

/// Returns the name of a network with a colon, to begin a sentence. Empty if the experiment has only this network.
pub(super) fn prefix(results: &Results, section: &Section<'_>) -> String {
    if section.groups.len() == results.summary.len() {
        return String::new();
    }
    let GroupSummary { topology, nodes, .. } = section.groups[0];
    format!("{}: ", topology::short_title(*topology, *nodes as usize))
}

/// Describes the largest network of each topology. Times and counts come from the summary, except for the median of
/// the copies.
pub(super) fn of(results: &Results) -> Vec<Answer> {
    let answer = |section: &Section<'_>| {
        // The reverse order of the table puts `matching` first.
        let modes = section.groups.iter().rev().map(|group| {
            sentence(group, results) + &window_sentence(group, results).unwrap_or_default()
        });
        let sentences = modes.chain(super::world::sentence(&section.groups)).collect();
        Answer { heading: prefix(results, section) + "How fast is each mode?", sentences }
    };
    largest(results).iter().map(answer).collect()
}

/// Names the recipients of a mode's copies.
pub(super) const fn recipients(group: &GroupSummary) -> &'static str {
    match group.overlay {
        Overlay::None => "to random members",
        Overlay::Static => "along the links",
        Overlay::Auto => "along its own routes",
    }
}

/// Names the time at which a mode forwards. The copies decide where possible, because `--immediate` had no effect on
/// mode `classic` in earlier releases.
pub(super) fn timing(group: &GroupSummary, header: &Header) -> &'static str {
    let flag = header.parse_overrides().obeyed_by(group.mode).immediate;
    let by_mode = flag.unwrap_or(kv_config::core_mode(group.mode).has_overlay());
    let is_immediate = group.immediate_copies.map_or(by_mode, |copies| copies > 0.0);
    if is_immediate { "at once" } else { "at ticks" }
}

/// Returns whether nodes crashed and restarted during the runs.
pub(super) fn has_churn(header: &Header) -> bool {
    header.conditions.is_some_and(|conditions| conditions.churn.is_some())
}

/// Describes one mode: how it forwards, whom it reached, how fast, and with how many copies in that time.
fn sentence(group: &GroupSummary, results: &Results) -> String {
    let header = &results.header;
    let mode = format!("{} ({}, {})", group.mode, recipients(group), timing(group, header));
    if group.median.is_none() {
        return format!("{mode} reached nobody.");
    }
    let has_deaths = has_churn(header) || header.conditions.is_some_and(|it| it.kill.is_some());
    let kind = if has_churn(header) || group.delivery.messages == 1 { "" } else { " (median)" };
    let time = time_ms(group, header).map(|ms| format!(" in {} ms{kind}", short(ms)));
    // Under churn, convergence includes restarted nodes, so its copies cover a longer time than the sentence names.
    let copies = median_copies(group, results).filter(|_| !has_churn(header));
    let copies =
        copies.map(|copies| format!(" with {} copies{kind} until then", short(copies.round())));
    format!(
        "{mode} reached {}{}{}.",
        whom(group, has_deaths),
        time.unwrap_or_default(),
        copies.unwrap_or_default()
    )
}

/// Median number of copies until the last receipt.
///
/// The sentence pairs this number with the median time. The summary's mean would not suit that time, because a few slow
/// messages can multiply the mean.
fn median_copies(group: &GroupSummary, results: &Results) -> Option<f64> {
    let runs = results.runs.iter().filter(|run| group.sums_up(run));
    let copies = runs.filter_map(|run| run.copies_until_convergence).map(|copies| copies as f64);
    copies.collect::<Statistics>().median()
}

/// Describes the copies in the window. They have their own sentence, because the window can end long before or after
/// the last receipt. `None` if the traces lack some kinds of copies.
fn window_sentence(group: &GroupSummary, results: &Results) -> Option<String> {
    let window_ms = results.runs.iter().find(|run| group.sums_up(run))?.window_ms;
    let between = group.delivery.region_copies;
    let between =
        between.map(|copies| format!(", {} of them between regions", short(copies.round())));
    let kind = if group.delivery.messages == 1 { "" } else { " (mean)" };
    Some(format!(
        " In the window of {window_ms} ms, it sent {} copies{kind}{}.",
        short(copies(group)?.round()),
        between.unwrap_or_default()
    ))
}

/// Time in which a mode reached the nodes that the sentence names: the column `median`, or under churn the column `full`.
///
/// Under churn the median includes nodes that caught up seconds later, after their restart. `full` does not, but leaves
/// out messages that missed a live node, so the sentence has no time if there were such messages.
fn time_ms(group: &GroupSummary, header: &Header) -> Option<f64> {
    if has_churn(header) {
        group.delivery.t_full_ms.filter(|_| group.delivery.atomic_rate >= 1.0)
    } else {
        group.median
    }
}

/// Mean number of all copies in the window. `None` for thesis logs, which contain only those of ticks.
fn copies(group: &GroupSummary) -> Option<f64> {
    let GroupSummary { tick_copies_in_window, immediate_copies, piggybacked_copies, .. } = *group;
    [tick_copies_in_window, immediate_copies, piggybacked_copies, group.delivery.repair_copies]
        .into_iter()
        .sum()
}

/// Describes the share of nodes reached by a group.
fn whom(group: &GroupSummary, has_deaths: bool) -> String {
    let (reliability, nodes) = (group.delivery.reliability, group.nodes);
    match (group.delivery.atomic_rate >= 1.0, has_deaths) {
        (true, _) if group.incomplete_repeats > 0 => "all with a trace".to_owned(),
        (true, false) => format!("all {nodes}"),
        (true, true) => "all who lived".to_owned(),
        (false, _) => {
            // Rounded down, so that 100 % means all.
            let percent = (reliability * 1_000.0).floor() / 10.0;
            let of = if has_deaths { "those who lived".to_owned() } else { nodes.to_string() };
            format!("{percent} % of {of}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::results;
    use super::*;
    use crate::conditions::Conditions;
    use crate::metrics::RunFigures;

    /// Sentences about the hypercube.
    fn last(results: &Results) -> String {
        of(results).pop().unwrap().sentences.join(" ")
    }

    #[test]
    fn the_largest_network_of_each_topology_has_a_sentence_for_each_mode() {
        let headings =
            |results: &Results| Vec::from_iter(of(results).into_iter().map(|it| it.heading));
        let mut results = results();
        assert_eq!(
            headings(&results),
            ["bus of 4: How fast is each mode?", "hypercube 4: How fast is each mode?"]
        );
        results.summary.retain(|group| group.nodes == 16);
        assert_eq!(headings(&results), ["How fast is each mode?"]);
        assert_eq!(
            of(&results)[0].sentences,
            [
                "matching (along the links, at once) reached all 16 in 1.52 ms (median) with 19 copies (median) until then. \
                 In the window of 4000 ms, it sent 20 copies (mean).",
                "classic (to random members, at ticks) reached all 16 in 1220 ms (median) with 72 copies (median) until then. \
                 In the window of 4000 ms, it sent 292 copies (mean).",
                "thesis-matching (along the links, at ticks) reached all 16 in 1372 ms (median) with 80 copies (median) until then. \
                 In the window of 4000 ms, it sent 321 copies (mean).",
                "thesis-classic (to random members, at ticks) reached all 16 in 1068 ms (median) with 2848 copies (median) until then. \
                 In the window of 4000 ms, it sent 11.4k copies (mean)."
            ]
        );
        let mut larger = results.summary.clone();
        larger.iter_mut().for_each(|group| (group.nodes, group.dim) = (32, 5));
        results.summary.extend(larger);
        assert_eq!(headings(&results), ["hypercube 5: How fast is each mode?"]);
    }

    #[test]
    fn incomplete_delivery_is_reported_with_the_share() {
        let mut results = results();
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        (classic.delivery.atomic_rate, classic.delivery.reliability) = (0.5, 0.999_99);
        assert!(last(&results).contains(
            " at ticks) reached 99.9 % of 16 in 1220 ms (median) with 72 copies (median) until then. "
        ));
        results.header.conditions =
            Some(Conditions { kill: "1".parse().ok(), ..Conditions::default() });
        let told = last(&results);
        assert!(told.contains(" at once) reached all who lived in "), "{told}");
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        classic.median = None;
        assert!(
            last(&results).contains(". classic (to random members, at ticks) reached nobody. ")
        );
    }

    #[test]
    fn under_churn_the_time_is_that_of_the_nodes_that_lived() {
        let mut results = results();
        results.header.conditions =
            Some(Conditions { churn: "50%/min".parse().ok(), ..Conditions::default() });
        let matching = results.summary.last_mut().unwrap();
        (matching.median, matching.delivery.t_full_ms) = (Some(4_827.0), Some(153.0));
        assert!(
            last(&results).contains(" reached all who lived in 153 ms. In the window "),
            "{}",
            last(&results)
        );
        let delivery = &mut results.summary.last_mut().unwrap().delivery;
        (delivery.atomic_rate, delivery.reliability) = (0.5, 0.75);
        assert!(last(&results).contains(" reached 75 % of those who lived. In the window "));
    }

    #[test]
    fn one_slow_message_does_not_raise_the_copies_beside_the_median_time() {
        let mut results = results();
        let group = results.summary.last().unwrap().clone();
        let run = results.runs.iter().find(|run| group.sums_up(run)).unwrap().clone();
        let with_copies =
            |copies| RunFigures { copies_until_convergence: Some(copies), ..run.clone() };
        results.runs = [100, 111, 1_118].map(with_copies).to_vec();
        let told = last(&results);
        assert!(told.contains(" ms (median) with 111 copies (median) until then. "), "{told}");
    }

    #[test]
    fn repairs_are_copies_too() {
        let mut results = results();
        results.summary.last_mut().unwrap().delivery.repair_copies = Some(5.0);
        assert!(last(&results).contains(" it sent 25 copies (mean). "), "{}", last(&results));
    }
}
