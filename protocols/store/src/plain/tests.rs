//! Tests that the same plain entry wins in every store, whatever the order of delivery.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::entry::tests::{entries, entry};
use super::{Entry, Version, encode_state};
use crate::origin::Origin;
use crate::store::{Limits, Now, Store};

#[test]
fn newer_write_wins_whatever_the_order() {
    let (old, new) = (entry(1, "z", Some("old")), entry(2, "a", Some("new")));
    let writes = [new.clone(), old, new.clone()].map(|entry| (key("k"), entry));
    let store = replica(&writes);
    assert_eq!(store.get(b"k").unwrap(), "new");
    assert_eq!(store.plain(b"k"), Some(new));
}

#[test]
fn deleted_key_is_absent_but_remembered() {
    let store = replica(&[
        (key("gone"), entry(1, "a", Some("x"))),
        (key("gone"), entry(2, "a", None)),
        (key("here"), entry(1, "a", Some(""))),
    ]);
    assert_eq!(store.get(b"gone"), None);
    assert!(store.plain(b"gone").unwrap().is_tombstone());
    assert_eq!(store.get(b"here").unwrap(), "");
    assert_eq!((store.len(), store.deleted(), store.is_empty()), (1, 1, false));
}

#[test]
fn newer_write_revives_a_deleted_key() {
    let store =
        replica(&[(key("k"), entry(2, "a", None)), (key("k"), entry(3, "a", Some("again")))]);
    assert_eq!(store.get(b"k").unwrap(), "again");
    assert_eq!((store.len(), store.deleted()), (1, 0));
}

proptest! {
    #[test]
    fn replicas_agree_whatever_the_order_and_the_duplicates([once, shuffled] in deliveries()) {
        let (left, right) = (replica(&once), replica(&shuffled));
        assert_same(&left, &right);
    }

    #[test]
    fn replica_holds_the_greatest_entry_per_key(writes in writes()) {
        let store = replica(&writes);
        for name in KEYS {
            let heard = writes.iter().filter(|(key, _)| key == name).map(|(_, entry)| entry.clone());
            prop_assert_eq!(store.plain(name.as_bytes()), heard.max());
        }
    }

    #[test]
    fn merge_is_idempotent_commutative_and_associative(
        (a, b, c) in (writes(), writes(), writes()),
    ) {
        let (a, b, c) = (replica(&a), replica(&b), replica(&c));
        assert_same(&merged(&a, &a), &a);
        assert_same(&merged(&a, &b), &merged(&b, &a));
        assert_same(&merged(&merged(&a, &b), &c), &merged(&a, &merged(&b, &c)));
    }

    #[test]
    fn older_write_never_revives_a_deleted_key(
        late in vec(entries(), 0..20),
        bits in 1..6_u64,
    ) {
        let delete = entry(bits, "b", None);
        let mut store = replica(&[(key("k"), delete.clone())]);
        for entry in late.into_iter().filter(|entry| entry.version <= delete.version) {
            take(&mut store, b"k", entry);
            prop_assert_eq!(store.get(b"k"), None);
        }
    }

    #[test]
    fn digest_differs_exactly_when_replicas_do(a in writes(), b in writes()) {
        let (a, b) = (replica(&a), replica(&b));
        prop_assert_eq!(a.digest() == b.digest(), versions(&a) == versions(&b));
    }
}

const KEYS: [&str; 3] = ["a", "b", "ab"];

fn key(name: &'static str) -> Bytes {
    Bytes::from(name)
}

fn writes() -> impl Strategy<Value = Vec<(Bytes, Entry)>> {
    let name = prop::sample::select(&KEYS[..]);
    vec((name.prop_map(key), entries()), 0..24)
}

/// The same writes twice: in order, and shuffled with some of them delivered again.
fn deliveries() -> impl Strategy<Value = [Vec<(Bytes, Entry)>; 2]> {
    writes().prop_flat_map(|once| {
        let again = prop::sample::subsequence(once.clone(), 0..=once.len());
        let first = once.clone();
        let shuffled = again.prop_map(move |again| [first.clone(), again].concat());
        (Just(once), shuffled.prop_shuffle()).prop_map(|(once, shuffled)| [once, shuffled])
    })
}

fn take(store: &mut Store, key: &[u8], entry: Entry) {
    store.take_plain(Now::default(), key, entry).unwrap();
}

fn replica(writes: &[(Bytes, Entry)]) -> Store {
    let own = Origin { name: (*b"own").into(), generation: 1 };
    let mut store = Store::new(own, Limits::default(), [7; 16]);
    writes.iter().for_each(|(key, entry)| take(&mut store, key, entry.clone()));
    store
}

fn merged(into: &Store, from: &Store) -> Store {
    let mut merged = into.clone();
    from.plain_entries().for_each(|(key, entry)| take(&mut merged, key, entry));
    merged
}

/// Returns the version of each visible value. A version identifies a value, since correct writers never reuse one.
fn versions(store: &Store) -> Vec<(Vec<u8>, Version)> {
    let entries = store.plain_entries().filter(|(_, entry)| !entry.is_tombstone());
    let mut versions: Vec<_> = entries.map(|(key, entry)| (key.to_vec(), entry.version)).collect();
    versions.sort_unstable();
    versions
}

fn assert_same(left: &Store, right: &Store) {
    assert_eq!(encode_state(left), encode_state(right));
    assert_eq!(left.digest(), right.digest());
}
