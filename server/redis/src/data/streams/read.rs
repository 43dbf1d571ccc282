//! `XREAD` and `XREADGROUP`. Here, neither blocks: a server that blocks clients executes the command again.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;

use super::super::call::{Call, Outcome};
use super::super::stream::{
    Delivery, Group, Id, Stream, StreamChange, StreamEntry, id_reply, position_of,
};
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, shown, whole};

/// Options of `XREAD` and `XREADGROUP`.
pub(in super::super) struct ReadOptions<'a> {
    max: usize,
    /// Maximum time to wait for entries. `None`: do not wait; `None` within: no limit.
    pub(in super::super) block: Option<Option<Duration>>,
    /// Group and consumer that read.
    pub(in super::super) group_and_consumer: Option<[&'a Bytes; 2]>,
    /// Whether entries count as acknowledged at once (`NOACK`).
    is_acknowledged: bool,
    pub(in super::super) keys: &'a [Bytes],
    /// Id behind which to start in each stream.
    pub(in super::super) after: &'a [Bytes],
}

#[derive(Clone, Copy)]
enum ReadPosition {
    /// Entries that were not yet delivered to the group.
    New,
    /// Entries behind an id.
    After(Id),
}

impl<'a> ReadOptions<'a> {
    pub(in super::super) fn read(words: &'a [Bytes]) -> Result<Self, Fault> {
        let is_group = words[0].eq_ignore_ascii_case(b"xreadgroup");
        let only_groups = |name: &str| {
            format!("The {name} option is only supported by XREADGROUP. You called XREAD instead.")
        };
        let (mut max, mut block, mut rest) = (0, None, &words[1..]);
        let (mut group_and_consumer, mut is_acknowledged) = (None, false);
        let streams = loop {
            rest = match rest {
                [name, ms, rest @ ..] if option(name) == "BLOCK" => {
                    block = Some(parse_timeout(ms)?);
                    rest
                }
                [name, count, rest @ ..] if option(name) == "COUNT" => {
                    max = usize::try_from(number(count)?).unwrap_or(0);
                    rest
                }
                [name, streams @ ..] if option(name) == "STREAMS" && !streams.is_empty() => {
                    break streams;
                }
                [name, group, consumer, rest @ ..] if option(name) == "GROUP" => {
                    if !is_group {
                        return Err(only_groups("GROUP").into());
                    }
                    group_and_consumer = Some([group, consumer]);
                    rest
                }
                [name, rest @ ..] if option(name) == "NOACK" => {
                    if !is_group {
                        return Err(only_groups("NOACK").into());
                    }
                    is_acknowledged = true;
                    rest
                }
                _ => return Err(SYNTAX.into()),
            }
        };
        if !streams.len().is_multiple_of(2) {
            return Err("Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.".into());
        }
        if is_group && group_and_consumer.is_none() {
            return Err("Missing GROUP option for XREADGROUP".into());
        }
        let (keys, after) = streams.split_at(streams.len() / 2);
        let max = if max == 0 { usize::MAX } else { max };
        Ok(Self { max, block, group_and_consumer, is_acknowledged, keys, after })
    }

    /// Parses the position in a stream. `stream` is `None` if there is no such stream.
    fn parse_position(
        &self,
        key: &Bytes,
        word: &[u8],
        stream: Option<&Stream>,
    ) -> Result<ReadPosition, Fault> {
        if let Some([group, _]) = self.group_and_consumer
            && stream.is_none_or(|stream| stream.group(group).is_none())
        {
            let (key, group) = (shown(key), shown(group));
            let line = format!(
                "No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option"
            );
            return Err(Fault::new("NOGROUP", line));
        }
        match (word, self.group_and_consumer) {
            (b"$", None) => Ok(ReadPosition::After(stream.map_or_else(Id::default, |stream| stream.last))),
            (b"$", Some(_)) => Err("The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.".into()),
            (b">", Some(_)) => Ok(ReadPosition::New),
            (b">", None) => Err("The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.".into()),
            (word, _) => Id::read(word).map(ReadPosition::After),
        }
    }
}

/// Parses a timeout in milliseconds. 0 means none.
fn parse_timeout(word: &Bytes) -> Result<Option<Duration>, Fault> {
    let wait = whole(word).ok_or("timeout is not an integer or out of range")?;
    let wait = u64::try_from(wait).map_err(|_| "timeout is negative")?;
    Ok(Some(Duration::from_millis(wait)).filter(|wait| !wait.is_zero()))
}

/// Indices of at most `max` entries behind an id.
fn indices_after(stream: &Stream, after: Id, max: usize) -> Range<usize> {
    let Some(first) = after.next() else { return 0..0 };
    let indices = stream.index_range(first, Id::MAX);
    indices.start..indices.end.min(indices.start.saturating_add(max))
}

fn entry_replies(stream: &Stream, indices: Range<usize>) -> Vec<Reply> {
    stream.entries.range(indices).map(StreamEntry::reply).collect()
}

pub(super) fn xread(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let options = ReadOptions::read(words)?;
    call.limit_duplicate_keys(options.keys)?;
    let mut found = Vec::new();
    for (key, word) in options.keys.iter().zip(options.after) {
        let stream = call.stream(key)?;
        let after = options.parse_position(key, word, stream.as_deref())?;
        if let (ReadPosition::After(after), Some(stream)) = (after, stream) {
            let indices = indices_after(&stream, after, options.max);
            if !indices.is_empty() {
                found.push((
                    Reply::Bytes(key.clone()),
                    Reply::List(entry_replies(&stream, indices)),
                ));
            }
        }
    }
    Ok(if found.is_empty() { Reply::NoList } else { Reply::Lists(found) })
}

pub(super) fn xreadgroup(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let options = ReadOptions::read(words)?;
    call.limit_duplicate_keys(options.keys)?;
    let mut positions = Vec::new();
    for (key, word) in options.keys.iter().zip(options.after) {
        positions.push(options.parse_position(key, word, call.stream(key)?.as_deref())?);
    }
    let (Some(reader), mut found) = (options.group_and_consumer, Vec::new()) else {
        return Ok(Reply::NoList);
    };
    for (key, after) in options.keys.iter().zip(positions) {
        // The stream is looked up again, as an earlier argument may name the same key.
        let Some(stream) = call.stream(key)? else { continue };
        let Some(group) = stream.group(reader[0]) else { continue };
        let entries = match after {
            ReadPosition::After(after) => {
                deliver_again(call, key, reader, &stream, group, after, options.max)
            }
            ReadPosition::New => {
                let indices = indices_after(&stream, group.last, options.max);
                if indices.is_empty() {
                    continue;
                }
                let delivered: Vec<Id> =
                    stream.entries.range(indices.clone()).map(|entry| entry.id).collect();
                let read =
                    delivered.iter().fold(group.read, |read, &id| stream.read_with(read, id));
                deliver_new(call, key, reader, &delivered, read, options.is_acknowledged);
                entry_replies(&stream, indices)
            }
        };
        found.push((Reply::Bytes(key.clone()), Reply::List(entries)));
    }
    Ok(if found.is_empty() { Reply::NoList } else { Reply::Lists(found) })
}

fn set_seen(call: &mut Call<'_>, key: &Bytes, [group, consumer]: [&Bytes; 2]) {
    let (group, consumer, seen) = (group.clone(), consumer.clone(), call.now_ms());
    call.change_stream(key, StreamChange::Consumer { group, consumer, seen });
}

/// Delivers new entries to a consumer. `read` is the number of entries that the group has read then.
fn deliver_new(
    call: &mut Call<'_>,
    key: &Bytes,
    reader: [&Bytes; 2],
    delivered: &[Id],
    read: Option<u64>,
    is_acknowledged: bool,
) {
    set_seen(call, key, reader);
    let Some(&last) = delivered.last() else { return };
    let [group, consumer] = reader.map(Bytes::clone);
    call.change_stream(key, StreamChange::Group { group: group.clone(), last, read });
    if !is_acknowledged {
        call.change_stream(key, StreamChange::mark_active(&group, &consumer));
        let now = Delivery { at: call.now_ms(), times: 1 };
        let entries = delivered.iter().map(|&id| (id, now)).collect();
        call.change_stream(key, StreamChange::Give { group, consumer, entries });
    }
}

/// Delivers pending entries of a consumer again.
fn deliver_again(
    call: &mut Call<'_>,
    key: &Bytes,
    reader: [&Bytes; 2],
    stream: &Stream,
    group: &Group,
    after: Id,
    max: usize,
) -> Vec<Reply> {
    set_seen(call, key, reader);
    let Some(consumer) = group.consumer(reader[1]) else { return Vec::new() };
    let (mut replies, mut entries) = (Vec::new(), Vec::new());
    let first = after.next().unwrap_or(Id::MAX);
    for &one in consumer.pending.range(position_of(&consumer.pending, first)..).take(max) {
        let Some(entry) = stream.entry(one) else {
            // The entry was deleted.
            replies.push(Reply::List(vec![id_reply(one), Reply::NoList]));
            continue;
        };
        replies.push(entry.reply());
        let times =
            group.pending(one).map_or(0, |pending| pending.delivery.times).saturating_add(1);
        entries.push((one, Delivery { at: call.now_ms(), times }));
    }
    if !entries.is_empty() {
        let [group, consumer] = reader.map(Bytes::clone);
        call.change_stream(key, StreamChange::Give { group, consumer, entries });
    }
    replies
}
