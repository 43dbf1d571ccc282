//! The tickets of HTTP writes. A *ticket* identifies a write, so that the cell applies the write only once.
//!
//! A client may send a ticket in the query. A node sends a [`DatedTicket`] in a header, and takes the date from the
//! [`LogPosition`] that this server adds to its responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use kv_common::http_error::HttpError;
use kv_common::tickets::{DatedTicket, LogPosition};

use super::request::ApiRequest;
use crate::command::{Command, Ticket};
use crate::serve::{Datacenter, Server};

/// The ticket of a write and its date, as far as the request has them.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteTicket {
    pub(super) ticket: Option<Ticket>,
    after: Option<u64>,
}

impl WriteTicket {
    /// Reads the ticket of a request. `own` is the ticket in the query. It takes precedence over the node's ticket,
    /// because the client may itself retry the request through another node.
    pub(super) fn read(request: &ApiRequest<'_>, own: Option<Ticket>) -> Result<Self, HttpError> {
        let invalid =
            || HttpError::bad_request("the header rumormill-ticket is for nodes: use ?ticket");
        let header = request.head.headers.get(DatedTicket::HEADER);
        let dated =
            header.map(|it| DatedTicket::from_header(it).ok_or_else(invalid)).transpose()?;
        let ticket = own.or(dated.map(|dated| dated.ticket));
        Ok(Self {
            ticket: ticket.map(|ticket| request.client.scope_ticket(ticket)),
            after: dated.map(|dated| dated.after),
        })
    }

    /// Adds the date, if any, to a transaction or to the opening of a session.
    pub(super) fn date(self, command: Command) -> Command {
        match self.after {
            Some(after) => Command::Dated { after, command: Box::new(command) },
            None => command,
        }
    }
}

/// Makes the routes report the server's [`LogPosition`] to the authenticated requests that ask for it.
pub(super) fn report_log_position(
    routes: Router,
    server: &Server,
    datacenter: &Datacenter,
) -> Router {
    let shared = Arc::new((Arc::clone(&server.ticket_index), datacenter.to_string()));
    routes.layer(from_fn(move |request: Request, next: Next| {
        // All routes below `/v1` need a token, if the server has one.
        let is_asked = request.headers().contains_key(LogPosition::HEADER)
            && request.uri().path().starts_with("/v1/");
        let shared = is_asked.then(|| Arc::clone(&shared));
        async move {
            let mut response = next.run(request).await;
            let is_refused =
                matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
            if let Some((index, datacenter)) = shared.as_deref().filter(|_| !is_refused)
                && let index @ 1.. = index.load(Ordering::Relaxed)
                && let Some(value) =
                    (LogPosition { index, datacenter: datacenter.clone() }).to_header()
            {
                response.headers_mut().insert(LogPosition::HEADER, value);
            }
            response
        }
    }))
}
