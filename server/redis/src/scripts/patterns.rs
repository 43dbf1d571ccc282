//! Lua 5.1 patterns, for `string.find` and similar functions.
//!
//! Results equal the original implementation, but all steps are counted: some patterns keep the original busy for
//! hours, and others overflow the stack.

use core::ops::Range;

use mlua::{Error, Result};

use super::budget::Work;

/// Maximum number of captures.
const CAPTURES_MAX: usize = 32;
/// Maximum recursion depth, which grows with repetitions and captures in a row, as in later versions of Lua.
const DEPTH_MAX: usize = 200;

/// A capture of the pattern.
#[derive(Clone, Copy, Debug)]
enum Capture {
    /// Start of a capture whose `)` was not reached yet.
    Open(usize),
    /// Position captured by `()`.
    Index(usize),
    Text {
        from: usize,
        to: usize,
    },
}

/// Value of a capture for the script.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CaptureValue {
    /// Position of a character, counted from 1.
    Index(usize),
    Text(Range<usize>),
}

/// Search for a pattern in a text.
#[derive(Debug)]
pub(super) struct Search<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
    work: Work<'a>,
}

/// End of a match; `None` if the pattern does not match.
type MatchEnd = Result<Option<usize>>;

fn error<T>(line: &str) -> Result<T> {
    Err(Error::runtime(line))
}

impl<'a> Search<'a> {
    pub(super) fn new(text: &'a [u8], pattern: &'a [u8], work: Work<'a>) -> Self {
        let len = pattern.iter().position(|&byte| byte == 0).unwrap_or(pattern.len());
        let pattern = &pattern[..len];
        Self { text, pattern, captures: Vec::new(), depth: 0, work }
    }

    /// Finds the first match that starts at `from` or later; only at `from` if the pattern is `anchored`.
    pub(super) fn find(&mut self, from: usize, anchored: bool) -> Result<Option<Range<usize>>> {
        for start in from..=self.text.len() {
            self.captures.clear();
            if let Some(end) = self.run(start, usize::from(anchored))? {
                return Ok(Some(start..end));
            }
            if anchored {
                break;
            }
        }
        Ok(None)
    }

    /// Number of captures of the last match.
    pub(super) const fn captures(&self) -> usize {
        self.captures.len()
    }

    /// Returns a capture, counted from 0. A match without captures counts as one capture of the whole match.
    pub(super) fn captured(&self, number: usize, whole: &Range<usize>) -> Result<CaptureValue> {
        match self.captures.get(number) {
            None if number == 0 => Ok(CaptureValue::Text(whole.clone())),
            None => error("invalid capture index"),
            Some(Capture::Open(_)) => error("unfinished capture"),
            Some(Capture::Index(at)) => Ok(CaptureValue::Index(at + 1)),
            Some(&Capture::Text { from, to }) => Ok(CaptureValue::Text(from..to)),
        }
    }

    pub(super) const fn work(&mut self) -> &mut Work<'a> {
        &mut self.work
    }

    /// Returns a byte of the pattern; 0 after its end.
    fn rule(&self, at: usize) -> u8 {
        self.pattern.get(at).copied().unwrap_or(0)
    }

    fn run(&mut self, at: usize, rule: usize) -> MatchEnd {
        if self.depth == DEPTH_MAX {
            return error("pattern too complex");
        }
        self.depth += 1;
        let end = self.run_items(at, rule);
        self.depth -= 1;
        end
    }

    fn run_items(&mut self, mut at: usize, mut rule: usize) -> MatchEnd {
        loop {
            self.work.add(1)?;
            match (self.rule(rule), self.rule(rule + 1)) {
                (0, _) => return Ok(Some(at)),
                (b'$', 0) => return Ok((at == self.text.len()).then_some(at)),
                (b'(', b')') => return self.capture(Capture::Index(at), at, rule + 2),
                (b'(', _) => return self.capture(Capture::Open(at), at, rule + 1),
                (b')', _) => return self.close_capture(at, rule + 1),
                (b'%', b'b') => {
                    let Some(end) = self.balanced(at, rule + 2)? else { return Ok(None) };
                    (at, rule) = (end, rule + 4);
                }
                (b'%', b'f') => {
                    let set = rule + 2;
                    if self.rule(set) != b'[' {
                        return error("missing '[' after '%f' in pattern");
                    }
                    rule = self.item_end(set)?;
                    self.work.add(rule - set)?;
                    let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
                    let after = self.text.get(at).copied().unwrap_or(0);
                    if self.is_in_set(before, set..rule) || !self.is_in_set(after, set..rule) {
                        return Ok(None);
                    }
                }
                (b'%', number @ b'0'..=b'9') => {
                    let Some(end) = self.back_reference(at, number)? else { return Ok(None) };
                    (at, rule) = (end, rule + 2);
                }
                _ => {
                    let item = rule..self.item_end(rule)?;
                    match self.rule(item.end) {
                        b'*' => return self.greedy(at, item),
                        b'+' if self.matches(at, &item)? => return self.greedy(at + 1, item),
                        b'+' => return Ok(None),
                        b'-' => return self.lazy(at, item),
                        b'?' => {
                            if self.matches(at, &item)?
                                && let Some(end) = self.run(at + 1, item.end + 1)?
                            {
                                return Ok(Some(end));
                            }
                            rule = item.end + 1;
                        }
                        _ if self.matches(at, &item)? => (at, rule) = (at + 1, item.end),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    /// Returns the end of a single-character item, such as `%a` or `[^a-c]`.
    fn item_end(&self, rule: usize) -> Result<usize> {
        let mut at = rule + 1;
        match self.rule(rule) {
            b'%' if self.rule(at) == 0 => error("malformed pattern (ends with '%')"),
            b'%' => Ok(at + 1),
            b'[' => {
                at += usize::from(self.rule(at) == b'^');
                // A `]` in the first position is a literal.
                loop {
                    let byte = self.rule(at);
                    if byte == 0 {
                        return error("malformed pattern (missing ']')");
                    }
                    at += if byte == b'%' && self.rule(at + 1) != 0 { 2 } else { 1 };
                    if self.rule(at) == b']' {
                        return Ok(at + 1);
                    }
                }
            }
            _ => Ok(at),
        }
    }

    /// Returns whether the character at `at` matches a single-character item.
    fn matches(&mut self, at: usize, item: &Range<usize>) -> Result<bool> {
        self.work.add(item.len())?;
        let Some(&byte) = self.text.get(at) else { return Ok(false) };
        Ok(match self.rule(item.start) {
            b'.' => true,
            b'%' => is_in_class(byte, self.rule(item.start + 1)),
            b'[' => self.is_in_set(byte, item.clone()),
            plain => plain == byte,
        })
    }

    fn is_in_set(&self, byte: u8, set: Range<usize>) -> bool {
        let last = set.end - 1;
        let is_inverted = self.rule(set.start + 1) == b'^';
        let mut at = set.start + 1 + usize::from(is_inverted);
        while at < last {
            let rule = self.rule(at);
            let (is_in, len) = if rule == b'%' {
                (is_in_class(byte, self.rule(at + 1)), 2)
            } else if self.rule(at + 1) == b'-' && at + 2 < last {
                ((rule..=self.rule(at + 2)).contains(&byte), 3)
            } else {
                (rule == byte, 1)
            };
            if is_in {
                return !is_inverted;
            }
            at += len;
        }
        is_inverted
    }

    /// Matches as many characters as possible, and fewer if the rest of the pattern requires it.
    fn greedy(&mut self, at: usize, item: Range<usize>) -> MatchEnd {
        let mut count = 0;
        while self.matches(at + count, &item)? {
            count += 1;
        }
        for count in (0..=count).rev() {
            if let Some(end) = self.run(at + count, item.end + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Matches as few characters as the rest of the pattern allows.
    fn lazy(&mut self, mut at: usize, item: Range<usize>) -> MatchEnd {
        loop {
            if let Some(end) = self.run(at, item.end + 1)? {
                return Ok(Some(end));
            }
            if !self.matches(at, &item)? {
                return Ok(None);
            }
            at += 1;
        }
    }

    fn capture(&mut self, capture: Capture, at: usize, rule: usize) -> MatchEnd {
        if self.captures.len() == CAPTURES_MAX {
            return error("too many captures");
        }
        self.captures.push(capture);
        let end = self.run(at, rule)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close_capture(&mut self, to: usize, rule: usize) -> MatchEnd {
        let open = self.captures.iter().rposition(|capture| matches!(capture, Capture::Open(_)));
        let Some(number) = open else { return error("invalid pattern capture") };
        let before = self.captures[number];
        if let Capture::Open(from) = before {
            self.captures[number] = Capture::Text { from, to };
        }
        let end = self.run(to, rule)?;
        if end.is_none() {
            self.captures[number] = before;
        }
        Ok(end)
    }

    /// Matches `%bxy`: a balanced text that starts with `x` and ends with `y`. Returns its end.
    fn balanced(&mut self, at: usize, rule: usize) -> MatchEnd {
        let (open, close) = (self.rule(rule), self.rule(rule + 1));
        if open == 0 || close == 0 {
            return error("unbalanced pattern");
        }
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (index, &byte) in self.text.iter().enumerate().skip(at + 1) {
            self.work.add(1)?;
            if byte == close {
                depth -= 1;
                if depth == 0 {
                    return Ok(Some(index + 1));
                }
            } else if byte == open {
                depth += 1;
            }
        }
        Ok(None)
    }

    /// Matches `%1` to `%9`: the text of an earlier capture. Returns its end.
    fn back_reference(&mut self, at: usize, number: u8) -> MatchEnd {
        let capture = usize::from(number).checked_sub(usize::from(b'1'));
        match capture.and_then(|number| self.captures.get(number)) {
            None | Some(Capture::Open(_)) => error("invalid capture index"),
            Some(Capture::Index(_)) => Ok(None),
            Some(&Capture::Text { from, to }) => {
                self.work.add((to - from) / 16)?;
                let is_same = self.text[at..].starts_with(&self.text[from..to]);
                Ok(is_same.then_some(at + to - from))
            }
        }
    }
}

/// Returns whether a byte belongs to a class such as `%a`. A capital letter is the complement of the class. Other characters
/// are literals.
fn is_in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in == class.is_ascii_lowercase()
}

/// Searches for plain text.
pub(super) fn find_plain(
    text: &[u8],
    sought: &[u8],
    from: usize,
    work: &mut Work<'_>,
) -> Result<Option<usize>> {
    /// Number of bytes searched between two counts of the work.
    const WINDOW_LEN: usize = 4_096;
    let Some(&first) = sought.first() else { return Ok(Some(from)) };
    let mut at = from;
    while at + sought.len() <= text.len() {
        let window = &text[at..text.len().min(at + WINDOW_LEN)];
        let skipped = window.iter().position(|&byte| byte == first);
        at += skipped.unwrap_or(window.len());
        work.add(1 + skipped.unwrap_or(window.len()) / 4)?;
        if skipped.is_some() {
            work.add(sought.len() / 16)?;
            if text[at..].starts_with(sought) {
                return Ok(Some(at));
            }
            at += 1;
        }
    }
    Ok(None)
}
