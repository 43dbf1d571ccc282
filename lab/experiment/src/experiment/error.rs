//! Errors of an experiment.

use std::path::{Path, PathBuf};

use thiserror::Error;

use super::cluster_error::{ClusterError, FileError};
use super::run::RunError;
use crate::conditions::KillError;
use crate::metrics::MetricsError;
use crate::plot::PlotError;
use crate::report::ReportError;
use crate::topology::SourceError;

/// Reason why an experiment ended early. The message is a single line and says how to fix the problem.
#[derive(Debug, Error)]
pub enum ExperimentError {
    /// A run failed.
    #[error("{label}: {error}")]
    Run {
        /// Name of the run.
        label: String,
        /// Cause.
        error: RunError,
    },
    /// The calibration failed.
    #[error("calibration: {0}")]
    Calibrate(ClusterError),
    /// Invalid hosts, or a host that is not available.
    #[error(transparent)]
    Hosts(#[from] ClusterError),
    /// The user interrupted the experiment.
    #[error("interrupted {}", after(*finished, out))]
    Interrupted {
        /// Number of finished runs.
        finished: usize,
        /// Folder of the results.
        out: PathBuf,
    },
    /// The user interrupted a calibration or a study, which leaves no results.
    #[error("interrupted")]
    CalibrationInterrupted,
    /// A folder could not be written or read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The folder already contains an experiment.
    #[error("{}: contains an experiment already: name another --out, or continue it with --resume", out.display())]
    Occupied {
        /// Path of the folder.
        out: PathBuf,
    },
    /// The folder contains a graph with the same name and other links.
    #[error("{}: contains another graph with this name: name another --out", path.display())]
    OtherGraph {
        /// Path of the file.
        path: PathBuf,
    },
    /// The graph of a run could not be restored.
    #[error(transparent)]
    Graph(#[from] SourceError),
    /// The requested nodes cannot be killed.
    #[error(transparent)]
    Kill(#[from] KillError),
    /// The folder contains no runs.
    #[error("{}: contains no runs: name the folder of an experiment", dir.display())]
    NoRuns {
        /// Path of the folder.
        dir: PathBuf,
    },
    /// Contradictory gossip parameters.
    #[error(transparent)]
    Config(#[from] rumormill::ConfigError),
    /// Runs with these parameters cannot be evaluated.
    #[error(transparent)]
    Numbers(MetricsError),
    /// The results could not be written or read.
    #[error(transparent)]
    Report(#[from] ReportError),
    /// The plots could not be drawn.
    #[error(transparent)]
    Plot(#[from] PlotError),
}

/// Formats the progress at an interrupt, and the way to resume.
fn after(finished: usize, out: &Path) -> String {
    if finished == 0 {
        return "before the first run ended".to_owned();
    }
    let runs = if finished == 1 { "run" } else { "runs" };
    let out = out.display();
    format!("after {finished} {runs}; to continue, give the same flags with --resume --out {out}")
}
