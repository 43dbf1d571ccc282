//! Compiled scripts by their digest, with eviction of the least recently used.
//!
//! A program that writes its values into the text of a script sends a new script with each call. As in Redis 7.4, such
//! scripts from `EVAL` only evict each other, and never those that another program has sent with `SCRIPT LOAD`.

use std::collections::BTreeMap;

use mlua::RegistryKey;

use super::Flags;

/// Maximum number of scripts from `EVAL`. It exceeds the 1 024 scripts that a cell promises to keep.
const EVALUATED_MAX: usize = 2_048;
/// Maximum number of scripts from `SCRIPT LOAD`. Redis has no such limit, but each garbage collection visits all
/// scripts, and the server answers nobody meanwhile.
const LOADED_MAX: usize = 8_192;

/// The command by which a script has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Eval,
    ScriptLoad,
}

/// A compiled script.
#[derive(Debug)]
pub(super) struct Script {
    /// Key of the Lua function. An `mlua::Function` would occupy one of the 8 000 slots of a stack that all values in
    /// Rust's hands share, and no script can run when that stack is full.
    pub(super) function: RegistryKey,
    pub(super) flags: Flags,
}

#[derive(Debug)]
struct CacheEntry {
    script: Script,
    origin: Origin,
    /// Number of the script's last use, which is its key in the queue of its origin.
    last_use: u64,
}

#[derive(Debug, Default)]
pub(super) struct ScriptCache {
    entries: BTreeMap<String, CacheEntry>,
    /// For each [`Origin`], the digests by the number of their last use.
    queues: [BTreeMap<u64, String>; 2],
    /// Number of uses so far.
    uses: u64,
}

impl ScriptCache {
    pub(super) fn contains(&self, digest: &str) -> bool {
        self.entries.contains_key(digest)
    }

    /// Returns a script, and marks it as the most recently used. With [`Origin::ScriptLoad`], the script counts as
    /// loaded from now on, even if it first came by `EVAL`.
    pub(super) fn touch(&mut self, digest: &str, origin: Origin) -> Option<&Script> {
        let (digest_key, entry) = self.entries.remove_entry(digest)?;
        self.queues[entry.origin as usize].remove(&entry.last_use);
        let origin = if origin == Origin::Eval { entry.origin } else { origin };
        self.insert(digest_key, entry.script, origin);
        self.entries.get(digest).map(|entry| &entry.script)
    }

    /// Adds a script that is not in the cache. At the limit, evicts the least recently used script of the same origin.
    pub(super) fn insert(&mut self, digest: String, script: Script, origin: Origin) {
        let max = match origin {
            Origin::Eval => EVALUATED_MAX,
            Origin::ScriptLoad => LOADED_MAX,
        };
        self.truncate(origin, max - 1);
        self.uses += 1;
        self.queues[origin as usize].insert(self.uses, digest.clone());
        self.entries.insert(digest, CacheEntry { script, origin, last_use: self.uses });
    }

    /// Evicts the less recently used half of the scripts of an origin. Returns `false` if there was no such script.
    pub(super) fn evict_half(&mut self, origin: Origin) -> bool {
        let len = self.queues[origin as usize].len();
        self.truncate(origin, len / 2);
        len > 0
    }

    fn truncate(&mut self, origin: Origin, len: usize) {
        let queue = &mut self.queues[origin as usize];
        while queue.len() > len
            && let Some((_, digest)) = queue.pop_first()
        {
            self.entries.remove(&digest);
        }
    }
}
