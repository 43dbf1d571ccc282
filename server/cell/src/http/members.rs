//! `/members`, `/events`, `/rtt` and `/status`: what this server knows about the gossip cluster, in the JSON of a node.
//!
//! The types of that JSON belong to the program, on which this library cannot depend. The program therefore supplies
//! the bodies through [`MemberSource`]. A server without a source does not have these routes.

use axum::response::Response;
use kv_common::consul::json_text;
use kv_common::http_error::HttpError;
use kv_common::http_server::member_routes::{parse_events_query, parse_rtt_query};
use kv_common::metrics::Metrics;
use kv_common::query::QueryParams;
use kv_common::tls::expiry;
use tokio::time::timeout;

use super::member_source::MemberSource;
use super::probes::check_readiness;
use super::request::{ApiRequest, not_a_route};
use crate::cell::request::Freshness;

fn source<'a>(request: &ApiRequest<'a>) -> Result<&'a dyn MemberSource, HttpError> {
    request.api.members.as_deref().ok_or_else(|| not_a_route(request.head))
}

/// Handles `/members`.
pub(super) async fn list(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    source(&request)?.members().map(json_text)
}

/// Handles `/status`.
pub(super) async fn status(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let source = source(&request)?;
    let readiness = request.api.handle.read(Freshness::Local, None, check_readiness).await?;
    let params = QueryParams::pick(request.head.uri.query(), &["findings"]);
    let Some(cell) = params.text("findings")? else {
        return source.status(readiness.err()).map(json_text);
    };
    let mut metrics = Metrics::default();
    request.api.access.add_metrics(&mut metrics);
    expiry::add_metrics(&mut metrics);
    source.diagnosed_status(readiness.err(), &metrics.0, &cell).map(json_text)
}

/// Handles `/rtt`.
pub(super) async fn round_trip(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (from, to) = parse_rtt_query(request.head.uri.query())?;
    source(&request)?.round_trip(from.as_deref(), &to).map(json_text)
}

/// Handles `/events`.
pub(super) async fn events(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let source = source(&request)?;
    let (after, wait) = parse_events_query(request.head.uri.query())?;
    // Numbers restart with the server, so a larger number from an earlier run would hide the next changes.
    let after = after.min(source.last_change());
    // A timeout means that there was no change, and the list is then empty.
    let _ = timeout(wait, source.wait_for_change(after)).await;
    source.changes(after).map(json_text)
}
