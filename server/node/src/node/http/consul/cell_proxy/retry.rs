//! Decides whether a forwarded request may be sent a second time, and keeps the body and the ticket for that case.

use std::net::SocketAddr;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_common::refusal_code::RefusalCode;
use kv_common::tickets::DatedTicket;

use crate::node::directory::cells::{CellChoice, IssuedTicket};

/// Maximum length in bytes of a body that is kept for a retry. A cell refuses a key or a transaction of this size.
const KEPT_BODY_MAX: usize = 2 << 20;

/// The effect of a request that a cell receives twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    /// The request changes nothing.
    Read,
    /// The second copy does no harm, as with the renewal or the destruction of a session.
    Idempotent,
    /// The cell ignores the second copy if both copies have the same ticket.
    Deduplicated,
    /// The cell may apply both copies, as with a change of its servers.
    Unrepeatable,
}

impl RequestKind {
    fn of(head: &Parts, body: &Body) -> Self {
        let mut segments = head.uri.path().strip_prefix("/v1/").unwrap_or_default().split('/');
        let route = [(); 2].map(|()| segments.next().unwrap_or_default());
        match (&head.method, route) {
            (&Method::GET | &Method::HEAD, _) if body.is_end_stream() => Self::Read,
            // The server reads such a body, and refuses it with the limit of the route.
            _ if HttpBody::size_hint(body).lower() > KEPT_BODY_MAX as u64 => Self::Unrepeatable,
            (&Method::PUT, ["session", "renew" | "destroy"]) => Self::Idempotent,
            (&Method::PUT, ["kv" | "txn", _] | ["session", "create"])
            | (&Method::DELETE, ["kv", _]) => Self::Deduplicated,
            _ => Self::Unrepeatable,
        }
    }
}

/// The meaning of a server's response to a write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteVerdict {
    /// The response goes to the client.
    Final,
    /// The server cannot serve the write, but another server might.
    Unable,
    /// The server does not know whether the write was applied.
    Unknown,
    /// The write was never applied, and starts over with a new ticket.
    Redated { is_first: bool },
    /// The cell has forgotten whether it has applied an earlier copy, so nobody can tell any more.
    Forgotten,
}

/// The state of a request that outlasts an attempt.
#[derive(Debug)]
pub(super) struct Retry {
    kind: RequestKind,
    /// The body, unless it is streamed.
    kept_body: Bytes,
    /// The body of an unrepeatable request, until it is sent.
    streamed_body: Option<Body>,
    /// The datacentre that the request names.
    datacenter: Option<String>,
    /// Whether a server may hold the write for long: until a lock is free, or until gossip lists a new session's node.
    may_wait: bool,
    has_client_ticket: bool,
    ticket: Option<IssuedTicket>,
    /// Number of attempts with the current ticket that a server may have received.
    copies: u32,
    is_redated: bool,
}

impl Retry {
    /// Classifies a request, and reads its whole body if the request may have to be sent again.
    pub(super) async fn new(head: &mut Parts, body: Body) -> Result<Self, HttpError> {
        let kind = RequestKind::of(head, &body);
        let (kept_body, streamed_body) = match kind {
            RequestKind::Read => (Bytes::new(), None),
            RequestKind::Unrepeatable => (Bytes::new(), Some(body)),
            RequestKind::Idempotent | RequestKind::Deduplicated => {
                head.headers.remove(header::EXPECT);
                (read_body(body).await?, None)
            }
        };
        let params = QueryParams::pick(head.uri.query(), &["dc", "ticket", "wait-in-line"]);
        // The server refuses a repeated `dc`.
        let datacenter = params.text("dc").ok().flatten().filter(|name| !name.is_empty());
        Ok(Self {
            kind,
            kept_body,
            streamed_body,
            datacenter,
            may_wait: params.has("wait-in-line")
                || head.uri.path().starts_with("/v1/session/create"),
            has_client_ticket: params.has("ticket"),
            ticket: None,
            copies: 0,
            is_redated: false,
        })
    }

    pub(super) fn is_read(&self) -> bool {
        self.kind == RequestKind::Read
    }

    /// Returns whether the request may go to another server although a server may have received it.
    pub(super) const fn is_safe(&self) -> bool {
        matches!(self.kind, RequestKind::Read | RequestKind::Idempotent) || self.ticket.is_some()
    }

    /// Puts the ticket into the head, and returns the body for an attempt at `server`. Returns `None` if the request
    /// relies on a ticket that this server would ignore.
    pub(super) fn begin_attempt(
        &mut self,
        head: &mut Parts,
        server: SocketAddr,
        choice: &CellChoice,
    ) -> Option<Body> {
        if self.kind == RequestKind::Deduplicated && self.copies == 0 {
            self.ticket = choice.tickets.issue(server, self.datacenter.as_deref(), self.may_wait);
        } else if self.ticket.is_some() && !choice.tickets.are_accepted_by(server) {
            return None;
        }
        match &self.ticket {
            Some(ticket) => head.headers.insert(DatedTicket::HEADER, ticket.dated.to_header()),
            None => head.headers.remove(DatedTicket::HEADER),
        };
        self.copies += 1;
        Some(self.streamed_body.take().unwrap_or_else(|| self.kept_body.clone().into()))
    }

    /// Takes back the body of an attempt of which nothing was sent.
    pub(super) fn cancel_attempt(&mut self, body: Body) {
        self.copies -= 1;
        self.streamed_body = (self.kind == RequestKind::Unrepeatable).then_some(body);
    }

    /// Interprets the response to a write.
    pub(super) fn judge_write(&mut self, response: &Response) -> WriteVerdict {
        if !self.is_safe() {
            return WriteVerdict::Final;
        }
        let code = response.headers().get(RefusalCode::HEADER);
        let has_code = |wanted: RefusalCode| code.is_some_and(|code| code == wanted.name());
        match response.status() {
            StatusCode::CONFLICT if has_code(RefusalCode::TicketUsedUp) => self.on_ticket_refused(),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => WriteVerdict::Unable,
            _ if has_code(RefusalCode::OutcomeUnknown) => WriteVerdict::Unknown,
            _ if has_code(RefusalCode::ServerUnable) => WriteVerdict::Unable,
            // This includes status 500 without a code, which is Consul's response to an invalid session.
            _ => WriteVerdict::Final,
        }
    }

    fn on_ticket_refused(&mut self) -> WriteVerdict {
        if self.copies > 1 {
            return WriteVerdict::Forgotten;
        }
        // If a new date has not helped, then the client's own ticket is used up.
        if self.has_client_ticket && self.is_redated {
            return WriteVerdict::Final;
        }
        // The refused copy was the only one. Thousands of other clients have written since the server's last report.
        (self.ticket, self.copies) = (None, 0);
        WriteVerdict::Redated { is_first: !core::mem::replace(&mut self.is_redated, true) }
    }
}

async fn read_body(body: Body) -> Result<Bytes, HttpError> {
    match Limited::new(body, KEPT_BODY_MAX).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        // These are Consul's first words, on which clients split their data.
        Err(error) if error.is::<LengthLimitError>() => Err(HttpError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "Request body too large: a value or a transaction can have 512 KiB",
        )),
        Err(_) => Err(HttpError::bad_request("the request's body is incomplete")),
    }
}
