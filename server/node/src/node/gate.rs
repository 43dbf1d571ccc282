//! The *gate* keeps clients away from a store that has never been complete, because such a store would deny keys that
//! exist.
//!
//! Suppose that node B starts with a new disk, and loads the keys of node A. Halfway through, the network fails, and B
//! declares A dead. B is now alone, like the first node of a new cluster, but B knows that A had more keys. So the gate
//! stays closed until A returns, another node supplies the keys, or the operator runs `kv-demo forget A` at B.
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
    /// The store may miss keys by its nature: it is a cache, or the node runs a mode of the thesis.
    Exempt,
}

/// The state of a node that loads its store for the first time.
#[derive(Debug, Default)]
pub(super) struct FirstLoad {
    /// The nodes that have gone away before the load was over, and that may have the missing keys.
    lost_sources: BTreeSet<NodeName>,
    /// Whether the operator has declared an awaited node gone for good.
    has_forgotten: bool,
}

impl Gate {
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
        if has_all_reported_writes(replica) {
            load.lost_sources.clear();
        } else if !load.lost_sources.is_empty() && replica.lacks_reported_writes() {
            // The store would otherwise give the missing writes up after its own timeout.
            replica.restart_initial_sync();
        }
    }

    /// Opens a closed gate if the store is complete now, and returns whether this call has opened the gate.
    pub(super) fn try_open(&mut self, replica: &Replica, startup: StartupProgress) -> bool {
        let Self::Closed(load) = self else { return false };
        // A node whose seeds stay dead never ends its startup, so only the operator's word can open its gate.
        let is_given_up = load.has_forgotten
            && load.lost_sources.is_empty()
            && startup != StartupProgress::AwaitsNodes
            && !replica.is_loading();
        // A node that stays silent delays the readiness, but must not make the whole store useless.
        let is_complete =
            startup == StartupProgress::Over || has_all_reported_writes(replica) || is_given_up;
        if is_complete {
            *self = Self::Open;
        }
        is_complete
    }
}

/// The progress of a node's startup, as far as the gate depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartupProgress {
    /// The node has listed other nodes, none of which has answered.
    AwaitsNodes,
    /// The node waits for anything else, such as a seed or a timeout.
    Running,
    /// The node has loaded the keys of all live nodes, or has concluded that it is the first node.
    Over,
}

/// Returns whether some node has reported its writes, and the store has all writes that were reported.
const fn has_all_reported_writes(replica: &Replica) -> bool {
    replica.has_report() && replica.has_synced() && !replica.lacks_reported_writes()
}
