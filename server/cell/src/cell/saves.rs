//! Disk writes in progress with the actions that depend on them, disks that do not keep up, and compaction of the log.

use std::collections::VecDeque;

use rumormill::Instant;

use super::message::MessageBody;
use super::request::{ClientResponse, Operation, RequestError};
use super::roster::{JoinedCell, can_spare};
use super::{Cell, Output, storage};
use crate::saved::DiskWrite;

/// Number of ticks within which the disk must finish a write. Ticks are counted instead of time, so that a process that
/// was paused does not blame its disk.
const STALL_TICKS: u64 = 40;
/// Bytes of a snapshot for which a write gets one more tick: a disk must write 10 MB per second.
const SNAPSHOT_BYTES_PER_TICK: usize = 500_000;
/// Number of ticks for which a disk still counts as stalled after it has caught up. Without them, a disk that is merely
/// very slow would change its state with every write.
const RECOVERY_TICKS: u64 = 20;
/// Number of ticks that a write may be overdue before the disk counts as hanging. The server then takes no more entries,
/// and sends its clients elsewhere. A disk that is only slow serves clients and the cell better than no disk.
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
    /// The tick by which the write should be safe. `None` for a background write, for which nobody waits.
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
        tick < self.stalled_until
    }

    /// The error for a request that this server refuses because of its disk.
    pub(super) const fn refusal(&self) -> RequestError {
        RequestError::Refused(if self.is_disk_full { DISK_IS_FULL } else { DISK_HANGS })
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
            // The writes have waited for room, which says nothing about the speed of the disk.
            self.saves.stalled_until = 0;
            let due = self.saves.pending.iter_mut().filter_map(|save| save.due_at.as_mut());
            due.for_each(|due_at| *due_at = (self.ticks + STALL_TICKS).max(*due_at));
        }
    }

    /// Notices a disk that hangs, and reacts to a disk that hangs or is full.
    pub(super) fn watch_disk(&mut self) {
        if self.saves.overdue_ticks(self.ticks).is_some() {
            self.saves.stalled_until = self.ticks + RECOVERY_TICKS;
        }
        if self.should_hand_over() {
            // If no other server can lead, this server continues.
            let _ = self.operate(Operation::Transfer(None));
        }
        if self.is_left_behind() {
            // The awaited changes may have happened in the cell. The clients ask again, and are then sent elsewhere.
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

    /// Returns whether this server leads with a sick disk, and the others are a quorum without it. Followers can commit
    /// entries without the leader's disk, but the leader cannot apply those entries. It would answer nobody.
    fn should_hand_over(&self) -> bool {
        if !self.leads() || self.health().can_persist() {
            return false;
        }
        // Servers on one machine or storage system stall together, and their announcements come late. So a stalled leader
        // takes only a committed entry as proof that the others are faster.
        let is_healthy = |server| self.is_healthy(server);
        self.consensus.is_behind_others()
            || self.saves.is_disk_full
                && can_spare(&self.consensus.voters(), self.settings.id, is_healthy)
    }

    /// Returns whether the disk has hung for long, while the other servers go on without it.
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

    /// Replaces old entries by a snapshot. In memory that is cheap, and happens often. On disk it writes the whole
    /// state, so the log there may grow to half the size of the state. A snapshot is also written when the state has
    /// shrunk to less than half of the last one, because deletes are short entries that free much space.
    pub(super) fn compact_log(&mut self) {
        let (after, state_bytes) = (self.settings.snapshot_after, self.state.bytes());
        let has_shrunk = self.disk_snapshot_bytes > after.saturating_add(2 * state_bytes);
        let is_for_disk =
            has_shrunk || self.bytes_since_disk_snapshot >= after.max(state_bytes / 2);
        if self.bytes_since_snapshot < after / 4 && !is_for_disk && !self.consensus.needs_snapshot()
        {
            return;
        }
        // A follower that lacks more entries receives the whole state. It must not lack as many again by the time that
        // the state has arrived.
        let share = if self.sent_snapshots.is_empty() { 8 } else { 2 };
        let kept = (after / 4).max(state_bytes / share);
        let payload = storage::new_payload(&self.roster, &self.state);
        let (snapshot, keep_from) = self.consensus.compact(self.applied, payload.clone(), kept);
        self.bytes_since_snapshot = 0;
        if is_for_disk {
            (self.bytes_since_disk_snapshot, self.disk_snapshot_bytes) = (0, state_bytes);
            self.save(storage::snapshot(&snapshot, &payload, keep_from), AfterSave::Nothing);
        }
    }
}
