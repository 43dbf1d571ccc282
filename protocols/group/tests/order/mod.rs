//! One order for all, whatever happens.

mod world;

use rumormill_group::multicast::total::Way;

use self::world::World;
use crate::seeds;

/// Members die, even half way through a parcel, start anew, and lose sight of each other; then all is well again.
fn ordeal(way: Way, seed: u64) {
    let expect = 1 + (seed % 5) as usize;
    let spare = usize::from(expect > 2 && seed.is_multiple_of(3));
    let members = expect + spare;
    let mut world = World::new(way, expect, members, seed);
    world.loss = world.below(200);
    let end = 12_000;
    while world.now < end {
        let pause = world.below(1_500);
        world.run(pause);
        let name = world.below(members as u64) as usize;
        match world.below(4) {
            0 => world.side = (0..members).map(|_| world.flip_coin()).collect(),
            1 => world.side.fill(false),
            _ if world.processes[name].is_none() => world.start(name),
            _ if world.can_spare(name) => world.crash(name),
            _ => {}
        }
    }
    world.side.fill(false);
    world.loss = 10;
    for name in 0..members {
        if world.processes[name].is_none() {
            world.start(name);
        }
    }
    world.run(3_000);
    world.rate = 0;
    world.settle(30_000);
}

fn check(way: Way, default: u64) {
    let fails = |seed: &u64| std::panic::catch_unwind(|| ordeal(way, *seed)).is_err();
    let failed: Vec<u64> = seeds(default).filter(fails).collect();
    assert!(failed.is_empty(), "{way:?}: see GROUP_SEED={failed:?}");
}

#[test]
fn a_sequencer_finds_one_order() {
    check(Way::Sequencer, 30);
}

#[test]
fn times_give_one_order() {
    check(Way::Stamps, 30);
}

/// Members leave, crash and are partitioned at any step of a change of the seats. The group may lose its majority and
/// stop, but the world checks at every delivery that there is only one order.
#[test]
fn changes_of_the_seats_never_give_two_orders() {
    for (seed, way) in seeds(12).flat_map(|seed| [(seed, Way::Sequencer), (seed, Way::Stamps)]) {
        println!("GROUP_SEED={seed} {way:?}");
        let members = 2 + seed % 4;
        let mut world = World::new(way, members as usize, members as usize, seed);
        world.rate = 5;
        world.settle(10_000);
        world.loss = world.below(100);
        for _ in 0..60 {
            let longest = if world.flip_coin() { 60 } else { 800 };
            let pause = world.below(longest);
            world.run(pause);
            let (name, step) = (world.below(members) as usize, world.below(16));
            match (step, &mut world.processes[name]) {
                (0..2, _) => world.side = (0..members).map(|_| world.flip_coin()).collect(),
                (2..5, _) => world.side.fill(false),
                // One member never restarts, because a new order may begin once all members have restarted.
                _ if name == 0 => {}
                (_, None) => world.start(name),
                (_, Some(process)) if step == 5 || process.total.has_left() => world.crash(name),
                (5..11, Some(process)) => process.leave(world.now),
                _ => {}
            }
        }
    }
}

/// A group that has begun, and has come to rest.
fn quiet(way: Way, expect: usize, members: usize) -> World {
    let mut world = World::new(way, expect, members, 1);
    world.run(4_000);
    assert!(world.order.len() > 50, "{}", world.report());
    world
}

fn leader(world: &World) -> Option<usize> {
    let leads = |process: &world::Process| process.total.leads(process.clock(world.now));
    world.processes.iter().position(|process| process.as_ref().is_some_and(leads))
}

fn go_on_without_the_leader(way: Way) {
    let mut world = quiet(way, 3, 3);
    let dead = leader(&world).expect("somebody leads");
    let before = world.order.len();
    world.crash(dead);
    world.run(4_000);
    assert!(leader(&world).is_some());
    assert!(world.order.len() > before + 50, "the order goes on: {}", world.report());
    world.start(dead);
    world.run(4_000);
    world.rate = 0;
    world.settle(5_000);
    let seats = world.processes[dead].as_ref().unwrap().total.seats().unwrap();
    assert!(seats.iter().any(|peer| peer.epoch.0 == 4), "its next boot has its seat: {seats:?}");
}

#[test]
fn a_dead_sequencer_is_replaced() {
    go_on_without_the_leader(Way::Sequencer);
}

#[test]
fn a_view_ends_though_its_leader_is_dead() {
    go_on_without_the_leader(Way::Stamps);
}

/// A member dies while it sends, and so does the only one that has got the parcel: the leader, which has told of it.
#[test]
fn nobody_waits_for_what_died_with_all_who_had_it() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut world = quiet(way, 5, 5);
        world.rate = 0;
        world.settle(1_000);
        let dead = leader(&world).expect("somebody leads");
        world.mends = false;
        world.crash_telling((dead + 1) % 5, dead);
        world.run(60);
        world.crash_telling(dead, dead);
        world.mends = true;
        world.run(3_000);
        world.rate = 20;
        world.run(1_000);
        world.rate = 0;
        world.settle(5_000);
    }
}

#[test]
fn the_smaller_side_stops() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut world = quiet(way, 5, 5);
        world.side = vec![true, false, false, true, false];
        world.run(4_000);
        let serves: Vec<bool> =
            world.processes.iter().map(|process| world.serves(process)).collect();
        assert_eq!(serves, [false, true, true, false, true], "{way:?}");
        let before = world.order.len();
        world.run(1_000);
        assert!(world.order.len() > before, "the larger side goes on: {}", world.report());
        world.side.fill(false);
        world.rate = 0;
        world.settle(10_000);
    }
}

fn listener(world: &World) -> usize {
    let seats = world.processes[0].as_ref().unwrap().total.seats().unwrap();
    let listens =
        |process: &Option<world::Process>| !seats.contains(&process.as_ref().unwrap().peer);
    world.processes.iter().position(listens).expect("somebody has no seat")
}

/// Nobody keeps anything for a member that has no seat and is away. It gets the state of another one.
#[test]
fn who_fell_behind_gets_the_state() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut world = quiet(way, 3, 4);
        let away = listener(&world);
        let transfers = world.transfers;
        world.side[away] = true;
        world.run(5_000);
        world.side[away] = false;
        world.run(2_000);
        world.rate = 0;
        world.settle(10_000);
        assert!(world.transfers > transfers, "{way:?}: {}", world.report());
    }
}

/// Nobody knows any longer what was agreed on, so nothing is made up.
#[test]
fn a_group_that_forgot_most_stops() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut world = quiet(way, 3, 3);
        world.crash(0);
        world.crash(1);
        world.run(100);
        let before = world.order.len();
        world.start(0);
        world.start(1);
        world.run(10_000);
        assert!(world.processes.iter().all(|process| !world.serves(process)));
        assert_eq!(world.order.len(), before);
    }
}

#[test]
fn a_group_that_starts_anew_begins_anew() {
    for way in [Way::Sequencer, Way::Stamps] {
        let mut world = quiet(way, 3, 3);
        (0..3).for_each(|name| world.crash(name));
        world.forget_order();
        (0..3).for_each(|name| world.start(name));
        world.run(4_000);
        world.rate = 0;
        world.settle(5_000);
        assert!(world.order.len() > 50, "{way:?}: {}", world.report());
    }
}
