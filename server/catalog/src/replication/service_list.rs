//! Service list of one node, with an entry per service.
//!
//! Only the owner changes the list, and numbers the changes. Versions are therefore compared by the number of known
//! changes, and of two versions of an entry the later change wins, regardless of the order of arrival.

use core::ops::Bound;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Maximum length of an encoded service, in bytes.
pub const RECORD_LEN_MAX: usize = 16 << 10;
/// Maximum number of services per node.
pub const SERVICES_MAX: usize = 1_000;
/// Maximum number of entries in a list, including tombstones.
pub(super) const LIST_ENTRIES_MAX: usize = 2 * SERVICES_MAX;
/// Maximum size of all services of a node, in bytes.
pub const SERVICES_LEN_MAX: usize = 1 << 20;
/// Additional space for results of checks, in bytes. A result takes up to 20 bytes more than at registration, and a
/// check itself some 50.
pub(super) const CHECK_RESULTS_LEN_MAX: usize = 512 << 10;
/// Maximum size of a list including entries of removed services, in bytes.
pub(super) const LIST_LEN_MAX: usize = 2 * SERVICES_LEN_MAX;
/// Approximate size of an entry without its texts, in bytes.
const ENTRY_OVERHEAD_LEN: usize = 64;
/// Prefix of the id of the entry that holds the boot epoch of a list's owner. No id of a service has a control character.
///
/// The entry is a tombstone, because the previous release reads it only in that form.
const BOOT_EPOCH_PREFIX: &str = "\rboot ";

/// Entry of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServiceEntry {
    /// Number of the owner's last change to the entry.
    pub(super) change: u64,
    /// Encoded service. `None` for a removed service (a tombstone).
    pub(super) record: Option<String>,
}

impl ServiceEntry {
    pub(super) fn len(&self, id: &str) -> usize {
        ENTRY_OVERHEAD_LEN + id.len() + self.record.as_ref().map_or(0, String::len)
    }
}

/// Version of a service list held by some node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListVersion {
    pub(super) owner: String,
    pub(super) start: u64,
    pub(super) last_change: u64,
}

/// Changes of a service list after one version up to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delta {
    pub(super) owner: String,
    pub(super) start: u64,
    /// Exclusive start of the delta, which ends with `last_change`. Superseded changes are left out.
    pub(super) after: u64,
    /// Last change included.
    pub(super) last_change: u64,
    pub(super) entries: Vec<(String, ServiceEntry)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceList {
    /// Start number: creation time and boot id. A list with a later start always replaces an earlier list.
    pub(super) start: u64,
    /// Last change up to which all changes are known.
    pub(super) last_change: u64,
    /// Entries by service id. Only [`insert`](ServiceList::insert) and [`clear`](ServiceList::clear) may change them,
    /// as they maintain the sums below.
    pub(super) entries: BTreeMap<String, ServiceEntry>,
    /// Size of all entries, in bytes.
    len: usize,
    /// Number and size in bytes of the entries that are not tombstones.
    live: (usize, usize),
}

impl ServiceList {
    pub(super) fn new(start: u64) -> Self {
        Self { start, ..Self::default() }
    }

    /// Entries of registered services, without tombstones.
    pub(super) fn live(&self) -> impl Iterator<Item = (&String, &ServiceEntry)> {
        self.entries.iter().filter(|(_, entry)| entry.record.is_some())
    }

    /// Size of all entries, in bytes.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Number and size in bytes of the entries that are not tombstones, leaving out one id.
    pub(super) fn live_without(&self, id: &str) -> (usize, usize) {
        let (count, len) = self.live;
        let entry = self.entries.get(id).filter(|entry| entry.record.is_some());
        entry.map_or((count, len), |entry| (count - 1, len - entry.len(id)))
    }

    /// Inserts an entry, replacing the one with the same id.
    pub(super) fn insert(&mut self, id: String, entry: ServiceEntry) {
        self.live = self.live_without(&id);
        let len = entry.len(&id);
        if entry.record.is_some() {
            self.live = (self.live.0 + 1, self.live.1 + len);
        }
        self.len = self.len - self.entries.get(&id).map_or(0, |entry| entry.len(&id)) + len;
        self.entries.insert(id, entry);
    }

    /// Returns the boot epoch of the process that wrote this list.
    pub(super) fn boot_epoch(&self) -> Option<u32> {
        let from_prefix = (Bound::Included(BOOT_EPOCH_PREFIX), Bound::Unbounded);
        let (id, _) = self.entries.range::<str, _>(from_prefix).next()?;
        id.strip_prefix(BOOT_EPOCH_PREFIX)?.parse().ok()
    }

    /// Records the owner's boot epoch as a part of the change with the number `change`, unless the list has an epoch.
    pub(super) fn record_boot_epoch(&mut self, epoch: Option<u32>, change: u64) {
        if let Some(epoch) = epoch
            && self.boot_epoch().is_none()
        {
            self.insert(
                format!("{BOOT_EPOCH_PREFIX}{epoch}"),
                ServiceEntry { change, record: None },
            );
        }
    }

    /// Removes and returns all entries.
    pub(super) fn clear(&mut self) -> BTreeMap<String, ServiceEntry> {
        (self.len, self.live) = (0, (0, 0));
        core::mem::take(&mut self.entries)
    }

    pub(super) fn state(&self, owner: &str) -> ListVersion {
        ListVersion { owner: owner.to_owned(), start: self.start, last_change: self.last_change }
    }

    /// Returns whether this list has changes that a holder of the given version lacks.
    pub(super) fn is_newer_than(&self, state: &ListVersion) -> bool {
        (self.start, self.last_change) > (state.start, state.last_change)
    }

    /// Returns the changes that a holder of the given version lacks. Without a version, returns all.
    pub(super) fn delta(&self, owner: &str, state: Option<&ListVersion>) -> Delta {
        let after =
            state.filter(|state| state.start == self.start).map_or(0, |state| state.last_change);
        let entries = self.entries.iter().filter(|(_, entry)| entry.change > after);
        Delta {
            owner: owner.to_owned(),
            start: self.start,
            after,
            last_change: self.last_change,
            entries: entries.map(|(id, entry)| (id.clone(), entry.clone())).collect(),
        }
    }

    /// Merges a delta. Returns the ids of changed entries.
    pub(super) fn merge(&mut self, delta: Delta) -> Vec<String> {
        let mut changed = Vec::new();
        if delta.start > self.start {
            if delta.after > 0 {
                // The first changes of this start are missing. Until they arrive, keep the last list.
                return changed;
            }
            let before = self.clear();
            self.start = delta.start;
            self.last_change = 0;
            changed.extend(before.into_keys());
        } else if delta.start < self.start {
            return changed;
        }
        if delta.after <= self.last_change {
            self.last_change = self.last_change.max(delta.last_change);
        }
        for (id, entry) in delta.entries {
            if self.entries.get(&id).is_none_or(|known| known.change < entry.change) {
                changed.push(id.clone());
                self.insert(id, entry);
            }
        }
        changed
    }
}
