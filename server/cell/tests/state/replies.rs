//! A request that is sent again happens once.

use rumormill_coord::command::LockMode::Write;
use rumormill_coord::command::{
    Answer, Command, Condition, Ending, Entry, Op, Outcome, Refusal, SessionId, Ticket,
};

use super::cell::{Cell, bytes, get, lock, only, release, set, set_if, try_lock};

const SERVER: u128 = 1_000_000;

fn ticket(asker: u128, number: u64, done: u64) -> Option<Ticket> {
    Some(Ticket { asker, number, done })
}

fn txn(op: Op) -> Command {
    Command::Txn(vec![op])
}

#[test]
fn a_retry_gets_the_same_answer_whatever_has_happened_since() {
    let mut cell = Cell::with(1..=2);
    let granted = Outcome::Done(vec![Answer::Granted(3)]);
    let refused = Outcome::Refused(vec![(0, Refusal::Locked)]);
    assert_eq!(cell.ask(ticket(1, 1, 0), txn(try_lock("vault", 1, Write))), granted);
    assert_eq!(cell.ask(ticket(2, 1, 0), txn(try_lock("vault", 2, Write))), refused);
    cell.txn([release("vault", 1), set("vault", "open")]);
    let before = cell.clone();
    assert_eq!(cell.ask(ticket(1, 1, 0), txn(try_lock("vault", 1, Write))), granted);
    assert_eq!(cell.ask(ticket(2, 1, 0), txn(try_lock("vault", 2, Write))), refused);
    assert_eq!((cell.events.len(), cell.holders("vault")), (0, vec![]));
    assert_eq!(cell.record("vault"), before.record("vault"));
}

#[test]
fn confirmed_answers_are_forgotten_and_not_given_again() {
    let mut cell = Cell::with([1]);
    let count = |value| txn(set_if("n", value, Condition::Always));
    cell.ask(ticket(1, 1, 0), count("1"));
    cell.ask(ticket(1, 2, 1), count("2"));
    assert_eq!(cell.ask(ticket(1, 1, 0), count("1")), Outcome::Forgotten);
    assert_eq!(cell.value("n"), Some(bytes("2")));
    // Requests can overtake each other.
    cell.ask(ticket(1, 5, 1), count("5"));
    cell.ask(ticket(1, 4, 1), count("4"));
    assert_eq!(cell.value("n"), Some(bytes("4")));
}

#[test]
fn a_client_that_acknowledges_no_replies_is_refused_until_it_does() {
    let mut cell = Cell::default();
    for number in 1..=64 {
        only(cell.ask(ticket(SERVER, number, 0), txn(set("n", "")))).unwrap();
    }
    let limit = Refusal::TooMuch("an asker has at most 64 requests without an answer");
    assert_eq!(only(cell.ask(ticket(SERVER, 65, 0), txn(set("n", "new")))), Err(limit));
    assert!(only(cell.ask(ticket(SERVER, 64, 0), txn(set("n", "")))).is_ok(), "a retry");
    // The refusal is not remembered: the same number is done later.
    assert!(only(cell.ask(ticket(SERVER, 65, 1), txn(set("n", "new")))).is_ok());
    assert_eq!(cell.value("n"), Some(bytes("new")));
}

#[test]
fn the_memory_for_large_replies_is_limited() {
    let mut cell = Cell::default();
    let big = "x".repeat(256 << 10);
    cell.txn([set("big", &big)]);
    let kept = (1..=64)
        .take_while(|&number| only(cell.ask(ticket(SERVER, number, 0), txn(get("big")))).is_ok())
        .count();
    assert_eq!(kept, 31);
    assert!(only(cell.ask(ticket(SERVER, 40, 32), txn(get("big")))).is_ok());
}

#[test]
fn the_least_recent_of_many_clients_is_forgotten() {
    let mut cell = Cell::with([1]);
    cell.ask(ticket(1, 1, 0), txn(set("session", "")));
    for asker in SERVER..SERVER + 4_096 {
        cell.ask(ticket(asker, 1, 0), txn(set("server", "")));
    }
    cell.ask(ticket(SERVER, 2, 1), txn(set("server", "")));
    cell.ask(ticket(SERVER - 1, 1, 0), txn(set("server", "")));
    let mut is_remembered = |asker| {
        cell.ask(ticket(asker, 1, 0), txn(set("again", "")));
        cell.events.is_empty()
    };
    assert!(is_remembered(SERVER + 2));
    assert!(is_remembered(1) && is_remembered(SERVER) && is_remembered(SERVER - 1));
    assert!(!is_remembered(SERVER + 1));
}

fn dated(after: u64, command: Command) -> Command {
    Command::Dated { after, command: Box::new(command) }
}

#[test]
fn a_dated_request_is_applied_once_even_after_its_client_was_evicted() {
    let mut cell = Cell::default();
    let first = || dated(0, txn(set("n", "first")));
    let reply = cell.ask(ticket(1, 1, 0), first());
    for asker in SERVER..SERVER + 4_095 {
        cell.ask(ticket(asker, 1, 0), txn(set("n", "later")));
    }
    assert!(matches!(reply, Outcome::Done(_)));
    assert_eq!(cell.ask(ticket(1, 1, 0), first()), reply);
    cell.ask(ticket(2, 1, 0), txn(set("n", "later")));
    assert_eq!(cell.ask(ticket(1, 1, 0), first()), Outcome::Forgotten);

    // The client goes on with a new date, which does not revive its first request. Nor does a restart.
    let fresh = dated(cell.state.applied(), txn(set("n", "fresh")));
    assert!(only(cell.ask(ticket(1, 2, 0), fresh)).is_ok());
    let mut snapshot = Vec::new();
    cell.state.encode(&mut snapshot);
    cell.state = rumormill_coord::state::State::decode(&snapshot).unwrap();
    assert_eq!(cell.ask(ticket(1, 1, 0), first()), Outcome::Forgotten);
    assert_eq!(cell.value("n"), Some(bytes("fresh")));
}

#[test]
fn a_date_that_the_log_has_not_reached_is_refused() {
    let mut cell = Cell::default();
    assert_eq!(cell.ask(ticket(1, 1, 0), dated(1, txn(set("n", "")))), Outcome::Forgotten);
    assert_eq!(cell.value("n"), None);
}

#[test]
fn a_dated_entry_keeps_its_format_and_cannot_be_nested() {
    let encode = |command| {
        let mut bytes = Vec::new();
        Entry { ticket: None, command }.encode(&mut bytes);
        bytes
    };
    let (plain, once) = (Command::Txn(Vec::new()), dated(7, Command::Txn(Vec::new())));
    let stored = [&[1, 0, 8, 7], &encode(plain)[2..]].concat();
    assert_eq!(Entry::decode(&stored).unwrap().command, once);
    assert_eq!(once.level(), 4);
    assert!(Entry::decode(&encode(dated(7, once))).is_err());
}

#[test]
fn a_client_that_opens_a_session_keeps_its_replies() {
    let mut cell = Cell::default();
    cell.ask(ticket(1, 1, 0), txn(set("n", "")));
    cell.open(1, super::cell::spec());
    for asker in SERVER..SERVER + 5_000 {
        cell.ask(ticket(asker, 1, 0), txn(set("server", "")));
    }
    cell.ask(ticket(1, 1, 0), txn(set("n", "again")));
    assert_eq!(cell.value("n"), Some(bytes("")));
}

#[test]
fn requests_of_a_session_that_has_ended_are_not_done() {
    let mut cell = Cell::with([1]);
    cell.ask(ticket(1, 1, 0), txn(set("n", "1")));
    cell.run(Command::EndSession(SessionId(1), Ending::Expired));
    cell.txn([set("n", "2")]);
    assert_eq!(cell.ask(ticket(1, 1, 0), txn(set("n", "1"))), Outcome::Forgotten);
    assert_eq!(cell.ask(ticket(1, 2, 1), txn(set("n", "1"))), Outcome::Forgotten);
    assert_eq!(cell.value("n"), Some(bytes("2")));
}

#[test]
fn a_session_can_be_opened_by_its_own_ticket() {
    let mut cell = Cell::default();
    let open = || Command::OpenSession(SessionId(1), super::cell::spec());
    assert_eq!(cell.ask(ticket(1, 1, 0), open()), Outcome::Done(vec![]));
    assert_eq!(cell.ask(ticket(1, 1, 0), open()), Outcome::Done(vec![]));
    cell.ask(ticket(1, 2, 1), txn(lock("vault", 1, Write)));
    assert_eq!(cell.holders("vault"), [1]);
}
