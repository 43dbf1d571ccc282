//! Blocking commands, such as `BLPOP`. Here, no command blocks: the reply has the elements that exist, or is null, as
//! in transactions and scripts. A server that blocks clients gets the condition for a wait from [`parse_wait`], and
//! executes the command again when the condition may be met.

use core::time::Duration;

use bytes::Bytes;

use super::call::{Call, DataHandler, Outcome};
use super::lists::{self, Side};
use super::ranges::{self, parse_float};
use super::stream::Id;
use super::streams::ReadOptions;
use super::value::{Type, Value};
use super::{Dataset, Request, sorted};
use crate::reply::{Fault, Reply};
use crate::words::{option, whole};

pub(super) const HANDLERS: &[(&str, DataHandler)] = &[
    ("blmove", DataHandler(blmove)),
    ("blmpop", DataHandler(blmpop)),
    ("blpop", DataHandler(blpop)),
    ("brpop", DataHandler(blpop)),
    ("brpoplpush", DataHandler(brpoplpush)),
    ("bzmpop", DataHandler(bzmpop)),
    ("bzpopmax", DataHandler(bzpop)),
    ("bzpopmin", DataHandler(bzpop)),
];

/// Condition for a blocked command to continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Keys. An addition to any key can end the wait.
    pub keys: Vec<Bytes>,
    /// Kind of addition that ends the wait.
    pub what: AwaitedItem,
    /// Maximum time to wait; `None`: unlimited.
    pub timeout: Option<Duration>,
}

/// Kind of addition that ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AwaitedItem {
    /// Element of a list.
    Element,
    /// Member of a sorted set.
    Member,
    /// Entry of a stream.
    Entry,
    /// Entry of a stream for a consumer group. Deleting the group ends the wait, too.
    Task,
}

impl AwaitedItem {
    /// Returns whether a key may hold such an item at this time.
    #[must_use]
    pub fn may_be_in(self, dataset: &Dataset, db: u8, key: &[u8], now_ms: u64) -> bool {
        let kind = match self {
            Self::Element => Type::List,
            Self::Member => Type::Sorted,
            Self::Entry => Type::Stream,
            Self::Task => return true,
        };
        dataset.entry(db, key, now_ms).is_some_and(|entry| entry.value.kind() == kind)
    }
}

/// Parses the condition for a command to continue if the reply is null at first. `None`: the command never waits, or is
/// invalid.
#[must_use]
pub fn parse_wait(words: &Request) -> Option<Wait> {
    let (first, rest) = words.split_first()?;
    // The first letter already rules out most commands.
    if !matches!(first.first(), Some(b'b' | b'B' | b'x' | b'X')) {
        return None;
    }
    let (what, keys, timeout) = match option(first).as_str() {
        "BLPOP" | "BRPOP" => {
            (AwaitedItem::Element, rest.split_last()?.1, parse_timeout(rest.last()?))
        }
        "BZPOPMIN" | "BZPOPMAX" => {
            (AwaitedItem::Member, rest.split_last()?.1, parse_timeout(rest.last()?))
        }
        "BLMOVE" | "BRPOPLPUSH" => {
            (AwaitedItem::Element, rest.get(..1)?, parse_timeout(rest.last()?))
        }
        "BLMPOP" => {
            (AwaitedItem::Element, parse_numbered_keys(rest.get(1..)?)?, parse_timeout(&rest[0]))
        }
        "BZMPOP" => {
            (AwaitedItem::Member, parse_numbered_keys(rest.get(1..)?)?, parse_timeout(&rest[0]))
        }
        "XREAD" | "XREADGROUP" => {
            let options = ReadOptions::read(words).ok()?;
            let is_group = options.group_and_consumer.is_some();
            // Reading the consumer's pending entries never waits.
            if is_group && options.after.iter().any(|id| **id != *b">") {
                return None;
            }
            let what = if is_group { AwaitedItem::Task } else { AwaitedItem::Entry };
            (what, options.keys, Ok(options.block?))
        }
        _ => return None,
    };
    Some(Wait { keys: keys.to_vec(), what, timeout: timeout.ok()? })
}

/// Words of a command that keeps waiting: `$` is replaced by the id of the last entry that the stream has now, so that
/// later entries end the wait.
#[must_use]
pub fn resolve_last_ids(dataset: &Dataset, db: u8, now_ms: u64, words: &Request) -> Vec<Bytes> {
    let mut resolved = words.to_vec();
    if !words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"XREAD")) {
        return resolved;
    }
    let Ok(options) = ReadOptions::read(words) else { return resolved };
    for (key, id) in options.keys.iter().zip(&mut resolved[words.len() - options.after.len()..]) {
        if **id == *b"$" {
            *id = last_id(dataset, db, now_ms, key);
        }
    }
    resolved
}

fn last_id(dataset: &Dataset, db: u8, now_ms: u64, key: &[u8]) -> Bytes {
    let last = match dataset.entry(db, key, now_ms).map(|entry| &entry.value) {
        Some(Value::Stream(stream)) => stream.last,
        _ => Id::default(),
    };
    last.to_string().into()
}

/// `numkeys key [key...] ...`
fn parse_numbered_keys(words: &[Bytes]) -> Option<&[Bytes]> {
    let (count, rest) = words.split_first()?;
    rest.get(..usize::try_from(whole(count)?).ok()?)
}

// ── Timeouts ─────────────────────────────────────────────────────────────────────────────────────

const OUT_OF_RANGE: &str = "timeout is out of range";

/// Parses a timeout in seconds. 0 means none.
fn parse_timeout(word: &Bytes) -> Result<Option<Duration>, Fault> {
    let seconds = parse_float(word).map_err(|_| "timeout is not a float or out of range")?;
    if seconds < 0.0 {
        return Err("timeout is negative".into());
    }
    // The timeout in milliseconds must fit into 63 bits.
    if seconds >= 9_223_372_036_854_775.0 {
        return Err(OUT_OF_RANGE.into());
    }
    let wait = Duration::try_from_secs_f64(seconds).map_err(|_| OUT_OF_RANGE)?;
    Ok((seconds > 0.0).then(|| wait.max(Duration::from_millis(1))))
}

// ── Commands ────────────────────────────────────────────────────────────────────────────────────

/// Words of the non-blocking command for a key, such as `LPOP` for `BLPOP`.
fn non_blocking_words(words: &[Bytes], key: &Bytes) -> [Bytes; 2] {
    [words[0].slice(1..), key.clone()]
}

fn keys_and_timeout(words: &[Bytes]) -> Result<&[Bytes], Fault> {
    let last = words.len() - 1;
    parse_timeout(&words[last])?;
    Ok(&words[1..last])
}

fn blpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    for key in keys_and_timeout(words)? {
        if call.list(key)?.is_some() {
            let element = lists::pop(call, &non_blocking_words(words, key))?;
            return Ok(Reply::List(vec![Reply::Bytes(key.clone()), element]));
        }
    }
    Ok(Reply::NoList)
}

fn bzpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    for key in keys_and_timeout(words)? {
        if call.sorted(key)?.is_some()
            && let Reply::List(mut taken) = sorted::zpop(call, &non_blocking_words(words, key))?
        {
            taken.insert(0, Reply::Bytes(key.clone()));
            return Ok(Reply::List(taken));
        }
    }
    Ok(Reply::NoList)
}

fn blmove(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    words[3..5].iter().try_for_each(|end| Side::read(end).map(drop))?;
    parse_timeout(&words[5])?;
    lists::lmove(call, &words[..5])
}

fn brpoplpush(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    parse_timeout(&words[3])?;
    lists::lmove(call, &words[..3])
}

fn blmpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    ranges::parse_pop(&words[2..], Side::read)?;
    parse_timeout(&words[1])?;
    lists::lmpop(call, &words[1..])
}

fn bzmpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    ranges::parse_pop(&words[2..], sorted::is_lowest)?;
    parse_timeout(&words[1])?;
    sorted::zmpop(call, &words[1..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::words;

    #[test]
    fn names_of_groups_and_consumers_are_not_taken_for_options() {
        let line = "xreadgroup GROUP streams block BLOCK 5 STREAMS a b > >";
        let timeout = Some(Duration::from_millis(5));
        let wait = Wait { keys: words("a b"), what: AwaitedItem::Task, timeout };
        assert_eq!(parse_wait(&words(line)), Some(wait));
        assert_eq!(parse_wait(&words("xreadgroup GROUP g block STREAMS a >")), None);
    }
}
