//! Epochs as fencing tokens: they keep growing when voters lose their ballots, and when wall clocks are wrong.

use std::time::Duration;

use rumormill_group::election::Algorithm;
use rumormill_sim::{Latency, Network, ProcessId};

use super::world::{Cluster, leads};
use crate::seeds;

const SECOND: Duration = Duration::from_secs(1);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Runs a scenario on three new voters, with each algorithm that has epochs.
fn with_three_voters(scenario: impl Fn(&mut Cluster)) {
    let latency = Latency::Uniform(Duration::from_millis(5));
    for seed in seeds(9) {
        for algorithm in [Algorithm::Votes, Algorithm::ZooKeeper] {
            println!("GROUP_SEED={seed}: {algorithm:?}");
            let network = Network { latency, ..Network::default() };
            scenario(&mut Cluster::new(seed, 3, &algorithm, network, 0));
        }
    }
}

/// Waits until all running voters follow one leader. Returns that leader and its epoch.
fn wait_for_leader(cluster: &mut Cluster) -> (ProcessId, u64) {
    let leader = cluster.agrees(30 * SECOND).expect("nobody leads");
    (leader, leads(&cluster.world, leader).flatten().unwrap())
}

fn find_follower(cluster: &Cluster, leader: ProcessId) -> ProcessId {
    let mut running = cluster.ids.iter().copied().filter(|&id| cluster.world.node(id).is_some());
    running.find(|&id| id != leader).unwrap()
}

/// Neither voter of the second majority knows the first leader's epoch.
#[test]
fn the_epoch_grows_although_a_voter_has_lost_its_ballot() {
    with_three_voters(|cluster| {
        let absent = cluster.ids[2];
        let absent_disk = cluster.crash(absent).unwrap();
        let (leader, before) = wait_for_leader(cluster);
        let wiped = find_follower(cluster, leader);
        cluster.crash(leader);
        let lost_disk = cluster.crash(wiped).unwrap();
        // Each split vote uses up an epoch in less than a second, so the epoch can be slightly ahead of the clock. It is
        // protected once the clock has caught up.
        let ahead = Duration::from_secs(before).saturating_sub(cluster.unix_time());
        assert!(ahead <= 2 * SECOND, "the epoch is {ahead:?} ahead of the clock");
        cluster.run(ahead);
        cluster.restart_wiped(wiped, lost_disk);
        cluster.restart(absent, absent_disk);
        let (_, after) = wait_for_leader(cluster);
        assert!(after > before, "{after} follows {before}");
    });
}

#[test]
fn a_candidate_takes_the_time_of_the_election_and_not_that_of_its_start() {
    with_three_voters(|cluster| {
        let (leader, _) = wait_for_leader(cluster);
        cluster.run(60 * SECOND);
        let died_at = cluster.unix_time().as_secs();
        cluster.crash(leader);
        let (_, epoch) = wait_for_leader(cluster);
        assert!((died_at..died_at + 5).contains(&epoch), "{epoch} after a death at {died_at}");
    });
}

#[test]
fn a_voter_that_joins_with_a_later_time_does_not_depose_the_leader() {
    with_three_voters(|cluster| {
        let elected = wait_for_leader(cluster);
        let joiner = find_follower(cluster, elected.0);
        let lost_disk = cluster.crash(joiner).unwrap();
        cluster.run(20 * SECOND);
        cluster.restart_wiped(joiner, lost_disk);
        cluster.set_unix_time(joiner, cluster.unix_time() + YEAR);
        // The joiner hears no leader at first, so it tries to become a candidate.
        cluster.cut_off(&[joiner]);
        cluster.run(5 * SECOND);
        cluster.world.open_links();
        let is_deposed = cluster.run_until(20 * SECOND, |world| leads(world, elected.0).is_none());
        assert!(!is_deposed);
        assert_eq!(wait_for_leader(cluster), elected);
    });
}

#[test]
fn epochs_grow_with_wrong_clocks_and_a_new_voter_can_still_follow() {
    for wrong_time in [Duration::ZERO, 100 * YEAR, 500 * YEAR, Duration::MAX] {
        with_three_voters(|cluster| {
            let (first, before) = wait_for_leader(cluster);
            cluster.ids.clone().into_iter().for_each(|id| cluster.set_unix_time(id, wrong_time));
            let lost_disk = cluster.crash(first).unwrap();
            let (second, wrong) = wait_for_leader(cluster);
            assert!(wrong > before, "{wrong} follows {before}");

            cluster.restart_wiped(first, lost_disk);
            assert_eq!(wait_for_leader(cluster), (second, wrong));

            let true_time = cluster.unix_time();
            cluster.ids.clone().into_iter().for_each(|id| cluster.set_unix_time(id, true_time));
            cluster.crash(second);
            let (_, after) = wait_for_leader(cluster);
            assert!(after > wrong, "{after} follows {wrong}");
        });
    }
}
