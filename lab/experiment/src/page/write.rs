//! Reads an experiment's folder, and writes its page to a file.

use std::path::{Path, PathBuf};

use super::{Shown, is_of, render, runs_to_show, suite};
use crate::experiment::run::{self, RunError, RunFile};
use crate::experiment::{ExperimentError, read_graph, runs};
use crate::metrics::{RunFigures, history_of};
use crate::report::{self, Results};
use crate::topology::Graph;

/// Writes the page for `results` of the experiment in `out` to `file`.
///
/// # Errors
///
/// [`ExperimentError`]. An existing page is not changed in this case.
pub(crate) fn write_page(
    out: &Path,
    results: &Results,
    file: &Path,
) -> Result<(), ExperimentError> {
    let runs = runs(out)?
        .dirs
        .into_iter()
        .map(|dir| Ok((run::read_run_file(&dir).map_err(of(&dir))?, dir)))
        .collect::<Result<Vec<(RunFile, PathBuf)>, ExperimentError>>()?;
    let mut shown = Vec::new();
    for figures in runs_to_show(results) {
        if let Some((file, dir)) = runs.iter().find(|(file, _)| is_of(figures, &file.run)) {
            let graph = read_graph(out, &file.run)?;
            shown.extend(show(figures, file, dir, graph)?);
        }
    }
    let replay = || render(results, &shown);
    if !results.setup.is_suite {
        return Ok(report::write_file(file, &replay())?);
    }
    // The suite has runs to replay only if the user asked it to keep their traces.
    if !shown.is_empty() {
        report::write_file(&out.join("replay.html"), &replay())?;
    }
    Ok(report::write_file(file, &suite::render(results))?)
}

/// Prepares a run for the page. `None` if only the results were kept.
fn show<'a>(
    figures: &'a RunFigures,
    file: &RunFile,
    dir: &Path,
    graph: Graph,
) -> Result<Option<Shown<'a>>, ExperimentError> {
    let traces = run::read_traces(dir, file, |_| true).map_err(of(dir))?;
    if traces.len() < file.run.nodes as usize && run::is_finished(dir) {
        return Ok(None);
    }
    let scene = run::scene(file, Some(&graph));
    let history = history_of(&file.run, &scene, &traces, figures.delivery.message)
        .map_err(|error| RunError::Metrics { dir: dir.to_owned(), error })
        .map_err(of(dir))?;
    Ok(Some(Shown { figures, history, graph }))
}

/// Adds the folder of the run to an error.
fn of(dir: &Path) -> impl FnOnce(RunError) -> ExperimentError {
    let label = dir.display().to_string();
    move |error| ExperimentError::Run { label, error }
}
