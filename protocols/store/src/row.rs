//! Packs a key with its item into a *row* of the [table](crate::table).
//!
//! There may be millions of keys, so the common kinds of items take only the few bytes that differ between them. Any
//! other item is stored *separately* in its full form, and its row holds only the key.

use bytes::Bytes;
use rumormill::codec::{Reader, Write as _};

use crate::hlc::Hlc;
use crate::item::{CounterSlot, DeleteCause, Expiry, Item, LastSet};
use crate::origin::{OriginIndex, Origins, Stamp};
use crate::running_time::RunningSecond;

/// A key with its item.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) at: Hlc,
    /// Number of the write. For a separate item, the lower half is the item's position, and the upper half its end.
    pub(crate) number: u64,
    pub(crate) writer: OriginIndex,
    key_len: u16,
    pub(crate) kind: RowKind,
    /// The key, followed by the data of the packed item.
    pub(crate) data: Box<[u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowKind {
    /// A value without an expiry. Data: the value.
    Value,
    /// A single increment by 0, which represents a member of a set.
    Member,
    /// Increments of one writer. Data: the sum, and the number before the first increment.
    Sum,
    /// An item that no reader can see at any time. Data: [`TombstoneData`].
    Tombstone(TombstoneKind),
    /// Any other item, which is stored separately.
    Separate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TombstoneKind {
    /// A delete that also overrules older writes which arrive later.
    Deleted,
    /// A delete that spares concurrent writes.
    DeletedKnown(DeleteCause),
    /// An expired value whose bytes are gone.
    Stripped,
}

/// The data of a packed tombstone, which the row holds as varints.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TombstoneData {
    ends_at: RunningSecond,
    /// The expiry of a stripped value, and otherwise 0.
    pub(crate) expires: u64,
    /// The write of the deleted value, or the write that changed the expiry of a stripped value.
    pub(crate) other_write: Option<(Stamp, u64)>,
}

impl TombstoneData {
    fn encode(self, row_at: Hlc) -> Vec<u8> {
        let mut out = Vec::with_capacity(size_of::<Self>());
        out.put_u64(self.ends_at.0.into());
        out.put_u64(self.expires);
        if let Some((stamp, number)) = self.other_write {
            // The two timestamps of a row usually share their upper bits.
            out.put_u64(stamp.at.bits() ^ row_at.bits());
            out.put_u64(stamp.writer.0.into());
            out.put_u64(number);
        }
        out
    }

    #[inline(never)]
    fn decode(bytes: &[u8], row_at: Hlc) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let mut next = || reader.u64("row").ok();
        let (ends_at, expires) = (RunningSecond(next()?.try_into().ok()?), next()?);
        let other_write = next().and_then(|bits| {
            let at = Hlc::from_bits(bits ^ row_at.bits());
            Some((Stamp { at, writer: OriginIndex(next()?.try_into().ok()?) }, next()?))
        });
        Some(Self { ends_at, expires, other_write })
    }

    fn to_item(self, kind: TombstoneKind, stamp: Stamp, number: u64) -> Item {
        match kind {
            TombstoneKind::Deleted => Item::deleted(stamp, number, self.other_write),
            TombstoneKind::DeletedKnown(cause) => {
                Item::deleted_known(stamp, number, self.other_write, cause)
            }
            TombstoneKind::Stripped => {
                let end = self.other_write.unwrap_or((stamp, 0));
                let end = Expiry::new(self.expires, end.0, end.1);
                let set = LastSet { stamp, number, end, is_ephemeral: false, bytes: None };
                Item { set: Some(set), ..Item::default() }
            }
        }
    }
}

impl Row {
    pub(crate) fn key(&self) -> &[u8] {
        &self.data[..usize::from(self.key_len)]
    }

    pub(crate) fn rest(&self) -> &[u8] {
        &self.data[usize::from(self.key_len)..]
    }

    pub(crate) const fn stamp(&self) -> Stamp {
        Stamp { at: self.at, writer: self.writer }
    }

    /// Unpacks the counter slot of a `Member` or `Sum` row. Returns `None` for other kinds.
    pub(crate) fn slot(&self) -> Option<CounterSlot> {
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

    /// Unpacks the data of a `Tombstone` row. Returns `None` for other kinds.
    #[inline]
    pub(crate) fn tombstone(&self) -> Option<TombstoneData> {
        let RowKind::Tombstone(_) = self.kind else { return None };
        TombstoneData::decode(self.rest(), self.at)
    }

    /// Returns the position of the separate item, if the row has one.
    pub(crate) fn separate_position(&self) -> Option<u32> {
        u32::try_from(self.number & u64::from(u32::MAX))
            .ok()
            .filter(|_| self.kind == RowKind::Separate)
    }

    /// Returns the [end](crate::running_time) of the item. A packed item that never ends has second 0.
    pub(crate) fn ends_at(&self) -> RunningSecond {
        match self.kind {
            RowKind::Separate => {
                RunningSecond(u32::try_from(self.number >> 32).unwrap_or(u32::MAX))
            }
            _ => self.tombstone().map(|data| data.ends_at).unwrap_or_default(),
        }
    }

    /// Unpacks the item. Returns `None` if the item is stored separately.
    pub(crate) fn unpack(&self) -> Option<Item> {
        match self.kind {
            RowKind::Value => {
                let bytes = Bytes::copy_from_slice(self.rest());
                Some(Item::of_value(self.stamp(), self.number, bytes, 0, false))
            }
            RowKind::Member | RowKind::Sum => {
                Some(Item { slots: vec![self.slot()?], ..Item::default() })
            }
            RowKind::Tombstone(kind) => {
                Some(self.tombstone()?.to_item(kind, self.stamp(), self.number))
            }
            RowKind::Separate => None,
        }
    }

    /// Packs an item, reusing the allocation of the old row if the length is the same. An item that cannot be packed
    /// goes to `store_separately`, which must return the item's position.
    ///
    /// Returns the row, and `true` if the visible value is known to be unchanged.
    pub(crate) fn pack(
        old: Option<Self>,
        key: &[u8],
        item: Item,
        ends_at: RunningSecond,
        store_separately: impl FnOnce(Item) -> u32,
    ) -> (Self, bool) {
        let key_len = u16::try_from(key.len()).expect("keys are checked before they are stored");
        let row = |stamp: Stamp, number, kind, rest: &[u8]| {
            let is_like = |old: &Self| old.kind == kind && old.rest() == rest;
            let is_same = matches!(kind, RowKind::Value | RowKind::Member)
                && old.as_ref().is_some_and(is_like);
            let data = match old {
                Some(Self { mut data, .. }) if data.len() == key.len() + rest.len() => {
                    data[key.len()..].copy_from_slice(rest);
                    data
                }
                _ => [key, rest].concat().into_boxed_slice(),
            };
            (Self { at: stamp.at, number, writer: stamp.writer, key_len, kind, data }, is_same)
        };
        match (&item.set, item.del, &item.slots[..]) {
            (Some(set), None, []) if is_plain(set) => {
                row(set.stamp, set.number, RowKind::Value, set.bytes.as_deref().unwrap_or_default())
            }
            (None, None, [slot]) if slot.is_member() => {
                row(slot.since, slot.number, RowKind::Member, &[])
            }
            (None, None, [slot]) if slot.is_sum() => {
                let sum = [slot.sum.to_ne_bytes(), slot.deleted_number.to_ne_bytes()];
                row(slot.since, slot.number, RowKind::Sum, sum.as_flattened())
            }
            _ => match split_tombstone(&item, ends_at) {
                Some((kind, stamp, number, data)) => {
                    row(stamp, number, RowKind::Tombstone(kind), &data.encode(stamp.at))
                }
                None => {
                    let nobody = Stamp { at: Hlc::ZERO, writer: Origins::OWN };
                    let number = u64::from(ends_at.0) << 32 | u64::from(store_separately(item));
                    row(nobody, number, RowKind::Separate, &[])
                }
            },
        }
    }
}

/// Splits an item into the fields of a `Tombstone` row. Returns `None` unless these fields give exactly that item again.
fn split_tombstone(
    item: &Item,
    ends_at: RunningSecond,
) -> Option<(TombstoneKind, Stamp, u64, TombstoneData)> {
    let other_write = item.set.as_ref().map(|set| (set.stamp, set.number));
    let mut data = TombstoneData { ends_at, expires: 0, other_write };
    let (kind, stamp, number) = match (&item.set, item.del, &item.slots[..]) {
        (_, Some(del), []) => (TombstoneKind::Deleted, del.stamp, del.number),
        (_, _, [slot]) => {
            (TombstoneKind::DeletedKnown(slot.delete_cause()?), slot.since, slot.number)
        }
        (Some(LastSet { stamp, number, end, bytes: None, .. }), None, []) => {
            data.expires = end.expires;
            data.other_write = (end.number > 0).then_some((end.stamp(), end.number));
            (TombstoneKind::Stripped, *stamp, *number)
        }
        _ => return None,
    };
    (data.to_item(kind, stamp, number) == *item).then_some((kind, stamp, number, data))
}

const fn is_plain(set: &LastSet) -> bool {
    set.bytes.is_some() && !set.is_ephemeral && set.end.expires == 0 && set.end.number == 0
}
