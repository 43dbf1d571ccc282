//! Sorting and ordered collections with little machine code.
//!
//! The compiler copies the standard library's sort, about 4 kB, for every combination of an element type and a
//! comparison. It does the same for every type of `BTreeMap` or `BTreeSet` that `collect` builds, because `collect` sorts
//! the items first. The program has dozens of such places, and its image has a size limit. The methods here give the
//! same results without these copies, but are slower. Use the standard methods where speed matters.

use core::cmp::Ordering;

/// Stable sorting in which all element types share one copy of the algorithm.
pub trait SharedSort<T> {
    /// Sorts like [`slice::sort_by`].
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts like [`slice::sort_by_key`].
    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        for (a, b) in sorting_swaps(self.len(), &mut |a, b| compare(&self[a], &self[b])) {
            self.swap(a, b);
        }
    }
}

/// Returns the swaps that sort a slice of `len` elements. `compare` compares the elements at two positions.
fn sorting_swaps(
    len: usize,
    compare: &mut dyn FnMut(usize, usize) -> Ordering,
) -> Vec<(usize, usize)> {
    // After sorting, `sources[i]` is the position of the element that belongs at position `i`.
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|&a, &b| compare(a, b));

    // Each swap puts one element in its place, and passes the element from `start` on along the permutation's cycle.
    let mut swaps = Vec::new();
    for start in 0..len {
        let mut position = start;
        loop {
            let source = core::mem::replace(&mut sources[position], position);
            if source == start {
                break;
            }
            swaps.push((position, source));
            position = source;
        }
    }
    swaps
}

/// Building an ordered map or set without a sort.
pub trait CollectByInsertion: Iterator + Sized {
    /// Collects like [`Iterator::collect`], but inserts the items one by one.
    fn collect_by_insertion<C: Default + Extend<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> CollectByInsertion for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Returns all lists of up to six keys from 0 to 5. Each key is paired with its position, which reveals an unstable
    /// sort.
    fn all_short_lists() -> impl Iterator<Item = Vec<(u32, u32)>> {
        (0..=6).flat_map(|len| {
            let list = move |digits| (0..len).map(|at| (digits / 6_u32.pow(at) % 6, at)).collect();
            (0..6_u32.pow(len)).map(list)
        })
    }

    #[test]
    fn the_shared_sort_agrees_with_the_standard_stable_sort() {
        for mut list in all_short_lists() {
            let mut expected = list.clone();
            expected.sort_by_key(|&(key, _)| key);
            list.shared_sort_by_key(|&(key, _)| key);
            assert_eq!(list, expected);
        }
    }

    #[test]
    fn insertion_agrees_with_collect_even_if_keys_repeat() {
        for list in all_short_lists() {
            let inserted: BTreeMap<u32, u32> = list.iter().copied().collect_by_insertion();
            assert_eq!(inserted, list.into_iter().collect());
        }
    }
}
