//! A request that this server handles itself, and the state that all handlers share.

use core::time::Duration;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use kv_common::access::Access;
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_common::refusal_code::RefusalCode;
use percent_encoding::percent_decode_str;
use rumormill_tokio::Cluster;

use super::blocking::BlockingQueries;
use super::datacenter_proxy::DatacenterProxy;
use super::guard::AccessToken;
use super::index_ages::IndexAges;
use super::list_ages::ListAges;
use super::member_source::MemberSource;
use super::params::{self, READ_PARAMS};
use super::permissions::Permissions;
use crate::cell::request::Freshness;
use crate::serve::{CommandStats, Datacenter, Handle, WriteMetrics};

/// Maximum number of bytes that are read and discarded of a body that is too long.
const DISCARD_MAX: usize = 64 << 20;

/// State that all handlers share.
#[derive(Debug)]
pub(super) struct ApiState {
    pub(super) handle: Handle,
    pub(super) session_ttl_min: Duration,
    pub(super) queries: BlockingQueries,
    pub(super) cluster: Cluster,
    /// Name of this server in the gossip cluster.
    pub(super) node_name: Bytes,
    pub(super) token: Option<AccessToken>,
    pub(super) access: Access,
    /// Whether the port for clients requires a client certificate.
    pub(super) requires_certificate: bool,
    pub(super) datacenter: Datacenter,
    pub(super) proxy: Option<DatacenterProxy>,
    pub(super) index_ages: IndexAges,
    pub(super) list_ages: ListAges,
    pub(super) stats: Arc<CommandStats>,
    pub(super) members: Option<Arc<dyn MemberSource>>,
    pub(super) write_metrics: Arc<WriteMetrics>,
}

/// A request that has met the rule of its route.
#[derive(Debug)]
pub(super) struct ApiRequest<'a> {
    pub(super) api: &'a ApiState,
    pub(super) client: &'a Permissions,
    pub(super) head: &'a Parts,
    /// The decoded end of the path, such as a key. The rule was checked for these very bytes.
    pub(super) argument: Bytes,
    pub(super) body: Body,
}

impl ApiRequest<'_> {
    /// Reads a body of at most `max` bytes. The request is refused if its token is revoked before the body is complete,
    /// because a client could otherwise hold back a change until after the revocation.
    pub(super) async fn read_body(&mut self, max: usize) -> Result<Bytes, HttpError> {
        self.client.unless_revoked(read_body(core::mem::take(&mut self.body), max)).await?
    }

    /// Parses the query. Parameters that are not in `known` are ignored.
    pub(super) fn params(&self, known: &[&'static str]) -> Result<QueryParams, HttpError> {
        params::parse(self.head.uri.query(), known)
    }

    /// Like [`params`](Self::params), but refuses a parameter that looks misspelt. A write that ignored a misspelt
    /// `acquire` or `cas` would succeed without its condition.
    pub(super) fn write_params(&self, known: &[&'static str]) -> Result<QueryParams, HttpError> {
        let params = self.params(known)?;
        params.check_spelling()?;
        Ok(params)
    }

    /// Refuses all parameters but `known` and the datacentre. This is for a write whose route Consul does not have.
    pub(super) fn refuse_unknown_params(&self, known: &[&'static str]) -> Result<(), HttpError> {
        QueryParams::read(self.head.uri.query(), &[known, &[params::DATACENTER]].concat())?;
        Ok(())
    }

    /// Returns the consistency mode of a read that has no other parameters.
    pub(super) fn freshness(&self) -> Result<Freshness, HttpError> {
        params::freshness(&self.params(READ_PARAMS)?)
    }
}

/// Returns the error for an unknown route.
pub(super) fn not_a_route(head: &Parts) -> HttpError {
    let why = format!(
        "{} {:?} is not a route of a cell: writes use PUT, reads use GET, and docs/reference/cell-http.md lists all routes",
        head.method,
        head.uri.path()
    );
    HttpError::new(StatusCode::NOT_FOUND, why).with_refusal_code(RefusalCode::NoCellRoute)
}

/// Reads a body of at most `max` bytes. The error for a longer body has Consul's text, on which clients split their
/// data. Such a body is still read to its end, because most clients do not read a response before that.
pub(super) async fn read_body(mut body: Body, max: usize) -> Result<Bytes, HttpError> {
    let (mut chunks, mut len) = (Vec::<Bytes>::new(), 0);
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|_| HttpError::bad_request("the request's body is incomplete"))?;
        let data = frame.into_data().unwrap_or_default();
        len += data.len();
        if len <= max {
            chunks.push(data);
        } else if len > DISCARD_MAX {
            break;
        }
    }
    if len > max {
        let why = format!("Request body too large, max size: {max} bytes");
        return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, why));
    }
    Ok(if chunks.len() == 1 { chunks.remove(0) } else { chunks.concat().into() })
}

/// Decodes the percent escapes in a part of a path.
pub(super) fn decode_path(part: &str) -> Result<Bytes, HttpError> {
    let text = percent_decode_str(part).decode_utf8();
    let text = text.map_err(|_| HttpError::bad_request("the path is not valid UTF-8"))?;
    Ok(Bytes::from(text.into_owned()))
}
