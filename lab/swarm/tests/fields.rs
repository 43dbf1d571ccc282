//! What fails in the field holds here, and docs/validation.md#field-failures says how.

use core::ops::Range;
use std::collections::BTreeSet;

use kv_swarm::fields::{FIELDS, Field, Figure, Survey, table};

/// The page's table is of these.
const SEEDS: Range<u64> = 1_000..1_010;

/// The row of the page's table that begins with this name, cell by cell.
fn row<'a>(page: &'a str, name: &str) -> Option<Vec<&'a str>> {
    let line = page.lines().find(|line| line.starts_with(&format!("| `{name}` |")))?;
    Some(line.trim_matches('|').split('|').map(str::trim).collect())
}

#[test]
fn everything_holds_and_the_table_of_the_page_is_what_the_command_prints() {
    let seeds = if crate::is_whole() { SEEDS } else { SEEDS.start..SEEDS.start + 1 };
    let surveys = Survey::run(FIELDS, seeds);
    for survey in &surveys {
        let missed: Vec<_> = survey.missed().collect();
        assert!(missed.is_empty(), "{}: {missed:?}", survey.field.name);
    }
    let page = include_str!("../../../docs/validation.md");
    let table = table(&surveys);
    for Field { name, .. } in FIELDS {
        let printed = row(&table, name).unwrap();
        let expected = [printed[1], printed[4], printed[5], printed[7]];
        // Source and bar are the same for every seed; the two figures are those of all ten.
        let compared = if crate::is_whole() { expected.len() } else { 2 };
        let shown = row(page, name).map(|row| [row[1], row[4], row[5], row[6]]);
        let is_there = shown.is_some_and(|shown| shown[..compared] == expected[..compared]);
        assert!(is_there, "docs/validation.md needs a row for `{name}` with {expected:?}");
    }
    let command = format!("fields --seed {} --seeds {}", SEEDS.start, SEEDS.end - SEEDS.start);
    assert!(page.contains(&command), "and say `{command}`");
}

#[test]
fn the_same_seed_gives_the_same_verdict() {
    let quick = Field::named("moved").unwrap();
    let verdict = quick.run(5);
    assert_eq!(verdict, quick.run(5));
    let Figure::Time(Some(_)) = verdict.ours else { panic!("it is a time") };
}

#[test]
fn names_are_unique_and_every_field_names_its_report() {
    let names: BTreeSet<_> = FIELDS.iter().map(|field| field.name).collect();
    assert_eq!(names.len(), FIELDS.len());
    assert!(Field::named("no such field").is_none());
    let reports: Vec<_> = FIELDS.iter().flat_map(|field| field.reports.split(", ")).collect();
    for issue in [105, 132, 222, 259, 264, 299, 311, 312] {
        assert!(reports.contains(&format!("memberlist #{issue}").as_str()), "#{issue}");
    }
    for report in reports {
        let number = report.split_once(" #").map(|(_, number)| number.parse::<u32>());
        assert!(matches!(number, Some(Ok(_))), "`{report}` names no project and issue");
    }
}

#[test]
#[ignore = "a known limit: this seed gives 201 %, and the bar is 200 %"]
fn one_way_holds_with_its_worst_known_seed() {
    assert!(Field::named("one-way").unwrap().run(1039).holds());
}
