use std::collections::BTreeMap;

use super::super::tests::run;
use super::*;
use crate::metrics::RunFigures;
use crate::topology::Topology;

/// Returns the answer for rings of 4 to 32 nodes, after `change` has edited each run of `thesis-matching`.
fn answer(repeats: u32, change: impl Fn(&mut RunFigures)) -> String {
    let mut runs = Vec::new();
    for dim in 2..=5 {
        for repeat in 0..repeats {
            let [mut matching, classic] =
                [Mode::ThesisMatching, Mode::ThesisClassic].map(|mode| RunFigures {
                    convergence_ms: Some(500.0),
                    piggybacked_copies: Some(0),
                    window_ms: 4_000,
                    ..run(Topology::Ring, dim, mode, repeat)
                });
            change(&mut matching);
            runs.extend([matching, classic]);
        }
    }
    let results = Results::new(BTreeMap::new(), Vec::new(), runs);
    to_text(&results, &ExtraResults::default(), 1_000)
}

#[test]
fn a_ranking_that_changes_with_the_size_names_the_sizes() {
    let text = answer(3, |run| run.convergence_ms = Some(f64::from(run.nodes) * 20.0));
    let expected = "- On the ring of 32 nodes, thesis-classic is faster: 500 ms against 640 ms. With 4 to 16 nodes, \
                    thesis-matching is faster. thesis-matching is cheaper: 320 against 11.4k copies in 4 s.\n";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn no_mode_wins_by_chance_or_by_an_unfinished_broadcast() {
    let noisy = answer(3, |run| run.convergence_ms = Some(f64::from(run.repeat) * 400.0));
    let slow = answer(3, |run| run.convergence_ms = Some(5_000.0));
    let partial = answer(3, |run| run.delivery.reliability = 0.5);
    for (text, present, absent) in [
        (noisy, "neither is clearly faster", " is faster"),
        (slow, "the window ended before convergence", " is cheaper"),
        (partial, "thesis-matching reached 50 % of the live nodes", " is cheaper"),
        (answer(1, |_| ()), "one run has no interval", " is cheaper"),
    ] {
        assert!(text.contains(present) && !text.contains(absent), "{text}");
    }
}

#[test]
fn duplicates_explain_the_saving_only_if_classic_saves_as_much() {
    for (copies, is_explained) in [(320, true), (640, false)] {
        let mut runs = [Mode::Classic, Mode::ThesisMatching, Mode::ThesisClassic]
            .map(|mode| run(Topology::Ring, 2, mode, 0));
        runs[0].tick_copies_in_window = copies;
        let results = Results::new(BTreeMap::new(), Vec::new(), runs.into());
        assert_eq!(cause_of_saving(&Series::all(&results)).is_some(), is_explained);
    }
}
