//! The data that `doctor` requests from a node or from a cell's server.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use kv_config::answers::{Change, ChangeKind, Exclusions, MembersView};
use kv_config::member_role::SERVED_CELL;
use kv_config::port_diagnosis;

use super::servers::CellReport;
use crate::client::{NodeClient, RequestError};

/// Path of the cell's list of servers. With `stale`, a server answers from its own view, also without a leader.
const SERVERS: &str = "v1/operator/raft/configuration?stale";
/// Number of times that the list of servers is requested again while an election or a catch-up may be about to end.
const SETTLING_CHECKS: usize = 10;
/// Pause between those requests.
const SETTLING_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for connecting to a seed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Data collected from a node or from a cell's server.
#[derive(Debug)]
pub(super) struct Report {
    /// Whether a cell's server has answered.
    pub(super) is_server: bool,
    /// The members. The list is empty at a cell's server of 0.1.3 or earlier.
    pub(super) view: MembersView,
    /// The live members that are missing from the steady view.
    pub(super) excluded: Exclusions,
    pub(super) changes: Vec<Change>,
    /// Metrics without labels, by their names without the prefix.
    pub(super) figures: BTreeMap<String, u64>,
    /// Names of the members that cannot keep up with the broadcasts of this node.
    pub(super) left_behind: Vec<String>,
    /// Reason why the node or server is not ready.
    pub(super) unready: Option<String>,
    /// Smallest MTU of this host's network interfaces.
    pub(super) mtu: Option<u64>,
    /// Errors in files that define services.
    pub(super) file_errors: Vec<String>,
    /// Current time of the node, in milliseconds since the Unix epoch.
    pub(super) now_ms: u64,
    /// Whether the host of the seed that failed last answers that nothing listens at the port.
    pub(super) is_seed_port_closed: bool,
    /// The server's own cell, or the cell to which the node forwards requests.
    pub(super) cell: Option<CellReport>,
    /// Reason why the cell's list of servers could not be read.
    pub(super) cell_error: Option<String>,
    /// Remarks that are no faults, such as a failing service or a part that could not be examined.
    pub(super) notes: Vec<String>,
}

impl Report {
    pub(super) fn new(is_server: bool) -> Self {
        let view = MembersView {
            node: String::new(),
            live: 0,
            health: 0,
            seeds_waiting: 0,
            last_change: 0,
            conflicts: BTreeMap::new(),
            leader: None,
            members: Vec::new(),
        };
        Self {
            is_server,
            view,
            excluded: Exclusions::new(),
            changes: Vec::new(),
            figures: BTreeMap::new(),
            left_behind: Vec::new(),
            unready: None,
            mtu: None,
            file_errors: Vec::new(),
            now_ms: 0,
            is_seed_port_closed: false,
            cell: None,
            cell_error: None,
            notes: Vec::new(),
        }
    }

    pub(super) fn collect(client: &NodeClient) -> Result<Self, RequestError> {
        let mut report = Self::new(port_diagnosis::is_cell(&client.addr));
        if report.is_server && client.status_and_text("events")?.0 == 404 {
            let note = "this server is too old to list its members: run `kv-demo doctor` at a node to check gossip";
            report.notes.push(note.to_owned());
        } else {
            report.collect_gossip(client)?;
        }
        let metrics = client.text("metrics")?;
        report.figures = parse_metrics(&metrics);
        report.left_behind = parse_left_behind(&metrics);
        let (status, text) = client.status_and_text("readyz")?;
        report.unready = (status == 503).then(|| text.trim_end().to_owned());
        // A node that is still starting would only let the request wait.
        let knows_cell = report.view.members.iter().any(|it| it.tags.contains_key(SERVED_CELL));
        if report.is_server || knows_cell || report.unready.is_none() {
            report.collect_cell(client);
        }
        Ok(report)
    }

    fn collect_gossip(&mut self, client: &NodeClient) -> Result<(), RequestError> {
        let members = client.members_body()?;
        self.view = members.view;
        self.excluded = members.excluded;
        self.changes = client.past_changes()?;
        let status = client.status()?;
        (self.now_ms, self.file_errors, self.mtu) = (status.now_ms, status.file_errors, mtu());
        self.notes.extend(status.services.iter().filter_map(service_note));
        // From another host than the node's, a seed may look different.
        let is_here =
            client.addr.host == "localhost" || client.addr.socket_addr().is_some_and(is_loopback);
        let seed = self.last_failed_seed().filter(|_| is_here && self.view.live == 1);
        self.is_seed_port_closed = seed.is_some_and(|seed| is_port_closed(&seed.member));
        Ok(())
    }

    fn collect_cell(&mut self, client: &NodeClient) {
        let mut response = client.status_and_text(SERVERS);
        for _ in 0..SETTLING_CHECKS {
            let Ok((200, text)) = &response else { break };
            if !CellReport::parse(text).is_some_and(|cell| cell.is_settling()) {
                break;
            }
            std::thread::sleep(SETTLING_INTERVAL);
            response = client.status_and_text(SERVERS);
        }
        match response {
            Ok((200, text)) => self.cell = CellReport::parse(&text),
            // The token may be meant for the nodes alone, which says nothing about the cell's health.
            Ok((401 | 403, why)) => {
                self.notes.push(format!("the cell was not examined: {}", why.trim_end()));
            }
            // A node of an early version does not forward the request, and responds with 404.
            Ok((status, why)) if status == 404 || why.starts_with("the cluster has no cell") => {}
            Ok((_, why)) => self.cell_error = Some(why.trim_end().to_owned()),
            Err(_) => self.cell_error = Some("no response in time".to_owned()),
        }
    }

    pub(super) const fn kind(&self) -> &'static str {
        if self.is_server { "server" } else { "node" }
    }

    pub(super) const fn has_members(&self) -> bool {
        !self.view.members.is_empty()
    }

    /// Returns the value of a metric, or 0 if the server does not export it.
    pub(super) fn figure(&self, name: &str) -> u64 {
        self.figures.get(name).copied().unwrap_or(0)
    }

    pub(super) fn last_failed_seed(&self) -> Option<&Change> {
        self.changes.iter().rev().find(|change| change.what == ChangeKind::SeedFailed)
    }
}

/// Describes a service that has failing instances.
///
/// This is a note and no finding, because health checks rely on the exit code. They must not restart every node when
/// one application fails.
fn service_note(service: &kv_config::answers::NameView) -> Option<String> {
    let (name, count) = (&service.name, service.count);
    let state = match service.healthy {
        healthy if healthy >= count => return None,
        0 => "has no healthy instance".to_owned(),
        healthy => format!("is failing, with {healthy} of {count} instances healthy"),
    };
    Some(format!("the service {name} {state}: `kv-demo services {name}` shows why"))
}

/// Parses metrics without labels, keyed by name.
pub(super) fn parse_metrics(text: &str) -> BTreeMap<String, u64> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let figure = |(name, value): (&str, &str)| {
        let name = name.strip_prefix("rumormill_")?;
        Some((name.to_owned(), value.parse().ok()?))
    };
    lines.filter_map(figure).collect()
}

pub(super) const fn is_loopback(addr: SocketAddr) -> bool {
    addr.ip().to_canonical().is_loopback()
}

/// Whether a host refuses a connection at once. Firewalls mostly drop the packets instead.
pub(super) fn is_port_closed(addr: &str) -> bool {
    let connect = |addr| TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT).err();
    let error = addr.parse().ok().and_then(connect);
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Smallest MTU of the network interfaces that are up. `None` on systems without `/sys/class/net`.
fn mtu() -> Option<u64> {
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).ok();
    let networks = std::fs::read_dir("/sys/class/net").ok()?.flatten().map(|entry| entry.path());
    let is_up = |path: &std::path::PathBuf| {
        read(path.join("operstate")).is_some_and(|state| state.trim() == "up")
    };
    networks.filter(is_up).filter_map(|path| read(path.join("mtu"))?.trim().parse().ok()).min()
}

/// Returns the names of the members that the metrics list as left behind.
pub(super) fn parse_left_behind(metrics: &str) -> Vec<String> {
    let name = |line: &str| {
        let label =
            line.strip_prefix("rumormill_member_left_behind{member=\"")?.strip_suffix("\"} 1")?;
        Some(label.replace("\\\"", "\"").replace("\\\\", "\\"))
    };
    metrics.lines().filter_map(name).collect()
}
