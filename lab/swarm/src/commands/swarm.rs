//! The commands `sim swarm`, which runs the random fault scenarios of many seeds, and `sim merge`, which sums results.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use clap::{Args, ValueEnum};
use rumormill_sim::Hash;

use super::progress::Progress;
use super::{
    EXIT_BREACH, EXIT_INTERRUPTED, EXIT_NO_CONVERGENCE, EXIT_USAGE, interruptions, screen,
};
use crate::scenario::Class;
use crate::swarm::{
    Choice, Failure, Kind, SEEDS_MAX, Tally, run_paths, run_seed, run_sites, run_trial, run_zones,
    shrink,
};

/// Exit code for a large run in which some kind of fault never occurred.
const EXIT_VACUOUS: u8 = 5;
/// Exit code after a panic in a seed, equal to that of a panic in the program.
const EXIT_PANIC: u8 = 101;
/// Column at which the values of a tally begin.
const VALUES_AT_TALLY: usize = 12;
/// Maximum number of threads.
const JOBS_MAX: usize = 1_024;
/// By default, one in this many seeds also runs its trial, and another one its trial with sites. Both take longer than
/// a scenario.
const SEEDS_PER_TRIAL: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Trials {
    /// Every seed runs its scenario, and two of eight seeds a trial too
    Some,
    /// Every seed runs only its trial
    Only,
    /// Every seed runs only its trial with sites behind shared lines
    Sites,
    /// Every seed runs only its trial with zones and a heavy load
    Zones,
    /// Every seed runs only its trial on a chain or a ring, in which most members follow paths
    Paths,
    /// Every seed runs only its scenario
    None,
}

type RunTrial = fn(u64) -> Result<Hash, Failure>;

impl Trials {
    fn instead_of_scenario(self) -> Option<RunTrial> {
        match self {
            Self::Only => Some(run_trial),
            Self::Sites => Some(run_sites),
            Self::Zones => Some(run_zones),
            Self::Paths => Some(run_paths),
            Self::Some | Self::None => None,
        }
    }

    fn beside_scenario(self, seed: u64) -> Option<RunTrial> {
        match (self, SEEDS_PER_TRIAL - seed % SEEDS_PER_TRIAL) {
            (Self::Some, 1) => Some(run_trial),
            (Self::Some, 2) => Some(run_sites),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Lines for people
    Text,
    /// A single object
    Json,
}

#[derive(Debug, Args)]
pub(super) struct SwarmArgs {
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 0)]
    start: u64,
    /// Number of seeds
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=SEEDS_MAX))]
    seeds: u64,
    /// Threads [default: one per core]
    #[arg(long, value_name = "J", value_parser = jobs)]
    jobs: Option<usize>,
    /// Kinds of faults that do not happen, with commas between them
    #[arg(long, value_name = "FAULTS", value_delimiter = ',')]
    no: Vec<Class>,
    /// Which seeds run a trial, which checks delivery and delay of broadcasts on an ordinary network
    #[arg(long, value_enum, default_value_t = Trials::Some)]
    trials: Trials,
    /// Leave faults out of failing seeds as long as they fail
    #[arg(long)]
    shrink: bool,
    /// End with the first seed that fails, and the seeds under way
    #[arg(long)]
    first: bool,
    /// Format of the report
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Debug, Args)]
pub(super) struct MergeArgs {
    /// Output files of `sim swarm --format json`
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Format of the sum
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn jobs(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|jobs| (1..=JOBS_MAX).contains(jobs));
    number.ok_or_else(|| format!("give a number of threads from 1 to {JOBS_MAX}"))
}

/// Shared state of a swarm's threads.
struct SwarmState<'a> {
    args: &'a SwarmArgs,
    choice: Choice,
    next: AtomicU64,
    is_over: Arc<AtomicBool>,
    /// Set when a failure should stop the swarm.
    is_found: AtomicBool,
    tally: Mutex<Tally>,
    progress: Progress,
}

impl SwarmState<'_> {
    /// Runs seeds until none is left, Ctrl-C is pressed, or a seed fails under `--first`.
    fn work(&self) {
        while !self.is_over.load(Ordering::Relaxed) && !self.is_found.load(Ordering::Relaxed) {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            if index >= self.args.seeds {
                return;
            }
            let seed = self.args.start.wrapping_add(index);
            if let Some(run) = self.args.trials.instead_of_scenario() {
                self.record(seed, run(seed), Tally::add_trial);
                continue;
            }
            let mut ran = run_seed(seed, &self.choice);
            if self.args.shrink {
                ran = ran.map_err(|failure| shrink(failure, &self.choice));
            }
            if let Some(run) = self.args.trials.beside_scenario(seed) {
                ran = ran.and_then(|passed| run(seed).map(|_| passed));
            }
            self.record(seed, ran, Tally::add);
        }
    }

    fn record<T>(
        &self,
        seed: u64,
        ran: Result<T, Failure>,
        add: fn(&mut Tally, u64, Result<T, Failure>),
    ) {
        self.is_found.fetch_or(ran.is_err() && self.args.first, Ordering::Relaxed);
        let failure = ran.as_ref().err().cloned();
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        add(&mut tally, seed, ran);
        self.progress.ended(failure.as_ref(), tally.passed, tally.failed);
    }
}

pub(super) fn swarm(args: &SwarmArgs) -> ExitCode {
    if args.start.checked_add(args.seeds).is_none() {
        eprintln!("sim: there are no seeds beyond {}", u64::MAX);
        return ExitCode::from(EXIT_USAGE);
    }
    let is_over = interruptions();
    // Without scenarios none of their faults can occur, so the tally must not expect any.
    let masked: &[Class] =
        if args.trials.instead_of_scenario().is_some() { Class::ALL } else { &args.no };
    let choice = Choice { no: masked.iter().copied().collect() };
    let hunt = SwarmState {
        args,
        choice,
        next: AtomicU64::new(0),
        is_over,
        is_found: AtomicBool::new(false),
        tally: Mutex::new(Tally::new(&choice)),
        progress: Progress::new(args.seeds),
    };
    let cores = || thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..args.jobs.unwrap_or_else(cores) {
            scope.spawn(|| hunt.work());
        }
    });
    let SwarmState { is_over, tally, progress, .. } = hunt;
    let tally = tally.into_inner().unwrap_or_else(PoisonError::into_inner);
    let (seeds, elapsed) = (tally.seeds(), progress.elapsed());
    progress.clear();
    print(&tally, args.format);
    #[allow(clippy::cast_precision_loss, reason = "a figure for people")]
    let rate = seeds as f64 / elapsed.as_secs_f64().max(1e-9);
    eprintln!("sim: {seeds} seeds in {:.1} s, {rate:.1} per second", elapsed.as_secs_f64());
    if seeds < args.seeds && is_over.load(Ordering::Relaxed) {
        eprintln!("sim: interrupted; go on with --start {}", args.start + seeds);
        return ExitCode::from(EXIT_INTERRUPTED);
    }
    verdict(&tally)
}

pub(super) fn merge(args: &MergeArgs) -> ExitCode {
    let mut sum: Option<Tally> = None;
    for path in &args.files {
        let read = fs::read_to_string(path).map_err(|error| error.to_string()).and_then(|text| {
            serde_json::from_str(&text).map_err(|error| {
                format!("it is not what `sim swarm --format json` prints ({error})")
            })
        });
        let merged = read.and_then(|tally: Tally| {
            let merged = match &mut sum {
                Some(sum) => sum.merge(&tally),
                // The first part is not merged into anything, so validate it here.
                None => tally.check().map(|()| sum = Some(tally)),
            };
            merged.map_err(|error| error.to_string())
        });
        if let Err(error) = merged {
            eprintln!("sim: {}: {error}", path.display());
            return ExitCode::FAILURE;
        }
    }
    let Some(sum) = sum else { return ExitCode::FAILURE };
    print(&sum, args.format);
    verdict(&sum)
}

fn print(tally: &Tally, format: Format) {
    match format {
        Format::Text => screen::print(&tally.to_string(), VALUES_AT_TALLY),
        Format::Json => {
            let json = serde_json::to_string_pretty(tally).expect("a tally has only text keys");
            println!("{json}");
        }
    }
}

fn verdict(tally: &Tally) -> ExitCode {
    match tally.worst() {
        Some(Kind::Panic) => ExitCode::from(EXIT_PANIC),
        Some(Kind::Breach) => ExitCode::from(EXIT_BREACH),
        Some(Kind::NoConvergence) => ExitCode::from(EXIT_NO_CONVERGENCE),
        None if !tally.never_fired().is_empty() => ExitCode::from(EXIT_VACUOUS),
        None => ExitCode::SUCCESS,
    }
}
