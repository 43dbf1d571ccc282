//! `/v1/operator/raft`: the servers of the cell, for operators.

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::request::{ApiRequest, ApiState};
use super::response::boolean;
use crate::ServerId;
use crate::cell::Cell;
use crate::cell::request::{Freshness, Operation, RequestError};
use crate::serve::peer_addresses;

/// A server in Consul's JSON format.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    leader: bool,
    voter: bool,
    /// Set if the server responds to the leader. Consul reports this only in `autopilot/health`.
    alive: bool,
    /// Name of the server's [`Health`](crate::cell::Health). Consul has no such field.
    health: &'static str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RaftConfiguration {
    servers: Vec<RaftServer>,
    index: u64,
}

/// Removes a server from the cell.
pub(super) async fn remove_server(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let operation = Operation::Remove(require_server(&request)?);
    start_operation(request, operation).await
}

/// Makes a learner a voter.
pub(super) async fn promote_server(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.refuse_unknown_params(&["id"])?;
    let operation = Operation::Promote(require_server(&request)?);
    start_operation(request, operation).await
}

/// Transfers the leadership to the server in `?id`, or to any other voter.
pub(super) async fn transfer_leadership(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let operation = Operation::Transfer(server_param(&request)?);
    start_operation(request, operation).await
}

async fn start_operation(
    request: ApiRequest<'_>,
    operation: Operation,
) -> Result<Response, HttpError> {
    let server = server_param(&request)?.map(|id| Bytes::from(format!("{:x}", id.0)));
    request.client.record_change(server.as_slice());
    // Success means that the operation has started, not that it is complete.
    match request.api.handle.operate(operation).await {
        Ok(()) => Ok(boolean(true)),
        Err(RequestError::Refused(why)) => Err(HttpError::new(StatusCode::CONFLICT, why)),
        Err(error) => Err(error.into()),
    }
}

fn require_server(request: &ApiRequest<'_>) -> Result<ServerId, HttpError> {
    server_param(request)?.ok_or_else(|| HttpError::bad_request("say which server: ?id=ID"))
}

/// Reads the server in `?id`.
fn server_param(request: &ApiRequest<'_>) -> Result<Option<ServerId>, HttpError> {
    let params = request.write_params(&["id"])?;
    let id = |id: &str| u64::from_str_radix(id, 16).ok().filter(|&id| id != 0).map(ServerId);
    let no_id =
        || HttpError::bad_request("?id is a server's ID, as in /v1/operator/raft/configuration");
    params.text("id")?.map(|text| id(&text).ok_or_else(no_id)).transpose()
}

/// Responds with all voters and learners.
pub(super) async fn list_servers(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let (ApiState { handle, cluster, .. }, freshness) = (request.api, request.freshness()?);
    let addresses = peer_addresses(cluster);
    let read = move |cell: &Cell| {
        let servers = cell.servers().into_iter().map(|(id, name, voter)| RaftServer {
            id: format!("{:x}", id.0),
            node: String::from_utf8_lossy(&name).into_owned(),
            address: addresses.get(&id).map(ToString::to_string).unwrap_or_default(),
            leader: cell.leader() == Some(id),
            voter,
            alive: cell.is_responsive(id),
            health: cell.health_of(id).name(),
        });
        RaftConfiguration { servers: servers.collect(), index: cell.applied() }
    };
    Ok(json(&handle.read(freshness, None, read).await?))
}

/// Hash of a server's whole state: keys, locks, sessions and Redis' data.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct StateHash {
    /// Applied index of the state.
    index: u64,
    hash: String,
}

/// Allows one hash at a time: a large state keeps a core busy for seconds.
static HASH_PERMIT: Semaphore = Semaphore::const_new(1);

/// Responds with the hash of the local state. At the same index, all servers have the same hash.
pub(super) async fn hash_state(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let handle = &request.api.handle;
    let permit = HASH_PERMIT.acquire().await;
    let read = |cell: &Cell| cell.state().clone();
    let state = handle.read(Freshness::Local, None, read).await?;
    let state_hash = spawn_blocking(move || {
        let index = state.applied();
        let pieces = state.into_pieces();
        let hash = pieces.fold(Sha256::new(), Sha256::chain_update).finalize();
        StateHash { index, hash: hash.iter().map(|byte| format!("{byte:02x}")).collect() }
    });
    let state_hash = state_hash.await.map_err(|_| RequestError::Stopped)?;
    drop(permit);
    Ok(json(&state_hash))
}
