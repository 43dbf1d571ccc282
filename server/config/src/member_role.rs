//! Roles of members according to their tags: nodes of the store, servers of a cell, chats.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use rumormill::{Member, Node};

use crate::tag::Tags;

/// Tags that mark members other than nodes: chats and servers of a cell.
pub const OTHERS: [&str; 2] = [CHAT, CELL];
/// Tag of chats.
const CHAT: &str = "chat";
/// Tag of the servers in a WAN pool.
const WAN_SERVER: &str = "coord-wan-port";
/// Tag of a server of a cell that can change its keys while it runs. A server that another program embeds may lack it.
pub const ROTATES_KEYS: &str = "coord-keys";
/// Tag of servers of a cell.
pub const CELL: &str = "coord-port";
/// Tag with the id of the cell, once the server has joined one.
pub const SERVED_CELL: &str = "coord-cell";
/// Tag with the id of the lost cell from which `kv-demo cell recover` created the server's cell.
pub const LOST_CELL: &str = "coord-lost-cell";
/// Tag of a server of a cell whose disk is full (`full-disk`) or has lost data (`lost-entries`).
pub const DAMAGE: &str = "coord-damage";
/// Tag with a server's health.
pub const HEALTH: &str = "coord-health";
/// Tag with the address of a server's HTTP API.
pub const HTTP: &str = "coord-http";
/// Tag of a node that takes part in an election.
pub const ELECTION: &str = "election";
/// Tag of a voter that waits for the other voters, because its stored vote may be outdated.
pub const RECOVERING: &str = "election-recovering";
/// Tag with the address of a server's Redis port.
const REDIS: &str = "coord-redis";

/// The tags by which Rumormill's own parts find each other. The status page has the same list, in `cards.js`.
const INTERNAL_TAGS: [&str; 18] = [
    CHAT,
    "chat-end",
    "chat-order",
    CELL,
    DAMAGE,
    "coord-expect",
    HEALTH,
    HTTP,
    "coord-idle",
    "coord-level",
    "coord-memory",
    "coord-silent",
    ELECTION,
    LOST_CELL,
    RECOVERING,
    REDIS,
    ROTATES_KEYS,
    SERVED_CELL,
];
/// Tag with the id of a server of a cell. On any other member, a tag of this name is the user's.
const SERVER_ID: &str = "coord";

/// Returns the tags that a user has given to a member, without those by which Rumormill's own parts find each other.
#[must_use]
pub fn user_tags(tags: &Tags) -> Tags {
    let is_internal =
        |key: &str| INTERNAL_TAGS.contains(&key) || key == SERVER_ID && tags.contains_key(CELL);
    let mut own = tags.clone();
    own.retain(|key, _| !is_internal(key));
    own
}

/// Whether a member is a server of a cell.
#[must_use]
pub fn is_server_of_cell(member: &Member<'_>) -> bool {
    member.tag(CELL).is_some()
}

/// Whether a member is known to keep the keys with which it started: a chat, or a server without [`ROTATES_KEYS`].
pub(crate) fn has_fixed_keys(member: &Member<'_>) -> bool {
    let has = |tag| member.tag(tag).is_some();
    has(CHAT) || (has(CELL) || has(WAN_SERVER)) && !has(ROTATES_KEYS)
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
    member.takes_envelopes() && OTHERS.iter().all(|tag| member.tag(tag).is_none())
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
