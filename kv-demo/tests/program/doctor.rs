//! `kv-demo doctor` at a cell's server, and at a node with a cell behind it.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::common::{Cell, Dir, Node, binary, free_ports, signal_process, wait_for};

/// Runs `doctor` until its JSON meets a condition, and checks that the exit code agrees with the JSON.
#[track_caller]
fn wait_for_report(http: SocketAddr, is_expected: impl Fn(&Value) -> bool) -> Value {
    wait_for("doctor reports the expected state", || {
        let words = ["doctor", "--format", "json", "--http", &http.to_string()];
        let output = binary().args(words).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).ok()?;
        assert_eq!(report["healthy"], output.status.success(), "{report}");
        Some(report).filter(&is_expected)
    })
}

/// Waits until the status for the page contains `words`, and has exactly the findings and notes of `doctor`.
#[track_caller]
fn wait_for_agreement(http: SocketAddr, get_status: impl Fn() -> String, words: &str) {
    wait_for_report(http, |report| {
        let status: Value = serde_json::from_str(&get_status()).unwrap();
        let (mut findings, mut notes) = (Vec::new(), Vec::new());
        for found in status["findings"].as_array().unwrap() {
            let [what, fix] = ["what", "fix"].map(|field| found[field].as_str().unwrap());
            if found["is_note"] == true {
                notes.push(format!("{what}: {fix}"));
            } else {
                findings.push(json!({ "what": what, "fix": fix }));
            }
        }
        names(&status, words)
            && report["findings"] == json!(findings)
            && report["notes"] == json!(notes)
    });
}

/// Runs a command at a node, and returns its standard output.
fn run(http: SocketAddr, words: &[&str]) -> String {
    let output = binary().args(words).args(["--http", &http.to_string()]).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn names(report: &Value, words: &str) -> bool {
    report["findings"].to_string().contains(words)
}

#[test]
fn a_server_and_a_node_both_report_a_lost_quorum() {
    let (dir, other_dir, port) = (Dir::new("doctor-a"), Dir::new("doctor-b"), free_ports(4));
    let [gossip, http, other_gossip, other_http] =
        [0, 1, 2, 3].map(|offset| format!("127.0.0.1:{}", port + offset));
    let flags = ["--expect", "2", "--join", &gossip];
    let first = Cell::start_at(&dir, "a", &gossip, &http, &flags);
    wait_for_report(first.http, |report| names(report, "has not joined a cell"));
    let node = Node::start(&dir, "n", &["--join", &gossip]);
    wait_for_report(node.http, |report| names(report, "the cell has not formed"));
    assert!(node.get("/status").1.contains("the cell has not formed"));
    wait_for_agreement(node.http, || node.get("/status?findings").1, "the cell has not formed");
    let second = Cell::start_at(&other_dir, "b", &other_gossip, &other_http, &flags);
    let report = wait_for_report(first.http, |report| report["healthy"] == true);
    assert!(report["receive_buffer_bytes"].as_u64() >= Some(64 << 10), "{report}");
    assert!(report["kind"] == "server" && report["cell"]["healthy_voters"] == 2, "{report}");
    let report = wait_for_report(node.http, |report| report["cell"]["leader"].is_string());
    assert_eq!(report["kind"], "node");
    let members = |format| run(node.http, &["members", "--format", format]);
    assert!(!members("table").contains("coord") && members("json").contains("coord-cell"));

    signal_process(second.id(), "KILL");
    for http in [first.http, node.http] {
        wait_for_report(http, |it| names(it, "lost its quorum") && names(it, "server b "));
    }
    let words = ["kv", "get", "a", "--store", "cell", "--http", &node.http.to_string()];
    let mut command = binary();
    let mut get = command.args(words).stderr(Stdio::piped()).spawn().unwrap();
    let first_line = BufReader::new(get.stderr.take().unwrap()).lines().next();
    get.kill().unwrap();
    get.wait().unwrap();
    let first_line = first_line.unwrap().unwrap();
    assert!(first_line.contains("leader") || first_line.contains("quorum"), "{first_line}");
}

#[test]
fn an_election_without_a_leader_is_a_problem() {
    let dir = Dir::new("doctor-election");
    let data = dir.path().join("data");
    let flags = ["--election", "votes", "--expect", "2", "--data-dir", data.to_str().unwrap()];
    let voter = Node::start(&dir, "a", &flags);
    wait_for_report(voter.http, |report| names(report, "the election by votes has no leader"));
    assert!(voter.get("/status").1.contains("by votes has no leader"));
    wait_for_agreement(voter.http, || voter.get("/status?findings").1, "by votes has no leader");
    assert_eq!(voter.get("/status?findings=[").0, 400);
}

#[test]
fn a_failing_service_is_reported_without_changing_the_exit_code() {
    let dir = Dir::new("doctor-service");
    let a = Node::start(&dir, "a", &[]);
    let _b = Node::start(&dir, "b", &["--join", &a.join()]);
    run(a.http, &["service", "add", "web", "--check", &format!("127.0.0.1:{}", free_ports(1))]);
    wait_for_report(a.http, |report| {
        report["healthy"] == true
            && report["notes"].to_string().contains("web has no healthy instance")
    });
    assert!(!run(a.http, &["doctor"]).contains("no problem found"));
    wait_for_agreement(a.http, || a.get("/status?findings").1, "web has no healthy instance");
}

#[test]
fn the_page_of_a_seed_reports_a_node_with_another_key() {
    let dir = Dir::new("doctor-key");
    let [ours, theirs] = ["ours", "theirs"].map(|name| {
        let key = String::from_utf8(binary().arg("keygen").output().unwrap().stdout).unwrap();
        dir.file(name, &key).to_str().unwrap().to_owned()
    });
    let seed = Node::start(&dir, "a", &["--encrypt-key-file", &ours]);
    let flags = ["--encrypt-key-file", &theirs, "--join", &seed.join()];
    let _stranger = Node::start(&dir, "b", &flags);
    wait_for_agreement(
        seed.http,
        || seed.get("/status?findings").1,
        "none of the keys can decrypt",
    );
}

#[test]
fn a_rejected_access_file_is_reported_until_it_is_corrected() {
    let dir = Dir::new("doctor-access");
    let (file, token) = (dir.file("access.toml", ""), dir.file("token", "a-long-enough-secret\n"));
    let [file, token] = [&file, &token].map(|path| path.to_str().unwrap());
    let node = Node::start(&dir, "n", &["--access-file", file, "--http-token-file", token]);
    for (text, is_rejected) in [("[[token", true), ("", false)] {
        dir.file("access.toml", text);
        wait_for("doctor follows the file", || {
            let words = ["doctor", "--token-file", token, "--http", &node.http.to_string()];
            let output = String::from_utf8(binary().args(words).output().unwrap().stdout).unwrap();
            let is_reported = output.contains("the access file was rejected");
            (output.starts_with("n: 1 live") && is_reported == is_rejected).then_some(())
        });
    }
}

#[test]
fn the_liveness_check_needs_no_token() {
    let dir = Dir::new("alive");
    let token = dir.file("token", "s3cret");
    let flags = ["--require-token", "--http-token-file", token.to_str().unwrap()];
    let node = Node::start(&dir, "a", &flags);
    let http = node.http.to_string();
    let succeeds = |words: &[&str]| {
        binary().args(words).args(["--http", &http]).output().unwrap().status.success()
    };
    assert!(!succeeds(&["members"]));
    assert!(succeeds(&["doctor", "--alive"]));
    drop(node);
    assert!(!succeeds(&["doctor", "--alive"]));
}

#[test]
fn a_lone_node_and_a_node_that_has_just_started_have_no_problem() {
    let dir = Dir::new("doctor-start");
    let code = |node: &Node| {
        let output = binary().args(["doctor", "--http", &node.http.to_string()]).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let expect_health = |node: &Node| {
        let (code, text) = code(node);
        assert_eq!(code, Some(0), "{text}");
    };
    let trial = Node::start(&dir, "trial", &[]);
    expect_health(&trial);
    expect_health(&Node::start(&dir, "joiner", &["--join", &trial.join()]));
    let data = dir.path().join("data");
    let first = Node::start(&dir, "first", &["--data-dir", data.to_str().unwrap()]);
    let lost = Node::start(&dir, "lost", &["--join", &format!("127.0.0.1:{}", free_ports(1))]);
    expect_health(&first);
    assert_eq!(code(&lost).0, Some(1));
}
