//! Index of collections: hashes, sets and sorted sets.
//!
//! Each element of a collection is stored in its own *cell* of the table, like an ordinary key. The index lists the
//! cells of each collection in iteration order, at a few bytes per element.
//!
//! A *bulk write* deletes, expires or copies the elements of a large collection in small steps, but updates the index
//! at once. Until an element has been copied, the target's index holds the cell of the source element as a
//! *placeholder*.
//!
//! In this module, `owner` is the [id of a collection](Table::owner), and an `end` is an expiry time.

use core::cmp::Ordering;
use core::ops::Range;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::Store;
use super::bookkeeping::CountedItem;
use crate::cells::CellSet;
use crate::element::{CollectionKind, Content, Element};
use crate::item::score_of;
use crate::log::CellId;
use crate::ranked::RankedList;
use crate::table::Table;

/// Index of all collections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Collections {
    /// Number of elements that the store's totals count as live.
    pub(super) live: usize,
    /// The index of each collection, by id. Collections of different types under the same key have adjacent ids.
    owners: BTreeMap<u64, CollectionIndex>,
    /// Number of changes so far.
    changes: u64,
    cause: Cause,
    /// Item keys of the elements that changed since the last call of `take_elements`. `None` before the first call.
    pub(super) changed_keys: Option<Vec<Bytes>>,
}

/// The kind of write that is currently changing elements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cause {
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
struct CollectionIndex {
    kind: CollectionKind,
    key: Box<[u8]>,
    /// Cells of the elements, including placeholders. They are ordered by the hash of the element's name, so that an
    /// insertion does not reorder the other elements.
    by_name: RankedList<u32>,
    /// Cells of a sorted set's members, ordered by score.
    by_score: RankedList<f64>,
    /// Number of elements for each expiry, in milliseconds since the Unix epoch. Elements without an expiry are left
    /// out.
    ends: BTreeMap<u64, usize>,
    ending: usize,
    /// Expiry that the last bulk write gave to all elements, or 0 for never. In `ends`, the elements that the write has
    /// not reached yet are already counted under this expiry.
    said_end: u64,
    /// Length of the longest name that an element has had.
    name_len_max: usize,
    /// Value of the counter `Collections::changes` when this collection last changed.
    changed: u64,
}

/// Search for an element in a [`CollectionIndex`] by its name.
#[derive(Clone, Copy)]
struct NameQuery<'a> {
    table: &'a Table,
    hash: u32,
    name: &'a [u8],
}

impl<'a> NameQuery<'a> {
    fn new(table: &'a Table, name: &'a [u8]) -> Self {
        Self { table, hash: table.hash(name), name }
    }

    fn by_name(&self, &(hash, cell): &(u32, CellId)) -> Ordering {
        hash.cmp(&self.hash).then_with(|| name_of(self.table, cell).cmp(self.name))
    }

    fn by_score(&self, score: f64) -> impl Fn(&(f64, CellId)) -> Ordering {
        move |&(other, cell)| {
            let order = other.partial_cmp(&score).unwrap_or(Ordering::Equal);
            order.then_with(|| name_of(self.table, cell).cmp(self.name))
        }
    }
}

fn name_of(table: &Table, cell: CellId) -> &[u8] {
    table.key(cell).and_then(Element::of).map_or(&[], |element| element.name)
}

impl CollectionIndex {
    fn new(kind: CollectionKind, key: &[u8]) -> Self {
        Self {
            kind,
            key: key.into(),
            by_name: RankedList::default(),
            by_score: RankedList::default(),
            ends: BTreeMap::new(),
            ending: 0,
            said_end: 0,
            name_len_max: 0,
            changed: 0,
        }
    }

    /// Returns the latest expiry of any element, in milliseconds since the Unix epoch. `None` if an element never
    /// expires.
    fn end(&self) -> Option<u64> {
        let (&last, _) = self.ends.last_key_value()?;
        (self.ending == self.by_name.len()).then_some(last)
    }

    /// Adds an element, or replaces the element of the same name.
    fn add(
        &mut self,
        query: &NameQuery<'_>,
        cell: CellId,
        before: Option<CountedItem>,
        after: CountedItem,
    ) {
        let held = self.by_name.insert(|entry| query.by_name(entry), (query.hash, cell));
        self.name_len_max = self.name_len_max.max(query.name.len());
        // If the element replaces its placeholder, `ends` already counts it under the right expiry.
        let copied = held.filter(|&held| held != cell);
        let before = before.filter(|_| held == Some(cell));
        if copied.is_none() && before.map(|it| it.expires) != Some(after.expires) {
            before.into_iter().for_each(|before| self.forget_ends(before.expires, 1));
            self.note_ends(after.expires, 1);
        }
        if self.kind == CollectionKind::Sorted && before != Some(after) {
            if let Some(before) = before {
                self.by_score.remove(query.by_score(before.score), cell);
            }
            let same = self.by_score.insert(query.by_score(after.score), (after.score, cell));
            if let Some(copied) = copied.filter(|_| same != copied) {
                self.by_score.remove_cell(copied);
            }
        }
    }

    fn remove(&mut self, query: &NameQuery<'_>, cell: CellId, before: CountedItem) {
        if self.by_name.remove(|entry| query.by_name(entry), cell) {
            self.forget_ends(before.expires, 1);
            if self.kind == CollectionKind::Sorted {
                self.by_score.remove(query.by_score(before.score), cell);
            }
        }
    }

    /// Removes many elements with the same expiry.
    fn remove_all(&mut self, cells: &CellSet, expires: u64) {
        let before = self.by_name.len();
        self.by_name.retain(|cell| !cells.contains(cell));
        self.by_score.retain(|cell| !cells.contains(cell));
        self.forget_ends(expires, before - self.by_name.len());
    }

    fn note_ends(&mut self, expires: u64, count: usize) {
        if expires != 0 && count > 0 {
            *self.ends.entry(expires).or_default() += count;
            self.ending += count;
        }
    }

    fn forget_ends(&mut self, expires: u64, count: usize) {
        if let Some(held) = self.ends.get_mut(&expires) {
            let count = count.min(*held);
            *held -= count;
            self.ending -= count;
            if *held == 0 {
                self.ends.remove(&expires);
            }
        }
    }

    /// Records that all elements now have the given expiry. An expiry of 0 means never.
    fn end_all(&mut self, expires: u64) {
        self.ends.clear();
        (self.ending, self.said_end) = (0, expires);
        self.note_ends(expires, self.by_name.len());
    }
}

impl Collections {
    /// Cells of a collection's elements, including placeholders.
    pub(super) fn cells(&self, owner: u64) -> CellSet {
        let owner = self.owners.get(&owner).into_iter();
        owner.flat_map(|owner| owner.by_name.range(0..usize::MAX)).map(|(_, cell)| cell).collect()
    }

    /// Upper bound of the length of the elements' names.
    pub(super) fn name_len_max(&self, owner: u64) -> usize {
        self.owners.get(&owner).map_or(0, |owner| owner.name_len_max)
    }

    /// Removes a collection from the index, so that readers find no elements any more.
    pub(super) fn remove(&mut self, owner: u64) {
        self.owners.remove(&owner);
    }

    /// Creates the index of the collection `to`, with a placeholder for each element of `from`.
    ///
    /// The copies expire at `expires`, or never if that is 0.
    pub(super) fn copy(&mut self, from: u64, to: u64, key: &[u8], expires: u64) {
        let Some(from) = self.owners.get(&from) else { return };
        let mut copy = CollectionIndex {
            by_name: from.by_name.clone(),
            by_score: from.by_score.clone(),
            name_len_max: from.name_len_max,
            ..CollectionIndex::new(from.kind, key)
        };
        copy.end_all(expires);
        self.changes += 1;
        copy.changed = self.changes;
        self.owners.insert(to, copy);
    }

    /// Removes the placeholders of elements that will not be copied.
    pub(super) fn drop_copies(&mut self, owner: u64, sources: &CellSet) {
        self.change(owner, |owner| owner.remove_all(sources, owner.said_end));
    }

    /// Records in the index that all elements of a collection have the given expiry. An expiry of 0 means never.
    pub(super) fn end_all(&mut self, owner: u64, expires: u64) {
        self.change(owner, |owner| owner.end_all(expires));
    }

    fn change(&mut self, number: u64, change: impl FnOnce(&mut CollectionIndex)) {
        let Some(owner) = self.owners.get_mut(&number) else { return };
        change(owner);
        self.changes += 1;
        owner.changed = self.changes;
        if owner.by_name.is_empty() {
            self.owners.remove(&number);
        }
    }

    /// Sets the reason for the next changes of elements. Returns the previous reason.
    pub(super) const fn set_cause(&mut self, cause: Cause) -> Cause {
        core::mem::replace(&mut self.cause, cause)
    }
}

impl Store {
    /// Number of hashes, sets and sorted sets.
    pub(crate) fn owners(&self) -> usize {
        self.collections.owners.len()
    }

    /// Returns whether an item is an element of a collection.
    pub(crate) fn is_element(&self, id: CellId) -> bool {
        self.table.key(id).is_some_and(|key| Element::of(key).is_some())
    }

    /// Returns an item's score at the given time, or 0 if the item is not a member of a sorted set.
    pub(super) fn score_at(&self, id: CellId, clock_ms: u64) -> f64 {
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
        id: CellId,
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
        let Collections { live, owners, changes, cause, changed_keys } = &mut self.collections;
        if let Some(changed_keys) = changed_keys.as_mut().filter(|_| !is_same) {
            changed_keys.extend(self.table.key(id).map(Bytes::copy_from_slice));
        }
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
                owner.remove(&query, id, CountedItem { expires: owner.said_end, ..before });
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
    pub(super) fn discount(&mut self, owner: u64, id: CellId) {
        let (before, table) = (self.counted(id), &self.table);
        let query = NameQuery::new(table, name_of(table, id));
        self.collections.change(owner, |owner| owner.remove(&query, id, before));
    }

    /// Removes the members of a sorted set in a range of ranks from the index. Returns the cells.
    pub(super) fn discount_ranks(&mut self, owner: u64, ranks: Range<usize>) -> CellSet {
        let Some(found) = self.collections.owners.get(&owner) else { return CellSet::default() };
        let gone: CellSet = found.by_score.range(ranks).map(|(_, cell)| cell).collect();
        // One pass over the index is cheaper than many lookups, but works only if all elements have the same expiry.
        let (len, same_end) = (found.by_name.len(), found.end().filter(|_| found.ends.len() == 1));
        if gone.len() > len / 64 && (found.ending == 0 || same_end.is_some()) {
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
        self.collections(key).fold(0, |sum, it| sum.wrapping_add(it.owner.changed))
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

    /// Name and value of the element in a cell.
    fn read(&self, cell: CellId) -> Option<(&'a [u8], Content)> {
        let (table, kind) = (&self.store.table, self.kind());
        let key = table.key(cell)?;
        let name = Element::of(key)?.name;
        if self.store.has_bulk_writes() {
            return Some((name, self.get(name)?));
        }
        if kind == CollectionKind::Set && self.owner.ending == 0 {
            return Some((name, Content::Nothing));
        }
        if let Some(value) = table.plain_value(cell).filter(|_| kind == CollectionKind::Hash) {
            return Some((name, Content::Text(Bytes::copy_from_slice(value))));
        }
        Some((name, self.store.content(key, &table.item(cell)?, self.store.now.wall_ms)?))
    }

    /// Elements in a range of positions. The order has no meaning, and an insertion does not reorder others.
    pub fn elements(
        &self,
        positions: Range<usize>,
    ) -> impl Iterator<Item = (&'a [u8], Content)> + use<'a> {
        let this = *self;
        self.owner.by_name.range(positions).filter_map(move |(_, cell)| this.read(cell))
    }

    /// Returns all elements, ordered by the time at which they were last set. The order is the same on all nodes.
    ///
    /// An element that has only been incremented is ordered by its first increment.
    #[must_use]
    pub fn elements_by_age(&self) -> Vec<(&'a [u8], Content)> {
        let clock_ms = self.store.now.wall_ms;
        let with_age = |(_, cell)| {
            Some((self.store.table.item(cell)?.visible_since(clock_ms), self.read(cell)?))
        };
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
        for (hash, cell) in all.range(start.unwrap_or_else(|rank| rank)..usize::MAX) {
            // A cursor is a hash, so elements with the same hash are returned together.
            if found.len() >= count && last != Some(hash) {
                return (found, hash.into());
            }
            last = Some(hash);
            found.extend(self.read(cell));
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
        let found = self.owner.by_score.rank(|&(score, cell)| order(score, name_of(table, cell)));
        found.unwrap_or_else(|rank| rank)
    }

    /// Members of a sorted set in a range of ranks.
    pub fn members(
        &self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], f64)> + use<'a> {
        let table = &self.store.table;
        self.owner.by_score.range(ranks).map(|(score, cell)| (name_of(table, cell), score))
    }
}
