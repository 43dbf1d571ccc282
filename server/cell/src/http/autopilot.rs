//! `/v1/operator/autopilot/health`: the health of the cell, for tools that monitor Consul's servers.

use core::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use serde::Serialize;

use super::request::ApiRequest;
use crate::cell::request::{Freshness, RequestError};
use crate::cell::{Cell, Health};
use crate::serve::{Handle, peer_addresses};

/// Interval at which a waiting request looks at the progress of the followers.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct CellHealth {
    healthy: bool,
    /// Number of further servers that can fail without loss of the quorum.
    failure_tolerance: usize,
    servers: Vec<ServerHealth>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServerHealth {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    address: String,
    serf_status: &'static str,
    leader: bool,
    voter: bool,
    healthy: bool,
}

/// Waits until each follower has stored the writes so far, or is known to be unhealthy.
///
/// Gossip needs a moment to report a follower's full disk. An answer in that moment would allow a tool to stop another
/// server, and the cell would lose its quorum.
async fn await_followers(handle: &Handle) -> Result<(), RequestError> {
    let index = handle.read(Freshness::Local, None, Cell::applied).await?;
    let is_undecided = move |cell: &Cell| cell.has_healthy_follower_behind(index);
    while handle.read(Freshness::Local, None, is_undecided).await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Handles the route. As in Consul, the status is 429 if the cell is unhealthy.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let freshness = request.freshness()?;
    if freshness == Freshness::Agreed {
        await_followers(&request.api.handle).await?;
    }
    let addresses = peer_addresses(&request.api.cluster);
    let read = move |cell: &Cell| {
        let servers = cell.servers().into_iter().map(|(id, name, voter)| {
            let health = cell.health_of(id);
            ServerHealth {
                id: format!("{:x}", id.0),
                name: String::from_utf8_lossy(&name).into_owned(),
                address: addresses.get(&id).map(ToString::to_string).unwrap_or_default(),
                serf_status: if health == Health::Unreachable { "failed" } else { "alive" },
                leader: cell.leader() == Some(id),
                voter,
                healthy: health == Health::Healthy,
            }
        });
        let servers: Vec<_> = servers.collect();
        let tolerance = cell.voter_counts().failure_tolerance();
        let healthy = tolerance.is_some() && servers.iter().all(|server| server.healthy);
        CellHealth { healthy, failure_tolerance: tolerance.unwrap_or_default(), servers }
    };
    let health = request.api.handle.read(freshness, None, read).await?;
    let mut response = json(&health);
    if !health.healthy {
        *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    }
    Ok(response)
}
