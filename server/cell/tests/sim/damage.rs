//! Disks that lose what they had synced: a flipped bit, a block of zeros, a file that was cut. The server sees that
//! something is gone, and not what. Whatever state the others are in, nothing may be lost that was acknowledged.

use rumormill_coord::ServerId;
use rumormill_coord::cell::Cell;
use rumormill_coord::saved::{COPY, MetadataKey, Saved};

use super::rng::{SECOND, Time};
use super::trio::{Trio, put};
use super::world::World;
use super::{MENDED_WITHIN, Story, tell_all};

/// Number of faults per cell.
const TIMES: usize = 4;
/// Maximum time between the first server that starts again and the last.
pub(super) const APART: Time = 12 * SECOND;

impl World {
    /// A stopped server has an older disk, and knows that something is missing.
    pub(super) fn damage(&mut self, server: ServerId, mut older: Saved) {
        self.trace(format_args!("the disk of {server:?} loses what it had"));
        older.metadata.insert(MetadataKey::Loss, b"a flipped bit".to_vec());
        self.servers.get_mut(&server).unwrap().replace_disk(older);
    }

    pub(super) fn is_restored(&self) -> bool {
        let mut running = self.servers.values().filter_map(|server| server.cell.as_ref());
        self.is_formed() && !running.any(Cell::has_loss)
    }
}

impl Story {
    /// A few servers are away, the others go on; then the power fails for all, or for one. They start in any order.
    pub(super) fn fail_power(&mut self, servers: &[ServerId], voters: &[ServerId], one: ServerId) {
        let away = self.world.rng.below(voters.len().div_ceil(2) as u64) as usize;
        let others = voters.iter().filter(|&&server| server != one).take(away);
        others.for_each(|&server| self.world.stop(server));
        let pause = self.world.rng.between(0, 6 * SECOND);
        self.run(pause, |_| false);
        let has_power = self.world.rng.one_in(3);
        for &server in servers {
            if server == one || !has_power {
                self.world.stop(server);
            }
            let after = self.world.rng.pick(&[0, SECOND, APART]);
            let at = self.world.now + self.world.rng.between(0, after);
            self.world.start_at(server, at);
        }
    }

    /// Waits until all servers take part again. Returns the running servers and the voters; `None` for fewer than 3 voters.
    pub(super) fn restored_servers(&mut self) -> Option<(Vec<ServerId>, Vec<ServerId>)> {
        let is_formed = self.run(MENDED_WITHIN, |story| story.world.is_restored());
        assert!(is_formed, "a server does not take part: {}", self.world.describe());
        let voters = self.world.voters().filter(|voters| voters.len() >= 3)?;
        Some((self.world.running(), voters))
    }

    /// Again and again one server has a damaged disk after a power failure.
    fn tell_of_damage(&mut self) {
        self.faults.end(&mut self.world);
        for _ in 0..TIMES {
            let Some((servers, voters)) = self.restored_servers() else { break };
            let damaged = self.world.rng.pick(&voters);
            let older = self.world.servers[&damaged].disk().clone();
            self.fail_power(&servers, &voters, damaged);
            self.world.damage(damaged, older);
            self.run(APART, |_| false);
        }
        self.end();
    }
}

#[test]
fn damaged_disks_lose_nothing_that_was_acknowledged() {
    tell_all("damaged_disks", Story::new, Story::tell_of_damage);
}

/// The one that was away and the damaged one are a majority, and neither has what was acknowledged last.
#[test]
fn a_damaged_server_does_not_vote_before_others_have_restored_it() {
    for seed in 1..=10 {
        let mut cell = Trio::new(seed);
        let (leader, others) = cell.servers();
        let (damaged, away) = (others[0], others[1]);
        cell.run(10 * SECOND, World::is_settled);
        let older = cell.world.servers[&damaged].disk().clone();
        cell.world.stop(away);
        cell.ask(leader, put("key")).unwrap();
        cell.run(10 * SECOND, |world| world.servers[&damaged].has_synced());
        for server in [leader, damaged] {
            cell.world.stop(server);
        }
        cell.world.damage(damaged, older);
        cell.world.start_at(away, cell.world.now);
        cell.world.start_at(damaged, cell.world.now);
        cell.wait(60 * SECOND);
        assert_eq!(cell.world.leader(), None, "seed {seed}: they cannot know what is missing");
        cell.world.start_at(leader, cell.world.now);
        cell.run(10 * SECOND, World::is_restored);
        let state = cell.world.last_state().unwrap();
        assert!(state.get(b"key").is_some(), "seed {seed}: it is forgotten");
        cell.restart(damaged);
        cell.run(10 * SECOND, World::is_formed);
    }
}

/// A leader fails with an entry that no other server has received, so the others see its log as the best.
#[test]
fn a_damaged_server_with_the_longest_log_does_not_prevent_an_election() {
    for seed in 1..=10 {
        let mut cell = Trio::new(seed);
        let (leader, others) = cell.servers();
        cell.ask(leader, put("key")).unwrap();
        cell.run(10 * SECOND, World::is_settled);
        others.iter().for_each(|&server| cell.world.stop(server));
        let last_entry =
            |world: &World| world.servers[&leader].disk().entries.keys().max().copied();
        let before = last_entry(&cell.world);
        cell.begin(leader, put("only at the leader"));
        cell.run(10 * SECOND, |world| last_entry(world) > before);
        cell.world.stop(leader);
        let disk = cell.world.servers[&leader].disk().clone();
        cell.world.damage(leader, disk);
        cell.world.start_at(leader, cell.world.now);
        others.iter().for_each(|&server| cell.world.start_at(server, cell.world.now + 2 * SECOND));
        cell.wait(3 * SECOND);
        cell.run(10 * SECOND, World::is_restored);
        assert!(cell.world.last_state().unwrap().get(b"key").is_some(), "seed {seed}");
    }
}

/// Gives the two followers of a stopped cell their disks from before the last write, with this reason for the loss.
fn with_two_older_disks(reason: &str) -> Trio {
    let mut cell = Trio::new(1);
    let (leader, others) = cell.servers();
    cell.run(10 * SECOND, World::is_settled);
    let disk = |cell: &Trio, server| cell.world.servers[&server].disk().clone();
    let older = [disk(&cell, others[0]), disk(&cell, others[1])];
    cell.ask(leader, put("key")).unwrap();
    cell.run(10 * SECOND, World::is_settled);
    for server in cell.world.running() {
        cell.world.stop(server);
    }
    for (&server, mut older) in others.iter().zip(older) {
        older.metadata.insert(MetadataKey::Loss, reason.into());
        cell.world.servers.get_mut(&server).unwrap().replace_disk(older);
        cell.world.start_at(server, cell.world.now);
    }
    cell.wait(20 * SECOND);
    assert_eq!(cell.world.leader(), None);
    cell.world.start_at(leader, cell.world.now);
    cell
}

/// The two may have been the only ones with some writes. The third cannot know that, so an operator has to decide.
#[test]
fn a_cell_with_a_damaged_quorum_waits() {
    let mut cell = with_two_older_disks("a flipped bit");
    cell.wait(60 * SECOND);
    assert_eq!(cell.world.leader(), None);
}

/// Operators move folders to other disks, of all servers at once if they like.
#[test]
fn copied_folders_elect_the_best_log_when_all_voters_are_there() {
    let mut cell = with_two_older_disks(COPY);
    cell.run(10 * SECOND, World::is_restored);
    assert!(cell.world.last_state().unwrap().get(b"key").is_some());
}

#[test]
fn a_cell_of_two_damaged_servers_waits() {
    let mut cell = Trio::without_servers(1);
    let servers = ["a", "b"].map(|name| cell.world.add_server(name.into(), 2, 1 << 20, 0));
    cell.run(10 * SECOND, World::is_healthy);
    let older = servers.map(|server| cell.world.servers[&server].disk().clone());
    cell.ask(servers[0], put("key")).unwrap();
    for (server, older) in servers.into_iter().zip(older) {
        cell.world.stop(server);
        cell.world.damage(server, older);
        cell.world.start_at(server, cell.world.now);
    }
    cell.wait(60 * SECOND);
    assert_eq!(cell.world.leader(), None);
}
