//! `/v1/catalog/register` and `deregister`: machines without a node. The node that takes the first registration of a
//! machine keeps it, and only that node can change it.

use axum::http::StatusCode;
use axum::response::Response;
use kv_common::http_error::HttpError;
use serde_json::Value;

use super::{ConsulRequest, parse_body, refused, unacknowledged};
use crate::services::ExternalChange;

pub(in crate::node::http) async fn register(request: ConsulRequest) -> Result<Response, HttpError> {
    apply(request, ExternalChange::read_register).await
}

pub(in crate::node::http) async fn deregister(
    request: ConsulRequest,
) -> Result<Response, HttpError> {
    apply(request, |body, _| ExternalChange::read_deregister(body)).await
}

/// Applies the change that `read` finds in the body. `read` also gets the datacentre of this node.
async fn apply<E: ToString>(
    request: ConsulRequest,
    read: fn(Value, &str) -> Result<ExternalChange, E>,
) -> Result<Response, HttpError> {
    let ConsulRequest { state, permit, body, .. } = request;
    let catalog = state.catalog().await?;
    let own_datacenter = catalog.node(&state.name).map_or("", |own| own.host.datacenter());
    let mut change = read(parse_body(&body)?, own_datacenter).map_err(refused)?;
    // Another node may hide an external node of this one, which must still be removable.
    let is_ours = state.agent.has_external(&change.node).await;
    if let Some(known) = catalog.node(&change.node).filter(|_| !is_ours) {
        let name = &known.host.name;
        let conflict = |why| Err(HttpError::new(StatusCode::CONFLICT, why));
        match &known.host.registered_at {
            // The request spells the name in another case.
            Some(owner) if *owner == *state.name => change.node.clone_from(name),
            Some(owner) => {
                return conflict(format!(
                    "{name:?} was registered at the node {owner:?}: send this request there"
                ));
            }
            None => {
                return conflict(format!(
                    "{name:?} is a member: change its services there, below /v1/agent/"
                ));
            }
        }
    }
    permit.record_change(Some(change.node.as_bytes()));
    state.agent.change_external(change).await.map_err(unacknowledged)?;
    Ok(kv_common::consul::json(&true))
}
