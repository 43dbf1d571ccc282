//! Tests of how a store learns that it lacks keys: from complete stores, from full stores, and from fetches that stall.

use kv_store::{Completeness, Limits, Store};

use crate::world::{World, name};

fn set_completeness(world: &mut World, node: usize, completeness: Completeness) {
    let now = world.now(node);
    world.nodes[node].replica.set_completeness(now, completeness);
}

#[test]
fn only_a_complete_store_passes_completeness_on() {
    let mut world = World::new(7, 2);
    world.set(0, "k", "v");
    set_completeness(&mut world, 0, Completeness::Waiting);
    set_completeness(&mut world, 1, Completeness::Fresh);
    // The statuses of the first meeting are still those of complete stores.
    world.nodes[1].replica.poll();
    world.nodes[0].replica.poll();
    world.run(5_000);
    let loader = &world.nodes[1].replica;
    assert!(world.get(1, "k").is_some() && !loader.has_loaded_complete_store());
    assert_eq!(loader.members_that_are(Completeness::Waiting).collect::<Vec<_>>(), [name(0)]);

    world.set(0, "later", "v");
    set_completeness(&mut world, 0, Completeness::Complete);
    while !world.nodes[1].replica.has_loaded_complete_store() {
        assert!(world.now_ms < 10_000);
        world.run(1);
    }
    assert!(world.get(1, "later").is_some());
}

#[test]
fn a_full_store_and_its_newcomer_report_refused_keys_until_those_arrive() {
    let mut world = World::new(7, 3);
    world.partition(&[0, 1, 2]);
    let limits = Limits { bytes_max: 5_000, ..Limits::default() };
    for node in 0..3 {
        world.restart(node, |own, seed| Store::new(own, limits, seed));
    }
    set_completeness(&mut world, 2, Completeness::Fresh);
    let value = "v".repeat(3_000);
    world.set(0, "a", &value);
    world.set(1, "b", &value);
    let refused = |world: &World| [0, 1, 2].map(|node| world.nodes[node].replica.refused_keys());
    world.partition(&[0, 0, 2]);
    world.run(5_000);
    assert_eq!(refused(&world), [1, 1, 0]);
    assert_eq!(world.nodes[0].replica.refused_key_holders().collect::<Vec<_>>(), [name(1)]);

    // The newcomer meets only one of the two, and has room for all that it is offered.
    world.partition(&[0, 1, 0]);
    world.run(5_000);
    assert!(world.nodes[2].replica.has_loaded_complete_store());
    set_completeness(&mut world, 2, Completeness::Complete);
    world.delete(0, "a");
    world.run(30_000);
    world.nodes[2].replica.forget_refused_keys();
    assert_eq!(refused(&world), [1, 1, 1], "the newcomer's source is live");
    world.nodes[1].replica.forget_refused_keys();
    assert_eq!(refused(&world), [1, 0, 1]);

    world.reunite();
    world.run(60_000);
    assert_eq!(refused(&world), [0; 3]);
    assert!((0..3).all(|node| world.get(node, "b").is_some()));
}

#[test]
fn clocks_are_rivals_only_if_no_majority_can_judge_them() {
    let cases: [(&[i64], &[usize]); 6] = [
        (&[0, 400], &[]),
        (&[0, 900], &[1]),
        (&[0, -900], &[1]),
        (&[0, 900, 900], &[]),
        (&[0, 0, 0, 900], &[]),
        (&[0, -900, 0, -900], &[1, 3]),
    ];
    for (skews, rivals) in cases {
        let mut world = World::new(7, skews.len());
        world.nodes.iter_mut().zip(skews).for_each(|(node, &skew_ms)| node.skew_ms = skew_ms);
        world.run(10_000);
        let found: Vec<_> = world.nodes[0].replica.rival_clocks().map(|it| it.0.to_vec()).collect();
        assert_eq!(found, rivals.iter().map(|&it| name(it)).collect::<Vec<_>>(), "{skews:?}");
    }
}

#[test]
fn a_fetch_without_a_reply_names_its_source_until_the_writes_arrive() {
    let mut world = World::new(7, 2);
    world.run(2_000);
    world.set(0, "k", &"v".repeat(2_000));
    let is_fetching = |world: &World| world.nodes[1].replica.is_fetching();
    while !is_fetching(&world) {
        world.run(1);
    }
    world.nodes[0].is_up = false;
    world.run(7_000);
    assert_eq!(world.nodes[1].replica.stalled_source(), Some(&name(0)[..]));
    world.nodes[0].is_up = true;
    world.run_until_equal(10_000).unwrap();
    assert_eq!(world.nodes[1].replica.stalled_source(), None);
}
