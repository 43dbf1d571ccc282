//! Random requests that get into each other's way.

use core::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use rumormill_coord::command::{
    Command, Condition, Ending, LockMode, Op, SessionId, SessionSpec, Ticket, Timer,
};

use super::cell::spec;

/// Initial number of sessions.
const SESSIONS: u128 = 4;

/// What the world around a cell does.
#[derive(Clone, Debug)]
pub(crate) enum Act {
    Ask(Option<Ticket>, Command),
    /// One of the timers that run is over.
    WaitFor(prop::sample::Index),
}

/// A cell with sessions, and then anything.
pub(crate) fn acts() -> impl Strategy<Value = Vec<Act>> {
    let sessions = prop::collection::vec(session(), SESSIONS as usize);
    (sessions, prop::collection::vec(act(), 1..60)).prop_map(|(sessions, acts)| {
        let open = |(id, spec)| Act::Ask(None, Command::OpenSession(SessionId(id), spec));
        (1..).zip(sessions).map(open).chain(acts).collect()
    })
}

fn session() -> impl Strategy<Value = SessionSpec> {
    let time = || prop::sample::select(vec![0, 0, 5]).prop_map(Duration::from_secs);
    let ttl = prop::option::weighted(0.3, time());
    (ttl, time(), any::<bool>()).prop_map(|(ttl, lock_delay, deletes_locked)| SessionSpec {
        ttl,
        lock_delay,
        deletes_locked,
        ..spec()
    })
}

fn act() -> impl Strategy<Value = Act> {
    let key = || prop::sample::select(vec!["a", "a", "dir/", "dir/a"]).prop_map(Bytes::from);
    let id = || (1..=SESSIONS + 1).prop_map(SessionId);
    let value = || prop::sample::select(vec!["", "1", "2"]).prop_map(Bytes::from);
    let flags = || prop::option::of(0..3_u64);
    let mode = || prop_oneof![3 => Just(LockMode::Write), 2 => Just(LockMode::Read)];
    let condition = || {
        prop_oneof![
            8 => Just(Condition::Always),
            1 => Just(Condition::Absent),
            1 => Just(Condition::Present),
            2 => (1..60_u64).prop_map(Condition::Modified),
            1 => id().prop_map(Condition::HeldBy),
            1 => (1..60_u64).prop_map(Condition::Token),
        ]
    };
    let set = (key(), value(), flags(), condition(), prop::option::weighted(0.3, id())).prop_map(
        |(key, value, flags, condition, owner)| Op::Set { key, value, flags, condition, owner },
    );
    let acquire = (key(), id(), mode(), any::<bool>(), prop::option::of(value()), flags())
        .prop_map(|(key, session, mode, waits, value, flags)| Op::Acquire {
            key,
            session,
            mode,
            waits,
            value,
            flags,
        });
    let release = (key(), id(), prop::option::of(value()), flags())
        .prop_map(|(key, session, value, flags)| Op::Release { key, session, value, flags });
    let op = prop_oneof![
        1 => key().prop_map(Op::Get),
        1 => key().prop_map(Op::List),
        1 => (key(), condition()).prop_map(|(key, condition)| Op::Check(key, condition)),
        1 => id().prop_map(Op::CheckSession),
        4 => set,
        2 => (key(), condition()).prop_map(|(key, condition)| Op::Delete(key, condition)),
        1 => key().prop_map(Op::DeleteTree),
        10 => acquire,
        5 => release,
    ];
    let ending = prop::sample::select(vec![Ending::Closed, Ending::Expired, Ending::NodeGone]);
    let late = prop_oneof![
        id().prop_map(Timer::Session),
        (key(), 1..60_u64).prop_map(|(key, since)| Timer::LockDelay { key, since }),
    ];
    let command = prop_oneof![
        14 => op.clone().prop_map(|op| Command::Txn(vec![op])),
        4 => prop::collection::vec(op, 0..5).prop_map(Command::Txn),
        2 => (id(), session()).prop_map(|(id, spec)| Command::OpenSession(id, spec)),
        2 => (id(), ending).prop_map(|(id, ending)| Command::EndSession(id, ending)),
        2 => (key(), id()).prop_map(|(key, session)| Command::StopWaiting { key, session }),
        1 => late.prop_map(Command::TimerExpired),
    ];
    let ticket = (prop::sample::select(vec![1, SESSIONS + 1, 77]), 1..12_u64, 0..4_u64)
        .prop_map(|(asker, number, done)| Ticket { asker, number, done });
    prop_oneof![
        16 => (prop::option::weighted(0.3, ticket), command)
            .prop_map(|(ticket, command)| Act::Ask(ticket, command)),
        1 => any::<prop::sample::Index>().prop_map(Act::WaitFor),
    ]
}
