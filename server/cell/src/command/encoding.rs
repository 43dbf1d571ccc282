//! Binary encoding of log entries and of stored replies.
//!
//! New versions must be able to read old data. Never change the number or the fields of a variant. Add a variant with a
//! new number instead.

use core::time::Duration;

use rumormill::codec::{Malformed, Reader};

use super::{
    Answer, BatchReply, Command, Condition, Ending, Entry, HOLDERS_MAX, KEY_MAX, LEVEL, LockMode,
    NAME_MAX, OPS_MAX, Op, Outcome, Record, RedisWrites, Refusal, SCRIPT_MAX, SessionId,
    SessionSpec, Ticket, Timer, VALUE_MAX, check,
};
use crate::form::{Count, Form, List, Read, UpTo, ensure, form};

/// First byte of each entry.
const VERSION: u8 = 1;

pub(crate) type Key = UpTo<KEY_MAX>;
pub(crate) type Value = UpTo<VALUE_MAX>;
pub(crate) type Script = UpTo<SCRIPT_MAX>;
type Name = UpTo<NAME_MAX>;

impl Entry {
    /// Appends the encoded entry.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        Self::write(self, out);
    }

    /// Decodes an entry.
    ///
    /// # Errors
    ///
    /// [`Malformed`] for invalid bytes, and for lengths that [`Command::check`] refuses.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("entry's version")? != VERSION {
            return Err(Malformed("entry's version"));
        }
        let entry = Self::read(&mut reader, "entry")?;
        reader.end("entry's end")?;
        Ok(entry)
    }
}

form!(
    impl struct Entry {
        ticket: Option<Ticket>,
        command: Command,
    }
);

form!(
    impl struct Ticket {
        asker: u128,
        number: u64,
        done: u64,
    }
);

form!(impl enum Command {
    0 => Txn(steps: List<Op, OPS_MAX>),
    1 => OpenSession(session: SessionId, spec: SessionSpec),
    2 => EndSession(session: SessionId, ending: Ending),
    3 => StopWaiting { key: Key, session: SessionId },
    4 => TimerExpired(timer: Timer),
    5 => RaiseVersion(level: Count<LEVEL>),
    6 => RedisWrites(wrote: RedisWrites),
    7 => StoreScript(script: Option<Script>),
    8 => Dated { after: u64, command: DatedCommand },
    9 => RaiseTokens(floor: u64),
    10 => ClockLag(lag_ms: i64),
});

/// The command inside [`Command::Dated`].
struct DatedCommand;

impl Form<Box<Command>> for DatedCommand {
    fn write(value: &Box<Command>, out: &mut Vec<u8>) {
        <Command as Form>::write(value, out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Box<Command>> {
        // Only `Txn` and `OpenSession` may follow. Deeply nested commands would otherwise overflow the stack.
        ensure(matches!(reader.clone().u8(what)?, 0 | 1), what)?;
        <Command as Form>::read(reader, what).map(Box::new)
    }
}

form!(impl enum Op {
    0 => Get(key: Key),
    1 => List(prefix: Key),
    2 => Check(key: Key, condition: Condition),
    3 => CheckSession(session: SessionId),
    4 => Set {
        key: Key,
        value: Value,
        flags: Option<u64>,
        condition: Condition,
        owner: Option<SessionId>,
    },
    5 => Delete(key: Key, condition: Condition),
    6 => DeleteTree(prefix: Key),
    7 => Acquire {
        key: Key,
        session: SessionId,
        mode: LockMode,
        waits: bool,
        value: Option<Value>,
        flags: Option<u64>,
    },
    8 => Release { key: Key, session: SessionId, value: Option<Value>, flags: Option<u64> },
});

form!(impl enum Condition {
    0 => Always,
    1 => Absent,
    2 => Present,
    3 => Modified(index: u64),
    4 => HeldBy(session: SessionId),
    5 => Token(token: u64),
});

form!(impl struct SessionId(u128));

form!(
    impl struct SessionSpec {
        name: Name,
        node: Name,
        ends_with_node: bool,
        ttl: Option<Duration>,
        lock_delay: Duration,
        deletes_locked: bool,
    }
);

form!(impl enum Ending { 0 => Closed, 1 => Expired, 2 => NodeGone });

form!(impl enum LockMode { 0 => Read, 1 => Write });

form!(impl enum Timer {
    0 => Session(session: SessionId),
    1 => LockDelay { key: Key, since: u64 },
});

impl Outcome {
    /// Appends the encoded outcome, which the leader sends to the server that forwarded the request.
    pub fn encode(&self, out: &mut Vec<u8>) {
        Self::write(self, out);
    }

    /// Decodes an outcome, and leaves the bytes after it in the reader.
    ///
    /// # Errors
    ///
    /// [`Malformed`] for invalid bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Self::read(reader, "outcome")
    }
}

form!(impl enum Outcome {
    0 => Done(answers: List<Answer, OPS_MAX>),
    1 => Refused(refusals: List<(Count<OPS_MAX>, Refusal), OPS_MAX>),
    2 => Forgotten,
    3 => BatchReply(said: BatchReply),
});

form!(impl enum Answer {
    0 => Ok,
    1 => Waits,
    2 => Granted(token: u64),
    3 => Records(records: List<Record, { usize::MAX }>),
});

form!(
    impl struct Record {
        key: Key,
        value: Value,
        flags: u64,
        created: u64,
        modified: u64,
        lock_count: u64,
        lock: Option<LockMode>,
        holders: List<(SessionId, u64), HOLDERS_MAX>,
        waiting: Count<{ usize::MAX }>,
        owner: Option<SessionId>,
    }
);

form!(impl enum Refusal {
    0 => Changed,
    1 => Locked,
    2 => NotHeld,
    3 => NoSession,
    4 => SessionExists,
    5 => TakenTwice,
    6 => TooMuch(limit: Limit),
});

/// A text of [`check::LIMITS`], encoded by its position there.
struct Limit;

impl Form<&'static str> for Limit {
    fn write(value: &&'static str, out: &mut Vec<u8>) {
        let known = check::LIMITS.iter().position(|known| known == value).unwrap_or_default();
        Count::<0>::write(&known, out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<&'static str> {
        Ok(check::LIMITS[reader.count(check::LIMITS.len() - 1, what)?])
    }
}
