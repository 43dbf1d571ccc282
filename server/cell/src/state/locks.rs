//! Acquiring and releasing locks, and the order in which they are granted.

use bytes::Bytes;
use core::time::Duration;

use super::State;
use super::change::EntryUpdate;
use super::lock_state::{Hold, LockDelay, LockRequest, LockState, QUEUE_MAX, ValueUpdate};
use crate::command::{
    Answer, Event, FENCING_LEVEL, LockMode, Refusal, SessionId, Timer, Token, check,
};

impl State {
    /// Returns the index of the entry that gave a session the lock that it holds.
    pub(crate) fn granted_at(&self, key: &Bytes, session: SessionId) -> Option<u64> {
        Some(self.lock(key)?.holders.get(&session)?.granted_at)
    }
}

impl EntryUpdate<'_> {
    /// Acquires a lock. If the lock is not available, queues the session if `waits` is set, and fails otherwise.
    pub(super) fn acquire(
        &mut self,
        key: &Bytes,
        request: LockRequest,
        waits: bool,
    ) -> Result<Answer, Refusal> {
        let session = self.state.sessions.get(&request.session).ok_or(Refusal::NoSession)?;
        if !self.acquired.insert(key.clone()) {
            return Err(Refusal::TakenTwice);
        }
        let position = session.waits.get(key).copied();
        let lock = self.state.lock(key);
        let hold = lock.and_then(|lock| lock.holders.get(&request.session)).copied();
        let is_free = lock.is_none_or(|lock| lock.queue.is_empty() && lock.admits(request.mode));
        let is_queue_full = lock.is_some_and(|lock| lock.queue.len() >= QUEUE_MAX);
        if let Some(hold) = hold {
            self.acquire_held(key, request, hold).map(Answer::Granted)
        } else if is_free {
            Ok(Answer::Granted(self.grant(key, request)))
        } else if !waits {
            Err(Refusal::Locked)
        } else if position.is_none() && is_queue_full {
            Err(Refusal::TooMuch(check::LINE))
        } else {
            self.put_request(key, position.unwrap_or(self.index), Some(request));
            // A queued session may have changed its request from write to read, and may now be able to
            // join the readers.
            self.freed.insert(key.clone());
            Ok(Answer::Waits)
        }
    }

    /// Handles a request for a lock that the session already holds.
    ///
    /// A sole reader may upgrade to a write lock, provided that no other session is queued. A writer is never
    /// downgraded, because the read request may be a delayed duplicate of an old request.
    fn acquire_held(
        &mut self,
        key: &Bytes,
        request: LockRequest,
        hold: Hold,
    ) -> Result<Token, Refusal> {
        if request.mode == LockMode::Write && hold.mode == LockMode::Read {
            let is_alone = |lock: &LockState| {
                lock.holders.len() == 1 && lock.queue.is_empty() && lock.delay.is_none()
            };
            if !self.state.lock(key).is_some_and(is_alone) {
                return Err(Refusal::Locked);
            }
            let token = self.hold(key, request.session, request.mode);
            self.apply_update(key, request.update, false);
            return Ok(token);
        }
        // Retries change nothing.
        if !self.is_applied(key, &request.update) {
            self.apply_update(key, request.update, false);
        }
        Ok(hold.token)
    }

    fn grant(&mut self, key: &Bytes, request: LockRequest) -> Token {
        let was_free = self.state.lock(key).is_none_or(|lock| lock.holders.is_empty());
        let token = self.hold(key, request.session, request.mode);
        self.apply_update(key, request.update, was_free);
        token
    }

    /// Makes a session a holder of a lock, with a new fencing token.
    fn hold(&mut self, key: &Bytes, session: SessionId, mode: LockMode) -> Token {
        let token = self.index.saturating_add(self.state.token_offset);
        self.put_hold(key, session, Some(Hold { mode, token, granted_at: self.index }));
        token
    }

    /// Releases a lock.
    pub(super) fn release(
        &mut self,
        key: &Bytes,
        session: SessionId,
        update: ValueUpdate,
    ) -> Result<Answer, Refusal> {
        let lock = self.state.lock(key);
        let hold = lock.and_then(|lock| lock.holders.get(&session)).ok_or(Refusal::NotHeld)?;
        // Readers cannot change the value.
        let is_reader = self.state.level > 0 && hold.mode == LockMode::Read;
        let update = if is_reader { ValueUpdate::default() } else { update };
        self.put_hold(key, session, None);
        self.freed.insert(key.clone());
        self.apply_update(key, update, false);
        Ok(Answer::Ok)
    }

    /// Takes the lock of a deleted key from all its holders.
    pub(super) fn revoke(&mut self, key: &Bytes) {
        let Some(lock) = self.state.lock(key) else { return };
        for (id, Hold { token, .. }) in lock.holders.clone().into_iter() {
            self.put_hold(key, id, None);
            // A holder that has sent its token knows of the deletion. Any other holder may still be at work.
            let is_unaware = !self.checked_tokens.contains(&(key.clone(), token));
            if self.state.level >= FENCING_LEVEL
                && is_unaware
                && let Some(session) = self.state.session(id)
            {
                self.start_delay(key, session.spec.lock_delay);
            }
        }
        self.freed.insert(key.clone());
    }

    /// Grants a lock to queued sessions in order, until it reaches a session that must keep waiting.
    pub(super) fn grant_to_waiting(&mut self, key: &Bytes) {
        while let Some(position) = self.state.lock(key).and_then(LockState::next_position) {
            if let Some(request) = self.put_request(key, position, None) {
                let session = request.session;
                let token = self.grant(key, request);
                self.events.push(Event::Granted { key: key.clone(), session, token });
            }
        }
    }

    /// Starts a lock-delay. If one is already running, it restarts with the longer of the two durations. The state has
    /// no clock, so it cannot tell how much of the first delay remains.
    pub(super) fn start_delay(&mut self, key: &Bytes, duration: Duration) {
        if duration.is_zero() {
            return;
        }
        let before = self.state.lock(key).and_then(|lock| lock.delay);
        let duration = before.map_or(duration, |before| before.duration.max(duration));
        let since = self.index;
        self.put_delay(key, Some(LockDelay { since, duration }));
        if let Some(LockDelay { since, .. }) = before {
            self.events.push(Event::TimerGone(Timer::LockDelay { key: key.clone(), since }));
        }
        self.events.push(Event::TimerSet(Timer::LockDelay { key: key.clone(), since }, duration));
    }

    /// Ends the lock-delay that began at the log index `since`. Does nothing if a later delay has replaced it.
    pub(super) fn end_delay(&mut self, key: &Bytes, since: u64) {
        let delay = self.state.lock(key).and_then(|lock| lock.delay);
        if delay.is_some_and(|delay| delay.since == since) {
            self.put_delay(key, None);
            self.freed.insert(key.clone());
            self.events.push(Event::TimerGone(Timer::LockDelay { key: key.clone(), since }));
        }
    }
}
