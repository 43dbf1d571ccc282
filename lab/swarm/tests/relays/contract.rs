//! The clauses of the contract for broadcasts, one by one. The swarm checks them together on random networks.

use std::ops::Range;
use std::time::Duration;

use rumormill::{Config, Params};
use rumormill_sim::{Bandwidth, Latency, Link, Ratio};

use super::{assert_delivered, local};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id};

/// The member that has the trouble. Member 0 writes.
const TROUBLED: usize = 3;

/// The offered rate in bytes per second. It fills the memory of the [`small`] cluster in five seconds.
const RATE: u64 = 200_000;

/// Returns four members whose routes have 1 MiB of memory.
fn small(wait_for_all_members: bool) -> Cast {
    let mut cast = local(0, TROUBLED + 1, |_, _| ());
    let config = Config { relay_bytes_max: 1 << 20, wait_for_all_members, ..Config::quick() };
    for index in 0..cast.size() {
        cast.crash(index);
        cast.restart_as(index, Params::try_from(config.clone()).unwrap());
        assert!(cast.meet(60 * SECOND));
    }
    cast.run(5 * SECOND);
    cast
}

fn limit_downlink(cast: &mut Cast, index: usize, bytes_per_second: u64) {
    cast.world
        .set_downlink(id(index), Some(Bandwidth { bytes_per_second, queue_bytes_max: 16_384 }));
}

/// Offers twenty broadcasts a second, and returns those that backpressure has let through.
fn write(cast: &mut Cast, duration: Duration) -> Range<usize> {
    let first = cast.said.len();
    for _ in 0..duration.as_millis() / 50 {
        if !cast.node(0).is_backlogged() {
            cast.say_long(0, CHANNEL, RATE as usize / 20);
        }
        cast.run(50 * MS);
    }
    first..cast.said.len()
}

/// Asserts that each member has reported exactly what it lacks, and returns those numbers.
#[track_caller]
fn exact_losses(cast: &Cast) -> Vec<u64> {
    cast.assert_sound();
    let count = |index| {
        let lacking = (0..cast.said.len())
            .filter(|&number| cast.receipt(number, index).is_none())
            .count() as u64;
        let reported = cast.world.watch().missed.get(&(id(index), cast.world.name(id(0)).clone()));
        assert_eq!(reported.copied().unwrap_or(0), lacking, "member {index}");
        lacking
    };
    cast.running().map(count).collect()
}

#[test]
fn a_writer_that_reaches_nobody_waits_only_for_room_and_loses_nothing() {
    let mut cast = small(false);
    write(&mut cast, SECOND);
    cast.world.set_partition(&[id(0)]);
    write(&mut cast, 2 * SECOND);
    assert_eq!(write(&mut cast, SECOND / 2).len(), 10);
    assert!(cast.node(0).is_cut_off() && !cast.node(0).awaits_unreachable_members());
    assert!(write(&mut cast, 2 * SECOND).len() < 40);
    assert!(cast.node(0).awaits_unreachable_members() && !cast.node(0).is_congested());
    cast.world.open_links();
    let later = write(&mut cast, 3 * SECOND);
    assert!(later.len() > 40, "{later:?}");
    assert_delivered(&mut cast, 2 * SECOND, 0..later.end);
}

#[test]
fn broadcasts_that_expire_in_a_long_outage_are_reported_on_both_sides() {
    // The smaller cluster is declared dead during the outage, and the larger one is still listed at its end.
    for size in [2, 10] {
        let mut cast = local(0, size, |_, _| ());
        cast.say(0);
        cast.run(SECOND);
        cast.world.set_partition(&[id(0)]);
        let said = cast
            .talk_while(&[0], 10 * SECOND, 100 * MS, |cast| assert!(!cast.node(0).is_backlogged()));
        cast.run(60 * SECOND);
        assert_eq!(cast.world.watch().expired, said.len() as u64, "{size} members");
        cast.world.open_links();
        cast.run(60 * SECOND);
        assert_eq!(exact_losses(&cast)[1..], vec![said.len() as u64; size - 1]);
    }
}

#[test]
fn a_broken_pair_of_members_stops_no_writer() {
    for cuts in [&[(0, TROUBLED)][..], &[(TROUBLED, 0)], &[(0, TROUBLED), (TROUBLED, 0)]] {
        let mut cast = small(true);
        cuts.iter().for_each(|&(from, to)| cast.world.set_link(id(from), id(to), Link::Cut));
        cast.world.pause(id(TROUBLED));
        write(&mut cast, SECOND);
        cast.world.resume(id(TROUBLED));
        assert_eq!(write(&mut cast, 10 * SECOND).len(), 200, "{cuts:?}");
        assert_delivered(&mut cast, 2 * SECOND, 0..220);
    }
}

#[test]
fn a_member_that_stands_still_beside_an_idle_cluster_is_told_of_its_loss() {
    let mut cast = local(0, TROUBLED + 1, |_, _| ());
    limit_downlink(&mut cast, TROUBLED, 12_000);
    cast.say_long(0, CHANNEL, 1_500_000);
    // The member would need more than two minutes.
    cast.run(90 * SECOND);
    assert_eq!(exact_losses(&cast), [0, 0, 0, 1]);
}

#[test]
fn a_narrow_link_gets_a_whole_burst_although_that_takes_more_than_a_minute() {
    let mut cast = local(0, TROUBLED + 1, |_, _| ());
    cast.world.network_mut().latency = Latency::Uniform(5 * MS);
    let link = Bandwidth { bytes_per_second: 16_000, queue_bytes_max: 4_000 };
    cast.world.set_downlink(id(TROUBLED), Some(link));
    cast.run(30 * SECOND);
    for _ in 0..1_400 {
        cast.say_long(0, CHANNEL, 1_000);
        cast.run(MS);
    }
    // The payloads alone occupy the link for 88 s.
    cast.run(110 * SECOND);
    assert_eq!(exact_losses(&cast), [0; 4]);
}

#[test]
fn a_member_that_loses_many_datagrams_at_random_catches_up_beside_an_idle_cluster() {
    let mut cast = local(0, TROUBLED + 1, |_, _| ());
    cast.world.network_mut().latency = Latency::Uniform(40 * MS);
    cast.run(30 * SECOND);
    // The member gets half of the broadcasts in time, so the origin does not leave it behind.
    for percent in [0, 30] {
        cast.world.set_interface_loss(id(TROUBLED), Ratio::percent(percent), Ratio::ZERO);
        for _ in 0..4_000 {
            cast.say_long(0, CHANNEL, 1_000);
            cast.run(2 * MS);
        }
    }
    // Through a window of four datagrams, the member would need about 100 s.
    cast.run(85 * SECOND);
    assert_eq!(exact_losses(&cast), [0; 4]);
}

#[test]
fn a_much_slower_member_is_left_behind_and_named_and_counts_its_losses() {
    let mut cast = small(false);
    limit_downlink(&mut cast, TROUBLED, RATE / 5);
    assert_eq!(write(&mut cast, 15 * SECOND).len(), 300, "the writer never waits");
    let name = cast.world.name(id(TROUBLED));
    assert!(cast.node(0).members_left_behind().eq([name]));
    assert!(cast.node(0).figures().contains(&format!("left_behind{{member=\"{name}\"}} 1\n")));
    cast.run(40 * SECOND);
    let losses = exact_losses(&cast);
    assert!(losses[..TROUBLED] == [0; 3] && (100..220).contains(&losses[TROUBLED]), "{losses:?}");
    assert_eq!(cast.node(0).members_left_behind().count(), 0);
}

/// In a large cluster, a member rarely probes any given peer. Probes are as rare here, so they do not reveal the new addresses.
#[test]
fn members_behind_nat_get_what_they_request() {
    let mut cast = local(0, 24, |_, config| config.probe_interval = Some(60 * SECOND));
    cast.run(40 * SECOND);
    let troubled: Vec<_> = (20..24).map(id).collect();
    for (&process, host) in troubled.iter().zip(1..) {
        cast.world.set_source(process, ([100, 64, 0, host], 4_000).into());
    }
    cast.world.set_partition(&troubled);
    let number = cast.say_long(0, CHANNEL, 1_000);
    cast.run(3 * SECOND);
    cast.world.open_links();
    assert_delivered(&mut cast, 5 * SECOND, number..number + 1);
}

#[test]
fn a_somewhat_slower_member_loses_nothing() {
    let mut cast = small(false);
    limit_downlink(&mut cast, TROUBLED, RATE * 8 / 10);
    let said = write(&mut cast, 30 * SECOND);
    assert!((300..600).contains(&said.len()), "{said:?}");
    assert_delivered(&mut cast, 20 * SECOND, said);
}

#[test]
fn a_setting_makes_the_writer_wait_for_the_slowest_member() {
    let mut cast = small(true);
    limit_downlink(&mut cast, TROUBLED, RATE / 5);
    let said = write(&mut cast, 15 * SECOND);
    assert!((80..150).contains(&said.len()), "{said:?}");
    assert_delivered(&mut cast, 60 * SECOND, said);
}

#[test]
fn the_writer_waits_if_most_members_are_slow() {
    let mut cast = small(false);
    (2..=TROUBLED).for_each(|index| limit_downlink(&mut cast, index, RATE / 5));
    let said = write(&mut cast, 15 * SECOND);
    assert!((30..150).contains(&said.len()), "{said:?}");
    assert_delivered(&mut cast, 60 * SECOND, said);
}

#[test]
fn writers_that_overload_all_links_together_must_wait() {
    let (size, seeds) = if crate::is_whole() { (8, 0..4) } else { (4, 0..1) };
    seeds.for_each(|seed| overload_all_links(seed, size));
}

fn overload_all_links(seed: u64, size: usize) {
    let mut cast = local(seed, size, |_, _| ());
    let link = Some(Bandwidth { bytes_per_second: 125_000, queue_bytes_max: 32_768 });
    for index in 0..size {
        cast.world.set_bandwidth(id(index), link);
        cast.world.set_downlink(id(index), link);
    }
    for origin in (0..size).cycle().take(3_000) {
        while !cast.node(origin).is_backlogged() {
            // The links carry under 4 MB in these 30 s, and each origin may be about 1 MB ahead.
            assert!(cast.say_long(origin, CHANNEL, 1_000) < 12_000);
        }
        cast.run(10 * MS);
    }
    let end = cast.said.len();
    assert_delivered(&mut cast, 120 * SECOND, 0..end);
}

#[test]
fn a_paused_member_catches_up_at_once() {
    let mut cast = small(false);
    cast.world.pause(id(TROUBLED));
    let said = write(&mut cast, 3 * SECOND);
    cast.world.resume(id(TROUBLED));
    assert_eq!(said.len(), 60);
    assert_delivered(&mut cast, 2 * SECOND, said);
}

#[test]
fn payloads_that_exceed_the_memory_together_all_arrive() {
    let mut cast = small(false);
    for origin in [0, 1, 2, 3].repeat(3) {
        cast.say_long(origin, CHANNEL, 250_000);
    }
    cast.world.network_mut().loss = Ratio::percent(2);
    assert_delivered(&mut cast, 10 * SECOND, 0..12);
}

#[test]
fn a_path_with_the_smallest_mtu_needs_no_repair() {
    let mut cast = small(false);
    cast.world.set_mtu(id(TROUBLED), Some(1_280));
    let said = write(&mut cast, SECOND);
    assert_delivered(&mut cast, SECOND, said);
    assert_eq!(cast.sum(|stats| stats.pieces_retransmitted + stats.pulls_sent), 0);
}

#[test]
fn a_member_without_datagrams_is_told_what_it_misses() {
    let mut cast = small(false);
    // This limit leaves no stream for a tunnel, so the member is like one of release 0.2.0.
    let params = cast.node(TROUBLED).params().clone().configure(|it| it.streams_per_peer_max = 1);
    cast.world
        .call(id(TROUBLED), |ctl, _| ctl.call(|node, now| node.set_params(now, params.unwrap())));
    cast.world.set_loss(id(TROUBLED), Ratio::ONE);
    write(&mut cast, SECOND);
    cast.run(45 * SECOND);
    assert_eq!(exact_losses(&cast), [0, 0, 0, 20]);
    assert_eq!(cast.node(0).members_left_behind().count(), 0);
}

#[test]
fn a_restarted_member_is_not_owed_the_broadcasts_of_its_earlier_boot() {
    let mut cast = small(false);
    write(&mut cast, SECOND);
    cast.run(40 * SECOND);
    cast.crash(TROUBLED);
    cast.restart(TROUBLED);
    let said = write(&mut cast, SECOND);
    cast.run(40 * SECOND);
    assert_delivered(&mut cast, Duration::ZERO, said);
}
