//! Blocking client for programs without async.
//!
//! ```no_run
//! use std::time::Duration;
//! use rumormill_lock::Standing;
//! use rumormill_lock::blocking::{Client, Mode};
//!
//! let client = Client::new(["127.0.0.1:8501", "127.0.0.1:8502", "127.0.0.1:8503"]);
//! let session = client.open_session("backup", Duration::from_secs(15))?;
//! if let Some(token) = session.lock("jobs/backup", Mode::Write, Duration::from_secs(60))? {
//!     // Pass the token to the protected resource, which rejects smaller ones.
//!     while session.standing() == Standing::Safe {
//!         // Do a part of the work.
//!         # break;
//!     }
//! }
//! session.close();
//! # Ok::<(), rumormill_lock::ClientError>(())
//! ```
//!
//! All clients and sessions of a process share one background thread, started by the first call.

use core::pin::pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Wake, Waker};
use std::thread::{self, Thread};

use tokio::runtime::{Builder, Handle};
use tokio::task::unconstrained;

pub use crate::session::Mode;
use crate::{ClientError, Datacenter, Standing, Tree};

/// Blocking client of a cell's servers. Clones are cheap and share connections.
#[derive(Clone, Debug)]
pub struct Client(pub(crate) crate::Client);

/// Session at a cell. Dropping the session closes it and releases its locks.
#[derive(Debug)]
pub struct Session(crate::Session);

/// Returns the runtime of the background thread, which renews sessions and releases locks.
fn runtime() -> Result<Handle, ClientError> {
    static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);
    let mut runtime = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(runtime) = &*runtime {
        return Ok(runtime.clone());
    }
    let start = || -> io::Result<Handle> {
        let new = Builder::new_current_thread().enable_all().build()?;
        let handle = new.handle().clone();
        let live = move || new.block_on(core::future::pending::<()>());
        thread::Builder::new().name("rumormill-lock".to_owned()).spawn(live)?;
        Ok(handle)
    };
    let started = start().map_err(ClientError::Thread)?;
    *runtime = Some(started.clone());
    Ok(started)
}

/// Waker that unparks a waiting thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future to completion on the current thread. Unlike tokio's `block_on`, this does not panic inside an async
/// task, but only blocks the task's thread.
pub(crate) fn wait<T>(
    call: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let runtime = runtime()?;
    let _inside = runtime.enter();
    let mut call = pin!(unconstrained(call));
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match call.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(done) => return done,
            Poll::Pending => thread::park(),
        }
    }
}

impl Client {
    /// Creates a client of these servers, each given as HOST:PORT or `https://HOST:PORT` of its HTTP port. One
    /// reachable server is enough.
    ///
    /// # Panics
    ///
    /// Panics if the list is empty, or if the system provides no random numbers.
    #[must_use]
    pub fn new<D: Into<String>>(servers: impl IntoIterator<Item = D>) -> Self {
        Self(crate::Client::new(servers))
    }

    /// Creates a client that calls `find` for the addresses of the servers: at first, and whenever no server answers.
    ///
    /// # Panics
    ///
    /// Panics if the system provides no random numbers.
    #[must_use]
    pub fn finding(find: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self(crate::Client::finding(find))
    }

    /// Sets the bearer token required by the servers.
    #[must_use]
    pub fn with_token(self, token: impl Into<String>) -> Self {
        Self(self.0.with_token(token))
    }

    /// Sets the bearer token to that in a file, which is read once. Empty lines and lines that begin with `#` are skipped.
    ///
    /// # Errors
    ///
    /// If the file cannot be read, or if its other lines are not exactly one token.
    pub fn with_token_file(self, path: impl AsRef<Path>) -> io::Result<Self> {
        self.0.with_token_file(path).map(Self)
    }

    /// Uses TLS with these settings for all servers, also for those whose address lacks `https://`. If TLS fails at
    /// every server, for example because of an unknown authority, requests fail at once with
    /// [`ClientError::Refused`].
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn with_tls(self, tls: crate::Tls) -> Self {
        Self(self.0.with_tls(tls))
    }

    /// Sends all requests to another datacentre, through these servers.
    #[must_use]
    pub fn with_datacenter(self, datacenter: Datacenter) -> Self {
        Self(self.0.with_datacenter(datacenter))
    }

    /// Sets the lock delay of new sessions: the time for which their locks stay unavailable after a session has
    /// expired. 15 s by default, 60 s at most. Work done under a lock has to end within this time.
    #[must_use]
    pub fn with_lock_delay(self, delay: Duration) -> Self {
        Self(self.0.with_lock_delay(delay))
    }

    /// Sets a callback for outages, in place of a line on standard error; see
    /// [`rumormill_lock::Client`](crate::Client::on_silence).
    #[must_use]
    pub fn on_silence(self, tell: fn(&str)) -> Self {
        Self(self.0.on_silence(tell))
    }

    /// Opens a session. The session expires after `ttl` without renewal, and renews itself until it is closed or
    /// dropped.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn open_session(&self, name: &str, ttl: Duration) -> Result<Session, ClientError> {
        wait(self.0.open_session(name, ttl)).map(Session)
    }

    /// Destroys a session of another program that has finished. Its locks are released at once.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn end_session(&self, id: &str) -> Result<(), ClientError> {
        wait(self.0.end_session(id))
    }

    /// Returns the current value of a key, read with linearizable consistency.
    ///
    /// # Errors
    ///
    /// [`ClientError`], also if the value is not UTF-8. [`tree`](Self::tree) returns bytes.
    pub fn get(&self, key: &str) -> Result<Option<String>, ClientError> {
        let value = wait(self.0.get(key))?.map(String::from_utf8).transpose();
        value
            .map_err(|error| ClientError::Refused { status: 200, why: format!("{key:?}: {error}") })
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn put(&self, key: &str, value: &str) -> Result<(), ClientError> {
        wait(self.0.put(key, value))
    }

    /// Sets the value of a key if a condition holds. Returns whether it did. See [`put_if`](crate::Client::put_if).
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn put_if(&self, key: &str, condition: &str, value: &[u8]) -> Result<bool, ClientError> {
        wait(self.0.put_if(key, condition, value))
    }

    /// Returns all keys with a prefix. With `after`, the `index` of an earlier result, waits up to `wait_for` for a
    /// change.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn tree(
        &self,
        prefix: &str,
        after: Option<u64>,
        wait_for: Duration,
    ) -> Result<Tree, ClientError> {
        wait(self.0.tree(prefix, after, wait_for))
    }

    /// Deletes all keys with a prefix.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn delete_tree(&self, prefix: &str) -> Result<(), ClientError> {
        wait(self.0.delete_tree(prefix))
    }

    /// Returns whether a lock is held with this fencing token. A session can outlive its lock: if a client deletes the
    /// key, the next session in the queue gets the lock after the lock delay.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn is_held(&self, key: &str, token: u64) -> Result<bool, ClientError> {
        wait(self.0.is_held(key, token))
    }

    /// Applies all operations of a transaction or none, exactly once even if the request is retried. Request and
    /// response are JSON as in Consul's `PUT /v1/txn`.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn transact(&self, steps: &str) -> Result<String, ClientError> {
        wait(self.0.transact(steps))
    }

    /// Sends a GET request to a path below `/v1/`, for requests without a method here.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn get_path(&self, path: &str) -> Result<String, ClientError> {
        wait(self.0.get_path(path))
    }

    /// Sends a request to a path below `/v1/`. If the response is lost, the request may be executed twice.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn ask_path(&self, method: &str, path: &str, body: &str) -> Result<String, ClientError> {
        wait(self.0.ask_path(method, path, body))
    }

    /// Sends a GET request to each server in turn, and returns the responses. Skips servers that do not answer within 2
    /// s.
    pub fn look_at_each(&self, path: &str) -> impl Iterator<Item = String> {
        let look = async |server: String| Ok(self.0.get_from_server(&server, path).await);
        self.0.servers.all().into_iter().filter_map(move |server| wait(look(server)).ok()?)
    }
}

impl Session {
    /// Session id, as in Consul's API.
    #[must_use]
    pub fn id(&self) -> &str {
        self.0.id()
    }

    /// State of the session according to the local clock.
    #[must_use]
    pub fn standing(&self) -> Standing {
        self.0.standing()
    }

    /// Time for which the session stays [`Safe`](Standing::Safe) without a further renewal; zero if it is not safe.
    #[must_use]
    pub fn safe_for(&self) -> Duration {
        self.0.0.safe_for()
    }

    /// Acquires a lock. Waits in the queue for up to `max_wait`; zero tries once. Returns the fencing token. `None` if
    /// other sessions hold the lock, or if [`unlock`](Self::unlock) has ended the wait.
    ///
    /// # Errors
    ///
    /// [`ClientError`]. The session may still get the lock afterwards, until it is closed or calls
    /// [`unlock`](Self::unlock).
    pub fn lock(
        &self,
        key: &str,
        mode: Mode,
        max_wait: Duration,
    ) -> Result<Option<u64>, ClientError> {
        let session = &self.0.0;
        wait(session.acquire(key, mode, max_wait, &session.client.ticket()))
    }

    /// Releases a lock. Returns `false` if the session did not hold the lock.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub fn unlock(&self, key: &str) -> Result<bool, ClientError> {
        let session = &self.0.0;
        wait(session.release(key, &session.client.ticket()))
    }

    /// Closes the session. Its locks are released at once, and pending calls of [`lock`](Self::lock) return
    /// [`ClientError::Expired`].
    pub fn close(&self) {
        let _ = wait(async {
            self.0.close().await;
            Ok(())
        });
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}
