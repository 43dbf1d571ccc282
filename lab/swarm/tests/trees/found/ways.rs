//! Paths between members that found each other lose datagrams, change, or are not what members say.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use rumormill::wire::serf_coordinate::{COORDINATE_LEN, put_coordinate, read_coordinate};
use rumormill::{Config, Coordinate, Mode};
use rumormill_sim::{Distortion, Latency, Network, Ratio};

use super::super::cast::{Cast, MS, SECOND, id, seeds};
use super::{RACK, SIZE, met, near_links, settled};

/// Members talk for five seconds while this share of all datagrams is lost.
fn loss(percent: u32) {
    for seed in seeds() {
        let mut cast = settled(seed);
        cast.world.network_mut().loss = Ratio::percent(percent);
        let said = cast.talk(&[0, 9, 30], 5 * SECOND, 50 * MS);
        cast.world.network_mut().loss = Ratio::ZERO;
        cast.assert_repaired(said);
        cast.assert_whole(&[0]);
    }
}

#[test]
fn messages_arrive_whatever_share_of_the_datagrams_is_lost() {
    let shares: &[u32] = if crate::is_whole() { &[1, 5, 20] } else { &[20] };
    for &percent in shares {
        println!("{percent} %");
        loss(percent);
    }
}

/// What is added to the delays between all pairs.
fn distances(of: impl Fn(usize, usize) -> Duration) -> Vec<Vec<Duration>> {
    (0..SIZE).map(|from| (0..SIZE).map(|to| of(from, to)).collect()).collect()
}

/// They look for links while the paths are as something makes them before each word, a tenth of a second
/// apart; then the paths are what they were.
fn search_while(seed: u64, mut happens: impl FnMut(&mut Cast, usize)) {
    let origins = [0, 30];
    let mut cast = met(seed);
    let network = *cast.world.network_mut();
    let mut words = 0;
    let said = cast.talk_while(&origins, 20 * SECOND, 100 * MS, |cast| {
        happens(cast, words);
        words += 1;
    });
    *cast.world.network_mut() = network;
    cast.world.set_distances(Vec::new());
    cast.assert_repaired(said);
    cast.run(20 * SECOND);
    for index in 0..SIZE {
        let near = near_links(&cast, index);
        assert!(near >= 3, "seed {seed}: {index} has {near} near links");
    }
    cast.assert_whole(&origins);
}

/// Every three seconds a fifth of all pairs, other ones each time, are 40 ms farther from each other.
#[test]
fn round_trips_that_flap() {
    for seed in seeds() {
        search_while(seed, |cast, words| {
            if words % 30 > 0 {
                return;
            }
            let lags: Vec<_> = (0..SIZE * SIZE)
                .map(|_| if cast.rng.index_below(5) == 0 { 40 * MS } else { Duration::ZERO })
                .collect();
            let lag = |from: usize, to: usize| lags[from.min(to) * SIZE + from.max(to)];
            cast.world.set_distances(distances(lag));
        });
    }
}

/// Between racks it is 5 ms there and 80 ms back.
#[test]
fn round_trips_that_take_longer_one_way() {
    for seed in seeds() {
        search_while(seed, |cast, words| {
            if words > 0 {
                return;
            }
            cast.world.network_mut().latency = Latency::Uniform(Duration::ZERO);
            cast.world.set_distances(distances(|from, to| match (from / RACK).cmp(&(to / RACK)) {
                Ordering::Less => 5 * MS,
                Ordering::Equal => MS,
                Ordering::Greater => 80 * MS,
            }));
        });
    }
}

/// Four groups with 25 ms inside and 250 ms between them, as in the thesis.
fn far_groups() -> Network {
    let latency = Latency::Groups { size: FAR / 4, inside: 25 * MS, between: 250 * MS };
    Network { latency, ..Network::default() }
}

const FAR: usize = 64;

/// What the last ten of so many words cost, and how long each took until all had it.
fn last_words(cast: &mut Cast, words: u32) -> Vec<(usize, Duration)> {
    let said = cast.talk(&[0], words * SECOND, SECOND);
    cast.assert_repaired(said.clone());
    let word = |number: usize| {
        let heard = (0..FAR).map(|index| cast.receipt(number, index).unwrap().at).max().unwrap();
        (cast.copies(number), heard.saturating_since(cast.said[number].at))
    };
    said.map(word).skip(words as usize - 10).collect()
}

/// One path between groups, and four within them.
#[test]
fn among_far_groups_a_message_crosses_once() {
    for seed in seeds() {
        let graph = vec![BTreeSet::new(); FAR];
        let mut cast = Cast::within(seed, far_groups(), graph, |index, config| {
            let coordinates = index != FAR - 1;
            *config = Config { rumor_mode: Mode::Matching, coordinates, ..Config::wan() };
        });
        cast.run(60 * SECOND);
        let words = last_words(&mut cast, 30);
        let is_good = |&(copies, took): &(usize, Duration)| {
            copies * 100 <= (FAR - 1) * 105 && took <= 350 * MS
        };
        assert!(words.iter().all(is_good), "seed {seed}: {words:?}");
    }
}

/// Makes a message say that its sender is so many times as far from the middle of the network as it is.
fn misplace(message: &mut [u8], times: f64) {
    const BEGIN: &[u8] = b"\x01\x84\xaaAdjustment";
    let begins = message.windows(BEGIN.len()).position(|bytes| bytes == BEGIN);
    let Some(payload) = begins.and_then(|at| message.get_mut(at..at + COORDINATE_LEN)) else {
        return;
    };
    let coordinate = read_coordinate(payload).unwrap().expect("it is a coordinate");
    let position = coordinate.position().map(|part| part * times);
    let lie = Coordinate::new(
        position,
        coordinate.height() * times,
        coordinate.adjustment(),
        coordinate.error(),
    );
    // Nobody believes a coordinate that is more than 10 s away.
    if let Some(lie) = lie {
        let mut said = Vec::new();
        put_coordinate(&mut said, &lie).unwrap();
        payload.copy_from_slice(&said);
    }
}

/// One in four lies about its coordinate, from the start on: every other one of these claims to be ten times as
/// far out as it is, the others ten times as near. What is measured counts more than what they say.
#[test]
fn coordinates_that_lie_tenfold() {
    let lies: [Distortion; 2] = [|bytes| misplace(bytes, 10.0), |bytes| misplace(bytes, 0.1)];
    for seed in seeds() {
        let mut cast = met(seed);
        for liar in (1..SIZE).step_by(4) {
            cast.world.set_distortion(id(liar), Some(lies[liar / 4 % 2]));
        }
        cast.run(40 * SECOND);
        assert!(cast.world.stats().distorted > 0);
        for index in 0..SIZE {
            let near = near_links(&cast, index);
            assert!(near >= 3, "seed {seed}: {index} has {near} near links");
        }
        // Two of them lie.
        let origins = [0, 1, 5];
        let said = cast.talk(&origins, 10 * SECOND, 100 * MS);
        cast.assert_repaired(said);
        cast.assert_whole(&origins);
        (0..SIZE).for_each(|index| cast.world.set_distortion(id(index), None));
        let said = cast.talk(&origins, 10 * SECOND, 100 * MS);
        cast.assert_repaired(said);
        cast.assert_whole(&origins);
    }
}
