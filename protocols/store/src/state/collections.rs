//! The index that lists the rows of each hash, set and sorted set in iteration order.
//!
//! In this module, `owner` is the [id of a collection](Table::owner).

use core::cmp::Ordering;
use std::collections::BTreeMap;

use crate::element::{CollectionKind, Element};
use crate::log::RowId;
use crate::ranked::RankedList;
use crate::row_set::RowSet;
use crate::table::Table;

/// The expiry and score with which a live item is counted in the totals and in the index of its collection.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CountedItem {
    /// Milliseconds since the Unix epoch. 0: never.
    pub(crate) expires: u64,
    /// Score of a sorted set's member, otherwise 0.
    pub(crate) score: f64,
}

/// Index of all collections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Collections {
    /// Number of elements that the store's totals count as live.
    pub(crate) live: usize,
    /// The index of each collection, by id. Collections of different types under the same key have adjacent ids.
    pub(crate) owners: BTreeMap<u64, CollectionIndex>,
    /// Number of changes so far.
    pub(crate) changes: u64,
    pub(crate) cause: Cause,
}

/// The kind of write that is currently changing elements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A write to this element alone.
    #[default]
    Own,
    /// A bulk write that copies or deletes all elements. Readers have seen its result since it began.
    Bulk,
    /// A bulk write that sets the collection's expiry. The index already shows the new expiry for all elements.
    Expiry,
}

/// Index of a hash, set or sorted set.
#[derive(Clone, Debug)]
pub(crate) struct CollectionIndex {
    pub(crate) kind: CollectionKind,
    pub(crate) key: Box<[u8]>,
    /// Rows of the elements, including placeholders. They are ordered by the hash of the element's name, so that an
    /// insertion does not reorder the other elements.
    pub(crate) by_name: RankedList<u32>,
    /// Rows of a sorted set's members, ordered by score.
    pub(crate) by_score: RankedList<f64>,
    /// Number of elements for each expiry, in milliseconds since the Unix epoch. Elements without an expiry are left
    /// out.
    pub(crate) expiries: BTreeMap<u64, usize>,
    pub(crate) expiring: usize,
    /// Expiry that the last bulk write gave to all elements, or 0 for never. In `expiries`, the elements that the write
    /// has not reached yet are already counted under this expiry.
    pub(crate) bulk_expiry: u64,
    /// Length of the longest name that an element has had.
    name_len_max: usize,
    /// Value of the counter `Collections::changes` when this collection last changed.
    pub(crate) changed: u64,
}

/// Search for an element in a [`CollectionIndex`] by its name.
#[derive(Clone, Copy)]
pub(crate) struct NameQuery<'a> {
    pub(crate) table: &'a Table,
    pub(crate) hash: u32,
    pub(crate) name: &'a [u8],
}

impl<'a> NameQuery<'a> {
    pub(crate) fn new(table: &'a Table, name: &'a [u8]) -> Self {
        Self { table, hash: table.hash(name), name }
    }

    pub(crate) fn by_name(&self, &(hash, row): &(u32, RowId)) -> Ordering {
        hash.cmp(&self.hash).then_with(|| name_of(self.table, row).cmp(self.name))
    }

    pub(crate) fn by_score(&self, score: f64) -> impl Fn(&(f64, RowId)) -> Ordering {
        move |&(other, row)| {
            let order = other.partial_cmp(&score).unwrap_or(Ordering::Equal);
            order.then_with(|| name_of(self.table, row).cmp(self.name))
        }
    }
}

pub(crate) fn name_of(table: &Table, row: RowId) -> &[u8] {
    table.key(row).and_then(Element::of).map_or(&[], |element| element.name)
}

impl CollectionIndex {
    pub(crate) fn new(kind: CollectionKind, key: &[u8]) -> Self {
        Self {
            kind,
            key: key.into(),
            by_name: RankedList::default(),
            by_score: RankedList::default(),
            expiries: BTreeMap::new(),
            expiring: 0,
            bulk_expiry: 0,
            name_len_max: 0,
            changed: 0,
        }
    }

    /// Returns the latest expiry of any element, in milliseconds since the Unix epoch. `None` if an element never
    /// expires.
    pub(crate) fn end(&self) -> Option<u64> {
        let (&last, _) = self.expiries.last_key_value()?;
        (self.expiring == self.by_name.len()).then_some(last)
    }

    /// Adds an element, or replaces the element of the same name.
    pub(crate) fn add(
        &mut self,
        query: &NameQuery<'_>,
        row: RowId,
        before: Option<CountedItem>,
        after: CountedItem,
    ) {
        let held = self.by_name.insert(|entry| query.by_name(entry), (query.hash, row));
        self.name_len_max = self.name_len_max.max(query.name.len());
        // If the element replaces its placeholder, `expiries` already counts it under the right expiry.
        let copied = held.filter(|&held| held != row);
        let before = before.filter(|_| held == Some(row));
        if copied.is_none() && before.map(|it| it.expires) != Some(after.expires) {
            before.into_iter().for_each(|before| self.uncount_expiry(before.expires, 1));
            self.count_expiry(after.expires, 1);
        }
        if self.kind == CollectionKind::Sorted && before != Some(after) {
            if let Some(before) = before {
                self.by_score.remove(query.by_score(before.score), row);
            }
            let same = self.by_score.insert(query.by_score(after.score), (after.score, row));
            if let Some(copied) = copied.filter(|_| same != copied) {
                self.by_score.remove_row(copied);
            }
        }
    }

    pub(crate) fn remove(&mut self, query: &NameQuery<'_>, row: RowId, before: CountedItem) {
        if self.by_name.remove(|entry| query.by_name(entry), row) {
            self.uncount_expiry(before.expires, 1);
            if self.kind == CollectionKind::Sorted {
                self.by_score.remove(query.by_score(before.score), row);
            }
        }
    }

    /// Removes many elements with the same expiry.
    pub(crate) fn remove_all(&mut self, rows: &RowSet, expires: u64) {
        let before = self.by_name.len();
        self.by_name.retain(|row| !rows.contains(row));
        self.by_score.retain(|row| !rows.contains(row));
        self.uncount_expiry(expires, before - self.by_name.len());
    }

    fn count_expiry(&mut self, expires: u64, count: usize) {
        if expires != 0 && count > 0 {
            *self.expiries.entry(expires).or_default() += count;
            self.expiring += count;
        }
    }

    fn uncount_expiry(&mut self, expires: u64, count: usize) {
        if let Some(held) = self.expiries.get_mut(&expires) {
            let count = count.min(*held);
            *held -= count;
            self.expiring -= count;
            if *held == 0 {
                self.expiries.remove(&expires);
            }
        }
    }

    /// Records that all elements now have the given expiry. An expiry of 0 means never.
    fn expire_all(&mut self, expires: u64) {
        self.expiries.clear();
        (self.expiring, self.bulk_expiry) = (0, expires);
        self.count_expiry(expires, self.by_name.len());
    }
}

impl Collections {
    /// Rows of a collection's elements, including placeholders.
    pub(crate) fn rows(&self, owner: u64) -> RowSet {
        let owner = self.owners.get(&owner).into_iter();
        owner.flat_map(|owner| owner.by_name.range(0..usize::MAX)).map(|(_, row)| row).collect()
    }

    /// Upper bound of the length of the elements' names.
    pub(crate) fn name_len_max(&self, owner: u64) -> usize {
        self.owners.get(&owner).map_or(0, |owner| owner.name_len_max)
    }

    /// Removes a collection from the index, so that readers find no elements any more.
    pub(crate) fn remove(&mut self, owner: u64) {
        self.owners.remove(&owner);
    }

    /// Creates the index of the collection `to`, with a placeholder for each element of `from`.
    ///
    /// The copies expire at `expires`, or never if that is 0.
    pub(crate) fn copy(&mut self, from: u64, to: u64, key: &[u8], expires: u64) {
        let Some(from) = self.owners.get(&from) else { return };
        let mut copy = CollectionIndex {
            by_name: from.by_name.clone(),
            by_score: from.by_score.clone(),
            name_len_max: from.name_len_max,
            ..CollectionIndex::new(from.kind, key)
        };
        copy.expire_all(expires);
        self.changes += 1;
        copy.changed = self.changes;
        self.owners.insert(to, copy);
    }

    /// Removes the placeholders of elements that will not be copied.
    pub(crate) fn drop_copies(&mut self, owner: u64, sources: &RowSet) {
        self.change(owner, |owner| owner.remove_all(sources, owner.bulk_expiry));
    }

    /// Records in the index that all elements of a collection have the given expiry. An expiry of 0 means never.
    pub(crate) fn expire_all(&mut self, owner: u64, expires: u64) {
        self.change(owner, |owner| owner.expire_all(expires));
    }

    pub(crate) fn change(&mut self, number: u64, change: impl FnOnce(&mut CollectionIndex)) {
        let Some(owner) = self.owners.get_mut(&number) else { return };
        change(owner);
        self.changes += 1;
        owner.changed = self.changes;
        if owner.by_name.is_empty() {
            self.owners.remove(&number);
        }
    }

    /// Sets the reason for the next changes of elements. Returns the previous reason.
    pub(crate) const fn set_cause(&mut self, cause: Cause) -> Cause {
        core::mem::replace(&mut self.cause, cause)
    }
}
