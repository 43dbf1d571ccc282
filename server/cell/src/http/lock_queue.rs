//! Lets an HTTP request wait until its session is granted a lock.
//!
//! Each lock has a queue of waiting sessions, which is part of the replicated state. The caller first adds the session
//! to that queue, and then calls [`wait_for_lock`]. The queue is an extension of Consul's API. In Consul, all
//! contenders retry whenever the lock becomes free.

use core::time::Duration;

use bytes::Bytes;
use kv_common::http_error::HttpError;
use tokio::time::Instant;

use super::permissions::Permissions;
use crate::cell::Cell;
use crate::cell::request::{AwaitedChange, Freshness, Topic};
use crate::command::{Answer, Command, Outcome, Refusal, SessionId, Token};
use crate::serve::Handle;
use crate::state::State;

/// Interval at which a waiting request checks that its session is still in the queue.
///
/// The check is needed because another request may have removed the session from the queue.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Options of a request that waits for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LockWait {
    pub(super) session: SessionId,
    pub(super) timeout: Duration,
    /// Whether the session stays in the queue after the timeout. A client sets this if it will repeat the request.
    pub(super) keeps_position: bool,
}

/// Status of a session that has requested a lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LockStatus {
    /// The session holds the lock, with this fencing token.
    Granted(Token),
    Queued,
    /// The session has left the queue without the lock.
    NotHeld,
}

impl LockStatus {
    fn read(state: &State, key: &Bytes, id: SessionId) -> Result<Self, Refusal> {
        let session = state.session(id).ok_or(Refusal::NoSession)?;
        if session.waits.contains_key(key) {
            return Ok(Self::Queued);
        }
        Ok(state.token(key, id).map_or(Self::NotHeld, Self::Granted))
    }
}

/// Waits until a session that is already in the queue is granted the lock.
///
/// When the timeout expires, the session is removed from the queue, unless `wait.keeps_position` is set. The session is
/// also removed if the client's access token is revoked during the wait.
pub(super) async fn wait_for_lock(
    handle: &Handle,
    client: &Permissions,
    key: &Bytes,
    wait: LockWait,
) -> Result<LockStatus, HttpError> {
    match client.unless_revoked(wait_for_turn(handle, key, wait)).await {
        Ok(status) => status,
        // If the lock was granted before the session left the queue, report the grant instead of the revocation.
        // Otherwise the client would hold the lock without knowing it.
        Err(revoked) => {
            leave_queue(handle, key, wait.session).await?.map(LockStatus::Granted).ok_or(revoked)
        }
    }
}

async fn wait_for_turn(
    handle: &Handle,
    key: &Bytes,
    LockWait { session, timeout, keeps_position }: LockWait,
) -> Result<LockStatus, HttpError> {
    let deadline = Instant::now() + timeout;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() && keeps_position {
            return Ok(LockStatus::Queued);
        }
        if remaining.is_zero() {
            let token = leave_queue(handle, key, session).await?;
            return Ok(token.map_or(LockStatus::NotHeld, LockStatus::Granted));
        }
        // A local read is enough: this server has already applied the entry that queued the session.
        let turn = AwaitedChange { topic: Topic::Turn(key.clone(), session), after: 0 };
        let awaited = Some((turn, remaining.min(RECHECK_INTERVAL)));
        let key = key.clone();
        let read = move |cell: &Cell| LockStatus::read(cell.state(), &key, session);
        match handle.read(Freshness::Local, awaited, read).await?? {
            LockStatus::Queued => {}
            status => return Ok(status),
        }
    }
}

/// Removes a session from a lock's queue. Returns the fencing token if the session has already been granted the lock.
pub(super) async fn leave_queue(
    handle: &Handle,
    key: &Bytes,
    session: SessionId,
) -> Result<Option<Token>, HttpError> {
    let leave = Command::StopWaiting { key: key.clone(), session };
    Ok(match handle.write(leave, None).await? {
        Outcome::Done(answers) => match answers.first() {
            Some(&Answer::Granted(token)) => Some(token),
            _ => None,
        },
        Outcome::Refused(_) | Outcome::Forgotten | Outcome::BatchReply(_) => None,
    })
}
