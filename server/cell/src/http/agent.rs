//! `/v1/status`, `/v1/agent` and `/v1/catalog`: servers, members and datacentres.

use axum::http::StatusCode;
use axum::response::Response;
use rumormill_host::consul::{agent_member, agent_self, json};
use rumormill_host::http_error::HttpError;
use rumormill_tokio::Cluster;

use super::request::{ApiRequest, ApiState};
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::serve::peer_addresses;

/// Handles these routes, and refuses all unknown routes.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let api = request.api;
    let params = request.params(&["wan"])?;
    match request.route() {
        ("GET", ["status", "leader", ""]) => leader(api).await,
        ("GET", ["status", "peers", ""]) => peers(api).await,
        ("GET", ["agent", "members", ""]) if params.boolean("wan")? == Some(true) => {
            let wan = api.proxy.as_ref().map(|proxy| proxy.pool.cluster());
            Ok(wan.map_or_else(|| json(&[(); 0]), members))
        }
        ("GET", ["agent", "members", ""]) => Ok(members(&api.cluster)),
        ("GET", ["agent", "self", ""]) => describe_self(api).await,
        ("GET", ["catalog", "datacenters", ""]) => Ok(datacenters(api)),
        (_, ["catalog" | "health", ..])
        | (_, ["agent", "service" | "services" | "check" | "checks", _])
        | (_, ["agent", "health" | "maintenance", _]) => {
            let why = "this is a server of a cell, which has keys, sessions and locks. Services and checks belong to the \
                       node on their host: send this request to the --http port of `kv-demo node`, which also forwards \
                       keys and locks to the cell (docs/services.md)";
            Err(HttpError::new(StatusCode::NOT_FOUND, why))
        }
        _ => Err(request.not_found()),
    }
}

/// Responds with the leader's Raft address; empty if there is no leader.
async fn leader(api: &ApiState) -> Result<Response, HttpError> {
    let leader = api.handle.read(Freshness::Local, None, Cell::leader).await?;
    let addr = leader.and_then(|leader| peer_addresses(&api.cluster).remove(&leader));
    Ok(json(&addr.map(|addr| addr.to_string()).unwrap_or_default()))
}

/// Responds with the Raft addresses of the voters.
async fn peers(api: &ApiState) -> Result<Response, HttpError> {
    let servers = api.handle.read(Freshness::Local, None, Cell::servers).await?;
    let addresses = peer_addresses(&api.cluster);
    let voters = servers.iter().filter(|(_, _, is_voter)| *is_voter);
    let voters = voters.filter_map(|(server, ..)| addresses.get(server));
    Ok(json(&voters.map(ToString::to_string).collect::<Vec<_>>()))
}

/// Responds with all members of a gossip cluster, including dead and departed members.
fn members(cluster: &Cluster) -> Response {
    let members: Vec<_> =
        cluster.act(|node, _| node.members().map(|member| agent_member(&member)).collect());
    json(&members)
}

/// Describes this server. `OtherCells` names the servers of other cells in the gossip cluster: a split brain.
async fn describe_self(api: &ApiState) -> Result<Response, HttpError> {
    let others = api.handle.read(Freshness::Local, None, Cell::other_cells).await?;
    let others = others.into_values().flatten();
    let datacenter = api.datacenter.to_string();
    let mut own = api.cluster.act(|node, _| agent_self(&node.local(), &datacenter, true));
    own["Config"]["OtherCells"] =
        others.map(|name| String::from_utf8_lossy(&name).into_owned()).collect();
    Ok(json(&own))
}

/// Responds with all known datacentres, the local datacentre first.
fn datacenters(api: &ApiState) -> Response {
    let all = api.proxy.as_ref().map(|proxy| proxy.pool.datacenters());
    let all = all.unwrap_or_else(|| vec![api.datacenter.clone()]);
    json(&all.iter().map(ToString::to_string).collect::<Vec<_>>())
}
