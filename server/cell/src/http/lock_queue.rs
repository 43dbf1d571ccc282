//! Waiting in the queue of a lock. Consul has no such queue: there, all contenders retry whenever the lock is free.

use core::time::Duration;

use bytes::Bytes;
use rumormill_host::http_error::HttpError;
use tokio::time::Instant;

use super::permissions::Permissions;
use crate::cell::Cell;
use crate::cell::request::{AwaitedChange, Freshness, Topic};
use crate::command::{Answer, Command, Outcome, Refusal, SessionId, Token};
use crate::serve::Handle;
use crate::state::State;

/// Interval at which a waiting request checks that its session is still queued: another request may have removed it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Options of a request that waits for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LockWait {
    pub(super) session: SessionId,
    pub(super) timeout: Duration,
    /// Keeps the session in the queue after the timeout, because the client will ask again.
    pub(super) keeps_position: bool,
}

/// Status of a session that has asked for a lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LockStatus {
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

/// Waits until a queued session holds the lock. After the timeout the session leaves the queue, unless it keeps its
/// position. The session also leaves the queue if the client's token is revoked.
pub(super) async fn wait_for_lock(
    handle: &Handle,
    client: &Permissions,
    key: &Bytes,
    wait: LockWait,
) -> Result<LockStatus, HttpError> {
    match client.unless_revoked(wait_for_turn(handle, key, wait)).await {
        Ok(status) => status,
        // A lock that was granted in the meantime is reported, or the session would hold it without knowing.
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

/// Removes a session from the queue. Returns the token if the session was granted the lock in the meantime.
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
