//! Simulated nodes and processes are the same nodes, and choose the routes that the members of a real cluster choose.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::{Dir, binary};
use serde_json::Value;

/// The way of one message through a cluster, without anything that depends on timing.
#[derive(Debug, PartialEq, Eq)]
struct Route {
    /// Whether any node sent a piece on the relay route.
    uses_relays: bool,
    /// Whether any node forwarded the message at once.
    forwards_at_once: bool,
    /// Pairs of nodes between which a copy travelled, by their numbers, the lower one first.
    links: BTreeSet<(u32, u32)>,
}

fn run_experiment(dir: &Dir, flags: &str) -> Value {
    let mut command = binary();
    command.arg("experiment").args(flags.split_whitespace());
    command.args(["--repeat", "1", "--calibrate-rounds", "0", "--format", "json", "--out"]);
    let output = command.arg(dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Runs four nodes in one runtime, and reads the route from their traces.
fn trace_route(runtime: &str, flags: &str) -> Route {
    let dir = Dir::new("same-nodes");
    let results =
        run_experiment(&dir, &format!("--runtime {runtime} --nodes 4 --window 3s {flags}"));
    assert_eq!(results["summary"][0]["reliability"], 1.0, "{runtime} {flags}");
    let run = std::fs::read_dir(dir.path().join("runs")).unwrap().next().unwrap().unwrap().path();
    let read_trace = |node: u32| -> Vec<Value> {
        let text = std::fs::read_to_string(run.join(format!("Node{node}.log"))).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let traces: BTreeMap<u32, Vec<Value>> = (1..=4).map(|node| (node, read_trace(node))).collect();
    let node_at =
        |addr: &Value| *traces.iter().find(|(_, trace)| trace[0]["addr"] == *addr).unwrap().0;
    let mut route = Route { uses_relays: false, forwards_at_once: false, links: BTreeSet::new() };
    for (&node, trace) in &traces {
        for event in trace {
            route.uses_relays |= event["counters"]["pieces_sent"].as_u64() > Some(0);
            if event["ev"] == "send" {
                route.forwards_at_once |= event["why"] == "now";
                let peer = node_at(&event["to"]);
                route.links.insert((node.min(peer), node.max(peer)));
            }
        }
    }
    route
}

#[test]
fn nodes_without_a_list_of_links_use_relays_in_both_runtimes() {
    // In so small a cluster the writer serves everybody itself.
    let from_the_writer = BTreeSet::from([(1, 2), (1, 3), (1, 4)]);
    for runtime in ["sim", "udp"] {
        let route = trace_route(runtime, "--modes matching --topology auto");
        assert!(route.uses_relays && route.forwards_at_once, "{runtime}: {route:?}");
        assert!(route.links.is_superset(&from_the_writer), "{runtime}: {route:?}");
    }
}

#[test]
fn nodes_with_a_list_of_links_follow_it_in_both_runtimes() {
    for (flags, forwards_at_once) in [
        ("--modes matching --floor off --repair off", true),
        ("--modes thesis-matching --piggyback off --interval 100ms", false),
    ] {
        for runtime in ["sim", "udp"] {
            let route = trace_route(runtime, &format!("--topology bus {flags}"));
            let links = BTreeSet::from([(1, 2), (2, 3), (3, 4)]);
            assert_eq!(route, Route { uses_relays: false, forwards_at_once, links }, "{runtime}");
        }
    }
}

#[test]
fn classic_forwards_at_once_on_request_in_both_runtimes() {
    for (flag, expected) in [("", false), ("--immediate on", true)] {
        for runtime in ["sim", "udp"] {
            let route = trace_route(runtime, &format!("--modes classic --interval 100ms {flag}"));
            assert_eq!((route.forwards_at_once, route.uses_relays), (expected, false), "{runtime}");
        }
    }
}

#[test]
fn a_settled_cluster_sends_one_copy_into_each_region_also_with_the_preset_of_the_thesis() {
    let presets: &[&str] = if crate::is_whole() { &["thesis", "lan"] } else { &["thesis"] };
    for preset in presets {
        let flags = "--runtime sim --topology auto --nodes 90 --delay regions --modes matching \
                     --start known --warm-up 60s --messages 10 --window 1s";
        let results = run_experiment(&Dir::new("regions"), &format!("{flags} --preset {preset}"));
        let summary = &results["summary"][0];
        assert_eq!(summary["region_copies"], 17.0, "{preset}: 18 cities: {summary}");
        assert!(summary["t_full_p99_over_floor"].as_f64().unwrap() < 1.1, "{preset}: {summary}");
    }
}
