//! Defences against web pages, as extractors for the handlers.
//!
//! With DNS rebinding, any web page can make same-origin requests to the node; they carry the page's domain in `Host`.
//! So browsers are trusted only if `Host` is an IP address or `localhost`, while programs may use any name.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use kv_common::guard::{hides_origin, is_browser_by_name, is_cross_site};
use kv_common::http_error::HttpError;

use crate::permit::Permit;

/// Marks a request that carried a valid token.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trusted;

/// Applies a defence against web pages, and writes its refusal to the audit log. Returns the request's permit.
pub(super) fn admit(
    parts: &Parts,
    check: fn(&Parts) -> Result<(), HttpError>,
) -> Result<Permit, HttpError> {
    let permit = parts.extensions.get::<Permit>();
    let permit = permit.ok_or_else(|| HttpError::internal("the request was not authenticated"))?;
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
