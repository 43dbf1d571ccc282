//! Sessions, which hold locks and own ephemeral keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::State;
use super::change::EntryUpdate;
use super::lock_state::ValueUpdate;
use crate::command::{
    Ending, Event, LockMode, Outcome, Refusal, SessionId, SessionSpec, Timer, check,
};

/// Maximum number of sessions.
pub(super) const SESSIONS_MAX: usize = 65_536;

/// A live session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Options with which the session was opened.
    pub spec: SessionSpec,
    /// Index of the entry that opened the session.
    pub created: u64,
    /// Keys whose locks the session holds.
    pub holds: BTreeSet<Bytes>,
    /// Keys whose locks the session waits for, with the session's position in each queue.
    pub waits: BTreeMap<Bytes, u64>,
    /// Ephemeral keys, deleted when the session ends.
    pub owns: BTreeSet<Bytes>,
}

impl Session {
    pub(super) fn new(spec: SessionSpec, created: u64) -> Self {
        Self {
            spec,
            created,
            holds: BTreeSet::new(),
            waits: BTreeMap::new(),
            owns: BTreeSet::new(),
        }
    }
}

impl State {
    /// Returns a live session.
    #[must_use]
    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id).map(|session| &**session)
    }

    /// Returns all live sessions, in order of their IDs.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.sessions.iter().map(|(&id, session)| (id, &**session))
    }

    /// Index of the last entry that opened or ended a session.
    #[must_use]
    pub const fn sessions_changed_at(&self) -> u64 {
        self.sessions_changed_at
    }
}

impl EntryUpdate<'_> {
    pub(super) fn open_session(&mut self, id: SessionId, spec: &SessionSpec) -> Outcome {
        let refused = |refusal| Outcome::Refused(vec![(0, refusal)]);
        if self.state.sessions.contains_key(&id) {
            return refused(Refusal::SessionExists);
        }
        // A delayed duplicate must not reopen an ended session, because no client would ever close it.
        if self.state.ended_sessions.all().contains_key(&id) {
            return refused(Refusal::NoSession);
        }
        if self.state.sessions.len() >= SESSIONS_MAX {
            return refused(Refusal::TooMuch(check::SESSIONS));
        }
        self.state.replies.sessionless.remove(&id.0);
        self.state.sessions.insert(id, Session::new(spec.clone(), self.index).into());
        self.state.sessions_changed_at = self.index;
        self.events.push(Event::SessionOpened(id));
        if let Some(ttl) = spec.ttl {
            self.events.push(Event::TimerSet(Timer::Session(id), ttl));
        }
        Outcome::Done(Vec::new())
    }

    pub(super) fn end_session(&mut self, id: SessionId, ending: Ending) -> Outcome {
        let Some(session) = self.state.sessions.remove(&id).map(Arc::unwrap_or_clone) else {
            return Outcome::Refused(vec![(0, Refusal::NoSession)]);
        };
        let SessionSpec { lock_delay, deletes_locked, .. } = session.spec;
        for key in session.holds {
            let hold = self.put_hold(&key, id, None);
            if ending != Ending::Closed {
                self.start_delay(&key, lock_delay);
            }
            // Only a writer's key is deleted. A reader may share the key with other readers.
            if deletes_locked && hold.is_some_and(|hold| hold.mode == LockMode::Write) {
                self.delete(&key);
            } else {
                self.apply_update(&key, ValueUpdate::default(), false);
            }
            self.freed.insert(key);
        }
        for (key, position) in session.waits {
            self.put_request(&key, position, None);
            self.freed.insert(key);
        }
        for key in session.owns {
            self.delete(&key);
        }
        self.state.sessions_changed_at = self.index;
        self.state.ended_sessions.record(id, self.index);
        self.state.remove_client(id.0);
        self.events.push(Event::SessionEnded(id, ending));
        if session.spec.ttl.is_some() {
            self.events.push(Event::TimerGone(Timer::Session(id)));
        }
        Outcome::Done(Vec::new())
    }
}
