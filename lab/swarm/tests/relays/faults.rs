//! Cut links, crashes, partitions, and members that join or leave while broadcasts are under way.

use std::ops::Range;
use std::time::Duration;

use rumormill::{Config, MemberState, Node};
use rumormill_sim::{Bandwidth, Link};

use super::{assert_delivered, local, time_to_all};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, addr, id, seeds};

/// Indirect probes keep both members alive, so only the route can notice that the link is gone.
#[test]
fn a_link_that_is_cut_between_two_members_is_bypassed() {
    for (seed, size) in seeds().flat_map(|seed| [(seed, 3), (seed, 16)]) {
        let mut cast = local(seed, size, |_, _| ());
        cast.run(10 * SECOND);
        cast.part(&[0], &[1], Link::Cut);
        let first = cast.talk(&[0, 1], SECOND, 50 * MS);
        let later = cast.talk(&[0, 1], 10 * SECOND, 50 * MS);
        assert_delivered(&mut cast, SECOND, first.start..later.end);
        assert_eq!(cast.sum(|stats| stats.pulls_sent), 0, "nothing is left to repair");
        let slowest = |numbers: Range<usize>| numbers.map(|n| time_to_all(&cast, n)).max().unwrap();
        let (first, later) = (slowest(first), slowest(later));
        assert!(first < 500 * MS, "{size} members: {first:?} until the cut is noticed");
        assert!(later < 200 * MS, "{size} members: {later:?} afterwards");
    }
}

/// Nobody knows of the crashes yet, so dead members are chosen as relays. Their scopes must go to live members.
#[test]
fn broadcasts_reach_the_survivors_right_after_crashes() {
    const SIZE: usize = 32;
    for (seed, victims) in seeds().flat_map(|seed| [(seed, 1), (seed, 6), (seed, SIZE / 2)]) {
        let mut cast = local(seed, SIZE, |_, _| ());
        cast.run(10 * SECOND);
        (SIZE - victims..SIZE).for_each(|victim| cast.crash(victim));
        let first = cast.say_long(1, CHANNEL, 30_000);
        let said = first..cast.talk(&[0], 4 * SECOND, 100 * MS).end;
        assert_delivered(&mut cast, 2 * SECOND, said.clone());
        let slowest = said.map(|number| time_to_all(&cast, number)).max().unwrap();
        // With half of the members dead, a piece may meet a dead relay at each level of its tree, several times.
        let limit = if victims < SIZE / 2 { SECOND } else { 2 * SECOND };
        assert!(slowest < limit, "seed {seed}, {victims} victims: {slowest:?}");
    }
}

#[test]
fn a_payload_whose_origin_crashes_halfway_is_reported_and_never_told() {
    let mut cast = local(0, 6, |_, _| ());
    cast.say(0);
    let uplink = Bandwidth { bytes_per_second: 500_000, queue_bytes_max: 50_000 };
    cast.world.set_bandwidth(id(0), Some(uplink));
    let number = cast.say_long(0, CHANNEL, 1_000_000);
    cast.run(SECOND / 2);
    cast.crash(0);
    cast.run(40 * SECOND);
    assert_eq!(cast.heard_by(number), [0; 0]);
    assert_eq!(Vec::from_iter(cast.world.watch().missed.values().copied()), [1; 5]);
    assert!(
        cast.running().all(|index| cast.node(index).gauges().relay_bytes() == 0),
        "memory is freed"
    );
    cast.assert_sound();
}

#[test]
fn a_member_that_joins_late_gets_the_recent_broadcasts() {
    const LATE: usize = 5;
    for (seed, relays) in seeds().flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut cast = local(seed, LATE + 1, |_, _| ());
        cast.crash(LATE);
        assert!(cast.meet(60 * SECOND));
        cast.say(0);
        cast.say_long(1, CHANNEL, 20_000);
        cast.run(SECOND);
        // Without coordinates, a member knows only trees.
        cast.restart_with(LATE, Config { coordinates: relays, ..Config::quick() });
        let end = cast.talk(&[0, 1, 2], SECOND, 20 * MS).end;
        cast.run(10 * SECOND);
        let lacking = Vec::from_iter((0..end).filter(|&n| cast.receipt(n, LATE).is_none()));
        assert_eq!(lacking, [0; 0], "seed {seed}, relays: {relays}");
        assert_delivered(&mut cast, Duration::ZERO, 0..end);
    }
}

const SIDES: [[usize; 4]; 2] = [[0, 1, 2, 3], [4, 5, 6, 7]];

/// Cuts a cluster in two while the first member of each side broadcasts, and returns those broadcasts once the members
/// have met again.
fn partition(seed: u64, duration: Duration) -> (Cast, Range<usize>) {
    let (mut cast, origins) = (local(seed, 8, |_, _| ()), SIDES.map(|side| side[0]));
    let before = cast.talk(&origins, SECOND, 250 * MS);
    assert_delivered(&mut cast, SECOND, before);
    cast.part(&SIDES[0], &SIDES[1], Link::Cut);
    let first = cast.say_long(0, CHANNEL, 50_000);
    let end = cast.talk(&origins, duration, 250 * MS).end;
    cast.world.open_links();
    assert!(cast.meet(20 * SECOND), "the members meet again");
    (cast, first..end)
}

#[test]
fn a_partition_that_is_shorter_than_payloads_are_kept_loses_nothing() {
    for (seed, seconds) in seeds().flat_map(|seed| [(seed, 3), (seed, 12)]) {
        let (mut cast, said) = partition(seed, seconds * SECOND);
        cast.run(30 * SECOND);
        for number in said.clone() {
            assert_eq!(cast.heard_by(number).len(), 8, "{seconds} s: broadcast {number}");
        }
        assert_delivered(&mut cast, Duration::ZERO, said);
    }
}

#[test]
fn after_a_longer_partition_each_member_reports_exactly_what_it_has_missed() {
    for seed in seeds() {
        let (mut cast, said) = partition(seed, 60 * SECOND);
        cast.run(40 * SECOND);
        for (side, other) in [(0, 1), (1, 0)] {
            let origin = cast.world.name(id(SIDES[other][0]));
            for index in SIDES[side] {
                let lacking = said.clone().filter(|&n| cast.receipt(n, index).is_none()).count();
                let reported = cast.world.watch().missed.get(&(id(index), origin.clone()));
                assert_eq!(reported, Some(&(lacking as u64)), "seed {seed}, member {index}");
                // Each origin has sent two broadcasts a second, and the last ten seconds of them are still kept.
                assert!((60..=100).contains(&lacking), "seed {seed}, member {index}: {lacking}");
            }
        }
        cast.assert_sound();
    }
}

#[test]
fn the_last_broadcast_of_a_quiet_origin_is_reported_although_nobody_keeps_it() {
    let mut cast = local(0, 8, |_, _| ());
    cast.say(0);
    cast.run(SECOND);
    cast.part(&SIDES[0], &SIDES[1], Link::Cut);
    cast.say(0);
    cast.run(60 * SECOND);
    cast.world.open_links();
    assert!(cast.meet(120 * SECOND));
    cast.run(60 * SECOND);
    assert_eq!(Vec::from_iter(cast.world.watch().missed.values().copied()), [1; 4]);
}

/// The payload takes the origin's uplink for a second, which is longer than a leave message takes.
#[test]
fn a_member_may_broadcast_and_leave_at_once() {
    for seed in seeds() {
        let mut cast = local(seed, 12, |_, _| ());
        let uplink = Bandwidth { bytes_per_second: 500_000, queue_bytes_max: 50_000 };
        cast.world.set_bandwidth(id(0), Some(uplink));
        cast.say_long(0, CHANNEL, 500_000);
        cast.say(0);
        cast.world.call(id(0), |ctl, _| ctl.call(Node::leave));
        assert_eq!(cast.node(0).local().state, MemberState::Alive, "the drain comes first");
        assert!(cast.world.run_until(10 * SECOND, |world| world.watch().finished.contains(&id(0))));
        // A program ends as soon as its node has left.
        cast.crash(0);
        assert_delivered(&mut cast, SECOND, 0..2);
    }
}

#[test]
fn a_member_whose_route_gets_longer_soon_has_only_that_delay() {
    for seed in seeds() {
        let mut cast = local(seed, 4, |_, _| ());
        let first = cast.talk(&[0], 2 * SECOND, 5 * MS).start;
        cast.world.set_lag(id(3), 150 * MS);
        let later = cast.talk(&[0], 12 * SECOND, 5 * MS);
        assert_delivered(&mut cast, 3 * SECOND, first..later.end);
        let delays: Vec<_> = later.map(|number| time_to_all(&cast, number)).collect();
        let late = delays.iter().filter(|&&delay| delay > 200 * MS).count();
        assert!(late * 4 < delays.len(), "seed {seed}: {late} of {}", delays.len());
        assert!(delays.iter().all(|&delay| delay < 2 * SECOND), "seed {seed}");
    }
}

/// Without a gossip key, the survivor declares the name dead and lists nobody, until the name may move.
#[test]
fn the_successor_of_the_only_other_member_is_heard_while_its_name_is_reserved() {
    let mut cast = local(0, 2, |_, _| ());
    cast.crash(1);
    cast.restart_at(1, addr(5));
    cast.run(100 * MS);
    let said = cast.talk(&[1], 15 * SECOND, 100 * MS);
    let slowest = said.map(|number| time_to_all(&cast, number)).max().unwrap();
    assert!(slowest < SECOND, "{slowest:?}");
}
