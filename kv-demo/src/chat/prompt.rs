//! The line that the user is typing, kept below all other output.
//!
//! A terminal in its normal mode would show each line twice, as typed and as sent, and print other members' lines into
//! the middle of the input. Therefore the input is read key by key, with the usual editing keys: Backspace, Ctrl-U,
//! Ctrl-W, Ctrl-D.

use std::fmt::Display;
use std::io::{self, Read, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kv_terminal::table;
use kv_terminal::terminal::{self, escape};

/// Current prompt. `None` if the terminal is in normal mode.
static PROMPT: Mutex<Option<Prompt>> = Mutex::new(None);
/// Whether the terminal has been restored for good.
static IS_RESTORED: AtomicBool = AtomicBool::new(false);

fn typed() -> MutexGuard<'static, Option<Prompt>> {
    PROMPT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Prints something above the prompt.
pub(crate) fn print_above<T>(print: impl FnOnce() -> T) -> T {
    let typed = typed();
    let Some(line) = &*typed else { return print() };
    line.erase();
    let printed = print();
    line.show();
    printed
}

/// Prints a line on standard error, above the prompt.
pub(crate) fn print_notice(line: impl Display) {
    print_above(|| terminal::tell(line));
}

/// Restores the terminal's normal mode. Must run before the process ends, whatever the reason.
pub(crate) fn restore() {
    let mut typed = typed();
    IS_RESTORED.store(true, Ordering::Relaxed);
    if let Some(line) = typed.take() {
        line.erase();
        keys::restore(&line.before);
    }
}

/// Restores the terminal when dropped.
pub(crate) struct TerminalGuard;

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        restore();
    }
}

struct Prompt {
    line: EditedLine,
    before: keys::Before,
}

impl Prompt {
    fn erase(&self) {
        // Errors are ignored: without a terminal there is nothing to erase.
        let _ = io::stdout().write_all(b"\r\x1b[K").and_then(|()| io::stdout().flush());
    }

    fn show(&self) {
        let shown = self.line.shown(table::width() - 1);
        let _ = io::stdout().write_all(shown.as_bytes()).and_then(|()| io::stdout().flush());
    }
}

/// A line being edited.
#[derive(Debug, Default)]
struct EditedLine {
    text: Vec<u8>,
    /// Parser state of escape sequences, as sent by arrow keys.
    code: EscapeState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum EscapeState {
    #[default]
    None,
    Started,
    Parameters,
}

/// Effect of a key beyond editing the line.
#[derive(Debug, PartialEq, Eq)]
enum KeyAction {
    Submit(Vec<u8>),
    EndOfInput,
}

impl EditedLine {
    fn press(&mut self, key: u8) -> Option<KeyAction> {
        match (self.code, key) {
            (EscapeState::Started, _) => {
                self.code = if matches!(key, b'[' | b'O') {
                    EscapeState::Parameters
                } else {
                    EscapeState::None
                };
            }
            (EscapeState::Parameters, b'@'..=b'~') => self.code = EscapeState::None,
            (EscapeState::None, b'\n' | b'\r') => {
                return Some(KeyAction::Submit(std::mem::take(&mut self.text)));
            }
            (EscapeState::None, 0x04) if self.text.is_empty() => {
                return Some(KeyAction::EndOfInput);
            }
            (EscapeState::None, 0x1b) => self.code = EscapeState::Started,
            (EscapeState::None, 0x08 | 0x7f) => self.drop_letter(),
            (EscapeState::None, 0x15) => self.text.clear(),
            (EscapeState::None, 0x17) => {
                let is_blank = |line: &Self| line.text.last().is_some_and(u8::is_ascii_whitespace);
                while is_blank(self) {
                    self.drop_letter();
                }
                while !self.text.is_empty() && !is_blank(self) {
                    self.drop_letter();
                }
            }
            (EscapeState::None, b'\t' | b' '..) => self.text.push(key),
            (EscapeState::Parameters | EscapeState::None, _) => {}
        }
        None
    }

    fn drop_letter(&mut self) {
        // Continuation bytes of UTF-8 begin with the bits 10.
        while self.text.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
    }

    /// End of the line that fits into one row of the terminal.
    fn shown(&self, columns: usize) -> String {
        let text = String::from_utf8_lossy(&self.text);
        let text = escape(&text);
        // Wide characters take two columns. Counts all non-ASCII characters as wide.
        let mut left = columns;
        let fits = |letter: &char| {
            let rest = left.checked_sub(if letter.is_ascii() { 1 } else { 2 });
            left = rest.unwrap_or(0);
            rest.is_some()
        };
        let end: Vec<char> = text.chars().rev().take_while(fits).collect();
        end.into_iter().rev().collect()
    }
}

/// Standard input from a terminal, if the output goes to the same terminal. Yields whole lines.
pub(crate) struct Keyboard {
    /// Completed lines that have not been read yet.
    ready: Vec<u8>,
    has_ended: bool,
}

impl Keyboard {
    pub(crate) fn open() -> Option<Self> {
        let mut typed = typed();
        let before = (!IS_RESTORED.load(Ordering::Relaxed)).then(keys::set_raw_mode).flatten()?;
        *typed = Some(Prompt { line: EditedLine::default(), before });
        Some(Self { ready: Vec::new(), has_ended: false })
    }

    fn press(&mut self, keys: &[u8]) {
        let mut typed = typed();
        // The terminal was restored, because the member is leaving.
        let Some(typed) = &mut *typed else { return self.has_ended = true };
        typed.erase();
        for key in keys {
            match typed.line.press(*key) {
                Some(KeyAction::Submit(line)) => {
                    self.ready.extend(line);
                    self.ready.push(b'\n');
                }
                Some(KeyAction::EndOfInput) => self.has_ended = true,
                None => {}
            }
        }
        typed.show();
    }
}

impl Read for Keyboard {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.ready.is_empty() && !self.has_ended {
            let mut keys = [0; 256];
            match io::stdin().read(&mut keys)? {
                0 => self.has_ended = true,
                count => self.press(&keys[..count]),
            }
        }
        let count = self.ready.len().min(buf.len());
        buf[..count].copy_from_slice(&self.ready[..count]);
        self.ready.drain(..count);
        Ok(count)
    }
}

#[cfg(unix)]
mod keys {
    use std::io::{self, IsTerminal as _};

    use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};

    pub(super) type Before = Termios;

    /// Turns off echo and line buffering. Ctrl-C and Ctrl-Z keep their meaning.
    pub(super) fn set_raw_mode() -> Option<Before> {
        let before = tcgetattr(io::stdin()).ok().filter(|_| io::stdout().is_terminal())?;
        let mut plain = before.clone();
        plain.local_flags &= !(LocalFlags::ICANON | LocalFlags::ECHO);
        tcsetattr(io::stdin(), SetArg::TCSANOW, &plain).ok().map(|()| before)
    }

    pub(super) fn restore(before: &Before) {
        let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, before);
    }
}

/// Other systems keep the normal mode of the terminal.
#[cfg(not(unix))]
mod keys {
    pub(super) type Before = std::convert::Infallible;

    pub(super) const fn set_raw_mode() -> Option<Before> {
        None
    }

    pub(super) const fn restore(before: &Before) {
        match *before {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typed(keys: &str) -> (Vec<String>, String) {
        let mut line = EditedLine::default();
        let done = keys.bytes().filter_map(|key| line.press(key)).map(|done| match done {
            KeyAction::Submit(line) => String::from_utf8(line).unwrap(),
            KeyAction::EndOfInput => "END".to_owned(),
        });
        (done.collect(), line.shown(10))
    }

    #[test]
    fn editing_keys_work_as_in_any_terminal() {
        for (keys, done, shown) in [
            ("hello\nyou", &["hello"][..], "you"),
            ("grün\u{7f}\u{7f}\n", &["gr"], ""),
            ("one two  \u{17}x", &[], "one x"),
            ("wrong\u{15}right", &[], "right"),
            ("a\u{1b}[Db\u{1b}[3~\u{1b}OAc\n", &["abc"], ""),
            ("a\u{4}\n\u{4}", &["a", "END"], ""),
            ("a line that is long", &[], "at is long"),
            ("図図図図図図", &[], "図図図図図"),
        ] {
            let (lines, end) = typed(keys);
            assert_eq!(
                (&*lines, &*end),
                (&*done.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>(), shown)
            );
        }
    }
}
