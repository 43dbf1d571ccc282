//! Members that follow paths on chains and rings. Forged messages and mixed clusters are tested in `core/tests/paths.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use kv_swarm::crossings::{Case, Condition, percentile};
use kv_swarm::mesh::{Mesh, Shape, with_paths};
use kv_swarm::scenario::Scenario;
use rumormill::{Channel, Config, Node, Params};
use rumormill_sim::{Bandwidth, Latency, Link, Network, Ratio, Silent, Spawn, Tracer, World};

use super::assert_delivered;
use crate::trees::cast::{Cast, MS, SECOND, id, seeds};

const SIZE: usize = 8;

/// Returns members on a chain whose trees have formed. The last member is in the middle of the chain.
fn chain(seed: u64) -> Cast {
    let network = Network { latency: Latency::Uniform(MS / 10), ..Network::default() };
    let config = Config { heal_interval: Some(2 * SECOND), ..Config::quick() };
    let graph = vec![BTreeSet::new(); SIZE];
    let mut cast = Cast::within(seed, network, graph, |_, it| *it = config.clone());
    cast.world
        .set_distances(Mesh { shape: Shape::Chain, sites: SIZE, link: 10 * MS }.distances(SIZE));
    for index in 0..SIZE {
        cast.crash(index);
        cast.restart_as(index, with_paths(config.clone().try_into().unwrap(), true));
    }
    assert!(cast.meet(60 * SECOND));
    cast.run(20 * SECOND);
    assert_paths_form(&mut cast);
    cast
}

/// Lets the running members write, and asserts that all broadcasts arrive, and that the last ones pass along single links.
#[track_caller]
fn assert_paths_form(cast: &mut Cast) {
    let origins: Vec<usize> = cast.running().collect();
    let said = cast.talk(&origins, 20 * SECOND, 20 * MS);
    assert_delivered(cast, 5 * SECOND, said.clone());
    for number in said.end - origins.len()..said.end {
        let parents: Vec<_> = origins.iter().filter_map(|&it| cast.parent(number, it)).collect();
        let senders = BTreeSet::from_iter(&parents).len();
        assert!(senders + 1 >= parents.len(), "broadcast {number} came from {parents:?}");
    }
}

#[test]
fn a_broadcast_crosses_each_link_once_and_takes_no_longer() {
    for shape in [Shape::Hypercube, Shape::Ring, Shape::Chain] {
        let case = Case::new(shape, 16, Condition::Healthy);
        let [off, on] = [false, true].map(|is_on| case.measure(is_on, 1, 100));
        assert_eq!((on.crossings, on.wrong_deliveries), (15 * 100, 0), "{shape:?}");
        assert!(off.crossings > 2 * on.crossings, "{shape:?}");
        assert_eq!(on.times, off.times, "{shape:?}");
    }
}

#[test]
fn a_broadcast_crosses_each_link_once_although_neighbours_share_regions() {
    let ring = Mesh { shape: Shape::Ring, sites: 16, link: 2 * MS };
    // From 24 anchors on, even sites that are 20 ms apart share regions.
    let large = crate::is_whole().then_some(Mesh { sites: 64, link: 10 * MS, ..ring });
    for mesh in [ring, Mesh { shape: Shape::Chain, ..ring }].into_iter().chain(large) {
        let case = Case { mesh, members: mesh.sites, condition: Condition::Healthy };
        let [off, on] = [false, true].map(|is_on| case.measure(is_on, 1, 100));
        assert_eq!(
            (on.crossings, on.wrong_deliveries),
            ((mesh.sites as u64 - 1) * 100, 0),
            "{mesh}"
        );
        assert!(percentile(&on.times, 99) <= percentile(&off.times, 99), "{mesh}");
    }
}

#[test]
fn loss_and_a_dead_or_slow_member_leave_the_p99_of_a_chain_as_it_is() {
    let seeds = if crate::is_whole() { 20 } else { 3 };
    let loss = Condition::Loss(Ratio::percent(5));
    for condition in [loss, Condition::DeadMember, Condition::SlowMember] {
        let case = Case::new(Shape::Chain, 16, condition);
        let [off, on] = [false, true].map(|is_on| case.measure(is_on, seeds, 400));
        let [p99_off, p99_on] = [&off, &on].map(|it| percentile(&it.times, 99));
        assert!(p99_on <= p99_off * 11 / 10, "{condition:?}: {p99_on:?} against {p99_off:?}");
        assert_eq!(on.wrong_deliveries, 0, "{condition:?}");
        if condition != Condition::SlowMember {
            assert!(on.crossings <= 25 * 400 * seeds, "{condition:?}: {}", on.crossings);
        }
    }
}

#[test]
fn the_members_of_a_site_take_turns_to_pass_pieces_on() {
    let case = Case { members: 24, ..Case::new(Shape::Chain, 4, Condition::Healthy) };
    let network = Network { latency: Latency::Uniform(MS / 10), ..Network::default() };
    let mut world = World::new(1, network).traced(Tracer::off());
    world.set_distances(case.mesh.distances(case.members));
    let spawn = |index| (Spawn::numbered(index, with_paths(Params::quick(), true)), Silent);
    world.spawn_known((0..case.members).map(spawn));
    world.run_for(40 * SECOND);
    // Member 2 is at the end of the chain, and every fourth member from 3 on is at the next site.
    for _ in 0..600 {
        let started = world
            .call(id(2), |ctl, _| ctl.call(|it, now| it.broadcast(now, Channel(1), &[0; 1_000])));
        started.unwrap();
        world.run_for(100 * MS);
    }
    assert!(world.node(id(2)).unwrap().stats().pieces_on_paths > 590);
    let sent = |index| world.node(id(index)).unwrap().stats().pieces_sent;
    let sent: Vec<_> = (3..case.members).step_by(4).map(sent).collect();
    assert!(sent.iter().max().unwrap() * 3 < sent.iter().sum(), "{sent:?}");
}

/// Starts members on a line, whose positions are one-way delays in microseconds. Every `step`th member follows paths.
fn on_a_line(seed: u64, positions: &[u64], step: usize) -> World<Silent> {
    let network = Network { latency: Latency::Uniform(MS / 10), ..Network::default() };
    let mut world = World::new(seed, network).traced(Tracer::off());
    let row = |a: &u64| positions.iter().map(|&b| Duration::from_micros(a.abs_diff(b))).collect();
    world.set_distances(positions.iter().map(row).collect());
    let params = |index| with_paths(Params::quick(), index % step == 0);
    world.spawn_known((0..positions.len()).map(|it| (Spawn::numbered(it, params(it)), Silent)));
    world.run_for(20 * SECOND);
    world
}

/// Lets the first member write, and returns the number of its broadcasts that have followed the tree.
fn write(world: &mut World<Silent>, count: u32, interval: Duration) -> u64 {
    let before = world.node(id(0)).unwrap().stats().pieces_on_paths;
    for _ in 0..count {
        let started = world
            .call(id(0), |ctl, _| ctl.call(|it, now| it.broadcast(now, Channel(1), &[0; 1_000])));
        started.unwrap();
        world.run_for(interval);
    }
    world.node(id(0)).unwrap().stats().pieces_on_paths - before
}

#[test]
fn a_rare_writer_returns_to_its_tree_although_its_last_survey_fell_into_jitter() {
    for seed in 1..=4 {
        let mut world = on_a_line(seed, &[0, 10_000, 20_000, 30_000, 40_000], 1);
        assert!(write(&mut world, 20, SECOND) >= 19);
        world.network_mut().jitter = 60 * MS;
        write(&mut world, 5, 60 * SECOND);
        world.network_mut().jitter = Duration::ZERO;
        assert!(write(&mut world, 10, 60 * SECOND) > 0, "seed {seed}");
    }
}

#[test]
fn a_piece_crosses_the_line_to_a_wide_region_once_although_many_hops_there_are_unknown() {
    // In the first case the vectors are too short, and in the second most members send none.
    for (half, step) in [(24, 1), (15, 5)] {
        let positions = [vec![40_000], vec![0; half], vec![2_500; half]].concat();
        let mut world = on_a_line(1, &positions, step);
        let region: Vec<_> = (1..positions.len()).map(id).collect();
        let wide = Bandwidth { bytes_per_second: 12_500_000, queue_bytes_max: 1 << 20 };
        let line = world.add_line(&[id(0)], &region, wide);
        write(&mut world, 5, SECOND);
        let before = world.line_bytes(line);
        write(&mut world, 100, 50 * MS);
        let bytes = (world.line_bytes(line) - before) / 100;
        assert!(bytes < 1_500, "{bytes} bytes for each broadcast among {half} and {half}");
    }
}

#[test]
fn the_setting_changes_no_byte_on_a_lan() {
    let hash_with = |seed, follow_paths| {
        let network = Network { latency: Latency::Uniform(MS / 4), ..Network::default() };
        let mut world = World::new(seed, network);
        let spawn =
            |index| (Spawn::numbered(index, with_paths(Params::quick(), follow_paths)), Silent);
        world.spawn_known((0..SIZE).map(spawn));
        for number in 0..200 {
            let payload = vec![0; [64, 1_190, 30_000][number % 3]];
            let started = world.call(id(number % SIZE), |ctl, _| {
                ctl.call(|it, now| it.broadcast(now, Channel(1), &payload))
            });
            started.unwrap();
            world.run_for(100 * MS);
        }
        world.hash()
    };
    for seed in 0..if crate::is_whole() { 100 } else { 2 } {
        assert_eq!(hash_with(seed, true), hash_with(seed, false), "seed {seed}");
    }
}

#[test]
fn a_member_in_the_middle_restarts_and_leaves_without_a_loss() {
    for seed in seeds() {
        let mut cast = chain(seed);
        let others: Vec<usize> = (0..SIZE - 1).collect();
        let before = cast.talk(&others, SECOND, 20 * MS);
        cast.crash(SIZE - 1);
        cast.restart(SIZE - 1);
        let after = cast.talk(&others, 5 * SECOND, 20 * MS);
        assert_delivered(&mut cast, 5 * SECOND, before.start..after.end);
        cast.run(20 * SECOND);
        assert_paths_form(&mut cast);
        let before = cast.talk(&[SIZE - 1, 0], SECOND, 20 * MS);
        cast.world.call(id(SIZE - 1), |ctl, _| ctl.call(Node::leave));
        let after = cast.talk_while(&others, 5 * SECOND, 20 * MS, |cast| {
            if cast.world.watch().finished.contains(&id(SIZE - 1)) {
                cast.crash(SIZE - 1);
            }
        });
        assert_eq!(cast.running().count(), SIZE - 1);
        assert_delivered(&mut cast, 5 * SECOND, before.start..after.end);
        assert_paths_form(&mut cast);
    }
}

#[test]
fn the_paths_return_after_a_partition_that_loses_nothing() {
    for seed in seeds() {
        let mut cast = chain(seed);
        let all: Vec<usize> = (0..SIZE).collect();
        let (east, west) = all.split_at(SIZE / 2);
        cast.part(east, west, Link::Cut);
        let said = cast.talk(&all, 3 * SECOND, 20 * MS);
        cast.part(east, west, Link::Open);
        assert_delivered(&mut cast, 20 * SECOND, said);
        cast.run(20 * SECOND);
        assert_paths_form(&mut cast);
    }
}

#[test]
fn scenarios_on_chains_and_rings_pass_and_their_paths_form() {
    let count = if crate::is_whole() { 40 } else { 4 };
    let scenarios = (0..).map(Scenario::draw);
    let drawn = scenarios.filter(|it| it.nodes >= 5 && it.to_string().contains("follow paths"));
    let run = |it: Scenario| {
        it.run(Tracer::off()).0.unwrap_or_else(|error| panic!("seed {}: {error}", it.seed))
    };
    let with_paths = drawn.take(count).map(run).filter(|it| it.pieces_on_paths > 0).count();
    assert!(with_paths * 2 >= count, "paths formed in only {with_paths} scenarios");
}
