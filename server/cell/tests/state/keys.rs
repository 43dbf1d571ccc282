//! Keys and transactions.

use bytes::Bytes;
use rumormill_coord::command::LockMode::Write;
use rumormill_coord::command::{
    Answer, Command, Condition, Entry, Event, Op, Outcome, Record, Refusal, SessionId, Ticket,
};
use rumormill_coord::state::State;

use super::cell::{Cell, bytes, delete, get, only, release, set, set_if, try_lock};

fn check(key: &str, condition: Condition) -> Op {
    Op::Check(bytes(key), condition)
}

fn records(answer: Result<Answer, Refusal>) -> Vec<Record> {
    match answer {
        Ok(Answer::Records(records)) => records,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_key_has_a_history() {
    let mut cell = Cell::default();
    let with_flags = |flags| Op::Set {
        key: bytes("k"),
        value: bytes("1"),
        flags,
        condition: Condition::Always,
        owner: None,
    };
    let stored = records(cell.one(with_flags(Some(7))));
    assert_eq!((stored[0].value.len(), stored[0].flags), (0, 7), "the value is not told again");
    cell.txn([with_flags(None)]);
    let record = cell.record("k");
    assert_eq!((record.created, record.modified, record.flags), (1, 2, 7));
    assert_eq!(cell.events, [Event::Changed { key: bytes("k"), is_deleted: false }]);
}

/// More are deleted at once than are remembered.
#[test]
fn a_key_counts_as_changed_when_its_deletion_is_forgotten() {
    let mut cell = Cell::default();
    for first in (0..20_000).step_by(100) {
        let keys = (first..first + 100).map(|key| set(&format!("many/{key:05}"), "x"));
        cell.txn(keys.collect::<Vec<_>>());
    }
    cell.txn([set("other", "x")]);
    cell.txn([delete("other")]);
    let before = cell.state.applied();
    assert_eq!(cell.state.changed_at(b"oth"), before);
    assert_eq!(cell.state.changed_at(b"many/00"), 10);
    cell.txn([Op::DeleteTree(bytes("many/"))]);
    let deleted = cell.state.applied();
    for forgotten in ["many/00000", "many/19999", "other"] {
        assert_eq!(cell.state.key_changed_at(forgotten.as_bytes()), deleted, "{forgotten}");
    }
    let mut bytes = Vec::new();
    cell.state.encode(&mut bytes);
    assert!(State::decode(&bytes).is_ok_and(|state| state == cell.state));
}

#[test]
fn a_step_depends_on_its_condition() {
    use Condition::{Absent, Always, Modified, Present};
    let mut cell = Cell::with([1]);
    cell.txn([set("there", "x")]);
    for (key, condition, holds) in [
        ("there", Always, true),
        ("there", Present, true),
        ("there", Absent, false),
        ("there", Modified(2), true),
        ("there", Modified(1), false),
        ("gone", Always, true),
        ("gone", Present, false),
        ("gone", Absent, true),
        ("gone", Modified(0), false),
    ] {
        for op in [check(key, condition), set_if(key, "y", condition)] {
            let answer = cell.clone().one(op);
            assert_eq!(answer.is_ok(), holds, "{key} {condition:?}");
            assert!(holds || answer == Err(Refusal::Changed));
        }
    }
    // What is gone was deleted already, perhaps by the same request.
    let delete_if = |key, condition| Op::Delete(bytes(key), condition);
    assert_eq!(cell.one(delete_if("gone", Modified(2))), Ok(Answer::Ok));
    assert_eq!(cell.one(delete_if("gone", Present)), Err(Refusal::Changed));
    assert_eq!(cell.one(delete_if("there", Modified(1))), Err(Refusal::Changed));
    assert_eq!(cell.one(delete_if("there", Modified(2))), Ok(Answer::Ok));
    assert_eq!(cell.value("there"), None);
}

#[test]
fn steps_see_what_earlier_ones_did() {
    let mut cell = Cell::with([1]);
    let outcome = cell.txn([
        set("a", "1"),
        check("a", Condition::Present),
        get("a"),
        delete("a"),
        get("a"),
        try_lock("b", 1, Write),
        check("b", Condition::HeldBy(SessionId(1))),
    ]);
    let Outcome::Done(answers) = outcome else { panic!("{outcome:?}") };
    assert_eq!(records(Ok(answers[2].clone()))[0].value, "1");
    assert_eq!(answers[4], Answer::Records(vec![]));
}

#[test]
fn a_transaction_that_fails_changes_nothing_and_tells_all_that_failed() {
    let mut cell = Cell::with(1..=3);
    cell.txn([set("a", "1"), try_lock("held", 1, Write), try_lock("free", 2, Write)]);
    cell.txn([release("free", 2)]);
    let before = cell.clone();
    let outcome = cell.txn([
        set("a", "2"),
        Op::DeleteTree(bytes("")),
        set("new", "x"),
        check("a", Condition::Present),
        try_lock("free", 2, Write),
        release("held", 1),
    ]);
    // The third step's tree is gone, and with it what the last ones ask for.
    let refusals = vec![(3, Refusal::Changed), (5, Refusal::NotHeld)];
    assert_eq!(outcome, Outcome::Refused(refusals));
    assert_eq!(cell.events, []);
    // Another entry that changes nothing makes the same state of the one before.
    let mut after = before;
    after.txn([check("a", Condition::Absent)]);
    assert_eq!(cell.state, after.state);
}

#[test]
fn keys_are_listed_in_order_and_deleted_by_how_they_begin() {
    let mut cell = Cell::default();
    cell.txn(["b/2", "a", "b/1", "b", "bc"].map(|key| set(key, key)));
    let listed = records(cell.one(Op::List(bytes("b"))));
    assert!(listed.iter().map(|record| &record.key).eq(["b", "b/1", "b/2", "bc"]));
    assert_eq!(cell.state.list(b"b").collect::<Vec<_>>(), listed);
    cell.txn([Op::DeleteTree(bytes("b/"))]);
    assert!(cell.state.keys(b"").eq(["a", "b", "bc"]));
}

#[test]
fn a_watcher_learns_of_every_change_also_of_forgotten_deletions() {
    let mut cell = Cell::default();
    cell.txn([set("dir/a", "1")]);
    cell.txn([set("dir/b", "1")]);
    cell.txn([set("else", "1")]);
    let seen = |cell: &Cell| {
        let state = &cell.state;
        (state.changed_at(b"dir/"), state.key_changed_at(b"dir/a"), state.key_changed_at(b"else"))
    };
    assert_eq!(seen(&cell), (2, 1, 3));
    cell.txn([delete("dir/a")]);
    assert_eq!(seen(&cell), (4, 4, 3));
    cell.txn([set("dir/a", "2")]);
    assert_eq!(seen(&cell), (5, 5, 3));
    cell.txn([delete("dir/a")]);
    for i in 0..20_000 {
        cell.txn([set("x", "")]);
        cell.txn([Op::DeleteTree(bytes("x")), set(&format!("y{i}"), "")]);
        cell.txn([delete(&format!("y{i}"))]);
    }
    let (dir, deleted, other) = seen(&cell);
    assert!(dir > 6 && deleted > 6, "later than true, never earlier");
    assert!(dir <= cell.state.applied() && other == 3);
}

#[test]
fn an_empty_transaction_is_done() {
    assert_eq!(Cell::default().txn([]), Outcome::Done(vec![]));
}

#[test]
fn a_read_only_transaction_needs_no_entry() {
    let mut cell = Cell::with([1]);
    cell.txn([set("a", "1"), set("b", "2")]);
    let reads = [get("a"), Op::List(bytes("")), check("b", Condition::Modified(2))];
    assert_eq!(cell.state.read(&reads), Some(cell.clone().txn(reads)));
    let fails = [get("a"), check("b", Condition::Absent)];
    assert_eq!(cell.state.read(&fails), Some(Outcome::Refused(vec![(1, Refusal::Changed)])));
    assert_eq!(cell.state.read(&[get("a"), delete("a")]), None);
}

#[test]
fn an_entry_is_applied_once() {
    let mut cell = Cell::default();
    let entry = |value| Entry { ticket: None, command: Command::Txn(vec![set("a", value)]) };
    let apply = |state: &mut State, index, value| {
        matches!(state.apply(index, &entry(value), &mut Vec::new()), Outcome::Done(_))
    };
    assert!(apply(&mut cell.state, 3, "3"));
    assert!(!apply(&mut cell.state, 3, "again") && !apply(&mut cell.state, 2, "late"));
    assert_eq!((cell.state.applied(), cell.value("a")), (3, Some(bytes("3"))));
    assert!(apply(&mut cell.state, 6, "6"), "others of the log are not for the state");
}

/// The verbs of `/v1/txn`, as the HTTP API translates them.
#[test]
fn consuls_verbs_can_be_expressed() {
    let mut cell = Cell::with([1]);
    let session = SessionId(1);
    let lock = |value| Op::Acquire {
        key: bytes("k"),
        session,
        mode: Write,
        waits: false,
        value: Some(bytes(value)),
        flags: Some(3),
    };
    let unlock =
        Op::Release { key: bytes("k"), session, value: Some(bytes("done")), flags: Some(0) };
    let verbs = [
        ("set", vec![set("k", "1")]),
        ("cas", vec![set_if("k", "2", Condition::Modified(2))]),
        ("cas with index 0", vec![set_if("new", "2", Condition::Absent)]),
        ("lock", vec![lock("mine"), get("k")]),
        ("check-session", vec![check("k", Condition::HeldBy(session))]),
        ("unlock", vec![unlock, get("k")]),
        ("get", vec![check("k", Condition::Present), get("k")]),
        ("get-tree", vec![Op::List(bytes("k"))]),
        ("check-index", vec![check("k", Condition::Modified(7))]),
        ("check-not-exists", vec![check("x", Condition::Absent)]),
        ("delete", vec![delete("new")]),
        ("delete-cas", vec![Op::Delete(bytes("k"), Condition::Modified(7))]),
        ("delete-tree", vec![Op::DeleteTree(bytes(""))]),
    ];
    for (verb, ops) in verbs {
        let outcome = cell.txn(ops);
        assert!(matches!(outcome, Outcome::Done(_)), "{verb}: {outcome:?}");
        if verb == "lock" {
            let record = cell.record("k");
            let (lock_index, holder) = (record.lock_count, record.holders[0].0);
            assert_eq!((lock_index, holder, record.flags), (1, session, 3));
        }
    }
}

#[test]
fn requests_have_limits() {
    let long = |len| bytes(&"x".repeat(len));
    let value = |len| Op::Set {
        key: bytes("k"),
        value: long(len),
        flags: None,
        condition: Condition::Always,
        owner: None,
    };
    let kib = 1 << 10;
    for (ops, limit) in [
        (vec![Op::Get(long(kib + 1))], "a key has at most 1 KiB"),
        (vec![value(512 * kib + 1)], "this value is too large: it can have 512 KiB"),
        (vec![get("k"); 257], "a transaction has at most 256 steps"),
        (
            vec![value(256 * kib), value(257 * kib)],
            "this transaction is too large: its keys and values can have 513 KiB",
        ),
    ] {
        let command = Command::Txn(ops);
        assert_eq!(command.check(), Err(Refusal::TooMuch(limit)));
        // Whoever forgot to ask changes nothing.
        let mut cell = Cell::default();
        let entry = Entry { ticket: None, command };
        let outcome = cell.state.apply(1, &entry, &mut cell.events);
        assert_eq!(outcome, Outcome::Refused(vec![(0, Refusal::TooMuch(limit))]));
    }
    for (ops, level) in [
        (vec![value(256 * kib), Op::Get(long(kib))], 0),
        (vec![get("k"); 128], 0),
        (vec![value(256 * kib + 1)], 1),
        (vec![value(512 * kib)], 1),
        (vec![get("k"); 129], 1),
    ] {
        let command = Command::Txn(ops);
        assert_eq!((command.check(), command.level()), (Ok(()), level));
    }
}

/// Whoever had read the key before could not change it any more on condition of its index.
#[test]
fn storing_the_same_value_changes_nothing() {
    let mut cell = Cell::default();
    let stored = |cell: &mut Cell, value, condition| {
        cell.one(set_if("k", value, condition)).map(|_| cell.record("k").modified)
    };
    assert_eq!(stored(&mut cell, "v", Condition::Always), Ok(1));
    assert_eq!(stored(&mut cell, "v", Condition::Always), Ok(2), "as long as some know it so");
    cell.run(Command::RaiseVersion(1));
    assert_eq!(stored(&mut cell, "v", Condition::Always), Ok(2));
    assert_eq!(stored(&mut cell, "v", Condition::Modified(2)), Ok(2));
    assert_eq!(cell.events, []);
    assert_eq!(stored(&mut cell, "w", Condition::Modified(2)), Ok(6));
}

#[test]
fn a_full_cell_takes_only_what_makes_it_smaller() {
    let mut cell = Cell::with([1]);
    // All keys share these bytes, so the test takes little memory.
    let value = Bytes::from(vec![0; 256 << 10]);
    let put = |i: usize, value: &Bytes| Op::Set {
        key: bytes(&format!("{i}")),
        value: value.clone(),
        flags: None,
        condition: Condition::Always,
        owner: None,
    };
    let mut index = cell.state.applied();
    let mut ask = |is_confirmed: bool, op| {
        index += 1;
        let asker = is_confirmed.into();
        let done = if is_confirmed { index - 1 } else { 0 };
        let ticket = Some(Ticket { asker, number: index, done });
        let entry = Entry { ticket, command: Command::Txn(vec![op]) };
        only(cell.state.apply(index, &entry, &mut Vec::new()))
    };
    ask(true, try_lock("lock", 1, Write)).unwrap();
    let full = Err(Refusal::TooMuch("a cell holds at most 1 GiB"));
    let fits = (0..5_000).take_while(|&i| ask(true, put(i, &value)) != full).count();
    assert_eq!(fits, 4_091);
    assert!(ask(true, put(1, &value)).is_ok(), "as big as before");
    // Answers that are kept fill it a little more.
    assert!((0..8).all(|_| ask(false, get("1")).is_ok()));
    assert!(ask(true, release("lock", 1)).is_ok());
    assert!(ask(true, delete("1")).is_ok());
    assert_eq!(ask(true, put(1, &value)), full);
    assert!((2..10).all(|i| ask(true, delete(&i.to_string())).is_ok()));
    assert!(ask(true, put(1, &value)).is_ok());
    let limit = "records that answer a transaction, or that an asker has not confirmed, have at \
                 most 8 MiB";
    assert_eq!(ask(true, Op::List(bytes(""))), Err(Refusal::TooMuch(limit)));
}
