//! The version of a key changes whenever its value does, for every kind of value and every cause of a change.

use std::collections::BTreeMap;

use kv_store::{CollectionKind, Element, ElementUpdate, SetOptions, Store};
use proptest::prelude::*;

use crate::world::World;

const KEY: &[u8] = b"k";
const NODES: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    /// Sets a value, with a time to live in milliseconds.
    Set(&'static str, Option<u64>),
    Add(i64),
    Delete,
    Expire(Option<u64>),
    ChangeElement(CollectionKind, &'static str, ElementUpdate<'static>),
    RemoveElement(CollectionKind, &'static str),
    /// Lets milliseconds pass, in which messages arrive and parts of the key expire.
    Run(u64),
    /// Cuts the node off, so that its writes arrive late.
    Isolate,
    Reunite,
}

fn any_step() -> impl Strategy<Value = Step> {
    use CollectionKind::{Hash, Set, Sketches, Sorted};
    use proptest::sample::select;
    let ttl = || proptest::option::of(1_u64..3_000);
    let name = || select(vec!["a", "b"]);
    let updates = vec![
        (Hash, ElementUpdate::Put(b"1")),
        (Hash, ElementUpdate::Put(b"text")),
        (Hash, ElementUpdate::Add(1)),
        (Set, ElementUpdate::Join),
        (Sorted, ElementUpdate::Rank(2.0)),
        (Sorted, ElementUpdate::Raise(0.5)),
        (Sketches, ElementUpdate::Put(b"sketch")),
    ];
    prop_oneof![
        3 => (select(vec!["1", "7", "text", ""]), ttl()).prop_map(|(it, ttl)| Step::Set(it, ttl)),
        5 => (-2_i64..3).prop_map(Step::Add),
        1 => Just(Step::Delete),
        1 => ttl().prop_map(Step::Expire),
        4 => (select(updates), name())
            .prop_map(|((kind, update), name)| Step::ChangeElement(kind, name, update)),
        1 => (select(vec![Hash, Set, Sorted]), name())
            .prop_map(|(kind, name)| Step::RemoveElement(kind, name)),
        4 => (1_u64..1_500).prop_map(Step::Run),
        1 => Just(Step::Isolate),
        1 => Just(Step::Reunite),
    ]
}

fn apply(world: &mut World, node: usize, step: &Step) {
    let now = world.now(node);
    let expiry = |ttl: &Option<u64>| ttl.map(|ttl| now.wall_ms + ttl);
    let element = |kind, name: &'static str| Element { kind, key: KEY, name: name.as_bytes() };
    let store = world.nodes[node].replica.store_mut();
    // Increments of text are refused, which changes nothing.
    match step {
        Step::Set(value, ttl) => {
            let options = SetOptions { expires: expiry(ttl), ..SetOptions::default() };
            store.set(now, KEY, value.as_bytes(), options).unwrap();
        }
        Step::Add(amount) => _ = store.add(now, KEY, *amount),
        Step::Delete => {
            store.delete(now, KEY);
            store.remove_elements(now, KEY);
        }
        Step::Expire(ttl) => {
            store.expire(now, KEY, expiry(ttl));
            store.expire_elements(now, KEY, expiry(ttl));
        }
        Step::ChangeElement(kind, name, update) => {
            _ = store.change_element(now, &element(*kind, name), *update, None);
        }
        Step::RemoveElement(kind, name) => _ = store.remove_element(now, &element(*kind, name)),
        Step::Run(ms) => world.run(*ms),
        Step::Isolate => world.partition(&[0, 1, 2].map(|other| u64::from(other == node))),
        Step::Reunite => world.reunite(),
    }
}

/// Describes everything that a reader can see under the key.
fn describe(store: &Store) -> String {
    let collections = store.collections(KEY);
    let elements = collections.map(|it| (it.kind(), it.elements(0..it.len()).collect::<Vec<_>>()));
    format!("{:?} {:?}", store.get(KEY), elements.collect::<Vec<_>>())
}

proptest! {
    #[test]
    fn different_values_never_share_a_version(
        steps in proptest::collection::vec((0..NODES, any_step()), 1..40),
    ) {
        let mut world = World::new(1, NODES);
        // A client may take the version of a string to another node, so all nodes share this map.
        let (mut strings, mut contents) = (BTreeMap::new(), BTreeMap::new());
        for (writer, step) in &steps {
            apply(&mut world, *writer, step);
            for node in 0..NODES {
                let store = world.store(node);
                let found = store.get_with_version(KEY);
                prop_assert_eq!(found.as_ref().map(|(value, _)| value.clone()), store.get(KEY));
                if let Some((value, version)) = found {
                    let first = strings.entry(version.to_string()).or_insert(value.clone());
                    prop_assert_eq!(&*first, &value, "{}", version);
                }
                let first = contents.entry((node, store.version(KEY))).or_insert(describe(store));
                prop_assert_eq!(&*first, &describe(store));
            }
        }
    }
}

#[test]
fn replicas_agree_on_the_version_of_a_counter_and_a_string_keeps_that_of_its_write() {
    let mut world = World::new(1, 2);
    let version = |world: &World, node| world.store(node).get_with_version(KEY).unwrap().1;
    world.set(0, "k", "5");
    assert_eq!(
        version(&world, 0).to_string(),
        world.store(0).plain(KEY).unwrap().version.to_string()
    );
    for node in [0, 1, 0] {
        world.add(node, "k", 1).unwrap();
    }
    world.run_until_equal(60_000).unwrap();
    assert_eq!(version(&world, 0), version(&world, 1));
}

#[test]
fn two_collections_under_one_key_do_not_have_the_version_of_a_later_one() {
    let (mut world, mut versions) = (World::new(1, 1), Vec::new());
    let join = Step::ChangeElement(CollectionKind::Set, "a", ElementUpdate::Join);
    let put = Step::ChangeElement(CollectionKind::Hash, "a", ElementUpdate::Put(b"1"));
    for step in [&join, &put, &Step::Delete, &put] {
        apply(&mut world, 0, step);
        let version = world.store(0).version(KEY);
        assert!(!versions.contains(&version), "{step:?}");
        versions.push(version);
    }
}
