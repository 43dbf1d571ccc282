//! `XGROUP`: groups and consumers.

use bytes::Bytes;

use super::super::call::{Call, Outcome};
use super::super::stream::{Id, Stream, StreamChange};
use crate::reply::{Fault, OK, Reply};
use crate::words::{number, option, shown};

/// Error for invalid arguments of a subcommand.
pub(super) fn invalid_subcommand(words: &[Bytes]) -> Fault {
    let (command, subcommand) = (option(&words[0]), shown(&words[1]));
    let line = format!(
        "unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP."
    );
    line.into()
}

/// Parses `[MKSTREAM] [ENTRIESREAD entries-read]`.
fn parse_options(words: &[Bytes], may_create: bool) -> Result<(bool, Option<u64>), Fault> {
    let (mut creates, mut read, mut rest) = (false, None, &words[5..]);
    loop {
        rest = match rest {
            [] => return Ok((creates, read)),
            [word, rest @ ..] if may_create && option(word) == "MKSTREAM" => {
                creates = true;
                rest
            }
            [word, count, rest @ ..] if option(word) == "ENTRIESREAD" => {
                read = match number(count)? {
                    -1 => None,
                    count => Some(
                        u64::try_from(count)
                            .map_err(|_| "value for ENTRIESREAD must be positive or -1")?,
                    ),
                };
                rest
            }
            _ => return Err(invalid_subcommand(words)),
        }
    }
}

/// Stream of a key that must exist.
fn existing_stream(call: &Call<'_>, words: &[Bytes]) -> Result<triomphe::Arc<Stream>, Fault> {
    call.stream(&words[2])?.ok_or_else(|| {
        "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.".into()
    })
}

/// Error: the consumer group does not exist.
pub(super) fn unknown_group(words: &[Bytes]) -> Fault {
    let (key, group) = (shown(&words[2]), shown(&words[3]));
    Fault::new("NOGROUP", format!("No such consumer group '{group}' for key name '{key}'"))
}

pub(super) fn create(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (creates, read) = parse_options(words, true)?;
    let stream =
        if creates { call.stream(&words[2])? } else { Some(existing_stream(call, words)?) };
    let last = match &words[4][..] {
        b"$" => stream.as_ref().map_or_else(Id::default, |stream| stream.last),
        word => Id::read(word)?,
    };
    let group = words[3].clone();
    if stream.is_some_and(|stream| stream.group(&group).is_some()) {
        return Err(Fault::new("BUSYGROUP", "Consumer Group name already exists"));
    }
    call.change_stream(&words[2], StreamChange::Group { group, last, read });
    Ok(OK)
}

pub(super) fn setid(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (_, read) = parse_options(words, false)?;
    let (stream, group) = (existing_stream(call, words)?, words[3].clone());
    stream.group(&group).ok_or_else(|| unknown_group(words))?;
    let last = match &words[4][..] {
        b"$" => stream.last,
        word => Id::read_or_end(word, 0)?,
    };
    call.change_stream(&words[2], StreamChange::Group { group, last, read });
    Ok(OK)
}

pub(super) fn destroy(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_there = existing_stream(call, words)?.group(&words[3]).is_some();
    if is_there {
        call.change_stream(&words[2], StreamChange::WithoutGroup(words[3].clone()));
    }
    Ok(Reply::Number(is_there.into()))
}

pub(super) fn createconsumer(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let stream = existing_stream(call, words)?;
    let group = stream.group(&words[3]).ok_or_else(|| unknown_group(words))?;
    let is_new = group.consumer(&words[4]).is_none();
    if is_new {
        let (group, consumer, seen) = (words[3].clone(), words[4].clone(), call.now_ms());
        call.change_stream(&words[2], StreamChange::Consumer { group, consumer, seen });
    }
    Ok(Reply::Number(is_new.into()))
}

pub(super) fn delconsumer(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let stream = existing_stream(call, words)?;
    let group = stream.group(&words[3]).ok_or_else(|| unknown_group(words))?;
    let Some(found) = group.consumer(&words[4]) else { return Ok(Reply::Number(0)) };
    let (group, consumer) = (words[3].clone(), words[4].clone());
    call.change_stream(&words[2], StreamChange::WithoutConsumer { group, consumer });
    Ok(Reply::count(found.pending.len()))
}
