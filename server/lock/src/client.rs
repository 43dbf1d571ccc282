//! Client of a cell's HTTP API.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, sleep, sleep_until};

use crate::http::{Reply, Request};
use crate::servers::{Failure, ServerPool};
use crate::tickets::{Ticket, Tickets};
use crate::{ClientError, Datacenter, text_file};

/// Default timeout of a request, including retries at other servers.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of servers tried within the timeout of a request: two may be silent before a third one answers.
pub(crate) const TRIES: u32 = 3;
/// Timeout of a request to one particular server.
const SINGLE_SERVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without an answer after which an outage is reported.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after all servers have failed to answer.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Client of a cell's servers. Clones are cheap and share connections.
#[derive(Clone)]
pub struct Client {
    pub(crate) servers: Arc<ServerPool>,
    tickets: Arc<Tickets>,
    token: Option<String>,
    /// Datacentre that requests are forwarded to. `None`: the servers' own.
    datacenter: Option<Datacenter>,
    /// Lock delay of new sessions. `None`: the default of the servers.
    pub(crate) lock_delay: Option<Duration>,
    /// Callback for outages, called once per outage. `None`: a line on standard error.
    on_silence: Option<fn(&str)>,
    is_silence_reported: Arc<AtomicBool>,
}

/// Leaves out the token.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("servers", &self.servers).finish_non_exhaustive()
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
        let servers: Vec<_> = servers.into_iter().map(Into::into).collect();
        assert!(!servers.is_empty(), "a client needs a server");
        Self::finding(move || servers.clone())
    }

    /// Creates a client that calls `find` for the addresses of the servers: at first, and whenever no server answers.
    /// If `find` returns no addresses, the client keeps the previous ones.
    ///
    /// # Panics
    ///
    /// Panics if the system provides no random numbers.
    #[must_use]
    pub fn finding(find: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self {
            servers: Arc::new(ServerPool::new(find)),
            tickets: Arc::new(Tickets::new().expect("the system gives random numbers")),
            token: None,
            datacenter: None,
            lock_delay: None,
            on_silence: None,
            is_silence_reported: Arc::default(),
        }
    }

    /// Sets the bearer token required by the servers.
    #[must_use]
    pub fn with_token(self, token: impl Into<String>) -> Self {
        Self { token: Some(token.into()), ..self }
    }

    /// Sets the bearer token to that in a file, which is read once. Empty lines and lines that begin with `#` are skipped.
    ///
    /// # Errors
    ///
    /// If the file cannot be read, or if its other lines are not exactly one token.
    pub fn with_token_file(self, path: impl AsRef<Path>) -> io::Result<Self> {
        let text = text_file::read(path.as_ref())?;
        let lines = text.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii);
        let lines = Vec::from_iter(lines.filter(|line| !matches!(line, [] | [b'#', ..])));
        let token = match lines[..] {
            [token] if token.iter().all(u8::is_ascii_graphic) => token,
            _ => {
                let why = "apart from lines that begin with #, a token file must have one line with the token: ASCII letters, \
                           digits and signs without blanks";
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        };
        Ok(self.with_token(String::from_utf8_lossy(token)))
    }

    /// Uses TLS with these settings for all servers, also for those whose address lacks `https://`. If TLS fails at
    /// every server, for example because of an unknown authority, requests fail at once with
    /// [`ClientError::Refused`].
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn with_tls(self, tls: crate::Tls) -> Self {
        Self { servers: Arc::new(self.servers.with_tls(tls)), ..self }
    }

    /// Sends all requests to another datacentre, through these servers.
    #[must_use]
    pub fn with_datacenter(self, datacenter: Datacenter) -> Self {
        Self { datacenter: Some(datacenter), ..self }
    }

    /// Sets the lock delay of new sessions: the time for which their locks stay unavailable after a session has
    /// expired. 15 s by default, 60 s at most. Work done under a lock has to end within this time.
    #[must_use]
    pub fn with_lock_delay(self, delay: Duration) -> Self {
        Self { lock_delay: Some(delay), ..self }
    }

    /// Sets a callback for outages, in place of the line that the client prints to standard error when no server has
    /// answered for 2 s. Called once per outage with the last server's error, as soon as all servers have
    /// failed. The client keeps retrying.
    #[must_use]
    pub fn on_silence(self, tell: fn(&str)) -> Self {
        Self { on_silence: Some(tell), ..self }
    }

    /// Destroys a session of another program that has finished. Its locks are released at once. For a
    /// [`Session`](crate::Session) of this program use [`close`](crate::Session::close).
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn end_session(&self, id: &str) -> Result<(), ClientError> {
        self.end_session_within(id, REQUEST_TIMEOUT).await
    }

    pub(crate) async fn end_session_within(
        &self,
        id: &str,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        let reply = self.ask("PUT", &format!("session/destroy/{id}?at-once"), "", timeout).await?;
        reply.expect().map(drop)
    }

    /// Returns the current value of a key, read with linearizable consistency.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, ClientError> {
        let reply = self.ask("GET", &path(key, "raw"), "", REQUEST_TIMEOUT).await?;
        match reply.status {
            StatusCode::NOT_FOUND => Ok(None),
            _ => reply.expect().map(|reply| Some(reply.body.into())),
        }
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), ClientError> {
        self.change(key, &self.ticket().query(), value).await.map(drop)
    }

    /// Sets the value of a key if a condition holds. Returns whether it did. The condition is a query parameter of `PUT
    /// /v1/kv/KEY`: `cas=0` requires a new key, `fencing-token=7` requires that the key's lock is held with the token
    /// 7.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn put_if(
        &self,
        key: &str,
        condition: &str,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, ClientError> {
        let ticket = self.ticket();
        let query = format!("{condition}&{}", ticket.query());
        Ok(self.change(key, &query, value).await?.is_true())
    }

    /// Returns whether a lock is held with this fencing token. A session can outlive its lock: if a client deletes the
    /// key, the next session in the queue gets the lock after the lock delay.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn is_held(&self, key: &str, token: u64) -> Result<bool, ClientError> {
        let path = path(key, &format!("raw&fencing-token={token}"));
        let reply = self.ask("GET", &path, "", REQUEST_TIMEOUT).await?;
        match reply.status {
            StatusCode::PRECONDITION_FAILED | StatusCode::NOT_FOUND => Ok(false),
            _ => reply.expect().map(|_| true),
        }
    }

    /// Applies all operations of a transaction or none, exactly once even if the request is retried. Request and
    /// response are JSON as in Consul's `PUT /v1/txn`.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn transact(&self, steps: &str) -> Result<String, ClientError> {
        let ticket = self.ticket();
        let path = format!("txn?{}", ticket.query());
        self.ask("PUT", &path, steps, REQUEST_TIMEOUT).await?.expect()?.text()
    }

    /// Sends a GET request to a path below `/v1/`, for requests without a method here.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn get_path(&self, path: &str) -> Result<String, ClientError> {
        self.ask_path("GET", path, "").await
    }

    /// Sends a request to a path below `/v1/`. If the response is lost, the request may be executed twice.
    ///
    /// # Errors
    ///
    /// [`ClientError`]
    pub async fn ask_path(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<String, ClientError> {
        self.ask(method, path, body, REQUEST_TIMEOUT).await?.expect()?.text()
    }
}

/// Requests of the other modules.
impl Client {
    pub(crate) fn ticket(&self) -> Ticket {
        self.tickets.next()
    }

    /// Sends a GET request to one server. `None` if the server fails or does not answer within 2 s.
    pub(crate) async fn get_from_server(&self, server: &str, path: &str) -> Option<String> {
        let request = self.request("GET", path, "").ok()?;
        let reply =
            self.servers.connections.ask(server, request, SINGLE_SERVER_TIMEOUT).await.ok()?;
        reply.expect().ok()?.text().ok()
    }

    /// Changes a key. With a ticket in the query, the change happens once even if the request is retried.
    async fn change(
        &self,
        key: &str,
        query: &str,
        value: impl AsRef<[u8]>,
    ) -> Result<Reply, ClientError> {
        self.ask("PUT", &path(key, query), value, REQUEST_TIMEOUT).await?.expect()
    }

    /// Sends a request to one server after the other, until one answers or the timeout expires.
    pub(crate) async fn ask(
        &self,
        method: &str,
        path: &str,
        body: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Reply, ClientError> {
        self.send(self.request(method, path, body)?, timeout).await
    }

    /// Like [`ask`](Self::ask), for a request that is already built.
    pub(crate) async fn send(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Reply, ClientError> {
        let began = Instant::now();
        // A longer timeout is that of a blocking query, which a healthy server holds back.
        let is_timed = self.on_silence.is_none() && timeout <= REQUEST_TIMEOUT;
        let (mut asked, mut last_failure) = (0, None);
        let (mut tls_failures, mut may_have_arrived) = (BTreeSet::new(), false);
        loop {
            let mut reply = pin!(self.servers.ask(&request, timeout / TRIES));
            let reply = tokio::select! {
                biased;
                reply = &mut reply => reply,
                () = sleep_until(began + SILENCE_TIMEOUT), if is_timed => {
                    let waiting = || format!("{}: no answer yet", self.servers.all().join(", "));
                    self.report_silence(&last_failure.take().unwrap_or_else(waiting));
                    reply.await
                }
            };
            let Failure { reason, tls_failed_at } = match reply {
                Ok(reply) => {
                    self.is_silence_reported.store(false, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(failure) => failure,
            };
            may_have_arrived |= tls_failed_at.is_none();
            tls_failures.extend(tls_failed_at.clone());
            if tls_failed_at.is_some()
                && self.servers.all().iter().all(|it| tls_failures.contains(it))
            {
                // A refusal promises that nothing has changed, which is unknown after an attempt without an answer.
                return Err(match may_have_arrived {
                    true => ClientError::Unanswered(reason),
                    false => ClientError::Refused {
                        status: StatusCode::BAD_REQUEST.as_u16(),
                        why: reason,
                    },
                });
            }
            if began.elapsed() >= timeout {
                return Err(ClientError::Unanswered(reason));
            }
            asked += 1;
            if asked >= self.servers.all().len() {
                asked = 0;
                // Without a callback, the election of a new leader is too short to be worth a line.
                if self.on_silence.is_some() || began.elapsed() >= SILENCE_TIMEOUT {
                    self.report_silence(&reason);
                }
                sleep(RETRY_PAUSE).await;
            }
            last_failure = Some(reason);
        }
    }

    /// Reports an outage, unless that has been done since the last answer.
    fn report_silence(&self, reason: &str) {
        if self.is_silence_reported.swap(true, Ordering::Relaxed) {
            return;
        }
        match self.on_silence {
            Some(tell) => tell(reason),
            // A closed standard error must not end the program.
            None => drop(writeln!(
                io::stderr(),
                "rumormill-lock: no server of the cell answers, retrying: {reason}"
            )),
        }
    }

    /// Builds a request that any server accepts.
    ///
    /// # Errors
    ///
    /// [`ClientError::Refused`] if path or token are not valid in HTTP.
    pub(crate) fn request(
        &self,
        method: &str,
        path: &str,
        body: impl AsRef<[u8]>,
    ) -> Result<Request, ClientError> {
        let mut path = format!("/v1/{path}");
        if let Some(datacenter) = &self.datacenter {
            let sign = if path.contains('?') { '&' } else { '?' };
            path += &format!("{sign}dc={datacenter}");
        }
        let refused = |reason: &dyn fmt::Display| {
            let reason = format!("this cannot be asked: {reason}");
            ClientError::Refused { status: StatusCode::BAD_REQUEST.as_u16(), why: reason }
        };
        if path.len() >= usize::from(u16::MAX) {
            return Err(refused(&"the key or name is too long for a request: shorten it"));
        }
        let body = body.as_ref().to_vec();
        let request = hyper::Request::builder().method(method).uri(path);
        let mut request = request.body(body.into()).map_err(|error| refused(&error))?;
        if let Some(token) = &self.token {
            let token = HeaderValue::from_str(&format!("Bearer {token}"));
            let mut token = token.map_err(|_| refused(&"no server has such a token"))?;
            token.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        Ok(request)
    }
}

/// Path and query of a request for a key.
pub(crate) fn path(key: &str, query: &str) -> String {
    format!("kv/{}?{query}", utf8_percent_encode(key, NON_ALPHANUMERIC))
}
