//! Read access to hashes, sets and sorted sets, in a dataset or in the [`KeyStore`](super::KeyStore) of a server.

use core::cmp::Ordering;
use core::ops::Range;

use bytes::Bytes;

use super::fields;
use super::value::{self, ScoredMember, Type, Value};
use crate::reply::Reply;

/// Data of an element, except for the name.
#[derive(Clone, Debug, PartialEq)]
pub enum ElementValue {
    /// No data: member of a set.
    Member,
    /// Value of a field of a hash.
    Text(Bytes),
    /// Score of a member of a sorted set.
    Score(f64),
}

impl From<ElementValue> for Reply {
    fn from(value: ElementValue) -> Self {
        match value {
            ElementValue::Member => Self::Nothing,
            ElementValue::Text(text) => Self::Bytes(text),
            ElementValue::Score(score) => Self::Float(score),
        }
    }
}

/// Hash, set or sorted set with at least one element.
#[expect(clippy::len_without_is_empty, reason = "none is empty")]
pub trait Collection {
    /// Type of the collection.
    fn kind(&self) -> Type;

    /// Number of elements.
    fn len(&self) -> usize;

    /// Approximate size in bytes.
    fn bytes(&self) -> usize;

    /// Data of an element; `None` if there is no such element.
    fn get(&self, name: &[u8]) -> Option<ElementValue>;

    /// Calls `each` for the elements with some positions. A small hash has its fields in the order of their arrival.
    /// Any other order has no meaning, but stays the same until the next change.
    fn each(&self, positions: Range<usize>, each: &mut dyn FnMut(&[u8], ElementValue));

    /// Calls `each` for about `count` elements from a cursor on. Returns the next cursor; 0: no elements are left. A
    /// full scan returns every element that exists all the time.
    fn scan(&self, cursor: u64, count: usize, each: &mut dyn FnMut(&[u8], ElementValue)) -> u64;

    /// Calls `each` for the members of a sorted set with some ranks, from the lowest score on.
    fn members(&self, ranks: Range<usize>, each: &mut dyn FnMut(&[u8], f64));

    /// Rank of a member of a sorted set.
    fn rank(&self, member: &[u8]) -> Option<usize>;

    /// Number of members of a sorted set that come before a bound. `order` compares a member with the bound.
    fn count_before(&self, order: &dyn Fn(f64, &[u8]) -> Ordering) -> usize;
}

/// Collection of a key.
pub(super) type Elements<'a> = Box<dyn Collection + 'a>;

impl dyn Collection + '_ {
    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        if let Some(ElementValue::Score(score)) = self.get(member) { Some(score) } else { None }
    }

    /// Elements with these positions, in the same order.
    pub(super) fn pick(&self, positions: &[usize]) -> Vec<(Bytes, ElementValue)> {
        /// Factor by which skipping an element is cheaper than finding an element.
        const CHEAPER: usize = 64;
        let mut found = Vec::with_capacity(positions.len());
        let [Some(&first), Some(&last)] = [positions.first(), positions.last()] else {
            return found;
        };
        if positions.is_sorted() && (last - first) / CHEAPER < positions.len() {
            let (mut at, mut left) = (first, positions);
            self.each(first..last + 1, &mut |name, value| {
                while left.first() == Some(&at) {
                    found.push((Bytes::copy_from_slice(name), value.clone()));
                    left = &left[1..];
                }
                at += 1;
            });
            return found;
        }
        for &at in positions {
            self.each(at..at + 1, &mut |name, value| {
                found.push((Bytes::copy_from_slice(name), value));
            });
        }
        found
    }

    /// Members of a sorted set with some ranks, from the lowest score on.
    pub(super) fn ranked(&self, ranks: Range<usize>) -> Vec<(f64, Bytes)> {
        let mut found = Vec::with_capacity(ranks.len().min(self.len()));
        self.members(ranks, &mut |member, score| {
            found.push((score, Bytes::copy_from_slice(member)));
        });
        found
    }
}

/// Collections of a dataset. Values of other types seem to be empty.
impl Collection for Value {
    fn kind(&self) -> Type {
        Self::kind(self)
    }

    fn len(&self) -> usize {
        match self {
            Self::Hash(hash) => hash.len(),
            Self::Set(set) => set.len(),
            Self::Packed(packed) => packed.iter().count(),
            Self::Sorted(sorted) => sorted.by_score.len(),
            Self::Text(_) | Self::Long(_) | Self::List(_) | Self::Stream(_) => 0,
        }
    }

    fn bytes(&self) -> usize {
        self.heap_bytes()
    }

    fn get(&self, name: &[u8]) -> Option<ElementValue> {
        match self {
            Self::Hash(hash) => {
                fields::get(hash, name).map(|field| ElementValue::Text((&field.value).into()))
            }
            Self::Set(set) => value::get(set, name).map(|_| ElementValue::Member),
            Self::Packed(packed) => {
                let found = packed.iter().find(|(_, member)| *member == name);
                found.map(|(score, _)| ElementValue::Score(score))
            }
            Self::Sorted(sorted) => sorted.score(name).map(ElementValue::Score),
            Self::Text(_) | Self::Long(_) | Self::List(_) | Self::Stream(_) => None,
        }
    }

    fn each(&self, positions: Range<usize>, each: &mut dyn FnMut(&[u8], ElementValue)) {
        match self {
            Self::Hash(hash) => hash
                .range(positions)
                .for_each(|field| each(&field.name, ElementValue::Text((&field.value).into()))),
            Self::Set(set) => {
                set.range(positions).for_each(|member| each(&member.0, ElementValue::Member));
            }
            _ => self
                .members(positions, &mut |member, score| each(member, ElementValue::Score(score))),
        }
    }

    fn scan(&self, cursor: u64, count: usize, each: &mut dyn FnMut(&[u8], ElementValue)) -> u64 {
        match self {
            Self::Hash(hash) => {
                let (found, next) = fields::scan(hash, cursor, count);
                let text = |value| ElementValue::Text(Bytes::from(value));
                found.into_iter().for_each(|field| each(&field.name, text(&field.value)));
                next
            }
            Self::Set(set) => {
                let (found, next) = value::scan(set, cursor, count);
                found.into_iter().for_each(|member| each(&member.0, ElementValue::Member));
                next
            }
            Self::Packed(_) => {
                self.each(0..usize::MAX, each);
                0
            }
            Self::Sorted(sorted) => {
                let (found, next) = sorted.scan(cursor, count);
                let score = |scored: &ScoredMember| ElementValue::Score(scored.score);
                found.into_iter().for_each(|scored| each(&scored.member, score(scored)));
                next
            }
            Self::Text(_) | Self::Long(_) | Self::List(_) | Self::Stream(_) => 0,
        }
    }

    fn members(&self, ranks: Range<usize>, each: &mut dyn FnMut(&[u8], f64)) {
        self.scored(ranks).for_each(|(score, member)| each(member, score));
    }

    fn rank(&self, member: &[u8]) -> Option<usize> {
        match self {
            Self::Sorted(sorted) => sorted.rank(member),
            _ => self.scored(0..usize::MAX).position(|(_, other)| other == member),
        }
    }

    fn count_before(&self, order: &dyn Fn(f64, &[u8]) -> Ordering) -> usize {
        let Self::Sorted(sorted) = self else {
            let all = self.scored(0..usize::MAX);
            return all.take_while(|&(score, member)| order(score, member).is_lt()).count();
        };
        let found = sorted.by_score.find(|scored| order(scored.score, &scored.member));
        found.unwrap_or_else(|rank| rank)
    }
}
