//! Execution of many runs: one after the other with processes, which would disturb each other, and in parallel on all
//! cores in virtual time, where nothing can disturb them.

use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use indicatif::{ProgressBar, ProgressStyle};
use kv_terminal::terminal::tell;

use super::cluster::ProcessHosts;
use super::cluster_error::ClusterError;
use super::error::ExperimentError;
use super::options::Continue;
use super::options::Options;
use super::plans::label;
use super::processes::Processes;
use super::run::{self, RunError, RunPlan, Stage};
use super::run_driver;
use super::simulated_nodes::SimulatedNodes;
use super::udp_check::check_udp;
use crate::metrics::{Run, RunFigures};
use crate::report::Flood;
use crate::summary::Statistics;
use crate::world::WorldPlan;

/// Maximum total number of nodes in parallel simulations. A thousand nodes take up to 700 MiB.
const NODES_AT_ONCE_MAX: usize = 8_192;

/// Settings shared by all runs of an experiment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch<'a> {
    pub(super) options: &'a Options,
    pub(super) floods: &'a [Flood],
    pub(super) bar: &'a ProgressBar,
}

/// State shared by the worker threads.
#[derive(Debug, Default)]
struct Progress {
    next: AtomicUsize,
    is_over: AtomicBool,
    figures: Mutex<Vec<RunFigures>>,
    finished: AtomicUsize,
    error: Mutex<Option<(String, RunError)>>,
}

/// Function that executes one run and writes its traces.
type RunExecutor<'a> = &'a mut dyn FnMut(&RunPlan, &mut dyn FnMut(Stage)) -> Result<(), RunError>;

impl Batch<'_> {
    /// Executes all runs with processes, one after the other.
    ///
    /// # Errors
    ///
    /// Error of the run that failed or was interrupted. Finished runs are kept.
    pub(super) fn run_in_turn(
        &self,
        hosts: &mut ProcessHosts,
        plans: &[RunPlan],
    ) -> Result<Vec<RunFigures>, ExperimentError> {
        let progress = Progress::default();
        self.work(plans, &progress, &mut |plan, stage| {
            let payload = self.options.payload;
            let ran = run_driver::run(plan, stage, || Processes::open(&mut *hosts, plan, payload));
            // The hosts were checked when they were opened, but a firewall may have closed since. That would spoil a
            // finished run, and it would be the true cause of a timeout.
            if matches!(ran, Ok(()) | Err(RunError::Cluster(ClusterError::TimedOut { .. }))) {
                // The traces of such a run measure the firewall, so no later report may use them.
                let discard = |_: &ClusterError| drop(fs::remove_dir_all(&plan.dir));
                check_udp(hosts, &plan.dir).inspect_err(discard)?;
            }
            ran
        });
        self.end(plans, progress)
    }

    /// Executes all runs in virtual time, in parallel.
    ///
    /// # Errors
    ///
    /// Error of the first run that failed or was interrupted. Finished runs are kept.
    pub(super) fn run_side_by_side(
        &self,
        world: WorldPlan,
        plans: &[RunPlan],
    ) -> Result<Vec<RunFigures>, ExperimentError> {
        let (progress, clock) = (Progress::default(), rumormill_mio::Clock::start());
        let work = || {
            self.work(plans, &progress, &mut |plan, stage| {
                run_driver::run(plan, stage, || SimulatedNodes::new(plan, world, self.options))
            });
        };
        std::thread::scope(|scope| {
            for _ in 1..workers(plans) {
                scope.spawn(work);
            }
            work();
        });
        let figures = self.end(plans, progress)?;
        say(self.bar, &cost(plans.len(), clock.now()));
        Ok(figures)
    }

    fn end(
        &self,
        plans: &[RunPlan],
        progress: Progress,
    ) -> Result<Vec<RunFigures>, ExperimentError> {
        self.bar.finish_and_clear();
        let figures = progress.figures.into_inner().unwrap_or_default();
        let finished = progress.finished.into_inner();
        match progress.error.into_inner().unwrap_or_default() {
            None => Ok(figures),
            Some((_, error)) if error.is_interrupt() => {
                let out = plans.first().and_then(|plan| plan.dir.parent()?.parent());
                let out = out.unwrap_or(Path::new("out")).to_owned();
                Err(ExperimentError::Interrupted { finished, out })
            }
            Some((label, error)) => Err(ExperimentError::Run { label, error }),
        }
    }

    fn work(&self, plans: &[RunPlan], progress: &Progress, execute: RunExecutor<'_>) {
        while !progress.is_over.load(Ordering::SeqCst)
            && let Some(plan) = plans.get(progress.next.fetch_add(1, Ordering::SeqCst))
        {
            let label = label(&plan.file.run);
            match self.run_one(plan, &label, execute) {
                Ok(figures) => {
                    let finished = progress.finished.fetch_add(1, Ordering::SeqCst) + 1;
                    if !self.options.is_suite {
                        say(self.bar, &line(&label, &figures, self.floods));
                    } else if let Some(line) = milestone(plans, finished) {
                        say(self.bar, &line);
                    }
                    self.bar.inc(1);
                    lock(&progress.figures).extend(figures);
                }
                Err(error) => {
                    progress.is_over.store(true, Ordering::SeqCst);
                    if error.is_interrupt() || error.is_lost_host() {
                        // The traces are incomplete, and a part of a run measures nothing.
                        let _ = fs::remove_dir_all(&plan.dir);
                    }
                    lock(&progress.error).get_or_insert((label, error));
                }
            }
        }
    }

    fn run_one(
        &self,
        plan: &RunPlan,
        label: &str,
        execute: RunExecutor<'_>,
    ) -> Result<Vec<RunFigures>, RunError> {
        if self.options.go_on == Continue::Finished
            && let Some(figures) = run::finished(plan)?
        {
            return Ok(figures);
        }
        let mut progress = |stage| self.bar.set_message(message(label, &plan.file.run, stage));
        execute(plan, &mut progress)?;
        run::conclude(plan, self.options.keep, self.options.is_suite)
    }
}

/// Number of worker threads: one per core, unless the simulations would take too much memory together.
fn workers(plans: &[RunPlan]) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let largest = plans.iter().map(|plan| plan.file.run.nodes as usize).max().unwrap_or(1);
    cores.min(NODES_AT_ONCE_MAX / largest.max(1)).max(1)
}

/// A poisoned lock is no problem: the thread that panicked has printed the reason, and the scope propagates the panic.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn message(label: &str, run: &Run, stage: Stage) -> String {
    let nodes = run.nodes;
    match stage {
        Stage::Starting => format!("{label}: starting {nodes} nodes"),
        Stage::Joining(whole) => format!("{label}: {whole} of {nodes} nodes see all nodes"),
        Stage::Settling(settled) => format!("{label}: {settled} of {nodes} nodes have settled"),
        Stage::Spreading(infected) => format!("{label}: {infected} of {nodes} nodes have the key"),
        Stage::Watching => format!("{label}: watching the window to its end"),
    }
}

/// Formats the result of one run beside the time of a bare flood. For several messages, shows the mean rate and the
/// median time.
fn line(label: &str, figures: &[RunFigures], floods: &[Flood]) -> String {
    let over = |figure: fn(&RunFigures) -> Option<f64>| -> Statistics {
        figures.iter().filter_map(figure).collect()
    };
    let time = over(|run| run.convergence_ms).median();
    let time = time.map_or("-".to_owned(), |ms| format!("{ms:.1} ms"));
    let rate = over(|run| Some(run.convergence_rate)).mean().unwrap_or_default();
    let Some(run) = figures.first() else { return format!("{label:<32} nothing") };
    let flood =
        floods.iter().find(|flood| (flood.topology, flood.nodes) == (run.topology, run.nodes));
    let flood = flood.map_or(String::new(), |flood| format!(", flood {:.1} ms", flood.median_ms));
    format!("{label:<32} rate {rate:.2}, {time}{flood}")
}

/// Formats the progress whenever another twentieth of the work is done. A suite has too many runs for a line each, and
/// their number says little, because the work of a run grows with its nodes and its window.
fn milestone(plans: &[RunPlan], finished: usize) -> Option<String> {
    let work = |runs: usize| -> u64 {
        let runs = plans.iter().take(runs).map(|plan| plan.file.run);
        runs.map(|run| u64::from(run.nodes) * run.window_ms).sum()
    };
    let all = plans.len();
    let [before, now] = [finished - 1, finished].map(|runs| 20 * work(runs) / work(all).max(1));
    (now > before)
        .then(|| format!("{:>3} % of the work is done ({finished} of {all} runs)", 5 * now))
}

/// Formats the time and memory taken by runs in virtual time.
fn cost(runs: usize, now: rumormill::Instant) -> String {
    let seconds = now.saturating_since(rumormill::Instant::ZERO).as_secs_f64();
    let memory = peak_memory_mib().map(|mib| format!(", peak memory {mib} MiB"));
    format!("{runs} runs in {seconds:.1} s{}", memory.unwrap_or_default())
}

/// Peak memory of this process. `None` if the system does not tell.
fn peak_memory_mib() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? / 1_024)
}

/// Prints a line above the progress bar, or to standard error without a terminal.
fn say(bar: &ProgressBar, line: &str) {
    if bar.is_hidden() {
        tell(line);
    } else {
        bar.println(line);
    }
}

pub(super) fn progress_bar(runs: usize) -> ProgressBar {
    let bar = ProgressBar::new(runs as u64);
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {elapsed} {wide_msg}");
    if let Ok(style) = style {
        bar.set_style(style);
    }
    bar.enable_steady_tick(std::time::Duration::from_millis(200));
    bar
}
