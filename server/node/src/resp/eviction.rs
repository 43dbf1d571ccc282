//! Eviction of keys from a full cache. Evictions replicate as deletes, so all nodes need about the same memory limit.

use bytes::Bytes;
use rumormill_redis::data::{AccessStats, AccessTracker, EvictionPool, EvictionScope};

use super::session::CommandEnv;

/// Number of a node's only database.
const DB: u8 = 0;

/// Evicts keys until the store is below its limit, whichever node wrote them. Does nothing while the node cannot write.
/// If eviction fails, the store rejects a command that `needs_memory`; other commands, such as `RENAME`, may still
/// write a little.
pub(super) fn evict_if_full(env: &mut CommandEnv<'_>, needs_memory: bool) {
    let memory = env.shared.memory;
    let may_write = !env.is_leaving && env.shared.disk_error.is_none() && !env.shared.is_loading;
    if !may_write {
        return;
    }
    let store = env.replica.store_mut();
    // After many keys have expired at once, the store still counts some of them. They must go before any live key does.
    let mut has_room = store.live_bytes() < memory.max || store.continue_expiry();
    if !has_room {
        let random = env.shared.random_seed() ^ env.replica.store().last_write();
        has_room = memory.clear(&mut Candidates { env, random });
    }
    env.replica.store_mut().set_eviction_failed(!has_room && needs_memory);
}

/// Records an access to `keys`. Writes are recorded from the store's events, on whichever node they were made.
pub(super) fn record_access<'a>(
    access_tracker: &AccessTracker,
    keys: impl IntoIterator<Item = &'a Bytes>,
    now_ms: u64,
) {
    keys.into_iter().for_each(|key| access_tracker.note(DB, key, now_ms));
}

/// Eviction candidates: the store's keys, each with the time of its last write in milliseconds since 1970.
struct Candidates<'a, 'w> {
    env: &'a mut CommandEnv<'w>,
    random: u64,
}

impl EvictionPool for Candidates<'_, '_> {
    type Key = (Bytes, u64);

    fn bytes(&self) -> usize {
        self.env.replica.store().live_bytes()
    }

    fn first_to_end(&mut self) -> Option<(Bytes, u64)> {
        Some((self.env.replica.store().next_to_expire()?, 0))
    }

    fn draw(&mut self, scope: EvictionScope) -> Option<(Bytes, u64)> {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        self.env.replica.store().random_key(self.random >> 32, scope == EvictionScope::Ending)
    }

    fn used(&self, (key, written_ms): &(Bytes, u64)) -> AccessStats {
        let used = self.env.shared.access_tracker.of(DB, key, self.env.replica.store().clock_ms());
        AccessStats { last: used.last.max(written_ms / 1_000), changed: *written_ms, ..used }
    }

    fn remove(&mut self, (key, _): (Bytes, u64)) {
        self.env.replica.store_mut().evict(self.env.now, &key);
        self.env.replica.store_mut().evict_elements(self.env.now, &key);
        self.env.shared.evicted_keys += 1;
    }
}
