//! The *item*: the state of one key as a CRDT.
//!
//! An item has three kinds of *parts*: the last value that was set, the last delete, and one *counter slot* for each
//! writer that has incremented the key. A merge keeps the newer version of each part, so replicas converge even if
//! updates arrive twice or out of order. Each part has its own expiry, so the value that readers see depends on the
//! time.
//!
//! For example, A sets a key to 10. Then A adds 1 while B concurrently adds 2. After the merge, both nodes have the
//! value 10, A's slot with 1 and B's slot with 2, and readers see 13. If A deletes the key before it has received B's
//! slot, the delete removes only the value and A's slot, and readers see 2.
//!
//! A write is identified by its *dot*, which is its writer and that writer's sequence number. Writes are ordered by
//! their *stamp*, which is a timestamp with the writer as the tie-breaker.

use core::cmp::Ordering;

use bytes::Bytes;

use crate::digest::{VisibleVersion, hash_bytes, hash_entry, hash_numbers};
use crate::hlc::Hlc;
use crate::limits::WriteError;
use crate::origin::{Dot, OriginIndex, Origins, Stamp};

/// State of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Item {
    /// The last value that was set. A later delete removes only the bytes. The stamp stays, because it still cancels
    /// the increments from before the value.
    pub(crate) set: Option<LastSet>,
    /// The last delete, unless a value was set after it.
    pub(crate) del: Option<LastDelete>,
    /// Increments since the last value, sorted by writer. Each writer has its own slot, so no increment is overwritten.
    pub(crate) slots: Vec<CounterSlot>,
}

/// Value that was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LastSet {
    pub(crate) stamp: Stamp,
    pub(crate) number: u64,
    pub(crate) end: Expiry,
    /// True if the key is deleted when the writer leaves the cluster.
    pub(crate) is_ephemeral: bool,
    /// The value. `None` if it was deleted, or if it has expired and was *stripped*. Only a stripped value has no delete.
    pub(crate) bytes: Option<Bytes>,
}

/// Delete of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastDelete {
    pub(crate) stamp: Stamp,
    pub(crate) number: u64,
}

/// The reason for a delete that spares concurrent writes.
///
/// Such a delete leaves an empty slot of its writer. That slot records the reason in its two sums, which cancel each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeleteCause {
    /// A client has removed an element, or a full store has evicted a key that is not an element.
    Ordinary = 0,
    /// A full store has evicted an element together with its collection.
    EvictedElement = 1,
}

/// Increments by one writer (a PN-counter entry).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CounterSlot {
    /// Time and writer of the first increment. A value with a later stamp cancels the whole slot.
    pub(crate) since: Stamp,
    /// Sequence number of the writer's last increment.
    pub(crate) number: u64,
    /// Sum of all increments.
    pub(crate) sum: i64,
    /// Sequence number of the last increment that has been deleted.
    pub(crate) deleted_number: u64,
    /// Sum of the deleted increments. The slot contributes `sum - deleted_sum` to the value.
    pub(crate) deleted_sum: i64,
    /// The write that deleted these increments. Number 0: none.
    pub(crate) deleted_by: Dot,
    pub(crate) end: Expiry,
}

/// Expiry of a part, with the stamp and sequence number of the write that set the expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Expiry {
    /// Milliseconds since the Unix epoch. 0: never.
    pub(crate) expires: u64,
    /// The halves of the write's [stamp](Self::stamp). They are separate, so that `replaced_s` fits into the padding.
    pub(crate) at: Hlc,
    pub(crate) writer: OriginIndex,
    /// Number of the write that set the expiry. 0 if the part has had the expiry from its beginning.
    pub(crate) number: u64,
    /// The earliest of the expiries that the part had before this write, in seconds since the Unix epoch.
    ///
    /// `u32::MAX` stands for never. 0 means unknown, as for a write of release 0.2.0, or that no write has changed the expiry.
    pub(crate) replaced_s: u32,
}

/// Visible value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VisibleValue {
    Nothing,
    Bytes(Bytes),
    Count(i64),
}

impl VisibleValue {
    /// Adds to the number. An absent value counts as 0.
    pub(crate) fn plus(self, amount: i64) -> Result<i64, WriteError> {
        let before = match self {
            Self::Nothing => 0,
            Self::Bytes(bytes) => parse_integer(&bytes).ok_or(WriteError::NotANumber)?,
            Self::Count(number) => number,
        };
        before.checked_add(amount).ok_or(WriteError::Overflow)
    }
}

impl LastSet {
    /// Creates what remains of a deleted value: its stamp and its sequence number.
    const fn deleted((stamp, number): (Stamp, u64)) -> Self {
        let end = Expiry::new(0, stamp, 0);
        Self { stamp, number, end, is_ephemeral: false, bytes: None }
    }
}

impl Expiry {
    /// Creates an expiry that does not know which expiries it has replaced.
    pub(crate) const fn new(expires: u64, stamp: Stamp, number: u64) -> Self {
        Self { expires, at: stamp.at, writer: stamp.writer, number, replaced_s: 0 }
    }

    pub(crate) const fn stamp(&self) -> Stamp {
        Stamp { at: self.at, writer: self.writer }
    }

    /// Changes the expiry by a write that leaves the rest of the part alone.
    fn replace(&mut self, expires: u64, stamp: Stamp, number: u64) {
        let present_s = match self.expires {
            0 => u32::MAX,
            ms => u32::try_from(ms / 1_000).unwrap_or(u32::MAX),
        };
        // An absent node may know any of the earlier expiries, so the earliest one counts.
        let replaced_s = if self.number == 0 { present_s } else { present_s.min(self.replaced_s) };
        *self = Self { replaced_s, ..Self::new(expires, stamp, number) };
    }

    /// Returns whether a store that lacks this write may have dropped the part at an earlier expiry.
    ///
    /// `expired_until_ms` comes from that store's [floor](crate::floor). If the result is `false` and the store no longer
    /// holds the part, then the part was deleted, and a new expiry must not bring it back.
    pub(crate) fn may_have_come_too_late(&self, expired_until_ms: u64) -> bool {
        u64::from(self.replaced_s) * 1_000 <= expired_until_ms
    }

    pub(crate) const fn is_past(&self, clock_ms: u64) -> bool {
        self.expires != 0 && self.expires <= clock_ms
    }

    /// Returns whether any write has set or removed an expiry.
    const fn was_written(&self) -> bool {
        self.expires != 0 || self.number != 0
    }

    fn join(&mut self, other: Self, origins: &Origins) {
        // Only a damaged copy has another expiry under the same stamp. The later expiry wins then, and 0 is the latest.
        let by_expiry = other.expires.wrapping_sub(1).cmp(&self.expires.wrapping_sub(1));
        if origins.compare(other.stamp(), self.stamp()).then(by_expiry).is_gt() {
            *self = other;
        }
    }
}

impl CounterSlot {
    /// Creates a slot for a writer's first increment, or for its first increment after a delete or an expiry.
    pub(crate) const fn new(stamp: Stamp, number: u64, sum: i64, expires: u64) -> Self {
        Self {
            since: stamp,
            number,
            sum,
            // Other replicas may still hold this writer's earlier increments, which are deleted or expired here. They
            // all have lower numbers, so this marks them as deleted.
            deleted_number: number - 1,
            deleted_sum: 0,
            deleted_by: Dot { writer: stamp.writer, number: 0 },
            end: Expiry::new(expires, stamp, 0),
        }
    }

    /// Hash that changes with the slot's state.
    pub(crate) fn visible_version(&self, origins: &Origins) -> u64 {
        let id = origins.get(self.since.writer).id.0;
        hash_numbers([id, self.number, self.deleted_number, self.end.expires])
    }

    /// Returns the reason for the slot's last write, if that write is also the delete that emptied the slot. This is never
    /// the case for a write without a sequence number.
    pub(crate) fn delete_cause(&self) -> Option<DeleteCause> {
        let is_deleted_by_itself = self.number > 0
            && self.deleted_by == Dot { writer: self.since.writer, number: self.number };
        let cause = if self.sum == 0 { DeleteCause::Ordinary } else { DeleteCause::EvictedElement };
        is_deleted_by_itself.then_some(cause)
    }

    /// Returns the dots of the last increment, of the delete and of the expiry. An absent write has the number 0.
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> {
        let of = |stamp: Stamp, number| Dot { writer: stamp.writer, number };
        [of(self.since, self.number), self.deleted_by, of(self.end.stamp(), self.end.number)]
            .into_iter()
    }

    /// Creates a slot that holds the sum of a writer's increments with numbers in `deleted_number + 1..=number`.
    pub(crate) const fn of_sum(stamp: Stamp, deleted_number: u64, number: u64, sum: i64) -> Self {
        Self { number, ..Self::new(stamp, deleted_number + 1, sum, 0) }
    }

    /// Returns whether the slot is a plain sum: without a delete and without an expiry.
    pub(crate) fn is_sum(&self) -> bool {
        let Self { since, deleted_number, number, sum, .. } = *self;
        number > deleted_number && *self == Self::of_sum(since, deleted_number, number, sum)
    }

    /// Returns whether the slot is a single increment by 0, which is how the store represents a member of a set.
    pub(crate) fn is_member(&self) -> bool {
        self.is_sum() && self.sum == 0 && self.number == self.deleted_number + 1
    }

    const fn is_live(&self, clock_ms: u64) -> bool {
        self.number > self.deleted_number && !self.end.is_past(clock_ms)
    }

    fn join(&mut self, other: &Self, origins: &Origins) {
        match other.since.at.cmp(&self.since.at) {
            // The writer has restarted its slot, so the old slot's deletes and expiry no longer apply.
            Ordering::Greater => *self = *other,
            Ordering::Equal => {
                self.end.join(other.end, origins);
                // The sums break ties, which only a damaged copy can cause.
                if (other.number, other.sum) > (self.number, self.sum) {
                    (self.number, self.sum) = (other.number, other.sum);
                }
                let delete = |slot: &Self| (slot.deleted_number, slot.deleted_sum, slot.deleted_by);
                if delete(other) > delete(self) {
                    self.deleted_number = other.deleted_number;
                    self.deleted_sum = other.deleted_sum;
                    self.deleted_by = other.deleted_by;
                }
            }
            Ordering::Less => {}
        }
    }
}

impl Item {
    /// Creates an item that holds only a value. `stamp` must be later than all known writes to the key.
    pub(crate) fn of_value(
        stamp: Stamp,
        number: u64,
        bytes: Bytes,
        expires: u64,
        is_ephemeral: bool,
    ) -> Self {
        let end = Expiry::new(expires, stamp, 0);
        let set = LastSet { stamp, number, end, is_ephemeral, bytes: Some(bytes) };
        Self { set: Some(set), ..Self::default() }
    }

    /// Merges another replica's state of the same key into this one.
    pub(crate) fn join(&mut self, other: Self, origins: &Origins) {
        match (&mut self.set, other.set) {
            (Some(ours), Some(theirs)) => match compare_sets(ours, &theirs, origins) {
                Ordering::Less => *ours = theirs,
                Ordering::Equal => {
                    ours.end.join(theirs.end, origins);
                    // A stripped value loses to the same write with bytes. If our bytes were deleted, `tidy` drops them again.
                    if ours.bytes.is_none() {
                        (ours.bytes, ours.is_ephemeral) = (theirs.bytes, theirs.is_ephemeral);
                    }
                }
                Ordering::Greater => {}
            },
            (ours @ None, theirs) => *ours = theirs,
            (Some(_), None) => {}
        }
        if let Some(theirs) = other.del
            && self.del.is_none_or(|ours| origins.compare(theirs.stamp, ours.stamp).is_gt())
        {
            self.del = Some(theirs);
        }
        let mut new = Vec::new();
        for slot in other.slots {
            match self.slot(slot.since.writer) {
                Ok(index) => self.slots[index].join(&slot, origins),
                Err(_) => new.push(slot),
            }
        }
        if !new.is_empty() {
            self.slots.extend(new);
            self.slots.sort_by_key(|slot| slot.since.writer);
        }
        self.tidy(origins);
    }

    /// Drops the parts that later parts have superseded.
    fn tidy(&mut self, origins: &Origins) {
        let Some(set) = &mut self.set else { return };
        if let Some(del) = self.del {
            // If the stamps are equal, the delete wins.
            if origins.compare(del.stamp, set.stamp).is_lt() {
                self.del = None;
            } else {
                (set.bytes, set.is_ephemeral) = (None, false);
                set.end = Expiry::new(0, set.stamp, 0);
            }
        }
        let stamp = set.stamp;
        self.slots.retain(|slot| origins.compare(slot.since, stamp).is_gt());
    }

    fn slot(&self, writer: OriginIndex) -> Result<usize, usize> {
        self.slots.binary_search_by_key(&writer, |slot| slot.since.writer)
    }

    /// Adds to a writer's slot. `expires` applies if the slot is new or no longer live.
    pub(crate) fn add(
        &mut self,
        clock_ms: u64,
        stamp: Stamp,
        number: u64,
        expires: u64,
        raise: impl FnOnce(i64) -> i64,
    ) {
        let index = self.slot(stamp.writer);
        match index.ok().map(|index| &mut self.slots[index]).filter(|slot| slot.is_live(clock_ms)) {
            // A slot's sum may wrap. Only the total is visible, and the caller has checked the total for overflow.
            Some(slot) => (slot.number, slot.sum) = (number, raise(slot.sum)),
            None => self.begin(stamp, number, raise(0), expires),
        }
    }

    /// Restarts a writer's slot with the given sum, discarding the writer's earlier increments.
    pub(crate) fn begin(&mut self, stamp: Stamp, number: u64, sum: i64, expires: u64) {
        let slot = CounterSlot::new(stamp, number, sum, expires);
        match self.slot(stamp.writer) {
            Ok(index) => self.slots[index] = slot,
            Err(index) => self.slots.insert(index, slot),
        }
    }

    /// Deletes the value and the increments that are known here. Older values that arrive later are deleted too.
    pub(crate) fn delete(&mut self, stamp: Stamp, number: u64, origins: &Origins) {
        let by = Dot { writer: stamp.writer, number };
        for slot in &mut self.slots {
            (slot.deleted_number, slot.deleted_sum, slot.deleted_by) = (slot.number, slot.sum, by);
        }
        self.del = Some(LastDelete { stamp, number });
        self.tidy(origins);
    }

    /// Builds the item that results from [`delete`](Self::delete) if there is no slot.
    ///
    /// `value` is the stamp and sequence number of the deleted value, if there was one.
    pub(crate) fn deleted(stamp: Stamp, number: u64, value: Option<(Stamp, u64)>) -> Self {
        let del = Some(LastDelete { stamp, number });
        Self { set: value.map(LastSet::deleted), del, slots: Vec::new() }
    }

    /// Builds the item that results from [`delete_known`](Self::delete_known) if no other writer has a slot.
    ///
    /// `value` is the stamp and sequence number of the deleted value, if there was one.
    pub(crate) fn deleted_known(
        stamp: Stamp,
        number: u64,
        value: Option<(Stamp, u64)>,
        cause: DeleteCause,
    ) -> Self {
        let by = Dot { writer: stamp.writer, number };
        let slot = CounterSlot {
            deleted_number: number,
            deleted_sum: cause as i64,
            deleted_by: by,
            ..CounterSlot::new(stamp, number, cause as i64, 0)
        };
        let set = value.map(LastSet::deleted);
        let del = value.map(|(stamp, _)| LastDelete { stamp, number: 0 });
        Self { set, del, slots: vec![slot] }
    }

    /// Deletes only the value and the increments that are known here.
    ///
    /// The delete takes the stamp of the known value. So a newer value from another node survives when it arrives, even
    /// if it was set before this call.
    pub(crate) fn delete_known(
        &mut self,
        stamp: Stamp,
        number: u64,
        cause: DeleteCause,
        origins: &Origins,
    ) {
        let by = Dot { writer: stamp.writer, number };
        // Record this write in our own slot, which no other node's delete can replace. Anti-entropy only transfers a
        // write while some part carries its dot.
        self.begin(stamp, number, cause as i64, 0);
        for slot in &mut self.slots {
            (slot.deleted_number, slot.deleted_sum, slot.deleted_by) = (slot.number, slot.sum, by);
        }
        // An existing delete must stay. It is at least as late as the value, and other nodes may not have it yet.
        let of_value = self.set.as_ref().map(|set| LastDelete { stamp: set.stamp, number: 0 });
        self.del = self.del.or(of_value);
        self.tidy(origins);
    }

    /// Sets the expiry of all parts that are visible at `clock_ms`. An expiry of 0 means never.
    pub(crate) fn end(&mut self, clock_ms: u64, stamp: Stamp, number: u64, expires: u64) {
        let has_base = self.base(clock_ms).is_some();
        let slots = self.slots.iter_mut().filter(|slot| slot.is_live(clock_ms));
        let ends = slots.map(|slot| &mut slot.end);
        let set = self.set.as_mut().filter(|_| has_base);
        for end in ends.chain(set.map(|set| &mut set.end)) {
            end.replace(expires, stamp, number);
        }
    }

    /// Returns whether a visible part lacks the expiry that a client set for the whole key at the time `at`. Only parts
    /// that were last written before `at` count.
    pub(crate) fn has_missed_expiry(&self, clock_ms: u64, at: Hlc, expires: u64) -> bool {
        let set = self.base(clock_ms).map(|set| (set.stamp, set.end));
        let slots = self.live_slots(clock_ms).map(|slot| (slot.since, slot.end));
        let mut parts = set.into_iter().chain(slots);
        parts.any(|(since, end)| since.at < at && end.at < at && end.expires != expires)
    }

    /// Returns the expiries that the visible parts have had from their beginning. Parts that never expire are left out.
    pub(crate) fn inherited_expiries(&self, clock_ms: u64) -> impl Iterator<Item = u64> {
        let inherited =
            self.pending_expiries().filter(move |end| end.number == 0 && !end.is_past(clock_ms));
        inherited.map(|end| end.expires)
    }

    /// The value that was set, unless deleted, stripped or expired.
    fn base(&self, clock_ms: u64) -> Option<&LastSet> {
        self.set
            .as_ref()
            .filter(|set| self.del.is_none() && set.bytes.is_some() && !set.end.is_past(clock_ms))
    }

    fn live_slots(&self, clock_ms: u64) -> impl Iterator<Item = &CounterSlot> {
        self.slots.iter().filter(move |slot| slot.is_live(clock_ms))
    }

    /// Returns the expiry that a writer's slot has missed, if any.
    ///
    /// A slot misses an expiry when another node sets the key's expiry before it has received the slot. Only the slot's
    /// writer may repair this, or every node would make the same write.
    pub(crate) fn missed_expiry(&self, writer: OriginIndex) -> Option<u64> {
        let slot = self.slots.get(self.slot(writer).ok()?).filter(|slot| slot.is_live(0))?;
        let set = self.set.iter().map(|set| set.end);
        // The expiry of a deleted counter must not end the counter that has begun after it.
        let slots =
            self.slots.iter().filter(|other| other.is_live(0) || other.end.at > slot.since.at);
        let ends = set.chain(slots.map(|slot| slot.end)).filter(Expiry::was_written);
        let last = ends.max_by_key(|end| end.at)?;
        (!slot.end.was_written() && slot.since.at.ms() < last.expires).then_some(last.expires)
    }

    /// Sets the expiry of one writer's slot.
    pub(crate) fn set_slot_expiry(&mut self, stamp: Stamp, number: u64, expires: u64) {
        if let Ok(index) = self.slot(stamp.writer) {
            self.slots[index].end.replace(expires, stamp, number);
        }
    }

    /// Expiry of the last visible part, in milliseconds since the Unix epoch. 0: never.
    pub(crate) fn expires(&self, clock_ms: u64) -> u64 {
        let base = self.base(clock_ms).map(|set| set.end.expires);
        let ends = base.into_iter().chain(self.live_slots(clock_ms).map(|slot| slot.end.expires));
        ends.max_by_key(|&expires| expires.wrapping_sub(1)).unwrap_or(0)
    }

    /// Time of the oldest part that readers see.
    pub(crate) fn visible_since(&self, clock_ms: u64) -> Option<Hlc> {
        let base = self.base(clock_ms).map(|set| set.stamp.at);
        base.into_iter().chain(self.live_slots(clock_ms).map(|slot| slot.since.at)).min()
    }

    /// Returns whether any expiry of the item knows the expiries that it has replaced.
    pub(crate) fn has_replaced_expiry(&self) -> bool {
        let set = self.set.iter().map(|set| &set.end);
        set.chain(self.slots.iter().map(|slot| &slot.end)).any(|end| end.replaced_s > 0)
    }

    /// Returns the expiry times of the parts. At these times the visible value may change without a write.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = u64> {
        self.pending_expiries().map(|end| end.expires)
    }

    /// Returns the expiries of the parts that a reader could see at some time.
    fn pending_expiries(&self) -> impl Iterator<Item = &Expiry> {
        let set = self.base(0).map(|set| &set.end);
        set.into_iter()
            .chain(self.live_slots(0).map(|slot| &slot.end))
            .filter(|end| end.expires != 0)
    }

    /// Returns the longest TTL of any part in milliseconds, which is 0 if no part expires.
    ///
    /// A TTL counts from the write that set the expiry. That write's timestamp follows the clock that is furthest ahead,
    /// so the TTL counts from `clock_ms` if that is earlier. Returns `None` if an expiry precedes both times, because a
    /// clock is then probably wrong.
    pub(crate) fn longest_ttl_ms(&self, clock_ms: u64) -> Option<u64> {
        self.pending_expiries().try_fold(0, |longest, end| {
            Some(end.expires.checked_sub(end.at.ms().min(clock_ms))?.max(longest))
        })
    }

    /// Returns whether the item holds the bytes of a value that has expired at this time.
    pub(crate) fn has_expired_bytes(&self, clock_ms: u64) -> bool {
        self.base(0).is_some_and(|set| set.end.is_past(clock_ms))
    }

    /// Drops the bytes of the value if the value has expired at this time. Returns whether the item has changed.
    pub(crate) fn strip(&mut self, clock_ms: u64) -> bool {
        let has_expired = self.has_expired_bytes(clock_ms);
        if let Some(set) = self.set.as_mut().filter(|_| has_expired) {
            // A stripped value has no place for its replaced expiry, neither in a row nor in a record.
            set.end.replaced_s = 0;
            (set.bytes, set.is_ephemeral) = (None, false);
        }
        has_expired
    }

    /// Returns the value's stamp and expiry if the value has been stripped.
    pub(crate) fn stripped(&self) -> Option<&LastSet> {
        self.set.as_ref().filter(|set| set.bytes.is_none() && self.del.is_none())
    }

    /// The value that readers see at a time.
    pub(crate) fn value_at(&self, clock_ms: u64) -> VisibleValue {
        let base = self.base(clock_ms).and_then(|set| set.bytes.as_ref());
        if self.live_slots(clock_ms).next().is_none() {
            return base.map_or(VisibleValue::Nothing, |bytes| VisibleValue::Bytes(bytes.clone()));
        }
        let start = match base.map(|bytes| (bytes, parse_integer(bytes))) {
            None => 0,
            Some((_, Some(start))) => start,
            // One node set a value that is not a number while others incremented the key. The value wins.
            Some((bytes, None)) => return VisibleValue::Bytes(bytes.clone()),
        };
        VisibleValue::Count(
            self.live_slots(clock_ms).fold(start, |total, slot| {
                total.wrapping_add(slot.sum).wrapping_sub(slot.deleted_sum)
            }),
        )
    }

    /// The score that readers see. Increments are added in the order of their writers' names, since a sum of floats
    /// depends on the order.
    pub(crate) fn score(&self, clock_ms: u64, origins: &Origins) -> Option<f64> {
        let base = self.base(clock_ms).and_then(|set| set.bytes.as_deref());
        let mut slots: Vec<&CounterSlot> = self.live_slots(clock_ms).collect();
        if base.is_none() && slots.is_empty() {
            return None;
        }
        slots.sort_by_key(|slot| &origins.get(slot.since.writer).origin);
        let base = base.and_then(|bytes| bytes.try_into().ok()).map_or(0, i64::from_be_bytes);
        let added = slots.iter().map(|slot| score_of(slot.sum) - score_of(slot.deleted_sum));
        let score = added.fold(score_of(base), |score, more| score + more);
        // One writer has added infinity and another one has subtracted it.
        Some(if score.is_nan() { 0.0 } else { score })
    }

    /// Version of the visible value at a time. `None` if there is no value.
    pub(crate) fn visible_version(
        &self,
        clock_ms: u64,
        origins: &Origins,
    ) -> Option<VisibleVersion> {
        let id = |writer| origins.get(writer).id.0;
        let base = self.base(clock_ms);
        let added = self.live_slots(clock_ms).map(|slot| slot.visible_version(origins));
        let added = added.reduce(u64::wrapping_add);
        if base.is_none() && added.is_none() {
            return None;
        }
        Some(VisibleVersion {
            at: base.map_or(0, |set| set.stamp.at.bits()),
            writer: base.map_or(0, |set| id(set.stamp.writer)),
            added: added.unwrap_or(0),
            expires: base.map_or(0, |set| set.end.expires),
        })
    }

    /// Hashes the key, the version and the content of the visible value at a time. `None` if there is no value.
    pub(crate) fn visible_hash(&self, key: &[u8], clock_ms: u64, origins: &Origins) -> Option<u64> {
        let version = self.visible_version(clock_ms, origins)?;
        let bytes = self.base(clock_ms).and_then(|set| set.bytes.as_deref()).map_or(0, hash_bytes);
        let sums = self.live_slots(clock_ms).map(|slot| slot.sum.wrapping_sub(slot.deleted_sum));
        let sum = sums.fold(0, i64::wrapping_add).cast_unsigned();
        Some(hash_numbers([hash_entry(key, version), bytes, sum, 0]))
    }

    /// Stamp of the last write that is known.
    pub(crate) fn last_stamp(&self, origins: &Origins) -> Option<Stamp> {
        let set = self.set.iter().map(|set| set.stamp);
        let del = self.del.map(|del| del.stamp);
        let stamps = set.chain(del).chain(self.slots.iter().map(|slot| slot.since));
        stamps.max_by(|a, b| origins.compare(*a, *b))
    }

    /// Returns the timestamps of all writes that are part of the item.
    pub(crate) fn times(&self) -> impl Iterator<Item = Hlc> {
        let set = self.set.iter().flat_map(|set| [set.stamp.at, set.end.at]);
        let slots = self.slots.iter().flat_map(|slot| [slot.since.at, slot.end.at]);
        set.chain(self.del.map(|del| del.stamp.at)).chain(slots)
    }

    /// Returns the dots of all writes that are part of the item. A replica that lacks any of these writes needs the
    /// item.
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        let of = |stamp: Stamp, number| Dot { writer: stamp.writer, number };
        let of_end = move |end: Expiry| of(end.stamp(), end.number);
        let added = self.slots.iter().flat_map(CounterSlot::dots);
        let set = self.set.iter().flat_map(move |set| [of(set.stamp, set.number), of_end(set.end)]);
        let del = self.del.map(|del| of(del.stamp, del.number));
        set.chain(del).chain(added).filter(|dot| dot.number > 0)
    }

    /// Returns every writer that the item mentions, once for each mention.
    pub(crate) fn writers(&self) -> impl Iterator<Item = OriginIndex> + '_ {
        let set = self.set.iter().flat_map(|set| [set.stamp.writer, set.end.writer]);
        let slots = self
            .slots
            .iter()
            .flat_map(|slot| [slot.since.writer, slot.deleted_by.writer, slot.end.writer]);
        set.chain(self.del.map(|del| del.stamp.writer)).chain(slots)
    }

    /// Removes the parts of a received item that this node has already garbage-collected.
    ///
    /// A node that was away for long may write to a key that the others have deleted and collected. Its item then still
    /// contains the old parts. We recognize such a part because we have received its write (`is_known`), but our own
    /// item (`held`) no longer contains the part. `expired_until_ms` comes from our [floor](crate::floor).
    pub(crate) fn drop_collected_parts(
        &mut self,
        held: Option<&Self>,
        expired_until_ms: u64,
        is_known: impl Fn(Dot) -> bool,
    ) {
        let was_collected = |stamp: Stamp, number, end: Expiry| {
            // An unknown change of the expiry keeps a part that we may have dropped at its old expiry, but no deleted part.
            let is_extended = !is_known(Dot { writer: end.writer, number: end.number })
                && end.may_have_come_too_late(expired_until_ms);
            number > 0 && is_known(Dot { writer: stamp.writer, number }) && !is_extended
        };
        let has_set = held.is_some_and(|held| held.set.is_some());
        self.set.take_if(|set| !has_set && was_collected(set.stamp, set.number, set.end));
        self.slots.retain(|slot| {
            let is_held = held.is_some_and(|held| held.slot(slot.since.writer).is_ok());
            // Keep a slot that carries a new delete. Other nodes may still hold the slot, and need that delete.
            let is_deleted_anew = !is_known(slot.deleted_by);
            is_held || is_deleted_anew || !was_collected(slot.since, slot.number, slot.end)
        });
    }

    /// Drops the value or the increments that the given write created, because other nodes have deleted them and
    /// garbage-collected the tombstone. Returns the dots of the dropped parts, including those of their expiries.
    ///
    /// Deletes and deleted parts stay. They may still have to overrule a write that those nodes have never seen. A part
    /// also stays if `is_spared` returns true for its expiry.
    pub(crate) fn remove(&mut self, dot: Dot, is_spared: impl Fn(Expiry) -> bool) -> Vec<Dot> {
        let must_go = |stamp: Stamp, number, end| {
            Dot { writer: stamp.writer, number } == dot && !is_spared(end)
        };
        let set =
            self.set.take_if(|set| set.bytes.is_some() && must_go(set.stamp, set.number, set.end));
        let slots = self.slots.extract_if(.., |slot| {
            slot.number != slot.deleted_number && must_go(slot.since, slot.number, slot.end)
        });
        Self { set, del: None, slots: slots.collect() }.dots().collect()
    }

    /// Length of the value that was set, in bytes.
    pub(crate) fn value_len(&self) -> usize {
        self.set.as_ref().and_then(|set| set.bytes.as_ref()).map_or(0, Bytes::len)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.set.is_none() && self.del.is_none() && self.slots.is_empty()
    }
}

/// Orders values by time, then by writer, then by their bytes.
///
/// Different values have equal stamps only if they come from programs that do not number their writes, or if a copy is
/// damaged.
fn compare_sets(ours: &LastSet, theirs: &LastSet, origins: &Origins) -> Ordering {
    origins.compare(ours.stamp, theirs.stamp).then_with(|| match (&ours.bytes, &theirs.bytes) {
        (Some(ours), Some(theirs)) => ours.cmp(theirs),
        _ => Ordering::Equal,
    })
}

/// Converts a score to its bit pattern, because counter slots store their sums as `i64`.
pub(crate) const fn score_bits(score: f64) -> i64 {
    score.to_bits().cast_signed()
}

pub(crate) const fn score_of(bits: i64) -> f64 {
    f64::from_bits(bits.cast_unsigned())
}

/// Adds to a sum of scores.
pub(crate) const fn raise(sum: i64, amount: f64) -> i64 {
    score_bits(score_of(sum) + amount)
}

/// Parses an integer in Redis' form.
pub(crate) fn parse_integer(bytes: &[u8]) -> Option<i64> {
    let text = core::str::from_utf8(bytes).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}
