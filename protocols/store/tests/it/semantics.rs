//! What clients are promised, in small scenes.

use kv_store::{FullPolicy, Limits, Now, SetOptions, Store};

use crate::world::{EPOCH_MS, World, name};

#[test]
fn a_write_reaches_all_and_a_delete_stays() {
    let mut world = World::new(1, 3);
    world.set(0, "k", "v");
    world.broadcast(0);
    world.run(100);
    assert_eq!(world.get(2, "k").as_deref(), Some("v"));
    world.delete(2, "k").unwrap();
    assert!(world.delete(2, "k").is_none());
    world.run_until_equal(5_000).unwrap();
    assert_eq!([0, 1, 2].map(|node| world.get(node, "k")), [None, None, None]);
}

#[test]
fn a_later_end_holds_for_a_value_that_was_still_on_its_way() {
    let mut world = World::new(18, 3);
    world.set(0, "old", "first");
    world.run_until_equal(5_000).unwrap();
    world.nodes[1].side = 1;
    world.meet();
    for key in ["new", "old", "later"] {
        world.set(0, key, "v");
    }
    world.add(0, "count", 1).unwrap();
    world.run(10);
    let now = world.now(1);
    for key in ["new", "old", "later", "count"] {
        let known = world.nodes[1].replica.store_mut().expire(
            now,
            key.as_bytes(),
            Some(now.wall_ms + 60_000),
        );
        assert_eq!(known.is_some(), key == "old");
    }
    world.run(10);
    world.set(0, "later", "w");
    world.nodes[1].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    for node in &world.nodes {
        let store = node.replica.store();
        let ends = ["new", "old", "count", "later"].map(|key| store.expires(key.as_bytes()));
        let end = Some(Some(now.wall_ms + 60_000));
        assert_eq!(ends, [end, end, end, Some(None)]);
    }
}

#[test]
fn an_expected_end_holds_for_a_value_that_comes_without_one() {
    let mut world = World::new(20, 2);
    world.nodes[1].side = 1;
    world.meet();
    world.add(0, "count", 1).unwrap();
    world.add(0, "ends", 1).unwrap();
    let now = world.now(0);
    world.nodes[0].replica.store_mut().expire(now, b"ends", Some(now.wall_ms + 30_000)).unwrap();
    world.run(10);
    let now = world.now(1);
    for key in ["count", "ends"] {
        let store = world.nodes[1].replica.store_mut();
        store.expire_absent(now, key.as_bytes(), now.wall_ms + 60_000);
    }
    world.nodes[1].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    let store = world.nodes[0].replica.store();
    assert_eq!(store.expires(b"count"), Some(Some(now.wall_ms + 60_000)));
    assert_eq!(store.expires(b"ends"), Some(Some(now.wall_ms + 29_990)));
}

#[test]
fn increments_of_all_nodes_add_up() {
    let mut world = World::new(2, 4);
    for (node, side) in world.nodes.iter_mut().zip(0..) {
        node.side = side;
    }
    world.meet();
    for round in 0..10 {
        for node in 0..4 {
            world.add(node, "c", 1 + round).unwrap();
        }
    }
    world.nodes.iter_mut().for_each(|node| node.side = 0);
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(3, "c").as_deref(), Some("220"));
}

#[test]
fn a_delete_takes_only_the_increments_that_it_has_seen() {
    let mut world = World::new(3, 2);
    world.add(0, "c", 5).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.nodes[1].side = 1;
    world.meet();
    world.delete(0, "c").unwrap();
    world.add(1, "c", 2).unwrap();
    assert_eq!((world.get(0, "c"), world.get(1, "c").as_deref()), (None, Some("7")));
    world.nodes[1].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(0, "c").as_deref(), Some("2"));
}

#[test]
fn a_delete_leaves_the_next_increment_of_a_writer_whose_others_it_takes() {
    let mut world = World::new(13, 2);
    world.add(0, "c", 5).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.nodes[1].side = 1;
    world.meet();
    world.delete(1, "c").unwrap();
    world.add(0, "c", 2).unwrap();
    world.nodes[1].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(1, "c").as_deref(), Some("2"));
}

#[test]
fn a_counter_that_was_deleted_and_has_ended_begins_at_nothing() {
    let mut world = World::new(14, 2);
    world.add(0, "c", 5).unwrap();
    world.delete(0, "c").unwrap();
    world.add(0, "c", 1).unwrap();
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    store.expire(now, b"c", Some(now.wall_ms + 3_000)).unwrap();
    world.run_until_equal(2_000).unwrap();
    world.run(4_000);
    assert_eq!(world.add(0, "c", 1), Ok(1));
    world.run_until_equal(5_000).unwrap();
    assert_eq!([0, 1].map(|node| world.get(node, "c").unwrap()), ["1", "1"]);
}

#[test]
fn two_deletes_that_saw_different_increments_take_all_of_them() {
    let mut world = World::new(15, 4);
    world.add(2, "c", 1).unwrap();
    world.run_until_equal(5_000).unwrap();
    let part = |world: &mut World, sides: [u64; 4]| {
        world.nodes.iter_mut().zip(sides).for_each(|(node, side)| node.side = side);
        world.meet();
        world.run(3_000);
    };
    part(&mut world, [0, 0, 1, 0]);
    world.add(1, "c", 5).unwrap();
    world.run(3_000);
    part(&mut world, [0, 0, 1, 2]);
    world.delete(0, "c").unwrap();
    world.run(3_000);
    world.delete(2, "c").unwrap();
    // The later delete comes first.
    part(&mut world, [0, 0, 1, 1]);
    assert_eq!(world.get(3, "c").as_deref(), Some("5"));
    part(&mut world, [0, 0, 0, 1]);
    part(&mut world, [0; 4]);
    assert_eq!([0, 1, 2, 3].map(|node| world.get(node, "c")), [const { None }; 4]);
    assert_eq!(world.repairs(), 0, "anti-entropy has left the earlier delete to the self-check");
}

#[test]
fn what_overtook_a_value_comes_with_it_though_its_writer_is_not_known_so_far() {
    let mut world = World::new(16, 4);
    world.nodes[3].side = 1;
    world.meet();
    world.set(0, "k", "first");
    world.run(3_000);
    world.nodes[1].side = 2;
    world.meet();
    world.set(1, "other", "lost");
    world.set(1, "k", "second");
    let now = world.now(2);
    let news = world.nodes[1].replica.store_mut().news(1, 1_300);
    news.iter().for_each(|news| world.nodes[2].replica.receive(now, news).unwrap());
    // Both writers are gone, and a newcomer has only a member that received the second write alone.
    (world.nodes[0].is_up, world.nodes[1].is_up, world.nodes[3].side) = (false, false, 0);
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(3, "k").as_deref(), Some("second"));
}

#[test]
fn a_value_that_is_set_begins_a_new_count() {
    let mut world = World::new(4, 2);
    world.add(0, "c", 5).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.set(1, "c", "100");
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.add(0, "c", 1), Ok(101));
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(1, "c").as_deref(), Some("101"));
}

#[test]
fn a_key_ends_everywhere_when_its_time_is_over() {
    let mut world = World::new(5, 3);
    world.set_until(0, "k", "v", Some(EPOCH_MS + 3_000));
    world.run_until_equal(2_000).unwrap();
    world.run(1_000);
    assert_eq!(world.get(2, "k").as_deref(), Some("v"));
    world.run(3_000);
    assert_eq!([0, 1, 2].map(|node| world.get(node, "k")), [None, None, None]);
}

#[test]
fn a_counter_that_was_deleted_has_no_end_any_more() {
    let mut world = World::new(19, 2);
    world.add(0, "c", 5).unwrap();
    let now = world.now(0);
    world.nodes[0].replica.store_mut().expire(now, b"c", Some(now.wall_ms + 60_000)).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.delete(0, "c").unwrap();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.add(0, "c", 1), Ok(1));
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(1, "c").as_deref(), Some("1"));
    assert_eq!(world.nodes[1].replica.store().expires(b"c"), Some(None));
}

#[test]
fn a_counter_with_an_end_keeps_the_increments_of_others_and_begins_anew_after_it() {
    let mut world = World::new(6, 2);
    world.add(0, "c", 1).unwrap();
    world.run_until_equal(5_000).unwrap();
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    store.expire(now, b"c", Some(now.wall_ms + 4_000)).unwrap();
    world.add(1, "c", 1).unwrap();
    world.run_until_equal(3_000).unwrap();
    assert_eq!(world.get(0, "c").as_deref(), Some("2"));
    world.run(5_000);
    assert_eq!((world.get(0, "c"), world.get(1, "c")), (None, None));
    assert_eq!((world.add(0, "c", 1), world.add(1, "c", 1)), (Ok(1), Ok(1)));
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(0, "c").as_deref(), Some("2"));
}

#[test]
fn clock_skew_silences_nobody_and_blocks_no_key() {
    let mut world = World::new(7, 3);
    world.nodes[0].skew_ms = 3_600_000;
    world.set(0, "k", "from the future");
    world.run_until_equal(5_000).unwrap();
    world.nodes[0].skew_ms = 0;
    world.set(1, "k", "mine");
    world.run_until_equal(5_000).unwrap();
    world.set(0, "k", "yours");
    world.run_until_equal(5_000).unwrap();
    assert_eq!([0, 1, 2].map(|node| world.get(node, "k").unwrap()), ["yours"; 3]);
}

#[test]
fn most_clocks_tell_a_node_that_its_own_is_wrong() {
    let mut world = World::new(8, 5);
    world.nodes[0].skew_ms = -60_000;
    world.run(20_000);
    let behind = world.nodes[0].replica.clock_behind_ms().unwrap();
    assert!((59_900..60_100).contains(&behind), "{behind}");
    assert!(world.nodes[1].replica.clock_behind_ms().unwrap().abs() < 100);
}

#[test]
fn who_was_away_too_long_brings_nothing_back_and_loses_nothing_of_its_own() {
    let mut world = World::new(10, 4);
    world.set_tombstone_time(600_000);
    for key in ["gone", "stays", "changes"] {
        world.set(0, key, "old");
    }
    world.run_until_equal(5_000).unwrap();
    world.nodes[3].side = 1;
    world.meet();
    world.set(3, "alone", "v");
    world.delete(1, "gone").unwrap();
    world.set(1, "changes", "new");
    world.run(900_000);
    assert_eq!(world.nodes[0].replica.store().deleted(), 0);
    world.nodes[3].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    for node in 0..4 {
        let values = ["gone", "stays", "changes", "alone"].map(|key| world.get(node, key));
        let expected = [None, Some("old"), Some("new"), Some("v")];
        assert_eq!(values.each_ref().map(Option::as_deref), expected, "node {node}");
    }
}

#[test]
fn who_lost_its_memory_gets_everything_back() {
    let mut world = World::new(11, 3);
    for key in 0..500 {
        world.set(key % 3, &format!("k{key}"), "v");
        world.add(key % 3, "c", 1).unwrap();
    }
    world.run_until_equal(5_000).unwrap();
    world.lose_memory(1);
    world.meet();
    world.add(1, "c", 1).unwrap();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(1, "c").as_deref(), Some("501"));
    assert_eq!(world.nodes[1].replica.store().len(), 501);
}

#[test]
fn a_store_of_many_parts_reaches_a_newcomer_whole() {
    let mut world = World::new(12, 2);
    world.nodes[1].side = 1;
    world.meet();
    for key in 0..40 {
        world.set(0, &format!("k{key}"), &"v".repeat(50_000));
        world.add(0, &format!("c{key}"), 1).unwrap();
    }
    // One change in the middle of it, which must not hide the others.
    world.nodes[1].side = 0;
    world.meet();
    world.run(30);
    world.set(0, "k20", "new");
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.nodes[1].replica.store().len(), 80);
}

#[test]
fn a_full_store_refuses_unless_its_caller_has_keys_go() {
    let origin = || kv_store::Origin { name: (*b"n").into(), generation: 1 };
    let now = Now { wall_ms: EPOCH_MS, steady_ms: 0 };
    let fill = |when_full, has_eviction_failed| {
        let limits = Limits { bytes_max: 100_000, when_full };
        let mut store = Store::new(origin(), limits, [1; 16]);
        store.set_eviction_failed(has_eviction_failed);
        let how =
            |ends: u64| SetOptions { expires: Some(EPOCH_MS + 1 + ends), ..SetOptions::default() };
        let set = |ends| store.set(now, format!("k{ends}").as_bytes(), &[0; 1_000], how(ends));
        let refused = (0..150).map(set).filter(Result::is_err).count();
        (refused, store)
    };
    let (refused, store) = fill(FullPolicy::Refuse, false);
    assert!(refused > 50 && store.get(b"k0").is_some() && store.get(b"k149").is_none());
    assert_eq!(fill(FullPolicy::Evict, true).0, 150);

    let (refused, mut store) = fill(FullPolicy::Evict, false);
    assert_eq!(refused, 0);
    while store.live_bytes() > 100_000 {
        let first = store.next_to_expire().unwrap();
        store.evict(now, &first).unwrap();
    }
    assert!(store.get(b"k0").is_none() && store.len() > 70, "{}", store.len());
    let remembered = (store.bytes() - store.live_bytes()) / store.deleted();
    assert!(remembered < 2 * kv_store::KEY_OVERHEAD, "{remembered} bytes for a key that went");
    let (drawn, written_ms) = store.random_key(1 << 40, true).unwrap();
    assert!(store.get(&drawn).is_some() && written_ms == EPOCH_MS);
    store.set(now, b"stays", b"", SetOptions::default()).unwrap();
    assert!((0..500).any(|rng| store.random_key(rng, false).unwrap().0 == "stays"));
    assert!((0..500).all(|rng| store.random_key(rng, true).unwrap().0 != "stays"));
}

/// Each cache drops the tombstones of its evictions long before the others have heard of them.
#[test]
fn full_caches_that_are_all_written_to_at_once_take_every_write_and_become_equal() {
    const MAX: usize = 200_000;
    let mut world = World::new(5, 3);
    let limits = Limits { bytes_max: MAX, when_full: FullPolicy::Evict };
    for (index, node) in world.nodes.iter_mut().enumerate() {
        let origin = kv_store::Origin { name: name(index).into(), generation: EPOCH_MS };
        let store = Store::new(origin, limits, [1; 16]);
        node.replica = kv_store::Replica::new(store, [1; 16]);
    }
    world.meet();
    let make_room = |world: &mut World, node: usize| {
        let (now, rng) = (world.now(node), world.rng.next() >> 32);
        let store = world.nodes[node].replica.store_mut();
        while store.live_bytes() > MAX {
            let (key, _) = store.random_key(rng, false).unwrap();
            store.evict(now, &key).unwrap();
        }
    };
    let write = |world: &mut World, node: usize, number: usize| {
        make_room(world, node);
        let (now, key) = (world.now(node), format!("{node}: {number}"));
        let store = world.nodes[node].replica.store_mut();
        store.set(now, key.as_bytes(), b"value", SetOptions::default()).is_ok()
    };
    for node in 0..3 {
        assert!((0..10_000).all(|number| write(&mut world, node, number)));
    }
    for _ in 0..100 {
        world.run(100);
        (0..3).for_each(|node| make_room(&mut world, node));
    }
    world.run_until_equal(5_000).unwrap();
    assert!((0..3).all(|node| write(&mut world, node, 100_000)));
}

/// What another node writes meanwhile is newer than what went.
#[test]
fn only_the_value_that_was_known_goes_for_others() {
    let mut world = World::new(1, 2);
    world.set(0, "key", "old");
    world.add(0, "hits", 5).unwrap();
    world.run_until_equal(5_000).unwrap();
    world.set(1, "key", "new");
    world.add(1, "hits", 1).unwrap();
    let now = world.now(0);
    for key in ["key", "hits", "nothing"] {
        let evicted = world.nodes[0].replica.store_mut().evict(now, key.as_bytes());
        assert_eq!(evicted.is_some(), key != "nothing");
        assert_eq!(world.get(0, key), None);
    }
    world.run_until_equal(5_000).unwrap();
    for node in 0..2 {
        assert_eq!(world.get(node, "key").as_deref(), Some("new"));
        assert_eq!(world.get(node, "hits").as_deref(), Some("1"));
    }
}
