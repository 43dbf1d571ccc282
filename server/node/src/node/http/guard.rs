//! Access control of the HTTP API: tokens, the rule of each route, and defences against web pages.
//!
//! Programs send `Authorization: Bearer TOKEN`. Browsers use basic authentication, with any user name and the token as
//! the password.
//!
//! With DNS rebinding, any web page can make same-origin requests to the node; they carry the page's domain in `Host`.
//! So browsers are trusted only if `Host` is an IP address or `localhost`, while programs may use any name.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse as _, Response};
use rumormill_host::access::{Access, Caller, Denied, Need};
use rumormill_host::guard::{
    CHECK_NEEDS_TOKEN, Password, TEAM_CHECK, ask_for_token, client_addr, hides_origin,
    is_browser_by_name, is_cross_site, is_local, on_wrong_password, request_secret,
};
use rumormill_host::http_error::HttpError;
use rumormill_host::http_server::{accept_client, client_method, reject_client};
use tokio::time::timeout;

use super::revocable_body::until_revoked;
use super::route_table::{Route, Rule, find_route, path_key, reject_unknown};
use crate::permit::Permit;

/// Time for which a forwarded change goes on after its token was revoked at this node, so that the cell can reload its
/// access file too. Only the cell can take a waiting session out of a lock's queue, and only while the request is open.
const CELL_RELOAD_GRACE: Duration = Duration::from_secs(1);

const UNKNOWN_TOKEN: &str = "this node does not know the token: it is mistyped, was revoked, or is missing from the node's --access-file";

/// Token required from other hosts. `None`: no authentication.
pub(super) type Token = Option<Arc<Password>>;

/// Marks a request that carried a valid token.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trusted;

/// Which requests a node admits.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    pub(super) token: Token,
    /// Whether clients on this machine need the token, too. If there is no token then, only probes are admitted.
    pub(super) requires_token: bool,
    pub(super) access: Access,
}

/// Authenticates the client, and lets the request reach its handler only if the rule of its route allows that.
pub(super) async fn guard(
    State(admission): State<Admission>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    let route = find_route(&head.method, head.uri.path());
    let Some(caller) = admission.identify(&head, route) else {
        reject_client(&head);
        return admission.refuse(&head, route).await;
    };
    // A probe needs no token, so its connection stays a stranger. Probes are thus answered even if the port is full.
    if !route.is_some_and(|route| matches!(route.rule, Rule::Open))
        && let Err(full) = accept_client(&head)
    {
        return full.into_response();
    }
    let Some(route) = route else { return reject_unknown(head.uri.path()) };
    let caller = caller.behind_proxies(&head.headers);
    let permit = Permit { caller, method: client_method(&head), route: route.name() };
    if let Err(denied) = route.authorize(&permit, head.uri.path()) {
        return HttpError::from(denied).into_response();
    }
    if permit.caller.name().is_some() {
        head.extensions.insert(Trusted);
    }
    head.extensions.insert(permit.clone());
    let request = Request::from_parts(head, until_revoked(body, &permit.caller));
    let response = run_handler(route, &permit, request, next).await;
    response.unwrap_or_else(|denied| HttpError::from(denied).into_response())
}

/// Runs the handler of a request. A revocation of the token ends the request, unless the node is changing something.
async fn run_handler(
    route: &Route,
    permit: &Permit,
    request: Request,
    next: Next,
) -> Result<Response, Denied> {
    if route.is_change || matches!(route.rule, Rule::Open) {
        return Ok(next.run(request).await);
    }
    let mut handler = pin!(next.run(request));
    let response = permit.caller.unless_revoked(&mut handler).await;
    if response.is_err()
        && matches!(route.rule, Rule::Cell)
        && !permit.method.is_safe()
        && let Ok(response) = timeout(CELL_RELOAD_GRACE, handler).await
    {
        return Ok(response);
    }
    let response = response.inspect_err(|_| permit.record_refusal(None))?;
    if matches!(route.rule, Rule::Cell) {
        return Ok(response.map(|body| until_revoked(body, &permit.caller)));
    }
    // A list that was filtered after the revocation is empty, and the client would believe that everything is gone.
    permit.require(Need::Token).map(|()| response)
}

impl Admission {
    /// Returns the client of a request, or `None` if the request needs a token and has no valid one.
    fn identify(&self, head: &Parts, route: Option<&Route>) -> Option<Caller> {
        let addr = client_addr(head);
        let secret = request_secret(&head.headers, true);
        let known = secret
            .and_then(|secret| self.access.authenticate(self.token.as_deref(), &secret, addr));
        known.or_else(|| {
            let is_exempt = !self.requires_token
                && (self.token.is_none() || is_local(head))
                && !head.headers.contains_key(TEAM_CHECK);
            let is_open = route.is_some_and(|route| matches!(route.rule, Rule::Open));
            (is_exempt || is_open).then(|| self.access.admit_anonymous(addr))
        })
    }

    /// Refuses a client that has no valid token.
    async fn refuse(&self, head: &Parts, route: Option<&Route>) -> Response {
        // An unknown path stays out of the audit log, because it may contain a secret.
        let name = route.map_or("(unknown route)", Route::name);
        let operation = format!("{} {name}", client_method(head));
        let key = Some(path_key(head.uri.path())).filter(|key| !key.is_empty());
        self.access.record_refusal(client_addr(head), &operation, key.as_deref());
        let has_secret = request_secret(&head.headers, true).is_some();
        if has_secret {
            tokio::time::sleep(on_wrong_password(client_addr(head))).await;
        }
        if !has_secret && head.headers.contains_key(TEAM_CHECK) {
            return ask_for_token(CHECK_NEEDS_TOKEN);
        }
        // Consul's clients read status 401 as "access control is off". Only a browser sends basic authentication.
        if head.uri.path().starts_with("/v1/") && request_secret(&head.headers, false).is_some() {
            let why = if self.access.has_rules() {
                UNKNOWN_TOKEN
            } else {
                "this is not the token of this node"
            };
            return HttpError::new(StatusCode::FORBIDDEN, format!("Permission denied: {why}"))
                .into_response();
        }
        if has_secret && self.access.has_rules() {
            return ask_for_token(UNKNOWN_TOKEN);
        }
        let clients = if self.requires_token { "all clients" } else { "other hosts and proxies" };
        ask_for_token(format!(
            "this node requires a token from {clients}: send `Authorization: Bearer TOKEN`, or give the command \
             --token-file or KV_DEMO_HTTP_TOKEN"
        ))
    }
}

/// Applies a defence against web pages, and writes its refusal to the audit log. Returns the request's permit.
pub(super) fn admit(
    parts: &Parts,
    check: fn(&Parts) -> Result<(), HttpError>,
) -> Result<Permit, HttpError> {
    let permit = parts.extensions.get::<Permit>();
    let permit = permit.ok_or_else(|| HttpError::internal("the request has bypassed the guard"))?;
    check(parts).inspect_err(|_| permit.record_refusal(None))?;
    Ok(permit.clone())
}

/// Returns whether a request may read stored data: not if it may come from DNS rebinding.
pub(super) fn may_read(parts: &Parts) -> bool {
    parts.extensions.get::<Trusted>().is_some() || !is_browser_by_name(&parts.headers)
}

/// Rejects a request that [may not read](may_read) stored data.
pub(super) fn check_read(parts: &Parts) -> Result<(), HttpError> {
    may_read(parts).then_some(()).ok_or_else(browser_refusal)
}

/// Extractor that admits requests which [may read](may_read) stored data.
pub(super) struct ReadAccess(pub(super) Permit);

impl<S: Send + Sync> FromRequestParts<S> for ReadAccess {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        admit(parts, check_read).map(Self)
    }
}

/// Returns the error for a browser that addresses the node by a domain name.
fn browser_refusal() -> HttpError {
    let why = "a browser asks for this node by a name, which allows DNS rebinding: use the node's IP \
               address, a proxy with TLS, or a program that sends no Accept-Language";
    HttpError::new(StatusCode::FORBIDDEN, why)
}

/// Rejects a write that may be a cross-site request forgery, as far as the browser's headers show.
pub(super) fn check_change(parts: &Parts) -> Result<(), HttpError> {
    if is_cross_site(&parts.headers) || hides_origin(&parts.headers) {
        let why = "cross-site request: open this node by its IP address by hand, or use curl";
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    check_read(parts)
}

/// Extractor that admits requests which [may change](check_change) the store. The thesis' routes write on `GET`, which
/// any web page can trigger.
pub(super) struct WriteAccess(pub(super) Permit);

/// Confirmation page for a browser that does not reveal whether another page triggered the request.
const CONFIRMATION_PAGE: &str = "<!doctype html><title>Rumormill</title><form method=\"post\">\
     <p>This address changes the store. Did you want that, and not a page that you came from?</p>\
     <button>Change it</button></form>\n";
const CONFIRMATION_POLICY: &str = "default-src 'none'; form-action 'self'; frame-ancestors 'none'";

impl<S: Send + Sync> FromRequestParts<S> for WriteAccess {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Response> {
        admit(parts, check_change).map(Self).map_err(|refusal| {
            if !hides_origin(&parts.headers) {
                return refusal.into_response();
            }
            let policy = [(header::CONTENT_SECURITY_POLICY, CONFIRMATION_POLICY)];
            (StatusCode::FORBIDDEN, policy, Html(CONFIRMATION_PAGE)).into_response()
        })
    }
}
