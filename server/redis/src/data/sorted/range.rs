//! Commands on ranges of a sorted set: by rank, by score or by member.

use core::cmp::Ordering;
use core::ops::Range;

use bytes::Bytes;

use super::super::call::{Call, Outcome, index_range, split_changes};
use super::super::collection::Elements;
use super::super::write::Change;
use super::members_reply;
use crate::float;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option};

/// Property of members that the bounds of a range refer to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeUnit {
    Rank,
    Score,
    Member,
}

/// Bound of a range.
enum Bound<'a> {
    Score {
        score: f64,
        is_inclusive: bool,
    },
    Member {
        member: &'a [u8],
        is_inclusive: bool,
    },
    /// Bound before or behind all members: the result of comparing any member with it.
    All(Ordering),
}

impl<'a> Bound<'a> {
    fn score(word: &'a [u8]) -> Result<Self, Fault> {
        let (word, is_inclusive) =
            word.strip_prefix(b"(").map_or((word, true), |rest| (rest, false));
        let score = float::read_loosely(word).ok_or("min or max is not a float")?;
        Ok(Self::Score { score, is_inclusive })
    }

    fn member(word: &'a [u8]) -> Result<Self, Fault> {
        match word {
            b"-" => Ok(Self::All(Ordering::Greater)),
            b"+" => Ok(Self::All(Ordering::Less)),
            [b'[', member @ ..] => Ok(Self::Member { member, is_inclusive: true }),
            [b'(', member @ ..] => Ok(Self::Member { member, is_inclusive: false }),
            _ => Err("min or max not valid string range item".into()),
        }
    }

    fn read(unit: RangeUnit, word: &'a [u8]) -> Result<Self, Fault> {
        if unit == RangeUnit::Score { Self::score(word) } else { Self::member(word) }
    }

    /// Rank of the first member in a range that starts at this bound or, if `begins` is false, of the first member
    /// behind a range that ends here.
    fn rank(&self, all: &Elements<'_>, begins: bool) -> usize {
        let order = |score_of_member: f64, name: &[u8]| {
            let (order, is_inclusive) = match self {
                Self::Score { score, is_inclusive } => {
                    (score_of_member.partial_cmp(score), *is_inclusive)
                }
                Self::Member { member, is_inclusive } => (Some(name.cmp(member)), *is_inclusive),
                Self::All(order) => (Some(*order), true),
            };
            let equal = if is_inclusive == begins { Ordering::Greater } else { Ordering::Less };
            order.unwrap_or(Ordering::Equal).then(equal)
        };
        all.count_before(&order)
    }
}

/// Ranks of the members between two bounds.
fn between(all: &Elements<'_>, from: &Bound<'_>, to: &Bound<'_>) -> Range<usize> {
    let (from, to) = (from.rank(all, true), to.rank(all, false));
    from.min(to)..to
}

/// Options behind the bounds.
struct RangeOptions {
    unit: RangeUnit,
    is_reversed: bool,
    limit: Option<(i64, i64)>,
    with_scores: bool,
}

impl RangeOptions {
    /// Parses the options. `unit` and `is_reversed` are set if the name of the command determines them.
    fn read(
        mut words: &[Bytes],
        unit: Option<RangeUnit>,
        is_reversed: Option<bool>,
        stores: bool,
    ) -> Result<Self, Fault> {
        let mut options = Self {
            unit: unit.unwrap_or(RangeUnit::Rank),
            is_reversed: is_reversed == Some(true),
            limit: None,
            with_scores: false,
        };
        while let Some(word) = words.first() {
            words = match (option(word).as_str(), &words[1..]) {
                ("WITHSCORES", rest) if !stores => {
                    options.with_scores = true;
                    rest
                }
                ("LIMIT", [offset, count, rest @ ..]) => {
                    options.limit = Some((number(offset)?, number(count)?));
                    rest
                }
                ("REV", rest) if is_reversed.is_none() => {
                    options.is_reversed = true;
                    rest
                }
                ("BYSCORE", rest) if unit.is_none() => {
                    options.unit = RangeUnit::Score;
                    rest
                }
                ("BYLEX", rest) if unit.is_none() => {
                    options.unit = RangeUnit::Member;
                    rest
                }
                _ => return Err(SYNTAX.into()),
            };
        }
        // A count of -1 means no limit, as in Redis.
        if options.limit.is_some_and(|(_, count)| count != -1) && options.unit == RangeUnit::Rank {
            return Err(
                "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
                    .into(),
            );
        }
        if options.with_scores && options.unit == RangeUnit::Member {
            return Err("syntax error, WITHSCORES not supported in combination with BYLEX".into());
        }
        Ok(options)
    }

    /// Applies `LIMIT` to a range of ranks.
    fn limited(&self, found: Range<usize>) -> Range<usize> {
        let Some((offset, count)) = self.limit else { return found };
        let Ok(offset) = usize::try_from(offset) else { return 0..0 };
        let len = found.len().saturating_sub(offset);
        let len = usize::try_from(count).map_or(len, |count| len.min(count));
        if self.is_reversed {
            let end = found.end.saturating_sub(offset).max(found.start);
            end - len..end
        } else {
            let start = (found.start + offset).min(found.end);
            start..start + len
        }
    }
}

/// Unit and direction that the name of a command determines, and whether the command stores the result.
fn parse_name(command: &Bytes) -> (Option<RangeUnit>, Option<bool>, bool) {
    match option(command).as_str() {
        "ZRANGE" => (None, None, false),
        "ZRANGESTORE" => (None, None, true),
        "ZREVRANGE" => (Some(RangeUnit::Rank), Some(true), false),
        "ZRANGEBYSCORE" => (Some(RangeUnit::Score), Some(false), false),
        "ZREVRANGEBYSCORE" => (Some(RangeUnit::Score), Some(true), false),
        "ZRANGEBYLEX" => (Some(RangeUnit::Member), Some(false), false),
        _ => (Some(RangeUnit::Member), Some(true), false),
    }
}

pub(in super::super) fn zrange(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (unit, is_reversed, stores) = parse_name(&words[0]);
    let (target, words) = if stores { (Some(&words[1]), &words[2..]) } else { (None, &words[1..]) };
    let [key, from, to, rest @ ..] = words else { return Err(SYNTAX.into()) };
    let options = RangeOptions::read(rest, unit, is_reversed, stores)?;
    let (found, all) = if options.unit == RangeUnit::Rank {
        let (from, to) = (number(from)?, number(to)?);
        let all = call.sorted(key)?;
        let len = all.as_ref().map_or(0, |all| all.len());
        let found = index_range(from, to, len);
        (if options.is_reversed { len - found.end..len - found.start } else { found }, all)
    } else {
        let (from, to) = if options.is_reversed { (to, from) } else { (from, to) };
        let (from, to) = (Bound::read(options.unit, from)?, Bound::read(options.unit, to)?);
        let all = call.sorted(key)?;
        let found = all.as_ref().map_or(0..0, |all| between(all, &from, &to));
        (options.limited(found), all)
    };
    let mut found = all.map_or_else(Vec::new, |all| all.ranked(found));
    if let Some(target) = target {
        let count = found.len();
        call.recreate(target, split_changes(found, |(_, member)| member.len(), Change::Scores));
        return Ok(Reply::count(count));
    }
    if options.is_reversed {
        found.reverse();
    }
    Ok(members_reply(found, options.with_scores))
}

fn count_between(call: &Call<'_>, unit: RangeUnit, words: &[Bytes]) -> Outcome {
    let (from, to) = (Bound::read(unit, &words[2])?, Bound::read(unit, &words[3])?);
    Ok(Reply::count(call.sorted(&words[1])?.map_or(0, |all| between(&all, &from, &to).len())))
}

pub(in super::super) fn zcount(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    count_between(call, RangeUnit::Score, words)
}

pub(in super::super) fn zlexcount(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    count_between(call, RangeUnit::Member, words)
}

pub(in super::super) fn remove_range(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let [command, key, from, to] = words else { return Err(SYNTAX.into()) };
    let unit = match option(command).as_str() {
        "ZREMRANGEBYRANK" => RangeUnit::Rank,
        "ZREMRANGEBYSCORE" => RangeUnit::Score,
        _ => RangeUnit::Member,
    };
    let (all, found) = if unit == RangeUnit::Rank {
        let (from, to) = (number(from)?, number(to)?);
        let Some(all) = call.sorted(key)? else { return Ok(Reply::Number(0)) };
        let found = index_range(from, to, all.len());
        (all, found)
    } else {
        let (from, to) = (Bound::read(unit, from)?, Bound::read(unit, to)?);
        let Some(all) = call.sorted(key)? else { return Ok(Reply::Number(0)) };
        let found = between(&all, &from, &to);
        (all, found)
    };
    let count = found.len();
    if count == all.len() {
        call.delete(key);
    } else if count > 0 {
        call.remove_ranks(key, &all, found);
    }
    Ok(Reply::count(count))
}
