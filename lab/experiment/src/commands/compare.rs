//! `kv-demo compare`.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::{Args, value_parser};
use kv_terminal::exit::Outcome;
use kv_terminal::terminal::tell;

use super::experiment::next_free_dir;
use super::network::FileArgs;
use super::report::{Detail, PAGE_NAME, Page, finish_comparison};
use super::study::Progress;
use super::values::{OutputFormat, RunBudget, SMALL_NETWORK_MAX};
use crate::compare::{
    Comparison, FILE_NAME, Failure, Plan, PlanError, Row, Setup, Testbed, copies_per_broadcast,
};
use crate::experiment::{self, Bandwidth, Delay, Payload};
use crate::metrics::Runtime;
use crate::report::write_file;
use crate::topology::{Graph, Source, SourceError};

/// Number of nodes if the user names none.
const NODES_DEFAULT: usize = 16;
/// The work of a run is the number of copies that one row sends: by default, 128 copies of 8 broadcasts. Fewer than 60
/// such runs often miss the small gain of matching at ticks.
const RUN_BUDGET: RunBudget = RunBudget { runs_max: 60, usual_work: 128 * 8 };
/// Number of lines that report the progress where no bar can be drawn.
const PROGRESS_LINES: u64 = 5;

#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The physical network: bus, ring, hypercube, random-regular[:LINKS] (a sparse random graph), geometric,
    /// full (the complete graph), or file:PATH with a network as `kv-demo experiment` reads it
    #[arg(long, default_value = "hypercube")]
    topology: Source,
    #[command(flatten)]
    files: FileArgs,
    /// Number of nodes: up to 128 processes, or 2048 in virtual time [default: 16]
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Delay of each link, or 0 [default: the delays in the network's file, else 10ms]
    #[arg(long, value_name = "TIME", value_parser = kv_config::pause)]
    link_delay: Option<u32>,
    /// Virtual time only: capacity of each link in each direction, such as 10Mbit. Datagrams queue at a busy
    /// link [default: unlimited]
    #[arg(long, value_name = "RATE")]
    link_capacity: Option<Bandwidth>,
    /// Size of the value that a broadcast writes, up to 16KiB
    #[arg(long, value_name = "BYTES", default_value = "100")]
    payload: Payload,
    /// Time between gossip ticks
    #[arg(long, value_name = "TIME", value_parser = kv_config::millis, default_value = "200ms")]
    interval: u32,
    /// Crash this node before the measured broadcasts, by its name or its number from 1. Datagrams still
    /// pass it, as they pass a dead host
    #[arg(long, value_name = "NODE")]
    fail_node: Option<String>,
    /// Break the link between two nodes before the measured broadcasts. Datagrams take a detour if there is
    /// one
    #[arg(long, value_name = "A,B", value_parser = link_ends, conflicts_with = "fail_node")]
    fail_link: Option<(String, String)>,
    /// Rows to measure, separated by commas [default: all, but repaired only if something fails, and relays and
    /// paths only up to 64 nodes and a delay of 1s between two nodes]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    rows: Vec<Row>,
    /// Number of runs for each row, each with new nodes and another random overlay. More runs narrow the
    /// intervals [default: 5, in virtual time up to 60, depending on the network and on --broadcasts]
    #[arg(long, value_name = "R", value_parser = value_parser!(u32).range(2..=1_000))]
    repeat: Option<u32>,
    /// Number of measured broadcasts in each run [default: 8, with more than 128 nodes 2]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000))]
    broadcasts: Option<u32>,
    /// Whether nodes are processes with sockets (udp), or state machines in the simulator's virtual time (sim)
    #[arg(long, default_value = "udp")]
    runtime: Runtime,
    /// Seed of random networks, overlays and origins. In virtual time the same seed gives the same results
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Directory for the results [default: out/N with the first unused number]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Open the page in a browser
    #[arg(long)]
    open: bool,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
}

/// Error for flags that do not describe a comparison: one line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompareArgsError {
    #[error(transparent)]
    Graph(#[from] SourceError),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error("a network in a file has its own size: leave --nodes out")]
    SizeOfFile,
    #[error("{}: contains results already, which would be replaced: name another --out", .0.display())]
    Occupied(PathBuf),
}

impl CompareArgsError {
    /// Returns whether only the command line is wrong, not a file that it names.
    pub(crate) const fn is_usage(&self) -> bool {
        !matches!(self, Self::Graph(SourceError::File(_)) | Self::Occupied(_))
    }
}

fn link_ends(text: &str) -> Result<(String, String), &'static str> {
    let (a, b) = text.split_once(',').ok_or("name the two ends of the link, such as 1,2")?;
    Ok((a.trim().to_owned(), b.trim().to_owned()))
}

/// Returns the index of the node with this name, or else with this number from 1.
fn find_node(graph: &Graph, text: &str) -> Result<usize, PlanError> {
    let nodes = graph.nodes();
    let by_name = (0..nodes).find(|&node| graph.name(node) == text);
    let by_number = || text.parse::<usize>().ok()?.checked_sub(1);
    by_name.or_else(by_number).ok_or(PlanError::NoSuchNode { nodes })
}

impl CompareArgs {
    pub(super) fn run(&self) -> Outcome {
        experiment::catch_interrupts()?;
        let plan = self.plan()?;
        let setup = plan.setup;
        let testbed = Testbed::new(plan).map_err(CompareArgsError::from)?;
        let out = self.out.clone().unwrap_or_else(next_free_dir);
        if out.join("runs").exists() || out.join(FILE_NAME).exists() {
            return Err(CompareArgsError::Occupied(out).into());
        }
        // A folder that cannot be created must be reported before the measurement, not after it.
        let is_new = !out.exists();
        experiment::create(&out)?;
        let comparison = measure(&testbed, testbed.runs() * u64::from(setup.broadcasts));
        if comparison.is_err() && is_new {
            let _ = std::fs::remove_dir(&out);
        }
        self.publish(&comparison?, &out)
    }

    fn plan(&self) -> Result<Plan, CompareArgsError> {
        if matches!(self.topology, Source::File(_)) && self.nodes.is_some() {
            return Err(CompareArgsError::SizeOfFile);
        }
        let nodes = self.nodes.unwrap_or(NODES_DEFAULT);
        let graph = match (&self.topology, self.link_delay) {
            // The file's delays are used, so the user must learn how they were read.
            (Source::File(path), None) => self.files.read(path, Delay::File)?,
            (source, _) => self.files.graph(source, None, Some(nodes), self.seed)?,
        };
        if let (Source::File(path), Some(ms)) = (&self.topology, self.link_delay)
            && graph.edges().into_iter().any(|(a, b)| graph.delay(a, b).is_some())
        {
            tell(format!(
                "--link-delay replaces the delays or weights in {} with {ms} ms: leave the flag out to use them",
                path.display()
            ));
        }
        let failure = match (&self.fail_node, &self.fail_link) {
            (Some(node), _) => Some(Failure::Node(find_node(&graph, node)?)),
            (_, Some((a, b))) => Some(Failure::Link(find_node(&graph, a)?, find_node(&graph, b)?)),
            (None, None) => None,
        };
        // A broadcast in a large network already averages over many paths.
        let broadcasts = if graph.nodes() <= SMALL_NETWORK_MAX { 8 } else { 2 };
        let broadcasts = self.broadcasts.unwrap_or(broadcasts);
        let work = copies_per_broadcast(&graph) * u64::from(broadcasts);
        let repeats = RUN_BUDGET.repeats(self.runtime, graph.nodes(), work);
        let setup = Setup {
            runtime: self.runtime,
            seed: self.seed,
            repeats: self.repeat.unwrap_or(repeats),
            broadcasts,
            interval_ms: self.interval,
            payload_bytes: self.payload.bytes(),
            link_bits_per_second: self.link_capacity.map(Bandwidth::bits_per_second),
            failure,
        };
        let link_delay = self.link_delay.map(|ms| Duration::from_millis(ms.into()));
        Ok(Plan { setup, graph, link_delay, rows: self.rows.clone() })
    }

    /// Writes the result into its folder, and prints it even if the folder cannot be written.
    fn publish(&self, comparison: &Comparison, out: &std::path::Path) -> Outcome {
        let json = serde_json::to_string(comparison)? + "\n";
        let file = out.join(FILE_NAME);
        let picture = crate::page::comparison::picture(comparison);
        let written = write_file(&file, &json)
            .and_then(|()| write_file(&file.with_extension("svg"), &picture));
        let page = Page { file: out.join(PAGE_NAME), then: self.open.into() };
        let detail = match self.format {
            OutputFormat::Table if io::stdout().is_terminal() => Detail::Brief,
            _ => Detail::Full,
        };
        let presented = finish_comparison(comparison, self.format, detail, &page);
        written?;
        if detail == Detail::Full {
            tell(format!("all figures, with the load of each link, are in {}", file.display()));
        }
        presented
    }
}

/// Runs the comparison with a progress bar, or with a few lines if standard error is not a terminal.
fn measure(testbed: &Testbed, broadcasts: u64) -> Result<Comparison, Box<dyn std::error::Error>> {
    let program = std::env::current_exe()?;
    tell(format!("measuring {broadcasts} broadcasts in {} runs", testbed.runs()));
    let (bar, done) = (Progress::of(broadcasts)?, AtomicU64::new(0));
    let is_terminal = io::stderr().is_terminal();
    let comparison = testbed.compare(&program, &|| {
        let done = done.fetch_add(1, Ordering::SeqCst) + 1;
        let text = format!("{done} of {broadcasts} broadcasts");
        if !is_terminal && done * PROGRESS_LINES % broadcasts < PROGRESS_LINES {
            tell(&text);
        }
        // The runs notice an interrupt themselves.
        let _ = bar.step(text);
    });
    Ok(bar.end(Some(comparison))?)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: CompareArgs,
    }

    #[test]
    fn only_cheap_runs_are_repeated_often() {
        for (flags, repeats) in [
            ("", 5),
            ("--runtime sim", 60),
            ("--runtime sim --broadcasts 1", 60),
            ("--runtime sim --broadcasts 16", 30),
            ("--runtime sim --nodes 64", 15),
            ("--runtime sim --topology full --nodes 30", 8),
            ("--runtime sim --nodes 256", 5),
            ("--runtime sim --nodes 256 --repeat 9", 9),
        ] {
            let line = format!("compare {flags}");
            let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
            assert_eq!(cli.args.plan().unwrap().setup.repeats, repeats, "{flags}");
        }
    }
}
