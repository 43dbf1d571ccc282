//! Defences against other users of the machine, and against web pages.
//!
//! With DNS rebinding, any web page can make same-origin requests to the node; they carry the page's domain in `Host`.
//! So a request without a token must name the node by an IP address or as `localhost`, as at a cell's server.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use kv_common::guard::{
    ASK_BY_ADDRESS, OTHER_SITE_ASKS, check_user, hides_origin, is_asked_by_address,
    is_browser_by_name, is_cross_site,
};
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

/// Checks a request that has no token, and returns the reason for a refusal.
pub(super) fn check_anonymous(head: &Parts, is_open_to_all: bool) -> Result<(), &'static str> {
    check_user(head)?;
    let headers = &head.headers;
    // The programs of other hosts know the node by its name, so only browsers are held to the address there.
    let may_be_rebound =
        if is_open_to_all { is_browser_by_name(headers) } else { !is_asked_by_address(headers) };
    if may_be_rebound {
        return Err(ASK_BY_ADDRESS);
    }
    // A link on another site may lead to the status page, which holds no data.
    if is_cross_site(headers) && head.uri.path() != "/" {
        return Err(OTHER_SITE_ASKS);
    }
    Ok(())
}

/// Rejects a write that may be a cross-site request forgery, as far as the browser's headers show.
pub(super) fn check_change(parts: &Parts) -> Result<(), HttpError> {
    if is_cross_site(&parts.headers) || hides_origin(&parts.headers) {
        let why = "cross-site request: open this node by its IP address by hand, or use curl";
        return Err(HttpError::new(StatusCode::FORBIDDEN, why));
    }
    Ok(())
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
