//! Two sites with fast local networks, which one narrow line joins, and zones whose lines may be wide.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use rumormill::{Config, Zone};
use rumormill_sim::{Bandwidth, Latency, LineId, Link, Network};

use super::{assert_delivered, local, time_to_all};
use crate::trees::cast::{CHANNEL, Cast, MS, SECOND, id, seeds};

/// The line carries 2 Mbit/s, and buffers a second of that.
const LINE: Bandwidth = Bandwidth { bytes_per_second: 250_000, queue_bytes_max: 250_000 };
const UPLINK: Bandwidth = Bandwidth { bytes_per_second: 12_500_000, queue_bytes_max: 1_250_000 };

/// Returns a cluster with `near` members at the writer's site, and the line that leads from there to the `far` others.
fn sites(seed: u64, near: usize, far: usize) -> (Cast, LineId) {
    let latency = Latency::Groups { size: near, inside: MS / 4, between: 10 * MS };
    let network = Network { latency, ..Network::default() };
    let graph = vec![BTreeSet::new(); near + far];
    let mut cast = Cast::within(seed, network, graph, |_, config| {
        *config = Config { heal_interval: Some(2 * SECOND), ..Config::quick() };
    });
    let ids: Vec<_> = (0..near + far).map(id).collect();
    for &member in &ids {
        cast.world.set_bandwidth(member, Some(UPLINK));
    }
    let line = cast.world.add_line(&ids[..near], &ids[near..], LINE);
    cast.world.add_line(&ids[near..], &ids[..near], LINE);
    cast.run(30 * SECOND);
    (cast, line)
}

/// Has member 0 offer a payload of 20 kB at each interval, and skip those for which it is backlogged.
fn write(cast: &mut Cast, interval: Duration, duration: Duration) -> Range<usize> {
    let (first, end) = (cast.said.len(), cast.world.now() + duration);
    while cast.world.now() < end {
        if !cast.node(0).is_backlogged() {
            cast.say_long(0, CHANNEL, 20_000);
        }
        cast.run(interval);
    }
    first..cast.said.len()
}

/// Returns the time until the last of these members had a broadcast.
fn time_to(cast: &Cast, members: Range<usize>, number: usize) -> Duration {
    let last = members.map(|index| cast.receipt(number, index).unwrap().at).max().unwrap();
    last.saturating_since(cast.said[number].at)
}

#[test]
fn a_payload_crosses_once_and_at_the_speed_of_the_line_in_a_cluster_of_any_size() {
    for (seed, size) in seeds().flat_map(|seed| [2, 4, 10].map(|size| (seed, size))) {
        let (mut cast, line) = sites(seed, size, size);
        let before = cast.world.line_bytes(line);
        let number = cast.say_long(0, CHANNEL, 500_000);
        assert_delivered(&mut cast, 2_600 * MS, number..number + 1);
        let carried = cast.world.line_bytes(line) - before;
        assert!(carried < 625_000, "seed {seed}, sites of {size}: {carried} bytes");
        assert_eq!(cast.world.watch().suspicions, 0);
    }
}

#[test]
fn a_writer_that_offers_too_much_fills_the_line_with_payloads() {
    for seed in seeds() {
        let (mut cast, _) = sites(seed, 6, 6);
        let said = write(&mut cast, 10 * MS, 20 * SECOND);
        assert_delivered(&mut cast, 2 * SECOND, said.clone());
        let percent = said.len() * 20_000 * 100 / (20 * 250_000);
        assert!(percent >= 75, "seed {seed}: {percent} %");
        assert!(time_to_all(&cast, said.end - 1) < SECOND);
        assert_eq!(cast.world.watch().suspicions, 0);
    }
}

#[test]
fn a_small_site_behind_the_line_gets_a_burst_without_delaying_the_large_site() {
    for seed in seeds() {
        let (mut cast, line) = sites(seed, 8, 3);
        let before = cast.world.line_bytes(line);
        let number = cast.say_long(0, CHANNEL, 1_000_000);
        assert_delivered(&mut cast, 6 * SECOND, number..number + 1);
        assert!(time_to(&cast, 1..8, number) < 500 * MS, "seed {seed}");
        assert!(cast.world.line_bytes(line) - before < 1_250_000, "seed {seed}");
    }
}

/// The writer offers four times what the line carries, so the small site can never catch up.
#[test]
fn a_small_site_that_cannot_keep_up_is_left_behind() {
    let (mut cast, _) = sites(0, 8, 3);
    let said = write(&mut cast, 20 * MS, 30 * SECOND);
    cast.run(SECOND);
    assert_eq!(said.len(), 1_500, "the writer never waits");
    let slowest = said.map(|number| time_to(&cast, 1..8, number)).max().unwrap();
    assert!(slowest < 500 * MS, "{slowest:?}");
    assert_eq!(cast.node(0).members_left_behind().count(), 3);
    assert_eq!(cast.world.watch().suspicions, 0);
}

#[test]
fn a_site_that_was_cut_off_fetches_one_copy_for_all_its_members() {
    for seed in seeds() {
        let (mut cast, line) = sites(seed, 8, 6);
        let (near, far): (Vec<_>, Vec<_>) = (0..14).partition(|&index| index < 8);
        cast.part(&near, &far, Link::Cut);
        let said = write(&mut cast, 50 * MS, 2_500 * MS);
        cast.world.open_links();
        let before = cast.world.line_bytes(line);
        assert_delivered(&mut cast, 10 * SECOND, said.clone());
        let percent = (cast.world.line_bytes(line) - before) * 100 / (said.len() as u64 * 20_000);
        assert!(percent < 150, "seed {seed}: {percent} % of the payloads");
    }
}

/// Returns three zones of two members with 8 Mbit/s each, and the line out of the last zone, which carries `exit` bytes a second.
fn zones(exit: u64) -> (Cast, LineId) {
    let link = |bytes_per_second| Bandwidth { bytes_per_second, queue_bytes_max: 100_000 };
    let mut cast = local(0, 6, |index, config| {
        config.zone = Some(Zone::named(&format!("zone-{}", index / 2)));
    });
    let ids: Vec<_> = (0..6).map(id).collect();
    for &member in &ids {
        cast.world.set_bandwidth(member, Some(link(1_000_000)));
    }
    let line = cast.world.add_line(&ids[4..], &ids[..4], link(exit));
    cast.run(20 * SECOND);
    (cast, line)
}

#[test]
fn other_zones_help_a_small_zone_only_under_a_heavy_load() {
    let (mut cast, exit) = zones(100_000_000);
    let before = cast.world.line_bytes(exit);
    let light = write(&mut cast, 100 * MS, 2 * SECOND);
    let carried = cast.world.line_bytes(exit) - before;
    assert!(carried < light.len() as u64 * 2_000, "{carried} bytes are more than acks");
    let heavy = write(&mut cast, 10 * MS, 3 * SECOND);
    assert!(heavy.len() >= 120, "{} of the 150 payloads that fill a link", heavy.len());
    assert_delivered(&mut cast, SECOND, heavy);
}

#[test]
fn a_zone_with_a_narrow_way_out_does_not_hold_up_the_pieces_of_another() {
    let (mut cast, _) = zones(100_000);
    let said = write(&mut cast, 10 * MS, 5 * SECOND);
    assert!(said.len() >= 100, "{} payloads", said.len());
    assert_delivered(&mut cast, SECOND, said);
}
