//! `/v1/status`, `/v1/agent` and `/v1/catalog`: servers, members and datacentres.

use axum::response::Response;
use kv_common::consul::{agent_member, agent_self, json};
use kv_common::http_error::HttpError;

use super::request::ApiRequest;
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::serve::peer_addresses;

/// Responds with the leader's Raft address; empty if there is no leader.
pub(super) async fn leader(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let api = request.api;
    let leader = api.handle.read(Freshness::Local, None, Cell::leader).await?;
    let addr = leader.and_then(|leader| peer_addresses(&api.cluster).remove(&leader));
    Ok(json(&addr.map(|addr| addr.to_string()).unwrap_or_default()))
}

/// Responds with the Raft addresses of the voters.
pub(super) async fn peers(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let api = request.api;
    let servers = api.handle.read(Freshness::Local, None, Cell::servers).await?;
    let addresses = peer_addresses(&api.cluster);
    let voters = servers.iter().filter(|(_, _, is_voter)| *is_voter);
    let voters = voters.filter_map(|(server, ..)| addresses.get(server));
    Ok(json(&voters.map(ToString::to_string).collect::<Vec<_>>()))
}

/// Responds with all members of the gossip cluster or of the WAN pool, including dead and departed members.
pub(super) async fn members(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let cluster = match request.params(&["wan"])?.boolean("wan")? {
        Some(true) => request.api.proxy.as_ref().map(|proxy| proxy.pool.cluster()),
        _ => Some(&request.api.cluster),
    };
    let members: Option<Vec<_>> = cluster.map(|cluster| {
        cluster.call(|node, _| node.members().map(|member| agent_member(&member)).collect())
    });
    Ok(json(&members.unwrap_or_default()))
}

/// Describes this server. `OtherCells` names the servers of other cells in the gossip cluster: a split brain.
pub(super) async fn describe_self(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let api = request.api;
    let others = api.handle.read(Freshness::Local, None, Cell::other_cells).await?;
    let others = others.into_values().flatten();
    let datacenter = api.datacenter.to_string();
    let mut own = api.cluster.call(|node, _| agent_self(&node.local(), &datacenter, true));
    own["Config"]["OtherCells"] =
        others.map(|name| String::from_utf8_lossy(&name).into_owned()).collect();
    Ok(json(&own))
}

/// Responds with all known datacentres, the local datacentre first.
pub(super) async fn datacenters(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    request.params(&[])?;
    let api = request.api;
    let all = api.proxy.as_ref().map(|proxy| proxy.pool.datacenters());
    let all = all.unwrap_or_else(|| vec![api.datacenter.clone()]);
    Ok(json(&all.iter().map(ToString::to_string).collect::<Vec<_>>()))
}
