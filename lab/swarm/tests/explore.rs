//! The explorer skips no schedule, tells its stories, and finds nothing in the schedules that once failed.
//!
//! The short and the long form take minutes, so they are steps of CI and not tests.

use std::process::Command;

/// The outcome of `sim explore`.
struct Report {
    code: Option<i32>,
    text: String,
}

fn explore(arguments: &str) -> Report {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    let output = command.arg("explore").args(arguments.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    Report { code: output.status.code(), text }
}

#[track_caller]
fn passes(arguments: &str) -> String {
    let Report { code, text } = explore(arguments);
    assert_eq!(code, Some(0), "{text}");
    text
}

/// Checks the numbers of schedules with 0, 1, … faults.
#[track_caller]
fn assert_counts(arguments: &str, counts: &[usize]) {
    let text = passes(arguments);
    let counts: Vec<_> = counts.iter().map(usize::to_string).collect();
    assert!(text.contains(&format!("| {} |", counts.join(" + "))), "{counts:?} in {text}");
}

#[test]
fn independent_faults_are_tried_in_every_combination() {
    // Each of two members can be mute in each of five seconds, so a schedule is a subset of ten occasions.
    let counts = [1, 10, 10 * 9 / 2, 10 * 9 * 8 / 6];
    assert_counts("membership --members 2 --kinds mute --faults 3", &counts);
}

#[test]
fn a_fault_that_an_earlier_fault_rules_out_is_not_counted() {
    // A member crashes at most once. Choose the members that crash, and one of five moments for each.
    let counts = [1, 3 * 5, 3 * 5 * 5, 5 * 5 * 5, 0];
    assert_counts("membership --members 3 --kinds crash --faults 4", &counts);
}

#[test]
fn a_datagram_that_only_an_earlier_fault_causes_can_have_a_fault_too() {
    // Two idle members send only pings and their acks, and any two of these datagrams can be duplicated. A duplicated
    // ping also gets a second ack, which can be duplicated in turn.
    let pings = passes("membership --members 2 --replay none --traffic").matches("a ping").count();
    assert!(pings >= 2);
    let datagrams = 2 * pings;
    let counts = [1, datagrams, datagrams * (datagrams - 1) / 2 + pings];
    assert_counts("membership --members 2 --kinds duplicate --faults 2", &counts);
}

#[test]
fn no_single_fault_breaks_a_promise() {
    let text = passes("--faults 1");
    for subject in ["membership", "relay", "bundles", "trees", "direct"] {
        assert!(text.contains(&format!("| {subject} | 3 | all | 1 + ")), "{text}");
    }
}

#[test]
fn the_subject_bundles_sends_bundles() {
    assert!(passes("bundles --replay none --traffic").contains("a bundle of broadcasts"));
}

#[test]
fn a_replay_tells_the_same_story_every_time() {
    let arguments = "membership --replay lose:1,crash:b@2";
    let story = passes(arguments);
    let mut lines = story.lines();
    for expected in ["FAULT: a ping from", "FAULT: b crashes", "suspects b", "declares b dead"] {
        assert!(lines.any(|line| line.contains(expected)), "{expected} in {story}");
    }
    assert_eq!(passes(arguments), story);
}

#[test]
fn a_schedule_that_cannot_happen_is_refused() {
    for (arguments, advice) in [
        ("membership --replay crash:a@0,crash:a@1", "no occasion for `crash:a@1`"),
        ("membership --replay lose:9999", "no occasion for `lose:9999`"),
        ("membership --replay mute:f@0", "no occasion for `mute:f@0`"),
        ("membership --replay mute:a@-1", "is not a fault"),
        ("--replay none", "needs one subject"),
    ] {
        let Report { code, text } = explore(arguments);
        assert_eq!(code, Some(2), "{text}");
        assert!(text.contains(advice), "{text}");
    }
}

// ── Findings ────────────────────────────────────────────────────────────────────────────────────

/// Member `a` is mute while it suspects `c`, so `c` never gets to refute. Release 0.1.4 made `b` believe the verdict.
#[test]
fn a_sick_member_does_not_make_a_healthy_member_declare_another_dead() {
    let story = passes("membership --replay mute:c@1,mute:a@2,mute:a@4");
    assert!(story.contains("a suspects c"), "{story}");
    assert!(!story.contains("b declares c dead"), "{story}");
}

/// Member `c` is deaf while `b` refutes, and also when `b` first answers its probe.
#[test]
fn a_member_that_has_missed_a_refutation_gets_it_with_its_next_probe() {
    let story = passes("membership --replay mute:a@0,deaf:b@1,deaf:c@3");
    assert!(story.contains("c no longer suspects b"), "{story}");
}

/// The origin chooses `d` as a relay before `d` lists any member, and `c` is paused and so cannot repair its gap in time.
#[test]
fn a_relay_that_has_just_restarted_does_not_swallow_a_piece() {
    let story = passes("relay --members 4 --replay restart:d@0,pause:c@0");
    assert!(story.contains("c receives broadcast 0"), "{story}");
}

/// The requests of `d` fail while the origin is cut off. The pause that follows must not get `d` left behind.
#[test]
fn a_member_resumes_its_requests_as_soon_as_the_origin_is_back() {
    let story = passes("relay --members 4 --replay mute:a@0,deaf:a@1");
    assert!(story.contains("d receives broadcast 0"), "{story}");
}

/// Two restarted members can list each other before anybody else, and then omit the others from their scopes.
#[test]
fn members_that_restart_together_cost_nobody_a_broadcast() {
    let faults = if crate::is_whole() { 3 } else { 2 };
    passes(&format!("relay --members 4 --kinds restart,pause --faults {faults}"));
}

#[test]
fn an_origin_that_leaves_during_an_outage_still_delivers() {
    passes("relay --kinds leave,mute --faults 2");
}
