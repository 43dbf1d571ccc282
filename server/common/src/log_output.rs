//! Output of a server that a stalled reader cannot block.
//!
//! Suppose that a server logs into a pipe, and the log shipper at the other end stops reading. Once the pipe is full, a
//! write blocks. If the event loop made that write, the server would stop answering probes and ignore `SIGTERM`. So a
//! thread of its own makes all writes. Lines wait for that thread in a backlog, and are dropped and counted when the
//! backlog is full.
//!
//! A thread that logs still waits a moment for its line to be written. With a healthy reader, the line is thus out
//! before the thread goes on, and a crash right afterwards cannot lose the line that explains the crash.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::metrics::Metrics;

/// Maximum size in bytes of the lines that wait for the reader. That is several thousand lines.
const BACKLOG_MAX: usize = 1 << 20;
/// Maximum time for which a thread waits for its line. It is far below every timeout of gossip and Raft.
const LINE_TIMEOUT: Duration = Duration::from_millis(20);
/// Time for which no thread waits after a line has timed out, so that a slow reader cannot delay every line.
const NO_WAIT_FOR: Duration = Duration::from_secs(1);
/// Maximum time for which an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of lines that this process has dropped.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// Adds the metric that counts the dropped lines.
pub fn add_metrics(metrics: &mut Metrics) {
    let help = "Lines of the log that were dropped, because the log's reader had stalled.";
    metrics.add("log_lines_lost_total", help, LOST_LINES.load(Ordering::Relaxed));
}

/// A writer that never blocks for long. Each write must consist of whole lines, because a write is dropped as a whole.
#[derive(Clone, Debug)]
pub struct LogOutput(Arc<Queue>);

#[derive(Debug, Default)]
struct Queue {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Backlog {
    bytes: Vec<u8>,
    /// Number of writes that were accepted so far.
    accepted: u64,
    /// Number of accepted writes that the writing thread has finished.
    written: u64,
    /// Number of dropped writes that the log has not reported yet.
    lost: u64,
    /// Time until which no thread waits for its line.
    no_wait_until: Option<Instant>,
}

impl LogOutput {
    /// Starts the thread that writes to `output`. The thread runs until the process exits.
    ///
    /// # Errors
    ///
    /// If the system refuses a thread.
    pub fn start(output: impl Write + Send + 'static) -> io::Result<Self> {
        let queue = Arc::<Queue>::default();
        let shared = Arc::clone(&queue);
        std::thread::Builder::new().name("output".to_owned()).spawn(move || shared.run(output))?;
        Ok(Self(queue))
    }
}

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut backlog = self.0.lock();
        if backlog.bytes.len() + line.len() > BACKLOG_MAX {
            backlog.lost += 1;
            LOST_LINES.fetch_add(1, Ordering::Relaxed);
            return Ok(line.len());
        }
        backlog.bytes.extend_from_slice(line);
        backlog.accepted += 1;
        self.0.changed.notify_all();
        let may_wait = backlog.no_wait_until.is_none_or(|until| until <= Instant::now());
        if may_wait && !self.0.wait_until_written(backlog, LINE_TIMEOUT) {
            self.0.lock().no_wait_until = Some(Instant::now() + NO_WAIT_FOR);
        }
        Ok(line.len())
    }

    /// Waits up to a second for the backlog to be written. Call this before the process exits.
    fn flush(&mut self) -> io::Result<()> {
        let is_written = self.0.wait_until_written(self.0.lock(), FLUSH_TIMEOUT);
        if is_written { Ok(()) } else { Err(io::ErrorKind::TimedOut.into()) }
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the writes that are accepted now were finished within `timeout`.
    fn wait_until_written(&self, backlog: MutexGuard<'_, Backlog>, timeout: Duration) -> bool {
        let accepted = backlog.accepted;
        let waited = self.changed.wait_timeout_while(backlog, timeout, |it| it.written < accepted);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    fn run(&self, mut output: impl Write) {
        loop {
            let backlog = self.changed.wait_while(self.lock(), |it| it.written == it.accepted);
            let mut backlog = backlog.unwrap_or_else(PoisonError::into_inner);
            let bytes = core::mem::take(&mut backlog.bytes);
            let lost = core::mem::take(&mut backlog.lost);
            let accepted = backlog.accepted;
            drop(backlog);
            // A closed or full output must not stop the server, and there is nowhere to report it.
            let _ = output.write_all(&bytes).and_then(|()| output.flush());
            self.lock().written = accepted;
            self.changed.notify_all();
            if lost > 0 {
                tracing::warn!(lost, "the log has lost lines, because its reader had stalled");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_stalled_reader_blocks_nobody_and_each_line_is_written_whole_or_counted() {
        let (reader, writer) = io::pipe().unwrap();
        let mut output = LogOutput::start(writer).unwrap();
        let line = format!("{}\n", "x".repeat(999));
        // The pipe, the stalled write and the backlog together hold less than this.
        let total = 4 * BACKLOG_MAX / line.len();
        (0..total).for_each(|_| output.write_all(line.as_bytes()).unwrap());
        assert!(output.flush().is_err());
        let lost = usize::try_from(LOST_LINES.load(Ordering::Relaxed)).unwrap();
        assert!(lost > 0);

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(total - lost).all(|read| read == line.trim_end()));
        output.write_all(b"the next line\n").unwrap();
        assert_eq!(lines.next().unwrap(), "the next line");
    }
}
