//! The story's own records about one cluster: its settings, its machines and its keys.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_config::Preset;
use rumormill::{Instant, NodeName};
use rumormill_group::election::Algorithm;
use rumormill_sim::{ProcessId, Ratio};
use tokio::sync::oneshot;

use super::disk::MemoryDisk;
use crate::disk::Fsync;
use crate::node::leave::LeaveReport;

pub(super) const SERVER_NAME: &str = "server";

/// The way in which the nodes find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seeds {
    /// Each node starts with the addresses that all machines have at that time.
    Addresses,
    /// The only seed is a server, which has no store.
    Server,
    /// A name lists all running nodes.
    RunningNodes,
    /// A name lists only the ready nodes.
    ReadyNodes,
    /// There are no seeds, and the operator runs `kv-demo join` for each new machine.
    Once,
    /// Like `Once`, but the nodes still have a seed whose machine is gone.
    Retired,
}

/// The settings of a cluster, which hold for a whole story.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) size: usize,
    pub(super) seeds: Seeds,
    pub(super) has_server: bool,
    pub(super) has_key: bool,
    pub(super) label: &'static str,
    pub(super) preset: Preset,
    /// The probability that a machine has a disk.
    pub(super) disks: Ratio,
    pub(super) election: Option<Algorithm>,
    pub(super) latency: Duration,
    pub(super) sync_takes: Duration,
    pub(super) fsync: Fsync,
}

/// A fault of the network or of a machine. The numbers are indexes of machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    SwitchDown,
    CutOff(usize),
    NoRoute(usize, usize),
    /// The machine reaches the server, but no node.
    OnlyServer(usize),
    UdpBlocked(usize),
    Paused(usize),
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) name: NodeName,
    pub(super) addr: SocketAddr,
    pub(super) disk: Option<MemoryDisk>,
    pub(super) moved_store: Option<String>,
    /// The machine's own `--join`, if it differs from the plan.
    pub(super) seeds: Option<Vec<SocketAddr>>,
    /// Milliseconds by which the machine's wall clock is ahead.
    pub(super) skew_ms: i64,
    /// Whether the machine's name, address or disk has changed since the cluster was last whole.
    pub(super) is_new: bool,
    /// Whether the node cannot find its cluster without a working seed or `kv-demo join`.
    pub(super) needs_join: bool,
    pub(super) is_removed: bool,
    pub(super) run: Option<Run>,
}

impl Machine {
    /// Records that the machine has got another name or disk, so that it cannot rely on an address book.
    pub(super) const fn renew(&mut self) {
        (self.is_new, self.needs_join) = (true, true);
    }
}

/// The records about a running node.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) id: ProcessId,
    pub(super) started_at: Instant,
    pub(super) was_ready: bool,
    /// Whether nothing happens in the story that could justify a loss of readiness.
    pub(super) must_stay_ready: bool,
    /// Whether the node's store has answered reads, in this run or in an earlier run on the same disk.
    pub(super) has_served: bool,
    /// The peers that have answered the node before its store has served.
    pub(super) sources: Vec<Source>,
    /// Whether the operator has made the node forget a member or a seed.
    pub(super) has_forgotten: bool,
    /// A key that the node has acknowledged under [`Fsync::Always`] before its disk had the key.
    pub(super) unsaved_key: Option<String>,
    /// The keys whose writes this node has acknowledged.
    pub(super) own_keys: Vec<String>,
    /// The other machines that were running at the start, each with the keys that it had then.
    pub(super) keys_of_peers: Vec<(usize, BTreeSet<String>)>,
    /// The other machines that still listed the node's predecessor as live at the start.
    pub(super) listed_by: Vec<usize>,
    pub(super) leave: Option<LeaveRequest>,
}

impl Run {
    pub(super) const fn new(
        id: ProcessId,
        started_at: Instant,
        keys_of_peers: Vec<(usize, BTreeSet<String>)>,
    ) -> Self {
        Self {
            id,
            started_at,
            was_ready: false,
            must_stay_ready: false,
            has_served: false,
            sources: Vec::new(),
            has_forgotten: false,
            unsaved_key: None,
            own_keys: Vec::new(),
            keys_of_peers,
            listed_by: Vec::new(),
            leave: None,
        }
    }
}

/// A peer from which a new store loads.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) machine: usize,
    pub(super) name: NodeName,
    /// The keys that the peer had when the new store's node started.
    pub(super) keys: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct LeaveRequest {
    pub(super) at: Instant,
    pub(super) decommissions: bool,
    /// The keys that the node had when it was told to leave.
    pub(super) keys: BTreeSet<String>,
    /// The leaving node's keys that no staying node without a disk fault has saved since the request.
    pub(super) keys_without_heir: BTreeSet<String>,
    pub(super) report: oneshot::Receiver<LeaveReport>,
}

pub(super) struct Cluster {
    pub(super) number: usize,
    pub(super) plan: Plan,
    pub(super) machines: Vec<Machine>,
    pub(super) server: Option<ProcessId>,
    /// The simulator's process for each name, which counts the boots of that name.
    pub(super) processes: BTreeMap<NodeName, ProcessId>,
    /// The addresses behind the name of the seeds.
    pub(super) listed: Arc<Mutex<Vec<SocketAddr>>>,
    /// Whether this is the second real cluster, whose rounds happen between the steps of the first.
    pub(super) is_second: bool,
    /// The faults since `whole_at`, the last time at which the cluster had recovered.
    pub(super) recent_faults: Vec<Fault>,
    /// The addresses that members have had at `whole_at` or later. A disk may have saved any of them as live.
    pub(super) recent_addrs: Vec<SocketAddr>,
    pub(super) whole_at: Instant,
    /// All names and addresses under which members have ever started.
    pub(super) identities: Vec<(NodeName, SocketAddr)>,
    /// All keys that clients have ever sent to this cluster. No two clusters are sent the same key.
    pub(super) written_keys: BTreeSet<String>,
    /// The acknowledged keys, without those that a crash or a reported loss has taken.
    pub(super) keys: BTreeSet<String>,
    /// The keys for which a client has sent a delete.
    pub(super) deleted_keys: BTreeSet<String>,
    /// The keys that all nodes had at `whole_at`.
    pub(super) settled_keys: BTreeSet<String>,
    /// The settled keys that a store has lacked with good reason when it first served, since `whole_at`.
    pub(super) waived_keys: BTreeSet<String>,
    /// The last time at which a leave has ended.
    pub(super) left_at: Option<Instant>,
    /// The last time at which a leave has reported a loss.
    pub(super) loss_reported_at: Option<Instant>,
    last_name: usize,
}

impl Cluster {
    pub(super) fn new(number: usize, plan: Plan) -> Self {
        Self {
            number,
            plan,
            machines: Vec::new(),
            server: None,
            processes: BTreeMap::new(),
            listed: Arc::default(),
            is_second: false,
            recent_faults: Vec::new(),
            recent_addrs: Vec::new(),
            whole_at: Instant::ZERO,
            identities: Vec::new(),
            written_keys: BTreeSet::new(),
            keys: BTreeSet::new(),
            deleted_keys: BTreeSet::new(),
            settled_keys: BTreeSet::new(),
            waived_keys: BTreeSet::new(),
            left_at: None,
            loss_reported_at: None,
            last_name: 0,
        }
    }

    /// Returns an unused name. All clusters count alike, as two deployments of one manifest do.
    pub(super) fn new_name(&mut self) -> NodeName {
        self.last_name += 1;
        NodeName::new(format!("n{}", self.last_name)).unwrap()
    }

    /// Returns the indexes of the machines that have not been removed.
    pub(super) fn remaining(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|&index| !self.machines[index].is_removed).collect()
    }
}
