//! Random clients and random faults. What was acknowledged must be true in the end.

use std::collections::BTreeMap;
use std::ops::Range;

use kv_store::{WriteError, WriteReceipt};

use crate::world::{DATAGRAM_LEN, EPOCH_MS, SeededRng, World, name};

/// What clients were promised about plain keys: the last write counts, by time, then by writer.
type Last = BTreeMap<String, ((u64, Vec<u8>), Option<String>)>;

/// Clients that write to random nodes.
#[derive(Default)]
struct Clients {
    last: Last,
    counts: BTreeMap<String, i64>,
    operations: u64,
}

impl Clients {
    fn note(&mut self, node: usize, key: &str, written: WriteReceipt, value: Option<&str>) {
        let version = (written.at.bits(), name(node));
        let last = self.last.entry(key.to_owned()).or_insert_with(|| ((0, Vec::new()), None));
        if version > last.0 {
            *last = (version, value.map(str::to_owned));
        }
    }

    fn act(&mut self, world: &mut World, node: usize) {
        self.operations += 1;
        let number = world.rng.below(60);
        let (key, count) = (format!("k{number}"), format!("c{number}"));
        match world.rng.below(100) {
            0..40 => {
                let value = format!("v{}", self.operations);
                let written = world.set(node, &key, &value);
                self.note(node, &key, written, Some(&value));
            }
            40..60 => {
                if let Some(written) = world.delete(node, &key) {
                    self.note(node, &key, written, None);
                }
            }
            60..85 => {
                let amount = i64::try_from(world.rng.below(9)).unwrap() - 3;
                world.add(node, &count, amount).unwrap();
                *self.counts.entry(count).or_default() += amount;
            }
            85..92 => {
                // Of these only equality is checked: what ends when depends on many clocks.
                let (key, ends) = (format!("e{number}"), world.rng.below(60_000));
                world.set_until(node, &key, "7", Some(EPOCH_MS + world.now_ms + ends));
            }
            92..96 => match world.add(node, &format!("e{number}"), 1) {
                Ok(_) | Err(WriteError::NotANumber) => {}
                Err(error) => panic!("{error}"),
            },
            _ => {
                let key = format!("e{number}");
                let now = world.now(node);
                let ends = (world.rng.below(3) > 0).then(|| now.wall_ms + 20_000);
                let _ = world.nodes[node].replica.store_mut().expire(now, key.as_bytes(), ends);
            }
        }
    }

    /// All of this must hold once all stores are equal.
    fn check(&self, world: &World, seed: u64) {
        for (key, (version, value)) in &self.last {
            assert_eq!(world.get(0, key), *value, "seed {seed}: {key} of {version:?}");
        }
        for (key, sum) in &self.counts {
            let found = world.get(0, key);
            assert_eq!(found.as_deref(), Some(&*sum.to_string()), "seed {seed}: {key}");
        }
    }
}

fn fault(world: &mut World) {
    let nodes = world.nodes.len() as u64;
    let node = usize::try_from(world.rng.below(nodes)).unwrap();
    match world.rng.below(5) {
        0 | 1 => {
            let sides = 1 + world.rng.below(3);
            for node in 0..world.nodes.len() {
                world.nodes[node].side = world.rng.below(sides);
            }
        }
        // It stops and comes back with what it had: long ago, if nobody starts it soon.
        2 => world.nodes[node].is_up ^= true,
        3 => {
            let skew = i64::try_from(world.rng.below(7_200_000)).unwrap() - 3_600_000;
            world.nodes[node].skew_ms = if world.rng.happens(50) { skew } else { 0 };
        }
        _ => world.loss = world.rng.below(40),
    }
    world.meet();
}

/// All is well again, and soon all stores are equal.
fn heal(world: &mut World, seed: u64) {
    world.loss = 0;
    for node in &mut world.nodes {
        (node.is_up, node.side, node.skew_ms) = (true, 0, 0);
    }
    world.meet();
    let took = world.run_until_equal(5_000);
    let differences = world.differences();
    assert!(took.is_some(), "seed {seed}: not equal 5 s after all was well: {differences}");
}

/// Lets clients act at random nodes among random faults, until all is well again.
pub(crate) fn live(seed: u64, mut act: impl FnMut(&mut SeededRng, &mut World, usize)) -> World {
    let mut rng = SeededRng::new(seed);
    let mut world = World::new(seed, 2 + usize::try_from(rng.below(5)).unwrap());
    if !seed.is_multiple_of(4) {
        world.expect_broadcasts();
    }
    let pause = [4, 40, 400][usize::try_from(rng.below(3)).unwrap()];
    for _ in 0..2_000 {
        let node = usize::try_from(rng.below(world.nodes.len() as u64)).unwrap();
        if world.nodes[node].is_up {
            act(&mut rng, &mut world, node);
            if rng.happens(90) {
                world.broadcast(node);
            }
        }
        if rng.happens(1) {
            fault(&mut world);
        }
        world.run(rng.below(pause));
    }
    heal(&mut world, seed);
    world
}

/// Returns whether the tests run in their full form.
pub(crate) fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}

/// The seeds of the worlds that are tried.
pub(crate) fn seeds() -> Range<u64> {
    let usual = if is_whole() { 40 } else { 8 };
    let seeds = std::env::var("STORE_SEEDS").map_or(usual, |seeds| seeds.parse().unwrap());
    let start = std::env::var("STORE_START").map_or(0, |start| start.parse().unwrap());
    start..start + seeds
}

#[test]
fn all_stores_are_equal_soon_after_all_is_well_and_hold_what_clients_were_promised() {
    let mut operations = 0;
    for seed in seeds() {
        let mut clients = Clients::default();
        let world = live(seed, |_, world, node| clients.act(world, node));
        clients.check(&world, seed);
        operations += clients.operations;
    }
    println!("{operations} operations of clients");
}

/// Two nodes behind one NAT: what others send to one of them is given to its neighbour.
#[test]
fn nodes_between_which_no_datagram_arrives_hear_of_each_other() {
    let mut world = World::new(1, 2);
    world.is_silent = |from, to| (from, to) == (0, 1);
    world.run(1_500);
    assert_eq!(world.nodes[1].replica.silent_members(), 0, "it would count as an older version");
    world.set(0, "key", "value");
    assert!(world.run_until_equal(3_000).is_some(), "{}", world.differences());
}

#[test]
fn writes_pass_by_streams_while_a_firewall_drops_datagrams_of_a_node_and_by_datagrams_again_after_it()
 {
    let ways: [fn(usize, usize) -> bool; 3] =
        [|_, to| to == 2, |from, _| from == 2, |from, to| from == 2 || to == 2];
    for is_silent in ways {
        let mut world = World::new(1, 3);
        world.run(5_000);
        assert_eq!(world.streams, 0, "all is well");
        world.is_silent = is_silent;
        for writer in [0, 2, 1] {
            let written = world.set(writer, "key", &format!("of {writer}"));
            world.broadcast(writer);
            assert!(world.run_until_equal(4_000).is_some(), "{}", world.differences());
            // Whoever stops waits for that.
            world.run(4_000);
            assert_eq!(world.nodes[writer].replica.count_acks(written.number), 2);
        }
        world.is_silent = |_, _| false;
        world.run(5_000);
        let before = world.streams;
        world.run(20_000);
        assert_eq!(world.streams, before, "it is over");
    }
}

/// Nobody is left who could fill the gap.
#[test]
fn what_came_of_a_writer_that_was_killed_in_a_burst_all_have() {
    // Members exchange whole statuses when they meet, and only summaries later. Both must reveal the gap.
    [0, 10_000].into_iter().for_each(kill_a_writer_in_a_burst);
}

fn kill_a_writer_in_a_burst(after_ms: u64) {
    let mut world = World::new(1, 4);
    world.run(after_ms);
    for number in 0..100 {
        world.set(0, &format!("key-{number}"), &"long".repeat(4_000));
    }
    let news = world.nodes[0].replica.store_mut().news(0, DATAGRAM_LEN);
    assert!(news.len() > 50);
    let now = world.now(1);
    for part in &news[1..] {
        world.nodes[1].replica.receive(now, part).unwrap();
    }
    world.nodes[0].is_up = false;
    world.meet();
    assert!(world.run_until_equal(5_000).is_some(), "{}", world.differences());
    assert_eq!(world.nodes[3].replica.store().len(), 99);
    world.set(2, "key-0", "again");
    assert!(world.run_until_equal(5_000).is_some(), "{}", world.differences());
    // And it is not sent again and again.
    let before = world.bytes_sent;
    world.run(10_000);
    assert!(world.bytes_sent - before < 10_000, "{} bytes", world.bytes_sent - before);
}
