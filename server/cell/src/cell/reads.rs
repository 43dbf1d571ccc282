//! Linearizable reads, and watches that wait for a change.
//!
//! A read uses Raft's read index. The server requests a *confirmation*: the leader's commit index, confirmed by a
//! quorum. Once the server has applied the log up to that index, the client may read the local state.
//!
//! A blocking query then becomes a *watch*, which waits until its key changes or its deadline passes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::Instant;

use super::Cell;
use super::request::{AwaitedChange, CallId, Caller, ClientResponse, Freshness, Topic};
use crate::command::{Event, RequestId, SessionId};
use crate::consensus::ServerId;
use crate::state::State;

/// Maximum number of pending reads.
const READS_MAX: usize = 65_536;
/// Time after which an unanswered request for a confirmation is retransmitted.
const CONFIRM_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// A read that waits for confirmation.
#[derive(Clone, Debug)]
pub(super) enum PendingRead {
    /// A client's read. If it specifies a change, the read becomes a watch once it is confirmed.
    Client(Caller, Option<AwaitedChange>),
    /// A session renewal. The leader must first confirm that it has not been deposed.
    Renewal { from: ServerId, number: u64, session: SessionId, received_at: Instant },
    /// Redis commands that wrote nothing. The leader of `term` must confirm that it still leads before it replies.
    /// The replies depend on the log up to the index `last_proposed`.
    Unchanged { term: u64, ids: Vec<RequestId>, last_proposed: u64 },
}

/// All pending reads.
#[derive(Debug, Default)]
pub(super) struct PendingReads {
    /// Reads that the next confirmation will cover.
    queued: Vec<PendingRead>,
    /// The confirmation in progress: its number, the time when it was requested, and the reads that it covers.
    confirming: Option<(u64, Instant, Vec<PendingRead>)>,
    number: u64,
    /// Confirmed reads, by the index of the entry that must be applied first.
    unapplied: Vec<(u64, Vec<PendingRead>)>,
    watches: BTreeMap<CallId, (Caller, AwaitedChange)>,
    /// The watches that began with a linearizable read.
    agreed: BTreeSet<CallId>,
    /// Calls that wait for a change of a key.
    keys: BTreeMap<Bytes, BTreeSet<CallId>>,
    prefixes: BTreeMap<usize, BTreeMap<Bytes, BTreeSet<CallId>>>,
    sessions: BTreeSet<CallId>,
    /// Calls that wait for a session to get a lock.
    lock_waits: BTreeMap<SessionId, BTreeSet<CallId>>,
}

impl PendingReads {
    /// Creates an empty set of reads. The first confirmation will have the number `number + 1`.
    pub(super) fn new(number: u64) -> Self {
        Self { number, ..Self::default() }
    }

    /// Adds a read. Returns `false` if there are too many.
    pub(super) fn add(&mut self, read: PendingRead) -> bool {
        let fits = self.queued.len() + self.watches.len() < READS_MAX;
        if fits {
            self.queued.push(read);
        }
        fits
    }

    /// Adds a read that the leader itself needs. `READS_MAX` does not apply.
    pub(super) fn add_internal(&mut self, read: PendingRead) {
        self.queued.push(read);
    }

    /// Starts a confirmation for all queued reads, and returns its number.
    ///
    /// Only one confirmation is in progress at a time, so that all reads that arrive meanwhile share the next one.
    pub(super) fn start_confirmation(&mut self, now: Instant) -> Option<u64> {
        let is_lost = |(_, sent, _): &mut (u64, Instant, _)| *sent + CONFIRM_AGAIN_AFTER <= now;
        if let Some((_, _, reads)) = self.confirming.take_if(is_lost) {
            self.queued.splice(..0, reads);
        }
        if self.confirming.is_some() || self.queued.is_empty() {
            return None;
        }
        self.number += 1;
        self.confirming = Some((self.number, now, core::mem::take(&mut self.queued)));
        Some(self.number)
    }

    /// Handles a confirmation, which allows reads once the entry at `index` is applied.
    pub(super) fn on_confirmed(&mut self, number: u64, index: u64) {
        if let Some((_, _, reads)) = self.confirming.take_if(|(current, _, _)| *current == number) {
            self.unapplied.push((index, reads));
        }
    }

    /// Removes and returns the reads that are allowed now.
    pub(super) fn take_ready(&mut self, applied: u64) -> Vec<PendingRead> {
        let ready = self.unapplied.extract_if(.., |(index, _)| *index <= applied);
        ready.flat_map(|(_, reads)| reads).collect()
    }

    /// Removes and returns the clients' reads that are confirmed, and wait for entries to be applied.
    pub(super) fn take_unapplied_calls(&mut self) -> Vec<CallId> {
        let mut calls = Vec::new();
        for (_, reads) in &mut self.unapplied {
            reads.retain(|read| {
                let PendingRead::Client(caller, _) = read else { return true };
                calls.push(caller.id);
                false
            });
        }
        calls
    }

    /// Requeues the reads of the confirmation in progress. Call this after an election, which loses the request.
    pub(super) fn restart_confirmation(&mut self) {
        if let Some((_, _, reads)) = self.confirming.take() {
            self.queued.splice(..0, reads);
        }
    }

    // ── Watches ──────────────────────────────────────────────────────────────────────────────────

    /// Registers a watch. Returns `false`, without registering it, if the change has already happened.
    pub(super) fn watch(
        &mut self,
        state: &State,
        caller: Caller,
        change: AwaitedChange,
        freshness: Freshness,
    ) -> bool {
        if change.has_happened(state) {
            return false;
        }
        match &change.topic {
            Topic::Key(key) => self.keys.entry(key.clone()).or_default().insert(caller.id),
            Topic::Prefix(prefix) => {
                let same_length = self.prefixes.entry(prefix.len()).or_default();
                same_length.entry(prefix.clone()).or_default().insert(caller.id)
            }
            Topic::Sessions => self.sessions.insert(caller.id),
            Topic::Turn(_, session) => {
                self.lock_waits.entry(*session).or_default().insert(caller.id)
            }
        };
        if freshness == Freshness::Agreed {
            self.agreed.insert(caller.id);
        }
        self.watches.insert(caller.id, (caller, change));
        true
    }

    /// Removes and returns the calls whose awaited changes have happened.
    pub(super) fn on_events(&mut self, events: &[Event]) -> Vec<CallId> {
        if self.watches.is_empty() {
            return Vec::new();
        }
        let mut finished = BTreeSet::new();
        for event in events {
            match event {
                Event::Changed { key, .. } => {
                    finished.extend(self.keys.get(key).into_iter().flatten());
                    for (&len, prefixes) in self.prefixes.range(..=key.len()) {
                        finished.extend(prefixes.get(&key[..len]).into_iter().flatten());
                    }
                }
                Event::SessionOpened(_) => finished.extend(&self.sessions),
                Event::SessionEnded(session, _) => {
                    finished.extend(&self.sessions);
                    finished.extend(self.lock_waits.get(session).into_iter().flatten());
                }
                Event::Granted { session, .. } => {
                    finished.extend(self.lock_waits.get(session).into_iter().flatten());
                }
                Event::TimerSet(..) | Event::TimerGone(_) => {}
            }
        }
        finished.into_iter().inspect(|&id| self.end_watch(id)).collect()
    }

    /// Removes and returns all calls that wait for changes, after a snapshot has replaced the state.
    pub(super) fn end_all_watches(&mut self) -> Vec<CallId> {
        let watches: Vec<_> = self.watches.keys().copied().collect();
        watches.into_iter().inspect(|&id| self.end_watch(id)).collect()
    }

    /// Removes and returns the watches that began with a linearizable read. Watches that allow stale data remain.
    pub(super) fn end_agreed_watches(&mut self) -> Vec<CallId> {
        core::mem::take(&mut self.agreed).into_iter().inspect(|&id| self.end_watch(id)).collect()
    }

    fn end_watch(&mut self, id: CallId) {
        self.agreed.remove(&id);
        let Some((_, change)) = self.watches.remove(&id) else { return };
        match &change.topic {
            Topic::Key(key) => remove(&mut self.keys, key, id),
            Topic::Prefix(prefix) => {
                if let Some(same_length) = self.prefixes.get_mut(&prefix.len()) {
                    remove(same_length, prefix, id);
                    if same_length.is_empty() {
                        self.prefixes.remove(&prefix.len());
                    }
                }
            }
            Topic::Sessions => {
                self.sessions.remove(&id);
            }
            Topic::Turn(_, session) => remove(&mut self.lock_waits, session, id),
        }
    }

    /// Removes the calls that have timed out. Returns the reads that were not completed, and the watches that saw no
    /// change.
    pub(super) fn on_tick(&mut self, now: Instant) -> (Vec<CallId>, Vec<CallId>) {
        let mut unconfirmed = Vec::new();
        let confirming = self.confirming.iter_mut().map(|(_, _, reads)| reads);
        let unapplied = self.unapplied.iter_mut().map(|(_, reads)| reads);
        for reads in core::iter::once(&mut self.queued).chain(confirming).chain(unapplied) {
            reads.retain(|read| match read {
                PendingRead::Client(caller, _) if caller.deadline <= now => {
                    unconfirmed.push(caller.id);
                    false
                }
                _ => true,
            });
        }
        let is_expired = |(id, (caller, _)): (&CallId, &(Caller, AwaitedChange))| {
            (caller.deadline <= now).then_some(*id)
        };
        let unchanged: Vec<_> = self.watches.iter().filter_map(is_expired).collect();
        unchanged.iter().for_each(|&id| self.end_watch(id));
        (unconfirmed, unchanged)
    }
}

/// Removes a call from an index of watches.
fn remove<K: Ord>(watches: &mut BTreeMap<K, BTreeSet<CallId>>, name: &K, id: CallId) {
    if let Some(ids) = watches.get_mut(name) {
        ids.remove(&id);
        if ids.is_empty() {
            watches.remove(name);
        }
    }
}

impl Cell {
    /// Answers all reads that are allowed now. Returns `false` if there were none.
    pub(super) fn complete_reads(&mut self) -> bool {
        if self.awaits_time() {
            return false;
        }
        let ready = self.reads.take_ready(self.applied);
        let is_any = !ready.is_empty();
        for read in ready {
            match read {
                PendingRead::Client(caller, None) => {
                    self.reply(caller.id, Ok(ClientResponse::ReadAllowed));
                }
                PendingRead::Client(caller, Some(change)) => {
                    if !self.reads.watch(&self.state, caller, change, Freshness::Agreed) {
                        self.reply(caller.id, Ok(ClientResponse::ReadAllowed));
                    }
                }
                PendingRead::Renewal { from, number, session, received_at } => {
                    self.renew(from, number, session, received_at);
                }
                PendingRead::Unchanged { term, ids, last_proposed } => {
                    self.on_leadership_confirmed(term, ids, last_proposed);
                }
            }
        }
        is_any
    }
}
