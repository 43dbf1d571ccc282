//! The *gate* keeps clients away from a store that has never been complete, because such a store would deny keys that
//! exist.
//!
//! Suppose that node B starts with a new disk, and loads the keys of node A. Halfway through, the network fails, and B
//! declares A dead. B is now alone, like the first node of a new cluster, but B knows that A had more keys. So the gate
//! stays closed until A returns, another node supplies the keys, or the operator runs `kv-demo forget A` at B. If B
//! restarts meanwhile, it no longer knows what A has reported, so only the return of A or the operator ends the wait.
//!
//! The gate opens once and for good, and the disk records that. Afterwards the node is an ordinary replica, whose values
//! can be old while it is cut off.

use std::collections::BTreeSet;

use kv_config::names;
use kv_store::Replica;
use rumormill::NodeName;

/// Maximum number of lost sources that a closed gate remembers. The gate waits for as long as it remembers any.
const LOST_SOURCES_MAX: usize = 64;

/// Whether the store has been complete once, and what the node waits for until then.
#[derive(Debug)]
pub(super) enum Gate {
    /// The store has never been complete.
    Closed(FirstLoad),
    /// The store has been complete, in this run or in an earlier run on the same disk.
    Open,
    /// The store may miss keys by its nature: it is a cache, or the node runs a mode of the thesis. The disk still records
    /// the end of the first startup, because the node may later restart as an ordinary node.
    Exempt { was_complete: bool },
}

/// The state of a node that loads its store for the first time.
#[derive(Debug)]
pub(super) struct FirstLoad {
    /// The nodes that have gone away before the load was over, and that may have the missing keys.
    lost_sources: BTreeSet<NodeName>,
    /// Whether the load has begun in an earlier run, so that the reports of the lost sources are unknown.
    is_resumed: bool,
    /// Whether the operator has declared an awaited node gone for good.
    has_forgotten: bool,
}

impl Gate {
    /// Returns a closed gate. `former_nodes` are the nodes that an earlier run has known before it had loaded their keys.
    pub(super) fn closed(former_nodes: impl Iterator<Item = NodeName>) -> Self {
        let lost_sources: BTreeSet<_> = former_nodes.take(LOST_SOURCES_MAX).collect();
        let is_resumed = !lost_sources.is_empty();
        Self::Closed(FirstLoad { lost_sources, is_resumed, has_forgotten: false })
    }

    pub(super) const fn is_closed(&self) -> bool {
        matches!(self, Self::Closed(_))
    }

    /// Iterates over the absent nodes for which the gate stays closed.
    pub(super) fn lost_sources(&self) -> impl Iterator<Item = &NodeName> {
        let load = if let Self::Closed(load) = self { Some(load) } else { None };
        load.into_iter().flat_map(|load| &load.lost_sources)
    }

    /// Makes a closed gate wait for absent nodes that may have keys which the store lacks.
    pub(super) fn await_sources(&mut self, names: impl Iterator<Item = NodeName>) {
        if let Self::Closed(load) = self {
            let room = LOST_SOURCES_MAX - load.lost_sources.len();
            load.lost_sources.extend(names.take(room));
        }
    }

    /// Stops waiting for a node that the operator has declared gone. `is_awaited` is true if the startup has awaited that
    /// node. Returns whether the startup or the gate has awaited the node.
    pub(super) fn on_forgotten(&mut self, name: &str, is_awaited: bool) -> bool {
        let Self::Closed(load) = self else { return is_awaited };
        let source = load.lost_sources.iter().find(|node| names::is_called(node, name)).cloned();
        let is_awaited = source.is_some_and(|node| load.lost_sources.remove(&node)) || is_awaited;
        load.has_forgotten |= is_awaited;
        is_awaited
    }

    /// Drops the lost sources that are no longer needed, and keeps the store loading while any is left.
    pub(super) fn review_sources(&mut self, replica: &mut Replica) {
        let Self::Closed(load) = self else { return };
        // A source that has returned counts like any live node, even if it has lost its keys meanwhile.
        load.lost_sources.retain(|lost| replica.acks().all(|(name, _)| name != lost.as_bytes()));
        // After a restart, the live nodes' reports may cover less than the lost sources had reported. For example, two
        // half-loaded nodes would otherwise complete each other.
        if has_all_reported_writes(replica) && !load.is_resumed {
            load.lost_sources.clear();
        } else if !load.lost_sources.is_empty() && replica.lacks_reported_writes() {
            // The store would otherwise give the missing writes up after its own timeout.
            replica.restart_initial_sync();
        }
    }

    /// Opens a closed gate if the store is complete now. Returns whether the store has just become complete.
    pub(super) fn try_open(&mut self, replica: &Replica, startup: StartupProgress) -> bool {
        let load = match self {
            Self::Closed(load) if load.lost_sources.is_empty() => load,
            Self::Exempt { was_complete } if startup == StartupProgress::Over => {
                return !core::mem::replace(was_complete, true);
            }
            _ => return false,
        };
        let is_complete = match startup {
            StartupProgress::AwaitsNodes => false,
            // A node that stays silent delays the readiness, but must not make the whole store useless. And a node whose
            // seeds stay dead never ends its startup, so only the operator's word can open its gate.
            StartupProgress::Running => {
                has_all_reported_writes(replica) || load.has_forgotten && !replica.is_loading()
            }
            StartupProgress::Over => true,
        };
        if is_complete {
            *self = Self::Open;
        }
        is_complete
    }
}

/// The progress of a node's startup, as far as the gate depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartupProgress {
    /// The node has listed other nodes, none of which has answered, or has found no keys while a seed may still answer.
    AwaitsNodes,
    /// The node waits for anything else, such as a dead seed or a timeout.
    Running,
    /// The node has loaded the keys of all live nodes, or has concluded that it is the first node.
    Over,
}

/// Returns whether some node has reported its writes, and the store has all writes that were reported.
const fn has_all_reported_writes(replica: &Replica) -> bool {
    replica.has_report() && replica.has_synced() && !replica.lacks_reported_writes()
}
