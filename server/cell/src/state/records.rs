//! The keys and values in the replicated state, and the operations that read them.

use core::cmp::Ordering;

use bytes::Bytes;
use kv_cow_map::Versioned;

use super::State;
use super::lock_state::LockState;
use crate::command::{
    Answer, Condition, LockMode, Op, Outcome, Record, Refusal, SessionId, Token, check,
};

/// Maximum size in bytes of all records in the result of a transaction.
pub(super) const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Value and metadata of a key, as in [`Record`].
#[derive(Clone, Debug, PartialEq)]
pub(super) struct KeyNode {
    pub(super) value: Bytes,
    pub(super) flags: u64,
    pub(super) created: u64,
    pub(super) modified: u64,
    pub(super) lock_count: u64,
    pub(super) owner: Option<SessionId>,
}

impl Versioned for KeyNode {
    fn changed_at(&self) -> u64 {
        self.modified
    }
}

/// Returns a comparator that says whether a key sorts before, within or after the keys with this prefix.
fn prefix_range(prefix: &[u8]) -> impl Fn(&Bytes) -> Ordering + Copy {
    move |key| if key.starts_with(prefix) { Ordering::Equal } else { (**key).cmp(prefix) }
}

impl KeyNode {
    pub(super) const fn new(created: u64) -> Self {
        let value = Bytes::new();
        Self { value, flags: 0, created, modified: created, lock_count: 0, owner: None }
    }

    pub(super) fn record(&self, key: &Bytes, lock: Option<&LockState>) -> Record {
        let holders = lock.map(|lock| lock.holders.iter().map(|(&id, hold)| (id, hold.token)));
        Record {
            key: key.clone(),
            value: self.value.clone(),
            flags: self.flags,
            created: self.created,
            modified: self.modified,
            lock_count: self.lock_count,
            lock: lock.and_then(LockState::mode),
            holders: holders.into_iter().flatten().collect(),
            waiting: lock.map_or(0, |lock| lock.queue.len()),
            owner: self.owner,
        }
    }
}

impl State {
    /// All keys with this prefix, in order.
    fn with_prefix<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a Bytes, &'a KeyNode)> {
        self.nodes.iter_from(prefix).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the present record of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Record> {
        let (key, node) = self.nodes.get_key_value(key)?;
        Some(node.record(key, self.lock(key)))
    }

    /// Returns the records of all keys with this prefix, in order.
    pub fn list<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = Record> + 'a {
        self.with_prefix(prefix).map(|(key, node)| node.record(key, self.lock(key)))
    }

    /// Returns the number of keys.
    pub(crate) const fn key_count(&self) -> usize {
        self.nodes.len()
    }

    /// Estimates the length in bytes of a backup, which has the values in base64.
    pub(crate) fn estimate_backup_len(&self) -> usize {
        /// Bytes by which a key's overhead in memory exceeds its overhead in a backup.
        const MEMORY_ONLY: usize = 208;
        self.bytes().saturating_sub(MEMORY_ONLY * self.nodes.len()) / 3 * 4
    }

    /// Returns all keys in order, for a backup. The `owner` of a record is any session whose end would delete the key.
    pub(crate) fn into_backup(self) -> impl Iterator<Item = Record> {
        let Self { nodes, locks, sessions, .. } = self;
        nodes.map_into_iter(move |key, node| {
            let record = node.record(key, locks.get(key).map(|lock| &**lock));
            let writer = record.holders.first().filter(|_| record.lock == Some(LockMode::Write));
            let deletes =
                |id: &SessionId| sessions.get(id).is_some_and(|it| it.spec.deletes_locked);
            let owner = record.owner.or(writer.map(|&(id, _)| id).filter(deletes));
            Record { owner, ..record }
        })
    }

    /// Returns the names of all keys with this prefix, in order.
    pub fn keys<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Bytes> + 'a {
        self.with_prefix(prefix).map(|(key, _)| key)
    }

    /// Returns the names of all keys from `first` on, in order.
    pub(crate) fn keys_from<'a>(
        &'a self,
        first: &[u8],
    ) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.nodes.iter_from(first).map(|(key, _)| key)
    }

    /// Returns the index of the last change or deletion of any key with this prefix.
    ///
    /// The result is an upper bound, and may rise without a change when old tombstones are discarded. To detect a
    /// change, compare it with the value of [`applied`](Self::applied) at your last read, not with an earlier result.
    #[must_use]
    pub fn changed_at(&self, prefix: &[u8]) -> u64 {
        let changed = self.nodes.changed_at(prefix_range(prefix));
        let deleted = self.deletions.all().changed_at(prefix_range(prefix));
        changed.max(deleted).max(self.deletions.forgotten_until())
    }

    /// Returns the index up to which tombstones of deleted keys have been discarded; 0 if none have.
    pub(crate) const fn tombstone_horizon(&self) -> u64 {
        self.deletions.forgotten_until()
    }

    /// Checks cheaply whether `other` has the same keys and locks under this prefix. `true` is reliable, but `false`
    /// may be returned even if they are equal.
    pub(crate) fn is_same_below(&self, other: &Self, prefix: &[u8]) -> bool {
        self.nodes.is_same_within(&other.nodes, prefix_range(prefix))
            && self.locks.is_same_within(&other.locks, prefix_range(prefix))
    }

    /// Returns the fencing token of a session that holds the lock of a key.
    pub(crate) fn token(&self, key: &[u8], session: SessionId) -> Option<Token> {
        self.lock(key)?.holders.get(&session).map(|hold| hold.token)
    }

    /// Returns the lock of a key; `None` if it is free and nobody waits.
    pub(super) fn lock(&self, key: &[u8]) -> Option<&LockState> {
        self.locks.get(key).map(|lock| &**lock)
    }

    /// Returns the index of the last change or deletion of a key. For a missing key, this is an upper bound, as with
    /// [`changed_at`](Self::changed_at).
    #[must_use]
    pub fn key_changed_at(&self, key: &[u8]) -> u64 {
        let changed = self.nodes.get(key).map(|node| node.modified);
        let deleted = || self.deletions.all().get(key).copied();
        changed.or_else(deleted).unwrap_or_else(|| self.deletions.forgotten_until())
    }

    /// Executes a read-only transaction, which needs no log entry. Returns `None` if any step would write.
    #[must_use]
    pub fn read(&self, ops: &[Op]) -> Option<Outcome> {
        let mut budget = ANSWER_BYTES_MAX;
        let answers =
            ops.iter().map(|op| self.read_step(op, &mut budget)).collect::<Option<Vec<_>>>()?;
        Some(combine(answers))
    }

    /// Executes a read-only step, or returns `None` if the step would write. `budget` is the number of bytes by which
    /// the reply may still grow.
    pub(super) fn read_step(&self, op: &Op, budget: &mut usize) -> Option<Result<Answer, Refusal>> {
        Some(match op {
            Op::Get(key) => records_answer(self.get(key).into_iter(), budget),
            Op::List(prefix) => records_answer(self.list(prefix), budget),
            Op::Check(key, condition) => self.check(key, *condition).map(|()| Answer::Ok),
            Op::CheckSession(id) => self.check_session(*id).map(|()| Answer::Ok),
            Op::Set { .. }
            | Op::Delete(..)
            | Op::DeleteTree(_)
            | Op::Acquire { .. }
            | Op::Release { .. } => return None,
        })
    }

    pub(super) fn check_session(&self, id: SessionId) -> Result<(), Refusal> {
        if self.sessions.contains_key(&id) { Ok(()) } else { Err(Refusal::NoSession) }
    }

    pub(super) fn check(&self, key: &Bytes, condition: Condition) -> Result<(), Refusal> {
        let lock = || self.lock(key);
        let (holds, refusal) = match condition {
            Condition::Always => (true, Refusal::Changed),
            Condition::Absent => (!self.nodes.contains_key(key), Refusal::Changed),
            Condition::Present => (self.nodes.contains_key(key), Refusal::Changed),
            Condition::Modified(index) => {
                (self.nodes.get(key).is_some_and(|node| node.modified == index), Refusal::Changed)
            }
            Condition::HeldBy(session) => {
                (lock().is_some_and(|lock| lock.holders.contains_key(&session)), Refusal::NotHeld)
            }
            Condition::Token(token) => {
                let is_held =
                    |lock: &LockState| lock.holders.iter().any(|(_, hold)| hold.token == token);
                (lock().is_some_and(is_held), Refusal::NotHeld)
            }
        };
        if holds { Ok(()) } else { Err(refusal) }
    }
}

/// Combines the results of all steps. If any have failed, the outcome lists them.
pub(super) fn combine(answers: impl IntoIterator<Item = Result<Answer, Refusal>>) -> Outcome {
    let mut done = Vec::new();
    let mut refusals = Vec::new();
    for (position, answer) in answers.into_iter().enumerate() {
        match answer {
            Ok(answer) => done.push(answer),
            Err(refusal) => refusals.push((position, refusal)),
        }
    }
    if refusals.is_empty() { Outcome::Done(done) } else { Outcome::Refused(refusals) }
}

/// Creates an answer with records, unless they exceed the budget.
pub(super) fn records_answer(
    records: impl Iterator<Item = Record>,
    budget: &mut usize,
) -> Result<Answer, Refusal> {
    let with_room = records.map(|record| {
        *budget =
            budget.checked_sub(record.bytes()).ok_or(Refusal::TooMuch(check::ANSWER_BYTES))?;
        Ok(record)
    });
    with_room.collect::<Result<_, _>>().map(Answer::Records)
}

impl Record {
    /// Estimates the record's memory in bytes. All versions must use this formula, because it decides whether a
    /// transaction exceeds its limit.
    pub(super) const fn bytes(&self) -> usize {
        256 + self.key.len() + self.value.len() + 32 * self.holders.len()
    }
}
