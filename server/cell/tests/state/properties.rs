//! Invariants that are checked after each of many random requests.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;
use rumormill_coord::command::{
    Command, Event, LockMode, Op, Outcome, Record, SessionId, Timer, Token,
};
use rumormill_coord::state::State;

use super::cell::Cell;
use super::model::Model;
use super::requests::{Act, acts};

/// What somebody who only hears the events knows.
#[derive(Debug, Default)]
struct Listener {
    timers: BTreeMap<Timer, Duration>,
    sessions: BTreeSet<SessionId>,
    changes: BTreeMap<Bytes, u64>,
    keys: BTreeSet<Bytes>,
}

impl Listener {
    fn hear(&mut self, index: u64, events: &[Event]) {
        for event in events.iter().cloned() {
            match event {
                Event::Changed { key, is_deleted } => {
                    self.changes.insert(key.clone(), index);
                    if is_deleted {
                        self.keys.remove(&key)
                    } else {
                        self.keys.insert(key)
                    };
                }
                Event::Granted { token, .. } => assert_eq!(token, index),
                Event::SessionOpened(id) => assert!(self.sessions.insert(id)),
                Event::SessionEnded(id, _) => assert!(self.sessions.remove(&id)),
                Event::TimerSet(timer, duration) => {
                    assert_eq!(self.timers.insert(timer, duration), None);
                }
                Event::TimerGone(timer) => assert!(self.timers.remove(&timer).is_some()),
            }
        }
    }
}

/// Whatever the model says: a writer is alone, and its token is greater than all before it.
fn check_locks(state: &State, newest: &mut BTreeMap<Bytes, (Token, Vec<SessionId>)>) {
    for record in state.list(b"") {
        let tokens = record.holders.iter().map(|(_, token)| *token);
        let (Some(mode), Some(token)) = (record.lock, tokens.max()) else { continue };
        let holders: Vec<_> = record.holders.iter().map(|(id, _)| *id).collect();
        assert!(mode == LockMode::Read || holders.len() == 1, "{record:?}");
        if mode == LockMode::Write {
            let (before, who) = newest.get(&record.key).cloned().unwrap_or_default();
            assert!(token > before || (token == before && who == holders), "{record:?} {before}");
        }
        let seen = newest.entry(record.key).or_default();
        if token >= seen.0 {
            *seen = (token, holders);
        }
    }
}

fn check_sessions(state: &State, model: &Model) {
    assert!(
        state
            .sessions()
            .map(|(id, session)| (id, &session.spec))
            .eq(model.sessions.iter().map(|(id, spec)| (*id, spec)))
    );
    for (id, session) in state.sessions() {
        let keys = |is: &dyn Fn(&Record) -> bool| -> Vec<Bytes> {
            state.list(b"").filter(is).map(|record| record.key).collect()
        };
        let holds = |record: &Record| record.holders.iter().any(|(holder, _)| *holder == id);
        assert!(session.holds.iter().eq(&keys(&holds)));
        assert!(session.owns.iter().eq(&keys(&|record| record.owner == Some(id))));
        let waits = model.line.iter().filter(|waiting| waiting.session == id);
        let waits: BTreeSet<_> = waits.map(|waiting| &waiting.key).collect();
        assert!(session.waits.keys().eq(waits));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 512 } else { 64 }))]

    #[test]
    fn the_state_does_what_a_simple_model_does(acts in acts()) {
        let (mut cell, mut model) = (Cell::default(), Model::default());
        let (mut listener, mut newest) = (Listener::default(), BTreeMap::new());
        for act in acts {
            let (ticket, command) = match act {
                Act::Ask(ticket, command) => (ticket, command),
                Act::WaitFor(_) if listener.timers.is_empty() => continue,
                Act::WaitFor(which) => {
                    let running: Vec<_> = listener.timers.keys().cloned().collect();
                    (None, Command::TimerExpired(which.get(&running).clone()))
                }
            };
            let before = cell.clone();
            let outcome = cell.ask(ticket, command.clone());
            prop_assert_eq!(&outcome, &model.ask(ticket, &command));
            listener.hear(model.now, &cell.events);

            let keys: Vec<_> = model.keys.keys().filter_map(|key| model.record(key)).collect();
            prop_assert_eq!(cell.state.list(b"").collect::<Vec<_>>(), keys);
            let timers: BTreeMap<_, _> = cell.state.timers().into_iter().collect();
            prop_assert_eq!(&timers, &model.timers());
            prop_assert_eq!(&timers, &listener.timers);
            prop_assert!(cell.state.keys(b"").eq(&listener.keys));
            prop_assert_eq!(&model.changes, &listener.changes);
            for (key, index) in &model.changes {
                prop_assert_eq!(cell.state.key_changed_at(key), *index);
            }
            let in_dir = model.changes.iter().filter(|(key, _)| key.starts_with(b"dir/"));
            let changed_at = in_dir.map(|(_, index)| *index).max();
            prop_assert_eq!(cell.state.changed_at(b"dir/"), changed_at.unwrap_or_default());
            check_sessions(&cell.state, &model);
            check_locks(&cell.state, &mut newest);

            let mut snapshot = Vec::new();
            cell.state.encode(&mut snapshot);
            prop_assert!(State::decode(&snapshot) == Ok(cell.state.clone()));
            if ticket.is_none() && matches!(outcome, Outcome::Refused(_)) {
                let mut idle = before;
                idle.txn([Op::CheckSession(SessionId(0))]);
                prop_assert_eq!(&idle.state, &cell.state, "a refused entry changes nothing");
            }
        }
        let mut again = State::default();
        for (index, entry) in cell.log.iter().enumerate() {
            again.apply(index as u64 + 1, entry, &mut Vec::new());
        }
        prop_assert_eq!(again, cell.state, "the same entries make the same state");
    }
}
