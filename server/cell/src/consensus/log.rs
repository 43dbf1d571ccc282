//! Raft's log in memory: entries that followers may still need, and the newest snapshot for followers that need older
//! entries.

use core::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::acks::AckTable;
use super::payload::{PayloadTable, SnapshotPayload};

/// Upper limit of terms and indexes, far beyond those of any cell.
pub(super) const NUMBER_MAX: u64 = 1 << 60;

/// Log and hard state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    hard_state: HardState,
    /// Voters and learners as of the last applied entry.
    conf_state: ConfState,
    snapshot: Snapshot,
    /// Payloads of snapshots in use.
    payloads: PayloadTable,
    /// Index and term of the entry before the first one in `entries`.
    before_first: (u64, u64),
    entries: VecDeque<Entry>,
    /// Size in bytes of all entries.
    bytes: usize,
    /// Set if a follower needs a newer snapshot. For example, a new server rejects a snapshot that does not list it as
    /// a member.
    needs_snapshot: Cell<bool>,
    /// Set if the disk may lack entries that this server had acknowledged, until a leader restores them.
    loss: Option<LossKind>,
    acks: AckTable,
}

/// Reason why a log may lack acknowledged entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LossKind {
    /// The data directory is a copy. It may be out of date, or complete if an operator only moved a stopped server.
    Copy,
    /// Entries are known to be missing.
    Damage,
}

impl Log {
    /// Opens a log with the content of a disk.
    ///
    /// # Errors
    ///
    /// Returns a description of the inconsistency.
    pub(crate) fn open(
        mut snapshot: Snapshot,
        payload: Option<SnapshotPayload>,
        entries: Vec<Entry>,
        hard_state: HardState,
    ) -> Result<Self, &'static str> {
        let meta = snapshot.get_metadata();
        let covered = meta.index;
        let mut log = Self {
            before_first: (covered, meta.term),
            conf_state: meta.get_conf_state().clone(),
            ..Self::default()
        };
        let mut entries = entries.into_iter().peekable();
        if let Some(oldest) = entries.next_if(|first| first.index <= covered) {
            log.before_first = (oldest.index, oldest.term);
        }
        for entry in entries {
            if entry.index != log.last().0 + 1 || entry.term < log.last().1 {
                return Err("entries of the log are missing");
            }
            log.push(entry);
        }
        if log.last().0 < covered {
            return Err("the log ends before the snapshot");
        }
        if hard_state.term > NUMBER_MAX {
            return Err("a term is out of range");
        }
        if hard_state.commit > log.last().0 || hard_state.term < log.last().1 {
            return Err("the log ends before the last committed entry");
        }
        log.hard_state = hard_state;
        log.hard_state.commit = log.hard_state.commit.max(covered);
        if let Some(payload) = payload {
            snapshot.data = log.payloads.put(payload);
        }
        log.snapshot = snapshot;
        Ok(log)
    }

    pub(crate) const fn loss(&self) -> Option<LossKind> {
        self.loss
    }

    pub(crate) const fn set_loss(&mut self, loss: Option<LossKind>) {
        self.loss = loss;
    }

    /// Table of how far each server has acknowledged the log.
    pub(super) const fn acks(&self) -> &AckTable {
        &self.acks
    }

    pub(super) const fn acks_mut(&mut self) -> &mut AckTable {
        &mut self.acks
    }

    /// Stores a snapshot's payload, and returns the handle to put in the snapshot's `data` field.
    pub(super) fn store_payload(&mut self, payload: SnapshotPayload) -> Bytes {
        self.payloads.put(payload)
    }

    /// Payload of a snapshot.
    pub(super) fn payload(&self, snapshot: &Snapshot) -> Option<SnapshotPayload> {
        self.payloads.get(&snapshot.data)
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        self.acks.read(&entry);
        self.entries.push_back(entry);
    }

    /// Index and term of the last entry.
    pub(crate) fn last(&self) -> (u64, u64) {
        self.entries.back().map_or(self.before_first, |entry| (entry.index, entry.term))
    }

    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.before_first.0 {
            return Some(self.before_first.1);
        }
        self.entry_at(index).map(|entry| entry.term)
    }

    /// Returns the entries after `index` that have not been compacted.
    pub(super) fn entries_after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.index <= index)..)
    }

    /// Term of the last compacted entry. No compacted entry has a later term.
    pub(super) const fn compacted_term(&self) -> u64 {
        self.before_first.1
    }

    fn entry_at(&self, index: u64) -> Option<&Entry> {
        let position = index.checked_sub(self.before_first.0 + 1)?;
        self.entries.get(usize::try_from(position).ok()?)
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub(crate) const fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(crate) fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    pub(crate) const fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// Appends entries, replacing any existing entries at or after the first new index.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        while self.entries.back().is_some_and(|last| last.index >= first.index) {
            if let Some(gone) = self.entries.pop_back() {
                self.bytes -= size(&gone);
            }
        }
        entries.iter().cloned().for_each(|entry| self.push(entry));
    }

    /// Replaces the log by a snapshot from a leader.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        let meta = snapshot.get_metadata();
        self.before_first = (meta.index, meta.term);
        self.conf_state = meta.get_conf_state().clone();
        self.entries.clear();
        self.bytes = 0;
        self.snapshot = snapshot;
    }

    /// Returns whether a follower waits for a newer snapshot.
    pub(crate) const fn needs_snapshot(&self) -> bool {
        self.needs_snapshot.get()
    }

    /// Stores a snapshot and removes the entries that it covers. Keeps up to `kept` bytes of the log for followers that
    /// lag slightly. Returns the first index that the disk should keep.
    pub(crate) fn compact(&mut self, snapshot: Snapshot, kept: usize) -> u64 {
        let covered = snapshot.get_metadata().index;
        self.needs_snapshot.set(false);
        self.snapshot = snapshot;
        while self.bytes > kept && self.entries.front().is_some_and(|first| first.index <= covered)
        {
            if let Some(first) = self.entries.pop_front() {
                self.bytes -= size(&first);
                self.before_first = (first.index, first.term);
            }
        }
        self.before_first.0
    }

    pub(crate) const fn newest_snapshot(&self) -> &Snapshot {
        &self.snapshot
    }
}

/// Approximate size in memory of an entry, in bytes.
pub(crate) fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + 32
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.before_first.0 {
            return Err(StorageError::Compacted.into());
        }
        let max = max_size.into().unwrap_or(u64::MAX);
        let mut len = 0;
        let mut found = Vec::new();
        for index in low..high {
            let entry = self.entry_at(index).ok_or(StorageError::Unavailable)?;
            len += size(entry) as u64;
            if len > max && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.before_first.0 {
            return Err(StorageError::Compacted.into());
        }
        self.term_of(index).ok_or_else(|| StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before_first.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().0)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let meta = self.snapshot.get_metadata();
        let peers = meta.get_conf_state();
        let is_named = peers.voters.contains(&to) || peers.learners.contains(&to);
        if meta.index < request_index || !is_named {
            self.needs_snapshot.set(true);
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }
}
