//! The program's own event loop, in which the runtime is one file descriptor beside standard input.

use std::error::Error;
use std::io::{self, BufRead};
use std::os::fd::AsFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rumormill_mio::Runtime;

use crate::store::StoreApp;

/// Runs until standard input has ended and the member has left.
pub(crate) fn run(runtime: &mut Runtime<StoreApp>) -> Result<(), Box<dyn Error>> {
    let (mut stdin, mut input, mut is_input_open) = (io::stdin().lock(), Vec::new(), true);
    let (mut by_timeout, mut by_descriptor) = (0_u64, 0_u64);
    while !runtime.is_stopped() {
        let timeout = runtime.timeout().map_or(Ok(PollTimeout::NONE), PollTimeout::try_from)?;
        let mut sources =
            [runtime.as_fd(), stdin.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        // An input that has ended is always ready, so the loop must stop watching it.
        let watched = if is_input_open { 2 } else { 1 };
        match poll(&mut sources[..watched], timeout) {
            Ok(0) => by_timeout += 1,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        let [is_runtime_ready, has_input] = sources.map(|source| source.any() == Some(true));
        by_descriptor += u64::from(is_runtime_ready);

        if has_input {
            // Read only once, because a second read could block in the middle of a line.
            let len = stdin.fill_buf().inspect(|bytes| input.extend_from_slice(bytes))?.len();
            stdin.consume(len);
            if len == 0 {
                is_input_open = false;
                input.push(b'\n');
                runtime.app_mut().wants_to_leave = true;
            }
        }
        while let Some(end) = input.iter().position(|&byte| byte == b'\n') {
            let line = String::from_utf8_lossy(input.drain(..=end).as_slice()).trim().to_owned();
            if let Some((key, value)) = line.split_once('=') {
                runtime.app_mut().writes.push((key.to_owned(), value.to_owned()));
            } else if line == "wakeups" {
                println!(
                    "woken {by_timeout} times by the timeout, and {by_descriptor} times by the descriptor"
                );
            } else if !line.is_empty() {
                eprintln!("type KEY=VALUE or wakeups");
            }
        }
        // The turn comes last, so that it sends the new writes before the loop sleeps again.
        runtime.turn(Some(Duration::ZERO))?;
    }
    Ok(())
}
