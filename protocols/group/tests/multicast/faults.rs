//! A course of faults drawn from a seed, and what must hold when it is over.

use core::time::Duration;
use std::collections::BTreeSet;

use rumormill_group::multicast::Order;

use super::application::Id;
use super::world::{Weather, World};

pub(crate) struct FaultSchedule(World);

impl FaultSchedule {
    pub(crate) fn drawn(seed: u64, order: Order) -> Self {
        let mut world = World::new(seed, order, 3 + (seed % 4) as usize);
        world.weather = Weather {
            lost: world.below(31),
            doubled: world.below(20),
            delay_ms: [2, 20, 300][world.below(3) as usize],
        };
        Self(world)
    }

    pub(crate) fn run(mut self) {
        for _ in 0..400 {
            self.step(true);
        }
        self.end();
    }

    /// Also lets members leave. Each of them keeps running until its leave is complete.
    pub(crate) fn run_with_leaves(mut self) {
        let is_nobody_leaving =
            |world: &World| (0..world.size()).all(|one| world.leave_status(one).is_none());
        for _ in 0..400 {
            let Self(world) = &mut self;
            let one = world.below(world.size() as u64) as usize;
            if world.below(25) == 0 && world.is_up(one) && world.has_successor(one) {
                world.leave(one);
            }
            // While the number of seats changes, we cannot tell which crash the group would survive.
            let may_crash = is_nobody_leaving(world) && world.has_seats(world.size());
            self.step(may_crash);
        }
        self.0.heal();
        self.0.run_until(Duration::from_secs(140), is_nobody_leaving);
        assert!(is_nobody_leaving(&self.0), "a leave does not end");
        self.end();
    }

    fn step(&mut self, may_crash: bool) {
        let Self(world) = self;
        let size = world.size() as u64;
        let one = world.below(size) as usize;
        match world.below(100) {
            0..80 => _ = world.send(one),
            80..82 if may_crash && world.is_up(one) && world.can_spare(one) => world.crash(one),
            82..86 if !world.is_up(one) => world.restart(one),
            86..87 => {
                let sides = world.below(1 << size);
                world.part((0..size).map(|bit| sides >> bit & 1 == 1));
            }
            87..89 => world.heal(),
            _ => {}
        }
        let pause = [1, 10, 500][world.below(3) as usize];
        let pause = world.below(pause);
        world.run(Duration::from_millis(pause));
    }

    /// All is well again: all live members know the same, including all that any of them had delivered or sent.
    fn end(mut self) {
        let Self(world) = &mut self;
        world.heal();
        let up: Vec<usize> = (0..world.size()).filter(|&process| world.is_up(process)).collect();
        let mut expected = BTreeSet::new();
        for &process in &up {
            expected.extend(world.all_known(process).iter().copied());
            expected.extend(world.own(process));
        }
        let know_all = |world: &World| {
            let known = || up.iter().map(|&process| world.all_known(process));
            known().all(|known| known.is_superset(&expected) && known == world.all_known(up[0]))
        };
        // Gossip notices first who is there.
        world.run(Duration::from_secs(10));
        // Here a state can be lost as any message, and is asked for every few seconds.
        world.run_until(Duration::from_secs(140), know_all);
        check_known(world, &up, &expected);
        world.run_until(Duration::from_secs(130), |world| {
            up.iter().all(|&process| world.bytes_kept(process) == 0)
        });
        check_known(world, &up, &expected);
        for process in up {
            assert_eq!(world.bytes_kept(process), 0, "process {process} still keeps something");
        }
    }
}

fn check_known(world: &World, up: &[usize], expected: &BTreeSet<Id>) {
    for &process in up {
        let known = world.all_known(process);
        let missing = expected.difference(known).next();
        assert_eq!(missing, None, "process {process} does not know all");
        assert_eq!(known, world.all_known(up[0]), "{process} and {}", up[0]);
    }
}
