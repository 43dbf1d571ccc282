//! Which keys were written last.

use kv_store::{LATEST_MAX, Replica};

use crate::world::{EPOCH_MS, World};

fn latest(replica: &Replica) -> Vec<(String, u64)> {
    let latest = replica.store().latest();
    latest.map(|(key, at)| (String::from_utf8(key.to_vec()).unwrap(), at - EPOCH_MS)).collect()
}

#[test]
fn a_newcomer_knows_which_keys_were_written_last_and_when() {
    let mut world = World::new(1, 3);
    world.nodes[2].is_up = false;
    world.meet();
    for number in 0..50 {
        world.set(number % 2, &format!("k{number}"), "v");
        world.run(10);
    }
    world.delete(1, "k49").unwrap();
    world.run_until_equal(5_000).unwrap();
    world.nodes[2].is_up = true;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    let seen = [0, 1, 2].map(|node| latest(&world.nodes[node].replica));
    assert_eq!(seen[2][..2], [("k48".to_owned(), 480), ("k47".to_owned(), 470)]);
    assert_eq!(seen[2].len(), LATEST_MAX);
    assert!(seen.iter().all(|other| other[..20] == seen[2][..20]), "{seen:?}");
}

#[test]
fn a_number_was_written_when_somebody_added_to_it() {
    let mut world = World::new(2, 2);
    world.add(0, "visits", 1).unwrap();
    world.run(2_000);
    world.set(1, "k", "v");
    world.run(2_000);
    world.add(0, "visits", 1).unwrap();
    world.run(2_000);
    for node in [0, 1] {
        let seen = latest(&world.nodes[node].replica);
        assert_eq!((&*seen[0].0, &*seen[1].0), ("visits", "k"));
        assert!((4_000..4_500).contains(&seen[0].1), "{seen:?}");
    }
}
