//! Memory that it takes to read a network follows its file, and no claim in it.

#![allow(clippy::unwrap_used, reason = "this is test code")]

use std::path::Path;

use kv_lab::topology::{Fit, ParsedNetwork};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

/// Maximum memory that a file may take beside its own text.
fn bytes_max(len: usize) -> usize {
    20 * len + (1 << 18)
}

/// What may be taken for nodes that a short file claims to have.
const CLAIMS_MAX: usize = 16 << 20;

/// A network of so many nodes with ten links for each, none of which has more than 64: each node is linked
/// with the ten next ones in a ring.
fn links(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes).flat_map(move |node| (1..=10).map(move |step| (node + 1, (node + step) % nodes + 1)))
}

fn written(nodes: usize, form: &str) -> String {
    let nodes_as = |node: fn(usize) -> String| (1..=nodes).map(node).collect::<String>();
    let links_as = |link: fn(usize, usize) -> String| {
        links(nodes).map(|(a, b)| link(a, b)).collect::<String>()
    };
    match form {
        "list" => links_as(|a, b| format!("{a} {b}\n")),
        "table" => {
            "Source;Target;Weight\n".to_owned()
                + &links_as(|a, b| format!("n{a};n{b};{},5\n", a % 100))
        }
        "GraphML" => {
            let nodes = nodes_as(|node| format!("<node id=\"{node}\"/>\n"));
            let links = links_as(|a, b| format!("<edge source=\"{a}\" target=\"{b}\"/>\n"));
            format!("<graphml><graph>{nodes}{links}</graph></graphml>")
        }
        "GML" => {
            let nodes = nodes_as(|node| format!("node [ id {node} ]\n"));
            format!(
                "graph [\n{nodes}{}]\n",
                links_as(|a, b| format!("edge [ source {a} target {b} ]\n"))
            )
        }
        "DOT" => format!("graph {{\n{}}}\n", links_as(|a, b| format!("{a}--{b}\n"))),
        _ => format!("*Vertices {nodes}\n*Edges\n{}", links_as(|a, b| format!("{a} {b}\n"))),
    }
}

/// The most bytes that the heap held while a text was read, beside what it held before.
fn peak(text: &str) -> usize {
    // The profiler records a backtrace for each allocation, and short ones cost less.
    let _profiler = dhat::Profiler::builder().testing().trim_backtraces(Some(4)).build();
    let read = ParsedNetwork::from_text(Path::new("network"), text, Fit::default());
    assert!(read.is_ok() || text.len() < 100, "{}", read.unwrap_err());
    dhat::HeapStats::get().max_bytes
}

#[test]
fn memory_is_proportional_to_the_file() {
    let forms = ["list", "table", "GraphML", "GML", "DOT", "Pajek"];
    let texts = forms.map(|form| (form, written(800, form)));
    for (form, text) in &texts {
        let taken = peak(text);
        assert!(taken <= bytes_max(text.len()), "{form}: {taken} bytes for {}", text.len());
    }
    // Claims of many nodes or links take little.
    for claim in [
        "*Vertices 65536\n*Edges\n1 2\n",
        "%%MatrixMarket matrix coordinate pattern general\n65536 65536 999999999\n1 2\n",
        "65536 1\n2\n1\n",
    ] {
        let taken = peak(claim);
        assert!(taken <= CLAIMS_MAX, "{taken} bytes for {claim}");
    }
}
