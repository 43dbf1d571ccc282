//! Bursts of broadcasts on trees and in mode `classic`: writers are slowed down, and nothing is delivered twice.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;

use rumormill::{BroadcastRoute, Channel, Config, Event, EventKind, Mode, Params};
use rumormill_sim::{App, Bandwidth, Ctl, Latency, Network, ProcessId, Spawn, World, graphs};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const SIZE: usize = 4;

/// The numbers of the received broadcasts. A duplicate fails the test.
#[derive(Debug, Default)]
struct Numbers(BTreeSet<u32>);

impl App for Numbers {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        if let EventKind::Rumor { payload, .. } = event.fact {
            let number = u32::from_be_bytes(*payload.first_chunk().unwrap());
            assert!(self.0.insert(number), "broadcast {number} is delivered twice");
        }
    }
}

#[test]
fn a_burst_that_outlasts_the_memory_of_its_ids_does_not_echo() {
    let mut world = start(SIZE, &Config { seen_for: 10 * SECOND, ..Config::memberlist() });
    (0..300).for_each(|number| broadcast(&mut world, number, 1_000));
    world.run_for(60 * SECOND);
    assert!(world.ids().all(|id| world.node(id).unwrap().gauges().rumors_waiting() == 0));
    assert!(world.node(writer()).unwrap().stats().rumors_dropped > 0, "the loss is counted");
}

#[test]
fn a_member_that_returns_does_not_bring_back_broadcasts_whose_ids_were_displaced() {
    let mut world = start(SIZE, &Config { seen_max: 16, ..Config::quick() });
    for number in 0..100 {
        if number == 10 {
            world.set_partition(&[ProcessId::new(2)]);
        }
        broadcast(&mut world, number, 10);
        world.run_for(20 * MS);
    }
    world.open_links();
    world.run_for(30 * SECOND);
    assert_eq!(world.app(ProcessId::new(1)).unwrap().0.len(), 100);
}

#[test]
fn a_writer_that_obeys_backpressure_is_paced_by_the_gossip_ticks() {
    let mut world = start(SIZE, &Config::memberlist());
    write(&mut world, 200, 1_000, 60 * SECOND);
    assert_eq!(world.node(writer()).unwrap().stats().rumors_dropped, 0);
    // Random gossip misses a member now and then.
    assert!(fewest_received(&world) >= 194, "{}", fewest_received(&world));
}

#[test]
fn a_writer_that_obeys_backpressure_does_not_overrun_a_tree() {
    for (count, len) in [(1_500, 1_000), (30, 100_000)] {
        let mut world = start(SIZE, &Config::quick());
        let link = Bandwidth { bytes_per_second: 1_250_000, queue_bytes_max: 125_000 };
        world.ids().for_each(|id| world.set_bandwidth(id, Some(link)));
        write(&mut world, count, len, 15 * SECOND);
        assert_eq!(fewest_received(&world), count as usize, "payloads of {len} bytes");
    }
}

#[test]
fn a_writer_of_large_payloads_waits_for_neighbours_whose_requests_are_queued() {
    let mut world = start_with(SIZE, &Config::quick(), |index| (index == 3).then_some(0));
    write(&mut world, 40, 200_000, 30 * SECOND);
    assert_eq!(fewest_received(&world), 40);
}

#[test]
fn a_neighbour_without_a_link_back_confirms_the_payloads_that_it_fetches() {
    // Without the ring, the second member has no link to the writer. An unconfirmed payload would wait for 3.75 s.
    let config = Config { floor: false, ..Config::quick() };
    let mut world = start_with(3, &config, |index| Some([1, 2, 1][index]));
    write(&mut world, 10, 200_000, 5 * SECOND);
    assert_eq!(fewest_received(&world), 10);
}

#[test]
fn every_member_names_the_member_that_forces_trees_until_it_is_gone() {
    let mut world = start_with(SIZE, &Config::quick(), |index| (index == 3).then_some(9));
    let forcing = world.node(ProcessId::new(3)).unwrap();
    let name = forcing.local().name.clone();
    assert!(forcing.unknown_neighbors().eq([address(9)]));
    for node in world.ids().map(|id| world.node(id).unwrap()) {
        assert_eq!(node.broadcast_route(), BroadcastRoute::Trees);
        assert!(node.members_without_relays().eq([(&name, BroadcastRoute::Trees)]));
    }

    world.set_partition(&[ProcessId::new(3)]);
    world.run_for(60 * SECOND);
    let node = world.node(writer()).unwrap();
    assert_eq!(node.broadcast_route(), BroadcastRoute::Relays);
    assert_eq!(node.members_without_relays().count(), 0);
}

#[test]
fn a_backlog_ends_although_nobody_answers_and_never_holds_up_a_store() {
    for config in [Config::memberlist(), Config::quick()] {
        let mut world = start(SIZE, &Config { probe_interval: None, ..config });
        world.set_partition(&[writer()]);
        (0..150).for_each(|number| broadcast(&mut world, number, 1_000));
        world.run_for(SECOND);
        assert!(is_backlogged(&world) && !world.node(writer()).unwrap().is_congested());
        assert!(world.run_until(60 * SECOND, |world| !is_backlogged(world)));
    }
}

#[test]
fn a_lone_node_and_the_modes_of_the_thesis_have_no_backlog() {
    use Mode::{Classic, Matching, ThesisClassic, ThesisMatching};
    for (size, rumor_mode) in
        [(1, Classic), (1, Matching), (SIZE, ThesisClassic), (SIZE, ThesisMatching)]
    {
        let mut world = start(size, &Config { rumor_mode, ..Config::memberlist() });
        (0..150).for_each(|number| broadcast(&mut world, number, 1_000));
        assert!(!is_backlogged(&world), "{rumor_mode:?}");
    }
}

/// Starts members whose configured neighbours form a ring, so that mode `matching` uses trees.
fn start(size: usize, config: &Config) -> World<Numbers> {
    start_with(size, config, |index| graphs::ring(SIZE, index))
}

/// Starts members. `neighbors` returns the indices of a member's configured neighbours.
fn start_with<I: IntoIterator<Item = usize>>(
    size: usize,
    config: &Config,
    neighbors: impl Fn(usize) -> I,
) -> World<Numbers> {
    let network = Network { latency: Latency::Uniform(2 * MS), ..Network::default() };
    let mut world = World::new(1, network);
    world.spawn_known((0..size).map(|index| {
        let neighbors = neighbors(index).into_iter().map(address).collect();
        let params = Params::try_from(Config { neighbors, ..config.clone() }).unwrap();
        (Spawn::numbered(index, params), Numbers::default())
    }));
    world.run_for(2 * SECOND);
    world
}

fn address(index: usize) -> SocketAddr {
    Spawn::numbered(index, Params::memberlist()).addr
}

fn writer() -> ProcessId {
    ProcessId::new(0)
}

fn is_backlogged(world: &World<Numbers>) -> bool {
    world.node(writer()).unwrap().is_backlogged()
}

fn broadcast(world: &mut World<Numbers>, number: u32, len: usize) {
    let mut payload = number.to_be_bytes().to_vec();
    payload.resize(len, 0);
    world.call(writer(), |ctl, _| {
        let channel = Channel(ctl.node().params().rumor_mode.has_channels().into());
        ctl.call(|node, now| node.broadcast(now, channel, &payload)).unwrap();
    });
}

/// Broadcasts as fast as backpressure permits, which must take less than `limit`. Then lets the cluster settle.
fn write(world: &mut World<Numbers>, count: u32, len: usize, limit: Duration) {
    let end = world.now() + limit;
    for number in 0..count {
        let left = end.saturating_since(world.now());
        assert!(world.run_until(left, |world| !is_backlogged(world)), "{number} were accepted");
        broadcast(world, number, len);
    }
    world.run_for(30 * SECOND);
}

fn fewest_received(world: &World<Numbers>) -> usize {
    world.ids().skip(1).map(|id| world.app(id).unwrap().0.len()).min().unwrap()
}
