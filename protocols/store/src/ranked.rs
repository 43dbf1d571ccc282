//! A sorted list that supports lookup by sort key and by rank (position).
//!
//! Each entry refers to a *row*, a slot of the store's table. The store uses these lists to order the elements of a
//! collection by the hash of their names, and the members of a sorted set by score.

use core::cmp::Ordering;
use core::ops::Range;

use crate::log::RowId;

/// Maximum number of entries of a page. No insertion moves more than that.
const PAGE_LEN: usize = 512;

/// Sorted list in pages. There may be millions of entries, so each takes only four bytes more than the key.
#[derive(Clone, Debug)]
pub(crate) struct RankedList<K> {
    pages: Vec<RankedPage<K>>,
    len: usize,
}

/// Neighbouring entries. Never empty.
#[derive(Clone, Debug)]
struct RankedPage<K> {
    /// Copy of the first entry, so that a search for the right page does not have to load each page's entries.
    first: (K, RowId),
    entries: Vec<(K, RowId)>,
}

impl<K> Default for RankedList<K> {
    fn default() -> Self {
        Self { pages: Vec::new(), len: 0 }
    }
}

impl<K: Copy> RankedPage<K> {
    fn new(entries: Vec<(K, RowId)>) -> Option<Self> {
        Some(Self { first: *entries.first()?, entries })
    }
}

/// In these methods, the argument `order` compares an entry of the list with the entry that is being searched for.
impl<K: Copy> RankedList<K> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the page and position of the matching entry. `Err` holds the place where the entry would be inserted.
    fn find(
        &self,
        order: impl Fn(&(K, RowId)) -> Ordering,
    ) -> Result<(usize, usize), (usize, usize)> {
        let behind = self.pages.partition_point(|page| order(&page.first).is_le());
        let at = behind.saturating_sub(1);
        let Some(page) = self.pages.get(at) else { return Err((0, 0)) };
        page.entries
            .binary_search_by(order)
            .map(|position| (at, position))
            .map_err(|position| (at, position))
    }

    /// Returns the rank of the matching entry. `Err` holds the rank at which the entry would be inserted.
    pub(crate) fn rank(&self, order: impl Fn(&(K, RowId)) -> Ordering) -> Result<usize, usize> {
        let before =
            |at: usize| self.pages[..at].iter().map(|page| page.entries.len()).sum::<usize>();
        let found = self.find(order);
        found
            .map(|(at, position)| before(at) + position)
            .map_err(|(at, position)| before(at) + position)
    }

    /// Inserts an entry. If an equal one exists, replaces it and returns its row.
    pub(crate) fn insert(
        &mut self,
        order: impl Fn(&(K, RowId)) -> Ordering,
        entry: (K, RowId),
    ) -> Option<RowId> {
        let (at, position) = match self.find(order) {
            Ok((at, position)) => {
                let page = &mut self.pages[at];
                let before = core::mem::replace(&mut page.entries[position], entry);
                page.first = page.entries[0];
                return Some(before.1);
            }
            Err(gap) => gap,
        };
        self.len += 1;
        let is_last = at + 1 >= self.pages.len();
        let Some(page) = self.pages.get_mut(at) else {
            self.pages.extend(RankedPage::new(vec![entry]));
            return None;
        };
        if page.entries.len() < PAGE_LEN {
            page.insert(position, entry);
        } else if is_last && position == PAGE_LEN {
            // Starting a new page instead of splitting keeps the pages full when entries arrive in order.
            self.pages.extend(RankedPage::new(vec![entry]));
        } else {
            let mut rest = page.entries.split_off(PAGE_LEN / 2);
            if position > PAGE_LEN / 2 {
                rest.insert(position - PAGE_LEN / 2, entry);
            } else {
                page.insert(position, entry);
            }
            page.entries.shrink_to(PAGE_LEN / 2 + PAGE_LEN / 16);
            self.pages.splice(at + 1..at + 1, RankedPage::new(rest));
        }
        None
    }

    /// Removes the matching entry if it refers to `row`. Returns whether an entry was removed.
    pub(crate) fn remove(&mut self, order: impl Fn(&(K, RowId)) -> Ordering, row: RowId) -> bool {
        let Ok((at, position)) = self.find(order) else { return false };
        let is_it = self.pages[at].entries[position].1 == row;
        if is_it {
            self.remove_at(at, position);
        }
        is_it
    }

    fn remove_at(&mut self, at: usize, position: usize) {
        self.len -= 1;
        let page = &mut self.pages[at];
        page.entries.remove(position);
        let Some(&first) = page.entries.first() else {
            self.pages.remove(at);
            return;
        };
        page.first = first;
        let len = page.entries.len();
        if at > 0 && self.pages[at - 1].entries.len() + len <= PAGE_LEN / 2 {
            let RankedPage { entries, .. } = self.pages.remove(at);
            self.pages[at - 1].entries.extend(entries);
        }
    }

    /// Removes the entry of a row by a search through the whole list.
    pub(crate) fn remove_row(&mut self, row: RowId) {
        let found = self.pages.iter().enumerate().find_map(|(at, page)| {
            Some((at, page.entries.iter().position(|&(_, held)| held == row)?))
        });
        found.into_iter().for_each(|(at, position)| self.remove_at(at, position));
    }

    /// Keeps only the entries for whose row `is_kept` returns true.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(RowId) -> bool) {
        self.len = 0;
        self.pages.retain_mut(|page| {
            page.entries.retain(|&(_, row)| is_kept(row));
            self.len += page.entries.len();
            page.entries.first().map(|&first| page.first = first).is_some()
        });
    }

    /// Entries in a range of ranks.
    pub(crate) fn range(
        &self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (K, RowId)> + '_ {
        let (mut start, mut skipped) = (0, ranks.start.min(self.len));
        while let Some(page) = self.pages.get(start)
            && skipped >= page.entries.len()
        {
            skipped -= page.entries.len();
            start += 1;
        }
        let (mut end, mut left) =
            (start, skipped + ranks.end.min(self.len).saturating_sub(ranks.start));
        while let Some(page) = self.pages.get(end)
            && left > page.entries.len()
        {
            left -= page.entries.len();
            end += 1;
        }
        let pages = self.pages.get(start..=end).unwrap_or_default().iter().enumerate();
        pages.flat_map(move |(at, page)| {
            let from = if at == 0 { skipped } else { 0 };
            let to = if at == end - start { left } else { page.entries.len() };
            page.entries.get(from..to).unwrap_or_default().iter().copied()
        })
    }
}

impl<K: Copy> RankedPage<K> {
    fn insert(&mut self, position: usize, entry: (K, RowId)) {
        if self.entries.len() == self.entries.capacity() {
            // Grow in small steps, since doubling would waste a quarter of the memory on average.
            self.entries.reserve_exact(self.entries.len() / 8 + 2);
        }
        self.entries.insert(position, entry);
        self.first = self.entries[0];
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 64 } else { 16 }))]

        #[test]
        fn entries_are_found_by_their_order_and_by_their_rank(
            start in 0..3_000_u32,
            steps in vec((0..8_u8, 0..4_500_u32, any::<u32>()), 0..2_000),
        ) {
            let (mut ranked, mut model) = (RankedList::default(), BTreeMap::new());
            for key in (0..start).map(|number| number * 3 / 2) {
                model.insert(key, RowId(key));
                ranked.insert(|entry| entry.0.cmp(&key), (key, RowId(key)));
            }
            for (step, key, row) in steps {
                let order = |entry: &(u32, RowId)| entry.0.cmp(&key);
                match step {
                    0..4 => {
                        let before = ranked.insert(order, (key, RowId(row)));
                        prop_assert_eq!(before, model.insert(key, RowId(row)));
                    }
                    4 | 5 => {
                        let held = model.get(&key).copied();
                        prop_assert!(!ranked.remove(order, RowId(u32::MAX)));
                        prop_assert_eq!(ranked.remove(order, held.unwrap_or(RowId(0))), held.is_some());
                        model.remove(&key);
                    }
                    6 if row % 64 == 0 => {
                        let is_kept = |row: RowId| row.0 % 5 != key % 5;
                        ranked.retain(is_kept);
                        model.retain(|_, &mut row| is_kept(row));
                    }
                    _ => {
                        let rank = model.range(..key).count();
                        let expected = if model.contains_key(&key) { Ok(rank) } else { Err(rank) };
                        prop_assert_eq!(ranked.rank(order), expected);
                    }
                }
                prop_assert_eq!(ranked.len(), model.len());
            }
            let all: Vec<_> = model.into_iter().collect();
            for (from, to) in [(0, all.len()), (all.len() / 3, all.len() / 2), (600, 500), (9_999, 10_000)] {
                let expected = all.get(from..to.min(all.len())).unwrap_or_default();
                prop_assert!(ranked.range(from..to).eq(expected.iter().copied()));
                prop_assert!(ranked.range(from..to).rev().eq(expected.iter().rev().copied()));
            }
        }
    }
}
