//! Limit on the memory of data, and eviction of keys by Redis' policies.
//!
//! Only the server that orders the writes of a dataset evicts keys. Replicas apply the resulting deletes.

use core::fmt;
use core::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

use thiserror::Error;

use super::call::Call;
use super::text::{Text, name_hash};
use super::write::{Change, DATABASES, Write};
use super::{Context, Dataset};

/// Maximum number of keys evicted for a command. The next commands evict more if necessary.
const EVICTED_MAX: usize = 1_000;
/// Number of random keys from which the best candidate is evicted. As in Redis, the result is close to the best of all
/// keys.
const SAMPLE_LEN: usize = 5;

/// Limit on the memory of data (`maxmemory`), with the eviction policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// Maximum size of the data in bytes.
    pub max: usize,
    /// Eviction policy for full memory.
    pub policy: Policy,
}

impl Default for Memory {
    fn default() -> Self {
        Self { max: 1 << 30, policy: Policy::Refuse }
    }
}

/// Eviction policy (`maxmemory-policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Evicts no keys. Commands that need more memory are refused.
    Refuse,
    /// Evicts keys of a scope in an order.
    Evict(EvictionScope, EvictionOrder),
}

/// Keys that may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionScope {
    /// All keys.
    All,
    /// Keys with an expiry time.
    Ending,
}

/// Order in which keys are evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionOrder {
    /// Least recently used first.
    LastUse,
    /// Least frequently used first.
    Frequency,
    /// Random.
    Chance,
    /// Shortest remaining time to live first.
    End,
}

/// All policies, with the names that Redis uses.
pub const POLICIES: [(&str, Policy); 8] = [
    ("noeviction", Policy::Refuse),
    ("allkeys-lru", Policy::Evict(EvictionScope::All, EvictionOrder::LastUse)),
    ("allkeys-lfu", Policy::Evict(EvictionScope::All, EvictionOrder::Frequency)),
    ("allkeys-random", Policy::Evict(EvictionScope::All, EvictionOrder::Chance)),
    ("volatile-lru", Policy::Evict(EvictionScope::Ending, EvictionOrder::LastUse)),
    ("volatile-lfu", Policy::Evict(EvictionScope::Ending, EvictionOrder::Frequency)),
    ("volatile-random", Policy::Evict(EvictionScope::Ending, EvictionOrder::Chance)),
    ("volatile-ttl", Policy::Evict(EvictionScope::Ending, EvictionOrder::End)),
];

/// Error: none of [`POLICIES`] has this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "expected noeviction, allkeys- or volatile- followed by lru, lfu or random, or volatile-ttl"
)]
pub struct UnknownPolicy;

impl FromStr for Policy {
    type Err = UnknownPolicy;

    fn from_str(name: &str) -> Result<Self, UnknownPolicy> {
        let found = POLICIES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, policy)| *policy).ok_or(UnknownPolicy)
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = POLICIES.iter().find(|(_, policy)| policy == self);
        f.write_str(found.map_or("", |(name, _)| name))
    }
}

/// Accesses of a key. The key with the least value is evicted first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessStats {
    /// Time of the last access in seconds since 1970; 0 if none was recorded.
    pub last: u64,
    /// Number of accesses, halved for each minute without an access.
    pub often: u64,
    /// Version of the key. Later changes have greater versions, so that keys without a recorded access are ordered by
    /// the last change.
    pub changed: u64,
}

/// Keys that can be evicted, wherever they are stored.
pub trait EvictionPool {
    /// Reference to a key.
    type Key;

    /// Size of all data in bytes.
    fn bytes(&self) -> usize;
    /// Key that expires first.
    fn first_to_end(&mut self) -> Option<Self::Key>;
    /// Random key of a scope.
    fn draw(&mut self, scope: EvictionScope) -> Option<Self::Key>;
    /// Accesses of a key.
    fn used(&self, key: &Self::Key) -> AccessStats;
    /// Deletes a key.
    fn remove(&mut self, key: Self::Key);
}

impl Memory {
    /// Evicts keys of a dataset until the size is below the limit, and sets the limit for the next commands of `ctx`.
    /// Always returns `true`: if no key is left to evict, [`run`] refuses the commands that need more memory.
    ///
    /// [`run`]: super::run
    pub fn make_room(
        &self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        uses: &AccessTracker,
    ) -> bool {
        self.clear(&mut DatasetKeys { call: Call::new(dataset, ctx), uses });
        ctx.memory_max = Some(self.max);
        true
    }

    /// Evicts keys of any storage until the size is below the limit. Returns whether commands may take more memory.
    pub fn clear(&self, pool: &mut impl EvictionPool) -> bool {
        for _ in 0..EVICTED_MAX {
            if pool.bytes() < self.max {
                return true;
            }
            let Policy::Evict(scope, order) = self.policy else { return false };
            let Some(key) = choose(pool, scope, order) else { return false };
            pool.remove(key);
        }
        true
    }
}

/// Chooses the next key to evict.
fn choose<C: EvictionPool>(
    pool: &mut C,
    scope: EvictionScope,
    order: EvictionOrder,
) -> Option<C::Key> {
    let drawn = match order {
        EvictionOrder::End => return pool.first_to_end(),
        EvictionOrder::Chance => return pool.draw(scope),
        EvictionOrder::LastUse | EvictionOrder::Frequency => {
            (0..SAMPLE_LEN).filter_map(|_| pool.draw(scope))
        }
    };
    let drawn: Vec<C::Key> = drawn.collect();
    let rank = |key: &C::Key| {
        let used = pool.used(key);
        (if order == EvictionOrder::Frequency { used.often } else { 0 }, used)
    };
    drawn.into_iter().min_by_key(rank)
}

/// Keys of a dataset.
struct DatasetKeys<'a> {
    call: Call<'a>,
    uses: &'a AccessTracker,
}

impl EvictionPool for DatasetKeys<'_> {
    type Key = (u8, Text);

    fn bytes(&self) -> usize {
        self.call.dataset().bytes()
    }

    fn first_to_end(&mut self) -> Option<(u8, Text)> {
        let first = (0..DATABASES).filter_map(|db| {
            let expiry = self.call.dataset().dbs[usize::from(db)].expiries.get(0)?;
            Some((expiry.at, db, &expiry.key))
        });
        first.min_by_key(|(at, ..)| *at).map(|(_, db, key)| (db, key.clone()))
    }

    fn draw(&mut self, scope: EvictionScope) -> Option<(u8, Text)> {
        let count = |call: &Call<'_>, db: u8| {
            let db = &call.dataset().dbs[usize::from(db)];
            if scope == EvictionScope::All { db.keys.len() } else { db.expiries.len() }
        };
        let all = (0..DATABASES).map(|db| count(&self.call, db)).sum();
        let mut at = self.call.random_below(all);
        for number in 0..DATABASES {
            let (len, db) =
                (count(&self.call, number), &self.call.dataset().dbs[usize::from(number)]);
            if at < len {
                let key = match scope {
                    EvictionScope::All => db.keys.get(at).map(|entry| &entry.key),
                    EvictionScope::Ending => db.expiries.get(at).map(|expiry| &expiry.key),
                };
                return key.map(|key| (number, key.clone()));
            }
            at -= len;
        }
        None
    }

    fn used(&self, (db, key): &(u8, Text)) -> AccessStats {
        let changed = self.call.dataset().changed(*db, key, 0);
        AccessStats { changed, ..self.uses.of(*db, key, self.call.now_ms()) }
    }

    fn remove(&mut self, (db, key): (u8, Text)) {
        self.call.write(Write::Key { db, key: (&key).into(), change: Change::Delete });
    }
}

// ── Accesses ─────────────────────────────────────────────────────────────────────────────────────

/// Number of slots for accesses of keys. Keys without a slot are ordered by the last change.
const SLOTS: usize = 1 << 18;
/// Time in seconds without an access that halves the frequency of a key.
const HALVED_AFTER_S: u64 = 60;

/// Recorded times and frequencies of accesses, if the policy needs any. Several threads can record accesses at once.
#[derive(Debug, Default)]
pub struct AccessTracker(Box<[AtomicU64]>);

/// Accesses of a key, packed into 64 bits.
struct AccessSlot {
    /// Part of the key's hash, to distinguish keys that share a slot.
    fingerprint: u64,
    often: u64,
    /// Time of the last access in seconds since 1970.
    last: u64,
}

impl AccessSlot {
    fn read(bits: u64) -> Self {
        Self { fingerprint: bits >> 48, often: bits >> 32 & 0xffff, last: bits & 0xffff_ffff }
    }

    const fn bits(&self) -> u64 {
        self.fingerprint << 48 | self.often << 32 | self.last
    }

    fn often(&self, now: u64) -> u64 {
        self.often >> (now.saturating_sub(self.last) / HALVED_AFTER_S).min(16)
    }
}

const fn seconds(now_ms: u64) -> u64 {
    (now_ms / 1_000) & 0xffff_ffff
}

impl AccessTracker {
    /// Creates a tracker for a policy. Records nothing if the policy does not need accesses.
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        let needs =
            matches!(policy, Policy::Evict(_, EvictionOrder::LastUse | EvictionOrder::Frequency));
        Self((0..if needs { SLOTS } else { 0 }).map(|_| AtomicU64::new(0)).collect())
    }

    /// Returns whether accesses are recorded.
    #[must_use]
    pub const fn are_noted(&self) -> bool {
        !self.0.is_empty()
    }

    fn slot(&self, db: u8, key: &[u8]) -> Option<(&AtomicU64, u64)> {
        let mixed = name_hash(key) ^ u64::from(db) << 16;
        let index = usize::try_from(mixed).unwrap_or(0).checked_rem(self.0.len())?;
        Some((&self.0[index], mixed >> 32))
    }

    /// Records an access.
    pub fn note(&self, db: u8, key: &[u8], now_ms: u64) {
        let Some((slot, fingerprint)) = self.slot(db, key) else { return };
        let (old, last) = (AccessSlot::read(slot.load(Ordering::Relaxed)), seconds(now_ms));
        let before = if old.fingerprint == fingerprint { old.often(last) } else { 0 };
        let now = AccessSlot { fingerprint, often: (before + 1).min(0xffff), last };
        slot.store(now.bits(), Ordering::Relaxed);
    }

    /// Recorded accesses of a key.
    #[must_use]
    pub fn of(&self, db: u8, key: &[u8], now_ms: u64) -> AccessStats {
        let Some((slot, fingerprint)) = self.slot(db, key) else { return AccessStats::default() };
        let found = AccessSlot::read(slot.load(Ordering::Relaxed));
        if found.fingerprint != fingerprint {
            return AccessStats::default();
        }
        AccessStats { last: found.last, often: found.often(seconds(now_ms)), changed: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::run;
    use crate::reply::Reply;
    use crate::words::words;

    const KEYS: u32 = 2_000;

    /// Dataset with `KEYS` keys, of which every second one has an expiry time, and the context of the last command.
    fn full() -> (Dataset, Context) {
        let (mut dataset, mut ctx) = (Dataset::default(), Context::default());
        for number in 0..KEYS {
            ctx.now_ms = 1_000 + u64::from(number);
            ctx.db = u8::try_from(number / 2 % 3).unwrap();
            let expiry = if number % 2 == 0 { "exat" } else { "keepttl" };
            let mut line = format!("set key:{number} {} {expiry}", "x".repeat(100));
            if number % 2 == 0 {
                line += &format!(" {}", 10_000 + KEYS - number);
            }
            run(&mut dataset, &mut ctx, &words(&line));
        }
        ctx.writes.clear();
        (dataset, ctx)
    }

    /// Numbers of the keys that are evicted when an eighth of the memory must become free.
    fn evicted(policy: &str, uses: impl Fn(&AccessTracker)) -> Vec<u32> {
        let (mut dataset, mut ctx) = full();
        let policy = policy.parse().unwrap();
        let noted = AccessTracker::new(policy);
        uses(&noted);
        let memory = Memory { max: dataset.bytes() / 8 * 7, policy };
        let mut replica = dataset.clone();
        assert!(memory.make_room(&mut dataset, &mut ctx, &noted));
        assert!(dataset.bytes() < memory.max);
        ctx.writes.iter().for_each(|write| replica.apply(write));
        assert!(replica == dataset, "replicas apply the same deletes");
        let number = |write: &Write| match write {
            Write::Key { key, change: Change::Delete, .. } => {
                core::str::from_utf8(&key[4..]).unwrap().parse().unwrap()
            }
            other => panic!("{other:?}"),
        };
        ctx.writes.iter().map(number).collect()
    }

    fn share(of: &[u32], is: impl Fn(u32) -> bool) -> f64 {
        f64::from(u32::try_from(of.iter().filter(|&&number| is(number)).count()).unwrap())
            / f64::from(u32::try_from(of.len()).unwrap())
    }

    #[test]
    fn policies_have_the_names_of_redis() {
        for (name, policy) in POLICIES {
            assert_eq!((name.parse(), policy.to_string().as_str()), (Ok(policy), name));
            assert_eq!(name.to_uppercase().parse(), Ok(policy));
        }
        assert_eq!("lru".parse::<Policy>(), Err(UnknownPolicy));
    }

    #[test]
    fn least_recently_used_keys_are_evicted_first() {
        // Every second key of the older half was accessed lately. The others are ordered by their last change.
        let use_some = |uses: &AccessTracker| {
            for number in (0..KEYS / 2).step_by(2) {
                let db = u8::try_from(number / 2 % 3).unwrap();
                uses.note(db, format!("key:{number}").as_bytes(), 9_000);
            }
        };
        let evicted = evicted("allkeys-lru", use_some);
        assert!(
            share(&evicted, |number| number % 2 == 0 && number < KEYS / 2) < 0.02,
            "{evicted:?}"
        );
        assert!(share(&evicted, |number| number < KEYS / 2) > 0.55, "{evicted:?}");
    }

    #[test]
    fn least_frequently_used_keys_are_evicted_first() {
        let use_some = |uses: &AccessTracker| {
            for number in 0..KEYS {
                let db = u8::try_from(number / 2 % 3).unwrap();
                let times = if number % 4 < 2 { 1 } else { 3 };
                for _ in 0..times {
                    uses.note(db, format!("key:{number}").as_bytes(), 9_000);
                }
            }
        };
        for policy in ["allkeys-lfu", "volatile-lfu"] {
            assert!(share(&evicted(policy, use_some), |number| number % 4 < 2) > 0.85, "{policy}");
        }
        assert_eq!(AccessSlot { fingerprint: 0, often: 9, last: 0 }.often(121), 2);
    }

    #[test]
    fn volatile_policies_evict_only_keys_with_an_expiry_time() {
        for policy in ["volatile-lru", "volatile-random", "volatile-ttl"] {
            let evicted = evicted(policy, |_| {});
            assert!(evicted.iter().all(|number| number % 2 == 0), "{policy}");
            // The later a key was created, the sooner it expires.
            assert!(policy != "volatile-ttl" || evicted.iter().rev().is_sorted(), "{evicted:?}");
        }
        let (mut dataset, mut ctx) = full();
        let policy = "volatile-random".parse().unwrap();
        let memory = Memory { max: 1_000, policy };
        let mut is_refused = |memory: Memory, dataset: &mut Dataset| {
            memory.make_room(dataset, &mut ctx, &AccessTracker::default());
            let reply = run(dataset, &mut ctx, &words(&format!("set new {}", "x".repeat(5_000))));
            matches!(reply, Reply::Fault(fault) if fault.text().starts_with("OOM "))
        };
        assert!(is_refused(memory, &mut dataset));
        assert_eq!((0..3).map(|db| dataset.keys(db)).sum::<usize>(), KEYS as usize / 2);
        assert!(is_refused(Memory { max: 1_000, policy: Policy::Refuse }, &mut dataset));
        assert!(!is_refused(Memory::default(), &mut dataset));
    }
}
