//! Reads and maintains the index of collections: hashes, sets and sorted sets.
//!
//! Each element of a collection is stored in its own *row* of the table, like an ordinary key. The index lists the
//! rows of each collection in iteration order, at a few bytes per element.
//!
//! A *bulk write* deletes, expires or copies the elements of a large collection in small steps, but updates the index
//! at once. Until an element has been copied, the target's index holds the row of the source element as a
//! *placeholder*.
//!
//! In this module, `owner` is the [id of a collection](crate::table::Table::owner), and an `end` is an expiry time.

use core::cmp::Ordering;
use core::ops::Range;

use bytes::Bytes;

use super::Store;
use crate::digest::hash_numbers;
use crate::element::{CollectionKind, Content, Element};
use crate::item::score_of;
use crate::log::RowId;
use crate::row_set::RowSet;
use crate::state::bulk_writes::PACE;
use crate::state::collections::{
    Cause, CollectionIndex, Collections, CountedItem, NameQuery, name_of,
};

impl Store {
    /// Number of hashes, sets and sorted sets.
    pub(crate) fn owners(&self) -> usize {
        self.collections.owners.len()
    }

    /// Returns the keys of all collections in the index. Some may have expired.
    pub(crate) fn collection_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.collections.owners.values().map(|owner| &*owner.key)
    }

    /// Returns whether an item is an element of a collection.
    pub(crate) fn is_element(&self, id: RowId) -> bool {
        self.table.key(id).is_some_and(|key| Element::of(key).is_some())
    }

    /// Returns an item's score at the given time, or 0 if the item is not a member of a sorted set.
    pub(super) fn score_at(&self, id: RowId, clock_ms: u64) -> f64 {
        let element = self.table.key(id).and_then(Element::of);
        if element.is_none_or(|element| element.kind != CollectionKind::Sorted) {
            return 0.0;
        }
        if let Some(value) = self.table.plain_value(id) {
            return value.try_into().map_or(0.0, |bytes| score_of(i64::from_be_bytes(bytes)));
        }
        let item = self.table.item(id);
        item.and_then(|item| item.score(clock_ms, &self.origins)).unwrap_or(0.0)
    }

    /// Updates the index after a change of an element. Other items are ignored. `is_same` is true if the visible value
    /// has not changed.
    pub(super) fn count_element(
        &mut self,
        id: RowId,
        before: Option<CountedItem>,
        after: Option<CountedItem>,
        is_same: bool,
    ) {
        if before.is_none() && after.is_none() {
            return;
        }
        let Some(Element { kind, key, name }) = self.table.key(id).and_then(Element::of) else {
            return;
        };
        let (number, clock_ms) = (self.table.owner(kind, key), self.now.wall_ms);
        let Collections { live, owners, changes, cause } = &mut self.collections;
        *live += usize::from(after.is_some());
        *live -= usize::from(before.is_some());
        // The totals may lag behind the clock, but readers use the index, so an expired element must not enter it.
        let after = after.filter(|after| after.expires == 0 || after.expires > clock_ms);
        let is_over = |owner: &CollectionIndex| owner.end().is_some_and(|end| end <= clock_ms);
        let mut held = owners.get_mut(&number);
        if after.is_some() && *cause != Cause::Expiry {
            // An element that is written after the last one has expired begins a new collection.
            let new = held.as_deref().is_none_or(is_over).then(|| CollectionIndex::new(kind, key));
            if let Some(new) = new {
                owners.insert(number, new);
            }
            held = owners.get_mut(&number);
        }
        let Some(owner) = held else { return };
        let query = NameQuery::new(&self.table, name);
        match (before, after) {
            (_, Some(_)) if *cause == Cause::Expiry => {}
            (before, Some(after)) => owner.add(&query, id, before, after),
            (Some(before), None) if *cause == Cause::Expiry => {
                owner.remove(&query, id, CountedItem { expires: owner.bulk_expiry, ..before });
            }
            (Some(before), None) => owner.remove(&query, id, before),
            (None, None) => {}
        }
        if !is_same && *cause == Cause::Own || owner.changed == 0 {
            *changes += 1;
            owner.changed = *changes;
        }
        if owner.by_name.is_empty() {
            owners.remove(&number);
        }
    }

    /// Removes an element from the index, although its item is still to be deleted.
    pub(super) fn discount(&mut self, owner: u64, id: RowId) {
        let (before, table) = (self.counted(id), &self.table);
        let query = NameQuery::new(table, name_of(table, id));
        self.collections.change(owner, |owner| owner.remove(&query, id, before));
    }

    /// Removes the members of a sorted set in a range of ranks from the index. Returns the rows.
    pub(super) fn discount_ranks(&mut self, owner: u64, ranks: Range<usize>) -> RowSet {
        let Some(found) = self.collections.owners.get(&owner) else { return RowSet::default() };
        let gone: RowSet = found.by_score.range(ranks).map(|(_, row)| row).collect();
        // One pass over the index is cheaper than many lookups, but works only if all elements have the same expiry.
        let (len, same_end) =
            (found.by_name.len(), found.end().filter(|_| found.expiries.len() == 1));
        if gone.len() > len / 64 && (found.expiring == 0 || same_end.is_some()) {
            let expires = same_end.unwrap_or(0);
            self.collections.change(owner, |owner| owner.remove_all(&gone, expires));
        } else {
            gone.iter().for_each(|id| self.discount(owner, id));
        }
        gone
    }

    /// Expiry of a collection's last element, in milliseconds since the Unix epoch. `None` if an element never expires.
    #[must_use]
    pub fn elements_end(&self, kind: CollectionKind, key: &[u8]) -> Option<u64> {
        self.collections.owners.get(&self.table.owner(kind, key))?.end()
    }

    /// Number of elements in the index of a collection. Some may have expired.
    #[must_use]
    pub fn count_elements(&self, kind: CollectionKind, key: &[u8]) -> usize {
        let owner = self.collections.owners.get(&self.table.owner(kind, key));
        owner.map_or(0, |owner| owner.by_name.len())
    }

    // ── Reading ─────────────────────────────────────────────────────────────────────────────────

    /// Collections under a key. There is at most one, unless two nodes have created collections of different types.
    pub fn collections(&self, key: &[u8]) -> impl Iterator<Item = Collection<'_>> {
        let are_any = !self.collections.owners.is_empty();
        let owners = are_any.then(|| self.table.owner(CollectionKind::ALL[0], key)).into_iter();
        owners.flat_map(|first| {
            self.collections_from(first).take_while(move |it| it.number - first < 4)
        })
    }

    /// Iterates over the collections in hash order, starting at the given [number](Collection::number).
    ///
    /// To resume, pass the last number plus 1. Such an iteration finds every collection that exists the whole time.
    pub fn collections_from(&self, number: u64) -> impl Iterator<Item = Collection<'_>> {
        let found = self.collections.owners.range(number..);
        let all = found.map(|(&number, owner)| Collection { store: self, number, owner });
        all.filter(|it| it.end().is_none_or(|end| end > self.now.wall_ms))
    }

    /// Returns a number that changes whenever a collection under this key changes.
    pub(super) fn collections_version(&self, key: &[u8]) -> u64 {
        // The counts are hashed, because two collections could otherwise add up to the count of a later one.
        let hashes = self.collections(key).map(|it| hash_numbers([it.owner.changed, 0, 0, 0]));
        hashes.fold(0, u64::wrapping_add)
    }
}

/// View of a hash, set or sorted set for readers.
#[derive(Clone, Copy, Debug)]
pub struct Collection<'a> {
    store: &'a Store,
    number: u64,
    owner: &'a CollectionIndex,
}

impl<'a> Collection<'a> {
    /// Type of the collection.
    #[must_use]
    pub const fn kind(&self) -> CollectionKind {
        self.owner.kind
    }

    /// Key of the collection.
    #[must_use]
    pub const fn key(&self) -> &'a [u8] {
        &self.owner.key
    }

    /// Id of the collection, which never changes and determines its place in the iteration order.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Number of elements.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "none is empty")]
    pub const fn len(&self) -> usize {
        self.owner.by_name.len()
    }

    /// Returns whether a write to all elements takes several steps.
    #[must_use]
    pub const fn is_large(&self) -> bool {
        self.len() > PACE
    }

    /// Estimated memory in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        /// Sample size for estimates of memory.
        const SAMPLE: usize = 64;
        let sample = self.owner.by_name.range(0..SAMPLE).map(|(_, id)| self.store.table.cost(id));
        sample.sum::<usize>() * self.len() / self.len().clamp(1, SAMPLE)
    }

    /// Expiry of the collection, in milliseconds since the Unix epoch. `None`: never.
    #[must_use]
    pub fn end(&self) -> Option<u64> {
        self.owner.end()
    }

    /// Value of an element. `None` if there is no such element.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<Content> {
        self.store.element(&Element { kind: self.kind(), key: self.key(), name })
    }

    /// Name and value of the element in a row.
    fn read(&self, row: RowId) -> Option<(&'a [u8], Content)> {
        let (table, kind) = (&self.store.table, self.kind());
        let key = table.key(row)?;
        let name = Element::of(key)?.name;
        if self.store.has_bulk_writes() {
            return Some((name, self.get(name)?));
        }
        if kind == CollectionKind::Set && self.owner.expiring == 0 {
            return Some((name, Content::Nothing));
        }
        if let Some(value) = table.plain_value(row).filter(|_| kind == CollectionKind::Hash) {
            return Some((name, Content::Text(Bytes::copy_from_slice(value))));
        }
        Some((name, self.store.content(key, &table.item(row)?, self.store.now.wall_ms)?))
    }

    /// Elements in a range of positions. The order has no meaning, and an insertion does not reorder others.
    pub fn elements(
        &self,
        positions: Range<usize>,
    ) -> impl Iterator<Item = (&'a [u8], Content)> + use<'a> {
        let this = *self;
        self.owner.by_name.range(positions).filter_map(move |(_, row)| this.read(row))
    }

    /// Returns all elements, ordered by the time at which they were last set. The order is the same on all nodes.
    ///
    /// An element that has only been incremented is ordered by its first increment.
    #[must_use]
    pub fn elements_by_age(&self) -> Vec<(&'a [u8], Content)> {
        let clock_ms = self.store.now.wall_ms;
        let with_age =
            |(_, row)| Some((self.store.table.item(row)?.visible_since(clock_ms), self.read(row)?));
        let mut all: Vec<_> =
            self.owner.by_name.range(0..usize::MAX).filter_map(with_age).collect();
        all.sort_unstable_by_key(|(since, (name, _))| (*since, *name));
        all.into_iter().map(|(_, element)| element).collect()
    }

    /// Returns about `count` elements starting at `cursor`, and the next cursor, which is 0 at the end.
    ///
    /// A scan that starts at cursor 0 finds every element that exists during the whole scan.
    #[must_use]
    pub fn scan(&self, cursor: u64, count: usize) -> (Vec<(&'a [u8], Content)>, u64) {
        let all = &self.owner.by_name;
        let Ok(first) = u32::try_from(cursor) else { return (Vec::new(), 0) };
        let start = all.rank(|entry| entry.0.cmp(&first).then(Ordering::Greater));
        let (mut found, mut last) = (Vec::new(), None);
        for (hash, row) in all.range(start.unwrap_or_else(|rank| rank)..usize::MAX) {
            // A cursor is a hash, so elements with the same hash are returned together.
            if found.len() >= count && last != Some(hash) {
                return (found, hash.into());
            }
            last = Some(hash);
            found.extend(self.read(row));
        }
        (found, 0)
    }

    // ── Sorted sets ─────────────────────────────────────────────────────────────────────────────

    /// Rank of a member of a sorted set, by ascending score.
    #[must_use]
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        let Some(Content::Score(score)) = self.get(member) else { return None };
        let query = NameQuery::new(&self.store.table, member);
        self.owner.by_score.rank(query.by_score(score)).ok()
    }

    /// Number of members of a sorted set that come before a bound. `order` compares a score and a name with the bound.
    pub fn count_before(&self, order: impl Fn(f64, &[u8]) -> Ordering) -> usize {
        let table = &self.store.table;
        let found = self.owner.by_score.rank(|&(score, row)| order(score, name_of(table, row)));
        found.unwrap_or_else(|rank| rank)
    }

    /// Members of a sorted set in a range of ranks.
    pub fn members(
        &self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], f64)> + use<'a> {
        let table = &self.store.table;
        self.owner.by_score.range(ranks).map(|(score, row)| (name_of(table, row), score))
    }
}
