//! `kv-demo experiment`: arguments, and the experiment that they describe.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand, ValueEnum};
use kv_config::exposure::{self, Insecure, InsecureParser};
use kv_config::flag_values::{self, Listed, unlisted};
use kv_config::settings::{self, IneffectiveSetting};
use kv_config::{Mode, Overrides, Phase, Preset};
use kv_terminal::exit::Outcome;
use kv_terminal::terminal::tell;
use rumormill_sim::Ratio;

use super::calibrate::CalibrateArgs;
use super::election::ElectionArgs;
use super::epidemic::{self, EpidemicArgs};
use super::hosts::HostsArgs;
use super::multicast::MulticastArgs;
use super::network::FileArgs;
use super::plumtree::PlumtreeArgs;
use super::report::{PAGE_NAME, Page, finish};
use super::values::{OutputFormat, RunBudget, dimension, given_or};
use crate::experiment::{
    self, Bandwidth, Churn, Conditions, Continue, Delay, HostsPlan, Keep, Kill, MESSAGES_MAX,
    OptionError, Options, Payload, Place, RATE_MAX, Start, WorldPlan, suite,
};
use crate::metrics::Runtime;
use crate::topology::{
    Graph, RoundTrips, RoundTripsError, Source, SourceError, Topology, delay_names, node_count,
};
use crate::trace::TraceFormat;

/// The work of a run is its nodes times its messages: by default, 16 nodes and one message. With 30 runs, Student's
/// interval also holds for skewed times.
const RUN_BUDGET: RunBudget = RunBudget { runs_max: 30, usual_work: 16 };

/// Maximum number of simulated nodes that join without a warning. Thousands of nodes need minutes and gigabytes.
const CHEAP_JOINS_MAX: usize = 1_024;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ExperimentArgs {
    #[command(subcommand)]
    pub(super) command: Option<ExperimentCommand>,
    /// Topology of the network: bus, ring, hypercube, random-regular[:LINKS] (5 by default), geometric, full,
    /// auto (nodes find their links themselves), or file:PATH with a network as a list of links, CSV,
    /// GraphML, GML, DOT, Pajek or Matrix Market; several are separated by commas [default: hypercube, with
    /// --suite bus,ring,hypercube]
    #[arg(long, value_delimiter = ',')]
    topology: Vec<Source>,
    #[command(flatten)]
    files: FileArgs,
    /// Dimension: 2^D nodes; several are separated by commas [default: 4, with --quick 3, with --suite 2 to
    /// 9, but to 6 for a bus or ring]
    #[arg(long, value_name = "D", value_delimiter = ',', value_parser = dimension())]
    dim: Vec<u32>,
    /// Number of nodes, instead of a dimension; several are separated by commas
    #[arg(long, value_name = "N", value_delimiter = ',', conflicts_with = "dim")]
    nodes: Vec<usize>,
    /// Modes to compare: thesis-classic, thesis-matching, classic, matching or all; several are separated by
    /// commas [default: all]
    #[arg(long, value_name = "LIST", value_parser = flag_values::modes)]
    modes: Vec<Listed<Mode>>,
    /// Number of runs for each mode and network [default: 5, in virtual time up to 30, depending on the
    /// nodes and messages, with --quick 1, with --suite 20]
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(u32).range(1..))]
    repeat: Option<u32>,
    /// Defaults for intervals, fan-out and limits. With every preset, the default of --phase is random
    #[arg(long, alias = "profile", default_value = "thesis")]
    preset: Preset,
    #[command(flatten)]
    overrides: Overrides,
    /// Time after the write during which copies are counted [default: the preset's, for thesis D seconds; with
    /// --suite long enough for the slowest mode, up to 40s]
    #[arg(long, value_name = "TIME", value_parser = kv_config::millis)]
    window: Option<u32>,
    /// Maximum time to wait for the last receipt [default: 20s, with --suite 40s]
    #[arg(long, value_name = "TIME", value_parser = kv_config::millis)]
    horizon: Option<u32>,
    /// Time between the starts of two nodes. The nodes' timers are independent by default; with --phase start,
    /// this time determines their phase. Without effect with --phase aligned [default: 20ms]
    #[arg(long, value_name = "TIME", value_parser = kv_config::millis)]
    spacing: Option<u32>,
    #[command(flatten)]
    hosts: HostsArgs,
    /// With the word gossip, nodes on --hosts run without a key, so that anybody who reaches them can join. By
    /// default they get a fresh key, which adds 29 bytes to each datagram. The variable `KV_DEMO_INSECURE` has the same
    /// effect
    #[arg(long, value_name = "WORD,...", value_delimiter = ',', value_parser = InsecureParser, hide_possible_values = true)]
    insecure: Vec<Insecure>,
    /// Minimum time between the first start and the write. With --phase start, probes count from the start,
    /// too, so this time determines whether some fall into the window
    #[arg(long, value_name = "TIME", value_parser = kv_config::pause, default_value = "0")]
    warm_up: u32,
    /// Number of rounds of a bare flood, which shows the minimum time on this machine; 0 turns it off. With
    /// --delay and in virtual time, the duration is computed [default: 20]
    #[arg(long, value_name = "N")]
    calibrate_rounds: Option<u32>,
    /// Format of the traces; the original's scripts read `thesis`
    #[arg(long, default_value = "json")]
    trace_format: TraceFormat,
    /// Whether nodes are processes with sockets (udp), or state machines in the simulator's virtual time
    /// (sim) [default: udp, with --suite sim]
    #[arg(long)]
    runtime: Option<Runtime>,
    /// Seed of the random number generator: in virtual time the same seed gives the same results; with
    /// processes it only determines random topologies and the killed nodes [default: 1]
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Latency of datagrams: none, uniform:MS, thesis (25 ms inside and 250 ms between four contiguous
    /// groups), regions (as between 18 cities on all continents) or file (the network's file has a value for
    /// each link). Processes delay their datagrams accordingly [default: none, with --suite thesis]
    #[arg(long, value_name = "DELAY")]
    delay: Option<Delay>,
    /// Take the latencies from a table of round trips, by default in milliseconds: a line for each host, with
    /// blanks, commas, semicolons or bars between the cells. The first row and column may name the hosts. The
    /// first node is on the first host, and so on in turn. Where a value is missing (empty, - or
    /// negative), that of the opposite direction counts
    #[arg(long, value_name = "FILE", conflicts_with = "delay")]
    round_trips: Option<PathBuf>,
    /// Virtual time only: bandwidth at which each node sends, and at which it receives, such as 10Mbit. A
    /// link queues 100 ms, but at least 32 KiB, and drops further datagrams [default: unlimited]
    #[arg(long, value_name = "RATE")]
    bandwidth: Option<Bandwidth>,
    /// Bytes of the value that each message writes, such as 100 or 1kB. A message must fit a datagram: at
    /// most 3300 with the preset thesis, and 1200 with lan [default: 6]
    #[arg(long, value_name = "BYTES")]
    payload: Option<Payload>,
    /// Virtual time only: share of datagrams that are lost, beginning with the first measured message, such
    /// as 5%
    #[arg(long, value_name = "P", default_value = "0")]
    loss: Ratio,
    /// Virtual time only: members that the nodes know at the start, none (join) or all (known). The latter
    /// saves the time and memory for thousands of nodes to join [default: join, with --suite known]
    #[arg(long, value_name = "HOW")]
    start: Option<Start>,
    #[command(flatten)]
    load: LoadArgs,
    /// Measure time and load against size, and say which gossip wins on each topology. Runs already finished
    /// in --out are not repeated
    #[arg(long)]
    suite: Option<Suite>,
    /// Resume the interrupted experiment in --out
    #[arg(long, requires = "out")]
    resume: bool,
    /// Data to keep of each run: the traces, or only the figures computed from them [default: traces, with
    /// --suite figures]
    #[arg(long, value_name = "WHAT")]
    keep: Option<Keep>,
    /// Directory for all output [default: out/N with the first unused number; with --suite out/suite]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Output format
    #[arg(long, default_value = "table")]
    format: OutputFormat,
    /// Run a small, fast experiment: 8 nodes, one repeat. With --suite, stop at 16 nodes
    #[arg(long)]
    quick: bool,
    /// Open the page in a browser at the end
    #[arg(long)]
    open: bool,
}

/// Writes to the cluster, and faults during them.
#[derive(Clone, Copy, Debug, Args)]
struct LoadArgs {
    /// Number of warm-up messages before the measured ones, during which trees form in mode matching. The
    /// other modes have nothing to warm up, and skip these messages
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=i64::from(MESSAGES_MAX)))]
    warm: u32,
    /// Number of measured messages [default: 1, with --rate 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MESSAGES_MAX)))]
    messages: Option<u32>,
    /// Write this many messages per second, without waiting for earlier ones to arrive; by default each waits
    /// for the one before
    #[arg(long, value_name = "MSGS_PER_S", value_parser = rate)]
    rate: Option<NonZeroU32>,
    /// Kill nodes right before the first measured message, all at once: a share or a number of them, or cut,
    /// the one or two nodes that split the graph. The first node, which writes, is never killed
    #[arg(long, value_name = "P%|N|cut")]
    kill: Option<Kill>,
    /// Virtual time only: this share of the nodes dies per minute, one after another, and each restarts after
    /// 5 s without its state. The churn begins 5 s before the first measured message
    #[arg(long, value_name = "P%/min")]
    churn: Option<Churn>,
}

impl LoadArgs {
    fn conditions(self) -> Conditions {
        let Self { warm, messages, rate, kill, churn } = self;
        let messages = messages.unwrap_or(if rate.is_some() { 100 } else { 1 });
        Conditions { warm, messages, rate, kill, churn }
    }
}

/// Parses a number of messages per second.
fn rate(text: &str) -> Result<NonZeroU32, String> {
    let rate = text.parse().ok().filter(|rate: &NonZeroU32| rate.get() <= RATE_MAX);
    rate.ok_or_else(|| {
        format!(
            "`{text}` is not a rate: use a whole number of messages per second, 1 to {RATE_MAX}; without \
             --rate each waits for the one before"
        )
    })
}

/// Predefined list of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Suite {
    /// The hypercubes, buses and rings of the thesis.
    Thesis,
}

/// Error for flags that do not fit the chosen runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RuntimeMismatch {
    /// Only the simulator supports this flag.
    #[error("{0} is for virtual time only: add --runtime sim, or leave it out")]
    NotForProcesses(&'static str),
    /// The original's log does not identify messages, so it can contain only one.
    #[error(
        "--trace-format thesis contains one message only: leave --warm, --messages and --rate out"
    )]
    NoIds,
    /// Virtual time runs on a single host.
    #[error("--hosts is for processes: add --runtime udp, or leave it out")]
    NotForWorlds,
}

/// Error for flags that do not describe an experiment: one line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExperimentArgsError {
    #[error(transparent)]
    Place(#[from] RuntimeMismatch),
    #[error(transparent)]
    Graph(#[from] SourceError),
    #[error(transparent)]
    Unheeded(#[from] IneffectiveSetting),
    #[error(transparent)]
    Invalid(#[from] OptionError),
    #[error(transparent)]
    RoundTrips(#[from] RoundTripsError),
    /// The mode needs a list of links, which this topology does not have.
    #[error(
        "mode thesis-matching sends along listed links, and --topology auto lists none: choose \
         --modes classic,matching, or another topology"
    )]
    NoList,
    /// `--delay file` without a network from a file.
    #[error(
        "--delay file is for networks from files: {0} is none, so name one with --topology file:PATH"
    )]
    NoFile(Topology),
    /// `--delay file`, but the file lacks the latency of a link.
    #[error(
        "--delay file: the link from {from} to {to} of {network} has none: write it behind the link, such \
         as `{from} {to} 12ms`, or in a column or attribute called {}, or choose another --delay",
        delay_names()
    )]
    NoDelay { network: String, from: String, to: String },
    /// `--out` names the directory of a comparison.
    #[error("{}: contains a comparison, whose page would be replaced: name another --out", .0.display())]
    Occupied(PathBuf),
}

impl ExperimentArgsError {
    /// Whether only the command line is wrong, not a file that it names.
    pub(crate) const fn is_usage(&self) -> bool {
        !matches!(self, Self::Graph(SourceError::File(_)) | Self::RoundTrips(_) | Self::Occupied(_))
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum ExperimentCommand {
    /// Measure a bare flood on this machine: the same processes and links with UDP only.
    Calibrate(CalibrateArgs),
    /// Reproduce the experiments of the Plumtree paper in virtual time: ten thousand nodes with five
    /// neighbours each, a series of broadcasts, then failures that no failure detector reports.
    ///
    /// With ten thousand nodes, the published figures are printed beside the measured ones. `ok` or OUT marks
    /// those that are checked: the cost of a message on a stable tree (within 10 %, hops within 20 %), and
    /// the share of nodes that the first message reaches after failures. `linked` counts the live nodes that
    /// the graph still connects to the sender: no others can be reached, and all of them must be. The paper's
    /// share is compared with the average over all live nodes as senders (within 10 points), because the
    /// sender seems to have been cut off in some of the paper's few runs; after 60 % of failures that is OUT.
    /// The exit code is 1 if any other figure is OUT. Without flags this takes some two minutes.
    Plumtree(PlumtreeArgs),
    /// Study the loss of interest in rumours: residue, traffic and delay of each policy.
    #[command(long_about = epidemic::HELP)]
    Epidemic(EpidemicArgs),
    /// Compare algorithms for leader election in virtual time: messages, time to a new leader, and split
    /// brain.
    ///
    /// All algorithms go through the same three minutes: the leader crashes and restarts, twice; it is
    /// partitioned with fewer than half of the others for half a minute; and it crashes once more while
    /// latency is a hundred times as high. Without flags this takes less than a minute.
    Election(ElectionArgs),
    /// Compare the orders of multicast in virtual time: latency to all members, and number of messages.
    ///
    /// All orders have the same network. total-stamps is limited to 16 members, since all members send a
    /// message for each one. The exit code is 1 if a message did not reach all members.
    Multicast(MulticastArgs),
}

impl ExperimentArgs {
    pub(super) fn run(&self) -> Outcome {
        experiment::catch_interrupts()?;
        let program = std::env::current_exe()?;
        match &self.command {
            Some(ExperimentCommand::Calibrate(args)) => return args.run(&program),
            Some(ExperimentCommand::Epidemic(args)) => return args.run(),
            Some(ExperimentCommand::Plumtree(args)) => return args.run(),
            Some(ExperimentCommand::Election(args)) => return args.run(),
            Some(ExperimentCommand::Multicast(args)) => return args.run(),
            None => {}
        }
        let mut options = self.options()?;
        if options.out.join(crate::compare::FILE_NAME).exists() {
            return Err(ExperimentArgsError::Occupied(options.out).into());
        }
        self.overridden_flags(&options).for_each(tell);
        self.warn_of_joins(&options).into_iter().for_each(tell);
        // The exit code depends on the type of the error.
        options.check().map_err(ExperimentArgsError::Invalid)?;
        let matrix = self.round_trips.as_deref().map(RoundTrips::read).transpose();
        options.round_trips = matrix.map_err(ExperimentArgsError::RoundTrips)?.map(Arc::new);
        let results = experiment::run_all(&program, &options)?;
        let page = Page { file: options.out.join(PAGE_NAME), then: self.open.into() };
        finish(&results, self.format, &options.out, &page)
    }

    /// Builds the options of the experiment.
    ///
    /// # Errors
    ///
    /// [`ExperimentArgsError`], also for a flag without effect with the chosen runtime and modes.
    pub(super) fn options(&self) -> Result<Options, ExperimentArgsError> {
        let place = self.place()?;
        let Conditions { warm, messages, .. } = self.load.conditions();
        if self.trace_format == TraceFormat::Thesis && warm + messages > 1 {
            return Err(RuntimeMismatch::NoIds.into());
        }
        let is_suite = self.suite.is_some();
        let (keep, go_on) = match (is_suite, self.resume) {
            (true, _) => (Keep::Figures, Continue::Finished),
            (false, true) => (Keep::Traces, Continue::Finished),
            (false, false) => (Keep::Traces, Continue::Never),
        };
        let out = || if is_suite { PathBuf::from("out/suite") } else { next_free_dir() };
        let (mut overrides, modes) = (self.overrides, self.modes()?);
        overrides.phase = overrides.phase.or_else(|| self.default_phase());
        let limited = overrides.limited().chain((warm > 0).then_some(settings::WARM));
        settings::check(limited, settings::Source::Flags, &modes, overrides)?;
        let graphs = self.graphs()?;
        if self.delay() == Delay::File {
            graphs.iter().try_for_each(|graph| check_delays(graph))?;
        }
        let nodes = graphs.iter().map(|graph| graph.nodes()).max().unwrap_or_default();
        let work = nodes as u64 * u64::from(warm + messages);
        let repeats = match (self.suite, self.quick) {
            (Some(Suite::Thesis), _) => suite::REPEATS,
            (None, true) => 1,
            (None, false) => RUN_BUDGET.repeats(place.runtime(), nodes, work),
        };
        Ok(Options {
            graphs,
            seed: self.seed(),
            modes,
            repeats: self.repeat.unwrap_or(repeats),
            preset: self.preset,
            overrides,
            override_words: overrides.words(),
            conditions: self.load.conditions(),
            window_ms: self.window.map(u64::from),
            horizon_ms: self
                .horizon
                .unwrap_or(if is_suite { suite::HORIZON_MS } else { 20_000 })
                .into(),
            start: self.start(place),
            spacing_ms: self.spacing.unwrap_or(20).into(),
            warm_up_ms: self.warm_up.into(),
            calibrate_rounds: self.calibrate_rounds.unwrap_or(20),
            trace_format: self.trace_format,
            place,
            keep: self.keep.unwrap_or(keep),
            go_on,
            out: self.out.clone().unwrap_or_else(out),
            hosts: self.hosts_plan(),
            payload: self.payload,
            bandwidth: self.bandwidth,
            round_trips: None,
            is_suite,
        })
    }

    fn hosts_plan(&self) -> Option<HostsPlan> {
        let insecure = exposure::waived(&self.insecure).contains(&Insecure::Gossip);
        self.hosts.plan().map(|plan| HostsPlan { insecure, ..plan })
    }

    /// Returns a warning if so many simulated nodes will join that the joins take far longer than the measurement.
    fn warn_of_joins(&self, options: &Options) -> Option<String> {
        let nodes = options.graphs.iter().map(|graph| graph.nodes()).max()?;
        // A user who has written `--start join` knows the alternative.
        let joins = self.start.is_none() && options.start == Start::Join;
        (joins && options.place.runtime() == Runtime::Sim && nodes > CHEAP_JOINS_MAX).then(|| {
            format!(
                "{nodes} nodes join one by one before each run, which takes time and memory in proportion to the \
                 square of their number: add --start known to skip the joins"
            )
        })
    }

    /// Returns the phase that the runs use and record without `--phase`. `None` leaves the phase to the preset.
    ///
    /// If ticks counted from each node's start, the order of the starts would decide the ranking on a bus. So the timers
    /// are independent by default, like those of real machines.
    fn default_phase(&self) -> Option<Phase> {
        // The other presets have independent timers anyway.
        let ticks_from_start = matches!(self.preset, Preset::Thesis | Preset::Seed);
        (ticks_from_start || self.suite.is_some()).then_some(Phase::Random)
    }

    /// Describes the flags that other flags override. The runs do not record such flags, so the checks of the report
    /// cannot see them.
    fn overridden_flags(&self, options: &Options) -> impl Iterator<Item = &'static str> {
        let has_size = !self.dim.is_empty() || !self.nodes.is_empty();
        let graphs = || options.graphs.iter();
        let has_only_files = graphs().all(|graph| matches!(graph.topology(), Topology::File(_)));
        let measures_flood = options.place == Place::Processes
            && self.round_trips.is_none()
            && graphs().any(|graph| graph.topology().has_links());
        let notes = [
            (
                has_size && has_only_files,
                "--dim and --nodes have no effect, because a network in a file has its own size",
            ),
            (
                self.spacing.is_some() && self.overrides.phase == Some(Phase::Aligned),
                "--spacing has no effect, because --phase aligned starts all nodes together",
            ),
            (
                self.spacing.is_some() && options.start == Start::Known,
                "--spacing is only an upper limit, because --start known starts all nodes within one interval",
            ),
            (
                self.calibrate_rounds.is_some_and(|rounds| rounds > 0) && !measures_flood,
                "--calibrate-rounds has no effect, because only processes with links and without delays measure a flood",
            ),
            (
                self.trace_format == TraceFormat::Thesis && options.keep == Keep::Figures,
                "the logs of --trace-format thesis are deleted after each run: add --keep traces",
            ),
        ];
        notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
    }

    /// Modes to compare. With `--topology auto`, those that need a list of links are left out.
    fn modes(&self) -> Result<Vec<Mode>, ExperimentArgsError> {
        let lacks_list = |source: &Source| *source == Source::Rule(Topology::Auto);
        let needs_list = |mode: &Mode| {
            let mode = kv_config::core_mode(*mode);
            mode.follows_links() && !mode.has_overlay()
        };
        let mut modes = given_or(&unlisted(&self.modes), &Mode::ALL);
        if self.topology.iter().any(lacks_list) {
            if !self.modes.is_empty() && modes.iter().any(needs_list) {
                return Err(ExperimentArgsError::NoList);
            }
            modes.retain(|mode| !needs_list(mode));
        }
        Ok(modes)
    }

    /// Builds the graphs, sorted by topology.
    fn graphs(&self) -> Result<Vec<Arc<Graph>>, SourceError> {
        let (topologies, dims) = match (self.suite, self.quick) {
            (Some(Suite::Thesis), true) => (Topology::ORIGINAL.to_vec(), vec![2, 3, 4]),
            (Some(Suite::Thesis), false) => (Topology::ORIGINAL.to_vec(), suite::DIMS.collect()),
            (None, true) => (vec![Topology::Hypercube], vec![3]),
            (None, false) => (vec![Topology::Hypercube], vec![4]),
        };
        let rules: Vec<Source> = topologies.into_iter().map(Source::Rule).collect();
        let dims = given_or(&self.dim, &dims).into_iter().map(node_count).collect();
        let sizes = if self.nodes.is_empty() { dims } else { given_or(&self.nodes, &[]) };
        let topologies = given_or(&self.topology, &rules);
        let mut graphs = self.files.graphs(&topologies, &sizes, self.seed(), self.delay())?;
        if self.suite.is_some() && self.dim.is_empty() && self.nodes.is_empty() {
            graphs.retain(suite::includes);
        }
        Ok(graphs.into_iter().map(Arc::new).collect())
    }

    /// Whether the seed has an effect on an experiment with processes.
    fn draws(&self) -> bool {
        self.load.kill.is_some() || self.topology.iter().any(Source::is_drawn)
    }

    fn delay(&self) -> Delay {
        self.delay.unwrap_or(if self.suite.is_some() { Delay::Thesis } else { Delay::None })
    }

    fn start(&self, place: Place) -> Start {
        // Joining would take most of the suite's time, and is not measured.
        let is_known = self.suite.is_some() && place.runtime() == Runtime::Sim;
        self.start.unwrap_or(if is_known { Start::Known } else { Start::Join })
    }

    fn seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }

    fn place(&self) -> Result<Place, RuntimeMismatch> {
        let runtime = self.runtime.unwrap_or(match self.suite {
            Some(_) => Runtime::Sim,
            None => Runtime::Udp,
        });
        let loss_ppm = self.loss.as_per_million();
        match runtime {
            Runtime::Sim if self.hosts.plan().is_some() => Err(RuntimeMismatch::NotForWorlds),
            Runtime::Sim => {
                let world = WorldPlan { seed: self.seed(), delay: self.delay(), loss_ppm };
                Ok(Place::World(world))
            }
            Runtime::Udp if self.seed.is_some() && !self.draws() => {
                Err(RuntimeMismatch::NotForProcesses("--seed"))
            }
            Runtime::Udp if loss_ppm != 0 => Err(RuntimeMismatch::NotForProcesses("--loss")),
            Runtime::Udp if self.start == Some(Start::Known) => {
                Err(RuntimeMismatch::NotForProcesses("--start"))
            }
            Runtime::Udp if self.load.churn.is_some() => {
                Err(RuntimeMismatch::NotForProcesses("--churn"))
            }
            Runtime::Udp if self.delay() != Delay::None => Ok(Place::Delayed(self.delay())),
            Runtime::Udp => Ok(Place::Processes),
        }
    }
}

/// Checks that a network has a latency for each link.
fn check_delays(graph: &Graph) -> Result<(), ExperimentArgsError> {
    if !matches!(graph.topology(), Topology::File(_)) {
        return Err(ExperimentArgsError::NoFile(graph.topology()));
    }
    let Some((from, to)) = graph.link_without_delay() else { return Ok(()) };
    let [from, to] = [from, to].map(|node| graph.name(node).into_owned());
    Err(ExperimentArgsError::NoDelay { network: graph.topology().to_string(), from, to })
}

/// Returns the first directory `out/N` that does not exist, so that no experiment is overwritten.
pub(super) fn next_free_dir() -> PathBuf {
    let dirs = (1_u32..).map(|number| PathBuf::from("out").join(number.to_string()));
    dirs.into_iter().find(|dir| !dir.exists()).unwrap_or_else(|| PathBuf::from("out"))
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::LabCommand;
    use super::*;
    use clap::{CommandFactory as _, Parser};

    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        command: LabCommand,
    }

    pub(in super::super) fn parse(line: &str) -> Result<Box<ExperimentArgs>, clap::Error> {
        let cli = Cli::try_parse_from(line.split_whitespace())?;
        let LabCommand::Experiment(args) = cli.command else { panic!("an experiment") };
        Ok(args)
    }

    #[test]
    fn overrides_are_read_and_recorded_as_flags() {
        let line = "kv-demo experiment --interval 0.1s --fanout 2 --retransmit 3 --piggyback off --dedup on \
                    --phase random --overlay static --immediate on --prune off --repair off \
                    --floor off";
        let options = parse(line).unwrap().options().unwrap();
        assert_eq!(options.override_words, options.overrides.words());
        assert_eq!(options.overrides.piggyback, Some(false));
        assert_eq!(options.overrides.dedup, Some(true));
        let Overrides { immediate, prune, repair, floor, .. } = options.overrides;
        assert_eq!((immediate, prune), (Some(true), Some(false)));
        assert_eq!((repair, floor), (Some(false), Some(false)));
    }

    #[test]
    fn timers_are_independent_unless_the_user_chooses_a_phase() {
        use rumormill::Stagger;
        let stagger = |flags: &str| {
            let options = parse(&format!("kv-demo experiment {flags}")).unwrap().options().unwrap();
            settings::Settings::new(options.preset, Mode::Classic, options.overrides)
                .config()
                .stagger
        };
        for preset in Preset::ALL {
            assert_eq!(stagger(&format!("--preset {}", preset.name())), Stagger::Random);
        }
        assert_eq!(stagger("--suite thesis --quick"), Stagger::Random);
        assert_eq!(stagger("--phase start"), Stagger::Start);
    }

    #[test]
    fn only_cheap_runs_are_repeated_often() {
        let repeats = |flags: &str| {
            parse(&format!("kv-demo experiment {flags}")).unwrap().options().unwrap().repeats
        };
        let flags = ["", "--runtime sim", "--runtime sim --dim 4,8", "--runtime sim --quick"];
        assert_eq!(flags.map(repeats), [5, 30, 5, 1]);
        let loads = ["--dim 2", "--dim 5", "--warm 1 --messages 2", "--messages 20"];
        assert_eq!(loads.map(|load| repeats(&format!("--runtime sim {load}"))), [30, 15, 10, 5]);
    }

    #[test]
    fn a_flag_that_another_flag_overrides_gets_a_note() {
        let notes = |flags: &str| {
            let args = parse(&format!("kv-demo experiment {flags}")).unwrap();
            args.overridden_flags(&args.options().unwrap()).count()
        };
        for (flag, other) in [
            ("--spacing 5ms", "--phase aligned"),
            ("--spacing 1s", "--runtime sim --start known"),
            ("--calibrate-rounds 3", "--delay thesis"),
            ("--trace-format thesis", "--keep figures"),
        ] {
            assert_eq!([flag, other, &format!("{flag} {other}")].map(notes), [0, 0, 1], "{flag}");
        }
    }

    #[test]
    fn the_number_of_measured_messages_is_as_in_the_help() {
        let messages = |flags: &str| {
            let args = parse(&format!("kv-demo experiment {flags}")).unwrap();
            args.options().unwrap().conditions.messages
        };
        assert_eq!(["", "--rate 5", "--rate 5 --messages 1"].map(messages), [1, 100, 1]);
        let mut help = Cli::command();
        let experiment = help.find_subcommand_mut("experiment").unwrap();
        let text = experiment.render_long_help().to_string();
        assert!(text.contains("[default: 1, with --rate 100]"), "{text}");
    }

    #[test]
    fn hosts_are_separated_by_commas_and_a_launcher_needs_some() {
        let parse = |line: &str| parse(line).ok().map(|args| args.options().unwrap().hosts);
        let plan = parse("kv-demo experiment --hosts a=192.0.2.1,192.0.2.2").unwrap().unwrap();
        assert_eq!((plan.hosts.len(), plan.hosts[1].name.as_str()), (2, "192.0.2.2"));
        assert_eq!(plan.launcher, "ssh {host} kv-demo agent");
        assert_eq!(parse("kv-demo experiment"), Some(None));
        assert_eq!(parse("kv-demo experiment --launcher ssh-{host}"), None);
        assert_eq!(parse("kv-demo experiment --hosts a=somewhere"), None);
    }
}
