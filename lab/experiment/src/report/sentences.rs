//! Summary of the results in sentences: nodes reached, time, and number of copies.

use std::collections::BTreeMap;

use super::Results;
use super::grid::{Section, sections};
use super::short::short;
use crate::summary::GroupSummary;
use crate::topology;

/// Returns a sentence about the largest network of each topology. Times are medians, numbers of copies are means.
pub(crate) fn of(results: &Results) -> Vec<String> {
    let sections = sections(results);
    let mut largest = BTreeMap::new();
    for section in &sections {
        let group = section.groups[0];
        let place = largest.entry((group.topology, group.runtime, group.preset)).or_insert(section);
        if place.groups[0].nodes <= group.nodes {
            *place = section;
        }
    }
    let is_only = sections.len() == 1;
    let has_deaths = results
        .header
        .conditions
        .is_some_and(|conditions| conditions.kill.is_some() || conditions.churn.is_some());
    let sentence = |section: &&Section<'_>| {
        let text = sentence(&section.groups, has_deaths);
        let floor = super::world::sentence(&section.groups);
        let text = floor.into_iter().fold(text, |text, floor| format!("{text} {floor}"));
        let GroupSummary { topology, nodes, .. } = section.groups[0];
        let network = topology::short_title(*topology, *nodes as usize);
        if is_only { text } else { format!("{network}: {text}") }
    };
    largest.values().map(sentence).collect()
}

/// Describes all modes of one network in reverse order of the table, so that `matching` comes first.
fn sentence(groups: &[&GroupSummary], has_deaths: bool) -> String {
    let mut parts: Vec<String> = Vec::new();
    let mut former = None;
    for group in groups.iter().rev() {
        let (mode, whom) = (group.mode, whom(group, has_deaths));
        let copies =
            [group.tick_copies_in_window, group.immediate_copies, group.piggybacked_copies];
        let copies: Option<f64> = copies.into_iter().sum();
        let is_first = former.is_none();
        let part = match group.median {
            None => format!("{mode} reached nobody"),
            Some(ms) if former.as_ref() == Some(&whom) => {
                let copies = copies.map(|copies| format!(" and {}", short(copies.round())));
                format!("{mode} took {} ms{}", short(ms), copies.unwrap_or_default())
            }
            Some(ms) => {
                let unit = if is_first { " copies" } else { "" };
                let copies = copies.map(|copies| format!(" with {}{unit}", short(copies.round())));
                let copies = copies.unwrap_or_default();
                format!("{mode} reached {whom} in {} ms{copies}", short(ms))
            }
        };
        former = Some(whom);
        parts.push(part);
    }
    parts.join("; ") + "."
}

/// Describes the share of nodes reached by a group.
fn whom(group: &GroupSummary, has_deaths: bool) -> String {
    let (reliability, nodes) = (group.delivery.reliability, group.nodes);
    match (group.delivery.atomic_rate >= 1.0, has_deaths) {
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
        assert!(of_two[0].starts_with("bus of 4: matching reached all 4 in "), "{of_two:?}");
        results.summary.retain(|group| group.nodes == 16);
        assert_eq!(
            of(&results),
            ["matching reached all 16 in 1.52 ms with 20 copies; classic took 1220 ms and 292; \
              thesis-matching took 1372 ms and 321; thesis-classic took 1068 ms and 11.4k."]
        );
        let mut larger = results.summary.clone();
        larger.iter_mut().for_each(|group| (group.nodes, group.dim) = (32, 5));
        results.summary.extend(larger);
        let of_one = of(&results);
        assert_eq!(of_one.len(), 1);
        assert!(of_one[0].starts_with("hypercube 5: matching reached all 32 in "), "{of_one:?}");
    }

    #[test]
    fn incomplete_delivery_is_reported_with_the_share() {
        let mut results = results();
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        (classic.delivery.atomic_rate, classic.delivery.reliability) = (0.5, 0.999_99);
        assert!(last(&results).contains("; classic reached 99.9 % of 16 in 1220 ms with 292; "));
        results.header.conditions =
            Some(Conditions { kill: "1".parse().ok(), ..Conditions::default() });
        let told = last(&results);
        assert!(told.contains("matching reached all who lived in "), "{told}");
        let classic = results.summary.iter_mut().rev().nth(1).unwrap();
        classic.median = None;
        assert!(last(&results).contains("; classic reached nobody; "));
    }
}
