//! The answer to `/status`: the node, members, keys and latest writes.

use kv_config::names;
use kv_status::answers::{KeyView, StatusView, StoreView, WriteView};
use kv_status::membership::{ChangeLog, MEMBERS_SHOWN, gossip_status};
use kv_store::{Element, Store};
use rumormill::{Instant, Node, NodeName};

use super::store_service::StoreService;

/// Number of keys shown with their values.
const VALUES_SHOWN: usize = 8;
/// Maximum bytes shown of a value.
const VALUE_LEN_SHOWN: usize = 60;

/// Builds the parts of the status that come from the node and its store.
pub(super) fn status_view(
    node: &Node,
    now: Instant,
    changes: &ChangeLog,
    store_service: &StoreService,
) -> StatusView {
    StatusView {
        behind: lagging_members(store_service),
        store: Some(store_view(store_service)),
        ..gossip_status(node, now, changes)
    }
}

fn lagging_members(store_service: &StoreService) -> Vec<String> {
    let written = store_service.store().last_write();
    let behind = store_service.acks().filter(|(_, acked)| *acked < written);
    let names = behind.filter_map(|(name, _)| NodeName::new(name).ok());
    names.take(MEMBERS_SHOWN).map(|name| names::text(&name)).collect()
}

fn store_view(store_service: &StoreService) -> StoreView {
    let store: &Store = store_service.store();
    let latest = store.latest().enumerate().map(|(index, (key, at_ms))| {
        let value = store.get(&key).filter(|_| index < VALUES_SHOWN);
        let value = value.map(|value| names::start_of(&value, VALUE_LEN_SHOWN));
        KeyView { key: names::readable(&key), value, at_ms }
    });
    // For an element, show the key of its collection.
    let key = |key: &[u8]| names::readable(Element::of(key).map_or(key, |element| element.key));
    let writes = store_service.write_latency().iter().map(|write| WriteView {
        key: key(&write.key),
        at_ms: write.at_ms,
        heard_by: write.acked_by,
        members: write.members,
        took_us: write.took.map(|took| u64::try_from(took.as_micros()).unwrap_or(u64::MAX)),
    });
    StoreView {
        keys: store.keys(),
        bytes: store.counted_bytes(),
        bytes_max: store.limits().bytes_max,
        latest: latest.collect(),
        writes: writes.collect(),
    }
}
