//! The `sim fields` command. A *field* is a simulation of a failure that users of gossip libraries have reported.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use clap::{Args, ValueEnum, value_parser};
use serde::Serialize;

use super::progress::{Pace, bar};
use super::{EXIT_NO_CONVERGENCE, EXIT_USAGE, screen};
use crate::fields::{Contrasts, FIELDS, Field, Figure, Survey, table};

/// Maximum value of `--seeds`. A run of that size takes several hours.
const SEEDS_MAX: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FieldsFormat {
    /// A table, in Markdown unless on a terminal
    Text,
    /// A list of objects
    Json,
}

#[derive(Debug, Args)]
pub(super) struct FieldsArgs {
    /// Fields to run [default: all]
    #[arg(value_name = "NAME", value_parser = named)]
    names: Vec<Field>,
    /// Seed of all random numbers of the fields; of several seeds the first
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Number of seeds for each field; of our runs the median and the worst are printed, of the reported settings the
    /// best and the worst
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u64).range(1..=SEEDS_MAX))]
    seeds: u64,
    /// Format of the report
    #[arg(long, value_enum, default_value_t = FieldsFormat::Text)]
    format: FieldsFormat,
}

fn named(name: &str) -> Result<Field, String> {
    Field::named(name).ok_or_else(|| {
        let names: Vec<_> = FIELDS.iter().map(|field| field.name).collect();
        format!("give one of {}", names.join(", "))
    })
}

/// A row of the JSON output.
#[derive(Serialize)]
struct FieldRow {
    name: &'static str,
    reports: &'static str,
    story: &'static str,
    measure: &'static str,
    arose: (&'static str, u64),
    with: &'static str,
    ours: OurResult,
    bar: Figure,
    contrast: Contrasts,
    seed: u64,
    seeds: usize,
    holds: bool,
}

#[derive(Serialize)]
struct OurResult {
    median: Figure,
    worst: Figure,
}

impl From<&Survey> for FieldRow {
    fn from(survey: &Survey) -> Self {
        let Field { name, reports, story, measure, .. } = survey.field;
        Self {
            name,
            reports,
            story,
            measure,
            arose: survey.arose(),
            with: survey.with(),
            ours: OurResult { median: survey.median(), worst: survey.worst() },
            bar: survey.bar(),
            contrast: survey.contrast(),
            seed: survey.start,
            seeds: survey.verdicts.len(),
            holds: survey.missed().next().is_none(),
        }
    }
}

/// Runs all fields and shows progress.
fn run(fields: &[Field], seeds: Range<u64>) -> Vec<Survey> {
    let runs = fields.len() as u64 * (seeds.end - seeds.start);
    let (bar, pace) =
        (bar(runs, "{wide_bar} {pos}/{len} runs, {elapsed}"), Mutex::new(Pace::new()));
    let surveys = Survey::run_watched(fields, seeds, || {
        bar.inc(1);
        let is_due = |pace: &mut Pace| pace.is_due(bar.elapsed());
        if bar.is_hidden() && is_due(&mut pace.lock().unwrap_or_else(PoisonError::into_inner)) {
            let (ended, seconds) = (bar.position(), bar.elapsed().as_secs());
            eprintln!("sim: {ended} of {runs} runs after {seconds} s");
        }
    });
    bar.finish_and_clear();
    surveys
}

/// Table of measurements for a terminal.
fn narrow_table(surveys: &[Survey], width: usize) -> String {
    let names = ["field", "ours", "at most", "as reported", "measured"].map(str::to_owned);
    let row = |survey: &Survey| {
        let Field { name, measure, .. } = survey.field;
        let (ours, theirs) = (survey.ours_in_words(), survey.reported_in_words());
        [name.to_owned(), ours, survey.bar().to_string(), theirs, measure.to_owned()]
    };
    let rows: Vec<[String; 5]> = std::iter::once(names).chain(surveys.iter().map(row)).collect();
    let len = |text: &String| text.chars().count();
    let widths = [0, 1, 2, 3].map(|column| rows.iter().map(|row| len(&row[column])).max());
    let widths = widths.map(Option::unwrap_or_default);
    let line = |row: &[String; 5]| {
        let [name, ours, bar, theirs, measure] = row;
        let [a, b, c, d] = widths;
        let line = format!("{name:a$}  {ours:b$}  {bar:c$}  {theirs:d$}  {measure}");
        screen::hanging(&line, a + b + c + d + 8, width)
    };
    rows.iter().map(line).collect()
}

/// Description of a field for a terminal.
fn story(survey: &Survey, width: usize) -> String {
    let Field { name, reports, story, .. } = survey.field;
    let (with, reported_with) = (survey.with(), survey.reported_with());
    let text = format!("{name} ({reports}): {story}. Ours: {with}. As reported: {reported_with}.");
    format!("\n{}", screen::hanging(&text, 2, width))
}

pub(super) fn fields(args: &FieldsArgs) -> ExitCode {
    let fields = if args.names.is_empty() { FIELDS } else { &args.names };
    let Some(end) = args.seed.checked_add(args.seeds) else {
        eprintln!("sim: there are not so many seeds from {} on", args.seed);
        return ExitCode::from(EXIT_USAGE);
    };
    let surveys = run(fields, args.seed..end);
    match (args.format, screen::width()) {
        (FieldsFormat::Text, Some(width)) => {
            let stories = surveys.iter().filter(|_| !args.names.is_empty());
            let stories = stories.map(|survey| story(survey, width));
            screen::print(&(narrow_table(&surveys, width) + &stories.collect::<String>()), 0);
        }
        (FieldsFormat::Text, None) => screen::print(&table(&surveys), 0),
        (FieldsFormat::Json, _) => {
            let rows: Vec<_> = surveys.iter().map(FieldRow::from).collect();
            println!("{}", serde_json::to_string_pretty(&rows).expect("rows have only text keys"));
        }
    }
    let mut all_hold = true;
    for survey in &surveys {
        for (seed, verdict) in survey.missed() {
            all_hold = false;
            let name = survey.field.name;
            eprintln!("sim: {verdict:?}; again with: sim fields {name} --seed {seed}");
        }
    }
    if all_hold { ExitCode::SUCCESS } else { ExitCode::from(EXIT_NO_CONVERGENCE) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_on_a_terminal_fits_it() {
        let fields = ["moved", "dead-seeds"].map(|name| Field::named(name).unwrap());
        let surveys = Survey::run(&fields, 1..2);
        for width in [60, 80] {
            let table = narrow_table(&surveys, width) + &story(&surveys[0], width);
            assert!(
                table.starts_with("field       ours   at most  as reported  measured\n"),
                "{table}"
            );
            assert!(table.contains("\nmoved       3.0 s  10.0 s   48.4 s       until "));
            assert!(table.lines().all(|line| line.chars().count() <= width), "{table}");
        }
    }
}
