//! Commands on lists.

use bytes::Bytes;

use super::call::{Call, Outcome, index_range, split_changes, to_i64, wrong_type};
use super::hashes::text_reply;
use super::ranges::{self, parse_at_least, parse_len};
use super::text::Text;
use super::tree::Tree;
use super::value::{Type, Value};
use super::write::Change;
use crate::commands::wrong_number;
use crate::reply::{Fault, OK, Reply};
use crate::words::{SYNTAX, number, option};

/// End of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Left,
    Right,
}

impl Side {
    pub(super) fn read(word: &Bytes) -> Result<Self, Fault> {
        match option(word).as_str() {
            "LEFT" => Ok(Self::Left),
            "RIGHT" => Ok(Self::Right),
            _ => Err(SYNTAX.into()),
        }
    }

    /// Side that a command such as `LPUSH` or `RPOP` works on, by its first letter.
    fn of(command: &Bytes) -> Self {
        if matches!(command.first(), Some(b'l' | b'L')) { Self::Left } else { Self::Right }
    }
}

fn splice(at: usize, without: usize, with: Vec<Bytes>) -> Change {
    Change::Splice { at: at as u64, without: without as u64, with }
}

/// Changes that append elements to a list, each of limited size.
pub(super) fn append(elements: impl IntoIterator<Item = Bytes>) -> Vec<Change> {
    split_changes(elements, Bytes::len, |with| Change::Splice { at: u64::MAX, without: 0, with })
}

pub(super) fn push(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, list) = (&words[1], call.list(&words[1])?);
    let len = list.as_ref().map_or(0, Tree::len);
    let only_if_there = matches!(words[0].last(), Some(b'x' | b'X'));
    if only_if_there && list.is_none() {
        return Ok(Reply::Number(0));
    }
    let mut with = words[2..].to_vec();
    let at = match Side::of(&words[0]) {
        Side::Left => {
            with.reverse();
            0
        }
        Side::Right => len,
    };
    let new_len = len + with.len();
    call.change(key, splice(at, 0, with));
    Ok(Reply::count(new_len))
}

/// Pops up to `count` elements from a side of a list, the outermost first.
fn take(
    call: &mut Call<'_>,
    key: &Bytes,
    list: &Tree<Text>,
    side: Side,
    count: usize,
) -> Vec<Reply> {
    let (len, count) = (list.len(), count.min(list.len()));
    let (at, taken) = match side {
        Side::Left => (0, list.range(..count).map(text_reply).collect()),
        Side::Right => (len - count, list.range(len - count..).rev().map(text_reply).collect()),
    };
    if count > 0 {
        call.change(key, splice(at, count, Vec::new()));
    }
    taken
}

pub(super) fn pop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, side) = (&words[1], Side::of(&words[0]));
    let wanted = match &words[2..] {
        [] => None,
        [count] => Some(parse_len(count)?),
        _ => return Err(wrong_number(&option(&words[0]).to_ascii_lowercase())),
    };
    let Some(list) = call.list(key)? else {
        return Ok(if wanted.is_some() { Reply::NoList } else { Reply::Nothing });
    };
    let mut taken = take(call, key, &list, side, wanted.unwrap_or(1));
    Ok(match wanted {
        Some(_) => Reply::List(taken),
        None => taken.pop().unwrap_or(Reply::Nothing),
    })
}

pub(super) fn lmpop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (keys, side, wanted) = ranges::parse_pop(&words[1..], Side::read)?;
    for key in keys {
        if let Some(list) = call.list(key)? {
            let taken = take(call, key, &list, side, wanted);
            return Ok(Reply::List(vec![Reply::Bytes(key.clone()), Reply::List(taken)]));
        }
    }
    Ok(Reply::NoList)
}

pub(super) fn llen(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.list(&words[1])?.map_or(0, |list| list.len())))
}

/// Converts the index of a command to an index below `len`. Negative indices count from the end. `None`: out of range.
fn resolve_index(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add(to_i64(len))? } else { index };
    usize::try_from(index).ok().filter(|&index| index < len)
}

pub(super) fn lindex(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(list) = call.list(&words[1])? else { return Ok(Reply::Nothing) };
    let index = resolve_index(number(&words[2])?, list.len());
    Ok(index.and_then(|index| list.get(index)).map_or(Reply::Nothing, text_reply))
}

pub(super) fn lset(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let list = call.list(&words[1])?.ok_or("no such key")?;
    let index = resolve_index(number(&words[2])?, list.len()).ok_or("index out of range")?;
    call.change(&words[1], splice(index, 1, vec![words[3].clone()]));
    Ok(OK)
}

pub(super) fn lrange(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = (number(&words[2])?, number(&words[3])?);
    let list = call.list(&words[1])?.unwrap_or_default();
    Ok(Reply::List(list.range(index_range(from, to, list.len())).map(text_reply).collect()))
}

pub(super) fn ltrim(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = (number(&words[2])?, number(&words[3])?);
    let Some(list) = call.list(&words[1])? else { return Ok(OK) };
    let (len, kept) = (list.len(), index_range(from, to, list.len()));
    if kept.is_empty() {
        call.delete(&words[1]);
        return Ok(OK);
    }
    if kept.end < len {
        call.change(&words[1], splice(kept.end, len - kept.end, Vec::new()));
    }
    if kept.start > 0 {
        call.change(&words[1], splice(0, kept.start, Vec::new()));
    }
    Ok(OK)
}

pub(super) fn linsert(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let after = match option(&words[2]).as_str() {
        "BEFORE" => 0,
        "AFTER" => 1,
        _ => return Err(SYNTAX.into()),
    };
    let Some(list) = call.list(&words[1])? else { return Ok(Reply::Number(0)) };
    let Some(at) = list.iter().position(|element| **element == words[3]) else {
        return Ok(Reply::Number(-1));
    };
    call.change(&words[1], splice(at + after, 0, vec![words[4].clone()]));
    Ok(Reply::count(list.len() + 1))
}

pub(super) fn lrem(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let wanted = number(&words[2])?;
    let Some(list) = call.list(&words[1])? else { return Ok(Reply::Number(0)) };
    let max = if wanted == 0 {
        usize::MAX
    } else {
        usize::try_from(wanted.unsigned_abs()).unwrap_or(usize::MAX)
    };
    let found = list.iter().enumerate().filter(|(_, element)| ***element == words[3]);
    let found = found.map(|(index, _)| index);
    let mut found: Vec<usize> =
        if wanted < 0 { found.rev().take(max).collect() } else { found.take(max).collect() };
    // A single change removes adjacent elements. The last elements are removed first, so that the other indices stay
    // valid.
    found.sort_unstable();
    for run in found.chunk_by(|a, b| a + 1 == *b).rev() {
        call.change(&words[1], splice(run[0], run.len(), Vec::new()));
    }
    Ok(Reply::count(found.len()))
}

pub(super) fn lpos(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (mut rank, mut wanted, mut searched) = (1, None, usize::MAX);
    let (options, rest) = words[3..].as_chunks::<2>();
    for [name, value] in options {
        match option(name).as_str() {
            "RANK" => rank = number(value)?,
            "COUNT" => wanted = Some(parse_at_least(0, value, "COUNT can't be negative")?),
            "MAXLEN" => searched = parse_at_least(0, value, "MAXLEN can't be negative")?,
            _ => return Err(SYNTAX.into()),
        }
        if rank == 0 {
            return Err("RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list".into());
        }
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    let none = if wanted.is_some() { Reply::List(Vec::new()) } else { Reply::Nothing };
    let Some(list) = call.list(&words[1])? else { return Ok(none) };
    let searched = if searched == 0 { usize::MAX } else { searched };
    // Redis treats the least number as no rank.
    let skipped = rank.checked_abs().map_or(0, |rank| usize::try_from(rank - 1).unwrap_or(0));
    let max = wanted.map_or(1, |wanted| if wanted == 0 { usize::MAX } else { wanted });
    let matching = |(index, element): (usize, &Text)| (**element == words[2]).then_some(index);
    let elements = list.iter().enumerate();
    let found: Vec<Reply> = if rank < 0 {
        let found = elements.rev().take(searched).filter_map(matching);
        found.skip(skipped).take(max).map(Reply::count).collect()
    } else {
        let found = elements.take(searched).filter_map(matching);
        found.skip(skipped).take(max).map(Reply::count).collect()
    };
    Ok(if wanted.is_some() { Reply::List(found) } else { found.into_iter().next().unwrap_or(none) })
}

pub(super) fn lmove(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = match &words[3..] {
        [from, to] => (Side::read(from)?, Side::read(to)?),
        _ => (Side::Right, Side::Left),
    };
    let (source, target) = (&words[1], &words[2]);
    let Some(list) = call.list(source)? else { return Ok(Reply::Nothing) };
    if call.value(target).is_some_and(|value: &Value| value.kind() != Type::List) {
        return Err(wrong_type());
    }
    let index = if from == Side::Left { 0 } else { list.len() - 1 };
    let element: Bytes = list.get(index).map(Bytes::from).unwrap_or_default();
    if source == target {
        // A list with a single element would be deleted in between, and lose the expiry time.
        if from != to && list.len() > 1 {
            call.change(source, splice(index, 1, Vec::new()));
            let at = if to == Side::Left { 0 } else { list.len() - 1 };
            call.change(source, splice(at, 0, vec![element.clone()]));
        }
        return Ok(Reply::Bytes(element));
    }
    call.change(source, splice(index, 1, Vec::new()));
    let at = if to == Side::Left { 0 } else { call.list(target)?.map_or(0, |list| list.len()) };
    call.change(target, splice(at, 0, vec![element.clone()]));
    Ok(Reply::Bytes(element))
}
