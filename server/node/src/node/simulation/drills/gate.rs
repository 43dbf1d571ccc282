//! Drills in which a new store cannot get the keys of its cluster, so that its gate must stay closed.

use rumormill_sim::Ratio;

use super::super::checks::{Verdict, require};
use super::super::cluster::{Fault, Seeds};
use super::super::coverage::Rule;
use super::super::fleet::{Fleet, HALF, SECOND};
use super::ANY_SEEDS;

impl Fleet {
    fn expect_refusals(&mut self, index: usize) -> Verdict {
        require!(!self.serves(index), "machine {index} serves a store that it has not loaded");
        require!(!self.write(index), "machine {index} accepts a write before it has loaded");
        self.reached.insert(Rule::RefusesClients);
        Ok(())
    }

    /// Starts a newcomer while all nodes are down, and perhaps restarts the newcomer before they return.
    pub(super) fn start_without_seed(&mut self) -> Verdict {
        self.narrow_plan(&[1, 2], &[Seeds::Addresses], Ratio::ONE);
        self.cluster.plan.has_server = false;
        self.found_with_keys()?;
        self.stop(&self.running())?;
        let newcomer = self.add_machine();
        for _ in 0..*self.chance.pick(&[1, 2]) {
            if self.snapshot(newcomer).is_some() {
                self.stop(&[newcomer])?;
            }
            self.start(newcomer);
            self.wait_between(1, 45)?;
            self.expect_refusals(newcomer)?;
        }
        self.recover()
    }

    /// Gives the first node, which has no seeds, a new disk while the only other node stalls for a moment.
    pub(super) fn wipe_first_node(&mut self) -> Verdict {
        self.narrow_plan(&[2], &[Seeds::Once], Ratio::ONE);
        self.cluster.plan.has_server = false;
        self.found_with_keys()?;
        self.stop(&[0])?;
        self.empty_disk(0);
        let lasts = self.chance.between(SECOND, 4 * SECOND);
        self.begin_fault_for(Fault::Paused(1), lasts);
        self.start(0);
        self.pass(SECOND / 2)?;
        self.expect_refusals(0)?;
        self.wait_between(0, 15)?;
        self.recover()
    }

    /// Takes the only source away from a newcomer that loads over a slow link. The source then returns with its keys,
    /// returns without them, or is replaced by a node of another name.
    pub(super) fn lose_source(&mut self) -> Verdict {
        self.narrow_plan(&[1], ANY_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        for _ in 0..3 {
            self.write_large_value(0);
        }
        let newcomer = self.add_machine();
        self.start(newcomer);
        self.slow_down_link(newcomer);
        self.join_if_needed(newcomer)?;
        self.expect_within(60 * SECOND, |fleet| {
            require!(!fleet.run(newcomer).sources.is_empty(), "no node answers the newcomer");
            Ok(())
        })?;
        self.wait_between(1, 3)?;
        let is_killed = self.chance.happens(HALF);
        if is_killed {
            self.kill(0);
        } else {
            self.begin_fault_for(Fault::CutOff(newcomer), 70 * SECOND);
        }
        self.wait_between(15, 40)?;
        self.expect_refusals(newcomer)?;
        self.world.set_downlink(self.run(newcomer).id, None);
        if self.chance.happens(HALF) {
            self.kill(newcomer);
            self.start(newcomer);
            self.wait_between(12, 25)?;
            self.expect_refusals(newcomer)?;
            self.reached.insert(Rule::RestartDuringLoad);
        }
        if is_killed && self.chance.happens(HALF) {
            self.empty_disk(0);
            if self.chance.happens(HALF) {
                self.cluster.machines[0].name = self.cluster.new_name();
            }
        }
        self.recover()
    }
}
