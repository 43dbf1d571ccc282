//! Decides which node gives way if the wall clocks differ, and no majority can say whose clock is wrong.
//!
//! Suppose that A and B are the only nodes, and that B's clock is two hours ahead. A key that lives for an hour then exists
//! at A, and has expired at B. So the node that has started later is not ready, because it has probably brought the wrong
//! clock along. That node also sets no expiry, which would be wrong at the node that is ready.
//!
//! The wall clocks cannot say who has started later, so the two nodes exchange their uptimes. The node whose clock is
//! behind begins that exchange. Only that node can be sure of the skew, because a slow link also makes a peer's clock seem
//! to be behind.

use std::collections::BTreeMap;
use std::time::Duration;

use kv_common::uptime::{self, CHANNEL};
use kv_store::Replica;
use kv_store::exchange::CLOCK_TOLERANCE_MS;
use rumormill::{Delivery, Instant, Node, NodeName};

use super::host::Time;

/// Interval at which a node sends its uptime to the nodes whose clocks are ahead.
const SEND_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a received uptime counts. Without an expiry, a slow link could later pass for the return of a mended skew.
const UPTIME_VALID_FOR: Duration = Duration::from_secs(10);
/// Time for which a starting node waits for the uptime of a node whose clock seems to be behind.
const FIRST_UPTIME_WITHIN: Duration = Duration::from_secs(2);
/// Milliseconds by which a slow link can make a peer's clock seem to be behind.
const DELAY_MAX_MS: i64 = 30_000;
/// Two starts that are closer than this count as simultaneous, and the node with the higher name then gives way. Each node
/// underestimates its peer's uptime by the message's delay, so without this margin neither of two such nodes would give way.
const SIMULTANEOUS_WITHIN: Duration = Duration::from_millis(500);
/// Maximum number of nodes with which uptimes are exchanged.
const RIVALS_MAX: usize = 16;

/// A node whose clock differs from this node's, and that keeps this node from being ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClockRival {
    pub(super) name: NodeName,
    /// The two wall clocks at the moment when the skew was noticed, in milliseconds since the Unix epoch.
    pub(super) own_ms: u64,
    pub(super) their_ms: u64,
}

#[derive(Debug)]
pub(super) struct ClockDispute {
    started_at: Instant,
    send_at: Instant,
    /// For each node that has sent its uptime, whether that node has started first, and the time of the message.
    uptimes: BTreeMap<NodeName, (bool, Instant)>,
    /// Time since which this node has had rivals.
    disputed_since: Option<Instant>,
    /// Whether the node has been past its startup without giving way. Such a node gives way only to a longer uptime.
    is_established: bool,
    awaits_uptime: bool,
    rival: Option<ClockRival>,
}

impl ClockDispute {
    pub(super) const fn new(started_at: Instant) -> Self {
        Self {
            started_at,
            send_at: started_at,
            uptimes: BTreeMap::new(),
            disputed_since: None,
            is_established: false,
            awaits_uptime: false,
            rival: None,
        }
    }

    /// Returns the node to which this node gives way.
    pub(super) const fn rival(&self) -> Option<&ClockRival> {
        self.rival.as_ref()
    }

    /// Returns whether a starting node has just seen a clock that differs from its own, and cannot judge that clock yet.
    pub(super) const fn awaits_uptime(&self) -> bool {
        self.awaits_uptime
    }

    /// Handles a message on the channel of uptimes.
    pub(super) fn on_message(
        &mut self,
        now: Instant,
        node: &Node,
        from: &NodeName,
        message: &[u8],
    ) {
        let has_room = self.uptimes.len() < RIVALS_MAX || self.uptimes.contains_key(from);
        let Some(theirs) = uptime::decode(message).filter(|_| has_room) else { return };
        // The encoding saturates after 49 days, so both nodes must compare saturated values.
        let own = uptime::decode(&self.encode_uptime(now)).unwrap_or_default();
        let is_simultaneous = theirs.abs_diff(own) < SIMULTANEOUS_WITHIN;
        let is_senior = if is_simultaneous { from < node.local().name } else { theirs > own };
        if self.uptimes.insert(from.clone(), (is_senior, now)).is_none() {
            self.send_at = now;
        }
    }

    /// Sends the uptimes that are due, and decides whether this node gives way. `is_started` is true after the startup.
    pub(super) fn on_turn(
        &mut self,
        node: &mut Node,
        time: Time,
        replica: &Replica,
        is_started: bool,
    ) {
        let now = time.now;
        // A dispute is rare, and finding the rivals sorts all clocks. So a serving node looks only once per interval.
        if self.is_established && now < self.send_at {
            return;
        }
        self.uptimes.retain(|_, (_, received_at)| now < *received_at + UPTIME_VALID_FOR);
        let named = |(name, ahead_ms)| Some((NodeName::new(name).ok()?, ahead_ms));
        let rivals: Vec<(NodeName, i64)> = replica.rival_clocks().filter_map(named).collect();
        let is_new = !rivals.is_empty() && self.disputed_since.is_none();
        self.disputed_since = (!rivals.is_empty()).then(|| self.disputed_since.unwrap_or(now));
        if is_new || now >= self.send_at {
            self.send_uptimes(node, now, replica);
        }
        let is_undecided =
            |name: &NodeName| !self.is_established && !self.uptimes.contains_key(name);
        self.awaits_uptime = rivals.iter().any(|(name, _)| is_undecided(name))
            && self.disputed_since.is_some_and(|since| now < since + FIRST_UPTIME_WITHIN);
        let found = rivals.into_iter().find(|(name, ahead_ms)| {
            // A node of release 0.2.0 sends no uptime and never gives way, so a starting node gives way if the skew is certain.
            let is_certain = !(-DELAY_MAX_MS..=0).contains(ahead_ms);
            self.uptimes.get(name).is_some_and(|&(is_senior, _)| is_senior)
                || is_undecided(name) && is_certain
        });
        let before = self.rival.take();
        self.rival = found.map(|(name, ahead_ms)| {
            let (own_ms, their_ms) = (time.wall_ms, time.wall_ms.saturating_add_signed(ahead_ms));
            // The log repeats a reason only if it changes, so the times stay for as long as the skew does.
            let is_same = |it: &ClockRival| {
                it.name == name
                    && (it.their_ms + own_ms).abs_diff(their_ms + it.own_ms) <= CLOCK_TOLERANCE_MS
            };
            before.filter(is_same).unwrap_or(ClockRival { name, own_ms, their_ms })
        });
        self.is_established |= is_started && self.rival.is_none() && !self.awaits_uptime;
    }

    /// Sends the uptime to the nodes whose clocks are ahead, and to those that have sent theirs because their clocks are behind.
    ///
    /// This does not depend on a majority, because the receiver may know fewer clocks than this node.
    fn send_uptimes(&mut self, node: &mut Node, now: Instant, replica: &Replica) {
        self.send_at = now + SEND_INTERVAL;
        let skewed = replica.live_clocks().filter(|it| it.1.unsigned_abs() > CLOCK_TOLERANCE_MS);
        let skewed =
            skewed.filter_map(|(name, ahead_ms)| Some((NodeName::new(name).ok()?, ahead_ms)));
        let due =
            skewed.filter(|(name, ahead_ms)| *ahead_ms > 0 || self.uptimes.contains_key(name));
        for (name, _) in due.take(RIVALS_MAX) {
            // The next message makes up for one that cannot be sent.
            let _ = node.send(now, &name, CHANNEL, &self.encode_uptime(now), Delivery::BestEffort);
        }
    }

    fn encode_uptime(&self, now: Instant) -> Vec<u8> {
        uptime::encode(now.saturating_since(self.started_at))
    }
}
