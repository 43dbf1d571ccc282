//! Common parts of experiments in virtual time: a progress bar, and output to files and the terminal.

use std::error::Error;
use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::path::Path;

use indicatif::style::TemplateError;
use indicatif::{ProgressBar, ProgressStyle};

use super::values::OutputFormat;
use crate::experiment;
use crate::report::write_file;

/// Progress bar of an experiment.
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub(super) fn of(steps: u64) -> Result<Self, TemplateError> {
        let style = ProgressStyle::with_template("{wide_bar} {msg}, {elapsed}")?;
        Ok(Self(ProgressBar::new(steps).with_style(style)))
    }

    /// Begins the next step. Returns `Break` if the user has interrupted the experiment.
    pub(super) fn step(&self, what: String) -> ControlFlow<()> {
        self.0.inc(1);
        self.0.set_message(what);
        if experiment::is_interrupted() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Removes the progress bar. Exits if there is no outcome, which means that the experiment was
    /// interrupted.
    pub(super) fn end<T>(self, outcome: Option<T>) -> T {
        self.0.finish_and_clear();
        outcome.unwrap_or_else(|| std::process::exit(experiment::EXIT_INTERRUPTED.into()))
    }
}

/// Results of an experiment in all formats.
pub(super) struct StudyOutput {
    pub(super) json: String,
    pub(super) svg: String,
    pub(super) table: String,
}

impl StudyOutput {
    /// Prints the results in one format, and writes `NAME.json` and `NAME.svg` to the directory `out`, if
    /// given.
    pub(super) fn publish(
        self,
        name: &str,
        format: OutputFormat,
        out: Option<&Path>,
    ) -> Result<(), Box<dyn Error>> {
        let json = self.json + "\n";
        if let Some(dir) = out {
            experiment::create(dir)?;
            write_file(&dir.join(format!("{name}.json")), &json)?;
            write_file(&dir.join(format!("{name}.svg")), &self.svg)?;
        }
        let text = match format {
            OutputFormat::Json => json,
            OutputFormat::Table => self.table,
        };
        Ok(io::stdout().lock().write_all(text.as_bytes())?)
    }
}
