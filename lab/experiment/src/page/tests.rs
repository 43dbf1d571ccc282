//! Pages of made-up results, with histories in the proportions that modes really have.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "made-up figures are small and not negative"
)]

use std::collections::BTreeMap;

use kv_config::Mode;
use serde_json::Value;

use super::*;
use crate::conditions::{Conditions, Kill};
use crate::metrics::{ControlMessage, Delivery, NodeOutage, Receipt, SentDatagram};
use crate::report::tests::{results, run};
use crate::topology::Graph;
use crate::trace::{Saying, Why};
use crate::world::WorldPlan;

/// A page of 64 nodes and four modes has at most so many bytes, and one with all that a page may hold.
const LEN_MAX_OF_64: usize = 2_000_000;
const LEN_MAX: usize = 3_000_000;

#[test]
fn the_page_has_a_run_of_each_mode_for_each_network() {
    let results = results();
    let data = data_of(&page(&results, 10));
    let titles: Vec<&str> =
        list(&data["networks"]).iter().map(|network| network["title"].as_str().unwrap()).collect();
    assert_eq!(
        titles,
        [
            "bus: 4 nodes, 3 repeats, udp, preset lan",
            "hypercube of dimension 4: 16 nodes, 3 repeats, udp, preset lan"
        ]
    );
    for network in list(&data["networks"]) {
        let modes: Vec<&str> =
            list(&network["runs"]).iter().map(|run| run["mode"].as_str().unwrap()).collect();
        assert_eq!(modes, Mode::ALL.map(Mode::name));
    }
}

#[test]
fn the_run_with_the_median_convergence_time_is_shown() {
    // The convergence times of the made-up repeats ascend, so the second one is the median.
    let results = results();
    let shown = runs_to_show(&results);
    assert_eq!(shown.len(), 8);
    assert!(shown.iter().all(|run| run.repeat == 1));
    assert_eq!(data_of(&page(&results, 0))["networks"][0]["runs"][0]["note"], "run 2 of 3");
}

#[test]
fn with_killed_nodes_the_first_message_after_the_crashes_is_shown() {
    let message = |repeat, message: u32| {
        let figures = run(Topology::Ring, 2, Mode::Matching, repeat);
        RunFigures { delivery: Delivery { message, ..figures.delivery.clone() }, ..figures }
    };
    let runs = (0..3).flat_map(|repeat| (0..4).map(move |number| message(repeat, number)));
    let mut results = Results::new(BTreeMap::new(), vec![], runs.collect());
    let which = |results: &Results| {
        data_of(&page(results, 1))["networks"][0]["runs"][0]["note"].as_str().unwrap().to_owned()
    };
    let note = which(&results);
    assert!(note.starts_with("run 2 of 3, message ") && !note.contains("message 1 "), "{note}");
    results.header.conditions =
        Some(Conditions { messages: 4, kill: Some(Kill::Cut), ..Conditions::default() });
    assert!(which(&results).starts_with("run 2 of 3, message 1 of 4"), "{}", which(&results));
}

#[test]
fn the_link_to_the_simulator_has_the_same_network() {
    let plan = |topology, loss_ppm| {
        let mut results = one_network(topology, 2);
        let delay = Delay::None;
        results.header.world = Some(WorldPlan { seed: 1, delay, loss_ppm });
        data_of(&page(&results, 1))["networks"][0]["plan"].as_str().unwrap().to_owned()
    };
    let numbers = "&interval=200&fanout=3&repeats=4&probe=1000";
    let expected = format!("nodes=4&topology=ring&delay=none&loss=0{numbers}");
    assert_eq!(plan(Topology::Ring, 0), expected);
    let drawn = plan(Topology::RandomRegular(3), 100_000);
    let links = "1.2_1.3_1.4_2.3_2.4_3.4";
    assert_eq!(drawn, format!("nodes=4&topology={links}&delay=none&loss=0.1{numbers}"));
    let played: rumormill_sim::play::Plan = drawn.parse().unwrap();
    assert_eq!(played.network.loss.as_per_million(), 100_000);
}

#[test]
fn the_answers_stand_above_the_replay() {
    let page = page(&results(), 0);
    let (top, _) = page.split_once("<header>").unwrap();
    assert!(top.contains("<h2>hypercube 4: How fast is each mode?</h2>\n<ul>\n<li>matching ("));
    assert!(top.contains("<li>hypercube 4: matching is faster than thesis-classic by "));
}

#[test]
fn the_page_shows_both_plots_of_each_network() {
    let page = page(&results(), 10);
    assert_eq!(page.matches("<svg width=\"900\"").count(), 2 * 2);
    assert!(!page.contains("further plots"));
}

#[test]
fn the_same_results_give_the_same_page() {
    assert_eq!(page(&results(), 10), page(&results(), 10));
}

#[test]
fn the_page_loads_no_other_files() {
    let page = page(&results(), 10);
    for word in ["http:", "https:", "src=", "@import", "url(", "fetch(", "import("] {
        assert!(!page.contains(word), "{word}");
    }
    assert!(page.contains("default-src 'none'"));
}

#[test]
fn names_are_escaped_in_scripts_and_text() {
    let results = one_network(Topology::Bus, 1);
    let shown: Vec<Shown<'_>> = runs_to_show(&results)
        .into_iter()
        .map(|figures| {
            let mut history = made_up(figures, 1);
            history.names[1] = "</script><b>{{data}}&\"'".to_owned();
            Shown { figures, history, graph: graph_of(figures) }
        })
        .collect();
    let page = render(&results, &shown);
    assert_eq!(page.matches("</script").count(), 3, "those of the page");
    assert_eq!(data_of(&page)["networks"][0]["names"]["1"], "</script><b>{{data}}&\"'");
    assert_eq!(escaped("<a href='\"&'>"), "&lt;a href=&apos;&quot;&amp;&apos;&gt;");
    assert_eq!(escaped("\u{202e}evil\n"), "\\u{202e}evil\n", "or it reads `live`");
}

#[test]
fn four_modes_on_sixty_four_nodes_fit_their_two_megabytes() {
    // Twice the datagrams that the greediest mode sends in the whole window of its preset.
    for topology in Topology::ORIGINAL {
        let page = page(&one_network(topology, 6), 5_000);
        assert!(page.len() <= LEN_MAX_OF_64, "{topology}: {}", page.len());
    }
}

#[test]
fn the_largest_page_keeps_its_limit_and_names_omitted_runs() {
    // Sixteen runs of 1024 nodes are all that may be shown; the dimension above is too large.
    let mut runs = Vec::new();
    for preset in [kv_config::Preset::Lan, kv_config::Preset::Wan] {
        for (topology, dim) in [
            (Topology::Hypercube, 10),
            (Topology::Ring, 10),
            (Topology::Bus, 10),
            (Topology::Bus, 11),
        ] {
            runs.extend(Mode::ALL.map(|mode| RunFigures { preset, ..run(topology, dim, mode, 0) }));
        }
    }
    let results = Results::new(BTreeMap::new(), vec![], runs);
    // Everything said twice over, and every other node dies one after the other.
    let dying = |place: usize| {
        let from_ns = i64::try_from(place).unwrap() * 1_000_000;
        NodeOutage { place, from_ns, until_ns: None }
    };
    let shown: Vec<Shown<'_>> = runs_to_show(&results)
        .into_iter()
        .map(|figures| Shown {
            figures,
            history: History {
                outages: (1..figures.nodes as usize).step_by(2).map(dying).collect(),
                ..made_up(figures, 20_000)
            },
            graph: graph_of(figures),
        })
        .collect();
    let page = render(&results, &shown);
    assert!(page.len() <= LEN_MAX, "{}", page.len());
    assert!(page.len() >= LEN_MAX / 2, "the limit says little: {}", page.len());
    let runs: usize =
        list(&data_of(&page)["networks"]).iter().map(|network| list(&network["runs"]).len()).sum();
    assert_eq!(runs, 16);
    assert!(page.contains("Not replayed, or not in every mode"), "said openly");
    assert!(page.contains("bus: 2048 nodes"));
}

#[test]
fn results_without_a_trace_still_have_their_tables() {
    let page = render(&results(), &[]);
    assert_eq!(data_of(&page)["networks"], serde_json::json!([]));
    assert_eq!(page.matches("scope=\"rowgroup\"").count(), 2 * 2);
}

/// A page of results whose runs sent so many datagrams.
fn page(results: &Results, datagrams: u64) -> String {
    let shown: Vec<Shown<'_>> = runs_to_show(results)
        .into_iter()
        .map(|figures| Shown {
            figures,
            history: made_up(figures, datagrams),
            graph: graph_of(figures),
        })
        .collect();
    render(results, &shown)
}

fn graph_of(figures: &RunFigures) -> Graph {
    Graph::of(figures.topology, figures.nodes as usize, 0).unwrap()
}

fn one_network(topology: Topology, dim: u32) -> Results {
    let runs = Mode::ALL.map(|mode| run(topology, dim, mode, 0)).to_vec();
    Results::new(BTreeMap::new(), vec![], runs)
}

/// Each node gets the rumour from the one before, and all of them send all the time.
fn made_up(figures: &RunFigures, datagrams: u64) -> History {
    let nodes = figures.nodes as usize;
    let t_ns = |node: usize| (figures.receipts_ms[node - 1] * 1e6) as u64;
    let receipt =
        |node| Receipt { t_ns: t_ns(node), node, from: Some(node - 1), hop: Some(node as u32) };
    let last_ns = t_ns(nodes - 1);
    let sent = |number: u64| SentDatagram {
        t_ns: last_ns / datagrams * number,
        from: number as usize % nodes,
        to: Some((number as usize + 1) % nodes),
        why: Why::Tick,
        copies: 62,
    };
    let told = |number: u64| ControlMessage {
        t_ns: last_ns / datagrams * number,
        from: number as usize % nodes,
        to: Some((number as usize * 5 + 2) % nodes),
        saying: Saying::IHave,
    };
    History {
        names: (1..=nodes).map(|number| format!("Node{number}")).collect(),
        creator: 0,
        receipts: (1..nodes).map(receipt).collect(),
        sent: (0..datagrams).map(sent).collect(),
        told: (0..datagrams).map(told).collect(),
        outages: vec![],
    }
}

fn data_of(page: &str) -> Value {
    let (_, rest) = page.split_once("id=\"data\">").unwrap();
    serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
}

fn list(value: &Value) -> &Vec<Value> {
    value.as_array().unwrap()
}
