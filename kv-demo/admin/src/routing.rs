//! Explanations for a command that cannot work at its address. Each explanation names the address or command to use.
//!
//! Most commands work at any address, because a node forwards requests to its cell, and a cell's server knows the
//! members. The exceptions are a cell's server that is asked for something that only nodes have, and a node without a
//! cell.

use std::net::SocketAddr;
use std::time::Duration;

use kv_basics::refusal_code::RefusalCode;
use kv_config::SeedAddr;
use kv_status::answers::MemberView;
use kv_status::{member_role, port_diagnosis};
use kv_terminal::terminal::escape;

use crate::client::NodeClient;
use crate::connection::http_flag;

/// Timeout of a request that only improves a message.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Explains that a command needs a node, although a cell's server answers at `addr`.
#[must_use]
pub fn needs_node(addr: &SeedAddr, why: &str) -> String {
    format!("a server of a cell answers at {addr}, and {why}: {}", advise_node(addr))
}

/// Explains that a command needs a node, if `addr` is a node's default address and only a cell's server runs on this
/// machine.
#[must_use]
pub fn explain_missing_node(addr: &SeedAddr) -> Option<String> {
    let server = port_diagnosis::other_default(addr)?;
    Some(format!(
        "this command needs a node, but only a cell's server runs on this machine: {}",
        advise_node(&server)
    ))
}

/// Tells the user how to reach a node that the cell's server at `addr` knows.
fn advise_node(addr: &SeedAddr) -> String {
    match find_node(addr) {
        // Nodes do not announce their HTTP address, so the default port is the best guess.
        Some((name, host)) => format!(
            "run the command on the machine of a node, such as {name}. If you can reach that node's HTTP API from here, \
             give its address instead, such as {}",
            http_flag(&SeedAddr { host, port: 30_500 })
        ),
        None => "run the command on the machine of a node, or start a node here, as `kv-demo node -h` shows. By default, \
                 a node's HTTP API listens only on 127.0.0.1:30500"
            .to_owned(),
    }
}

/// Asks the server at `addr` for a live node, and returns the node's name and host. A node on the server's host is
/// preferred.
fn find_node(addr: &SeedAddr) -> Option<(String, String)> {
    let view = NodeClient::with_timeout(addr.clone(), LOOKUP_TIMEOUT).members().ok()?;
    let nodes = view.members.iter().filter(|member| is_live_node(member)).filter_map(|member| {
        let host = member.addr.parse::<SocketAddr>().ok()?.ip().to_string();
        Some((escape(&member.name).to_string(), host))
    });
    nodes.min_by_key(|(_, host)| *host != addr.host)
}

pub(crate) fn is_live_node(member: &MemberView) -> bool {
    member.state == "alive" && !member_role::OTHERS.iter().any(|tag| member.tags.contains_key(*tag))
}

/// Explains the status 404 of a cell's server for `path`. Returns `None` for the routes that a cell's server of this
/// release has.
pub(crate) fn explain_not_found(addr: &SeedAddr, path: &str) -> Option<String> {
    let http = http_flag(addr);
    let (why, alternative) = match path.split('/').nth(1).unwrap_or_default() {
        "members" | "events" | "rtt" | "status" | "keys" => return None,
        "leader" => (
            "only nodes take part in this election",
            format!("`kv-demo cell status {http}` shows Raft's leader"),
        ),
        "leave" | "forget" => (
            "this command operates a node",
            format!("`kv-demo cell remove NAME {http}` removes a server for good"),
        ),
        "join" => (
            "this command operates a node",
            "a server joins the members that `kv-demo cell --join` names".to_owned(),
        ),
        "kv" | "add" => return Some(needs_node(addr, "only nodes have the nodes' store")),
        _ => return Some(needs_node(addr, "only nodes have services")),
    };
    Some(format!("{}; {alternative}", needs_node(addr, why)))
}

/// Explains that a node lacks the keys of its cluster, if the node has reached none of its seeds.
#[must_use]
pub fn explain_isolation(node: &NodeClient) -> Option<&'static str> {
    let node = NodeClient::with_timeout(node.addr.clone(), LOOKUP_TIMEOUT);
    node.get_raw("readyz").ok()?.is_refusal(RefusalCode::NoSeedReached).then_some(
        "this node has reached none of its seeds, so it lacks what other nodes have written: `kv-demo doctor` shows why",
    )
}

/// Returns whether the node at `addr` knows a server of a cell at its own IP address, with this HTTP port. The server
/// need not be alive.
#[must_use]
pub fn knows_local_server(addr: &SeedAddr, http_port: u16) -> bool {
    let Ok(view) = NodeClient::with_timeout(addr.clone(), LOOKUP_TIMEOUT).members() else {
        return false;
    };
    let ip = |member: &MemberView| member.addr.parse::<SocketAddr>().ok().map(|addr| addr.ip());
    let own = view.members.iter().find(|member| member.name == view.node).and_then(ip);
    let port = format!(":{http_port}");
    view.members.iter().any(|member| {
        ip(member) == own
            && member.tags.get(member_role::HTTP).is_some_and(|it| it.ends_with(&port))
    })
}

/// Explains why the node at `addr` cannot forward a command to a cell. Returns `None` if the node may be able to, so
/// that the command's own retries handle a cell that is restarting.
#[must_use]
pub fn explain_missing_cell(addr: &SeedAddr) -> Option<String> {
    let node = NodeClient::with_timeout(addr.clone(), LOOKUP_TIMEOUT);
    // Any token may ask for the peers. A node that reaches no cell answers with an empty text, and gives no reason.
    if node.text("v1/status/peers").ok()?.trim() != "\"\"" {
        return None;
    }
    node.get_raw("v1/locks?stale").ok()?.is_refusal(RefusalCode::NoCell).then(|| {
        let server = SeedAddr { host: addr.host.clone(), port: 8_500 };
        format!(
            "a node answers at {addr}, but it knows no cell: give the address of a cell's server, such as {}, or start \
             the cell with --join and the gossip address of a node",
            http_flag(&server)
        )
    })
}
