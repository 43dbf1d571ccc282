//! Drills in which a new store cannot get the keys of its cluster, so that its gate must stay closed.

use kv_config::Preset;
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

    /// Starts two newcomers that have each other as seeds, while the only node with keys stalls for a moment.
    pub(super) fn start_twins(&mut self) -> Verdict {
        self.narrow_plan(&[1], &[Seeds::Addresses], HALF);
        // With the short timeouts of `Local`, the attempt to join would fail during the stall.
        (self.cluster.plan.has_server, self.cluster.plan.preset) = (false, Preset::Lan);
        self.found_with_keys()?;
        let (twins, lasts) =
            ([(); 2].map(|()| self.add_machine()), self.chance.below_duration(6 * SECOND));
        self.begin_fault_for(Fault::Paused(0), lasts);
        twins.into_iter().for_each(|twin| self.start(twin));
        for twin in twins {
            self.expect_within(60 * SECOND, |fleet| {
                require!(fleet.serves(twin), "machine {twin} does not serve");
                Ok(())
            })?;
        }
        require!(
            !self.reached.contains(&Rule::ServesWithoutHolder),
            "a twin has served without the keys"
        );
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
}
