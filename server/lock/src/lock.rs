//! Locks that are released when dropped, even while a call still waits for them.

use core::time::Duration;
use std::sync::Arc;

use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::client::RETRY_PAUSE;
use crate::session::{Mode, SessionState};
use crate::tickets::Ticket;
use crate::{ClientError, Session, Standing};

/// Interval between checks that a lock is still held. Renewals of the session do not report a deleted key.
const HELD_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A held lock. Dropping the lock releases it in a background task; [`release`](Self::release) waits for the release.
///
/// A lock keeps its session alive.
#[derive(Debug)]
#[must_use = "a lock that is dropped is given back"]
pub struct Lock {
    key_guard: Arc<KeyGuard>,
    token: u64,
    state: LockState,
}

#[derive(Debug)]
enum LockState {
    /// The request with this ticket has been sent, and not been answered yet.
    Requested(Ticket),
    Held,
    Released,
}

/// Exclusive use of a key within a session. Other tasks with the same session wait until this is dropped.
#[derive(Debug)]
struct KeyGuard {
    session: Arc<SessionState>,
    key: String,
}

impl KeyGuard {
    /// Returns `None` if another task of the session uses the key.
    fn new(session: &Arc<SessionState>, key: &str) -> Option<Self> {
        let is_new =
            session.keys_in_use.send_if_modified(|keys_in_use| keys_in_use.insert(key.to_owned()));
        is_new.then(|| Self { session: Arc::clone(session), key: key.to_owned() })
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.session.keys_in_use.send_if_modified(|keys_in_use| keys_in_use.remove(&self.key));
    }
}

/// A session holds each lock at most once: tasks that share a session take turns, even for shared locks. Dropping a
/// pending call leaves the queue, and releases the lock if it was granted meanwhile.
impl Session {
    /// Waits in the queue for an exclusive lock.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the lock is not held.
    pub async fn lock(&self, key: &str) -> Result<Lock, ClientError> {
        self.wait(key, Mode::Write).await
    }

    /// Waits in the queue for a shared lock.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the lock is not held.
    pub async fn lock_shared(&self, key: &str) -> Result<Lock, ClientError> {
        self.wait(key, Mode::Read).await
    }

    /// Takes an exclusive lock if it is free.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the lock is not held.
    pub async fn try_lock(&self, key: &str) -> Result<Option<Lock>, ClientError> {
        self.take(key, Mode::Write, Duration::ZERO).await
    }

    /// Takes a shared lock if no session holds it exclusively.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the lock is not held.
    pub async fn try_lock_shared(&self, key: &str) -> Result<Option<Lock>, ClientError> {
        self.take(key, Mode::Read, Duration::ZERO).await
    }

    async fn wait(&self, key: &str, mode: Mode) -> Result<Lock, ClientError> {
        let mut news = self.0.keys_in_use.subscribe();
        loop {
            news.mark_unchanged();
            if let Some(lock) = self.take(key, mode, Duration::MAX).await? {
                return Ok(lock);
            }
            if self.0.keys_in_use.borrow().contains(key) {
                let _ = news.changed().await;
            } else {
                // Another program has used this session's id to leave the queue. Try again.
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn take(
        &self,
        key: &str,
        mode: Mode,
        max_wait: Duration,
    ) -> Result<Option<Lock>, ClientError> {
        let Some(key_guard) = KeyGuard::new(&self.0, key) else { return Ok(None) };
        let state = LockState::Requested(self.0.client.ticket());
        // From here on, dropping the lock releases what the cell may have granted.
        let mut lock = Lock { key_guard: Arc::new(key_guard), token: 0, state };
        let token = match &lock.state {
            LockState::Requested(ticket) => self.0.acquire(key, mode, max_wait, ticket).await?,
            LockState::Held | LockState::Released => None,
        };
        (lock.token, lock.state) = match token {
            Some(token) => (token, LockState::Held),
            None => (0, LockState::Released),
        };
        Ok(token.map(|_| lock))
    }
}

impl Lock {
    /// Fencing token, greater than those of all former holders. Pass it to the protected resource, which rejects
    /// smaller ones.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Waits until the lock may be lost: the session is no longer [`Safe`](Standing::Safe), or the key was deleted.
    /// Work under the lock has to stop.
    pub async fn lost(&self) {
        let KeyGuard { session, key } = &*self.key_guard;
        let is_deleted = async {
            loop {
                sleep(HELD_CHECK_INTERVAL).await;
                if matches!(session.client.is_held(key, self.token).await, Ok(false)) {
                    return;
                }
            }
        };
        tokio::select! {
            () = session.lost() => {}
            () = is_deleted => {}
        }
    }

    /// Releases the lock, and waits until the servers have confirmed it.
    pub async fn release(mut self) {
        if let Some(given) = self.start_release() {
            let _ = given.await;
        }
    }

    /// Starts to release the lock. Retries for as long as the session lives.
    fn start_release(&mut self) -> Option<JoinHandle<()>> {
        let client = &self.key_guard.session.client;
        let ticket = match core::mem::replace(&mut self.state, LockState::Released) {
            // A copy of the acquire request may still be under way. The next ticket number makes the servers reject it.
            LockState::Requested(mut ticket) => {
                ticket.renew();
                ticket
            }
            LockState::Held => client.ticket(),
            LockState::Released => return None,
        };
        let key_guard = Arc::clone(&self.key_guard);
        Some(self.key_guard.session.runtime.spawn(async move {
            let KeyGuard { session, key } = &*key_guard;
            while session.standing() != Standing::Expired {
                if !matches!(session.release(key, &ticket).await, Err(ClientError::Unanswered(_))) {
                    return;
                }
            }
        }))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        drop(self.start_release());
    }
}
