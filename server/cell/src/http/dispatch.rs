//! Routes each HTTP request to its handler.
//!
//! On the way, the request is authenticated. It is then either forwarded to another datacentre, or checked against the
//! access rule of its route and handled here.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use kv_common::access::{Caller, Need};
use kv_common::consul::no_path;
use kv_common::guard::{check_user, client_addr, on_wrong_password};
use kv_common::http_error::{HttpError, method_not_allowed};
use kv_common::http_server::{accept_client, reject_client};
use kv_common::precondition::refuse_conditional_write;
use kv_common::query::QueryParams;
use percent_encoding::percent_decode_str;
use tokio::time::sleep;

use super::datacenter_proxy::{
    FORWARDED, ForwardedRequest, WITHOUT_CERTIFICATE, unknown_datacenter,
};
use super::guard::{self, AccessDenied};
use super::params::DATACENTER;
use super::permissions::Permissions;
use super::request::{ApiRequest, ApiState, decode_path, read_body};
use super::routes::{Route, Rule, explain_unknown};
use super::{page, txn};
use crate::serve::Datacenter;

/// Name under which the audit log records a request that matches no route.
///
/// The actual path is not logged, because it could contain a secret.
const UNKNOWN_ROUTE: &str = "unknown route";

/// Returns the router for the API, merged with the `local` routes. All local routes require the permission `operate`.
pub(super) fn routes(api: &Arc<ApiState>, local: Option<Router>) -> Router {
    let local = local.map(|local| local.layer(from_fn_with_state(Arc::clone(api), guard_local)));
    local.unwrap_or_default().merge(Router::new().fallback(dispatch).with_state(Arc::clone(api)))
}

async fn guard_local(
    State(api): State<Arc<ApiState>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (mut head, body) = request.into_parts();
    let operation = format!("{} {}", head.method, head.uri.path());
    let caller = api.authenticate(&head, &operation, None).await?;
    accept_client(&head)?;
    guard::require_local(caller.name().is_some(), &head.headers)
        .inspect_err(|_| caller.record_refusal(&operation, None))?;
    caller.require(&operation, Need::Operate)?;
    // Read the body before checking the permission. Otherwise a client could pass the check, hold back its body, and
    // complete the request after its token had been revoked.
    let body = caller.unless_revoked(read_body(body, txn::BODY_MAX)).await;
    caller.require(&operation, Need::Operate)?;
    let body = body??.into();
    if !head.method.is_safe() {
        refuse_conditional_write(&head.headers)?;
        caller.record_change(&operation, None);
    }
    head.extensions.insert(caller.clone());
    let response = next.run(Request::from_parts(head, body)).await;
    if response.status() == StatusCode::FORBIDDEN {
        caller.record_refusal(&operation, None);
    }
    Ok(response)
}

async fn dispatch(State(api): State<Arc<ApiState>>, request: Request) -> Response {
    api.dispatch(request).await.unwrap_or_else(HttpError::into_response)
}

impl ApiState {
    async fn dispatch(&self, request: Request) -> Result<Response, HttpError> {
        let (head, body) = request.into_parts();
        let found = Route::find(&head);
        let operation = found.map_or(UNKNOWN_ROUTE, |(route, _)| route.operation());
        let (is_open, key) = match found {
            Some((Route { rule: Rule::Open, .. }, _)) => (true, None),
            Some((Route { rule: Rule::ReadsKey | Rule::WritesKey, .. }, key)) => (false, Some(key)),
            _ => (false, None),
        };
        let caller = if is_open {
            Ok(self.access.admit_anonymous(client_addr(&head)))
        } else {
            self.authenticate(&head, operation, key).await
        };
        let is_page = page::is_requested(&head);
        let client = match caller {
            Ok(caller) => Permissions::new(caller, operation),
            Err(denied) if is_page => {
                return Ok(page::refuse(denied, self.token.is_some() || self.access.has_rules()));
            }
            Err(denied) => return Err(denied.into()),
        };
        // A probe needs no token, so its connection stays a stranger. Probes are thus answered even if the port is full.
        if !is_open {
            accept_client(&head)?;
        }
        let lacks_certificate =
            head.headers.get(FORWARDED).is_some_and(|it| it == WITHOUT_CERTIFICATE);
        if self.requires_certificate && lacks_certificate {
            client.record_refusal();
            let why = "Permission denied: this datacentre requires a client certificate, but the datacentre that has \
                       forwarded the request does not: ask this datacentre directly, or give the servers of both \
                       --http-tls-client-ca";
            return Err(HttpError::new(StatusCode::FORBIDDEN, why));
        }
        // This check precedes the forwarding, which drops the conditional headers.
        if !head.method.is_safe() {
            refuse_conditional_write(&head.headers)?;
        }
        // Forward before checking the route. The other datacentre applies its own access rules, and may have routes
        // that this server does not know.
        if !is_open
            && !is_page
            && let Some(other) = self.other_datacenter(head.uri.query())?
        {
            return self.forward(&other, &client, head, body).await;
        }
        let Some((route, argument)) = found else {
            let wrong_method = method_not_allowed(&mut Route::methods_at(head.uri.path()));
            return wrong_method.ok_or_else(|| explain_unknown(&head));
        };
        let argument = decode_path(argument)?;
        route.rule.check(&client, &argument)?;
        // A server without a token may still protect its Redis data with a password.
        if matches!(route.rule, Rule::Needs(Need::Operate)) || operation.contains(" /v1/redis/") {
            guard::require_local(self.token.is_some() || self.access.has_rules(), &head.headers)
                .inspect_err(|_| client.record_refusal())?;
        }
        let request = ApiRequest { api: self, client: &client, head: &head, argument, body };
        let response = (route.handler)(request);
        // If the token is revoked, a read can be cancelled at any point. A write must not be left half done, so its
        // handler decides where it can be cancelled.
        if head.method == Method::GET {
            client.unless_revoked(response).await?
        } else {
            response.await
        }
    }

    /// Authenticates a request, and returns the client's identity.
    ///
    /// A rejected request is written to the audit log, together with the percent-decoded `key`. If the token is wrong,
    /// the response is delayed, to slow down attempts to guess a token.
    async fn authenticate(
        &self,
        head: &Parts,
        operation: &str,
        key: Option<&str>,
    ) -> Result<Caller, AccessDenied> {
        let addr = client_addr(head);
        let checked = check_user(head).map_err(AccessDenied::from).and_then(|()| {
            guard::check(&self.access, self.token.as_ref(), &head.method, &head.headers, addr)
        });
        if let Err(denied) = &checked {
            reject_client(head);
            let key: Option<Vec<u8>> = key.map(|key| percent_decode_str(key).collect());
            self.access.record_refusal(addr, operation, key.as_deref());
            if denied.has_wrong_token {
                sleep(on_wrong_password(addr)).await;
            }
        }
        checked.map(|caller| caller.behind_proxies(&head.headers))
    }

    /// Returns the datacentre that `?dc` specifies. Returns `None` if the request is for the local datacentre.
    fn other_datacenter(&self, query: Option<&str>) -> Result<Option<Datacenter>, HttpError> {
        let named = QueryParams::pick(query, &[DATACENTER])
            .text(DATACENTER)?
            .filter(|named| !named.is_empty());
        let named = named.map(|named| named.parse::<Datacenter>()).transpose();
        let named =
            named.map_err(|error| HttpError::bad_request(format!("?{DATACENTER}: {error}")))?;
        Ok(named.filter(|named| *named != self.datacenter))
    }

    /// Forwards a request to another datacentre.
    async fn forward(
        &self,
        to: &Datacenter,
        client: &Permissions,
        head: Parts,
        body: Body,
    ) -> Result<Response, HttpError> {
        let Some(proxy) = &self.proxy else {
            let own = self.datacenter.to_string();
            return Err(unknown_datacenter(
                to,
                &format!("this is {own:?}, and it has no WAN pool"),
            ));
        };
        if head.headers.contains_key(FORWARDED) {
            return Err(no_path(
                &to.to_string(),
                "the request was forwarded to a server of another datacentre",
            ));
        }
        let body = client.unless_revoked(read_body(body, txn::BODY_MAX)).await??;
        let has_rules = client.named_token().is_some();
        let forwarded = ForwardedRequest::new(head, body, has_rules, self.requires_certificate);
        let response = proxy.forward(to, &forwarded);
        if forwarded.waits { client.unless_revoked(response).await? } else { response.await }
    }
}
