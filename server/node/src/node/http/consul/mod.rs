//! Consul's HTTP API under `/v1`, so that clients of Consul's agents work with a node.
//!
//! | module | its task |
//! |---|---|
//! | `catalog` | `/v1/catalog` and `/v1/health`: the services of all nodes |
//! | `view` | the parts of the catalog that those routes show |
//! | `blocking` | requests that wait for changes of services |
//! | `agent` | `/v1/agent`: services and checks of this node |
//! | `external` | `/v1/catalog/register`: machines without a node |
//! | `cell_proxy` | forwards requests about keys, locks and sessions to a cell, if the cluster has one |
//! | `cell_rules` | makes sure that the cell applies access rules to those requests |
//! | `visibility` | the part of the catalog that a token may see |
//! | `objects`, `filter` | JSON objects of the API; filter expressions |

pub(super) mod agent;
mod blocking;
pub(super) mod catalog;
mod cell_proxy;
pub(super) mod cell_rules;
pub(super) mod external;
mod filter;
mod objects;
mod view;
mod visibility;

use std::sync::Arc;

use axum::body::{Bytes, to_bytes};
use axum::extract::{FromRequest, Request};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_common::refusal_code::RefusalCode;
use serde_json::Value;

use blocking::BlockingQueries;
pub(super) use cell_proxy::identify_named_cell;
use filter::Filter;
pub(super) use view::View;

use super::guard::{admit, check_change};
use super::route::Argument;
use super::state::HttpState;
use crate::permit::Permit;
use crate::services::ChangeError;

pub(super) const HELP: &str =
    "GET /v1/...            services, by Consul's API: docs/reference/node-http.md\n";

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

/// Creates the state that all requests for the catalog share. Must be called in the runtime that answers them.
pub(super) fn blocking_queries() -> Arc<BlockingQueries> {
    Arc::new(BlockingQueries::new())
}

/// A request that this node answers itself, and that no foreign web page has caused.
pub(super) struct ConsulRequest {
    state: HttpState,
    permit: Permit,
    head: Parts,
    /// The name or the id that ends the path.
    argument: String,
    params: QueryParams,
    body: Bytes,
}

impl FromRequest<HttpState> for ConsulRequest {
    type Rejection = HttpError;

    async fn from_request(request: Request, state: &HttpState) -> Result<Self, HttpError> {
        let (head, body) = request.into_parts();
        let permit = admit_by_method(&head)?;
        let argument = head.extensions.get().map(Argument::text).unwrap_or_default();
        let params = QueryParams::read_consul(head.uri.query(), &PARAMS);
        let body = if head.method == Method::GET {
            Bytes::new()
        } else {
            to_bytes(body, BODY_LEN_MAX).await.map_err(|_| {
                refused(format!(
                    "the body cannot be read: it may have at most {BODY_LEN_MAX} bytes"
                ))
            })?
        };
        Ok(Self { state: state.clone(), permit, head, argument, params, body })
    }
}

/// Applies the defence against web pages that the request's method needs.
fn admit_by_method(head: &Parts) -> Result<Permit, HttpError> {
    admit(head, if head.method == Method::GET { |_| Ok(()) } else { check_change })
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
        )
        .with_refusal_code(RefusalCode::OutcomeUnknown),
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
