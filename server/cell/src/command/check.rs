//! Size limits for commands, which can be checked without looking at the state.
//!
//! A limit determines whether a log entry succeeds, so all servers of a cell must use the same limits. To change a
//! limit, raise [`LEVEL`](super::LEVEL), the version of the log format.

use bytes::Bytes;

use super::{
    Command, DATED_LEVEL, FENCING_LEVEL, KEY_MAX, LOCK_DELAY_MAX, NAME_MAX, OPS_MAX, Op,
    REDIS_LEVEL, Refusal, SCRIPT_MAX, SessionSpec, TOKEN_FLOOR_MAX, TTL_MAX, TXN_BYTES_MAX, Timer,
    VALUE_MAX,
};

/// All messages of [`Refusal::TooMuch`]. Snapshots store a message as its index in this list, so only append to it.
pub(crate) const LIMITS: [&str; 14] = [
    OTHER,
    KEY,
    VALUE,
    STEPS,
    TXN_BYTES,
    NAME,
    TTL,
    LOCK_DELAY,
    STATE_BYTES,
    SESSIONS,
    LINE,
    HOLDERS,
    UNANSWERED,
    ANSWER_BYTES,
];

const OTHER: &str = "longer or more than a limit allows";
const KEY: &str = "a key has at most 1 KiB";
const VALUE: &str = "this value is too large: it can have 512 KiB";
const STEPS: &str = "a transaction has at most 256 steps";
const TXN_BYTES: &str = "this transaction is too large: its keys and values can have 513 KiB";
const NAME: &str = "names of sessions and of their nodes have at most 255 bytes";
const TTL: &str = "a session's TTL is at most 24 hours";
const LOCK_DELAY: &str = "a lock-delay lasts at most a minute";
pub(crate) const STATE_BYTES: &str = "a cell holds at most 1 GiB";
pub(crate) const SESSIONS: &str = "a cell has at most 65536 sessions";
pub(crate) const LINE: &str = "at most 10000 wait for a lock";
pub(crate) const HOLDERS: &str = "at most 10000 read under a lock";
pub(crate) const UNANSWERED: &str = "an asker has at most 64 requests without an answer";
pub(crate) const ANSWER_BYTES: &str =
    "records that answer a transaction, or that an asker has not confirmed, have at most 8 MiB";

/// Limits of a transaction.
struct Limits {
    ops: usize,
    value: usize,
    bytes: usize,
}

const LIMITS_NOW: Limits = Limits { ops: OPS_MAX, value: VALUE_MAX, bytes: TXN_BYTES_MAX };
/// Limits in version 0 of the log.
const LIMITS_FIRST: Limits = Limits { ops: 128, value: 256 << 10, bytes: 512 << 10 };

impl Command {
    /// Lowest version of the log that allows this command.
    #[must_use]
    pub fn level(&self) -> usize {
        match self {
            Self::RaiseVersion(level) => *level,
            // No client may submit these commands. The leader creates them, and checks the version itself.
            Self::RedisWrites(_) | Self::ClockLag(_) => usize::MAX,
            Self::RaiseTokens(_) => FENCING_LEVEL,
            Self::StoreScript(_) => REDIS_LEVEL,
            Self::Dated { .. } => DATED_LEVEL,
            Self::Txn(ops) => usize::from(check_txn(ops, &LIMITS_FIRST).is_err()),
            Self::OpenSession(..)
            | Self::EndSession(..)
            | Self::StopWaiting { .. }
            | Self::TimerExpired(_) => 0,
        }
    }

    /// Checks the size limits that do not depend on the state, such as key length and number of steps.
    ///
    /// # Errors
    ///
    /// [`Refusal::TooMuch`] with the exceeded limit.
    pub fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Txn(ops) => check_txn(ops, &LIMITS_NOW),
            Self::OpenSession(_, spec) => check_spec(spec),
            Self::Dated { command, .. } => match **command {
                Self::Txn(_) | Self::OpenSession(..) => command.check(),
                _ => Err(Refusal::TooMuch(OTHER)),
            },
            Self::StoreScript(script) => {
                within(script.as_ref().map_or(0, Bytes::len), SCRIPT_MAX, OTHER)
            }
            Self::StopWaiting { key, .. } | Self::TimerExpired(Timer::LockDelay { key, .. }) => {
                within(key.len(), KEY_MAX, KEY)
            }
            Self::RaiseTokens(floor) => within(*floor, TOKEN_FLOOR_MAX, OTHER),
            Self::EndSession(..)
            | Self::ClockLag(_)
            | Self::TimerExpired(Timer::Session(_))
            | Self::RaiseVersion(_)
            | Self::RedisWrites(_) => Ok(()),
        }
    }
}

fn check_txn(ops: &[Op], max: &Limits) -> Result<(), Refusal> {
    within(ops.len(), max.ops, STEPS)?;
    let mut bytes = 0;
    for op in ops {
        let (key, value) = op.key_and_value();
        let key = key.map_or(0, Bytes::len);
        let value = value.map_or(0, Bytes::len);
        within(key, KEY_MAX, KEY)?;
        within(value, max.value, VALUE)?;
        bytes += key + value;
    }
    within(bytes, max.bytes, TXN_BYTES)
}

fn check_spec(spec: &SessionSpec) -> Result<(), Refusal> {
    within(spec.name.len(), NAME_MAX, NAME)?;
    within(spec.node.len(), NAME_MAX, NAME)?;
    within(spec.ttl.unwrap_or_default(), TTL_MAX, TTL)?;
    within(spec.lock_delay, LOCK_DELAY_MAX, LOCK_DELAY)
}

fn within<T: PartialOrd + Copy>(what: T, max: T, limit: &'static str) -> Result<(), Refusal> {
    if what <= max { Ok(()) } else { Err(Refusal::TooMuch(limit)) }
}

impl Op {
    fn key_and_value(&self) -> (Option<&Bytes>, Option<&Bytes>) {
        match self {
            Self::CheckSession(_) => (None, None),
            Self::Get(key)
            | Self::List(key)
            | Self::Check(key, _)
            | Self::Delete(key, _)
            | Self::DeleteTree(key) => (Some(key), None),
            Self::Set { key, value, .. } => (Some(key), Some(value)),
            Self::Acquire { key, value, .. } | Self::Release { key, value, .. } => {
                (Some(key), value.as_ref())
            }
        }
    }
}
