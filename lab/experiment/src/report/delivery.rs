//! Second table of the report: delivery of messages to the live nodes. Also lists messages that did not reach all.

use kv_config::Mode;
use kv_terminal::table::{Column, Sheet};
use rumormill_sim::Ratio;

use super::Results;
use super::grid::{Section, cell, count, groups, sections};
use crate::columns::{self, Field};
use crate::metrics::RunFigures;
use crate::summary::GroupSummary;
use crate::topology;
use crate::world::WorldPlan;

const COLUMNS: [Field<GroupSummary>; 13] = [
    (Column::words("\nmode"), |group| group.mode.to_string()),
    (Column::new("relia-\nbility", 2).unless("1.0000"), |group| share(group.delivery.reliability)),
    (Column::new("t50\nms", 2), |group| cell(group.delivery.t50_ms)),
    (Column::new("t99\nms", 1), |group| cell(group.delivery.t99_ms)),
    (Column::new("full\nms", 1), |group| cell(group.delivery.t_full_ms)),
    (Column::new("flood\nms", 1), |group| cell(group.delivery.floor_ms)),
    (Column::new("str-\netch", 1), |group| cell(group.delivery.stretch)),
    (Column::new("RMR\nlast", 2), |group| cell(group.delivery.rmr_last_decile)),
    (Column::new("re-\npair", 1).unless("0"), |group| cell(group.delivery.repair_copies)),
    (Column::new("out\nmax", 1), |group| count(group.delivery.out_degree_max)),
    (Column::new("ctrl\nmsgs", 2), |group| cell(group.delivery.control_messages)),
    (Column::new("ctrl\nbytes", 1), |group| cell(group.delivery.control_bytes)),
    (Column::new("\nflaps", 1).unless("0"), |group| cell(group.delivery.flaps)),
];

pub(super) const LEGEND: &str = "\
Reliability: of the nodes that lived from creation to horizon, the share reached; t50, t99, full:
when half, 99 % and all were; stretch = full / flood, the time of a bare flood along the links.
RMR of the last tenth of the messages; copies that repaired; most copies that one node sent of one
message. Per message: control messages and their bytes. Flaps: changes of links per node and minute.
";

/// Maximum number of incomplete messages described per group. The rest is only counted.
const TOLD_MAX: usize = 3;

/// Builds the table.
pub(super) fn sheet(sections: &[Section<'_>]) -> Sheet {
    columns::sheet(&COLUMNS, groups(sections))
}

/// Formats a share with four digits. Only a complete delivery is shown as 1.
fn share(share: f64) -> String {
    let shown = format!("{share:.4}");
    if share < 1.0 && shown == "1.0000" { "0.9999".to_owned() } else { shown }
}

/// Describes live nodes that were not reached, with a line for some messages of each group.
pub(super) fn unreached(results: &Results) -> Vec<String> {
    let groups = sections(results).into_iter().flat_map(|section| section.groups);
    groups.flat_map(|group| unreached_of(group, results)).collect()
}

fn unreached_of(group: &GroupSummary, results: &Results) -> Vec<String> {
    let is_missed = |run: &&RunFigures| group.sums_up(run) && run.delivery.unreached.is_some();
    let missed: Vec<&RunFigures> = results.runs.iter().filter(is_missed).collect();
    let mut lines: Vec<String> = missed.iter().take(TOLD_MAX).map(|run| line(run)).collect();
    if let Some(more) = missed.len().checked_sub(TOLD_MAX).filter(|more| *more > 0) {
        let network = network(group);
        lines.push(format!("Nor did {more} more messages of {network} reach all who lived."));
    }
    lines.extend(bridged_of(group, results));
    lines
}

/// Describes the first message of a group that reached nodes without a path in the graph.
fn bridged_of(group: &GroupSummary, results: &Results) -> Option<String> {
    let of_group = results.runs.iter().filter(|run| group.sums_up(run));
    let mut bridged = of_group.filter_map(|run| Some((run, run.delivery.bridged.as_deref()?)));
    let (RunFigures { repeat, delivery, .. }, what) = bridged.next()?;
    let (network, message) = (network(group), delivery.message);
    let others = bridged.count();
    Some(format!(
        "The list has fallen apart, and floor or repair reached all: {network}, repeat {repeat}, message \
         {message}: {what}; {others} more messages so."
    ))
}

fn line(run: &RunFigures) -> String {
    let RunFigures { topology, nodes, mode, repeat, delivery, .. } = run;
    let network = topology::short_title(*topology, *nodes as usize);
    let what = delivery.unreached.as_deref().unwrap_or_default();
    let (reliability, message) = (share(delivery.reliability), delivery.message);
    format!(
        "Not all reached: {network} {mode}, repeat {repeat}, message {message} \
         ({reliability} of {}): {what}.",
        delivery.live
    )
}

fn network(group: &GroupSummary) -> String {
    let GroupSummary { topology, nodes, mode, .. } = group;
    format!("{} {mode}", topology::short_title(*topology, *nodes as usize))
}

/// Formats load and faults of the experiment as a note. `None` for the default.
pub(super) fn conditions(results: &Results) -> Option<String> {
    let load = results.header.conditions.map(|conditions| {
        let text = conditions.to_string();
        let is_for_all = results.summary.iter().all(|group| group.mode == Mode::Matching);
        let warm = format!("--warm {}", conditions.warm);
        if is_for_all { text } else { text.replace(&warm, &format!("{warm} (in mode matching)")) }
    });
    let losses = results.header.world.map(WorldPlan::loss).filter(|loss| *loss > Ratio::ZERO);
    let losses = losses.map(|loss| format!("--loss {loss}"));
    let words: Vec<String> = load.into_iter().chain(losses).collect();
    (!words.is_empty()).then(|| format!("Load and faults: {}.", words.join(" ")))
}

/// Explains why the times of the two tables differ under churn. `None` without churn.
pub(super) fn restarted(results: &Results) -> Option<String> {
    let text = "Convergence and median include nodes that were down, and got the message after their restart. \
                Full includes only the nodes that lived throughout.";
    results.header.conditions?.churn.map(|_| text.to_owned())
}

/// Explains how a message can be faster than a flood along the links. `None` if none is.
pub(super) fn faster_than_flood(results: &Results) -> Option<String> {
    let mut stretches = results.summary.iter().filter_map(|group| group.delivery.stretch);
    let text = "\
Stretch below 1: the flood is along the links of the graph; the mode has shorter ways, to members
drawn at random or along links that it makes itself.
";
    stretches.any(|stretch| stretch < 1.0).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::tests::results;
    use super::*;
    use crate::conditions::Conditions;
    use crate::world::Delay;

    #[test]
    fn the_table_looks_like_this() {
        let table = results().to_table();
        let start = "
                   relia-   t50  t99 full flood str-   RMR  re-  out  ctrl  ctrl
  mode             bility    ms   ms   ms    ms etch  last pair  max  msgs bytes flaps
──────────────────────────────────────────────────────────────────────────────────────
bus: 4 nodes, 3 repeats, udp, preset lan
  thesis-classic   1.0000  87.5  228  228     –    –  3796    0 1428    12   480  0.50
";
        assert!(table.contains(start), "{table}");
    }

    #[test]
    fn a_share_is_one_only_if_all_nodes_were_reached() {
        for (value, text) in
            [(1.0, "1.0000"), (0.999_99, "0.9999"), (0.5, "0.5000"), (0.0, "0.0000")]
        {
            assert_eq!(share(value), text);
        }
    }

    #[test]
    fn parts_that_the_links_alone_would_not_reach_are_named() {
        let mut results = results();
        let is_of = |run: &&mut RunFigures| run.mode == Mode::Matching && run.dim == 4;
        for run in results.runs.iter_mut().filter(is_of) {
            run.delivery.bridged = Some("of 2 parts, cut off: Node13..Node16 (4)".into());
        }
        let lines = unreached(&results);
        assert_eq!(lines.len(), 1);
        assert!(
            lines[0].contains("message 0: of 2 parts, cut off: Node13..Node16 (4); "),
            "{lines:?}"
        );
    }

    #[test]
    fn losses_are_faults_too() {
        let mut results = results();
        assert_eq!(conditions(&results), None);
        let world = |loss_ppm| Some(WorldPlan { seed: 1, delay: Delay::None, loss_ppm });
        results.header.world = world(0);
        assert_eq!(conditions(&results), None, "none of them is none");
        results.header.world = world(50_000);
        assert_eq!(conditions(&results).unwrap(), "Load and faults: --loss 5%.");
        results.header.conditions = Some(Conditions { warm: 20, ..Conditions::default() });
        assert_eq!(
            conditions(&results).unwrap(),
            "Load and faults: --warm 20 (in mode matching) --loss 5%."
        );
    }

    #[test]
    fn a_stretch_below_1_is_explained_where_there_is_one() {
        let mut results = results();
        let mut table = |stretch| {
            results.summary[0].delivery.stretch = Some(stretch);
            results.to_table()
        };
        assert!(!table(1.0).contains("below 1"));
        let told = table(0.25);
        assert!(told.contains("\nStretch below 1: "), "{told}");
        assert!(told.lines().all(|line| line.chars().count() <= 100), "{told}");
    }

    #[test]
    fn missed_nodes_are_named_or_counted_if_many() {
        let mut results = results();
        assert!(unreached(&results).is_empty());
        let matching: Vec<&mut RunFigures> = results
            .runs
            .iter_mut()
            .filter(|run| run.mode == Mode::Matching && run.dim == 4)
            .collect();
        for run in matching {
            run.delivery.reliability = 0.75;
            run.delivery.unreached = Some("of 2 parts, cut off: Node13..Node16 (4)".into());
        }
        let lines = unreached(&results);
        assert_eq!(lines.len(), 3);
        assert_eq!(
            lines[0],
            "Not all reached: hypercube 4 matching, repeat 0, message 0 (0.7500 of 16): \
             of 2 parts, cut off: Node13..Node16 (4)."
        );
        let mut fourth = results.runs.last().unwrap().clone();
        fourth.delivery.message = 1;
        results.runs.push(fourth);
        let lines = unreached(&results);
        let last = "Nor did 1 more messages of hypercube 4 matching reach all who lived.";
        assert_eq!(lines.last().unwrap(), last);
    }
}
