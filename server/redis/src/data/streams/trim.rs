//! Trimming of streams: `XTRIM`, and the same options of `XADD`.

use bytes::Bytes;

use super::super::call::{Call, Outcome};
use super::super::stream::{Id, NewEntryId, Stream, StreamChange, position_of};
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option};

/// Number of entries in a node of Redis. With `~`, whole nodes are deleted, so that most additions delete nothing.
const NODE_LEN: usize = 100;
/// Default maximum number of entries that `~` deletes at once.
const LIMIT: usize = 100 * NODE_LEN;

#[derive(Debug)]
enum TrimStrategy {
    /// Keeps this many of the newest entries.
    Newest(usize),
    /// Keeps the entries from this id on.
    From(Id),
}

/// Options of `XTRIM`, and of `XADD` before the id.
#[derive(Debug, Default)]
pub(super) struct TrimOptions {
    strategy: Option<TrimStrategy>,
    /// Maximum number of entries to delete if trimming may be approximate (`~`), where 0 means no limit; `None`:
    /// trimming must be exact.
    approximate_limit: Option<usize>,
    pub(super) only_if_there: bool,
    pub(super) new_id: Option<NewEntryId>,
}

impl TrimOptions {
    /// Parses the options and, for `XADD`, the id of the new entry. Returns the remaining arguments.
    pub(super) fn read(mut words: &[Bytes], is_new: bool) -> Result<(Self, &[Bytes]), Fault> {
        let (mut options, mut limit, mut is_approximate) = (Self::default(), None, false);
        while let [word, rest @ ..] = words {
            match (option(word).as_str(), rest) {
                ("MAXLEN" | "MINID", [_, ..]) if options.strategy.is_some() => {
                    return Err("syntax error, MAXLEN and MINID options at the same time are not compatible".into());
                }
                (name @ ("MAXLEN" | "MINID"), [sign, after @ ..]) => {
                    let has_sign = !after.is_empty() && matches!(&sign[..], b"~" | b"=");
                    is_approximate = has_sign && **sign == *b"~";
                    let (max, after) = match after {
                        [max, after @ ..] if has_sign => (max, after),
                        _ => (sign, after),
                    };
                    options.strategy = Some(if name == "MINID" {
                        TrimStrategy::From(Id::read(max)?)
                    } else {
                        let max = usize::try_from(number(max)?);
                        TrimStrategy::Newest(max.map_err(|_| "The MAXLEN argument must be >= 0.")?)
                    });
                    words = after;
                }
                ("LIMIT", [max, after @ ..]) => {
                    let max = usize::try_from(number(max)?);
                    limit = Some(max.map_err(|_| "The LIMIT argument must be >= 0.")?);
                    words = after;
                }
                ("NOMKSTREAM", _) if is_new => {
                    options.only_if_there = true;
                    words = rest;
                }
                _ if is_new => {
                    options.new_id = Some(NewEntryId::read(word)?);
                    words = rest;
                    break;
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        if options.strategy.is_none() && limit.is_some_and(|limit| limit > 0) {
            return Err(
                "syntax error, LIMIT cannot be used without specifying a trimming strategy".into(),
            );
        }
        if options.strategy.is_none() && !is_new {
            return Err("syntax error, XTRIM must be called with a trimming strategy".into());
        }
        if limit.is_some() && !is_approximate {
            return Err("syntax error, LIMIT cannot be used without the special ~ option".into());
        }
        options.approximate_limit = is_approximate.then(|| limit.unwrap_or(LIMIT));
        Ok((options, words))
    }

    /// Number of the oldest entries to delete.
    fn surplus(&self, stream: &Stream) -> usize {
        let len = stream.entries.len();
        let surplus = match self.strategy {
            None => 0,
            Some(TrimStrategy::Newest(max)) => len.saturating_sub(max),
            Some(TrimStrategy::From(id)) => position_of(&stream.entries, id),
        };
        let allowed = match self.approximate_limit {
            None => return surplus,
            Some(0) => surplus,
            Some(limit) => surplus.min(limit),
        };
        // Nodes are counted from the first entry that was ever added.
        let before = usize::try_from(stream.added).unwrap_or(0).saturating_sub(len);
        let beyond = before.saturating_add(allowed) % NODE_LEN;
        if allowed == len { len } else { allowed.saturating_sub(beyond) }
    }

    /// Deletes the oldest entries. Returns the number of deleted entries.
    pub(super) fn trim(&self, call: &mut Call<'_>, key: &Bytes) -> Result<usize, Fault> {
        let surplus = call.stream(key)?.map_or(0, |stream| self.surplus(&stream));
        if surplus > 0 {
            call.change_stream(key, StreamChange::Trim(surplus as u64));
        }
        Ok(surplus)
    }
}

pub(super) fn xtrim(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (options, _) = TrimOptions::read(&words[2..], false)?;
    options.trim(call, &words[1]).map(Reply::count)
}
