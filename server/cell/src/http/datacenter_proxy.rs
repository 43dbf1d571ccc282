//! Forwards HTTP requests to a server in another datacentre.
//!
//! The remote server handles a forwarded request like a request from one of its own clients.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::Limited;
use kv_common::blocking::{BlockingParams, WAIT_MAX};
use kv_common::consul::no_path;
use kv_common::forward::{RULES_REQUIRED, SendError, Upstream};
use kv_common::guard::{FORWARDED_FOR, client_addr, forwarded_for};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::guard;
use crate::serve::{Datacenter, Pool, REQUEST_TIMEOUT, wan_stream};

/// Maximum number of servers that are dialled in parallel. The request goes to the first server that accepts.
const DIALS_MAX: usize = 3;
/// Maximum number of connections on which a request is tried.
const ATTEMPTS_MAX: usize = 3;
/// Timeout for a response, in addition to any wait that the request specifies.
///
/// It is longer than the remote server's own timeout, so that the client normally receives that server's error.
const RESPONSE_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_add(Duration::from_secs(5));
/// Maximum length of a response in bytes. It allows for a server's largest response, including keys and base64.
const RESPONSE_LEN_MAX: usize = 1 << 30;
/// Header that marks a request from another datacentre, which must not be forwarded again.
pub(super) const FORWARDED: HeaderName = HeaderName::from_static("x-rumormill-passed");
/// Value of [`FORWARDED`] if the forwarding server has not verified a certificate of the client.
pub(super) const WITHOUT_CERTIFICATE: &str = "without-certificate";

/// Client for the servers of other datacentres.
#[derive(Debug)]
pub(super) struct DatacenterProxy {
    pub(super) pool: Pool,
    /// The most recently used connection to each datacentre, kept open for the next request.
    idle: Mutex<BTreeMap<Datacenter, Upstream>>,
}

/// A request for another datacentre.
#[derive(Debug)]
pub(super) struct ForwardedRequest {
    head: Parts,
    body: Bytes,
    timeout: Duration,
    /// Set if sending the request twice does no harm.
    is_idempotent: bool,
    /// Set if the request waits for a change or for a lock.
    pub(super) waits: bool,
}

impl ForwardedRequest {
    /// Prepares a client's request for forwarding.
    ///
    /// Set `has_rules` if the client uses a named token, whose permissions come from the access file. The request is
    /// then marked, so that a remote cell that checks no tokens rejects it. Otherwise the client would have
    /// unrestricted access to that cell. Likewise, set `has_certificate` if this server has verified the client's certificate.
    pub(super) fn new(
        mut head: Parts,
        body: Bytes,
        has_rules: bool,
        has_certificate: bool,
    ) -> Self {
        let params =
            QueryParams::pick(head.uri.query(), &["index", "wait", "wait-in-line", "ticket"]);
        // Ignore invalid values here. The remote server will report them.
        let blocking = BlockingParams::read(&params).ok().flatten().map(|blocking| blocking.wait);
        let wait = blocking.max(params.duration("wait-in-line").ok().flatten()).unwrap_or_default();
        let mut hops = forwarded_for(&head.headers);
        hops.extend(client_addr(&head).map(|addr| addr.ip().to_canonical()));
        head.headers = guard::credentials(&head.headers);
        for hop in hops.iter().filter_map(|ip| HeaderValue::try_from(ip.to_string()).ok()) {
            head.headers.append(FORWARDED_FOR, hop);
        }
        let mark = if has_certificate { "1" } else { WITHOUT_CERTIFICATE };
        head.headers.insert(FORWARDED, HeaderValue::from_static(mark));
        if has_rules {
            head.headers.insert(header::HOST, HeaderValue::from_static(RULES_REQUIRED));
        }
        let is_idempotent = head.method == Method::GET || params.has("ticket");
        let timeout = wait.min(WAIT_MAX) + RESPONSE_TIMEOUT;
        Self { head, body, timeout, is_idempotent, waits: !wait.is_zero() }
    }
}

impl DatacenterProxy {
    pub(super) const fn new(pool: Pool) -> Self {
        Self { pool, idle: Mutex::new(BTreeMap::new()) }
    }

    /// Sends a request to a server of another datacentre, and returns its response.
    pub(super) async fn forward(
        &self,
        to: &Datacenter,
        request: &ForwardedRequest,
    ) -> Result<Response, HttpError> {
        let known = self.pool.datacenters();
        if !known.contains(to) {
            let known: Vec<_> =
                known.iter().map(|known| format!("{:?}", known.to_string())).collect();
            return Err(unknown_datacenter(to, &format!("this server knows {}", known.join(", "))));
        }
        let (mut reason, mut was_sent) = (String::new(), false);
        for _ in 0..ATTEMPTS_MAX {
            let idle = self.idle().remove(to).filter(Upstream::is_ready);
            let connection = match idle {
                Some(connection) => connection,
                None => match self.dial(to).await {
                    Ok(connection) => connection,
                    Err(failure) => {
                        reason = failure;
                        break;
                    }
                },
            };
            match self.send(to, connection, request).await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    (reason, was_sent) = (error.reason, was_sent || error.unsent.is_none());
                }
            }
            if was_sent && !request.is_idempotent {
                break;
            }
        }
        if was_sent && request.head.method != Method::GET {
            return Err(HttpError::internal(format!(
                "{to} has not answered ({reason}). The change may still be applied: check that before you try again, or send \
                 a ticket"
            )));
        }
        Err(no_path(&to.to_string(), &reason))
    }

    /// Dials the nearest servers of a datacentre, and returns the first connection that succeeds.
    async fn dial(&self, to: &Datacenter) -> Result<Upstream, String> {
        let addresses = self.pool.server_addresses(to).into_iter().take(DIALS_MAX);
        let dial = |addr| {
            let cluster = self.pool.cluster().clone();
            async move { (addr, wan_stream::dial(addr, &cluster).await) }
        };
        let mut dials: JoinSet<_> = addresses.map(dial).collect();
        let mut reason = "all its servers are down, or the network is partitioned".to_owned();
        while let Some(Ok((addr, dialled))) = dials.join_next().await {
            match dialled {
                Ok(stream) => return Upstream::start(addr, stream).await,
                Err(error) => reason = format!("{addr} does not answer ({error})"),
            }
        }
        Err(reason)
    }

    async fn send(
        &self,
        to: &Datacenter,
        mut connection: Upstream,
        request: &ForwardedRequest,
    ) -> Result<Response, SendError> {
        let sent = connection.send(&request.head, request.body.clone().into());
        let timed_out =
            |_| SendError { reason: "timed out".into(), unsent: None, is_tls_failure: false };
        let response = timeout(request.timeout, sent).await.map_err(timed_out)??;
        // Status 500 usually means that the server has no quorum. Do not reuse its connection in that case, so that the
        // next request may reach another server.
        if response.status() != StatusCode::INTERNAL_SERVER_ERROR {
            self.idle().insert(to.clone(), connection);
        }
        // A backup is as long as the other cell is large. It passes through without being held in memory.
        if request.head.uri.path() == "/v1/redis/data" {
            return Ok(response);
        }
        Ok(response.map(|body| Body::new(Limited::new(body, RESPONSE_LEN_MAX))))
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<Datacenter, Upstream>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the error for a datacentre that does not exist. The status is 400, because a retry would not help.
pub(super) fn unknown_datacenter(datacenter: &Datacenter, reason: &str) -> HttpError {
    HttpError::bad_request(no_path(&datacenter.to_string(), reason).text)
}
