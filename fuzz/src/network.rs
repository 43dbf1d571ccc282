//! Files with networks, in all forms that `kv-demo` reads.
//!
//! This needs the program's libraries and so is no module of the crate, whose checks use the core alone. The
//! fuzzer's target and a test of `kv-lab` include it.

use std::collections::BTreeSet;
use std::path::Path;

use kv_lab::topology::{DEGREE_MAX, Fit, Graph, ParsedNetwork, Parts, to_edge_list};
use kv_terminal::text_file;

/// A file: it is read or refused in one line, and what was read is a network that reads back.
pub fn network(bytes: &[u8]) {
    let Ok(text) = text_file::decode(bytes.to_vec()) else { return };
    let read = |text: &str, fit| ParsedNetwork::from_text(Path::new("network.txt"), text, fit);
    let lenient = Fit { parts: Parts::Largest, links_max: Some(DEGREE_MAX) };
    match (read(&text, Fit::default()), read(&text, lenient)) {
        (Ok(strict), Ok(lenient)) => {
            assert_eq!(strict.graph, lenient.graph, "nothing had to be left out");
            assert_eq!(strict.remarks, lenient.remarks);
            check(&strict.graph);
            assert_eq!(strict.to_string().lines().count(), 1);
            let written = read(&to_edge_list(&strict.graph), Fit::default());
            assert_eq!(written.expect("what we write we read").graph, strict.graph);
        }
        (Err(error), Ok(lenient)) => {
            assert_eq!(error.to_string().lines().count(), 1, "{error}");
            check(&lenient.graph);
        }
        (Err(error), Err(_)) => assert_eq!(error.to_string().lines().count(), 1, "{error}"),
        (Ok(_), Err(error)) => panic!("refused only when less is asked for: {error}"),
    }
}

fn check(graph: &Graph) {
    assert!(graph.nodes() >= 2);
    assert_eq!(graph.parts(|_| true).len(), 1, "all hang together");
    let names: BTreeSet<_> = (0..graph.nodes()).map(|node| graph.name(node)).collect();
    assert_eq!(names.len(), graph.nodes(), "names are unique");
    assert!(!names.iter().any(|name| name.is_empty() || name.contains(char::is_control)));
    for node in 0..graph.nodes() {
        let neighbors = graph.neighbors(node);
        assert!(neighbors.len() <= DEGREE_MAX && neighbors.is_sorted_by(|a, b| a < b));
        for &other in neighbors {
            assert!(other != node && graph.neighbors(other).contains(&node));
            assert_eq!(graph.delay(node, other), graph.delay(other, node));
        }
    }
}
