//! Findings that `tests/recount.py` does not check against traces.

use core::num::NonZeroU32;

use super::*;
use crate::conditions::Conditions;
use crate::report::tests::results;
use crate::report::{Observed, RunCounts};

fn texts(results: &Results, observed: Observed) -> String {
    let results = Results { observed: Some(observed), ..results.clone() };
    answer(&results).map(|answer| answer.sentences.join(" ")).unwrap_or_default()
}

#[test]
fn a_flag_is_named_only_where_it_had_no_effect() {
    for (flags, expected) in [
        ("", ""),
        ("--retransmit 2", "--retransmit does not apply to matching."),
        ("--immediate on", "--immediate does not apply to thesis-classic and thesis-matching."),
        ("--fanout 2", "so --fanout could change only its repair"),
        ("--repair off", "do not show the benefit of --repair"),
        ("--prune on", "the only message was a flood"),
        ("--phase start", "thesis-matching and classic depend on the order of the starts"),
        ("--phase aligned", ""),
        ("--phase random", ""),
    ] {
        let mut results = results();
        results.header.overrides = flags.split_whitespace().map(str::to_owned).collect();
        let text = texts(&results, Observed::default());
        assert!(
            text.contains(expected) && text.is_empty() == expected.is_empty(),
            "{flags}: {text}"
        );
    }
}

#[test]
fn a_missed_rate_is_reported_with_the_real_rate() {
    let mut results = results();
    results.header.conditions =
        Some(Conditions { messages: 11, rate: NonZeroU32::new(100), ..Conditions::default() });
    let text = |writing_us| {
        let counts = Some(RunCounts { writing_us, ..RunCounts::default() });
        texts(&results, Observed { runs: 2, counts, ..Observed::default() })
    };
    assert_eq!(text(204_000), "");
    assert!(text(500_000).contains("only 40 messages per second instead of 100"));
}

#[test]
fn runs_without_counts_still_report_their_deaths() {
    let mut results = results();
    results.header.conditions =
        Some(Conditions { churn: "50%/min".parse().ok(), ..Conditions::default() });
    let text = |churned| texts(&results, Observed { runs: 24, churned, ..Observed::default() });
    assert!(text(0).starts_with("No node died from --churn 50%/min"));
    assert_eq!(text(1), "--churn 50%/min caused 1 death in 24 runs.");
}

#[test]
fn mixed_runs_get_no_ranking() {
    let mixed_settings = vec!["--loss".to_owned()];
    let observed = Some(Observed { mixed_settings, ..Observed::default() });
    let text = Results { observed, ..results() }.to_table_within(100);
    assert!(text.contains("differ in --loss") && !text.contains("is faster"), "{text}");
    assert!(results().to_table().contains("is faster"));
}
