//! Execution of all runs of a comparison, several at a time.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use super::error::{CompareError, RunFailure};
use super::figures::{RowRuns, RunMeans, gains};
use super::plan::{PROCESSES_MAX, RunSpec, Testbed};
use super::processes::ProcessNodes;
use super::result::{Comparison, FORMAT_VERSION, Omission};
use super::row::Row;
use super::script;
use super::simulation::Simulation;
use crate::agent::temp_dir;
use crate::experiment::{ProcessHosts, is_interrupted};
use crate::metrics::Runtime;

/// Maximum total number of nodes in simulations that run at the same time, which bounds the memory.
const SIMULATED_AT_ONCE_MAX: usize = 8_192;

/// A run, named by its row and its repeat.
type RunId = (Row, u32);

impl Testbed {
    /// Measures all rows. Processes are started as `program child`. Calls `progress` after each measured broadcast, from
    /// several threads.
    ///
    /// # Errors
    ///
    /// [`CompareError`] if a run fails or the user interrupts.
    pub(crate) fn compare(
        &self,
        program: &Path,
        progress: &(dyn Fn() + Sync),
    ) -> Result<Comparison, CompareError> {
        let of_repeat = |repeat| self.rows.iter().map(move |&row| (row, repeat));
        let ids: Vec<RunId> = (0..self.setup.repeats).flat_map(of_repeat).collect();
        // Processes mostly sleep, so as many rows as possible run side by side, under the same load of the machine.
        // They start together, because starting processes would disturb the times of a cluster that already measures.
        let (batch_len, workers) = match self.setup.runtime {
            Runtime::Udp => {
                let clusters = (PROCESSES_MAX / self.nodes()).min(self.rows.len());
                (clusters, clusters)
            }
            Runtime::Sim => {
                let cores = thread::available_parallelism().map_or(1, usize::from);
                (ids.len(), cores.min(SIMULATED_AT_ONCE_MAX / self.nodes()))
            }
        };
        // Relays that overload the links must not cost the user the other rows.
        let has_other_rows = self.rows.iter().any(|row| !row.uses_relays());
        let overloaded = Row::ALL.map(|_| AtomicBool::new(false));
        let is_dropped = |row: Row| overloaded[row as usize].load(Ordering::SeqCst);
        let run = |id: RunId| {
            if !is_dropped(id.0) {
                match self.run(id, program, progress) {
                    Err(RunFailure::Overloaded) if has_other_rows => {
                        overloaded[id.0 as usize].store(true, Ordering::SeqCst);
                    }
                    result => return result,
                }
            }
            Ok(RunMeans::default())
        };
        let mut runs = Vec::new();
        for batch in ids.chunks(batch_len) {
            runs.extend(run_in_parallel(batch, workers, &run)?);
        }
        runs.retain(|&((row, _), _)| !is_dropped(row));
        runs.sort_by_key(|&(id, _)| id);
        let of_row = |runs: &[(RunId, RunMeans)]| RowRuns {
            row: runs[0].0.0,
            runs: runs.iter().map(|(_, means)| means.clone()).collect(),
        };
        let rows: Vec<RowRuns> = runs.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(of_row).collect();
        let omission =
            |row| is_dropped(row).then_some(Omission::Overloaded).or(self.relays_omitted);
        Ok(Comparison {
            format: FORMAT_VERSION,
            setup: self.setup,
            network: self.network.to_map(&self.intact_routes),
            rows: rows.iter().map(RowRuns::figures).collect(),
            gains: gains(&rows),
            relays_omitted: omission(Row::Relays),
            paths_omitted: omission(Row::Paths),
        })
    }

    fn run(
        &self,
        (row, repeat): RunId,
        program: &Path,
        progress: &dyn Fn(),
    ) -> Result<RunMeans, RunFailure> {
        let spec = RunSpec::new(self, row, repeat);
        let log = match self.setup.runtime {
            Runtime::Sim => script::run(Simulation::start(&spec)?, &spec, progress)?,
            Runtime::Udp => {
                let dir = temp_dir::create()
                    .map_err(|(path, source)| RunFailure::TempDir { path, source })?;
                let mut hosts = ProcessHosts::Here(program.to_owned());
                script::run(ProcessNodes::start(&spec, &mut hosts, dir.path())?, &spec, progress)?
            }
        };
        Ok(RunMeans::measure(&spec, &log))
    }
}

/// Executes runs on this many threads, and returns their results in any order. No run begins after one has failed.
fn run_in_parallel(
    ids: &[RunId],
    workers: usize,
    run: &(dyn Fn(RunId) -> Result<RunMeans, RunFailure> + Sync),
) -> Result<Vec<(RunId, RunMeans)>, CompareError> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        while let Some(&id) = ids.get(next.fetch_add(1, Ordering::SeqCst)) {
            let result = run(id).inspect_err(|_| next.store(ids.len(), Ordering::SeqCst));
            results.push((id, result));
        }
        results
    };
    let results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let joined = threads.into_iter().map(thread::ScopedJoinHandle::join);
        joined
            .flat_map(|results| results.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    // Ctrl-C also ends the processes, so an interrupted run may have failed with any error.
    if is_interrupted() {
        return Err(CompareError::Interrupted);
    }
    let checked = |(id, result): (RunId, Result<_, _>)| {
        result.map(|means| (id, means)).map_err(|error| CompareError::Run { row: id.0, error })
    };
    results.into_iter().map(checked).collect()
}
