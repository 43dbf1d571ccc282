//! Plain entries beside numbered writes, and ephemeral keys, which expire with their writer.

use bytes::Bytes;
use kv_store::SetOptions;
use kv_store::hlc::Hlc;
use kv_store::plain::{Entry, Version};

use crate::world::{EPOCH_MS, World};

fn entry(after_ms: u64, writer: &'static str, value: Option<&'static str>) -> Entry {
    let version = Version { at: Hlc::new(EPOCH_MS + after_ms, 0), origin: writer.into() };
    Entry { version, value: value.map(Bytes::from) }
}

#[test]
fn what_an_old_node_writes_is_ordered_like_all_else() {
    let mut world = World::new(1, 1);
    world.run(1_000);
    world.set(0, "k", "new");
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    store.take_plain(now, b"k", entry(500, "old", Some("older"))).unwrap();
    assert_eq!(store.get(b"k").unwrap(), "new");
    store.take_plain(now, b"k", entry(1_500, "old", Some("newer"))).unwrap();
    assert_eq!(store.get(b"k").unwrap(), "newer");
    store.take_plain(now, b"k", entry(1_501, "old", None)).unwrap();
    assert_eq!(store.get(b"k"), None);
    assert_eq!(store.plain(b"k"), Some(entry(1_501, "old", None)));
}

#[test]
fn old_nodes_are_told_numbers_as_text_and_their_echo_resets_no_counter() {
    let mut world = World::new(2, 1);
    world.run(1_000);
    world.add(0, "c", 5).unwrap();
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    let told = store.plain(b"c").unwrap();
    assert_eq!(told.value.as_deref(), Some(&b"5"[..]));
    store.add(now, b"c", 1).unwrap();
    store.take_plain(now, b"c", told).unwrap();
    assert_eq!(store.get(b"c").unwrap(), "6");
}

#[test]
fn what_old_nodes_wrote_is_spread_by_those_of_today_once_they_are_gone() {
    let mut world = World::new(3, 3);
    for (node, key) in [(0, "a"), (0, "b"), (1, "b")] {
        let now = world.now(node);
        let store = world.nodes[node].replica.store_mut();
        store.take_plain(now, key.as_bytes(), entry(10, "old", Some("v"))).unwrap();
    }
    world.set(2, "b", "later");
    for node in 0..3 {
        let now = world.now(node);
        world.nodes[node].replica.store_mut().adopt_plain(now);
    }
    world.run_until_equal(5_000).unwrap();
    assert_eq!((world.get(2, "a").unwrap(), world.get(1, "b").unwrap()), ("v".into(), "v".into()));
}

#[test]
fn a_key_that_is_bound_ends_with_its_writer() {
    let mut world = World::new(4, 3);
    let (now, how) = (world.now(2), SetOptions { is_bound: true, ..SetOptions::default() });
    world.nodes[2].replica.store_mut().set(now, b"service", b"here", how).unwrap();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(0, "service").as_deref(), Some("here"));
    world.nodes[2].is_up = false;
    world.meet();
    world.run(2_000);
    assert_eq!(world.get(0, "service"), None);
    // Whoever is back soon enough keeps them.
    world.nodes[2].is_up = true;
    world.meet();
    world.run(2_000);
    assert_eq!(world.get(0, "service").as_deref(), Some("here"));
    world.nodes[2].is_up = false;
    world.meet();
    world.run(70_000);
    world.nodes[2].is_up = true;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.get(2, "service"), None);
}
