//! Standard input and output, each on a thread of its own, so that a slow typist or reader does not keep the member
//! from answering others.

use std::io::{self, BufRead, BufReader, BufWriter, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel, sync_channel};
use std::thread::{Builder, JoinHandle};

use bytes::Bytes;
use kv_terminal::text_file::decode_stream;

use crate::chat::error::ChatError;
use crate::chat::history::LINE_LEN_MAX;
use crate::chat::prompt::{Keyboard, print_above, print_notice};

/// Maximum number of lines read before they can be sent.
const READ_AHEAD: usize = 64;
/// Maximum number of bytes waiting for the reader of the output.
const UNREAD_MAX: usize = 64 << 20;

/// Lines read from standard input.
#[derive(Debug)]
pub(crate) struct Input {
    lines: Receiver<io::Result<Bytes>>,
    next: Option<Bytes>,
    /// Result at the end of the input. [`take_failure`](Self::take_failure) replaces an error by `Ok`.
    end: Option<io::Result<()>>,
}

impl Input {
    /// Starts to read standard input. Calls `wake` for each new line and at the end.
    pub(crate) fn open(wake: impl Fn() + Send + 'static) -> io::Result<Self> {
        let (sender, lines) = sync_channel(READ_AHEAD);
        // Opened before the thread starts: keys typed from now on must be read one by one.
        let keyboard = Keyboard::open();
        let read = move || {
            let forward = || {
                let mut input = LineSplitter::new(standard_input(keyboard))?;
                while let Some(line) = input.next_checked()?
                    && sender.send(Ok(line)).is_ok()
                {
                    wake();
                }
                Ok(())
            };
            if let Err(error) = forward() {
                // The receiver is gone only if the chat has already ended.
                let _ = sender.send(Err(error));
            }
            drop(sender);
            wake();
        };
        Builder::new().name("input".to_owned()).spawn(read)?;
        Ok(Self { lines, next: None, end: None })
    }

    /// Next line. Remains until [`take`](Self::take).
    pub(crate) fn peek(&mut self) -> Option<&Bytes> {
        if self.next.is_none() && self.end.is_none() {
            match self.lines.try_recv() {
                Ok(Ok(line)) => self.next = Some(line),
                Ok(Err(error)) => self.end = Some(Err(error)),
                Err(TryRecvError::Disconnected) => self.end = Some(Ok(())),
                Err(TryRecvError::Empty) => {}
            }
        }
        self.next.as_ref()
    }

    pub(crate) fn take(&mut self) {
        self.next = None;
    }

    /// Returns whether all lines have been taken, and no more will follow.
    pub(crate) const fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    /// Takes the error that ended the input.
    pub(crate) fn take_failure(&mut self) -> Option<io::Error> {
        match self.end.replace(Ok(())) {
            Some(Err(error)) => Some(error),
            end => {
                self.end = end;
                None
            }
        }
    }
}

fn standard_input(keyboard: Option<Keyboard>) -> Box<dyn BufRead> {
    match keyboard {
        Some(keyboard) => Box::new(BufReader::new(keyboard)),
        None => Box::new(io::stdin().lock()),
    }
}

/// Calls `take` for each line of standard input, until the first error.
pub(crate) fn each(mut take: impl FnMut(Bytes) -> Result<(), ChatError>) -> Result<(), ChatError> {
    let mut input =
        LineSplitter::new(standard_input(Keyboard::open())).map_err(ChatError::Input)?;
    while let Some(line) = input.next_checked().map_err(ChatError::Input)? {
        take(line)?;
    }
    Ok(())
}

/// Splits an input into lines of at most [`LINE_LEN_MAX`] bytes.
struct LineSplitter<'a> {
    input: Box<dyn BufRead + 'a>,
    /// Beginning of the next line, left over from a long one.
    rest: Vec<u8>,
    /// Number of complete lines read.
    ended: usize,
    /// Number of the first line that is not valid UTF-8.
    first_invalid: Option<usize>,
}

impl<'a> LineSplitter<'a> {
    /// Waits for the first byte of the input.
    fn new(input: impl BufRead + 'a) -> io::Result<Self> {
        Ok(Self { input: decode_stream(input)?, rest: Vec::new(), ended: 0, first_invalid: None })
    }

    /// Reads the next line. Warns the user at the first line that others cannot read.
    fn next_checked(&mut self) -> io::Result<Option<Bytes>> {
        let number = self.ended + 1;
        let line = self.next_line()?;
        let is_invalid = line.as_ref().is_some_and(|line| std::str::from_utf8(line).is_err());
        if is_invalid && self.first_invalid.is_none() {
            self.first_invalid = Some(number);
            print_notice(format!(
                "line {number} is not UTF-8, and others see \u{fffd} in place of some letters: save the text as \
                 UTF-8, or send it through `iconv -f latin1 -t utf-8` or the like"
            ));
        }
        Ok(line)
    }

    fn next_line(&mut self) -> io::Result<Option<Bytes>> {
        let mut line = std::mem::take(&mut self.rest);
        let room = LINE_LEN_MAX + 1 - line.len();
        io::Read::take(&mut self.input, room as u64).read_until(b'\n', &mut line)?;
        if line.is_empty() {
            return Ok(None);
        }
        if line.last() == Some(&b'\n') {
            self.ended += 1;
            line.pop();
            line.pop_if(|last| *last == b'\r');
        } else if line.len() > LINE_LEN_MAX {
            // Never splits a character.
            let end = match std::str::from_utf8(&line[..LINE_LEN_MAX]) {
                Err(error) if error.error_len().is_none() => error.valid_up_to(),
                _ => LINE_LEN_MAX,
            };
            self.rest = line.split_off(end);
        }
        Ok(Some(line.into()))
    }
}

/// Prints lines to standard output.
#[derive(Debug)]
pub(crate) struct LinePrinter {
    lines: Sender<String>,
    /// Number of bytes not yet written.
    unread: Arc<AtomicUsize>,
    thread: JoinHandle<io::Result<()>>,
}

impl LinePrinter {
    /// Starts the output thread. Calls `wake` if writing fails.
    pub(crate) fn open(wake: impl Fn() + Send + 'static) -> io::Result<Self> {
        let (sender, lines) = channel();
        let unread = Arc::<AtomicUsize>::default();
        let counter = Arc::clone(&unread);
        let print = move || {
            let printed = print_all(&lines, &counter);
            drop(lines);
            wake();
            printed
        };
        let thread = Builder::new().name("output".to_owned()).spawn(print)?;
        Ok(Self { lines: sender, unread, thread })
    }

    /// Queues a line.
    pub(crate) fn print(&self, line: String) {
        self.unread.fetch_add(line.len(), Ordering::Relaxed);
        // A failed thread is reported by [`is_writable`](Self::is_writable).
        let _ = self.lines.send(line);
    }

    /// Returns whether the output works, and is read fast enough.
    pub(crate) fn is_writable(&self) -> bool {
        !self.thread.is_finished() && self.unread.load(Ordering::Relaxed) <= UNREAD_MAX
    }

    /// Waits until all lines are written.
    pub(crate) fn finish(self) -> io::Result<()> {
        if self.unread.load(Ordering::Relaxed) > UNREAD_MAX {
            return Err(io::Error::other("its reader is too slow"));
        }
        drop(self.lines);
        self.thread.join().unwrap_or(Ok(()))
    }
}

fn print_all(lines: &Receiver<String>, unread: &AtomicUsize) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout());
    while let Ok(first) = lines.recv() {
        print_above(|| {
            for line in std::iter::once(first).chain(lines.try_iter()) {
                writeln!(out, "{line}")?;
                unread.fetch_sub(line.len(), Ordering::Relaxed);
            }
            out.flush()
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        let mut input = LineSplitter::new(text.as_bytes()).unwrap();
        let lines = std::iter::from_fn(|| input.next_line().unwrap());
        lines.map(|line| String::from_utf8(line.into()).unwrap()).collect()
    }

    #[test]
    fn lines_may_end_as_on_any_system_or_with_the_input() {
        assert_eq!(lines("a\n\nb\r\nc"), ["a", "", "b", "c"]);
        assert_eq!(lines(""), [""; 0]);
    }

    #[test]
    fn utf16_is_decoded_and_the_first_invalid_line_is_reported() {
        let utf16: Vec<u8> =
            "\u{feff}Grüße\r\nĊ".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let mut input = LineSplitter::new(&*utf16).unwrap();
        assert_eq!(input.next_checked().unwrap().unwrap(), "Grüße");
        assert_eq!(input.next_checked().unwrap().unwrap(), "Ċ");
        assert_eq!((input.next_checked().unwrap(), input.first_invalid), (None, None));
        let mut input = LineSplitter::new(&b"a\nK\xf6ln\n\xf6"[..]).unwrap();
        while input.next_checked().unwrap().is_some() {}
        assert_eq!(input.first_invalid, Some(2));
    }

    #[test]
    fn a_line_that_is_too_long_is_sent_as_several() {
        let whole = "x".repeat(LINE_LEN_MAX);
        assert_eq!(lines(&format!("{whole}\na")), [&*whole, "a"]);
        let long = format!("{}üy", &whole[1..]);
        assert_eq!(lines(&long), [&whole[1..], "üy"]);
    }
}
