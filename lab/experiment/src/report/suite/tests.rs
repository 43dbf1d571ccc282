use std::collections::BTreeMap;

use super::super::tests::run;
use super::*;
use crate::metrics::RunFigures;
use crate::topology::Topology;

/// Returns the verdicts of the page as text, with a line for each card.
fn verdicts(results: &Results) -> String {
    let line = |verdicts: TopologyVerdicts| {
        let sentence = |it: &Statement| format!(" {}: {}", it.claim, it.evidence);
        format!(
            "{}:{}\n",
            verdicts.title(),
            verdicts.statements.iter().map(sentence).collect::<String>()
        )
    };
    let contests = contests(&Series::all(results), results);
    contests.into_iter().flat_map(|it| it.topologies).map(line).collect()
}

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
    for run in &mut runs {
        run.delivery.control_bytes = Some(0.0);
    }
    let results = Results::new(BTreeMap::new(), Vec::new(), runs);
    verdicts(&results)
}

#[test]
fn a_ranking_that_changes_with_the_size_names_the_sizes() {
    let text = answer(3, |run| run.convergence_ms = Some(f64::from(run.nodes) * 20.0));
    let expected = "ring of 32 nodes: thesis-classic is faster: 500 ms against 640 ms. With 4 to 16 nodes, \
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
    for (copies, repeats, is_explained) in [(320, 2, true), (640, 2, false), (320, 1, false)] {
        let results = all_modes(repeats, |run| {
            if run.mode == Mode::Classic {
                run.tick_copies_in_window = copies;
            }
        });
        assert_eq!(cause_of_saving(&Series::all(&results)).is_some(), is_explained);
    }
}

/// Returns the results of all modes on a ring of four, after `change` has edited each run.
fn all_modes(repeats: u32, change: impl Fn(&mut RunFigures)) -> Results {
    let of_repeat = |repeat| Mode::ALL.map(|mode| run(Topology::Ring, 2, mode, repeat));
    let mut runs: Vec<_> = (0..repeats).flat_map(of_repeat).collect();
    runs.iter_mut().for_each(change);
    Results::new(BTreeMap::new(), Vec::new(), runs)
}

#[test]
fn no_mode_is_cheaper_if_nobody_received_the_message() {
    let results = all_modes(2, |run| (run.convergence_ms, run.delivery.reliability) = (None, 0.25));
    let text = verdicts(&results);
    assert!(text.contains("copies are not comparable: nobody received the message."), "{text}");
    assert!(!text.contains(" is cheaper"), "{text}");
}

#[test]
fn a_mode_that_beats_a_flood_along_its_links_is_said_to_take_shortcuts() {
    for (stretch, has_shortcuts) in [(0.72, true), (1.0, false)] {
        let mut results = all_modes(2, |_| ());
        for group in &mut results.summary {
            (group.delivery.stretch, group.delivery.floor_ms) = (Some(stretch), Some(2_250.0));
        }
        let text = verdicts(&results);
        let remark = " matching takes shortcuts: a flood along the links needs 2.25 s.";
        assert_eq!(text.contains(remark), has_shortcuts, "{text}");
        assert!(!text.contains("classic takes shortcuts"), "{text}");
    }
}

#[test]
fn control_bytes_stand_beside_the_copies_unless_the_run_outlasted_the_window() {
    for (reliability, remark) in [
        (
            1.0,
            "in 4 s. Including the control messages of matching, that is about 9.63 against 17.5 kB.",
        ),
        (0.75, "in 4 s. This omits the control messages of matching."),
    ] {
        let results = all_modes(2, |run| {
            run.delivery.control_bytes =
                Some(if run.mode == Mode::Matching { 9_000.0 } else { 0.0 });
            run.delivery.reliability = reliability;
            run.delivery.unreached = (reliability < 1.0).then(|| "missed: Node4 (1)".to_owned());
        });
        let text = verdicts(&results);
        assert!(text.contains(remark), "{text}");
        assert_eq!(text.matches("control messages of").count(), 1, "{text}");
    }
}

#[test]
fn the_table_says_why_it_lacks_a_verdict() {
    let text = to_text(&all_modes(1, |_| ()), 1_000);
    assert_eq!(text.matches("one run has no interval").count(), 1, "{text}");
    assert!(text.trim_end().ends_with(NONE) && !text.contains("quarters"), "{text}");
}
