//! The writer thread of a disk in virtual time. It notices and reports faults as `disk::writer` does.

use std::time::Duration;

use kv_status::answers::HostFault;
use rumormill::Instant;

use super::disk::MemoryDisk;
use crate::node::command::Command;
use crate::node::store_fault::StoreFault;

/// Interval between checks of the free space and the path while nothing is written.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before a failed sync is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskFault {
    /// The free space is below the writer's reserve, but syncs still succeed.
    NearlyFull,
    /// There is no free space, and syncs fail.
    Full,
    /// Syncs fail, which the writer notices only when it has something to write.
    Failing,
    /// The store's path leads nowhere, so no write counts as saved until the file is back.
    Moved,
}

#[derive(Debug)]
pub(super) struct VirtualWriter {
    disk: MemoryDisk,
    sync_takes: Duration,
    sync_at: Option<Instant>,
    check_at: Instant,
    /// The disk's latest fault, and the time of its repair.
    pub(super) fault: Option<(DiskFault, Instant)>,
    /// The error of the last sync.
    failure: Option<StoreFault>,
    /// Number of the last durable change.
    saved: u64,
    /// The fault in the last report to the node.
    pub(super) reported: Option<StoreFault>,
    /// Whether the node has stopped, and the disk has taken its last changes.
    pub(super) is_closed: bool,
}

impl VirtualWriter {
    pub(super) const fn new(disk: MemoryDisk, sync_takes: Duration) -> Self {
        Self {
            disk,
            sync_takes,
            sync_at: None,
            check_at: Instant::ZERO,
            fault: None,
            failure: None,
            saved: 0,
            reported: None,
            is_closed: false,
        }
    }

    pub(super) fn fault_at(&self, now: Instant) -> Option<DiskFault> {
        self.fault.filter(|&(_, ends_at)| now < ends_at).map(|(fault, _)| fault)
    }

    fn sync_error(&self, now: Instant) -> Option<StoreFault> {
        match self.fault_at(now)? {
            DiskFault::NearlyFull => None,
            DiskFault::Full => Some(StoreFault::FULL),
            DiskFault::Failing => Some(StoreFault::Disk(HostFault::DiskFails)),
            DiskFault::Moved => Some(StoreFault::Deleted),
        }
    }

    /// Does the work that is due. Returns a report if the last durable change or the disk's error has changed.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Command> {
        let before = (self.saved, self.reported);
        if self.sync_at.take_if(|at| *at <= now).is_some() {
            self.failure = self.sync_error(now);
            if self.failure.is_some() {
                self.sync_at = Some(now + RETRY_AFTER);
            } else {
                self.saved = self.disk.sync();
            }
        } else if now < self.check_at {
            return None;
        }
        self.check_at = now + SPACE_CHECK_INTERVAL;
        let idle_fault = self.fault_at(now).and_then(|fault| match fault {
            DiskFault::NearlyFull | DiskFault::Full => Some(StoreFault::FULL),
            DiskFault::Moved => Some(StoreFault::Deleted),
            DiskFault::Failing => None,
        });
        self.reported = self.failure.or(idle_fault);
        let report = Command::Saved(self.saved, self.reported);
        (before != (self.saved, self.reported)).then_some(report)
    }

    pub(super) fn schedule_sync(&mut self, now: Instant) {
        if self.disk.needs_sync() {
            self.sync_at.get_or_insert(now + self.sync_takes);
        }
    }

    /// Tries once to save the last changes. After a failure, the disk looks as it does after a crash.
    pub(super) fn close(&mut self, now: Instant) {
        self.is_closed = self.sync_error(now).is_none();
        if self.is_closed {
            self.disk.close();
        }
    }

    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.sync_at.into_iter().chain(self.fault.map(|_| self.check_at)).min()
    }
}
