//! Safe output of untrusted text on a terminal.
//!
//! Names, values, contents of files and messages of peers are stored unchanged, also in files and in JSON.
//! Only on output for people are control characters and changes of the text's direction escaped, such as
//! `\u{1b}`.
//!
//! ```
//! use kv_terminal::terminal::escape;
//!
//! assert_eq!(escape("München 図"), "München 図");
//! assert_eq!(escape("\u{1b}[31mred\n"), r"\u{1b}[31mred\n");
//! ```

use std::borrow::Cow;
use std::fmt::{Display, Write as _};
use std::io::{self, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use kv_basics::escape::escape_with;
pub use kv_basics::escape::{escape, needs_escape};

use crate::program;

/// Escapes JSON for a terminal without changing its meaning: special characters that JSON permits become
/// `\u202e`.
#[must_use]
pub fn escape_json(json: &str) -> Cow<'_, str> {
    escape_with(json, |escaped, steering| match steering {
        // In valid JSON, these occur only between values; within strings they are escaped already.
        '\n' | '\r' | '\t' => escaped.push(steering),
        _ => {
            let _ = write!(escaped, "\\u{:04x}", u32::from(steering));
        }
    })
}

/// Prints a line for the user on standard error. Errors are ignored: a reader that closed the pipe, such as
/// `head`, has seen enough.
pub fn tell(line: impl Display) {
    let _ = writeln!(
        io::stderr(),
        "{}",
        escape(&program::rename(&kv_basics::escape::hide_passwords(&line.to_string())))
    );
}

/// Prints a line if the returned value is not dropped within a second.
#[must_use]
pub fn notify_if_slow(line: String) -> Sender<()> {
    const MOMENT: Duration = Duration::from_secs(1);
    let (over, is_over) = mpsc::channel();
    thread::spawn(move || {
        if is_over.recv_timeout(MOMENT) == Err(RecvTimeoutError::Timeout) {
            tell(line);
        }
    });
    over
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_all_languages_are_unchanged() {
        for name in ["Node1", "München", "図一", "آزمایش\u{200c}ها", "👩\u{200d}🚀", "a\\b \"c\""]
        {
            assert!(matches!(escape(name), Cow::Borrowed(same) if same == name), "{name}");
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        for (text, escaped) in [
            ("\u{1b}]0;title\u{7}", r"\u{1b}]0;title\u{7}"),
            ("two\r\nlines\t", r"two\r\nlines\t"),
            ("\u{9b}31m\u{7f}\0", r"\u{9b}31m\u{7f}\u{0}"),
            ("gpj.\u{202e}exe\u{2066}\u{200f}\u{61c}", r"gpj.\u{202e}exe\u{2066}\u{200f}\u{61c}"),
            ("a\u{2028}b", r"a\u{2028}b"),
        ] {
            assert_eq!(escape(text), escaped);
        }
    }

    #[test]
    fn escaping_keeps_the_meaning_of_json() {
        let names = ["\u{1b}[31m", "gpj.\u{202e}exe", "\u{9b}\u{7f}", "München\n"];
        let json = serde_json::to_string_pretty(&names).unwrap();
        let escaped = escape_json(&json);
        assert!(escaped.lines().all(|line| !line.contains(needs_escape)), "{escaped}");
        assert!(escaped.contains(r"gpj.\u202eexe") && escaped.contains("München"), "{escaped}");
        assert_eq!(serde_json::from_str::<Vec<String>>(&escaped).unwrap(), names);
    }
}
