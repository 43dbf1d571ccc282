//! Uplinks with a finite capacity. A *load* is the payload bytes that all writers start in a second, as a share of one
//! uplink. Every member must receive every payload, so the uplinks together carry a load of 1 at most.

use std::ops::Range;
use std::time::Duration;

use rumormill_sim::{Bandwidth, Ratio};

use super::{assert_delivered, local, time_to_all};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

const SIZE: usize = 24;
const PAYLOAD_LEN: usize = 1_000;

/// 2 Mbit/s in bytes per second.
const UPLINK: u64 = 250_000;

/// The time in which an uplink sends one payload.
const ONE_COPY: Duration = Duration::from_millis(4);

fn limit_uplink(cast: &mut Cast, index: usize, bytes_per_second: u64) {
    let queue_bytes_max = (bytes_per_second / 10).max(32_768);
    cast.world.set_bandwidth(id(index), Some(Bandwidth { bytes_per_second, queue_bytes_max }));
}

fn narrow(seed: u64, size: usize) -> Cast {
    let mut cast = local(seed, size, |_, _| ());
    (0..size).for_each(|index| limit_uplink(&mut cast, index, UPLINK));
    cast.run(10 * SECOND);
    cast
}

/// Has the writers broadcast in turn, at a load given in percent. A backlogged writer skips its turn.
fn write(cast: &mut Cast, writers: Range<usize>, percent: u32, duration: Duration) -> Range<usize> {
    let (first, end) = (cast.said.len(), cast.world.now() + duration);
    for writer in writers.cycle() {
        if cast.world.now() >= end {
            break;
        }
        if !cast.node(writer).is_backlogged() {
            cast.say_long(writer, CHANNEL, PAYLOAD_LEN);
        }
        cast.run(ONE_COPY * 100 / percent);
    }
    first..cast.said.len()
}

/// Returns the bytes that each member sends in datagrams during `work`.
fn bytes_sent_during(cast: &mut Cast, work: impl FnOnce(&mut Cast)) -> Vec<f64> {
    let sent = |cast: &Cast, index| cast.node(index).stats().bytes_sent;
    let before: Vec<u64> = cast.running().map(|index| sent(cast, index)).collect();
    work(cast);
    cast.running().map(|index| (sent(cast, index) - before[index]) as f64).collect()
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns the time within which `percent` of the broadcasts had reached all members.
fn percentile(cast: &Cast, numbers: Range<usize>, percent: usize) -> Duration {
    let mut times: Vec<_> = numbers.map(|number| time_to_all(cast, number)).collect();
    times.sort();
    times[times.len() * percent / 100]
}

/// Widens all uplinks to 10 Mbit/s, and returns the bytes that each member sends at a load of 0.3.
fn shares_at_10_mbit(cast: &mut Cast, writers: usize) -> Vec<f64> {
    (0..SIZE).for_each(|index| limit_uplink(cast, index, 5 * UPLINK));
    bytes_sent_during(cast, |cast| {
        let said = write(cast, 0..writers, 5 * 30, 2 * SECOND);
        assert_delivered(cast, SECOND, said);
    })
}

#[test]
fn all_members_relay_equally_much() {
    assert_even_relaying(SIZE);
}

#[test]
fn the_relays_of_a_single_writer_send_equally_much() {
    assert_even_relaying(1);
}

fn assert_even_relaying(writers: usize) {
    for seed in seeds() {
        let sent = shares_at_10_mbit(&mut narrow(seed, SIZE), writers);
        // A single writer sends every payload at least once, whatever the relays do.
        let relays = if writers == 1 { &sent[1..] } else { &sent[..] };
        let busiest = relays.iter().copied().fold(0.0, f64::max) / mean(relays);
        assert!(busiest <= 1.5, "{writers} writers: one member sends {busiest:.2} times the mean");
    }
}

#[test]
fn narrow_uplinks_carry_little_besides_payloads() {
    // Without `Peers::queue_in_base`, a single writer overfills its uplink in most seeds, but not in seed 0.
    for (seed, writers) in seeds().flat_map(|seed| [(seed, SIZE), (seed, 1)]).chain([(2, 1)]) {
        let mut cast = narrow(seed, SIZE);
        let wire_bytes = cast.world.stats().wire_bytes();
        let said = write(&mut cast, 0..writers, 30, 5 * SECOND);
        assert_eq!(said.len(), 376, "no writer has to wait");
        assert_delivered(&mut cast, SECOND, said.clone());
        let owed = said.len() * (SIZE - 1) * PAYLOAD_LEN;
        let cost = (cast.world.stats().wire_bytes() - wire_bytes) as f64 / owed as f64;
        assert!(cost <= 1.5, "{writers} writers: {cost:.2} bytes for each byte owed");
        let slowest = percentile(&cast, said, 99);
        assert!(slowest <= 200 * MS, "{writers} writers: {slowest:?}");
    }
}

#[test]
fn writers_that_obey_backpressure_lose_nothing_and_use_the_uplinks() {
    const OFFERED_PERCENT: u32 = 200;
    const SECONDS: u32 = 10;
    for seed in seeds() {
        let mut cast = narrow(seed, 12);
        let (suspicions, began) = (cast.world.watch().suspicions, cast.world.now());
        let said = write(&mut cast, 0..4, OFFERED_PERCENT, SECONDS * SECOND);
        assert_delivered(&mut cast, 10 * SECOND, said.clone());
        let took = cast.world.now().saturating_since(began);
        let load = (ONE_COPY * said.len() as u32).div_duration_f64(took);
        assert!((0.55..1.1).contains(&load), "seed {seed}: a load of {load:.2} was carried");
        assert_eq!(cast.sum(|stats| stats.rumors_dropped), 0);
        assert_eq!(cast.world.watch().suspicions, suspicions, "probes do not wait behind payloads");
        assert!(cast.running().all(|index| !cast.node(index).is_backlogged()));
    }
}

#[test]
fn broadcasts_beyond_the_backlog_are_reported_by_every_member_that_misses_them() {
    const BURST: usize = 24;
    const LEN: usize = 1 << 20;
    let mut cast = local(0, 3, |_, _| ());
    let burst: Vec<usize> = (0..BURST).map(|_| cast.say_long(0, CHANNEL, LEN)).collect();
    assert!(cast.node(0).is_backlogged());
    // The backlog of 20 MiB holds 19 of these payloads with their bookkeeping.
    assert_eq!(cast.node(0).stats().rumors_dropped, 5);
    cast.run(60 * SECOND);
    let log = cast.world.watch();
    for index in [1, 2] {
        assert_eq!(log.order[&id(index)], burst[..BURST - 5], "member {index}");
        assert_eq!(log.missed.get(&(id(index), cast.world.name(id(0)).clone())), Some(&5));
        assert_eq!(cast.node(index).stats().rumors_missed, 5);
    }
    assert_eq!(log.missed.len(), 2);
    assert!(
        cast.running().all(|index| cast.node(index).gauges().relay_bytes() == 0),
        "memory is freed"
    );
    cast.assert_sound();
}

/// At a load of 0.3 an equal share of the relaying is three times what the slow member's uplink carries.
#[test]
fn a_member_with_a_tenth_of_the_uplink_is_passed_over() {
    const SLOW: usize = SIZE - 1;
    for seed in seeds() {
        let mut cast = narrow(seed, SIZE);
        limit_uplink(&mut cast, SLOW, UPLINK / 10);
        let suspicions = cast.world.watch().suspicions;
        // The other members need some copies to notice.
        let first = write(&mut cast, 0..SLOW, 30, 5 * SECOND).end;
        let sent = bytes_sent_during(&mut cast, |cast| {
            write(cast, 0..SLOW, 30, 5 * SECOND);
        });
        let end = cast.said.len();
        assert_delivered(&mut cast, 5 * SECOND, 0..end);
        let share = sent[SLOW] / mean(&sent);
        assert!(share < 0.3, "seed {seed}: the slow member sends {share:.2} times the mean");
        let [median, most] = [50, 90].map(|percent| percentile(&cast, first..end, percent));
        assert!(median <= 100 * MS && most <= 200 * MS, "seed {seed}: {median:?}, {most:?}");
        assert_eq!(cast.world.watch().suspicions, suspicions);
    }
}

/// A member that could not measure its round trips must not take itself for a region of its own, which would give it a
/// copy from every origin, and make the other members leave it out of the relaying.
#[test]
fn a_member_that_lost_datagrams_while_it_joined_gets_no_special_share() {
    const FLAKY: usize = 5;
    for seed in seeds() {
        let mut cast = narrow(seed, SIZE);
        cast.crash(FLAKY);
        cast.world.set_loss(id(FLAKY), Ratio::percent(70));
        cast.restart(FLAKY);
        cast.run(20 * SECOND);
        cast.world.set_loss(id(FLAKY), Ratio::ZERO);
        assert!(cast.meet(60 * SECOND));
        cast.run(10 * SECOND);
        // The steady view may have excluded the member for its losses, which rightly keeps it from relaying.
        let is_steady = |cast: &Cast, index| cast.node(index).steady_members().count() == SIZE;
        for _ in 0..30 {
            if !(0..SIZE).all(|index| is_steady(&cast, index)) {
                cast.run(10 * SECOND);
            }
        }
        let sent = shares_at_10_mbit(&mut cast, SIZE);
        let share = sent[FLAKY] / mean(&sent);
        assert!((0.5..1.5).contains(&share), "seed {seed}: {share:.2} times the mean");
        assert!(cast.node(0).figures().contains("\nrumormill_hubs 1\n"), "there is one region");
    }
}

/// The member's network is flawless, so only the steady view can know that the member is unreliable.
#[test]
fn a_member_that_the_steady_view_excludes_gets_all_broadcasts_and_relays_none() {
    const FLAPPING: usize = 5;
    let mut cast = narrow(0, SIZE);
    let name = cast.world.name(id(FLAPPING)).clone();
    for _ in 0..2 {
        cast.crash(FLAPPING);
        assert!(cast.meet(30 * SECOND), "the member is declared dead");
        cast.restart(FLAPPING);
        assert!(cast.meet(10 * SECOND));
    }
    let sent = shares_at_10_mbit(&mut cast, FLAPPING);
    assert!(cast.node(0).exclusion(name.as_bytes()).is_some());
    let share = sent[FLAPPING] / mean(&sent);
    assert!(share < 0.3, "the excluded member sends {share:.2} times the mean");
}
