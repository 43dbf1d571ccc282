//! Draws one or two clusters, and a few rounds in which a fault overlaps an operator's steps.
//!
//! Each round happens in one cluster, which must recover afterwards. Clones and strangers appear in between.

use std::collections::BTreeSet;
use std::time::Duration;

use kv_config::Preset;
use rumormill_group::election::Algorithm;
use rumormill_sim::Part;
use rumormill_sim::{Chance, Hash, Ratio};
use tokio::sync::oneshot;

use super::checks::{RECOVERY_LIMIT, Verdict, require};
use super::cluster::{Fault, Plan, Seeds};
use super::coverage::Rule;
use super::disk::MemoryDisk;
use super::drills;
use super::fleet::{Fleet, HALF, SECOND, SOMETIMES};
use crate::disk::Fsync;
use crate::node::command::Command;
use crate::node::unready::Unready;

/// The steps of a story, from the founding of its cluster on.
pub(super) type Story = fn(&mut Fleet) -> Verdict;

/// Runs the drills and the free story of a seed, each in a world of its own, and adds the rules that they reach.
///
/// Returns the hashes of their traffic, or the failed story up to its violation.
pub(super) fn run(seed: u64, reached: &mut BTreeSet<Rule>) -> Result<Vec<Hash>, String> {
    let mut seeds = Chance::child(seed, Part::Scenario);
    let mut hashes = Vec::new();
    for story in drills::select(seed).chain([Fleet::run_story as Story]) {
        let seed = seeds.below(u64::MAX);
        let mut chance = Chance::child(seed, Part::Scenario);
        let plan = draw_plan(&mut chance);
        let mut fleet = Fleet::new(seed, chance, plan);
        let verdict = story(&mut fleet);
        reached.append(&mut fleet.reached);
        if let Err(violation) = verdict {
            fleet.note(format_args!("VIOLATION: {violation}"));
            return Err(fleet.story.join("\n"));
        }
        hashes.push(fleet.world.hash());
    }
    Ok(hashes)
}

pub(super) fn draw_plan(chance: &mut Chance) -> Plan {
    use Seeds::{Addresses, Once, ReadyNodes, Retired, RunningNodes, Server};
    let size = *chance.pick(&[1, 1, 2, 2, 2, 3, 3, 3, 3, 4, 5, 6]);
    let seeds = *chance.pick(&[Addresses, Server, RunningNodes, ReadyNodes, Once, Retired]);
    let election = chance
        .pick(&[None, None, None, None, Some(Algorithm::Votes), Some(Algorithm::ZooKeeper)])
        .clone();
    let disks = *chance.pick(&[Ratio::ZERO, HALF, Ratio::ONE]);
    Plan {
        size,
        seeds,
        // A node whose seed never answers is not ready on its own, as "When a node is ready" in the manual says.
        has_server: chance.happens(Ratio::percent(25))
            || seeds == Server
            || seeds == Retired && size == 1,
        has_key: chance.happens(HALF),
        label: "",
        preset: *chance.pick(&[Preset::Lan, Preset::Lan, Preset::Lan, Preset::Local]),
        // The program refuses a voter without a disk.
        disks: if election.is_some() { Ratio::ONE } else { disks },
        election,
        latency: Duration::from_micros(*chance.pick(&[100, 2_000, 20_000])),
        sync_takes: Duration::from_millis(*chance.pick(&[1, 10, 100])),
        fsync: *chance.pick(&[Fsync::Always, Fsync::Everysec]),
    }
}

impl Fleet {
    fn run_story(&mut self) -> Verdict {
        self.found_cluster()?;
        if self.chance.happens(HALF) {
            self.found_second_cluster()?;
        }
        for _ in 0..*self.chance.pick(&[2, 2, 3]) {
            self.run_round()?;
            self.let_neighbors_act()?;
        }
        self.watch_neighbors()
    }

    pub(super) fn found_cluster(&mut self) -> Verdict {
        self.note(format!("{:?}", self.cluster.plan));
        if self.cluster.plan.has_server {
            self.start_server();
        }
        for _ in 0..self.cluster.plan.size {
            self.add_machine();
        }
        self.recover()
    }

    /// Draws a delay. The ranges end on both sides of the nodes' timeouts.
    pub(super) fn draw_delay(&mut self) -> Duration {
        let (least, most) = *self.chance.pick(&[(0, 1), (0, 1), (1, 8), (8, 12), (18, 35)]);
        self.chance.between(least * SECOND, most * SECOND)
    }

    fn wait_a_while(&mut self) -> Verdict {
        let delay = self.draw_delay();
        self.pass(delay)
    }

    pub(super) fn draw_machine(&mut self) -> usize {
        let running = self.running();
        *self.chance.pick(&running)
    }

    pub(super) fn run_round(&mut self) -> Verdict {
        if self.chance.happens(Ratio::percent(20)) {
            let original = self.draw_machine();
            self.start_clone(original);
        }
        if self.chance.happens(Ratio::percent(30)) {
            let (index, lasts) =
                (self.draw_machine(), 5 * SECOND + self.draw_delay() + self.draw_delay());
            self.begin_disk_fault(index, lasts)?;
        }
        if self.chance.happens(Ratio::percent(60)) {
            let (one, other) = (self.draw_machine(), self.draw_machine());
            let faults = [
                Fault::SwitchDown,
                Fault::CutOff(one),
                Fault::NoRoute(one, other),
                Fault::UdpBlocked(one),
                Fault::Paused(one),
            ];
            let fault = *self.chance.pick(&faults);
            self.begin_fault(fault);
            self.wait_a_while()?;
        }
        self.write_everywhere();
        let index = self.draw_machine();
        match self.chance.below(8) {
            0 | 1 => self.replace(index)?,
            2 => self.deploy()?,
            3 => self.cut_power()?,
            4 => {
                self.leave(&self.running(), false)?;
                self.rearrange_machines()?;
            }
            // The number of voters is fixed by `--expect`.
            _ if self.cluster.plan.election.is_some() => self.migrate_beside_repair(index)?,
            5 | 6 if self.running().len() > 2 => {
                let mut leavers = self.running();
                self.chance.shuffle(&mut leavers);
                // Two nodes stay, because a lone node whose seeds are gone is not ready.
                leavers.truncate(1 + self.chance.index_below(leavers.len() - 2));
                self.decommission_in_quick_succession(&leavers)?;
            }
            _ => drop(self.add_machine()),
        }
        self.recover()
    }

    pub(super) fn copy_disk(&mut self, index: usize) {
        self.note(format_args!("the disk of machine {index} is replaced by a copy"));
        let id = self.next_number().to_string();
        self.cluster.machines[index].disk.as_ref().unwrap().replace_by_copy(id);
        self.cluster.machines[index].renew();
    }

    /// Replaces the disk of a stopped machine by an empty one.
    pub(super) fn empty_disk(&mut self, index: usize) {
        self.note(format_args!("the disk of machine {index} is emptied"));
        self.cluster.machines[index].disk = Some(MemoryDisk::default());
        self.cluster.machines[index].renew();
        self.write_off_lost_keys();
    }

    /// Gives a stopped machine another address, and returns the former address to the pool.
    pub(super) fn move_machine(&mut self, index: usize) {
        let addr = self.draw_addr();
        let is_network_late = !self.cluster.recent_faults.is_empty() || self.running().is_empty();
        let machine = &mut self.cluster.machines[index];
        self.free_addrs.push(core::mem::replace(&mut machine.addr, addr));
        machine.is_new = true;
        // A known limit of nodes: a node that has moved, has no working seed, and reaches none of its saved addresses
        // at its start needs `kv-demo join`.
        machine.needs_join |= is_network_late;
    }

    /// Perhaps removes or moves some machines while all nodes are down, so that no node learns of the change.
    fn rearrange_machines(&mut self) -> Verdict {
        for index in self.cluster.remaining() {
            let can_shrink =
                self.cluster.plan.election.is_none() && self.cluster.remaining().len() > 2;
            if can_shrink && self.chance.happens(SOMETIMES) {
                self.remove_machine(index);
                self.write_off_lost_keys();
            } else if self.chance.happens(Ratio::percent(15)) {
                self.move_machine(index);
            }
        }
        self.let_neighbors_act()
    }

    /// Stops or kills a node, and starts it again, perhaps with another name, address or disk.
    fn replace(&mut self, index: usize) -> Verdict {
        if self.chance.happens(HALF) {
            self.kill(index);
        } else {
            self.leave(&[index], false)?;
        }
        if self.chance.happens(SOMETIMES) {
            self.move_machine(index);
            self.let_neighbors_act()?;
        }
        // A known limit of elections: a voter that gets a new name or an empty disk needs further steps of the operator.
        let is_voter = self.cluster.plan.election.is_some();
        if !is_voter && self.chance.happens(SOMETIMES) {
            self.cluster.machines[index].name = self.cluster.new_name();
            self.cluster.machines[index].renew();
        }
        if self.cluster.machines[index].disk.is_some() && self.chance.happens(SOMETIMES) {
            if is_voter || self.chance.happens(HALF) {
                self.copy_disk(index);
            } else {
                self.empty_disk(index);
            }
        }
        self.wait_a_while()?;
        self.start_machine(index);
        Ok(())
    }

    pub(super) fn start_machine(&mut self, index: usize) {
        // Without seeds and without a disk, a node has no way to know its cluster.
        if self.is_joined_by_hand() && self.cluster.machines[index].disk.is_none() {
            self.cluster.machines[index].renew();
        }
        self.start(index);
    }

    /// Replaces all nodes, each when the previous one is ready.
    fn deploy(&mut self) -> Verdict {
        for index in self.running() {
            self.replace(index)?;
            self.join_if_needed(index)?;
            self.expect_within(RECOVERY_LIMIT, |fleet| fleet.check_ready(index))?;
            self.write(index);
        }
        Ok(())
    }

    fn cut_power(&mut self) -> Verdict {
        self.running().into_iter().for_each(|index| self.kill(index));
        self.rearrange_machines()?;
        self.wait_a_while()?;
        if self.chance.happens(HALF) {
            self.begin_fault(Fault::SwitchDown);
        }
        Ok(())
    }

    /// Stops one voter for a repair, and moves the others to new disks for as long as each becomes ready.
    fn migrate_beside_repair(&mut self, repaired: usize) -> Verdict {
        self.leave(&[repaired], false)?;
        let voters = self.running();
        if voters.len() <= self.cluster.plan.size / 2 {
            return Ok(());
        }
        for &index in &voters[..2] {
            self.leave(&[index], false)?;
            self.copy_disk(index);
            self.start(index);
            self.join_if_needed(index)?;
            // The operator relies on the node to say that it cannot vote, and then takes the step that the node names.
            let doubt = move |fleet: &Self| match fleet.snapshot(index)?.unready()? {
                Unready::DoubtfulVote(doubt) => Some(doubt),
                _ => None,
            };
            self.expect_within(RECOVERY_LIMIT, |fleet| {
                require!(
                    doubt(fleet).is_some() || fleet.leader(index).is_some(),
                    "machine {index} has no leader, and does not say why"
                );
                Ok(())
            })?;
            self.cluster.machines[index].moved_store = doubt(self).map(|doubt| doubt.copy_id);
            self.leave(&[index], false)?;
            self.start(index);
            self.expect_within(RECOVERY_LIMIT, |fleet| {
                require!(fleet.leader(index).is_some(), "the moved machine {index} has no leader");
                fleet.check_ready(index)
            })?;
        }
        Ok(())
    }

    /// Runs `kv-demo join` once at a new machine without seeds. The command fails during a fault, so the operator waits.
    pub(super) fn join_if_needed(&mut self, index: usize) -> Verdict {
        if self.is_joined_by_hand() && self.cluster.machines[index].needs_join {
            self.outlast_fault()?;
            self.note(format_args!("machine {index} is joined"));
            let mut seeds = self.addresses();
            seeds.retain(|&seed| seed != self.cluster.machines[index].addr);
            let id = self.cluster.machines[index].run.as_ref().unwrap().id;
            self.exemptions.boots.get_mut(&id).unwrap().joined.extend(&seeds);
            let (reply, _outcome) = oneshot::channel();
            self.command(index, Command::JoinOnce { seeds, within: 5 * SECOND, reply });
            self.pass(SECOND / 2)?;
        }
        Ok(())
    }

    /// Starts the machines that are down, together or one after the other, and requires the cluster to become whole.
    pub(super) fn recover(&mut self) -> Verdict {
        let is_staggered = self.chance.happens(Ratio::percent(30));
        for index in 0..self.cluster.machines.len() {
            if self.cluster.machines[index].run.is_none()
                && !self.cluster.machines[index].is_removed
            {
                self.start_machine(index);
                if is_staggered {
                    self.wait_a_while()?;
                }
            }
        }
        self.running().into_iter().try_for_each(|index| self.join_if_needed(index))?;
        self.outlast_fault()?;
        self.outlast_disk_faults()?;
        // The last suspicions must have passed too, before the next round counts the nodes as healthy.
        self.expect_within(RECOVERY_LIMIT, Self::check_whole)?;
        self.pass(3 * SECOND)?;
        self.expect_within(RECOVERY_LIMIT, Self::check_whole)?;
        self.note("the cluster is whole");
        self.cluster.whole_at = self.world.now();
        self.cluster.settled_keys.clone_from(&self.cluster.keys);
        self.cluster.waived_keys.clear();
        self.cluster.recent_faults.clear();
        self.cluster.recent_addrs = self.addresses();
        for machine in &mut self.cluster.machines {
            (machine.is_new, machine.needs_join) = (false, false);
        }
        self.exemptions.on_recovery(self.cluster.number, self.world.now());
        self.check_foreign_keys()
    }
}
