//! A property test: however a key is spelt, a token reaches exactly the keys that begin with its prefixes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};
use serde_json::{Value, json};

use super::{GuardedCell, column, txn};

/// A token's name, the prefixes that it may only read, and those that it may write.
type Grant = (&'static str, &'static [&'static str], &'static [&'static str]);

const GRANTS: [Grant; 4] = [
    ("plain", &[], &["a/"]),
    ("mixed", &["a", "b/b"], &["a/a", "b/a/"]),
    ("dots", &["a//"], &["a/../"]),
    ("escapes", &["é"], &["a%2F"]),
];
/// The pieces of keys. The last is not UTF-8.
const PIECES: [&[u8]; 11] =
    [b"a/", b"b/", b"a", b"b", b"/", b"../", b".", b"%2F", b"\0", "é".as_bytes(), b"\xff"];

#[derive(Clone, Copy, Debug)]
enum Action {
    Get,
    Recurse,
    Folders,
    Put,
    Delete,
    DeleteTree,
}

/// All keys with their modify indexes.
type Store = BTreeMap<String, u64>;

fn read_store(cell: &GuardedCell) -> Store {
    let records = cell.json("admin", "GET /v1/kv/?recurse", "");
    let entry = |record: &Value| {
        (record["Key"].as_str().unwrap().to_owned(), record["ModifyIndex"].as_u64().unwrap())
    };
    records.as_array().unwrap().iter().map(entry).collect()
}

/// Percent-encodes the bytes that need it, and those whose bit in `mask` is set.
fn encode(key: &[u8], mask: u32) -> String {
    let encode_byte = |(index, &byte): (usize, &u8)| {
        let is_plain = byte.is_ascii_graphic() && byte != b'%' && mask >> (index % 32) & 1 == 0;
        if is_plain { char::from(byte).to_string() } else { format!("%{byte:02x}") }
    };
    key.iter().enumerate().map(encode_byte).collect()
}

impl Action {
    fn request_line(self, path: &str) -> String {
        let (method, query) = match self {
            Self::Get => ("GET", ""),
            Self::Recurse => ("GET", "?recurse"),
            Self::Folders => ("GET", "?keys&separator=/"),
            Self::Put => ("PUT", ""),
            Self::Delete => ("DELETE", ""),
            Self::DeleteTree => ("DELETE", "?recurse"),
        };
        format!("{method} /v1/kv/{path}{query}")
    }

    const fn verb(self) -> Option<&'static str> {
        match self {
            Self::Get => Some("get"),
            Self::Recurse => Some("get-tree"),
            Self::Folders => None,
            Self::Put => Some("set"),
            Self::Delete => Some("delete"),
            Self::DeleteTree => Some("delete-tree"),
        }
    }
}

/// Returns the keys in a successful response to a read.
fn listed_keys(body: &str) -> Vec<String> {
    let mut list: Value = body.parse().unwrap();
    if let Some(results) = list["Results"].as_array() {
        list = results.iter().map(|result| result["KV"].clone()).collect();
    }
    if list[0].is_object() {
        list = json!(column(&list, "Key"));
    }
    serde_json::from_value(list).unwrap()
}

/// Sends one request, and compares its response and its effect with what the `grant` allows.
fn check_case(cell: &GuardedCell, grant: Grant, action: Action, key: &[u8], mask: Option<u32>) {
    let (token, read_only, writable) = grant;
    let Ok(key) = str::from_utf8(key) else {
        return assert_eq!(cell.status(token, &action.request_line(&encode(key, 0))), 400);
    };
    let before = read_store(cell);
    let (status, body) = match action.verb().filter(|_| mask.is_none()) {
        Some(verb) => cell.ask(token, "PUT /v1/txn", &txn(&[(verb, key)])),
        None => {
            cell.ask(token, &action.request_line(&encode(key.as_bytes(), mask.unwrap_or(0))), "")
        }
    };
    let readable = || read_only.iter().chain(writable);
    let may_read = |key: &str| readable().any(|prefix| key.starts_with(prefix));
    let is_allowed = match action {
        Action::Get => may_read(key),
        Action::Recurse | Action::Folders => {
            may_read(key) || readable().any(|it| it.starts_with(key))
        }
        _ => writable.iter().any(|prefix| key.starts_with(prefix)),
    };
    let mut expected: BTreeSet<_> = before.keys().map(String::as_str).collect();
    let below = before.keys().filter(|other| other.starts_with(key) && may_read(other));
    let folder = |other: &String| match other[key.len()..].find('/') {
        Some(end) => other[..=key.len() + end].to_owned(),
        None => other.clone(),
    };
    let mut listed: Option<Vec<_>> = None;
    match action {
        _ if !is_allowed => {
            // The refusal is the same text for every key, so it can reveal none.
            assert!(status == 403 || (status == 400 && key.is_empty()), "{status} {body}");
            assert!(
                status == 400 || body.ends_with("allows this\n") || body.ends_with("all keys\n"),
                "{body}"
            );
        }
        Action::Get => listed = Some(below.filter(|other| *other == key).cloned().collect()),
        Action::Recurse => listed = Some(below.cloned().collect()),
        Action::Folders => listed = Some(below.map(folder).collect()),
        Action::Put => {
            assert_eq!((status, expected.replace(key).is_some()), (200, before.contains_key(key)));
        }
        Action::Delete => expected.retain(|other| *other != key),
        Action::DeleteTree => expected.retain(|other| !other.starts_with(key)),
    }
    if let Some(mut listed) = listed {
        listed.dedup();
        assert!(matches!(status, 200 | 404 | 409), "{status} {body}");
        assert_eq!(if status == 200 { listed_keys(&body) } else { Vec::new() }, listed);
    }
    let after = read_store(cell);
    assert_eq!(after.keys().map(String::as_str).collect::<BTreeSet<_>>(), expected);
    let is_unchanged =
        |(other, index)| before.get(other) == Some(index) || (is_allowed && other == key);
    assert!(after.iter().all(is_unchanged));
}

#[test]
fn no_spelling_of_a_key_reaches_beyond_the_granted_prefixes() {
    let rules =
        GRANTS.map(|(_, read, write)| format!("read_keys = {read:?}\nwrite_keys = {write:?}"));
    let mut tokens = vec![("admin", "write_keys = ['']")];
    tokens.extend(GRANTS.iter().zip(&rules).map(|(grant, rules)| (grant.0, rules.as_str())));
    let cell = GuardedCell::start_with("cell-prefixes", &tokens, &[]);
    let folders = ["", "/", "a", "a/", "a//", "a/../", "a/../b/", "a%2F", "b/", "b/a/", "é", "\0"];
    let keys = folders.map(|folder| ["a", "b", "b/a"].map(|name| format!("{folder}{name}")));
    let steps: Vec<_> = keys.iter().flatten().map(|key| ("set", key.as_str())).collect();
    cell.json("admin", "PUT /v1/txn", &txn(&steps));

    let actions = [
        Action::Get,
        Action::Recurse,
        Action::Folders,
        Action::Put,
        Action::Delete,
        Action::DeleteTree,
    ];
    // Half of the keys begin with a granted prefix, because random pieces would rarely do so.
    let key = (any::<Option<usize>>(), vec(select(PIECES.to_vec()), 0..3));
    let cases = (select(GRANTS.to_vec()), select(actions.to_vec()), key, any::<Option<u32>>());
    let count = if crate::is_whole() { 300 } else { 60 };
    let config = Config { cases: count, failure_persistence: None, ..Config::default() };
    let result = TestRunner::new(config).run(&cases, |(grant, action, (start, pieces), mask)| {
        let prefixes = [grant.1, grant.2].concat();
        let start = start.map_or("", |index| prefixes[index % prefixes.len()]);
        check_case(&cell, grant, action, &[start.as_bytes(), &pieces.concat()].concat(), mask);
        Ok(())
    });
    result.unwrap();
}
