//! Bursts whose broadcasts share pieces, and whose pieces span several datagrams on a fast path.

use std::ops::Range;

use rumormill::{Channel, Config};
use rumormill_sim::Part;
use rumormill_sim::{Bandwidth, Chance, Latency, Link, Network, Ratio};

use super::{assert_delivered, local};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

/// Lets member 0 start bursts of payloads with these lengths, each as soon as backpressure allows.
fn write(cast: &mut Cast, bursts: usize, lens: &[usize]) -> Range<usize> {
    let first = cast.said.len();
    for _ in 0..bursts {
        cast.say_at_once(0, lens.iter().map(|&len| (CHANNEL, len)));
        for _ in 0..10_000 {
            cast.run(MS);
            if !cast.node(0).is_backlogged() {
                break;
            }
        }
    }
    first..cast.said.len()
}

#[test]
fn short_broadcasts_share_pieces_but_a_lone_one_does_not_wait() {
    let mut cast = local(0, 4, |_, _| ());
    // A member gets bundles from a sender only after it has acknowledged a piece of that sender.
    cast.talk(&[0, 1, 2, 3], SECOND, 100 * MS);
    let before = cast.sum(|stats| stats.pieces_received);
    let said = write(&mut cast, 5, &[16; 200]);
    assert_delivered(&mut cast, SECOND, said.clone());
    let pieces = (cast.sum(|stats| stats.pieces_received) - before) as usize;
    assert!(pieces * 4 < said.len() * 3, "{pieces} pieces");
    assert!(said.into_iter().all(|number| cast.copies(number) == 3));
    assert!(cast.world.watch().order.values().all(|numbers| numbers.is_sorted()));
    let lone = cast.say(0);
    cast.run(MS);
    assert_eq!(cast.missing(lone), [0; 0]);
}

#[test]
fn only_a_fast_link_carries_trains() {
    let [narrow, fast] = [1_250_000, 125_000_000].map(|bytes_per_second| {
        let mut cast = local(0, 2, |_, _| ());
        cast.world
            .set_bandwidth(id(0), Some(Bandwidth { bytes_per_second, queue_bytes_max: 1 << 20 }));
        write(&mut cast, 40, &[30_000]);
        cast.run(SECOND);
        let before = cast.node(0).stats().bytes_sent;
        let said = write(&mut cast, 1, &[30_000; 10]);
        assert_delivered(&mut cast, SECOND, said);
        // A segment has a much shorter header than a piece.
        (cast.node(0).stats().bytes_sent - before) / 3_000
    });
    assert!(narrow >= 104 && fast <= 102, "{narrow} and {fast} % of the payloads");
}

#[test]
fn each_missed_broadcast_of_a_bundle_is_counted() {
    let mut cast = local(0, 3, |_, _| ());
    write(&mut cast, 1, &[16]);
    cast.run(SECOND);
    cast.part(&[2], &[0, 1], Link::Cut);
    write(&mut cast, 3, &[16; 100]);
    cast.run(60 * SECOND);
    cast.part(&[2], &[0, 1], Link::Open);
    cast.run(60 * SECOND);
    assert_eq!([1, 2].map(|index| cast.node(index).stats().rumors_missed), [0, 300]);
}

/// Each seed draws the payloads, and a fault that strikes while trains are under way. Every broadcast must arrive once.
#[test]
fn bursts_arrive_whole_and_once_when_a_fast_network_turns_bad() {
    for seed in 0..seeds().end * 5 {
        let rng = &mut Chance::child(seed, Part::Workload);
        let sizes = [0; 7].map(|_| *rng.pick(&[950, 1_400, 1_400, 8_900]));
        let mut cast = local(seed, *rng.pick(&[2, 3, 5, 7]), |index, config: &mut Config| {
            config.packet_size_max = sizes[index];
        });
        let lens = [0; 40].map(|_| *rng.pick(&[8, 8, 64, 64, 64, 64, 300, 1_000, 1_300, 5_000]));
        write(&mut cast, 20, &lens);
        let mut network = Network { latency: Latency::Uniform(MS / 4), ..Network::default() };
        let narrow = Some(Bandwidth { bytes_per_second: 500_000, queue_bytes_max: 20_000 });
        match seed % 5 {
            0 => network.loss = Ratio::percent(*rng.pick(&[1, 2, 10])),
            1 => (network.jitter, network.duplication) = (5 * MS, Ratio::percent(5)),
            2 => cast.world.set_bandwidth(id(0), narrow),
            3 => cast.world.set_downlink(id(1), narrow),
            _ => cast.part(&[1], &Vec::from_iter(0..cast.size()), Link::Cut),
        }
        *cast.world.network_mut() = network;
        write(&mut cast, 4, &lens);
        cast.say_at_once(0, lens.map(|len| (Channel(*rng.pick(&[0, 1, 2])), len)));
        cast.say_long(0, CHANNEL, 70_000);
        cast.run(SECOND);
        cast.part(&[1], &Vec::from_iter(0..cast.size()), Link::Open);
        let said = write(&mut cast, 10, &lens);
        assert_delivered(&mut cast, 20 * SECOND, 0..said.end);
    }
}
