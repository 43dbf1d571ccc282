//! `/v1/redis/keys/KEY`: whether the Redis data has a key. `kv-demo kv` uses the route to explain a missing key.

use core::net::SocketAddr;

use axum::response::Response;
use bytes::Bytes;
use kv_common::access::{Need, Scope};
use kv_common::consul::json;
use kv_common::http_error::HttpError;
use rumormill_redis::data::{Context, run};
use rumormill_redis::reply::Reply;

use super::redis_data::read_dataset;
use super::request::ApiRequest;
use crate::serve::REDIS;

/// Responds with whether database 0 has the key, and with the address of this server's Redis port, if it has one.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    // The route's rule also admits a client that may only read longer keys.
    request.client.require(Need::Read(Scope::Keys, &request.argument))?;
    let (api, freshness) = (request.api, request.freshness()?);
    let (mut dataset, now_ms) = api.handle.read_data(freshness, read_dataset).await?;
    let command = [Bytes::from_static(b"exists"), request.argument.clone()];
    let reply = run(&mut dataset, &mut Context { now_ms, ..Context::default() }, &command);
    let address = api.cluster.call(|node, _| {
        let local = node.local();
        let mut addr: SocketAddr = local.tag(REDIS)?.parse().ok()?;
        if addr.ip().is_unspecified() {
            addr.set_ip(local.addr.ip());
        }
        Some(addr.to_string())
    });
    Ok(json(&serde_json::json!({"Exists": matches!(reply, Reply::Number(1)), "Address": address})))
}
