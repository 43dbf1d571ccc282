//! Generates `docs/reference/metrics.md` from the `HELP` and `TYPE` lines of a node and of a cell's servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::SocketAddr;

use crate::common::{Cell, Dir, Node, free_ports, strict_http, wait_for};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
/// If this variable is set, the test rewrites the page.
const REWRITE: &str = "RUMORMILL_REWRITE";

const INTRODUCTION: &str = "\
# Metrics

This page lists every metric that nodes and the servers of a cell export at `GET /metrics`, in Prometheus' text format.
[Warning signs](diagnosis.md#metrics) says which metrics to watch and what to do about them, and
[Deploy](../how-to/deploying.md#monitoring) sets up Prometheus.

- Every name has the prefix `rumormill_`, which the tables omit.
- A counter starts at 0 when the process starts.
- A histogram has buckets from 0.5 ms to 10 s, and the usual `_bucket`, `_sum` and `_count` series.
- A node exports the `redis_` metrics only if it was started with `--resp`.
- A cell's server reports its own view, so its metrics are also available without a quorum.

The page is generated from the program's `HELP` and `TYPE` lines. After you change a metric, rewrite the page with
`RUMORMILL_REWRITE=1 cargo test --workspace --test program metrics_reference`.
";

/// The sections of the page, each with the prefixes of its metrics. The last section takes all other metrics.
const SECTIONS: [(&str, &[&str]); 5] = [
    ("The process", &["build_info", "access_", "audit_", "connections_", "log_", "tls_"]),
    ("The nodes' store and services", &["kv_", "services"]),
    ("Cells", &["cell_"]),
    ("Redis", &["redis_"]),
    ("Gossip", &[""]),
];

#[derive(Default)]
struct Metric {
    kind: String,
    help: String,
    labels: BTreeSet<String>,
    exporters: Vec<&'static str>,
}

/// Returns the metrics of a process, as soon as they contain `sample`.
fn scrape(http: SocketAddr, sample: &str) -> String {
    wait_for(sample, || {
        let mut response = strict_http().get(format!("http://{http}/metrics")).call().ok()?;
        response.body_mut().read_to_string().ok().filter(|text| text.contains(sample))
    })
}

fn add_metrics(metrics: &mut BTreeMap<String, Metric>, exporter: &'static str, text: &str) {
    let mut name = "";
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP rumormill_") {
            let help;
            (name, help) = rest.split_once(' ').unwrap();
            assert!(help.ends_with('.'), "{name} needs an explanation");
            let metric = metrics.entry(name.to_owned()).or_default();
            metric.exporters.push(exporter);
            if metric.help.is_empty() {
                help.clone_into(&mut metric.help);
            }
            continue;
        }
        assert!(
            line.contains(&format!("rumormill_{name}")),
            "this metric has no HELP line: {line}"
        );
        let metric = metrics.get_mut(name).unwrap();
        if line.starts_with("# TYPE ") {
            line.rsplit(' ').next().unwrap().clone_into(&mut metric.kind);
        } else if let Some((_, labels)) = line.split_once('{') {
            let labels = labels.split(',').filter_map(|label| Some(label.split_once('=')?.0));
            metric.labels.extend(labels.filter(|&label| label != "le").map(|it| format!("`{it}`")));
        }
    }
}

fn render(mut metrics: BTreeMap<String, Metric>) -> String {
    let mut page = INTRODUCTION.to_owned();
    for (heading, prefixes) in SECTIONS {
        let head = "| name | type | labels | exported by | meaning |\n|---|---|---|---|---|";
        writeln!(page, "\n## {heading}\n\n{head}").unwrap();
        metrics.retain(|name, Metric { kind, help, labels, exporters }| {
            let is_in_section = prefixes.iter().any(|prefix| name.starts_with(prefix));
            if is_in_section {
                let labels = labels.iter().cloned().collect::<Vec<_>>().join(", ");
                let exporters = exporters.join(", ");
                writeln!(page, "| `{name}` | {kind} | {labels} | {exporters} | {help} |").unwrap();
            }
            !is_in_section
        });
    }
    page
}

#[test]
fn the_page_lists_the_metrics_of_the_program() {
    let (dir, other_dir, port) = (Dir::new("metrics-a"), Dir::new("metrics-b"), free_ports(7));
    let [gossip, http, other_gossip, other_http, redis, other_redis, node_redis] =
        [0, 1, 2, 3, 4, 5, 6].map(|offset| format!("127.0.0.1:{}", port + offset));
    let leader = Cell::start_at(&dir, "a", &gossip, &http, &["--expect", "1", "--resp", &redis]);
    // Only a leader with a follower has samples of the followers' lag, and so shows their label.
    let flags = ["--join", &gossip, "--resp", &other_redis];
    let _follower = Cell::start_at(&other_dir, "b", &other_gossip, &other_http, &flags);
    let data_dir = dir.path().join("node");
    let node =
        Node::start(&dir, "n", &["--resp", &node_redis, "--data-dir", data_dir.to_str().unwrap()]);

    let mut metrics = BTreeMap::new();
    add_metrics(&mut metrics, "node", &scrape(node.http, "rumormill_services "));
    add_metrics(&mut metrics, "cell", &scrape(leader.http, "cell_follower_lag_entries{"));
    let page = render(metrics);
    if std::env::var_os(REWRITE).is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(PAGE).is_ok_and(|text| text == page);
    assert!(is_current, "docs/reference/metrics.md is out of date: run this test with {REWRITE}=1");
}
