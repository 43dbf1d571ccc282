//! What goes to a disk and comes back.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_store::saved::writer;
use kv_store::{Changes, Limits, Origin, SetOptions, Store, snapshot};

use crate::world::{EPOCH_MS, World, name};

/// What a disk holds after all changes so far.
#[derive(Default)]
struct Disk {
    records: BTreeMap<Bytes, Bytes>,
    known: Bytes,
}

impl Disk {
    fn write(&mut self, changes: Changes) {
        for (key, record) in changes.keys {
            match record {
                Some(record) => self.records.insert(key, record),
                None => self.records.remove(&key),
            };
        }
        self.known = changes.known;
    }

    fn read(&self, generation: Option<u64>) -> Store {
        let records = self.records.values().cloned();
        let mut own = writer(&self.known).unwrap();
        own.generation = generation.unwrap_or(own.generation);
        Store::restore(&self.known, records, own, Limits::default(), [7; 16]).unwrap()
    }
}

#[test]
fn a_store_comes_back_as_it_was_and_goes_on() {
    let mut world = World::new(1, 2);
    let mut disk = Disk::default();
    world.nodes[0].replica.store_mut().keep_changes();
    for round in 0..50 {
        world.set(0, &format!("k{}", round % 7), &round.to_string());
        world.add(1, &format!("c{}", round % 5), round).unwrap();
        world.delete(0, &format!("k{}", round % 3));
        world.run(300);
        disk.write(world.nodes[0].replica.store_mut().take_changes().unwrap());
    }
    assert_eq!(world.nodes[0].replica.store_mut().take_changes(), None);
    let now = world.now(0);
    let before = world.nodes[0].replica.store();
    let mut after = disk.read(None);
    after.pass_time(now);
    assert_eq!((after.digest(), after.len()), (before.digest(), before.len()));
    assert_eq!((after.vector(), after.last_write()), (before.vector(), before.last_write()));
    let written = after.set(now, b"k", b"v", SetOptions::default()).unwrap();
    assert_eq!(written.number, before.last_write() + 1);
}

#[test]
fn who_may_have_forgotten_writes_gets_them_back_and_writes_in_a_new_incarnation() {
    let mut world = World::new(2, 3);
    let mut disk = Disk::default();
    world.nodes[0].replica.store_mut().keep_changes();
    world.set(0, "saved", "v");
    disk.write(world.nodes[0].replica.store_mut().take_changes().unwrap());
    world.set(0, "lost", "v");
    world.run_until_equal(5_000).unwrap();
    let store = disk.read(Some(1));
    assert_eq!(store.own().name[..], name(0)[..]);
    *world.nodes[0].replica.store_mut() = store;
    world.set(0, "new", "v");
    world.run_until_equal(5_000).unwrap();
    for node in 0..3 {
        let values = ["saved", "lost", "new"].map(|key| world.get(node, key));
        assert!(values.iter().all(Option::is_some), "node {node}: {values:?}");
    }
}

#[test]
fn a_key_that_was_forgotten_leaves_the_disk() {
    let mut world = World::new(3, 1);
    world.set_tombstone_time(60_000);
    let mut disk = Disk::default();
    world.nodes[0].replica.store_mut().keep_changes();
    world.set(0, "k", "v");
    disk.write(world.nodes[0].replica.store_mut().take_changes().unwrap());
    world.delete(0, "k").unwrap();
    world.run(120_000);
    disk.write(world.nodes[0].replica.store_mut().take_changes().unwrap());
    assert!(disk.records.is_empty());
}

/// Release 0.1.5 wrote this snapshot after it had retired forty writers. Each had set one key, and `k0` was then deleted.
#[test]
fn a_released_snapshot_with_a_ledger_is_restored() {
    let saved = read_snapshot("0.1.5");
    let own = Origin { name: (*b"reader").into(), generation: 1 };
    let store = snapshot::decode(&saved, "flags", own, Limits::default(), [1; 16]).unwrap();
    assert_eq!((store.retired_writers(), store.len()), (40, 40));
    let values = ["k0", "k39", "sum"].map(|key| store.get(key.as_bytes()));
    assert_eq!(values, [None, Some("v".into()), Some("7".into())]);
}

#[test]
fn an_idle_store_saves_its_ages_so_that_crashes_do_not_keep_a_value_for_ever() {
    let (mut world, mut disk) = (World::new(4, 1), Disk::default());
    world.nodes[0].replica.store_mut().keep_changes();
    world.set_until(0, "k", &"v".repeat(1_000), Some(world.now(0).wall_ms + 25 * 60_000));
    for (generation, is_kept) in [(1, true), (2, true), (3, false)] {
        for _ in 0..12 {
            world.nodes[0]
                .replica
                .store_mut()
                .take_changes()
                .into_iter()
                .for_each(|it| disk.write(it));
            world.run(60_000);
        }
        world.restart(0, |_, _| disk.read(Some(generation)));
        world.nodes[0].replica.store_mut().keep_changes();
        assert_eq!(disk.records[&b"k"[..]].len() > 1_000, is_kept, "run {generation}");
    }
}

#[test]
fn a_snapshot_of_format_3_is_restored_with_its_ages() {
    check_ages("format-3");
}

/// Release 0.1.7 wrote this snapshot while it knew a member of 0.1.6, and therefore stripped no further value.
#[test]
fn a_released_snapshot_is_restored_without_its_list_of_old_members() {
    let has_list = |saved: &[u8]| saved.windows(4).any(|window| window == b"old!");
    assert!(has_list(&read_snapshot("0.1.7")));
    let world = check_ages("0.1.7");
    assert!(!has_list(&snapshot::encode(world.store(0), "flags")));
}

/// Builds the history behind the snapshot of format 4, which node 0 takes at its end.
///
/// Node 0 has deleted a write that it had received beyond a gap, and has extended a session that node 1 has deleted.
fn history_of_format_4() -> World {
    let mut world = World::new(6, 2);
    world.set_tombstone_budget(0);
    world.set_until(0, "session", "v", Some(EPOCH_MS + 3_600_000));
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 1]);
    let lost = world.delete(1, "session").unwrap().number;
    world.set(1, "k", "old");
    let now = world.now(0);
    for news in world.nodes[1].replica.store_mut().news(lost, usize::MAX) {
        world.nodes[0].replica.receive(now, &news).unwrap();
    }
    world.set(0, "k", "new");
    world.delete(0, "k").unwrap();
    world.nodes[0].replica.store_mut().expire(now, b"session", None).unwrap();
    world.run(5_000);
    world
}

#[test]
fn a_snapshot_of_format_4_is_restored_with_its_gaps_and_its_replaced_expiries() {
    let mut world = history_of_format_4();
    world.restore(0, &read_snapshot("format-4"));
    assert_eq!(world.store(0).len(), 1);
    let now = world.now(0);
    for news in world.nodes[1].replica.store_mut().news(0, usize::MAX) {
        world.nodes[0].replica.receive(now, &news).unwrap();
    }
    assert_eq!(world.get(0, "k"), None);
    world.reunite();
    world.run(5_000);
    assert_eq!([0, 1].map(|node| world.store(node).len()), [0, 0]);
}

fn read_snapshot(file: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/snapshots/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Restores a snapshot that has a live key, a stripped value, and a value that expired 40 s of running time earlier. Runs
/// the store until it has stripped that value too.
fn check_ages(file: &str) -> World {
    let saved = read_snapshot(file);
    let mut world = World::new(5, 1);
    world.run(100_000);
    world.restart(0, |own, seed| {
        snapshot::decode(&saved, "flags", own, Limits::default(), seed).unwrap()
    });
    for (pause_ms, expected) in [(19_000, [true, false, true]), (2_000, [true, false, false])] {
        world.run(pause_ms);
        let has_bytes = |key: &str| world.store(0).describe(key.as_bytes())[0].contains("1 bytes");
        assert_eq!(["kept", "stripped", "expired"].map(has_bytes), expected);
    }
    world
}
