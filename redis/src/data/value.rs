//! Values of keys, by type.

use core::cmp::Ordering;
use core::mem;

use bytes::Bytes;
use triomphe::Arc;

use super::stream::Stream;
use super::text::{Text, name_hash};
use super::tree::{ByHash, Item, Position, Tree};

/// Value of any type. Collections are never empty, except streams: a key is deleted with the last element.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Text(Text),
    /// Long string in pieces, so that a change copies only the affected pieces. All pieces but the last have the same
    /// length.
    Long(Tree<Text>),
    List(Tree<Text>),
    Set(Tree<Member>),
    Hash(Tree<Field>),
    Sorted(Arc<SortedSet>),
    Stream(Arc<Stream>),
}

const _: () = assert!(size_of::<Value>() == 16);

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
            Self::Sorted(_) => Type::Sorted,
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
            Self::Sorted(sorted) => {
                let members = sorted.by_member.as_ref().map_or(0, Tree::bytes);
                size_of::<SortedSet>() + 2 * size_of::<usize>() + sorted.by_score.bytes() + members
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
fn from_cursor<T: Named>(tree: &Tree<T>, cursor: u64) -> usize {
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
        let by_score = self.score.partial_cmp(&score).unwrap_or(Ordering::Equal);
        by_score.then_with(|| (*self.member).cmp(member))
    }
}

impl PartialEq for ScoredMember {
    fn eq(&self, other: &Self) -> bool {
        self.score.to_bits() == other.score.to_bits() && self.member == other.member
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

/// Sorted set.
#[derive(Clone, Debug, Default)]
pub(super) struct SortedSet {
    pub(super) by_score: Tree<ScoredMember>,
    /// Index by member. `None` for a small set, where a linear search is fast enough.
    by_member: Option<Tree<IndexedMember>>,
}

/// Maximum number of members of a sorted set without an index by member.
const UNINDEXED_MAX: usize = 32;

impl PartialEq for SortedSet {
    fn eq(&self, other: &Self) -> bool {
        self.by_score == other.by_score
    }
}

impl SortedSet {
    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.by_member {
            Some(members) => Some(get(members, member)?.0.score),
            None => {
                let found = self.by_score.iter().find(|scored| *scored.member == *member);
                found.map(|scored| scored.score)
            }
        }
    }

    /// Rank of a member, from the lowest score on.
    pub(super) fn rank(&self, member: &[u8]) -> Option<usize> {
        let score = self.score(member)?;
        self.by_score.find(|other| other.order(score, member)).ok()
    }

    pub(super) fn set(&mut self, score: f64, member: &[u8]) {
        let old = match &mut self.by_member {
            Some(members) => {
                change(members, member, |found| mem::replace(&mut found.0.score, score))
            }
            None => self.score(member),
        };
        let old = old.and_then(|old| self.by_score.remove_by(|other| other.order(old, member)));
        let scored = if let Some(old) = old {
            ScoredMember { score, ..old }
        } else {
            let new = ScoredMember { score, member: Text::name(member) };
            if let Some(members) = &mut self.by_member {
                put(members, IndexedMember(new.clone()));
            }
            new
        };
        self.by_score.set_by(|other| other.order(score, member), scored);
        if self.by_member.is_none() && self.by_score.len() > UNINDEXED_MAX {
            let mut members: Vec<_> = self.by_score.iter().cloned().map(IndexedMember).collect();
            members.sort_by(|a, b| a.name().name_order(b.name()));
            self.by_member = Some(members.into_iter().collect());
        }
    }

    pub(super) fn remove(&mut self, member: &[u8]) {
        let old = match &mut self.by_member {
            Some(members) => remove(members, member).map(|old| old.0.score),
            None => self.score(member),
        };
        if let Some(old) = old {
            self.by_score.remove_by(|other| other.order(old, member));
        }
        if self.by_score.len() <= UNINDEXED_MAX / 2 {
            self.by_member = None;
        }
    }

    /// Returns about `count` members from a cursor on, and the next cursor; 0: no members are left.
    pub(super) fn scan(&self, cursor: u64, count: usize) -> (Vec<&ScoredMember>, u64) {
        match &self.by_member {
            None => (self.by_score.iter().collect(), 0),
            Some(members) => {
                let (found, next) = scan(members, cursor, count);
                (found.into_iter().map(|found| &found.0).collect(), next)
            }
        }
    }
}

/// Returns about `count` items of a set or a hash from a cursor on, and the next cursor; 0: no items are left.
pub(super) fn scan<T: Named>(
    tree: &Tree<T>,
    cursor: u64,
    count: usize,
) -> (Vec<&T>, u64) {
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
