//! Hashes, sets and sorted sets: random clients and random faults, and what was promised of single elements.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_store::{
    CollectionKind, Content, Element, ElementUpdate, KEY_OVERHEAD, Limits, Listing, Now,
    SetOptions, Store, WriteError, WriteReceipt,
};

use crate::convergence::{live, seeds};
use crate::world::{EPOCH_MS, World, name};

const KEYS: [&[u8]; 2] = [b"one", b"another"];

/// Name and generation of a writer, as stores describe them.
type Incarnation = String;

/// What clients did to one element.
#[derive(Default)]
struct ElementHistory {
    /// The last value, by time, then by writer.
    last: Option<((u64, Vec<u8>), String)>,
    /// Values that somebody saw and deleted.
    deleted: BTreeSet<String>,
    /// What was added by whom, with the number of the write.
    added: Vec<(Incarnation, u64, i64)>,
    /// Up to where deletes had seen whose additions.
    seen: BTreeMap<Incarnation, u64>,
}

impl ElementHistory {
    /// Additions that no delete has seen.
    fn left(&self) -> Vec<i64> {
        let is_left = |(life, number, _): &&(Incarnation, u64, i64)| {
            self.seen.get(life).is_none_or(|seen| seen < number)
        };
        self.added.iter().filter(is_left).map(|&(_, _, amount)| amount).collect()
    }

    /// A delete removes the elements that the node has received.
    fn note_seen(&mut self, lines: &[String]) {
        for line in lines {
            let Some((_, rest)) = line.split_once(" added since ") else { continue };
            let (_, rest) = rest.split_once(" by ").unwrap();
            let (life, rest) = rest.split_once(", last with its write ").unwrap();
            let number: u64 = rest.split([',', ';']).next().unwrap().parse().unwrap();
            let seen = self.seen.entry(life.to_owned()).or_default();
            *seen = number.max(*seen);
        }
    }
}

/// How a kind of element is used here: what is put is one thing, what is added another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Fields,
    Ranks,
    Members,
    Counts,
    Sums,
}

impl Use {
    const ALL: [Self; 5] = [Self::Fields, Self::Ranks, Self::Members, Self::Counts, Self::Sums];

    const fn kind(self) -> CollectionKind {
        match self {
            Self::Fields | Self::Counts => CollectionKind::Hash,
            Self::Ranks | Self::Sums => CollectionKind::Sorted,
            Self::Members => CollectionKind::Set,
        }
    }
}

type ElementId = (Use, &'static [u8], u64);

fn element_name((used, _, number): ElementId) -> String {
    format!("{used:?}-{number}")
}

#[derive(Default)]
struct Clients {
    history: BTreeMap<ElementId, ElementHistory>,
    operations: u64,
}

impl Clients {
    fn act(&mut self, world: &mut World, node: usize) {
        self.operations += 1;
        let used = Use::ALL[usize::try_from(world.rng.below(5)).unwrap()];
        let key = KEYS[usize::try_from(world.rng.below(2)).unwrap()];
        let place = (used, key, world.rng.below(8));
        let name_text = element_name(place);
        let element = Element { kind: used.kind(), key, name: name_text.as_bytes() };
        let history = self.history.entry(place).or_default();
        let (now, amount) = (world.now(node), i64::try_from(world.rng.below(9)).unwrap() - 3);
        let deletes = world.rng.happens(35);
        let store = world.nodes[node].replica.store_mut();
        let life =
            format!("{} ({})", String::from_utf8(name(node)).unwrap(), store.own().generation);
        if deletes {
            store.pass_time(now);
            let (lines, seen) = (store.describe_element(&element), store.element(&element));
            if store.remove_element(now, &element).is_none() {
                return;
            }
            history.note_seen(&lines);
            history.deleted.extend(seen.and_then(|content| shown(&content)));
            assert_eq!(store.element(&element), None, "{element:?}");
            return;
        }
        let value = self.operations.to_string();
        let change = match used {
            Use::Fields => ElementUpdate::Put(value.as_bytes()),
            Use::Ranks => ElementUpdate::Rank(value.parse().unwrap()),
            Use::Members => ElementUpdate::Join,
            Use::Counts => ElementUpdate::Add(amount),
            Use::Sums => ElementUpdate::Raise(f64::from(i32::try_from(amount).unwrap())),
        };
        let (_, WriteReceipt { number, at }) =
            store.change_element(now, &element, change, None).unwrap();
        if matches!(used, Use::Fields | Use::Ranks) {
            let version = (at.bits(), name(node));
            if history.last.as_ref().is_none_or(|last| last.0 < version) {
                history.last = Some((version, value));
            }
        } else {
            history.added.push((life, number, amount));
        }
    }

    /// Of what ends only equality is checked: when it does depends on many clocks.
    fn act_on_what_ends(&mut self, world: &mut World, node: usize) {
        self.operations += 1;
        let kind = CollectionKind::ALL[usize::try_from(world.rng.below(4)).unwrap()];
        let name = format!("ends-{}", world.rng.below(8));
        let key = b"a key that ends";
        let element = Element { kind, key, name: name.as_bytes() };
        let now = world.now(node);
        let true_ms = EPOCH_MS + world.now_ms;
        let ends = (world.rng.below(3) > 0).then(|| true_ms + world.rng.below(60_000));
        let act = world.rng.below(4);
        let store = world.nodes[node].replica.store_mut();
        let change = match (act, kind) {
            (0, _) => {
                store.expire(now, key, ends);
                store.expire_element(now, &element, ends);
                return;
            }
            (1, _) => {
                store.remove_element(now, &element);
                return;
            }
            (2, CollectionKind::Hash) | (_, CollectionKind::Sketches) => ElementUpdate::Put(b"7"),
            (2, CollectionKind::Sorted) => ElementUpdate::Rank(0.1),
            (_, CollectionKind::Hash) => ElementUpdate::Add(1),
            (_, CollectionKind::Sorted) => ElementUpdate::Raise(0.2),
            (_, CollectionKind::Set) => ElementUpdate::Join,
        };
        store.change_element(now, &element, change, ends).unwrap();
    }

    fn check(&self, world: &World, seed: u64) {
        let store = world.nodes[0].replica.store();
        for (&place, history) in &self.history {
            let (used, key, _) = place;
            let name = element_name(place);
            let element = Element { kind: used.kind(), key, name: name.as_bytes() };
            let found = store.element(&element).and_then(|content| shown(&content));
            let left = history.left();
            let expected = match used {
                Use::Fields | Use::Ranks => {
                    let last = history.last.as_ref().map(|(_, value)| value.clone());
                    last.filter(|value| !history.deleted.contains(value))
                }
                Use::Members => (!left.is_empty()).then(String::new),
                Use::Counts | Use::Sums => {
                    (!left.is_empty()).then(|| left.iter().sum::<i64>().to_string())
                }
            };
            let known = store.describe_element(&element);
            assert_eq!(found, expected, "seed {seed}: {name}: {known:?}");
        }
    }
}

fn shown(content: &Content) -> Option<String> {
    Some(match content {
        Content::Text(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        Content::Nothing => String::new(),
        Content::Score(score) => score.to_string(),
    })
}

#[test]
fn a_delete_takes_what_it_has_seen_and_nothing_that_is_added_is_lost_to_another() {
    let mut operations = 0;
    // In the last of these worlds a delete comes to a node that has forgotten what it deletes.
    for seed in seeds().chain([4_664]) {
        let mut clients = Clients::default();
        let world = live(seed, |rng, world, node| {
            if rng.happens(15) {
                clients.act_on_what_ends(world, node);
            } else {
                clients.act(world, node);
            }
        });
        clients.check(&world, seed);
        operations += clients.operations;
    }
    println!("{operations} operations of clients");
}

// ── One by one ──────────────────────────────────────────────────────────────────────────────────────

fn write(world: &mut World, node: usize, element: &Element<'_>, change: ElementUpdate<'_>) {
    let now = world.now(node);
    world.nodes[node].replica.store_mut().change_element(now, element, change, None).unwrap();
}

fn content(world: &World, node: usize, element: &Element<'_>) -> Option<Content> {
    world.nodes[node].replica.store().element(element)
}

fn number(world: &World, node: usize) -> String {
    match content(world, node, &FIELD) {
        Some(Content::Text(text)) => String::from_utf8(text.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    }
}

const MEMBER: Element<'_> = Element { kind: CollectionKind::Set, key: b"set", name: b"member" };
const FIELD: Element<'_> = Element { kind: CollectionKind::Hash, key: b"hash", name: b"field" };
const SCORED: Element<'_> =
    Element { kind: CollectionKind::Sorted, key: b"sorted", name: b"member" };

/// As long as nobody can have deleted it, the first addition says all.
#[test]
fn a_member_is_added_again_once_others_have_heard_of_it() {
    let mut world = World::new(1, 2);
    for _ in 0..3 {
        write(&mut world, 0, &MEMBER, ElementUpdate::Join);
    }
    assert_eq!(world.nodes[0].replica.store().last_write(), 1);
    assert!(world.run_until_equal(5_000).is_some(), "{}", world.differences());
    write(&mut world, 0, &MEMBER, ElementUpdate::Join);
    // This one knows only the first.
    let now = world.now(1);
    world.nodes[1].replica.store_mut().remove_element(now, &MEMBER).unwrap();
    assert!(world.run_until_equal(5_000).is_some(), "{}", world.differences());
    assert!(content(&world, 1, &MEMBER).is_some());
}

/// The rounding differs with the order, which each node has of its own. Who began with the least would lose it.
#[test]
fn scores_are_equal_to_the_last_bit() {
    let mut world = World::new(1, 3);
    for (node, amount) in [(2, 1.0), (0, 1e16), (1, -1e16)] {
        write(&mut world, node, &SCORED, ElementUpdate::Raise(amount));
    }
    world.run_until_equal(5_000).unwrap();
    let scores: Vec<_> = (0..3).map(|node| content(&world, node, &SCORED)).collect();
    assert_eq!(scores, vec![Some(Content::Score(1.0)); 3]);
}

#[test]
fn a_number_that_somebody_deleted_counts_from_nothing() {
    let mut world = World::new(1, 2);
    write(&mut world, 0, &FIELD, ElementUpdate::Add(5));
    world.run_until_equal(5_000).unwrap();
    let now = world.now(1);
    world.nodes[1].replica.store_mut().remove_element(now, &FIELD).unwrap();
    world.run_until_equal(5_000).unwrap();
    write(&mut world, 0, &FIELD, ElementUpdate::Add(3));
    world.run_until_equal(5_000).unwrap();
    assert_eq!([0, 1].map(|node| number(&world, node)), ["3", "3"]);
}

/// All others have dropped the tombstone.
#[test]
fn who_was_away_adds_to_a_number_only_what_is_new() {
    let mut world = World::new(1, 3);
    world.set_tombstone_time(600_000);
    write(&mut world, 0, &FIELD, ElementUpdate::Add(5));
    write(&mut world, 1, &FIELD, ElementUpdate::Add(7));
    world.run_until_equal(5_000).unwrap();
    world.nodes[2].side = 1;
    world.meet();
    let now = world.now(1);
    world.nodes[1].replica.store_mut().remove_element(now, &FIELD).unwrap();
    world.run(900_000);
    write(&mut world, 2, &FIELD, ElementUpdate::Add(1));
    assert_eq!(number(&world, 2), "13");
    world.nodes[2].side = 0;
    world.meet();
    world.broadcast(2);
    world.run_until_equal(5_000).unwrap();
    assert_eq!([0, 1, 2].map(|node| number(&world, node)), ["1"; 3]);
}

#[test]
fn who_says_when_a_hash_ends_means_fields_that_are_on_their_way_too() {
    let mut world = World::new(1, 2);
    write(&mut world, 0, &FIELD, ElementUpdate::Put(b"value"));
    world.run(1);
    assert_eq!(content(&world, 1, &FIELD), None);
    let now = world.now(1);
    world.nodes[1].replica.store_mut().expire(now, FIELD.key, Some(now.wall_ms + 10_000));
    assert!(world.run_until_equal(5_000).is_some(), "{}", world.differences());
    assert!(content(&world, 0, &FIELD).is_some());
    world.run(11_000);
    assert_eq!(content(&world, 0, &FIELD), None);
}

#[test]
fn elements_are_no_keys_of_their_own() {
    let mut world = World::new(1, 1);
    write(&mut world, 0, &FIELD, ElementUpdate::Put(b"value"));
    write(&mut world, 0, &MEMBER, ElementUpdate::Join);
    world.set(0, "text", "value");
    let store = world.nodes[0].replica.store_mut();
    assert_eq!((store.len(), store.scan(0, 9).0), (1, vec![Bytes::from_static(b"text")]));
    assert_eq!(store.latest().count(), 1);
    let keys = BTreeSet::from([FIELD.key, MEMBER.key, b"text"]);
    assert_eq!(Listing::default().page(store, b"", b"", 9), Vec::from_iter(keys));
    let refused = store.set(Now::default(), &FIELD.item_key(), b"", SetOptions::default());
    assert_eq!(refused, Err(WriteError::KeyReserved));
}

/// Stores of older releases may have any.
#[test]
fn a_key_that_only_begins_like_that_of_an_element_is_a_key() {
    let mut world = World::new(1, 1);
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    for rest in [&b""[..], b"x", b"list", b"h\0", b"h\0\x09short", b"s\0\0no key"] {
        let key = [b"\xff\xe1\0", rest].concat();
        store.set(now, &key, b"1", SetOptions::default()).unwrap();
        assert_eq!(store.add(now, &key, 1).unwrap().0, 2);
        assert_eq!((store.len(), store.scan(0, 9).0), (1, vec![key.clone().into()]));
        store.delete_unseen(now, &key).unwrap();
        assert_eq!(store.get(&key), None);
    }
}

#[test]
fn a_key_counts_once_and_goes_with_all_its_elements() {
    let mut world = World::new(1, 1);
    write(&mut world, 0, &FIELD, ElementUpdate::Put(b"value"));
    write(&mut world, 0, &Element { name: b"other", ..FIELD }, ElementUpdate::Put(b"value"));
    write(&mut world, 0, &Element { key: b"else", ..FIELD }, ElementUpdate::Put(b"value"));
    world.set(0, "text", "value");
    let now = world.now(0);
    let store = world.nodes[0].replica.store_mut();
    assert_eq!(store.keys(), 3);
    store.remove_elements(now, FIELD.key);
    assert_eq!((store.keys(), store.element(&FIELD)), (2, None));
    assert!(store.element(&Element { key: b"else", ..FIELD }).is_some());
}

/// A million members must not take more than they have to.
#[test]
fn a_member_takes_little_more_than_a_key() {
    let mut world = World::new(1, 1);
    write(&mut world, 0, &MEMBER, ElementUpdate::Join);
    let bytes = world.nodes[0].replica.store().bytes();
    assert!(bytes <= KEY_OVERHEAD + MEMBER.key.len() + MEMBER.name.len() + 6, "{bytes}");
}

#[test]
fn a_store_with_elements_comes_back_from_disk() {
    let mut world = World::new(1, 1);
    let store = world.nodes[0].replica.store_mut();
    store.keep_changes();
    write(&mut world, 0, &FIELD, ElementUpdate::Add(7));
    write(&mut world, 0, &MEMBER, ElementUpdate::Join);
    write(&mut world, 0, &SCORED, ElementUpdate::Raise(0.5));
    let store = world.nodes[0].replica.store_mut();
    let changes = store.take_changes().unwrap();
    let records = changes.keys.into_iter().filter_map(|(_, record)| record);
    let own = store.own().clone();
    let mut again =
        Store::restore(&changes.known, records, own, Limits::default(), [1; 16]).unwrap();
    again.pass_time(world.now(0));
    assert_eq!(again.digest(), world.nodes[0].replica.store().digest());
    assert_eq!(again.element(&FIELD), Some(Content::Text("7".into())));
    assert_eq!(again.element(&MEMBER), Some(Content::Nothing));
    assert_eq!(again.element(&SCORED), Some(Content::Score(0.5)));
}

/// Creates a hash, a set, a sorted set and a counter that expire after 20 s, and then cuts the two nodes apart.
fn expiring_keys_behind_a_partition() -> (World, Option<u64>) {
    let (mut world, expires) = (World::new(1, 2), Some(EPOCH_MS + 20_000));
    for (element, update) in ADDITIONS {
        write(&mut world, 0, &element, update);
    }
    world.add(0, "counter", 1).unwrap();
    expire_all(&mut world, 0, expires);
    world.run_until_equal(5_000).unwrap();
    world.partition(&[0, 1]);
    (world, expires)
}

const ADDITIONS: [(Element<'_>, ElementUpdate<'_>); 3] = [
    (FIELD, ElementUpdate::Put(b"value")),
    (MEMBER, ElementUpdate::Join),
    (SCORED, ElementUpdate::Raise(1.0)),
];

fn expire_all(world: &mut World, node: usize, expires: Option<u64>) {
    world.run(10);
    let now = world.now(node);
    let store = world.nodes[node].replica.store_mut();
    for key in [FIELD.key, MEMBER.key, SCORED.key, b"counter"] {
        store.expire(now, key, expires);
        store.expire_elements(now, key, expires);
    }
}

/// Lets node 1 add an element with the given expiry to each collection. Returns the broadcasts of those writes.
fn add_new_elements(world: &mut World, expires: Option<u64>) -> Vec<Bytes> {
    world.run(10);
    let now = world.now(1);
    let store = world.nodes[1].replica.store_mut();
    let before = store.last_write();
    for (element, update) in ADDITIONS {
        store.change_element(now, &Element { name: b"new", ..element }, update, expires).unwrap();
    }
    store.news(before, usize::MAX)
}

/// Ends the partition after node 0 has received some broadcasts, and checks the expiry of the new elements.
fn assert_new_elements_expire(world: &mut World, early: &[Bytes], expected: Option<u64>) {
    world.run(10);
    let now = world.now(0);
    early.iter().for_each(|news| world.nodes[0].replica.receive(now, news).unwrap());
    world.reunite();
    world.run(5_000);
    for (element, _) in ADDITIONS {
        let key = Element { name: b"new", ..element }.item_key();
        let found = [0, 1].map(|node| world.store(node).element_at(&key).map(|(_, end)| end));
        assert_eq!(found, [Some(expected); 2], "{element:?}");
    }
}

#[test]
fn a_new_expiry_also_applies_to_elements_and_increments_that_have_inherited_the_old_one() {
    for extended in [Some(EPOCH_MS + 90_000), None] {
        let (mut world, inherited) = expiring_keys_behind_a_partition();
        for expires in [Some(EPOCH_MS + 30_000), Some(EPOCH_MS + 40_000), extended] {
            expire_all(&mut world, 0, expires);
        }
        add_new_elements(&mut world, inherited);
        world.add(1, "counter", 1).unwrap();
        assert_new_elements_expire(&mut world, &[], extended);
        world.run(60_000);
        assert_eq!(world.get(1, "counter").as_deref(), Some("2"));
    }
}

#[test]
fn a_repeated_expiry_loses_to_a_later_command_of_the_node_that_has_added_the_element() {
    for is_added_first in [true, false] {
        let (mut world, inherited) = expiring_keys_behind_a_partition();
        let mut early =
            if is_added_first { add_new_elements(&mut world, inherited) } else { vec![] };
        expire_all(&mut world, 0, Some(EPOCH_MS + 30_000));
        if !is_added_first {
            early = add_new_elements(&mut world, inherited);
        }
        expire_all(&mut world, 1, Some(EPOCH_MS + 90_000));
        assert_new_elements_expire(&mut world, &early, Some(EPOCH_MS + 90_000));
    }
}

#[test]
fn a_remembered_expiry_spares_the_elements_of_a_node_that_has_set_the_old_expiry_again() {
    let (mut world, inherited) = expiring_keys_behind_a_partition();
    expire_all(&mut world, 0, Some(EPOCH_MS + 90_000));
    expire_all(&mut world, 1, inherited);
    world.reunite();
    world.run_until_equal(5_000).unwrap();
    add_new_elements(&mut world, inherited);
    assert_new_elements_expire(&mut world, &[], inherited);
}

#[test]
fn a_remembered_expiry_spares_a_collection_that_was_created_again_without_one() {
    let (mut world, _) = expiring_keys_behind_a_partition();
    expire_all(&mut world, 0, None);
    expire_all(&mut world, 0, Some(EPOCH_MS + 90_000));
    for (element, _) in ADDITIONS {
        let now = world.now(1);
        world.nodes[1].replica.store_mut().remove_elements(now, element.key);
    }
    // The new elements overtake the deletes.
    let early = add_new_elements(&mut world, None);
    assert_new_elements_expire(&mut world, &early, None);
}
