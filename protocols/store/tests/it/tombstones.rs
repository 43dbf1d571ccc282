//! How long tombstones stay, how much memory they take, and what happens when they have gone.

use kv_store::{
    CollectionKind, Element, ElementUpdate, FullPolicy, Limits, SetOptions, Store,
    TOMBSTONE_TIME_MS, snapshot,
};

use crate::world::{DATAGRAM_LEN, EPOCH_MS, MINUTE, World};

const HOUR: u64 = 60 * MINUTE;

fn set_and_delete(world: &mut World, node: usize, keys: std::ops::Range<u32>) {
    for key in keys {
        world.set(node, &format!("deleted-{key}"), "v");
        world.delete(node, &format!("deleted-{key}")).unwrap();
    }
}

fn with_limits(world: &mut World, limits: Limits) {
    for node in 0..world.nodes.len() {
        world.restart(node, |own, seed| Store::new(own, limits, seed));
    }
    world.meet();
}

#[test]
fn tombstones_outlast_the_tombstone_time_and_then_free_all_their_memory() {
    let mut world = World::new(9, 3);
    world.set_tombstone_time(8 * MINUTE);
    set_and_delete(&mut world, 0, 0..3_000);
    world.run(9 * MINUTE);
    assert!((0..3).all(|node| world.store(node).deleted() == 3_000));
    world.run(10_000);
    for store in (0..3).map(|node| world.store(node)) {
        assert_eq!((store.deleted(), store.bytes(), store.tombstone_bytes()), (0, 0, 0));
        assert_eq!(store.covered_time_ms(), 8 * MINUTE);
    }
}

#[test]
fn a_tombstone_beyond_a_gap_stays_until_its_own_gap_closes() {
    let mut world = World::new(4, 3);
    world.set_tombstone_time(MINUTE);
    world.partition(&[0, 1, 2]);
    for (writer, keys) in [(1, 0..300), (2, 300..500)] {
        // Node 0 receives the broadcasts of the deletes, but not the write before them.
        let missed = world.set(writer, &format!("missed-{writer}"), "v").number;
        set_and_delete(&mut world, writer, keys);
        let now = world.now(0);
        for news in world.nodes[writer].replica.store_mut().news(missed, DATAGRAM_LEN) {
            world.nodes[0].replica.receive(now, &news).unwrap();
        }
        world.run(1_000);
    }
    world.run(3 * MINUTE);
    assert_eq!(world.store(0).deleted(), 500);

    // The older tombstones still wait for node 1, and must not hold up the newer ones.
    world.partition(&[0, 1, 0]);
    world.run(MINUTE);
    assert_eq!(world.store(0).deleted(), 300);
    world.reunite();
    world.run(3 * MINUTE);
    assert!((0..3).all(|node| world.store(node).tombstone_bytes() == 0));
}

#[test]
fn by_default_a_delete_wins_after_a_partition_of_a_day() {
    let mut world = World::new(1, 2);
    world.partition(&[0, 1]);
    world.set(1, "session", "older");
    world.run(1_000);
    world.set(0, "session", "newer");
    world.delete(0, "session");
    world.run(24 * HOUR);
    world.reunite();
    world.run(5_000);
    assert_eq!([0, 1].map(|node| world.get(node, "session")), [None, None]);
}

#[test]
fn neither_a_restart_nor_a_wrong_clock_changes_the_time() {
    let mut world = World::new(2, 1);
    world.set_tombstone_time(8 * MINUTE);
    set_and_delete(&mut world, 0, 0..1);
    world.run(8 * MINUTE);
    world.nodes[0].skew_ms = 1_000 * HOUR.cast_signed();
    world.restore(0, &snapshot::encode(world.store(0), ""));
    world.run(MINUTE);
    assert_eq!(world.store(0).deleted(), 1);
    world.run(5_000);
    assert_eq!(world.store(0).deleted(), 0);
}

#[test]
fn a_tombstone_from_the_future_survives_a_second_jump_of_the_clock() {
    let mut world = World::new(2, 1);
    world.set_tombstone_time(MINUTE);
    world.nodes[0].skew_ms = HOUR.cast_signed();
    set_and_delete(&mut world, 0, 0..1);
    for (skew_ms, span_ms) in [(0, 5 * MINUTE), (HOUR, MINUTE)] {
        world.nodes[0].skew_ms = skew_ms.cast_signed();
        world.run(span_ms);
    }
    assert_eq!(world.store(0).deleted(), 1);
}

#[test]
fn tombstones_stay_within_their_budget_and_take_no_room_from_live_keys() {
    let mut world = World::new(3, 1);
    with_limits(&mut world, Limits { bytes_max: 800_000, when_full: FullPolicy::Refuse });
    // No timer runs during the burst.
    set_and_delete(&mut world, 0, 0..50_000);
    assert!((99_000..100_200).contains(&world.store(0).tombstone_bytes()));
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    let fits =
        |key: &u32| store.set(now, &key.to_be_bytes(), &[0; 908], SetOptions::default()).is_ok();
    assert_eq!((0..1_000).filter(fits).count(), 800, "each key counts 1 000 bytes");
    assert!(store.delete_unseen(now, b"unknown").is_ok(), "a full store takes deletes");
}

#[test]
fn the_covered_time_falls_when_the_budget_is_short_and_survives_restarts_and_loads() {
    let mut world = World::new(4, 2);
    world.set_tombstone_budget(100 * 147);
    assert_eq!(world.store(0).covered_time_ms(), TOMBSTONE_TIME_MS);
    for key in 100..400 {
        set_and_delete(&mut world, 0, key..key + 1);
        world.run(1_000);
    }
    let is_about_100_s =
        |world: &World, node| (100_000..110_000).contains(&world.store(node).covered_time_ms());
    assert!(is_about_100_s(&world, 0), "{}", world.store(0).covered_time_ms());
    world.restore(0, &snapshot::encode(world.store(0), ""));
    world.lose_memory(1);
    world.meet();
    world.run(2_000);
    assert!(is_about_100_s(&world, 0) && is_about_100_s(&world, 1));
}

#[test]
fn short_lived_keys_stay_within_the_budget_and_push_out_no_delete() {
    let mut world = World::new(5, 2);
    with_limits(&mut world, Limits { bytes_max: 800_000, when_full: FullPolicy::Evict });
    set_and_delete(&mut world, 0, 0..100);
    for key in 0..20_000 {
        world.set_until(0, &key.to_string(), "v", Some(EPOCH_MS + world.now_ms + 500));
        world.run(1);
        assert!(world.store(0).bytes().max(world.store(1).bytes()) < 800_000);
    }
    for store in [0, 1].map(|node| world.store(node)) {
        assert!(store.plain(b"deleted-0").is_some(), "the oldest tombstone is still there");
        // One of the dropped keys could have replaced a tombstone.
        assert!(store.covered_time_ms() < 5_000);
    }
}

#[test]
fn a_flood_of_one_kind_of_tombstones_takes_the_free_room_but_no_other_share() {
    // Each way to end a key has the number of its share.
    let ways =
        [("delete", 0), ("remove fields", 0), ("evict", 1), ("evict fields", 1), ("expire", 2)];
    let end_key = |world: &mut World, way: &str, key: &[u8]| {
        let now = world.now(0);
        let store = world.nodes[0].replica.store_mut();
        let field = Element { kind: CollectionKind::Hash, key, name: b"f" };
        if way.ends_with("fields") {
            store.change_element(now, &field, ElementUpdate::Put(b"v"), None).unwrap();
        } else {
            store.set(now, key, b"v", SetOptions::default()).unwrap();
        }
        match way {
            "delete" => _ = store.delete(now, key),
            "remove fields" => store.remove_elements(now, key),
            "evict" => _ = store.evict(now, key),
            "evict fields" => store.evict_elements(now, key),
            _ => _ = store.expire(now, key, Some(now.wall_ms + 1)),
        }
        world.broadcast(0);
        world.run(5);
    };
    for (way, share) in ways {
        for (flood, flooded_share) in ways {
            let mut world = World::new(1, 2);
            world.set_tombstone_budget(20_000);
            end_key(&mut world, way, b"oldest");
            (0..300_u32).for_each(|key| end_key(&mut world, flood, &key.to_be_bytes()));
            world.run(2_000);
            for store in [0, 1].map(|node| world.store(node)) {
                let field = Element { kind: CollectionKind::Hash, key: b"oldest", name: b"f" };
                let is_kept =
                    store.describe(b"oldest").len() + store.describe_element(&field).len() > 0;
                assert_eq!(is_kept, share != flooded_share, "{way} beside {flood}");
                assert!((19_500..=20_000).contains(&store.tombstone_bytes()));
            }
        }
    }
}

#[test]
fn a_wrong_clock_that_drops_expiring_keys_deletes_none_at_other_members() {
    let mut world = World::new(6, 3);
    world.set_tombstone_budget(0);
    for key in 0..100 {
        world.set_until(0, &key.to_string(), "session", Some(EPOCH_MS + HOUR));
    }
    world.set(0, "deleted", "v");
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 0, 1]);
    world.nodes[2].skew_ms = 2 * HOUR.cast_signed();
    // The tombstone of this delete goes too, so the others must compare their keys with those of node 2.
    world.delete(2, "deleted").unwrap();
    world.run(MINUTE);
    assert_eq!(world.store(2).bytes(), 0);
    world.nodes[2].skew_ms = 0;
    world.restore(2, &snapshot::encode(world.store(2), ""));
    world.reunite();
    world.run(5_000);
    assert_eq!([0, 1].map(|node| world.store(node).len()), [100; 2]);
    world.run_until_equal(2 * MINUTE).unwrap();
    assert_eq!((world.store(2).len(), world.repairs()), (100, 100));
}

#[test]
fn a_member_that_was_cut_off_in_its_first_load_drops_keys_whose_tombstones_are_gone() {
    let mut world = World::new(7, 2);
    world.set_tombstone_time(MINUTE);
    world.partition(&[0, 1]);
    // The first write is superseded, so the vector of the loading member stays empty.
    for key in (0..1_000).chain([0]) {
        world.set(0, &key.to_string(), &"v".repeat(1_000));
    }
    world.reunite();
    while world.store(1).is_empty() {
        world.run(1);
    }
    world.partition(&[0, 1]);
    assert!(world.store(1).vector().is_empty());
    (0..1_000).for_each(|key| _ = world.delete(0, &key.to_string()));
    world.run(2 * MINUTE);
    world.reunite();
    world.run(5_000);
    assert_eq!((world.store(1).len(), world.repairs()), (0, 0));
}

#[test]
fn a_member_on_a_slow_link_catches_up_while_the_floor_keeps_rising_and_sees_no_key_vanish() {
    let mut world = World::new(8, 2);
    world.set_tombstone_budget(0);
    for key in 0..5_000 {
        world.set(0, &key.to_string(), "v");
    }
    world.run_until_equal(5_000).unwrap();
    world.bandwidth = Some(20);
    let deleted = world.delete(0, "0").unwrap();
    for step in 1..1_000 {
        set_and_delete(&mut world, 0, step..step + 1);
        world.set(0, &step.to_string(), "overwritten");
        world.run(10);
        assert!(world.store(1).len() >= 4_999);
    }
    assert_eq!((world.get(1, "0"), world.nodes[0].replica.count_acks(deleted.number)), (None, 1));
}

#[test]
fn a_full_member_makes_room_by_deletes_whose_tombstones_are_gone() {
    let mut world = World::new(9, 2);
    with_limits(&mut world, Limits { bytes_max: 100_000, when_full: FullPolicy::Refuse });
    world.set_tombstone_budget(0);
    let value = "v".repeat(900);
    (0..90).for_each(|key| _ = world.set(0, &format!("old-{key}"), &value));
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 1]);
    (0..90).for_each(|key| _ = world.delete(0, &format!("old-{key}")));
    (0..90).for_each(|key| _ = world.set(0, &format!("new-{key}"), &value));
    world.reunite();
    assert!(world.run_until_equal(MINUTE).is_some());
    assert_eq!(world.store(1).len(), 90);
}

#[test]
fn an_eviction_of_later_increments_keeps_an_earlier_delete() {
    let mut world = World::new(11, 2);
    world.partition(&[0, 1]);
    world.set(1, "key", "7");
    world.run(10);
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    store.delete_unseen(now, b"key").unwrap();
    store.add(now, b"key", 1).unwrap();
    store.evict(now, b"key").unwrap();
    world.reunite();
    world.run(5_000);
    assert_eq!([0, 1].map(|node| world.get(node, "key")), [None, None]);
}

#[test]
fn a_deleted_value_whose_delete_an_older_release_has_dropped_is_no_key() {
    let mut world = World::new(12, 1);
    // The record has the flag for a value, but neither the value's bytes nor a delete.
    let stamp = (EPOCH_MS << 16).to_be_bytes();
    let news = [&b"\x02\x01\x01\x01x\x01\x01\x01\x01k"[..], &stamp, &[0, 1, 0, 0]].concat();
    let now = world.now(0);
    world.nodes[0].replica.receive(now, &news.into()).unwrap();
    assert_eq!((world.store(0).len(), world.store(0).deleted()), (0, 1));
}

#[test]
fn a_member_that_was_suspended_in_its_first_load_resumes_it_and_drops_the_keys_deleted_meanwhile() {
    let mut world = World::new(13, 2);
    world.set_tombstone_time(1_000);
    world.partition(&[0, 1]);
    (0..1_000).for_each(|key| _ = world.set(0, &key.to_string(), &"v".repeat(1_000)));
    world.reunite();
    while world.store(1).is_empty() {
        world.run(1);
    }
    // Only node 0 notices the absence, and drops its side of the fetch. Node 1 later repeats its request.
    world.nodes[1].is_up = false;
    let now = world.now(0);
    world.nodes[0].replica.set_members(now, []);
    (0..1_000).for_each(|key| _ = world.delete(0, &key.to_string()));
    world.run(4_000);
    assert_eq!(world.store(0).deleted(), 0);
    world.nodes[1].is_up = true;
    world.meet();
    world.run(5_000);
    assert_eq!((world.store(1).len(), world.repairs()), (0, 0));
}

#[test]
fn a_key_whose_expiry_was_extended_survives_a_member_that_has_dropped_it_at_the_old_expiry() {
    // Either member may be the first to fetch.
    for seed in 0..8 {
        let mut world = World::new(seed, 3);
        world.set_tombstone_budget(0);
        world.set_until(1, "session", "v", Some(EPOCH_MS + MINUTE));
        world.add(1, "count", 1).unwrap();
        let expire = |world: &mut World, key: &str, expires| {
            let now = world.now(1);
            world.nodes[1].replica.store_mut().expire(now, key.as_bytes(), expires).unwrap();
        };
        expire(&mut world, "count", Some(EPOCH_MS + MINUTE));
        world.run_until_equal(5_000).unwrap();
        world.partition(&[0, 1, 1]);
        expire(&mut world, "session", Some(EPOCH_MS + HOUR));
        expire(&mut world, "count", None);
        // The others never get this tombstone, so they must compare their keys with those of node 0.
        set_and_delete(&mut world, 0, 0..1);
        world.run(2 * MINUTE);
        assert_eq!(world.store(0).bytes(), 0);
        world.reunite();
        world.run(5_000);
        assert_eq!([0, 1, 2].map(|node| world.store(node).len()), [2; 3], "seed {seed}");
    }
}

#[test]
fn a_deleted_key_whose_expiry_was_changed_before_the_absence_does_not_return() {
    let mut world = World::new(14, 2);
    world.set_tombstone_budget(0);
    world.set(0, "session", "v");
    let now = world.now(0);
    world.nodes[0].replica.store_mut().expire(now, b"session", Some(EPOCH_MS + HOUR)).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 1]);
    world.delete(0, "session").unwrap();
    world.run(2_000);
    world.reunite();
    world.run(5_000);
    assert_eq!([0, 1].map(|node| world.get(node, "session")), [None, None]);
}

#[test]
fn a_member_that_drops_an_expired_key_on_its_return_passes_that_on_to_an_older_copy() {
    let revives = |way: &&str| {
        let mut world = World::new(15, 3);
        world.set_tombstone_time(MINUTE);
        match *way {
            "expire a counter" => _ = world.add(2, "k", 1).unwrap(),
            _ => _ = world.set(2, "k", "lasting"),
        }
        world.run_until_equal(5_000).unwrap();
        world.partition(&[0, 0, 1]);
        let now = world.now(1);
        let expires = Some(now.wall_ms + 10_000);
        match *way {
            "overwrite" => _ = world.set_until(1, "k", "brief", expires),
            _ => _ = world.nodes[1].replica.store_mut().expire(now, b"k", expires).unwrap(),
        }
        world.run(5_000);
        let with_expiry = snapshot::encode(world.store(1), "");

        // Node 1 misses this delete, and will need the list of writes. Node 2 gets the delete, but not the expiry.
        world.partition(&[0, 1, 2]);
        set_and_delete(&mut world, 0, 0..1);
        let now = world.now(2);
        for news in world.nodes[0].replica.store_mut().news(0, DATAGRAM_LEN) {
            world.nodes[2].replica.receive(now, &news).unwrap();
        }
        world.run(3 * MINUTE);
        world.restore(1, &with_expiry);
        world.partition(&[0, 0, 1]);
        world.run(5_000);
        assert!(world.store(1).describe(b"k").is_empty());
        world.partition(&[0, 1, 1]);
        world.run(5_000);
        world.get(2, "k").is_some()
    };
    let ways = ["expire a value", "expire a counter", "overwrite"];
    assert_eq!(ways.into_iter().filter(revives).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_tombstone_for_which_only_one_member_had_room_still_ends_a_revived_key_everywhere() {
    let mut world = World::new(16, 10);
    world.set_tombstone_budget(2_000);
    world.nodes[0].replica.store_mut().set_tombstone_budget(20_000);
    world.partition(&[0, 1]);
    world.set(1, "deleted-0", "older");
    world.run(1_000);
    set_and_delete(&mut world, 0, 0..30);
    world.run(10_000);
    // The older write reaches the members that have dropped its tombstone, while node 0 is away.
    world.partition(&[1, 0]);
    world.run(10_000);
    assert!((1..10).all(|node| world.get(node, "deleted-0").is_some()));
    world.reunite();
    assert!(world.run_until_equal(2 * MINUTE).is_some());
    assert_eq!((world.get(1, "deleted-0"), world.repairs()), (None, 9));
    assert!(world.store(1).tombstone_bytes() <= 2_000);
}
