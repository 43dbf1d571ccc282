//! The result of a command, and the exit codes that our programs share.

use std::error::Error;
use std::io;

/// Exit code for invalid arguments, as clap uses it.
pub const EXIT_USAGE: u8 = 2;

/// Exit code of a reading command that has got no answer to its question. It is `EX_UNAVAILABLE` of `sysexits.h`.
pub const EXIT_UNANSWERED: u8 = 69;

/// The error of a reading command whose question was answered with no, such as a key that does not exist. Scripts act on this
/// answer, so a reading command exits with code 1 for no other error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NegativeAnswer(pub String);

/// Result of a command. The program prints the error in one line.
pub type Outcome = Result<(), Box<dyn Error>>;

/// Returns whether a command failed only because its reader has closed the pipe, as `head` does. Such a command exits
/// with code 0.
pub fn is_broken_pipe(error: &(dyn Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if error.downcast_ref::<io::Error>().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe)
        {
            return true;
        }
        cause = error.source();
    }
    false
}
