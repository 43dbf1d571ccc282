//! Reports from folders that were edited, emptied, copied or interrupted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::common::{Dir, binary};
use kv_lab::report::Results;

/// An unfinished experiment of one run on a ring of four: only its traces exist.
fn traces(test: &str) -> (Dir, PathBuf) {
    let dir = Dir::new(test);
    let mut experiment = binary();
    experiment.args(["experiment", "--runtime", "sim", "--delay", "uniform:10", "--repeat", "1"]);
    experiment.args(["--topology", "ring", "--dim", "2", "--modes", "matching", "--out"]);
    assert!(experiment.arg(dir.path()).output().unwrap().status.success());
    let run = dir.path().join("runs/ring-2-matching-0");
    fs::remove_file(run.join("figures.json")).unwrap();
    (dir, run)
}

fn report(dir: &Path) -> (Output, Results) {
    let output = binary().arg("report").arg(dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    (output, Results::read(&dir.join("results.json")).unwrap())
}

#[test]
fn a_trace_that_an_editor_saved_is_the_same_trace() {
    let (dir, run) = traces("saved");
    let (_, before) = report(dir.path());
    let trace = run.join("Node3.log");
    let text = fs::read_to_string(&trace).unwrap();
    fs::write(&trace, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
    let settings = run.join("run.json");
    let text = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, format!("\u{feff}{text}")).unwrap();
    assert_eq!(report(dir.path()).1, before);
    assert_eq!(before.runs[0].delivery.unreached, None);
}

#[test]
fn an_empty_trace_is_reported_and_its_node_is_not_counted() {
    let (dir, run) = traces("empty-trace");
    fs::write(run.join("Node3.log"), "").unwrap();
    let (output, results) = report(dir.path());
    let figures = &results.runs[0];
    assert_eq!((figures.delivery.reliability, figures.convergence_rate), (1.0, 1.0));
    assert_eq!((figures.delivery.live, &figures.delivery.unreached), (3, &None));
    let told = String::from_utf8(output.stdout).unwrap().replace('\n', " ");
    assert!(told.contains("(1 of 4 traces missing or empty: Node3)"), "{told}");
}

#[test]
fn a_copy_of_a_run_is_reported_and_is_no_repeat() {
    let (dir, run) = traces("copied");
    let copy = dir.path().join("runs/ring-2-matching-0 - Copy");
    fs::create_dir(&copy).unwrap();
    for file in fs::read_dir(&run).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    let (output, results) = report(dir.path());
    assert_eq!(results.runs.len(), 1);
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains(" - Copy is a copy of ring-2-matching-0, and is left out\n"), "{said}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_folder_that_cannot_be_made_names_the_flag() {
    let text = crate::common::refusal(binary().args(["experiment", "--out", "/proc/out"]));
    assert!(text.starts_with("/proc/out: ") && text.ends_with(" with --out"), "{text}");
}
