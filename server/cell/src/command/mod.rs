//! The commands of a cell's replicated state machine, and their results.
//!
//! Each [`Entry`] of the Raft log holds one command. Every server applies it once, and gets the same result.

// To add a kind of entry to a cell's log:
//
// 1. Add a variant for the new entry in this file.
// 2. Increase `LEVEL`, unless it is already higher than in the last release.
// 3. Give the entry an unused number in `encoding.rs`, and define its limits and its level in `check.rs`.
// 4. Apply the entry to the state in `server/cell/src/state/`.
//
// During an upgrade, old and new servers share one Raft log. A new server must therefore never send anything that the
// old servers cannot read (`docs/design/cell.md#versions`). To ensure this, the log format has a version number, which
// is called its *level*. The cell uses a new kind of entry only when all servers support the level of that entry.
//
// If you change the meaning of an existing entry, or add a message between servers, make the new behaviour depend on
// the state's `level`.
//
// Data that is stored with every entry, such as a checksum, is written and read in `server/cell/src/cell/storage.rs`.
// The tests in `server/cell/src/disk/formats.rs` check that the data directories of earlier releases still open.

mod batch;
pub(crate) mod check;
pub(crate) mod encoding;
mod runner;
mod session_id;
mod watched;

use core::time::Duration;

use bytes::Bytes;
pub(crate) use kv_common::tickets::RequestId;
pub use kv_common::tickets::Ticket;
use thiserror::Error;

pub(crate) use self::batch::{
    ANSWERS_MAX, BatchRequest, BlockedState, KEY_WAITERS_MAX, KeyWaiters, STORED_ELEMENT_MAX,
    STORED_REPLY_MAX, WRITES_MAX, ahead_ms,
};
pub use self::batch::{Batch, BatchReply, BatchStep, End, STEPS_MAX, WATCHED_MAX, Watched};
pub use self::runner::Runner;
pub(crate) use self::runner::{APPLY_WRITES, COUNT_SUBSCRIBERS, LIST_BLOCKED, RUN_RESTRICTED};
pub(crate) use self::watched::encode_watched;

/// Highest *level* (version of the log format) that this program supports.
///
/// Raise this number to add a command, increase a limit or change a command's behaviour. The new behaviour must apply
/// only once the cell has reached that level. [`Command::level`] returns the level that a command needs.
///
/// Servers announce their supported level by gossip. When all servers support a higher level, the leader raises the
/// cell's level with a log entry.
pub const LEVEL: usize = 5;
/// Lowest level at which a cell serves Redis clients.
pub const REDIS_LEVEL: usize = 2;
/// Level at which the leader [upgrades](rumormill_redis::data::upgrade) the Redis data to the format that supports
/// function libraries.
pub const FUNCTIONS_LEVEL: usize = 3;
/// Lowest level that allows [`Command::Dated`], and thus lets nodes retry writes.
pub const DATED_LEVEL: usize = 4;
/// Lowest level that allows [`Command::RaiseTokens`] and [`Command::ClockLag`], and at which the deletion of a locked key
/// starts a lock-delay.
pub const FENCING_LEVEL: usize = 5;

/// Maximum length of a key in bytes.
pub const KEY_MAX: usize = 1_024;
/// Maximum length of a value in bytes.
pub const VALUE_MAX: usize = 512 << 10;
/// Maximum number of steps in a transaction. Consul allows 128 operations, some of which take two steps here.
pub const OPS_MAX: usize = 256;
/// Maximum total size in bytes of the keys and values in a transaction. This fits one key and value of maximum length.
pub const TXN_BYTES_MAX: usize = VALUE_MAX + KEY_MAX;
/// Maximum number of sessions that hold one lock for reading.
pub const HOLDERS_MAX: usize = 10_000;
/// Maximum length in bytes of a Lua script that the cell stores.
pub const SCRIPT_MAX: usize = 128 << 10;
/// Maximum length in bytes of the name of a session, and of the node that it is bound to.
pub const NAME_MAX: usize = 255;
/// Maximum time to live of a session, as in Consul.
pub const TTL_MAX: Duration = Duration::from_secs(86_400);
/// Maximum lock-delay.
pub const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
/// Highest value to which the fencing tokens can be raised: the Unix time of the year 2112 in microseconds. As many tokens
/// again fit below 2⁵³, where clients that parse numbers as floats lose precision.
pub const TOKEN_FLOOR_MAX: Token = 1 << 52;

/// Random identifier of a client's session, chosen by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u128);

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Identifies the request for deduplication. Without a ticket, a retried request is applied again.
    pub ticket: Option<Ticket>,
    /// The command to apply.
    pub command: Command,
}

/// A change of the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Applies all steps in this order, or none.
    Txn(Vec<Op>),
    /// Opens a session. The ID of a session that has ended cannot be reused.
    OpenSession(SessionId, SessionSpec),
    /// Ends a session. Its locks pass to the next queued sessions, and its ephemeral keys are deleted. With
    /// [`deletes_locked`](SessionSpec::deletes_locked), the keys that it has locked for writing are deleted too.
    EndSession(SessionId, Ending),
    /// Removes a session from a lock's queue. If it was granted the lock meanwhile, the result has the fencing token.
    StopWaiting {
        /// The lock's key.
        key: Bytes,
        /// The waiting session.
        session: SessionId,
    },
    /// Reports that a timer started by [`Event::TimerSet`] has expired. Only the leader runs timers and proposes this.
    TimerExpired(Timer),
    /// Raises the version of the log. Proposed only by the leader, once all servers support the version.
    RaiseVersion(usize),
    /// Applies the writes of Redis commands that the leader has executed. Proposed only by the leader.
    RedisWrites(RedisWrites),
    /// Stores a Lua script, so that future leaders can run it. `None` deletes all scripts.
    StoreScript(Option<Bytes>),
    /// Applies a command, unless the state may have applied the entry's ticket before and has forgotten the reply. The
    /// outcome is then [`Outcome::Forgotten`]. A copy of this entry is therefore harmless, however late it arrives.
    Dated {
        /// An index that was committed before the first copy of the request was sent.
        after: u64,
        /// A transaction, or the opening of a session.
        command: Box<Self>,
    },
    /// Makes all later fencing tokens greater than this one, so that they exceed those of a cell that was lost.
    RaiseTokens(Token),
    /// Records by how many milliseconds the cell's clock is behind the leader's wall clock. Proposed only by the leader.
    ClockLag(i64),
}

/// Writes to the Redis data. Large writes are split over several entries and applied with the last entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisWrites {
    /// The cell's time from this entry on, in milliseconds since 1970.
    pub now_ms: u64,
    /// Set in the first part. Any incomplete writes that a failed leader left behind are discarded.
    pub begins: bool,
    /// Set in the last part, which applies the writes of all parts.
    pub ends: bool,
    /// The encoded writes, or a part of them.
    pub writes: Bytes,
    /// Replies to the requests that caused the writes, kept for retries.
    pub answers: Vec<(Ticket, BatchReply)>,
}

/// Options of a new session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionSpec {
    /// Name for display.
    pub name: Bytes,
    /// Member of the gossip cluster on which the client runs.
    pub node: Bytes,
    /// Whether the session ends when that member fails or leaves.
    pub ends_with_node: bool,
    /// Time without renewal after which the session expires. `None`: never.
    pub ttl: Option<Duration>,
    /// Time for which nobody can acquire the session's locks after it has expired. This gives the former holder time to
    /// finish operations that are still in progress.
    pub lock_delay: Duration,
    /// Whether ending the session deletes the keys that it has locked for writing, like Consul's `delete` behaviour.
    pub deletes_locked: bool,
}

/// Reason why a session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The client closed the session after finishing its work, so no lock-delay applies.
    Closed,
    /// Expired, or ended by an operator. Operations of its client may still be in progress, so the lock-delay applies.
    Expired,
    /// The client's node has failed or left.
    NodeGone,
}

/// A timer that the leader runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Time to live of a session since its last renewal.
    Session(SessionId),
    /// Lock-delay of a key.
    LockDelay {
        /// The lock's key.
        key: Bytes,
        /// Log index at which the holder lost the lock.
        since: u64,
    },
}

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Returns the key's record, if it exists.
    Get(Bytes),
    /// Returns the records of all keys with this prefix, in order.
    List(Bytes),
    /// Fails unless the key satisfies the condition.
    Check(Bytes, Condition),
    /// Fails unless the session is alive.
    CheckSession(SessionId),
    /// Stores a value.
    Set {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// Number for the client's own use. `None` keeps the present one.
        flags: Option<u64>,
        /// Precondition.
        condition: Condition,
        /// Session whose end deletes the key (an ephemeral key). `None` keeps the present owner.
        owner: Option<SessionId>,
    },
    /// Deletes a key and its lock. If sessions wait for the lock, the next session gets the lock, and the key is
    /// created again. Deleting a missing key succeeds, also under the condition `Modified`.
    ///
    /// A holder's lock-delay applies, unless this step or an earlier one checks that holder's [token](Condition::Token).
    Delete(Bytes, Condition),
    /// Deletes all keys with this prefix.
    DeleteTree(Bytes),
    /// Acquires a key's lock.
    ///
    /// A session that already holds the lock keeps its fencing token, and may use this step to change the value. A sole
    /// reader may upgrade to a write lock if no session is queued, and then gets a new token. A writer that requests a
    /// read lock keeps its write lock.
    Acquire {
        /// The key, created if missing.
        key: Bytes,
        /// Session that will hold the lock.
        session: SessionId,
        /// Shared or exclusive.
        mode: LockMode,
        /// Whether to join the queue if the lock is not available. Otherwise the step fails. A session that is already
        /// queued keeps its position, and this request replaces its earlier one.
        waits: bool,
        /// Value stored when the lock is granted. `None` keeps the present one.
        value: Option<Bytes>,
        /// Flags stored when the lock is granted. `None` keeps the current flags.
        flags: Option<u64>,
    },
    /// Releases a key's lock. Fails unless the session holds it.
    Release {
        /// The key.
        key: Bytes,
        /// The holder.
        session: SessionId,
        /// Value stored on release. `None` keeps the present one.
        value: Option<Bytes>,
        /// Flags stored on release. `None` keeps the current flags.
        flags: Option<u64>,
    },
}

/// Precondition of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// No condition.
    Always,
    /// The key does not exist.
    Absent,
    /// The key exists.
    Present,
    /// The key was last modified by the entry with this index.
    Modified(u64),
    /// The session holds the key's lock.
    HeldBy(SessionId),
    /// The key's lock is held with this fencing token. A protected resource can use this to validate a client's token.
    Token(u64),
}

/// Mode in which a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockMode {
    /// Exclusive.
    Write,
    /// Shared with other readers.
    Read,
}

/// Present state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Name of the key.
    pub key: Bytes,
    /// Value of the key.
    pub value: Bytes,
    /// Number for the client's own use.
    pub flags: u64,
    /// Index of the entry that created the key.
    pub created: u64,
    /// Modify index: the entry that last changed the key. Acquiring and releasing its lock count as changes.
    pub modified: u64,
    /// Number of times that the lock was acquired while it was free.
    pub lock_count: u64,
    /// Mode of the lock; `None` if free.
    pub lock: Option<LockMode>,
    /// Sessions that hold the lock, with their fencing tokens.
    pub holders: Vec<(SessionId, Token)>,
    /// Number of sessions in the queue for the lock.
    pub waiting: usize,
    /// Session whose end deletes the key.
    pub owner: Option<SessionId>,
}

/// A lock's fencing token: the index of the log entry that granted the lock, plus an offset that only
/// [grows](Command::RaiseTokens). Tokens therefore increase across all locks of the cell.
pub type Token = u64;

/// Result of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Success. A transaction has one answer per step, other commands have none, except `StopWaiting`.
    Done(Vec<Answer>),
    /// The command failed and changed nothing. Lists the position of each failed step with the reason.
    Refused(Vec<(usize, Refusal)>),
    /// The request is a stale duplicate and was ignored. It may have been applied earlier, but its reply is gone,
    /// because the client has acknowledged it or the client's session has ended. A [dated](Command::Dated) request also
    /// gets this outcome if it is older than a reply that the state has evicted.
    Forgotten,
    /// Reply to Redis commands, which were executed.
    BatchReply(BatchReply),
}

/// Result of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Result of `Get` and `List`. Also of `Set`: the stored record without its value.
    Records(Vec<Record>),
    /// Result of `Acquire`: the session holds the lock.
    Granted(Token),
    /// Result of `Acquire`: the session is in the queue. [`Event::Granted`] reports when it holds the lock.
    Waits,
    /// Success of all other steps.
    Ok,
}

/// Reason why a step failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The precondition does not hold.
    #[error("the key has changed")]
    Changed,
    /// Another session holds the lock, or a lock-delay is in effect.
    #[error("the lock is not free")]
    Locked,
    /// The session does not hold the lock.
    #[error("the session does not hold this lock")]
    NotHeld,
    /// The session has expired, was closed or never existed.
    #[error("the session has expired, was closed or never existed")]
    NoSession,
    /// A session with this ID exists already.
    #[error("there is a session with this id")]
    SessionExists,
    /// The transaction acquires the same lock more than once.
    #[error("a transaction can take a lock only once")]
    TakenTwice,
    /// A limit is exceeded. The text names it.
    #[error("{0}")]
    TooMuch(&'static str),
}

/// An effect of applying an entry. Events wake up watches, and start or stop the leader's timers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A key was created, changed, locked, released or deleted.
    Changed {
        /// The key.
        key: Bytes,
        /// Whether the key was deleted.
        is_deleted: bool,
    },
    /// A waiting session has acquired a lock.
    Granted {
        /// The lock's key.
        key: Bytes,
        /// The waiting session.
        session: SessionId,
        /// The fencing token.
        token: Token,
    },
    /// A session was opened.
    SessionOpened(SessionId),
    /// A session has expired or was closed.
    SessionEnded(SessionId, Ending),
    /// A timer was started: the leader proposes [`Command::TimerExpired`] after this time.
    TimerSet(Timer, Duration),
    /// A timer has expired or was cancelled.
    TimerGone(Timer),
}
