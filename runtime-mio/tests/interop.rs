//! Our nodes beside real ones: hashicorp/memberlist at its newest and at the oldest version in the
//! field, and Serf. Both sides are processes.
//!
//! `cargo test --release -p rumormill-mio --test main -- --ignored --nocapture` prints the matrix. It
//! needs Go and Debian's `serf`, and fails if they are missing.
//! Without being asked for it does not run, because it builds and starts other people's
//! programs for a minute: what they once sent is tested by the core, in `core/tests/captured.rs`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

mod members;
mod mixed;
mod packets;
mod peers;
mod process;
mod serf;

use self::peers::{Kind, Peers};
use self::process::Outcome;

/// Cells that run at once. Each starts two processes or more, and their timings are real.
const CELLS_AT_ONCE: usize = 4;

/// How a cell is tried; `None` where there is nothing to try.
type Trial = Option<fn(&Peers, Kind) -> Outcome>;

struct Row {
    title: &'static str,
    /// In the order of [`Kind::ALL`].
    trials: [Trial; 3],
}

/// With one trial for both members that speak our lines, and one for Serf.
const fn row(title: &'static str, members: fn(&Peers, Kind) -> Outcome, serf: Trial) -> Row {
    Row { title, trials: [Some(members), Some(members), serf] }
}

const ROWS: [Row; 20] = [
    row("join: ours joins theirs", members::join_theirs, Some(serf::join_theirs)),
    row("join: theirs joins ours", members::join_ours, Some(serf::join_ours)),
    row("leave", members::leave, Some(serf::leave)),
    row("return after leave", members::come_back, Some(serf::come_back)),
    row("kill -9, each side", members::kill, Some(serf::kill)),
    row("suspect and refute", members::suspect_and_refute, Some(serf::suspect_and_refute)),
    row("meta update", members::meta, Some(serf::meta)),
    row("user broadcast, both ways", members::broadcast, None),
    row("reliable message", members::messages, None),
    row("push/pull state", members::state, None),
    Row { title: "label", trials: [Some(members::label), None, None] },
    row("key rotation under traffic", members::keys, Some(serf::keys)),
    Row { title: "`serf keys`", trials: [None, None, Some(serf::operated_keys)] },
    Row { title: "`serf members -tag`", trials: [None, None, Some(serf::tags)] },
    Row { title: "relayed queries", trials: [None, None, Some(serf::relayed_queries)] },
    Row { title: "`serf rtt`", trials: [None, None, Some(serf::round_trips)] },
    row("compression on and off", members::compression, Some(serf::compression)),
    row("IPv4", members::ipv4, Some(serf::ipv4)),
    row("IPv6", members::ipv6, Some(serf::ipv6)),
    row("protocol versions 2-5", members::versions, Some(serf::versions)),
];

#[derive(Clone, Debug)]
enum Verdict {
    Pass,
    NotApplicable,
    Failed(String),
}

fn judge(peers: &Peers, kind: Kind, trial: Trial) -> Verdict {
    let Some(trial) = trial else { return Verdict::NotApplicable };
    match catch_unwind(AssertUnwindSafe(|| trial(peers, kind))) {
        Ok(Ok(())) => Verdict::Pass,
        Ok(Err(error)) => Verdict::Failed(error),
        Err(_) => Verdict::Failed("it panicked".into()),
    }
}

#[test]
#[ignore = "needs Go and serf"]
fn the_matrix_of_peers() {
    let peers = peers::find();
    let cells: Vec<_> = ROWS.iter().flat_map(|row| row.trials.into_iter().zip(Kind::ALL)).collect();
    let next = Mutex::new(cells.iter().enumerate());
    let verdicts = Mutex::new(vec![Verdict::NotApplicable; cells.len()]);
    std::thread::scope(|scope| {
        for _ in 0..CELLS_AT_ONCE {
            scope.spawn(|| {
                loop {
                    let Some((index, (trial, kind))) = next.lock().unwrap().next() else { return };
                    let verdict = judge(peers, *kind, *trial);
                    verdicts.lock().unwrap()[index] = verdict;
                }
            });
        }
    });
    let verdicts = verdicts.into_inner().unwrap();
    print_matrix(&verdicts);
    let failed = verdicts.iter().filter(|verdict| matches!(verdict, Verdict::Failed(_))).count();
    assert_eq!(failed, 0, "cells failed");
}

/// Ten members each, of which memberlist's are a fifth or four fifths.
#[test]
#[ignore = "needs Go and serf"]
fn every_node_of_a_mixed_cluster_gets_every_message() {
    use self::mixed::{Case, Links};
    let peers = peers::find();
    let case = |links, ours, relay| Case { links, ours, theirs: 10 - ours, relay };
    let cases = [
        case(Links::Ring, 8, true),
        case(Links::Regular, 8, true),
        case(Links::Ring, 2, true),
        case(Links::Ring, 8, false),
        case(Links::Ring, 2, false),
    ];
    let mut table = String::from(
        "| links | ours + Go | Go passes on | messages, heard by all | copies at a Go member | \
         after a proxy's death | after both's |\n|---|---|---|---|---|---|---|",
    );
    let mut failed = Vec::new();
    for case in cases {
        let Case { links, ours, theirs, relay } = case;
        let relay = if relay { "yes" } else { "no" };
        let title = format!("{links} | {ours} + {theirs} | {relay}");
        match mixed::run(peers, case) {
            Ok(seen) => table += &format!("\n| {title} | {seen} |"),
            Err(error) => failed.push(format!("{title}: {error}")),
        }
    }
    println!("{table}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// In each of eight runs. Unoptimised it is a matter of minutes, and a part must do.
const DATAGRAMS: usize = if cfg!(debug_assertions) { 1_250 } else { 12_500 };

/// One datagram in four is read by the oldest version, which knows no labels.
#[test]
#[ignore = "needs Go and serf"]
fn a_hundred_thousand_datagrams_of_ours_are_read_as_meant() {
    let peers = peers::find();
    let all = &packets::KEYS[..];
    let runs = [
        ("", &all[..0], &peers.newest),
        ("blue", &all[..0], &peers.newest),
        ("", &all[2..], &peers.newest),
        ("", &all[1..], &peers.newest),
        ("", all, &peers.newest),
        ("blue", all, &peers.newest),
        ("", &all[..0], &peers.oldest),
        ("", all, &peers.oldest),
    ];
    std::thread::scope(|scope| {
        let runs = runs.into_iter().zip(1..).map(|((label, keys, program), seed)| {
            let wrapping = packets::Wrapping { label, keys };
            scope.spawn(move || packets::compare(program, seed, DATAGRAMS, wrapping))
        });
        let runs: Vec<_> = runs.collect();
        let failed: Vec<_> = runs.into_iter().filter_map(|run| run.join().unwrap().err()).collect();
        assert!(failed.is_empty(), "{}", failed.join("\n"));
    });
}

fn print_matrix(verdicts: &[Verdict]) {
    let titles = Kind::ALL.map(Kind::title);
    println!("| | {} |\n|---|---|---|---|", titles.join(" | "));
    for (row, verdicts) in ROWS.iter().zip(verdicts.chunks(titles.len())) {
        let words: Vec<_> = verdicts
            .iter()
            .map(|verdict| match verdict {
                Verdict::Pass => "pass",
                Verdict::NotApplicable => "n.a.",
                Verdict::Failed(_) => "FAILED",
            })
            .collect();
        println!("| {} | {} |", row.title, words.join(" | "));
    }
    for (index, verdict) in verdicts.iter().enumerate() {
        if let Verdict::Failed(error) = verdict {
            let (row, kind) = (&ROWS[index / titles.len()], titles[index % titles.len()]);
            println!("{} x {kind}: {error}", row.title);
        }
    }
}
