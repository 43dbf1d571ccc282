//! What comes out.

use clap::ValueEnum;
use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use serde::Serialize;

use crate::plan::Plan;
use crate::plot;
use crate::tally::Row;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A table
    Text,
    /// One object
    Json,
    /// A plot of delay against load; needs several values of --load
    Svg,
}

#[derive(Serialize)]
struct Report<'a> {
    /// The plan at the first load.
    plan: &'a Plan,
    rows: &'a [Row],
}

const HEADER: [&str; 17] = [
    "",
    "nodes",
    "messages",
    "reached",
    "duplicates",
    "last tenth",
    "all have it, ms: p50",
    "p99",
    "× floor: p50",
    "p99",
    "half, ms",
    "bytes: payload / all",
    "copies between regions",
    "load: offered / accepted",
    "bytes per byte owed",
    "busiest / mean",
    "deaths",
];

pub fn print(plan: &Plan, rows: &[Row], format: Format) {
    match format {
        Format::Text => {
            let mut table = Table::new();
            table.load_style(ASCII_MARKDOWN).set_header(HEADER).add_rows(rows.iter().map(cells));
            println!("{table}");
        }
        Format::Json => {
            let report = serde_json::to_string(&Report { plan, rows });
            println!("{}", report.expect("numbers and names can be written"));
        }
        Format::Svg => print!("{}", plot::draw(plan, rows)),
    }
}

fn cells(row: &Row) -> [String; 17] {
    let or_never = |value: Option<f64>, digits: usize| {
        value.map_or("–".to_owned(), |value| format!("{value:.digits$}"))
    };
    [
        row.name.clone(),
        row.nodes.to_string(),
        row.messages.to_string(),
        // A single missed delivery must not be rounded away.
        format!(
            "{:.2} %",
            if row.reliability < 1.0 { (row.reliability * 100.0).min(99.99) } else { 100.0 }
        ),
        format!("{:.3}", row.rmr),
        format!("{:.3}", row.rmr_last_tenth),
        or_never(row.t_full_p50, 0),
        or_never(row.t_full_p99, 0),
        or_never(row.t_full_p50_over_floor, 2),
        or_never(row.t_full_p99_over_floor, 2),
        or_never(row.t_half_p50, 0),
        format!("{:.0} / {:.0}", row.payload_bytes, row.all_bytes),
        or_never(row.copies_between_regions, 0),
        format!("{} / {}", or_never(row.load, 3), or_never(row.load_accepted, 3)),
        format!("{:.2}", row.bytes_per_byte_owed),
        format!("{:.1}", row.busiest_over_mean),
        row.deaths.to_string(),
    ]
}
