//! Builds and tests *mutants*, which are patches that deliberately add a bug, in a copy of the workspace.
//!
//! Each patch names the *detector* that must catch its bug. A detector is a test, a *swarm* (many random fault
//! scenarios), or a *field* (a simulation of a failure reported by users).

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use thiserror::Error;

use super::home::TargetCrate;
use crate::commands::EXIT_NO_CONVERGENCE;
use crate::mutants::{Detector, Mutant, MutantError, Workshop};
use crate::swarm::Tally;

/// Maximum running time of a child program, after which it counts as hung and is killed.
const HANG_TIMEOUT: Duration = Duration::from_secs(900);
/// Interval at which a running program is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of error lines that are shown for a failed build.
const LINES_SHOWN: usize = 20;
/// The seed with which fields are run.
const FIELD_SEED: u64 = 1;

const BUILD_SIM: [&str; 5] = ["build", "--package", "kv-swarm", "--bin", "sim"];

#[derive(Debug, Error)]
pub(super) enum BenchError {
    #[error(transparent)]
    Mutant(#[from] MutantError),
    #[error("no bug's name contains `{given}`; there are {names}")]
    NoSuchMutant { given: String, names: String },
    #[error("the workspace has no patch in {0}")]
    NoMutants(&'static str),
    #[error("{0}: {1}")]
    Program(&'static str, io::Error),
    #[error("{0} does not build:\n{1}")]
    Build(String, String),
    #[error(
        "the build of {0} took more than {seconds} s; try again on a less busy machine, and keep the build with --target",
        seconds = HANG_TIMEOUT.as_secs()
    )]
    SlowBuild(String),
    #[error("{0} printed what cannot be read: {1}")]
    Words(String, serde_json::Error),
    #[error("no test matches the line `seen by:` of the patch {0}")]
    NoTest(String),
    #[error("it fails without a bug, too: {0}")]
    Sick(String),
    #[error("interrupted")]
    Interrupted,
}

/// Outcome of running a program.
enum End {
    Exit(ExitStatus),
    Stuck,
}

/// Detection of a bug.
#[derive(Debug)]
pub(super) struct Detection {
    /// Name of the detector: a swarm, a field, or the failed test.
    pub(super) by: String,
    /// Seed of the swarm or the field.
    pub(super) seed: Option<u64>,
    /// Description of the failure.
    pub(super) what: String,
    /// Whether the failure is the one that the patch predicts.
    pub(super) is_as_said: bool,
}

/// Settings of the build and of the search for a bug.
pub(super) struct Settings {
    pub(super) home: TargetCrate,
    pub(super) target: PathBuf,
    pub(super) jobs: Option<usize>,
    pub(super) seeds: u64,
}

/// The workspace copy, with the settings for building and running it.
pub(super) struct Bench {
    pub(super) workshop: Workshop,
    pub(super) settings: Settings,
    pub(super) is_over: Arc<AtomicBool>,
}

impl Bench {
    /// File with a program's output.
    fn log(&self) -> PathBuf {
        self.workshop.folder().join("log")
    }

    /// File with a program's errors.
    fn errors(&self) -> PathBuf {
        self.workshop.folder().join("errors")
    }

    /// Runs a program until it exits or times out, or until Ctrl-C is pressed.
    fn run(&self, what: &'static str, command: &mut Command) -> Result<End, BenchError> {
        let failed = |error| BenchError::Program(what, error);
        let log = File::create(self.log()).map_err(failed)?;
        let errors = File::create(self.errors()).map_err(failed)?;
        command.current_dir(self.workshop.folder()).stdin(Stdio::null());
        set_process_group(command);
        let mut child = command.stdout(log).stderr(errors).spawn().map_err(failed)?;
        let began = Instant::now();
        loop {
            if self.is_over.load(Ordering::Relaxed) {
                end(&mut child).map_err(failed)?;
                return Err(BenchError::Interrupted);
            }
            if let Some(status) = child.try_wait().map_err(failed)? {
                return Ok(End::Exit(status));
            }
            if began.elapsed() > HANG_TIMEOUT {
                return end(&mut child).map(|()| End::Stuck).map_err(failed);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns a cargo command that is tuned for fast incremental builds.
    ///
    /// Build time matters more than optimization, because a swarm usually fails sooner than the compiler finishes.
    fn cargo(&self, args: &[&str]) -> Command {
        let mut command = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
        let (verb, rest) = args.split_first().unwrap_or((&"", &[]));
        command.arg(verb).arg("--target-dir").arg(&self.settings.target);
        for package in ["rumormill", "rumormill-sim", "kv-swarm"] {
            let level = format!("profile.dev.package.{package}.opt-level=1");
            command.args(["--config", &level]);
        }
        if let Some(jobs) = self.settings.jobs {
            command.arg("--jobs").arg(jobs.to_string());
        }
        command.args(rest);
        for (key, value) in [
            ("CARGO_PROFILE_DEV_OPT_LEVEL", "1"),
            ("CARGO_PROFILE_DEV_DEBUG", "0"),
            ("CARGO_INCREMENTAL", "1"),
            // With LTO, incremental builds sometimes fail to link: rust-lang/rust#81280.
            ("CARGO_PROFILE_DEV_LTO", "off"),
            ("CARGO_TERM_COLOR", "never"),
            // Run more seeds than usual, because some bugs appear in only one simulation out of a hundred.
            ("COORD_SEEDS", "300"),
            ("GROUP_SEEDS", "300"),
            ("STORE_SEEDS", "300"),
            ("RUMORMILL_WHOLE", "1"),
        ] {
            command.env(key, value);
        }
        command
    }

    fn build(&self, name: &str, args: &[&str]) -> Result<(), BenchError> {
        match self.run("cargo", &mut self.cargo(args))? {
            End::Exit(status) if status.success() => Ok(()),
            End::Exit(_) => Err(BenchError::Build(name.to_owned(), self.last_errors())),
            End::Stuck => Err(BenchError::SlowBuild(name.to_owned())),
        }
    }

    fn last_errors(&self) -> String {
        let errors = std::fs::read_to_string(self.errors()).unwrap_or_default();
        let lines: Vec<_> = errors.lines().collect();
        lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
    }

    /// Verifies that the tests named by these mutants pass on the unmodified code.
    ///
    /// Also saves an unmodified build of the simulator, against which failures of swarms and fields are checked later.
    pub(super) fn prepare(&self, mutants: &[Mutant]) -> Result<(), BenchError> {
        let mut filters: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for mutant in mutants {
            if let Detector::Test { file, filter } = &mutant.sight {
                filters.entry(self.program(file, filter)).or_default().push(full(file, filter));
            }
        }
        for (program, filters) in &filters {
            self.build("the healthy crate", &[&program[..], &["--no-run"]].concat())?;
            let end = self.run("cargo", self.cargo(program).arg("--").args(filters))?;
            if !matches!(end, End::Exit(status) if status.success()) {
                // The log is removed with the copy, so the error must say what has failed.
                let log = std::fs::read_to_string(self.log()).unwrap_or_default();
                let test = log.lines().find_map(|line| outcome(line, "FAILED"));
                let command = [program.as_slice(), test.as_slice()].concat().join(" ");
                let why = self.panic().unwrap_or_else(|| "the tests did not finish".to_owned());
                return Err(BenchError::Sick(format!("cargo {command}: {why}")));
            }
        }
        if mutants.iter().any(|mutant| !matches!(mutant.sight, Detector::Test { .. })) {
            self.build("the healthy core", &BUILD_SIM)?;
            let copied = std::fs::copy(self.sim(), self.healthy_sim());
            copied.map_err(|error| BenchError::Program("sim", error))?;
        }
        Ok(())
    }

    fn sim(&self) -> PathBuf {
        self.settings.target.join("debug").join(format!("sim{}", std::env::consts::EXE_SUFFIX))
    }

    fn healthy_sim(&self) -> PathBuf {
        self.workshop.folder().join(format!("sim{}", std::env::consts::EXE_SUFFIX))
    }

    /// Builds the copy, to which the mutant must already be applied, and runs the mutant's detector.
    pub(super) fn test_mutant(&self, mutant: &Mutant) -> Result<Option<Detection>, BenchError> {
        match &mutant.sight {
            Detector::Swarm { words } => self.swarm(&mutant.name, words),
            Detector::Field { name } => self.field(&mutant.name, name),
            Detector::Test { file, filter } => self.test(&mutant.name, file, filter),
        }
    }

    fn swarm(&self, name: &str, words: &str) -> Result<Option<Detection>, BenchError> {
        self.build(name, &BUILD_SIM)?;
        let caught = |seed, what, is_as_said| {
            Some(Detection { by: "swarm".to_owned(), seed, what, is_as_said })
        };
        // A timeout proves nothing: the machine may be slow.
        let Some(tally) = self.seeds(name, &self.sim(), 0, self.settings.seeds)? else {
            return Ok(None);
        };
        let Some(failure) = tally.failures.first() else { return Ok(None) };
        // The failure proves nothing about the mutant if the same seed also fails on the unmodified code.
        let healthy = self.seeds("the healthy core", &self.healthy_sim(), failure.seed, 1)?;
        if healthy.is_none_or(|tally| tally.failed > 0) {
            return Err(BenchError::Sick(failure.command.clone()));
        }
        Ok(caught(Some(failure.seed), failure.what.clone(), failure.what.contains(words)))
    }

    /// Runs a swarm of this simulator up to its first failure; `None` if the swarm hung.
    fn seeds(
        &self,
        name: &str,
        sim: &Path,
        start: u64,
        seeds: u64,
    ) -> Result<Option<Tally>, BenchError> {
        let mut command = Command::new(sim);
        command.args(["swarm", "--first", "--trials", "none", "--format", "json"]);
        command.args(["--start", &start.to_string(), "--seeds", &seeds.to_string()]);
        if let Some(jobs) = self.settings.jobs {
            command.args(["--jobs", &jobs.to_string()]);
        }
        if matches!(self.run("sim", &mut command)?, End::Stuck) {
            return Ok(None);
        }
        let tally = serde_json::from_slice(&self.printed()?);
        tally.map(Some).map_err(|error| BenchError::Words(name.to_owned(), error))
    }

    fn printed(&self) -> Result<Vec<u8>, BenchError> {
        std::fs::read(self.log()).map_err(|error| BenchError::Program("sim", error))
    }

    fn field(&self, name: &str, field: &str) -> Result<Option<Detection>, BenchError> {
        self.build(name, &BUILD_SIM)?;
        let Some(what) = self.missed(name, &self.sim(), field)? else { return Ok(None) };
        if self.missed("the healthy core", &self.healthy_sim(), field)?.is_some() {
            return Err(BenchError::Sick(format!("sim fields {field} --seed {FIELD_SEED}")));
        }
        let by = format!("field {field}");
        Ok(Some(Detection { by, seed: Some(FIELD_SEED), what, is_as_said: true }))
    }

    /// Runs a field, and describes its failure, if any.
    fn missed(&self, name: &str, sim: &Path, field: &str) -> Result<Option<String>, BenchError> {
        let mut command = Command::new(sim);
        command.args(["fields", field, "--format", "json", "--seed", &FIELD_SEED.to_string()]);
        match self.run("sim", &mut command)? {
            End::Stuck => Ok(Some("it is stuck".to_owned())),
            End::Exit(status) if status.success() => Ok(None),
            End::Exit(status) if status.code() == Some(i32::from(EXIT_NO_CONVERGENCE)) => {
                let rows: Value = serde_json::from_slice(&self.printed()?)
                    .map_err(|error| BenchError::Words(name.to_owned(), error))?;
                Ok(Some(describe_miss(&rows[0])))
            }
            End::Exit(_) => Ok(Some(self.panic().unwrap_or_else(|| self.last_errors()))),
        }
    }

    /// Arguments of cargo for the program that contains a test.
    fn program(&self, file: &str, filter: &str) -> Vec<&'static str> {
        let [_, package, tests] =
            self.settings.home.package_of(self.workshop.folder(), &format!("{file}::{filter}"));
        let tests = if file == "lib" { vec!["--lib"] } else { vec!["--test", tests] };
        [vec!["test", "--package", package], tests].concat()
    }

    fn test(&self, name: &str, file: &str, filter: &str) -> Result<Option<Detection>, BenchError> {
        let program = self.program(file, filter);
        self.build(name, &[&program[..], &["--no-run"]].concat())?;
        let end = self.run("cargo", self.cargo(&program).args(["--", &full(file, filter)]))?;
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        let caught = |test: &str, what| {
            let by =
                if file == "lib" { format!("test lib::{test}") } else { format!("test {test}") };
            Some(Detection { by, seed: None, what, is_as_said: true })
        };
        Ok(match end {
            End::Stuck => caught(filter, "it is stuck".to_owned()),
            End::Exit(status) if status.success() => {
                let has_run = log.lines().any(|line| outcome(line, "ok").is_some());
                return if has_run { Ok(None) } else { Err(BenchError::NoTest(name.to_owned())) };
            }
            End::Exit(_) => {
                let test = log.lines().find_map(|line| outcome(line, "FAILED"));
                caught(test.unwrap_or(filter), self.panic().unwrap_or_default())
            }
        })
    }

    /// First line of the first panic's message.
    fn panic(&self) -> Option<String> {
        let said = [self.log(), self.errors()].map(std::fs::read_to_string);
        said.iter().flatten().find_map(|said| {
            let mut lines = said.lines().skip_while(|line| !line.contains("panicked at "));
            lines.nth(1).map(str::to_owned)
        })
    }
}

/// Returns the filter to pass to the test program, prefixed with the module if the patch names one.
fn full(file: &str, filter: &str) -> String {
    if ["", "lib"].contains(&file) { filter.to_owned() } else { format!("{file}::{filter}") }
}

/// Parses a line of test output. Returns the name of the test if its result is `word`.
fn outcome<'a>(line: &'a str, word: &str) -> Option<&'a str> {
    line.strip_prefix("test ")?.strip_suffix(word)?.strip_suffix(" ... ")
}

/// Puts the child into its own process group, so that Ctrl-C reaches only this program, which then ends the group.
#[cfg(unix)]
fn set_process_group(command: &mut Command) {
    use std::os::unix::process::CommandExt as _;
    command.process_group(0);
}

#[cfg(not(unix))]
const fn set_process_group(_: &mut Command) {}

/// Describes a row of `sim fields --format json` whose bar was missed.
fn describe_miss(row: &Value) -> String {
    let text = |path| row.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let (measure, ours, bar) = (text("/measure"), text("/ours/worst"), text("/bar"));
    let [proof, times] = [0, 1].map(|index| &row["arose"][index]);
    let proof = if *times == 0 { format!("; none of {proof}") } else { String::new() };
    format!("{measure}: {ours}, at most {bar}{proof}")
}

#[cfg(unix)]
fn end(child: &mut Child) -> io::Result<()> {
    // Kill the whole process group. Otherwise compilers would outlive cargo and write into the removed directory.
    let group = format!("-{}", child.id());
    let ended = Command::new("kill").args(["-KILL", "--", &group]).status();
    if !ended.is_ok_and(|status| status.success()) {
        child.kill()?;
    }
    child.wait().map(drop)
}

#[cfg(not(unix))]
fn end(child: &mut Child) -> io::Result<()> {
    child.kill()?;
    child.wait().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_field_is_described_with_its_result() {
        let row = serde_json::json!({
            "measure": "false deaths",
            "ours": { "median": "1", "worst": "3" },
            "bar": "0",
            "arose": ["pauses", 2],
        });
        assert_eq!(describe_miss(&row), "false deaths: 3, at most 0");
    }

    #[test]
    fn outcomes_of_tests_are_read_from_what_cargo_prints() {
        assert_eq!(outcome("test probe::a_b ... FAILED", "FAILED"), Some("probe::a_b"));
        assert_eq!(outcome("test a ... ok", "ok"), Some("a"));
        for line in ["test a ... ok", "test result: FAILED. 1 passed", "running 3 tests"] {
            assert_eq!(outcome(line, "FAILED"), None, "{line}");
        }
    }
}
