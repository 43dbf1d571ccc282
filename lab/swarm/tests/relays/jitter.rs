//! Networks with both jitter and loss, on which a relay easily misjudges its peers.

use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::Config;
use rumormill_sim::{Bandwidth, Latency, Network, Ratio};

use super::{assert_delivered, time_to_all};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

/// Returns members that have the same link in both directions, with a shallow buffer.
fn cluster(seed: u64, size: usize, network: Network, bytes_per_second: u64) -> Cast {
    let mut cast = Cast::within(seed, network, vec![BTreeSet::new(); size], |_, config| {
        *config = Config::quick();
    });
    let queue_bytes_max = (bytes_per_second / 50).max(16_384);
    let link = Some(Bandwidth { bytes_per_second, queue_bytes_max });
    for index in 0..size {
        cast.world.set_bandwidth(id(index), link);
        cast.world.set_downlink(id(index), link);
    }
    cast.run(20 * SECOND);
    cast
}

fn network(delay: Duration, jitter: Duration, loss: Ratio) -> Network {
    Network { latency: Latency::Uniform(delay), jitter, loss, ..Network::default() }
}

/// A shallow buffer drops the tail of a burst, so many copies time out together.
#[test]
fn the_failed_copies_of_a_burst_do_not_pile_up_at_one_relay() {
    for seed in seeds() {
        let network = network(10 * MS, 20 * MS, Ratio::per_million(5_000));
        let mut cast = cluster(seed, 32, network, 250_000);
        let number = cast.say_long(0, CHANNEL, 200_000);
        assert_delivered(&mut cast, 30 * SECOND, number..number + 1);
        // One transmission of the payload takes 0.8 s.
        let took = time_to_all(&cast, number);
        assert!(took < 4 * SECOND, "seed {seed}: {took:?}");
    }
}

#[test]
fn a_lossy_member_of_a_small_cluster_does_not_delay_the_others() {
    const LOSSY: usize = 3;
    for seed in seeds() {
        let network = network(40 * MS, 40 * MS, Ratio::percent(2));
        let mut cast = cluster(seed, LOSSY + 1, network, 6_250_000);
        cast.world.set_interface_loss(id(LOSSY), Ratio::percent(30), Ratio::ZERO);
        let mut waits = 0;
        for _ in 0..1_500 {
            if cast.node(0).is_backlogged() {
                waits += 1;
            } else {
                cast.say_long(0, CHANNEL, 20_000);
            }
            cast.run(11 * MS);
        }
        assert!(waits < 300, "seed {seed}: the writer waited at {waits} of its turns");
        cast.run(SECOND);
        let has_all = |index| (0..cast.said.len()).all(|it| cast.receipt(it, index).is_some());
        assert!((1..LOSSY).all(has_all), "seed {seed}");
    }
}
