//! Output of an agent, written in order by a thread of its own: a full pipe blocks only this thread.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use kv_thesis::wall;

use super::AgentError;
use super::protocol::AgentMessage;
use crate::control;

/// Maximum number of waiting lines. Children report little, so a queue this long means that no one reads.
const LINES_MAX: usize = 1 << 16;
/// Number of waiting lines above which traces are held back: some 256 KB with the maximum chunk length.
const LINES_EASY: usize = 8;

/// Queue of lines for the agent's standard output.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    lines: Sender<OutgoingLine>,
    waiting: Arc<AtomicUsize>,
}

#[derive(Debug)]
enum OutgoingLine {
    Line(Vec<u8>),
    /// Answer to a ping, encoded right before writing, because it contains the time of sending.
    Pong {
        ping: u64,
        received: u64,
    },
}

impl Outbox {
    /// Starts the thread that writes to `out`.
    ///
    /// # Errors
    ///
    /// If the thread could not start.
    pub(super) fn open(out: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, items) = channel();
        let waiting = Arc::new(AtomicUsize::new(0));
        let written = Arc::clone(&waiting);
        let write = move || write_all(out, &items, &written);
        std::thread::Builder::new().name("output".to_owned()).spawn(write)?;
        Ok(Self { lines, waiting })
    }

    /// Queues a message.
    ///
    /// # Errors
    ///
    /// [`AgentError::Unread`] if the queue is full.
    pub(super) fn send(&self, message: &AgentMessage) -> Result<(), AgentError> {
        self.put(OutgoingLine::Line(control::line(message)))
    }

    /// Answers a ping. Errors are ignored: without an answer the coordinator only lacks one measurement.
    pub(super) fn pong(&self, ping: u64, received: u64) {
        let _ = self.put(OutgoingLine::Pong { ping, received });
    }

    /// Returns whether the queue is short enough for traces.
    pub(super) fn has_space(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) < LINES_EASY
    }

    fn put(&self, item: OutgoingLine) -> Result<(), AgentError> {
        if self.waiting.fetch_add(1, Ordering::Relaxed) >= LINES_MAX {
            return Err(AgentError::Unread);
        }
        self.lines.send(item).map_err(|_| AgentError::Unread)
    }
}

fn write_all(mut out: impl Write, items: &Receiver<OutgoingLine>, waiting: &AtomicUsize) {
    for item in items {
        let line = match item {
            OutgoingLine::Line(line) => line,
            OutgoingLine::Pong { ping, received } => {
                control::line(&AgentMessage::Pong { ping, received, sent: wall().0 })
            }
        };
        // The next sender notices that this thread has ended.
        if out.write_all(&line).and_then(|()| out.flush()).is_err() {
            return;
        }
        waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pipe that nobody reads.
    struct Full(Receiver<()>);

    impl Write for Full {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn without_a_reader_traces_wait_and_a_full_queue_is_an_error() {
        let (hold, held) = channel();
        let outbox = Outbox::open(Full(held)).unwrap();
        assert!(outbox.has_space());
        for line in 0..LINES_MAX {
            assert_eq!(outbox.has_space(), line < LINES_EASY, "{line}");
            outbox.send(&AgentMessage::Dismissed).unwrap();
        }
        assert!(matches!(outbox.send(&AgentMessage::Dismissed), Err(AgentError::Unread)));
        drop(hold);
    }

    #[test]
    fn a_closed_pipe_is_noticed() {
        let closed: &'static mut [u8] = &mut [];
        let outbox = Outbox::open(closed).unwrap();
        while outbox.send(&AgentMessage::TracesEnd).is_ok() {
            std::thread::yield_now();
        }
    }
}
