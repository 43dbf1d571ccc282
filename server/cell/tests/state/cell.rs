//! A cell of one server without a disk, and requests in short.

use core::time::Duration;

use bytes::Bytes;
use rumormill_coord::command::{
    Answer, Command, Condition, Entry, Event, LockMode, Op, Outcome, Record, Refusal, SessionId,
    SessionSpec, Ticket, Token,
};
use rumormill_coord::state::State;

#[derive(Clone, Debug, Default)]
pub(crate) struct Cell {
    pub(crate) state: State,
    pub(crate) log: Vec<Entry>,
    /// Of the last entry.
    pub(crate) events: Vec<Event>,
}

impl Cell {
    /// A cell with these sessions.
    pub(crate) fn with(ids: impl IntoIterator<Item = u128>) -> Self {
        let mut cell = Self::default();
        for id in ids {
            cell.open(id, spec());
        }
        cell
    }

    /// One more entry of the log. Its bytes say the same.
    pub(crate) fn ask(&mut self, ticket: Option<Ticket>, command: Command) -> Outcome {
        let entry = Entry { ticket, command };
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        assert_eq!(Entry::decode(&bytes).as_ref(), Ok(&entry));
        self.log.push(entry);
        self.events.clear();
        self.state.apply(self.log.len() as u64, &self.log[self.log.len() - 1], &mut self.events)
    }

    pub(crate) fn run(&mut self, command: Command) -> Outcome {
        self.ask(None, command)
    }

    pub(crate) fn open(&mut self, id: u128, spec: SessionSpec) {
        let outcome = self.run(Command::OpenSession(SessionId(id), spec));
        assert_eq!(outcome, Outcome::Done(vec![]));
    }

    pub(crate) fn txn(&mut self, ops: impl Into<Vec<Op>>) -> Outcome {
        self.run(Command::Txn(ops.into()))
    }

    /// Returns the result of a transaction with a single step.
    pub(crate) fn one(&mut self, op: Op) -> Result<Answer, Refusal> {
        only(self.txn([op]))
    }

    pub(crate) fn value(&self, key: &str) -> Option<Bytes> {
        self.state.get(key.as_bytes()).map(|record| record.value)
    }

    pub(crate) fn record(&self, key: &str) -> Record {
        self.state.get(key.as_bytes()).unwrap()
    }

    /// Returns the holders of a key's lock.
    pub(crate) fn holders(&self, key: &str) -> Vec<u128> {
        let record = self.state.get(key.as_bytes());
        let holders = record.map(|record| record.holders).unwrap_or_default();
        holders.into_iter().map(|(session, _)| session.0).collect()
    }

    /// Returns the queued sessions that the last entry granted a lock.
    pub(crate) fn granted(&self) -> Vec<(u128, Token)> {
        let granted = self.events.iter().filter_map(|event| match event {
            Event::Granted { session, token, .. } => Some((session.0, *token)),
            _ => None,
        });
        granted.collect()
    }
}

pub(crate) fn only(outcome: Outcome) -> Result<Answer, Refusal> {
    match outcome {
        Outcome::Done(mut answers) if answers.len() == 1 => Ok(answers.remove(0)),
        Outcome::Refused(refusals) if refusals.len() == 1 => Err(refusals[0].1),
        other => panic!("not one answer: {other:?}"),
    }
}

/// A session without a lock-delay that lives until it is ended.
pub(crate) fn spec() -> SessionSpec {
    SessionSpec {
        name: Bytes::from_static(b"worker"),
        node: Bytes::from_static(b"node-1"),
        ends_with_node: true,
        ttl: None,
        lock_delay: Duration::ZERO,
        deletes_locked: false,
    }
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn get(key: &str) -> Op {
    Op::Get(bytes(key))
}

pub(crate) fn set(key: &str, value: &str) -> Op {
    set_if(key, value, Condition::Always)
}

pub(crate) fn set_if(key: &str, value: &str, condition: Condition) -> Op {
    Op::Set { key: bytes(key), value: bytes(value), flags: None, condition, owner: None }
}

pub(crate) fn delete(key: &str) -> Op {
    Op::Delete(bytes(key), Condition::Always)
}

/// Acquires a lock or joins its queue.
pub(crate) fn try_lock(key: &str, id: u128, mode: LockMode) -> Op {
    acquire(key, id, mode, false, None)
}

/// Takes a lock or joins the queue.
pub(crate) fn lock(key: &str, id: u128, mode: LockMode) -> Op {
    acquire(key, id, mode, true, None)
}

pub(crate) fn acquire(key: &str, id: u128, mode: LockMode, waits: bool, value: Option<&str>) -> Op {
    let (key, session, value) = (bytes(key), SessionId(id), value.map(bytes));
    Op::Acquire { key, session, mode, waits, value, flags: None }
}

pub(crate) fn release(key: &str, id: u128) -> Op {
    Op::Release { key: bytes(key), session: SessionId(id), value: None, flags: None }
}
