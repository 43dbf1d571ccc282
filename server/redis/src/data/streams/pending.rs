//! Pending entries: listing, acknowledging and claiming.

use bytes::Bytes;

use super::super::call::{Call, Outcome};
use super::super::stream::{
    Delivery, Group, Id, PendingEntry, Stream, StreamChange, id_reply, position_of,
};
use super::super::write::Change;
use super::entries::parse_ids;
use crate::expiry::Now;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, shown, whole};

pub(super) fn xack(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(stream) = call.stream(&words[1])? else { return Ok(Reply::Number(0)) };
    let Some(group) = stream.group(&words[2]) else { return Ok(Reply::Number(0)) };
    let found = parse_ids(&words[3..])?.into_iter().filter(|&id| group.pending(id).is_some());
    let acknowledge = |entries| StreamChange::Done { group: words[2].clone(), entries };
    Ok(call.change_distinct(&words[1], found, |entries| Change::Stream(acknowledge(entries))))
}

fn existing_group(
    call: &Call<'_>,
    words: &[Bytes],
) -> Result<(triomphe::Arc<Stream>, Group), Fault> {
    let stream = call.stream(&words[1])?;
    let group = stream.as_ref().and_then(|stream| stream.group(&words[2]).cloned());
    stream.zip(group).ok_or_else(|| {
        let (key, group) = (shown(&words[1]), shown(&words[2]));
        Fault::new("NOGROUP", format!("No such key '{key}' or consumer group '{group}'"))
    })
}

// ── XPENDING ─────────────────────────────────────────────────────────────────────────────────────

pub(super) fn xpending(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let rest = &words[3..];
    if rest.is_empty() {
        let (_, group) = existing_group(call, words)?;
        return Ok(summary(&group));
    }
    // Redis accepts some arguments too many.
    if !(6..=9).contains(&words.len()) {
        return Err(SYNTAX.into());
    }
    let (min_idle_ms, rest) = match rest {
        [name, ms, rest @ ..] if option(name) == "IDLE" => (number(ms)?, rest),
        rest => (0, rest),
    };
    let [first, last, count, ..] = rest else { return Err(SYNTAX.into()) };
    let max = usize::try_from(number(count)?).unwrap_or(0);
    let (first, last) = (Id::first(first)?, Id::last(last)?);
    let (_, group) = existing_group(call, words)?;
    let min_idle_ms = u64::try_from(min_idle_ms).unwrap_or(0);
    let now = call.now_ms();
    let since = |pending: &PendingEntry| now.saturating_sub(pending.delivery.at);
    let details = |pending: &PendingEntry| {
        let (name, since) = (Reply::Bytes((&pending.consumer).into()), since(pending));
        Reply::List(vec![
            id_reply(pending.id),
            name,
            u64_reply(since),
            u64_reply(pending.delivery.times),
        ])
    };
    let matches = |pending: &&PendingEntry| pending.id <= last && since(pending) >= min_idle_ms;
    let found = if let Some(name) = rest.get(3) {
        let Some(consumer) = group.consumer(name) else { return Ok(Reply::List(Vec::new())) };
        let entries = consumer.pending.range(position_of(&consumer.pending, first)..);
        let entries = entries.take_while(|&&id| id <= last).filter_map(|&id| group.pending(id));
        entries.filter(matches).take(max).map(details).collect()
    } else {
        let entries = group.pending.range(position_of(&group.pending, first)..);
        entries.take_while(|one| one.id <= last).filter(matches).take(max).map(details).collect()
    };
    Ok(Reply::List(found))
}

pub(super) fn u64_reply(number: u64) -> Reply {
    Reply::Number(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Summary of a group: number of pending entries, first and last id, and the number for each consumer.
fn summary(group: &Group) -> Reply {
    let len = group.pending.len();
    let ends = [group.pending.get(0), group.pending.get(len.wrapping_sub(1))];
    let [first, last] = ends.map(|end| end.map_or(Reply::Nothing, |pending| id_reply(pending.id)));
    let consumers = group.consumers.iter().filter(|consumer| !consumer.pending.is_empty());
    let consumers = consumers.map(|consumer| {
        let count = Reply::text(consumer.pending.len().to_string());
        Reply::List(vec![Reply::Bytes((&consumer.name).into()), count])
    });
    let consumers = if len == 0 { Reply::NoList } else { Reply::List(consumers.collect()) };
    Reply::List(vec![Reply::count(len), first, last, consumers])
}

// ── XCLAIM and XAUTOCLAIM ────────────────────────────────────────────────────────────────────────

/// Transfer of pending entries to another consumer.
struct Claim<'a> {
    words: &'a [Bytes],
    group: Group,
    stream: triomphe::Arc<Stream>,
    /// Minimum time since the last delivery, in milliseconds.
    min_idle_ms: u64,
    only_ids: bool,
    claimed: Vec<(Id, Delivery)>,
    /// Pending entries that no longer exist in the stream.
    deleted: Vec<Id>,
}

impl Claim<'_> {
    fn is_idle_enough(&self, pending: &PendingEntry, now: u64) -> bool {
        now.saturating_sub(pending.delivery.at) >= self.min_idle_ms
    }

    fn take(&mut self, id: Id, delivery: Delivery) {
        self.claimed.push((id, delivery));
        self.group.assign(&self.words[3], &[(id, delivery)]);
    }

    fn drop_deleted(&mut self, id: Id) {
        self.deleted.push(id);
        self.group.acknowledge(&[id]);
    }

    /// Writes the changes. Replies with the claimed entries.
    fn finish(self, call: &mut Call<'_>) -> Reply {
        let (key, group, consumer) = (&self.words[1], &self.words[2], &self.words[3]);
        let replies = self.claimed.iter().filter_map(|(one, _)| {
            if self.only_ids {
                Some(id_reply(*one))
            } else {
                Some(self.stream.entry(*one)?.reply())
            }
        });
        let reply = Reply::List(replies.collect());
        if !self.deleted.is_empty() {
            let (group, entries) = (group.clone(), self.deleted);
            call.change_stream(key, StreamChange::Done { group, entries });
        }
        if !self.claimed.is_empty() {
            let (group, consumer, seen) = (group.clone(), consumer.clone(), call.now_ms());
            let seen =
                StreamChange::Consumer { group: group.clone(), consumer: consumer.clone(), seen };
            call.change_stream(key, seen);
            call.change_stream(key, StreamChange::mark_active(&group, &consumer));
            let entries = self.claimed;
            call.change_stream(key, StreamChange::Give { group, consumer, entries });
        }
        reply
    }
}

/// Options of `XCLAIM` behind the ids.
#[derive(Default)]
struct ClaimOptions {
    at: Option<u64>,
    times: Option<u64>,
    creates_pending: bool,
    only_ids: bool,
    last: Id,
}

impl ClaimOptions {
    fn read(mut words: &[Bytes], Now { ms: now, wall_ahead_ms }: Now) -> Result<Self, Fault> {
        let mut options = Self::default();
        let value = |name: &str, word: &Bytes| {
            whole(word).ok_or_else(|| format!("Invalid {name} option argument for XCLAIM"))
        };
        while let [word, rest @ ..] = words {
            words = rest;
            let name = option(word);
            match (name.as_str(), rest) {
                ("FORCE", _) => options.creates_pending = true,
                ("JUSTID", _) => options.only_ids = true,
                ("IDLE" | "TIME" | "RETRYCOUNT" | "LASTID", [word, rest @ ..]) => {
                    words = rest;
                    match name.as_str() {
                        "IDLE" => {
                            let idle_ms = value(&name, word)?;
                            let at = i64::try_from(now).unwrap_or(i64::MAX).checked_sub(idle_ms);
                            options.at = at.and_then(|at| u64::try_from(at).ok());
                        }
                        "TIME" => {
                            let at = value(&name, word)?.checked_sub(wall_ahead_ms);
                            options.at = at.and_then(|at| u64::try_from(at).ok());
                        }
                        "LASTID" => options.last = Id::read(word)?,
                        _ => options.times = u64::try_from(value(&name, word)?).ok(),
                    }
                }
                _ => return Err(format!("Unrecognized XCLAIM option '{}'", shown(word)).into()),
            }
        }
        options.at = options.at.filter(|&at| at <= now);
        Ok(options)
    }
}

pub(super) fn xclaim(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (stream, group) = existing_group(call, words)?;
    let min_idle_ms = whole(&words[4]).ok_or("Invalid min-idle-time argument for XCLAIM")?;
    let min_idle_ms = u64::try_from(min_idle_ms).unwrap_or(0);
    let now = call.now_ms();
    let entries: Vec<Id> = words[5..].iter().map_while(|word| Id::parse(word, 0)).collect();
    let options = ClaimOptions::read(&words[5 + entries.len()..], call.now())?;
    if options.last > group.last {
        let (name, last, read) = (words[2].clone(), options.last, group.read);
        call.change_stream(&words[1], StreamChange::Group { group: name, last, read });
    }
    let only_ids = options.only_ids;
    let (claimed, deleted) = (Vec::new(), Vec::new());
    let mut claim = Claim { words, group, stream, min_idle_ms, only_ids, claimed, deleted };
    for id in entries {
        let pending = claim.group.pending(id).cloned();
        if claim.stream.entry(id).is_none() {
            if pending.is_some() {
                claim.drop_deleted(id);
            }
            continue;
        }
        let before = match pending {
            Some(pending) if claim.is_idle_enough(&pending, now) => pending.delivery.times,
            // As in Redis, this counts as an earlier delivery.
            None if options.creates_pending => 1,
            _ => continue,
        };
        let times = options.times.unwrap_or(before.saturating_add(u64::from(!only_ids)));
        claim.take(id, Delivery { at: options.at.unwrap_or(now), times });
    }
    Ok(claim.finish(call))
}

pub(super) fn xautoclaim(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    /// Maximum number of pending entries that are checked for each requested entry.
    const CHECKED_PER_ENTRY: usize = 10;
    let min_idle_ms = whole(&words[4]).ok_or("Invalid min-idle-time argument for XAUTOCLAIM")?;
    let min_idle_ms = u64::try_from(min_idle_ms).unwrap_or(0);
    let first = Id::first(&words[5])?;
    let (mut max, mut only_ids, mut rest) = (100, false, &words[6..]);
    while let [word, after @ ..] = rest {
        rest = match (option(word).as_str(), after) {
            ("COUNT", [count, after @ ..]) => {
                let count = whole(count).and_then(|count| usize::try_from(count).ok());
                let count = count.filter(|&count| count > 0 && count <= usize::MAX / 32);
                max = count.ok_or("COUNT must be > 0")?;
                after
            }
            ("JUSTID", after) => {
                only_ids = true;
                after
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    let (stream, group) = existing_group(call, words)?;
    let (now, pending) = (call.now_ms(), group.pending.clone());
    let (claimed, deleted) = (Vec::new(), Vec::new());
    let mut claim = Claim { words, group, stream, min_idle_ms, only_ids, claimed, deleted };
    let mut candidates = pending.range(position_of(&pending, first)..);
    for one in candidates.by_ref().take(max * CHECKED_PER_ENTRY) {
        if claim.stream.entry(one.id).is_none() {
            claim.drop_deleted(one.id);
        } else if claim.is_idle_enough(one, now) {
            let times = one.delivery.times.saturating_add(u64::from(!only_ids));
            claim.take(one.id, Delivery { at: now, times });
        }
        if claim.claimed.len() + claim.deleted.len() == max {
            break;
        }
    }
    let next = candidates.next().map_or_else(Id::default, |pending| pending.id);
    let deleted = Reply::List(claim.deleted.iter().map(|&deleted| id_reply(deleted)).collect());
    Ok(Reply::List(vec![id_reply(next), claim.finish(call), deleted]))
}
