//! Payloads of several pieces, the limits of their length, and the order of delivery.

use rumormill::{BroadcastError, Mode};
use rumormill_sim::Ratio;

use super::{assert_delivered, local};
use crate::trees::cast::{CHANNEL, MS, SECOND, id, seeds};

#[test]
fn a_payload_of_4_mib_reaches_all_members_without_a_stream() {
    const SIZE: usize = 6;
    const LEN: usize = 4 << 20;
    let mut cast = local(0, SIZE, |_, config| {
        (config.push_pull_interval, config.heal_interval) = (None, None);
    });
    let before = *cast.world.stats();
    let number = cast.say_long(0, CHANNEL, LEN);
    assert_delivered(&mut cast, 10 * SECOND, number..number + 1);
    let after = cast.world.stats();
    assert_eq!(after.streams, before.streams);
    let cost = (after.wire_bytes() - before.wire_bytes()) as f64 / (LEN * (SIZE - 1)) as f64;
    assert!(cost < 1.2, "{cost:.2} bytes for each byte owed");
}

#[test]
fn the_limit_is_256_kib_while_a_member_does_not_relay() {
    const MAX: usize = 256 << 10;
    for is_classic in [false, true] {
        let mut cast = local(0, 5, |index, config| match index {
            4 if is_classic => config.rumor_mode = Mode::Classic,
            4 => config.coordinates = false,
            _ => {}
        });
        let payload = vec![0; MAX + 1];
        let refused = cast
            .world
            .call(id(0), |ctl, _| ctl.call(|node, now| node.broadcast(now, CHANNEL, &payload)));
        assert_eq!(refused, Err(BroadcastError::TooLarge { len: MAX + 1, max: MAX }));
        let number = cast.say_long(0, CHANNEL, MAX);
        assert_delivered(&mut cast, 10 * SECOND, number..number + 1);

        cast.crash(4);
        assert!(cast.meet(60 * SECOND));
        assert_eq!(cast.node(0).broadcast_len_max(), 5 << 20);
    }
}

#[test]
fn payloads_around_the_length_of_one_and_two_datagrams_arrive_unchanged() {
    let mut cast = local(0, 4, |_, _| ());
    let datagram = cast.node(0).params().packet_size_max();
    for len in (datagram - 120..=datagram).chain(2 * datagram - 240..=2 * datagram) {
        cast.say_long(len % 4, CHANNEL, len);
        cast.run(MS);
    }
    let end = cast.said.len();
    assert_delivered(&mut cast, SECOND, 0..end);
    assert_eq!(cast.sum(|stats| stats.pieces_retransmitted + stats.pieces_abandoned), 0);
}

/// A short broadcast would overtake the long one before it, and any broadcast one whose copy is lost.
#[test]
fn the_broadcasts_of_an_origin_are_told_in_their_order() {
    const SIZE: usize = 16;
    const ORIGINS: usize = 2;
    for seed in seeds() {
        let mut cast = local(seed, SIZE, |_, _| ());
        let network = cast.world.network_mut();
        (network.jitter, network.loss) = (5 * MS, Ratio::percent(2));
        for number in 0..200 {
            cast.say_long(number % ORIGINS, CHANNEL, if number % 7 == 0 { 10_000 } else { 64 });
            cast.run(2 * MS);
        }
        assert_delivered(&mut cast, 5 * SECOND, 0..200);
        for (member, told) in &cast.world.watch().order {
            for origin in 0..ORIGINS {
                let numbers = Vec::from_iter(told.iter().filter(|&n| n % ORIGINS == origin));
                assert!(numbers.is_sorted(), "seed {seed}, {member:?}: {numbers:?}");
            }
        }
    }
}

/// A relay with smaller datagrams cuts the pieces anew. The checker holds each member to its own limit.
#[test]
fn members_may_have_different_limits_for_datagrams() {
    const SIZE: usize = 15;
    for seed in seeds() {
        let mut cast = local(seed, SIZE, |index, config| {
            config.packet_size_max = [1_200, 1_400, 9_000][index % 3];
        });
        for (origin, len) in (0..3).flat_map(|origin| [1_250, 8_000, 60_000].map(|n| (origin, n))) {
            cast.say_long(origin, CHANNEL, len);
            cast.run(100 * MS);
        }
        assert_delivered(&mut cast, SECOND, 0..9);
        assert_eq!(cast.sum(|stats| stats.pulls_sent), 0, "nothing is left to repair");
    }
}
