//! Page of an experiment: the [interactive page](PLAY), starting with recorded runs. The summary of the report stands
//! above the runs, and its plots and tables below.
//!
//! Only [`write_page`] touches files. The rest is pure: the same results and histories give the same bytes.
//!
//! Of all repeats of a mode the page shows the run of [`median_run`], the same as the plots. If nodes are killed, only
//! the first messages afterwards are candidates, because later ones find all links repaired. The size of the page is
//! limited, and the page says what was left out.

mod below;
pub(crate) mod comparison;
mod document;
mod film;
mod plots;
pub(crate) mod suite;
mod summary;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use kv_config::settings::preset_config;
use kv_terminal::terminal::escape;
use serde::Serialize;

use crate::markup::escaped;
use crate::metrics::{History, Run, RunFigures};
use crate::report::{Header, Results, Section, sections};
use crate::summary::{GroupSummary, median_run};
use crate::topology::{Graph, Topology};
use crate::world::Delay;

pub(crate) use write::write_page;

/// The interactive page, as built by `lab/play/build`.
pub(crate) const PLAY: &str = include_str!("../../../play/play.html");

/// Maximum number of nodes in a drawn network. More could not be distinguished on a screen. Larger networks appear in
/// the table only.
pub(crate) const NODES_MAX: u32 = 1_024;

/// Maximum number of nodes of all drawn runs, in the order of the table. Limits the size of the page, as does
/// [`FLIGHTS_MAX`].
pub(crate) const NODES_TOTAL_MAX: u32 = 16_384;

/// Maximum number of drawn datagrams, shared evenly by the runs. Datagrams that infected a node are always drawn, and
/// count; the rest goes to the earliest ones.
pub(crate) const FLIGHTS_MAX: usize = 30_000;

/// Placeholders of the page for recorded runs and for the part below.
const DATA: &str = "id=\"data\">null<";
const BELOW: &str = "<!-- below -->";

/// A run to replay, with its events.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Shown<'a> {
    /// Results of the run.
    pub figures: &'a RunFigures,
    /// Events of the run.
    pub history: History,
    /// Graph of the run.
    pub graph: Graph,
}

/// Selects the runs that the page of `results` replays, in the order of the table.
#[must_use]
pub(crate) fn runs_to_show(results: &Results) -> Vec<&RunFigures> {
    let mut nodes_left = NODES_TOTAL_MAX;
    let groups = sections(results).into_iter().flat_map(|section| section.groups);
    let mut runs = Vec::new();
    for group in groups.filter(|group| is_drawable(group)) {
        // Stop at the first group that does not fit: a smaller one after it would look deliberately chosen.
        let Some(left) = nodes_left.checked_sub(group.nodes) else { break };
        nodes_left = left;
        runs.extend(median_run(candidates(group, results)));
    }
    runs
}

/// Returns whether `figures` belong to `run`.
#[must_use]
pub(crate) fn is_of(figures: &RunFigures, run: &Run) -> bool {
    let Run { topology, dim, nodes, mode, overlay, repeat, runtime, preset, .. } = *run;
    let of_figures = (figures.topology, figures.dim, figures.nodes, figures.mode, figures.overlay);
    of_figures == (topology, dim, nodes, mode, overlay)
        && (figures.repeat, figures.runtime, figures.preset) == (repeat, runtime, preset)
}

/// Renders the page. Groups of `results` without a run in `shown` appear in the table only.
#[must_use]
pub(crate) fn render(results: &Results, shown: &[Shown<'_>]) -> String {
    let sections = sections(results);
    let networks =
        sections.iter().filter_map(|section| RecordedNetwork::of(section, results, shown));
    let recorded = Recorded { networks: networks.collect() };
    let data = serde_json::to_string(&recorded).expect("lists and names have no keys of their own");
    let (head, rest) = PLAY.split_once(BELOW).expect("the page has a place below");
    let (top, head) = head.split_once("<body>").expect("the page has a body");
    let (middle, tail) = rest.split_once(DATA).expect("the page has a place for data");
    let place = DATA.trim_end_matches("null<");
    let below = format!(
        "{}<section aria-labelledby=\"figures\">\n<h2 id=\"figures\">Figures</h2>\n{}{}</section>",
        plots::render(results),
        left_out(results, shown),
        below::tables(results)
    );
    let summary = summary::render(results);
    [top, "<body>", &summary, head, &below, middle, place, &script_safe(&data), "<", tail].concat()
}

/// Recorded runs in the format of the page.
#[derive(Serialize)]
struct Recorded {
    networks: Vec<RecordedNetwork>,
}

/// A topology with one run per mode.
#[derive(Serialize)]
struct RecordedNetwork {
    title: String,
    /// Parameters of the same network in a link, for clusters that run in the page.
    plan: String,
    /// Whether the runs had the delays of a file, for which `plan` has only a substitute.
    has_file_delays: bool,
    /// Names of nodes by index, except names of the form `Node` with the number.
    names: BTreeMap<usize, String>,
    runs: Vec<Recording>,
}

#[derive(Serialize)]
struct Recording {
    /// Mode, which determines the colour.
    mode: &'static str,
    title: String,
    /// Number of the run among its repeats, and the nodes that were not reached.
    note: String,
    film: Vec<u32>,
}

impl RecordedNetwork {
    /// `None` if no run of the section is shown.
    fn of(section: &Section<'_>, results: &Results, shown: &[Shown<'_>]) -> Option<Self> {
        let find = |group: &&GroupSummary| shown.iter().find(|run| group.sums_up(run.figures));
        let runs: Vec<(&GroupSummary, &Shown<'_>)> =
            section.groups.iter().filter_map(|group| Some((*group, find(group)?))).collect();
        let (_, Shown { figures, graph, history }) = runs.first()?;
        let recording = |(group, run): &(&GroupSummary, &Shown<'_>)| Recording {
            mode: run.figures.mode.name(),
            title: title(group, section),
            note: note(run.figures, among(group, results)),
            film: film::film(&run.history, figures.nodes as usize, FLIGHTS_MAX / shown.len()),
        };
        Some(Self {
            title: section.title.clone(),
            plan: plan(figures, graph, &results.header),
            has_file_delays: delay(&results.header) == Delay::File,
            names: names(graph, history),
            runs: runs.iter().map(recording).collect(),
        })
    }
}

/// Returns the delay that the experiment has added to datagrams.
fn delay(header: &Header) -> Delay {
    header.world.map(|world| world.delay).or(header.delay).unwrap_or(Delay::None)
}

/// Encodes the network and its parameters for a link, as far as links support them.
fn plan(figures: &RunFigures, graph: &Graph, header: &Header) -> String {
    let topology = match figures.topology {
        Topology::RandomRegular(_) | Topology::Geometric | Topology::File(_) => {
            let link = |(a, b)| format!("{}.{}", a + 1, b + 1);
            graph.edges().into_iter().map(link).collect::<Vec<_>>().join("_")
        }
        rule => rule.name().to_owned(),
    };
    let delay = match delay(header) {
        // A link has no room for the delays of all pairs of nodes.
        Delay::File => Delay::Uniform(1),
        delay => delay,
    };
    let config = preset_config(figures.preset);
    let ms = |time: Option<core::time::Duration>| time.unwrap_or_default().as_millis();
    format!(
        "nodes={}&topology={topology}&delay={delay}&loss={}&interval={}&fanout={}&repeats={}&probe={}",
        figures.nodes,
        f64::from(header.world.map_or(0, |world| world.loss_ppm)) / 1e6,
        header.interval_ms.map_or(ms(config.gossip_interval), u128::from),
        config.gossip_fanout,
        config.rumor_retransmit_mult,
        ms(config.probe_interval),
    )
}

/// Names of nodes, with invisible and misleading characters escaped.
fn names(graph: &Graph, history: &History) -> BTreeMap<usize, String> {
    let readable = |name: &str| escape(name).into_owned();
    if graph.has_names() {
        return (0..graph.nodes()).map(|node| (node, readable(&graph.name(node)))).collect();
    }
    let places = film::places(&history.names, graph.nodes());
    let named = places.into_iter().zip(&history.names);
    let others = named.filter(|(place, name)| **name != format!("Node{}", place + 1));
    others.map(|(place, name)| (place, readable(name))).collect()
}

/// Number of runs from which the shown one was selected.
#[derive(Clone, Copy, Debug)]
struct RunCounts {
    repeats: usize,
    /// Number of measured messages per repeat.
    messages: usize,
}

fn note(figures: &RunFigures, among: RunCounts) -> String {
    let one_of = |what: &str, number: u32, all: usize| {
        (all > 1).then(|| format!("{what} {} of {all}", number + 1))
    };
    let missed =
        figures.delivery.unreached.as_ref().map(|who| format!("not reached: {}", escape(who)));
    let parts = [
        one_of("run", figures.repeat, among.repeats),
        one_of("message", figures.delivery.message, among.messages),
        missed,
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Mode, with its overlay if several groups have the same mode.
fn title(group: &GroupSummary, section: &Section<'_>) -> String {
    let same_mode = section.groups.iter().filter(|other| other.mode == group.mode).count();
    match same_mode {
        1 => group.mode.to_string(),
        _ => format!("{} ({})", group.mode, group.overlay),
    }
}

fn is_drawable(group: &GroupSummary) -> bool {
    // A hypercube is drawn only if each of its corners has a node.
    let is_whole = group.topology != Topology::Hypercube || group.nodes.is_power_of_two();
    is_whole && group.nodes >= 2 && group.nodes <= NODES_MAX
}

fn repeats_of<'a>(
    group: &GroupSummary,
    results: &'a Results,
) -> impl Iterator<Item = &'a RunFigures> {
    results.runs.iter().filter(|run| group.sums_up(run))
}

/// Runs from which one is selected.
fn candidates<'a>(
    group: &GroupSummary,
    results: &'a Results,
) -> impl Iterator<Item = &'a RunFigures> {
    let kills = results.header.conditions.is_some_and(|conditions| conditions.kill.is_some());
    repeats_of(group, results).filter(move |run| !kills || run.delivery.message == 0)
}

fn among(group: &GroupSummary, results: &Results) -> RunCounts {
    let count = |number: fn(&RunFigures) -> u32| {
        repeats_of(group, results).map(number).collect::<BTreeSet<u32>>().len()
    };
    RunCounts { repeats: count(|run| run.repeat), messages: count(|run| run.delivery.message) }
}

/// Lists the networks that are not replayed, as a paragraph. Empty if there are none.
fn left_out(results: &Results, shown: &[Shown<'_>]) -> String {
    let is_shown = |group: &GroupSummary| shown.iter().any(|run| group.sums_up(run.figures));
    let sections = sections(results);
    let left_out: Vec<&str> = sections
        .iter()
        .filter(|section| !section.groups.iter().all(|group| is_shown(group)))
        .map(|section| section.title.as_str())
        .collect();
    if left_out.is_empty() {
        return String::new();
    }
    format!(
        "<p>Not replayed, or not in every mode, because {}: {}.</p>",
        why_left_out(results, shown),
        escaped(&left_out.join("; "))
    )
}

fn why_left_out(results: &Results, shown: &[Shown<'_>]) -> String {
    if runs_to_show(results).len() > shown.len() {
        "only figures were kept of some runs (<code>--keep traces</code> keeps more)".to_owned()
    } else {
        format!("a page draws {NODES_MAX} nodes a network and {NODES_TOTAL_MAX} in all at most")
    }
}

/// Escapes `<`, so that the JSON cannot end its script element.
fn script_safe(json: &str) -> String {
    json.replace('<', "\\u003c")
}

#[cfg(test)]
mod tests;
