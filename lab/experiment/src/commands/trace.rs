//! Flags for traces of a node, which experiments evaluate.

use std::path::PathBuf;

use clap::Args;
use kv_config::Mode;
use kv_thesis::Observer;

use crate::trace::{TraceFileError, TraceFormat, record_to};

#[expect(missing_docs, reason = "clap would show a comment as the description of the command")]
#[derive(Clone, Debug, Args)]
pub struct TraceArgs {
    /// Write a trace of broadcasts to this file
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Format of the trace; the original's scripts read `thesis`
    #[arg(long, default_value = "json")]
    trace_format: TraceFormat,
}

impl TraceArgs {
    /// Creates the observer that writes the trace, if one is requested.
    pub fn observer(&self, mode: Mode) -> Result<Option<Box<dyn Observer>>, TraceFileError> {
        let Some(path) = &self.trace else { return Ok(None) };
        Ok(Some(Box::new(record_to(path, self.trace_format, mode)?)))
    }
}
