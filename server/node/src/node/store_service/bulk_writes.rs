//! Persistence of bulk writes: writes to large collections, which the store executes in steps over several turns.

/// Tracks which changes of bulk writes are not durable yet. Unused if clients are answered before the sync.
#[derive(Debug, Default)]
pub(super) struct BulkWriteTracker {
    /// Number of the change that holds the first step of the oldest bulk write in progress.
    first: Option<u64>,
    /// Number of the change that holds the latest step.
    last: Option<u64>,
}

impl BulkWriteTracker {
    /// Returns whether the next step must wait until the previous step is durable.
    pub(super) fn must_wait(&mut self, saved: u64) -> bool {
        self.last.take_if(|last| *last <= saved);
        self.last.is_some()
    }

    /// Records the changes queued for the disk. `awaited_change` is the change that must be durable before clients are
    /// answered.
    pub(super) fn on_queued(
        &mut self,
        is_in_progress: bool,
        has_written: bool,
        awaited_change: Option<u64>,
    ) {
        if has_written {
            self.last = awaited_change;
        }
        if is_in_progress {
            self.first = self.first.or(awaited_change);
        } else if self.last.is_none() {
            self.first = None;
        }
    }

    /// Returns the last change whose writes may be acknowledged, given that changes up to `saved` are durable. A bulk
    /// write is acknowledged only when all of its steps are durable.
    pub(super) fn acknowledgeable(&self, is_in_progress: bool, saved: u64) -> u64 {
        let is_unfinished = is_in_progress || self.last.is_some_and(|last| last > saved);
        self.first
            .filter(|_| is_unfinished)
            .map_or(saved, |first| saved.min(first.saturating_sub(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bulk_write_is_acknowledged_when_all_steps_are_durable() {
        let mut writes = BulkWriteTracker::default();
        assert_eq!(writes.acknowledgeable(false, 4), 4);
        writes.on_queued(true, true, Some(5));
        assert!(writes.must_wait(4) && !writes.must_wait(5));
        assert_eq!(writes.acknowledgeable(true, 5), 4);
        writes.on_queued(false, true, Some(6));
        assert_eq!([writes.acknowledgeable(false, 5), writes.acknowledgeable(false, 6)], [4, 6]);
        assert!(!writes.must_wait(6));
        writes.on_queued(false, false, Some(7));
        writes.on_queued(true, true, Some(8));
        assert_eq!(writes.acknowledgeable(true, 8), 7);
    }

    #[test]
    fn nothing_waits_if_clients_are_answered_before_the_sync() {
        let mut writes = BulkWriteTracker::default();
        writes.on_queued(true, true, None);
        assert!(!writes.must_wait(0));
        assert_eq!(writes.acknowledgeable(true, 9), 9);
    }
}
