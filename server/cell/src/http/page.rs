//! The status page at `/`. Its script uses the same routes as other clients.

use std::sync::LazyLock;

use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use rumormill_host::guard::ask_for_token;
use rumormill_host::http_error::HttpError;
use rumormill_host::page::{self, Page};

use super::guard::AccessDenied;

static PAGE: LazyLock<Page> = LazyLock::new(|| Page::new(include_str!("page.html")));

/// Returns whether a browser requests the page.
pub(super) fn is_requested(head: &Parts) -> bool {
    head.method == Method::GET && head.uri.path() == "/" && page::accepts_html(&head.headers)
}

/// Responds with the page or with the denial. If the server has a token, the denial makes the browser prompt for it.
pub(super) fn respond(denied: Option<AccessDenied>, has_token: bool) -> Response {
    let Some(denied) = denied else { return PAGE.response() };
    if has_token { ask_for_token(denied.why) } else { HttpError::from(denied).into_response() }
}
