//! The Redis data in the replicated state.
//!
//! The leader executes Redis commands and logs only the resulting writes. Applying those writes is deterministic, even
//! if the commands used the clock or random numbers.

use bytes::Bytes;
use rumormill::codec::{Malformed, Write as _};
use rumormill_redis::data::{Dataset, Write};

use super::State;
use super::scripts::{self, Scripts};
use crate::command::encoding::Script;
use crate::command::{BatchReply, Outcome, RedisWrites, Ticket, WRITES_MAX};
use crate::form::{Form as _, Read, ensure};
use crate::parcel::{LongReader, VALUE_MAX};

/// Maximum number of log entries over which one group of writes may be split.
const PARTS_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RedisData {
    /// Replicated clock in Unix milliseconds, by which keys expire.
    pub(crate) now_ms: u64,
    /// Milliseconds by which `now_ms` is behind the leader's wall clock while the cell runs, if a leader has logged that.
    pub(crate) lag_ms: Option<i64>,
    pub(crate) dataset: Dataset,
    pub(crate) scripts: Scripts,
    /// The parts received so far of writes that span several log entries. They are applied with the last part.
    parts: Vec<Bytes>,
}

impl State {
    /// Returns the Redis data.
    pub(crate) const fn data(&self) -> &RedisData {
        &self.data
    }

    /// Applies an entry that this server has proposed as leader. Unlike [`apply`](Self::apply), this does not repeat
    /// the writes, but adopts `dataset`, which already contains them.
    pub(crate) fn apply_executed(&mut self, index: u64, writes: &RedisWrites, dataset: Dataset) {
        self.applied = index;
        self.apply_writes(writes, Some(dataset));
    }

    pub(super) fn apply_writes(&mut self, writes: &RedisWrites, executed: Option<Dataset>) {
        let data = &mut self.data;
        data.now_ms = data.now_ms.max(writes.now_ms);
        if writes.begins {
            data.parts.clear();
        }
        data.parts.push(writes.writes.clone());
        if writes.ends {
            let parts = core::mem::take(&mut data.parts);
            match executed {
                Some(executed) => data.dataset = executed,
                None => data.dataset.apply_all(read_writes(parts)),
            }
        }
        for (ticket, batch_reply) in &writes.answers {
            if self.find_reply(ticket).is_none() {
                self.store_reply(ticket, &Outcome::BatchReply(batch_reply.clone()));
            }
        }
    }

    /// Returns the stored reply to a retried batch of Redis commands; `None` if the batch was not executed yet.
    pub(crate) fn batch_reply(&self, ticket: &Ticket) -> Option<BatchReply> {
        let client = self.replies.clients.get(&ticket.asker)?;
        match client.stored.get(&ticket.number) {
            Some(Outcome::BatchReply(batch_reply)) => Some(batch_reply.clone()),
            None if ticket.number > client.done => None,
            _ => Some(BatchReply::LOST),
        }
    }
}

/// Decodes writes, and stops at the first malformed one. All servers stop at the same point, because a new kind of
/// write is logged only after every server supports it.
pub(crate) fn read_writes(mut parts: Vec<Bytes>) -> impl Iterator<Item = Write> {
    let mut bytes = if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() };
    core::iter::from_fn(move || Write::decode(&mut bytes).ok())
}

/// Encodes the data for a snapshot, in pieces. An empty write marks the end.
pub(super) fn into_pieces(data: RedisData) -> impl Iterator<Item = Vec<u8>> {
    let mut start = Vec::new();
    start.put_u64(data.now_ms);
    start.put_count(data.parts.len());
    data.parts.iter().for_each(|part| start.put_bytes(part));
    start.put_count(data.scripts.iter().len());
    data.scripts.iter().for_each(|script| start.put_bytes(script));
    let writes = data.dataset.into_writes().map(|writes| {
        let (mut piece, mut bytes) = (Vec::new(), Vec::new());
        for write in writes {
            bytes.clear();
            write.encode(&mut bytes);
            piece.put_bytes(&bytes);
        }
        piece
    });
    core::iter::once(start).chain(writes).chain([vec![0]])
}

pub(super) fn read(reader: &mut LongReader) -> Read<RedisData> {
    let mut data = RedisData { now_ms: reader.form("time")?, ..RedisData::default() };
    for _ in 0..reader.count(PARTS_MAX, "parts of writes")? {
        data.parts.push(reader.next(|reader, what| reader.owned(WRITES_MAX, what), "part")?);
    }
    for _ in 0..reader.count(scripts::SCRIPTS_MAX, "scripts")? {
        data.scripts.store(Some(&reader.next(Script::read, "script")?));
    }
    loop {
        let mut bytes = reader.next(|reader, what| reader.owned(VALUE_MAX, what), "write")?;
        if bytes.is_empty() {
            return Ok(data);
        }
        let write = Write::decode(&mut bytes).map_err(|_| Malformed("write"))?;
        ensure(bytes.is_empty(), "write")?;
        data.dataset.apply(&write);
    }
}
