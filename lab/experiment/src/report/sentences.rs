//! Summary of the results in sentences: nodes reached, time, and number of copies.

use std::collections::BTreeMap;

use super::grid::{Section, sections};
use super::short::short;
use super::{Header, Results};
use crate::metrics::Overlay;
use crate::summary::GroupSummary;
use crate::topology;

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

/// Returns a sentence about the largest network of each topology. Every figure is that of a column, or a sum of columns.
pub(super) fn of(results: &Results) -> Vec<String> {
    let sentence = |section: &Section<'_>| {
        let text = prefix(results, section) + &sentence(&section.groups, &results.header);
        let floor = super::world::sentence(&section.groups);
        floor.into_iter().fold(text, |text, floor| format!("{text} {floor}"))
    };
    largest(results).iter().map(sentence).collect()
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
    let is_off = header.overrides.windows(2).any(|words| words == ["--immediate", "off"]);
    let by_mode = kv_config::core_mode(group.mode).has_overlay() && !is_off;
    let is_immediate = group.immediate_copies.map_or(by_mode, |copies| copies > 0.0);
    if is_immediate { "at once" } else { "at ticks" }
}

/// Returns whether nodes crashed and restarted during the runs.
pub(super) fn has_churn(header: &Header) -> bool {
    header.conditions.is_some_and(|conditions| conditions.churn.is_some())
}

/// Describes all modes of one network in reverse order of the table, so that `matching` comes first.
fn sentence(groups: &[&GroupSummary], header: &Header) -> String {
    let has_deaths = has_churn(header) || header.conditions.is_some_and(|it| it.kill.is_some());
    let mut parts: Vec<String> = Vec::new();
    let mut former = None;
    for group in groups.iter().rev() {
        let mode = format!("{} ({}, {})", group.mode, recipients(group), timing(group, header));
        let whom = whom(group, has_deaths);
        let copies = copies(group).map(|copies| short(copies.round()));
        let part = match time_ms(group, header) {
            _ if group.median.is_none() => format!("{mode} reached nobody"),
            Some(ms) if former.as_ref() == Some(&whom) => {
                let copies = copies.map(|copies| format!(" and {copies}"));
                format!("{mode} took {} ms{}", short(ms), copies.unwrap_or_default())
            }
            ms => {
                let time = ms.map(|ms| format!(" in {} ms", short(ms))).unwrap_or_default();
                let unit = if former.is_none() { " copies" } else { "" };
                let copies = copies.map(|copies| format!(" with {copies}{unit}"));
                format!("{mode} reached {whom}{time}{}", copies.unwrap_or_default())
            }
        };
        former = Some(whom);
        parts.push(part);
    }
    parts.join("; ") + "."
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

    /// Sentence about the hypercube.
    fn last(results: &Results) -> String {
        of(results).pop().unwrap()
    }

    #[test]
    fn the_largest_network_of_each_topology_has_a_sentence() {
        let mut results = results();
        let of_two = of(&results);
        assert!(
            of_two[0]
                .starts_with("bus of 4: matching (along the links, at once) reached all 4 in "),
            "{of_two:?}"
        );
        results.summary.retain(|group| group.nodes == 16);
        assert_eq!(
            of(&results),
            [
                "matching (along the links, at once) reached all 16 in 1.52 ms with 20 copies; classic (to \
              random members, at ticks) took 1220 ms and 292; thesis-matching (along the links, at ticks) \
              took 1372 ms and 321; thesis-classic (to random members, at ticks) took 1068 ms and 11.4k."
            ]
        );
        let mut larger = results.summary.clone();
        larger.iter_mut().for_each(|group| (group.nodes, group.dim) = (32, 5));
        results.summary.extend(larger);
        let of_one = of(&results);
        assert_eq!(of_one.len(), 1);
        assert!(
            of_one[0]
                .starts_with("hypercube 5: matching (along the links, at once) reached all 32 in "),
            "{of_one:?}"
        );
    }

    #[test]
    fn incomplete_delivery_is_reported_with_the_share() {
        let mut results = results();
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        (classic.delivery.atomic_rate, classic.delivery.reliability) = (0.5, 0.999_99);
        assert!(last(&results).contains(" at ticks) reached 99.9 % of 16 in 1220 ms with 292; "));
        results.header.conditions =
            Some(Conditions { kill: "1".parse().ok(), ..Conditions::default() });
        let told = last(&results);
        assert!(told.contains(" at once) reached all who lived in "), "{told}");
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        classic.median = None;
        assert!(
            last(&results).contains("; classic (to random members, at ticks) reached nobody; ")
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
            last(&results).contains(" reached all who lived in 153 ms with "),
            "{}",
            last(&results)
        );
        let delivery = &mut results.summary.last_mut().unwrap().delivery;
        (delivery.atomic_rate, delivery.reliability) = (0.5, 0.75);
        assert!(last(&results).contains(" reached 75 % of those who lived with 20 copies; "));
    }

    #[test]
    fn repairs_are_copies_too() {
        let mut results = results();
        results.summary.last_mut().unwrap().delivery.repair_copies = Some(5.0);
        assert!(last(&results).contains(" with 25 copies; "), "{}", last(&results));
    }
}
