//! Sessions: what they own, what times they have, and what is left of them.

use core::time::Duration;

use rumormill_coord::command::LockMode::{Read, Write};
use rumormill_coord::command::{
    Answer, Command, Condition, Ending, Event, Op, Outcome, Refusal, SessionId, SessionSpec, Timer,
};

use super::cell::{Cell, acquire, bytes, lock, set, spec};

fn end(id: u128, ending: Ending) -> Command {
    Command::EndSession(SessionId(id), ending)
}

fn refused(refusal: Refusal) -> Outcome {
    Outcome::Refused(vec![(0, refusal)])
}

fn ephemeral(key: &str, id: u128) -> Op {
    let (key, value, owner) = (bytes(key), bytes("here"), Some(SessionId(id)));
    Op::Set { key, value, flags: None, condition: Condition::Always, owner }
}

#[test]
fn an_ephemeral_key_goes_with_its_session() {
    let mut cell = Cell::with(1..=2);
    cell.txn([ephemeral("up/a", 1), ephemeral("up/b", 1), ephemeral("up/c", 1)]);
    // Another value does not make it permanent; another session takes it over.
    cell.txn([set("up/a", "busy"), ephemeral("up/b", 2)]);
    cell.run(end(1, Ending::Expired));
    assert_eq!(cell.state.keys(b"up/").collect::<Vec<_>>(), ["up/b"]);
    assert_eq!(cell.one(ephemeral("up/a", 1)), Err(Refusal::NoSession));
}

#[test]
fn keys_that_were_locked_stay_or_go_as_the_session_asked() {
    for deletes_locked in [false, true] {
        let mut cell = Cell::with([2]);
        cell.open(1, SessionSpec { deletes_locked, ..spec() });
        cell.txn([lock("written", 1, Write), lock("read", 1, Read), lock("read too", 1, Read)]);
        cell.txn([lock("read", 2, Read)]);
        cell.run(end(1, Ending::Closed));
        let is_deleted = Event::Changed { key: bytes("written"), is_deleted: deletes_locked };
        assert!(cell.events.contains(&is_deleted));
        assert_eq!(cell.state.keys(b"").count(), if deletes_locked { 2 } else { 3 });
        assert_eq!(cell.holders("read"), [2], "others who read keep their lock");
    }
}

#[test]
fn a_waiter_gets_the_key_of_an_expired_session_after_the_lock_delay() {
    let mut cell = Cell::with([2]);
    let lock_delay = Duration::from_secs(15);
    cell.open(1, SessionSpec { deletes_locked: true, lock_delay, ..spec() });
    cell.one(acquire("slot", 1, Write, true, Some("1"))).unwrap();
    cell.one(acquire("slot", 2, Write, true, Some("2"))).unwrap();
    cell.run(end(1, Ending::Expired));
    assert_eq!(cell.value("slot"), None);
    let (timer, _) = cell.state.timers().remove(0);
    cell.run(Command::TimerExpired(timer));
    assert_eq!((cell.value("slot"), cell.holders("slot")), (Some(bytes("2")), vec![2]));
}

#[test]
fn a_session_ends_once_and_does_not_come_back() {
    let mut cell = Cell::with([1]);
    let open = Command::OpenSession(SessionId(1), spec());
    assert_eq!(cell.run(open.clone()), refused(Refusal::SessionExists));
    assert_eq!(cell.run(end(1, Ending::Closed)), Outcome::Done(vec![]));
    assert_eq!(cell.events, [Event::SessionEnded(SessionId(1), Ending::Closed)]);
    assert_eq!(cell.state.sessions_changed_at(), 3);
    assert_eq!(cell.run(end(1, Ending::Closed)), refused(Refusal::NoSession));
    assert_eq!(cell.run(open), refused(Refusal::NoSession), "a late copy of the request");
    assert_eq!(cell.state.sessions().count(), 0);
    assert_eq!(cell.state.sessions_changed_at(), 3);
}

#[test]
fn a_session_expires_when_its_own_timer_says_so() {
    let ttl = Duration::from_secs(10);
    let timer = |id| Timer::Session(SessionId(id));
    let mut cell = Cell::with([1]);
    cell.open(2, SessionSpec { ttl: Some(ttl), ..spec() });
    assert_eq!(cell.events[1], Event::TimerSet(timer(2), ttl));
    assert_eq!(cell.state.timers(), [(timer(2), ttl)]);
    cell.run(Command::TimerExpired(timer(1)));
    assert!(cell.state.session(SessionId(1)).is_some(), "this one has no timer");
    cell.run(Command::TimerExpired(timer(2)));
    assert!(cell.events.contains(&Event::SessionEnded(SessionId(2), Ending::Expired)));
    assert_eq!(cell.state.timers(), []);
    assert_eq!(cell.run(Command::TimerExpired(timer(2))), Outcome::Done(vec![]));
}

#[test]
fn a_session_tells_what_it_holds_and_waits_for() {
    let mut cell = Cell::with(1..=2);
    cell.txn([lock("a", 1, Write), lock("b", 2, Write), ephemeral("c", 1)]);
    cell.one(lock("b", 1, Write)).unwrap();
    let session = cell.state.session(SessionId(1)).unwrap();
    assert!(session.holds.iter().eq(["a"]) && session.owns.iter().eq(["c"]));
    assert!(session.waits.iter().eq([(&bytes("b"), &4)]));
    assert_eq!((session.created, &session.spec), (1, &spec()));
    assert_eq!(cell.one(Op::CheckSession(SessionId(2))), Ok(Answer::Ok));
    assert_eq!(cell.one(Op::CheckSession(SessionId(3))), Err(Refusal::NoSession));
}

#[test]
fn sessions_have_limits() {
    let too_much = |spec| match Command::OpenSession(SessionId(1), spec).check() {
        Err(Refusal::TooMuch(limit)) => limit,
        other => panic!("{other:?}"),
    };
    let long = bytes(&"n".repeat(256));
    let name = "names of sessions and of their nodes have at most 255 bytes";
    assert_eq!(too_much(SessionSpec { name: long.clone(), ..spec() }), name);
    assert_eq!(too_much(SessionSpec { node: long, ..spec() }), name);
    let (day, minute) = (Duration::from_secs(86_401), Duration::from_secs(61));
    let ttl = "a session's TTL is at most 24 hours";
    assert_eq!(too_much(SessionSpec { ttl: Some(day), ..spec() }), ttl);
    let delay = "a lock-delay lasts at most a minute";
    assert_eq!(too_much(SessionSpec { lock_delay: minute, ..spec() }), delay);

    let mut cell = Cell::with(0..65_536);
    let open = Command::OpenSession(SessionId(65_536), spec());
    let limit = Refusal::TooMuch("a cell has at most 65536 sessions");
    assert_eq!(cell.run(open.clone()), refused(limit));
    cell.run(end(0, Ending::Closed));
    assert_eq!(cell.run(open), Outcome::Done(vec![]));
}

#[test]
fn ids_are_uuids() {
    let id = SessionId(0x0123_4567_89ab_cdef_0011_2233_4455_6677);
    let text = "01234567-89ab-cdef-0011-223344556677";
    assert_eq!(id.to_string(), text);
    assert_eq!(text.parse(), Ok(id));
    assert_eq!(text.to_uppercase().parse(), Ok(id));
    for wrong in ["", "01234567", &text[1..], &text.replace('-', ""), &text.replace('f', "+")] {
        assert!(wrong.parse::<SessionId>().is_err(), "{wrong}");
    }
}
