//! The single steps of a leave, for a runtime that still sequences them in its own tasks.
#![allow(missing_docs, reason = "each method forwards to the step of the same name")]

use rumormill::{Instant, Node};

use crate::protocols::Protocols;

impl Protocols {
    pub fn start_draining(&mut self, node: &mut Node, now: Instant) {
        self.requests.start_draining(node, now);
        self.machines.maps.await_broadcasts(node, now);
    }

    pub fn has_busy_handler(&self, node: &Node, now: Instant) -> bool {
        self.requests.has_busy_handler(node, now)
    }

    pub fn retire(&mut self, node: &mut Node, now: Instant) {
        self.machines.retire(node, now);
    }

    pub fn admit_successors(&self, node: &mut Node, now: Instant) {
        self.machines.maps.admit_successors(node, now);
    }

    pub fn are_maps_drained(&self, node: &Node, now: Instant) -> bool {
        self.machines.maps.is_drained(node, now)
    }

    pub fn are_requests_drained(&self, node: &Node, now: Instant) -> bool {
        self.requests.is_drained(node, now)
    }

    pub fn record_lost_maps(&mut self) {
        self.losses.maps = Some(self.machines.maps.list_without_heir());
    }

    pub fn record_lost_groups(&mut self, node: &mut Node) {
        node.exempt_from_drain(crate::channels::MACHINES);
        self.losses.groups = Some(self.machines.list_undrained_groups());
    }

    pub fn record_lost_requests(&mut self, node: &Node, now: Instant) {
        self.losses.requests = Some(self.requests.count_unsent(node, now));
    }

    pub fn leave_groups(&mut self, now: Instant) {
        self.machines.leave_groups(now);
    }

    pub fn has_draining_group(&self) -> bool {
        self.machines.has_draining_group()
    }
}
