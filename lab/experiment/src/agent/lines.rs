//! Reading lines from a pipe, with a limit on their length.

use std::io::{BufRead as _, BufReader, Read};

/// Maximum length of the quotation of an invalid line, in characters.
const QUOTE_LEN: usize = 80;
/// Maximum length of a message repeated from another process, in characters.
const WORDS_LEN: usize = 400;

/// Reader of lines with one reused buffer.
#[derive(Debug)]
pub(crate) struct LineReader<R> {
    input: BufReader<R>,
    line: Vec<u8>,
    len_max: u64,
}

/// Result of reading a line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadLine<'a> {
    /// A line without its line feed.
    Text(&'a str),
    /// A line that is too long or not UTF-8.
    Invalid,
    /// End of the input. An incomplete last line is dropped, as its writer has crashed.
    End,
}

impl<R: Read> LineReader<R> {
    /// Creates a reader for lines of at most `len_max` bytes without the line feed.
    pub(crate) fn new(input: R, len_max: usize) -> Self {
        let len_max = u64::try_from(len_max).unwrap_or(u64::MAX);
        Self { input: BufReader::new(input), line: Vec::new(), len_max }
    }

    /// Reads the next line. After [`ReadLine::Invalid`] the position may be in the middle of a line.
    pub(crate) fn next(&mut self) -> ReadLine<'_> {
        self.line.clear();
        let most = self.len_max.saturating_add(1);
        if self.input.by_ref().take(most).read_until(b'\n', &mut self.line).is_err() {
            return ReadLine::End;
        }
        if self.line.pop_if(|last| *last == b'\n').is_none() {
            let is_long = u64::try_from(self.line.len()).is_ok_and(|len| len > self.len_max);
            return if is_long { ReadLine::Invalid } else { ReadLine::End };
        }
        str::from_utf8(&self.line).map_or(ReadLine::Invalid, ReadLine::Text)
    }

    /// Length of the last line, in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.line.len()
    }

    /// Beginning of the last line as printable text without line breaks.
    pub(crate) fn quote(&self) -> String {
        let text = String::from_utf8_lossy(&self.line);
        quote(&text)
    }
}

/// Beginning of a text as printable text without line breaks.
pub(crate) fn quote(text: &str) -> String {
    printable(text, QUOTE_LEN)
}

/// Message of another process as printable text without line breaks. Control characters are replaced, so that the
/// message can neither clear the terminal nor imitate another line.
pub(crate) fn words(text: &str) -> String {
    printable(text, WORDS_LEN)
}

fn printable(text: &str, len_max: usize) -> String {
    let printable = |c: char| if c.is_control() { '\u{fffd}' } else { c };
    text.trim().chars().map(printable).take(len_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_lines_are_rejected() {
        for (len, expected) in [(7, true), (8, true), (9, false)] {
            let text = format!("{}\nnext\n", "x".repeat(len));
            let mut lines = LineReader::new(text.as_bytes(), 8);
            assert_eq!(matches!(lines.next(), ReadLine::Text(_)), expected, "{len}");
        }
    }

    #[test]
    fn an_unterminated_line_is_the_end() {
        let mut lines = LineReader::new(&b"whole\nhal"[..], 8);
        assert_eq!(lines.next(), ReadLine::Text("whole"));
        assert_eq!(lines.next(), ReadLine::End);
        assert_eq!(lines.next(), ReadLine::End);
    }

    #[test]
    fn invalid_utf8_is_quoted_without_control_characters() {
        let mut lines = LineReader::new(&b"\xff\x1b[2J\n"[..], 80);
        assert_eq!(lines.next(), ReadLine::Invalid);
        assert_eq!(lines.quote(), "\u{fffd}\u{fffd}[2J");
    }

    #[test]
    fn quoted_text_is_one_line_of_bounded_length() {
        assert_eq!(words(" no\nroute\r\n"), "no\u{fffd}route");
        assert_eq!(words(&"é".repeat(WORDS_LEN + 1)).chars().count(), WORDS_LEN);
    }
}
