//! Ids of stream entries: a time, and a counter for entries of the same millisecond.

use core::fmt;

use bytes::Bytes;

use super::super::tree::Item;
use crate::reply::Fault;

/// Id of a stream entry, such as `1700000000000-0`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// Milliseconds since 1970, unless a client has chosen the id.
    pub ms: u64,
    /// Counter of the entries with the same `ms`.
    pub seq: u64,
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

/// A consumer's pending entries are a sequence of ids.
impl Item for Id {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

const INVALID: &str = "Invalid stream ID specified as stream command argument";
/// Maximum length of an id in a command, as in Redis.
const LEN_MAX: usize = 127;

impl Id {
    pub(in super::super) const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    pub(in super::super) fn next(self) -> Option<Self> {
        match self.seq.checked_add(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, seq: 0 }),
        }
    }

    fn previous(self) -> Option<Self> {
        match self.seq.checked_sub(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_sub(1)?, seq: u64::MAX }),
        }
    }

    /// Parses `ms-seq`, or `ms` alone with `rest` as the counter.
    pub(in super::super) fn parse(word: &[u8], rest: u64) -> Option<Self> {
        if word.len() > LEN_MAX {
            return None;
        }
        match word.iter().position(|&byte| byte == b'-') {
            None => Some(Self { ms: parse_part(word)?, seq: rest }),
            Some(at) => {
                Some(Self { ms: parse_part(&word[..at])?, seq: parse_part(&word[at + 1..])? })
            }
        }
    }

    pub(in super::super) fn read(word: &[u8]) -> Result<Self, Fault> {
        Self::parse(word, 0).ok_or_else(|| INVALID.into())
    }

    /// Like [`parse`](Self::parse), but also reads `-` as the least id and `+` as the greatest.
    pub(in super::super) fn read_or_end(word: &[u8], rest: u64) -> Result<Self, Fault> {
        match word {
            b"-" => Ok(Self::default()),
            b"+" => Ok(Self::MAX),
            _ => Self::parse(word, rest).ok_or_else(|| INVALID.into()),
        }
    }

    /// Parses the start of a range. With `(` in front, the range starts after this id.
    pub(in super::super) fn first(word: &Bytes) -> Result<Self, Fault> {
        match &word[..] {
            [b'(', before @ ..] if !before.is_empty() => {
                let next = Self::read(before)?.next();
                next.ok_or_else(|| "invalid start ID for the interval".into())
            }
            word => Self::read_or_end(word, 0),
        }
    }

    /// Parses the end of a range. With `(` in front, the range ends before this id.
    pub(in super::super) fn last(word: &Bytes) -> Result<Self, Fault> {
        match &word[..] {
            [b'(', after @ ..] if !after.is_empty() => {
                let previous = Self::parse(after, u64::MAX).ok_or(INVALID)?.previous();
                previous.ok_or_else(|| "invalid end ID for the interval".into())
            }
            word => Self::read_or_end(word, u64::MAX),
        }
    }
}

/// Parses a part of an id. Leading zeros, blanks and a plus sign are accepted, as in Redis.
fn parse_part(word: &[u8]) -> Option<u64> {
    let digits = word.trim_ascii_start();
    let digits = digits.strip_prefix(b"+").unwrap_or(digits);
    let is_number = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    core::str::from_utf8(digits).ok().filter(|_| is_number)?.parse().ok()
}

/// Id that a client requests for a new entry.
#[derive(Clone, Copy, Debug)]
pub(in super::super) enum NewEntryId {
    Next,
    /// The next id with this `ms`.
    In(u64),
    Exactly(Id),
}

impl NewEntryId {
    pub(in super::super) fn read(word: &[u8]) -> Result<Self, Fault> {
        match word {
            b"*" => Ok(Self::Next),
            [ms @ .., b'-', b'*'] if word.len() <= LEN_MAX => {
                parse_part(ms).map(Self::In).ok_or_else(|| INVALID.into())
            }
            word => Id::read(word).map(Self::Exactly),
        }
    }

    /// Id of a new entry after `last`, at a time in milliseconds since 1970. `None`: the requested id is not greater
    /// than `last`.
    pub(in super::super) fn after(self, last: Id, now_ms: u64) -> Option<Id> {
        let id = match self {
            Self::Exactly(id) => id,
            Self::In(ms) if ms == last.ms => Id { ms, seq: last.seq.checked_add(1)? },
            Self::In(ms) => Id { ms, seq: 0 },
            Self::Next if now_ms > last.ms => Id { ms: now_ms, seq: 0 },
            Self::Next => last.next()?,
        };
        Some(id).filter(|&id| id > last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_as_in_redis() {
        let id = |ms, seq| Some(Id { ms, seq });
        for (word, read) in [
            ("5", id(5, 9)),
            ("5-1", id(5, 1)),
            ("007-+1", id(7, 1)),
            ("18446744073709551615-1", id(u64::MAX, 1)),
            ("18446744073709551616-1", None),
            ("-1", None),
            ("1--1", None),
            ("1-", None),
            ("", None),
            ("x", None),
        ] {
            assert_eq!(Id::parse(word.as_bytes(), 9), read, "{word}");
        }
    }

    #[test]
    fn a_range_may_exclude_its_ends() {
        let word = |word: &'static str| Bytes::from_static(word.as_bytes());
        assert_eq!(Id::first(&word("(5")).unwrap(), Id { ms: 5, seq: 1 });
        assert_eq!(Id::last(&word("(5-0")).unwrap(), Id { ms: 4, seq: u64::MAX });
        assert_eq!(Id::last(&word("5")).unwrap(), Id { ms: 5, seq: u64::MAX });
        assert!(Id::first(&word("(+")).is_err() && Id::first(&word("(")).is_err());
        assert!(Id::first(&word("(18446744073709551615-18446744073709551615")).is_err());
        assert!(Id::last(&word("(0-0")).is_err());
    }
}
