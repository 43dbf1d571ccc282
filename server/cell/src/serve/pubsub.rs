//! Redis pub/sub in a cell.
//!
//! A published message is stored in the Raft log, like a write. Every server applies the log and delivers the message
//! to its own subscribers. A message therefore arrives exactly once, after all earlier writes, and in the same order at
//! every server.
//!
//! The leader replies to `PUBLISH` with the number of subscribers in the whole cell. To make that possible, the servers
//! exchange their subscriber counts by gossip.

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
    /// The subscriptions. Log indexes are used to tell whether a subscription began before a message was published.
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
        // A large write is split over several log entries. Such parts are forwarded even if there is no subscriber,
        // because a client may subscribe between two parts, and delivery then needs all of them.
        let is_whole = writes.begins && writes.ends;
        if !is_whole || !self.topics().is_empty() {
            // Sending fails if the server has no Redis port, because there is no receiver then.
            let _ = self.writes.send((index, writes));
        }
    }

    /// Applies `change` to the subscriptions.
    ///
    /// If the change adds this server's first subscriber to keyspace notifications, the other servers are told
    /// immediately. This is urgent because notifications are only generated while a subscriber is known.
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
