//! The command line of the simulator. The program is called `sim`, and is also installed as `rumormill-sim`.

/// Like the standard `println!`, but does not panic if the reader closes the pipe, as `| head` does.
macro_rules! println {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($text)*);
    }};
}

/// Like the standard `eprintln!`, but ignores write errors.
macro_rules! eprintln {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod crowd;
mod explore;
mod fields;
mod gray;
mod mutants;
mod paths;
mod play;
mod progress;
mod screen;
mod swarm;

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::{Args, Parser, Subcommand};
use rumormill_sim::{Ratio, Tracer};

use crate::contract::Trial;
use crate::scenario::{BROADCASTS_MAX, CRASHES_MAX, Class, NODES_MAX, Scenario, Violation};

/// Column at which the values of a scenario's settings begin.
const VALUES_AT_SETTINGS: usize = 14;
/// Column at which the values of results begin, here and in other commands.
const VALUES_AT: usize = 16;
/// Exit code for invalid arguments.
const EXIT_USAGE: u8 = 2;
/// Exit code for a cluster that did not converge.
const EXIT_NO_CONVERGENCE: u8 = 3;
/// Exit code for a broken rule.
const EXIT_BREACH: u8 = 4;
/// Exit code after Ctrl-C.
const EXIT_INTERRUPTED: u8 = 130;

/// Runs clusters of nodes in virtual time. The same seed gives the same run, everywhere.
#[derive(Debug, Parser)]
#[command(version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the scenario of a seed and print its configuration and its hash, or run a link of the page of `kv-demo
    /// play`.
    ///
    /// Exit codes: 0 all is well, 1 the trace cannot be written, 2 bad arguments, 3 no convergence,
    /// 4 a rule was broken, 101 a bug of ours.
    Run(RunArgs),
    /// Run the scenarios of many seeds and add up the results.
    ///
    /// Standard output is a function of the seeds, the masks and the version. Failures, as they happen, and progress go
    /// to standard error. Ctrl-C ends the swarm after the seeds that are under way, and prints the results so far.
    ///
    /// Exit codes, the worst that happened: 0 all is well, 2 bad arguments, 3 no convergence, 4 a
    /// rule was broken, 5 a kind of fault never happened in 200 seeds or more, 101 a bug of ours,
    /// 130 interrupted.
    Swarm(swarm::SwarmArgs),
    /// Add up what `sim swarm --format json` printed for different seeds.
    ///
    /// All parts must come from programs that behave alike, which a hash of a few small runs in each
    /// part tells, and have as many results as seeds.
    ///
    /// Exit codes as of `swarm`; 1 if the files cannot be added up.
    Merge(swarm::MergeArgs),
    /// Try every schedule of a few faults in a small cluster, and tell the shortest one that fails as a story.
    ///
    /// Without --members, --faults or --kinds, this runs the short form: every combination of two faults among three
    /// members. Schedules with fewer faults come first, and the search ends at the first failure.
    ///
    /// Exit codes: 0 all is well, 2 bad arguments, 3 no recovery, 4 a rule was broken or a node panicked.
    Explore(explore::ExploreArgs),
    /// Put bugs into a copy of the core, one after the other, and tell which test sees each.
    ///
    /// The copy and its build lie in the folder for temporary files and are removed at the end, unless --target names a
    /// build folder that stays. Each patch in `lab/swarm/mutants` says what the bug breaks and which check is to see
    /// it: a swarm of seeds, one of the `fields`, or a test.
    ///
    /// Exit codes: 0 every bug was seen, 1 something could not be copied or built, or fails without a
    /// bug too, 2 bad arguments, 6 a bug was not seen or cannot be put in any more, 130 interrupted.
    Mutants(mutants::MutantsArgs),
    /// Run situations that fail in the field, and print the results as a table.
    ///
    /// On a terminal, the table has the measured figures, and with names of fields also their descriptions. Elsewhere
    /// the table is complete and in Markdown.
    ///
    /// Exit codes: 0 all is well, 2 bad arguments, 3 a bar was missed with a seed, or not missed with
    /// what was reported, 101 a bug of ours.
    Fields(fields::FieldsArgs),
    /// Run a large cluster: all nodes start at once, join the first one, and broadcast.
    ///
    /// All nodes are complete nodes with the defaults for a local network, delays are 1 to 6 ms, nothing is lost. The
    /// result has the time until all nodes saw all nodes, the traffic, whether every node heard every broadcast, and
    /// the speed on one core. A quick run: `sim crowd --nodes 200 --seconds 5`. Time grows with the square of the
    /// nodes. With --churn, the nodes know each other from the start, and many of them fail.
    ///
    /// Exit codes: 0 all is well, 2 bad arguments, 3 some did not meet or did not hear something, 6
    /// slower than --at-least, 101 a bug of ours, 130 interrupted.
    Crowd(crowd::CrowdArgs),
    /// Measure gray failures: some members of a large cluster lose most of their packets, but keep running.
    ///
    /// The cluster is that of `crowd`, and its nodes know each other from the start. The result has the healthy members
    /// that were declared dead, the time until the faulty members were removed, and how often they came back. A quick
    /// run: `sim gray flip-flop --nodes 200`.
    ///
    /// Exit codes: 0 the run has ended, whatever its result, 2 bad arguments, 101 a bug of ours, 130 interrupted.
    Gray(gray::GrayArgs),
    /// Measure broadcasts on chains, rings and meshes, without and with the setting `follow_paths`.
    ///
    /// Prints a table in Markdown, one row at a time, whose cells read "off → on". Links take 10 ms, and each seed has 400
    /// broadcasts. A quick run: `sim paths chain --seeds 1`.
    ///
    /// Exit codes: 0 all is well, 2 bad arguments, 4 a broadcast was lost or repeated, 101 a bug of ours.
    Paths(paths::PathsArgs),
}

#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
struct RunArgs {
    /// A link of the page, in quotes: the part behind its # is enough
    #[arg(value_name = "LINK", exclusive = true)]
    links: Vec<String>,
    /// Draws everything that no flag decides
    #[arg(
        long,
        value_name = "S",
        required_unless_present = "links",
        default_value_t,
        hide_default_value = true
    )]
    seed: u64,
    /// Run the seed's trial of broadcasts on an ordinary network, instead of its scenario
    #[arg(long, conflicts_with_all = ["nodes", "loss", "duplication", "reordering", "crashes", "broadcasts", "no"])]
    trial: bool,
    /// Run the seed's other trial, whose members are in sites behind shared lines
    #[arg(long, requires = "trial")]
    sites: bool,
    /// Run the seed's trial of a heavy load in zones without shared lines
    #[arg(long, requires = "trial", conflicts_with = "sites")]
    zones: bool,
    /// Run the seed's trial on a chain or a ring, in which most members follow paths
    #[arg(long, requires = "trial", conflicts_with_all = ["sites", "zones"])]
    paths: bool,
    /// Number of nodes
    #[arg(long, value_name = "N", value_parser = nodes)]
    nodes: Option<usize>,
    /// Share of datagrams that are lost until the links heal, such as 5% or 0.05
    #[arg(long, value_name = "P")]
    loss: Option<Ratio>,
    /// Share of datagrams that arrive twice until then
    #[arg(long, value_name = "P")]
    duplication: Option<Ratio>,
    /// Share of datagrams that are overtaken until then
    #[arg(long, value_name = "P")]
    reordering: Option<Ratio>,
    /// Crashes until then
    #[arg(long, value_name = "N", value_parser = crashes)]
    crashes: Option<u64>,
    /// Broadcasts until then
    #[arg(long, value_name = "N", value_parser = broadcasts)]
    broadcasts: Option<u64>,
    /// Kinds of faults that do not happen, with commas between them; all other kinds happen as before
    #[arg(long, value_name = "FAULTS", value_delimiter = ',')]
    no: Vec<Class>,
    /// Write a line for every step to this file
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
}

fn nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes) if (2..=NODES_MAX).contains(&nodes) => Ok(nodes),
        _ => Err(format!("give a number of nodes from 2 to {NODES_MAX}")),
    }
}

fn crashes(text: &str) -> Result<u64, String> {
    at_most(text, CRASHES_MAX, "crashes")
}

fn broadcasts(text: &str) -> Result<u64, String> {
    at_most(text, BROADCASTS_MAX, "broadcasts")
}

fn at_most(text: &str, most: u64, what: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|&number| number <= most);
    number.ok_or_else(|| format!("give a number of {what} from 0 to {most}"))
}

impl RunArgs {
    /// Returns an error message if a flag requests a fault that `--no` disables.
    fn contradiction(&self) -> Option<String> {
        let share = |ratio: Option<Ratio>| ratio.is_some_and(|ratio| ratio != Ratio::ZERO);
        let asked = [
            (Class::Loss, "loss", share(self.loss)),
            (Class::Duplication, "duplication", share(self.duplication)),
            (Class::Reordering, "reordering", share(self.reordering)),
            (Class::Crash, "crashes", self.crashes.is_some_and(|crashes| crashes > 0)),
        ];
        let masked = asked.iter().find(|(class, _, is_asked)| *is_asked && self.no.contains(class));
        masked.map(|(class, flag, _)| {
            format!("--no {class} and --{flag} contradict each other: give one of them")
        })
    }

    fn scenario(&self) -> Scenario {
        let mut scenario = Scenario::draw(self.seed).without(self.no.iter().copied().collect());
        if let Some(nodes) = self.nodes {
            scenario = scenario.with_nodes(nodes);
        }
        scenario.broadcasts = self.broadcasts.unwrap_or(scenario.broadcasts);
        // Explicit options override the faults that were generated from the seed. A value of 0 disables a fault.
        let Scenario { network, faults, crashes, .. } = &mut scenario;
        for (class, asked, drawn) in [
            (Class::Loss, self.loss, &mut network.loss),
            (Class::Duplication, self.duplication, &mut network.duplication),
            (Class::Reordering, self.reordering, &mut network.reordering),
        ] {
            if let Some(share) = asked {
                *drawn = share;
                faults.set(class, share != Ratio::ZERO);
            }
        }
        if let Some(asked) = self.crashes {
            *crashes = asked;
            faults.set(Class::Crash, asked > 0);
        }
        scenario
    }

    fn tracer(&self) -> std::io::Result<Tracer> {
        match &self.trace {
            Some(path) => Ok(Tracer::with_lines(BufWriter::new(File::create(path)?))),
            None => Ok(Tracer::default()),
        }
    }
}

/// Formats the program's arguments as a shell command that repeats this run.
fn command(args: impl Iterator<Item = OsString>) -> String {
    args.fold("sim".to_owned(), |command, arg| command + " " + &quoted(&arg))
}

/// Quotes an argument for a POSIX shell. Invalid UTF-8 is replaced.
fn quoted(arg: &OsStr) -> String {
    let text = arg.to_string_lossy();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=+./:,%@".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Returns a flag that Ctrl-C sets. The first Ctrl-C lets running work finish, the second ends the program at once.
fn interruptions() -> Arc<AtomicBool> {
    let is_over = Arc::new(AtomicBool::new(false));
    let on_signal = Arc::clone(&is_over);
    let handler = move || {
        if on_signal.swap(true, Ordering::Relaxed) {
            std::process::exit(i32::from(EXIT_INTERRUPTED));
        }
    };
    match ctrlc::try_set_handler(handler) {
        // `MultipleHandlers` also means that a signal is ignored, as under `nohup`. It must then stay ignored.
        Ok(()) | Err(ctrlc::Error::MultipleHandlers) => {}
        Err(error) => eprintln!("sim: Ctrl-C will end this at once ({error})"),
    }
    is_over
}

const fn exit_code(violation: &Violation) -> u8 {
    if violation.is_breach() { EXIT_BREACH } else { EXIT_NO_CONVERGENCE }
}

/// Runs the command line.
pub fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Run(args) => run(args),
        Command::Swarm(args) => swarm::swarm(&args),
        Command::Merge(args) => swarm::merge(&args),
        Command::Explore(args) => explore::explore(&args),
        Command::Mutants(args) => mutants::mutants(&args),
        Command::Fields(args) => fields::fields(&args),
        Command::Crowd(args) => crowd::crowd(&args),
        Command::Gray(args) => gray::gray(&args),
        Command::Paths(args) => paths::paths(&args),
    }
}

fn run(args: RunArgs) -> ExitCode {
    if !args.links.is_empty() {
        return play::play(&args.links);
    }
    if let Some(contradiction) = args.contradiction() {
        eprintln!("sim: {contradiction}");
        return ExitCode::from(EXIT_USAGE);
    }
    let tracer = match args.tracer() {
        Ok(tracer) => tracer,
        Err(error) => {
            let path = args.trace.unwrap_or_default();
            eprintln!("sim: {}: the trace cannot be written ({error})", path.display());
            return ExitCode::FAILURE;
        }
    };
    let (result, mut tracer) = if args.trial {
        let draw = match args {
            RunArgs { sites: true, .. } => Trial::draw_sites,
            RunArgs { zones: true, .. } => Trial::draw_zones,
            RunArgs { paths: true, .. } => Trial::draw_paths,
            _ => Trial::draw,
        };
        run_trial(&draw(args.seed), tracer)
    } else {
        run_scenario(&args.scenario(), tracer)
    };
    if let Err(error) = tracer.flush() {
        let path = args.trace.unwrap_or_default();
        eprintln!("sim: {}: the trace is not complete ({error})", path.display());
        return ExitCode::FAILURE;
    }
    match result {
        Ok(outcome) => {
            screen::print(&outcome, VALUES_AT);
            ExitCode::SUCCESS
        }
        Err((violation, code)) => {
            println!("hash            {}", tracer.hash());
            eprintln!("sim: {violation}; again with: {}", command(std::env::args_os().skip(1)));
            ExitCode::from(code)
        }
    }
}

/// The text for a run that passed, or the description and the exit code for a run that failed.
type RunResult = Result<String, (String, u8)>;

fn run_scenario(scenario: &Scenario, tracer: Tracer) -> (RunResult, Tracer) {
    screen::print(&format!("{scenario}\n"), VALUES_AT_SETTINGS);
    let (result, tracer) = scenario.run(tracer);
    (result.map(|it| it.to_string()).map_err(|it| (it.to_string(), exit_code(&it))), tracer)
}

fn run_trial(trial: &Trial, tracer: Tracer) -> (RunResult, Tracer) {
    screen::print(&format!("{trial}\n"), VALUES_AT_SETTINGS);
    let (result, tracer) = trial.run(tracer);
    let result = match result {
        Ok(report) => Ok(format!("result          {report}\nhash            {}\n", tracer.hash())),
        Err(it) if it.clause.is_safety() => Err((it.what, EXIT_BREACH)),
        Err(it) => Err((it.what, EXIT_NO_CONVERGENCE)),
    };
    (result, tracer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Classes;
    use rumormill_sim::Latency;

    #[test]
    fn a_command_can_be_given_again_as_it_is_printed() {
        let printed = |args: &[&str]| command(args.iter().map(OsString::from));
        assert_eq!(printed(&["run", "--seed=7", "--loss", "5%"]), "sim run --seed=7 --loss 5%");
        assert_eq!(printed(&["--trace", "it's here"]), r"sim --trace 'it'\''s here'");
        assert_eq!(printed(&[""]), "sim ''");
    }

    #[test]
    fn numbers_beyond_their_limits_are_refused_in_words() {
        for (flag, most) in [
            ("--nodes", NODES_MAX as u64),
            ("--crashes", CRASHES_MAX),
            ("--broadcasts", BROADCASTS_MAX),
        ] {
            let given = |number: u64| {
                Cli::try_parse_from(["sim", "run", "--seed", "1", flag, &number.to_string()])
            };
            assert!(given(most).is_ok());
            let error = given(most + 1).unwrap_err().to_string();
            assert!(error.contains(&format!("to {most}")), "{error}");
        }
    }

    #[test]
    fn what_is_ruled_out_and_asked_for_is_refused_in_words() {
        for (flags, told) in [
            (&["--no", "loss", "--loss", "5%"][..], Some("--no loss and --loss contradict")),
            (&["--no", "loss", "--loss", "0"], None),
            (&["--no", "reordering", "--loss", "5%"], None),
            (&["--no", "delay,crash", "--crashes", "3"], Some("--no crash and --crashes")),
        ] {
            let args = [&["sim", "run", "--seed", "1"], flags].concat();
            let Command::Run(args) = Cli::try_parse_from(args).unwrap().command else {
                panic!("it was told to run");
            };
            let contradiction = args.contradiction();
            let is_as_told = match told {
                Some(told) => contradiction.as_ref().is_some_and(|words| words.contains(told)),
                None => contradiction.is_none(),
            };
            assert!(is_as_told, "{flags:?}: {contradiction:?}");
        }
    }

    #[test]
    fn faults_that_are_printed_are_those_that_happen() {
        let quiet = (0..).map(Scenario::draw).find(|drawn| drawn.faults == Classes::NONE);
        let seed = quiet.unwrap().seed.to_string();
        for (flags, faults) in [
            (&["--no", "crash", "--crashes", "0"][..], "none"),
            (&["--loss", "5%", "--crashes", "2"], "loss,crash"),
            (
                &["--loss", "0", "--duplication", "1%", "--reordering", "2%"],
                "duplication,reordering",
            ),
        ] {
            let args = [&["sim", "run", "--seed", &seed], flags].concat();
            let Command::Run(args) = Cli::try_parse_from(args).unwrap().command else {
                panic!("it was told to run");
            };
            let printed = args.scenario().to_string();
            assert!(printed.contains(&format!("faults      = {faults}\n")), "{printed}");
        }
    }

    #[test]
    fn another_number_of_nodes_leaves_as_many_groups() {
        let sizes = |seed: &str| {
            [8, 300].map(|nodes: usize| {
                let args = ["sim", "run", "--seed", seed, "--nodes", &nodes.to_string()];
                let Command::Run(args) = Cli::try_parse_from(args).unwrap().command else {
                    panic!("it was told to run");
                };
                match args.scenario().network.latency {
                    Latency::Groups { size, .. } => Some(size),
                    Latency::Uniform(_) | Latency::Regions { .. } => None,
                }
            })
        };
        let drawn = (0..20).map(|seed| sizes(&seed.to_string()));
        let grouped: Vec<_> = drawn.filter(|sizes| sizes[0].is_some()).collect();
        assert!(!grouped.is_empty());
        assert!(grouped.iter().all(|sizes| *sizes == [Some(2), Some(75)]), "{grouped:?}");
    }

    #[test]
    fn bad_arguments_end_with_the_exit_code_that_the_help_names() {
        let error = Cli::try_parse_from(["sim", "run", "--seed", "x"]).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        let help = Cli::try_parse_from(["sim", "run", "--help"]).unwrap_err().to_string();
        assert!(help.contains("2 bad arguments, 3 no convergence"), "{help}");
    }
}
