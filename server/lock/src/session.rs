//! Sessions that renew themselves.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::StatusCode;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{REQUEST_TIMEOUT, RETRY_PAUSE, TRIES, path};
use crate::clock::{Moment, WAKE_CHECK_INTERVAL};
use crate::lease::Lease;
use crate::tickets::Ticket;
use crate::{Client, ClientError, Standing};

/// Maximum wait of one request in the queue. Then another request follows, perhaps to another server: the first one may
/// have crashed, and no response would ever come.
const WAIT_PART_MAX: Duration = Duration::from_secs(10);
/// Timeout for the request that closes a session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A session with a cell. Every lock is held by a session.
///
/// A background task renews the session. Do not block all threads of the runtime for longer than the session's time to
/// live, or the task cannot run and the session expires.
///
/// The session ends with [`close`](Self::close), or when it and all its [`Lock`](crate::Lock)s are dropped.
#[derive(Debug)]
pub struct Session(pub(crate) Arc<SessionState>);

/// State shared by a session and its locks.
pub(crate) struct SessionState {
    pub(crate) client: Client,
    pub(crate) id: String,
    lease: Arc<watch::Sender<Lease>>,
    /// Keys that a task of this session holds, waits for or releases. The cell cannot distinguish two tasks of one
    /// session.
    pub(crate) keys_in_use: watch::Sender<BTreeSet<String>>,
    pub(crate) runtime: Handle,
    is_closed: AtomicBool,
}

impl fmt::Debug for SessionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Access mode of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Exclusive.
    Write,
    /// Shared with other readers.
    Read,
}

impl Client {
    /// Opens a session, with which you can acquire locks.
    ///
    /// A background task renews the session. The session expires if it is not renewed for `ttl`, which must be between
    /// 2 s and 24 h.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn open_session(&self, name: &str, ttl: Duration) -> Result<Session, ClientError> {
        Session::open(self.clone(), name, ttl).await
    }
}

impl Session {
    pub(crate) async fn open(
        client: Client,
        name: &str,
        ttl: Duration,
    ) -> Result<Self, ClientError> {
        let opened_at = Moment::now();
        let time = |time: Duration| format!("{}ms", time.as_millis());
        let mut body = json!({ "Name": name, "TTL": time(ttl) });
        if let Some(delay) = client.lock_delay {
            body["LockDelay"] = time(delay).into();
        }
        let reply = client.ask("PUT", "session/create", body.to_string(), REQUEST_TIMEOUT).await?;
        let answer: Value = serde_json::from_slice(&reply.expect()?.body).unwrap_or_default();
        let id = answer["ID"].as_str().ok_or(ClientError::NoCell)?.to_owned();
        let lease = Arc::new(watch::Sender::new(Lease::new(ttl, opened_at)));
        tokio::spawn(renew_until_closed(client.clone(), Arc::clone(&lease), id.clone()));
        Ok(Self(Arc::new(SessionState {
            client,
            id,
            lease,
            keys_in_use: watch::Sender::default(),
            runtime: Handle::current(),
            is_closed: AtomicBool::new(false),
        })))
    }

    /// Session id, as in Consul's API.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// State of the session according to the local clock.
    #[must_use]
    pub fn standing(&self) -> Standing {
        self.0.standing()
    }

    /// Waits until the session is no longer [`Safe`](Standing::Safe). Work under its locks has to stop. If the
    /// session runs out while the machine is suspended, this returns within 100 ms of waking.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Closes the session. Its locks are released at once, and pending calls for a lock return
    /// [`ClientError::Expired`]. If a program ends without closing, the servers release its locks when the session
    /// expires.
    pub async fn close(&self) {
        if let Some(told) = self.0.close() {
            // The task goes on even if this call is dropped.
            let _ = told.await;
        }
    }
}

impl SessionState {
    pub(crate) fn safe_for(&self) -> Duration {
        self.lease.borrow().safe_for(Moment::now())
    }

    pub(crate) fn standing(&self) -> Standing {
        self.lease.borrow().standing(Moment::now())
    }

    pub(crate) async fn lost(&self) {
        let mut news = self.lease.subscribe();
        loop {
            let left = news.borrow_and_update().safe_for(Moment::now());
            if left.is_zero() {
                return;
            }
            let _ = timeout(left.min(WAKE_CHECK_INTERVAL), news.changed()).await;
        }
    }

    /// Closes the session. Returns the task that informs the servers, or `None` if the session was closed before.
    fn close(&self) -> Option<JoinHandle<()>> {
        self.lease.send_modify(Lease::end);
        if self.is_closed.swap(true, Ordering::SeqCst) {
            return None;
        }
        let (client, id) = (self.client.clone(), self.id.clone());
        Some(self.runtime.spawn(async move {
            // If the request fails, the session expires by itself.
            let _ = client.end_session_within(&id, CLOSE_TIMEOUT).await;
        }))
    }

    /// Acquires a lock and returns its fencing token. The key keeps its value.
    ///
    /// Waits in the lock's queue for up to `max_wait`. If `max_wait` is zero, tries once without waiting. Returns
    /// `None` if other sessions still hold the lock, or if this session cancelled the wait by releasing the key.
    ///
    /// # Errors
    ///
    /// [`ClientError`]. The session may still get the lock afterwards.
    pub(crate) async fn acquire(
        &self,
        key: &str,
        mode: Mode,
        max_wait: Duration,
        ticket: &Ticket,
    ) -> Result<Option<u64>, ClientError> {
        let began = Instant::now();
        let mode_name = if mode == Mode::Read { "read" } else { "keep" };
        while self.standing() != Standing::Expired {
            let left = max_wait.saturating_sub(began.elapsed());
            let wait = if max_wait.is_zero() { String::new() } else { wait_query(left) };
            // A long wait consists of several requests, which all carry the same ticket (request ID). If a release
            // cancels the wait, the cell recognises later requests by that ticket and does not queue them again.
            let query = format!("acquire={}&mode={mode_name}&{}{wait}", self.id, ticket.query());
            let request = self.client.request("PUT", &path(key, &query), "")?;
            let within = left.min(WAIT_PART_MAX) + REQUEST_TIMEOUT / TRIES;
            let reason = match self.client.servers.ask(&request, within).await {
                Ok(reply) if reply.status == StatusCode::ACCEPTED => continue,
                Ok(reply) => return Ok(reply.expect()?.token),
                Err(failure) => failure.reason,
            };
            if began.elapsed() >= max_wait.saturating_add(REQUEST_TIMEOUT) {
                return Err(ClientError::Unanswered(reason));
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(ClientError::Expired)
    }

    /// Releases a lock, or leaves its queue. The key keeps its value. Returns `false` if the session neither held nor
    /// awaited the lock.
    pub(crate) async fn release(&self, key: &str, ticket: &Ticket) -> Result<bool, ClientError> {
        let query = format!("release={}&mode=keep&{}", self.id, ticket.query());
        let reply = self.client.ask("PUT", &path(key, &query), "", REQUEST_TIMEOUT).await?;
        Ok(reply.expect()?.is_true())
    }
}

impl Drop for SessionState {
    fn drop(&mut self) {
        drop(self.close());
    }
}

/// Query parameters for the next part of a wait. All parts but the last keep the position in the queue.
fn wait_query(left: Duration) -> String {
    let keeps_place = if left > WAIT_PART_MAX { "&keep-place" } else { "" };
    format!("&wait-in-line={}ms{keeps_place}", left.min(WAIT_PART_MAX).as_millis())
}

/// Renews a session until it is closed or has expired.
async fn renew_until_closed(client: Client, lease: Arc<watch::Sender<Lease>>, id: String) {
    let Ok(request) = client.request("PUT", &format!("session/renew/{id}"), "") else { return };
    let mut news = lease.subscribe();
    let mut renewal_interval = lease.borrow().renewal_interval();
    loop {
        wait_for_renewal(renewal_interval, &mut news).await;
        let (standing, within) = {
            let lease = lease.borrow();
            (lease.standing(Moment::now()), lease.renewal_timeout())
        };
        if standing == Standing::Expired {
            return;
        }
        let sent_at = Moment::now();
        renewal_interval =
            match client.servers.ask(&request, within).await.map(|reply| reply.status) {
                Ok(status) if status.is_success() || status == StatusCode::NOT_FOUND => {
                    let is_alive = status.is_success();
                    lease.send_if_modified(|lease| {
                        lease.on_renewal(sent_at, Moment::now(), is_alive)
                    });
                    lease.borrow().renewal_interval()
                }
                // Retry soon, at the next server.
                _ => RETRY_PAUSE,
            };
    }
}

/// Waits until `interval` has passed or the session has ended. Time during which the machine is suspended counts too.
///
/// `news` signals a change only when the session ends, so any signal ends the wait.
async fn wait_for_renewal(interval: Duration, news: &mut watch::Receiver<Lease>) {
    let began = Moment::now();
    loop {
        let left = interval.saturating_sub(Moment::now().since(began));
        if left.is_zero() || timeout(left.min(WAKE_CHECK_INTERVAL), news.changed()).await.is_ok() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SUSPENDED;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Starts to wait, and then pretends that the machine was suspended. The wait must end long before its timer would.
    async fn assert_ends_after_suspend(wait: impl Future<Output = ()>, suspended: Duration) {
        let mut wait = core::pin::pin!(wait);
        assert!(timeout(3 * WAKE_CHECK_INTERVAL, &mut wait).await.is_err());
        SUSPENDED.set(SUSPENDED.get() + suspended);
        timeout(Duration::from_secs(30), wait).await.expect("the wait ends soon after waking");
    }

    #[tokio::test]
    async fn a_session_that_ran_out_during_suspend_is_lost() {
        let session = SessionState {
            client: Client::finding(Vec::new),
            id: String::new(),
            lease: Arc::new(watch::Sender::new(Lease::new(HOUR, Moment::now()))),
            keys_in_use: watch::Sender::default(),
            runtime: Handle::current(),
            is_closed: AtomicBool::new(true),
        };
        assert_ends_after_suspend(session.lost(), 2 * HOUR).await;
        assert_eq!(session.standing(), Standing::Expired);
    }

    #[tokio::test]
    async fn a_renewal_that_fell_due_during_suspend_is_sent_on_waking() {
        let lease = watch::Sender::new(Lease::new(3 * HOUR, Moment::now()));
        assert_ends_after_suspend(wait_for_renewal(HOUR, &mut lease.subscribe()), HOUR).await;
    }

    #[test]
    fn only_the_last_part_of_a_wait_leaves_the_queue() {
        assert_eq!(wait_query(Duration::MAX), "&wait-in-line=10000ms&keep-place");
        assert_eq!(wait_query(WAIT_PART_MAX), "&wait-in-line=10000ms");
        assert_eq!(wait_query(Duration::ZERO), "&wait-in-line=0ms");
    }
}
