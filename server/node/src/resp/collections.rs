//! Adapter through which the commands of `rumormill_redis` read the store, without copying.

use core::cell::OnceCell;
use core::cmp::Ordering;
use core::ops::Range;

use bytes::Bytes;
use kv_store::{CollectionKind, Content, Store, VALUE_LEN_MAX, WriteError};
use rumormill_redis::data::{
    Collection, ElementValue, KeyStore, ORDERED_FIELDS_MAX, Type, merge_sketches,
};
use rumormill_redis::reply::Fault;

/// All keys of a store.
pub(super) struct StoredKeys<'a>(pub(super) &'a Store);

/// A hash, set or sorted set in the store.
struct StoredElements<'a> {
    stored: kv_store::Collection<'a>,
    /// Fields of a small hash in the order of their writes, once a command needs them.
    fields: OnceCell<Vec<(&'a [u8], Content)>>,
}

impl StoredElements<'_> {
    /// Returns the fields of a small hash in order. `None` for any other collection.
    fn ordered_fields(&self) -> Option<&[(&[u8], Content)]> {
        let is_ordered = self.kind() == Type::Hash && self.len() <= ORDERED_FIELDS_MAX;
        is_ordered.then(|| &self.fields.get_or_init(|| self.stored.elements_by_age())[..])
    }
}

impl KeyStore for StoredKeys<'_> {
    fn check_text_len(&self, len: usize) -> Result<(), Fault> {
        if len > VALUE_LEN_MAX {
            return Err(WriteError::ValueTooLong { len }.to_string().into());
        }
        Ok(())
    }

    fn text(&self, key: &[u8]) -> Option<(Bytes, u64)> {
        if let Some(text) = self.0.get(key) {
            return Some((text, self.0.expires(key).flatten().unwrap_or(0)));
        }
        // A HyperLogLog is a string for clients.
        let found =
            self.0.collections(key).next().filter(|it| it.kind() == CollectionKind::Sketches)?;
        let sketches = found.elements(0..found.len()).filter_map(|(_, content)| match content {
            Content::Text(sketch) => Some(sketch),
            Content::Nothing | Content::Score(_) => None,
        });
        Some((merge_sketches(sketches.collect()), found.end().unwrap_or(0)))
    }

    fn collection(&self, key: &[u8]) -> Option<(Box<dyn Collection + '_>, u64)> {
        // Concurrent writes on two nodes may have created collections of different types under one key.
        let stored =
            self.0.collections(key).next().filter(|it| it.kind() != CollectionKind::Sketches)?;
        Some((
            Box::new(StoredElements { stored, fields: OnceCell::new() }),
            stored.end().unwrap_or(0),
        ))
    }
}

pub(super) const fn type_of(kind: CollectionKind) -> Type {
    match kind {
        CollectionKind::Hash => Type::Hash,
        CollectionKind::Set => Type::Set,
        CollectionKind::Sorted => Type::Sorted,
        CollectionKind::Sketches => Type::Text,
    }
}

fn value_of(content: Content) -> ElementValue {
    match content {
        Content::Text(value) => ElementValue::Text(value),
        Content::Nothing => ElementValue::Member,
        Content::Score(score) => ElementValue::Score(score),
    }
}

impl Collection for StoredElements<'_> {
    fn kind(&self) -> Type {
        type_of(self.stored.kind())
    }

    fn len(&self) -> usize {
        self.stored.len()
    }

    fn bytes(&self) -> usize {
        self.stored.bytes()
    }

    fn get(&self, name: &[u8]) -> Option<ElementValue> {
        self.stored.get(name).map(value_of)
    }

    fn each(&self, positions: Range<usize>, each: &mut dyn FnMut(&[u8], ElementValue)) {
        if let Some(fields) = self.ordered_fields() {
            let fields = fields.iter().take(positions.end).skip(positions.start);
            return fields.for_each(|(name, content)| each(name, value_of(content.clone())));
        }
        self.stored.elements(positions).for_each(|(name, content)| each(name, value_of(content)));
    }

    fn scan(&self, cursor: u64, count: usize, each: &mut dyn FnMut(&[u8], ElementValue)) -> u64 {
        if let Some(fields) = self.ordered_fields() {
            self.each(0..fields.len(), each);
            return 0;
        }
        // Redis returns a small sorted set at once, by score.
        if self.kind() == Type::Sorted && self.len() <= ORDERED_FIELDS_MAX {
            self.members(0..self.len(), &mut |member, score| {
                each(member, ElementValue::Score(score));
            });
            return 0;
        }
        let (found, next) = self.stored.scan(cursor, count);
        found.into_iter().for_each(|(name, content)| each(name, value_of(content)));
        next
    }

    fn members(&self, ranks: Range<usize>, each: &mut dyn FnMut(&[u8], f64)) {
        self.stored.members(ranks).for_each(|(member, score)| each(member, score));
    }

    fn rank(&self, member: &[u8]) -> Option<usize> {
        self.stored.rank(member)
    }

    fn count_before(&self, order: &dyn Fn(f64, &[u8]) -> Ordering) -> usize {
        self.stored.count_before(order)
    }
}
