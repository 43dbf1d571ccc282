//! `XINFO`: details of streams, groups and consumers.

use bytes::Bytes;
use triomphe::Arc;

use super::super::call::{Call, Outcome};
use super::super::stream::{Group, PendingEntry, Stream, StreamEntry, id_reply};
use super::groups::{invalid_subcommand, unknown_group};
use super::pending::u64_reply;
use crate::reply::{Fault, Reply};
use crate::words::{number, option};

fn existing_stream(call: &Call<'_>, words: &[Bytes]) -> Result<Arc<Stream>, Fault> {
    call.stream(&words[2])?.ok_or_else(|| "no such key".into())
}

/// Reply in place of a time, for a consumer that has never got an entry.
const NEVER: Reply = Reply::Number(-1);
/// Number of entries in a node of Redis, for the numbers of keys and nodes in the reply.
const NODE_LEN: usize = 100;

pub(super) fn stream(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let stream = existing_stream(call, words)?;
    let max = match &words[3..] {
        [] => None,
        [full] if option(full) == "FULL" => Some(10),
        [full, name, max] if option(full) == "FULL" && option(name) == "COUNT" => {
            Some(usize::try_from(number(max)?).unwrap_or(10))
        }
        _ => return Err(invalid_subcommand(words)),
    };
    let nodes = stream.entries.len().div_ceil(NODE_LEN);
    let mut fields = vec![
        ("length", Reply::count(stream.entries.len())),
        ("radix-tree-keys", Reply::count(nodes)),
        ("radix-tree-nodes", Reply::count(nodes + 1)),
        ("last-generated-id", id_reply(stream.last)),
        ("max-deleted-entry-id", id_reply(stream.deleted)),
        ("entries-added", u64_reply(stream.added)),
        ("recorded-first-entry-id", id_reply(stream.first())),
    ];
    if let Some(max) = max {
        let max = if max == 0 { usize::MAX } else { max };
        let entries = stream.entries.iter().take(max).map(StreamEntry::reply);
        let groups = stream.groups.iter().map(|group| full_group(&stream, group, max));
        fields.push(("entries", Reply::List(entries.collect())));
        fields.push(("groups", Reply::List(groups.collect())));
    } else {
        let last = stream.entries.len().wrapping_sub(1);
        let entry = |index| stream.entries.get(index).map_or(Reply::Nothing, StreamEntry::reply);
        fields.push(("groups", Reply::count(stream.groups.len())));
        fields.push(("first-entry", entry(0)));
        fields.push(("last-entry", entry(last)));
    }
    Ok(Reply::map(fields))
}

fn full_group(stream: &Stream, group: &Group, max: usize) -> Reply {
    let pending_reply = |pending: &PendingEntry, consumer: Option<Reply>| {
        let delivery = [pending.delivery.at, pending.delivery.times].map(u64_reply);
        Reply::List([id_reply(pending.id)].into_iter().chain(consumer).chain(delivery).collect())
    };
    let consumers = group.consumers.iter().map(|consumer| {
        let pending = consumer.pending.iter().take(max).filter_map(|&id| group.pending(id));
        Reply::map(vec![
            ("name", Reply::Bytes((&consumer.name).into())),
            ("seen-time", u64_reply(consumer.seen)),
            ("active-time", consumer.active.map_or(NEVER, u64_reply)),
            ("pel-count", Reply::count(consumer.pending.len())),
            ("pending", Reply::List(pending.map(|one| pending_reply(one, None)).collect())),
        ])
    });
    let pending = group.pending.iter().take(max);
    let pending = pending.map(|one| pending_reply(one, Some(Reply::Bytes((&one.consumer).into()))));
    let mut fields = vec![("name", Reply::Bytes((&group.name).into()))];
    fields.extend(progress(stream, group));
    fields.push(("pel-count", Reply::count(group.pending.len())));
    fields.push(("pending", Reply::List(pending.collect())));
    fields.push(("consumers", Reply::List(consumers.collect())));
    Reply::map(fields)
}

/// Position of a group in the stream.
fn progress(stream: &Stream, group: &Group) -> [(&'static str, Reply); 3] {
    [
        ("last-delivered-id", id_reply(group.last)),
        ("entries-read", group.read.map_or(Reply::Nothing, u64_reply)),
        ("lag", stream.lag(group).map_or(Reply::Nothing, Reply::Number)),
    ]
}

pub(super) fn groups(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let stream = existing_stream(call, words)?;
    let groups = stream.groups.iter().map(|group| {
        let mut fields = vec![
            ("name", Reply::Bytes((&group.name).into())),
            ("consumers", Reply::count(group.consumers.len())),
            ("pending", Reply::count(group.pending.len())),
        ];
        fields.extend(progress(&stream, group));
        Reply::map(fields)
    });
    Ok(Reply::List(groups.collect()))
}

pub(super) fn consumers(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let stream = existing_stream(call, words)?;
    let group = stream.group(&words[3]).ok_or_else(|| unknown_group(words))?;
    let since = |at: u64| u64_reply(call.now_ms().saturating_sub(at));
    let consumers = group.consumers.iter().map(|consumer| {
        Reply::map(vec![
            ("name", Reply::Bytes((&consumer.name).into())),
            ("pending", Reply::count(consumer.pending.len())),
            ("idle", since(consumer.seen)),
            ("inactive", consumer.active.map_or(NEVER, since)),
        ])
    });
    Ok(Reply::List(consumers.collect()))
}
