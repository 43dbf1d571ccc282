//! Roles of members according to their tags: nodes of the store, servers of a cell, chats.

use std::collections::BTreeMap;
use std::net::SocketAddr;

pub use kv_basics::cell_tags::{
    DAMAGE, HEALTH, HTTP, LOST_CELL, NOISE, PORT as CELL, ROTATES_KEYS, SERVED_CELL,
};
use kv_basics::cell_tags::{EXPECT, ID, IDLE, MAX_LEVEL, MEMORY, REDIS, SILENT, WAN_PORT};
use rumormill::{Member, Node};

use kv_config::tag::Tags;

/// Tags that mark members other than nodes: chats and servers of a cell.
pub const OTHERS: [&str; 2] = [CHAT, CELL];
/// Tag of chats.
const CHAT: &str = "chat";
/// Tag of a node that takes part in an election.
pub const ELECTION: &str = "election";
/// Tag of a voter that waits for the other voters, because its stored vote may be outdated.
pub const RECOVERING: &str = "election-recovering";

/// Bit that a node adds to its highest delegate version if it is no cache. Nodes of release 0.2.0 never set it.
///
/// A tag would take room from the user's tags, and would show in their handlers, DNS records and Consul's node metadata. Like a
/// tag, the version bytes are part of each announcement of a member, so whoever lists the node knows the bit.
pub const NO_CACHE_BIT: u8 = 0x80;

/// The tags by which Rumormill's own parts find each other. The status page has the same list, in `cards.js`.
const INTERNAL_TAGS: [&str; 19] = [
    CHAT,
    "chat-end",
    "chat-order",
    CELL,
    DAMAGE,
    EXPECT,
    HEALTH,
    HTTP,
    IDLE,
    MAX_LEVEL,
    MEMORY,
    NOISE,
    SILENT,
    ELECTION,
    LOST_CELL,
    RECOVERING,
    REDIS,
    ROTATES_KEYS,
    SERVED_CELL,
];

/// Returns the tags that a user has given to a member, without those by which Rumormill's own parts find each other.
#[must_use]
pub fn user_tags(tags: &Tags) -> Tags {
    let is_internal =
        |key: &str| INTERNAL_TAGS.contains(&key) || key == ID && tags.contains_key(CELL);
    let mut own = tags.clone();
    own.retain(|key, _| !is_internal(key));
    own
}

/// Whether a member is a server of a cell.
#[must_use]
pub(crate) fn is_server_of_cell(member: &Member<'_>) -> bool {
    member.tag(CELL).is_some()
}

/// Whether a member is known to keep the keys with which it started: a chat, or a server without [`ROTATES_KEYS`].
pub(crate) fn has_fixed_keys(member: &Member<'_>) -> bool {
    let has = |tag| member.tag(tag).is_some();
    has(CHAT) || (has(CELL) || has(WAN_PORT)) && !has(ROTATES_KEYS)
}

/// Finds the Redis port of a server of a cell among the members.
#[must_use]
pub fn redis_of_cell(node: &Node) -> Option<SocketAddr> {
    node.members().live().find_map(|member| {
        let mut addr: SocketAddr = member.tag(REDIS)?.parse().ok()?;
        if addr.ip().is_unspecified() {
            addr.set_ip(member.addr.ip());
        }
        Some(addr)
    })
}

/// Whether a member is a node, judged by its tags. Other members have no store and do not take part in
/// elections.
#[must_use]
pub fn is_node(member: &Member<'_>) -> bool {
    member.takes_envelopes() && may_be_node(member.meta)
}

/// Whether a member's metadata lacks the tags that mark the members other than nodes.
#[must_use]
pub fn may_be_node(meta: &[u8]) -> bool {
    OTHERS.iter().all(|tag| rumormill::Tags::of(meta).get(tag).is_none())
}

/// Whether a member announces that it is a node, but no cache. Caches must not evict the keys of such a node.
#[must_use]
pub fn is_node_but_no_cache(member: &Member<'_>) -> bool {
    member.versions.delegate()[1] & NO_CACHE_BIT != 0 && is_node(member)
}

/// Groups the servers among the members by cell. More than one cell is a split brain: two were founded by
/// accident. Lost cells that were replaced by `kv-demo cell recover` are left out.
#[must_use]
pub fn cells<'a>(
    members: impl Iterator<Item = (&'a str, &'a Tags)>,
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let (mut cells, mut lost) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for (name, tags) in members {
        lost.extend(tags.get(LOST_CELL));
        if let Some(cell) = tags.get(SERVED_CELL) {
            cells.entry(&**cell).or_default().push(name);
        }
    }
    for cell in lost {
        cells.remove(&**cell);
    }
    cells
}

/// Names cells by their servers, for people.
#[must_use]
pub fn name_cells(cells: &BTreeMap<&str, Vec<&str>>) -> String {
    let names = cells.values().map(|servers| format!("that of {}", servers.join(", ")));
    names.collect::<Vec<_>>().join("; ")
}
