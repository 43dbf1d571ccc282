//! The *roll call*, in which a new store fetches the member lists of all other new stores before it founds a cluster.
//!
//! Suppose that C's seed is B, B's seed is D, and D's seed is down and has the keys. When D starts and answers B, B no longer
//! waits for anybody, and tells C so. Gossip may introduce D to C only a moment later. Without the roll call, C would found
//! a cluster in that moment, although D still waits.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use kv_store::Replica;
use rumormill::{Instant, Node};

/// Maximum number of member lists that are fetched at the same time.
const CALLS_MAX: usize = 8;
/// Time after which a node's list is done without, so that one blocked TCP port does not keep the cluster from starting.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Head start of the node with the lowest name. The others usually inherit from that node, and need no roll call.
const HEAD_START: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RollCall {
    /// Time since which all stores have been fresh.
    fresh_since: Option<Instant>,
    /// The nodes that have been called, each with the end of its call's timeout while that call runs.
    calls: BTreeMap<SocketAddr, Option<Instant>>,
    is_finished: bool,
}

impl RollCall {
    pub(super) const fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the addresses that the caller must join once. `are_fresh` is true if no live store, including this one, waits.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        node: &Node,
        replica: &Replica,
        are_fresh: bool,
    ) -> Vec<SocketAddr> {
        if !are_fresh {
            // A store that waits may still meet further nodes, so all lists are outdated.
            *self = Self::default();
            return Vec::new();
        }
        let names = || replica.reported_completeness().map(|(name, _)| name);
        for timeout_at in self.calls.values_mut() {
            timeout_at.take_if(|at| *at <= now);
        }
        let running = self.calls.values().flatten().count();
        let addrs = names().filter_map(|name| Some(node.member(name)?.addr));
        let mut due: Vec<_> = addrs.filter(|addr| !self.calls.contains_key(addr)).collect();
        self.is_finished = due.is_empty() && running == 0;
        let is_lowest = names().all(|name| node.local().name.as_bytes() < name);
        let may_begin = now >= *self.fresh_since.get_or_insert(now) + HEAD_START || is_lowest;
        due.truncate(if may_begin { CALLS_MAX - running } else { 0 });
        self.calls.extend(due.iter().map(|&addr| (addr, Some(now + CALL_TIMEOUT))));
        due
    }

    /// Records that a join has succeeded or failed.
    pub(super) fn on_attempt_finished(&mut self, addr: SocketAddr) {
        self.calls.entry(addr).and_modify(|timeout_at| *timeout_at = None);
    }
}
