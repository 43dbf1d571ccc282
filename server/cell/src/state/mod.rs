//! The replicated state machine of a cell: keys, locks, sessions and Redis data.
//!
//! Applying a log entry is deterministic, so the same log produces the same state and the same results on every server.
//!
//! | module | content |
//! |---|---|
//! | `records` | keys with values, and reads |
//! | `steps` | steps of a transaction |
//! | `lock_state`, `locks` | holders, queue and lock-delay of a lock; acquiring and releasing |
//! | `sessions` | opening and ending of sessions |
//! | `data` | data of Redis clients |
//! | `scripts` | Lua scripts of Redis clients |
//! | `replies` | stored replies, which deduplicate retries |
//! | `change` | atomic changes by an entry |
//! | `recent` | bounded sets of tombstones for deleted keys and ended sessions |
//! | `relocation` | indexes and fencing tokens of a cell that replaces a lost one |
//! | `snapshot` | encoding of a whole state |

mod change;
mod data;
mod lock_state;
mod locks;
mod recent;
mod records;
mod relocation;
mod replies;
mod scripts;
mod sessions;
mod snapshot;
mod steps;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kv_cow_map::SharedMap;

use self::change::EntryUpdate;
pub(crate) use self::data::{RedisData, read_writes};
use self::lock_state::LockState;
use self::recent::RecentItems;
use self::records::KeyNode;
use self::replies::Replies;
pub use self::sessions::Session;
pub(crate) use self::snapshot::NEWER;
use crate::command::{Answer, Command, Ending, Entry, Event, Outcome, SessionId, Ticket, Timer};

/// Maximum number of ended sessions that the state remembers.
const ENDED_MAX: usize = 65_536;
/// Maximum number of tombstones for deleted keys. Blocking queries use them to find the index of a deletion.
const DELETIONS_MAX: usize = 16_384;

/// The replicated state of a cell.
///
/// The state depends only on the log, never on a clock or on random numbers. Cloning is cheap at any size, because
/// clones share all unchanged data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    applied: u64,
    /// Version of the log format in use. All servers of the cell support this version.
    level: usize,
    /// Difference between a new fencing token and the index of the entry that grants it.
    token_offset: u64,
    nodes: SharedMap<Bytes, KeyNode>,
    locks: SharedMap<Bytes, Arc<LockState>>,
    sessions: SharedMap<SessionId, Arc<Session>>,
    sessions_changed_at: u64,
    /// IDs of recently ended sessions, so that delayed requests from those sessions can be rejected.
    ended_sessions: RecentItems<SessionId, ENDED_MAX>,
    /// Deleted keys, with the index of the entry that deleted each.
    deletions: RecentItems<Bytes, DELETIONS_MAX>,
    replies: Replies,
    data: RedisData,
    /// Approximate memory in bytes, without the Redis data.
    bytes: usize,
}

/// Statistics on the size of a state, excluding the Redis data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// Approximate memory of keys, locks and sessions.
    pub(crate) bytes: usize,
    /// Limit of `bytes`, beyond which writes are refused.
    pub(crate) max_bytes: usize,
    pub(crate) sessions: usize,
    pub(crate) held_locks: usize,
    /// Number of requests in the queues of all locks.
    pub(crate) lock_waiters: usize,
}

impl State {
    /// Creates the initial state of a cell. `level` is the version of the log that all its servers support.
    pub(crate) fn new(level: usize) -> Self {
        Self { level, ..Self::default() }
    }

    /// Applies an entry, and appends its effects to `events`.
    ///
    /// If `index` has already been applied, this does nothing and returns [`Outcome::Forgotten`].
    pub fn apply(&mut self, index: u64, entry: &Entry, events: &mut Vec<Event>) -> Outcome {
        if index <= self.applied {
            return Outcome::Forgotten;
        }
        self.applied = index;
        let Some(ticket) = &entry.ticket else {
            return self.execute(&entry.command, None, events);
        };
        if let Some(outcome) = self.find_reply(ticket) {
            return outcome;
        }
        if let Command::Dated { after, .. } = entry.command
            && !self.remembers_replies_after(after)
        {
            return Outcome::Forgotten;
        }
        let outcome = self.execute(&entry.command, Some(ticket), events);
        self.store_reply(ticket, &outcome);
        outcome
    }

    fn execute(
        &mut self,
        command: &Command,
        ticket: Option<&Ticket>,
        events: &mut Vec<Event>,
    ) -> Outcome {
        if let Err(refusal) = command.check() {
            return Outcome::Refused(vec![(0, refusal)]);
        }
        let (index, reply_budget) = (self.applied, self.reply_budget(ticket));
        let mut change = EntryUpdate::new(self, index, reply_budget);
        let outcome = match command {
            Command::Dated { command, .. } => return self.execute(command, ticket, events),
            Command::Txn(ops) => {
                let outcome = change.txn(ops);
                if !matches!(outcome, Outcome::Done(_)) {
                    change.roll_back();
                    return outcome;
                }
                outcome
            }
            Command::OpenSession(id, spec) => change.open_session(*id, spec),
            Command::EndSession(id, ending) => change.end_session(*id, *ending),
            Command::StopWaiting { key, session } => change.leave_queue(key, *session),
            Command::TimerExpired(timer) => {
                change.on_timer_expired(timer);
                Outcome::Done(Vec::new())
            }
            Command::RaiseVersion(level) => {
                change.state.level = change.state.level.max(*level);
                Outcome::Done(Vec::new())
            }
            Command::RedisWrites(writes) => {
                change.state.apply_writes(writes, None);
                Outcome::Done(Vec::new())
            }
            Command::StoreScript(script) => {
                change.state.data.scripts.store(script.as_ref());
                Outcome::Done(Vec::new())
            }
            Command::RaiseTokens(floor) => {
                change.state.raise_tokens(*floor);
                Outcome::Done(Vec::new())
            }
            Command::ClockLag(lag_ms) => {
                change.state.data.lag_ms = Some(*lag_ms);
                Outcome::Done(Vec::new())
            }
        };
        change.finish(events);
        outcome
    }

    /// Index of the last applied entry. The log may have further entries.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// Present version of the log: see [`LEVEL`](crate::command::LEVEL).
    #[must_use]
    pub const fn level(&self) -> usize {
        self.level
    }

    /// Approximate memory in bytes, with the Redis data.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.data.dataset.bytes()
    }

    /// Computes the statistics. This iterates over all locks.
    pub(crate) fn usage(&self) -> Usage {
        Usage {
            bytes: self.bytes,
            max_bytes: change::BYTES_MAX,
            sessions: self.sessions.len(),
            held_locks: self.locks.values().filter(|lock| !lock.holders.is_empty()).count(),
            lock_waiters: self.locks.values().map(|lock| lock.queue.len()).sum(),
        }
    }

    /// All running timers, with their full duration. A new leader restarts them.
    #[must_use]
    pub fn timers(&self) -> Vec<(Timer, Duration)> {
        let sessions = self.sessions.iter().filter_map(|(&id, session)| {
            let ttl = session.spec.ttl?;
            Some((Timer::Session(id), ttl))
        });
        let delays = self.locks.iter().filter_map(|(key, lock)| {
            let delay = lock.delay?;
            Some((Timer::LockDelay { key: key.clone(), since: delay.since }, delay.duration))
        });
        sessions.chain(delays).collect()
    }
}

impl EntryUpdate<'_> {
    /// Removes a session from a lock's queue. If the session was granted the lock in the meantime, it keeps the lock,
    /// and the outcome contains the fencing token.
    fn leave_queue(&mut self, key: &Bytes, id: SessionId) -> Outcome {
        let position = self.state.sessions.get(&id).and_then(|session| session.waits.get(key));
        if let Some(&position) = position {
            self.put_request(key, position, None);
            self.freed.insert(key.clone());
        }
        let hold = self.state.lock(key).and_then(|lock| lock.holders.get(&id));
        Outcome::Done(hold.map(|hold| Answer::Granted(hold.token)).into_iter().collect())
    }

    /// Handles an expired timer. Ignores cancelled timers.
    fn on_timer_expired(&mut self, timer: &Timer) {
        match timer {
            Timer::Session(id) => {
                let session = self.state.sessions.get(id);
                if session.is_some_and(|session| session.spec.ttl.is_some()) {
                    self.end_session(*id, Ending::Expired);
                }
            }
            Timer::LockDelay { key, since } => self.end_delay(key, *since),
        }
    }
}
