//! Leaders that follow from whom each member sees.

use std::time::Duration;

use rumormill_group::election::{Algorithm, owner};
use rumormill_sim::{Latency, Network, Ratio};

use super::world::{Cluster, leads};
use crate::seeds;

const SECOND: Duration = Duration::from_secs(1);

fn algorithms() -> [Algorithm; 4] {
    let key = "nightly".into();
    [Algorithm::Highest, Algorithm::Rendezvous { key }, Algorithm::Bully, Algorithm::Ring]
}

fn network() -> Network {
    Network {
        latency: Latency::Uniform(Duration::from_millis(2)),
        jitter: Duration::from_millis(20),
        loss: Ratio::percent(5),
        duplication: Ratio::percent(2),
        ..Network::default()
    }
}

#[test]
fn all_agree_on_the_leader_that_their_algorithm_names_and_on_the_next_one() {
    for seed in seeds(3) {
        for algorithm in algorithms() {
            let mut cluster = Cluster::new(seed, 7, &algorithm, network(), 1_000);
            for _ in 0..2 {
                let leader = cluster.agrees(30 * SECOND);
                let live = cluster.ids.iter().filter(|&&id| cluster.world.node(id).is_some());
                let live: Vec<_> = live.map(|&id| cluster.world.name(id)).collect();
                let expected = match &algorithm {
                    Algorithm::Rendezvous { key } => owner(key, live),
                    _ => live.into_iter().max(),
                };
                let leader = leader.unwrap_or_else(|| panic!("GROUP_SEED={seed}: {algorithm:?}"));
                assert_eq!(Some(cluster.world.name(leader)), expected, "{seed}: {algorithm:?}");
                cluster.crash(leader);
            }
        }
    }
}

/// Members of a stated number follow nobody where fewer than half of them are.
#[test]
fn the_smaller_side_gives_up_its_leader() {
    for algorithm in algorithms() {
        let mut cluster = Cluster::new(1, 5, &algorithm, network(), 0);
        let leader = cluster.agrees(30 * SECOND).expect("somebody leads");
        cluster.cut_off(&[leader]);
        let ids = cluster.ids.clone();
        let moved = cluster.run_until(60 * SECOND, |world| {
            let mut others = ids.iter().filter(|&&id| id != leader);
            others.any(|&id| leads(world, id).is_some()) && leads(world, leader).is_none()
        });
        assert!(moved, "{algorithm:?}");
    }
}
