//! Bytes that nobody wrote so: they are refused, or mean something that the state can live with.

use core::time::Duration;

use proptest::prelude::*;
use rumormill_coord::command::LockMode::{Read, Write};
use rumormill_coord::command::{Command, Ending, Entry, SessionId, SessionSpec, Ticket};
use rumormill_coord::state::State;

use super::cell::{Cell, lock, spec};
use super::files::story;

fn snapshot(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    state.encode(&mut bytes);
    bytes
}

/// The checksum as the snapshot's writer would have made it.
fn sealed(mut bytes: Vec<u8>) -> Vec<u8> {
    let checksum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&checksum.to_be_bytes());
    bytes
}

#[test]
fn a_snapshot_with_any_bit_flipped_or_any_end_cut_is_refused() {
    let bytes = snapshot(&story().state);
    for position in 0..bytes.len() {
        assert!(State::decode(&bytes[..position]).is_err());
        let mut damaged = bytes.clone();
        damaged[position] ^= 1 << (position % 8);
        assert!(State::decode(&damaged).is_err());
    }
}

/// A snapshot that says something else in one place, and means it.
fn forged(cell: &Cell, from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut bytes = snapshot(&cell.state);
    bytes.truncate(bytes.len() - 4);
    let indices: Vec<_> =
        (0..bytes.len()).filter(|&position| bytes[position..].starts_with(from)).collect();
    assert_eq!(indices.len(), 1, "{from:?} says one thing");
    bytes.splice(indices[0]..indices[0] + from.len(), to.iter().copied());
    sealed(bytes)
}

#[test]
fn a_snapshot_that_breaks_the_rules_of_locks_is_refused() {
    let mut cell = Cell::with(2..=3);
    cell.open(1, SessionSpec { lock_delay: Duration::from_secs(15), ..spec() });
    cell.one(lock("slot", 1, Write)).unwrap();
    cell.one(lock("slot", 2, Write)).unwrap();
    cell.run(Command::EndSession(SessionId(1), Ending::Expired));
    cell.txn([lock("table", 2, Read)]);
    cell.txn([lock("table", 3, Read)]);
    let refused = |from: &[u8], to: &[u8]| State::decode(&forged(&cell, from, to)).unwrap_err().0;
    let delay = [1, 6, 15, 0];
    assert_eq!(refused(&delay, &[0]), "lock", "somebody waits, though nothing hinders it");
    assert_eq!(refused(&delay, &[1, 6, 61, 0]), "lock-delay");
    let second_reader = [0, 0, 0, 3, 0, 8];
    assert_eq!(refused(&second_reader, &[0, 0, 0, 3, 1, 8]), "lock", "a writer beside a reader");
    assert_eq!(refused(&second_reader, &[0, 0, 0, 4, 0, 8]), "holder", "of no session");
    assert_eq!(refused(&second_reader, &[0, 0, 0, 3, 0, 9]), "index", "not reached yet");
}

#[test]
fn a_snapshot_with_inconsistent_references_is_refused() {
    let mut cell = Cell::with(1..=2);
    cell.run(Command::EndSession(SessionId(1), Ending::Closed));
    let ticket = Ticket { asker: 77, number: 5, done: 4 };
    cell.ask(Some(ticket), Command::Txn(vec![]));
    let id = |id: u8| [&[0; 15][..], &[id]].concat();
    let refused = |from: &[u8], to: &[u8]| State::decode(&forged(&cell, from, to)).unwrap_err().0;
    let ended = |session| [vec![3], id(session)].concat();
    assert_eq!(refused(&ended(1), &ended(2)), "ended sessions", "it is alive, too");
    let answered = |asker| [id(asker), vec![4, 1, 5]].concat();
    assert_eq!(refused(&answered(77), &answered(78)), "client", "its last request is unknown");
}

#[test]
fn a_time_has_less_than_a_billion_nanoseconds() {
    let ttl = Some(Duration::new(7, 999_999_999));
    let command = Command::OpenSession(SessionId(1), SessionSpec { ttl, ..spec() });
    let mut bytes = Vec::new();
    Entry { ticket: None, command }.encode(&mut bytes);
    let nanos = bytes.windows(5).position(|bytes| bytes == [0xff, 0x93, 0xeb, 0xdc, 3]).unwrap();
    assert!(Entry::decode(&bytes).is_ok());
    bytes[nanos..nanos + 2].copy_from_slice(&[0x80, 0x94]);
    assert_eq!(Entry::decode(&bytes).unwrap_err().0, "nanoseconds");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 4_096 } else { 256 }))]

    #[test]
    fn a_snapshot_that_is_read_is_a_sound_state(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let story = story();
        let mut bytes = snapshot(&story.state);
        bytes.truncate(bytes.len() - 4);
        for (position, byte) in changes {
            let position = position.index(bytes.len());
            bytes[position] = byte;
        }
        let bytes = sealed(bytes);
        if let Ok(state) = State::decode(&bytes) {
            prop_assert_eq!(snapshot(&state), bytes, "one state has one form");
            let mut cell = Cell { state, ..Cell::default() };
            let first = cell.state.applied();
            for (index, entry) in (first..u64::MAX).skip(1).zip(&story.log) {
                cell.state.apply(index, entry, &mut cell.events);
                let again = State::decode(&snapshot(&cell.state));
                prop_assert!(again == Ok(cell.state.clone()));
            }
        }
    }

    #[test]
    fn an_entry_that_is_read_is_written_the_same(
        which: prop::sample::Index,
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let mut bytes = Vec::new();
        which.get(&story().log).encode(&mut bytes);
        for (position, byte) in changes {
            let position = position.index(bytes.len());
            bytes[position] = byte;
        }
        if let Ok(entry) = Entry::decode(&bytes) {
            let mut again = Vec::new();
            entry.encode(&mut again);
            prop_assert_eq!(again, bytes);
            story().state.apply(1_000, &entry, &mut Vec::new());
        }
    }

    #[test]
    fn noise_is_refused_or_read(bytes: Vec<u8>) {
        let _ = Entry::decode(&bytes);
        prop_assert!(State::decode(&bytes).is_err());
        let _ = State::decode(&sealed(bytes));
    }
}
