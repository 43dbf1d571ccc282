//! Commands on hashes.

use bytes::Bytes;

use super::call::{Call, Outcome, ReplyLen, Sample};
use super::collection::{ElementValue, Elements};
use super::scan;
use super::text::Text;
use super::write::Change;
use super::write_set::KeyWrite;
use crate::commands::wrong_number;
use crate::float::{self, SumError};
use crate::reply::{Fault, OK, Reply};
use crate::words::{number, whole};

pub(super) fn text_reply(text: &Text) -> Reply {
    Reply::Bytes(text.into())
}

/// Reply with the name of an element.
pub(super) fn bytes_reply(name: &[u8]) -> Reply {
    Reply::Bytes(Bytes::copy_from_slice(name))
}

fn field_value(hash: Option<&Elements<'_>>, name: &[u8]) -> Option<Bytes> {
    match hash?.get(name)? {
        ElementValue::Text(value) => Some(value),
        ElementValue::Member | ElementValue::Score(_) => None,
    }
}

pub(super) fn hget(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let hash = call.hash(&words[1])?;
    Ok(Reply::maybe(field_value(hash.as_ref(), &words[2])))
}

pub(super) fn hmget(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let hash = call.hash(&words[1])?;
    let mut len = ReplyLen::default();
    let value = |name: &Bytes| {
        let value = field_value(hash.as_ref(), name);
        len.add(value.as_ref().map_or(0, Bytes::len))?;
        Ok(Reply::maybe(value))
    };
    Ok(Reply::List(words[2..].iter().map(value).collect::<Result<_, Fault>>()?))
}

pub(super) fn hexists(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let hash = call.hash(&words[1])?;
    Ok(Reply::Number(hash.is_some_and(|hash| hash.has(&words[2])).into()))
}

pub(super) fn hstrlen(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let hash = call.hash(&words[1])?;
    Ok(Reply::count(field_value(hash.as_ref(), &words[2]).map_or(0, |value| value.len())))
}

pub(super) fn hlen(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.hash(&words[1])?.map_or(0, |hash| hash.len())))
}

pub(super) fn hgetall(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::Map(Vec::new())) };
    let mut fields = Vec::with_capacity(hash.len());
    hash.each(0..hash.len(), &mut |name, value| fields.push((bytes_reply(name), value.into())));
    Ok(Reply::Map(fields))
}

pub(super) fn hkeys(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    let mut names = Vec::with_capacity(hash.len());
    hash.each(0..hash.len(), &mut |name, _| names.push(bytes_reply(name)));
    Ok(Reply::List(names))
}

pub(super) fn hvals(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    let mut values = Vec::with_capacity(hash.len());
    hash.each(0..hash.len(), &mut |_, value| values.push(value.into()));
    Ok(Reply::List(values))
}

pub(super) fn hset(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (pairs, rest) = words[2..].as_chunks::<2>();
    let counts = words[0].eq_ignore_ascii_case(b"hset");
    if !rest.is_empty() {
        return Err(wrong_number(if counts { "hset" } else { "hmset" }));
    }
    let hash = call.hash(&words[1])?;
    let is_new = |name: &&Bytes| hash.as_ref().is_none_or(|hash| !hash.has(name));
    let mut new: Vec<&Bytes> = Vec::new();
    if counts {
        new.extend(pairs.iter().map(|[name, _]| name).filter(is_new));
        new.sort_unstable();
        new.dedup();
    }
    let fields = pairs.iter().map(|[name, value]| (name.clone(), value.clone())).collect();
    call.change(&words[1], Change::Fields(fields));
    Ok(if counts { Reply::count(new.len()) } else { OK })
}

pub(super) fn hsetnx(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_new = call.hash(&words[1])?.is_none_or(|hash| !hash.has(&words[2]));
    if is_new {
        call.change(&words[1], Change::Fields(vec![(words[2].clone(), words[3].clone())]));
    }
    Ok(Reply::Number(is_new.into()))
}

pub(super) fn hdel(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::Number(0)) };
    let found = words[2..].iter().filter(|name| hash.has(name)).cloned();
    Ok(call.change_distinct(&words[1], found, Change::Without))
}

pub(super) fn hincrby(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let increment = number(&words[3])?;
    let hash = call.hash(&words[1])?;
    let before = field_value(hash.as_ref(), &words[2]).map_or(Some(0), |value| whole(&value));
    let sum = before.ok_or("hash value is not an integer")?.checked_add(increment);
    let sum = sum.ok_or("increment or decrement would overflow")?;
    let field = (words[2].clone(), sum.to_string().into());
    let meaning = KeyWrite::AddToField(words[2].clone(), increment);
    call.change_with_intent(&words[1], Change::Fields(vec![field]), meaning);
    Ok(Reply::Number(sum))
}

pub(super) fn hincrbyfloat(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    float::add(b"0", &words[3]).map_err(|no| match no {
        SumError::First | SumError::Second => super::ranges::NOT_A_FLOAT,
        SumError::Infinite => "value is NaN or Infinity",
    })?;
    let hash = call.hash(&words[1])?;
    let before = field_value(hash.as_ref(), &words[2]).unwrap_or(Bytes::from_static(b"0"));
    let sum = float::add(&before, &words[3]).map_err(|no| {
        Fault::from(match no {
            SumError::First => "hash value is not a float",
            SumError::Second => super::ranges::NOT_A_FLOAT,
            SumError::Infinite => "increment would produce NaN or Infinity",
        })
    })?;
    let field = (words[2].clone(), sum.clone().into());
    call.change(&words[1], Change::Fields(vec![field]));
    Ok(Reply::text(sum))
}

pub(super) fn hrandfield(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    if words.len() == 2 {
        let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::Nothing) };
        let found = hash.pick(&[call.random_below(hash.len())]).pop();
        return Ok(found.map_or(Reply::Nothing, |(name, _)| Reply::Bytes(name)));
    }
    let (sample, with_values) = Sample::read(&words[2..], "WITHVALUES")?;
    let Some(hash) = call.hash(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    let fields = sample.pick(call, &hash)?;
    Ok(if with_values {
        let pairs = fields.into_iter().map(|(name, value)| (Reply::Bytes(name), value.into()));
        Reply::Pairs(pairs.collect())
    } else {
        Reply::List(fields.into_iter().map(|(name, _)| Reply::Bytes(name)).collect())
    })
}

pub(super) fn hscan(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    scan::scan_elements(
        words,
        || call.hash(&words[1]),
        |name, value| [bytes_reply(name), value.into()],
    )
}
