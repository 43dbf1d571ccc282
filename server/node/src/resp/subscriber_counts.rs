//! Announces the number of local subscribers per topic: to all nodes after a change, and to each node that joins.
//!
//! A node that starts without subscribers sends no report: one from each of N starting nodes would cost N² deliveries.
//! After a restart, other nodes may still have its old counts. They send it a reminder, an empty report that carries the
//! recipient's name, and the restarted node then reports to all.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Delivery, Instant};
use rumormill_mio::{Ctl, NodeKey};
use rumormill_redis::topics::{CountReporter, Topics};

use super::fanout::{self, Peer, Stamp};
use super::outbox::Outbox;
use crate::channels::PUBLISHED;

/// Interval between checks for nodes that joined or left.
const PEER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between two announcements.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// Bandwidth budget of announcements.
const BYTES_PER_SECOND: u64 = 64_000;

/// Decides when to announce the local subscriber counts, and to which nodes.
#[derive(Debug, Default)]
pub(super) struct CountAnnouncer {
    reporter: CountReporter<Peer>,
    announce_at: Instant,
    check_peers_at: Instant,
    /// The last announcement, until it is sent. The next one waits for that.
    outbox: Outbox,
}

impl CountAnnouncer {
    pub(super) fn wake_at(&self, topics: &Topics) -> Instant {
        if let Some(retry_at) = self.outbox.wake_at() {
            retry_at
        } else if self.reporter.is_outdated(topics.changes()) {
            self.announce_at
        } else {
            self.check_peers_at
        }
    }

    /// Handles a reminder: other nodes still have the local node's counts from before a restart.
    pub(super) const fn on_reminder(&mut self) {
        self.reporter.request_first_report();
    }

    pub(super) fn on_turn(
        &mut self,
        ctl: &mut Ctl<'_>,
        node: NodeKey,
        topics: &mut Topics,
        wall_ms: u64,
    ) {
        if self.outbox.is_empty() && ctl.now() >= self.wake_at(topics) {
            self.announce(ctl, node, topics, wall_ms);
        }
        if !self.outbox.is_empty() {
            // Announcements have a small budget of their own, and must not wait behind a busy publisher.
            ctl.call(node, |node, now| self.outbox.flush(node, now, true));
        }
    }

    /// Queues the announcement that is due, if any.
    fn announce(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, topics: &mut Topics, wall_ms: u64) {
        let now = ctl.now();
        self.check_peers_at = now + PEER_CHECK_INTERVAL;
        let peers = fanout::other_nodes(ctl.node(node));
        let names: BTreeSet<_> = peers.iter().map(|(name, _)| name.as_bytes()).collect();
        topics.elsewhere.keep(|name| names.contains(name));
        self.remind_new_peers(ctl, node, topics, &peers);
        let Some(due) = self.reporter.poll(topics.changes(), peers, wall_ms) else {
            if self.reporter.peers().is_empty() {
                self.announce_at = self.check_peers_at;
            }
            return;
        };
        let sender = Bytes::copy_from_slice(ctl.node(node).local().name.as_bytes());
        let stamp = Stamp { wall_ms: due.at_ms, sender };
        let payload = fanout::pack_counts(&stamp, topics.listeners()).freeze();
        let pause = Duration::from_millis(payload.len() as u64 * 1_000 / BYTES_PER_SECOND);
        if due.is_for_all {
            self.outbox.push_for_all(payload);
        } else {
            self.outbox
                .push_for(due.recipients.into_iter().map(|(name, _)| name).collect(), payload);
        }
        self.announce_at = now + MIN_INTERVAL.max(pause);
    }

    /// Sends a reminder to each new peer whose subscribers are counted here already: they may be those of its last boot.
    /// A node that has reported since its start ignores reminders.
    fn remind_new_peers(
        &mut self,
        ctl: &mut Ctl<'_>,
        node: NodeKey,
        topics: &Topics,
        peers: &BTreeSet<Peer>,
    ) {
        for (name, _) in peers.difference(self.reporter.peers()) {
            if topics.elsewhere.has_subscribers_at(name.as_bytes()) {
                let stamp = Stamp { wall_ms: 0, sender: Bytes::copy_from_slice(name.as_bytes()) };
                let payload = fanout::pack_counts(&stamp, core::iter::empty());
                // There is no second attempt, and a firewall may block either protocol. So the stream below makes up
                // for a datagram that fails.
                let delivery = Delivery::BestEffort;
                let _ =
                    ctl.call(node, |node, now| node.send(now, name, PUBLISHED, &payload, delivery));
                self.outbox.push_for(vec![name.clone()], payload.freeze());
            }
        }
    }
}
