//! First synchronization of a store, and its handoff before it leaves.

use kv_store::{Limits, SetOptions, Store};

use crate::world::{DATAGRAM_LEN, World};

/// Three that know each other, and a key in each.
fn trio() -> World {
    let mut world = World::new(7, 3);
    for node in 0..3 {
        world.set(node, &format!("k{node}"), "v");
    }
    world.run(5_000);
    world
}

#[test]
fn whoever_lost_its_memory_is_loading_until_it_has_what_the_others_had() {
    let mut world = trio();
    assert!(world.nodes.iter().all(|node| node.replica.has_synced()));
    world.lose_memory(0);
    let is_loading = |world: &World| world.nodes[0].replica.is_loading();
    assert!(!is_loading(&world), "it was told of nobody");
    world.nodes[0].replica.expect_members(true);
    assert!(is_loading(&world));
    world.meet();
    while is_loading(&world) {
        assert!(world.now_ms < 10_000);
        world.run(1);
    }
    assert!((0..3).all(|key| world.get(0, &format!("k{key}")).is_some()));
    // What is written later is news, and no reason to refuse questions.
    world.set(1, "later", "v");
    for _ in 0..2_000 {
        world.run(1);
        assert!(!is_loading(&world));
    }
}

#[test]
fn whoever_is_found_by_others_is_loading_once_they_tell_of_more() {
    let mut world = trio();
    world.lose_memory(0);
    world.meet();
    let mut was_loading = false;
    while !world.nodes[0].replica.has_synced() {
        was_loading |= world.nodes[0].replica.is_loading();
        world.run(1);
    }
    assert!(was_loading && world.get(0, "k1").is_some());
    // A newcomer that has nothing disturbs nobody.
    let mut world = World::new(7, 2);
    world.set(0, "k", "v");
    while !world.nodes[0].replica.has_synced() {
        assert!(!world.nodes[0].replica.is_loading());
        world.run(1);
    }
}

#[test]
fn others_who_say_nothing_are_given_up_after_ten_seconds() {
    let mut world = World::new(7, 2);
    world.nodes[0].replica.expect_members(true);
    world.nodes[1].is_up = false;
    world.run(9_900);
    assert!(world.nodes[0].replica.is_loading());
    world.run(2_000);
    assert!(world.nodes[0].replica.has_synced() && !world.nodes[0].replica.is_loading());
}

#[test]
fn a_store_is_incomplete_until_a_silent_member_has_answered_and_its_keys_have_arrived() {
    let mut world = World::new(7, 3);
    world.set(1, "k", "v");
    world.nodes[1].is_up = false;
    world.run(15_000);
    assert!(world.nodes[0].replica.has_synced() && world.nodes[0].replica.is_incomplete());
    world.nodes[1].is_up = true;
    while world.nodes[0].replica.is_incomplete() {
        assert!(world.now_ms < 60_000);
        world.run(1);
    }
    assert!(world.get(0, "k").is_some());
}

#[test]
fn the_death_of_a_silent_member_completes_a_store_only_if_another_member_has_answered() {
    for size in [2, 3] {
        let mut world = World::new(7, size);
        world.nodes[1].is_up = false;
        world.run(15_000);
        world.meet();
        world.run(2_000);
        assert_eq!(world.nodes[0].replica.is_incomplete(), size == 2);
    }
}

/// What others wrote counts, too: they may have lost it since then.
#[test]
fn whoever_leaves_has_an_heir_when_somebody_has_all_that_it_has() {
    let mut world = trio();
    world.lose_memory(0);
    world.nodes[1].is_up = false;
    world.meet();
    world.nodes[2].replica.start_handoff();
    assert!(!world.nodes[2].replica.is_handed_off() && world.nodes[2].replica.is_isolated());
    while !world.nodes[2].replica.is_handed_off() {
        assert!(world.now_ms < 20_000);
        let now = world.now(2);
        world.nodes[2].replica.request_statuses(now);
        world.run(100);
    }
    assert!((0..3).all(|key| world.get(0, &format!("k{key}")).is_some()));
    assert!(!world.nodes[2].replica.is_isolated(), "somebody has answered");
    // It is alone, but somebody was there a moment ago.
    world.nodes[0].is_up = false;
    world.meet();
    assert!(!world.nodes[2].replica.is_handed_off());
    let mut alone = World::new(7, 1);
    alone.set(0, "k", "v");
    alone.nodes[0].replica.start_handoff();
    assert!(alone.nodes[0].replica.is_handed_off(), "there is nobody to hope for");
}

/// Lets node 0 ask for an heir for five seconds, and returns whether it has found one.
fn finds_heir(world: &mut World) -> bool {
    for _ in 0..50 {
        let now = world.now(0);
        world.nodes[0].replica.request_statuses(now);
        world.run(100);
    }
    !world.nodes[0].replica.lacks_heir()
}

#[test]
fn a_member_with_a_failing_disk_fetches_but_is_no_heir() {
    let mut world = World::new(7, 2);
    world.nodes[1].replica.set_disk_failing(true);
    world.set(0, "k", "v");
    world.nodes[0].replica.start_handoff();
    assert!(!finds_heir(&mut world) && world.get(1, "k").is_some());
    world.nodes[1].replica.set_disk_failing(false);
    assert!(finds_heir(&mut world));
}

#[test]
fn a_member_that_is_about_to_leave_fetches_but_is_no_heir() {
    let mut world = World::new(7, 2);
    world.nodes[1].replica.refuse_inheritances();
    world.set(0, "k", "v");
    world.nodes[0].replica.start_handoff();
    assert!(!finds_heir(&mut world) && world.get(1, "k").is_some());
}

#[test]
fn a_member_with_a_disk_is_an_heir_only_when_the_disk_has_saved_the_keys() {
    let mut world = World::new(7, 2);
    world.nodes[1].replica.set_saved(0);
    world.set(0, "k", "v");
    world.nodes[0].replica.start_handoff();
    assert!(!finds_heir(&mut world) && world.get(1, "k").is_some());
    world.nodes[1].replica.save_inheritances(|_| 5);
    world.nodes[1].replica.set_saved(4);
    assert!(!finds_heir(&mut world));
    world.nodes[1].replica.save_inheritances(|_| panic!("one save is enough for a leave"));
    world.nodes[1].replica.set_saved(5);
    assert!(finds_heir(&mut world));
}

#[test]
fn an_heir_saves_only_after_its_fetch_and_waits_for_no_later_writes() {
    let mut world = trio();
    world.lose_memory(1);
    world.nodes[1].replica.set_saved(0);
    world.nodes[2].replica.set_disk_failing(true);
    world.meet();
    world.nodes[0].replica.start_handoff();
    for round in 1.. {
        assert!(round < 100, "the writes of a third member keep the heir from confirming");
        world.set(2, &format!("later{round}"), "v");
        let now = world.now(0);
        world.nodes[0].replica.request_statuses(now);
        world.run(100);
        let has_keys = (0..3).all(|key| world.get(1, &format!("k{key}")).is_some());
        world.nodes[1].replica.save_inheritances(|_| {
            assert!(has_keys, "the disk would not get all keys");
            round
        });
        world.nodes[1].replica.set_saved(round);
        if !world.nodes[0].replica.lacks_heir() {
            break;
        }
    }
}

#[test]
fn a_member_that_no_datagram_reaches_finds_an_heir() {
    let mut world = trio();
    world.is_silent = |_, to| to == 0;
    world.run(15_000);
    world.nodes[0].replica.start_handoff();
    assert!(finds_heir(&mut world));
}

/// Two of three would follow the third if their own clocks did not count.
#[test]
fn one_clock_that_jumps_misleads_nobody_else() {
    for skew_ms in [3_600_000, -3_600_000] {
        let mut world = trio();
        world.nodes[2].skew_ms = skew_ms;
        world.run(3_000);
        let behind = |node: usize| world.nodes[node].replica.clock_behind_ms().unwrap();
        assert!(behind(0).abs() < 100 && behind(1).abs() < 100, "{skew_ms}");
        assert!((behind(2) + skew_ms).abs() < 100, "{skew_ms}");
        // Of two clocks nobody knows which one is right, but both nodes tell that they differ.
        let mut world = World::new(7, 2);
        world.nodes[1].skew_ms = skew_ms;
        world.run(3_000);
        for node in &world.nodes {
            assert_eq!(node.replica.clock_behind_ms(), None);
            assert!(node.replica.clock_skew_ms() > 3_599_000);
        }
    }
}

#[test]
fn statuses_that_have_waited_in_a_queue_show_no_clock_skew() {
    for restarts in [false, true] {
        let mut world = World::new(7, 2);
        world.run(5_000);
        let now = world.now(1);
        world.nodes[1].replica.request_statuses(now);
        let queued = world.nodes[1].replica.poll().unwrap().message;
        world.nodes[0].is_up = false;
        world.run(2_000);
        world.nodes[0].is_up = true;
        if restarts {
            world.lose_memory(0);
            world.meet();
        }
        let now = world.now(0);
        world.nodes[0].replica.receive(now, &queued).unwrap();
        for _ in 0..300 {
            assert!(world.nodes[0].replica.clock_skew_ms() < 100, "restarts: {restarts}");
            world.run(10);
        }
    }
}

#[test]
fn statuses_in_flight_do_not_make_leaving_nodes_heirs_of_each_other() {
    let mut world = World::new(7, 2);
    world.set(0, "k", "v");
    world.run(5_000);
    let now = world.now(0);
    for node in &mut world.nodes {
        node.replica.request_statuses(now);
        node.replica.start_handoff();
    }
    for _ in 0..3_000 {
        world.run(1);
        assert!(world.nodes.iter().all(|node| !node.replica.is_handed_off()));
    }
    assert!(world.nodes.iter().all(|node| node.replica.is_cluster_leaving()));
}

#[test]
fn only_a_fetch_that_drags_on_counts_as_being_behind() {
    let mut world = trio();
    world.set(1, "k", "v");
    while !world.nodes[0].replica.is_fetching() {
        world.run(1);
    }
    assert!(!world.nodes[0].replica.is_behind());
    world.nodes[0].side = 1;
    world.run(4_500);
    assert!(world.nodes[0].replica.is_behind());
}

#[test]
fn a_full_store_replaces_a_value_unless_the_new_one_needs_more_room() {
    let world = World::new(7, 1);
    let own = world.nodes[0].replica.store().own().clone();
    let mut store = Store::new(own, Limits { bytes_max: 1_100, ..Limits::default() }, [1; 16]);
    for (len, fits) in [(1_000, true), (1_000, true), (1_050, false), (500, true), (900, true)] {
        assert_eq!(
            store.set(world.now(0), b"k", &vec![0; len], SetOptions::default()).is_ok(),
            fits,
            "{len}"
        );
    }
}

/// Node 1 holds the only copy of the key `k`. Its writer has died, and the write lies beyond a gap.
fn world_with_gap() -> World {
    let mut world = World::new(7, 3);
    world.nodes[2].is_up = false;
    world.meet();
    world.set(0, "k", "superseded");
    world.set(0, "k", "v");
    let news = world.nodes[0].replica.store_mut().news(0, DATAGRAM_LEN).remove(0);
    world.nodes[0].is_up = false;
    world.meet();
    let now = world.now(1);
    world.nodes[1].replica.receive(now, &news).unwrap();
    world.run(5_000);
    assert!(world.nodes[1].replica.store().vector().is_empty());
    world.nodes[2].is_up = true;
    world.meet();
    world
}

#[test]
fn loading_includes_the_writes_beyond_a_gap() {
    let mut world = world_with_gap();
    while !world.nodes[2].replica.has_synced() {
        world.run(1);
    }
    assert!(world.get(2, "k").is_some() && world.now_ms < 7_000);
}

#[test]
fn an_heir_has_the_writes_beyond_a_gap_even_if_it_keeps_receiving_others() {
    for is_busy in [false, true] {
        let mut world = world_with_gap();
        world.nodes[1].replica.start_handoff();
        for step in 0.. {
            if world.nodes[1].replica.is_handed_off() {
                break;
            }
            assert!(step < 1_000);
            let now = world.now(1);
            if is_busy {
                // Each message of this writer opens another gap at the heir.
                world.set(0, "busy", "superseded");
                let last = world.set(0, "busy", "v").number;
                let news =
                    world.nodes[0].replica.store_mut().news(last - 1, DATAGRAM_LEN).remove(0);
                world.nodes[2].replica.receive(now, &news).unwrap();
            }
            if step % 100 == 0 {
                world.nodes[1].replica.request_statuses(now);
                world.send_all(1);
            }
            world.run(1);
        }
        assert!(world.get(2, "k").is_some());
    }
}

/// The writer rewrites 20 values of 20 kB faster than the newcomer's link can carry them.
#[test]
fn a_load_beside_a_busy_writer_ends_with_every_key_and_starves_no_quiet_writer() {
    let mut world = World::new(1, 3);
    world.partition(&[0, 0, 1]);
    let value = "v".repeat(20_000);
    let mut keys = (0..20).cycle();
    let mut write = |world: &mut World| {
        world.set(0, &keys.next().unwrap().to_string(), &value);
        world.run(50);
    };
    (0..40).for_each(|_| write(&mut world));
    world.bandwidth = Some(100);
    world.reunite();
    while !world.nodes[2].replica.has_synced() {
        assert!(world.now_ms < 20_000, "the load takes at most twice the time of all keys");
        write(&mut world);
    }
    assert!(!world.nodes[2].replica.is_incomplete());
    assert_eq!(world.store(2).len(), 20);
    world.set(1, "settings", "v");
    (0..400).for_each(|_| write(&mut world));
    assert!(world.get(2, "settings").is_some());
}
