//! Experiments on graphs of other kinds and sizes than the original's.

use std::path::Path;

use crate::common::{Dir, binary, refusal};
use serde_json::Value;

/// The results of a simulated experiment with a delay of 10 ms on each link.
fn simulated(out: &Path, flags: &[&str]) -> Value {
    let mut command = binary();
    command.args(["experiment", "--runtime", "sim", "--delay", "uniform:10", "--format", "json"]);
    command.args(["--modes", "matching", "--repeat", "1"]).args(flags).arg("--out").arg(out);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn any_graph_reaches_everybody_as_fast_as_a_flood() {
    let dir = Dir::new("graphs");
    let all = "bus,ring,full,geometric,random-regular,random-regular:3";
    let object = simulated(dir.path(), &["--topology", all, "--nodes", "12"]);
    let runs = object["runs"].as_array().unwrap();
    assert_eq!(runs.len(), 6);
    for run in runs {
        assert_eq!((&run["nodes"], &run["dim"]), (&12.into(), &4.into()), "{run}");
        assert_eq!(run["convergence_rate"], 1.0, "{run}");
        let flood = object["header"]["calibrate"]
            .as_array()
            .unwrap()
            .iter()
            .find(|flood| flood["topology"] == run["topology"])
            .unwrap();
        assert_eq!(run["convergence_ms"], flood["median_ms"], "{run}");
    }
    assert_eq!(runs[0]["convergence_ms"], 110.0, "a bus of twelve");
    assert!(runs.iter().any(|run| run["topology"] == "random-regular:5"));
    let files = std::fs::read_dir(dir.path().join("graphs")).unwrap().count();
    assert_eq!(files, 3, "what was drawn is kept");
}

#[test]
fn a_graph_from_a_file_is_run_reported_and_replayed() {
    let dir = Dir::new("file-graph");
    let links = dir.file("a star.txt", "# a hub and its ends\nhub a\nhub b\nhub c\nc d\n");
    let out = dir.path().join("out");
    let source = format!("file:{}", links.display());
    let before = simulated(&out, &["--topology", &source]);
    let run = &before["runs"][0];
    assert_eq!((&run["topology"], &run["nodes"]), (&"file:a-star".into(), &5.into()), "{run}");
    assert_eq!(run["convergence_ms"], 20.0, "two links from the hub");
    // The report must work without the file.
    std::fs::remove_file(&links).unwrap();
    let output = binary().arg("report").arg(&out).args(["--format", "json"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap(), before);
}

#[test]
fn processes_take_the_links_of_a_drawn_graph() {
    let dir = Dir::new("drawn-processes");
    let mut command = binary();
    command.args(["experiment", "--topology", "random-regular:3", "--nodes", "6", "--seed", "4"]);
    command.args(["--modes", "matching", "--repeat", "1", "--interval", "100ms", "--window", "1s"]);
    command.args(["--spacing", "2ms", "--calibrate-rounds", "3", "--format", "json", "--out"]);
    let output = command.arg(dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(object["runs"][0]["convergence_rate"], 1.0);
    assert_eq!(object["header"]["calibrate"][0]["nodes"], 6);
}

#[test]
fn a_network_is_described_and_keeps_the_names_of_its_nodes() {
    let dir = Dir::new("told-graph");
    let links =
        dir.file("cities.csv", "\u{feff}Source;Target\r\nWien;New York\r\nNew York;Graz\r\n");
    let output =
        binary().arg("topology").arg(format!("file:{}", links.display())).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "cities.csv: 3 nodes, 2 links\n");
    let text = String::from_utf8(output.stdout).unwrap();
    let names: Vec<&str> = text.lines().filter(|line| line.starts_with('[')).collect();
    assert_eq!(names, ["[defaults]", "[nodes.Wien]", "[nodes.\"New York\"]", "[nodes.Graz]"]);
}

#[test]
fn every_command_refuses_a_doubtful_network() {
    let dir = Dir::new("doubtful-graph");
    for (text, expected) in [
        ("4 4 1\n1 2 7\n2 3 9\n3 4 8\n4 1 6\n", "line 1 may hold the counts"),
        ("from,to,delay\na,b,980\nb,c,1.250\n", "`1.250` in line 3 could be thousands"),
    ] {
        let source = format!("file:{}", dir.file("links.txt", text).display());
        for command in [
            "topology",
            "compare --runtime sim --topology",
            "experiment --runtime sim --topology",
            "experiment calibrate --topology",
        ] {
            let error =
                refusal(binary().current_dir(dir.path()).args(command.split(' ')).arg(&source));
            assert!(error.contains(expected), "{command}: {error}");
        }
    }
}

#[test]
fn files_whose_names_are_alike_are_two_networks() {
    let dir = Dir::new("alike-graphs");
    let triangle = dir.file("图一.txt", "1 2\n2 3\n1 3\n");
    let bus = dir.file("图二.txt", "1 2\n2 3\n");
    std::fs::create_dir(dir.path().join("more")).unwrap();
    let other = dir.file("more/图二.txt", "3 1\n1 2\n");
    let sources = [triangle, bus, other].map(|path| format!("file:{}", path.display())).join(",");
    let out = dir.path().join("out");
    let object = simulated(&out, &["--topology", &sources]);
    let topology = |run: &Value| run["topology"].as_str().unwrap().to_owned();
    let mut topologies: Vec<String> =
        object["runs"].as_array().unwrap().iter().map(topology).collect();
    topologies.sort_unstable();
    assert_eq!(topologies, ["file:图一", "file:图二", "file:图二-2"]);
}

#[test]
fn a_network_that_cannot_be_run_names_the_flag_that_helps() {
    let dir = Dir::new("unfit-graph");
    let hub: String = (1..=70).map(|end| format!("hub n{end}\n")).collect();
    let unfit = dir.file("unfit.txt", &(hub + "a b\n"));
    let source = format!("file:{}", unfit.display());
    let text = refusal(binary().args(["topology", &source, "--links-max", "64"]));
    assert!(
        text.contains("there is no path from `hub` to") && text.contains("--largest-part"),
        "{text}"
    );
    let text = refusal(binary().args(["topology", &source, "--largest-part"]));
    assert!(
        text.contains("`hub` has more than 64 links") && text.contains("--links-max 64"),
        "{text}"
    );
    let flags = ["topology", &source, "--largest-part", "--links-max", "10"];
    let output = binary().args(flags).output().unwrap();
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(
        told.starts_with(
            "unfit.txt: 11 nodes, 10 links; 60 links were dropped: a node may have at most 10"
        ),
        "{told}"
    );
    let text = refusal(binary().args(["topology", "ring", "--dim", "3", "--largest-part"]));
    assert!(text.contains("are for networks in files: give file:PATH"), "{text}");
}

#[test]
fn invalid_graphs_are_refused_in_a_line_that_names_the_fix() {
    let dir = Dir::new("bad-graph");
    let bad = dir.file("bad.txt", "a b\nb\n");
    let bad = format!("file:{}", bad.display());
    for (flags, expected) in [
        (vec!["--topology", &bad], "bad.txt:2: not two names but 1: write two nodes per line"),
        (vec!["--topology", "file:/nonexistent"], "/nonexistent: cannot be read"),
        (vec!["--topology", "hypercube", "--nodes", "12"], "use a power of two"),
        (vec!["--topology", "random-regular:3", "--nodes", "7"], "one of the two even"),
        (vec!["--topology", "full", "--nodes", "66"], "64 is the maximum"),
        (vec!["--topology", "bus", "--nodes", "1"], "use 2 to 65536"),
    ] {
        let text = refusal(binary().arg("experiment").args(flags));
        assert!(text.contains(expected), "{text}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }
    let star = binary().args(["experiment", "--topology", "star"]).output().unwrap();
    assert!(String::from_utf8_lossy(&star.stderr).contains("use bus, ring, hypercube, random-re"));
    let text = refusal(binary().args(["topology", "ring"]));
    assert!(text.contains("--dim D") && text.contains("--nodes N"), "{text}");
}

#[test]
fn a_topology_file_has_the_links_of_any_graph() {
    let text = |flags: &[&str]| {
        let output = binary().arg("topology").args(flags).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let ring = text(&["ring", "--nodes", "5"]);
    assert!(ring.starts_with("# A ring: 5 nodes.\n"), "{ring}");
    assert_eq!(ring.matches("[nodes.Node").count(), 5);
    assert!(ring.contains("neighbors = [\"127.0.0.1:30001\", \"127.0.0.1:30004\"]"), "{ring}");
    let drawn = |seed| text(&["random-regular", "--dim", "4", "--format", "ini", "--seed", seed]);
    assert_eq!(drawn("1"), drawn("1"));
    assert_ne!(drawn("1"), drawn("2"));
}
