//! Tracks disk writes in progress, detects a disk that does not keep up, and decides when to compact the log.
//!
//! A disk is *stalled* when a write is overdue, which normally takes 2 s. The server then reports itself as unhealthy.
//! After 3 s more, the disk counts as *hanging*, and the server stops accepting entries. A tick is 50 ms.

use std::collections::VecDeque;

use rumormill::Instant;

use super::membership::{JoinedCell, can_spare};
use super::message::MessageBody;
use super::request::{ClientResponse, Operation, RequestError};
use super::{Cell, Output, storage};
use crate::saved::{DiskWrite, FILES_DELETED};

/// Number of ticks within which the disk must finish a write. Ticks are counted instead of time, so that a process that
/// was paused does not blame its disk.
const STALL_TICKS: u64 = 40;
/// Number of snapshot bytes that extend a write's deadline by one tick. This assumes that a disk writes 10 MB/s.
const SNAPSHOT_BYTES_PER_TICK: usize = 500_000;
/// Number of ticks for which a disk still counts as stalled after it has caught up. Without this delay, the health of a
/// very slow disk would flap with every write.
const RECOVERY_TICKS: u64 = 20;
/// Number of ticks by which a write may be overdue before the disk counts as hanging.
///
/// The server then drops incoming entries, which would otherwise accumulate in memory, and tells its clients to use
/// another server. The limit is generous, because a slow server is more useful than a server that refuses all work.
const HANG_TICKS: u64 = 60;

/// Error at a server with a full disk. Other servers may still accept the request.
const DISK_IS_FULL: &str = "this server's disk is full: make room, and it takes writes again";
/// Error at a server whose disk hangs while the rest of the cell goes on.
const DISK_HANGS: &str =
    "this server's disk hangs, so the server cannot keep up with the cell: ask another server";

/// Action that waits until a disk write is safe.
#[derive(Debug)]
pub(super) enum AfterSave {
    /// Confirm the write with this number to Raft.
    Raft(u64),
    /// Tell the founder that this server has accepted the invitation.
    Accept(JoinedCell),
    /// Stop reporting lost entries, which the leader has restored.
    ClearLoss,
    Nothing,
}

/// A write that the disk has not confirmed yet.
#[derive(Debug)]
pub(super) struct PendingSave {
    number: u64,
    pub(super) after: AfterSave,
    /// The tick by which the write should be durable. `None` for a background write, which has no deadline.
    due_at: Option<u64>,
}

/// The writes in progress, and the condition of the disk.
#[derive(Debug, Default)]
pub(super) struct Saves {
    pub(super) pending: VecDeque<PendingSave>,
    last_number: u64,
    /// The tick until which the disk counts as stalled.
    stalled_until: u64,
    pub(super) is_disk_full: bool,
    are_files_deleted: bool,
}

impl Saves {
    /// Number of ticks by which the oldest write is overdue. `None` if no write is overdue.
    fn overdue_ticks(&self, tick: u64) -> Option<u64> {
        tick.checked_sub(self.pending.iter().find_map(|save| save.due_at)?)
    }

    pub(super) fn is_hanging(&self, tick: u64) -> bool {
        self.overdue_ticks(tick).is_some_and(|ticks| ticks >= HANG_TICKS)
    }

    pub(super) const fn is_stalled(&self, tick: u64) -> bool {
        // Older servers know no state for deleted files. They treat a stalled disk correctly, as one that stores nothing.
        tick < self.stalled_until || self.are_files_deleted
    }

    /// Gives the pending writes new deadlines. They were waiting for free space or for the return of the files, and the disk
    /// must not look slow because of that.
    fn reset_deadlines(&mut self, tick: u64) {
        self.stalled_until = 0;
        let due = self.pending.iter_mut().filter_map(|save| save.due_at.as_mut());
        due.for_each(|due_at| *due_at = (tick + STALL_TICKS).max(*due_at));
    }

    /// Returns whether it is certain that the disk will not confirm a write.
    pub(super) const fn takes_no_writes(&self) -> bool {
        self.is_disk_full || self.are_files_deleted
    }

    /// The error for a request that this server refuses because of its disk.
    pub(super) const fn refusal(&self) -> RequestError {
        RequestError::Refused(match (self.are_files_deleted, self.is_disk_full) {
            (true, _) => FILES_DELETED,
            (false, true) => DISK_IS_FULL,
            (false, false) => DISK_HANGS,
        })
    }
}

impl Cell {
    /// Reports that all writes up to `number` are safe on disk.
    pub fn handle_saved(&mut self, now: Instant, number: u64) {
        self.now = self.now.max(now);
        while self.saves.pending.front().is_some_and(|first| first.number <= number) {
            let Some(PendingSave { after, .. }) = self.saves.pending.pop_front() else { break };
            match after {
                AfterSave::Raft(number) => self.consensus.on_saved(number),
                AfterSave::Accept(joined) if self.joined == Some(joined) => {
                    self.send(joined.founder, joined.cell, MessageBody::Accept);
                }
                AfterSave::ClearLoss => self.clear_loss(),
                AfterSave::Accept(_) | AfterSave::Nothing => {}
            }
        }
    }

    /// Reports whether the disk is full. The server refuses its clients' writes meanwhile.
    pub fn set_disk_full(&mut self, is_full: bool) {
        if core::mem::replace(&mut self.saves.is_disk_full, is_full) && !is_full {
            self.saves.reset_deadlines(self.ticks);
        }
    }

    /// Reports whether the server's open files have been deleted, replaced, moved or hidden. The server refuses its
    /// clients' writes meanwhile.
    pub fn set_files_deleted(&mut self, are_deleted: bool) {
        if core::mem::replace(&mut self.saves.are_files_deleted, are_deleted) && !are_deleted {
            self.saves.reset_deadlines(self.ticks);
        }
    }

    /// Returns whether the server's open files have been deleted, replaced, moved or hidden.
    #[must_use]
    pub const fn are_files_deleted(&self) -> bool {
        self.saves.are_files_deleted
    }

    /// Detects a stalled disk. Transfers leadership and fails waiting requests if the disk makes that necessary.
    pub(super) fn watch_disk(&mut self) {
        if self.saves.overdue_ticks(self.ticks).is_some() {
            self.saves.stalled_until = self.ticks + RECOVERY_TICKS;
        }
        if self.should_hand_over() {
            // If no other server can lead, this server continues.
            let _ = self.operate(Operation::Transfer(None));
        }
        if self.is_left_behind() {
            // This server can no longer see changes. End the watches, so that clients retry and are
            // told to go elsewhere.
            let finished = self.reads.end_agreed_watches();
            finished.into_iter().for_each(|id| self.reply(id, Ok(ClientResponse::ReadAllowed)));
            let stuck = self.reads.take_unapplied_calls();
            stuck.into_iter().for_each(|id| self.reply(id, Err(self.saves.refusal())));
            let abandoned = self.writes.abandon_all();
            abandoned
                .into_iter()
                .for_each(|caller| self.reply(caller.id, Err(RequestError::LeftBehind)));
        }
    }

    /// Returns whether this leader should step aside because its disk is full or stalled.
    ///
    /// Followers can commit entries without the leader's disk. But the leader cannot apply entries that it has not
    /// stored, so it could not answer any client.
    fn should_hand_over(&self) -> bool {
        if !self.leads() || self.health().can_persist() {
            return false;
        }
        // Servers that share storage stall together, and gossip reports that late. So a stalled leader steps aside only
        // after the followers have committed an entry without it, which proves that their disks are faster.
        let is_healthy = |server| self.is_healthy(server);
        self.consensus.is_behind_others()
            || self.saves.takes_no_writes()
                && can_spare(&self.consensus.voters(), self.settings.id, is_healthy)
    }

    /// Returns whether the disk is hanging while the cell commits entries that this server cannot apply.
    pub(super) fn is_left_behind(&self) -> bool {
        self.saves.is_hanging(self.ticks)
            && self.applied < self.consensus.committed().max(self.leader_commit)
    }

    pub(super) fn save(&mut self, save: DiskWrite, after: AfterSave) {
        let snapshot_bytes = if save.snapshot.is_some() { self.state.bytes() } else { 0 };
        let own_time = STALL_TICKS + (snapshot_bytes / SNAPSHOT_BYTES_PER_TICK) as u64;
        // Writes are done in order, so a write is not due before a snapshot that precedes it.
        let previous = self.saves.pending.iter().rev().find_map(|save| save.due_at);
        let due_at = (self.ticks + own_time).max(previous.unwrap_or_default());
        self.saves.last_number += 1;
        let (number, due_at) = (self.saves.last_number, (!save.may_wait).then_some(due_at));
        self.saves.pending.push_back(PendingSave { number, after, due_at });
        self.outputs.push_back(Output::Save(DiskWrite { number, ..save }));
    }

    /// Replaces old log entries with a snapshot, if a snapshot is due.
    ///
    /// A snapshot in memory is cheap, so it is taken often. A snapshot on disk writes the whole state, so the log on
    /// disk may first grow to half the size of the state. A snapshot is also written when the state has shrunk to less
    /// than half of the previous snapshot. Deletes free much space but barely grow the log.
    pub(super) fn compact_log(&mut self) {
        let (after, state_bytes) = (self.settings.snapshot_after, self.state.bytes());
        let has_shrunk = self.disk_snapshot_bytes > after.saturating_add(2 * state_bytes);
        let is_for_disk =
            has_shrunk || self.bytes_since_disk_snapshot >= after.max(state_bytes / 2);
        if self.bytes_since_snapshot < after / 4 && !is_for_disk && !self.consensus.needs_snapshot()
        {
            return;
        }
        // A follower that falls behind the retained entries needs a snapshot. Retain more entries during a transfer, or
        // the follower would need another snapshot as soon as the first has arrived.
        let share = if self.sent_snapshots.is_empty() { 8 } else { 2 };
        let kept = (after / 4).max(state_bytes / share);
        let payload = storage::new_payload(&self.membership, &self.state);
        let (snapshot, keep_from) = self.consensus.compact(self.applied, payload.clone(), kept);
        self.bytes_since_snapshot = 0;
        if is_for_disk {
            (self.bytes_since_disk_snapshot, self.disk_snapshot_bytes) = (0, state_bytes);
            self.save(storage::snapshot(&snapshot, &payload, keep_from), AfterSave::Nothing);
        }
    }
}
