//! What a majority agrees on, under partitions, deaths, restarts, pauses, loss and clocks that run apart.

use std::time::Duration;

use rumormill::MemberState;
use rumormill_group::election::Algorithm;
use rumormill_sim::DRIFT_MAX;
use rumormill_sim::{Latency, Network, Ratio};

use super::world::{Candidate, Cluster, leadership, leads, told};
use crate::seeds;

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const ALGORITHMS: [Algorithm; 2] = [Algorithm::Votes, Algorithm::ZooKeeper];

/// A network on which nothing can be relied on.
fn bad() -> Network {
    Network {
        latency: Latency::Uniform(5 * MILLISECOND),
        jitter: 30 * MILLISECOND,
        loss: Ratio::percent(10),
        duplication: Ratio::percent(5),
        reordering: Ratio::percent(5),
        held_back: 2 * SECOND,
        ..Network::default()
    }
}

/// After every step the cluster itself looks whether two lead.
#[test]
fn two_never_lead_and_in_the_end_one_does() {
    for seed in seeds(6) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        println!("GROUP_SEED={seed}: {algorithm:?}");
        let count = 3 + usize::try_from(seed / 2 % 5).unwrap();
        let mut cluster = Cluster::new(seed, count, algorithm, bad(), DRIFT_MAX);
        let mut dead: Vec<(_, Candidate)> = Vec::new();
        for _ in 0..12 {
            let id = *cluster.rng.pick(&cluster.ids.clone());
            let leader =
                cluster.ids.iter().copied().find(|&id| leads(&cluster.world, id).is_some());
            // Whoever leads has most to lose.
            let id = leader.filter(|_| cluster.rng.happens(Ratio::percent(70))).unwrap_or(id);
            match cluster.rng.below(5) {
                0 => dead.extend(cluster.crash(id).map(|candidate| (id, candidate))),
                1 => cluster.world.pause(id),
                2 => {
                    let mut side = cluster.ids.clone();
                    cluster.rng.shuffle(&mut side);
                    side.truncate(1 + cluster.rng.index_below(count - 1));
                    cluster.cut_off(&side);
                }
                3 => cluster.world.open_links(),
                _ => {
                    dead.drain(..).for_each(|(id, candidate)| cluster.restart(id, candidate));
                    cluster.ids.clone().into_iter().for_each(|id| cluster.world.resume(id));
                }
            }
            let pause = cluster.rng.between(50 * MILLISECOND, 5 * SECOND);
            cluster.run(pause);
        }
        cluster.world.open_links();
        dead.drain(..).for_each(|(id, candidate)| cluster.restart(id, candidate));
        cluster.ids.clone().into_iter().for_each(|id| cluster.world.resume(id));
        *cluster.world.network_mut() = Network { loss: Ratio::ZERO, ..bad().healed() };
        assert!(cluster.agrees(120 * SECOND).is_some(), "nobody leads");
    }
}

#[test]
fn a_new_leader_is_there_two_seconds_after_a_death_is_known() {
    let network = Network { latency: Latency::Uniform(MILLISECOND), ..Network::default() };
    let (mut slowest, mut without) = (Duration::ZERO, Duration::ZERO);
    for seed in seeds(10) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        let mut cluster = Cluster::new(seed, 5, algorithm, network, DRIFT_MAX);
        let old = cluster.agrees(10 * SECOND).expect("somebody leads");
        let pause = cluster.rng.below_duration(SECOND);
        cluster.run(pause);
        let (name, died) = (cluster.world.name(old).clone(), cluster.world.now());
        cluster.crash(old);
        let ids = cluster.ids.clone();
        let mut known = None;
        let elected = cluster.run_until(30 * SECOND, |world| {
            let is_known = ids.iter().filter_map(|&id| world.node(id)).any(|node| {
                node.member(name.as_bytes()).is_some_and(|old| old.state == MemberState::Dead)
            });
            known = known.or(is_known.then(|| world.now()));
            ids.iter().any(|&id| leads(world, id).is_some())
        });
        assert!(elected, "GROUP_SEED={seed}: nobody leads");
        let now = cluster.world.now();
        let after = known.map_or(Duration::ZERO, |known| now.saturating_since(known));
        assert!(after <= 2 * SECOND, "GROUP_SEED={seed}: {after:?} after the death was known");
        (slowest, without) = (slowest.max(after), without.max(now.saturating_since(died)));
    }
    println!("at most {slowest:?} after a death was known, and {without:?} after the death");
}

#[test]
fn the_smaller_side_has_no_leader_and_halves_of_a_larger_cluster_neither() {
    for algorithm in &ALGORITHMS {
        let mut cluster = Cluster::new(1, 5, algorithm, bad().healed(), 0);
        let leader = cluster.agrees(10 * SECOND).expect("somebody leads");
        let side = [leader, *cluster.ids.iter().find(|&&id| id != leader).unwrap()];
        cluster.cut_off(&side);
        let ids = cluster.ids.clone();
        let moved = cluster.run_until(10 * SECOND, |world| {
            ids.iter().any(|&id| !side.contains(&id) && leads(world, id).is_some())
        });
        assert!(moved, "{algorithm:?}: the larger side elects");
        cluster.run(60 * SECOND);
        assert!(side.iter().all(|&id| leads(&cluster.world, id).is_none()));
    }
}

/// One of three voters is cut off, and a replacement for the two others joins it. The replacement learns no dead members, so two votes
/// are a majority by its count.
#[test]
fn a_replacement_behind_a_partition_is_not_elected() {
    for seed in seeds(12) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        let mut cluster = Cluster::new(seed, 3, algorithm, bad().healed(), 0);
        cluster.agrees(20 * SECOND).expect("somebody leads");
        let lone = cluster.ids[2];
        cluster.cut_off(&[lone]);
        cluster.run(60 * SECOND);
        let side = [lone, cluster.add_voter(lone)];
        cluster.cut_off(&side);
        let is_led = cluster
            .run_until(60 * SECOND, |world| side.iter().any(|&id| leads(world, id).is_some()));
        assert!(!is_led, "GROUP_SEED={seed}: {algorithm:?}: the smaller side has a leader");
        cluster.world.open_links();
        // The lone voter may list an old voter again before the replacement does, which is a documented limit.
        let ids = cluster.ids.clone();
        let mut overlap = Duration::ZERO;
        for _ in 0..3_000 {
            cluster.world.run_for(10 * MILLISECOND);
            if ids.iter().filter(|&&id| leads(&cluster.world, id).is_some()).count() > 1 {
                overlap += 10 * MILLISECOND;
            }
        }
        assert!(overlap <= 2 * SECOND, "GROUP_SEED={seed}: two have led for {overlap:?}");
        assert!(cluster.agrees(60 * SECOND).is_some(), "GROUP_SEED={seed}: nobody leads");
    }
}

/// The replacement joins while the lone voter only suspects the two others. It learns no suspects either, and may win that voter's vote.
#[test]
fn a_replacement_that_is_elected_early_in_a_partition_loses_its_lease() {
    for seed in seeds(12) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        let mut cluster = Cluster::new(seed, 3, algorithm, bad().healed(), 0);
        cluster.agrees(20 * SECOND).expect("somebody leads");
        let lone = cluster.ids[2];
        cluster.cut_off(&[lone]);
        cluster.run(3 * SECOND);
        let side = [lone, cluster.add_voter(lone)];
        cluster.cut_off(&side);
        // Two members may lead until the deaths are declared, which is a documented limit.
        cluster.world.run_for(30 * SECOND);
        let is_led = cluster
            .run_until(60 * SECOND, |world| side.iter().any(|&id| leads(world, id).is_some()));
        assert!(!is_led, "GROUP_SEED={seed}: {algorithm:?}: the smaller side has a leader");
    }
}

/// The voters that remember the dead leader need three of four votes, and have them.
#[test]
fn a_replacement_for_a_dead_voter_takes_part_in_the_next_election() {
    for seed in seeds(6) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        let mut cluster = Cluster::new(seed, 3, algorithm, bad().healed(), 0);
        let first = cluster.agrees(20 * SECOND).expect("somebody leads");
        cluster.crash(first);
        cluster.run(60 * SECOND);
        let second = cluster.agrees(20 * SECOND).expect("two of three elect");
        cluster.add_voter(second);
        cluster.run(10 * SECOND);
        let stored = cluster.crash(second).expect("it ran");
        cluster.restart(second, stored);
        assert!(cluster.agrees(60 * SECOND).is_some(), "GROUP_SEED={seed}: nobody leads");
    }
}

/// The leader's heartbeats still reach one member, which must not take them for the word of a majority.
#[test]
fn nobody_is_named_as_the_leader_once_a_majority_is_gone() {
    for seed in seeds(10) {
        let algorithm = &ALGORITHMS[usize::from(seed % 2 == 1)];
        let mut cluster = Cluster::new(seed, 5, algorithm, bad().healed(), DRIFT_MAX);
        let leader = cluster.agrees(20 * SECOND).expect("somebody leads");
        let followers: Vec<_> = cluster.ids.iter().copied().filter(|&id| id != leader).collect();
        let dead: Vec<_> =
            followers[1..].iter().map(|&id| (id, cluster.crash(id).expect("it ran"))).collect();
        let left = [leader, followers[0]];
        let is_over = cluster.run_until(8 * SECOND, |world| {
            left.iter().all(|&id| leadership(world, id).is_none() && told(world, id).is_none())
        });
        assert!(is_over, "GROUP_SEED={seed}: {algorithm:?}: they still name a leader");
        let is_named = cluster
            .run_until(20 * SECOND, |world| left.iter().any(|&id| leadership(world, id).is_some()));
        assert!(!is_named, "GROUP_SEED={seed}: {algorithm:?}: they name a leader again");
        dead.into_iter().for_each(|(id, candidate)| cluster.restart(id, candidate));
        assert!(cluster.agrees(60 * SECOND).is_some(), "GROUP_SEED={seed}: nobody leads");
    }
}

/// ZooKeeper's way prefers whoever knows most; with votes alone nobody is elected who knows less than most.
#[test]
fn whoever_has_the_last_change_is_elected() {
    for seed in seeds(4) {
        let mut cluster = Cluster::new(seed, 5, &Algorithm::ZooKeeper, bad().healed(), 0);
        let best = *cluster.rng.pick(&cluster.ids.clone());
        cluster.set_position(best, (3, 1));
        assert_eq!(cluster.agrees(20 * SECOND), Some(best), "GROUP_SEED={seed}");
    }
}
