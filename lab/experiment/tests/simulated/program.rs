//! Figures that pass through the traces and files of the program.

use std::fs;
use std::path::Path;
use std::process::Command;

use kv_lab::compare::{Comparison, Row};
use kv_lab::report::Results;

/// Runs the program with `dir` as its last argument, and returns its output with single blanks between the words.
fn run(words: &str, dir: &Path) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_kv-lab"))
        .args(words.split(' '))
        .arg(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_suite_counts_the_copies_between_quarters_and_opens_runs_without_them() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("suite");
    let text = run(
        "experiment --suite thesis --topology ring --dim 4 --repeat 3 --piggyback off \
         --modes classic,thesis-matching --out",
        &dir,
    );
    assert!(text.contains("quarters") && text.contains(" equal -"), "{text}");
    // Eight nodes have a neighbour in another quarter, and on average send it half of their 20 copies.
    let page = fs::read_to_string(dir.join("report.html")).unwrap();
    assert!(page.contains("thesis-matching is cheaper on the slow links:</b> 80&nbsp;±"), "{page}");
    for entry in fs::read_dir(dir.join("runs")).unwrap() {
        fs::remove_file(entry.unwrap().path().join("quarter-copies.json")).unwrap();
    }
    assert!(!run("report", &dir).contains("quarters"));
}

#[test]
fn a_suite_of_release_0_1_7_is_reported_with_its_copies_between_quarters() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/suite-0.1.7");
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("released-suite");
    // The report writes into the directory, so it gets a copy.
    for run_dir in ["runs/ring-4-classic-0", "runs/ring-4-thesis-matching-0"] {
        fs::create_dir_all(dir.join(run_dir)).unwrap();
        for file in ["run.json", "figures.json", "quarter-copies.json"] {
            fs::copy(released.join(run_dir).join(file), dir.join(run_dir).join(file)).unwrap();
        }
    }
    fs::copy(released.join("setup.json"), dir.join("setup.json")).unwrap();
    assert!(run("report", &dir).contains("quarters"));
    let results = fs::read_to_string(dir.join("results.json")).unwrap();
    for copies in [r#""copies":253.0"#, r#""copies":79.0"#] {
        assert!(results.contains(copies), "{results}");
    }
}

#[test]
fn a_comparison_of_release_0_1_9_opens_with_its_row_for_paths() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/comparison-0.1.9.json");
    let stored = Comparison::read(&released).unwrap();
    let crossings =
        [Row::Relays, Row::Paths].map(|row| stored.figures(row).unwrap().crossings.mean);
    assert_eq!(crossings.map(|mean| mean.to_string()), ["4", "3"]);
    let gains: Vec<_> = stored.gains.iter().map(|gain| (gain.before, gain.after)).collect();
    assert_eq!(gains, [(Row::Relays, Row::Paths)]);
}

#[test]
fn the_results_of_release_0_2_0_open_whole() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/results-0.2.0.json");
    let parse = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
    let rewritten = Results::read(&released).unwrap().to_json();
    assert_eq!(parse(&rewritten), parse(&fs::read_to_string(released).unwrap()));
}

#[test]
fn processes_count_the_pieces_and_acks_of_relays() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("relays");
    let json = run(
        "compare --nodes 2 --rows relays --repeat 2 --broadcasts 1 --interval 10ms --payload 5000 \
         --format json --out",
        &dir,
    );
    let relays = serde_json::from_str::<Comparison>(&json).unwrap().rows.remove(0);
    assert!(relays.bytes.mean > 5_000.0, "{relays:?}");
    assert!(relays.totals.unwrap().crossings.mean > relays.crossings.mean, "{relays:?}");
}
