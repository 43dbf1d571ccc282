//! Authenticates each request, applies the rule of its route, and runs its handler.
//!
//! Programs send `Authorization: Bearer TOKEN`. Browsers use basic authentication, with any user name and the token as
//! the password.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use kv_common::access::{Caller, Denied, Need};
use kv_common::guard::{
    CHECK_NEEDS_TOKEN, TEAM_CHECK, ask_for_token, client_addr, is_local, on_wrong_password,
    request_secret,
};
use kv_common::http_error::HttpError;
use kv_common::http_server::{accept_client, client_method, reject_client};
use kv_common::precondition::refuse_conditional_write;
use kv_common::refusal_code::RefusalCode;
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use super::guard::{Trusted, check_anonymous};
use super::revocable_body::until_revoked;
use super::route::{Route, Rule, is_consul_path};
use super::route_table::{find_route, reject_unknown};
use super::state::HttpState;
use crate::permit::Permit;

/// Time for which a forwarded change goes on after its token was revoked at this node, so that the cell can reload its
/// access file too. Only the cell can take a waiting session out of a lock's queue, and only while the request is open.
const CELL_RELOAD_GRACE: Duration = Duration::from_secs(1);

const UNKNOWN_TOKEN: &str = "this node does not know the token: it is mistyped, was revoked, or is missing from the node's --access-file";
const NO_TOKEN_CONFIGURED: &str = "this node requires a token, but has none: start the node with --http-token-file or --access-file";

/// Header by which the script of the status page marks its requests.
const SCRIPT_MARK: &str = "x-requested-with";

/// Authenticates the client, and lets the request reach its handler only if the rule of its route allows that.
pub(super) async fn dispatch(State(state): State<HttpState>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let found = find_route(&head.method, head.uri.path());
    let route = found.as_ref().map(|(route, _)| *route);
    let Some(caller) = state.identify(&head, route) else {
        reject_client(&head);
        return state.refuse(&head, route).await;
    };
    // A probe needs no token, so its connection stays a stranger. Probes are thus answered even if the port is full.
    if !route.is_some_and(|route| matches!(route.rule, Rule::Open)) {
        if caller.name().is_none()
            && let Err(why) = check_anonymous(&head, state.is_open_to_all)
        {
            state.record_refusal(&head, route);
            return HttpError::new(StatusCode::FORBIDDEN, why).into_response();
        }
        if let Err(full) = accept_client(&head) {
            return full.into_response();
        }
    }
    let Some((route, argument)) = found else { return reject_unknown(head.uri.path()) };
    let caller = caller.behind_proxies(&head.headers);
    let permit = Permit { caller, method: client_method(&head), route: route.name() };
    if let Err(denied) = route.authorize(&permit, &argument) {
        return HttpError::from(denied).into_response();
    }
    if permit.caller.name().is_some() {
        head.extensions.insert(Trusted);
    }
    // Forwarded writes are checked too, so that the refusal does not depend on a reachable cell.
    if (route.is_change() || !head.method.is_safe())
        && let Err(refusal) = refuse_conditional_write(&head.headers)
    {
        return refusal.into_response();
    }
    head.extensions.insert(permit.clone());
    head.extensions.insert(argument);
    let request = Request::from_parts(head, until_revoked(body, &permit.caller));
    let response = run_handler(route, &permit, request, state).await;
    response.unwrap_or_else(|denied| HttpError::from(denied).into_response())
}

/// Runs the handler of a request. A revocation of the token ends the request, unless the node is changing something.
async fn run_handler(
    route: &Route,
    permit: &Permit,
    request: Request,
    state: HttpState,
) -> Result<Response, Denied> {
    let mut handler = (route.handler)(request, state);
    if route.is_change() && is_consul_path(route.path) {
        // A change of services has several steps. In a task of its own, it goes on even if the client disconnects.
        let response = tokio::spawn(handler).await;
        return Ok(
            response.unwrap_or_else(|error| HttpError::internal(error.to_string()).into_response())
        );
    }
    if route.is_change() || matches!(route.rule, Rule::Open) {
        return Ok(handler.await);
    }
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

impl HttpState {
    /// Returns whether clients on this machine need a token, too. If there is no token then, only probes are admitted.
    fn requires_local_token(&self) -> bool {
        self.requires_token || self.access.has_rules()
    }

    /// Returns the client of a request, or `None` if the request needs a token and has no valid one.
    fn identify(&self, head: &Parts, route: Option<&Route>) -> Option<Caller> {
        let addr = client_addr(head);
        let secret = request_secret(&head.headers, true);
        let known = secret
            .and_then(|secret| self.access.authenticate(self.token.as_deref(), &secret, addr));
        known.or_else(|| {
            let is_exempt = !self.requires_local_token()
                && (self.token.is_none() || is_local(head))
                && !head.headers.contains_key(TEAM_CHECK);
            let is_open = route.is_some_and(|route| matches!(route.rule, Rule::Open));
            (is_exempt || is_open).then(|| self.access.admit_anonymous(addr))
        })
    }

    fn record_refusal(&self, head: &Parts, route: Option<&Route>) {
        // An unknown path stays out of the audit log, because it may contain a secret.
        let name = route.map_or("(unknown route)", Route::name);
        let operation = format!("{} {name}", client_method(head));
        let key = head.uri.path().strip_prefix("/kv/").filter(|key| !key.is_empty());
        let key: Option<Vec<u8>> = key.map(|key| percent_decode_str(key).collect());
        self.access.record_refusal(client_addr(head), &operation, key.as_deref());
    }

    /// Refuses a client that has no valid token.
    async fn refuse(&self, head: &Parts, route: Option<&Route>) -> Response {
        self.record_refusal(head, route);
        let has_secret = request_secret(&head.headers, true).is_some();
        if has_secret {
            tokio::time::sleep(on_wrong_password(client_addr(head))).await;
        }
        let why = self.explain_refusal(head, has_secret);
        // Consul's clients read status 401 as "access control is off". Only a browser sends basic authentication.
        let is_consul_client =
            head.uri.path().starts_with("/v1/") && request_secret(&head.headers, false).is_some();
        let denied =
            |why| HttpError::new(StatusCode::FORBIDDEN, format!("Permission denied: {why}"));
        if head.headers.contains_key(SCRIPT_MARK) {
            // A challenge would make the browser prompt once for each of the page's requests.
            denied(why).with_refusal_code(RefusalCode::UnknownToken).into_response()
        } else if is_consul_client {
            denied(why).into_response()
        } else {
            ask_for_token(why)
        }
    }

    /// Returns why a request has no valid token. `has_secret` says whether it has an invalid one.
    fn explain_refusal(&self, head: &Parts, has_secret: bool) -> String {
        if !has_secret && head.headers.contains_key(TEAM_CHECK) {
            return CHECK_NEEDS_TOKEN.to_owned();
        }
        if has_secret && self.access.has_rules() {
            return UNKNOWN_TOKEN.to_owned();
        }
        if self.token.is_none() && !self.access.has_rules() {
            return NO_TOKEN_CONFIGURED.to_owned();
        }
        if has_secret {
            return "this is not the token of this node".to_owned();
        }
        let clients = if self.requires_local_token() {
            "all clients, also from those on its own machine"
        } else {
            "other hosts and proxies"
        };
        format!(
            "this node requires a token from {clients}: give the command --token-file FILE or KV_DEMO_HTTP_TOKEN, or \
             send `Authorization: Bearer TOKEN`"
        )
    }
}
