//! Files as people write them, and what comes of them.

use core::time::Duration;

use super::*;
use crate::topology::{DEGREE_MAX, NODES_MAX};

mod doubts;
mod forms;
mod lists;
mod roundtrip;
mod saved;

const PATH: &str = "links.txt";

fn graph(text: &str) -> Graph {
    ParsedNetwork::from_text(Path::new(PATH), text, Fit::default()).unwrap().graph
}

/// By the node, its neighbours.
fn lists(text: &str) -> Vec<Vec<usize>> {
    let graph = graph(text);
    (0..graph.nodes()).map(|node| graph.neighbors(node).to_vec()).collect()
}

fn refusal(text: &str) -> String {
    ParsedNetwork::from_text(Path::new(PATH), text, Fit::default()).unwrap_err().to_string()
}

fn told(text: &str) -> String {
    ParsedNetwork::from_text(Path::new(PATH), text, Fit::default()).unwrap().to_string()
}

/// `a-b` for each link, sorted, with its delay if the file has one. Nodes without a name are numbers.
fn links_of(graph: &Graph) -> Vec<String> {
    let name = |node| graph.name(node).trim_start_matches("Node").to_owned();
    let delay = |a, b| graph.delay(a, b).map(|delay| format!(" {delay:?}")).unwrap_or_default();
    let link = |(a, b)| {
        let mut names = [name(a), name(b)];
        names.sort_unstable();
        format!("{}{}", names.join("-"), delay(a, b))
    };
    let mut links: Vec<String> = graph.edges().into_iter().map(link).collect();
    links.sort_unstable();
    links
}

fn links(text: &str) -> Vec<String> {
    links_of(&graph(text))
}

fn names(text: &str) -> Vec<String> {
    let graph = graph(text);
    (0..graph.nodes()).map(|node| graph.name(node).into_owned()).collect()
}

#[test]
fn node_names_are_preserved() {
    assert_eq!(names("munich berlin\nberlin vienna\n"), ["munich", "berlin", "vienna"]);
    assert_eq!(names("2 1\n2 3\n"), ["Node1", "Node2", "Node3"]);
    assert_eq!(names("0 1\n1 2\n"), ["0", "1", "2"]);
    // Two of a name are told apart.
    let text = "# node 1: Springfield\n# node 2: Springfield\n1 2\n2 3\n";
    assert_eq!(names(text), ["Springfield (1)", "Springfield (2)", "3"]);
}

#[test]
fn delays_are_of_links_in_both_directions() {
    let ms = Duration::from_millis;
    let some = graph("a b 12ms\nb c 0.5s\nc a\na b 7\n");
    assert_eq!(some.delay(0, 1), Some(ms(12)));
    assert_eq!(some.delay(1, 0), Some(ms(12)));
    assert_eq!(some.delay(2, 1), Some(ms(500)));
    assert_eq!(some.link_without_delay(), Some((0, 2)));
    let all = graph("a b 12\nb c 5\nc a 30\n");
    assert_eq!(all.link_without_delay(), None);
    assert_eq!(all.delays_from(2), [Some(ms(17)), Some(ms(5)), Some(ms(0))]);
}

#[test]
fn conflicting_delays_of_a_link_are_reported() {
    let once = told("a b 5ms\nb a 5ms\nb a 0.005s\nb a\nb c 3\n");
    assert_eq!(once, "links.txt: 3 nodes, 2 links");
    let twice = "a b 5ms\nb a 9ms\na b 7ms\nb c 3ms\n";
    assert_eq!(links(twice), ["a-b 5ms", "b-c 3ms"]);
    let remark = "; the link of `a` and `b` has several delays or weights: the first counts";
    assert!(told(twice).ends_with(remark), "{}", told(twice));
    let more = told(&(twice.to_owned() + "c b 4ms\n"));
    assert!(
        more.contains("; 2 links have several delays or weights, such as that of `a` and"),
        "{more}"
    );
}

#[test]
fn names_come_in_the_order_of_the_file() {
    let text = "# three\n\n  munich berlin # a comment\nberlin\tvienna\nberlin munich\n";
    assert_eq!(lists(text), [vec![1], vec![0, 2], vec![1]]);
}

#[test]
fn numbers_come_in_their_own_order() {
    // 2, 7 and 10, whichever comes first.
    assert_eq!(lists("10 2\n7 2\n"), [vec![1, 2], vec![0], vec![0]]);
    // One name among them, and they are names too.
    assert_eq!(lists("10 x\n7 x\n"), [vec![1], vec![0, 2], vec![1]]);
}

#[test]
fn loops_are_left_out_and_reported() {
    let told =
        |text| ParsedNetwork::from_text(Path::new(PATH), text, Fit::default()).unwrap().to_string();
    assert_eq!(told("1 2\n2 1\n"), "links.txt: 2 nodes, 1 link");
    let line = "links.txt: 2 nodes, 1 link; a link of a node with itself was left out";
    assert_eq!(told("1 2\n2 2\n"), line);
    assert!(told("1 2\n2 2\n1 1\n").ends_with("; 2 links of nodes with themselves were left out"));
}

#[test]
fn every_mistake_names_its_line_and_its_fix() {
    let long = "x".repeat(NAME_LEN_MAX + 1);
    let hub: String = (1..=DEGREE_MAX + 1).map(|end| format!("hub {end}\n")).collect();
    let cases = [
        ("", "links.txt: contains no link: write two nodes per line, separated by blanks"),
        ("# a b\n", "links.txt: contains no link: write two nodes per line, separated by blanks"),
        (
            "1 2\n3\n",
            "links.txt:2: not two names but 1: write two nodes per line, and names with blanks or commas in quotes",
        ),
        (
            "1 2 x\n",
            "links.txt:1: not two names but 3: write two nodes per line, and names with blanks or commas in quotes",
        ),
        (
            "\n2 2\n",
            "links.txt: `2` is linked to itself, and there is no other link: write two nodes per line",
        ),
        (
            "a b\nc d\n",
            "links.txt: there is no path from `a` to `c`: add links until all nodes are connected, \
             or use the largest part with --largest-part",
        ),
        (
            "1 2\n3 4\n",
            "links.txt: there is no path from `1` to `3`: add links until all nodes are connected, \
             or use the largest part with --largest-part; \
             but if a line at the top counts nodes or links, put a `#` before it instead",
        ),
        (&format!("a {long}"), "links.txt:1: a name of 256 bytes: use 255 at most"),
        (
            &hub,
            "links.txt: `hub` has more than 64 links: leave some out, or let --links-max 64 do it",
        ),
    ];
    for (text, expected) in cases {
        assert_eq!(refusal(text).trim_end_matches(&format!("; {}", problem::FORMATS)), expected);
    }
    assert_eq!(graph(&format!("a {}", &long[1..])).nodes(), 2);
    assert_eq!(graph(&hub[..hub.rfind("hub").unwrap()]).nodes(), DEGREE_MAX + 1);
}

#[test]
fn the_number_of_nodes_is_limited() {
    let bus = |nodes: usize| -> String {
        (1..nodes).map(|node| format!("{node} {}\n", node + 1)).collect()
    };
    assert_eq!(graph(&bus(NODES_MAX)).nodes(), NODES_MAX);
    let error = refusal(&bus(NODES_MAX + 1));
    assert_eq!(error, "links.txt:65536: more than 65536 nodes: leave some out");
}

#[test]
fn the_error_for_a_missing_file_is_one_line() {
    let error = Graph::read(Path::new("/nonexistent/links.txt")).unwrap_err().to_string();
    assert!(error.starts_with("/nonexistent/links.txt: cannot be read ("), "{error}");
    assert_eq!(error.lines().count(), 1);
}

#[test]
fn written_graphs_can_be_read() {
    let temp_dir = tempfile::tempdir().unwrap();
    let path = temp_dir.path().join("links.txt");
    for (topology, nodes) in [(Topology::RandomRegular(5), 20), (Topology::Hypercube, 16)] {
        let graph = Graph::of(topology, nodes, 3).unwrap();
        std::fs::write(&path, to_edge_list(&graph)).unwrap();
        let read = Graph::read(&path).unwrap();
        assert_eq!(read.edges(), graph.edges());
        assert_eq!(read.topology().name(), "file");
        assert_eq!(read.called(topology).topology(), topology);
    }
}

#[test]
fn the_largest_part_is_used_on_request() {
    let fit = Fit { parts: Parts::Largest, ..Fit::default() };
    let read = ParsedNetwork::from_text(Path::new(PATH), "a b\nc d 3\nd e\nf g\n", fit).unwrap();
    assert_eq!(links_of(&read.graph), ["c-d 3ms", "d-e"]);
    assert_eq!(
        read.to_string(),
        "links.txt: 3 nodes, 2 links; the largest of 3 parts, 3 of 7 nodes"
    );
}

#[test]
fn limiting_links_keeps_the_network_connected() {
    // A hub, its 80 spokes in a chain: the hub needs one link alone.
    let chain: String = (1..80).map(|node| format!("n{node} n{}\n", node + 1)).collect();
    let text: String = (1..=80).map(|node| format!("hub n{node}\n")).collect::<String>() + &chain;
    for links_max in [3, 64] {
        let fit = Fit { links_max: Some(links_max), ..Fit::default() };
        let read = ParsedNetwork::from_text(Path::new(PATH), &text, fit).unwrap();
        let degrees = (0..81).map(|node| read.graph.neighbors(node).len());
        assert_eq!(degrees.max(), Some(links_max));
        assert_eq!(
            read.remarks,
            [format!("{} links were dropped: a node may have at most {links_max}", 80 - links_max)]
        );
    }
}

#[test]
fn the_error_for_an_unknown_format_names_the_supported_ones() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in [&b""[..], b"{}", b"link a b\nlink b c\n", b"\x89PNG\r\n", b"1,2 2,3 3,1\n"] {
        std::fs::write(&file, bytes).unwrap();
        let error = Graph::read(file.path()).unwrap_err().to_string();
        assert!(error.ends_with(problem::FORMATS), "{error}");
    }
}
