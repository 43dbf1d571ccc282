//! `kv-demo doctor` at a cell's server, and at a node with a cell behind it.

use std::net::SocketAddr;

use serde_json::Value;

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
    let second = Cell::start_at(&other_dir, "b", &other_gossip, &other_http, &flags);
    let report = wait_for_report(first.http, |report| report["healthy"] == true);
    assert!(report["kind"] == "server" && report["cell"]["healthy_voters"] == 2, "{report}");
    let node = Node::start(&dir, "n", &["--join", &gossip]);
    let report = wait_for_report(node.http, |report| report["cell"]["leader"].is_string());
    assert_eq!(report["kind"], "node");

    signal_process(second.id(), "KILL");
    for http in [first.http, node.http] {
        wait_for_report(http, |it| names(it, "lost its quorum") && names(it, "server b "));
    }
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
