//! Decoding of commands.
//!
//! A command is an array of bulk strings or, when typed, a line of words. Decoding accepts any input, continues where
//! it stopped, and allocates nothing for a length that a client only claims.

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

/// Maximum size of a command in bytes, as [`cost`] counts them.
pub const COMMAND_LEN_MAX: usize = 64 << 20;
/// Maximum number of words in a command. With more it would exceed [`COMMAND_LEN_MAX`] even if all were empty.
pub const WORDS_MAX: usize = COMMAND_LEN_MAX / WORD_OVERHEAD;
/// Maximum size of a command from a client that has not given the password, in bytes.
const UNAUTHENTICATED_COMMAND_LEN_MAX: usize = 16 << 10;
/// Maximum number of bytes that are stored for such a client: incomplete commands and unread replies.
pub const UNAUTHENTICATED_KEPT_MAX: usize = 64 << 10;
/// Memory that a word takes in addition to its bytes.
const WORD_OVERHEAD: usize = 32;
/// Maximum length of a typed line in bytes.
const TYPED_LEN_MAX: usize = 4 << 10;
/// Maximum length of a line that contains a length, in bytes.
const LENGTH_LINE_MAX: usize = 32;

/// Error in the protocol. The rest of the input cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Malformed {
    /// The input violates the protocol.
    #[error("{0}")]
    Frame(&'static str),
    /// Another character was received instead of a length.
    #[error("expected '$', got '{0}'")]
    NoLength(char),
    #[error(
        "invalid bulk length or invalid multibulk length: a command has {COMMAND_LEN_MAX} bytes at most, and each word counts {WORD_OVERHEAD} more"
    )]
    /// A command has more than [`COMMAND_LEN_MAX`] bytes.
    TooLong,
    /// A client without the password has sent a longer command than `AUTH` or `HELLO` need.
    #[error("this is long for somebody who has not given the password")]
    StrangerTooLong,
    /// The client speaks HTTP. A web page can post a form to any port, and the fields would be executed as commands.
    #[error("this is no HTTP: another port of the node answers that")]
    Http,
}

/// Memory that a word takes, in bytes.
#[must_use]
pub const fn cost(word: &Bytes) -> usize {
    word.len() + WORD_OVERHEAD
}

/// Maximum number of words in the commands that [`Requests::ahead`] returns.
pub const AHEAD_WORDS: usize = 4;
/// Maximum number of announced words for which capacity is reserved, as the client may never send them.
const RESERVED_WORDS_MAX: usize = 64;
/// Maximum capacity of the buffer of an idle client. A larger buffer is released as soon as no more than this is left
/// in it.
const BUFFER_KEPT_MAX: usize = 16 << 10;

/// Received bytes of a client, to be decoded into commands.
#[derive(Debug, Default)]
pub struct Requests {
    bytes: BytesMut,
    was_long: bool,
    words: Vec<Bytes>,
    /// Number of words that the present command lacks.
    missing: usize,
    /// Length of the next word, once received.
    word_len: Option<usize>,
    /// Memory of the words so far.
    cost: usize,
}

impl Requests {
    /// Adds received bytes.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.was_long |= self.bytes.len() > BUFFER_KEPT_MAX;
    }

    /// Number of bytes in memory. Announced words do not count until received.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len() + self.cost - self.word_len.unwrap_or(0)
    }

    /// Returns whether no bytes are in memory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Decodes the next command; `None`: incomplete. `is_known`: the client has given the password, or there is none.
    ///
    /// # Errors
    ///
    /// The client violates the protocol. The connection is of no further use.
    pub fn next(&mut self, is_known: bool) -> Result<Option<Vec<Bytes>>, Malformed> {
        while self.missing == 0 {
            match self.bytes.first() {
                None => return Ok(None),
                Some(b'*') => {
                    let Some(count) = self.length(b'*')? else { return Ok(None) };
                    if count > WORDS_MAX {
                        return Err(Malformed::TooLong);
                    }
                    self.missing = count;
                    self.words.reserve(count.min(RESERVED_WORDS_MAX));
                }
                Some(_) => match self.typed()? {
                    Some(words) if words.is_empty() => {}
                    words => return Ok(words),
                },
            }
        }
        while self.missing > 0 {
            let Some(word) = self.word(is_known)? else { return Ok(None) };
            self.words.push(word);
            self.missing -= 1;
        }
        self.cost = 0;
        if self.was_long && self.bytes.len() <= BUFFER_KEPT_MAX {
            self.bytes = BytesMut::from(&self.bytes[..]);
            self.was_long = false;
        }
        Ok(Some(core::mem::take(&mut self.words)))
    }

    /// Words of the next complete commands, up to the first command with more than [`AHEAD_WORDS`]. A server can
    /// prepare for all of these commands at once.
    pub fn ahead(&self) -> impl Iterator<Item = [&[u8]; AHEAD_WORDS]> {
        let mut rest = if self.missing == 0 { &self.bytes[..] } else { &[] };
        core::iter::from_fn(move || {
            let (words, behind) = decode_short_command(rest)?;
            rest = behind;
            Some(words)
        })
    }

    fn word(&mut self, is_known: bool) -> Result<Option<Bytes>, Malformed> {
        let len = match self.word_len {
            Some(len) => len,
            None => {
                let Some(len) = self.length(b'$')? else { return Ok(None) };
                let cost = self.cost.saturating_add(len).saturating_add(WORD_OVERHEAD);
                if cost > COMMAND_LEN_MAX {
                    return Err(Malformed::TooLong);
                }
                if !is_known && cost > UNAUTHENTICATED_COMMAND_LEN_MAX {
                    return Err(Malformed::StrangerTooLong);
                }
                self.cost = cost;
                *self.word_len.insert(len)
            }
        };
        if self.bytes.len() < len + 2 {
            return Ok(None);
        }
        if self.bytes[len..len + 2] != *b"\r\n" {
            return Err(Malformed::Frame("a string is longer than it says"));
        }
        self.word_len = None;
        let word = self.bytes.split_to(len).freeze();
        self.bytes.advance(2);
        Ok(Some(word))
    }

    /// Reads a line with a length, such as `$12`. The length of an array may be negative, which means an empty array.
    fn length(&mut self, kind: u8) -> Result<Option<usize>, Malformed> {
        // The usual form is decoded in one pass. A line of this length has no number beyond `i64`.
        let start = &self.bytes[..self.bytes.len().min(16)];
        if let Some((len, rest)) = decode_length(start, kind) {
            self.bytes.advance(start.len() - rest.len());
            return Ok(Some(len));
        }
        if let Some(&other) = self.bytes.first().filter(|&&first| first != kind) {
            return Err(Malformed::NoLength(char::from(other)));
        }
        let Some(end) = self.line_end(LENGTH_LINE_MAX)? else { return Ok(None) };
        let digits = self.bytes[1..end].strip_suffix(b"\r").unwrap_or(&self.bytes[1..end]);
        let len = core::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i64>().ok());
        self.bytes.advance(end + 1);
        match len {
            Some(..0) if kind == b'*' => Ok(Some(0)),
            Some(len @ 0..) => Ok(Some(usize::try_from(len).unwrap_or(usize::MAX))),
            _ if kind == b'*' => Err(Malformed::Frame("invalid multibulk length")),
            _ => Err(Malformed::Frame("invalid bulk length")),
        }
    }

    /// Reads a typed command.
    fn typed(&mut self) -> Result<Option<Vec<Bytes>>, Malformed> {
        // A gossip member that tries to join at this port waits for a reply, and never ends a line.
        if self.bytes.iter().take(2).any(|&byte| !byte.is_ascii() || byte < b'\t') {
            return Err(Malformed::Frame(
                "this is no gossip: another port of the node answers that",
            ));
        }
        let Some(line) = self.line(TYPED_LEN_MAX)? else { return Ok(None) };
        let first = line.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        if first.eq_ignore_ascii_case(b"post") || first.eq_ignore_ascii_case(b"host:") {
            return Err(Malformed::Http);
        }
        if line.iter().any(|&byte| byte.is_ascii_control() && byte != b'\t') {
            return Err(Malformed::Frame("a line that is typed has no control characters"));
        }
        let words =
            crate::typed::split(&line).ok_or(Malformed::Frame("unbalanced quotes in request"))?;
        Ok(Some(words))
    }

    fn line(&mut self, len_max: usize) -> Result<Option<Bytes>, Malformed> {
        let Some(end) = self.line_end(len_max)? else { return Ok(None) };
        let mut line = self.bytes.split_to(end + 1).freeze();
        line.truncate(end);
        if line.last() == Some(&b'\r') {
            line.truncate(end - 1);
        }
        Ok(Some(line))
    }

    /// Index of the next line break, if received.
    fn line_end(&self, len_max: usize) -> Result<Option<usize>, Malformed> {
        let seen = &self.bytes[..self.bytes.len().min(len_max)];
        let end = seen.iter().position(|&byte| byte == b'\n');
        if end.is_none() && seen.len() == len_max {
            return Err(Malformed::Frame("a line is too long"));
        }
        Ok(end)
    }
}

/// Decodes a short command, filled up with empty words. Returns the rest of the bytes, too.
fn decode_short_command(bytes: &[u8]) -> Option<([&[u8]; AHEAD_WORDS], &[u8])> {
    let (count, mut rest) = decode_length(bytes, b'*')?;
    let mut words = [&[][..]; AHEAD_WORDS];
    for word in words.get_mut(..count)? {
        let (len, behind) = decode_length(rest, b'$')?;
        (*word, rest) = behind.split_at_checked(len)?;
        rest = rest.strip_prefix(b"\r\n")?;
    }
    Some((words, rest))
}

/// Decodes a line with a length. Returns the rest of the bytes, too.
fn decode_length(bytes: &[u8], kind: u8) -> Option<(usize, &[u8])> {
    let (_, mut rest) = bytes.split_first().filter(|(first, _)| **first == kind)?;
    rest.first().filter(|first| first.is_ascii_digit())?;
    let mut len = 0_usize;
    while let Some((digit @ b'0'..=b'9', behind)) = rest.split_first() {
        len = len.checked_mul(10)?.checked_add(usize::from(digit - b'0'))?;
        rest = behind;
    }
    Some((len, rest.strip_prefix(b"\r\n")?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn all(bytes: &[u8]) -> Result<Vec<Vec<Bytes>>, Malformed> {
        let mut requests = Requests::default();
        requests.extend(bytes);
        core::iter::from_fn(|| requests.next(true).transpose()).collect()
    }

    fn fault(bytes: &[u8]) -> Malformed {
        all(bytes).unwrap_err()
    }

    #[test]
    fn commands_are_decoded_from_arrays_and_lines() {
        let commands = all(
            b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n*0\r\n*-1\r\n\r\nset a 'b c'\nPING\r\n*1\r\n$9\r\n",
        );
        let expected: Vec<Vec<Bytes>> = vec![
            vec!["GET".into(), "\r\n".into()],
            vec!["set".into(), "a".into(), "b c".into()],
            vec!["PING".into()],
        ];
        assert_eq!(commands.unwrap(), expected);
    }

    #[test]
    fn http_requests_are_refused() {
        assert_eq!(fault(b"POST / HTTP/1.1\r\nHost: a\r\n\r\nset a b\r\n"), Malformed::Http);
        let mut requests = Requests::default();
        requests.extend(b"GET / HTTP/1.1\r\nhost: a\r\n\r\nset a b\r\n");
        assert!(requests.next(true).unwrap().is_some(), "GET is a command, too");
        assert_eq!(requests.next(true), Err(Malformed::Http));
        assert!(matches!(fault(b"\x16\x03\x01\0\nset a b\n"), Malformed::Frame(_)), "TLS");
    }

    #[test]
    fn too_long_commands_are_refused_when_announced() {
        let words = |count: usize| format!("*{count}\r\n");
        assert_eq!(all(words(WORDS_MAX).as_bytes()), Ok(vec![]));
        assert_eq!(fault(words(WORDS_MAX + 1).as_bytes()), Malformed::TooLong);
        let word = |len: usize| format!("*2\r\n${len}\r\n");
        let len_max = COMMAND_LEN_MAX - WORD_OVERHEAD;
        assert_eq!(all(word(len_max).as_bytes()), Ok(vec![]));
        assert_eq!(fault(word(len_max + 1).as_bytes()), Malformed::TooLong);
        assert_eq!(fault(word(usize::MAX / 2).as_bytes()), Malformed::TooLong);
        let mut claims = Requests::default();
        claims.extend(word(len_max).as_bytes());
        assert_eq!((claims.next(true), claims.len()), (Ok(None), WORD_OVERHEAD));
        claims.extend(b"abc");
        assert_eq!((claims.next(true), claims.len()), (Ok(None), WORD_OVERHEAD + 3));
        let mut stranger = Requests::default();
        stranger.extend(word(UNAUTHENTICATED_COMMAND_LEN_MAX).as_bytes());
        assert_eq!(stranger.next(false), Err(Malformed::StrangerTooLong));
        assert_eq!(all(&[b'a'; TYPED_LEN_MAX - 1]), Ok(vec![]));
        assert!(matches!(fault(&[b'a'; TYPED_LEN_MAX]), Malformed::Frame(_)));
    }

    #[test]
    fn the_buffer_of_a_long_command_is_released() {
        let mut requests = Requests::default();
        let long = "x".repeat(1 << 20);
        requests.extend(format!("*1\r\n${}\r\n{long}\r\n*1\r\n", long.len()).as_bytes());
        let words = requests.next(true).unwrap().unwrap();
        // No other reference to the buffer is left.
        assert!(words.into_iter().all(|word| word.try_into_mut().is_ok()));
        requests.extend(b"$4\r\nPING\r\n");
        assert_eq!(requests.next(true).unwrap().unwrap(), ["PING"]);
    }

    #[test]
    fn short_commands_can_be_read_ahead() {
        let mut requests = Requests::default();
        requests.extend(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\n");
        requests.extend(
            b"*5\r\n$4\r\nMGET\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n$1\r\nd\r\n*1\r\n$4\r\nPING\r\n",
        );
        let ahead: Vec<_> = requests.ahead().collect();
        assert_eq!(ahead, [[&b"GET"[..], b"a", b"", b""], [b"PING", b"", b"", b""]]);
        assert_eq!(requests.next(true).unwrap().unwrap(), ["GET", "a"]);
        assert_eq!(requests.ahead().count(), 1);
        requests.next(true).unwrap();
        assert_eq!((requests.ahead().count(), requests.next(true).unwrap().unwrap().len()), (0, 5));
    }

    proptest! {
        /// The commands do not depend on how the network splits the input, and random input does no harm.
        #[test]
        fn split_input_gives_the_same_commands(
            bytes in proptest::collection::vec(
                prop_oneof![Just(b'*'), Just(b'$'), Just(b'\r'), Just(b'\n'), b'0'..=b'3', any::<u8>()], 0..60),
            lists in proptest::collection::vec(proptest::collection::vec(any::<Vec<u8>>(), 1..3), 0..3),
            cut in 1_usize..9,
        ) {
            let mut sent = Vec::new();
            for words in &lists {
                sent.extend(format!("*{}\r\n", words.len()).bytes());
                for word in words {
                    sent.extend(format!("${}\r\n", word.len()).bytes());
                    sent.extend(word);
                    sent.extend(b"\r\n");
                }
            }
            sent.extend(bytes);
            let read = |parts: &mut dyn Iterator<Item = &[u8]>| {
                let (mut requests, mut commands) = (Requests::default(), Vec::new());
                for part in parts {
                    requests.extend(part);
                    loop {
                        match requests.next(true) {
                            Ok(Some(command)) => commands.push(command),
                            Ok(None) => break,
                            Err(fault) => return (commands, Some(fault)),
                        }
                    }
                }
                (commands, None)
            };
            let whole = read(&mut core::iter::once(&sent[..]));
            prop_assert_eq!(&read(&mut sent.chunks(cut)), &whole);
            let found = whole.0.iter().take(lists.len()).map(|words| words.iter().map(|word| word.to_vec()).collect());
            prop_assert_eq!(found.collect::<Vec<Vec<Vec<u8>>>>(), lists);
        }
    }
}
