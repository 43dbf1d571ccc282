//! Eviction of keys from a full cache. Evictions replicate as deletes, so all nodes need about the same memory limit.
//!
//! Suppose that nodes A and B keep orders on their disks, and that an operator adds C as a small cache. C loads the orders, is
//! full at once, and would delete them at A and B. So a cache evicts nothing while it lists a node that is no cache.

use bytes::Bytes;
use kv_config::names;
use kv_status::member_role::is_node_but_no_cache;
use kv_terminal::terminal::escape;
use rumormill::Node;
use rumormill_redis::data::{AccessStats, AccessTracker, EvictionPool, EvictionScope, Policy};
use rumormill_redis::reply::Fault;

use super::session::CommandEnv;

/// Number of a node's only database.
const DB: u8 = 0;

/// Finds out whether the member list forbids evictions.
#[derive(Debug, Default)]
pub(super) struct EvictionBan {
    /// The cause of the ban and its fix, if evictions are forbidden.
    reason: Option<String>,
    members_version: Option<u64>,
}

impl EvictionBan {
    /// Reads the member list if it has changed, and logs the beginning of a ban.
    fn update(&mut self, node: &Node) {
        let version = node.members_version();
        if self.members_version.replace(version) == Some(version) {
            return;
        }
        // A node that has died or left counts too, because it would receive the deletes when it returns.
        let reason = node.members().find(is_node_but_no_cache).map(|member| {
            format!(
                "the cache is full, but evicts no keys, because that would delete them at the node {}, which is no cache: \
                 give the caches a cluster of their own, start all nodes with --cache, or run `kv-demo forget NAME` here if \
                 that node is gone for good",
                escape(&names::text(member.name))
            )
        });
        if let (None, Some(reason)) = (&self.reason, &reason) {
            tracing::warn!("{reason}");
        }
        self.reason = reason;
    }
}

/// Returns the reason why a full cache must not evict keys, although its policy allows that.
fn find_ban<'a>(env: &'a mut CommandEnv<'_>) -> Option<&'a str> {
    if env.shared.memory.policy == Policy::Refuse {
        return None;
    }
    env.shared.eviction_ban.update(env.node);
    env.shared.eviction_ban.reason.as_deref()
}

/// Replaces the error of a full store with one that names the cause, if a ban has prevented the eviction.
pub(super) fn explain_lack_of_room(fault: Fault, env: &mut CommandEnv<'_>) -> Fault {
    if !fault.text().starts_with("OOM ") {
        return fault;
    }
    find_ban(env).map_or(fault, |reason| Fault::new("OOM", reason))
}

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
    if !has_room && find_ban(env).is_none() {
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
