//! The result of a command, and the exit codes that our programs share.

use std::error::Error;
use std::io::{self, Write};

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

/// Returns whether a command failed only because the reader of standard output has closed the pipe, as `head` does. A
/// command whose output is its whole purpose then exits with code 0.
pub fn is_output_closed(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    // A broken connection gives the same error, so standard output itself must confirm it.
    causes.any(|cause| cause.downcast_ref().is_some_and(is_broken_pipe)) && !has_reader()
}

fn is_broken_pipe(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

/// Returns whether standard output still has a reader.
#[cfg(unix)]
fn has_reader() -> bool {
    use std::os::fd::AsFd as _;

    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    let out = io::stdout();
    let mut ends = [PollFd::new(out.as_fd(), PollFlags::POLLOUT)];
    let is_closed = |events: PollFlags| events.intersects(PollFlags::POLLERR | PollFlags::POLLHUP);
    poll(&mut ends, PollTimeout::ZERO).is_err() || !ends[0].revents().is_some_and(is_closed)
}

/// Returns false, because other systems report a broken connection with another error than a broken pipe.
#[cfg(not(unix))]
const fn has_reader() -> bool {
    false
}

/// Standard output of a command that changes or saves something. Text that nobody reads any more is discarded, so that the
/// command finishes its work, and its exit code is about that work.
#[derive(Clone, Copy, Debug)]
pub struct ChangeOutput;

impl Write for ChangeOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match io::stdout().write(bytes) {
            Err(error) if is_broken_pipe(&error) => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match io::stdout().flush() {
            Err(error) if is_broken_pipe(&error) => Ok(()),
            flushed => flushed,
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_is_no_closed_output() {
        assert!(!is_output_closed(&io::Error::from(io::ErrorKind::BrokenPipe)));
    }
}
