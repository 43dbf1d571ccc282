//! Drills in which a new store cannot get the keys of its cluster, so that its gate must stay closed.

use kv_config::names;
use rumormill::NodeName;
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

    /// Checks for longer than all timeouts of a start that some new nodes refuse their clients.
    fn expect_lasting_refusals(&mut self, indexes: &[usize]) -> Verdict {
        self.wait_between(1, 45)?;
        indexes.iter().try_for_each(|&index| self.expect_refusals(index))
    }

    /// Starts newcomers that have each other as seeds, while the only node with keys is down or stalls. Perhaps that node
    /// never returns, and the operator forgets it at one of the newcomers.
    pub(super) fn start_newcomers_together(&mut self) -> Verdict {
        self.narrow_plan(&[1], &[Seeds::Addresses], Ratio::ONE);
        self.found_with_keys()?;
        let count = *self.chance.pick(&[2, 2, 3]);
        let newcomers: Vec<_> = (0..count).map(|_| self.add_machine()).collect();
        if self.chance.happens(HALF) {
            let lasts = self.chance.below_duration(20 * SECOND);
            self.begin_fault_for(Fault::Paused(0), lasts);
            return self.recover();
        }
        self.stop(&[0])?;
        newcomers.iter().for_each(|&index| self.start(index));
        self.pass(20 * SECOND)?;
        self.expect_lasting_refusals(&newcomers)?;
        if self.chance.happens(HALF) {
            let seed = self.cluster.machines[0].addr.to_string();
            self.forget(newcomers[0], seed);
            // The server may have listed the node as live, and a name must then be forgotten too.
            self.forget(newcomers[0], names::text(&self.cluster.machines[0].name));
            newcomers.iter().try_for_each(|&index| self.expect_ready(index))?;
        }
        self.recover()
    }

    /// Starts a chain of newcomers from its far end. Each has only the next as its seed, and the last has a node that is down.
    pub(super) fn start_chain_of_newcomers(&mut self) -> Verdict {
        self.narrow_plan(&[1], &[Seeds::Addresses], Ratio::ONE);
        self.cluster.plan.has_server = false;
        self.found_with_keys()?;
        self.stop(&[0])?;
        let count = *self.chance.pick(&[2, 3, 4]);
        let chain: Vec<_> = (0..count).map(|_| self.add_machine()).collect();
        for &index in chain.iter().rev() {
            self.cluster.machines[index].seeds = Some(vec![self.cluster.machines[index - 1].addr]);
            self.start(index);
            self.wait_between(0, 3)?;
        }
        self.expect_lasting_refusals(&chain)?;
        self.recover()
    }

    /// Starts two newcomers with a wrong label. They meet each other, but the seeds with the keys refuse them.
    pub(super) fn start_refused_newcomers(&mut self) -> Verdict {
        self.narrow_plan(&[1, 2], &[Seeds::Addresses], HALF);
        self.found_with_keys()?;
        let newcomers = [(); 2].map(|()| self.add_machine());
        let label = core::mem::replace(&mut self.cluster.plan.label, "wrong");
        newcomers.into_iter().for_each(|index| self.start(index));
        self.cluster.plan.label = label;
        self.expect_lasting_refusals(&newcomers)?;
        self.reached.insert(Rule::RefusingSeed);
        self.stop(&newcomers)?;
        self.recover()
    }

    /// Starts a newcomer under the name of a running node, and gives it another name later.
    pub(super) fn start_twin(&mut self) -> Verdict {
        self.narrow_plan(&[1, 1, 2], &[Seeds::Addresses, Seeds::Server], HALF);
        self.found_with_keys()?;
        let (twin, name) = (self.add_machine(), self.cluster.machines[0].name.clone());
        let own_name = core::mem::replace(&mut self.cluster.machines[twin].name, name.clone());
        // The story keeps one process for each name, so it files the twin's process under another name.
        let original = self.cluster.processes.remove(&name).unwrap();
        self.start(twin);
        let process = self.cluster.processes.insert(name, original).unwrap();
        self.cluster.processes.insert(NodeName::new("twin").unwrap(), process);
        self.wait_between(0, 30)?;
        self.expect_lasting_refusals(&[twin])?;
        self.kill(twin);
        self.cluster.machines[twin].name = own_name;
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

    /// Adds a machine with a slow link, and returns its index once machine 0 has answered its node.
    fn start_slow_newcomer(&mut self) -> Result<usize, String> {
        let newcomer = self.add_machine();
        self.start(newcomer);
        self.slow_down_link(newcomer);
        self.join_if_needed(newcomer)?;
        self.expect_within(60 * SECOND, |fleet| {
            let has_source = fleet.run(newcomer).sources.iter().any(|source| source.machine == 0);
            require!(has_source, "machine 0 does not answer machine {newcomer}");
            Ok(())
        })?;
        Ok(newcomer)
    }

    /// Takes the only source away from a newcomer that loads over a slow link. The source then returns with its keys,
    /// returns without them, or is replaced by a node of another name.
    pub(super) fn lose_source(&mut self) -> Verdict {
        self.narrow_plan(&[1], ANY_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        for _ in 0..3 {
            self.write_large_value(0);
        }
        let (newcomer, is_killed) = (self.start_slow_newcomer()?, self.chance.happens(HALF));
        // Another half-loaded node must not pass for a source of the remaining keys.
        if is_killed && self.chance.happens(HALF) {
            self.start_slow_newcomer()?;
        }
        self.wait_between(1, 3)?;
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

    /// Kills the only source of a newcomer in the middle of the load, and starts a node that has only the newcomer as its
    /// seed. Perhaps the operator then gives the source up at the newcomer, which must end the wait of both nodes.
    pub(super) fn join_half_loaded_node(&mut self) -> Verdict {
        self.narrow_plan(&[1], ANY_SEEDS, Ratio::ONE);
        self.found_with_keys()?;
        for _ in 0..3 {
            self.write_large_value(0);
        }
        let newcomer = self.start_slow_newcomer()?;
        self.wait_between(1, 3)?;
        self.kill(0);
        self.world.set_downlink(self.run(newcomer).id, None);
        self.wait_between(0, 30)?;
        let follower = self.add_machine();
        self.cluster.machines[follower].seeds = Some(vec![self.cluster.machines[newcomer].addr]);
        self.start(follower);
        self.pass(20 * SECOND)?;
        self.expect_lasting_refusals(&[newcomer, follower])?;
        self.reached.insert(Rule::HalfLoadedPeer);
        if self.chance.happens(HALF) {
            self.forget(newcomer, names::text(&self.cluster.machines[0].name));
            self.expect_ready(follower)?;
            self.reached.insert(Rule::ForgetSource);
        }
        self.recover()
    }

    /// Interrupts the first load of a newcomer, and removes one of its sources before the newcomer starts again.
    pub(super) fn resume_load_without_source(&mut self) -> Verdict {
        self.narrow_plan(&[3], &[Seeds::Addresses, Seeds::Server], Ratio::ONE);
        self.found_with_keys()?;
        for _ in 0..3 {
            self.write_large_value(0);
        }
        self.recover()?;
        let newcomer = self.start_slow_newcomer()?;
        self.wait_between(1, 3)?;
        self.world.set_downlink(self.run(newcomer).id, None);
        self.kill(newcomer);
        self.leave(&[2], true)?;
        self.recover()
    }
}
