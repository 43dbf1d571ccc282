//! Files that a first version wrote: every later one opens them.

use core::time::Duration;
use std::fs;
use std::path::PathBuf;

use rumormill::codec::{Reader, Write as _};
use rumormill_coord::command::LockMode::{Read, Write};
use rumormill_coord::command::{
    Command, Condition, Ending, Entry, Op, SessionId, SessionSpec, Ticket, Timer,
};
use rumormill_coord::state::State;

use super::cell::{Cell, acquire, bytes, delete, get, lock, release, set, set_if, spec, try_lock};

fn file(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "state", "v1", name].iter().collect()
}

/// A cell in which everything has happened once, and something is left of each.
pub(crate) fn story() -> Cell {
    let mut cell = Cell::default();
    let ttl = Some(Duration::from_millis(10_500));
    let mortal = SessionSpec { ttl, lock_delay: Duration::from_secs(15), ..spec() };
    cell.open(1, mortal.clone());
    cell.open(2, SessionSpec { deletes_locked: true, ends_with_node: false, ..mortal.clone() });
    for id in 3..=5 {
        cell.open(id, spec());
    }
    let ephemeral = Op::Set {
        key: bytes("up/3"),
        value: bytes("here"),
        flags: Some(u64::MAX),
        condition: Condition::Absent,
        owner: Some(SessionId(3)),
    };
    let mut number = 0;
    let mut ticket = |asker| {
        number += 1;
        Some(Ticket { asker, number, done: number / 2 })
    };
    let ops = vec![ephemeral, set("a", "1"), get("a"), Op::List(bytes("")), delete("a")];
    cell.ask(ticket(3), Command::Txn(ops));
    let check = |condition| Op::Check(bytes("up/3"), condition);
    let ops = vec![check(Condition::Present), check(Condition::Modified(6)), get("a")];
    cell.ask(ticket(99), Command::Txn(ops));
    cell.ask(ticket(99), Command::Txn(vec![get("a"), check(Condition::Absent)]));
    cell.txn([set("tree/1", "x"), set("tree/2", "x"), Op::CheckSession(SessionId(4))]);
    cell.txn([Op::DeleteTree(bytes("tree/"))]);
    // A lock of each kind: exclusive, shared, and in its lock delay with a queue.
    cell.ask(ticket(4), Command::Txn(vec![acquire("master", 4, Write, true, Some("4"))]));
    cell.ask(ticket(5), Command::Txn(vec![acquire("master", 5, Write, true, Some("5"))]));
    cell.txn([lock("table", 3, Read), set_if("x", "", Condition::HeldBy(SessionId(5)))]);
    cell.txn([lock("table", 3, Read)]);
    cell.txn([lock("table", 4, Read)]);
    cell.txn([try_lock("disk", 1, Write), try_lock("slot", 2, Write)]);
    cell.txn([set_if("disk", "block", Condition::Token(16))]);
    cell.txn([lock("slot", 3, Read), try_lock("gate", 5, Write)]);
    cell.txn([release("gate", 5)]);
    cell.run(Command::EndSession(SessionId(2), Ending::NodeGone));
    cell.run(Command::TimerExpired(Timer::Session(SessionId(1))));
    cell.txn([lock("disk", 5, Write)]);
    cell.run(Command::StopWaiting { key: bytes("disk"), session: SessionId(5) });
    cell.run(Command::TimerExpired(Timer::LockDelay { key: bytes("disk"), since: 21 }));
    cell.open(6, mortal);
    cell.run(Command::EndSession(SessionId(6), Ending::Closed));
    cell
}

#[test]
fn the_log_and_snapshot_of_version_1_are_read() {
    let log = fs::read(file("log")).unwrap();
    let mut reader = Reader::new(&log);
    let mut state = State::default();
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let entry = Entry::decode(reader.bytes(usize::MAX, "entry").unwrap()).unwrap();
        entries.push(entry);
        state.apply(entries.len() as u64, &entries[entries.len() - 1], &mut Vec::new());
    }
    let story = story();
    assert_eq!(entries, story.log);
    assert_eq!(state, story.state);
    let snapshot = fs::read(file("snapshot")).unwrap();
    assert_eq!(State::decode(&snapshot), Ok(story.state));
}

/// Writes the files. Only a new version needs new ones, in a folder of its own.
#[test]
#[ignore = "the files of a version are written once"]
fn write_the_files() {
    let Cell { state, log, .. } = story();
    let (mut snapshot, mut entries) = (Vec::new(), Vec::new());
    state.encode(&mut snapshot);
    for entry in log {
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        entries.put_bytes(&bytes);
    }
    fs::create_dir_all(file("")).unwrap();
    fs::write(file("log"), entries).unwrap();
    fs::write(file("snapshot"), snapshot).unwrap();
}
