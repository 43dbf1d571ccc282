//! Long polls that wait for a key to change.

use std::time::Duration;

use bytes::Bytes;
use kv_store::ValueVersion;
use rumormill::Instant;
use tokio::sync::oneshot;

/// A version as text, as in the `kv-version` header.
pub(super) type VersionText = String;

/// Version text of a key without a value.
pub(super) const NO_VALUE: &str = "none";

/// Maximum number of watchers.
const WATCHERS_MAX: usize = 1_000;
/// Interval between checks while nothing is written, because values also expire.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A key's value and version, or `None` if the key has no value.
pub(super) type Lookup = Option<(Bytes, ValueVersion)>;
pub(super) type Reply = oneshot::Sender<Option<Lookup>>;

/// Returns the version text of a lookup's result.
pub(super) fn version_text(found: &Lookup) -> VersionText {
    found.as_ref().map_or_else(|| NO_VALUE.to_owned(), |(_, version)| version.to_string())
}

#[derive(Debug)]
struct Watcher {
    key: Bytes,
    known: VersionText,
    reply: Reply,
}

/// All pending long polls.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    waiting: Vec<Watcher>,
    /// Digest of the store at the last check.
    last_digest: Option<u64>,
    check_at: Instant,
}

impl Watchers {
    /// Adds a watcher, which is answered once the key's version differs from `known`. Answers `None` at once if there
    /// are too many.
    pub(super) fn add(&mut self, key: Bytes, known: VersionText, reply: Reply) {
        self.waiting.retain(|watcher| !watcher.reply.is_closed());
        if self.waiting.len() < WATCHERS_MAX {
            self.waiting.push(Watcher { key, known, reply });
            self.check_at = Instant::ZERO;
        } else {
            // The receiver is gone if the client has given up.
            let _ = reply.send(None);
        }
    }

    /// Answers the watchers whose key has changed. `digest` is the store's, which changes with every write.
    pub(super) fn settle(&mut self, now: Instant, digest: u64, get: impl Fn(&[u8]) -> Lookup) {
        let is_same = self.last_digest == Some(digest);
        if self.waiting.is_empty() || is_same && now < self.check_at {
            return;
        }
        (self.last_digest, self.check_at) = (Some(digest), now + CHECK_INTERVAL);
        let mut unchanged = Vec::with_capacity(self.waiting.len());
        for watcher in self.waiting.drain(..).filter(|watcher| !watcher.reply.is_closed()) {
            let found = get(&watcher.key);
            if version_text(&found) == watcher.known {
                unchanged.push(watcher);
            } else {
                let _ = watcher.reply.send(Some(found));
            }
        }
        self.waiting = unchanged;
    }

    /// Returns the time of the next check.
    pub(super) fn wake_at(&self) -> Option<Instant> {
        (!self.waiting.is_empty()).then_some(self.check_at)
    }
}
