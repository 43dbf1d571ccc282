//! Draws the neighbours of a cluster: a second cluster, clones of its disks, and strangers at its former addresses.

use std::time::Duration;

use super::checks::Verdict;
use super::cluster::{Plan, Seeds};
use super::disk::MemoryDisk;
use super::exemptions::SEEDS_ANSWER_WITHIN;
use super::fleet::{Fleet, HALF, SECOND, SOMETIMES};
use super::story::draw_plan;

/// Minimum time until an address goes to another cluster. The last datagrams for a node that has left arrive within it.
const REUSE_DELAY: Duration = SECOND;

impl Fleet {
    /// Starts a second cluster with the same names and the same gossip key, and usually without a label of its own.
    pub(super) fn found_second_cluster(&mut self) -> Verdict {
        let Plan { has_key, latency, .. } = self.cluster.plan;
        let label = *self.chance.pick(&["", "", "", "second"]);
        let plan = Plan { has_key, label, latency, ..draw_plan(&mut self.chance) };
        let position = self.add_cluster(plan);
        self.others[position].is_second = true;
        self.visit(position, Self::found_cluster)
    }

    /// Perhaps runs a round in the second cluster, or starts a stranger. Either may take an address that has just become free.
    pub(super) fn let_neighbors_act(&mut self) -> Verdict {
        if self.fault.is_some() {
            return Ok(());
        }
        let second = self.others.iter().position(|cluster| cluster.is_second);
        if let Some(position) = second {
            if self.chance.happens(HALF) {
                self.pass(REUSE_DELAY)?;
                self.visit(position, Self::run_round)?;
            }
        } else if !self.free_addrs.is_empty() && self.chance.happens(HALF) {
            self.pass(REUSE_DELAY)?;
            self.start_stranger();
        }
        Ok(())
    }

    fn start_stranger(&mut self) {
        self.note("a stranger with another label appears");
        let position = self.add_cluster(Plan { label: "stranger", ..self.cluster.plan.clone() });
        self.visit(position, Self::start_server);
    }

    /// Starts a clone of a machine's disk, as an operator does for a trial. The clone runs until the story ends.
    pub(super) fn start_clone(&mut self, original: usize) {
        let machine = &self.cluster.machines[original];
        let Some(image) = machine.disk.as_ref().map(MemoryDisk::take_image) else { return };
        let name = machine.name.clone();
        self.note(format_args!("the disk of machine {original} is cloned"));
        // A working seed would tell the clone to join, so the operator takes such seeds out of its settings.
        let seeds = if self.is_joined_by_hand() { self.cluster.plan.seeds } else { Seeds::Once };
        let position = self.add_cluster(Plan { seeds, ..self.cluster.plan.clone() });
        self.others[position].written_keys.clone_from(&self.cluster.written_keys);
        self.others[position].recent_addrs.clone_from(&self.cluster.recent_addrs);
        self.visit(position, |fleet| {
            let index = fleet.add_machine();
            let clone = &mut fleet.cluster.machines[index];
            (clone.name, clone.disk) = (name, Some(image));
            if fleet.chance.happens(SOMETIMES) {
                fleet.copy_disk(index);
            }
            fleet.start(index);
            fleet.write(index);
        });
    }

    /// Lets the clusters run until the temporary exemptions have ended, if an address has gone from one to another.
    pub(super) fn watch_neighbors(&mut self) -> Verdict {
        // A node may still be looking for a removed machine, which shows only if somebody has that machine's address.
        let has_shrunk = self.clusters().flat_map(|it| &it.machines).any(|it| it.is_removed);
        while has_shrunk && !self.free_addrs.is_empty() {
            self.start_stranger();
        }
        let is_reused = self.exemptions.boots.values().any(|boot| {
            let mut others = self.clusters().filter(|it| it.number != boot.cluster);
            others.any(|it| it.identities.iter().any(|(_, addr)| *addr == boot.addr))
        });
        if is_reused {
            self.pass(SEEDS_ANSWER_WITHIN + 10 * SECOND)?;
        }
        self.check_foreign_keys()
    }
}
