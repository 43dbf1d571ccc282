//! The state of one lock: holders, queue and lock-delay.

use bytes::Bytes;
use core::time::Duration;

use kv_cow_map::{SharedMap, Versioned};

use crate::command::{HOLDERS_MAX, LockMode, SessionId, Token};

/// Maximum number of sessions in the queue for a lock.
pub(super) const QUEUE_MAX: usize = 10_000;

/// The state of a lock that is held, has waiters, or is under a lock-delay.
///
/// A lock can outlive its key. If the key is deleted, the next session in the queue gets the lock and
/// recreates the key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LockState {
    /// A single writer, or any number of readers.
    pub(super) holders: SharedMap<SessionId, Hold>,
    /// Waiting sessions, by the index of the entry that added them.
    pub(super) queue: SharedMap<u64, LockRequest>,
    /// Lock-delay, during which nobody can acquire the lock.
    pub(super) delay: Option<LockDelay>,
}

/// The mode and fencing token with which a session holds a lock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Hold {
    pub(super) mode: LockMode,
    pub(super) token: Token,
    /// Index of the entry that granted the lock.
    pub(super) granted_at: u64,
}

/// Request of a waiting session.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LockRequest {
    pub(super) session: SessionId,
    pub(super) mode: LockMode,
    pub(super) update: ValueUpdate,
}

impl Versioned for Hold {}

impl Versioned for LockRequest {}

/// The value and flags to store in a key when its lock is acquired or released. `None` keeps the current content.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ValueUpdate {
    pub(super) value: Option<Bytes>,
    pub(super) flags: Option<u64>,
}

/// Lock-delay in effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LockDelay {
    /// Index of the entry that started the delay.
    pub(super) since: u64,
    pub(super) duration: Duration,
}

impl LockState {
    /// Mode in which the lock is held; `None` if free.
    pub(super) fn mode(&self) -> Option<LockMode> {
        self.holders.first_key_value().map(|(_, hold)| hold.mode)
    }

    /// Returns whether a further session can hold the lock in this mode.
    pub(super) fn admits(&self, mode: LockMode) -> bool {
        self.delay.is_none()
            && match self.mode() {
                None => true,
                Some(LockMode::Read) => mode == LockMode::Read && self.holders.len() < HOLDERS_MAX,
                Some(LockMode::Write) => false,
            }
    }

    /// Position of the first session in the queue, if the lock can be granted to it.
    pub(super) fn next_position(&self) -> Option<u64> {
        let (&position, request) = self.queue.first_key_value()?;
        self.admits(request.mode).then_some(position)
    }

    pub(super) fn is_unused(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty() && self.delay.is_none()
    }
}
