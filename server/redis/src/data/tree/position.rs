//! Ways to find an item of a tree from the root down: by index, by key, and by hash.

use core::cmp::Ordering;

use super::{Child, Item};

/// Position of an item, or of the gap where an item would be, to be found from the root down.
pub(in super::super) trait Position<T: Item>: Copy {
    /// Chooses a child of a branch. Returns the index of the child, and the position within the child.
    fn descend(self, children: &[Child<T>]) -> (usize, Self);

    /// Finds the item in a leaf. `Err`: index for inserting an item here.
    fn locate(self, items: &[T]) -> Result<usize, usize>;
}

/// Position of the item with an index.
#[derive(Clone, Copy)]
pub(super) struct AtIndex(pub(super) usize);

/// Position of the gap before an index.
#[derive(Clone, Copy)]
pub(super) struct BeforeIndex(pub(super) usize);

/// Position of the item with a key. The function compares other keys with this key.
#[derive(Clone, Copy)]
pub(super) struct ByKey<F>(pub(super) F);

fn find_child<T: Item>(
    children: &[Child<T>],
    mut index: usize,
    fits: fn(&usize, &usize) -> bool,
) -> (usize, usize) {
    for (child_index, child) in children.iter().enumerate() {
        if fits(&index, &child.len) || child_index + 1 == children.len() {
            return (child_index, index);
        }
        index -= child.len;
    }
    (0, index)
}

impl<T: Item> Position<T> for AtIndex {
    fn descend(self, children: &[Child<T>]) -> (usize, Self) {
        let (child, index) = find_child(children, self.0, usize::lt);
        (child, Self(index))
    }

    fn locate(self, _: &[T]) -> Result<usize, usize> {
        Ok(self.0)
    }
}

impl<T: Item> Position<T> for BeforeIndex {
    fn descend(self, children: &[Child<T>]) -> (usize, Self) {
        let (child, index) = find_child(children, self.0, usize::le);
        (child, Self(index))
    }

    fn locate(self, _: &[T]) -> Result<usize, usize> {
        Err(self.0)
    }
}

impl<T: Item, F: Fn(&T::Key) -> Ordering + Copy> Position<T> for ByKey<F> {
    fn descend(self, children: &[Child<T>]) -> (usize, Self) {
        let next = children.partition_point(|child| self.0(&child.key) != Ordering::Greater);
        (next.saturating_sub(1), self)
    }

    fn locate(self, items: &[T]) -> Result<usize, usize> {
        // A linear search: neighbours are in the same cache lines, while each step of a binary search would wait for
        // memory.
        let at = items.iter().position(|item| self.0(item.key()) != Ordering::Less);
        let at = at.unwrap_or(items.len());
        let is_it = items.get(at).is_some_and(|item| self.0(item.key()) == Ordering::Equal);
        if is_it { Ok(at) } else { Err(at) }
    }
}

/// Number of bits of an [`Item::name_hash`].
pub(in super::super) const HASH_BITS: usize = 48;

/// Position of an item in a sequence that is sorted by [`Item::name_hash`]. Hashes are spread evenly, so the search in
/// each node starts where the hash is expected, and reads few cache lines (interpolation search). If they are not, it
/// reads the whole node.
#[derive(Clone, Copy)]
pub(in super::super) struct ByHash<F> {
    hash: u64,
    /// Lowest and highest hash that the present node may have.
    bounds: (u64, u64),
    /// Compares another item of the same hash with this item.
    order: F,
}

impl<F> ByHash<F> {
    pub(in super::super) fn new(hash: u64, order: F) -> Self {
        // A client may send any number as a cursor.
        let end = 1 << HASH_BITS;
        Self { hash: hash.min(end), bounds: (0, end), order }
    }

    /// Expected index among `len` items or children; 0 if there are none.
    pub(super) fn estimate(&self, len: usize) -> usize {
        let (low, high) = self.bounds;
        usize::try_from((self.hash - low) * len as u64 / (high - low + 1)).unwrap_or(0)
    }
}

impl<T: Item, F: Fn(&T) -> Ordering + Copy> Position<T> for ByHash<F> {
    fn descend(self, children: &[Child<T>]) -> (usize, Self) {
        let is_later = |child: &Child<T>| {
            let by_item = || child.node.get(0).map_or(Ordering::Less, self.order);
            child.name_hash.cmp(&self.hash).then_with(by_item) == Ordering::Greater
        };
        let mut at = self.estimate(children.len());
        while at > 0 && is_later(&children[at]) {
            at -= 1;
        }
        while children.get(at + 1).is_some_and(|next| !is_later(next)) {
            at += 1;
        }
        let low = children[at].name_hash.min(self.hash);
        let high = children.get(at + 1).map_or(self.bounds.1, |next| next.name_hash);
        (at, Self { bounds: (low, high), ..self })
    }

    fn locate(self, items: &[T]) -> Result<usize, usize> {
        let order = |item: &T| item.name_hash().cmp(&self.hash).then_with(|| (self.order)(item));
        let (mut from, mut to, mut at) = (0, items.len(), self.estimate(items.len()));
        while from < to {
            match order(&items[at]) {
                Ordering::Equal => return Ok(at),
                Ordering::Less => (from, at) = (at + 1, at + 1),
                Ordering::Greater => (to, at) = (at, at.saturating_sub(1)),
            }
        }
        Err(from)
    }
}
