//! Chooses the exit code of a command that has failed.
//!
//! Scripts act on the code 1 of a reading command, as in `kv-demo kv get KEY` followed by a `put` of a default. A reading
//! command therefore has that code only if a server has answered its question with no.

use std::error::Error;
use std::process::ExitCode;

use kv_terminal::exit::{EXIT_UNANSWERED, NegativeAnswer};

use crate::cell::operate::OperateError;
use crate::cli::Command;

/// Returns whether a command only asks a running server a question.
pub(crate) fn is_reading(command: &Command) -> bool {
    match command {
        Command::Kv(args) => args.is_reading(),
        Command::Keys(args) => args.is_reading(),
        Command::Cell(args) => args.is_reading(),
        // With `--alive`, silence is the answer, and a container's health check must exit with 0 or 1.
        Command::Doctor(args) => !args.alive,
        Command::Members(_)
        | Command::Leader(_)
        | Command::Watch(_)
        | Command::Rtt(_)
        | Command::Top(_)
        | Command::Services(_) => true,
        _ => false,
    }
}

/// Returns the exit code for an error that is not about the command's usage.
pub(crate) fn of_failure(error: &(dyn Error + 'static), is_reading: bool) -> ExitCode {
    let is_answer = error.is::<NegativeAnswer>()
        || matches!(error.downcast_ref(), Some(OperateError::Unhealthy));
    if is_reading && !is_answer { ExitCode::from(EXIT_UNANSWERED) } else { ExitCode::FAILURE }
}
