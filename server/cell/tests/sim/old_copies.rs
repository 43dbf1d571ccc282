//! Disks that come back as old copies, as from a snapshot of a virtual machine. Such a server has lost entries that it
//! confirmed, and must not help to decide without them.

use rumormill_coord::ServerId;
use rumormill_coord::saved::Saved;

use super::damage::APART;
use super::rng::SECOND;
use super::trio::{Trio, put};
use super::world::World;
use super::{MENDED_WITHIN, Story, tell_all};

/// Number of faults per cell.
const TIMES: usize = 5;

#[test]
fn old_copies_of_disks_break_no_promise() {
    tell_all("old_copies", Story::new, Story::tell_of_old_copies);
}

/// The one that was away and the old copy are a majority, and neither has what was acknowledged last.
#[test]
fn an_old_copy_does_not_vote_before_others_have_restored_it() {
    for seed in 1..=10 {
        let mut cell = Trio::new(seed);
        cell.world.servers.values_mut().for_each(|server| server.trusts_disk = true);
        let (leader, others) = cell.servers();
        let (copied, away) = (others[0], others[1]);
        cell.run(10 * SECOND, World::is_settled);
        let copy = cell.world.servers[&copied].disk().clone();
        for key in ["first", "second"] {
            cell.ask(leader, put(key)).unwrap();
            cell.run(10 * SECOND, World::is_settled);
            cell.wait(SECOND);
        }
        cell.world.stop(away);
        cell.ask(leader, put("key")).unwrap();
        cell.run(10 * SECOND, |world| world.servers[&copied].has_synced());
        for server in [leader, copied] {
            cell.world.stop(server);
        }
        cell.world.servers.get_mut(&copied).unwrap().replace_disk(copy);
        cell.world.start_at(away, cell.world.now);
        cell.world.start_at(copied, cell.world.now);
        cell.wait(60 * SECOND);
        assert_eq!(cell.world.leader(), None, "seed {seed}: they cannot know what is missing");
        cell.world.start_at(leader, cell.world.now);
        cell.run(10 * SECOND, World::is_restored);
        let state = cell.world.last_state().unwrap();
        assert!(state.get(b"key").is_some(), "seed {seed}: it is forgotten");
    }
}

#[test]
fn old_copies_after_power_failures_lose_nothing_that_was_acknowledged() {
    tell_all("old_copies_after_power", Story::new, Story::tell_of_old_copies_and_power);
}

impl Story {
    /// After a power failure one server has an old copy of its disk. The others know entries that it lacks.
    fn tell_of_old_copies_and_power(&mut self) {
        self.faults.end(&mut self.world);
        self.world.has_old_copies = true;
        self.world.servers.values_mut().for_each(|server| server.trusts_disk = true);
        for _ in 0..TIMES {
            let Some((servers, voters)) = self.restored_servers() else { break };
            let copied = self.world.rng.pick(&voters);
            let copy = self.world.servers[&copied].disk().clone();
            // What it acknowledges now, the leader tells the others with later entries.
            for _ in 0..2 {
                let last = self.world.last_state().unwrap().applied();
                self.run(MENDED_WITHIN, |story| story.world.have_synced_more_than(&voters, last));
                self.run(SECOND, |_| false);
            }
            self.fail_power(&servers, &voters, copied);
            self.world.replace_by_copy(copied, copy);
            self.run(APART, |_| false);
        }
        self.end();
    }

    /// Each time the server has to take part again before the next one is set back: with most disks set back, nobody
    /// would know what was agreed on.
    fn tell_of_old_copies(&mut self) {
        self.faults.end(&mut self.world);
        self.world.has_old_copies = true;
        for _ in 0..TIMES {
            let is_formed = self.run(MENDED_WITHIN, |story| story.world.is_formed());
            assert!(is_formed, "a server does not take part: {}", self.world.describe());
            let servers = self.world.running();
            if self.world.voters().is_none_or(|voters| voters.len() < 3) {
                break;
            }
            let server = self.world.rng.pick(&servers);
            let copy = self.world.servers[&server].disk().clone();
            let pause = self.world.rng.between(0, 4 * SECOND);
            self.run(pause, |_| false);
            self.world.set_back(server, copy);
        }
        self.end();
    }
}

impl World {
    /// Whether the disks of all these servers have entries after this one.
    fn have_synced_more_than(&self, servers: &[ServerId], index: u64) -> bool {
        let last = |server| self.servers[server].disk().entries.last_key_value();
        servers.iter().all(|server| last(server).is_some_and(|(&last, _)| index < last))
    }

    fn replace_by_copy(&mut self, server: ServerId, copy: Saved) {
        self.trace(format_args!("{server:?} gets an old copy of its disk"));
        self.servers.get_mut(&server).unwrap().replace_disk(copy);
    }

    /// A server stops, and starts again with an older disk.
    pub(super) fn set_back(&mut self, server: ServerId, copy: Saved) {
        self.stop(server);
        self.replace_by_copy(server, copy);
        // It has forgotten its votes, too, which does no harm from a second on.
        let pause = self.rng.pick(&[SECOND, 3 * SECOND]);
        self.start_at(server, self.now + pause);
    }
}
