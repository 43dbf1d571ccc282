//! The table that stores all items by key.
//!
//! An *item* is the replicated state of one key: its last value, its last delete and each writer's increments. Each key
//! occupies one [row](crate::row) of the table.

use core::hint;
use core::ops::BitXor;

use siphasher::sip::SipHasher13;
use smallvec::SmallVec;

use crate::digest::VisibleVersion;
use crate::element::{CollectionKind, Element};
use crate::hlc::Hlc;
use crate::index::Index;
use crate::item::{CounterSlot, DeleteCause, Item};
use crate::log::RowId;
use crate::origin::{Dot, OriginIndex, Origins, Stamp};
use crate::row::{Row, RowKind, TombstoneKind};
use crate::running_time::RunningSecond;
use crate::segments::Segments;

/// Memory overhead per key in bytes, in addition to the key and its value.
///
/// This covers the row, the entries in the hash index and in the writer's log, and the allocator's overhead.
pub const KEY_OVERHEAD: usize = 88;
/// Upper bound of that overhead, which a key with an expiry or a counter reaches.
pub const KEY_OVERHEAD_MAX: usize = KEY_OVERHEAD + size_of::<Item>() + size_of::<CounterSlot>();

/// The dots of an item, which identify its writes by writer and sequence number. Most items have one or two.
pub(crate) type Dots = SmallVec<Dot, 2>;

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
        self.row(id)?.unpack().or_else(|| self.separate(id).cloned())
    }

    /// Returns the [end](crate::running_time) with which an item was stored.
    pub(crate) fn ends_at(&self, id: RowId) -> RunningSecond {
        self.row(id).map(Row::ends_at).unwrap_or_default()
    }

    /// Returns the time at which a tombstone has expired, or `None` if all its parts were deleted.
    pub(crate) fn expired_at(&self, id: RowId) -> Option<u64> {
        let Some(item) = self.separate(id) else {
            let row = self
                .row(id)
                .filter(|row| row.kind == RowKind::Tombstone(TombstoneKind::Stripped))?;
            return Some(row.tombstone()?.expires);
        };
        item.expiries().chain(item.stripped().map(|set| set.end.expires)).max()
    }

    /// Returns whether a deleted item was only evicted, so that it holds no delete of a client.
    pub(crate) fn is_evicted(&self, id: RowId) -> bool {
        let Some(row) = self.row(id) else { return false };
        let is_eviction =
            |cause| cause == DeleteCause::EvictedElement || Element::of(row.key()).is_none();
        if let RowKind::Tombstone(TombstoneKind::DeletedKnown(cause)) = row.kind {
            return is_eviction(cause);
        }
        // Several members may have evicted the key at the same time, and each has left a slot.
        self.separate(id).is_some_and(|item| {
            let mut causes = item.slots.iter().filter_map(CounterSlot::delete_cause).peekable();
            item.del.is_none_or(|del| del.number == 0)
                && causes.peek().is_some()
                && causes.all(is_eviction)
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
        if row.kind == RowKind::Separate {
            return self.separate(id).into_iter().flat_map(Item::dots).collect();
        }
        let mut dots = Dots::new();
        if let Some((stamp, number @ 1..)) = row.tombstone().and_then(|data| data.other_write) {
            dots.push(Dot { writer: stamp.writer, number });
        }
        if row.number > 0 {
            dots.push(Dot { writer: row.writer, number: row.number });
        }
        dots
    }

    /// Visits every writer that an item mentions, including those of writes without a number.
    pub(crate) fn for_each_writer(&self, id: RowId, mut visit: impl FnMut(OriginIndex)) {
        let Some(row) = self.row(id) else { return };
        if row.kind == RowKind::Separate {
            return self.separate(id).into_iter().flat_map(Item::writers).for_each(visit);
        }
        visit(row.writer);
        if let Some((stamp, _)) = row.tombstone().and_then(|data| data.other_write) {
            visit(stamp.writer);
        }
    }

    /// Time of the last write to a live item. `None` for counters.
    pub(crate) fn written_at(&self, id: RowId, origins: &Origins) -> Option<Hlc> {
        let row = self.row(id)?;
        match row.kind {
            RowKind::Value | RowKind::Member => Some(row.at),
            RowKind::Sum | RowKind::Tombstone(_) => None,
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
            RowKind::Tombstone(_) => None,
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
    pub(crate) fn expiries(&self, id: RowId) -> impl Iterator<Item = u64> {
        self.separate(id).into_iter().flat_map(Item::expiries)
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
            RowKind::Value | RowKind::Member | RowKind::Sum => {
                (row.writer, row.number) == (writer, number)
            }
            RowKind::Tombstone(_) | RowKind::Separate => {
                let mut dots = self.dots(id).into_iter();
                dots.any(|dot| (dot.writer, dot.number) == (writer, number))
            }
        }
    }

    /// Stores an item under a key. `held` must be the row of the key's existing item, if there is one.
    ///
    /// Returns the row, and `true` if the visible value is known to be unchanged.
    pub(crate) fn put(
        &mut self,
        held: Option<RowId>,
        key: &[u8],
        item: Item,
        ends_at: RunningSecond,
    ) -> (RowId, bool) {
        let old = held.and_then(|id| {
            self.forget_cost(id);
            self.free_separate(id);
            self.rows.take(id.0)
        });
        let (row, is_same) = Row::pack(old, key, item, ends_at, |item| self.separate.insert(item));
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
    pub(crate) fn separate(&self, id: RowId) -> Option<&Item> {
        self.separate.get(self.row(id)?.separate_position()?)
    }

    fn free_separate(&mut self, id: RowId) {
        if let Some(position) = self.row(id).and_then(Row::separate_position) {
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
