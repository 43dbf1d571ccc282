//! Selection of the cell, and of the server, that gets the requests of this node's programs about keys, locks and
//! sessions.
//!
//! Two cells share no locks, so a program must never switch between cells. If the operator has named a server, only
//! that server's cell is used. Of a list of servers, the first one that tells its cell decides. Without `--cell`, the
//! gossip cluster must have a single cell. In these two cases the first choice holds for as long as the node runs,
//! except that a cell created by `kv-demo cell recover` replaces its predecessor.

mod contact;
mod encryption;
mod tickets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_catalog::{Catalog, Host};
use kv_status::member_role::{DAMAGE, HEALTH, HTTP, LOST_CELL, SERVED_CELL, cells, name_cells};
use rumormill::Node;
use thiserror::Error;
use tokio::time::Instant;

use self::contact::Contact;
use self::encryption::NoiseServers;
pub(crate) use self::tickets::IssuedTicket;
use self::tickets::Tickets;
use crate::node::named_cell::NamedAddr;

/// Prefix of the address in the tag [`HTTP`] if the server has TLS.
const HTTPS: &str = "https://";

/// Time to live of a server's cached status.
const STATUS_VALID_FOR: Duration = Duration::from_secs(1);
/// Maximum number of cached statuses.
const STATUSES_MAX: usize = 256;

/// Result of a health check: a request for the cell's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerStatus {
    /// The server knows a leader.
    Serving,
    /// The server knows no leader: not joined yet, partitioned, or in an election.
    Leaderless,
    /// The server did not answer in time.
    Unresponsive,
}

/// The chosen cell, and the cached statuses of servers.
#[derive(Debug, Default)]
struct ChoiceState {
    /// The cell that is asked.
    cell: Option<String>,
    /// The server that has served last.
    server: Option<SocketAddr>,
    /// Time and result of the last health check of each server.
    statuses: BTreeMap<SocketAddr, (Instant, Option<ServerStatus>)>,
}

impl ChoiceState {
    /// Removes duplicates, and sorts the servers into the order of attempts.
    fn order(&self, mut servers: Vec<SocketAddr>, known: &[Server<'_>]) -> Vec<SocketAddr> {
        let mut seen = BTreeSet::new();
        servers.retain(|server| seen.insert(*server));
        // A sick server comes last but stays in the list: it may still serve reads when no other server does.
        let is_sick = |addr| known.iter().any(|server| server.addr == addr && server.is_sick());
        servers.sort_by_key(|&server| (is_sick(server), Some(server) != self.server));
        servers
    }
}

/// The relation of a server's cell to the chosen cell.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CellMatch {
    Same,
    /// The server's cell was recovered from the chosen cell, and is the chosen cell from now on.
    Successor,
    Other,
}

/// The cell for this node's programs, once known. Shared by all requests.
#[derive(Debug, Default)]
pub(crate) struct CellChoice {
    state: Mutex<ChoiceState>,
    pub(crate) contact: Contact,
    pub(crate) tickets: Tickets,
    pub(crate) noise_servers: NoiseServers,
}

/// Data for finding a server.
#[derive(Clone, Debug)]
pub(crate) struct CellAccess {
    pub(crate) choice: Arc<CellChoice>,
    /// True if the members are authenticated: all have the gossip keys, or run on this machine. Only then may a member
    /// get a client's token.
    pub(crate) is_authenticated: bool,
    /// Whether this node has a gossip key, with which it can encrypt its connections to the servers.
    pub(crate) has_key: bool,
}

/// Error if no server is available; a line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NoServerError {
    #[error(
        "the cluster has no cell: start one with `kv-demo cell`, or name its server with --cell"
    )]
    NoCell,
    #[error(
        "split brain: the cluster has several cells, and a lock held in one is free in the others: {0}. Keep one of them, or name a server \
         of the right one with --cell"
    )]
    SeveralCells(String),
    #[error(
        "the cell that this node's programs have used is gone, and another one runs: {0}. Start the servers of the old one \
         again, or restart this node to use the new one"
    )]
    OtherCell(String),
    #[error(
        "a request with a token is not passed on: whoever reaches the gossip of a cluster without keys can call itself a \
         cell. Name the cell's server with --cell, or give the cluster keys with --encrypt-key-file"
    )]
    NotAuthenticated,
}

/// A server of a cell.
#[derive(Clone, Copy, Debug)]
struct Server<'a> {
    host: &'a Host,
    addr: SocketAddr,
    cell: &'a str,
}

impl<'a> Server<'a> {
    /// Returns `None` unless the host is a server that has joined a cell.
    fn new(host: &'a Host, own: Option<IpAddr>) -> Option<Self> {
        Some(Self { host, addr: http_addr(host, own)?, cell: host.tags.get(SERVED_CELL)? })
    }

    fn is_sick(&self) -> bool {
        let tags = &self.host.tags;
        tags.contains_key(DAMAGE) || tags.get(HEALTH).is_some_and(|health| health != "healthy")
    }
}

/// HTTP address of a server. The tag may hold a wildcard or loopback address.
fn http_addr(host: &Host, own: Option<IpAddr>) -> Option<SocketAddr> {
    // The tags of an external node are whatever a client has registered.
    let ip = host.addr.ip().filter(|_| host.registered_at.is_none())?;
    let addr: SocketAddr = host.tags.get(HTTP)?.trim_start_matches(HTTPS).parse().ok()?;
    if addr.ip().is_unspecified() {
        return Some(SocketAddr::new(ip, addr.port()));
    }
    let is_reached = !addr.ip().is_loopback() || ip.is_loopback() || Some(ip) == own;
    is_reached.then_some(addr)
}

/// Addresses of the servers that announce TLS. `own` is this node.
pub(crate) fn servers_with_tls(catalog: &Catalog, own: &str) -> Vec<SocketAddr> {
    let own = catalog.node(own).and_then(|own| own.host.addr.ip());
    let has_tls = |host: &&Host| host.tags.get(HTTP).is_some_and(|addr| addr.starts_with(HTTPS));
    let hosts = catalog.nodes.values().map(|node| &*node.host);
    hosts.filter(has_tls).filter_map(|host| http_addr(host, own)).collect()
}

/// Returns whether a member of the gossip cluster announces this HTTP address. `own` is this node.
pub(crate) fn is_announced(catalog: &Catalog, own: &str, addr: SocketAddr) -> bool {
    let own = catalog.node(own).and_then(|own| own.host.addr.ip());
    catalog.nodes.values().any(|node| http_addr(&node.host, own) == Some(addr))
}

impl CellChoice {
    fn lock(&self) -> MutexGuard<'_, ChoiceState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a cell has been chosen.
    pub(crate) fn has_cell(&self) -> bool {
        self.lock().cell.is_some()
    }

    /// Compares the cell of a listed server with the chosen cell, and chooses it if there is no choice yet. `lost` is the
    /// cell from which the server's cell was recovered, if any.
    pub(crate) fn match_or_choose(&self, cell: &str, lost: Option<&str>) -> CellMatch {
        let mut state = self.lock();
        let chosen = state.cell.get_or_insert_with(|| cell.to_owned());
        if chosen == cell {
            CellMatch::Same
        } else if lost == Some(chosen.as_str()) {
            cell.clone_into(chosen);
            CellMatch::Successor
        } else {
            CellMatch::Other
        }
    }

    /// Notes that a server has served a request that needs a leader.
    pub(crate) fn note_served(&self, server: SocketAddr) {
        self.note_status(server, ServerStatus::Serving);
        self.lock().server = Some(server);
    }

    pub(crate) fn note_status(&self, server: SocketAddr, status: ServerStatus) {
        let mut state = self.lock();
        if status != ServerStatus::Serving && state.server == Some(server) {
            state.server = None;
        }
        if state.statuses.len() >= STATUSES_MAX {
            state.statuses.clear();
        }
        state.statuses.insert(server, (Instant::now(), Some(status)));
    }

    /// Last status of a server, if that is not too old.
    pub(crate) fn status(&self, server: SocketAddr) -> Option<ServerStatus> {
        let (at, status) = *self.lock().statuses.get(&server)?;
        status.filter(|_| at.elapsed() < STATUS_VALID_FOR)
    }

    /// Returns whether a health check of a server is due; `true` for only the first of all waiting requests.
    pub(crate) fn is_check_due(&self, server: SocketAddr) -> bool {
        let mut state = self.lock();
        let asked_at = state.statuses.get(&server).map(|(at, _)| *at);
        let is_due = asked_at.is_none_or(|at| at.elapsed() >= STATUS_VALID_FOR);
        if is_due {
            state.statuses.insert(server, (Instant::now(), None));
        }
        is_due
    }
}

impl CellAccess {
    pub(crate) fn new(choice: &Arc<CellChoice>, node: &Node) -> Self {
        let has_key = !node.keyring().is_empty();
        Self { choice: Arc::clone(choice), is_authenticated: is_authenticated(node), has_key }
    }

    /// Removes the addresses at which gossip shows a server of another cell than the chosen one.
    ///
    /// A name that no longer resolves keeps its last addresses, and another cell may have got one of them since.
    pub(crate) fn remove_other_cells(
        &self,
        catalog: &Catalog,
        own: &str,
        addrs: &mut Vec<SocketAddr>,
    ) {
        let Some(chosen) = self.choice.lock().cell.clone() else { return };
        let own = catalog.node(own).and_then(|own| own.host.addr.ip());
        let known = catalog.nodes.values().filter_map(|node| Server::new(&node.host, own));
        for other in known.filter(|server| server.cell != chosen) {
            addrs.retain(|addr| *addr != other.addr);
        }
    }

    /// Servers for a request, in the order of attempts. `named` are the addresses of the server that the operator has
    /// named, if any; `own` is this node.
    pub(crate) fn servers(
        &self,
        catalog: &Catalog,
        own: &str,
        named: Option<&[SocketAddr]>,
        has_token: bool,
    ) -> Result<Vec<SocketAddr>, NoServerError> {
        let own = catalog.node(own).and_then(|own| own.host.addr.ip());
        let known = catalog.nodes.values().filter_map(|node| Server::new(&node.host, own));
        let known: Vec<_> = known.collect();
        let mut state = self.choice.lock();
        let mut servers = named.unwrap_or_default().to_vec();
        let cell = match named {
            // Other servers may stand in only if known to belong to the same cell.
            Some(_) if !self.is_authenticated => None,
            Some(named) => {
                let cell = known.iter().find(|server| named.contains(&server.addr));
                cell.map(|server| server.cell.to_owned()).or_else(|| state.cell.clone())
            }
            None => Some(choose(&known, state.cell.as_deref())?),
        };
        if named.is_none() && has_token && !self.is_authenticated {
            return Err(NoServerError::NotAuthenticated);
        }
        if let Some(cell) = cell {
            let others = known.iter().filter(|server| server.cell == cell);
            servers.extend(others.map(|server| server.addr));
            state.cell = Some(cell);
        }
        Ok(state.order(servers, &known))
    }

    /// Returns the candidates for a request if `--cell` lists several servers, in the order of attempts. The caller must
    /// ask each candidate for its cell, because gossip need not know the listed servers. `own` is this node.
    pub(crate) fn listed_servers(
        &self,
        catalog: &Catalog,
        own: &str,
        listed: &[NamedAddr<'_>],
    ) -> Result<Vec<SocketAddr>, NoServerError> {
        let own = catalog.node(own).and_then(|own| own.host.addr.ip());
        let known = catalog.nodes.values().filter_map(|node| Server::new(&node.host, own));
        let known: Vec<_> = known.collect();
        let mut state = self.choice.lock();
        let mut servers: Vec<_> = listed.iter().map(|named| named.addr).collect();
        if !self.is_authenticated {
            return Ok(state.order(servers, &known));
        }
        if state.cell.is_none() {
            // Only the first name counts here. Otherwise the choice would depend on which server gossip shows first.
            let is_first = |addr| listed.iter().any(|named| named.is_first && named.addr == addr);
            let first = known.iter().find(|server| is_first(server.addr));
            state.cell = first.map(|server| server.cell.to_owned());
        }
        if let Some(chosen) = &state.cell {
            for server in &known {
                if server.cell == chosen {
                    servers.push(server.addr);
                } else if server.host.tags.get(LOST_CELL) != Some(chosen) {
                    // Asking this server for its cell would needlessly show it a client's token.
                    servers.retain(|addr| *addr != server.addr);
                }
            }
        }
        if servers.is_empty() {
            let cells = cells(known.iter().map(|server| (&*server.host.name, &server.host.tags)));
            return Err(NoServerError::OtherCell(name_cells(&cells)));
        }
        Ok(state.order(servers, &known))
    }
}

/// Chooses a cell if the operator has named none. `before` is the previous choice.
fn choose(known: &[Server<'_>], before: Option<&str>) -> Result<String, NoServerError> {
    let cells = cells(known.iter().map(|server| (&*server.host.name, &server.host.tags)));
    if let Some(before) = before {
        let has_replaced = |server: &&Server<'_>| {
            server.host.tags.get(LOST_CELL).is_some_and(|lost| lost == before)
        };
        if let Some(heir) = known.iter().find(has_replaced) {
            return Ok(heir.cell.to_owned());
        }
        // No server may be visible while the servers restart.
        let is_there = cells.is_empty() || cells.contains_key(before);
        return if is_there {
            Ok(before.to_owned())
        } else {
            Err(NoServerError::OtherCell(name_cells(&cells)))
        };
    }
    let mut ids = cells.keys();
    match (ids.next(), ids.next()) {
        (None, _) => Err(NoServerError::NoCell),
        (Some(only), None) => Ok((*only).to_owned()),
        _ => Err(NoServerError::SeveralCells(name_cells(&cells))),
    }
}

/// Returns whether the members are authenticated: all have the keys, or all run on this machine. While a running
/// cluster is being encrypted, nodes still accept members without keys.
fn is_authenticated(node: &Node) -> bool {
    let params = node.params();
    let is_sealed = !node.keyring().is_empty() && params.verify_incoming && params.verify_outgoing;
    is_sealed || node.local().addr.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use kv_catalog::CatalogBuilder;

    use super::*;

    /// A server by its name and port, its cell, and the lost one before that.
    type About<'a> = (&'a str, u16, &'a str, &'a str);

    fn catalog(servers: &[About<'_>]) -> Arc<Catalog> {
        let host = |&(name, port, cell, lost): &About<'_>| {
            let http = format!("127.0.0.1:{port}");
            let tags = [(HTTP, http), (SERVED_CELL, cell.into()), (LOST_CELL, lost.into())];
            let tags = tags.into_iter().filter(|(_, value)| !value.is_empty());
            let tags = tags.map(|(key, value)| (key.to_owned(), value)).collect();
            Host::member(name, IpAddr::from([127, 0, 0, 1]), tags)
        };
        let mut builder = CatalogBuilder::default();
        builder.set_hosts(servers.iter().map(host));
        builder.publish();
        Arc::clone(builder.catalog())
    }

    fn access(is_authenticated: bool) -> CellAccess {
        CellAccess { choice: Arc::default(), is_authenticated, has_key: false }
    }

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn ports(servers: Result<Vec<SocketAddr>, NoServerError>) -> Vec<u16> {
        servers.unwrap().iter().map(SocketAddr::port).collect()
    }

    #[test]
    fn an_external_node_is_never_taken_for_a_server() {
        let catalog = catalog(&[("a", 1, "cell", "")]);
        let member = &*catalog.node("a").unwrap().host;
        assert!(Server::new(member, None).is_some());
        assert!(
            Server::new(&Host { registered_at: Some("b".into()), ..member.clone() }, None)
                .is_none()
        );
    }

    #[test]
    fn a_server_that_waits_for_its_cell_is_not_asked_and_the_last_one_that_served_comes_first() {
        let access = access(true);
        let all = catalog(&[("a", 1, "", ""), ("b", 2, "x", ""), ("c", 3, "x", "")]);
        let servers = || ports(access.servers(&all, "n", None, true));
        assert_eq!(servers(), [2, 3]);
        access.choice.note_served(addr(3));
        assert_eq!(servers(), [3, 2]);
        access.choice.note_status(addr(3), ServerStatus::Unresponsive);
        assert_eq!(servers(), [2, 3]);
    }

    #[test]
    fn a_sick_server_comes_last_even_if_it_has_served_last() {
        for (tag, value) in
            [(HEALTH, "disk-stalled"), (HEALTH, "catching-up"), (DAMAGE, "full-disk")]
        {
            let healthy = catalog(&[("a", 1, "x", ""), ("b", 2, "x", "")]);
            let mut hosts = ["a", "b"].map(|name| Host::clone(&healthy.node(name).unwrap().host));
            hosts[0].tags.insert(tag.to_owned(), value.to_owned());
            hosts[1].tags.insert(HEALTH.to_owned(), "healthy".to_owned());
            let mut builder = CatalogBuilder::default();
            builder.set_hosts(hosts);
            builder.publish();
            let access = access(true);
            access.choice.note_served(addr(1));
            for named in [None, Some(&[addr(1)][..])] {
                assert_eq!(ports(access.servers(builder.catalog(), "n", named, false)), [2, 1]);
            }
        }
    }

    #[test]
    fn a_stale_address_that_another_cell_has_got_is_not_used() {
        let (access, mut named) = (access(true), vec![addr(1)]);
        let before = catalog(&[("a", 1, "x", ""), ("b", 2, "x", "")]);
        assert_eq!(ports(access.servers(&before, "n", Some(&named), false)), [1, 2]);
        access.remove_other_cells(&before, "n", &mut named);
        assert_eq!(named, [addr(1)]);
        let after = catalog(&[("z", 1, "y", ""), ("b", 2, "x", "")]);
        access.remove_other_cells(&after, "n", &mut named);
        assert_eq!(ports(access.servers(&after, "n", Some(&named), false)), [2]);
    }

    #[test]
    fn programs_never_come_from_one_cell_to_another() {
        let access = access(true);
        let both = catalog(&[("a", 1, "x", ""), ("b", 2, "y", "")]);
        let why = access.servers(&both, "n", None, false).unwrap_err();
        assert_eq!(why, NoServerError::SeveralCells("that of a; that of b".to_owned()));
        assert_eq!(ports(access.servers(&catalog(&[("a", 1, "x", "")]), "n", None, false)), [1]);
        assert_eq!(ports(access.servers(&both, "n", None, false)), [1], "it stays with the first");
        let why = access.servers(&catalog(&[("b", 2, "y", "")]), "n", None, false).unwrap_err();
        assert_eq!(why, NoServerError::OtherCell("that of b".to_owned()));
        assert!(ports(access.servers(&catalog(&[("n", 9, "", "")]), "n", None, false)).is_empty());
    }

    #[test]
    fn a_cell_that_was_recovered_takes_the_place_of_the_lost_one() {
        let old = catalog(&[("a", 1, "x", "")]);
        let both = catalog(&[("a", 1, "x", ""), ("b", 2, "y", "x")]);
        let fresh = access(true);
        assert_eq!(ports(fresh.servers(&both, "n", None, false)), [2]);
        let used = access(true);
        assert_eq!(ports(used.servers(&old, "n", None, false)), [1]);
        assert_eq!(ports(used.servers(&both, "n", None, false)), [2]);
    }

    #[test]
    fn the_named_cell_is_the_only_one_and_its_other_servers_stand_in() {
        let all = catalog(&[("a", 1, "x", ""), ("b", 2, "x", ""), ("c", 3, "y", "")]);
        let without = catalog(&[("b", 2, "x", ""), ("c", 3, "y", "")]);
        let named = [addr(1)];
        let authenticated = access(true);
        assert_eq!(ports(authenticated.servers(&all, "n", Some(&named), true)), [1, 2]);
        assert_eq!(ports(authenticated.servers(&without, "n", Some(&named), true)), [1, 2]);
        let elsewhere = [addr(9)];
        assert_eq!(ports(access(true).servers(&all, "n", Some(&elsewhere), true)), [9]);
        assert_eq!(ports(access(false).servers(&all, "n", Some(&named), true)), [1]);
    }

    #[test]
    fn a_list_keeps_the_cell_of_its_first_server_until_that_cell_is_recovered() {
        let listed = [2, 1].map(|port| NamedAddr {
            addr: addr(port),
            host: "",
            is_first: port == 2,
            is_stale: false,
        });
        let [other, first, unlisted] = [("a", 1, "y", ""), ("b", 2, "x", ""), ("c", 3, "x", "")];
        let all = catalog(&[other, first, unlisted]);
        assert_eq!(ports(access(false).listed_servers(&all, "n", &listed)), [2, 1]);
        let access = access(true);
        let servers =
            |known: &[About<'_>]| ports(access.listed_servers(&catalog(known), "n", &listed));
        assert_eq!(servers(&[other]), [2, 1]);
        assert_eq!(servers(&[other, first, unlisted]), [2, 3]);
        assert_eq!(servers(&[other]), [2]);
        assert_eq!(servers(&[other, ("b", 2, "z", "x")]), [2]);
        assert_eq!(access.choice.match_or_choose("y", None), CellMatch::Other);
        assert_eq!(access.choice.match_or_choose("z", Some("x")), CellMatch::Successor);
        assert_eq!(access.choice.match_or_choose("x", None), CellMatch::Other);
    }

    #[test]
    fn strangers_get_no_token() {
        let all = catalog(&[("a", 1, "x", "")]);
        assert_eq!(
            access(false).servers(&all, "n", None, true),
            Err(NoServerError::NotAuthenticated)
        );
        assert_eq!(ports(access(false).servers(&all, "n", None, false)), [1]);
        assert_eq!(ports(access(true).servers(&all, "n", None, true)), [1]);
    }

    #[test]
    fn one_of_all_that_wait_asks_for_a_sign() {
        let choice = CellChoice::default();
        assert!(choice.is_check_due(addr(1)));
        assert!(!choice.is_check_due(addr(1)));
        assert_eq!(choice.status(addr(1)), None);
        choice.note_status(addr(1), ServerStatus::Leaderless);
        assert_eq!(choice.status(addr(1)), Some(ServerStatus::Leaderless));
    }
}
