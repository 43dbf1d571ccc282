//! Drills in which a starting node and its peers answer each other late or never.

use kv_config::names;
use rumormill::MemberState;
use rumormill_sim::Ratio;

use super::super::checks::{Verdict, require};
use super::super::cluster::{Fault, Seeds};
use super::super::coverage::Rule;
use super::super::fleet::{Fleet, HALF, SECOND};
use super::WORKING_SEEDS;
use crate::node::unready::Unready;

impl Fleet {
    /// Runs the network up to the very step in which one node lists another. The stores have exchanged nothing by then.
    fn run_until_listed(&mut self, viewer: usize, listed: usize) {
        let (id, addr) = (self.run(viewer).id, self.cluster.machines[listed].addr);
        self.world.run_until(SECOND, |world| {
            world.node(id).unwrap().members_at(addr).live().next().is_some()
        });
    }

    /// Returns whether a node lists other nodes, and has not received the status of any store.
    fn is_unanswered(&self, index: usize) -> bool {
        let replica = self.snapshot(index).unwrap().store_service.replica();
        replica.members() > 0 && replica.silent_members() == replica.members()
    }

    /// Makes a newcomer unreachable in the middle of its join, usually beside a sole node.
    pub(super) fn silence_newcomer(&mut self) -> Verdict {
        let seeds = [Seeds::Addresses, Seeds::Server, Seeds::RunningNodes, Seeds::ReadyNodes];
        self.narrow_plan(&[1, 1, 1, 2], &seeds, HALF);
        self.found_with_keys()?;
        for index in self.running() {
            self.run_mut(index).must_stay_ready = true;
        }
        let newcomer = self.add_machine();
        self.start(newcomer);
        let (viewer, listed) = *self.chance.pick(&[(0, newcomer), (newcomer, 0)]);
        self.run_until_listed(viewer, listed);
        let lasts = self.chance.between(2 * SECOND, 40 * SECOND);
        self.begin_fault_for(Fault::CutOff(newcomer), lasts);
        if self.chance.happens(HALF) {
            self.pass(SECOND / 2)?;
            if self.is_unanswered(newcomer) {
                self.pass(lasts.saturating_sub(SECOND))?;
            }
            self.kill(newcomer);
            self.outlast_fault()?;
        }
        self.recover()
    }

    /// Kills all nodes before they have answered a newcomer. Only a bystander or the operator may end the newcomer's wait.
    pub(super) fn start_beside_dead_nodes(&mut self) -> Verdict {
        self.narrow_plan(&[1, 1, 2], &[Seeds::Addresses, Seeds::Server], Ratio::ONE);
        self.found_with_keys()?;
        let (victims, newcomer) = (self.running(), self.add_machine());
        self.start(newcomer);
        self.run_until_listed(newcomer, 0);
        for &index in &victims {
            self.kill(index);
        }
        self.pass(SECOND / 2)?;
        let is_unanswered = self.is_unanswered(newcomer);
        // An answer may have been on its way. The newcomer then waits for its sources, whatever a bystander says.
        let has_answer = self.snapshot(newcomer).unwrap().store_service.acks().next().is_some();
        // A server's answer does not stand in for those of other seeds.
        if self.cluster.plan.seeds == Seeds::Server && !has_answer {
            self.expect_ready(newcomer)?;
            self.reached.insert(Rule::Bystander);
            return self.recover();
        }
        self.pass(30 * SECOND)?;
        let awaits_gone = |fleet: &Self| {
            matches!(fleet.snapshot(newcomer).unwrap().unready(), Some(Unready::GoneNodes(_)))
        };
        if is_unanswered {
            let has_bystander = self.cluster.plan.has_server;
            require!(
                awaits_gone(self) || has_bystander,
                "machine {newcomer} does not wait for the gone nodes"
            );
            require!(!self.serves(newcomer), "machine {newcomer} serves without any answer");
            for index in victims {
                self.forget(newcomer, names::text(&self.cluster.machines[index].name));
            }
            require!(!awaits_gone(self), "machine {newcomer} waits for forgotten nodes");
            require!(self.serves(newcomer), "machine {newcomer} refuses clients after `forget`");
            self.reached.insert(Rule::Forget);
        }
        self.recover()
    }

    /// Starts one or two newcomers while their only seed, the server, wrongly suspects the only other node.
    pub(super) fn start_beside_suspect(&mut self) -> Verdict {
        self.narrow_plan(&[1], &[Seeds::Server], HALF);
        self.found_with_keys()?;
        let (server, addr) = (self.cluster.server.unwrap(), self.cluster.machines[0].addr);
        self.begin_fault_for(Fault::CutOff(0), 60 * SECOND);
        self.world.run_until(30 * SECOND, |world| {
            world.node(server).unwrap().members_at(addr).any(|it| it.state == MemberState::Suspect)
        });
        self.begin_fault_for(Fault::CutOff(0), SECOND);
        let newcomers: Vec<_> =
            (0..*self.chance.pick(&[1, 2])).map(|_| self.add_machine()).collect();
        for &newcomer in &newcomers {
            self.start(newcomer);
        }
        self.pass(SECOND * 3 / 4)?;
        for newcomer in newcomers {
            require!(
                !self.serves(newcomer),
                "machine {newcomer} has founded a cluster beside a suspect"
            );
        }
        self.recover()
    }

    /// Lets a node fetch for longer than all timeouts of its start, either as a newcomer or while it serves.
    pub(super) fn load_over_slow_link(&mut self) -> Verdict {
        self.narrow_plan(&[2], WORKING_SEEDS, HALF);
        self.found_with_keys()?;
        let is_newcomer = self.chance.happens(HALF);
        if is_newcomer {
            self.leave(&[1], false)?;
        } else {
            // A write may wait for the disk, and a fast link would carry the value meanwhile.
            self.slow_down_link(1);
        }
        for _ in 0..3 {
            self.write_large_value(0);
        }
        if is_newcomer {
            self.start(1);
            self.slow_down_link(1);
        }
        self.pass(9 * SECOND)?;
        require!(self.check_ready(1).is_err(), "machine 1 is ready, although it is far behind");
        self.recover()
    }

    /// Starts a newcomer while the only holder of some keys stays live through the server, but reaches no node.
    pub(super) fn hide_holder(&mut self) -> Verdict {
        self.narrow_plan(&[1, 2, 2], WORKING_SEEDS, HALF);
        self.cluster.plan.has_server = true;
        self.found_with_keys()?;
        let lasts = self.chance.between(8 * SECOND, 25 * SECOND);
        self.begin_fault_for(Fault::OnlyServer(0), lasts);
        self.delete(0);
        self.write_large_value(0);
        self.add_machine();
        self.recover()
    }

    /// Starts a newcomer with a wrong clock. Beside one node it must never be ready, and beside two nodes the majority
    /// corrects its clock. The older nodes stay ready in both cases.
    pub(super) fn start_with_wrong_clock(&mut self) -> Verdict {
        self.narrow_plan(&[1, 1, 2], WORKING_SEEDS, Ratio::ZERO);
        self.found_cluster()?;
        let elders = self.running();
        let has_majority = elders.len() > 1;
        for &index in &elders {
            self.run_mut(index).must_stay_ready = true;
        }
        let newcomer = self.add_machine();
        self.cluster.machines[newcomer].skew_ms =
            *self.chance.pick(&[-7_200_000, -900, 900, 7_200_000]);
        self.start(newcomer);
        self.wait_between(15, 30)?;
        let reason = self.snapshot(newcomer).unwrap().unready();
        let gives_way =
            matches!(reason, Some(Unready::ClockSkew(_))) && !self.run(newcomer).was_ready;
        require!(
            if has_majority { reason.is_none() } else { gives_way },
            "machine {newcomer} has a wrong clock, and says {reason:?}"
        );
        self.cluster.machines[newcomer].skew_ms = 0;
        self.world.call(self.run(newcomer).id, |_, process| process.skew_ms = 0);
        // The story's check would take the last reports of the wrong clock for false blame.
        self.world.run_until(3 * SECOND, |_| false);
        self.recover()
    }
}
