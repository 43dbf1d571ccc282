//! Internal to Rumormill: a sorted map with cheap copies. A copy shares all parts with the original that have not
//! changed since. So a cell's snapshots and long answers are encoded from a copy while entries of the log change the
//! original, and a catalog of services is in use while the next one is built.
//!
//! The map is a B-tree with entries in its leaves. A change copies only shared nodes on the path to the leaf, and
//! modifies others in place. Each branch stores the latest change below it, so changes in a range of keys are found
//! without visiting the entries.

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::{fmt, slice};
use std::sync::Arc;

/// Maximum number of entries in a leaf, and of children of a branch. Larger nodes are split in two.
const NODE_MAX: usize = 64;

/// A value with the index of its last change.
pub trait Versioned: Clone {
    /// Index of the log entry that last changed the value; zero if unused.
    fn changed_at(&self) -> u64 {
        0
    }
}

impl<T> Versioned for Arc<T> {}

impl Versioned for () {}

/// A number is its own index.
impl Versioned for u64 {
    fn changed_at(&self) -> u64 {
        *self
    }
}

/// A sorted map with cheap copies.
pub struct SharedMap<K, V> {
    root: Arc<TreeNode<K, V>>,
    len: usize,
}

#[derive(Clone, Debug)]
enum TreeNode<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone, Debug)]
struct Child<K, V> {
    /// Lower bound of the keys. All keys of earlier children are less.
    first: K,
    /// Latest change of a value below this child.
    changed_at: u64,
    node: Arc<TreeNode<K, V>>,
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self { root: Arc::clone(&self.root), len: self.len }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(TreeNode::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K, V> SharedMap<K, V> {
    /// Number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entries, sorted by key.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::new(&self.root)
    }

    /// The keys, ascending.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// The values, sorted by key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Number of leading entries for which the predicate holds. The predicate must not hold again after the first
    /// `false`. Visits each leaf before that point, but not its entries.
    pub fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> usize {
        let (mut count, mut node) = (0, &*self.root);
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    return count + entries.partition_point(|(key, _)| is_before(key));
                }
                TreeNode::Branch(children) => {
                    let last =
                        children.partition_point(|child| is_before(&child.first)).saturating_sub(1);
                    count += children[..last].iter().map(|child| child.node.len()).sum::<usize>();
                    node = &children[last].node;
                }
            }
        }
    }

    /// The entry with the least key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The entry with the greatest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                TreeNode::Leaf(entries) => return entries.last().map(|(key, value)| (key, value)),
                TreeNode::Branch(children) => node = &children.last()?.node,
            }
        }
    }

    /// Maps all entries in order, lazily.
    pub fn map_into_iter<T>(self, make: impl Fn(&K, &V) -> T) -> impl Iterator<Item = T> {
        let mut path = vec![(self.root, 0)];
        core::iter::from_fn(move || {
            while let Some((node, position)) = path.last_mut() {
                let at = *position;
                *position += 1;
                match &**node {
                    TreeNode::Leaf(entries) if at < entries.len() => {
                        return Some(make(&entries[at].0, &entries[at].1));
                    }
                    TreeNode::Branch(children) if at < children.len() => {
                        let below = Arc::clone(&children[at].node);
                        path.push((below, 0));
                    }
                    _ => drop(path.pop()),
                }
            }
            None
        })
    }
}

impl<K: Clone, V: Clone> SharedMap<K, V> {
    /// Clones all entries in order, lazily.
    #[expect(clippy::should_implement_trait, reason = "the type of the iterator has no name")]
    pub fn into_iter(self) -> impl Iterator<Item = (K, V)> {
        self.map_into_iter(|key, value| (key.clone(), value.clone()))
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The entry of a key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let mut node = &*self.root;
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    let (key, value) = &entries[position_of(entries, key).ok()?];
                    return Some((key, value));
                }
                TreeNode::Branch(children) => node = &children[child_of(children, key)].node,
            }
        }
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Returns whether a key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Iterates over all entries from a key on.
    pub fn iter_from<Q: Ord + ?Sized>(&self, from: &Q) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (mut above, mut node) = (Vec::new(), &*self.root);
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    let from = position_of(entries, from).unwrap_or_else(|position| position);
                    return Iter { above, leaf: entries[from..].iter() };
                }
                TreeNode::Branch(children) => {
                    let child = child_of(children, from);
                    above.push(children[child + 1..].iter());
                    node = &children[child].node;
                }
            }
        }
    }
}

// ── Ranges ──────────────────────────────────────────────────────────────────────────────────────

/// Ranges are given by a function that compares a key with the range: before, within or after.
impl<K, V: Versioned> SharedMap<K, V> {
    /// Returns the latest change of a value in a range of keys; zero if the range is empty.
    pub fn changed_at(&self, range: impl Fn(&K) -> Ordering) -> u64 {
        self.root.changed_within(&range, None)
    }
}

impl<K: PartialEq, V: PartialEq> SharedMap<K, V> {
    /// Returns `true` only if another map has the same entries in a range of keys. May return `false` for equal maps.
    /// Fast if one map is a copy of the other with few changes since.
    pub fn is_same_within(&self, other: &Self, range: impl Fn(&K) -> Ordering) -> bool {
        is_same(&self.root, &other.root, &range)
    }
}

impl<K, V> TreeNode<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.iter().map(|child| child.node.len()).sum(),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(entries) => entries.is_empty(),
            Self::Branch(children) => children.is_empty(),
        }
    }
}

impl<K, V: Versioned> TreeNode<K, V> {
    fn latest_change(&self) -> u64 {
        match self {
            Self::Leaf(entries) => entries.iter().map(|(_, value)| value.changed_at()).max(),
            Self::Branch(children) => children.iter().map(|child| child.changed_at).max(),
        }
        .unwrap_or_default()
    }

    /// `next` is a key after all keys of this node.
    fn changed_within(&self, range: &impl Fn(&K) -> Ordering, next: Option<&K>) -> u64 {
        let children = match self {
            Self::Leaf(entries) => {
                let within = entries.iter().filter(|(key, _)| range(key).is_eq());
                return within.map(|(_, value)| value.changed_at()).max().unwrap_or_default();
            }
            Self::Branch(children) => children,
        };
        let (from, to) = overlap(children, range);
        let changed = (from..to).map(|position| {
            let child = &children[position];
            let next = children.get(position + 1).map(|next| &next.first).or(next);
            let is_within = |key| range(key).is_eq();
            if is_within(&child.first) && next.is_some_and(is_within) {
                child.changed_at
            } else {
                child.node.changed_within(range, next)
            }
        });
        changed.max().unwrap_or_default()
    }
}

fn is_same<K: PartialEq, V: PartialEq>(
    one: &Arc<TreeNode<K, V>>,
    other: &Arc<TreeNode<K, V>>,
    range: &impl Fn(&K) -> Ordering,
) -> bool {
    if Arc::ptr_eq(one, other) {
        return true;
    }
    match (&**one, &**other) {
        (TreeNode::Leaf(one), TreeNode::Leaf(other)) => {
            let is_within = |(key, _): &&(K, V)| range(key).is_eq();
            one.iter().filter(is_within).eq(other.iter().filter(is_within))
        }
        (TreeNode::Branch(one), TreeNode::Branch(other)) => {
            let [one, other] = [one, other].map(|children| {
                let (from, to) = overlap(children, range);
                &children[from..to]
            });
            let mut both = one.iter().zip(other);
            one.len() == other.len() && both.all(|(a, b)| is_same(&a.node, &b.node, range))
        }
        _ => false,
    }
}

/// Index range of the children that may contain keys of a range.
fn overlap<K, V>(children: &[Child<K, V>], range: &impl Fn(&K) -> Ordering) -> (usize, usize) {
    let from = children.partition_point(|child| range(&child.first).is_lt());
    (from.saturating_sub(1), children.partition_point(|child| range(&child.first).is_le()))
}

// ── Changes ─────────────────────────────────────────────────────────────────────────────────────

impl<K: Ord + Clone, V: Versioned> SharedMap<K, V> {
    /// Returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (before, upper) = Arc::make_mut(&mut self.root).insert(key, value);
        if let Some(upper) = upper {
            let lower = Child::new(core::mem::take(&mut self.root));
            self.root = Arc::new(TreeNode::Branch(vec![lower, upper]));
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Returns the removed value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        let value = Arc::make_mut(&mut self.root).remove(key);
        self.len -= 1;
        while let TreeNode::Branch(children) = &*self.root
            && children.len() <= 1
        {
            let only = children.first().map(|child| Arc::clone(&child.node));
            self.root = only.unwrap_or_default();
        }
        value
    }

    /// Changes all values.
    pub fn for_each_mut(&mut self, mut change: impl FnMut(&mut V)) {
        Arc::make_mut(&mut self.root).for_each_mut(&mut change);
    }
}

/// Values in an [`Arc`] have no index of a change, so they can be changed in place.
impl<K: Ord + Clone, T: Clone> SharedMap<K, Arc<T>> {
    /// The value of a key, which is cloned first if a copy of the map shares it.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut T> {
        if !self.contains_key(key) {
            return None;
        }
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    let position = position_of(entries, key).ok()?;
                    return Some(Arc::make_mut(&mut entries[position].1));
                }
                TreeNode::Branch(children) => {
                    let child = child_of(children, key);
                    node = Arc::make_mut(&mut children[child].node);
                }
            }
        }
    }

    /// Like [`get_mut`](Self::get_mut), but inserts a missing value.
    pub fn get_or_default(&mut self, key: &K) -> &mut T
    where
        T: Default,
    {
        if !self.contains_key(key) {
            self.insert(key.clone(), Arc::default());
        }
        self.get_mut(key).expect("it was put there")
    }
}

impl<K, V> Default for TreeNode<K, V> {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

impl<K: Clone, V: Versioned> Child<K, V> {
    /// The node must not be empty.
    fn new(node: Arc<TreeNode<K, V>>) -> Self {
        let first = match &*node {
            TreeNode::Leaf(entries) => entries[0].0.clone(),
            TreeNode::Branch(children) => children[0].first.clone(),
        };
        Self { first, changed_at: node.latest_change(), node }
    }

    fn change<R>(&mut self, change: impl FnOnce(&mut TreeNode<K, V>) -> R) -> R {
        let changed = change(Arc::make_mut(&mut self.node));
        self.changed_at = self.node.latest_change();
        changed
    }
}

impl<K: Ord + Clone, V: Versioned> TreeNode<K, V> {
    /// Returns the previous value, and the upper half if the node had to be split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Child<K, V>>) {
        match self {
            Self::Leaf(entries) => match position_of(entries, &key) {
                Ok(position) => {
                    let before = core::mem::replace(&mut entries[position].1, value);
                    return (Some(before), None);
                }
                Err(position) => entries.insert(position, (key, value)),
            },
            Self::Branch(children) => {
                let position = child_of(children, &key);
                let child = &mut children[position];
                if key < child.first {
                    child.first = key.clone();
                }
                let (before, upper) = child.change(|node| node.insert(key, value));
                let Some(upper) = upper else { return (before, None) };
                children.insert(position + 1, upper);
            }
        }
        (None, self.split())
    }

    fn split(&mut self) -> Option<Child<K, V>> {
        let upper = match self {
            Self::Leaf(entries) if entries.len() > NODE_MAX => {
                Self::Leaf(entries.split_off(NODE_MAX / 2))
            }
            Self::Branch(children) if children.len() > NODE_MAX => {
                Self::Branch(children.split_off(NODE_MAX / 2))
            }
            _ => return None,
        };
        Some(Child::new(Arc::new(upper)))
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => Some(entries.remove(position_of(entries, key).ok()?).1),
            Self::Branch(children) => {
                let position = child_of(children, key);
                let value = children[position].change(|node| node.remove(key));
                if children[position].node.is_empty() {
                    children.remove(position);
                }
                value
            }
        }
    }

    fn for_each_mut(&mut self, change: &mut dyn FnMut(&mut V)) {
        match self {
            Self::Leaf(entries) => entries.iter_mut().for_each(|(_, value)| change(value)),
            Self::Branch(children) => {
                children
                    .iter_mut()
                    .for_each(|child| child.change(|node| node.for_each_mut(change)));
            }
        }
    }
}

/// Position of a key in a leaf, or the position at which to insert it.
fn position_of<Q: Ord + ?Sized, K: Borrow<Q>, V>(leaf: &[(K, V)], key: &Q) -> Result<usize, usize> {
    leaf.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

/// Index of the child that contains a key, or would contain it.
fn child_of<Q: Ord + ?Sized, K: Borrow<Q>, V>(children: &[Child<K, V>], key: &Q) -> usize {
    children.partition_point(|child| child.first.borrow() <= key).saturating_sub(1)
}

/// Iterator over the entries of a map, in order.
#[derive(Debug)]
pub struct Iter<'a, K, V> {
    /// Remaining children of the branches on the path to the leaf.
    above: Vec<slice::Iter<'a, Child<K, V>>>,
    leaf: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iter<'a, K, V> {
    fn new(root: &'a TreeNode<K, V>) -> Self {
        match root {
            TreeNode::Leaf(entries) => Self { above: Vec::new(), leaf: entries.iter() },
            TreeNode::Branch(children) => Self { above: vec![children.iter()], leaf: [].iter() },
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            match self.above.last_mut()?.next().map(|child| &*child.node) {
                Some(TreeNode::Leaf(entries)) => self.leaf = entries.iter(),
                Some(TreeNode::Branch(children)) => self.above.push(children.iter()),
                None => drop(self.above.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
#[cfg(test)]
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
