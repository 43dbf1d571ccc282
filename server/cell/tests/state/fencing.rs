//! Fencing tokens after a restore, and the lock-delay of a deleted key.

use core::time::Duration;

use rumormill_coord::command::LockMode::{Read, Write};
use rumormill_coord::command::{
    Answer, Command, Condition, Ending, Event, FENCING_LEVEL, Op, Outcome, Refusal, SessionId,
    SessionSpec, TOKEN_FLOOR_MAX, Timer, Token,
};
use rumormill_coord::state::State;

use super::cell::{Cell, bytes, delete, lock, release, spec, try_lock};

const DELAY: Duration = Duration::from_secs(15);

/// Returns a cell at this level with the sessions 1 to 3, which have a lock-delay.
fn cell_at(level: usize) -> Cell {
    let mut cell = Cell::default();
    cell.run(Command::RaiseVersion(level));
    (1..=3).for_each(|id| cell.open(id, SessionSpec { lock_delay: DELAY, ..spec() }));
    cell
}

fn token(cell: &mut Cell, op: Op) -> Token {
    match cell.one(op) {
        Ok(Answer::Granted(token)) => token,
        other => panic!("{other:?}"),
    }
}

fn assert_snapshot_is_equal(cell: &Cell) {
    let mut snapshot = Vec::new();
    cell.state.encode(&mut snapshot);
    assert_eq!(State::decode(&snapshot).as_ref(), Ok(&cell.state));
}

#[test]
fn raised_tokens_never_fall_and_outlive_a_snapshot() {
    let mut cell = cell_at(FENCING_LEVEL);
    let early = token(&mut cell, lock("early", 1, Write));
    token(&mut cell, lock("shared", 1, Read));
    cell.one(lock("early", 2, Write)).unwrap();
    cell.run(Command::RaiseTokens(1 << 50));
    cell.run(Command::ClockLag(-7));
    assert_snapshot_is_equal(&cell);
    assert_eq!(cell.record("early").holders, [(SessionId(1), early)]);

    let new = token(&mut cell, lock("new", 1, Write));
    cell.run(Command::RaiseTokens(5));
    let upgraded = token(&mut cell, lock("shared", 1, Write));
    cell.one(release("early", 1)).unwrap();
    let [(2, queued)] = cell.granted()[..] else { panic!("{:?}", cell.events) };
    assert!([1 << 50, new, upgraded, queued].is_sorted_by(|one, next| one < next));
    assert_snapshot_is_equal(&cell);

    assert!(matches!(cell.run(Command::RaiseTokens(TOKEN_FLOOR_MAX + 1)), Outcome::Refused(_)));
}

#[test]
fn every_deletion_of_a_held_key_starts_the_holders_delay() {
    let by_holder = Op::Delete(bytes("job"), Condition::HeldBy(SessionId(1)));
    let commands = [
        Command::Txn(vec![delete("job")]),
        Command::Txn(vec![Op::DeleteTree(bytes("j"))]),
        Command::Txn(vec![by_holder]),
        Command::EndSession(SessionId(3), Ending::Closed),
    ];
    for command in commands {
        let mut cell = cell_at(FENCING_LEVEL);
        let (key, value, owner) = (bytes("job"), bytes(""), Some(SessionId(3)));
        cell.one(Op::Set { key, value, flags: None, condition: Condition::Always, owner }).unwrap();
        token(&mut cell, lock("job", 1, Write));
        cell.one(lock("job", 2, Write)).unwrap();
        cell.run(command.clone());
        let timer = Timer::LockDelay { key: bytes("job"), since: cell.state.applied() };
        assert!(cell.events.contains(&Event::TimerSet(timer.clone(), DELAY)), "{command:?}");
        assert_eq!(cell.value("job"), None, "{command:?}");
        assert_snapshot_is_equal(&cell);
        cell.run(Command::TimerExpired(timer));
        assert_eq!(cell.holders("job"), [2]);
    }
}

#[test]
fn a_token_spares_only_its_own_holders_delay() {
    for (readers, next) in [(&[1][..], &[3][..]), (&[2, 1], &[])] {
        let mut cell = cell_at(FENCING_LEVEL);
        let tokens: Vec<_> =
            readers.iter().map(|&id| token(&mut cell, lock("job", id, Read))).collect();
        cell.one(lock("job", 3, Write)).unwrap();
        cell.txn([Op::Check(bytes("job"), Condition::Token(tokens[0])), delete("job")]);
        assert_eq!(cell.holders("job"), next);
    }
}

#[test]
fn one_transaction_cannot_delete_and_take_a_held_lock() {
    let mut cell = cell_at(FENCING_LEVEL);
    token(&mut cell, lock("job", 1, Write));
    let outcome = cell.txn([delete("job"), try_lock("job", 2, Write)]);
    assert_eq!(outcome, Outcome::Refused(vec![(1, Refusal::Locked)]));
    assert_eq!((cell.holders("job"), cell.state.timers(), cell.events), (vec![1], vec![], vec![]));
}

#[test]
fn a_cell_with_an_older_server_applies_a_deletion_as_that_server_does() {
    let mut cell = cell_at(FENCING_LEVEL - 1);
    token(&mut cell, lock("job", 1, Write));
    cell.one(lock("job", 2, Write)).unwrap();
    cell.one(delete("job")).unwrap();
    assert_eq!(cell.holders("job"), [2]);
}
