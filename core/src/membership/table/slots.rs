//! The slab that stores member records, in copy-on-write pages.
//!
//! The nodes of a simulation have almost identical member tables. They share the pages, so each node needs memory only
//! for the pages that it has changed.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::array;

use super::Record;
use crate::membership::member::MemberId;

/// Number of records in a page. Larger pages are more expensive to copy, but each page has 24 bytes of overhead.
const PAGE_LEN: usize = 32;

/// Slot for a record. The generation distinguishes successive records of the slot.
#[derive(Clone, Debug)]
enum Slot {
    Taken(Record),
    Free { generation: u32 },
}

// Records dominate the memory per member, so guard their size.
#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Slot>() <= 80);

impl Slot {
    const fn record(&self) -> Option<&Record> {
        match self {
            Self::Taken(record) => Some(record),
            Self::Free { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Slots {
    pages: Vec<Arc<[Slot; PAGE_LEN]>>,
    /// Number of slots ever taken; all later ones are free.
    used: usize,
    /// One bit per slot. A set bit hides a shared record, because this node has not learned of the member yet.
    hidden: Vec<u64>,
}

impl Slots {
    /// Shares all records, and hides them.
    pub(crate) fn clone_hidden(&self) -> Self {
        let mut hidden = alloc::vec![u64::MAX; self.used / 64];
        hidden.push((1 << (self.used % 64)) - 1);
        Self { hidden, ..self.clone() }
    }

    pub(crate) fn is_hidden(&self, index: u32) -> bool {
        self.hidden.get(index as usize / 64).is_some_and(|bits| bits >> (index % 64) & 1 == 1)
    }

    pub(crate) fn hidden_len(&self) -> usize {
        self.hidden.iter().map(|bits| bits.count_ones() as usize).sum()
    }

    pub(crate) fn reveal(&mut self, index: u32) {
        self.hidden[index as usize / 64] &= !(1 << (index % 64));
    }

    fn slot(&self, index: u32) -> Option<&Slot> {
        let index = index as usize;
        Some(&self.pages.get(index / PAGE_LEN)?[index % PAGE_LEN])
    }

    /// Returns a slot for writing, copying its page if shared.
    fn slot_mut(&mut self, index: u32) -> &mut Slot {
        let index = index as usize;
        &mut Arc::make_mut(&mut self.pages[index / PAGE_LEN])[index % PAGE_LEN]
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<&Record> {
        let record = self.slot(id.index)?.record();
        record.filter(|record| record.generation == id.generation)
    }

    pub(crate) fn get_mut(&mut self, id: MemberId) -> Option<&mut Record> {
        self.get(id)?;
        match self.slot_mut(id.index) {
            Slot::Taken(record) => Some(record),
            Slot::Free { .. } => None,
        }
    }

    /// The record in a slot that is taken, hidden or not.
    pub(crate) fn record(&self, index: u32) -> &Record {
        let record = self.slot(index).and_then(Slot::record);
        record.expect("the indexes name occupied slots only")
    }

    /// All records that are not hidden, by their slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &Record)> {
        (0..).zip(self.pages.iter().flat_map(|page| page.iter())).filter_map(|(index, slot)| {
            let record = slot.record().filter(|_| !self.is_hidden(index))?;
            Some((MemberId { index, generation: record.generation }, record))
        })
    }

    /// Appends a free slot.
    pub(crate) fn add(&mut self) -> u32 {
        if self.used == self.pages.len() * PAGE_LEN {
            self.pages.push(Arc::new(array::from_fn(|_| Slot::Free { generation: 0 })));
        }
        self.used += 1;
        // There are fewer than 2^24 members.
        u32::try_from(self.used - 1).unwrap_or(u32::MAX)
    }

    /// Puts a record into a free slot.
    pub(crate) fn fill(&mut self, index: u32, mut record: Record) -> MemberId {
        let slot = self.slot_mut(index);
        let Slot::Free { generation } = *slot else { unreachable!("the slot was free") };
        record.generation = generation;
        *slot = Slot::Taken(record);
        MemberId { index, generation }
    }

    /// Frees the slot of a member, which invalidates its id.
    pub(crate) fn clear(&mut self, id: MemberId) -> Option<Record> {
        self.get(id)?;
        let free = Slot::Free { generation: id.generation.wrapping_add(1) };
        match core::mem::replace(self.slot_mut(id.index), free) {
            Slot::Taken(record) => Some(record),
            Slot::Free { .. } => None,
        }
    }

    /// Number of pages that two tables do not share.
    #[cfg(test)]
    pub(super) fn pages_apart(&self, other: &Self) -> usize {
        let pages = self.pages.iter().zip(&other.pages);
        pages.filter(|(one, other)| !Arc::ptr_eq(one, other)).count()
    }
}
