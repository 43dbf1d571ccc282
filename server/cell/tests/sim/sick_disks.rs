//! Disks that are half alive: they hang, fill up, fail a sync, or are rolled back to any earlier moment, while the cell
//! grows and shrinks. A sick server must not harm the cell.

use std::collections::BTreeMap;

use rumormill_coord::ServerId;
use rumormill_coord::cell::Health;
use rumormill_coord::cell::request::{ClientRequest, Operation};
use rumormill_coord::command::LEVEL;
use rumormill_coord::saved::{MetadataKey, Saved};

use super::faults::Faults;
use super::rng::{MS, SECOND, Time};
use super::world::World;
use super::{MENDED_WITHIN, Story, tell_all};

/// Number of rounds in a world. Each round has faults of disks, a change of the voters, and a rollback.
const ROUNDS: usize = 4;
const VOTERS_MAX: usize = 5;

/// Earlier contents of each server's disk.
type Images = BTreeMap<ServerId, Vec<Saved>>;

#[test]
fn sick_disks_break_no_promise_and_stop_no_server() {
    tell_all("sick_disks", Story::with_sick_disks, Story::tell_of_sick_disks);
}

/// In these worlds one of two voters is removed while it leads, and exits before or after the other has heard of the commit.
#[test]
fn the_last_voter_leads_when_the_other_has_left() {
    for seed in [166, 277, 315, 357] {
        Story::with_sick_disks(seed, false).tell_of_sick_disks();
    }
}

impl Story {
    fn with_sick_disks(seed: u64, is_traced: bool) -> Self {
        let mut story = Self::with_faults(seed, is_traced, Faults::of_disks);
        story.world.has_old_copies = true;
        story.world.servers.values_mut().for_each(|server| server.reads = LEVEL);
        story
    }

    fn tell_of_sick_disks(&mut self) {
        let mut images = Images::new();
        let trusts_disks = self.world.rng.one_in(2);
        for _ in 0..ROUNDS {
            self.faults.resume(&mut self.world);
            self.change_voters();
            for _ in 0..6 {
                let pause = self.world.rng.pick(&[20 * MS, 300 * MS, 2 * SECOND]);
                self.run(pause, |_| false);
                self.world.take_images(&mut images);
            }
            self.faults.end(&mut self.world);
            self.world.servers.values_mut().for_each(|server| server.trusts_disk = trusts_disks);
            self.await_health();
            self.roll_back(&images);
            self.await_health();
        }
        self.end();
    }

    /// Adds one or two servers, or asks for the removal of one. The faults of the round decide when that takes effect.
    fn change_voters(&mut self) {
        let running = self.world.running();
        if running.len() > 1 && self.world.rng.one_in(3) {
            let [server, at] = [(); 2].map(|()| self.world.rng.pick(&running));
            let remove = ClientRequest::Operate(Operation::Remove(server));
            self.world.ask((usize::MAX, 0), at, remove, Vec::new());
        } else if !running.is_empty() {
            for _ in running.len()..VOTERS_MAX.min(running.len() + 2) {
                if !self.world.rng.one_in(3) {
                    self.faults.join(&mut self.world);
                }
            }
        }
    }

    /// Waits until every server that has not been removed is a healthy voter.
    fn await_health(&mut self) {
        let until = self.world.now + 2 * MENDED_WITHIN;
        let mut healthy_for: Time = 0;
        // A removal that is under way shows only after a while.
        while healthy_for < SECOND {
            assert!(self.world.now < until, "the cell stays sick: {}", self.world.describe());
            self.run(100 * MS, |_| false);
            self.world.retire_removed_servers();
            healthy_for = if self.world.is_healthy() { healthy_for + 100 * MS } else { 0 };
        }
    }

    /// Rolls one server back. The only server of a cell is spared, as nobody could tell it what it has lost.
    fn roll_back(&mut self, images: &Images) {
        let running = self.world.running();
        // The founder has the oldest images, among them those of its time as the only voter.
        let has_images = |server: &&ServerId| images.contains_key(server);
        let oldest = running.iter().filter(has_images).max_by_key(|server| images[server].len());
        let Some(&oldest) = oldest.filter(|_| running.len() > 1) else { return };
        let any = self.world.rng.pick(&running);
        let server = self.world.rng.pick(&[oldest, any]);
        if let Some(images) = images.get(&server) {
            let image = images[self.world.rng.below(images.len() as u64) as usize].clone();
            self.world.set_back(server, image);
        }
    }
}

impl World {
    /// Copies all disks. A server that may found a cell alone is skipped until it has one: only the program's search for
    /// its seeds, which is not simulated, keeps such a server from founding a second cell.
    fn take_images(&self, images: &mut Images) {
        for (&id, server) in &self.servers {
            if server.settings.expect != 1
                || server.disk().metadata.contains_key(&MetadataKey::Cell)
            {
                images.entry(id).or_default().push(server.disk().clone());
            }
        }
    }

    /// Ends the servers that know of their removal, as the program does.
    fn retire_removed_servers(&mut self) {
        for server in self.running() {
            if self.cell(server).is_removed() {
                self.stop(server);
                self.servers.get_mut(&server).unwrap().is_gone = true;
            }
        }
    }

    /// Returns whether all machines run, and are healthy voters that agree on the voters.
    pub(super) fn is_healthy(&self) -> bool {
        let wanted: Vec<_> =
            self.servers.iter().filter(|(_, it)| !it.is_gone).map(|(&id, _)| id).collect();
        self.running() == wanted
            && self.voters().is_some_and(|voters| voters == wanted)
            && wanted.iter().all(|&server| self.cell(server).health() == Health::Healthy)
    }
}
