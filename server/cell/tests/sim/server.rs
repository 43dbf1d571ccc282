//! One machine: a server, its clock, and a disk that may lose what it has not synced.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::CallId;
use rumormill_coord::cell::{Cell, DiscoveredServer, Settings};
use rumormill_coord::command::LEVEL;
use rumormill_coord::saved::{DiskWrite, Saved};

use super::rng::{Clock, MS, SeededRng, Time};

/// A pending request: its client, and the keys to read for the response.
pub(crate) struct PendingCall {
    pub(crate) client: usize,
    pub(crate) call: u64,
    pub(crate) reads: Vec<Bytes>,
    /// Time by which the response is due.
    pub(crate) until: Time,
}

pub(crate) struct Server {
    pub(crate) name: Bytes,
    pub(crate) clock: Clock,
    /// `None` while the machine is off.
    pub(crate) cell: Option<Cell>,
    /// Incremented at each start and stop, so that events for an earlier boot are dropped.
    pub(crate) boot: u64,
    pub(crate) settings: Settings,
    disk: Saved,
    unsynced: VecDeque<DiskWrite>,
    /// One that later ones overtake.
    slow: Option<DiskWrite>,
    /// Maximum duration of a sync.
    pub(crate) disk_takes: Time,
    /// Minimum duration of a sync.
    pub(crate) disk_takes_at_least: Time,
    /// Time at which all pending writes are synced.
    pub(crate) synced_at: Time,
    pub(crate) asked: BTreeMap<CallId, PendingCall>,
    /// The machine stands still, and its clock does not.
    pub(crate) stands_until: Time,
    pub(crate) disk_is_slow_until: Time,
    /// Time until which the disk finishes no write.
    pub(crate) disk_hangs_until: Time,
    /// Time until which the disk is full.
    pub(crate) disk_is_full_until: Time,
    /// Number of writes that still fit into the journal's reserve while the disk is full. Further writes wait for room.
    pub(crate) reserve: u64,
    pub(crate) fails_next_sync: bool,
    /// This server's view of gossip.
    pub(crate) view: BTreeMap<ServerId, DiscoveredServer>,
    /// Last observed applied index, and the cell that the server waited for.
    pub(crate) watched: (u64, Option<(u128, ServerId)>),
    /// Set if the server never starts again, because its disk is lost or it was retired.
    pub(crate) is_gone: bool,
    /// Set if the server has sent a leave message.
    pub(crate) has_left: bool,
    /// Highest level of the log that the server announces.
    pub(crate) reads: usize,
    /// Set if the server still runs although its cell was given up. Clients no longer ask it.
    pub(crate) is_lost: bool,
    /// Set if the server may vote right after a start, as with `--fsync always`.
    pub(crate) trusts_disk: bool,
    /// The time on the machine's wall clock at the start of the simulation, in Unix milliseconds.
    pub(crate) wall_start_ms: u64,
}

impl Server {
    pub(crate) fn new(name: Bytes, settings: Settings, rng: &mut SeededRng) -> Self {
        Self {
            name,
            clock: Clock::new(rng),
            cell: None,
            boot: 0,
            settings,
            disk: Saved::default(),
            unsynced: VecDeque::new(),
            slow: None,
            disk_takes: rng.pick(&[MS, 4 * MS, 4 * MS, 100 * MS]),
            disk_takes_at_least: 0,
            synced_at: 0,
            asked: BTreeMap::new(),
            stands_until: 0,
            disk_is_slow_until: 0,
            disk_hangs_until: 0,
            disk_is_full_until: 0,
            reserve: 0,
            fails_next_sync: false,
            view: BTreeMap::new(),
            watched: (0, None),
            is_gone: false,
            has_left: false,
            reads: rng.pick(&[0, LEVEL]),
            is_lost: false,
            trusts_disk: false,
            wall_start_ms: 1 << 40,
        }
    }

    /// Set if the server restarts with a different disk.
    pub(crate) fn replace_disk(&mut self, disk: Saved) {
        self.disk = disk;
    }

    pub(crate) fn start(&mut self, now: Time, rng: &mut SeededRng) {
        self.boot += 1;
        if self.boot > 1 {
            // It was upgraded.
            self.reads = LEVEL;
        }
        self.clock.begin_anew(rng);
        self.settings.seed = rng.bytes();
        let cell = Cell::open(self.clock.at(now), self.settings, self.disk.clone());
        let mut cell = cell.unwrap_or_else(|error| panic!("a disk cannot be read: {error}"));
        if self.trusts_disk {
            cell.trust_disk();
        }
        self.cell = Some(cell);
        self.view.clear();
        self.watched = (0, None);
        (self.stands_until, self.synced_at) = (0, 0);
    }

    /// Some of the last saves never get to the disk: all from one of them on.
    pub(crate) fn stop(&mut self, rng: &mut SeededRng) {
        self.boot += 1;
        self.cell = None;
        self.asked.clear();
        let kept = rng.below(self.unsynced.len() as u64 + 1) as usize;
        let first_lost = self.unsynced.get(kept).map_or(u64::MAX, |save| save.number);
        self.unsynced.drain(..).take(kept).for_each(|save| self.disk.take(&save));
        let slow = self.slow.take().filter(|slow| slow.number < first_lost);
        if let Some(slow) = slow.filter(|_| rng.one_in(2)) {
            self.disk.take(&slow);
        }
    }

    /// Returns the data that would survive a power failure.
    pub(crate) const fn disk(&self) -> &Saved {
        &self.disk
    }

    /// The folder is replaced by an older copy of it, while the server is off.
    pub(crate) fn put_back(&mut self, copy: Saved) {
        assert!(self.cell.is_none(), "the folder is in use");
        self.disk = copy;
    }

    /// Drops all writes that are not synced, as the kernel does with the pages of a failed sync.
    pub(crate) fn lose_unsynced_writes(&mut self) {
        self.unsynced.clear();
        self.slow = None;
    }

    pub(crate) fn queued_writes(&self) -> usize {
        self.unsynced.len()
    }

    /// Returns whether the disk can finish a write now. A write to a full disk uses up some of the reserve.
    pub(crate) fn can_sync(&mut self, now: Time) -> bool {
        if now < self.disk_hangs_until {
            return false;
        }
        let is_full = now < self.disk_is_full_until;
        let fits = !is_full || self.reserve > 0;
        self.reserve = self.reserve.saturating_sub(is_full.into());
        fits
    }

    pub(crate) fn has_synced(&self) -> bool {
        self.unsynced.is_empty() && self.slow.is_none()
    }

    /// Queues a disk write, and returns the time at which it is synced.
    pub(crate) fn save(&mut self, now: Time, takes: Time, save: DiskWrite) -> Time {
        let synced_at = self.synced_at.max(now + takes.max(self.disk_takes_at_least));
        if save.may_wait {
            self.slow = Some(save);
            return synced_at + 20 * takes;
        }
        if save.snapshot.is_some() {
            self.slow = None;
        }
        self.unsynced.push_back(save);
        self.synced_at = synced_at;
        synced_at
    }

    pub(crate) fn synced(&mut self, number: u64) {
        let synced = self.unsynced.partition_point(|save| save.number <= number);
        self.unsynced.drain(..synced).for_each(|save| self.disk.take(&save));
        if let Some(slow) = self.slow.take_if(|slow| slow.number == number) {
            self.disk.take(&slow);
        }
    }
}
