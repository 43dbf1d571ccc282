//! Updates the store's derived data whenever an item (the state of a key) changes.
//!
//! The derived data are the indexes, the expiry schedule, the queue of tombstones, the events and the *totals*. The
//! totals are the number of live items, their memory and their digest. A change first removes the old item from the
//! totals, and then adds the new item. A *dot* identifies a write by its writer and its sequence number.

use bytes::Bytes;

use super::Store;
use crate::digest::VisibleVersion;
use crate::item::Item;
use crate::log::RowId;
use crate::origin::Dot;
use crate::running_time::RunningSecond;
use crate::state::collections::CountedItem;
use crate::state::events::KeyEvent;
use crate::table::Dots;

/// Returns the number of cleanups that a live item, or a tombstone, will need unless it is overwritten.
const fn count_future_cleanups(live: Option<CountedItem>) -> i64 {
    match live {
        Some(item) if item.expires == 0 => 0,
        // The value is stripped first, and its tombstone is dropped later.
        Some(_) => 2,
        None => 1,
    }
}

impl Store {
    pub(crate) fn put(&mut self, key: &[u8], item: Item) -> RowId {
        self.replace(self.table.find(key), key, item)
    }

    /// Stores an item under a key. `held` must be the row of the key's existing item, if there is one.
    pub(super) fn replace(&mut self, held: Option<RowId>, key: &[u8], mut item: Item) -> RowId {
        if !item.slots.is_empty() {
            self.drop_old_shares(&mut item);
        }
        let ends_at = self.end_of_new(&item);
        self.replace_with_end(held, key, item, ends_at)
    }

    /// Like [`replace`](Self::replace), for an item whose [end](crate::running_time) is known.
    pub(super) fn replace_with_end(
        &mut self,
        held: Option<RowId>,
        key: &[u8],
        item: Item,
        ends_at: RunningSecond,
    ) -> RowId {
        let dots_before = held.map_or_else(Dots::new, |id| self.sorted_dots(id));
        let version = held.and_then(|id| self.version_before(id));
        let before = held.and_then(|id| {
            self.scan_before_change(id);
            self.unschedule(id);
            self.table.for_each_writer(id, |writer| self.origins.remove_reference(writer));
            self.remove_from_totals(id)
        });
        let (id, is_same) = self.table.put(held, key, item, ends_at);
        self.hide_from_scans(id);
        self.table.for_each_writer(id, |writer| self.origins.add_reference(writer));
        self.note_latest(id, held.is_some());
        let dots = self.sorted_dots(id);
        for dot in dots.iter().filter(|dot| dots_before.binary_search(dot).is_err()) {
            self.index_dot(*dot, id);
        }
        for dot in dots_before.iter().filter(|dot| dots.binary_search(dot).is_err()) {
            self.note_superseded(*dot, id);
        }
        self.schedule_row(id);
        let after = self.add_to_totals(id, before, is_same);
        self.collector.caused_cleanups +=
            count_future_cleanups(after) - held.map_or(0, |_| count_future_cleanups(before));
        self.note_event(id, version, KeyEvent::Deleted);
        self.note_creation(id);
        self.note_changed(id, held.is_none());
        id
    }

    /// Builds the derived data for a table that has been filled from saved records.
    ///
    /// The records come in the order of their keys. So the logs and the queues are sorted once, because inserting each
    /// entry at a random place would take most of a restart.
    pub(crate) fn index_restored(&mut self) {
        let (mut writes, mut tombstones) = (Vec::new(), Vec::new());
        for id in (0..self.table.capacity()).map(RowId) {
            self.table.for_each_writer(id, |writer| self.origins.add_reference(writer));
            writes.extend(self.sorted_dots(id).into_iter().map(|dot| (dot.number, dot.writer, id)));
            self.schedule_row(id);
            if self.counted_version(id).is_some() {
                self.note_latest(id, false);
                self.add_to_totals(id, None, false);
            } else {
                tombstones.push(id);
            }
        }
        writes.sort_unstable_by_key(|&(number, ..)| number);
        for (number, writer, id) in writes {
            self.index_dot(Dot { writer, number }, id);
        }
        self.queue_restored(&tombstones);
    }

    /// Returns an item's dots, sorted and deduplicated. Sorting allows a binary search, as a counter may have
    /// thousands.
    fn sorted_dots(&self, id: RowId) -> Dots {
        let mut dots = self.table.dots(id);
        dots.sort_unstable();
        dots.dedup();
        dots
    }

    fn note_changed(&mut self, id: RowId, is_new: bool) {
        if self.records_changes {
            self.changed.insert(id);
            if is_new {
                self.created.insert(id);
            }
        }
    }

    /// Starts to record changes for [`take_changes`](Self::take_changes).
    pub const fn keep_changes(&mut self) {
        self.records_changes = true;
    }

    /// Adds a live item to the totals, or queues a tombstone for garbage collection.
    ///
    /// `before` is the result of [`remove_from_totals`](Self::remove_from_totals). `is_same` is true if the visible
    /// value has not changed. Returns the expiry and score that are counted now, or `None` for a tombstone.
    fn add_to_totals(
        &mut self,
        id: RowId,
        before: Option<CountedItem>,
        is_same: bool,
    ) -> Option<CountedItem> {
        let version = self.counted_version(id);
        match (before, version) {
            (None, Some(_)) => self.live.all.insert(id),
            (Some(_), None) => self.live.remove(id),
            _ => {}
        }
        if let Some(entry) = self.expired_value(id) {
            self.collector.expired_values.insert(entry);
        }
        if let Some(version) = version {
            self.live_bytes += self.table.cost(id);
            self.digest.add(self.table.key(id).unwrap_or_default(), version);
        } else if !self.is_hidden(id) {
            // A key can expire long before its end, for example at a member that has joined shortly before the expiry.
            let since = self.table.ends_at(id).min(RunningSecond::from_ms(self.running_time.ms()));
            self.collector.add(self.tombstone(id), self.table.cost(id), since);
        }
        let entry = version.map(|_| self.counted(id));
        self.count_element(id, before, entry, is_same);
        entry
    }

    /// Expiry and score of a live item in the totals.
    pub(super) fn counted(&self, id: RowId) -> CountedItem {
        let clock_ms = self.schedule.clock_of(id);
        CountedItem {
            expires: self.table.expires(id, clock_ms),
            score: self.score_at(id, clock_ms),
        }
    }

    /// Runs `change`, which alters the visibility of the items `ids` without writing to them, and updates the totals.
    ///
    /// `gone` is the event to record for keys that disappear.
    pub(crate) fn change_visibility(
        &mut self,
        ids: &[RowId],
        gone: KeyEvent,
        change: impl FnOnce(&mut Self),
    ) {
        let versions: Vec<Option<VisibleVersion>> =
            ids.iter().map(|&id| self.version_before(id)).collect();
        let before: Vec<Option<CountedItem>> =
            ids.iter().map(|&id| self.remove_from_totals(id)).collect();
        change(self);
        for ((&id, version), before) in ids.iter().zip(versions).zip(before) {
            self.add_to_totals(id, before, false);
            if before.is_none() {
                self.live.note_revival(id);
            }
            self.note_event(id, version, gone);
        }
    }

    /// Removes up to `count` expired items from the totals. Returns whether there may be more.
    pub(crate) fn expire_due(&mut self, count: usize) -> bool {
        for _ in 0..count {
            let Some((id, end)) = self.schedule.next_due(self.now.wall_ms) else { return false };
            if self.has_bulk_writes()
                && let Some(key) = self.table.key(id).map(Bytes::copy_from_slice)
            {
                // Apply the item's pending bulk writes first, because one of them may remove the expiry.
                self.settle(&key);
                // A pending copy may have created an item that expires earlier. The position must not skip that item,
                // or the totals would count it for ever.
                if self.schedule.next_due(self.now.wall_ms) != Some((id, end)) {
                    continue;
                }
            }
            self.change_visibility(&[id], KeyEvent::Expired, |store| store.schedule.reach(end));
        }
        true
    }

    /// Returns whether [`expire_due`](Self::expire_due) may have work.
    pub(crate) fn has_due(&self) -> bool {
        self.schedule.is_behind(self.now.wall_ms)
    }

    /// Removes a key without a tombstone.
    pub(crate) fn forget(&mut self, id: RowId) {
        self.scan_before_change(id);
        self.note_forgotten(id);
        let before = self.remove_from_totals(id);
        self.live.remove(id);
        self.count_element(id, before, None, false);
        self.unschedule(id);
        self.table.for_each_writer(id, |writer| self.origins.remove_reference(writer));
        // Keys that come and go while the disk is behind must leave nothing in memory. The disk still needs the version
        // vector that covers their writes, or a restart would reuse those sequence numbers.
        let needs_removal = self.records_changes && !self.created.remove(id);
        self.is_cover_raised |= self.changed.remove(id);
        let dots = self.sorted_dots(id);
        let key = self.table.key(id).filter(|_| needs_removal);
        self.removed.extend(key.map(Bytes::copy_from_slice));
        self.table.remove(id);
        dots.into_iter().for_each(|dot| self.note_superseded(dot, id));
    }

    fn schedule_row(&mut self, id: RowId) {
        let Some(item) = self.table.separate(id) else { return };
        for end in item.expiries() {
            self.schedule.add(end, id);
        }
        if let Some(writer) = self.table.ephemeral_writer(id) {
            self.ephemeral.add(writer, id);
        }
    }

    fn unschedule(&mut self, id: RowId) {
        let Some(item) = self.table.separate(id) else { return };
        for end in item.expiries() {
            self.schedule.remove(end, id);
        }
        if let Some(writer) = self.table.ephemeral_writer(id) {
            self.ephemeral.remove(writer, id);
        }
    }

    /// Returns the version of an item's value as the totals count it. The totals may lag behind an expiry.
    pub(crate) fn counted_version(&self, id: RowId) -> Option<VisibleVersion> {
        self.version_at(id, self.schedule.clock_of(id))
    }

    fn version_at(&self, id: RowId, clock_ms: u64) -> Option<VisibleVersion> {
        if self.is_hidden(id) {
            return None;
        }
        self.table.visible_version(id, clock_ms, &self.origins)
    }

    /// Version of the visible value. `None` if there is none.
    pub(crate) fn visible_version(&self, id: RowId) -> Option<VisibleVersion> {
        self.version_at(id, self.now.wall_ms)
    }

    /// Removes an item from the totals, or from the queues of tombstones. Returns the expiry and score that were
    /// counted. The caller must pass that to [`add_to_totals`](Self::add_to_totals) or to
    /// [`count_element`](Self::count_element).
    fn remove_from_totals(&mut self, id: RowId) -> Option<CountedItem> {
        if let Some(entry) = self.expired_value(id) {
            self.collector.expired_values.remove(&entry);
        }
        let Some(version) = self.counted_version(id) else {
            if !self.is_hidden(id) {
                self.collector.remove(self.tombstone(id), self.table.cost(id));
            }
            return None;
        };
        self.live_bytes -= self.table.cost(id);
        self.digest.remove(self.table.key(id).unwrap_or_default(), version);
        Some(self.counted(id))
    }
}
