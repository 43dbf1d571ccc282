//! The cache of rumour ids with which a node detects duplicate broadcasts.

use core::time::Duration;

use hashbrown::HashTable;

use super::rumor::{RumorKey, ShortId};
use crate::hash::FastKeyed;
use crate::time::Instant;

/// A bounded set of recently seen rumour ids.
///
/// The ids are stored in two generations, and new ids go into the young one. When the young generation is full or too
/// old, it replaces the old generation, whose ids are forgotten. An id is therefore remembered for at least one full
/// generation, and memory is limited to two.
#[derive(Debug)]
pub(crate) struct SeenCache {
    young: HashTable<RumorKey>,
    old: HashTable<RumorKey>,
    hash: FastKeyed,
    since: Instant,
    /// Time at which the older generation began.
    old_since: Instant,
    ids_max: usize,
    generation: Duration,
}

impl SeenCache {
    pub(crate) fn new(rng_seed: [u8; 32], ids_max: usize, generation: Duration) -> Self {
        Self {
            young: HashTable::new(),
            old: HashTable::new(),
            hash: FastKeyed::new(rng_seed),
            since: Instant::ZERO,
            old_since: Instant::ZERO,
            ids_max,
            generation,
        }
    }

    /// Marks an id as seen. Returns `true` if it is new.
    pub(super) fn observe(&mut self, now: Instant, key: RumorKey) -> bool {
        let hash = hash_of(&self.hash, key.short());
        if self.find(hash, |other| other == key) {
            return false;
        }
        if self.young.len() >= self.ids_max || now.saturating_since(self.since) >= self.generation {
            core::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.old_since = core::mem::replace(&mut self.since, now);
        }
        self.young.insert_unique(hash, key, |key| hash_of(&self.hash, key.short()));
        true
    }

    /// Clears each generation whose ids have all been remembered for long enough.
    ///
    /// Without this call, only new ids displace old ones, so an idle node would remember an id forever.
    pub(super) fn expire(&mut self, now: Instant) {
        for (ids, since) in [(&mut self.young, self.since), (&mut self.old, self.old_since)] {
            // A generation accepts ids for one period, and its last id must be remembered for one more period.
            if now.saturating_since(since) >= self.generation.saturating_mul(2) {
                ids.clear();
            }
        }
    }

    /// Returns the time since which no observed id has been displaced by newer ids.
    pub(super) const fn complete_since(&self) -> Instant {
        self.old_since
    }

    /// Forgets an id. Returns `true` if it was known.
    pub(crate) fn forget(&mut self, key: RumorKey) -> bool {
        let hash = hash_of(&self.hash, key.short());
        [&mut self.young, &mut self.old].into_iter().any(|ids| {
            let Ok(entry) = ids.find_entry(hash, |&other| other == key) else { return false };
            entry.remove();
            true
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.young.len() + self.old.len()
    }

    pub(crate) fn contains(&self, key: RumorKey) -> bool {
        self.find(hash_of(&self.hash, key.short()), |other| other == key)
    }

    /// Returns whether an id with this short form is known.
    pub(super) fn contains_short(&self, id: ShortId) -> bool {
        self.find(hash_of(&self.hash, id), |other| other.short() == id)
    }

    fn find(&self, hash: u64, is_sought: impl Fn(RumorKey) -> bool) -> bool {
        [&self.young, &self.old]
            .iter()
            .any(|ids| ids.find(hash, |&other| is_sought(other)).is_some())
    }
}

/// Hashes the short form of an id, so that an entry can be looked up by either the short or the full form.
fn hash_of(hash: &FastKeyed, id: ShortId) -> u64 {
    hash.word(id.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(ids_max: usize) -> SeenCache {
        SeenCache::new([1; 32], ids_max, Duration::from_secs(120))
    }

    #[test]
    fn an_id_is_new_once() {
        let mut cache = cache(100);
        assert!(cache.observe(Instant::ZERO, RumorKey(1)));
        assert!(!cache.observe(Instant::ZERO, RumorKey(1)));
        assert!(cache.observe(Instant::ZERO, RumorKey(2)));
        assert!(cache.forget(RumorKey(1)) && !cache.forget(RumorKey(1)));
        assert!(cache.contains(RumorKey(2)) && cache.observe(Instant::ZERO, RumorKey(1)));
    }

    #[test]
    fn the_last_ids_up_to_the_limit_are_remembered_whatever_comes() {
        let mut cache = cache(16);
        for id in 0..100 {
            assert!(cache.observe(Instant::ZERO, RumorKey(id)));
        }
        assert!((84..100).all(|id| !cache.observe(Instant::ZERO, RumorKey(id))));
        assert!(cache.young.len() <= 16 && cache.old.len() <= 16);
        assert!(cache.observe(Instant::ZERO, RumorKey(0)), "the first is long forgotten");
    }

    #[test]
    fn an_id_is_remembered_for_a_generation_and_forgotten_after_two() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let mut cache = cache(100);
        assert!(cache.observe(at(119), RumorKey(1)));
        assert!(cache.observe(at(120), RumorKey(2)));
        assert!(!cache.observe(at(239), RumorKey(1)));
        assert!(cache.observe(at(240), RumorKey(3)));
        assert!(cache.observe(at(241), RumorKey(1)));
    }
}
