//! Chooses the exit code of a command that has failed.
//!
//! Scripts act on the code 1 of a reading command, as in `kv-demo kv get KEY` followed by a `put` of a default. A reading
//! command therefore has that code only if a server has answered its question with no.

use std::error::Error;
use std::io;
use std::process::ExitCode;

use kv_config::wire::WireError;
use kv_node::node::NodeError;
use kv_node::resp::RespError;
use kv_terminal::exit::{EXIT_UNANSWERED, NegativeAnswer};

use crate::cell::lock::LockError;
use crate::cell::operate::OperateError;
use crate::cell::serve::CellError;
use crate::cli::{CellFlagsError, ChatFailure, Command, SetupError, UnusableSecret};
use crate::run::RunError;

/// Exit code of `lock` and `run` if their command may not be executed, as in a shell.
const EXIT_NOT_EXECUTABLE: u8 = 126;
/// Exit code of `lock` and `run` if their command does not exist, as in a shell.
const EXIT_NOT_FOUND: u8 = 127;

/// Returns whether a member has not started because of one of its secrets. A service manager must not repeat such a start.
pub(crate) fn is_about_secret(error: &(dyn Error + 'static)) -> bool {
    error.is::<UnusableSecret>()
        || matches!(
            error.downcast_ref(),
            Some(SetupError::Wire(WireError::Keys(_)) | SetupError::SecretFile(_))
        )
        || matches!(
            error.downcast_ref(),
            Some(CellFlagsError::Wire(WireError::Keys(_)) | CellFlagsError::SecretFile(_))
        )
        || matches!(error.downcast_ref(), Some(ChatFailure::Wire(WireError::Keys(_))))
        || matches!(
            error.downcast_ref(),
            Some(
                NodeError::SavedKeys(_)
                    | NodeError::LastRun(_)
                    | NodeError::Token(_)
                    | NodeError::Resp(RespError::Secret(_) | RespError::Tls(_))
            )
        )
        || matches!(
            error.downcast_ref(),
            Some(
                CellError::SavedKeys(_)
                    | CellError::Token(_)
                    | CellError::InvalidToken(_)
                    | CellError::Password(_)
                    | CellError::Tls(_)
            )
        )
}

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

/// Returns whether a command changes or saves something. Such a command prints to [`kv_terminal::exit::ChangeOutput`], and
/// none of its errors counts as a success.
pub(crate) fn is_changing(command: &Command) -> bool {
    match command {
        Command::Kv(_) | Command::Keys(_) => !is_reading(command),
        Command::Cell(args) => !args.is_server() && !args.is_reading(),
        Command::Backup(_)
        | Command::Join(_)
        | Command::Forget(_)
        | Command::Leave(_)
        | Command::Lock(_)
        | Command::Import(_)
        | Command::Service(_)
        | Command::Run(_) => true,
        _ => false,
    }
}

/// Returns the exit code for an error that is not about the command's usage.
pub(crate) fn of_failure(error: &(dyn Error + 'static), is_reading: bool) -> ExitCode {
    if let (Some(LockError::Command { source, .. }), _)
    | (_, Some(RunError::Command { source, .. })) = (error.downcast_ref(), error.downcast_ref())
    {
        return match source.kind() {
            io::ErrorKind::NotFound => ExitCode::from(EXIT_NOT_FOUND),
            io::ErrorKind::PermissionDenied => ExitCode::from(EXIT_NOT_EXECUTABLE),
            _ => ExitCode::FAILURE,
        };
    }
    let is_answer = error.is::<NegativeAnswer>()
        || matches!(error.downcast_ref(), Some(OperateError::Unhealthy));
    if is_reading && !is_answer { ExitCode::from(EXIT_UNANSWERED) } else { ExitCode::FAILURE }
}
