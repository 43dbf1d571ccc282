//! Writes to all elements of a key, which are carried out a few at a time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_store::{
    CollectionKind, Content, Element, ElementUpdate, Limits, Now, Origin, Replica, Store,
    WriteError,
};

use crate::convergence::seeds;
use crate::world::{EPOCH_MS, SeededRng, World};

const KEYS: [Bytes; 3] =
    [Bytes::from_static(b"one"), Bytes::from_static(b"two"), Bytes::from_static(b"three")];
const NAMES: [&[u8]; 5] = [b"a", b"b", b"c", b"d", b"e"];

fn store(name: &str, pace: usize) -> Replica {
    let origin = Origin { name: name.as_bytes().into(), generation: 1 };
    let mut store = Store::new(origin, Limits::default(), [7; 16]);
    store.set_pace(pace);
    Replica::new(store, [7; 16])
}

fn at(ms: u64) -> Now {
    Now { wall_ms: EPOCH_MS + ms, steady_ms: ms }
}

/// Has everything carried out that is under way.
fn finish(now: Now, replica: &mut Replica) {
    while replica.store().has_bulk_writes() {
        replica.tick(now);
    }
}

/// What readers find, by element.
fn view(store: &Store) -> Vec<Option<(Content, Option<u64>)>> {
    let keys = CollectionKind::ALL.into_iter().flat_map(|kind| KEYS.map(|key| (kind, key)));
    let elements = keys.flat_map(|(kind, key)| {
        NAMES.map(|name| store.element_at(&Element { kind, key: &key, name }.item_key()))
    });
    elements.collect()
}

/// The contents as an iteration over all elements finds them.
fn listed(store: &Store) -> Vec<Option<(Content, Option<u64>)>> {
    let keys = CollectionKind::ALL.into_iter().flat_map(|kind| KEYS.map(|key| (kind, key)));
    let elements = keys.flat_map(|(kind, key)| {
        let found = store.collections(&key).find(|found| found.kind() == kind);
        let all = found.into_iter().flat_map(|found| found.elements(0..found.len()));
        let all: BTreeMap<&[u8], Content> = all.collect();
        if let Some(found) = found.filter(|found| found.kind() == CollectionKind::Sorted) {
            let members: Vec<_> = found.members(0..found.len()).collect();
            let order = |a: &(&[u8], f64), b: &(&[u8], f64)| a.1.total_cmp(&b.1).then(a.0.cmp(b.0));
            assert!(members.is_sorted_by(|a, b| order(a, b).is_lt()));
            assert!(all.keys().all(|name| members.iter().any(|(member, _)| member == name)));
            assert_eq!(members.len(), found.len());
        }
        NAMES.map(|name| {
            let end = |_| store.element_at(&Element { kind, key: &key, name }.item_key())?.1;
            let content = all.get(name).cloned()?;
            Some((content, end(())))
        })
    });
    elements.collect()
}

fn any<T>(rng: &mut SeededRng, all: &[T]) -> T
where
    T: Clone,
{
    all[usize::try_from(rng.below(all.len() as u64)).unwrap()].clone()
}

/// Something that clients do to a store. Some only set values: what others add to a number that was replaced and
/// deleted counts or not, as it was replaced before it was deleted or not at all.
fn act(rng: &mut SeededRng, now: Now, store: &mut Store, adds: bool) {
    let (kind, key, other) = (any(rng, &CollectionKind::ALL), any(rng, &KEYS), any(rng, &KEYS));
    let element = Element { kind, key: &key, name: any(rng, &NAMES) };
    let end = rng.happens(60).then(|| now.wall_ms + rng.below(200));
    match rng.below(20) {
        0 | 1 => store.remove_elements(now, &key),
        2 | 3 => store.expire_elements(now, &key, end),
        4..7 if key != other => {
            store.copy_elements(now, kind, [&key, &other], end).unwrap();
            if rng.happens(70) {
                store.remove_elements(now, &key);
            }
        }
        7 | 8 => drop(store.remove_element(now, &element)),
        9 if rng.happens(50) => drop(store.expire_element(now, &element, end)),
        9 => {
            let names = NAMES.into_iter().filter(|_| rng.happens(60));
            store.remove_some(now, kind, &key, names);
        }
        _ => {
            let change = match kind {
                CollectionKind::Hash if adds && rng.happens(50) => ElementUpdate::Add(1),
                CollectionKind::Hash | CollectionKind::Sketches => ElementUpdate::Put(b"1"),
                CollectionKind::Set => ElementUpdate::Join,
                CollectionKind::Sorted if adds => ElementUpdate::Raise(1.0),
                CollectionKind::Sorted => ElementUpdate::Rank(1.0),
            };
            store.change_element(now, &element, change, end).unwrap();
        }
    }
}

/// One store does all at once and the other one little by little, while both hear of what others write.
#[test]
fn readers_and_later_writes_find_each_element_as_if_all_had_been_written_at_once() {
    // With seed 109, a part of an element expires between two expiries of its key. With seed 180, the expiry of an
    // element completes a copy that expires even earlier.
    for seed in seeds().chain([109, 180]) {
        let (mut rng, mut ms) = (SeededRng::new(seed), 1);
        let (mut quick, mut slow) = (store("here", usize::MAX), store("here", 1));
        let (mut remote, mut told) = (store("there", usize::MAX), 0);
        for step in 0..400 {
            // Of the same time nobody knows which write is the later one.
            ms += 1 + rng.below(3);
            let now = at(ms);
            if rng.happens(30) {
                act(&mut rng, now, remote.store_mut(), false);
                let news = remote.store_mut().news(told, 1_200);
                told = remote.store().last_write();
                for message in news {
                    quick.receive(now, &message).unwrap();
                    slow.receive(now, &message).unwrap();
                }
            } else {
                let mut same = rng.clone();
                act(&mut same, now, quick.store_mut(), true);
                act(&mut rng, now, slow.store_mut(), true);
            }
            // Most ticks write no element, so that later commands meet pending writes.
            slow.store_mut().set_pace(usize::from(!rng.happens(80)));
            quick.tick(now);
            slow.tick(now);
            slow.store_mut().set_pace(1);
            assert!(!quick.store().has_bulk_writes());
            assert_eq!(view(quick.store()), view(slow.store()), "seed {seed}, step {step}");
            for replica in [&quick, &slow] {
                let store = replica.store();
                assert_eq!(view(store), listed(store), "seed {seed}, step {step}");
            }
        }
        if seed % 2 == 0 {
            finish(at(ms), &mut slow);
        } else {
            slow.store_mut().finish_bulk_writes(|_| ());
            assert!(!slow.store().has_bulk_writes());
        }
        assert_eq!(view(quick.store()), view(slow.store()), "seed {seed}");
        assert_eq!(quick.store().keys(), slow.store().keys(), "seed {seed}");
        for (kind, key) in
            CollectionKind::ALL.into_iter().flat_map(|kind| KEYS.map(|key| (kind, key)))
        {
            let ends = [&quick, &slow].map(|it| it.store().elements_end(kind, &key));
            assert_eq!(ends[0], ends[1], "seed {seed}, {kind:?} {key:?}");
        }
    }
}

fn fill(now: Now, store: &mut Store, key: &[u8], count: usize) {
    for number in 0..count {
        let name = number.to_string();
        let element = Element { kind: CollectionKind::Set, key, name: name.as_bytes() };
        store.change_element(now, &element, ElementUpdate::Join, None).unwrap();
    }
}

#[test]
fn no_call_writes_to_more_than_a_few_elements_and_others_take_them_over() {
    const COUNT: usize = 20_000;
    const FEW: u64 = 3_000;
    let mut world = World::new(1, 2);
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    store.set_pace(1_000);
    fill(now, store, &KEYS[0], COUNT);
    assert!(world.run_until_equal(60_000).is_some());
    let member = Element { kind: CollectionKind::Set, key: &KEYS[1], name: b"7" };
    for step in 0..3 {
        let now = world.now(0);
        let replica = &mut world.nodes[0].replica;
        let before = replica.store().last_write();
        let store = replica.store_mut();
        match step {
            0 => store.expire_elements(now, &KEYS[0], Some(now.wall_ms + 1_000_000)),
            1 => {
                store.copy_elements(now, CollectionKind::Set, [&KEYS[0], &KEYS[1]], None).unwrap();
                store.remove_elements(now, &KEYS[0]);
            }
            _ => store.remove_elements(now, &KEYS[1]),
        }
        assert_eq!(store.element(&member).is_some(), step == 1, "at once");
        assert!(store.last_write() - before <= FEW);
        while replica.store().has_bulk_writes() {
            let before = replica.store().last_write();
            assert_eq!(replica.wake_at(), 0);
            replica.tick(now);
            assert!(replica.store().last_write() - before <= FEW);
        }
        assert!(world.run_until_equal(60_000).is_some(), "step {step}");
        assert_eq!(world.nodes[1].replica.store().element(&member).is_some(), step == 1);
    }
    assert_eq!(world.nodes[1].replica.store().keys(), 0);
}

#[test]
fn a_million_elements_may_end_together_and_no_call_counts_more_than_a_few() {
    let (mut replica, count) = (store("a", 1_000), 10_000);
    fill(at(0), replica.store_mut(), &KEYS[0], count);
    replica.store_mut().expire_elements(at(0), &KEYS[0], Some(at(10).wall_ms));
    finish(at(0), &mut replica);
    let deleted = |replica: &Replica| replica.store().deleted();
    assert_eq!((deleted(&replica), replica.store().keys()), (0, 1));
    let mut calls = 0;
    while replica.store().keys() > 0 {
        let before = deleted(&replica);
        replica.tick(at(11));
        assert!(deleted(&replica) - before <= 2_000);
        assert!(view(replica.store()).iter().all(Option::is_none), "readers go by the clock");
        calls += 1;
    }
    assert!((5..20).contains(&calls), "{calls}");
    // A clock that is set back gives them some time again.
    while replica.store().deleted() > 0 {
        replica.tick(Now { wall_ms: at(5).wall_ms, steady_ms: 12 });
    }
    assert_eq!(replica.store().keys(), 1);
}

#[test]
fn members_of_a_sorted_set_are_found_and_deleted_by_their_ranks() {
    let (mut replica, now) = (store("a", 100), at(0));
    let store = replica.store_mut();
    for number in 0..2_000_u32 {
        let name = number.to_string();
        let element =
            Element { kind: CollectionKind::Sorted, key: &KEYS[0], name: name.as_bytes() };
        let score = ElementUpdate::Rank(f64::from(number % 500));
        store.change_element(now, &element, score, None).unwrap();
    }
    for (ranks, left) in [(3..1_003, 1_000), (0..1, 999), (990..999, 990)] {
        let sorted = store.collections(&KEYS[0]).next().unwrap();
        let mut expected: Vec<Vec<u8>> =
            sorted.members(0..sorted.len()).map(|(name, _)| name.to_vec()).collect();
        expected.drain(ranks.clone());
        store.remove_ranks(now, &KEYS[0], ranks);
        let sorted = store.collections(&KEYS[0]).next().unwrap();
        let found: Vec<Vec<u8>> =
            sorted.members(0..sorted.len()).map(|(name, _)| name.to_vec()).collect();
        assert_eq!((sorted.len(), &found), (left, &expected));
        assert_eq!(sorted.rank(&expected[7]), Some(7));
        assert_eq!(sorted.elements(0..left).count(), left);
    }
    finish(now, &mut replica);
    assert_eq!(replica.store().count_elements(CollectionKind::Sorted, &KEYS[0]), 990);
}

#[test]
fn a_walk_through_a_collection_finds_what_is_there_all_the_time() {
    let (mut replica, now) = (store("a", 10), at(0));
    fill(now, replica.store_mut(), &KEYS[0], 3_000);
    let (mut cursor, mut found, mut step) = (0, BTreeSet::new(), 0);
    loop {
        let key = &KEYS[usize::from(step >= 20)];
        let all = replica.store().collections(key).next().unwrap();
        let (names, next) = all.scan(cursor, 50);
        found.extend(names.into_iter().map(|(name, _)| name.to_vec()));
        cursor = next;
        if cursor == 0 {
            break;
        }
        step += 1;
        let store = replica.store_mut();
        if step == 20 {
            store.copy_elements(now, CollectionKind::Set, [&KEYS[0], &KEYS[1]], None).unwrap();
            store.remove_elements(now, &KEYS[0]);
        }
        let name = format!("new {step}");
        let element = Element { kind: CollectionKind::Set, key, name: name.as_bytes() };
        store.change_element(now, &element, ElementUpdate::Join, None).unwrap();
        replica.tick(now);
    }
    let all = (0..3_000).map(|number: u32| number.to_string().into_bytes());
    assert!(all.into_iter().all(|name| found.contains(&name)));
}

#[test]
fn a_name_that_is_too_long_for_one_element_is_refused_before_anything_happens() {
    let mut replica = store("a", 1);
    let (now, store) = (at(0), replica.store_mut());
    let name = [b'n'; 300];
    let long = Element { kind: CollectionKind::Set, key: &KEYS[0], name: &name };
    store.change_element(now, &long, ElementUpdate::Join, None).unwrap();
    fill(now, store, &KEYS[0], 10);
    let to = Bytes::from(vec![b'k'; 300]);
    let refused = store.copy_elements(now, CollectionKind::Set, [&KEYS[0], &to], None);
    assert_eq!(refused, Err(WriteError::NameTooLong { len: 600 }));
    assert!(store.element(&long).is_some() && !store.has_bulk_writes());
}
