//! Text output of the results.

use kv_terminal::table::{Column, Sheet, wrapped};

use super::published::{NODES, PublishedComparison, RMR};
use super::{CrashResults, Cycle, PlumtreeResults};
use crate::columns::{Field, sheet};
use crate::experiment::epidemic::{Printed, Verdict};

/// A broadcast with its number and the published redundancy.
type Numbered = (usize, Cycle, Option<Printed>);

const CYCLES: [Field<Numbered>; 9] = [
    (Column::new("broadcast", 1), |(number, ..)| number.to_string()),
    (Column::new("reached", 2), |(_, cycle, _)| cycle.reached.to_string()),
    (Column::new("payload", 2), |(_, cycle, _)| cycle.payload.to_string()),
    (Column::new("RMR", 2), |(_, cycle, _)| format!("{:.3}", cycle.rmr())),
    (Column::new("said", 2), |(_, cycle, _)| cycle.said.to_string()),
    (Column::new("datagrams", 2), |(_, cycle, _)| cycle.control.to_string()),
    (Column::new("last hop", 2), |(_, cycle, _)| cycle.last_hop.to_string()),
    (Column::new("ms", 2), |(_, cycle, _)| format!("{:.0}", cycle.t_full_ms)),
    (Column::new("", 2), |(.., rmr)| rmr.map_or(String::new(), |rmr| format!("(RMR {})", rmr.0))),
];
const COSTS: [Field<PublishedComparison>; 10] = [
    (Column::new("paper", 1), |row| row.published.variant.to_owned()),
    (Column::new("payload", 2), |row| row.payload.to_string()),
    (Column::new("", 2), |row| row.published.payload.0.to_owned()),
    (Column::new("", 2), |row| row.payload_is.word().to_owned()),
    (Column::new("said", 2), |row| row.said.to_string()),
    (Column::new("", 2), |row| row.published.control.0.to_owned()),
    (Column::new("", 2), |row| row.said_is.word().to_owned()),
    (Column::new("last hop", 2), |row| row.last_hop.to_string()),
    (Column::new("", 2), |row| match row.published.last_hop {
        (least, most) if least == most => least.to_string(),
        (least, most) => format!("{least}-{most}"),
    }),
    (Column::new("", 2), |row| row.last_hop_is.word().to_owned()),
];
const DEATHS: [Field<CrashResults>; 13] = [
    (Column::new("dead", 1), |row| format!("{} %", row.percent)),
    (Column::new("repair", 2), |row| if row.repair { "on" } else { "off" }.to_owned()),
    (Column::new("linked", 2), |row| row.linked.to_string()),
    (Column::new("reached", 2), |row| row.first.reached.to_string()),
    (Column::new("", 2), |row| row.reached_is.word().to_owned()),
    (Column::new("own %", 2), |row| format!("{:.1}", row.own_percent)),
    (Column::new("any %", 2), |row| format!("{:.1}", row.any_percent)),
    (Column::new("paper", 2), |row| {
        row.published.map_or(String::new(), |published| published.one_sender.0.to_owned())
    }),
    (Column::new("", 2), |row| row.any_is.map_or("", Verdict::word).to_owned()),
    (Column::new("thirds", 2), |row| {
        let share = |k: u8| format!("{k}: {:.1}", row.own_percent * f64::from(k) / 3.0);
        row.thirds.map_or(String::new(), share)
    }),
    (Column::new("ms", 2), |row| format!("{:.0}", row.first.t_full_ms)),
    (Column::new("heals", 2), |row| {
        let heals = row.heals().map_or("-".to_owned(), |broadcasts| broadcasts.to_string());
        beside(&heals, row.published.map(|published| published.heals))
    }),
    (Column::new("RMR", 2), |row| {
        let published = row.published.and_then(|published| published.rmr);
        beside(&format!("{:.3}", row.second.rmr()), published.map(|rmr| rmr.0))
    }),
];

const LEGEND: &str = "\
RMR: payloads over the nodes reached less one, less one; 0 is a tree. said: ids, wishes and prunes,
the paper's control messages; datagrams: all without payloads, digests among them. In brackets: the
paper's, not judged. Its nodes still join in the first cycles (a flood's RMR begins with 2.05 there,
too) and replace neighbours that died, which makes duplicates and heals; ours do neither.
";

const DEATHS_LEGEND: &str = "\
linked: live nodes that are connected to the sender through live nodes; reached: nodes that received
its first message after the crashes; ok: all linked nodes did. own %: share of the live nodes. any %:
the same, averaged over all live nodes as senders, by the sizes of the graph's components. paper: with
one sender; ok: any % is within 10 points of it. thirds: the multiple of a third of own % that is
nearest to the paper's: the average of three runs if the senders of so many are linked with most live
nodes and the others with hardly any. ms: until the last node has the first message. heals:
broadcasts until one reaches all linked nodes, and the paper's cycles until reliability is what
it was.
";

impl PlumtreeResults {
    /// Formats the results as tables for a terminal of the given width. Ends with a line feed.
    #[must_use]
    pub(crate) fn to_table_within(&self, width: usize) -> String {
        let Self { nodes, cycles, beside, deaths } = self;
        let title =
            format!("{nodes} nodes with five neighbours each, one sender, a hop is a millisecond");
        let mut text = wrapped(&title, width) + "\n";
        let published = if *nodes == NODES { &RMR[..] } else { &[] };
        let numbered =
            |(index, cycle): (usize, &Cycle)| (index + 1, *cycle, published.get(index).copied());
        let cycles: Vec<Numbered> = cycles.iter().enumerate().map(numbered).collect();
        text.push_str(&table(&CYCLES, 1, &cycles, width));
        if !beside.is_empty() {
            text.push('\n');
            text.push_str(&table(&COSTS, 1, beside, width));
        }
        text.push('\n');
        text.push_str(&wrapped(LEGEND, width));
        if !deaths.is_empty() {
            text.push('\n');
            text.push_str(&table(&DEATHS, 2, deaths, width));
            text.push('\n');
            text.push_str(&wrapped(DEATHS_LEGEND, width));
        }
        text
    }
}

/// Formats a table whose first `keys` columns identify a row.
fn table<T>(fields: &[Field<T>], keys: usize, rows: &[T], width: usize) -> String {
    let mut sheet = Sheet { keys, ..sheet(fields, rows) };
    sheet.drop_normal();
    sheet.to_text(width)
}

/// Formats a figure with the published one in brackets.
fn beside(ours: &str, published: Option<&str>) -> String {
    published.map_or(ours.to_owned(), |published| format!("{ours} ({published})"))
}
