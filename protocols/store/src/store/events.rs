//! Events of keys, for keyspace notifications and watches.

use bytes::Bytes;

use super::Store;
use crate::digest::{VisibleVersion, hash_numbers};
use crate::element::{CollectionKind, Element};
use crate::log::RowId;
use crate::state::events::{CreationWatch, KeyEvent};

impl Store {
    /// Starts or stops recording events for [`take_events`](Self::take_events).
    pub fn keep_events(&mut self, are_kept: bool) {
        if are_kept != self.events.is_some() {
            self.events = are_kept.then(Vec::new);
        }
    }

    /// Returns the events since the last call, oldest first, for both local and replicated writes.
    ///
    /// If an element of a collection changes, the event carries the key of the collection.
    pub fn take_events(&mut self) -> Vec<(Bytes, KeyEvent)> {
        self.events.as_mut().map(core::mem::take).unwrap_or_default()
    }

    /// A number that changes with the value and the expiry that readers see. 0 if the key does not exist.
    #[must_use]
    pub fn version(&self, key: &[u8]) -> u64 {
        let version = self.table.find(key).and_then(|id| self.visible_version(id));
        let own = version.map_or(0, |version| {
            hash_numbers([version.at, version.writer, version.added, version.expires]).max(1)
        });
        own.wrapping_add(self.collections_version(key))
    }

    /// Starts watching a key if it is missing, because its [version](Self::version) would be 0 again after a delete.
    pub fn watch_creation(&mut self, key: &[u8]) -> Option<CreationWatch> {
        (self.version(key) == 0).then(|| self.creation_watches.add(self.hash_watched(key)))
    }

    /// Hashes a key. The id of any one kind of collection serves for keys of all types.
    fn hash_watched(&self, key: &[u8]) -> u64 {
        self.table.owner(CollectionKind::Hash, key)
    }

    /// Fires the watch of a row's key, if the row has been written with a value.
    pub(super) fn note_creation(&mut self, id: RowId) {
        if !self.creation_watches.is_empty()
            && self.visible_version(id).is_some()
            && let Some(key) = self.table.key(id)
        {
            self.creation_watches.fire(self.hash_watched(Element::owner(key)));
        }
    }

    /// Version of an item's value before a change, if events are recorded.
    pub(crate) fn version_before(&self, id: RowId) -> Option<VisibleVersion> {
        self.events.as_ref().and_then(|_| self.counted_version(id))
    }

    /// Records the delete of a key that is about to be removed without a tombstone.
    pub(crate) fn note_forgotten(&mut self, id: RowId) {
        if self.version_before(id).is_some()
            && let Some(events) = &mut self.events
            && let Some(key) = self.table.key(id)
        {
            events.push((Bytes::copy_from_slice(Element::owner(key)), KeyEvent::Deleted));
        }
    }

    /// Records the event of a change. `gone` is the event if the key has no value any more.
    pub(crate) fn note_event(&mut self, id: RowId, before: Option<VisibleVersion>, gone: KeyEvent) {
        if self.events.is_none() {
            return;
        }
        let after = self.counted_version(id);
        if after != before
            && let Some(events) = &mut self.events
            && let Some(key) = self.table.key(id)
        {
            let event = if after.is_some() { KeyEvent::Set } else { gone };
            events.push((Bytes::copy_from_slice(Element::owner(key)), event));
        }
    }
}
