//! Hash index that maps a key to its *row*, the slot of the store's table that holds the key.

use hashbrown::HashTable;

use crate::log::RowId;

/// Number of high bits of a hash that select the shard.
const SHARD_BITS: u32 = 6;

/// Row of a key, with the key's hash, so that the index can grow without reading all keys.
#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    hash: u32,
    id: RowId,
}

/// Hash table in shards that grow one at a time. A single table would be copied as a whole whenever it is full, which
/// stops the node for a tenth of a second if there are two million keys.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    shards: Box<[HashTable<IndexEntry>; 1 << SHARD_BITS]>,
    len: usize,
}

impl Index {
    pub(crate) fn new() -> Self {
        Self { shards: Box::new([const { HashTable::new() }; 1 << SHARD_BITS]), len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Finds the row with this hash that `has_key` accepts.
    pub(crate) fn find(&self, hash: u32, has_key: impl Fn(RowId) -> bool) -> Option<RowId> {
        let is_match = |entry: &IndexEntry| entry.hash == hash && has_key(entry.id);
        Some(self.shards[shard(hash)].find(spread(hash), is_match)?.id)
    }

    /// Adds a row that is not in the index yet.
    pub(crate) fn insert(&mut self, hash: u32, id: RowId) {
        let entry = IndexEntry { hash, id };
        self.shards[shard(hash)].insert_unique(spread(hash), entry, |entry| spread(entry.hash));
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, hash: u32, id: RowId) {
        let found = self.shards[shard(hash)].find_entry(spread(hash), |entry| entry.id == id);
        if let Ok(entry) = found {
            entry.remove();
            self.len -= 1;
        }
    }
}

const fn shard(hash: u32) -> usize {
    (hash >> (u32::BITS - SHARD_BITS)) as usize
}

/// Spreads a 32-bit hash over 64 bits, because the hash table of a shard uses both the highest and the lowest bits.
const fn spread(hash: u32) -> u64 {
    (hash as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_with_the_same_hash_are_found_and_removed_one_by_one() {
        let mut index = Index::new();
        let hash_of = |number: u32| (number / 2).wrapping_mul(0x9e37_79b9);
        (0..10_000).for_each(|number| index.insert(hash_of(number), RowId(number)));
        for number in (0..10_000).step_by(2).chain([0]) {
            index.remove(hash_of(number), RowId(number));
        }
        assert_eq!(index.len(), 5_000);
        for number in 0..10_000 {
            let found = index.find(hash_of(number), |id| id == RowId(number));
            assert_eq!(found, (number % 2 == 1).then_some(RowId(number)));
        }
        assert!(index.shards.iter().all(|shard| shard.len() < 200), "no shard has much of it");
    }
}
