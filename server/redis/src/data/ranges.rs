//! Arguments with a permitted range, and Redis' errors for other values.

use bytes::Bytes;

use crate::float;
use crate::reply::Fault;
use crate::words::{SYNTAX, option, whole};

pub(super) const NOT_A_FLOAT: &str = "value is not a valid float";

pub(super) fn parse_float(word: &[u8]) -> Result<f64, Fault> {
    float::read(word).ok_or_else(|| NOT_A_FLOAT.into())
}

/// Parses a number that is not negative.
pub(super) fn parse_len(word: &[u8]) -> Result<usize, Fault> {
    parse_at_least(0, word, "value is out of range, must be positive")
}

/// Parses a number that is at least `min`. `error` is the reply to anything else.
pub(super) fn parse_at_least(min: i64, word: &[u8], error: &str) -> Result<usize, Fault> {
    let number = whole(word).filter(|&number| number >= min);
    number.and_then(|number| usize::try_from(number).ok()).ok_or_else(|| error.into())
}

/// Parses the arguments of `LMPOP` or `ZMPOP`, `numkeys key [key...] end [COUNT count]`. Returns the keys, the end to
/// pop from, and the maximum number of elements.
pub(super) fn parse_pop<T>(
    words: &[Bytes],
    read_end: impl Fn(&Bytes) -> Result<T, Fault>,
) -> Result<(&[Bytes], T, usize), Fault> {
    let keys = parse_at_least(1, &words[0], "numkeys should be greater than 0")?;
    let (keys, rest) = words[1..].split_at_checked(keys).ok_or(SYNTAX)?;
    let (end, rest) = rest.split_first().ok_or(SYNTAX)?;
    let end = read_end(end)?;
    let (count, rest) = match rest {
        [word, count, rest @ ..] if option(word) == "COUNT" => {
            (parse_at_least(1, count, "count should be greater than 0")?, rest)
        }
        rest => (1, rest),
    };
    if rest.is_empty() { Ok((keys, end, count)) } else { Err(SYNTAX.into()) }
}

/// Parses `numkeys key [key...] ...`. Returns the keys and the arguments behind them.
pub(super) fn parse_keys(words: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), Fault> {
    let count = parse_at_least(1, &words[0], "numkeys should be greater than 0")?;
    words[1..]
        .split_at_checked(count)
        .ok_or_else(|| "Number of keys can't be greater than number of args".into())
}
