//! What brings a cluster together again: after partitions, lonely starts, standstills.

use std::time::Duration;

use crate::util::{Cluster, addr};
use rumormill::{Channel, Config, EventKind, MemberState, Mode, Node, Stagger};

const SECOND: Duration = Duration::from_secs(1);

fn all_see(cluster: &Cluster, size: usize) -> bool {
    (0..size).all(|index| cluster.node(index).live_members() == size)
}

fn part(cluster: &mut Cluster, size: usize, first: usize) {
    for (a, b) in (0..first).flat_map(|a| (first..size).map(move |b| (a, b))) {
        cluster.cut(a, b);
        cluster.cut(b, a);
    }
}

/// Longer than the dead are remembered: both sides have forgotten each other.
#[test]
fn a_partition_heals_however_long_it_lasted() {
    const SIZE: usize = 8;
    let longest = if crate::is_whole() { 3_600 } else { 600 };
    for (first, lasts) in [(4, 30), (4, 600), (1, 600), (7, longest)] {
        let mut cluster = Cluster::joined(SIZE, &Config::memberlist());
        part(&mut cluster, SIZE, first);
        cluster.run_for(lasts * SECOND);
        assert_eq!(cluster.node(0).live_members(), first);
        assert_eq!(cluster.node(SIZE - 1).live_members(), SIZE - first);
        cluster.heal();
        let healed_at = cluster.now;
        let healed = cluster.run_until(60 * SECOND, |cluster| all_see(cluster, SIZE));
        let took = cluster.now.saturating_since(healed_at);
        assert!(healed, "{first} against the rest for {lasts} s: not together after {took:?}");
    }
}

#[test]
fn two_members_meet_again_soon_after_a_short_partition() {
    for seconds in [10, 15, 20, 25] {
        let mut cluster = Cluster::joined(2, &Config::memberlist());
        part(&mut cluster, 2, 1);
        cluster.run_for(seconds * SECOND);
        assert!(!all_see(&cluster, 2));
        cluster.heal();
        let limit = seconds * SECOND / 2;
        assert!(cluster.run_until(limit, |cluster| all_see(cluster, 2)), "after {seconds} s");
    }
}

#[test]
fn without_healing_a_long_partition_stays() {
    let config = Config { heal_interval: None, ..Config::memberlist() };
    let mut cluster = Cluster::joined(4, &config);
    part(&mut cluster, 4, 2);
    cluster.run_for(600 * SECOND);
    cluster.heal();
    assert!(!cluster.run_until(600 * SECOND, |cluster| all_see(cluster, 4)));
}

#[test]
fn a_member_that_left_is_not_contacted_again() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    cluster.act(2, Node::leave);
    cluster.run_for(10 * SECOND);
    cluster.crash(2);
    cluster.run_for(300 * SECOND);
    for index in 0..2 {
        assert_eq!(cluster.node(index).stats().heals_tried, 0);
    }
}

/// Its seed was there once, both started anew, and nobody asked to join again.
#[test]
fn seeds_are_tried_again_when_they_are_no_members() {
    let mut cluster = Cluster::new(2, &Config::memberlist());
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    assert!(all_see(&cluster, 2));
    cluster.act(0, Node::leave);
    cluster.run_for(10 * SECOND);
    cluster.crash(0);
    cluster.run_for(300 * SECOND);
    cluster.start(0, Config::memberlist());
    assert!(cluster.run_until(60 * SECOND, |cluster| all_see(cluster, 2)));
}

/// It lost its seed among strangers that somebody made up, and the seed looks for nobody.
#[test]
fn whoever_is_alone_finds_its_seed_whomever_else_it_lost() {
    let mut cluster = Cluster::with(2, |index| match index {
        0 => Config { heal_interval: None, ..Config::memberlist() },
        _ => Config::memberlist(),
    });
    cluster.act(1, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(SECOND);
    cluster.isolate(1);
    for stranger in 100..200 {
        cluster.hear(1, 0, &crate::util::alive_message(stranger, addr(stranger), 1));
    }
    cluster.run_for(900 * SECOND);
    assert_eq!([0, 1].map(|index| cluster.node(index).live_members()), [1, 1]);
    cluster.heal();
    assert!(cluster.run_until(40 * SECOND, |cluster| all_see(cluster, 2)));
}

#[test]
fn a_node_that_stood_still_condemns_nobody_and_survives() {
    const SIZE: usize = 5;
    for stood in [2, 20, 300] {
        let mut cluster = Cluster::joined(SIZE, &Config::memberlist());
        cluster.run_for(10 * SECOND);
        cluster.stand_still(2, stood * SECOND);
        cluster.run_for((stood + 30) * SECOND);
        assert_eq!(cluster.node(2).stats().pauses, 1);
        for fact in cluster.facts(2) {
            assert!(
                !matches!(fact, EventKind::Failed { .. } | EventKind::Suspected { .. }),
                "{fact:?}"
            );
        }
        assert!(cluster.run_until(90 * SECOND, |cluster| all_see(cluster, SIZE)), "{stood} s");
    }
}

/// The timers run before what has come meanwhile is read.
#[test]
fn a_probe_that_was_to_fail_next_does_not_fail_at_the_moment_of_waking() {
    let config =
        Config { probe_interval: Some(SECOND), ..crate::util::still(Config::memberlist()) };
    let mut cluster = Cluster::new(2, &config);
    cluster.join_pairwise();
    cluster.run_for(5 * SECOND);
    let probes = |cluster: &Cluster| cluster.node(0).stats().probes;
    let before = probes(&cluster);
    cluster.latency = 300 * SECOND / 1_000;
    assert!(cluster.run_until(2 * SECOND, |cluster| probes(cluster) > before));
    // The answer is on its way, and the probe's end comes next.
    cluster.run_for(550 * SECOND / 1_000);
    cluster.now += 5 * SECOND;
    cluster.act(0, Node::handle_tick);
    assert_eq!(cluster.node(0).stats().pauses, 1);
    cluster.run_for(SECOND);
    let told = cluster.facts(0);
    assert!(!told.iter().any(|fact| matches!(fact, EventKind::Suspected { .. })), "{told:?}");
}

#[test]
fn a_suspicion_that_ran_while_we_stood_still_gets_its_time_back() {
    let mut cluster = Cluster::joined(3, &Config::memberlist());
    cluster.isolate(2);
    let suspected =
        cluster.run_until(20 * SECOND, |cluster| cluster.state(0, 2) == Some(MemberState::Suspect));
    assert!(suspected);
    // The suspect is there again, and the one that suspects it hears of nothing until too late.
    cluster.stand_still(0, 60 * SECOND);
    cluster.heal();
    cluster.run_for(90 * SECOND);
    let told = cluster.facts(0);
    assert!(!told.iter().any(|fact| matches!(fact, EventKind::Failed { .. })), "{told:?}");
    assert_eq!(cluster.state(0, 2), Some(MemberState::Alive));
}

/// Node 0, alone among nodes that say nothing by themselves, suspects node 4, which is out of reach.
fn suspicious() -> Cluster {
    let still = crate::util::still(Config::memberlist());
    // As rare as exchanges of state are in a large cluster.
    let rare = Some(3_600 * SECOND);
    let probing = Config {
        gossip_interval: None,
        push_pull_interval: rare,
        stagger: Stagger::Start,
        heal_interval: None,
        ..Config::memberlist()
    };
    let mut cluster =
        Cluster::with(5, |index| if index == 0 { probing.clone() } else { still.clone() });
    cluster.join_pairwise();
    cluster.isolate(4);
    let suspects = |cluster: &Cluster| cluster.state(0, 4) == Some(MemberState::Suspect);
    assert!(cluster.run_until(20 * SECOND, suspects));
    cluster
}

/// Its suspicion is about to end when it falls asleep, and what was said meanwhile has passed it by.
#[test]
fn a_node_that_wakes_asks_before_it_condemns() {
    let mut twin = suspicious();
    let begun = twin.now;
    let condemned = |cluster: &Cluster| cluster.state(0, 4) == Some(MemberState::Dead);
    assert!(twin.run_until(60 * SECOND, condemned));
    let lasts = twin.now.saturating_since(begun);
    let mut cluster = suspicious();
    cluster.run_for(lasts - SECOND / 20);
    cluster.heal();
    cluster.stand_still(0, 600 * SECOND);
    cluster.hear(4, 1, &crate::util::accusation(crate::util::Accuse::Suspect, 4, 1, 1));
    for index in 1..4 {
        cluster.hear(index, 4, &crate::util::alive_message(4, addr(4), 2));
        cluster.settle(index, 4);
    }
    cluster.settle(4, 1);
    cluster.run_for(610 * SECOND);
    let told = cluster.facts(0);
    assert!(!told.iter().any(|fact| matches!(fact, EventKind::Failed { .. })), "{told:?}");
    assert_eq!(cluster.state(0, 4), Some(MemberState::Alive));
    assert_eq!(cluster.node(0).stats().pauses, 1);
}

/// A death that waited in the socket is as old as the sleep, and its contradiction may have been
/// lost.
#[test]
fn a_death_that_was_told_while_a_node_slept_is_a_suspicion() {
    let config =
        Config { probe_interval: Some(SECOND), ..crate::util::still(Config::memberlist()) };
    let mut cluster = Cluster::with(4, |index| match index {
        0 => config.clone(),
        _ => crate::util::still(Config::memberlist()),
    });
    cluster.join_pairwise();
    cluster.run_for(5 * SECOND);
    cluster.now += 60 * SECOND;
    let death = crate::util::accusation(crate::util::Accuse::Dead, 3, 1, 1);
    cluster.hear(0, 1, &death);
    assert_eq!(cluster.state(0, 3), Some(MemberState::Suspect));
}

/// Hundreds of members are news at the same time, here by their leave messages, so that nobody gossips with
/// them: rumours get half of every datagram, and what needs a whole one gets every other.
#[test]
fn news_of_members_does_not_starve_rumours() {
    const SIZE: usize = 4;
    for len in [600, 1_200] {
        // Without anti-entropy, no news is shed.
        let config =
            Config { rumor_mode: Mode::Classic, push_pull_interval: None, ..Config::memberlist() };
        let mut cluster = Cluster::joined(SIZE, &config);
        cluster.run_for(30 * SECOND);
        for stranger in 100..700 {
            let alive = crate::util::alive_message(stranger, addr(stranger), 1);
            let leave_message =
                crate::util::accusation(crate::util::Accuse::Dead, stranger, stranger, 1);
            for message in [alive, leave_message] {
                cluster.act(0, |node, now| node.handle_packet(now, addr(1), &message)).unwrap();
            }
        }
        cluster.act(0, |node, now| node.broadcast(now, Channel(1), &vec![7; len])).unwrap();
        assert!(cluster.node(0).gauges().updates_waiting() > 500);
        cluster.run_for(SECOND);
        assert!(cluster.node(0).gauges().updates_waiting() > 300, "there is still much to tell");
        for index in 1..SIZE {
            let told = cluster.facts(index);
            let is_told = told.iter().any(|fact| matches!(fact, EventKind::Rumor { .. }));
            assert!(is_told, "node {index}, {len} bytes");
        }
    }
}

/// Node 2 is the seed of the others. It goes away, and a stranger gets its address.
#[test]
fn a_stranger_at_the_address_of_a_forgotten_seed_is_not_merged() {
    for (leaves, forgets_after) in [(true, 0), (true, 60), (false, 0), (false, 60)] {
        let mut cluster = Cluster::new(3, &Config::memberlist());
        (0..2).for_each(|index| cluster.act(index, |node, now| node.join(now, &[addr(2)])));
        cluster.run_for(5 * SECOND);
        if leaves {
            cluster.act(2, Node::leave);
            cluster.run_for(5 * SECOND);
        }
        cluster.crash(2);
        cluster.run_for(forgets_after * SECOND);
        (0..2).for_each(|index| cluster.act(index, |node, _| node.forget_seeds(&[addr(2)])));
        cluster.run_for(60 * SECOND);
        cluster.start_as(2, 9, Config::memberlist());
        cluster.run_for(120 * SECOND);
        let sizes = [0, 1, 2].map(|index| cluster.node(index).live_members());
        assert_eq!(sizes, [2, 2, 1], "leaves: {leaves}, forgotten after {forgets_after} s");
    }
}

#[test]
fn a_seed_that_is_no_longer_retried_still_heals() {
    let mut cluster = Cluster::new(1, &Config::memberlist());
    cluster.grow(2);
    cluster.act(0, |node, now| node.join(now, &[addr(1)]));
    cluster.act(0, |node, _| node.stop_joining(&[addr(1)]));
    cluster.run_for(SECOND);
    assert_eq!(cluster.node(0).gauges().seeds_waiting(), 0);
    cluster.start(1, Config::memberlist());
    assert!(cluster.run_until(31 * SECOND, |cluster| all_see(cluster, 2)));
}

/// No seed helps here, so the halves must find each other among their losses.
#[test]
fn a_partition_heals_soon_however_many_members_were_killed_before() {
    const SIZE: usize = 6;
    let mut cluster = Cluster::joined(SIZE, &Config::memberlist());
    for index in 0..SIZE {
        cluster.act(index, |node, _| node.forget_seeds(&[addr(0)]));
        for worker in 100..200 {
            cluster.hear(index, worker, &crate::util::alive_message(worker, addr(worker), 1));
        }
    }
    assert!(cluster.run_until(900 * SECOND, |cluster| all_see(cluster, SIZE)));
    for round in 0..if crate::is_whole() { 8 } else { 2 } {
        part(&mut cluster, SIZE, SIZE / 2);
        cluster.run_for(100 * SECOND);
        cluster.heal();
        assert!(cluster.run_until(40 * SECOND, |cluster| all_see(cluster, SIZE)), "round {round}");
    }
}
