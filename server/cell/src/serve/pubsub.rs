//! Redis pub/sub in a cell.
//!
//! A published message is stored in the Raft log, like a write. Every server applies the log and delivers the message
//! to its own subscribers. A message therefore arrives exactly once, after all earlier writes, and in the same order at
//! every server. If a server cannot deliver some entries, it closes its subscribers' connections, because Redis has no
//! other way to tell a subscriber of a loss.
//!
//! The leader replies to `PUBLISH` with the number of subscribers in the whole cell. To make that possible, the servers
//! exchange their subscriber counts by gossip.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rumormill_redis::data::Audience;
use rumormill_redis::topics::{ABOUT_KEYS, TopicKind, Topics};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast};

use crate::command::RedisWrites;

/// Maximum number of committed entries that wait for delivery.
const BACKLOG_MAX: usize = 1_024;

/// An item of the queue between the server's main loop and the task that delivers messages.
#[derive(Clone, Debug)]
enum LogEvent {
    /// The writes of the log entry with this index.
    Entry(u64, RedisWrites),
    /// A snapshot has replaced entries that the server never applied.
    Skipped,
}

/// The next job of the task that delivers messages.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// All parts of a write, and the log index of the last part.
    Write(u64, Vec<Bytes>),
    /// Writes are lost for this reason, and may have contained messages.
    Gap(&'static str),
}

/// Receives the committed writes, and reassembles those that are split over several log entries.
#[derive(Debug)]
pub(crate) struct CommittedWrites {
    events: broadcast::Receiver<LogEvent>,
    /// The parts of the current write. Empty between writes, and if the first part was lost.
    parts: Vec<Bytes>,
}

impl CommittedWrites {
    /// Waits for the next whole write or gap. Returns `None` once the server has stopped.
    pub(crate) async fn recv(&mut self) -> Option<Delivery> {
        let reason = loop {
            let (index, part) = match self.events.recv().await {
                Ok(LogEvent::Entry(index, part)) => (index, part),
                Ok(LogEvent::Skipped) => break "the server has caught up from a snapshot",
                Err(RecvError::Lagged(_)) => break "delivery cannot keep up with the log",
                Err(RecvError::Closed) => return None,
            };
            if part.begins {
                self.parts.clear();
            } else if self.parts.is_empty() {
                // The start of this write fell into a gap. A client that has subscribed since then misses the write too.
                if part.ends {
                    break "the start of a large write is lost";
                }
                continue;
            }
            self.parts.push(part.writes);
            if part.ends {
                return Some(Delivery::Write(index, core::mem::take(&mut self.parts)));
            }
        };
        self.parts.clear();
        Some(Delivery::Gap(reason))
    }
}

/// The subscriptions of a server, and the stream of committed writes from which messages are delivered.
#[derive(Debug)]
pub(crate) struct PubSub {
    /// The subscriptions. Log indexes are used to tell whether a subscription began before a message was published.
    topics: Mutex<Topics>,
    writes: broadcast::Sender<LogEvent>,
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
            let _ = self.writes.send(LogEvent::Entry(index, writes));
        }
    }

    /// Reports that a snapshot has replaced entries whose messages were never delivered.
    pub(super) fn report_skipped_writes(&self) {
        // Sending fails if the server has no Redis port, and thus no subscribers.
        let _ = self.writes.send(LogEvent::Skipped);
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

    /// Returns a receiver of the writes committed from now on.
    pub(crate) fn watch_writes(&self) -> CommittedWrites {
        CommittedWrites { events: self.writes.subscribe(), parts: Vec::new() }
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

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use rumormill::{Config, NodeName, Params};
    use rumormill_tokio::NodeOptions;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    use super::*;
    use crate::serve::{Fsync, Options, Server};

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn part(begins: bool, ends: bool, writes: &'static str) -> RedisWrites {
        RedisWrites { now_ms: 1, begins, ends, writes: writes.into(), answers: Vec::new() }
    }

    #[tokio::test]
    async fn a_write_that_spans_a_snapshot_is_a_gap_and_the_next_write_is_whole() {
        let pubsub = PubSub::new();
        let mut writes = pubsub.watch_writes();
        pubsub.forward_writes(1, part(true, false, "a"));
        pubsub.report_skipped_writes();
        pubsub.forward_writes(5, part(false, false, "b"));
        pubsub.forward_writes(6, part(false, true, "c"));
        // A leader that fails in the middle of a write leaves a part behind, which is no loss.
        pubsub.forward_writes(7, part(true, false, "d"));
        pubsub.forward_writes(8, part(true, false, "e"));
        pubsub.forward_writes(9, part(false, true, "f"));
        drop(pubsub);
        for _ in 0..2 {
            assert!(matches!(writes.recv().await, Some(Delivery::Gap(_))));
        }
        assert_eq!(writes.recv().await, Some(Delivery::Write(9, vec!["e".into(), "f".into()])));
        assert_eq!(writes.recv().await, None);
    }

    async fn expect_reply(client: &mut TcpStream, command: &str, expected: &str) {
        client.write_all(format!("{command}\r\n").as_bytes()).await.unwrap();
        let mut reply = vec![0; expected.len()];
        timeout(TIMEOUT, client.read_exact(&mut reply)).await.unwrap().unwrap();
        assert_eq!(String::from_utf8_lossy(&reply), expected);
    }

    #[tokio::test]
    async fn only_subscribers_are_disconnected_when_delivery_lags_behind_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let (name, bind) = (NodeName::new("a").unwrap(), "127.0.0.1:0".parse().unwrap());
        let options = Options {
            node: NodeOptions::new(name, bind, Params::try_from(Config::memberlist()).unwrap()),
            seeds: Vec::new(),
            folder: folder.path().join("a"),
            fsync: Fsync::Always,
            expect: 1,
            peers: None,
            http: None,
            tags: Vec::new(),
        };
        let server = Server::start(options).await.unwrap();
        let listener = std::net::TcpListener::bind(bind).unwrap();
        let port =
            crate::redis::serve(listener, &server, crate::redis::RedisOptions::default()).unwrap();
        let mut subscriber = TcpStream::connect(port.addr()).await.unwrap();
        let mut other = TcpStream::connect(port.addr()).await.unwrap();
        let confirmation = "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n";
        expect_reply(&mut subscriber, "SUBSCRIBE news", confirmation).await;
        expect_reply(&mut other, "SELECT 0", "+OK\r\n").await;
        {
            // Delivery needs this lock for the first whole write, so the queue is certain to overflow.
            let _topics = server.pubsub().topics();
            for index in 0..2 * BACKLOG_MAX as u64 {
                let is_first = index.is_multiple_of(2);
                server.pubsub().forward_writes(index, part(is_first, !is_first, ""));
            }
        }
        assert_eq!(timeout(TIMEOUT, subscriber.read(&mut [0])).await.unwrap().unwrap(), 0);
        expect_reply(&mut other, "SELECT 0", "+OK\r\n").await;
        port.close().await;
        server.stop().await;
    }
}
