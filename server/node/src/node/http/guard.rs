//! Access control of the HTTP API: a token for other hosts and for proxies, and defences against web pages.
//!
//! Programs send `Authorization: Bearer TOKEN`. Browsers use basic authentication, with any user name and the token as
//! the password.
//!
//! With DNS rebinding, any web page can make same-origin requests to the node; they carry the page's domain in `Host`.
//! So browsers are trusted only if `Host` is an IP address or `localhost`, while programs may use any name.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse as _, Response};
use rumormill_host::guard::{
    Password, ask_for_token, client_addr, hides_origin, is_browser_by_name, is_cross_site,
    is_local, on_wrong_password,
};
use rumormill_host::http_error::HttpError;

/// Token required from other hosts. `None`: no authentication.
pub(super) type Token = Option<Arc<Password>>;

/// Marks a request that carried the right token.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trusted;

/// Paths that need no token, because orchestrators' probes have none.
const PUBLIC_PATHS: [&str; 2] = ["/healthz", "/readyz"];

/// Which requests a node admits.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    pub(super) token: Token,
    /// Whether clients on this machine need the token, too. If there is no token then, only probes are admitted.
    pub(super) requires_token: bool,
}

pub(super) async fn guard(
    State(admission): State<Admission>,
    request: Request,
    next: Next,
) -> Response {
    let Admission { token, requires_token } = admission;
    let (mut head, body) = request.into_parts();
    let is_right = token.as_ref().and_then(|token| token.matches_request(&head.headers, true));
    let is_trusted = is_right == Some(true);
    if is_trusted {
        head.extensions.insert(Trusted);
    }
    let is_exempt = !requires_token && (token.is_none() || is_local(&head));
    if is_trusted || is_exempt || PUBLIC_PATHS.contains(&head.uri.path()) {
        return next.run(Request::from_parts(head, body)).await;
    }
    if is_right.is_some() {
        tokio::time::sleep(on_wrong_password(client_addr(&head))).await;
    }
    let clients = if requires_token { "all clients" } else { "other hosts and proxies" };
    ask_for_token(format!(
        "this node requires a token from {clients}: send `Authorization: Bearer TOKEN`, or give the command the variable \
         KV_DEMO_HTTP_TOKEN"
    ))
}

/// Returns whether a request may read stored data: not if it may come from DNS rebinding.
pub(super) fn may_read(parts: &Parts) -> bool {
    parts.extensions.get::<Trusted>().is_some() || !is_browser_by_name(&parts.headers)
}

/// Extractor that admits requests which [may read](may_read) stored data.
pub(super) struct ReadAccess;

impl<S: Send + Sync> FromRequestParts<S> for ReadAccess {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        may_read(parts).then_some(Self).ok_or_else(browser_refusal)
    }
}

/// Returns the error for a browser that addresses the node by a domain name.
pub(super) fn browser_refusal() -> HttpError {
    let why = "a browser asks for this node by a name, which allows DNS rebinding: use the node's IP \
               address, a proxy with TLS, or a program that sends no Accept-Language";
    HttpError(StatusCode::FORBIDDEN, why.to_owned())
}

/// Rejects a write that may be a cross-site request forgery, as far as the browser's headers show.
pub(super) fn check_change(parts: &Parts) -> Result<(), HttpError> {
    if is_cross_site(&parts.headers) || hides_origin(&parts.headers) {
        let why = "cross-site request: open this node by its IP address by hand, or use curl";
        return Err(HttpError(StatusCode::FORBIDDEN, why.to_owned()));
    }
    may_read(parts).then_some(()).ok_or_else(browser_refusal)
}

/// Extractor that admits requests which [may change](check_change) the store. The thesis' routes write on `GET`, which
/// any web page can trigger.
pub(super) struct WriteAccess;

/// Confirmation page for a browser that does not reveal whether another page triggered the request.
const CONFIRMATION_PAGE: &str = "<!doctype html><title>Rumormill</title><form method=\"post\">\
     <p>This address changes the store. Did you want that, and not a page that you came from?</p>\
     <button>Change it</button></form>\n";
const CONFIRMATION_POLICY: &str = "default-src 'none'; form-action 'self'; frame-ancestors 'none'";

impl<S: Send + Sync> FromRequestParts<S> for WriteAccess {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Response> {
        if hides_origin(&parts.headers) {
            let policy = [(header::CONTENT_SECURITY_POLICY, CONFIRMATION_POLICY)];
            return Err((StatusCode::FORBIDDEN, policy, Html(CONFIRMATION_PAGE)).into_response());
        }
        check_change(parts).map(|()| Self).map_err(HttpError::into_response)
    }
}
