//! Commands on entries of a stream.

use bytes::Bytes;

use super::super::call::{Call, Outcome};
use super::super::stream::{Id, NewEntryId, StreamChange, StreamEntry, pack};
use super::super::write::Change;
use super::trim::TrimOptions;
use crate::commands::wrong_number;
use crate::reply::{Fault, OK, Reply};
use crate::words::{SYNTAX, number, option};

pub(super) fn xadd(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let key = &words[1];
    let (options, fields) = TrimOptions::read(&words[2..], true)?;
    let new_id = options.new_id.filter(|_| !fields.is_empty() && fields.len().is_multiple_of(2));
    let new_id = new_id.ok_or_else(|| wrong_number("xadd"))?;
    if matches!(new_id, NewEntryId::Exactly(id) if id == Id::default()) {
        return Err("The ID specified in XADD must be greater than 0-0".into());
    }
    let stream = call.stream(key)?;
    if stream.is_none() && options.only_if_there {
        return Ok(Reply::Nothing);
    }
    let last = stream.map_or_else(Id::default, |stream| stream.last);
    if last == Id::MAX {
        return Err(
            "The stream has exhausted the last possible ID, unable to add more items".into()
        );
    }
    let id = new_id
        .after(last, call.to_client_clock(call.now_ms()))
        .ok_or("The ID specified in XADD is equal or smaller than the target stream top item")?;
    call.change_stream(key, StreamChange::Entries(vec![(id, pack(fields))]));
    options.trim(call, key)?;
    Ok(Reply::text(id.to_string()))
}

pub(super) fn xlen(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.stream(&words[1])?.map_or(0, |stream| stream.entries.len())))
}

/// Executes `XRANGE` and `XREVRANGE`. `XREVRANGE` takes the last id first.
pub(super) fn xrange(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_reversed = words[0].eq_ignore_ascii_case(b"xrevrange");
    let (first, last) = if is_reversed { (&words[3], &words[2]) } else { (&words[2], &words[3]) };
    let (first, last) = (Id::first(first)?, Id::last(last)?);
    let mut max = None;
    let (options, rest) = words[4..].as_chunks::<2>();
    for [name, count] in options {
        if option(name) != "COUNT" {
            return Err(SYNTAX.into());
        }
        max = Some(usize::try_from(number(count)?).unwrap_or(0));
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    let Some(stream) = call.stream(&words[1])? else { return Ok(Reply::List(Vec::new())) };
    if max == Some(0) {
        return Ok(Reply::NoList);
    }
    let max = max.unwrap_or(usize::MAX);
    let found = stream.entries.range(stream.index_range(first, last));
    Ok(Reply::List(if is_reversed {
        found.rev().take(max).map(StreamEntry::reply).collect()
    } else {
        found.take(max).map(StreamEntry::reply).collect()
    }))
}

pub(super) fn parse_ids(words: &[Bytes]) -> Result<Vec<Id>, Fault> {
    words.iter().map(|word| Id::read(word)).collect()
}

pub(super) fn xdel(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(stream) = call.stream(&words[1])? else { return Ok(Reply::Number(0)) };
    let found = parse_ids(&words[2..])?.into_iter().filter(|&id| stream.entry(id).is_some());
    let change = |found| Change::Stream(StreamChange::Without(found));
    Ok(call.change_distinct(&words[1], found, change))
}

pub(super) fn xsetid(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let last = Id::read(&words[2])?;
    let (mut added, mut deleted) = (None, None);
    let (options, rest) = words[3..].as_chunks::<2>();
    for [name, value] in options {
        match option(name).as_str() {
            "ENTRIESADDED" => {
                let count = u64::try_from(number(value)?);
                added = Some(count.map_err(|_| "entries_added must be positive")?);
            }
            "MAXDELETEDID" => {
                deleted = Some(Id::read(value)?);
                if deleted > Some(last) {
                    return Err("The ID specified in XSETID is smaller than the provided max_deleted_entry_id".into());
                }
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    let stream = call.stream(&words[1])?.ok_or("no such key")?;
    let len = stream.entries.len();
    if let Some(top) = len.checked_sub(1).and_then(|index| stream.entries.get(index)) {
        if last < top.id {
            return Err(
                "The ID specified in XSETID is smaller than the target stream top item".into()
            );
        }
        if added.is_some_and(|added| added < len as u64) {
            return Err(
                "The entries_added specified in XSETID is smaller than the target stream length"
                    .into(),
            );
        }
    }
    let deleted = deleted.filter(|&id| id != Id::default()).unwrap_or(stream.deleted);
    let added = added.unwrap_or(stream.added);
    call.change_stream(&words[1], StreamChange::State { last, deleted, added });
    Ok(OK)
}
