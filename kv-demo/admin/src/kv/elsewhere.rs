//! Looks for a key in the stores that a command did not use.
//!
//! Suppose a client of Consul stores `config/db` through node A, which forwards the write to the cell. An operator then
//! runs `kv-demo kv get config/db` at A, which reads the nodes' store and finds nothing. The command asks A for the same
//! key in the cell, so that its error can name the store that has the key.
//!
//! All requests carry the user's token, so a lookup reveals only keys that the user may read. A lookup that fails or
//! takes too long finds nothing, and never fails the command.

use kv_config::SeedAddr;
use serde_json::Value;
use ureq::http::StatusCode;

use super::StoreKind;
use crate::client::{NodeClient, encode_path};
use crate::routing::LOOKUP_TIMEOUT;

/// A store that has the key.
#[derive(Debug, PartialEq, Eq)]
pub enum OtherStore {
    /// The nodes' store or the cell's store.
    Keys(StoreKind),
    /// The Redis data of the cell, with the address of a Redis port if the answering server has one.
    Redis(Option<SeedAddr>),
}

/// Returns the stores besides `used` that have `key`, as far as the server at `addr` can tell. With `is_prefix`, any key
/// that begins with `key` counts, and the Redis data is not searched, because that needs a scan of all its keys.
#[must_use]
pub fn find_elsewhere(
    addr: &SeedAddr,
    is_node: bool,
    used: StoreKind,
    key: &str,
    is_prefix: bool,
) -> Vec<OtherStore> {
    let (client, key) = (NodeClient::with_timeout(addr.clone(), LOOKUP_TIMEOUT), encode_path(key));
    let mut found = Vec::new();
    if used == StoreKind::Node {
        let listing = if is_prefix { "&keys&separator=/" } else { "" };
        match client.status_of(&format!("v1/kv/{key}?stale{listing}")) {
            Some(StatusCode::OK) => found.push(OtherStore::Keys(StoreKind::Cell)),
            Some(StatusCode::NOT_FOUND) => {}
            // There is no cell, or it is slow or rejects the token. A second request would fare no better.
            _ => return found,
        }
    } else if is_node {
        let has_key = if is_prefix {
            client
                .get::<Vec<String>>(&format!("kv?prefix={key}&limit=1"))
                .is_ok_and(|keys| !keys.is_empty())
        } else {
            client.status_of(&format!("kv/{key}")) == Some(StatusCode::OK)
        };
        found.extend(has_key.then_some(OtherStore::Keys(StoreKind::Node)));
    }
    if !is_prefix
        && let Ok(redis) = client.get::<Value>(&format!("v1/redis/keys/{key}?stale"))
        && redis["Exists"] == true
    {
        found.push(OtherStore::Redis(redis["Address"].as_str().and_then(|addr| addr.parse().ok())));
    }
    found
}
