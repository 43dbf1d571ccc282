//! The self-check finds differences that the version vectors do not show, and raises no false alarm.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_store::{Limits, Origin, SetOptions, Store};

use crate::convergence::{is_whole, seeds};
use crate::world::{EPOCH_MS, MINUTE, World};

const CHECK_REQUEST: u8 = 12;
const DIGESTS: u8 = 13;
const REPAIR_PAGE: u8 = 15;

/// The records of a node's disk, by key.
type Records = BTreeMap<Bytes, Option<Bytes>>;

/// Creates a cluster whose last node has written `keys` keys, and records them for its disk.
fn filled_world(seed: u64, nodes: usize, keys: usize) -> World {
    let mut world = World::new(seed, nodes);
    world.nodes[nodes - 1].replica.store_mut().keep_changes();
    for key in 0..keys {
        world.set(nodes - 1, &format!("key-{key}"), "value");
    }
    world.run_until_equal(MINUTE).unwrap();
    world
}

/// Restarts the last node from its disk, on which `damage` has changed the records but not the version vector.
fn damage_disk(world: &mut World, damage: impl FnOnce(&mut Records)) {
    let node = world.nodes.len() - 1;
    let changes = world.nodes[node].replica.store_mut().take_changes().unwrap();
    let mut records = Records::from_iter(changes.keys);
    damage(&mut records);
    world.restart(node, |own, seed| {
        Store::restore(
            &changes.known,
            records.into_values().flatten(),
            own,
            Limits::default(),
            seed,
        )
        .unwrap()
    });
    world.meet();
}

/// Returns the record of `key-7` with a part replaced by other bytes of the same length.
fn altered(records: &Records, old: &[u8], new: &[u8]) -> Option<Bytes> {
    let mut record = records[&b"key-7"[..]].clone().unwrap().to_vec();
    let at = record.windows(old.len()).position(|part| part == old).unwrap();
    record[at..at + old.len()].copy_from_slice(new);
    Some(record.into())
}

/// Applies damage at one of ten members, and expects a key to have the given value everywhere within two minutes.
fn assert_repaired(key: &str, value: &str, damage: impl Fn(&mut Records)) {
    let keys = if is_whole() { 100_000 } else { 2_000 };
    for seed in seeds().step_by(8) {
        let mut world = filled_world(seed, 10, keys);
        damage_disk(&mut world, &damage);
        let differing = |world: &World| {
            (0..10).filter(|&node| world.get(node, key).as_deref() != Some(value)).count()
        };
        let (differed, began_ms) = (differing(&world), world.now_ms);
        assert!(differed > 0);
        while differing(&world) > 0 {
            assert!(world.now_ms - began_ms < 2 * MINUTE, "seed {seed}: the copies still differ");
            world.run(1_000);
        }
        println!("seed {seed}: {key} is equal after {} s", (world.now_ms - began_ms) / 1_000);
        assert_eq!(world.repairs(), differed as u64, "seed {seed}");
        assert_eq!(world.digests().len(), 1, "seed {seed}");
        // A repair transfers one bucket of 1 024 in each direction, and not the whole store.
        assert!(world.bytes_by_type[&REPAIR_PAGE] < 10 * keys, "seed {seed}");
    }
}

#[test]
fn a_key_that_one_member_has_lost_comes_back() {
    assert_repaired("key-7", "value", |records| drop(records.remove(&b"key-7"[..])));
}

#[test]
fn a_key_that_only_one_member_has_reaches_all_because_absence_deletes_nothing() {
    assert_repaired("new-7", "value", |records| {
        records.insert("new-7".into(), altered(records, b"key-7", b"new-7"));
    });
}

#[test]
fn of_two_values_with_the_same_timestamp_the_greater_one_wins_everywhere() {
    for (damaged, winner) in [("vaLue", "value"), ("wrong", "wrong")] {
        assert_repaired("key-7", winner, |records| {
            records.insert("key-7".into(), altered(records, b"value", damaged.as_bytes()));
        });
    }
}

#[test]
fn a_member_that_has_lost_a_delete_gets_the_tombstone_and_revives_nothing() {
    let mut world = filled_world(1, 3, 100);
    let old = world.nodes[2].replica.store_mut().take_changes().unwrap().keys;
    world.delete(0, "key-7");
    world.run_until_equal(MINUTE).unwrap();
    damage_disk(&mut world, |records| records.extend(old));
    assert!(world.get(2, "key-7").is_some());
    world.run_until_equal(2 * MINUTE).unwrap();
    assert_eq!((world.get(0, "key-7"), world.repairs()), (None, 1));
}

#[test]
fn a_lost_key_comes_back_while_clients_keep_writing() {
    // The scan takes several steps at this size, so writes fall between them.
    let mut world = filled_world(2, 3, 10_000);
    world.expect_broadcasts();
    damage_disk(&mut world, |records| drop(records.remove(&b"key-7"[..])));
    for write in 0..2_400 {
        world.set(write % 2, &format!("key-{}", 10 + write * 7), "newer");
        world.broadcast(write % 2);
        world.run(50);
    }
    assert_eq!((world.get(2, "key-7").as_deref(), world.repairs()), (Some("value"), 1));
}

#[test]
fn a_scan_describes_its_first_moment_although_every_row_changes_between_its_steps() {
    let mut world = filled_world(3, 2, 10_000);
    world.keep_mail = true;
    while !world.kept.iter().any(|message| message[1] == CHECK_REQUEST) {
        world.run(1);
    }
    // The member that asks has fixed the moment, and scans only when the reply has arrived.
    let request = world.kept.iter().find(|message| message[1] == CHECK_REQUEST).unwrap();
    let asking = usize::from(request[8] - b'0');
    world.set_tombstone_budget(0);
    let now = world.now(asking);
    let store = world.nodes[asking].replica.store_mut();
    for key in 0..10_000 {
        store.delete(now, format!("key-{key}").as_bytes()).unwrap();
        store.set(now, format!("new-{key}").as_bytes(), b"", SetOptions::default()).unwrap();
    }
    world.run(5_000);
    let digests = world.kept.iter().filter(|message| message[1] == DIGESTS);
    let counts: Vec<_> = digests.map(|message| message[17]).collect();
    assert_eq!(counts, [1], "one digest of all keys is sent, and it matches");
}

#[test]
fn expiry_under_skewed_clocks_raises_no_alarm() {
    for nodes in [2, 3] {
        let mut world = World::new(4, nodes);
        // Without a budget, each member drops an expired key at once, by its own clock.
        world.set_tombstone_budget(0);
        world.nodes[1].skew_ms = if nodes == 2 { 40_000 } else { 400 };
        for key in 0..3_000 {
            world.set_until(0, &key.to_string(), "v", Some(EPOCH_MS + MINUTE + key * 100));
        }
        world.run(7 * MINUTE);
        assert!(world.bytes_by_type[&DIGESTS] > 400, "checks have run");
        assert_eq!((world.bytes_by_type.get(&REPAIR_PAGE), world.repairs()), (None, 0));
    }
}

#[test]
fn checks_add_less_than_a_twentieth_to_idle_traffic() {
    let mut world = filled_world(5, 5, 10);
    world.bytes_by_type.clear();
    world.run(10 * MINUTE);
    let checks = world.bytes_by_type[&CHECK_REQUEST] + world.bytes_by_type[&DIGESTS];
    let all: usize = world.bytes_by_type.values().sum();
    assert!(checks * 20 < all, "{checks} of {all} bytes");
}

#[test]
fn a_member_that_no_datagram_reaches_is_repaired_too() {
    let mut world = filled_world(6, 2, 100);
    world.is_silent = |_, _| true;
    damage_disk(&mut world, |records| drop(records.remove(&b"key-7"[..])));
    assert!(world.run_until_equal(2 * MINUTE).is_some());
}

#[test]
fn a_damaged_count_or_expiry_is_settled_in_the_same_way_everywhere() {
    let mut world = filled_world(7, 2, 0);
    world.add(1, "key-7", 0x7777).unwrap();
    world.set_until(1, "key-8", "v", Some(EPOCH_MS + 99 * MINUTE));
    world.run_until_equal(MINUTE).unwrap();
    // Another store with the same origin and the same clock makes the same writes with other contents.
    let own: Origin = world.store(1).own().clone();
    let mut twin = Store::new(own, Limits::default(), [1; 16]);
    twin.keep_changes();
    let now = kv_store::Now { wall_ms: EPOCH_MS, steady_ms: 0 };
    twin.add(now, b"key-7", 0x7778).unwrap();
    let options = SetOptions { expires: Some(EPOCH_MS + 98 * MINUTE), is_bound: false };
    twin.set(now, b"key-8", b"v", options).unwrap();
    damage_disk(&mut world, |records| records.extend(twin.take_changes().unwrap().keys));
    world.run(2 * MINUTE);
    for node in 0..2 {
        assert_eq!(world.get(node, "key-7"), Some(0x7778.to_string()));
        assert_eq!(world.store(node).expires(b"key-8"), Some(Some(EPOCH_MS + 99 * MINUTE)));
    }
    assert_eq!(world.repairs(), 2);
}

#[test]
fn a_replica_says_how_long_it_has_not_compared_its_entries() {
    let mut world = filled_world(1, 2, 10);
    world.run(5 * MINUTE);
    assert!(world.nodes[0].replica.uncompared_ms() < MINUTE);
    world.partition(&[0, 1]);
    let checks = world.nodes[0].replica.completed_checks();
    world.run(5 * MINUTE);
    let replica = &world.nodes[0].replica;
    assert!(checks > 5 && replica.completed_checks() == checks);
    assert!((4 * MINUTE..6 * MINUTE).contains(&replica.uncompared_ms()));
}
