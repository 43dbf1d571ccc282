//! The changes that one log entry makes to the state. An undo log allows a failed transaction to be rolled back.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::lock_state::{Hold, LockDelay, LockRequest, LockState, ValueUpdate};
use super::recent::RecentItems;
use super::records::KeyNode;
use super::{DELETIONS_MAX, State};
use crate::command::{Event, SessionId, Token};

/// Maximum size of a state in bytes, as counted by [`State::bytes`].
pub(super) const BYTES_MAX: usize = 1 << 30;
/// Memory overhead of a key in bytes, in addition to its name and value.
const NODE_BYTES: usize = 256;
/// Memory overhead in bytes of a session that holds a lock or waits for it.
const LOCK_BYTES: usize = 1_024;

/// The changes made so far by the entry that is being applied. End the update with `finish` or `roll_back`.
#[derive(Debug)]
pub(super) struct EntryUpdate<'a> {
    pub(super) state: &'a mut State,
    pub(super) index: u64,
    /// Keys whose locks the entry has acquired.
    pub(super) acquired: BTreeSet<Bytes>,
    /// Keys whose locks may have become available to queued sessions.
    ///
    /// Each queue is served only once, in `finish`. The fencing token follows from the entry's index, so granting a lock twice in
    /// one entry would give two writers the same token.
    pub(super) freed: BTreeSet<Bytes>,
    /// The fencing tokens that the entry has checked, each with its key.
    pub(super) checked_tokens: BTreeSet<(Bytes, Token)>,
    /// The entry's effects so far, which are reported only if the entry is not rolled back.
    pub(super) events: Vec<Event>,
    /// Number of bytes by which the records in the reply may still grow.
    pub(super) reply_budget: usize,
    /// Previous values, in the order of the changes.
    undo: Vec<Undo>,
}

#[derive(Debug)]
enum Undo {
    Node(Bytes, Option<KeyNode>),
    Hold(Bytes, SessionId, Option<Hold>),
    Request(Bytes, u64, Option<LockRequest>),
    Delay(Bytes, Option<LockDelay>),
}

impl<'a> EntryUpdate<'a> {
    pub(super) fn new(state: &'a mut State, index: u64, reply_budget: usize) -> Self {
        Self {
            state,
            index,
            acquired: BTreeSet::new(),
            freed: BTreeSet::new(),
            checked_tokens: BTreeSet::new(),
            events: Vec::new(),
            reply_budget,
            undo: Vec::new(),
        }
    }

    pub(super) fn put_node(&mut self, key: &Bytes, node: Option<KeyNode>) {
        let before = self.state.put_node(key, node);
        self.undo.push(Undo::Node(key.clone(), before));
    }

    /// Sets or removes a session's hold on a lock, and returns the previous hold.
    pub(super) fn put_hold(
        &mut self,
        key: &Bytes,
        session: SessionId,
        hold: Option<Hold>,
    ) -> Option<Hold> {
        let before = self.state.put_hold(key, session, hold);
        self.undo.push(Undo::Hold(key.clone(), session, before));
        before
    }

    /// Sets or removes the request at a position in a lock's queue, and returns the previous request.
    pub(super) fn put_request(
        &mut self,
        key: &Bytes,
        position: u64,
        request: Option<LockRequest>,
    ) -> Option<LockRequest> {
        let before = self.state.put_request(key, position, request);
        self.undo.push(Undo::Request(key.clone(), position, before.clone()));
        before
    }

    /// Sets or removes a lock's lock-delay.
    pub(super) fn put_delay(&mut self, key: &Bytes, delay: Option<LockDelay>) {
        let before = self.state.put_delay(key, delay);
        self.undo.push(Undo::Delay(key.clone(), before));
    }

    /// Applies the value that came with a lock request or a release. Creates the key if missing.
    pub(super) fn apply_update(&mut self, key: &Bytes, update: ValueUpdate, is_newly_locked: bool) {
        let before = self.state.nodes.get(key).cloned();
        let mut node = before.unwrap_or_else(|| KeyNode::new(self.index));
        node.value = update.value.unwrap_or(node.value);
        node.flags = update.flags.unwrap_or(node.flags);
        node.lock_count += u64::from(is_newly_locked);
        node.modified = self.index;
        self.put_node(key, Some(node));
    }

    /// Returns whether the update would change nothing.
    pub(super) fn is_applied(&self, key: &Bytes, update: &ValueUpdate) -> bool {
        self.state.nodes.get(key).is_some_and(|node| {
            update.value.as_ref().is_none_or(|value| *value == node.value)
                && update.flags.is_none_or(|flags| flags == node.flags)
        })
    }

    /// Reverts all changes.
    pub(super) fn roll_back(self) {
        for before in self.undo.into_iter().rev() {
            match before {
                Undo::Node(key, node) => drop(self.state.put_node(&key, node)),
                Undo::Hold(key, session, hold) => drop(self.state.put_hold(&key, session, hold)),
                Undo::Request(key, position, request) => {
                    drop(self.state.put_request(&key, position, request));
                }
                Undo::Delay(key, delay) => drop(self.state.put_delay(&key, delay)),
            }
        }
    }

    /// Grants free locks to waiting sessions, and reports all changed keys.
    pub(super) fn finish(mut self, events: &mut Vec<Event>) {
        while let Some(key) = self.freed.pop_first() {
            self.grant_to_waiting(&key);
        }
        events.append(&mut self.events);
        let mut changed: Vec<_> = self.undo.into_iter().filter_map(Undo::changed_key).collect();
        changed.sort_unstable();
        changed.dedup();
        let nodes = &self.state.nodes;
        let deleted = changed.iter().filter(|key| !nodes.contains_key(*key)).count();
        // Only `DELETIONS_MAX` tombstones are kept, so do not record those that would be discarded at once.
        let mut skipped = deleted.saturating_sub(DELETIONS_MAX);
        if skipped > 0 {
            self.state.deletions = RecentItems::starting_at(self.index);
        }
        for key in changed {
            let is_deleted = !self.state.nodes.contains_key(&key);
            if !is_deleted {
                self.state.deletions.remove(&key);
            } else if skipped > 0 {
                skipped -= 1;
            } else {
                self.state.deletions.record(key.clone(), self.index);
            }
            events.push(Event::Changed { key, is_deleted });
        }
    }
}

impl Undo {
    fn changed_key(self) -> Option<Bytes> {
        match self {
            Self::Node(key, _) => Some(key),
            Self::Hold(..) | Self::Request(..) | Self::Delay(..) => None,
        }
    }
}

/// Low-level setters, through which all changes to keys and locks must go.
///
/// They keep the memory estimate and each session's sets of keys up to date. Each setter returns the previous value.
/// Passing that value back to the setter undoes the change.
impl State {
    pub(super) fn put_node(&mut self, key: &Bytes, node: Option<KeyNode>) -> Option<KeyNode> {
        let bytes = |node: &KeyNode| NODE_BYTES + key.len() + node.value.len();
        let owner = node.as_ref().and_then(|node| node.owner);
        self.bytes += node.as_ref().map_or(0, bytes);
        let before = match node {
            Some(node) => self.nodes.insert(key.clone(), node),
            None => self.nodes.remove(key),
        };
        self.bytes -= before.as_ref().map_or(0, bytes);
        let owner_before = before.as_ref().and_then(|node| node.owner);
        if owner != owner_before {
            if let Some(session) = owner_before.and_then(|id| self.sessions.get_mut(&id)) {
                session.owns.remove(key);
            }
            if let Some(session) = owner.and_then(|id| self.sessions.get_mut(&id)) {
                session.owns.insert(key.clone());
            }
        }
        before
    }

    pub(super) fn put_hold(
        &mut self,
        key: &Bytes,
        id: SessionId,
        hold: Option<Hold>,
    ) -> Option<Hold> {
        if let Some(session) = self.sessions.get_mut(&id) {
            match hold {
                Some(_) => session.holds.insert(key.clone()),
                None => session.holds.remove(key),
            };
        }
        self.bytes += hold.map_or(0, |_| LOCK_BYTES);
        let before = self.with_lock(key, |lock| match hold {
            Some(hold) => lock.holders.insert(id, hold),
            None => lock.holders.remove(&id),
        });
        self.bytes -= before.map_or(0, |_| LOCK_BYTES);
        before
    }

    pub(super) fn put_request(
        &mut self,
        key: &Bytes,
        position: u64,
        request: Option<LockRequest>,
    ) -> Option<LockRequest> {
        let bytes = |request: &LockRequest| {
            LOCK_BYTES + key.len() + request.update.value.as_ref().map_or(0, Bytes::len)
        };
        self.bytes += request.as_ref().map_or(0, bytes);
        let waits = request.as_ref().map(|request| request.session);
        let before = self.with_lock(key, |lock| match request {
            Some(request) => lock.queue.insert(position, request),
            None => lock.queue.remove(&position),
        });
        self.bytes -= before.as_ref().map_or(0, bytes);
        let waited = before.as_ref().map(|request| request.session);
        if let Some(session) = waited.and_then(|id| self.sessions.get_mut(&id)) {
            session.waits.remove(key);
        }
        if let Some(session) = waits.and_then(|id| self.sessions.get_mut(&id)) {
            session.waits.insert(key.clone(), position);
        }
        before
    }

    pub(super) fn put_delay(&mut self, key: &Bytes, delay: Option<LockDelay>) -> Option<LockDelay> {
        self.bytes += delay.map_or(0, |_| LOCK_BYTES + key.len());
        let before = self.with_lock(key, |lock| core::mem::replace(&mut lock.delay, delay));
        self.bytes -= before.map_or(0, |_| LOCK_BYTES + key.len());
        before
    }

    /// Changes a lock. Deletes it afterwards if nobody holds it or waits for it, and no lock-delay is in effect.
    fn with_lock<T>(&mut self, key: &Bytes, change: impl FnOnce(&mut LockState) -> T) -> T {
        let lock = self.locks.get_or_default(key);
        let before = change(lock);
        if lock.is_unused() {
            self.locks.remove(key);
        }
        before
    }
}
