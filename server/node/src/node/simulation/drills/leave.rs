//! Drills in which a leaving node has trouble finding an heir.

use rumormill_sim::Ratio;

use super::super::checks::{PROMPTLY, Verdict, require};
use super::super::cluster::Fault;
use super::super::coverage::Rule;
use super::super::fleet::{Fleet, HALF, SECOND};
use super::{ANY_SEEDS, WORKING_SEEDS};
use crate::node::command::Command;

impl Fleet {
    /// Waits for the decommission of machine 0, which must succeed.
    fn expect_heir(&mut self) -> Verdict {
        self.await_stops(&[0])?;
        require!(self.cluster.machines[0].is_removed, "machine 0 has missed its heir");
        Ok(())
    }

    /// Decommissions all nodes but one, whose disk has a fault that may end in time.
    pub(super) fn leave_beside_faulty_disk(&mut self) -> Verdict {
        self.narrow_plan(&[2, 2, 3], WORKING_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        let seconds = *self.chance.pick(&[8, 30, 30]);
        self.begin_disk_fault(1, seconds * SECOND)?;
        self.write_everywhere();
        let mut leavers = self.running();
        leavers.remove(1);
        self.leave(&leavers, true)?;
        if seconds * SECOND < PROMPTLY {
            self.expect_heir()?;
        }
        self.recover()
    }

    /// Stops a node whose disk has failed to save an acknowledged write.
    pub(super) fn leave_with_faulty_disk(&mut self) -> Verdict {
        self.narrow_plan(&[1, 2], ANY_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        if self.chance.happens(HALF) {
            self.begin_fault(Fault::CutOff(0));
        }
        self.begin_disk_fault(0, 30 * SECOND)?;
        self.leave(&[0], false)?;
        self.start(0);
        self.write(0);
        self.recover()
    }

    /// Decommissions the last node a few seconds before its peer starts again.
    pub(super) fn leave_before_heir_returns(&mut self) -> Verdict {
        self.narrow_plan(&[2], ANY_SEEDS, HALF);
        if !WORKING_SEEDS.contains(&self.cluster.plan.seeds) {
            // The peer may then know nobody, so that only the leaving node's search can find it.
            self.cluster.plan.has_server = false;
        }
        self.found_with_keys()?;
        self.stop(&[1])?;
        self.write_everywhere();
        self.wait_between(0, 8)?;
        self.request_leave(0, true)?;
        self.wait_between(0, 7)?;
        self.start_machine(1);
        self.reached.insert(Rule::ReturningHeir);
        self.expect_heir()
    }

    /// Decommissions the last holder while the name of its peer's successor is still reserved for the old address.
    pub(super) fn leave_beside_successor(&mut self) -> Verdict {
        self.narrow_plan(&[2], WORKING_SEEDS, HALF);
        self.found_with_keys()?;
        self.kill(1);
        self.move_machine(1);
        self.write_everywhere();
        self.wait_between(0, 6)?;
        self.start(1);
        self.wait_between(0, 2)?;
        self.request_leave(0, true)?;
        self.reached.insert(Rule::Successor);
        self.expect_heir()
    }

    /// Decommissions a node without UDP, or beside a peer that stalls for a few seconds.
    pub(super) fn leave_through_fault(&mut self) -> Verdict {
        let stalls = self.chance.happens(HALF);
        self.narrow_plan(if stalls { &[2] } else { &[2, 3] }, WORKING_SEEDS, HALF);
        self.found_with_keys()?;
        if stalls {
            let lasts = self.chance.between(2 * SECOND, 7 * SECOND);
            self.begin_fault_for(Fault::Paused(1), lasts);
            self.reached.insert(Rule::StalledHeir);
        } else {
            self.begin_fault_for(Fault::UdpBlocked(0), 40 * SECOND);
            self.wait_between(0, 8)?;
        }
        if self.chance.happens(HALF) {
            self.write(0);
        }
        self.request_leave(0, true)?;
        self.expect_heir()
    }

    /// Decommissions all old nodes while their replacement is still loading.
    pub(super) fn leave_beside_newcomer(&mut self) -> Verdict {
        self.narrow_plan(&[1, 2, 3], WORKING_SEEDS, HALF);
        self.found_with_keys()?;
        self.write_everywhere();
        self.write_large_value(0);
        let (leavers, newcomer) = (self.running(), self.add_machine());
        self.start(newcomer);
        let delay = self.chance.below_duration(10 * self.cluster.plan.latency);
        self.pass(delay)?;
        self.decommission_in_quick_succession(&leavers)
    }

    /// Lets nodes leave that can have no heir. They must report that without a pointless wait.
    pub(super) fn leave_without_heir(&mut self) -> Verdict {
        let rules = [Rule::ClusterEnds, Rule::Deaf, Rule::Abort, Rule::LateDecommission];
        let rule = *self.chance.pick(&rules);
        self.narrow_plan(if rule == Rule::Deaf { &[3] } else { &[1, 2, 3] }, ANY_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        let began = self.world.now();
        if rule == Rule::ClusterEnds {
            self.leave(&self.running(), true)?;
            require!(self.world.now() < began + PROMPTLY, "the nodes have waited for each other");
        } else {
            // A node that wrongly keeps waiting finds an heir after the end of the fault.
            self.begin_fault_for(Fault::CutOff(0), 8 * SECOND);
            // A status that is still in flight would show the node that it is reachable, and it would rightly keep waiting.
            self.pass(2 * self.cluster.plan.latency)?;
            self.request_leave(0, rule != Rule::LateDecommission)?;
        }
        if rule == Rule::Abort && self.snapshot(0).is_some() {
            self.command(0, Command::AbortLeave);
            self.pass(SECOND)?;
            require!(self.snapshot(0).is_none(), "machine 0 ignores the second signal");
        } else if rule == Rule::LateDecommission {
            if self.snapshot(0).is_none() {
                return self.await_stops(&[0]);
            }
            self.request_leave(0, true)?;
        }
        self.await_stops(&[0])?;
        self.reached.insert(rule);
        require!(
            !self.cluster.machines[0].is_removed,
            "the decommission has succeeded, although no heir can have answered in time"
        );
        self.recover()
    }
}
