//! Publish and subscribe for Redis clients.
//!
//! Published messages are entries of the log, among the writes. So a message arrives after the writes before it,
//! exactly once and in the same order everywhere, and each server delivers to its own clients. Subscriber counts spread
//! by gossip, because the leader replies to `PUBLISH` with the total.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rumormill_redis::data::Audience;
use rumormill_redis::topics::{ABOUT_KEYS, TopicKind, Topics};
use tokio::sync::{Notify, broadcast};

use crate::command::RedisWrites;

/// Maximum number of committed entries that wait for delivery.
const BACKLOG_MAX: usize = 1_024;

/// The subscriptions of a server, and the stream of committed writes from which messages are delivered.
#[derive(Debug)]
pub(crate) struct PubSub {
    /// Subscriptions. The log index serves as their clock.
    topics: Mutex<Topics>,
    writes: broadcast::Sender<(u64, RedisWrites)>,
    /// Wakes the task that reports subscriber counts to the other servers.
    pub(super) subscriptions_changed: Arc<Notify>,
}

impl PubSub {
    pub(super) fn new() -> Self {
        let writes = broadcast::Sender::new(BACKLOG_MAX);
        Self { topics: Mutex::default(), writes, subscriptions_changed: Arc::default() }
    }

    pub(crate) fn topics(&self) -> MutexGuard<'_, Topics> {
        // A panic cannot leave the subscriptions inconsistent.
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn forward_writes(&self, index: u64, writes: RedisWrites) {
        // Parts of a split write are always forwarded: a client that subscribes between two parts needs both.
        let is_whole = writes.begins && writes.ends;
        if !is_whole || !self.topics().is_empty() {
            // Without a Redis port there is no receiver.
            let _ = self.writes.send((index, writes));
        }
    }

    /// Changes the subscriptions. Keyspace notifications are only generated while they have a subscriber, so the first
    /// local subscriber is reported to the other servers at once.
    pub(crate) fn subscribe<T>(&self, change: impl FnOnce(&mut Topics) -> T) -> T {
        let mut topics = self.topics();
        let had_subscribers = topics.is_any_about(ABOUT_KEYS);
        let result = change(&mut topics);
        if !had_subscribers && topics.is_any_about(ABOUT_KEYS) {
            self.subscriptions_changed.notify_one();
        }
        result
    }

    /// Returns a receiver of the writes committed from now on, each with its log index.
    pub(crate) fn watch_writes(&self) -> broadcast::Receiver<(u64, RedisWrites)> {
        self.writes.subscribe()
    }
}

impl Audience for PubSub {
    fn count(&self, kind: TopicKind, channel: &Bytes) -> usize {
        self.topics().reach(kind, channel)
    }

    fn hears_events(&self) -> bool {
        let topics = self.topics();
        topics.is_any_about(ABOUT_KEYS) || topics.elsewhere.is_any_about(ABOUT_KEYS)
    }
}
