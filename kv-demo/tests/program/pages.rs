//! Content of the page of a simulated experiment: receipts, copies, repairs, crashes.

use std::collections::BTreeSet;

use crate::common::{Dir, binary};
use serde_json::Value;

/// An event of a film: kind, time and four more numbers, as in `rumormill_sim::play`.
type Event = [u32; 6];
const LOST: u32 = u32::MAX;

/// The networks that a page shows.
pub(crate) fn recorded(page: &str) -> Value {
    let (_, rest) = page.split_once("id=\"data\">").unwrap();
    let mut data: Value = serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap();
    data["networks"].take()
}

/// Events of a run on a page.
pub(crate) fn film(run: &Value) -> Vec<Event> {
    let numbers: Vec<u32> = serde_json::from_value(run["film"].clone()).unwrap();
    numbers.as_chunks().0.to_vec()
}

/// Nodes that received the message, without its writer.
pub(crate) fn receivers(film: &[Event]) -> BTreeSet<u32> {
    film.iter().filter(|event| event[0] == 0).skip(1).map(|event| event[2]).collect()
}

/// The run on the page of an experiment with one repeat in mode matching, on warm trees with 10 ms on each link.
fn run_of(test: &str, flags: &[&str]) -> Value {
    let dir = Dir::new(test);
    let fixed = ["experiment", "--runtime", "sim", "--modes", "matching", "--repeat", "1"];
    let warm = ["--delay", "uniform:10", "--warm", "3", "--out"];
    let output = binary().args(fixed).args(flags).args(warm).arg(dir.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
    recorded(&page)[0]["runs"][0].take()
}

/// Load, copies and flight time of each datagram sent.
fn flights(film: &[Event]) -> Vec<(u32, u32, Option<u32>)> {
    let sent = film.iter().filter(|event| event[0] == 1);
    sent.map(|&[_, at, _, load, copies, arrives]| {
        (load, copies, (arrives != LOST).then(|| arrives - at))
    })
    .collect()
}

#[test]
fn a_warm_tree_brings_a_copy_to_each_and_repairs_nothing() {
    let run = run_of("lazy", &["--topology", "hypercube", "--dim", "3", "--floor", "off"]);
    let film = film(&run);
    assert_eq!(receivers(&film).len(), 7);
    let flights = flights(&film);
    let [at_once, words] = [1, 4].map(|load| flights.iter().filter(|one| one.0 == load).count());
    assert_eq!((at_once, at_once + words), (7, flights.len()), "{flights:?}");
    assert!((5..=10).contains(&words), "one or two ids along each other link: {flights:?}");
    assert!(flights.iter().all(|one| one.2 == Some(10_000)), "{flights:?}");
}

#[test]
fn the_death_of_a_cut_vertex_shows_with_its_losses_and_its_repair() {
    let flags = ["--topology", "bus", "--nodes", "8", "--kill", "cut", "--messages", "3"];
    let run = run_of("cut-page", &[&flags[..], &["--loss", "10%"]].concat());
    assert_eq!(run["note"], "message 1 of 3", "the first after the death");
    let film = film(&run);
    let down: Vec<&Event> = film.iter().filter(|event| event[0] == 2).collect();
    let [&[_, 0, dead, 2, ..]] = down[..] else { panic!("one, from the beginning: {down:?}") };
    let others: BTreeSet<u32> = (1..8).filter(|node| *node != dead).collect();
    assert_eq!(receivers(&film), others, "the floor and repairs lead around");
    let flights = flights(&film);
    assert!(flights.iter().any(|one| one.0 == 1 && one.2.is_none()), "lost on the dead");
    assert!(flights.iter().any(|one| one.0 == 3 && one.2.is_some()), "repaired: {flights:?}");
}

#[test]
fn churned_nodes_are_down_for_a_while() {
    // Two or three of 32 are down at any time.
    let flags = ["--topology", "ring", "--nodes", "32", "--churn", "100%/min", "--messages", "5"];
    let film = film(&run_of("churn-page", &flags));
    let changes = |state: u32| film.iter().filter(move |event| event[0] == 2 && event[3] == state);
    assert!(changes(2).count() > 0 && changes(2).count() == changes(0).count());
    assert!(changes(2).all(|event| event[2] != 0), "the creator never dies");
}

#[test]
fn the_page_to_play_with_is_written_where_it_is_wanted() {
    let dir = Dir::new("play");
    let file = dir.path().join("play.html");
    let output = binary().args(["play", "--out"]).arg(&file).output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty());
    let page = std::fs::read_to_string(&file).unwrap();
    assert!(page.starts_with("<!doctype html>") && page.contains("id=\"data\">null<"));
    let text = crate::common::refusal(binary().args(["play", "--out", "/nonexistent/play.html"]));
    assert!(text.contains("/nonexistent/play.html"), "{text}");
}

#[test]
fn people_find_the_names_and_delays_of_their_file() {
    let dir = Dir::new("names-page");
    let links = "berlin munich 6ms\nmunich vienna 5ms\nvienna rome 9ms\n";
    let file = format!("file:{}", dir.file("cities.txt", links).display());
    let results = |flags: &[&str], out: &str| -> (Value, String) {
        let mut experiment = binary();
        let out = dir.path().join(out);
        let all = ["experiment", "--runtime", "sim", "--delay", "file", "--topology", &file];
        experiment.args(all).args(["--modes", "matching", "--repeat", "1", "--horizon", "2s"]);
        let output = experiment.args(["--format", "json", "--out"]).arg(&out).args(flags).output();
        let page = std::fs::read_to_string(out.join("report.html")).unwrap();
        (serde_json::from_slice(&output.unwrap().stdout).unwrap(), page)
    };
    let (all, page) = results(&[], "all");
    assert_eq!(all["runs"][0]["receipts_ms"], serde_json::json!([6.0, 11.0, 20.0]));
    assert!(page.contains(r#""names":{"0":"berlin","1":"munich","2":"vienna","3":"rome"}"#));
    let faults = ["--kill", "cut", "--floor", "off", "--repair", "off"];
    let (cut, page) = results(&faults, "cut");
    let unreached = cut["runs"][0]["unreached"].as_str().unwrap();
    assert!(
        unreached.starts_with("of 2 parts, cut off: ") && unreached.contains("rome"),
        "{unreached}"
    );
    assert!(page.contains(unreached));
}

#[test]
fn the_suite_is_misled_neither_by_the_order_of_the_starts_nor_by_its_window() {
    let dir = Dir::new("suite-page");
    let run = |words: &str| {
        let output = binary().args(words.split(' ')).arg(dir.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout).unwrap();
        let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
        (text.split_whitespace().collect::<Vec<_>>().join(" "), page)
    };
    let (text, page) = run(
        "experiment --suite thesis --topology bus --dim 4 --modes classic,thesis-matching --out",
    );
    // In both modes, each of the 16 nodes sends 20 copies in the end.
    for words in ["classic is faster:", "The numbers of copies are equal:", " 320 copies in "] {
        assert!(page.contains(words), "{words}: {page}");
    }
    for words in ["thesis-matching classic bus 16 +", " % equal -", " 320 copies"] {
        assert!(text.contains(words), "{words}: {text}");
    }
    assert!(!text.contains("order of the starts"), "{text}");
    assert_eq!(run("report"), (text, page));
}
