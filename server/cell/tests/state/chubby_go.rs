//! Regression tests for ChubbyGo's bugs.

use core::time::Duration;

use rumormill_coord::command::LockMode::Write;
use rumormill_coord::command::{
    Answer, Command, Condition, Entry, Op, Outcome, Refusal, SessionId, SessionSpec, Ticket, Timer,
};
use rumormill_coord::state::State;

use super::cell::{Cell, bytes, delete, get, lock, only, release, set, set_if, spec, try_lock};

/// There, the timer of a lock that had been given back released whoever held it by then.
#[test]
fn an_old_timer_does_not_release_the_current_holder() {
    let ttl = Some(Duration::from_secs(1));
    let lock_delay = Duration::from_secs(1);
    let mut cell = Cell::with(2..=3);
    cell.open(1, SessionSpec { ttl, lock_delay, ..spec() });
    cell.one(lock("file", 1, Write)).unwrap();
    cell.txn([release("file", 1)]);
    cell.one(lock("file", 2, Write)).unwrap();
    cell.run(Command::TimerExpired(Timer::Session(SessionId(1))));
    cell.run(Command::TimerExpired(Timer::LockDelay { key: bytes("file"), since: 4 }));
    assert_eq!(cell.one(try_lock("file", 3, Write)), Err(Refusal::Locked));
    assert_eq!(cell.one(release("file", 2)), Ok(Answer::Ok));
}

/// There, `Append` stored only the new part.
#[test]
fn an_append_keeps_what_was_there() {
    let mut cell = Cell::default();
    cell.txn([set("log", "a")]);
    let append = |cell: &mut Cell, seen: &rumormill_coord::command::Record, part: &str| {
        let longer = [&seen.value[..], part.as_bytes()].concat();
        let longer = String::from_utf8(longer).unwrap();
        cell.one(set_if("log", &longer, Condition::Modified(seen.modified)))
    };
    // Two append at the same time: one of them looks again.
    let seen = cell.record("log");
    assert!(append(&mut cell, &seen, "b").is_ok());
    assert_eq!(append(&mut cell, &seen, "c"), Err(Refusal::Changed));
    let seen = cell.record("log");
    assert!(append(&mut cell, &seen, "c").is_ok());
    assert_eq!(cell.value("log"), Some(bytes("abc")));
}

/// There, a deleted file could still be opened.
#[test]
fn a_deleted_key_is_gone_for_all() {
    let mut cell = Cell::with([1]);
    cell.txn([set("dir/file", "x"), lock("dir/file", 1, Write)]);
    cell.txn([delete("dir/file")]);
    assert_eq!(cell.one(get("dir/file")), Ok(Answer::Records(vec![])));
    assert_eq!(cell.state.keys(b"dir/").count(), 0);
    assert_eq!(cell.one(release("dir/file", 1)), Err(Refusal::NotHeld));
    let open = Op::Check(bytes("dir/file"), Condition::Present);
    assert_eq!(cell.one(open), Err(Refusal::Changed));
}

/// There, it could be neither deleted nor closed.
#[test]
fn an_empty_directory_can_be_deleted() {
    for op in [delete("dir/"), Op::DeleteTree(bytes("dir/"))] {
        let mut cell = Cell::default();
        cell.txn([set("dir/", ""), set("dir2/file", "")]);
        assert_eq!(cell.one(op), Ok(Answer::Ok));
        assert!(cell.state.keys(b"").eq(["dir2/file"]));
    }
}

/// There, the checksum that should tell one file from the next was the same for all new ones.
#[test]
fn a_key_that_came_anew_is_told_from_the_old_one() {
    let mut cell = Cell::with([1]);
    cell.txn([set("file", "same")]);
    let old = cell.record("file");
    cell.txn([set("other", "same")]);
    cell.txn([delete("file")]);
    cell.txn([set("file", "same")]);
    let marks = [old.created, cell.record("other").created, cell.record("file").created];
    assert_eq!(marks, [2, 3, 5]);
    let stale = set_if("file", "by an old handle", Condition::Modified(old.modified));
    assert_eq!(cell.one(stale), Err(Refusal::Changed));
}

/// There, the retry was told that it is a duplicate, and nobody knew the token of the lock.
#[test]
fn a_retry_after_a_lost_reply_gets_the_token() {
    let mut cell = Cell::with([1]);
    let ticket = Some(Ticket { asker: 1, number: 1, done: 0 });
    let take = || Command::Txn(vec![lock("file", 1, Write)]);
    assert_eq!(only(cell.ask(ticket, take())), Ok(Answer::Granted(2)));
    assert_eq!(only(cell.ask(ticket, take())), Ok(Answer::Granted(2)));
    // Also as a new request, by a client that has forgotten its ticket.
    assert_eq!(only(cell.run(take())), Ok(Answer::Granted(2)));
}

/// There, a repeated subtraction was done twice, and servers that had started anew knew no bound.
#[test]
fn a_counter_is_changed_once_and_the_same_on_all_servers() {
    let mut cell = Cell::with(1..=9);
    cell.txn([set("counter", "8")]);
    for id in 1..=9 {
        let record = cell.record("counter");
        let count: u32 = String::from_utf8(record.value.to_vec()).unwrap().parse().unwrap();
        let Some(less) = count.checked_sub(1) else {
            assert_eq!(id, 9, "eight of nine find something to take");
            continue;
        };
        let take = set_if("counter", &less.to_string(), Condition::Modified(record.modified));
        let ticket = Some(Ticket { asker: id, number: 1, done: 0 });
        let first = cell.ask(ticket, Command::Txn(vec![take.clone()]));
        assert!(matches!(first, Outcome::Done(_)));
        assert_eq!(cell.ask(ticket, Command::Txn(vec![take])), first);
    }
    assert_eq!(cell.value("counter"), Some(bytes("0")));

    let apply = |state: &mut State, from: usize, log: &[Entry]| {
        for (index, entry) in log.iter().enumerate().skip(from) {
            state.apply(index as u64 + 1, entry, &mut Vec::new());
        }
    };
    let mut follower = State::default();
    apply(&mut follower, 0, &cell.log[..15]);
    let mut snapshot = Vec::new();
    follower.encode(&mut snapshot);
    let mut restarted = State::decode(&snapshot).unwrap();
    apply(&mut follower, 15, &cell.log);
    apply(&mut restarted, 15, &cell.log);
    assert_eq!(follower, cell.state);
    assert_eq!(restarted, cell.state);
}
