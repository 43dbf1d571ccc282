//! The status page at `/`. Its script uses the same routes as other clients.

use std::sync::LazyLock;

use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use kv_common::guard::ask_for_token;
use kv_common::http_error::HttpError;
use kv_common::page::{self, Page};

use super::guard::AccessDenied;
use super::request::{ApiRequest, not_a_route};

static PAGE: LazyLock<Page> = LazyLock::new(Page::of_cell);

/// Returns whether a browser requests the page.
pub(super) fn is_requested(head: &Parts) -> bool {
    head.method == Method::GET && head.uri.path() == "/" && page::accepts_html(&head.headers)
}

/// Responds with the page. A program that asks for `/` has probably mistaken the server for a node.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    if is_requested(request.head) { Ok(PAGE.response()) } else { Err(not_a_route(request.head)) }
}

/// Refuses a request for the page. If the server has tokens, the response makes the browser prompt for one.
pub(super) fn refuse(denied: AccessDenied, has_token: bool) -> Response {
    if has_token { ask_for_token(denied.why) } else { HttpError::from(denied).into_response() }
}
