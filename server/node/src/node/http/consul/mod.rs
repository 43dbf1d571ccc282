//! Consul's HTTP API under `/v1`, so that clients of Consul's agents work with a node.
//!
//! | module | its task |
//! |---|---|
//! | `catalog` | `/v1/catalog` and `/v1/health`: the services of all nodes |
//! | `blocking` | requests that wait for changes of services |
//! | `agent` | `/v1/agent`: services and checks of this node |
//! | `external` | `/v1/catalog/register`: machines without a node |
//! | `cell_proxy` | forwards requests about keys, locks and sessions to a cell, if the cluster has one |
//! | `cell_rules` | makes sure that the cell applies access rules to those requests |
//! | `visibility` | the part of the catalog that a token may see |
//! | `objects`, `filter` | JSON objects of the API; filter expressions |

mod agent;
mod blocking;
mod catalog;
mod cell_proxy;
mod cell_rules;
mod external;
mod filter;
mod objects;
mod visibility;

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use axum::{Extension, Router};
use kv_config::answers::OPERATOR;
use rumormill_host::http_error::HttpError;
use rumormill_host::query::QueryParams;
use serde_json::Value;

use blocking::BlockingQueries;
use filter::Filter;

use super::guard::{admit, check_change, check_read};
use super::state::HttpState;
use super::v1_path::{not_found, segments};
use crate::services::ChangeError;

pub(super) const HELP: &str =
    "GET /v1/...            services, by Consul's API: docs/how-to/services.md\n";

/// Maximum length of a request's body, in bytes.
const BODY_LEN_MAX: usize = 1 << 20;

/// Query parameters that have an effect. Others are ignored, as in Consul.
const PARAMS: [&str; 13] = [
    "tag",
    "passing",
    "near",
    "filter",
    "node-meta",
    "index",
    "wait",
    "dc",
    "note",
    "enable",
    "reason",
    "format",
    "replace-existing-checks",
];

pub(super) fn routes() -> Router<HttpState> {
    let queries = Arc::new(BlockingQueries::new(catalog::index));
    Router::new().route("/v1/{*path}", any(answer)).layer(Extension(queries))
}

async fn answer(
    State(state): State<HttpState>,
    Extension(queries): Extension<Arc<BlockingQueries>>,
    request: Request,
) -> Response {
    let (head, body) = request.into_parts();
    answer_one(&state, &queries, head, body).await.unwrap_or_else(HttpError::into_response)
}

async fn answer_one(
    state: &HttpState,
    queries: &Arc<BlockingQueries>,
    head: Parts,
    body: Body,
) -> Result<Response, HttpError> {
    let permit = admit(&head, if head.method == Method::GET { check_read } else { check_change })?;
    let segments = segments(head.uri.path());
    let path: Vec<&str> = segments.iter().map(String::as_str).collect();
    if !matches!(path[..], ["catalog" | "health" | "agent", ..]) {
        return cell_rules::forward(state, &permit, head, body).await;
    }
    let params = QueryParams::read_consul(head.uri.query(), &PARAMS);
    match (&head.method, &path[..]) {
        (&Method::GET, ["agent", path @ ..]) => {
            return agent::answer_get(state, &permit, path, &params).await;
        }
        (&Method::GET, path) => {
            return catalog::answer(state, &permit, queries, path, &params).await;
        }
        (&Method::PUT, _) => {}
        _ => return Err(not_found()),
    }
    // Consul's clients may remove any service. One that a file defines comes back with the next change of the file, so
    // our own command tells its user to remove it there.
    if let ["agent", "service", "deregister", id] = path[..]
        && head.headers.contains_key(OPERATOR)
        && let Some(file) = state.agent.file_of(&permit, id).await
    {
        let why = format!(
            "{id:?} is defined in {}: remove it there, and it is gone within seconds",
            file.display()
        );
        return Err(HttpError::new(StatusCode::CONFLICT, why));
    }
    let body = to_bytes(body, BODY_LEN_MAX).await;
    let body = body.map_err(|_| {
        refused(format!("the body cannot be read: it may have at most {BODY_LEN_MAX} bytes"))
    })?;
    let state = state.clone();
    // A task of its own, so that a client that disconnects cannot stop a change halfway.
    let answer = tokio::spawn(async move {
        match &segments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["agent", path @ ..] => agent::answer_put(&state, &permit, path, &params, &body).await,
            ["catalog", verb @ ("register" | "deregister")] => {
                external::answer(&state, &permit, *verb == "register", &body).await
            }
            _ => Err(not_found()),
        }
    });
    answer.await.unwrap_or_else(|error| Err(HttpError::internal(error.to_string())))
}

/// Error with status 400.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn refused(why: impl ToString) -> HttpError {
    HttpError::bad_request(why.to_string())
}

fn unacknowledged(error: ChangeError) -> HttpError {
    match error {
        ChangeError::Refused(why) => refused(why),
        ChangeError::Denied(denied) => denied.into(),
        ChangeError::Unsaved(why) => HttpError::new(
            StatusCode::INSUFFICIENT_STORAGE,
            format!(
                "the change is in effect, but the disk has not taken it ({why}), so a restart of the node may undo it: repair \
                 the disk, and repeat the request"
            ),
        ),
    }
}

fn parse_body(body: &[u8]) -> Result<Value, HttpError> {
    serde_json::from_slice(body).map_err(|error| refused(format!("the body is no JSON: {error}")))
}

/// Reads the expression in `?filter`.
fn filter(params: &QueryParams) -> Result<Filter, HttpError> {
    let text = params.text("filter")?.filter(|filter| !filter.trim().is_empty());
    text.map_or(Ok(Filter::ANY), |text| Filter::parse(&text)).map_err(refused)
}
