//! The table that stores all items by key.
//!
//! An *item* is the replicated state of one key: its last value, its last delete and each writer's increments. Each key
//! occupies one *row* of the table. There may be millions of keys, so the common kinds of items are packed into their
//! rows, and only the other items are stored *separately* in their full form.

use core::hint;
use core::ops::BitXor;

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use smallvec::SmallVec;

use crate::digest::VisibleVersion;
use crate::element::{CollectionKind, Element};
use crate::hlc::Hlc;
use crate::index::Index;
use crate::item::{CounterSlot, Item, LastSet};
use crate::log::RowId;
use crate::origin::{Dot, OriginIndex, Origins, Stamp};
use crate::segments::Segments;

/// Memory overhead per key in bytes, in addition to the key and its value.
///
/// This covers the row, the entries in the hash index and in the writer's log, and the allocator's overhead.
pub const KEY_OVERHEAD: usize = 88;

/// The dots of an item, which identify its writes by writer and sequence number. Most items have one or two.
pub(crate) type Dots = SmallVec<[Dot; 2]>;

/// A key with its item. Most items are a single value or delete, and are packed into the row. The others are stored
/// separately.
#[derive(Clone, Debug)]
struct Row {
    at: Hlc,
    /// Number of the write, or the index of a separate item.
    number: u64,
    writer: OriginIndex,
    key_len: u16,
    kind: RowKind,
    /// The key, followed by the data of the packed item.
    data: Box<[u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowKind {
    /// A value without an expiry. Data: the value.
    Value,
    /// A delete of a key that had no value.
    Delete,
    /// A delete of a value. Data: the stamp and sequence number of that value.
    DeletedValue,
    /// A single increment by 0, which represents a member of a set.
    Member,
    /// Increments of one writer. Data: the sum, and the number before the first increment.
    Sum,
    /// A delete that spares concurrent writes, such as an eviction. Data: the stamp and sequence number of the deleted
    /// value, if there was one.
    DeletedKnown,
    /// Any other item, which is stored separately.
    Separate,
}

impl Row {
    fn key(&self) -> &[u8] {
        &self.data[..usize::from(self.key_len)]
    }

    fn rest(&self) -> &[u8] {
        &self.data[usize::from(self.key_len)..]
    }

    const fn stamp(&self) -> Stamp {
        Stamp { at: self.at, writer: self.writer }
    }

    /// Unpacks the counter slot of a `Member` or `Sum` row. Returns `None` for other kinds.
    fn slot(&self) -> Option<CounterSlot> {
        match self.kind {
            RowKind::Member => Some(CounterSlot::new(self.stamp(), self.number, 0, 0)),
            RowKind::Sum => {
                let (sum, rest) = self.rest().split_first_chunk()?;
                let before = rest.first_chunk()?;
                let (sum, before) = (i64::from_ne_bytes(*sum), u64::from_ne_bytes(*before));
                Some(CounterSlot::of_sum(self.stamp(), before, self.number, sum))
            }
            _ => None,
        }
    }

    /// Unpacks the item of a `DeletedValue` or `DeletedKnown` row.
    fn tombstone(&self) -> Item {
        let value = self.rest().split_first_chunk().and_then(|(at, rest)| {
            let (writer, rest) = rest.split_first_chunk()?;
            let at = Hlc::from_bits(u64::from_ne_bytes(*at));
            let stamp = Stamp { at, writer: OriginIndex(u32::from_ne_bytes(*writer)) };
            Some((stamp, u64::from_ne_bytes(*rest.first_chunk()?)))
        });
        if self.kind == RowKind::DeletedKnown {
            Item::deleted_known(self.stamp(), self.number, value)
        } else {
            Item::deleted(self.stamp(), self.number, value)
        }
    }
}

/// Table of all items. A row never moves, so that its index can serve as a cursor.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    rows: Segments<Row>,
    index: Index,
    /// Secret key of the hash: clients choose the keys, and could otherwise choose ones that collide.
    hash_key: [u8; 16],
    separate: Segments<Item>,
    bytes: usize,
}

impl Table {
    pub(crate) fn new(hash_key: [u8; 16]) -> Self {
        Self {
            rows: Segments::new(),
            index: Index::new(),
            hash_key,
            separate: Segments::new(),
            bytes: 0,
        }
    }

    /// Number of keys, including deleted ones.
    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    /// Memory of all items in bytes.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of rows, including free ones.
    pub(crate) fn capacity(&self) -> u32 {
        self.rows.end()
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<RowId> {
        self.index.find(self.hash(key), |id| self.key(id) == Some(key))
    }

    /// Prefetches these keys into the CPU's cache together, so that their cache misses overlap.
    pub(crate) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let hashes: Vec<u32> = keys.map(|key| self.hash(key)).collect();
        let found = hashes.into_iter().filter_map(|hash| self.index.find(hash, |_| true));
        self.prefetch_rows(&found.collect::<Vec<_>>());
    }

    /// Prefetches these rows into the CPU's cache, like [`prefetch`](Self::prefetch).
    pub(crate) fn prefetch_rows(&self, ids: &[RowId]) {
        let rows = ids.iter().filter_map(|&id| self.row(id));
        let data: Vec<&[u8]> = rows.map(|row| &*row.data).collect();
        hint::black_box(data.into_iter().filter_map(|data| data.first()).fold(0, BitXor::bitxor));
    }

    pub(crate) fn key(&self, id: RowId) -> Option<&[u8]> {
        self.row(id).map(Row::key)
    }

    /// Returns the value without unpacking the item, if the item is just a value without an expiry.
    pub(crate) fn plain_value(&self, id: RowId) -> Option<&[u8]> {
        self.row(id).filter(|row| row.kind == RowKind::Value).map(Row::rest)
    }

    pub(crate) fn item(&self, id: RowId) -> Option<Item> {
        let row = self.row(id)?;
        Some(match row.kind {
            RowKind::Value => {
                let bytes = Bytes::copy_from_slice(row.rest());
                Item::of_value(row.stamp(), row.number, bytes, 0, false)
            }
            RowKind::Delete => Item::deleted(row.stamp(), row.number, None),
            RowKind::Member | RowKind::Sum => {
                Item { slots: row.slot().into_iter().collect(), ..Item::default() }
            }
            RowKind::DeletedValue | RowKind::DeletedKnown => row.tombstone(),
            RowKind::Separate => self.separate(id)?.clone(),
        })
    }

    /// Stamp and number of the write that added a member to a set, if the item has nothing else.
    pub(crate) fn member(&self, id: RowId) -> Option<(Stamp, u64)> {
        let row = self.row(id).filter(|row| row.kind == RowKind::Member)?;
        Some((row.stamp(), row.number))
    }

    /// Returns the dots of the writes that are part of the item.
    pub(crate) fn dots(&self, id: RowId) -> Dots {
        let Some(row) = self.row(id) else { return Dots::new() };
        match row.kind {
            RowKind::Separate => self.separate(id).into_iter().flat_map(Item::dots).collect(),
            RowKind::DeletedValue | RowKind::DeletedKnown => row.tombstone().dots().collect(),
            RowKind::Value | RowKind::Delete | RowKind::Member | RowKind::Sum => {
                let dot = Dot { writer: row.writer, number: row.number };
                Some(dot).filter(|dot| dot.number > 0).into_iter().collect()
            }
        }
    }

    /// Visits every writer that an item mentions, including those of writes without a number.
    pub(crate) fn for_each_writer(&self, id: RowId, mut visit: impl FnMut(OriginIndex)) {
        let Some(row) = self.row(id) else { return };
        match row.kind {
            RowKind::Separate => {
                self.separate(id).into_iter().flat_map(Item::writers).for_each(visit);
            }
            RowKind::DeletedValue | RowKind::DeletedKnown => {
                row.tombstone().writers().for_each(visit);
            }
            RowKind::Value | RowKind::Delete | RowKind::Member | RowKind::Sum => visit(row.writer),
        }
    }

    /// Time of the last write to an item. `None` for counters.
    pub(crate) fn written_at(&self, id: RowId, origins: &Origins) -> Option<Hlc> {
        let row = self.row(id)?;
        match row.kind {
            RowKind::Value | RowKind::Delete | RowKind::DeletedValue | RowKind::Member => {
                Some(row.at)
            }
            RowKind::Sum | RowKind::DeletedKnown => None,
            RowKind::Separate => {
                let item = self.separate(id).filter(|item| item.slots.is_empty())?;
                item.last_stamp(origins).map(|stamp| stamp.at)
            }
        }
    }

    /// Latest timestamp of a value, a delete or a counter slot in the item.
    pub(crate) fn last_time(&self, id: RowId, origins: &Origins) -> Hlc {
        let separate = self.separate(id).and_then(|item| item.last_stamp(origins));
        separate.or(self.row(id).map(Row::stamp)).map_or(Hlc::ZERO, |stamp| stamp.at)
    }

    /// Version of the visible value at a time: see [`Item::visible_version`].
    pub(crate) fn visible_version(
        &self,
        id: RowId,
        clock_ms: u64,
        origins: &Origins,
    ) -> Option<VisibleVersion> {
        let row = self.row(id)?;
        match row.kind {
            RowKind::Separate => self.separate(id)?.visible_version(clock_ms, origins),
            RowKind::Delete | RowKind::DeletedValue | RowKind::DeletedKnown => None,
            RowKind::Member | RowKind::Sum => {
                let added = row.slot()?.visible_version(origins);
                Some(VisibleVersion { at: 0, writer: 0, added, expires: 0 })
            }
            RowKind::Value => {
                let writer = origins.get(row.writer).id.0;
                Some(VisibleVersion { at: row.at.bits(), writer, added: 0, expires: 0 })
            }
        }
    }

    /// Returns the expiry times of the item's parts: see [`Item::expiries`].
    pub(crate) fn expiries(&self, id: RowId) -> Vec<u64> {
        self.separate(id).into_iter().flat_map(Item::expiries).collect()
    }

    /// Expiry of the last visible part, in milliseconds since the Unix epoch. 0: never.
    pub(crate) fn expires(&self, id: RowId, clock_ms: u64) -> u64 {
        self.separate(id).map_or(0, |item| item.expires(clock_ms))
    }

    /// Writer of an ephemeral value.
    pub(crate) fn ephemeral_writer(&self, id: RowId) -> Option<OriginIndex> {
        let set = self.separate(id)?.set.as_ref()?;
        set.is_ephemeral.then_some(set.stamp.writer)
    }

    /// Returns whether the given write is part of the item.
    pub(crate) fn has_dot(&self, id: RowId, writer: OriginIndex, number: u64) -> bool {
        let Some(row) = self.row(id) else { return false };
        match row.kind {
            RowKind::Value | RowKind::Delete | RowKind::Member | RowKind::Sum => {
                (row.writer, row.number) == (writer, number)
            }
            RowKind::DeletedValue | RowKind::DeletedKnown | RowKind::Separate => {
                let mut dots = self.dots(id).into_iter();
                dots.any(|dot| (dot.writer, dot.number) == (writer, number))
            }
        }
    }

    /// Stores an item under a key. `held` must be the row of the key's existing item, if there is one.
    ///
    /// Returns the row, and `true` if the visible value is known to be unchanged.
    pub(crate) fn put(&mut self, held: Option<RowId>, key: &[u8], item: Item) -> (RowId, bool) {
        let old = held.and_then(|id| {
            self.forget_cost(id);
            self.free_separate(id);
            self.rows.take(id.0)
        });
        let (mut row, is_same) = pack(old, key, &item);
        if row.kind == RowKind::Separate {
            row.number = self.separate.insert(item).into();
        }
        let id = match held {
            Some(id) => {
                self.rows.put(id.0, row);
                id
            }
            None => self.add(key, row),
        };
        self.bytes += self.cost(id);
        (id, is_same)
    }

    /// Removes a key and the item.
    pub(crate) fn remove(&mut self, id: RowId) {
        let Some(hash) = self.key(id).map(|key| self.hash(key)) else { return };
        self.forget_cost(id);
        self.index.remove(hash, id);
        self.free_separate(id);
        self.rows.remove(id.0);
    }

    fn add(&mut self, key: &[u8], row: Row) -> RowId {
        let id = RowId(self.rows.insert(row));
        self.index.insert(self.hash(key), id);
        id
    }

    pub(crate) fn hash(&self, key: &[u8]) -> u32 {
        u32::try_from(self.secret_hash(key) >> 32).expect("it is half of it")
    }

    /// Hash that clients cannot predict.
    pub(crate) fn secret_hash(&self, bytes: &[u8]) -> u64 {
        SipHasher13::new_with_key(&self.hash_key).hash(bytes)
    }

    /// Returns the id of a collection: a hash of its key, with the collection's type in the two lowest bits.
    pub(crate) fn owner(&self, kind: CollectionKind, key: &[u8]) -> u64 {
        self.secret_hash(key) & !3 | kind as u64
    }

    /// Id of the collection to which an element belongs, by the key of its item.
    pub(crate) fn owner_of(&self, item_key: &[u8]) -> Option<u64> {
        Element::of(item_key).map(|element| self.owner(element.kind, element.key))
    }

    fn row(&self, id: RowId) -> Option<&Row> {
        self.rows.get(id.0)
    }

    /// The separate item of a row, if any.
    fn separate(&self, id: RowId) -> Option<&Item> {
        let row = self.row(id).filter(|row| row.kind == RowKind::Separate)?;
        self.separate.get(u32::try_from(row.number).ok()?)
    }

    fn free_separate(&mut self, id: RowId) {
        let separate = self.row(id).filter(|row| row.kind == RowKind::Separate);
        if let Some(position) = separate.and_then(|row| u32::try_from(row.number).ok()) {
            self.separate.remove(position);
        }
    }

    fn forget_cost(&mut self, id: RowId) {
        if self.row(id).is_some() {
            self.bytes -= self.cost(id);
        }
    }

    /// Memory of an item in bytes.
    pub(crate) fn cost(&self, id: RowId) -> usize {
        let beside = self.separate(id).map_or(0, |item| {
            size_of::<Item>() + item.value_len() + item.slots.len() * size_of::<CounterSlot>()
        });
        self.row(id).map_or(0, |row| KEY_OVERHEAD + row.data.len()) + beside
    }
}

/// Packs an item into a row, reusing the allocation of the old row if the length is the same.
///
/// Returns the row, and `true` if the visible value is known to be unchanged.
fn pack(old: Option<Row>, key: &[u8], item: &Item) -> (Row, bool) {
    let key_len = u16::try_from(key.len()).expect("keys are checked before they are stored");
    let row = |stamp: Stamp, number, kind, rest: &[u8]| {
        let is_like = |old: &Row| old.kind == kind && old.rest() == rest;
        let is_same =
            matches!(kind, RowKind::Value | RowKind::Member) && old.as_ref().is_some_and(is_like);
        let data = match old {
            Some(Row { mut data, .. }) if data.len() == key.len() + rest.len() => {
                data[key.len()..].copy_from_slice(rest);
                data
            }
            _ => [key, rest].concat().into_boxed_slice(),
        };
        (Row { at: stamp.at, number, writer: stamp.writer, key_len, kind, data }, is_same)
    };
    let value = item.set.as_ref().map(|set| (set.stamp, set.number));
    let deleted_value = || {
        let packed = value.map(|(stamp, number)| {
            let writer = stamp.writer.0.to_ne_bytes();
            [&stamp.at.bits().to_ne_bytes()[..], &writer, &number.to_ne_bytes()].concat()
        });
        packed.unwrap_or_default()
    };
    match item {
        Item { set: Some(set), del: None, slots } if slots.is_empty() && is_plain(set) => {
            row(set.stamp, set.number, RowKind::Value, set.bytes.as_deref().unwrap_or_default())
        }
        Item { set: None, del: Some(del), slots } if slots.is_empty() => {
            row(del.stamp, del.number, RowKind::Delete, &[])
        }
        Item { del: Some(del), .. } if Item::deleted(del.stamp, del.number, value) == *item => {
            row(del.stamp, del.number, RowKind::DeletedValue, &deleted_value())
        }
        Item { set: None, del: None, slots } if slots.len() == 1 && slots[0].is_sum() => {
            let slot = &slots[0];
            let sum = [slot.sum.to_ne_bytes(), slot.deleted_number.to_ne_bytes()];
            let (kind, rest) = if slot.is_member() {
                (RowKind::Member, &[][..])
            } else {
                (RowKind::Sum, sum.as_flattened())
            };
            row(slot.since, slot.number, kind, rest)
        }
        Item { slots, .. }
            if slots.len() == 1
                && slots[0].is_deleted_by_itself()
                && Item::deleted_known(slots[0].since, slots[0].number, value) == *item =>
        {
            row(slots[0].since, slots[0].number, RowKind::DeletedKnown, &deleted_value())
        }
        _ => {
            let nobody = Stamp { at: Hlc::ZERO, writer: Origins::OWN };
            row(nobody, 0, RowKind::Separate, &[])
        }
    }
}

const fn is_plain(set: &LastSet) -> bool {
    set.bytes.is_some() && !set.is_ephemeral && set.end.expires == 0 && set.end.number == 0
}
