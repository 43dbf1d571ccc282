//! The cost of anti-entropy beside the broadcasts, and how soon it repairs.

use crate::world::{BATCH, NEWS, World};

/// Returns a quiet cluster whose nodes broadcast their writes.
fn cluster(seed: u64, nodes: usize) -> World {
    let mut world = World::new(seed, nodes);
    world.expect_broadcasts();
    world.run(3_000);
    world
}

fn write(world: &mut World, node: usize, key: &str, len: usize) {
    world.set(node, key, &"v".repeat(len));
    world.broadcast(node);
}

/// Lets the first `writers` nodes write in turn for ten seconds. Returns the bytes that were sent beside the broadcasts.
fn overhead(world: &mut World, writers: usize, pause_ms: u64, len: usize) -> usize {
    world.bytes_by_type.clear();
    world.streams = 0;
    for (number, node) in (0..10_000 / pause_ms).zip((0..writers).cycle()) {
        write(world, node, &format!("k{number}"), len);
        world.run(pause_ms);
    }
    let others = world.bytes_by_type.iter().filter(|&(&kind, _)| kind != NEWS);
    others.map(|(_, bytes)| bytes).sum()
}

/// Restarts the last node many times, and lets it write in each incarnation.
fn add_origins(world: &mut World, count: usize) {
    let last = world.nodes.len() - 1;
    for boot in 0..count {
        world.lose_memory(last);
        write(world, last, &format!("boot-{boot}"), 1);
        world.run(25);
    }
    world.meet();
    world.run(10_000);
    assert_eq!(world.digests().len(), 1);
    assert!(world.nodes[0].replica.store().vector().len() >= count);
}

#[test]
fn origins_that_have_stopped_writing_cost_nothing() {
    let mut world = cluster(1, 20);
    let before = overhead(&mut world, 1, 100, 64);
    add_origins(&mut world, 500);
    let after = overhead(&mut world, 1, 100, 64);
    assert!(after <= before + before / 10, "{before} bytes before, {after} after");
    assert!(after / 20 / 10 < 120, "{after} bytes for 20 nodes in 10 s");
    assert_eq!(world.streams, 0);
}

#[test]
fn late_and_reordered_broadcasts_are_not_repaired() {
    for (nodes, pause_ms) in [(12, 8), (12, 400), (72, 50)] {
        let mut world = cluster(2, nodes);
        world.lateness_ms = 1_200;
        let overhead = overhead(&mut world, nodes, pause_ms, 1_000);
        assert_eq!((world.bytes_by_type.get(&BATCH), world.streams), (None, 0));
        assert!(overhead / nodes / 10 < 1_000, "{overhead} bytes for {nodes} nodes in 10 s");
        assert!(world.run_until_equal(1_300).is_some());
    }
}

#[test]
fn a_lost_broadcast_is_repaired_within_seconds_among_many_origins() {
    for seed in 0..5 {
        let mut world = cluster(seed, 10);
        add_origins(&mut world, 200);
        world.is_silent = |_, to| to == 3;
        write(&mut world, 0, "lost", 1);
        world.is_silent = |_, _| false;
        assert!(world.run_until_equal(3_000).is_some(), "seed {seed}");
    }
}

#[test]
fn a_lost_broadcast_is_repaired_while_its_origin_keeps_writing() {
    let mut world = cluster(3, 10);
    for number in 0..100 {
        world.is_silent = if number == 20 { |_, to| to == 3 } else { |_, _| false };
        write(&mut world, 0, &format!("k{number}"), 1);
        world.is_silent = |_, _| false;
        world.run(50);
    }
    assert!(world.get(3, "k20").is_some());
}

#[test]
fn writes_that_were_not_broadcast_are_fetched_without_waiting() {
    for seed in 0..5 {
        let mut world = cluster(seed, 30);
        let written = world.set(0, "key", "value");
        world.nodes[0].replica.set_last_unbroadcast(written.number);
        assert!(world.run_until_equal(1_400).is_some(), "seed {seed}");
    }
}

#[test]
fn an_ack_request_is_answered_once_when_the_write_arrives() {
    let mut world = cluster(4, 5);
    world.lateness_ms = 500;
    write(&mut world, 0, "key", 1);
    world.keep_mail = true;
    while world.nodes[0].replica.count_acks(1) < 4 {
        assert!(world.now_ms < 3_600);
        let now = world.now(0);
        world.nodes[0].replica.request_missing_acks(now, 1);
        world.run(10);
    }
    world.run(100);
    let count = |kind| world.kept.iter().filter(|message| message[1] == kind).count();
    assert!(count(8) <= 4 && count(9) == count(8), "{} requests, {} acks", count(8), count(9));
}

#[test]
fn only_overdue_writes_count_as_unacknowledged() {
    let mut world = cluster(6, 3);
    for number in 0..500 {
        write(&mut world, 0, &format!("k{number}"), 1);
        world.run(20);
        assert_eq!(world.nodes[0].replica.count_overdue_writes(), 0);
    }
    world.run(3_000);
    world.nodes[0].side = 1;
    write(&mut world, 0, "alone", 1);
    world.run(3_000);
    assert_eq!(world.nodes[0].replica.count_overdue_writes(), 1);
}
