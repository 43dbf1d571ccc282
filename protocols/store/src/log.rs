//! Index from the sequence numbers of one writer's writes to the keys that they changed.
//!
//! Anti-entropy uses this log to find the writes that another node lacks. The log refers to a key by its *row*, the
//! part of the table that holds the key's state. A write is *current* while it is part of that state, and *superseded*
//! afterwards. The log only needs the current writes.

/// Index of a row in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowId(pub(crate) u32);

/// Maximum number of entries in a page. This bounds the work of a single change to the log.
const PAGE_LEN: usize = 1_024;
/// Number of superseded writes that the last page may hold before it is compacted. Without this minimum, a key that is
/// overwritten repeatedly would cause a compaction on almost every write.
const SUPERSEDED_MIN: usize = 64;

/// The rows that one writer's writes changed, in pages, sorted by sequence number.
///
/// Superseded writes stay until they fill half of a page. So a reader must check in the table that a write is current.
#[derive(Clone, Debug, Default)]
pub(crate) struct DotLog {
    pages: Vec<LogPage>,
}

/// Neighbouring entries of the log. Never empty.
#[derive(Clone, Debug)]
struct LogPage {
    /// Number of the first entry, or a lower one.
    first: u64,
    /// For each write, its number as an offset from `first`, and its row. An offset takes half the memory of a number.
    entries: Vec<(u32, RowId)>,
    superseded: usize,
}

impl LogPage {
    fn new(number: u64, row: RowId) -> Self {
        Self { first: number, entries: vec![(0, row)], superseded: 0 }
    }

    /// Position of a number, or the position at which it would be inserted. `None` if it is too far from `first`.
    fn find(&self, number: u64) -> Option<Result<usize, usize>> {
        let Some(behind) = number.checked_sub(self.first) else { return Some(Err(0)) };
        let behind = u32::try_from(behind).ok()?;
        Some(self.entries.binary_search_by_key(&behind, |&(held, _)| held))
    }

    /// Lowers `first` and adjusts the offsets. Returns `false` and changes nothing if an offset would overflow.
    fn begin_at(&mut self, first: u64) -> bool {
        let last = self.entries.last().map_or(0, |&(behind, _)| behind);
        let more = u32::try_from(self.first - first).unwrap_or(u32::MAX);
        if last.checked_add(more).is_none() {
            return false;
        }
        self.first = first;
        self.entries.iter_mut().for_each(|(behind, _)| *behind += more);
        true
    }

    /// Splits off the second half.
    fn split(&mut self) -> Self {
        let mut entries = self.entries.split_off(PAGE_LEN / 2);
        let less = entries.first().map_or(0, |&(behind, _)| behind);
        entries.iter_mut().for_each(|(behind, _)| *behind -= less);
        // We do not know which half has the superseded writes, so both halves keep the full count.
        Self { first: self.first + u64::from(less), entries, superseded: self.superseded }
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, RowId)> + '_ {
        self.entries.iter().map(|&(behind, row)| (self.first + u64::from(behind), row))
    }
}

impl DotLog {
    /// Position of the page for a number.
    fn page(&self, number: u64) -> usize {
        self.pages.partition_point(|page| page.first <= number).saturating_sub(1)
    }

    /// Row of a write, if the log has it.
    pub(crate) fn get(&self, number: u64) -> Option<RowId> {
        let page = self.pages.get(self.page(number))?;
        page.find(number)?.ok().map(|index| page.entries[index].1)
    }

    /// Adds a write. Returns the row that was logged for the number before.
    pub(crate) fn insert(&mut self, number: u64, row: RowId) -> Option<RowId> {
        let at = self.page(number);
        let is_last = at + 1 == self.pages.len();
        let Some(page) = self.pages.get_mut(at) else {
            self.pages.push(LogPage::new(number, row));
            return None;
        };
        let index = match page.find(number) {
            Some(Ok(index)) => return Some(core::mem::replace(&mut page.entries[index].1, row)),
            Some(Err(index)) => index,
            None => {
                self.pages.insert(at + 1, LogPage::new(number, row));
                return None;
            }
        };
        if page.entries.len() < PAGE_LEN {
            if number < page.first && !page.begin_at(number) {
                self.pages.insert(at, LogPage::new(number, row));
                return None;
            }
            if page.entries.len() == page.entries.capacity() {
                // Grow in small steps, since doubling would waste a quarter of the memory on average.
                page.entries.reserve_exact(page.entries.len() / 8 + 8);
            }
            let behind = u32::try_from(number - page.first).expect("it was found so");
            page.entries.insert(index, (behind, row));
        } else if is_last && index == PAGE_LEN {
            // Writes mostly arrive in order. Starting a new page instead of splitting keeps the old pages full.
            self.pages.push(LogPage::new(number, row));
        } else {
            let rest = page.split();
            self.pages.insert(at + 1, rest);
            return self.insert(number, row);
        }
        None
    }

    /// Counts a write as superseded. Compacts its page once more than half of the page's entries are superseded.
    pub(crate) fn note_superseded(&mut self, number: u64, is_current: impl Fn(u64, RowId) -> bool) {
        let at = self.page(number);
        let is_last = at + 1 == self.pages.len();
        let Some(page) = self.pages.get_mut(at) else { return };
        page.superseded += 1;
        if page.superseded * 2 <= page.entries.len() || is_last && page.superseded < SUPERSEDED_MIN
        {
            return;
        }
        let first = page.first;
        page.entries.retain(|&(behind, row)| is_current(first + u64::from(behind), row));
        page.entries.shrink_to(page.entries.len() + page.entries.len() / 8);
        page.superseded = 0;
        let len = page.entries.len();
        if len == 0 {
            self.pages.remove(at);
        } else if at > 0
            && self.pages[at - 1].entries.len() + len <= PAGE_LEN / 2
            && let before = self.pages[at - 1].first
            && self.pages[at].begin_at(before)
        {
            let LogPage { entries, .. } = self.pages.remove(at);
            self.pages[at - 1].entries.extend(entries);
        }
    }

    /// The greatest logged number, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.pages.last().and_then(|page| page.iter().next_back()).map_or(0, |(number, _)| number)
    }

    /// Entries with numbers above `after`, ascending.
    pub(crate) fn after(&self, after: u64) -> impl Iterator<Item = (u64, RowId)> {
        let pages = self.pages.get(self.page(after)..).unwrap_or_default();
        let skipped = pages.first().map_or(0, |page| {
            page.find(after.saturating_add(1))
                .map_or(page.entries.len(), |found| found.unwrap_or_else(|at| at))
        });
        pages.iter().flat_map(LogPage::iter).skip(skipped)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 32 }))]

        #[test]
        fn entries_come_in_the_order_of_their_numbers_however_they_were_put_in(
            start in 0..6_000_u64,
            steps in vec((any::<bool>(), 1..9_000_u64, any::<u32>()), 0..3_000),
            after in 0..9_000_u64,
        ) {
            let (mut log, mut model) = (DotLog::default(), BTreeMap::new());
            for number in (1..start).map(|number| number * 3 / 2) {
                log.insert(number, RowId(1));
                model.insert(number, RowId(1));
            }
            for (is_new, number, row) in steps {
                if is_new {
                    let before = log.insert(number, RowId(row));
                    if let Some(known) = model.insert(number, RowId(row)) {
                        prop_assert_eq!(before, Some(known));
                    }
                } else if model.remove(&number).is_some() {
                    log.note_superseded(number, |number, _| model.contains_key(&number));
                }
                let row = log.get(number).filter(|_| model.contains_key(&number));
                prop_assert_eq!(row, model.get(&number).copied());
            }
            let left = log.after(after).filter(|(number, _)| model.contains_key(number));
            prop_assert!(left.eq(model.range(after + 1..).map(|(&number, &row)| (number, row))));
            let held = log.after(0).count();
            prop_assert!(held <= 2 * model.len() + PAGE_LEN, "{} of {}", held, model.len());
        }
    }

    #[test]
    fn a_write_that_is_overtaken_costs_no_more_than_a_page() {
        let mut log = DotLog::default();
        for number in 1..100_000 {
            log.insert(number, RowId(0));
        }
        let gone = RefCell::new(0);
        for number in 1..100_000 {
            let mut asked = 0;
            let asked = RefCell::new(&mut asked);
            *gone.borrow_mut() = number;
            log.note_superseded(number, |held, _| {
                **asked.borrow_mut() += 1;
                held > *gone.borrow()
            });
            assert!(**asked.borrow() <= PAGE_LEN);
        }
        assert!(log.after(0).count() <= SUPERSEDED_MIN);
    }
}
