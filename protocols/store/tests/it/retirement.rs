//! Long histories: writers come and go, are retired, and return from before their retirement.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_store::{Limits, Listing, Origin, Replica, SetOptions, Store, snapshot};

use crate::convergence::{is_whole, seeds};
use crate::world::{BATCH, DATAGRAM_LEN, EPOCH_MS, MINUTE, World};

const LEDGER_PAGE: u8 = 11;

/// Creates a world whose nodes drop their tombstones after about a minute.
fn forgetful_world(seed: u64, nodes: usize) -> World {
    let mut world = World::new(seed, nodes);
    world.set_tombstone_time(MINUTE);
    world
}

/// Lets a short-lived writer set a key at one node. Returns the writer's message.
fn visit(world: &mut World, node: usize, key: &str) -> Bytes {
    let own = Origin { name: world.rng.next().to_be_bytes().into(), generation: EPOCH_MS };
    let mut visitor = Store::new(own, Limits::default(), [1; 16]);
    let now = world.now(node);
    visitor.set(now, key.as_bytes(), b"v", SetOptions::default()).unwrap();
    let news = visitor.news(0, DATAGRAM_LEN).remove(0);
    world.nodes[node].replica.receive(now, &news).unwrap();
    news
}

/// The values that clients were promised. Only the first writer of a key sets it, so every delete is final.
#[derive(Default)]
struct Model {
    exists: Vec<bool>,
    sums: [i64; 3],
}

impl Model {
    fn write(&mut self, world: &mut World, node: usize) {
        let key = self.exists.len().to_string();
        if world.rng.happens(50) {
            visit(world, node, &key);
        } else {
            // A superseded write is never sent, and leaves a gap at the receivers of the broadcast.
            if world.rng.happens(30) {
                world.set(node, &key, "superseded");
            }
            world.set(node, &key, "v");
        }
        self.exists.push(true);
        for _ in 0..2 {
            let victim = world.rng.index(self.exists.len());
            self.exists[victim] &= world.delete(node, &victim.to_string()).is_none();
        }
        if world.rng.happens(20) {
            let counter = world.rng.index(3);
            world.add(node, &format!("sum{counter}"), 1).unwrap();
            self.sums[counter] += 1;
        }
        world.broadcast(node);
    }

    fn check(&self, world: &World, seed: u64) {
        for node in 0..world.nodes.len() {
            for (key, &exists) in self.exists.iter().enumerate() {
                assert_eq!(
                    world.get(node, &key.to_string()).as_deref(),
                    exists.then_some("v"),
                    "seed {seed}: key {key} at {node}"
                );
            }
            for (counter, sum) in self.sums.iter().enumerate() {
                assert_eq!(
                    world.get(node, &format!("sum{counter}")),
                    Some(sum.to_string()),
                    "seed {seed}"
                );
            }
            let own = world.store(node);
            assert!(own.vector() == world.store(0).vector(), "seed {seed}: the vectors differ");
            assert_eq!(own.retired_writers(), world.store(0).retired_writers(), "seed {seed}");
            assert_eq!(Listing::default().page(own, b"", b"", 100_000).len(), own.len());
        }
    }
}

fn run_history(seed: u64, rounds: usize) {
    let mut world = forgetful_world(seed, 4);
    let mut model = Model::default();
    let mut backups = Vec::new();
    for _ in 0..rounds {
        for node in 0..4 {
            world.nodes[node].side = world.rng.below(5).saturating_sub(2);
        }
        world.loss = world.rng.below(20);
        world.meet();
        for _ in 0..50 {
            let node = world.rng.index(4);
            if world.rng.happens(50) {
                let saved = snapshot::encode(world.store(node), "");
                world.restore(node, &saved);
            }
            model.write(&mut world, node);
            let pause = world.rng.below(200);
            world.run(pause);
        }
        backups.push(snapshot::encode(world.store(3), ""));
        let pause = [0, 2 * MINUTE, 3 * MINUTE, 12 * MINUTE][world.rng.index(4)];
        world.run(pause);
    }
    world.loss = 0;
    world.nodes.iter_mut().for_each(|node| node.side = 0);
    world.meet();
    world.run(4 * MINUTE);
    model.check(&world, seed);
    assert!(world.store(0).retired_writers() > 30 * rounds, "seed {seed}");
    assert_eq!(world.store(0).deleted(), 0, "seed {seed}");

    world.lose_memory(2);
    let backup = world.rng.index(rounds);
    world.restore(3, &backups[backup]);
    model.write(&mut world, 3);
    world.run(30_000);
    model.check(&world, seed);
}

#[test]
fn no_write_is_lost_and_no_key_revives_under_restarts_partitions_and_late_returns() {
    seeds().step_by(8).for_each(|seed| run_history(seed, 8));
    if is_whole() {
        run_history(1, 100);
    }
}

#[test]
fn no_key_revives_when_several_sides_merge_their_ledgers_at_once() {
    for seed in seeds() {
        let mut world = forgetful_world(seed, 4);
        // Only two nodes receive each key. One of them deletes the key after they have parted.
        world.partition(&[0, 0, 1, 1]);
        (0..4).for_each(|node| drop(visit(&mut world, node, &format!("deleted-{node}"))));
        world.run(5_000);
        world.partition(&[0, 1, 2, 3]);
        for node in 0..4 {
            world.delete(node, &format!("deleted-{node}")).unwrap();
            (0..40).for_each(|key| drop(visit(&mut world, node, &format!("kept-{node}-{key}"))));
        }
        world.run(3 * MINUTE);
        for store in (0..4).map(|node| world.store(node)) {
            assert_eq!((store.deleted(), store.retired_writers()), (0, 42));
        }

        world.loss = world.rng.below(20);
        world.reunite();
        world.run(MINUTE);
        assert_eq!([0, 1, 2, 3].map(|node| world.store(node).len()), [160; 4], "seed {seed}");
    }
}

#[test]
fn no_key_revives_when_its_writer_is_retired_during_a_slow_transfer() {
    let mut world = forgetful_world(3, 3);
    world.partition(&[0, 0, 2]);
    visit(&mut world, 0, "deleted");
    world.run(5_000);
    world.partition(&[0, 1, 2]);
    world.delete(0, "deleted").unwrap();
    world.run(2 * MINUTE);
    (0..40).for_each(|key| drop(visit(&mut world, 0, &format!("visited-{key}"))));
    for key in 0..1_000 {
        world.set(0, &key.to_string(), &"v".repeat(1_000));
    }

    world.bandwidth = Some(5);
    world.partition(&[0, 1, 0]);
    world.run(150_000);
    assert_eq!([0, 2].map(|node| world.store(node).retired_writers()), [41, 0]);
    let deleter = world.store(0).own().id();
    while world.store(2).vector().get(deleter) == 0 {
        assert!(world.now_ms < 10 * MINUTE, "the fetch does not end");
        world.run(5);
    }

    // Before node 2 can fetch a second time, it meets the node that has missed the delete.
    world.bandwidth = None;
    world.partition(&[0, 1, 1]);
    world.run(MINUTE);
    world.reunite();
    world.run(2 * MINUTE);
    assert_eq!([0, 1, 2].map(|node| world.get(node, "deleted")), [None, None, None]);
}

/// Two nodes that have retired the writers of 100 keys, while a third node was down. Only that node has the key `0`.
fn retired_world() -> (World, Bytes) {
    let mut world = forgetful_world(3, 3);
    world.nodes[1].replica.store_mut().keep_changes();
    let deleted = visit(&mut world, 0, "0");
    world.run(5_000);
    world.nodes[2].is_up = false;
    world.meet();
    world.delete(1, "0");
    (1..=100).for_each(|key| drop(visit(&mut world, 0, &key.to_string())));
    world.run(13 * MINUTE);
    assert_eq!(world.store(1).retired_writers(), 101);
    (world, deleted)
}

#[test]
fn a_late_node_drops_deleted_keys_and_keeps_its_own_writes() {
    let (mut world, _) = retired_world();
    world.set(2, "own", "v");
    world.nodes[2].is_up = true;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!((world.get(2, "0"), world.store(2).len()), (None, 101));
}

#[test]
fn a_restored_disk_still_refuses_the_deleted_write_of_a_retired_writer() {
    let (mut world, deleted) = retired_world();
    let changes = world.nodes[1].replica.store_mut().take_changes().unwrap();
    assert!(changes.known.len() < 200, "every commit repeats these bytes");
    let records = BTreeMap::from_iter(changes.keys).into_values().flatten();
    let own = world.store(1).own().clone();
    let restored = Store::restore(&changes.known, records, own, Limits::default(), [1; 16]);
    let mut replica = Replica::new(restored.unwrap(), [1; 16]);
    replica.receive(world.now(1), &deleted).unwrap();
    assert_eq!(replica.store().digest(), world.store(1).digest());
}

#[test]
fn loading_and_the_handoff_include_the_keys_of_retired_writers() {
    let mut world = forgetful_world(3, 2);
    (0..5_000).for_each(|key| drop(visit(&mut world, 0, &(key % 100).to_string())));
    world.run(3 * MINUTE);
    assert_eq!(world.store(1).retired_writers(), 5_000);
    world.lose_memory(1);
    world.meet();
    let now = world.now(0);
    world.nodes[0].replica.start_handoff();
    world.nodes[0].replica.request_statuses(now);
    let are_done = |world: &World| {
        [world.nodes[0].replica.is_handed_off(), world.nodes[1].replica.has_synced()]
    };
    for _ in 0..3_000 {
        world.run(1);
        assert!(are_done(&world) == [false; 2] || world.store(1).len() == 100);
    }
    assert_eq!(are_done(&world), [true; 2]);
}

#[test]
fn a_long_ledger_is_loaded_over_a_slow_link_without_repetition() {
    const WRITERS: usize = 20_000;
    const BYTES_PER_MS: u64 = 16;
    let mut world = forgetful_world(3, 2);
    world.nodes[1].is_up = false;
    world.meet();
    (0..WRITERS).for_each(|_| drop(visit(&mut world, 0, "key")));
    world.run(3 * MINUTE);
    assert_eq!(world.store(0).retired_writers(), WRITERS);
    // A node that holds a write also needs the list of current writes, which names every retired writer again.
    world.lose_memory(1);
    world.set(1, "own", "v");
    world.nodes[1].is_up = true;
    world.bandwidth = Some(BYTES_PER_MS);
    world.meet();
    let before = world.bytes_sent;
    world.run(40_000);
    assert!(world.nodes[1].replica.has_synced() && !world.nodes[1].replica.is_incomplete());
    assert_eq!((world.store(1).len(), world.store(1).retired_writers()), (2, WRITERS));
    assert!(world.bytes_sent - before < 22 * WRITERS, "{} bytes", world.bytes_sent - before);
}

#[test]
fn meetings_fetches_and_further_retirements_do_not_repeat_the_history() {
    let (mut world, _) = retired_world();
    let before = world.bytes_sent;
    let now = world.now(0);
    world.set(0, "new", "v");
    world.nodes[0].replica.request_statuses(now);
    world.run_until_equal(2_000).unwrap();
    assert!(world.bytes_sent - before < 900, "{} bytes", world.bytes_sent - before);

    (0..40).for_each(|_| drop(visit(&mut world, 0, "new")));
    world.run(5_000);
    world.bytes_by_type.clear();
    world.run(3 * MINUTE);
    assert_eq!(world.store(1).retired_writers(), 141);
    let fetched = world.bytes_by_type[&BATCH] + world.bytes_by_type[&LEDGER_PAGE];
    assert!(fetched < 900, "{fetched} bytes");
}

#[test]
fn a_write_fails_while_a_member_has_no_room_for_its_writer() {
    const WRITERS_MAX: usize = 131_072;
    let mut world = forgetful_world(3, 2);
    world.run(2_000);
    (1..WRITERS_MAX).for_each(|_| drop(visit(&mut world, 0, "key")));
    assert!(world.add(0, "sum", 1).is_err() && world.store(0).has_too_many_writers());
    world.nodes[1].is_up = false;
    world.meet();
    world.run(2_000);
    assert_eq!(world.add(0, "sum", 1), Ok(1));
}

#[test]
fn a_late_node_learns_of_a_delete_whose_writer_has_left_no_item() {
    let mut world = forgetful_world(3, 3);
    world.set(0, "deleted", "v");
    world.run(5_000);
    world.nodes[2].is_up = false;
    world.delete(1, "deleted");
    world.meet();
    world.run(10_000);
    world.nodes[1].is_up = false;
    world.meet();
    world.run(12 * MINUTE);
    (0..40).for_each(|_| drop(visit(&mut world, 0, "kept")));
    world.set(0, "kept", "v");
    world.run(3 * MINUTE);
    assert_eq!(world.store(0).retired_writers(), 41);
    world.nodes[2].is_up = true;
    world.meet();
    world.run(5_000);
    assert_eq!((world.get(2, "deleted"), world.store(2).len()), (None, 1));
}

#[test]
fn a_late_node_drops_deleted_keys_that_the_others_had_received_beyond_a_gap() {
    // The list of current writes takes several messages if there are many gaps and many keys.
    for (writers, keys) in [(1, 1), (3, 1_000)] {
        let mut world = forgetful_world(3, writers + 1);
        let key = |writer, index| format!("{writer}-{index}");
        for writer in 1..=writers {
            for index in 0..keys {
                // The first write is never broadcast, and the partition begins before node 0 can fetch it.
                world.nodes[writer].told = world.set(writer, &writer.to_string(), "v").number;
                world.set(writer, &key(writer, index), "v");
                world.set(writer, &format!("kept-{}", key(writer, index)), "v");
                let told = world.nodes[writer].told;
                let now = world.now(0);
                for news in world.nodes[writer].replica.store_mut().news(told, DATAGRAM_LEN) {
                    world.nodes[0].replica.receive(now, &news).unwrap();
                }
                // The new value supersedes the write, so the tombstone no longer refers to that write.
                world.set(0, &key(writer, index), "newer");
                world.delete(0, &key(writer, index));
            }
        }
        world.nodes[0].side = 1;
        world.meet();
        world.run(12 * MINUTE);
        assert_eq!(world.store(0).deleted(), 0);

        world.nodes[0].side = 0;
        world.meet();
        assert!(world.run_until_equal(MINUTE).is_some(), "{}", world.differences());
        assert_eq!(world.store(0).len(), writers * (keys + 1));
    }
}
