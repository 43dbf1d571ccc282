//! The cache of rumour ids with which a node detects duplicate broadcasts.
//!
//! Gossip and trees look rumours up by the hash of their id, which is the *key*. The relay route always knows the origin and the
//! sequence number, and delivers most numbers in order. Its ids are therefore stored as *runs* of consecutive numbers, so that a
//! flood needs neither a hash nor a table entry for each broadcast. The first lookup by key turns all runs into keys.

use alloc::collections::BTreeMap;
use core::ops::RangeInclusive;
use core::time::Duration;

use hashbrown::HashTable;

use super::rumor::{BootKeys, RumorKey, ShortId};
use crate::hash::FastKeyed;
use crate::time::Instant;

/// Maximum number of runs in a generation. Further runs turn all of them into keys, because a short run takes more memory.
const RUNS_MAX: usize = 256;

/// Consecutive sequence numbers from one boot of an origin.
#[derive(Debug)]
struct Run {
    boot: BootKeys,
    last: u64,
}

/// The ids that have arrived in one period.
#[derive(Debug, Default)]
struct Generation {
    keys: HashTable<RumorKey>,
    /// The runs, by the id of their boot and their first number.
    runs: BTreeMap<(RumorKey, u64), Run>,
    /// Number of ids in `runs`.
    ids_in_runs: usize,
    since: Instant,
}

impl Generation {
    fn len(&self) -> usize {
        self.keys.len() + self.ids_in_runs
    }

    fn clear(&mut self) {
        self.keys.clear();
        self.runs.clear();
        self.ids_in_runs = 0;
    }

    fn has_overlapping_run(&self, boot_id: RumorKey, sequences: &RangeInclusive<u64>) -> bool {
        let before = self.runs.range(..=(boot_id, *sequences.end())).next_back();
        before.is_some_and(|(&(id, _), run)| id == boot_id && run.last >= *sequences.start())
    }

    /// Adds new ids, and joins them with the runs on either side.
    fn insert_run(&mut self, boot: BootKeys, first: u64, count: usize) {
        let (boot_id, last) = (boot.id(), first + (count as u64 - 1));
        self.ids_in_runs += count;
        let after = last.checked_add(1).and_then(|next| self.runs.remove(&(boot_id, next)));
        let last = after.map_or(last, |run| run.last);
        match self.runs.range_mut(..(boot_id, first)).next_back() {
            Some((&(id, _), before)) if id == boot_id && before.last + 1 == first => {
                before.last = last;
            }
            _ => _ = self.runs.insert((boot_id, first), Run { boot, last }),
        }
    }

    fn insert_key(&mut self, hash: &FastKeyed, key: RumorKey) {
        self.keys.insert_unique(hash_of(hash, key.short()), key, |key| hash_of(hash, key.short()));
    }

    fn expand_runs(&mut self, hash: &FastKeyed) {
        self.ids_in_runs = 0;
        for ((_, first), Run { boot, last }) in core::mem::take(&mut self.runs) {
            (first..=last).for_each(|sequence| self.insert_key(hash, boot.key(sequence)));
        }
    }
}

/// A bounded set of recently seen rumour ids.
///
/// The ids are stored in two generations, and new ids go into the young one. When the young generation is full or too
/// old, it replaces the old generation, whose ids are forgotten. An id is therefore remembered for at least one full
/// generation, and memory is limited to two.
#[derive(Debug)]
pub(crate) struct SeenCache {
    young: Generation,
    old: Generation,
    hash: FastKeyed,
    ids_max: usize,
    generation: Duration,
}

impl SeenCache {
    pub(crate) fn new(rng_seed: [u8; 32], ids_max: usize, generation: Duration) -> Self {
        let (young, old) = Default::default();
        Self { young, old, hash: FastKeyed::new(rng_seed), ids_max, generation }
    }

    /// Marks an id as seen. Returns `true` if it is new.
    pub(super) fn observe(&mut self, now: Instant, key: RumorKey) -> bool {
        self.expand_runs();
        if self.has_key(key) {
            return false;
        }
        self.make_room(now);
        self.young.insert_key(&self.hash, key);
        true
    }

    /// Marks consecutive ids of one boot as seen. Returns `false` and marks none of them, unless all are new.
    pub(super) fn observe_run(
        &mut self,
        now: Instant,
        boot: BootKeys,
        sequences: RangeInclusive<u64>,
    ) -> bool {
        if self.contains_any(boot, sequences.clone()) {
            return false;
        }
        let (mut first, mut rest) = (*sequences.start(), sequences.count());
        while rest > 0 {
            self.make_room(now);
            let count = rest.min(self.ids_max - self.young.len());
            self.young.insert_run(boot, first, count);
            (first, rest) = (first.wrapping_add(count as u64), rest - count);
        }
        if self.young.runs.len() > RUNS_MAX {
            self.expand_runs();
        }
        true
    }

    /// Begins a new generation if the young one is full or too old.
    fn make_room(&mut self, now: Instant) {
        if self.young.len() >= self.ids_max
            || now.saturating_since(self.young.since) >= self.generation
        {
            core::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.young.since = now;
        }
    }

    const fn has_runs(&self) -> bool {
        self.young.ids_in_runs + self.old.ids_in_runs > 0
    }

    #[inline]
    fn expand_runs(&mut self) {
        if self.has_runs() {
            self.young.expand_runs(&self.hash);
            self.old.expand_runs(&self.hash);
        }
    }

    /// Clears each generation whose ids have all been remembered for long enough.
    ///
    /// Without this call, only new ids displace old ones, so an idle node would remember an id forever.
    pub(super) fn expire(&mut self, now: Instant) {
        for ids in [&mut self.young, &mut self.old] {
            // A generation accepts ids for one period, and its last id must be remembered for one more period.
            if now.saturating_since(ids.since) >= self.generation.saturating_mul(2) {
                ids.clear();
            }
        }
    }

    /// Returns the time since which no observed id has been displaced by newer ids.
    pub(super) const fn complete_since(&self) -> Instant {
        self.old.since
    }

    /// Forgets an id. Returns `true` if it was known.
    pub(crate) fn forget(&mut self, key: RumorKey) -> bool {
        self.expand_runs();
        let hash = hash_of(&self.hash, key.short());
        [&mut self.young, &mut self.old].into_iter().any(|ids| {
            let Ok(entry) = ids.keys.find_entry(hash, |&other| other == key) else { return false };
            entry.remove();
            true
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.young.len() + self.old.len()
    }

    /// Returns whether any of these ids of one boot is known.
    pub(super) fn contains_any(&self, boot: BootKeys, mut sequences: RangeInclusive<u64>) -> bool {
        let generations = [&self.young, &self.old];
        let boot_id = self.has_runs().then(|| boot.id());
        boot_id
            .is_some_and(|id| generations.iter().any(|ids| ids.has_overlapping_run(id, &sequences)))
            || generations.iter().any(|ids| !ids.keys.is_empty())
                && sequences.any(|sequence| self.has_key(boot.key(sequence)))
    }

    /// Returns whether an id with this short form is known.
    pub(super) fn contains_short(&mut self, id: ShortId) -> bool {
        self.expand_runs();
        self.find(id, |other| other.short() == id)
    }

    fn has_key(&self, key: RumorKey) -> bool {
        self.find(key.short(), |other| other == key)
    }

    /// Searches the keys, but not the runs.
    fn find(&self, id: ShortId, is_sought: impl Fn(RumorKey) -> bool) -> bool {
        let hash = hash_of(&self.hash, id);
        [&self.young, &self.old]
            .iter()
            .any(|ids| ids.keys.find(hash, |&other| is_sought(other)).is_some())
    }
}

/// Hashes the short form of an id, so that an entry can be looked up by either the short or the full form.
fn hash_of(hash: &FastKeyed, id: ShortId) -> u64 {
    hash.word(id.0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::BootEpoch;

    fn cache(ids_max: usize) -> SeenCache {
        SeenCache::new([1; 32], ids_max, Duration::from_secs(120))
    }

    proptest! {
        #[test]
        fn runs_answer_like_their_single_keys(
            steps in prop::collection::vec((0..2_u32, 0..40_u64, 0..6_u64, 0..30_u64, 0..12), 1..60),
            base in prop::sample::select(&[0, u64::MAX - 44]),
        ) {
            let (mut cache, mut model, mut now) = (cache(16), cache(16), Instant::ZERO);
            for (epoch, first, more, seconds, kind) in steps {
                now += Duration::from_secs(seconds);
                let (boot, first) = (BootKeys::new(b"a", BootEpoch(epoch)), base + first);
                let (key, mut keys) = (boot.key(first), (first..=first + more).map(|it| boot.key(it)));
                match kind {
                    0 => assert_eq!(cache.observe(now, key), model.observe(now, key)),
                    1 => assert_eq!(cache.contains_short(key.short()), model.has_key(key)),
                    2 => [&mut cache, &mut model].into_iter().for_each(|it| it.expire(now)),
                    _ => {
                        let is_new = !keys.clone().any(|key| model.has_key(key)) && keys.all(|key| model.observe(now, key));
                        assert_eq!(cache.observe_run(now, boot, first..=first + more), is_new);
                    }
                }
                assert_eq!((cache.len(), cache.complete_since()), (model.len(), model.complete_since()));
            }
        }
    }

    #[test]
    fn runs_are_joined_and_too_many_become_keys() {
        let (mut cache, boot) = (cache(10_000), BootKeys::new(b"a", BootEpoch(1)));
        for sequences in [0..=9, 20..=29, 10..=19, 30..=30] {
            assert!(cache.observe_run(Instant::ZERO, boot, sequences));
        }
        assert_eq!((cache.young.runs.len(), cache.young.keys.len()), (1, 0));
        for sequence in (32..).step_by(2).take(RUNS_MAX) {
            assert!(cache.observe_run(Instant::ZERO, boot, sequence..=sequence));
        }
        assert_eq!((cache.young.runs.len(), cache.young.keys.len()), (0, 31 + RUNS_MAX));
    }

    #[test]
    fn an_id_is_new_once() {
        let mut cache = cache(100);
        assert!(cache.observe(Instant::ZERO, RumorKey(1)));
        assert!(!cache.observe(Instant::ZERO, RumorKey(1)));
        assert!(cache.observe(Instant::ZERO, RumorKey(2)));
        assert!(cache.forget(RumorKey(1)) && !cache.forget(RumorKey(1)));
        assert!(cache.has_key(RumorKey(2)) && cache.observe(Instant::ZERO, RumorKey(1)));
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
