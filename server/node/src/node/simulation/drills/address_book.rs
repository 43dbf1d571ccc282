//! Drills in which the saved members decide whom a restarted node finds, and whom it leaves in peace.

use rumormill_sim::Ratio;

use super::super::checks::{PROMPTLY, Verdict, require};
use super::super::cluster::{Fault, Seeds};
use super::super::coverage::Rule;
use super::super::fleet::{Fleet, HALF, SECOND};
use super::WORKING_SEEDS;

impl Fleet {
    /// Keeps the switch down until the first joins of the nodes that start now have surely failed.
    fn delay_network(&mut self) {
        let lasts = self.chance.between(25 * SECOND, 35 * SECOND);
        self.begin_fault_for(Fault::SwitchDown, lasts);
    }

    /// Restarts nodes without a working seed long before their network.
    pub(super) fn boot_before_network(&mut self) -> Verdict {
        self.narrow_plan(&[2, 2, 3], &[Seeds::Once, Seeds::Retired], Ratio::ONE);
        self.cluster.plan.has_server = false;
        self.found_with_keys()?;
        let is_staggered = self.chance.happens(HALF);
        if is_staggered {
            // The others see this node leave, so they do not invite it, but must accept its invitation.
            self.leave(&[0], false)?;
            self.write_everywhere();
            self.pass(2 * SECOND)?;
        }
        if !is_staggered || self.chance.happens(HALF) {
            self.stop(&self.running())?;
        }
        self.delay_network();
        if self.chance.happens(HALF) {
            // A run in which the node meets nobody must keep the address book.
            self.start(0);
            self.wait_between(1, 4)?;
            self.stop(&[0])?;
            self.delay_network();
        }
        self.reached.insert(Rule::ReunionByAddressBook);
        self.recover()
    }

    /// Lets a clone invite the nodes while they miss its original, which has the same name at another address.
    pub(super) fn run_clone_without_original(&mut self) -> Verdict {
        self.narrow_plan(&[2, 3], &[Seeds::Once], Ratio::ONE);
        self.found_with_keys()?;
        if self.chance.happens(HALF) {
            self.start_clone(0);
            self.stop(&[0])?;
        } else {
            self.stop(&self.running())?;
            if self.cluster.plan.size > 2 {
                // The clone probably gets the free address, and with it the invitations for the removed node.
                self.remove_machine(2);
            }
            self.pass(SECOND)?;
            self.start_clone(0);
            self.start(1);
        }
        self.pass(30 * SECOND)?;
        self.recover()
    }

    /// Removes a machine while all nodes are down, and gives its address to a stranger.
    pub(super) fn shrink_while_down(&mut self) -> Verdict {
        self.narrow_plan(&[3], WORKING_SEEDS, Ratio::ONE);
        self.found_cluster()?;
        self.leave(&self.running(), false)?;
        self.remove_machine(2);
        self.recover()?;
        self.reached.insert(Rule::InvitationsEnd);
        self.watch_neighbors()
    }

    /// Restarts a sole node whose address book is its only way to the server.
    pub(super) fn restart_beside_server(&mut self) -> Verdict {
        let rule =
            *self.chance.pick(&[Rule::ServerSearch, Rule::MovedToServer, Rule::ChangedSeeds]);
        let seeds: &[_] = if rule == Rule::ChangedSeeds {
            &[Seeds::Server]
        } else {
            &[Seeds::Once, Seeds::Retired]
        };
        self.narrow_plan(&[1], seeds, Ratio::ONE);
        self.cluster.plan.has_server = true;
        self.found_with_keys()?;
        self.leave(&[0], false)?;
        self.wait_between(2, 5)?;
        self.reached.insert(rule);
        if rule == Rule::ServerSearch {
            self.delay_network();
        } else if rule == Rule::MovedToServer {
            self.move_machine(0);
            self.cluster.machines[0].needs_join = false;
        } else {
            self.cluster.plan.seeds = Seeds::Retired;
            self.start(0);
            self.pass(PROMPTLY + 5 * SECOND)?;
            let members = self.snapshot(0).unwrap().node.live_members();
            require!(members == 1, "machine 0 has returned to the server of its former seeds");
            self.cluster.machines[0].renew();
        }
        self.recover()
    }
}
