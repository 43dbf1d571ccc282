//! Commands on sorted sets.

mod combine;
mod range;

use std::collections::BTreeMap;

use bytes::Bytes;

pub(super) use combine::{combined, zintercard};
pub(super) use range::{remove_range, zcount, zlexcount, zrange};

use super::call::{Call, Outcome, Sample};
use super::collection::{ElementValue, Elements};
use super::hashes::bytes_reply;
use super::ranges::{self, parse_float, parse_len};
use super::scan;
use super::write::Change;
use super::write_set::KeyWrite;
use crate::commands::wrong_number;
use crate::float::show;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, option};

/// Reply with members and scores.
fn score_pairs(all: Vec<(f64, Bytes)>) -> Vec<(Reply, Reply)> {
    all.into_iter().map(|(score, member)| (Reply::Bytes(member), Reply::Float(score))).collect()
}

/// Reply with members, and with scores if requested.
fn members_reply(all: Vec<(f64, Bytes)>, with_scores: bool) -> Reply {
    if with_scores {
        Reply::Pairs(score_pairs(all))
    } else {
        Reply::List(all.into_iter().map(|(_, member)| Reply::Bytes(member)).collect())
    }
}

// ── Scores ──────────────────────────────────────────────────────────────────────────────────────

/// Options of `ZADD`.
#[derive(Clone, Copy, Default)]
struct AddOptions {
    only_new: bool,
    only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changes: bool,
    increments: bool,
}

impl AddOptions {
    fn read(words: &[Bytes]) -> Result<(Self, &[Bytes]), Fault> {
        let (mut options, mut rest) = (Self::default(), words);
        while let [word, after @ ..] = rest {
            match option(word).as_str() {
                "NX" => options.only_new = true,
                "XX" => options.only_existing = true,
                "GT" => options.only_greater = true,
                "LT" => options.only_less = true,
                "CH" => options.counts_changes = true,
                "INCR" => options.increments = true,
                _ => break,
            }
            rest = after;
        }
        if rest.is_empty() || rest.len() % 2 == 1 {
            return Err(SYNTAX.into());
        }
        let Self { only_new, only_existing, only_greater, only_less, .. } = options;
        if only_new && only_existing {
            return Err("XX and NX options at the same time are not compatible".into());
        }
        if only_new && (only_greater || only_less) || only_greater && only_less {
            return Err("GT, LT, and/or NX options at the same time are not compatible".into());
        }
        if options.increments && rest.len() > 2 {
            return Err("INCR option supports a single increment-element pair".into());
        }
        Ok((options, rest))
    }

    const fn has_no_condition(self) -> bool {
        !(self.only_new || self.only_existing || self.only_greater || self.only_less)
    }

    /// New score of a member; `None`: the options do not allow a change.
    fn score(self, old: Option<f64>, score: f64) -> Result<Option<f64>, Fault> {
        let Some(old) = old else { return Ok((!self.only_existing).then_some(score)) };
        let score = if self.increments { old + score } else { score };
        if score.is_nan() {
            return Err("resulting score is not a number (NaN)".into());
        }
        let is_allowed =
            !(self.only_new || self.only_greater && score <= old || self.only_less && score >= old);
        Ok(is_allowed.then_some(score))
    }
}

pub(super) fn zadd(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (options, rest) = AddOptions::read(&words[2..])?;
    let (pairs, _) = rest.as_chunks::<2>();
    let pairs = pairs.iter().map(|[score, member]| Ok((parse_float(score)?, member)));
    add_scores(call, &words[1], options, &pairs.collect::<Result<Vec<_>, Fault>>()?)
}

pub(super) fn zincrby(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let options = AddOptions { increments: true, ..AddOptions::default() };
    add_scores(call, &words[1], options, &[(parse_float(&words[2])?, &words[3])])
}

fn add_scores(
    call: &mut Call<'_>,
    key: &Bytes,
    options: AddOptions,
    pairs: &[(f64, &Bytes)],
) -> Outcome {
    let sorted = call.sorted(key)?;
    let (mut changes, mut known, mut added, mut last) = (Vec::new(), BTreeMap::new(), 0, None);
    for &(score, member) in pairs {
        let old = known.get(member).copied();
        let old = old.or_else(|| sorted.as_ref()?.score(member));
        last = options.score(old, score)?;
        if let Some(new) = last.filter(|new| old.is_none_or(|old| !is_equal(old, *new))) {
            added += usize::from(old.is_none());
            if pairs.len() > 1 {
                known.insert(member, new);
            }
            changes.push((new, member.clone()));
        }
    }
    let changed = changes.len();
    let change = Change::Scores(changes);
    if let (true, [(amount, member)]) = (options.increments, pairs) {
        if changed > 0 {
            call.change_with_intent(
                key,
                change,
                KeyWrite::AddToScore(Bytes::clone(member), *amount),
            );
        }
    } else if options.has_no_condition() && call.merges() {
        // Existing members are written again, since another server may delete them at the same time.
        let all = pairs.iter().map(|&(score, member)| (score, member.clone())).collect();
        call.change_with_intent(key, change, KeyWrite::Change(Change::Scores(all)));
    } else if changed > 0 {
        call.change(key, change);
    }
    Ok(match last {
        Some(score) if options.increments => Reply::Float(score),
        None if options.increments => Reply::Nothing,
        _ => Reply::count(if options.counts_changes { changed } else { added }),
    })
}

/// 0 and -0 are equal.
fn is_equal(a: f64, b: f64) -> bool {
    a.partial_cmp(&b).is_some_and(core::cmp::Ordering::is_eq)
}

pub(super) fn zrem(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(sorted) = call.sorted(&words[1])? else { return Ok(Reply::Number(0)) };
    let found = words[2..].iter().filter(|member| sorted.has(member)).cloned();
    Ok(call.change_distinct(&words[1], found, Change::Without))
}

pub(super) fn zcard(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.sorted(&words[1])?.map_or(0, |sorted| sorted.len())))
}

pub(super) fn zscore(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let score = call.sorted(&words[1])?.and_then(|sorted| sorted.score(&words[2]));
    Ok(score.map_or(Reply::Nothing, Reply::Float))
}

pub(super) fn zmscore(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let sorted = call.sorted(&words[1])?;
    let score = |member: &Bytes| sorted.as_ref()?.score(member);
    let scores = words[2..].iter().map(score);
    Ok(Reply::List(scores.map(|score| score.map_or(Reply::Nothing, Reply::Float)).collect()))
}

pub(super) fn zrank(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_back = words[0].eq_ignore_ascii_case(b"zrevrank");
    let with_score = match &words[3..] {
        [] => false,
        [word] if option(word) == "WITHSCORE" => true,
        [_] => return Err(SYNTAX.into()),
        _ => return Err(wrong_number(if is_back { "zrevrank" } else { "zrank" })),
    };
    let found = call.sorted(&words[1])?.and_then(|sorted| {
        let rank = sorted.rank(&words[2])?;
        let rank = Reply::count(if is_back { sorted.len() - 1 - rank } else { rank });
        Some(if with_score {
            Reply::List(vec![rank, Reply::Float(sorted.score(&words[2])?)])
        } else {
            rank
        })
    });
    Ok(found.unwrap_or(if with_score { Reply::NoList } else { Reply::Nothing }))
}

// ── Popping, random members and scans ────────────────────────────────────────────────────────────

/// Pops up to `count` members with the lowest or the highest scores.
fn take(
    call: &mut Call<'_>,
    key: &Bytes,
    sorted: &Elements<'_>,
    lowest: bool,
    count: usize,
) -> Vec<(Reply, Reply)> {
    let len = sorted.len();
    let count = count.min(len);
    let ranks = if lowest { 0..count } else { len - count..len };
    let mut taken = sorted.ranked(ranks.clone());
    if !lowest {
        taken.reverse();
    }
    if count == len {
        call.delete(key);
    } else if count > 0 {
        call.remove_ranks(key, sorted, ranks);
    }
    score_pairs(taken)
}

pub(super) fn zpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let lowest = words[0].eq_ignore_ascii_case(b"zpopmin");
    let wanted = match &words[2..] {
        [] => None,
        [count] => Some(parse_len(count)?),
        _ => return Err(SYNTAX.into()),
    };
    let Some(sorted) = call.sorted(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    let taken = take(call, &words[1], &sorted, lowest, wanted.unwrap_or(1));
    Ok(match wanted {
        Some(_) => Reply::Pairs(taken),
        None => {
            Reply::List(taken.into_iter().flat_map(|(member, score)| [member, score]).collect())
        }
    })
}

/// Parses `MIN` or `MAX`. Returns whether the lowest scores are meant.
pub(super) fn is_lowest(end: &Bytes) -> Result<bool, Fault> {
    match option(end).as_str() {
        "MIN" => Ok(true),
        "MAX" => Ok(false),
        _ => Err(SYNTAX.into()),
    }
}

pub(super) fn zmpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (keys, lowest, wanted) = ranges::parse_pop(&words[1..], is_lowest)?;
    for key in keys {
        if let Some(sorted) = call.sorted(key)? {
            let taken = take(call, key, &sorted, lowest, wanted).into_iter();
            let taken = taken.map(|(member, score)| Reply::List(vec![member, score])).collect();
            return Ok(Reply::List(vec![Reply::Bytes(key.clone()), Reply::List(taken)]));
        }
    }
    Ok(Reply::NoList)
}

pub(super) fn zrandmember(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    if words.len() == 2 {
        let Some(sorted) = call.sorted(&words[1])? else { return Ok(Reply::Nothing) };
        let found = sorted.pick(&[call.random_below(sorted.len())]).pop();
        return Ok(found.map_or(Reply::Nothing, |(member, _)| Reply::Bytes(member)));
    }
    let (sample, with_scores) = Sample::read(&words[2..], "WITHSCORES")?;
    let Some(sorted) = call.sorted(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    let found = sample.pick(call, &sorted)?.into_iter();
    Ok(if with_scores {
        Reply::Pairs(found.map(|(member, score)| (Reply::Bytes(member), score.into())).collect())
    } else {
        Reply::List(found.map(|(member, _)| Reply::Bytes(member)).collect())
    })
}

pub(super) fn zscan(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let shown =
        |score| if let ElementValue::Score(score) = score { show(score) } else { String::new() };
    scan::scan_elements(
        words,
        || call.sorted(&words[1]),
        |member, score| [bytes_reply(member), Reply::text(shown(score))],
    )
}
