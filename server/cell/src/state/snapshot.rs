//! The snapshot format: a binary encoding of the whole replicated state. Equal states encode to identical bytes.
//!
//! A snapshot omits derived data, namely the memory estimate and each session's sets of keys. The decoder rebuilds that
//! data by using the same setters as log entries do. It also checks the invariants of the state.

use core::iter::{from_fn, once};
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};

use super::lock_state::{Hold, LockDelay, LockRequest, LockState, QUEUE_MAX, ValueUpdate};
use super::recent::RecentItems;
use super::records::KeyNode;
use super::replies::{ClientReplies, SESSIONLESS_MAX, UNACKNOWLEDGED_MAX};
use super::sessions::{SESSIONS_MAX, Session};
use super::{State, data};
use crate::command::encoding::{Key, Value};
use crate::command::{
    Command, FENCING_LEVEL, HOLDERS_MAX, LEVEL, LOCK_DELAY_MAX, LockMode, Outcome, REDIS_LEVEL,
    SessionId, SessionSpec,
};
use crate::form::{Form, Read, ensure, form, to_bytes};
use crate::parcel::LongReader;

/// First byte of a snapshot at level 0 (the first version of the log format). The state's level is added to this byte,
/// so that older programs reject a snapshot that they cannot read.
const VERSION: u8 = 1;
/// Error for a snapshot of a later version.
pub(crate) const NEWER: Malformed = Malformed("snapshot's version: a newer program wrote it");

form!(
    impl struct KeyNode {
        value: Value,
        flags: u64,
        created: u64,
        modified: u64,
        lock_count: u64,
        owner: Option<SessionId>,
    }
);

form!(
    impl struct LockRequest {
        session: SessionId,
        mode: LockMode,
        update: ValueUpdate,
    }
);

form!(
    impl struct ValueUpdate {
        value: Option<Value>,
        flags: Option<u64>,
    }
);

form!(
    impl struct LockDelay {
        since: u64,
        duration: Duration,
    }
);

impl State {
    /// Appends a snapshot of the whole state, stored replies included.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.clone().into_pieces().for_each(|piece| out.extend(piece));
    }

    /// Encodes a snapshot lazily, in small pieces. A piece is typically one key, session or lock. The last piece is the
    /// checksum.
    pub(crate) fn into_pieces(self) -> impl Iterator<Item = Vec<u8>> {
        let start = encode_piece(|out| {
            out.push(VERSION + u8::try_from(self.level).expect("there are few levels"));
            out.put_u64(self.applied);
            if self.level >= FENCING_LEVEL {
                <(u64, Option<i64>)>::write(&(self.token_offset, self.data.lag_ms), out);
            }
            out.put_u64(self.sessions_changed_at);
            out.put_count(self.sessions.len());
        });
        let nodes = encode_piece(|out| {
            write_recent(out, &self.ended_sessions, SessionId::write);
            out.put_count(self.nodes.len());
        });
        let locks = encode_piece(|out| out.put_count(self.locks.len()));
        let replies = encode_piece(|out| {
            write_recent(out, &self.deletions, Key::write);
            write_recent(out, &self.replies.sessionless, u128::write);
            out.put_count(self.replies.clients.len());
        });
        let level = self.level;
        let data = (level >= REDIS_LEVEL).then_some(self.data);
        let mut pieces = once(start)
            .chain(self.sessions.into_iter().map(session))
            .chain(once(nodes))
            .chain(self.nodes.map_into_iter(node))
            .chain(once(locks))
            .chain(self.locks.into_iter().flat_map(move |it| lock(it, level)))
            .chain(once(replies))
            .chain(self.replies.clients.into_iter().flat_map(client))
            .chain(data.into_iter().flat_map(data::into_pieces));
        let mut checksum = Some(crc32fast::Hasher::new());
        from_fn(move || match pieces.next() {
            Some(piece) => {
                checksum.as_mut()?.update(&piece);
                Some(piece)
            }
            None => Some(checksum.take()?.finalize().to_be_bytes().to_vec()),
        })
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if it is damaged, or if no log could lead to this state.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::read_whole(&mut bytes.into())
    }

    /// Decodes a snapshot, which must take up all the remaining bytes of `reader`.
    pub(crate) fn read_whole(reader: &mut LongReader) -> Read<Self> {
        reader.begin_checksum();
        let version = reader.u8("snapshot's version")?;
        let level = version.checked_sub(VERSION).map(usize::from);
        let level = level.filter(|&level| level <= LEVEL).ok_or(NEWER)?;
        let mut state = Self { applied: reader.form("applied")?, level, ..Self::default() };
        let mut lag_ms = None;
        if level >= FENCING_LEVEL {
            (state.token_offset, lag_ms) = reader.next(<(u64, Option<i64>)>::read, "offsets")?;
        }
        state.read_sessions(reader)?;
        state.read_nodes(reader)?;
        state.read_locks(reader)?;
        state.deletions = state.read_recent(reader, Key::read)?;
        ensure(
            state.deletions.all().iter().all(|(key, _)| !state.nodes.contains_key(key)),
            "deletions",
        )?;
        state.read_replies(reader)?;
        if level >= REDIS_LEVEL {
            state.data = data::read(reader)?;
            state.data.lag_ms = lag_ms;
        }
        reader.check("snapshot's checksum")?;
        reader.end("snapshot's end")?;
        Ok(state)
    }

    fn read_sessions(&mut self, reader: &mut LongReader) -> Read<()> {
        self.sessions_changed_at = self.read_applied_index(reader)?;
        for _ in 0..reader.count(SESSIONS_MAX, "sessions")? {
            let id = reader.next(SessionId::read, "session")?;
            let spec = reader.next(SessionSpec::read, "session")?;
            let is_allowed = Command::OpenSession(id, spec.clone()).check().is_ok();
            ensure(is_allowed && is_ascending(self.sessions.last_key_value(), &id), "session")?;
            self.sessions.insert(id, Session::new(spec, self.read_applied_index(reader)?).into());
        }
        self.ended_sessions = self.read_recent(reader, SessionId::read)?;
        ensure(
            self.ended_sessions.all().iter().all(|(id, _)| !self.sessions.contains_key(id)),
            "ended sessions",
        )
    }

    fn read_nodes(&mut self, reader: &mut LongReader) -> Read<()> {
        for _ in 0..reader.count(usize::MAX, "keys")? {
            let key = reader.next(Key::read, "key")?;
            ensure(is_ascending(self.nodes.last_key_value(), &key), "order of keys")?;
            let node = reader.next(KeyNode::read, "key")?;
            let has_owner = node.owner.is_none_or(|owner| self.sessions.contains_key(&owner));
            let is_past = node.modified.max(node.lock_count) <= self.applied;
            ensure(has_owner && is_past && node.created <= node.modified, "key")?;
            self.put_node(&key, Some(node));
        }
        Ok(())
    }

    fn read_locks(&mut self, reader: &mut LongReader) -> Read<()> {
        for _ in 0..reader.count(usize::MAX, "locks")? {
            let key = reader.next(Key::read, "key")?;
            ensure(is_ascending(self.locks.last_key_value(), &key), "order of locks")?;
            for _ in 0..reader.count(HOLDERS_MAX, "holders")? {
                let id = reader.next(SessionId::read, "holder")?;
                let hold = self.read_hold(reader)?;
                let holders = self.locks.get(&key).and_then(|lock| lock.holders.last_key_value());
                ensure(self.sessions.contains_key(&id) && is_ascending(holders, &id), "holder")?;
                self.put_hold(&key, id, Some(hold));
            }
            for _ in 0..reader.count(QUEUE_MAX, "queue")? {
                let position = self.read_applied_index(reader)?;
                let request = reader.next(LockRequest::read, "position in queue")?;
                let queue = self.locks.get(&key).and_then(|lock| lock.queue.last_key_value());
                let is_new = self.sessions.get(&request.session).is_some_and(|session| {
                    !session.holds.contains(&key) && !session.waits.contains_key(&key)
                });
                ensure(is_new && is_ascending(queue, &position), "position in queue")?;
                self.put_request(&key, position, Some(request));
            }
            let delay = reader.next(<Option<LockDelay>>::read, "lock-delay")?;
            let is_valid =
                |delay: LockDelay| delay.since <= self.applied && delay.duration <= LOCK_DELAY_MAX;
            ensure(delay.is_none_or(is_valid), "lock-delay")?;
            self.put_delay(&key, delay);
            ensure(self.lock(&key).is_some_and(|lock| self.is_valid(&key, lock)), "lock")?;
        }
        Ok(())
    }

    fn read_hold(&self, reader: &mut LongReader) -> Read<Hold> {
        let mode = reader.next(LockMode::read, "holder")?;
        let granted_at = self.read_applied_index(reader)?;
        let token = if self.level >= FENCING_LEVEL { reader.form("token")? } else { granted_at };
        ensure(token <= self.applied.saturating_add(self.token_offset), "token")?;
        Ok(Hold { mode, token, granted_at })
    }

    /// Checks the invariants of a lock: a writer is the only holder, no session waits for a free lock, and the key of a
    /// held lock exists.
    fn is_valid(&self, key: &Bytes, lock: &LockState) -> bool {
        let writers = lock.holders.iter().filter(|(_, hold)| hold.mode == LockMode::Write).count();
        (writers == 0 || lock.holders.len() == 1)
            && lock.next_position().is_none()
            && (lock.holders.is_empty() || self.nodes.contains_key(key))
    }

    fn read_replies(&mut self, reader: &mut LongReader) -> Read<()> {
        self.replies.sessionless = self.read_recent(reader, u128::read)?;
        for _ in 0..reader.count(SESSIONS_MAX + SESSIONLESS_MAX, "clients")? {
            let id = reader.form("client")?;
            let is_session = self.sessions.contains_key(&SessionId(id));
            let is_sessionless = self.replies.sessionless.all().contains_key(&id);
            let is_ascending = is_ascending(self.replies.clients.last_key_value(), &id);
            ensure(is_ascending && is_session != is_sessionless, "client")?;
            let mut client = ClientReplies::new(reader.form("done")?);
            for _ in 0..reader.count(UNACKNOWLEDGED_MAX, "stored replies")? {
                let (number, outcome) = reader.next(<(u64, Outcome)>::read, "stored reply")?;
                let is_ascending = self::is_ascending(client.stored.last_key_value(), &number);
                ensure(is_ascending && number > client.done, "number")?;
                self.bytes += client.add(number, outcome);
            }
            self.replies.clients.insert(id, client.into());
        }
        let mut sessionless = self.replies.sessionless.all().iter();
        ensure(
            sessionless.all(|(id, _)| self.replies.clients.contains_key(id)),
            "clients without a session",
        )
    }

    /// Reads an index, which must not be after the last applied entry.
    fn read_applied_index(&self, reader: &mut LongReader) -> Read<u64> {
        let index = reader.form("index")?;
        ensure(index <= self.applied, "index")?;
        Ok(index)
    }

    fn read_recent<K: Ord + Clone, const MAX: usize>(
        &self,
        reader: &mut LongReader,
        read: impl Fn(&mut Reader<'_>, &'static str) -> Read<K>,
    ) -> Read<RecentItems<K, MAX>> {
        let mut recent = RecentItems::starting_at(self.read_applied_index(reader)?);
        for _ in 0..reader.count(MAX, "recent items")? {
            let index = self.read_applied_index(reader)?;
            let item = reader.next(&read, "recent item")?;
            let is_ascending = recent.last().is_none_or(|last| *last < (index, item.clone()));
            let is_new = !recent.all().contains_key(&item);
            ensure(is_ascending && is_new && index >= recent.forgotten_until(), "recent item")?;
            recent.record(item, index);
        }
        Ok(recent)
    }
}

fn write_recent<K: Ord + Clone, const MAX: usize>(
    out: &mut Vec<u8>,
    recent: &RecentItems<K, MAX>,
    write: impl Fn(&K, &mut Vec<u8>),
) {
    out.put_u64(recent.forgotten_until());
    out.put_count(recent.all().len());
    for (index, item) in recent.by_age() {
        out.put_u64(*index);
        write(item, out);
    }
}

fn encode_piece(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

fn session((id, session): (SessionId, Arc<Session>)) -> Vec<u8> {
    encode_piece(|out| {
        SessionId::write(&id, out);
        SessionSpec::write(&session.spec, out);
        out.put_u64(session.created);
    })
}

fn node(key: &Bytes, node: &KeyNode) -> Vec<u8> {
    encode_piece(|out| {
        out.put_bytes(key);
        KeyNode::write(node, out);
    })
}

fn lock((key, lock): (Bytes, Arc<LockState>), level: usize) -> impl Iterator<Item = Vec<u8>> {
    let holders = encode_piece(|out| {
        out.put_bytes(&key);
        out.put_count(lock.holders.len());
        for (id, hold) in lock.holders.iter() {
            SessionId::write(id, out);
            LockMode::write(&hold.mode, out);
            out.put_u64(hold.granted_at);
            if level >= FENCING_LEVEL {
                out.put_u64(hold.token);
            }
        }
        out.put_count(lock.queue.len());
    });
    let queue =
        lock.queue.clone().into_iter().map(|position| to_bytes::<(u64, LockRequest)>(&position));
    once(holders).chain(queue).chain(once(to_bytes::<Option<LockDelay>>(&lock.delay)))
}

fn client((id, client): (u128, Arc<ClientReplies>)) -> impl Iterator<Item = Vec<u8>> {
    let start = encode_piece(|out| {
        out.put_u128(id);
        out.put_u64(client.done);
        out.put_count(client.stored.len());
    });
    once(start).chain(
        Arc::unwrap_or_clone(client)
            .stored
            .into_iter()
            .map(|answer| to_bytes::<(u64, Outcome)>(&answer)),
    )
}

fn is_ascending<K: Ord, V>(last: Option<(&K, V)>, next: &K) -> bool {
    last.is_none_or(|(last, _)| last < next)
}
