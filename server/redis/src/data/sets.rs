//! Commands on sets.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::call::{Call, Outcome, Sample, random_indices, split_changes};
use super::collection::Elements;
use super::hashes::bytes_reply;
use super::ranges::{parse_at_least, parse_keys, parse_len};
use super::scan;
use super::write::Change;
use super::write_set::KeyWrite;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, option};

/// Minimum number of members scanned per batch.
const STEP_MIN: usize = 1_000;

/// Operation that combines several sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SetOperation {
    Union,
    Intersection,
    Difference,
}

pub(super) fn sadd(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let set = call.set(&words[1])?;
    let is_new = |member: &&Bytes| set.as_ref().is_none_or(|set| !set.has(member));
    let mut new: Vec<Bytes> = words[2..].iter().filter(is_new).cloned().collect();
    new.sort_unstable();
    new.dedup();
    let count = new.len();
    if count > 0 || call.merges() {
        // Existing members are written again, since another server may delete them at the same time.
        let meaning = KeyWrite::Change(Change::Members(words[2..].to_vec()));
        call.change_with_intent(&words[1], Change::Members(new), meaning);
    }
    Ok(Reply::count(count))
}

pub(super) fn srem(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(set) = call.set(&words[1])? else { return Ok(Reply::Number(0)) };
    let found = words[2..].iter().filter(|member| set.has(member)).cloned();
    Ok(call.change_distinct(&words[1], found, Change::Without))
}

pub(super) fn scard(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.set(&words[1])?.map_or(0, |set| set.len())))
}

pub(super) fn sismember(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::Number(call.set(&words[1])?.is_some_and(|set| set.has(&words[2])).into()))
}

pub(super) fn smismember(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let set = call.set(&words[1])?;
    let has = |member: &Bytes| set.as_ref().is_some_and(|set| set.has(member));
    Ok(Reply::List(words[2..].iter().map(|member| Reply::Number(has(member).into())).collect()))
}

pub(super) fn smove(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let [_, source, target, member] = words else { return Err(SYNTAX.into()) };
    let Some(from) = call.set(source)? else { return Ok(Reply::Number(0)) };
    let to = call.set(target)?;
    if !from.has(member) {
        return Ok(Reply::Number(0));
    }
    if source != target {
        call.change(source, Change::Without(vec![member.clone()]));
        if to.is_none_or(|to| !to.has(member)) {
            call.change(target, Change::Members(vec![member.clone()]));
        }
    }
    Ok(Reply::Number(1))
}

pub(super) fn spop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let wanted = match &words[2..] {
        [] => None,
        [count] => Some(parse_len(count)?),
        _ => return Err(SYNTAX.into()),
    };
    let Some(set) = call.set(&words[1])? else {
        return Ok(if wanted.is_some() { Reply::Set(Vec::new()) } else { Reply::Nothing });
    };
    let indices = random_indices(call, wanted.unwrap_or(1), set.len());
    let taken: Vec<Bytes> = set.pick(&indices).into_iter().map(|(member, _)| member).collect();
    if taken.len() == set.len() {
        call.delete(&words[1]);
    } else {
        let len = |member: &Bytes| member.len();
        for change in split_changes(taken.iter().cloned(), len, Change::Without) {
            call.change(&words[1], change);
        }
    }
    let mut taken = taken.into_iter().map(Reply::Bytes);
    Ok(match wanted {
        Some(_) => Reply::Set(taken.collect()),
        None => taken.next().unwrap_or(Reply::Nothing),
    })
}

pub(super) fn srandmember(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    match &words[2..] {
        [] => {
            let Some(set) = call.set(&words[1])? else { return Ok(Reply::Nothing) };
            let found = set.pick(&[call.random_below(set.len())]).pop();
            Ok(found.map_or(Reply::Nothing, |(member, _)| Reply::Bytes(member)))
        }
        [_] => {
            let (sample, _) = Sample::read(&words[2..], "")?;
            let Some(set) = call.set(&words[1])? else { return Ok(Reply::List(Vec::new())) };
            let members = sample.pick(call, &set)?.into_iter();
            Ok(Reply::List(members.map(|(member, _)| Reply::Bytes(member)).collect()))
        }
        _ => Err(SYNTAX.into()),
    }
}

pub(super) fn sscan(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    scan::scan_elements(words, || call.set(&words[1]), |member, _| [bytes_reply(member)])
}

// ── Several sets ────────────────────────────────────────────────────────────────────────────────

fn parse_operation(command: &Bytes) -> SetOperation {
    match option(command).get(1..3) {
        Some("UN") => SetOperation::Union,
        Some("IN") => SetOperation::Intersection,
        _ => SetOperation::Difference,
    }
}

/// Combines sets. Returns at most `max` members.
fn combine(
    call: &Call<'_>,
    operation: SetOperation,
    keys: &[Bytes],
    max: usize,
) -> Result<Vec<Bytes>, Fault> {
    call.limit_duplicate_keys(keys)?;
    let sets = keys.iter().map(|key| call.set(key));
    let mut sets: Vec<Option<Elements<'_>>> = sets.collect::<Result<_, Fault>>()?;
    let len = |set: &Option<Elements<'_>>| set.as_ref().map_or(0, |set| set.len());
    let mut found = Vec::new();
    if operation == SetOperation::Union {
        sets.sort_by_key(|set| Reverse(len(set)));
        let mut sets = sets.into_iter().flatten();
        let Some(longest) = sets.next() else { return Ok(found) };
        longest.each(0..longest.len(), &mut |member, _| found.push(Bytes::copy_from_slice(member)));
        let mut others = BTreeSet::new();
        for set in sets {
            set.each(0..set.len(), &mut |member, _| {
                if !longest.has(member) && !others.contains(member) {
                    others.insert(Bytes::copy_from_slice(member));
                }
            });
        }
        found.extend(others);
        return Ok(found);
    }
    if operation == SetOperation::Intersection {
        sets.sort_by_key(len);
    }
    let Some((Some(first), others)) = sets.split_first() else { return Ok(found) };
    let in_others = operation == SetOperation::Intersection;
    let has = |other: &Option<Elements<'_>>, member: &[u8]| {
        other.as_ref().is_some_and(|other| other.has(member))
    };
    let mut from = 0;
    // If only a few members are needed, the search ends early.
    while from < first.len() && found.len() < max {
        let to = from.saturating_add(max).max(from + STEP_MIN).min(first.len());
        first.each(from..to, &mut |member, _| {
            if found.len() < max && others.iter().all(|other| has(other, member) == in_others) {
                found.push(Bytes::copy_from_slice(member));
            }
        });
        from = to;
    }
    Ok(found)
}

pub(super) fn combined(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let members = combine(call, parse_operation(&words[0]), &words[1..], usize::MAX)?;
    Ok(Reply::Set(members.into_iter().map(Reply::Bytes).collect()))
}

pub(super) fn store(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let members = combine(call, parse_operation(&words[0]), &words[2..], usize::MAX)?;
    let count = members.len();
    call.recreate(&words[1], split_changes(members, Bytes::len, Change::Members));
    Ok(Reply::count(count))
}

pub(super) fn sintercard(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (keys, rest) = parse_keys(&words[1..])?;
    let max = parse_limit(rest)?;
    Ok(Reply::count(combine(call, SetOperation::Intersection, keys, max)?.len()))
}

/// Parses the option `LIMIT`, where 0 means no limit.
pub(super) fn parse_limit(words: &[Bytes]) -> Result<usize, Fault> {
    let (options, rest) = words.as_chunks::<2>();
    let mut max = 0;
    for [name, value] in options {
        if option(name) != "LIMIT" {
            return Err(SYNTAX.into());
        }
        max = parse_at_least(0, value, "LIMIT can't be negative")?;
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    Ok(if max == 0 { usize::MAX } else { max })
}
