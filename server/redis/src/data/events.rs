//! Keyspace notifications: messages about changes to keys. `__keyspace@N__:KEY` receives the events of a key,
//! `__keyevent@N__:EVENT` the keys of an event. Most events are named after the command, but not all.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::ranges::parse_pop;
use super::stream::StreamChange;
use super::value::Value;
use super::write::{Change, Write};
use super::{Context, Dataset};
use crate::topics::TopicKind;
use crate::words::option;

/// Event of a new key. Published only if a client has enabled `n`.
const NEW: &str = "new";

/// Publishes the events of a command. `from` is the index of the first write of the command in `ctx`.
pub(super) fn publish_events(
    [before, dataset]: [&Dataset; 2],
    ctx: &mut Context,
    from: usize,
    name: &'static str,
    words: &[Bytes],
) {
    let mut published = BTreeSet::new();
    let writes = ctx.writes.split_off(from);
    let mut events = Vec::new();
    for write in &writes {
        let Write::Key { db, key, change } = write else { continue };
        let is_there = |dataset: &Dataset| dataset.entry(*db, key, ctx.now_ms).is_some();
        if !is_there(before) && is_there(dataset) && published.insert((*db, key.clone(), NEW)) {
            events.push((*db, key.clone(), NEW));
        }
        let event = match change {
            Change::Ends(0) if matches!(name, "getex" | "persist") => "persist",
            // The command has removed all elements.
            Change::Delete if removes_elements(name) => event_name(name, words, key),
            // The key was evicted, or the event follows below. `SET` removes an expiry time without an event.
            Change::Delete | Change::Ends(0) => continue,
            Change::Ends(_) => "expire",
            Change::Stream(StreamChange::Trim(_)) => "xtrim",
            Change::Stream(StreamChange::Consumer { group, consumer, .. })
                if !has_consumer(before, *db, key, [group, consumer]) =>
            {
                "xgroup-createconsumer"
            }
            // Changes to pending entries are no events.
            Change::Stream(_)
                if matches!(name, "xack" | "xautoclaim" | "xclaim" | "xreadgroup") =>
            {
                continue;
            }
            _ => event_name(name, words, key),
        };
        if published.insert((*db, key.clone(), event)) {
            events.push((*db, key.clone(), event));
        }
    }
    for write in &writes {
        let Write::Key { db, key, .. } = write else { continue };
        if dataset.dbs[usize::from(*db)].get(key).is_none()
            && published.insert((*db, key.clone(), "del"))
        {
            let event = match name {
                "rename" | "renamenx" => "rename_from",
                "move" => "move_from",
                _ => "del",
            };
            events.push((*db, key.clone(), event));
        }
    }
    ctx.writes.extend(writes);
    events.into_iter().for_each(|(db, key, event)| publish(ctx, db, &key, event));
}

/// Publishes that a key has expired.
pub(super) fn publish_expired(ctx: &mut Context, db: u8, key: &Bytes) {
    publish(ctx, db, key, "expired");
}

fn publish(ctx: &mut Context, db: u8, key: &Bytes, event: &'static str) {
    let Some(audience) = ctx.audience.clone() else { return };
    let event = Bytes::from_static(event.as_bytes());
    for (kind, about, message) in [("keyspace", key, &event), ("keyevent", &event, key)] {
        let channel = Bytes::from([format!("__{kind}@{db}__:").as_bytes(), about].concat());
        if audience.count(TopicKind::Channel, &channel) > 0 {
            let message = message.clone();
            ctx.writes.push(Write::Publish { kind: TopicKind::Channel, channel, message });
        }
    }
}

fn has_consumer(dataset: &Dataset, db: u8, key: &Bytes, [group, consumer]: [&Bytes; 2]) -> bool {
    let entry = dataset.dbs[usize::from(db)].get(key);
    let Some(Value::Stream(stream)) = entry.map(|entry| &entry.value) else { return false };
    stream.group(group).is_some_and(|group| group.consumer(consumer).is_some())
}

fn removes_elements(name: &str) -> bool {
    name.contains("pop") || name.contains("rem") || matches!(name, "hdel" | "ltrim")
}

/// Name of the event in Redis when a command changes or creates a key.
fn event_name(name: &'static str, words: &[Bytes], key: &Bytes) -> &'static str {
    let is_source = words.get(1) == Some(key);
    let word = |index: usize| words.get(index).map(option).unwrap_or_default();
    let end = |left, right, is_left: bool| if is_left { left } else { right };
    let pops_from = |side: &str| {
        // The blocking commands have a timeout before their keys.
        let arguments = &words[if name.starts_with('b') { 2 } else { 1 }..];
        parse_pop(arguments, |word| Ok(option(word) == side)).is_ok_and(|(_, is_side, _)| is_side)
    };
    match name {
        "bitop" | "getset" | "mset" | "msetnx" | "psetex" | "setex" | "setnx" => "set",
        "bitfield" => "setbit",
        "blmove" | "lmove" if is_source => end("lpop", "rpop", word(3) == "LEFT"),
        "blmove" | "lmove" => end("lpush", "rpush", word(4) == "LEFT"),
        "blmpop" | "lmpop" => end("lpop", "rpop", pops_from("LEFT")),
        "blpop" => "lpop",
        "brpop" => "rpop",
        "brpoplpush" | "rpoplpush" => end("rpop", "lpush", is_source),
        "bzmpop" | "zmpop" => end("zpopmin", "zpopmax", pops_from("MIN")),
        "bzpopmax" => "zpopmax",
        "bzpopmin" => "zpopmin",
        "copy" => "copy_to",
        "decr" | "decrby" | "incr" => "incrby",
        "geoadd" => "zadd",
        "georadius" | "georadiusbymember" => "georadiusstore",
        "hmset" | "hsetnx" => "hset",
        "lpushx" => "lpush",
        "move" => "move_to",
        "pfmerge" => "pfadd",
        "rename" | "renamenx" => "rename_to",
        "rpushx" => "rpush",
        "smove" => end("srem", "sadd", is_source),
        "sort" => "sortstore",
        "xgroup|create" => "xgroup-create",
        "xgroup|createconsumer" => "xgroup-createconsumer",
        "xgroup|delconsumer" => "xgroup-delconsumer",
        "xgroup|destroy" => "xgroup-destroy",
        "xgroup|setid" => "xgroup-setid",
        "zincrby" => "zincr",
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::data::{Audience, run, sweep};
    use crate::words::words;

    #[derive(Debug)]
    struct EverythingSubscribed;

    impl Audience for EverythingSubscribed {
        fn count(&self, _: TopicKind, channel: &Bytes) -> usize {
            usize::from(channel.starts_with(b"__keyspace"))
        }

        fn hears_events(&self) -> bool {
            true
        }
    }

    #[test]
    fn events_have_the_names_that_redis_gives_them() {
        let mut dataset = Dataset::default();
        let mut ctx = Context {
            now_ms: 1,
            audience: Some(Arc::new(EverythingSubscribed)),
            ..Context::default()
        };
        let mut events_of = |ctx: &mut Context, line: &str| -> String {
            if line.is_empty() {
                sweep(&mut dataset, ctx, 10);
            } else {
                run(&mut dataset, ctx, &words(line));
            }
            let events = core::mem::take(&mut ctx.writes).into_iter().filter_map(|write| {
                let Write::Publish { channel, message, .. } = write else { return None };
                let key = channel.rsplit(|&byte| byte == b':').next()?;
                Some(format!("{} {}", text(key), text(&message)))
            });
            events.collect::<Vec<_>>().join(", ")
        };
        for (line, events) in [
            ("set a 1", "a new, a set"),
            ("set a 1 px 5", "a set, a expire"),
            ("get a", ""),
            ("incr a", "a incrby"),
            ("persist a", "a persist"),
            ("set a 1 px 5", "a set, a expire"),
            ("set a 1", "a set"),
            ("mset a 1 b 2", "a set, b new, b set"),
            ("del a b c", "a del, b del"),
            ("rpush l 1 2", "l new, l rpush"),
            ("lmove l m left right", "l lpop, m new, m rpush"),
            ("lpop l", "l lpop, l del"),
            ("rename m n", "n new, n rename_to, m rename_from"),
            ("rpush left a b c", "left new, left rpush"),
            ("lmpop 1 left right", "left rpop"),
            ("blmpop 0 2 right left left", "left lpop"),
            ("zadd min 1 a 2 b 3 c", "min new, min zadd"),
            ("zmpop 1 min max", "min zpopmax"),
            ("bzmpop 0 2 max min min", "min zpopmin"),
            ("sadd s x", "s new, s sadd"),
            ("sadd s x", ""),
            ("sunionstore s s", "s sunionstore"),
            ("spop s", "s spop, s del"),
            ("hset h a 1", "h new, h hset"),
            ("xadd x 1-1 a b", "x new, x xadd"),
            ("xadd x maxlen 1 2-1 a b", "x xadd, x xtrim"),
            ("xgroup create x g 0", "x xgroup-create"),
            ("xreadgroup group g ann streams x >", "x xgroup-createconsumer"),
            ("xreadgroup group g ann streams x >", ""),
            ("xclaim x g bob 0 2-1", "x xgroup-createconsumer"),
            ("xack x g 2-1", ""),
            ("xdel x 2-1", "x xdel"),
            ("geoadd g 1 2 a", "g new, g zadd"),
            ("georadius g 1 2 5 km store g", "g georadiusstore"),
            ("pfmerge p", "p new, p pfadd"),
            ("pfcount p", ""),
            ("pexpire h 10", "h expire"),
            ("pexpire x 10", "x expire"),
        ] {
            assert_eq!(events_of(&mut ctx, line), events, "{line}");
        }
        ctx.now_ms = 100;
        assert_eq!(events_of(&mut ctx, ""), "h expired, x expired");
    }

    fn text(bytes: &[u8]) -> String {
        String::from_utf8(bytes.to_vec()).unwrap()
    }
}
