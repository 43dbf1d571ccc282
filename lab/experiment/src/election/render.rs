//! Text output of the results.

use kv_terminal::table::{Column, NONE, wrapped};

use super::{AlgorithmResult, ElectionResults};
use crate::columns::{Field, sheet};

const COLUMNS: [Field<AlgorithmResult>; 9] = [
    (Column { blanks: 0, ..Column::words("leader by") }, |row| row.algorithm.to_owned()),
    (Column::words("worth"), |row| if row.is_agreed { "agreed" } else { "a hint" }.to_owned()),
    (Column::new("messages\nper second", 2), |row| format!("{:.0}", row.calm_per_s)),
    (Column::new("in a\nrun", 2), |row| format!("{:.0}", row.messages)),
    (Column::new("new after\na death", 2), |row| time(row.after_death_ms)),
    (Column::new("at\nmost", 2), |row| time(row.after_death_max_ms)),
    (Column::new("after\na cut", 2), |row| time(row.after_cut_ms)),
    (Column::new("none\nleads", 2), |row| time(Some(row.none_ms))),
    (Column::new("two\nlead", 2), |row| time(Some(row.two_ms))),
];

const LEGEND: &str = "\
messages: of all members, per second while nothing happens, and in a whole run. new: from the leader's \
death, or from when it was cut off with fewer than half of the others, until another member leads. none \
leads, two lead: in a run of 3 minutes with three deaths, the last one on a slow network, and a partition \
of half a minute.
";

impl ElectionResults {
    /// Formats the results as a table for a terminal of the given width. Ends with a line feed.
    #[must_use]
    pub(crate) fn to_table_within(&self, width: usize) -> String {
        let Self { rows, members, runs, seed, is_size_known, .. } = self;
        let known = if *is_size_known { ", whose number all know" } else { "" };
        let about = format!("{members} members{known}, {runs} runs of each, seed {seed}.");
        let table = sheet(&COLUMNS, rows).to_text(width);
        table + "\n" + &wrapped(LEGEND, width) + &wrapped(&about, width)
    }
}

fn time(ms: Option<f64>) -> String {
    ms.map_or(NONE.to_owned(), |ms| format!("{:.1} s", ms / 1_000.0))
}
