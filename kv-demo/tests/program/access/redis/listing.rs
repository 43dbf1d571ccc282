//! `KEYS`, `SCAN` and `RANDOMKEY` reveal no key outside the caller's prefixes.

use std::cell::RefCell;
use std::collections::BTreeSet;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};

use super::{Connection, Server};

type Keys = BTreeSet<Vec<u8>>;

/// Strings that consist of up to `parts_max` of these parts.
fn strings(parts: &'static [&'static [u8]], parts_max: usize) -> impl Strategy<Value = Vec<u8>> {
    vec(select(parts), 0..=parts_max).prop_map(|parts| parts.concat())
}

/// Scans with steps of one key. Returns the keys and the cursors.
fn scan(connection: &mut Connection, pattern: &[u8]) -> (Keys, Keys) {
    let (mut keys, mut cursors, mut cursor) = (Keys::new(), Keys::new(), b"0".to_vec());
    loop {
        let mut reply = connection.call(&[b"scan", &cursor, b"match", pattern, b"count", b"1"]);
        cursor = reply.remove(0);
        keys.extend(reply);
        if cursor == b"0" {
            return (keys, cursors);
        }
        assert!(cursors.insert(cursor.clone()), "the scan goes in circles");
    }
}

fn check_listing(server: &Server) {
    let keys = strings(&[b"a/", b"a/", b"a", b"b/", b"/", b"..", b"%2f", b"*", b"\0", b"\xff"], 3);
    let pattern = strings(&[b"*", b"*", b"?", b"a/", b"b", b"[ab]", b"[^a]", b"\\", b"\xff"], 3);
    let connections = RefCell::new(["admin", "reader"].map(|token| server.connect(token)));
    let mut runner = TestRunner::new(Config {
        failure_persistence: None,
        ..Config::with_cases(if crate::is_whole() { 32 } else { 8 })
    });
    let outcome = runner.run(&(btree_set(keys, 0..16), pattern), |(keys, pattern)| {
        let [admin, reader] = &mut *connections.borrow_mut();
        admin.expect("flushall", "+OK");
        for key in &keys {
            // Nodes list strings and collections in different ways.
            admin.call(&[if key.len() % 2 == 0 { b"sadd" } else { b"append" }, key, b"1"]);
            let is_denied = reader.call(&[b"type", key])[0].starts_with(b"-NOPERM");
            prop_assert_eq!(is_denied, !key.starts_with(b"a/"));
        }
        let matching = admin.call(&[b"keys", &pattern]).into_iter();
        let expected: Keys = matching.filter(|key| key.starts_with(b"a/")).collect();
        prop_assert_eq!(&Keys::from_iter(reader.call(&[b"keys", &pattern])), &expected);
        prop_assert_eq!(&scan(reader, &pattern).0, &expected);
        let script = b"return redis.call('keys', ARGV[1])";
        prop_assert_eq!(
            &Keys::from_iter(reader.call(&[b"eval", script, b"0", &pattern])),
            &expected
        );
        let random = reader.call(&[b"randomkey"]).remove(0);
        if keys.iter().any(|key| key.starts_with(b"a/")) {
            prop_assert!(random.starts_with(b"a/") && keys.contains(&random));
        } else {
            prop_assert_eq!(random, b"$-1");
        }
        Ok(())
    });
    outcome.unwrap();
}

/// A cell's cursor is the hash of a key's name, so a reader's cursors must not depend on the keys of others.
fn check_cursors(server: &Server) {
    let [mut admin, mut reader] = ["admin", "reader"].map(|token| server.connect(token));
    admin.expect("flushall", "+OK");
    let mut add_keys = |prefix| {
        let script = "for n = 1, 20 do redis.call('sadd', ARGV[1] .. n, 1) end";
        admin.expect(&format!("eval \"{script}\" 0 {prefix}"), "$-1");
    };
    let mut hashes = || scan(&mut reader, b"*").1;
    add_keys("a/");
    let alone = hashes();
    add_keys("b/");
    assert_eq!((alone.len(), hashes()), (19, alone.clone()));
}

#[test]
fn a_node_lists_only_readable_keys() {
    check_listing(&Server::node());
}

#[test]
fn a_cell_lists_only_readable_keys() {
    let server = Server::cell();
    check_listing(&server);
    check_cursors(&server);

    // A step ends after 100 000 unreadable keys, and the scan must still find each readable key.
    let [mut admin, mut reader] = ["admin", "reader"].map(|token| server.connect(token));
    admin.expect("flushall", "+OK");
    let keys: Vec<String> = (0..110_000).map(|number| format!("b/{number}")).collect();
    for part in keys.chunks(2_000) {
        let pairs = part.iter().flat_map(|key| [key.as_bytes(), b""]);
        let request: Vec<&[u8]> = [&b"mset"[..], b"a/1", b""].into_iter().chain(pairs).collect();
        assert_eq!(admin.call(&request), [b"+OK"]);
    }
    let (found, cursors) = scan(&mut reader, b"*");
    assert_eq!((found, cursors.len()), (Keys::from([b"a/1".to_vec()]), 1));
    let cursor: u64 = str::from_utf8(cursors.first().unwrap()).unwrap().parse().unwrap();
    assert!(cursor.trailing_zeros() >= 36, "{cursor:x}");
}
