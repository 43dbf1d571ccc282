//! What members may send by mistake or malice: it is taken or refused, never fatal, and fills nothing.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store, VALUE_LEN_MAX, WireError};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::fuzzed;
use crate::world::{EPOCH_MS, World, name};

/// Messages of every kind, as nodes write them.
static MESSAGES: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let mut world = World::new(1, 3);
    world.keep_mail = true;
    world.set_tombstone_time(60_000);
    for node in 0..3 {
        world.set(node, &format!("k{node}"), "v");
        world.add(node, "c", 3).unwrap();
        world.set_until(node, "e", "7", Some(EPOCH_MS + 60_000));
        world.broadcast(node);
    }
    world.run_until_equal(5_000).unwrap();
    let (written, now) = (world.set(0, "acked", "v"), world.now(0));
    world.nodes[0].replica.request_missing_acks(now, written.number);
    world.run(3_000);
    world.nodes[2].side = 1;
    world.meet();
    world.delete(0, "k2").unwrap();
    world.delete(1, "c").unwrap();
    // Others drop the tombstones, so that the third must ask what is left.
    world.run(120_000);
    world.nodes[2].side = 0;
    world.meet();
    world.run_until_equal(5_000).unwrap();
    // A wrong clock makes one node lose a key, which the self-check repairs.
    world.set_tombstone_budget(0);
    world.set_until(0, "lost", "v", Some(EPOCH_MS + 3_600_000));
    world.run_until_equal(5_000).unwrap();
    let ahead = Now { wall_ms: EPOCH_MS + 7_200_000, ..world.now(0) };
    (0..2).for_each(|_| world.nodes[0].replica.store_mut().pass_time(ahead));
    world.run(120_000);
    let mut seen = BTreeMap::new();
    for message in core::mem::take(&mut world.kept) {
        let of_kind: &mut Vec<Bytes> = seen.entry(message[1]).or_default();
        if of_kind.len() < 6 {
            of_kind.push(message);
        }
    }
    assert_eq!(
        seen.keys().copied().collect::<Vec<_>>(),
        Vec::from_iter((1..=9).chain(12..=15)),
        "a kind is missing"
    );
    seen.into_values().flatten().collect()
});

fn now(after_ms: u64) -> Now {
    Now { wall_ms: EPOCH_MS + after_ms, steady_ms: after_ms }
}

fn victim() -> Replica {
    replica(0)
}

/// A node that knows two others and has written once.
fn replica(node: usize) -> Replica {
    let own = Origin { name: name(node).into(), generation: EPOCH_MS + 1 };
    let store = Store::new(own, Limits::default(), [1; 16]);
    let mut replica = Replica::new(store, [1; 16]);
    replica.set_members(now(0), [&name(1)[..], &name(2)[..]]);
    replica.store_mut().set(now(0), b"k", b"v", SetOptions::default()).unwrap();
    replica
}

/// It still writes, and others can read what it wrote.
fn assert_well(mut replica: Replica) {
    let written = replica.store().last_write();
    let at = now(10_000);
    replica.tick(at);
    replica.store_mut().add(at, b"new", 1).unwrap();
    replica.store_mut().set(at, b"last", b"word", SetOptions::default()).unwrap();
    assert_eq!(replica.store().get(b"last").unwrap(), "word");
    let mut other = self::replica(1);
    for news in replica.store_mut().news(written, 1_300) {
        other.receive(at, &news).unwrap();
    }
    assert_eq!(other.store().get(b"last").unwrap(), "word");
}

fn number(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes
}

/// `STORE_SEEDS_OUT=1` writes the corpus anew.
#[test]
fn messages_of_the_corpus_are_survived() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/store");
    if std::env::var_os("STORE_SEEDS_OUT").is_some() {
        for (number, message) in MESSAGES.iter().enumerate() {
            let kinds =
                ["news", "have", "want", "batch", "ask-left", "left", "summary", "ask-ack", "ack"];
            let kind = kinds[usize::from(message[1]) - 1];
            std::fs::write(format!("{folder}/{kind}-{number}"), message).unwrap();
        }
    }
    let mut files: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 6, "the corpus is missing");
    for file in files {
        println!("{}", file.display());
        let message = std::fs::read(file).unwrap();
        for len in 0..=message.len() {
            (0..=fuzzed::OPENINGS.len()).for_each(|it| fuzzed::message(&message[..len], it));
        }
    }
}

/// A message of a kind, from the second node.
fn letter(kind: u8, parts: &[&[u8]]) -> Bytes {
    let from = name(1);
    [&[2, kind], &number(from.len() as u64)[..], &from, &parts.concat()].concat().into()
}

fn origin(name: &[u8], generation: u64) -> Vec<u8> {
    [&number(name.len() as u64)[..], name, &number(generation)].concat()
}

#[test]
fn a_message_that_was_cut_off_or_goes_on_is_refused() {
    for message in &*MESSAGES {
        for len in 0..message.len() {
            assert!(victim().receive(now(1), &message.slice(..len)).is_err(), "{len} {message:?}");
        }
        let longer: Bytes = [&message[..], &[0]].concat().into();
        assert_eq!(victim().receive(now(1), &longer), Err(WireError::Trailing));
        victim().receive(now(1), message).unwrap();
    }
}

proptest! {
    #[test]
    fn no_change_of_a_message_harms_who_gets_it(
        order in vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), any::<u8>()), 1..20),
    ) {
        let mut replica = victim();
        for (step, (message, index, byte)) in (1..).zip(order) {
            let mut message = message.get(&MESSAGES).to_vec();
            let index = index.index(message.len());
            message[index] = byte;
            let _ = replica.receive(now(step * 100), &message.into());
            replica.tick(now(step * 100));
        }
        assert_well(replica);
    }

    #[test]
    fn no_bytes_harm_who_gets_them(kind in 0..11_u8, bytes in vec(any::<u8>(), 0..200)) {
        let mut replica = victim();
        let _ = replica.receive(now(1), &letter(kind, &[&bytes]));
        let _ = replica.receive(now(2), &[&[2, 1], &bytes[..]].concat().into());
        assert_well(replica);
    }
}

#[test]
fn numbers_that_no_node_reaches_are_refused_and_its_own_go_on() {
    let own = origin(&name(0), EPOCH_MS + 1);
    let news = |nth: u64| -> Bytes {
        let item =
            [&[0b1000][..], &number(1), b"x", &(EPOCH_MS << 16).to_be_bytes(), &[0], &number(nth)];
        [&[2, 1, 1], &own[..], &[1], &item.concat()].concat().into()
    };
    for nth in [u64::MAX, 1 << 63, (1 << 62) + 1, 1 << 62, (1 << 61) + 1] {
        let mut replica = victim();
        assert_eq!(replica.receive(now(1), &news(nth)), Err(WireError::Impossible("number")));
        assert_well(replica);
    }
    let mut replica = victim();
    replica.receive(now(1), &news(1 << 61)).unwrap();
    assert_well(replica);
}

#[test]
fn a_promise_to_know_everything_leaves_a_node_able_to_write() {
    let own = origin(&name(0), EPOCH_MS + 1);
    for nth in [u64::MAX, 1 << 62, 1 << 61] {
        let mut replica = victim();
        let id = Origin { name: name(0).into(), generation: EPOCH_MS + 1 }.id().0.to_be_bytes();
        let have = letter(2, &[&[0], &number(EPOCH_MS), &[0; 8], &[1], &id, &number(nth)]);
        let _ = replica.receive(now(1), &have);
        // The node asked for it: its first exchange.
        let batch = letter(4, &[&[1, 1], &own, &[0, 0, 0, 1, 1, 0], &number(nth)]);
        let _ = replica.receive(now(2), &batch);
        assert_eq!(replica.store().last_write(), if nth == 1 << 61 { nth } else { 1 });
        assert_well(replica);
    }
}

#[test]
fn impossible_ranges_beyond_gaps_are_refused_and_those_of_the_node_itself_are_ignored() {
    let receive = |writer: usize, numbers: &[u64]| {
        let id = Origin { name: name(writer).into(), generation: EPOCH_MS + 1 }.id().0;
        let entry =
            |(offset, &it)| [&id.wrapping_add(offset).to_be_bytes()[..], &number(it)].concat();
        let sent: Vec<u8> = (1..).zip(numbers).flat_map(entry).collect();
        let (named, count) = (origin(&name(writer), EPOCH_MS + 1), number(numbers.len() as u64));
        let have = letter(2, &[&[0], &number(EPOCH_MS), &[0; 8], &[1], &[7; 8], &[1]]);
        let batch = letter(4, &[&[1, 1], &named, &[0], &count, &sent, &[0, 1, 0]]);
        let mut replica = victim();
        replica.receive(now(1), &have).unwrap();
        let result = replica.receive(now(2), &batch);
        assert_eq!(replica.store().last_write(), 1);
        assert_well(replica);
        result
    };
    for numbers in [&[5][..], &[1 << 62, 1 << 62], &[2; 2 * 1_025]] {
        assert_eq!(receive(2, numbers), Err(WireError::Impossible("range")));
    }
    assert_eq!((receive(2, &[2; 2 * 1_024]), receive(0, &[2, 1 << 61])), (Ok(()), Ok(())));
}

#[test]
fn what_others_claim_to_have_forgotten_of_strangers_is_not_remembered() {
    let mut replica = victim();
    let strangers = (0..10_000_u64).flat_map(|id| [&id.to_be_bytes()[..], &[1]].concat());
    let floor = [number(10_000), strangers.collect()].concat();
    let have = letter(2, &[&[0], &number(EPOCH_MS), &[0; 8], &[1], &[7; 8], &[1]]);
    let batch =
        |exchange| letter(4, &[&[exchange, 1], &origin(b"x", 1), &[0, 0], &floor, &[1, 1, 0, 1]]);
    replica.receive(now(1), &have).unwrap();
    replica.receive(now(1), &batch(1)).unwrap();
    // It asks what is left, and gets nothing.
    replica.receive(now(1), &letter(6, &[&[0, 0]])).unwrap();
    // The request for the list had the number 2.
    replica.receive(now(1), &batch(3)).unwrap();
    let vector = replica.store().vector();
    assert_eq!(vector.get(Origin { name: (*b"x").into(), generation: 1 }.id()), 1);
    while replica.poll().is_some() {}
    replica.receive(now(1), &letter(3, &[&[1], &[0; 8], &[0, 0]])).unwrap();
    let answer = replica.poll().unwrap().message;
    assert!(answer.len() < 200, "{} bytes", answer.len());
}

#[test]
fn a_time_that_lies_too_far_ahead_is_refused_and_silences_nobody() {
    let century_ms = 100 * 366 * 24 * 3_600_000;
    let news = |ms: u64| -> Bytes {
        let at = (ms << 16 | 0xffff).to_be_bytes();
        let item = [&[0b1000][..], &number(1), b"x", &at, &[0, 1]].concat();
        [&[2, 1, 1], &origin(b"liar", 1)[..], &[1], &item].concat().into()
    };
    let last_ms = EPOCH_MS + 1 + century_ms;
    let mut replica = victim();
    assert_eq!(replica.receive(now(1), &news(last_ms + 1)), Err(WireError::Impossible("time")));
    replica.receive(now(1), &news(last_ms)).unwrap();
    assert_well(replica);
}

#[test]
fn a_list_of_what_is_left_that_repeats_itself_is_refused() {
    let mut world = World::new(5, 2);
    for key in 0..100 {
        world.set(0, &format!("k{key}"), "v");
    }
    world.run_until_equal(5_000).unwrap();
    let id = world.nodes[0].replica.store().own().id().0.to_be_bytes();
    let run = [&id[..], &[0], &number(1 << 62), &[0]].concat();
    let replica = &mut world.nodes[0].replica;
    let stranger = [7; 8];
    let at = now(world.now_ms);
    replica
        .receive(at, &letter(2, &[&[0], &number(EPOCH_MS), &[0; 8], &[1], &stranger, &[9]]))
        .unwrap();
    // A floor beyond what the node knows makes it ask what is left.
    let exchange = (1..9).find(|&exchange| {
        let batch = letter(4, &[&[exchange, 0, 0, 0, 1], &stranger, &[9, 1, 0]]);
        replica.receive(at, &batch).unwrap();
        replica.receive(at, &letter(6, &[&[2], &run, &run, &[0]])).is_err()
    });
    assert!(exchange.is_some());
    world.run_until_equal(5_000).unwrap();
    assert_eq!(world.nodes[0].replica.store().len(), 100);
}

#[test]
fn a_counter_of_thousands_of_writers_is_taken_in_time() {
    const WRITERS: u64 = 20_000;
    let mut message = [&[2, 1][..], &number(WRITERS)].concat();
    (0..WRITERS).for_each(|writer| message.extend(origin(&writer.to_be_bytes(), 1)));
    message.extend([&[1, 0b1_0000, 1, b'c'][..], &number(WRITERS)].concat());
    for writer in 0..WRITERS {
        message.extend((EPOCH_MS << 16).to_be_bytes());
        message.extend([&number(writer)[..], &[1, 0, 0, 0]].concat());
        message.extend([i64::MAX.to_be_bytes(), 0_i64.to_be_bytes()].concat());
        message.extend([0, 0]);
    }
    let mut replica = victim();
    replica.receive(now(1), &message.clone().into()).unwrap();
    let bytes = replica.store().bytes();
    replica.receive(now(1), &message.into()).unwrap();
    assert_eq!(replica.store().bytes(), bytes);
    // Their sum wraps.
    let sum = i64::MAX.wrapping_mul(20_000).to_string();
    assert_eq!(replica.store().get(b"c").unwrap(), sum);
    assert_well(replica);
}

#[test]
fn more_writers_than_are_remembered_are_refused_and_those_known_go_on() {
    let mut replica = victim();
    let mut refused = 0;
    for part in 0..136_u64 {
        let mut message = [&[2, 1][..], &number(1_000)].concat();
        (0..1_000).for_each(|n| message.extend(origin(&(part * 1_000 + n).to_be_bytes(), 1)));
        message.push(0);
        refused += u32::from(replica.receive(now(1), &message.into()).is_err());
    }
    assert_eq!(refused, 5);
    let written = replica.store().last_write();
    replica.store_mut().set(now(2), b"k", b"on", SetOptions::default()).unwrap();
    assert_eq!(replica.store().last_write(), written + 1);
}

#[test]
fn a_full_store_is_told_what_is_deleted() {
    let limits = Limits { bytes_max: 50_000, ..Limits::default() };
    let own = Origin { name: name(0).into(), generation: 1 };
    let mut full = Replica::new(Store::new(own, limits, [1; 16]), [1; 16]);
    let mut other = replica(1);
    let keys: Vec<String> = (100..700).map(|key| format!("k{key}")).collect();
    for key in &keys {
        other.store_mut().set(now(1), key.as_bytes(), b"1", SetOptions::default()).unwrap();
    }
    for is_deleted in [false, true] {
        for key in keys.iter().filter(|_| is_deleted) {
            other.store_mut().delete(now(2), key.as_bytes()).unwrap();
        }
        for news in other.store_mut().news(0, 1_300) {
            full.receive(now(2), &news).unwrap();
        }
        assert_eq!(full.store().get(b"k600").is_none(), is_deleted);
        assert_eq!(full.store().len(), other.store().len());
    }
}

#[test]
fn a_store_is_filled_by_others_no_further_than_its_limit() {
    let limits = Limits { bytes_max: 4 << 20, ..Limits::default() };
    let own = Origin { name: name(0).into(), generation: 1 };
    let mut full = Replica::new(Store::new(own, limits, [1; 16]), [1; 16]);
    let mut other = replica(1);
    for key in 0..20 {
        let value = vec![0; VALUE_LEN_MAX];
        other.store_mut().set(now(1), &[key], &value, SetOptions::default()).unwrap();
    }
    for news in other.store_mut().news(0, 1_300) {
        let _ = full.receive(now(1), &news);
    }
    assert!((3 << 20..5 << 20).contains(&full.store().bytes()), "{}", full.store().bytes());
}
