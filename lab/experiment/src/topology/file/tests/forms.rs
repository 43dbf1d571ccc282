//! Forms of other programs.

use super::{links, lists, names, refusal, told};
use crate::topology::{Plan, Ports, Topology, to_ini, to_toml};

const GRAPHML: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<graphml xmlns="http://graphml.graphdrawing.org/xmlns">
  <key id="d0" for="node" attr.name="label" attr.type="string"/>
  <key id="d1" for="edge" attr.name="delay_us" attr.type="double"/>
  <graph edgedefault="directed">
    <node id="n0"><data key="d0">Wien &amp; &#77;ore</data></node>
    <node id="n1"><data key="d0">Graz</data></node>
    <node id="n2"/>
    <edge source="n0" target="n1"><data key="d1">1500</data></edge>
    <edge source="n2" target="n1"/>
  </graph>
</graphml>"#;

const GML: &str = r#"Creator "somebody"
graph
[
  directed 0
  node [ id 0 label "Wien &amp; More" graphics [ x 1 label "x" ] ]
  node [ id 1 label "Graz" ]
  node [ id 7 ]
  edge [ source 0 target 1 latency 1.5 ]
  edge [ source 7 target 1 ]
]"#;

#[test]
fn graphml_has_labels_and_data() {
    assert_eq!(names(GRAPHML), ["Wien & More", "Graz", "n2"]);
    assert_eq!(links(GRAPHML), ["Graz-Wien & More 1.5ms", "Graz-n2"]);
    for (from, to, error) in [
        ("</graphml>", "", "links.txt:12: no valid GraphML: it ends too early"),
        ("target=\"n1\"/>", "/>", "links.txt:10: no valid GraphML: `<edge>` lacks `target`"),
        (
            "source=\"n2\"",
            "source=\"n9\"",
            "links.txt:12: a link refers to `n9`, which does not exist",
        ),
        ("id=\"n2\"", "id=\"n1\"", "links.txt:8: `n1` is declared twice"),
        ("</node>", "</nod>", "links.txt:6: no valid GraphML"),
    ] {
        let text = refusal(&GRAPHML.replacen(from, to, 1));
        assert!(text.starts_with(error), "{text}");
    }
}

#[test]
fn gml_has_labels_and_values() {
    assert_eq!(names(GML), ["Wien & More", "Graz", "7"]);
    assert_eq!(links(GML), ["7-Graz", "Graz-Wien & More 1.5ms"]);
    assert!(refusal(GML.trim_end_matches(']')).contains("no valid GML: it ends too early"));
    assert!(
        refusal(&GML.replace("id 7", "x 7")).starts_with("links.txt:7: no valid GML: a node lacks")
    );
}

#[test]
fn dot_has_chains_groups_and_attributes() {
    let text = r#"/* a network */
        digraph "G" {
            rankdir=LR; node [shape=box]; edge [weight=2]
            a -> b -> c [label="x", delay="3ms"];   // a chain
            c -> { d e }
            subgraph cluster_0 { label="s"; f -> g }
            "New \"York\"":n -> a:s [weight=1,5]
            f -> e
            g [label="Gate\n7"]; b [label="\N"];
        }"#;
    let expected = ["Gate 7-f", "New \"York\"-a 1ms", "a-b 3ms", "b-c 3ms", "c-d", "c-e", "e-f"];
    assert_eq!(links(text), expected);
    assert_eq!(links("strict graph { a -- b -- c; c--a }"), ["a-b", "a-c", "b-c"]);
    assert_eq!(links("graph\n{\n{a b} -- {c d}\n}"), ["a-c", "a-d", "b-c", "b-d"]);
    assert!(refusal("graph { a -- b").contains("no valid DOT: it ends too early"));
    assert!(refusal("graph { a -- b } graph { c -- d }").contains("DOT with several graphs"));
    assert!(refusal("graph { a -- -- b }").starts_with("links.txt:1: no valid DOT: "));
}

#[test]
fn pajek_has_numbers_with_labels() {
    let text =
        "*Vertices 3\n1 \"a x\" 0.1 0.2\n2 b\n3 \"c\"\n*Edges 3\n1 2 5\n2 3\n*Arcs\n3 1\n2 1\n";
    assert_eq!(links(text), ["a x-b 5ms", "a x-c", "b-c"]);
    assert_eq!(
        links("% x\n*network n\n*vertices 4\n*edgeslist\n1 2 3\n4 3\n"),
        ["1-2", "1-3", "3-4"]
    );
    assert!(refusal("*Vertices 2\n*Edges\n1 3\n").starts_with("links.txt:3: a link refers to `3`"));
    assert!(
        refusal("*Vertices 2\n*Matrix\n0 1\n1 0\n").contains("is Pajek's `*Matrix`, which is not")
    );
    assert!(refusal("*Vertices 99999999\n").contains("more than 65536 nodes"));
}

#[test]
fn matrix_market_has_a_link_for_each_entry() {
    let text = "%%MatrixMarket matrix coordinate real symmetric\n% x\n3 3 2\n2 1 0.5\n3 2 2\n";
    assert_eq!(links(text), ["1-2 500µs", "2-3 2ms"]);
    assert_eq!(
        links("%%matrixmarket matrix coordinate pattern general\n2 2 2\n1 2\n2 1\n"),
        ["1-2"]
    );
    assert!(
        refusal(&text.replace("3 3 2", "3 3 9"))
            .contains("2 entries instead of 9: is the file whole?")
    );
    assert!(refusal(&text.replace("3 3 2", "3 4 2")).contains("3 rows and 4 columns"));
    assert!(
        refusal("%%MatrixMarket matrix array real general\n1 1\n0\n")
            .contains("`array`, which is not")
    );
}

#[test]
fn metis_has_the_neighbours_of_each_node_in_its_line() {
    let text = "4 5\n2 3 4\n1 3\n1 2 4\n1 3\n";
    assert_eq!(links(text), ["1-2", "1-3", "1-4", "2-3", "3-4"]);
    assert_eq!(told(text), "links.txt: 4 nodes, 5 links");
    assert_eq!(links(&format!("{text}\n\n")), links(text));
    let weighted = refusal("3 2 1\n2 7\n1 7 3 9\n2 9\n");
    assert!(weighted.contains("is METIS with a third number behind the counts"), "{weighted}");
}

#[test]
fn a_configuration_file_has_the_links_of_its_nodes() {
    let hosts = ["10.0.0.1", "10.0.0.2"].map(|host| host.parse().unwrap());
    let plan = Plan::new(Topology::Hypercube, 3, &hosts, Ports::default()).unwrap();
    for text in [to_toml(&plan), to_ini(&plan)] {
        assert_eq!(
            names(&text),
            ["Node1", "Node2", "Node3", "Node4", "Node5", "Node6", "Node7", "Node8"]
        );
        assert_eq!(lists(&text)[0], [1, 2, 6], "{text}");
        assert_eq!(told(&text), "links.txt: 8 nodes, 12 links");
    }
    let part = to_ini(&plan).split_once("[Node3]").unwrap().0.to_owned();
    let refused = refusal(&part);
    assert!(
        refused.contains("for `kv-demo node --config`, and no network: `Node1` is linked"),
        "{refused}"
    );
    let broken = refusal(&to_toml(&plan).replace("neighbors = [", "neighbors = "));
    assert!(broken.starts_with("links.txt: no valid configuration file: line 9"), "{broken}");
}

#[test]
fn unsupported_formats_are_named() {
    for (text, form) in [
        ("{\"nodes\": []}", "JSON"),
        ("[[0, 1], [1, 2]]", "JSON or a list of a program"),
        ("<?xml version=\"1.0\"?>\n<gexf version=\"1.3\"/>", "GEXF"),
        ("<!DOCTYPE html><html></html>", "a web page"),
        ("<svg/>", "XML other than GraphML"),
        (">>graph6<<D?{", "graph6"),
        ("c x\np edge 2 1\ne 1 2\n", "DIMACS"),
        ("1 First\n2 Second\n#\n1 2\n", "the Trivial Graph Format"),
        ("nodedef>name VARCHAR\n", "GDF"),
    ] {
        let expected =
            format!("links.txt: is {form}, which is not supported: convert it; the supported");
        assert!(refusal(text).starts_with(&expected), "{}", refusal(text));
    }
}
