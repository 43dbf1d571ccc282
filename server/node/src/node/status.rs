//! The answer to `/status`: the node, members, keys and latest writes.

use kv_config::answers::{KeyView, MemberView, MembersView, StatusView, StoreView, WriteView};
use kv_config::names;
use kv_store::{Element, Store};
use rumormill::{Instant, Node, NodeName};

use super::changes::ChangeLog;
use super::store_service::StoreService;
use super::view::members_view;
use super::wall::wall;

/// Maximum number of members in each list.
pub(super) const MEMBERS_SHOWN: usize = 250;
/// Number of keys shown with their values.
const VALUES_SHOWN: usize = 8;
/// Maximum bytes shown of a value.
const VALUE_LEN_SHOWN: usize = 60;
/// Maximum number of name conflicts shown.
const CONFLICTS_SHOWN: usize = 10;

/// Builds the parts of the status that come from the node and its store.
pub(super) fn status_view(
    node: &Node,
    now: Instant,
    changes: &ChangeLog,
    store_service: &StoreService,
) -> StatusView {
    let mut cluster = members_view(node, now, changes);
    while cluster.conflicts.len() > CONFLICTS_SHOWN {
        cluster.conflicts.pop_last();
    }
    let links: Vec<_> = node.links().collect();
    let linked = node.members().filter(|member| links.contains(&member.addr));
    let links: Vec<String> = linked.map(|member| names::text(member.name)).collect();
    let members_left_out = truncate_members(&mut cluster, &links);
    StatusView {
        now_ms: wall().ms(),
        unready: None,
        cluster,
        members_left_out,
        links,
        behind: lagging_members(store_service),
        store: Some(store_view(store_service)),
        services: Vec::new(),
        services_left_out: 0,
        file_errors: Vec::new(),
    }
}

/// Truncates the member list, preferring this node, its links and members that are not alive. Returns the number
/// omitted.
fn truncate_members(cluster: &mut MembersView, links: &[String]) -> usize {
    let left_out = cluster.members.len().saturating_sub(MEMBERS_SHOWN);
    if left_out > 0 {
        let own = &cluster.node;
        let is_plain = |member: &MemberView| {
            member.name != *own && member.state == "alive" && !links.contains(&member.name)
        };
        cluster.members.sort_by_cached_key(|member| (member.name != *own, is_plain(member)));
        cluster.members.truncate(MEMBERS_SHOWN);
        cluster.members.sort_by(|a, b| a.name.cmp(&b.name));
    }
    left_out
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
        bytes: store.bytes(),
        bytes_max: store.limits().bytes_max,
        latest: latest.collect(),
        writes: writes.collect(),
    }
}
