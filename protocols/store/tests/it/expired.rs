//! Tests of expired keys: the stripping of their values, the effect of their stamps, and the dropping of counter shares.

use kv_store::snapshot;

use crate::world::{DATAGRAM_LEN, EPOCH_MS, MINUTE, World};

const HOUR: u64 = 60 * MINUTE;
const SECRET: &str = "card-number";

fn holds_secret(world: &World, node: usize) -> bool {
    let saved = snapshot::encode(world.store(node), "");
    saved.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
}

fn restart(world: &mut World, node: usize) {
    world.restore(node, &snapshot::encode(world.store(node), ""));
}

fn expire_in(world: &mut World, node: usize, key: &str, ttl_ms: u64) {
    let now = world.now(node);
    let store = world.nodes[node].replica.store_mut();
    store.expire(now, key.as_bytes(), Some(now.wall_ms + ttl_ms)).unwrap();
}

#[test]
fn a_value_goes_a_minute_after_its_ttl_and_only_running_time_counts() {
    let mut world = World::new(1, 2);
    world.set_until(0, "k", SECRET, Some(EPOCH_MS + 10_000));
    world.run(30_000);
    let saved = snapshot::encode(world.store(1), "");
    restart(&mut world, 0);
    world.run(39_000);
    assert!(holds_secret(&world, 0));
    world.run(4_000);
    assert_eq!((holds_secret(&world, 0), world.store(0).deleted()), (false, 1));
    assert!(world.store(0).tombstone_bytes() < 150);

    world.restore(1, &saved);
    world.run(39_000);
    assert!(holds_secret(&world, 1));
    world.run(4_000);
    assert!(!holds_secret(&world, 1));
}

#[test]
fn cleanups_pause_at_their_limit_and_resume_when_it_is_raised() {
    let mut world = World::new(1, 1);
    for key in ["a", "b", "c"] {
        world.set_until(0, key, SECRET, Some(EPOCH_MS + 1_000));
    }
    world.nodes[0].replica.store_mut().limit_cleanups(2);
    world.run(2 * MINUTE);
    assert!(holds_secret(&world, 0) && world.nodes[0].replica.wake_at() > 0);
    world.nodes[0].replica.store_mut().limit_cleanups(4);
    assert_eq!(world.nodes[0].replica.wake_at(), 0);
    world.run(1_000);
    assert!(!holds_secret(&world, 0));
    world.set_tombstone_budget(0);
    world.run(2_000);
    assert_eq!((world.store(0).cleanups(), world.store(0).deleted()), (4, 2));
}

#[test]
fn a_stamp_overrules_older_writes_but_loses_to_an_extension() {
    let mut world = World::new(2, 3);
    world.set_until(0, "extended", SECRET, Some(EPOCH_MS + 10_000));
    world.set(0, "counter", "5");
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 0, 1]);
    expire_in(&mut world, 2, "extended", HOUR);
    world.set(2, "replaced", "older");
    world.add(2, "counter", 1).unwrap();
    world.run(10);
    world.set_until(0, "replaced", SECRET, Some(EPOCH_MS + 10_000));
    expire_in(&mut world, 0, "counter", 10_000);
    world.run(2 * MINUTE);
    world.lose_memory(1);
    world.meet();
    world.run(5_000);
    assert!(!holds_secret(&world, 0) && !holds_secret(&world, 1));
    world.reunite();
    world.run(5_000);
    for node in 0..3 {
        let values = ["extended", "replaced", "counter"].map(|key| world.get(node, key));
        assert_eq!(values, [Some(SECRET.into()), None, None]);
    }
    assert_eq!(world.repairs(), 0);
}

#[test]
fn a_clock_that_is_ahead_does_not_shorten_the_ttl_of_another_members_write() {
    let mut world = World::new(3, 2);
    world.nodes[1].skew_ms = 2 * HOUR.cast_signed();
    // After this write, the timestamps of both members are two hours ahead.
    world.set(1, "other", "v");
    world.run(3_000);
    world.set_until(0, "k", SECRET, Some(EPOCH_MS + world.now_ms + 2 * HOUR));
    world.run(10 * MINUTE);
    assert!(holds_secret(&world, 1));
}

#[test]
fn a_value_with_an_unknown_ttl_goes_with_its_tombstone_despite_restarts() {
    let mut world = World::new(4, 1);
    world.set_tombstone_time(8 * MINUTE);
    world.set_until(0, "k", SECRET, Some(EPOCH_MS - HOUR));
    for is_kept in [true, true, false] {
        world.run(4 * MINUTE);
        restart(&mut world, 0);
        assert_eq!(holds_secret(&world, 0), is_kept);
    }
}

#[test]
fn a_counter_drops_expired_shares_and_an_old_copy_does_not_bring_them_back() {
    let mut world = World::new(6, 2);
    world.set_tombstone_time(4 * MINUTE);
    let mut old_copy = None;
    for _ in 0..40 {
        restart(&mut world, 0);
        world.add(0, "limit", 1).unwrap();
        // This copy has the first share without its expiry.
        old_copy.get_or_insert_with(|| snapshot::encode(world.store(0), ""));
        expire_in(&mut world, 0, "limit", 10_000);
        world.run(2 * MINUTE);
    }
    assert!([0, 1].iter().all(|&node| world.store(node).describe(b"limit").len() <= 6));
    assert!(world.nodes[0].replica.store_mut().news(0, DATAGRAM_LEN)[0].len() < 1_000);
    world.restore(1, &old_copy.unwrap());
    world.run(5_000);
    assert_eq!((world.get(0, "limit"), world.get(1, "limit"), world.repairs()), (None, None, 0));
}

#[test]
fn a_write_under_a_clock_that_has_jumped_does_not_shorten_the_ttl_that_it_keeps() {
    let (mut world, expires) = (World::new(7, 1), Some(EPOCH_MS + 2 * HOUR + MINUTE));
    world.set_until(0, "k", "first", expires);
    world.run(1_000);
    world.nodes[0].skew_ms = 2 * HOUR.cast_signed();
    restart(&mut world, 0);
    world.run(1_000);
    world.set_until(0, "k", SECRET, expires);
    world.run(10 * MINUTE);
    assert!(holds_secret(&world, 0));

    // After an hour, the store believes the new time.
    world.run(HOUR);
    world.set_until(0, "k", SECRET, Some(world.now(0).wall_ms + 1_000));
    world.run(65_000);
    assert!(!holds_secret(&world, 0));
}

#[test]
fn the_expiry_of_a_deleted_counter_does_not_end_its_successor() {
    let mut world = World::new(8, 3);
    world.add(0, "k", 1).unwrap();
    expire_in(&mut world, 0, "k", MINUTE);
    world.delete(0, "k").unwrap();
    for node in [1, 2] {
        world.run(5_000);
        world.add(node, "k", 1).unwrap();
    }
    world.run(2 * MINUTE);
    assert!((0..3).all(|node| world.get(node, "k").is_some_and(|sum| sum == "2")));
}
