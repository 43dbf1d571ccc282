//! Replies to clients, and the encoding in both versions of the protocol.

use std::borrow::Cow;

use crate::float;
use crate::request::Malformed;
use bytes::Bytes;

/// Version of the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2, supported by all clients.
    #[default]
    Resp2,
    /// RESP3, after `HELLO 3`.
    Resp3,
}

/// Reply to a command, or message of a subscription.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Simple string that is always the same.
    Word(&'static str),
    /// Simple string of a script.
    Line(String),
    /// Boolean of a script.
    Truth(bool),
    /// Integer.
    Number(i64),
    /// Floating-point number.
    Float(f64),
    /// Floating-point number that the command has already formatted, such as a coordinate.
    Decimal(String),
    /// Bulk string.
    Bytes(Bytes),
    /// Verbatim string (RESP3), as for `INFO`.
    Page(String),
    /// Null instead of a bulk string.
    Nothing,
    /// Null instead of an array.
    NoList,
    /// Array.
    List(Vec<Self>),
    /// Set, without an order.
    Set(Vec<Self>),
    /// List of pairs. A flat array in RESP2.
    Pairs(Vec<(Self, Self)>),
    /// Map. A flat array in RESP2.
    Map(Vec<(Self, Self)>),
    /// Map. An array of pairs in RESP2.
    Lists(Vec<(Self, Self)>),
    /// Message of a subscription.
    Push(Vec<Self>),
    /// Any number of replies to a single command.
    Several(Vec<Self>),
    /// Error.
    Fault(Fault),
}

/// Reply of a command that has succeeded and returns nothing.
pub const OK: Reply = Reply::Word("OK");

/// Error reply: a code for programs, and a line of text for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    code: Cow<'static, str>,
    line: String,
}

impl Fault {
    /// Creates an error. The code is in upper case, and `ERR` in general.
    pub fn new(code: impl Into<Cow<'static, str>>, line: impl Into<String>) -> Self {
        Self { code: code.into(), line: line.into() }
    }

    /// Code and text, as clients receive them.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{} {}", self.code, self.line)
    }

    /// Converts this error to the error of an aborted transaction.
    #[must_use]
    pub fn aborted(self) -> Self {
        let code = if self.code == "ERR" { String::new() } else { format!("{} ", self.code) };
        let line = format!("Transaction discarded because of: {code}{}", self.line);
        Self::new("EXECABORT", line)
    }
}

impl From<&str> for Fault {
    fn from(line: &str) -> Self {
        Self::new("ERR", line)
    }
}

impl From<String> for Fault {
    fn from(line: String) -> Self {
        Self::new("ERR", line)
    }
}

impl From<Malformed> for Fault {
    fn from(malformed: Malformed) -> Self {
        Self::new("ERR", format!("Protocol error: {malformed}"))
    }
}

impl Reply {
    /// Bulk string with a text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Bytes(Bytes::from(text.into()))
    }

    /// Bulk string that is always the same.
    #[must_use]
    pub const fn word(word: &'static str) -> Self {
        Self::Bytes(Bytes::from_static(word.as_bytes()))
    }

    /// Integer reply for a count or length.
    #[must_use]
    pub fn count(count: usize) -> Self {
        Self::Number(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Map with fixed names.
    #[must_use]
    pub fn map(fields: Vec<(&'static str, Self)>) -> Self {
        Self::Map(fields.into_iter().map(|(name, value)| (Self::word(name), value)).collect())
    }

    /// Bulk string, or null if there is no value.
    #[must_use]
    pub fn maybe(value: Option<Bytes>) -> Self {
        value.map_or(Self::Nothing, Self::Bytes)
    }

    /// Approximate length of the encoded reply in bytes.
    #[must_use]
    pub fn wire_len(&self) -> usize {
        const FRAME: usize = 16;
        FRAME
            + match self {
                Self::Bytes(bytes) => bytes.len(),
                Self::Page(text) | Self::Decimal(text) => text.len(),
                Self::List(items) | Self::Set(items) | Self::Push(items) | Self::Several(items) => {
                    items.iter().map(Self::wire_len).sum()
                }
                Self::Map(pairs) | Self::Pairs(pairs) | Self::Lists(pairs) => {
                    pairs.iter().map(|(name, value)| name.wire_len() + value.wire_len()).sum()
                }
                Self::Fault(fault) => fault.line.len(),
                Self::Line(line) => line.len(),
                Self::Truth(_)
                | Self::Word(_)
                | Self::Number(_)
                | Self::Float(_)
                | Self::Nothing
                | Self::NoList => 0,
            }
    }

    /// Appends the encoded reply.
    pub fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let is_resp3 = protocol == Protocol::Resp3;
        match self {
            Self::Word(word) => {
                out.push(b'+');
                out.extend_from_slice(word.as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            Self::Line(line) => {
                let line = line.replace(|char: char| char.is_control(), " ");
                out.extend_from_slice(format!("+{line}\r\n").as_bytes());
            }
            Self::Truth(truth) if is_resp3 => {
                out.extend_from_slice(if *truth { b"#t\r\n" } else { b"#f\r\n" });
            }
            Self::Truth(true) => put_header(out, b':', 1),
            Self::Truth(false) => Self::Nothing.encode(protocol, out),
            Self::Number(number) => put_header(out, b':', *number),
            Self::Float(number) => put_double(out, &float::show(*number), protocol),
            Self::Decimal(digits) => put_double(out, digits, protocol),
            Self::Bytes(bytes) => put_bulk(out, bytes),
            Self::Page(text) => {
                let (kind, head) = if is_resp3 { (b'=', "txt:") } else { (b'$', "") };
                put_len(out, kind, head.len() + text.len());
                out.extend_from_slice(head.as_bytes());
                out.extend_from_slice(text.as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            Self::Nothing => out.extend_from_slice(if is_resp3 { b"_\r\n" } else { b"$-1\r\n" }),
            Self::NoList => out.extend_from_slice(if is_resp3 { b"_\r\n" } else { b"*-1\r\n" }),
            Self::List(items) => {
                put_len(out, b'*', items.len());
                items.iter().for_each(|item| item.encode(protocol, out));
            }
            Self::Set(items) => {
                put_len(out, if is_resp3 { b'~' } else { b'*' }, items.len());
                items.iter().for_each(|item| item.encode(protocol, out));
            }
            Self::Pairs(pairs) => {
                put_len(out, b'*', if is_resp3 { pairs.len() } else { 2 * pairs.len() });
                put_pairs(pairs, is_resp3, protocol, out);
            }
            Self::Push(items) => {
                put_len(out, if is_resp3 { b'>' } else { b'*' }, items.len());
                items.iter().for_each(|item| item.encode(protocol, out));
            }
            Self::Map(pairs) => {
                let (kind, len) =
                    if is_resp3 { (b'%', pairs.len()) } else { (b'*', 2 * pairs.len()) };
                put_len(out, kind, len);
                put_pairs(pairs, false, protocol, out);
            }
            Self::Lists(pairs) => {
                put_len(out, if is_resp3 { b'%' } else { b'*' }, pairs.len());
                put_pairs(pairs, !is_resp3, protocol, out);
            }
            Self::Several(replies) => replies.iter().for_each(|reply| reply.encode(protocol, out)),
            Self::Fault(Fault { code, line }) => {
                // A line break in the text would end the reply.
                let line = line.replace(|char: char| char.is_control(), " ");
                out.extend_from_slice(format!("-{code} {line}\r\n").as_bytes());
            }
        }
    }
}

fn put_pairs(pairs: &[(Reply, Reply)], as_lists: bool, protocol: Protocol, out: &mut Vec<u8>) {
    for (first, second) in pairs {
        if as_lists {
            put_len(out, b'*', 2);
        }
        first.encode(protocol, out);
        second.encode(protocol, out);
    }
}

fn put_double(out: &mut Vec<u8>, digits: &str, protocol: Protocol) {
    match protocol {
        Protocol::Resp2 => put_bulk(out, digits.as_bytes()),
        Protocol::Resp3 => out.extend_from_slice(format!(",{digits}\r\n").as_bytes()),
    }
}

fn put_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, b'$', bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn put_len(out: &mut Vec<u8>, kind: u8, len: usize) {
    put_header(out, kind, i64::try_from(len).unwrap_or(i64::MAX));
}

fn put_header(out: &mut Vec<u8>, kind: u8, number: i64) {
    out.push(kind);
    if number < 0 {
        out.push(b'-');
    }
    // Nearly every reply has a header, and `write!` takes several times as long.
    let (start, mut rest) = (out.len(), number.unsigned_abs());
    while rest > 0 || out.len() == start {
        out.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    out[start..].reverse();
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(reply: &Reply, protocol: Protocol) -> String {
        let mut out = Vec::new();
        reply.encode(protocol, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn replies_are_encoded_for_both_versions() {
        let map = Reply::Map(vec![(Reply::word("a"), Reply::Nothing)]);
        let push = Reply::Push(vec![OK, Reply::Number(-7)]);
        let page = Reply::Page("b".to_owned());
        let all = Reply::Several(vec![map, push, Reply::List(vec![]), page]);
        assert_eq!(
            text(&all, Protocol::Resp2),
            "*2\r\n$1\r\na\r\n$-1\r\n*2\r\n+OK\r\n:-7\r\n*0\r\n$1\r\nb\r\n"
        );
        assert_eq!(
            text(&all, Protocol::Resp3),
            "%1\r\n$1\r\na\r\n_\r\n>2\r\n+OK\r\n:-7\r\n*0\r\n=5\r\ntxt:b\r\n"
        );
    }

    #[test]
    fn numbers_are_written_in_decimal() {
        for number in [0, 9, 10, -1, -10, 1_203, i64::MAX, i64::MIN] {
            assert_eq!(text(&Reply::Number(number), Protocol::Resp2), format!(":{number}\r\n"));
        }
    }

    #[test]
    fn an_error_has_no_line_breaks() {
        let fault = Reply::Fault("no `a\r\n+OK`".into());
        assert_eq!(text(&fault, Protocol::Resp2), "-ERR no `a  +OK`\r\n");
    }
}
