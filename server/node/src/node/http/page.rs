//! The route `/`: the status page for browsers, and a list of routes for other clients.

use std::sync::LazyLock;

use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use kv_common::page::{self, Page};

use super::{consul, kv, operate, watch};

static PAGE: LazyLock<Page> = LazyLock::new(Page::of_node);

pub(super) async fn home(headers: HeaderMap) -> Response {
    if page::accepts_html(&headers) {
        return PAGE.response();
    }
    (
        page::VARY_ACCEPT,
        [kv::HELP, super::backup::HELP, watch::HELP, consul::HELP, operate::HELP].concat(),
    )
        .into_response()
}
