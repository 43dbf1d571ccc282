//! Commands that combine several sets, sorted or not, into one sorted set.

use core::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::call::{Call, Outcome, split_changes, wrong_type};
use super::super::collection::{ElementValue, Elements};
use super::super::sets::parse_limit;
use super::super::value::Type;
use super::super::write::Change;
use super::members_reply;
use crate::float;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option};

/// Input set; `None`: the key does not exist. Members of a plain set have the score 1.
struct Source<'a>(Option<Elements<'a>>);

impl<'a> Source<'a> {
    fn read(call: &Call<'a>, key: &[u8]) -> Result<Self, Fault> {
        match call.collection(key)? {
            Some(found) if found.kind() == Type::Hash => Err(wrong_type()),
            found => Ok(Self(found)),
        }
    }

    fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |all| all.len())
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        self.0.as_ref()?.get(member).map(|value| score_of(&value))
    }

    fn members(&self) -> Vec<(f64, Bytes)> {
        let mut found = Vec::with_capacity(self.len());
        if let Some(all) = &self.0 {
            all.each(0..all.len(), &mut |member, value| {
                found.push((score_of(&value), Bytes::copy_from_slice(member)));
            });
        }
        found
    }
}

const fn score_of(value: &ElementValue) -> f64 {
    if let ElementValue::Score(score) = value { *score } else { 1.0 }
}

/// How the scores of a member in several sets are combined.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn read(word: &Bytes) -> Result<Self, Fault> {
        match option(word).as_str() {
            "SUM" => Ok(Self::Sum),
            "MIN" => Ok(Self::Min),
            "MAX" => Ok(Self::Max),
            _ => Err(SYNTAX.into()),
        }
    }

    fn add(self, a: f64, b: f64) -> f64 {
        match self {
            // The sum of infinities with different signs is NaN.
            Self::Sum => nan_to_zero(a + b),
            Self::Min => a.min(b),
            Self::Max => a.max(b),
        }
    }
}

/// Replaces NaN by 0, as Redis does.
const fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// Parses `numkeys key [key...]`. Returns the keys and the arguments behind them.
fn parse_keys<'a>(
    command: &Bytes,
    words: &'a [Bytes],
) -> Result<(&'a [Bytes], &'a [Bytes]), Fault> {
    let count = number(&words[0])?;
    if count < 1 {
        let command = option(command).to_ascii_lowercase();
        return Err(format!("at least 1 input key is needed for '{command}' command").into());
    }
    let count = usize::try_from(count).map_err(|_| SYNTAX)?;
    words[1..].split_at_checked(count).ok_or_else(|| SYNTAX.into())
}

struct CombineOptions {
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
}

impl CombineOptions {
    fn read(mut words: &[Bytes], keys: usize, weighs: bool, stores: bool) -> Result<Self, Fault> {
        let mut options =
            Self { weights: vec![1.0; keys], aggregate: Aggregate::Sum, with_scores: false };
        while let Some(word) = words.first() {
            words = match (option(word).as_str(), &words[1..]) {
                ("WEIGHTS", rest) if weighs && rest.len() >= keys => {
                    let (weights, rest) = rest.split_at(keys);
                    let weights = weights.iter().map(|word| float::read(word));
                    options.weights =
                        weights.collect::<Option<_>>().ok_or("weight value is not a float")?;
                    rest
                }
                ("AGGREGATE", [how, rest @ ..]) if weighs => {
                    options.aggregate = Aggregate::read(how)?;
                    rest
                }
                ("WITHSCORES", rest) if !stores => {
                    options.with_scores = true;
                    rest
                }
                _ => return Err(SYNTAX.into()),
            };
        }
        Ok(options)
    }
}

/// Executes `ZUNION`, `ZINTER`, `ZDIFF`, and the same with `STORE`.
pub(in super::super) fn combined(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let name = option(&words[0]);
    let (stores, subtracts) = (name.ends_with("STORE"), name.starts_with("ZDIFF"));
    let (keys, rest) = parse_keys(&words[0], &words[if stores { 2 } else { 1 }..])?;
    call.limit_duplicate_keys(keys)?;
    let sources = keys.iter().map(|key| Source::read(call, key));
    let sources: Vec<Source<'_>> = sources.collect::<Result<_, _>>()?;
    let options = CombineOptions::read(rest, keys.len(), !subtracts, stores)?;
    let mut all = if subtracts {
        let (first, others) = sources.split_first().ok_or(SYNTAX)?;
        let mut members = first.members();
        members.retain(|(_, member)| others.iter().all(|other| other.score(member).is_none()));
        members
    } else {
        let mut sources: Vec<(Source<'_>, f64)> =
            sources.into_iter().zip(options.weights).collect();
        // Sums of floating-point numbers depend on the order, so this is the order of Redis.
        sources.sort_by_key(|(source, _)| source.len());
        if name.starts_with("ZUNION") {
            union(&sources, options.aggregate)
        } else {
            intersection(&sources, options.aggregate)
        }
    };
    all.sort_by(|(score, member), (other, another)| {
        score.partial_cmp(other).unwrap_or(Ordering::Equal).then_with(|| member.cmp(another))
    });
    if stores {
        let count = all.len();
        call.recreate(&words[1], split_changes(all, |(_, member)| member.len(), Change::Scores));
        return Ok(Reply::count(count));
    }
    Ok(members_reply(all, options.with_scores))
}

fn union(sources: &[(Source<'_>, f64)], aggregate: Aggregate) -> Vec<(f64, Bytes)> {
    let mut all: BTreeMap<Bytes, f64> = BTreeMap::new();
    for (source, weight) in sources {
        for (score, member) in source.members() {
            let score = nan_to_zero(score * weight);
            let known = all.entry(member);
            known.and_modify(|known| *known = aggregate.add(*known, score)).or_insert(score);
        }
    }
    all.into_iter().map(|(member, score)| (score, member)).collect()
}

fn intersection(sources: &[(Source<'_>, f64)], aggregate: Aggregate) -> Vec<(f64, Bytes)> {
    let Some(((first, weight), others)) = sources.split_first() else { return Vec::new() };
    let members = first.members().into_iter().filter_map(|(score, member)| {
        let mut sum = nan_to_zero(score * weight);
        for (other, weight) in others {
            sum = aggregate.add(sum, nan_to_zero(other.score(&member)? * weight));
        }
        Some((sum, member))
    });
    members.collect()
}

pub(in super::super) fn zintercard(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (keys, rest) = parse_keys(&words[0], &words[1..])?;
    call.limit_duplicate_keys(keys)?;
    let sources = keys.iter().map(|key| Source::read(call, key));
    let mut sources: Vec<Source<'_>> = sources.collect::<Result<_, _>>()?;
    let max = parse_limit(rest)?;
    sources.sort_by_key(Source::len);
    let (first, others) = sources.split_first().ok_or(SYNTAX)?;
    let members = first.members();
    let is_in =
        |(_, member): &&(f64, Bytes)| others.iter().all(|other| other.score(member).is_some());
    Ok(Reply::count(members.iter().filter(is_in).take(max).count()))
}
