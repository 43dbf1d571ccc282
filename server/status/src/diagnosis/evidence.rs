//! The data on which the judgement of a node or of a cell's server rests.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use rumormill::Reach;
use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use super::labels::parse_labels;
use super::route::RouteEvidence;
use super::servers::CellReport;
use super::services::FailingCheck;
use crate::answers::{Change, ChangeKind, Exclusions, MembersView, NameView, StatusView};

/// Maximum number of servers in a list that a client supplies. The time of the judgement grows with the square.
const SERVERS_MAX: usize = 256;

/// The facts about a node or a cell's server from which a diagnosis is made.
#[derive(Debug)]
#[non_exhaustive]
pub struct Evidence {
    /// Whether the subject is a cell's server.
    pub is_server: bool,
    /// All members.
    pub view: MembersView,
    /// The live members that are missing from the steady view.
    pub excluded: Exclusions,
    /// The recent changes of the membership, the oldest first.
    pub changes: Vec<Change>,
    /// Reason why the node or server is not ready.
    pub unready: Option<String>,
    /// The warnings that accompany the readiness of a node.
    pub warnings: Vec<String>,
    /// The checks in the node's datacentre that do not pass.
    pub checks: Vec<FailingCheck>,
    /// Whether the host of the seed that failed last answers that nothing listens at the port.
    pub is_seed_port_closed: bool,
    /// The server's own cell, or the cell to which the node forwards requests.
    pub cell: Option<CellReport>,
    /// Reason why the cell's list of servers could not be read. A rejected token is no such reason.
    pub cell_error: Option<String>,
    /// Metrics without labels, by their names without the prefix.
    pub(super) figures: BTreeMap<String, u64>,
    /// Names of the members that cannot keep up with the broadcasts of this node.
    pub(super) left_behind: Vec<String>,
    pub(super) route: RouteEvidence,
    /// Names of the failed nodes that have been absent for longer than the store's tombstones cover.
    pub(super) absent_too_long: Vec<String>,
    /// Names of the members of the node's last run that the node has not met again.
    pub(super) unmet: Vec<String>,
    /// Smallest MTU of this host's network interfaces.
    pub(super) mtu: Option<u64>,
    /// Errors in files that define services.
    pub(super) file_errors: Vec<String>,
    /// Current time of the node, in milliseconds since the Unix epoch.
    pub(super) now_ms: u64,
    /// The first services, the unhealthy ones first.
    pub(super) services: Vec<NameView>,
    /// Size of the nodes' store, in bytes.
    pub(super) store_bytes: u64,
    /// Limit of the nodes' store in bytes, or 0 without a store.
    pub(super) store_bytes_max: u64,
    pub(super) redis: RedisMemory,
}

/// The fields of `/v1/redis` that describe the memory limit of a cell's Redis data.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RedisMemory {
    pub(super) bytes: u64,
    pub(super) max_bytes: u64,
    pub(super) policy: String,
    /// Names of the servers that were started with another limit than the one in force.
    pub(super) others_allow: Vec<String>,
}

/// The description of a cell that a client has supplied cannot be used.
#[derive(Debug, Error)]
#[error(
    "`findings` must be empty, or a JSON object with at most {SERVERS_MAX} `Servers` of the cell"
)]
#[non_exhaustive]
pub struct CellEvidenceError;

impl Evidence {
    /// Creates evidence that shows nothing yet.
    #[must_use]
    pub fn new(is_server: bool) -> Self {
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
            unready: None,
            warnings: Vec::new(),
            checks: Vec::new(),
            is_seed_port_closed: false,
            cell: None,
            cell_error: None,
            figures: BTreeMap::new(),
            left_behind: Vec::new(),
            route: RouteEvidence::default(),
            absent_too_long: Vec::new(),
            unmet: Vec::new(),
            mtu: None,
            file_errors: Vec::new(),
            now_ms: 0,
            services: Vec::new(),
            store_bytes: 0,
            store_bytes_max: 0,
            redis: RedisMemory::default(),
        }
    }

    /// Adds what `/status` shows besides the members, of which it may omit some. Set [`view`](Self::view) first,
    /// because this host's MTU is read only if datagrams to a member get lost.
    pub fn add_status(&mut self, status: &StatusView) {
        self.now_ms = status.now_ms;
        self.unready.clone_from(&status.unready);
        self.file_errors.clone_from(&status.file_errors);
        self.services.clone_from(&status.services);
        if let Some(store) = &status.store {
            self.store_bytes = store.bytes as u64;
            self.store_bytes_max = store.bytes_max as u64;
        }
        self.mtu = self.loses_datagrams().then(read_mtu).flatten();
    }

    /// Adds metrics in Prometheus' text format.
    pub fn add_metrics(&mut self, text: &str) {
        self.figures.extend(text.lines().filter_map(parse_figure));
        self.route.add_metrics(text);
        let members = |metric| parse_labels(text, metric, "member", "");
        self.left_behind.extend(members("rumormill_member_left_behind"));
        self.absent_too_long.extend(members("rumormill_kv_member_outlasts_tombstones"));
        self.unmet.extend(members("rumormill_saved_member_unmet"));
    }

    /// Adds the response of the cell's `/v1/redis`. A response in another format adds nothing.
    pub fn add_redis(&mut self, response: &Value) {
        self.redis = RedisMemory::deserialize(response).unwrap_or_default();
    }

    /// Adds what a client has learnt from the cell, as the value of the parameter `findings` describes it.
    ///
    /// Only the client has the cell's token, so a node cannot ask the cell itself. The value is empty, or a JSON object
    /// with the `Servers` of Raft's configuration or the `Error` of that request, and the response `Redis`.
    pub fn add_cell(&mut self, text: &str) -> Result<(), CellEvidenceError> {
        if text.is_empty() {
            return Ok(());
        }
        let cell = serde_json::from_str(text).ok().filter(Value::is_object);
        let cell = cell.ok_or(CellEvidenceError)?;
        if cell["Servers"].as_array().is_some_and(|servers| servers.len() > SERVERS_MAX) {
            return Err(CellEvidenceError);
        }
        self.cell = CellReport::from_json(&cell);
        self.cell_error = cell["Error"].as_str().map(ToOwned::to_owned);
        self.add_redis(&cell["Redis"]);
        Ok(())
    }

    /// Returns the name of the route that the subject's broadcasts take.
    #[must_use]
    pub fn broadcast_route(&self) -> Option<&str> {
        self.route.name()
    }

    /// Returns the number of times that the node has compared its store with another copy, and the seconds since the last
    /// time or else since its start. Returns `None` if the process does not report these figures.
    #[must_use]
    pub fn self_checks(&self) -> Option<(u64, u64)> {
        Some((*self.figures.get("kv_self_checks_total")?, self.figure("kv_uncompared_seconds")))
    }

    /// Returns the size of the gossip socket's receive buffer.
    #[must_use]
    pub fn receive_buffer_bytes(&self) -> Option<u64> {
        Some(self.figure("receive_buffer_bytes")).filter(|&bytes| bytes > 0)
    }

    /// Returns the latest failure to join a seed.
    #[must_use]
    pub fn last_failed_seed(&self) -> Option<&Change> {
        self.changes.iter().rev().find(|change| change.what == ChangeKind::SeedFailed)
    }

    /// Returns the value of a metric, or 0 if the server does not export it.
    pub(super) fn figure(&self, name: &str) -> u64 {
        self.figures.get(name).copied().unwrap_or(0)
    }

    /// Returns whether only TCP reaches some live member.
    pub(super) fn loses_datagrams(&self) -> bool {
        let lost = Reach::StreamsOnly.to_string();
        self.view.members.iter().any(|member| member.state == "alive" && member.reach == lost)
    }
}

/// Parses a line of the metrics into the name without the prefix, and the value.
fn parse_figure(line: &str) -> Option<(String, u64)> {
    let (name, value) = line.strip_prefix("rumormill_")?.split_once(' ')?;
    Some((name.to_owned(), value.parse().ok()?))
}

/// Returns whether an address is a loopback address, also if it is an IPv4 address in IPv6's form.
#[must_use]
pub const fn is_loopback(addr: SocketAddr) -> bool {
    addr.ip().to_canonical().is_loopback()
}

/// Smallest MTU of the network interfaces that are up. `None` on systems without `/sys/class/net`.
fn read_mtu() -> Option<u64> {
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).ok();
    let networks = std::fs::read_dir("/sys/class/net").ok()?.flatten().map(|entry| entry.path());
    let is_up = |path: &std::path::PathBuf| {
        read(path.join("operstate")).is_some_and(|state| state.trim() == "up")
    };
    networks.filter(is_up).filter_map(|path| read(path.join("mtu"))?.trim().parse().ok()).min()
}
