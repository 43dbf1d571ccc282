//! Copy-on-write B-tree: a sequence whose copies share all unchanged nodes. Items are found by index or, in a sorted
//! sequence, by key or by hash, in logarithmic time.
//!
//! A node is either a leaf with items, or a branch with child nodes. A change copies the shared nodes on the path to
//! the item, and is made in place in all others. Searching by key goes straight to the item; finding the index as well
//! also adds up the lengths of all previous nodes.

mod position;

use core::cmp::Ordering;
use core::hint::black_box;
use core::ops::{Bound, Range, RangeBounds};
use core::{fmt, iter, mem, slice};

use triomphe::{Arc, ThinArc};

use self::position::{AtIndex, BeforeIndex, ByKey};
pub(super) use self::position::{ByHash, HASH_BITS, Position};

pub(super) trait Item: Clone + Default {
    /// Sort key in a sorted sequence.
    type Key: Clone;

    fn key(&self) -> &Self::Key;

    /// Hash of [`HASH_BITS`] bits, in a sequence that is searched [`ByHash`].
    fn name_hash(&self) -> u64 {
        0
    }

    /// Approximate size of all allocations of the item in bytes, without `size_of::<Self>()`.
    fn heap_bytes(&self) -> usize;
}

/// Maximum size of the items of a leaf in bytes. A change to a shared leaf copies them.
const LEAF_LEN_MAX: usize = 1 << 10;
/// Maximum number of children of a branch.
const CHILDREN_MAX: usize = 32;

pub(super) struct Tree<T: Item>(ThinArc<Header<T>, T>);

struct Header<T: Item> {
    /// `None` for a leaf.
    children: Option<ThinArc<(), Child<T>>>,
    /// Approximate size in bytes, with all descendants.
    bytes: usize,
    /// Number of items, including all descendants. The slice of a leaf may be longer: the rest is spare capacity.
    len: usize,
}

/// Reason why a node can be changed in place.
const UNSHARED: &str = "the node is unshared";

/// Bytes that the allocator adds to each allocation.
pub(super) const PIECE_OVERHEAD: usize = 8;

/// Result of inserting an item into a node.
struct Insertion<T: Item> {
    /// Replaced item with the same key.
    old: Option<T>,
    /// Second half of a node that became too long. The caller adds this half to the parent.
    rest: Option<Tree<T>>,
}

pub(super) struct Child<T: Item> {
    /// Key of the first item.
    key: T::Key,
    /// Hash of the first item.
    name_hash: u64,
    /// Number of items.
    len: usize,
    /// Approximate size in bytes.
    bytes: usize,
    node: Tree<T>,
}

impl<T: Item> Clone for Tree<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Item> Clone for Child<T> {
    fn clone(&self) -> Self {
        Self { key: self.key.clone(), node: self.node.clone(), ..*self }
    }
}

impl<T: Item> Default for Tree<T> {
    fn default() -> Self {
        Self::leaf(iter::empty())
    }
}

impl<T: Item + PartialEq> PartialEq for Tree<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<T: Item + fmt::Debug> fmt::Debug for Tree<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T: Item> Tree<T> {
    const ITEMS_MAX: usize = LEAF_LEN_MAX / size_of::<T>();

    fn leaf(items: impl ExactSizeIterator<Item = T>) -> Self {
        let head = Header { children: None, bytes: 0, len: items.len() };
        Self(ThinArc::from_header_and_iter(head, items)).with_size()
    }

    fn branch(children: impl ExactSizeIterator<Item = Child<T>>) -> Self {
        let children = ThinArc::from_header_and_iter((), children);
        let len = children.slice.iter().map(|child| child.len).sum();
        let head = Header { children: Some(children), bytes: 0, len };
        Self(ThinArc::from_header_and_iter(head, iter::empty())).with_size()
    }

    /// Computes the size of a new node.
    fn with_size(mut self) -> Self {
        let own = PIECE_OVERHEAD + size_of::<usize>() * 2 + size_of::<Header<T>>();
        let items = self.0.slice.iter().map(|item| size_of::<T>() + item.heap_bytes());
        let children = self.children().iter();
        let children = children.map(|child| size_of::<Child<T>>() + child.bytes);
        let bytes = own + items.sum::<usize>() + children.sum::<usize>();
        self.0.with_arc_mut(|node| {
            if let Some(node) = Arc::get_mut(node) {
                node.header_mut().bytes = bytes;
            }
        });
        self
    }

    /// Approximate size in bytes, with all items.
    pub(super) fn bytes(&self) -> usize {
        self.0.header.header.bytes
    }

    /// Items of a leaf. Empty for a branch.
    fn items(&self) -> &[T] {
        &self.0.slice[..self.len().min(self.0.slice.len())]
    }

    /// Children of a branch. Empty for a leaf.
    fn children(&self) -> &[Child<T>] {
        self.0.header.header.children.as_ref().map_or(&[], |children| &children.slice)
    }

    /// This node as a child of a branch. Must not be empty.
    fn as_child(&self) -> Child<T> {
        let (key, name_hash) = self.first_key().expect("the node is not empty");
        Child { key, name_hash, len: self.len(), bytes: self.bytes(), node: self.clone() }
    }

    /// Key and hash of the first item.
    fn first_key(&self) -> Option<(T::Key, u64)> {
        match self.children() {
            [] => self.items().first().map(|first| (first.key().clone(), first.name_hash())),
            [first, ..] => Some((first.key.clone(), first.name_hash)),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.header.header.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Finds the leaf of a position. Returns the items of the leaf, and the position within the leaf.
    fn find_leaf<W: Position<T>>(&self, mut position: W) -> (&[T], W) {
        let mut node = self;
        while let children @ [_, ..] = node.children() {
            let (child, on) = position.descend(children);
            (node, position) = (&children[child].node, on);
        }
        (node.items(), position)
    }

    pub(super) fn get(&self, index: usize) -> Option<&T> {
        let (items, AtIndex(index)) = self.find_leaf(AtIndex(index));
        items.get(index)
    }

    /// Finds an item by key. `order` compares other keys with this key.
    pub(super) fn get_by(&self, order: impl Fn(&T::Key) -> Ordering + Copy) -> Option<&T> {
        self.get_at(ByKey(order))
    }

    pub(super) fn get_at(&self, position: impl Position<T>) -> Option<&T> {
        let (items, position) = self.find_leaf(position);
        items.get(position.locate(items).ok()?)
    }

    /// Loads the items with some hashes into the processor's cache. A single search waits for memory at each level.
    /// Here all searches descend together, so that their waits overlap.
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = u64>) {
        let any = |_: &T| Ordering::Equal;
        let mut paths: Vec<_> = hashes.map(|hash| (self, ByHash::new(hash, any))).collect();
        // All leaves have the same depth.
        while paths.first().is_some_and(|(node, _)| !node.children().is_empty()) {
            for (node, position) in &mut paths {
                let children = node.children();
                let (child, within) = position.descend(children);
                (*node, *position) = (&children[child].node, within);
            }
            for (node, position) in &paths {
                black_box(match (node.children(), node.items()) {
                    ([], items) => items.get(position.estimate(items.len())).map(Item::name_hash),
                    (all, _) => all.get(position.estimate(all.len())).map(|child| child.name_hash),
                });
            }
        }
        for (leaf, position) in paths {
            black_box(leaf.get_at(position).map(Item::heap_bytes));
        }
    }

    /// Finds the index of an item by key. `Err`: index for inserting such an item.
    pub(super) fn find(&self, order: impl Fn(&T::Key) -> Ordering + Copy) -> Result<usize, usize> {
        self.index_of(ByKey(order))
    }

    pub(super) fn index_of(&self, mut position: impl Position<T>) -> Result<usize, usize> {
        let (mut node, mut before) = (self, 0);
        while let children @ [_, ..] = node.children() {
            let (next, within) = position.descend(children);
            before += children[..next].iter().map(|child| child.len).sum::<usize>();
            (node, position) = (&children[next].node, within);
        }
        let found = position.locate(node.items());
        found.map(|index| before + index).map_err(|index| before + index)
    }

    pub(super) fn iter(&self) -> Iter<'_, T> {
        self.range(..)
    }

    /// Iterates over the items with some indices.
    pub(super) fn range(&self, indices: impl RangeBounds<usize>) -> Iter<'_, T> {
        let len = self.len();
        let from = match indices.start_bound() {
            Bound::Included(&from) => from,
            Bound::Excluded(&before) => before + 1,
            Bound::Unbounded => 0,
        };
        let to = match indices.end_bound() {
            Bound::Included(&last) => last + 1,
            Bound::Excluded(&to) => to,
            Bound::Unbounded => len,
        };
        let to = to.min(len);
        Iter { tree: self, indices: from.min(to)..to, front: [].iter(), back: [].iter() }
    }

    // ── Changes ─────────────────────────────────────────────────────────────────────────────────

    /// Copies this node if another sequence shares the node, so that changes can be made in place.
    fn make_unshared(&mut self) {
        if ThinArc::strong_count(&self.0) > 1 {
            self.prefetch_counts();
            *self = match self.children() {
                [] => Self::leaf(self.items().iter().cloned()),
                children => Self::branch(children.iter().cloned()),
            };
        }
    }

    /// Loads the reference counts that a copy of this node raises into the processor's cache. Plain reads wait for
    /// memory together, while atomic increments would wait one after the other.
    fn prefetch_counts(&self) {
        let items = self.items().iter().map(Item::heap_bytes);
        black_box(items.chain(self.children().iter().map(|child| child.node.len())).max());
    }

    /// Changes a child, then updates key, length and size of the child in this node. The flag that `change` returns,
    /// and the flag in the result, say whether the first item may have changed.
    fn change_child<R>(
        &mut self,
        child_index: usize,
        change: impl FnOnce(&mut Self) -> (R, bool),
    ) -> (R, bool) {
        self.make_unshared();
        self.0.with_arc_mut(|node| {
            let head = Arc::get_mut(node).expect(UNSHARED).header_mut();
            let children = head.children.as_mut().expect("a branch has children");
            children.with_arc_mut(|children| {
                let child = &mut Arc::get_mut(children).expect(UNSHARED).slice_mut()[child_index];
                let (changed, is_first) = change(&mut child.node);
                if is_first && let Some(first) = child.node.first_key() {
                    (child.key, child.name_hash) = first;
                }
                head.len += child.node.len();
                head.len -= mem::replace(&mut child.len, child.node.len());
                head.bytes += child.node.bytes();
                head.bytes -= mem::replace(&mut child.bytes, child.node.bytes());
                (changed, is_first && child_index == 0)
            })
        })
    }

    /// Changes an item in place. The key must not change.
    pub(super) fn change<R>(&mut self, index: usize, change: impl FnOnce(&mut T) -> R) -> R {
        self.change_at(AtIndex(index), change).expect("the index is below the length")
    }

    /// Changes the item at a position in place, if there is one. The key must not change.
    pub(super) fn change_at<R>(
        &mut self,
        position: impl Position<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        self.change_below(position, change).0
    }

    fn change_below<R>(
        &mut self,
        position: impl Position<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> (Option<R>, bool) {
        if let children @ [_, ..] = self.children() {
            let (child_index, position) = position.descend(children);
            return self.change_child(child_index, |child| child.change_below(position, change));
        }
        let Ok(index) = position.locate(self.items()) else { return (None, false) };
        self.make_unshared();
        self.change_items(|items, head| {
            let item = &mut items[index];
            head.bytes -= item.heap_bytes();
            let changed = change(item);
            head.bytes += item.heap_bytes();
            (Some(changed), index == 0)
        })
    }

    /// Changes an unshared leaf: the items with the spare capacity, and the header.
    fn change_items<R>(&mut self, change: impl FnOnce(&mut [T], &mut Header<T>) -> R) -> R {
        self.0.with_arc_mut(|node| {
            let node = Arc::get_mut(node).expect(UNSHARED);
            let mut head = Header { children: None, ..*node.header() };
            let changed = change(node.slice_mut(), &mut head);
            *node.header_mut() = head;
            changed
        })
    }

    pub(super) fn replace(&mut self, index: usize, item: T) {
        self.change(index, |old| *old = item);
    }

    /// Inserts an item at an index.
    pub(super) fn insert(&mut self, index: usize, item: T) {
        self.set_at(BeforeIndex(index), item);
    }

    /// Inserts an item by key. Returns the replaced item, if any.
    pub(super) fn set_by(
        &mut self,
        order: impl Fn(&T::Key) -> Ordering + Copy,
        item: T,
    ) -> Option<T> {
        self.set_at(ByKey(order), item)
    }

    pub(super) fn set_at(&mut self, position: impl Position<T>, item: T) -> Option<T> {
        let (Insertion { old, rest }, _) = self.insert_below(position, item);
        if let Some(rest) = rest {
            *self = Self::branch([self.as_child(), rest.as_child()].into_iter());
        }
        old
    }

    fn insert_below(&mut self, position: impl Position<T>, item: T) -> (Insertion<T>, bool) {
        if let children @ [_, ..] = self.children() {
            let (child_index, position) = position.descend(children);
            let (mut inserted, is_first) =
                self.change_child(child_index, |child| child.insert_below(position, item));
            if let Some(rest) = inserted.rest {
                let node = self.children()[child_index].node.clone();
                inserted.rest =
                    self.set_children(child_index..child_index + 1, [Some(node), Some(rest)]);
            }
            return (inserted, is_first);
        }
        let len = self.items().len();
        let index = match position.locate(self.items()) {
            Ok(index) => {
                let (old, is_first) =
                    self.change_below(AtIndex(index), |old| mem::replace(old, item));
                return (Insertion { old, rest: None }, is_first);
            }
            Err(index) => index,
        };
        let mut rest = None;
        if len < Self::ITEMS_MAX {
            self.reserve_one();
            self.change_items(|items, head| {
                head.len += 1;
                head.bytes += item.heap_bytes();
                items[len] = item;
                items[index..=len].rotate_right(1);
            });
        } else {
            // Splits at the end where the item is added: a sequence that grows there leaves full nodes behind.
            let half = if index == len || index == 0 { index } else { len / 2 };
            let mut later = Self::leaf(self.items()[half..].iter().cloned());
            *self = Self::leaf(self.items()[..half].iter().cloned());
            if index > half || index == len {
                later.insert_below(BeforeIndex(index - half), item);
            } else {
                self.insert_below(BeforeIndex(index), item);
            }
            rest = Some(later);
        }
        (Insertion { old: None, rest }, index == 0)
    }

    /// Makes a leaf unshared, with capacity for another item.
    fn reserve_one(&mut self) {
        let (items, room) = (self.items(), self.0.slice.len());
        if items.len() == room || ThinArc::strong_count(&self.0) > 1 {
            self.prefetch_counts();
            let len = items.len();
            // Many sequences stay small, so the capacity grows by a quarter only.
            let capacity = (len + 1 + len / 4).min(Self::ITEMS_MAX);
            let item = |index| items.get(index).cloned().unwrap_or_default();
            *self = Self::leaf((0..capacity).map(item));
            self.change_items(|_, head| head.len = len);
        }
    }

    /// Replaces some children of a branch. Returns the second half if there are too many then.
    fn set_children(&mut self, indices: Range<usize>, nodes: [Option<Self>; 2]) -> Option<Self> {
        let mut all = self.children().to_vec();
        let (is_first, is_last) = (indices.start == 0, indices.end == all.len());
        all.splice(indices, nodes.into_iter().flatten().map(|node| node.as_child()));
        let len = all.len();
        if len <= CHILDREN_MAX {
            *self = Self::branch(all.into_iter());
            return None;
        }
        let half = if is_last {
            len - 1
        } else if is_first {
            1
        } else {
            len / 2
        };
        let rest = Self::branch(all.split_off(half).into_iter());
        *self = Self::branch(all.into_iter());
        Some(rest)
    }

    pub(super) fn remove(&mut self, index: usize) {
        self.remove_at(AtIndex(index));
    }

    /// Removes and returns the item with a key.
    pub(super) fn remove_by(&mut self, order: impl Fn(&T::Key) -> Ordering + Copy) -> Option<T> {
        self.remove_at(ByKey(order))
    }

    pub(super) fn remove_at(&mut self, position: impl Position<T>) -> Option<T> {
        let (taken, _) = self.remove_below(position);
        while let [only] = self.children() {
            *self = only.node.clone();
        }
        taken
    }

    fn remove_below(&mut self, position: impl Position<T>) -> (Option<T>, bool) {
        let children @ [_, ..] = self.children() else {
            let Ok(index) = position.locate(self.items()) else { return (None, false) };
            self.make_unshared();
            let taken = self.change_items(|items, head| {
                head.bytes -= items[index].heap_bytes();
                items[index..head.len].rotate_left(1);
                head.len -= 1;
                mem::take(&mut items[head.len])
            });
            // A leaf that is less than half full releases the spare capacity.
            if self.items().len() < self.0.slice.len() / 2 {
                *self = Self::leaf(self.items().iter().cloned());
            }
            return (Some(taken), index == 0);
        };
        let (child_index, position) = position.descend(children);
        let taken = self.change_child(child_index, |child| child.remove_below(position));
        let children = self.children();
        let node = &children[child_index].node;
        if !node.is_small() {
            return taken;
        }
        let (indices, nodes) = if let Some(next) = children.get(child_index + 1) {
            (child_index..child_index + 2, node.merge(&next.node))
        } else if child_index > 0 {
            (child_index - 1..child_index + 1, children[child_index - 1].node.merge(node))
        } else {
            (
                child_index..child_index + 1,
                [Some(node.clone()).filter(|node| !node.is_empty()), None],
            )
        };
        // There are no more children than before, so nothing is split off.
        self.set_children(indices, nodes);
        taken
    }

    fn is_small(&self) -> bool {
        self.items().len() < Self::ITEMS_MAX / 4 && self.children().len() < CHILDREN_MAX / 4
    }

    /// Merges two neighbours into a single node, or balances the two if there are too many items.
    fn merge(&self, next: &Self) -> [Option<Self>; 2] {
        if self.is_empty() {
            return [Some(next.clone()).filter(|next| !next.is_empty()), None];
        }
        if self.children().is_empty() {
            return merge_or_split([self.items(), next.items()], Self::ITEMS_MAX, Self::leaf);
        }
        merge_or_split([self.children(), next.children()], CHILDREN_MAX, Self::branch)
    }

    /// Replaces some items by new items.
    pub(super) fn splice(
        &mut self,
        indices: Range<usize>,
        items: impl ExactSizeIterator<Item = T>,
    ) {
        /// Rebuilding the sequence costs this many times less per item than a single change.
        const CHEAPER: usize = 64;
        if (indices.len() + items.len()) * CHEAPER < self.len() {
            for index in indices.clone().rev() {
                self.remove(index);
            }
            for (offset, item) in items.enumerate() {
                self.insert(indices.start + offset, item);
            }
        } else {
            let (before, after) = (self.range(..indices.start), self.range(indices.end..));
            *self = before.cloned().chain(items).chain(after.cloned()).collect();
        }
    }
}

impl<T: Item> FromIterator<T> for Tree<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let (mut items, mut nodes) = (items.into_iter(), Vec::new());
        loop {
            let part: Vec<T> = items.by_ref().take(Self::ITEMS_MAX).collect();
            if part.is_empty() {
                break;
            }
            nodes.push(Self::leaf(part.into_iter()));
        }
        while nodes.len() > 1 {
            let parts = nodes.chunks(CHILDREN_MAX);
            nodes = parts.map(|part| Self::branch(part.iter().map(Self::as_child))).collect();
        }
        nodes.pop().unwrap_or_default()
    }
}

/// Iterator over some items, from both ends.
pub(super) struct Iter<'a, T: Item> {
    tree: &'a Tree<T>,
    indices: Range<usize>,
    front: slice::Iter<'a, T>,
    back: slice::Iter<'a, T>,
}

impl<'a, T: Item> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        let index = self.indices.next()?;
        if self.front.as_slice().is_empty() {
            let (items, AtIndex(within)) = self.tree.find_leaf(AtIndex(index));
            self.front = items[within..].iter();
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indices.size_hint()
    }
}

impl<T: Item> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.indices.next_back()?;
        if self.back.as_slice().is_empty() {
            let (items, AtIndex(within)) = self.tree.find_leaf(AtIndex(index));
            self.back = items[..=within].iter();
        }
        self.back.next_back()
    }
}

impl<T: Item> ExactSizeIterator for Iter<'_, T> {}

/// Creates a single node of two slices, or two nodes of equal length if there are more than `len_max` elements.
fn merge_or_split<U: Clone, N>(
    slices: [&[U]; 2],
    len_max: usize,
    make: impl Fn(std::vec::IntoIter<U>) -> N,
) -> [Option<N>; 2] {
    let mut all = slices.concat();
    if all.len() <= len_max {
        return [Some(make(all.into_iter())), None];
    }
    let rest = all.split_off(all.len() / 2);
    [Some(make(all.into_iter())), Some(make(rest.into_iter()))]
}

#[cfg(test)]
mod tests;
