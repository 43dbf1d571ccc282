//! Values of keys, by type.

use core::cmp::Ordering;
use core::mem;
use core::ops::Range;

use bytes::Bytes;
use triomphe::Arc;

use super::packed_set::{PackedSet, score_order};
use super::stream::Stream;
use super::text::{Text, name_hash};
use super::tree::{ByHash, Item, Position, Tree};

/// Value of any type. Collections are never empty, except streams: a key is deleted with the last element.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Text(Text),
    /// Long string in pieces, so that a change copies only the affected pieces. All pieces but the last have the same
    /// length.
    Long(Tree<Text>),
    List(Tree<Text>),
    Set(Tree<Member>),
    Hash(Tree<Field>),
    /// Sorted set that has always been small.
    Packed(PackedSet),
    Sorted(Arc<SortedSet>),
    Stream(Arc<Stream>),
}

const _: () = assert!(size_of::<Value>() == 16);

/// Equal sorted sets may be stored differently, depending on their history.
impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        let members = |value| {
            Self::scored(value, 0..usize::MAX).map(|(score, member)| (score.to_bits(), member))
        };
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => a == b,
            (Self::Long(a), Self::Long(b)) | (Self::List(a), Self::List(b)) => a == b,
            (Self::Set(a), Self::Set(b)) => a == b,
            (Self::Hash(a), Self::Hash(b)) => a == b,
            (Self::Packed(_) | Self::Sorted(_), Self::Packed(_) | Self::Sorted(_)) => {
                members(self).eq(members(other))
            }
            (Self::Stream(a), Self::Stream(b)) => a == b,
            _ => false,
        }
    }
}

impl Default for Value {
    fn default() -> Self {
        Self::Text(Text::default())
    }
}

/// Type of a value in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// String. Numbers and bitmaps are strings, too.
    Text,
    /// List.
    List,
    /// Set.
    Set,
    /// Hash.
    Hash,
    /// Sorted set.
    Sorted,
    /// Stream.
    Stream,
}

/// Bytes of a string.
pub(super) fn bytes_of(value: &Value) -> Bytes {
    match value {
        Value::Text(text) => text.into(),
        long => long.parts(0, long.text_len()).collect::<Vec<_>>().concat().into(),
    }
}

impl Value {
    pub(super) const fn kind(&self) -> Type {
        match self {
            Self::Text(_) | Self::Long(_) => Type::Text,
            Self::List(_) => Type::List,
            Self::Set(_) => Type::Set,
            Self::Hash(_) => Type::Hash,
            Self::Packed(_) | Self::Sorted(_) => Type::Sorted,
            Self::Stream(_) => Type::Stream,
        }
    }

    /// Approximate size of all allocations of the value in bytes, without `size_of::<Value>()`.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.heap_bytes(),
            Self::Long(list) | Self::List(list) => list.bytes(),
            Self::Set(set) => set.bytes(),
            Self::Hash(hash) => hash.bytes(),
            Self::Packed(packed) => packed.heap_bytes(),
            Self::Sorted(sorted) => {
                let trees = sorted.by_score.bytes() + sorted.by_member.bytes();
                size_of::<SortedSet>() + 2 * size_of::<usize>() + trees
            }
            Self::Stream(stream) => {
                size_of::<Stream>() + 2 * size_of::<usize>() + stream.heap_bytes()
            }
        }
    }

    /// Returns whether this is a collection without elements. No key may keep such a value.
    pub(super) fn is_empty_collection(&self) -> bool {
        match self {
            Self::Text(_) | Self::Long(_) | Self::Stream(_) => false,
            Self::List(list) => list.is_empty(),
            Self::Set(set) => set.is_empty(),
            Self::Hash(hash) => hash.is_empty(),
            Self::Packed(packed) => packed.is_empty(),
            Self::Sorted(sorted) => sorted.by_score.is_empty(),
        }
    }
}

impl Type {
    /// Name of the type in replies to `TYPE`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::Hash => "hash",
            Self::Sorted => "zset",
            Self::Stream => "stream",
        }
    }
}

// ── Items ───────────────────────────────────────────────────────────────────────────────────────

/// Element of a list, or piece of a long string. Found by index, without a key.
impl Item for Text {
    type Key = ();

    fn key(&self) -> &() {
        &()
    }

    fn heap_bytes(&self) -> usize {
        Self::heap_bytes(self)
    }
}

/// Item of a tree that is sorted by [name](Text::name_order).
pub(super) trait Named: Clone + Default {
    fn name(&self) -> &Text;

    /// See [`Item::heap_bytes`].
    fn owned_bytes(&self) -> usize;
}

/// Branches hold only hashes of names, which are compared and copied without access to other memory.
impl<T: Named> Item for T {
    type Key = ();

    fn key(&self) -> &() {
        &()
    }

    fn name_hash(&self) -> u64 {
        self.name().name_hash()
    }

    fn heap_bytes(&self) -> usize {
        self.owned_bytes()
    }
}

/// Member of a set.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Member(pub(super) Text);

impl Named for Member {
    fn name(&self) -> &Text {
        &self.0
    }

    fn owned_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

/// Field of a hash. [`fields`](super::fields) describes the order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Field {
    pub(super) name: Text,
    pub(super) value: Text,
}

impl Named for Field {
    fn name(&self) -> &Text {
        &self.name
    }

    fn owned_bytes(&self) -> usize {
        self.name.heap_bytes() + self.value.heap_bytes()
    }
}

fn by_name<T: Named>(name_hash: u64, name: &[u8]) -> impl Position<T> {
    ByHash::new(name_hash, move |other: &T| (**other.name()).cmp(name))
}

/// Finds the item with a name.
pub(super) fn get<'a, T: Named>(tree: &'a Tree<T>, name: &[u8]) -> Option<&'a T> {
    tree.get_at(by_name(name_hash(name), name))
}

/// Changes the item with a name in place, if there is one. The name must not change.
pub(super) fn change<T: Named, R>(
    tree: &mut Tree<T>,
    name: &[u8],
    change: impl FnOnce(&mut T) -> R,
) -> Option<R> {
    tree.change_at(by_name(name_hash(name), name), change)
}

/// Inserts an item. Returns the replaced item with the same name, if any.
pub(super) fn put<T: Named>(tree: &mut Tree<T>, item: T) -> Option<T> {
    let name = item.name().clone();
    tree.set_at(by_name(name.name_hash(), &name), item)
}

/// Removes and returns the item with a name.
pub(super) fn remove<T: Named>(tree: &mut Tree<T>, name: &[u8]) -> Option<T> {
    tree.remove_at(by_name(name_hash(name), name))
}

/// Index of the first item that a scan returns for a cursor.
pub(super) fn from_cursor<T: Named>(tree: &Tree<T>, cursor: u64) -> usize {
    let found = tree.index_of(ByHash::new(cursor, |_: &T| Ordering::Greater));
    found.unwrap_or_else(|index| index)
}

// ── Sorted sets ─────────────────────────────────────────────────────────────────────────────────

/// Member of a sorted set, with score.
#[derive(Clone, Debug, Default)]
pub(super) struct ScoredMember {
    /// Never NaN.
    pub(super) score: f64,
    pub(super) member: Text,
}

impl ScoredMember {
    /// Compares by score, then by the bytes of the member.
    pub(super) fn order(&self, score: f64, member: &[u8]) -> Ordering {
        score_order((self.score, &self.member), (score, member))
    }
}

impl Item for ScoredMember {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }

    fn heap_bytes(&self) -> usize {
        self.member.heap_bytes()
    }
}

/// Member with score, in a tree sorted by member.
#[derive(Clone, Debug, Default)]
pub(super) struct IndexedMember(ScoredMember);

impl Named for IndexedMember {
    fn name(&self) -> &Text {
        &self.0.member
    }

    /// The entry in `by_score` shares the bytes, and counts them.
    fn owned_bytes(&self) -> usize {
        0
    }
}

/// Sorted set with an index by member.
#[derive(Clone, Debug, Default)]
pub(super) struct SortedSet {
    pub(super) by_score: Tree<ScoredMember>,
    by_member: Tree<IndexedMember>,
}

impl SortedSet {
    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        Some(get(&self.by_member, member)?.0.score)
    }

    /// Rank of a member, from the lowest score on.
    pub(super) fn rank(&self, member: &[u8]) -> Option<usize> {
        let score = self.score(member)?;
        self.by_score.find(|other| other.order(score, member)).ok()
    }

    fn set(&mut self, score: f64, member: &[u8]) {
        let replace = |found: &mut IndexedMember| mem::replace(&mut found.0.score, score);
        let old = change(&mut self.by_member, member, replace);
        let old = old.and_then(|old| self.by_score.remove_by(|other| other.order(old, member)));
        let scored = if let Some(old) = old {
            ScoredMember { score, ..old }
        } else {
            let new = ScoredMember { score, member: Text::name(member) };
            put(&mut self.by_member, IndexedMember(new.clone()));
            new
        };
        self.by_score.set_by(|other| other.order(score, member), scored);
    }

    pub(super) fn remove(&mut self, member: &[u8]) {
        if let Some(IndexedMember(old)) = remove(&mut self.by_member, member) {
            self.by_score.remove_by(|other| other.order(old.score, member));
        }
    }

    /// Returns about `count` members from a cursor on, and the next cursor; 0: no members are left.
    pub(super) fn scan(&self, cursor: u64, count: usize) -> (Vec<&ScoredMember>, u64) {
        let (found, next) = scan(&self.by_member, cursor, count);
        (found.into_iter().map(|found| &found.0).collect(), next)
    }
}

impl Value {
    /// Scores and members of a sorted set with some ranks, from the lowest score on. Other types have none.
    pub(super) fn scored(&self, ranks: Range<usize>) -> impl Iterator<Item = (f64, &[u8])> {
        let (packed, indexed) = match self {
            Self::Packed(packed) => (Some(packed.iter().take(ranks.end).skip(ranks.start)), None),
            Self::Sorted(sorted) => (None, Some(sorted.by_score.range(ranks))),
            _ => (None, None),
        };
        let indexed = indexed.into_iter().flatten().map(|it| (it.score, &*it.member));
        packed.into_iter().flatten().chain(indexed)
    }

    /// Sets the score of a member of a sorted set. A value of another type is replaced.
    pub(super) fn set_score(&mut self, score: f64, member: &[u8]) {
        if self.kind() != Type::Sorted {
            *self = Self::Packed(PackedSet::default());
        }
        if let Self::Packed(packed) = self
            && !packed.set(score, member)
        {
            let mut sorted = SortedSet::default();
            packed.iter().for_each(|(score, member)| sorted.set(score, member));
            *self = Self::Sorted(Arc::new(sorted));
        }
        if let Self::Sorted(sorted) = self {
            Arc::make_mut(sorted).set(score, member);
        }
    }
}

/// Returns about `count` items of a set or a hash from a cursor on, and the next cursor; 0: no items are left.
pub(super) fn scan<T: Named>(tree: &Tree<T>, cursor: u64, count: usize) -> (Vec<&T>, u64) {
    let (mut found, mut last) = (Vec::new(), None);
    for item in tree.range(from_cursor(tree, cursor)..) {
        let hash = item.name_hash();
        // A cursor is the hash of a name, so items with equal hashes are returned together.
        if found.len() >= count && last != Some(hash) {
            return (found, hash);
        }
        last = Some(hash);
        found.push(item);
    }
    (found, 0)
}
