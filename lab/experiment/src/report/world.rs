//! Third table of the report: comparison with the physical limits of the network, and activity of nodes beside sending
//! copies.

use kv_terminal::table::{Column, Sheet};

use super::Results;
use super::grid::{Section, cell, count, groups};
use super::short::short;
use crate::columns::{self, Field};
use crate::summary::{DeliverySummary, GroupSummary};

const COLUMNS: [Field<GroupSummary>; 10] = [
    (Column::words("\nmode"), |group| group.mode.to_string()),
    (Column::new("floor\nms", 2), |group| cell(group.delivery.direct_ms)),
    (Column::new("p50 /\nfloor", 1), |group| cell(group.delivery.t_full_p50_over_floor)),
    (Column::new("p99 /\nfloor", 1), |group| cell(group.delivery.t_full_p99_over_floor)),
    (Column::new("between\nregions", 2), |group| cell(group.delivery.region_copies)),
    (Column::new("their\nshare", 1), |group| cell(group.delivery.region_copy_share)),
    (Column::new("links\na node", 2), |group| cell(group.delivery.links_per_node)),
    (Column::new("most\nlinks", 1), |group| count(group.delivery.links_max)),
    (Column::new("links\nmoved", 1), |group| cell(group.delivery.link_changes)),
    (Column::new("quiet\nB/s", 1), |group| cell(group.delivery.quiet_bytes_per_second)),
];

/// Predicate whether a group has a figure.
type IsKnown = fn(&DeliverySummary) -> bool;

/// Explanations of columns, with the predicate for each.
const LEGEND: [(IsKnown, &str); 5] = [
    (
        |delivery| delivery.direct_ms.is_some(),
        "Floor: the time that direct datagrams from the writer to all who live would take; p50, p99: \
         within how many times that half and 99 % of the messages reached all.",
    ),
    (
        |delivery| delivery.region_copies.is_some(),
        "Copies between regions, per message, and their share of all copies.",
    ),
    (
        |delivery| delivery.links_per_node.is_some(),
        "Links a node, and most of one: those of the list or, where nodes find links themselves, all at the \
         run's end.",
    ),
    (
        |delivery| delivery.link_changes.is_some(),
        "Links moved: found ones that began or ended, per node and minute.",
    ),
    (
        |delivery| delivery.quiet_bytes_per_second.is_some(),
        "Quiet: bytes of datagrams without a copy, per node and second.",
    ),
];

/// Explains the columns of the table. `None` without a table.
pub(super) fn legend(results: &Results) -> Option<String> {
    let is_told = |is_known: IsKnown| results.summary.iter().any(|group| is_known(&group.delivery));
    let told = LEGEND.iter().filter(|(is_known, _)| is_told(*is_known));
    let told: Vec<&str> = told.map(|(_, text)| *text).collect();
    (!told.is_empty()).then(|| told.join(" "))
}

/// Builds the table without columns that are empty for all groups. `None` if no column remains.
pub(super) fn sheet(sections: &[Section<'_>]) -> Option<Sheet> {
    let mut sheet = columns::sheet(&COLUMNS, groups(sections));
    sheet.drop_normal();
    (sheet.columns.len() > sheet.keys).then_some(sheet)
}

/// Compares the modes of a network with the lower bound, `matching` first. `None` if the bound is unknown.
pub(super) fn sentence(groups: &[&GroupSummary]) -> Option<String> {
    let floor_ms = groups.iter().rev().find_map(|group| group.delivery.direct_ms)?;
    let modes: Vec<String> = groups.iter().rev().filter_map(|group| nearness(group)).collect();
    let floor = format!("Direct datagrams to all would take {} ms", short(floor_ms));
    Some(if modes.is_empty() { floor + "." } else { format!("{floor}: {}.", modes.join("; ")) })
}

/// `None` if most messages missed a node, as the sentence on the mode says.
fn nearness(group: &GroupSummary) -> Option<String> {
    let (mode, delivery) = (group.mode, &group.delivery);
    let half = short(delivery.t_full_p50_over_floor?);
    Some(match delivery.t_full_p99_over_floor.map(short) {
        Some(most) if most == half => format!("{mode} took {half} times that"),
        Some(most) => {
            format!("{mode} took {half} times that for half of the messages and {most} for 99 %")
        }
        None => format!("{mode} took {half} times that for half of the messages"),
    })
}

#[cfg(test)]
mod tests {
    use kv_config::Mode;

    use super::super::tests::results;
    use super::*;

    /// The hypercube with simulated regions.
    fn in_a_world() -> Results {
        let mut results = results();
        results.summary.retain(|group| group.nodes == 16);
        for group in &mut results.summary {
            let delivery = &mut group.delivery;
            delivery.links_per_node = (group.mode == Mode::Matching).then_some(4.0);
            delivery.direct_ms = Some(111.5);
            delivery.t_full_p50_over_floor = Some(1.04);
            delivery.t_full_p99_over_floor = (group.mode != Mode::Classic).then_some(1.25);
            delivery.region_copies = Some(20.4);
            delivery.region_copy_share = Some(0.25);
        }
        results
    }

    #[test]
    fn the_table_looks_like_this() {
        let table = in_a_world().to_table();
        let start = "
                   floor p50 / p99 /  between their   links
  mode                ms floor floor  regions share  a node
───────────────────────────────────────────────────────────
hypercube of dimension 4: 16 nodes, 3 repeats, udp, preset lan
  thesis-classic     112  1.04  1.25     20.4  0.25       –
";
        assert!(table.contains(start), "{table}");
        assert!(table.contains("\nFloor: the time that direct datagrams "), "{table}");
        assert!(!results().to_table().contains("\nFloor: "), "nothing is known of processes");
    }

    #[test]
    fn only_columns_that_are_there_are_explained() {
        let mut results = results();
        assert_eq!(legend(&results), None);
        results.summary[0].delivery.quiet_bytes_per_second = Some(9.0);
        assert!(legend(&results).unwrap().starts_with("Quiet: "));
    }

    #[test]
    fn a_sentence_compares_the_modes_with_the_minimum_time() {
        let mut results = in_a_world();
        let told = super::super::sentences::of(&results).pop().unwrap().sentences.join(" ");
        let start = " Direct datagrams to all would take 112 ms: matching took 1.04 times that for half of \
             the messages and 1.25 for 99 %; classic took 1.04 \
             times that for half of the messages; ";
        assert!(told.contains(start), "{told}");
        assert!(told.contains(" 292 copies (mean), 20 of them between regions."), "{told}");
        for group in &mut results.summary {
            group.delivery.t_full_p50_over_floor = None;
        }
        let told = super::super::sentences::of(&results).pop().unwrap().sentences.join(" ");
        assert!(told.ends_with(" Direct datagrams to all would take 112 ms."), "{told}");
    }
}
