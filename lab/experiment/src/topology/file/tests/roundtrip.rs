//! Any network, written in each form, reads back as itself.

use core::fmt::Write as _;
use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{graph, links_of};
use crate::topology::to_edge_list;

/// A connected network: names, and links with delays in milliseconds.
#[derive(Clone, Debug)]
struct Network {
    names: Vec<String>,
    links: Vec<(usize, usize, u32)>,
}

impl Network {
    fn links(&self) -> Vec<String> {
        let link = |&(a, b, ms): &(usize, usize, u32)| {
            let mut names = [&*self.names[a], &*self.names[b]];
            names.sort_unstable();
            format!("{} {ms}ms", names.join("-"))
        };
        let mut links: Vec<String> = self.links.iter().map(link).collect();
        links.sort_unstable();
        links
    }

    /// A line for each link, of its two nodes and its delay.
    fn lines(&self, line: impl Fn(&str, &str, u32) -> String) -> String {
        self.links
            .iter()
            .map(|&(a, b, ms)| line(&self.names[a], &self.names[b], ms) + "\n")
            .collect()
    }

    /// The same for forms that number their nodes.
    fn numbered(
        &self,
        node: impl Fn(usize, &str) -> String,
        link: impl Fn(usize, usize, u32) -> String,
    ) -> [String; 2] {
        let nodes =
            self.names.iter().enumerate().map(|(at, name)| node(at + 1, name) + "\n").collect();
        [nodes, self.links.iter().map(|&(a, b, ms)| link(a + 1, b + 1, ms) + "\n").collect()]
    }
}

/// Names with anything in them that separates or begins something in some form.
fn name() -> impl Strategy<Value = String> {
    let odd = prop_oneof![
        Just("source"),
        Just("target"),
        Just("graph"),
        Just("node"),
        Just("*Edges"),
        Just("%x"),
        Just("#5"),
        Just("a,b"),
        Just("x;y"),
        Just("New York"),
        Just("O'Hare"),
        Just("the \"hub\""),
        Just("{1}"),
        Just("(a) b"),
        Just("1: 2"),
        Just("a -> b"),
        Just("a - b"),
        Just("<b>"),
        Just("R&D"),
        Just("a|b"),
        Just("[x]"),
        Just("0,5"),
        Just("München"),
        Just("図一"),
        Just("//x"),
        Just("--"),
        Just("12ms"),
        Just("-1"),
    ];
    prop_oneof![
        odd.prop_map(str::to_owned),
        "[a-zA-Z][a-z0-9_.-]{0,6}",
        "[a-z0-9 ,;:#%'(){}<>&|=+*/-]{0,8}[a-z]"
    ]
    .prop_map(|name| name.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn network() -> impl Strategy<Value = Network> {
    let names =
        proptest::collection::btree_set(name(), 3..12).prop_map(Vec::from_iter).prop_shuffle();
    let random = proptest::collection::vec((any::<u16>(), any::<u16>(), 1_u32..500), 11..25);
    (names, random).prop_map(|(names, random)| {
        let nodes = names.len();
        let mut links = Vec::new();
        let mut known = BTreeSet::new();
        for (at, (a, b, ms)) in (1..).zip(random) {
            // The first ones make a tree, so that all hang together.
            let a = if at < nodes { at } else { usize::from(a) % nodes };
            let b = usize::from(b) % if at < nodes { at } else { nodes };
            if a != b && known.insert((a.min(b), a.max(b))) {
                links.push((a, b, ms));
            }
        }
        Network { names, links }
    })
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn xml(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

#[track_caller]
fn assert_reads_back(text: &str, network: &Network) {
    let read = graph(text);
    assert_eq!(links_of(&read), network.links(), "{text}");
    assert_eq!(read.nodes(), network.names.len());
    // And once more as we write it ourselves.
    assert_eq!(links_of(&graph(&to_edge_list(&read))), network.links(), "{text}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 100 } else { 20 }))]

    #[test]
    fn as_a_list_or_a_table(network in network()) {
        let q = quoted;
        for text in [
            network.lines(|a, b, ms| format!("{} {} {ms}", q(a), q(b))),
            network.lines(|a, b, ms| format!("{}\t{}\t{ms}ms", q(a), q(b))),
            network.lines(|a, b, ms| format!("{},{},{ms}", q(a), q(b))),
            network.lines(|a, b, ms| format!("{} {} {{'delay': {ms}, 'x': 1}}", q(a), q(b))),
            "Weight;Target;Source;Label\n".to_owned()
                + &network.lines(|a, b, ms| format!("{ms},0;{};{};x - y", q(a), q(b))),
        ] {
            assert_reads_back(&text, &network);
        }
    }

    #[test]
    fn as_a_language(network in network()) {
        let [nodes, links] = network.numbered(
            |id, name| format!("<node id=\"n{id}\"><data key=\"l\">{}</data></node>", xml(name)),
            |a, b, ms| format!("<edge source=\"n{a}\" target=\"n{b}\"><data key=\"w\">{ms}</data></edge>"),
        );
        let keys = "<key id=\"l\" attr.name=\"label\"/><key id=\"w\" attr.name=\"weight\"/>";
        assert_reads_back(&format!("<graphml>{keys}<graph>{nodes}{links}</graph></graphml>"), &network);
        let [nodes, links] = network.numbered(
            |id, name| format!("node [ id {id} label \"{}\" ]", xml(name)),
            |a, b, ms| format!("edge [ source {a} target {b} weight {ms} ]"),
        );
        assert_reads_back(&format!("graph [\n{nodes}{links}]\n"), &network);
        let id = |name: &str| format!("\"{}\"", name.replace('"', "\\\""));
        let links = network.lines(|a, b, ms| format!("{} -- {} [weight={ms}]", id(a), id(b)));
        assert_reads_back(&format!("graph {{\n{links}}}\n"), &network);
        let [nodes, links] = network.numbered(
            |id, name| format!("{id} {}", quoted(name)),
            |a, b, ms| format!("{a} {b} {ms}"),
        );
        assert_reads_back(&format!("*Vertices {}\n{nodes}*Edges\n{links}", network.names.len()), &network);
    }

    #[test]
    fn as_numbers(mut network in network()) {
        let nodes = network.names.len();
        network.names = (1..=nodes).map(|node| node.to_string()).collect();
        let [_, links] = network.numbered(|_, _| String::new(), |a, b, ms| format!("{a} {b} {ms}"));
        let banner = "%%MatrixMarket matrix coordinate integer symmetric";
        let text = format!("{banner}\n{nodes} {nodes} {}\n{links}", network.links.len());
        assert_reads_back(&text, &network);
    }

    #[test]
    fn as_lists_of_neighbours(network in network()) {
        // Once with both ends of each link, once with one of them, as NetworkX writes it.
        let written = |other_too: fn(usize, usize) -> bool| {
            let mut text = String::new();
            for (node, name) in network.names.iter().enumerate() {
                write!(text, "{}", quoted(name)).unwrap();
                for &(a, b, _) in &network.links {
                    let other = if a == node { Some(b) } else { (b == node).then_some(a) };
                    if let Some(other) = other.filter(|&other| other_too(node, other)) {
                        write!(text, " {}", quoted(&network.names[other])).unwrap();
                    }
                }
                text.push('\n');
            }
            text
        };
        let without_delays = Network {
            links: network.links.iter().map(|&(a, b, _)| (a, b, 0)).collect(),
            ..network.clone()
        };
        for text in [written(|_, _| true), written(|node, other| node < other)] {
            let mut links: Vec<String> =
                links_of(&graph(&text)).into_iter().map(|link| link + " 0ms").collect();
            links.sort_unstable();
            prop_assert_eq!(links, without_delays.links(), "{}", text);
        }
    }
}
