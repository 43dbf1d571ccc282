//! Locks: who gets them, when, and with which proof.

use core::time::Duration;

use rumormill_coord::command::LockMode::{Read, Write};
use rumormill_coord::command::{
    Answer, Command, Condition, Ending, Event, HOLDERS_MAX, Op, Outcome, Refusal, SessionId,
    SessionSpec, Timer,
};

use super::cell::{Cell, acquire, bytes, delete, get, lock, release, set, set_if, spec, try_lock};

const DELAY: Duration = Duration::from_secs(15);

fn careful() -> SessionSpec {
    SessionSpec { lock_delay: DELAY, ..spec() }
}

fn end(id: u128, ending: Ending) -> Command {
    Command::EndSession(SessionId(id), ending)
}

fn delay_is_over(key: &str, since: u64) -> Command {
    Command::TimerExpired(Timer::LockDelay { key: bytes(key), since })
}

#[test]
fn one_writes_alone_or_several_read() {
    let mut cell = Cell::with(1..=3);
    assert_eq!(cell.one(try_lock("vault", 1, Read)), Ok(Answer::Granted(4)));
    assert_eq!(cell.one(try_lock("vault", 2, Read)), Ok(Answer::Granted(5)));
    assert_eq!(cell.one(try_lock("vault", 3, Write)), Err(Refusal::Locked));
    cell.txn([release("vault", 1), release("vault", 2)]);
    assert_eq!(cell.one(try_lock("vault", 3, Write)), Ok(Answer::Granted(8)));
    assert_eq!(cell.one(try_lock("vault", 1, Read)), Err(Refusal::Locked));
    assert_eq!(cell.record("vault").lock_count, 2);
}

#[test]
fn queued_sessions_get_the_lock_in_order_and_store_their_values() {
    let mut cell = Cell::with(1..=3);
    for id in 1..=3 {
        cell.one(acquire("master", id, Write, true, Some(&format!("node-{id}")))).unwrap();
    }
    assert_eq!((cell.value("master"), cell.record("master").waiting), (Some(bytes("node-1")), 2));
    cell.txn([release("master", 1)]);
    assert_eq!(cell.granted(), [(2, 7)], "nobody else is woken");
    assert_eq!((cell.value("master"), cell.record("master").waiting), (Some(bytes("node-2")), 1));
    cell.run(end(2, Ending::Closed));
    assert_eq!(cell.granted(), [(3, 8)]);
    assert_eq!(cell.value("master"), Some(bytes("node-3")));
}

#[test]
fn readers_next_to_each_other_are_let_in_together() {
    let mut cell = Cell::with(1..=5);
    for (id, mode) in [(1, Write), (2, Read), (3, Read), (4, Write), (5, Read)] {
        cell.one(lock("table", id, mode)).unwrap();
    }
    cell.txn([release("table", 1)]);
    assert_eq!(cell.granted(), [(2, 11), (3, 11)]);
    assert_eq!(cell.holders("table"), [2, 3]);
}

#[test]
fn a_reader_leaves_the_value_as_it_is() {
    let mut cell = Cell::with([1]);
    cell.run(Command::RaiseVersion(1));
    cell.one(set("table", "wood")).unwrap();
    cell.one(try_lock("table", 1, Read)).unwrap();
    let (key, session, value) = (bytes("table"), SessionId(1), Some(bytes("")));
    cell.one(Op::Release { key, session, value, flags: Some(0) }).unwrap();
    assert_eq!(cell.value("table"), Some(bytes("wood")));
}

#[test]
fn a_reader_does_not_overtake_a_waiting_writer() {
    let mut cell = Cell::with(1..=3);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Write)).unwrap();
    assert_eq!(cell.one(try_lock("table", 3, Read)), Err(Refusal::Locked));
    assert_eq!(cell.one(lock("table", 3, Read)), Ok(Answer::Waits));
    cell.txn([release("table", 1)]);
    assert_eq!(cell.holders("table"), [2]);
    // The writer goes away: the reader's turn.
    cell.run(end(2, Ending::Closed));
    assert_eq!(cell.holders("table"), [3]);
}

#[test]
fn a_holder_keeps_its_token_and_can_change_the_value() {
    let mut cell = Cell::with([1]);
    let first = acquire("master", 1, Write, false, Some("starting"));
    assert_eq!(cell.one(first.clone()), Ok(Answer::Granted(2)));
    let before = cell.record("master");
    assert_eq!(cell.one(first), Ok(Answer::Granted(2)));
    assert_eq!((cell.record("master"), &cell.events[..]), (before, &[][..]));
    let ready = acquire("master", 1, Write, false, Some("ready"));
    assert_eq!(cell.one(ready), Ok(Answer::Granted(2)));
    assert_eq!((cell.value("master"), cell.record("master").lock_count), (Some(bytes("ready")), 1));
}

#[test]
fn a_queued_session_that_retries_keeps_its_position() {
    let mut cell = Cell::with(1..=3);
    for id in 1..=3 {
        cell.one(lock("master", id, Write)).unwrap();
    }
    assert_eq!(cell.one(acquire("master", 2, Write, true, Some("new"))), Ok(Answer::Waits));
    assert_eq!(cell.one(try_lock("master", 2, Write)), Err(Refusal::Locked));
    cell.txn([release("master", 1)]);
    assert_eq!((cell.holders("master"), cell.value("master")), (vec![2], Some(bytes("new"))));
}

#[test]
fn a_queued_writer_that_asks_to_read_may_be_granted_at_once() {
    let mut cell = Cell::with(1..=2);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Write)).unwrap();
    assert_eq!(cell.one(lock("table", 2, Read)), Ok(Answer::Waits));
    assert_eq!(cell.granted(), [(2, 5)]);
}

#[test]
fn a_lone_reader_can_go_on_to_write_unless_somebody_waits() {
    let mut cell = Cell::with(1..=2);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Read)).unwrap();
    assert_eq!(cell.one(lock("table", 1, Write)), Err(Refusal::Locked), "both would wait for ever");
    cell.txn([release("table", 2)]);
    assert_eq!(cell.one(lock("table", 1, Write)), Ok(Answer::Granted(7)));
    assert_eq!(cell.record("table").lock, Some(Write));
    // A late copy of the first request does not weaken the lock.
    assert_eq!(cell.one(lock("table", 1, Read)), Ok(Answer::Granted(7)));
    assert_eq!(cell.one(try_lock("table", 2, Read)), Err(Refusal::Locked));

    cell.txn([release("table", 1)]);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Write)).unwrap();
    assert_eq!(cell.one(lock("table", 1, Write)), Err(Refusal::Locked));
}

#[test]
fn a_dead_holders_lock_stays_free_for_its_delay() {
    for ending in [Ending::Expired, Ending::NodeGone] {
        let mut cell = Cell::with(2..=4);
        cell.open(1, careful());
        cell.one(lock("disk", 1, Write)).unwrap();
        cell.one(lock("disk", 2, Write)).unwrap();
        cell.run(end(1, ending));
        let timer = Timer::LockDelay { key: bytes("disk"), since: 7 };
        assert!(cell.events.contains(&Event::TimerSet(timer.clone(), DELAY)));
        assert_eq!(cell.state.timers(), [(timer, DELAY)]);
        assert_eq!(cell.one(try_lock("disk", 3, Write)), Err(Refusal::Locked));
        assert_eq!(cell.one(lock("disk", 3, Read)), Ok(Answer::Waits));
        assert_eq!(cell.holders("disk"), []);
        cell.run(delay_is_over("disk", 7));
        assert_eq!(cell.holders("disk"), [2], "queued sessions have kept their positions");
        assert_eq!(cell.state.timers(), []);
    }
}

#[test]
fn a_reader_beside_an_expired_reader_keeps_its_lock_but_cannot_upgrade_yet() {
    let mut cell = Cell::with([2]);
    cell.open(1, careful());
    cell.one(lock("disk", 1, Read)).unwrap();
    cell.one(lock("disk", 2, Read)).unwrap();
    cell.run(end(1, Ending::Expired));
    assert_eq!(cell.one(lock("disk", 2, Read)), Ok(Answer::Granted(4)));
    assert_eq!(cell.one(lock("disk", 2, Write)), Err(Refusal::Locked));
    cell.run(delay_is_over("disk", 5));
    assert_eq!(cell.one(lock("disk", 2, Write)), Ok(Answer::Granted(9)));
}

#[test]
fn closing_or_releasing_has_no_lock_delay() {
    let mut cell = Cell::with([2]);
    cell.open(1, careful());
    cell.one(lock("disk", 1, Write)).unwrap();
    cell.txn([release("disk", 1)]);
    assert_eq!(cell.one(try_lock("disk", 2, Write)), Ok(Answer::Granted(5)));
    cell.txn([release("disk", 2)]);
    cell.one(lock("disk", 1, Write)).unwrap();
    cell.run(end(1, Ending::Closed));
    assert_eq!(cell.one(try_lock("disk", 2, Write)), Ok(Answer::Granted(9)));
}

#[test]
fn the_timer_of_one_delay_does_not_end_the_next() {
    let mut cell = Cell::with([3]);
    cell.open(1, careful());
    cell.open(2, SessionSpec { lock_delay: DELAY / 3, ..spec() });
    cell.one(lock("disk", 1, Read)).unwrap();
    cell.one(lock("disk", 2, Read)).unwrap();
    cell.run(end(1, Ending::Expired));
    cell.run(end(2, Ending::Expired));
    // What was left of the first delay is not known here, so all of it begins anew.
    let second = Timer::LockDelay { key: bytes("disk"), since: 7 };
    assert_eq!(cell.state.timers(), [(second, DELAY)]);
    cell.run(delay_is_over("disk", 6));
    assert_eq!(cell.one(try_lock("disk", 3, Write)), Err(Refusal::Locked));
    cell.run(delay_is_over("disk", 7));
    assert_eq!(cell.one(try_lock("disk", 3, Write)), Ok(Answer::Granted(11)));
    cell.run(delay_is_over("disk", 7));
    assert_eq!(cell.holders("disk"), [3]);
}

#[test]
fn the_lock_of_a_deleted_key_goes_to_a_waiter_and_recreates_the_key() {
    let mut cell = Cell::with(1..=2);
    cell.one(acquire("job", 1, Write, true, Some("first"))).unwrap();
    cell.one(acquire("job", 2, Write, true, Some("second"))).unwrap();
    cell.txn([delete("job")]);
    let record = cell.record("job");
    assert_eq!((record.value, record.created, record.lock_count), (bytes("second"), 5, 1));
    assert_eq!(cell.holders("job"), [2]);
    assert_eq!(cell.one(release("job", 1)), Err(Refusal::NotHeld));
    // Nobody waits: the key is gone, and its lock.
    cell.txn([delete("job")]);
    assert_eq!(cell.value("job"), None);
    assert_eq!(cell.state.session(SessionId(2)).unwrap().holds.len(), 0);
}

#[test]
fn a_transaction_takes_a_lock_once() {
    let mut cell = Cell::with(1..=2);
    let swap = [try_lock("vault", 1, Write), release("vault", 1), try_lock("vault", 2, Write)];
    assert_eq!(cell.txn(swap), Outcome::Refused(vec![(2, Refusal::TakenTwice)]));
    assert_eq!(cell.value("vault"), None);
    let both = [try_lock("vault", 1, Write), try_lock("gate", 1, Write), set("log", "1 is in")];
    assert!(matches!(cell.txn(both), Outcome::Done(_)));
}

#[test]
fn leaving_the_queue_admits_the_sessions_behind() {
    let mut cell = Cell::with(1..=3);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Write)).unwrap();
    cell.one(lock("table", 3, Read)).unwrap();
    let stop = |id| Command::StopWaiting { key: bytes("table"), session: SessionId(id) };
    assert_eq!(cell.run(stop(2)), Outcome::Done(vec![]));
    assert_eq!(cell.granted(), [(3, 7)]);
    let late = Outcome::Done(vec![Answer::Granted(7)]);
    assert_eq!(cell.run(stop(3)), late, "the lock was faster");
    assert_eq!(cell.holders("table"), [1, 3]);
}

#[test]
fn a_queued_session_that_ends_admits_the_sessions_behind() {
    let mut cell = Cell::with(1..=3);
    cell.one(lock("table", 1, Read)).unwrap();
    cell.one(lock("table", 2, Write)).unwrap();
    cell.one(lock("table", 3, Read)).unwrap();
    cell.run(end(2, Ending::Expired));
    assert_eq!(cell.granted(), [(3, 7)]);
}

#[test]
fn a_fencing_token_can_be_checked() {
    let mut cell = Cell::with(1..=2);
    cell.one(lock("disk", 1, Write)).unwrap();
    let write = |token| set_if("disk", "block", Condition::Token(token));
    assert!(cell.one(write(3)).is_ok());
    cell.run(end(1, Ending::Expired));
    assert_eq!(cell.one(write(3)), Err(Refusal::NotHeld));
    cell.one(lock("disk", 2, Write)).unwrap();
    assert_eq!(cell.one(write(3)), Err(Refusal::NotHeld));
    assert!(cell.one(write(7)).is_ok());
    let held_by = |id| Op::Check(bytes("disk"), Condition::HeldBy(SessionId(id)));
    assert_eq!(cell.one(held_by(2)), Ok(Answer::Ok));
    assert_eq!(cell.one(held_by(1)), Err(Refusal::NotHeld));
}

#[test]
fn only_sessions_that_are_alive_take_locks() {
    let mut cell = Cell::with([1]);
    cell.run(end(1, Ending::Closed));
    assert_eq!(cell.one(lock("disk", 1, Write)), Err(Refusal::NoSession));
    assert_eq!(cell.one(get("disk")), Ok(Answer::Records(vec![])));
}

#[test]
fn ten_thousand_read_together_and_as_many_wait() {
    let many = HOLDERS_MAX as u128;
    let mut cell = Cell::with(0..2 * many + 2);
    for id in 0..many {
        assert!(matches!(cell.one(try_lock("table", id, Read)), Ok(Answer::Granted(_))));
    }
    assert_eq!(cell.one(try_lock("table", many, Read)), Err(Refusal::Locked));
    for id in many..2 * many {
        assert_eq!(cell.one(lock("table", id, Read)), Ok(Answer::Waits));
    }
    let limit = "at most 10000 wait for a lock";
    assert_eq!(cell.one(lock("table", 2 * many, Read)), Err(Refusal::TooMuch(limit)));
    cell.txn([release("table", 0)]);
    assert_eq!(cell.granted().len(), 1, "there is room for one more");
}
