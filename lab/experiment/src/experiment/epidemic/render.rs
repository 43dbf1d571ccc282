//! Text output of a study.

use kv_terminal::table::{Column, wrapped};

use super::{Findings, Partner, PolicyResult, Printed, Verdict};
use crate::columns::{Field, sheet};
use crate::csv;

const COLUMNS: [Field<PolicyResult>; 11] = [
    (Column::new("k", 1), |row| row.k.to_string()),
    (Column::new("s", 2), |row| share(row.residue)),
    (Column::new("±", 2), |row| row.residue_ci95.map_or("-".to_owned(), share)),
    (Column::new("published", 2), |row| cell(row.published.map(|row| row.residue.0))),
    (Column::new("", 2), |row| word(row.residue_is).to_owned()),
    (Column::new("m", 2), |row| format!("{:.3}", row.traffic)),
    (Column::new("published", 2), |row| cell(row.published.map(|row| row.traffic.0))),
    (Column::new("", 2), |row| word(row.traffic_is).to_owned()),
    (Column::new("t_ave", 2), |row| cycles(row.t_ave, row.published.map(|row| row.t_ave))),
    (Column::new("t_last", 2), |row| cycles(row.t_last, row.published.map(|row| row.t_last))),
    (Column::new("e^-m", 2), |row| share(row.push_law)),
];

const PARTNERS: &str = "\
Partners, where not any: not-back, never the site that told it first; unsent, nor one that it told
already. A site with nobody left loses interest. e^-m is the law for any only.
";

const LEGEND: &str = "\
s, residue: the share of the sites that were never told, ± 95 % confidence. m, traffic: copies
sent per site. t_ave, t_last: cycles until a site, and the last one, was told; published ones in
brackets, not judged. e^-m: the residue of any push. ok: within 10 % or half a unit of the last
published digit; OUT: not within; few: fewer than 100 sites missed in all runs, too few to know
s to 10 %.
";

impl Findings {
    /// Formats the results as a table for a terminal of the given width. Ends with a line feed.
    #[must_use]
    pub(crate) fn to_table_within(&self, width: usize) -> String {
        let mut text = String::new();
        let is_any = |row: &PolicyResult| row.partner == Partner::Any.word();
        let policy = |row: &PolicyResult| [row.exchange, row.interest, row.stop, row.partner];
        for rows in self.rows.chunk_by(|a, b| policy(a) == policy(b)) {
            let [exchange, interest, stop, partner] = policy(&rows[0]);
            text.push_str(&format!("{exchange}, {interest}, {stop}"));
            if !is_any(&rows[0]) {
                text.push_str(&format!(", partner {partner}"));
            }
            text.push_str(
                &rows[0].table.map(|name| format!(" (Demers {name})")).unwrap_or_default(),
            );
            text.push('\n');
            let mut sheet = sheet(&COLUMNS, rows);
            sheet.drop_normal();
            text.push_str(&sheet.to_text(width));
            for (row, runs) in rows.iter().filter_map(|row| Some((row, row.runs_to_judge?))) {
                text.push_str(&format!("few: k = {} is judged with --runs {runs}\n", row.k));
            }
            for row in rows {
                let Some(residue) = row.corrected_residue().map(share) else { continue };
                let outcome = if row.is_residue_wrong() { ": OUT" } else { "" };
                text.push_str(&format!(
                    "k = {}: theory gives s = {residue}, which replaces the paper in the exit code{outcome}\n",
                    row.k
                ));
            }
            text.push('\n');
        }
        text.push_str(&wrapped(LEGEND, width));
        if !self.rows.iter().all(is_any) {
            text.push_str(&wrapped(PARTNERS, width));
        }
        let Self { sites, runs, seed, .. } = self;
        text.push_str(&format!("{sites} sites, {runs} runs of each, seed {seed}.\n"));
        text
    }

    /// Formats the results as one JSON object. Ends with a line feed.
    #[must_use]
    pub fn to_json(&self) -> String {
        let text = serde_json::to_string_pretty(self);
        text.expect("findings have no keys that JSON cannot hold") + "\n"
    }

    /// Formats the results as CSV, one row per policy below a row of names. Missing figures are empty.
    #[must_use]
    pub(crate) fn to_csv(&self) -> String {
        let rows = self.rows.iter().map(|row| csv::line(FIELDS.map(|(_, cell)| cell(row))));
        csv::line(FIELDS.map(|(name, _)| name)) + &rows.collect::<String>()
    }
}

/// Formats a number of cycles, with the published one in brackets.
fn cycles(found: Option<f64>, published: Option<Printed>) -> String {
    let found = found.map_or("-".to_owned(), |cycles| format!("{cycles:.1}"));
    published.map_or(found.clone(), |published| format!("{found} ({})", published.0))
}

/// Formats a share with three significant digits.
fn share(share: f64) -> String {
    match share {
        0.0 => "0".to_owned(),
        0.1.. => format!("{share:.3}"),
        0.01.. => format!("{share:.4}"),
        0.001.. => format!("{share:.5}"),
        _ => format!("{share:.1e}"),
    }
}

fn word(verdict: Option<Verdict>) -> &'static str {
    verdict.map_or("", Verdict::word)
}

/// Name of a CSV column, and the function that formats its cell.
type Figure = (&'static str, fn(&PolicyResult) -> String);

const FIELDS: [Figure; 20] = [
    ("exchange", |row| row.exchange.to_owned()),
    ("interest", |row| row.interest.to_owned()),
    ("stop", |row| row.stop.to_owned()),
    ("partner", |row| row.partner.to_owned()),
    ("k", |row| row.k.to_string()),
    ("residue", |row| row.residue.to_string()),
    ("residue_ci95", |row| cell(row.residue_ci95)),
    ("missed", |row| row.missed.to_string()),
    ("traffic", |row| row.traffic.to_string()),
    ("traffic_ci95", |row| cell(row.traffic_ci95)),
    ("t_ave", |row| cell(row.t_ave)),
    ("t_last", |row| cell(row.t_last)),
    ("push_law", |row| row.push_law.to_string()),
    ("published_residue", |row| cell(row.published.map(|row| row.residue.0))),
    ("published_traffic", |row| cell(row.published.map(|row| row.traffic.0))),
    ("published_t_ave", |row| cell(row.published.map(|row| row.t_ave.0))),
    ("published_t_last", |row| cell(row.published.map(|row| row.t_last.0))),
    ("residue_is", |row| word(row.residue_is).to_owned()),
    ("traffic_is", |row| word(row.traffic_is).to_owned()),
    ("runs_to_judge", |row| cell(row.runs_to_judge)),
];

/// Formats a figure for CSV. Missing ones are empty.
fn cell(figure: Option<impl ToString>) -> String {
    figure.map(|figure| figure.to_string()).unwrap_or_default()
}
