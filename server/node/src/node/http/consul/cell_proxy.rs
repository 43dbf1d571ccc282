//! Forwards requests about keys, locks and sessions to a server of a cell. Clients of Consul use a single address for
//! everything, so a node gets such requests, too.
//!
//! A running server may be unable to answer: not joined yet, partitioned, or hung. So a server that answers late gets a
//! health check, and other servers are tried. A write goes only to a server that knows a leader.
//!
//! A write that a server may have received goes to a second server only with a *ticket*, by which the cell applies the
//! write once. Suppose that server A commits a write and stops before it responds. The node sends the same ticket to B,
//! which responds with the stored reply. A cell whose log is still below level 4 accepts no tickets from nodes,
//! so its client gets an error in that case.
//!
//! A blocking query moves to another server when its server stops, however long the query has waited by then. Consul's
//! clients give up a lock at the first error of such a query, so a rolling restart of the servers must cause none.

mod connection;
mod identity;
mod retry;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, StatusCode, Uri, header};
use axum::response::Response;
use http_body_util::{BodyExt as _, Limited};
use kv_common::blocking::{BlockingParams, WAIT_MAX};
use kv_common::forward::{AGENT, RULES_REQUIRED, SendError, Transport, Upstream};
use kv_common::guard::{
    CONSUL_TOKEN, WRONG_PASSWORD_DELAY, client_addr, is_asked_by_address, is_cross_site,
    on_wrong_password,
};
use kv_common::http_error::HttpError;
use kv_common::query::{QueryParams, replace_param};
use kv_common::refusal_code::RefusalCode;
use kv_common::tickets::LogPosition;
use kv_status::diagnosis::OTHER_CELL;
use tokio::time::{Instant, sleep, timeout};

use self::connection::{CellServer, ConnectError};
use self::retry::{Retry, WriteVerdict};
use crate::node::directory::cells::{
    CellAccess, CellChoice, NoServerError, ServerStatus, is_announced, servers_with_tls,
};
use crate::node::http::guard::Trusted;
use crate::node::http::state::{HttpState, read_node};

/// Timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without an answer before a server gets a health check. Longer than the delay for a wrong token: the check sends
/// the token again, and that would count as a second guess.
const CHECK_AFTER: Duration = WRONG_PASSWORD_DELAY.saturating_add(Duration::from_millis(500));
/// Timeout of a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Total time for attempts: the cell may be electing a leader, or gossip may soon show an alternative to a hung server.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// Pause after no server could answer, and while a request waits for the result of another request's health check.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Time for which a request waits for a probe while the node is cut off. If the network has recovered, a nearby server
/// responds within this time, and the request is served.
const PROBE_WAIT: Duration = Duration::from_millis(300);
/// Minimum interval between two searches of the catalog for the server in `--cell`.
const IDENTIFY_PAUSE: Duration = Duration::from_millis(500);
/// Maximum length of a server's answer about its leader, in bytes.
const LEADER_LEN_MAX: usize = 1_024;

/// Forwards a request to a cell, and returns the answer.
pub(super) async fn forward(
    state: &HttpState,
    head: Parts,
    body: Body,
) -> Result<Response, HttpError> {
    let path = head.uri.path().strip_prefix("/v1/").unwrap_or_default();
    let first = path.split('/').next().unwrap_or_default();
    let is_trusted = head.extensions.get::<Trusted>().is_some();
    if is_cross_site(&head.headers) || !is_trusted && !is_asked_by_address(&head.headers) {
        let why =
            "ask for this node by its address or as localhost, and not from a page of another site";
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    let creates_session = first == "session" && path.contains("create");
    if state.cell.is_none() {
        state.catalog().await?;
    } else if creates_session {
        // Only the catalog shows whether the session can belong to this node. The named server serves in either case.
        let _ = state.catalog().await;
    }
    // Some clients first ask whether there is a leader, and accept that there is none.
    let needs_none = first == "status" && head.method == Method::GET;
    let read = read_node(&state.handle, move |snapshot| {
        let name = creates_session.then(|| snapshot.node.local().name.as_bytes());
        let agent = name.and_then(|name| HeaderValue::from_bytes(name).ok());
        (CellAccess::new(snapshot.cells, snapshot.node), agent)
    });
    let (access, agent) = read.await?;
    if access.has_key {
        access.choice.noise_servers.await_catalog(&state.catalog).await;
    }
    match ForwardedRequest::new(head, body, agent).await?.send_to_cell(state, &access).await {
        Err(refusal) if needs_none && refusal.status == StatusCode::INTERNAL_SERVER_ERROR => {
            Ok(kv_common::consul::json(&serde_json::json!("")))
        }
        answer => answer,
    }
}

/// Follows the catalog until gossip has shown to which cell the first server in `--cell` belongs.
///
/// That server may be gone before the first request arrives. The node could then no longer tell which servers may stand
/// in for it.
pub(in crate::node::http) async fn identify_named_cell(state: HttpState) {
    identity::ask_first_server(&state).await;
    let mut catalog = state.catalog.clone();
    while let Ok(access) = read_node(&state.handle, |it| CellAccess::new(it.cells, it.node)).await {
        // Listing the servers makes the choice. If the name does not resolve, the next request reports that error.
        let _ = servers(&state, &access, false).await;
        if access.choice.has_cell() {
            return;
        }
        // The named server may never join this gossip cluster, and the catalog may change many times in a second.
        sleep(IDENTIFY_PAUSE).await;
        if catalog.changed().await.is_err() {
            return;
        }
    }
}

/// The cell's servers, in the order of attempts.
async fn servers<'a>(
    state: &'a HttpState,
    access: &CellAccess,
    has_token: bool,
) -> Result<Vec<CellServer<'a>>, HttpError> {
    let named = match &state.cell {
        // A name may resolve to several servers.
        Some(named) => named.addresses().await.map_err(HttpError::internal)?,
        None => Vec::new(),
    };
    let is_list = state.cell.as_ref().is_some_and(|named| named.is_list());
    let catalog = state.catalog.borrow();
    let addrs = if is_list {
        access.listed_servers(&catalog, &state.name, &named)
    } else if state.cell.is_some() {
        let mut addrs = named.iter().map(|named| named.addr).collect();
        if named.iter().any(|named| named.is_stale) {
            access.remove_other_cells(&catalog, &state.name, &mut addrs);
        }
        access.servers(&catalog, &state.name, Some(&addrs), has_token)
    } else {
        access.servers(&catalog, &state.name, None, has_token)
    };
    let addrs = addrs.map_err(|why| {
        let status = match why {
            NoServerError::NotAuthenticated => StatusCode::FORBIDDEN,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let code = (why == NoServerError::NoCell).then_some(RefusalCode::NoCell);
        HttpError::new(status, why.to_string()).with_refusal_code(code)
    })?;
    let with_tls = servers_with_tls(&catalog, &state.name);
    let with_noise = access.choice.noise_servers.select(&catalog, &state.name, &addrs);
    let server = |addr: SocketAddr| {
        let host = named.iter().find(|named| named.addr == addr).map(|named| named.host);
        let is_member = host.is_none() || is_announced(&catalog, &state.name, addr);
        let transport = if state.tls.cell_requires_tls || with_tls.contains(&addr) {
            Transport::Tls
        } else if access.has_key && with_noise.contains(&addr) {
            Transport::Noise
        } else if access.has_key && !is_member {
            // No tag tells what is behind this address: a load balancer, or a server that gossip has yet to show.
            // Anybody on the network can make a handshake fail, so only the operator may accept a refusal there.
            let may_be_plain =
                state.tls.cell_may_be_plain || addr.ip().to_canonical().is_loopback();
            if may_be_plain { Transport::NoiseIfOffered } else { Transport::Noise }
        } else {
            Transport::Plain
        };
        CellServer { state, addr, transport, host, is_member, must_identify: is_list }
    };
    let mut servers: Vec<_> = addrs.into_iter().map(server).collect();
    // A client that has sent its token over TLS trusts that the token does not cross the network in clear.
    if has_token && state.tls.port.is_some() && !servers.is_empty() {
        servers.retain(|it| {
            it.transport == Transport::Tls || it.addr.ip().to_canonical().is_loopback()
        });
        if servers.is_empty() {
            return Err(HttpError::internal(
                "a token that came over TLS is not forwarded without TLS: start the cell's servers with --http-tls-cert, \
                 and write https:// in --cell"
                    .to_owned(),
            ));
        }
    }
    Ok(servers)
}

/// Outcome of a request at one server.
enum Attempt {
    Answered(Response),
    /// The server has answered with an error that another server may not have.
    Unable(Response),
    /// The server has not served the request, for this reason, and another server may get it.
    Unserved(String),
    /// The server has not received the request, because TLS has failed for this reason, which no retry repairs.
    TlsFailed(String),
    /// The server has not received the request, because it belongs to another cell.
    OtherCell,
    /// The write may have been applied, and must not be sent again, for this reason.
    Lost(&'static str),
}

impl From<ConnectError> for Attempt {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Tls(why) => Self::TlsFailed(why),
            ConnectError::OtherCell => Self::OtherCell,
            ConnectError::Other(why) => Self::Unserved(why),
        }
    }
}

/// A request that is forwarded to a cell.
struct ForwardedRequest {
    head: Parts,
    retry: Retry,
    /// Time from which a server may have applied the write without the node having learned the result.
    doubted_at: Option<Instant>,
    /// Whether the request asks for the leader. The answer does not wait for an election.
    is_status: bool,
    /// Whether a server without a leader may answer.
    allows_stale: bool,
    /// True if the request may be for another datacentre. The outcome then says nothing about the local servers.
    is_for_datacenter: bool,
    /// Name of this node, if the request creates a session.
    agent: Option<HeaderValue>,
    /// The parameter that limits the wait for a change or for a lock, and the time at which that wait is over.
    waits_until: Option<(&'static str, Instant)>,
    /// Time of the request, or the last time at which a serving server held the waiting request.
    served_at: Instant,
}

impl ForwardedRequest {
    async fn new(
        mut head: Parts,
        body: Body,
        agent: Option<HeaderValue>,
    ) -> Result<Self, HttpError> {
        let retry = Retry::new(&mut head, body).await?;
        head.headers.insert(LogPosition::HEADER, HeaderValue::from_static("1"));
        let names = ["stale", "dc", "index", "wait", "wait-in-line"];
        let (params, is_read) = (QueryParams::pick(head.uri.query(), &names), retry.is_read());
        // The server reports invalid parameters.
        let wait = if is_read {
            BlockingParams::read(&params).ok().flatten().map(|blocking| ("wait", blocking.wait))
        } else {
            let wait = params.duration("wait-in-line").ok().flatten();
            wait.map(|wait| ("wait-in-line", wait.min(WAIT_MAX)))
        };
        let now = Instant::now();
        let (is_stale, is_for_datacenter) = (params.has("stale"), params.has("dc"));
        let is_status = head.uri.path().starts_with("/v1/status/");
        Ok(Self {
            doubted_at: None,
            is_status: is_read && is_status,
            allows_stale: is_read && (is_stale || is_status),
            is_for_datacenter,
            agent,
            waits_until: wait.map(|(name, wait)| (name, now + wait)),
            served_at: now,
            head,
            retry,
        })
    }

    fn has_token(&self) -> bool {
        [header::AUTHORIZATION, CONSUL_TOKEN].iter().any(|it| self.head.headers.contains_key(it))
    }

    /// Tries servers until one answers.
    async fn send_to_cell(
        mut self,
        state: &HttpState,
        access: &CellAccess,
    ) -> Result<Response, HttpError> {
        self.try_servers(state, access).await.map_err(|error| match self.doubted_at.is_some() {
            true => HttpError::internal(format!(
                "{}. The change may still happen: look before you ask again",
                error.text
            )),
            false => error,
        })
    }

    async fn try_servers(
        &mut self,
        state: &HttpState,
        access: &CellAccess,
    ) -> Result<Response, HttpError> {
        let contact = &access.choice.contact;
        let mut unable = None;
        loop {
            let mut listed = servers(state, access, self.has_token()).await?;
            let mut why = "none of its servers is there".to_owned();
            let (mut unable_servers, mut tls_failures, mut strangers) = (0, 0, 0);
            if listed.is_empty() {
                contact.note_failure(Instant::now(), self.served_at);
                require_contact(state, access, &listed).await?;
            }
            let mut tried = Vec::new();
            while let Some(target) = listed.iter().find(|it| !tried.contains(&it.addr)) {
                require_contact(state, access, &listed).await?;
                let server = target.addr;
                match self.try_server(target, &access.choice).await {
                    Attempt::Answered(answer) => return Ok(answer),
                    Attempt::Unable(answer) => {
                        (unable, why) = (Some(answer), format!("{server}: it refuses the request"));
                        unable_servers += 1;
                    }
                    Attempt::Unserved(reason) => {
                        contact.note_failure(Instant::now(), self.served_at);
                        why = format!("{server}: {reason}");
                    }
                    Attempt::TlsFailed(reason) => {
                        why = format!("{server}: {reason}");
                        tls_failures += 1;
                    }
                    Attempt::OtherCell => {
                        why = format!("{server}: {OTHER_CELL}");
                        strangers += 1;
                    }
                    Attempt::Lost(reason) => {
                        contact.note_failure(Instant::now(), self.served_at);
                        let why = format!("the server {server} of the cell {reason}");
                        return Err(HttpError::internal(why));
                    }
                }
                tried.push(server);
                // An attempt may take seconds. If the servers have moved meanwhile, each old address would take as long.
                listed = servers(state, access, self.has_token()).await?;
            }
            // The first server may have held a write for long, and the other servers still need time for an election.
            let since = self.doubted_at.map_or(self.served_at, |at| at.max(self.served_at));
            let is_late = since.elapsed() >= RETRY_FOR;
            let are_all_unable = unable_servers == tried.len();
            if let Some(answer) = unable.take_if(|it| self.is_final(it, is_late, are_all_unable)) {
                return Ok(answer);
            }
            // A blocking query may run for minutes yet, and must not end with this round's error.
            unable = unable.filter(|_| !self.retry.is_read());
            if tls_failures > 0 && tls_failures == tried.len() {
                // Another status than 500 keeps clients from retrying, and from taking this for a cell without a leader.
                let why = format!(
                    "the node cannot connect to its cell, so correct the flags of either: {why}"
                );
                return Err(HttpError::new(StatusCode::BAD_GATEWAY, why));
            }
            if self.is_status || is_late || strangers > 0 && strangers == tried.len() {
                return Err(HttpError::internal(format!("no server of the cell serves: {why}")));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether the client gets a server's error, after a round in which no server has served the request.
    fn is_final(&self, error: &Response, is_late: bool, are_all_unable: bool) -> bool {
        if !self.retry.is_read() {
            // The error would hide that another server may have applied the write. And a server that was skipped may
            // serve the write after an election.
            return self.doubted_at.is_none() && (is_late || are_all_unable);
        }
        // A blocking query outlasts an election, during which all servers may answer with an error.
        is_late
            || self.waits_until.is_none()
            || self.is_for_datacenter
            || error.status() != StatusCode::INTERNAL_SERVER_ERROR
    }

    /// Tries one server.
    async fn try_server(&mut self, target: &CellServer<'_>, choice: &CellChoice) -> Attempt {
        let server = target.addr;
        let mut status = choice.status(server);
        if status.is_none() && !self.retry.is_read() {
            let (given, refusal) = match check_server(&self.head, target, choice).await {
                Ok(checked) => checked,
                Err(why) => return Attempt::TlsFailed(why),
            };
            if let Some(refusal) = refusal {
                return self.judge(server, choice, refusal);
            }
            status = Some(given);
        }
        if let Some(why) = self.obstacle(status) {
            return Attempt::Unserved(why.to_owned());
        }
        let upstream = match self.take_connection(target, choice).await {
            Ok(upstream) => upstream,
            Err(attempt) => return attempt,
        };
        let Some(body) = self.retry.begin_attempt(&mut self.head, server, choice) else {
            return Attempt::Unserved("it cannot recognise a repeated write".to_owned());
        };
        self.prepare_head(target);
        match self.await_answer(target, choice, upstream, body).await {
            Ok(Ok(mut answer)) => {
                note_response(choice, server, &mut answer);
                self.judge(server, choice, answer)
            }
            Ok(Err(error)) if self.retry.is_read() && error.is_tls_failure => {
                Attempt::TlsFailed(error.reason)
            }
            Ok(Err(SendError { reason, unsent: Some(body), .. })) => {
                self.retry.cancel_attempt(body);
                Attempt::Unserved(reason)
            }
            Ok(Err(SendError { reason, .. })) => self.on_unanswered(reason),
            Err(why) => self.on_unanswered(why.to_owned()),
        }
    }

    /// Returns an idle connection to a server, or opens a new one. The error is the outcome of the attempt.
    async fn take_connection(
        &mut self,
        target: &CellServer<'_>,
        choice: &CellChoice,
    ) -> Result<Upstream, Attempt> {
        if let Some(upstream) = target.state.upstreams.take(target.addr, target.transport) {
            return Ok(upstream);
        }
        let mut upstream = match timeout(CONNECT_TIMEOUT, target.connect()).await {
            Ok(connected) => connected?,
            Err(_) => return Err(Attempt::Unserved("it cannot be reached in time".to_owned())),
        };
        if target.must_identify {
            // Boxed, the state of this exchange takes no room in requests that wait.
            let checked = Box::pin(identity::check_cell(&mut upstream, &self.head, target, choice));
            if let Some(refusal) = checked.await? {
                return Err(self.judge(target.addr, choice, refusal));
            }
        }
        Ok(upstream)
    }

    /// Sends the request, and waits for the result while checking the server's health. The error says why the server is
    /// not worth waiting for.
    async fn await_answer(
        &mut self,
        target: &CellServer<'_>,
        choice: &CellChoice,
        upstream: Upstream,
        body: Body,
    ) -> Result<Result<Response, SendError>, &'static str> {
        let mut answer = pin!(target.send(upstream, &self.head, body));
        let mut pause = CHECK_AFTER;
        loop {
            if let Ok(answered) = timeout(pause, &mut answer).await {
                return Ok(answered);
            }
            if choice.is_check_due(target.addr) {
                let _ = check_server(&self.head, target, choice).await;
            }
            let status = choice.status(target.addr);
            // Without a status, the check of another request is under way. Requests whose timers expire together would
            // never see the result of a check, unless they look again before that result is too old.
            pause = if status.is_some() { CHECK_AFTER } else { RETRY_PAUSE };
            let is_waiting = self.waits_until.is_some_and(|(_, until)| Instant::now() < until);
            if is_waiting && status == Some(ServerStatus::Serving) {
                self.served_at = Instant::now();
            }
            // A write that cannot be repeated stays with a server that has no leader. That server applies the write
            // once there is a leader.
            if let Some(why) = self.obstacle(status)
                && (self.retry.is_safe() || status == Some(ServerStatus::Unresponsive))
            {
                return Err(why);
            }
        }
    }

    /// Handles an attempt that a server may have received, and whose result is unknown.
    fn on_unanswered(&mut self, reason: String) -> Attempt {
        if !self.retry.is_read() && self.doubted_at.is_none() {
            self.doubted_at = Some(Instant::now());
        }
        if self.retry.is_safe() {
            Attempt::Unserved(reason)
        } else {
            Attempt::Lost("has not answered")
        }
    }

    /// Adapts the request to a server, and to the time that has passed.
    fn prepare_head(&mut self, target: &CellServer<'_>) {
        match self.agent.clone().filter(|_| target.is_member) {
            Some(agent) => self.head.headers.insert(AGENT, agent),
            None => self.head.headers.remove(AGENT),
        };
        if let Some((name, until)) = self.waits_until {
            // The client's own timeout counts from its request. A wait of 0 would mean the default of minutes.
            let left = until.saturating_duration_since(Instant::now()).as_millis() + 1;
            self.head.uri = replace_param(&self.head.uri, name, Some(&format!("{left}ms")));
        }
    }

    /// Reason to skip a server with this status, if any.
    fn obstacle(&self, status: Option<ServerStatus>) -> Option<&'static str> {
        match status? {
            ServerStatus::Unresponsive => Some("it does not answer"),
            ServerStatus::Leaderless if !self.allows_stale => Some("it knows no leader"),
            _ => None,
        }
    }

    /// Classifies an answer, and updates the server's status.
    fn judge(&mut self, server: SocketAddr, choice: &CellChoice, answer: Response) -> Attempt {
        let status = answer.status();
        // This node has verified a named token, so the cell's refusal is no sign of guessing.
        let is_named = self.head.headers.get(header::HOST).is_some_and(|it| it == RULES_REQUIRED);
        if is_refusal(status) && self.has_token() && !is_named {
            // The cell counts wrong tokens by address, and knows only this node's. The delay is over: the cell has
            // already made the client wait.
            let _ = on_wrong_password(client_addr(&self.head));
        }
        if status.is_success() && !self.allows_stale && !self.is_for_datacenter {
            choice.note_served(server);
        }
        if !self.retry.is_read() {
            return match self.retry.judge_write(&answer) {
                WriteVerdict::Final => Attempt::Answered(answer),
                WriteVerdict::Unable => Attempt::Unable(answer),
                WriteVerdict::Unknown => {
                    self.on_unanswered("it has no quorum, or has stopped".into())
                }
                WriteVerdict::Redated { is_first } => {
                    // However long the refusal took, the write gets another attempt.
                    if is_first {
                        self.served_at = Instant::now();
                    }
                    Attempt::Unserved("it has too many clients".to_owned())
                }
                WriteVerdict::Forgotten => {
                    self.doubted_at.get_or_insert_with(Instant::now);
                    Attempt::Lost("no longer knows whether an earlier attempt has succeeded")
                }
            };
        }
        if status == StatusCode::INTERNAL_SERVER_ERROR && !self.is_for_datacenter {
            choice.note_status(server, ServerStatus::Leaderless);
        }
        let is_unable =
            matches!(status, StatusCode::INTERNAL_SERVER_ERROR | StatusCode::TOO_MANY_REQUESTS);
        if is_unable { Attempt::Unable(answer) } else { Attempt::Answered(answer) }
    }
}

/// Notes that a server is reachable, and takes the server's log position out of its response.
fn note_response(choice: &CellChoice, server: SocketAddr, response: &mut Response) {
    choice.contact.note_reached(Instant::now());
    let header = response.headers_mut().remove(LogPosition::HEADER);
    let position = header.as_ref().and_then(LogPosition::from_header);
    // An error may lack the position although the server accepts tickets.
    if position.is_some() || response.status().is_success() {
        choice.tickets.note_position(server, position);
    }
}

/// Fails if the node is cut off from its cell, unless a server responds to a probe within [`PROBE_WAIT`].
async fn require_contact(
    state: &HttpState,
    access: &CellAccess,
    servers: &[CellServer<'_>],
) -> Result<(), HttpError> {
    let (contact, began_at) = (&access.choice.contact, Instant::now());
    while contact.is_cut_off(Instant::now()) {
        if servers.is_empty() || began_at.elapsed() >= PROBE_WAIT {
            contact.note_failure(Instant::now(), began_at);
            return Err(HttpError::internal(
                "no server of the cell serves: this node has reached none for 10 s, so check that the servers run, and \
                 that the network leads to them",
            ));
        }
        if contact.is_probe_due(Instant::now()) {
            servers.iter().for_each(|server| spawn_probe(state, access, server));
        }
        sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// Finds out whether a server is reachable. The probe outlives the request that has started it, because a distant server
/// needs longer than [`PROBE_WAIT`] to respond. It carries no token, as any response will do.
fn spawn_probe(state: &HttpState, access: &CellAccess, server: &CellServer<'_>) {
    let (addr, transport, host) = (server.addr, server.transport, server.host.map(str::to_owned));
    let (state, choice, is_member) = (state.clone(), Arc::clone(&access.choice), server.is_member);
    tokio::spawn(timeout(CHECK_TIMEOUT, async move {
        let (state, host) = (&state, host.as_deref());
        let server = CellServer { state, addr, transport, host, is_member, must_identify: false };
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = Uri::from_static("/healthz");
        // A failure of TLS counts as a response, so that the next request reports that failure.
        let is_reached = match server.connect().await {
            Ok(mut upstream) => {
                let response = upstream.send(&head, Body::empty()).await;
                response.err().is_none_or(|error| error.is_tls_failure)
            }
            Err(error) => matches!(error, ConnectError::Tls(_)),
        };
        if is_reached {
            choice.contact.note_reached(Instant::now());
        }
    }));
}

const fn is_refusal(status: StatusCode) -> bool {
    matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
}

/// Returns the head of a `GET` request for `path` that has the token of a client's request.
fn check_head(head: &Parts, path: &'static str) -> Parts {
    let mut check = head.clone();
    (check.method, check.uri) = (Method::GET, Uri::from_static(path));
    for name in [header::CONTENT_LENGTH, header::CONTENT_TYPE, header::EXPECT] {
        check.headers.remove(name);
    }
    check
}

/// Checks a server with a request for the leader, using the token of the waiting request. A server that refuses the
/// check would refuse the request, too: then the refusal is returned as the answer to the request, so that a wrong
/// token counts as a single guess. The error explains a failure of TLS.
///
/// The check opens a connection of its own, because an idle connection may lead to a process that no longer exists.
async fn check_server(
    head: &Parts,
    server: &CellServer<'_>,
    choice: &CellChoice,
) -> Result<(ServerStatus, Option<Response>), String> {
    let check = check_head(head, "/v1/status/leader");
    let ask = async {
        let answer = match server.connect().await {
            Ok(mut upstream) => upstream.send(&check, Body::empty()).await,
            Err(ConnectError::Tls(why)) => return Err(why),
            Err(ConnectError::OtherCell | ConnectError::Other(_)) => return Ok(None),
        };
        let (head, body) = match answer {
            Ok(mut answer) => {
                note_response(choice, server.addr, &mut answer);
                answer.into_parts()
            }
            Err(error) if error.is_tls_failure => return Err(error.reason),
            Err(_) => return Ok(None),
        };
        let text = Limited::new(body, LEADER_LEN_MAX).collect().await;
        Ok(text.ok().map(|text| (head, text.to_bytes())))
    };
    let (status, refusal) = match timeout(CHECK_TIMEOUT, ask).await.unwrap_or(Ok(None))? {
        None => (ServerStatus::Unresponsive, None),
        Some((head, text)) if is_refusal(head.status) => {
            (ServerStatus::Serving, Some(Response::from_parts(head, text.into())))
        }
        Some((head, text)) if head.status.is_success() && text.trim_ascii() == b"\"\"" => {
            (ServerStatus::Leaderless, None)
        }
        Some(_) => (ServerStatus::Serving, None),
    };
    if status == ServerStatus::Unresponsive {
        server.state.upstreams.forget(server.addr);
    }
    choice.note_status(server.addr, status);
    Ok((status, refusal))
}
