//! Numbers of subscribers at other servers, so that `PUBLISH` and `PUBSUB` can count all of them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Topic, has_any_about};

/// Number of subscribers of each topic.
pub type Counts = BTreeMap<Topic, usize>;

/// Numbers of subscribers that other servers have reported.
#[derive(Debug, Default)]
pub struct RemoteListeners {
    /// Last report of each server, with the time on that server's clock.
    servers: BTreeMap<Bytes, (u64, Counts)>,
    /// Sums over all servers.
    sum: Counts,
}

impl RemoteListeners {
    /// Takes the report of a server, with the time on that server's clock. Reports may arrive out of order: older
    /// reports are ignored.
    pub fn hear(&mut self, server: Bytes, at_ms: u64, counts: Counts) {
        let last = self.servers.get(&server).map_or(0, |(at_ms, _)| *at_ms);
        if at_ms > last {
            self.forget(&server);
            for (topic, count) in &counts {
                *self.sum.entry(topic.clone()).or_default() += count;
            }
            self.servers.insert(server, (at_ms, counts));
        }
    }

    fn forget(&mut self, server: &Bytes) {
        let report = self.servers.remove(server);
        for (topic, count) in report.into_iter().flat_map(|(_, counts)| counts) {
            let left = self.sum.get(&topic).map_or(0, |sum| sum.saturating_sub(count));
            if left == 0 {
                self.sum.remove(&topic);
            } else {
                self.sum.insert(topic, left);
            }
        }
    }

    /// Removes the reports of servers that no longer exist.
    pub fn keep(&mut self, exists: impl Fn(&[u8]) -> bool) {
        let gone: Vec<Bytes> = self.servers.keys().filter(|name| !exists(name)).cloned().collect();
        gone.iter().for_each(|name| self.forget(name));
    }

    /// Returns whether the last report of a server has any subscribers.
    #[must_use]
    pub fn has_subscribers_at(&self, server: &[u8]) -> bool {
        self.servers.get(server).is_some_and(|(_, counts)| !counts.is_empty())
    }

    /// Returns whether anyone there is subscribed to a channel or a pattern with a prefix.
    #[must_use]
    pub fn is_any_about(&self, prefix: &'static [u8]) -> bool {
        has_any_about(&self.sum, prefix)
    }

    /// Sums over all servers.
    #[must_use]
    pub const fn sum(&self) -> &Counts {
        &self.sum
    }
}

/// Decides when a server reports its own numbers of subscribers, and to which of the other servers. A `P` identifies a
/// server until its next restart.
#[derive(Debug)]
pub struct CountReporter<P> {
    /// Value of [`Topics::changes`](super::Topics::changes) that all servers know. `None`: they may still have the
    /// counts from before a restart.
    reported_changes: Option<u64>,
    last_at_ms: u64,
    /// The other servers at the last poll.
    peers: BTreeSet<P>,
}

/// A report of subscribers that is to be sent now.
#[derive(Debug, PartialEq, Eq)]
pub struct DueReport<P> {
    /// Time for [`RemoteListeners::hear`]. It rises even if the clock is set back.
    pub at_ms: u64,
    /// Servers that need the report.
    pub recipients: Vec<P>,
    /// Set if these are all other servers, so that a broadcast will do.
    pub is_for_all: bool,
}

impl<P> Default for CountReporter<P> {
    fn default() -> Self {
        Self { reported_changes: Some(0), last_at_ms: 0, peers: BTreeSet::new() }
    }
}

impl<P: Clone + Ord> CountReporter<P> {
    /// The other servers at the last poll.
    #[must_use]
    pub const fn peers(&self) -> &BTreeSet<P> {
        &self.peers
    }

    /// Makes a report due even without subscribers, to replace the counts from before a restart. Does nothing once a
    /// report has been sent.
    pub const fn request_first_report(&mut self) {
        if self.last_at_ms == 0 {
            self.reported_changes = None;
        }
    }

    /// Returns whether a report to all servers is due.
    #[must_use]
    pub fn is_outdated(&self, changes: u64) -> bool {
        self.reported_changes != Some(changes)
    }

    /// Returns the report that is due: for all `peers` after a change, otherwise for the new ones.
    pub fn poll(&mut self, changes: u64, peers: BTreeSet<P>, wall_ms: u64) -> Option<DueReport<P>> {
        let (before, is_for_all) =
            (core::mem::replace(&mut self.peers, peers), self.is_outdated(changes));
        // A server that never had a subscriber has nothing to tell a new one.
        let needs_report = |peer: &&P| is_for_all || changes > 0 && !before.contains(peer);
        let recipients: Vec<P> = self.peers.iter().filter(needs_report).cloned().collect();
        if recipients.is_empty() {
            return None;
        }
        (self.reported_changes, self.last_at_ms) =
            (Some(changes), wall_ms.max(self.last_at_ms + 1));
        Some(DueReport { at_ms: self.last_at_ms, recipients, is_for_all })
    }
}

#[cfg(test)]
mod tests {
    use super::super::TopicKind;
    use super::*;

    #[test]
    fn changes_are_reported_to_all_and_the_rest_to_new_servers() {
        let mut reporter = CountReporter::default();
        assert!(!reporter.is_outdated(0), "a server without subscribers has nothing to report");
        reporter.request_first_report();
        let mut poll = |changes, peers: &str, wall_ms| {
            let due = reporter.poll(changes, peers.chars().collect(), wall_ms)?;
            Some((due.at_ms, String::from_iter(due.recipients), due.is_for_all))
        };
        assert_eq!(poll(0, "", 10), None);
        assert_eq!(poll(0, "a", 20), Some((20, "a".into(), true)), "after a restart");
        assert_eq!(poll(0, "ab", 30), None);
        assert_eq!(poll(1, "ab", 5), Some((21, "ab".into(), true)), "the clock was set back");
        assert_eq!(poll(1, "ab", 40), None);
        assert_eq!(poll(1, "bc", 50), Some((50, "c".into(), false)));
        reporter.request_first_report();
        assert!(!reporter.is_outdated(1));
    }

    #[test]
    fn the_last_report_of_each_server_counts_until_the_server_is_removed() {
        let topic = |name: &'static str| (TopicKind::Channel, Bytes::from_static(name.as_bytes()));
        let name = |name: &'static str| Bytes::from_static(name.as_bytes());
        let mut elsewhere = RemoteListeners::default();
        elsewhere.hear(name("a"), 5, Counts::from([(topic("x"), 2), (topic("y"), 1)]));
        elsewhere.hear(name("b"), 9, Counts::from([(topic("x"), 3)]));
        elsewhere.hear(name("a"), 4, Counts::from([(topic("x"), 100)]));
        assert_eq!(*elsewhere.sum(), Counts::from([(topic("x"), 5), (topic("y"), 1)]));
        elsewhere.hear(name("a"), 6, Counts::from([(topic("x"), 1)]));
        assert_eq!(*elsewhere.sum(), Counts::from([(topic("x"), 4)]));
        elsewhere.keep(|name| name == b"a");
        assert_eq!(*elsewhere.sum(), Counts::from([(topic("x"), 1)]));
    }
}
