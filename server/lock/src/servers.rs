//! Servers of a cell, and the choice of the one to ask.

use core::fmt;
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hyper::{Method, StatusCode, Uri};
use tokio::time::sleep;

use crate::http::{ConnectionPool, Reply, Request, RequestError};

/// Last part of a request's timeout, in which the server is also asked for the leader. Shorter timeouts have no such part.
const LEADER_CHECK_TIME: Duration = Duration::from_secs(2);
/// Reason for the silence of a server that answers the request for the leader with an empty name.
const NO_LEADER: &str = "it runs, but the cell has no leader: a majority of the cell's servers must run and be reachable";

pub(crate) struct ServerPool {
    list: Mutex<ServerList>,
    /// Returns current addresses. Called again whenever no server answers.
    find: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
    pub(crate) connections: ConnectionPool,
}

/// Reason why the server that was asked has not answered.
pub(crate) struct Failure {
    pub(crate) reason: String,
    /// Address of the server if TLS has failed, for a reason that no retry repairs.
    pub(crate) tls_failed_at: Option<String>,
}

#[derive(Default)]
struct ServerList {
    servers: Vec<String>,
    /// Index of the server that answered last.
    current: usize,
}

impl fmt::Debug for ServerPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.lock().servers).finish()
    }
}

impl ServerPool {
    pub(crate) fn new(find: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self {
            list: Mutex::default(),
            find: Arc::new(find),
            connections: ConnectionPool::default(),
        }
    }

    /// Returns a pool of the same servers that uses TLS for all. It shares no connection with this pool.
    #[cfg(feature = "tls")]
    pub(crate) fn with_tls(&self, tls: crate::Tls) -> Self {
        let (find, connections) = (Arc::clone(&self.find), ConnectionPool::with_tls(tls));
        Self { list: Mutex::default(), find, connections }
    }

    fn lock(&self) -> MutexGuard<'_, ServerList> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Addresses of all known servers.
    pub(crate) fn all(&self) -> Vec<String> {
        if self.lock().servers.is_empty() {
            self.refresh();
        }
        self.lock().servers.clone()
    }

    fn refresh(&self) {
        let found = (self.find)();
        let mut list = self.lock();
        // An empty result is no improvement: keep the previous addresses.
        if !found.is_empty() {
            list.servers = found;
        }
        list.current = 0;
    }

    /// Moves on to the next server, unless another task has done so already.
    fn skip_server(&self, from: usize) {
        let mut list = self.lock();
        if list.current == from {
            list.current += 1;
        }
        if list.current >= list.servers.len() {
            drop(list);
            self.refresh();
        }
    }

    /// Sends a request to the server that answered last. If the server fails, returns the reason, and moves on to the
    /// next server.
    pub(crate) async fn ask(&self, request: &Request, within: Duration) -> Result<Reply, Failure> {
        let servers = self.all();
        let current = self.lock().current;
        let Some(server) = servers.get(current) else {
            return Err(Failure {
                reason: "no server is known yet".to_owned(),
                tls_failed_at: None,
            });
        };
        let mut has_no_leader = false;
        let check = async {
            if within > 2 * LEADER_CHECK_TIME {
                sleep(within - LEADER_CHECK_TIME).await;
                // Boxed, the check takes no room in the many requests that never need it.
                has_no_leader = Box::pin(self.lacks_leader(server, request)).await;
            }
            core::future::pending().await
        };
        let reply = tokio::select! {
            biased;
            reply = self.connections.ask(server, request.clone(), within) => reply,
            never = check => never,
        };
        let (reason, tls_failed_at) = match reply {
            Ok(reply) if !reply.may_succeed_elsewhere() => return Ok(reply),
            Ok(reply) => (reply.reason(), None),
            Err(RequestError::Tls(why)) => (why, Some(server.clone())),
            Err(RequestError::TimedOut) if has_no_leader => (NO_LEADER.to_owned(), None),
            Err(silence) => (silence.to_string(), None),
        };
        self.skip_server(current);
        Err(Failure { reason: format!("{server}: {reason}"), tls_failed_at })
    }

    /// Returns whether a server says that it knows no leader. The check uses the token of `request`.
    ///
    /// Without a quorum, a server holds a request for longer than this client waits. The timeout alone would make the
    /// user look for the fault at that server, or at the healthy node that has forwarded the request.
    async fn lacks_leader(&self, server: &str, request: &Request) -> bool {
        let mut check = request.clone().map(|_| http_body_util::Full::default());
        check.extensions_mut().clear();
        *check.method_mut() = Method::GET;
        *check.uri_mut() = Uri::from_static("/v1/status/leader");
        let reply = self.connections.ask(server, check, LEADER_CHECK_TIME).await;
        reply.is_ok_and(|reply| reply.status == StatusCode::OK && reply.reason() == "\"\"")
    }
}
