//! Simulated link faults: delays and drops what a member sends, at random.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rumormill::codec::Malformed;
use rumormill::{Instant, NodeName};
use rumormill_group::multicast::{Multicast, Refused};
use rumormill_group::{Machine, Output, Peer};
use rumormill_sim::Ratio;
use rumormill_sim::{Chance, Part};

/// Maximum number of delayed messages. Further ones are dropped, as by a full queue in a network.
const HELD_MAX: usize = 10_000;

/// Faults of the links to other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkFaults {
    /// Average delay. Each message is delayed by a random time from 0 to twice as much.
    pub(crate) delay: Duration,
    /// Share of dropped messages.
    pub(crate) drop: Ratio,
}

/// A group member with simulated link faults.
///
/// With faults, a broadcast is sent as one copy per member, so that each copy can be delayed or dropped on its own.
/// Without faults, the core spreads broadcasts as usual.
#[derive(Debug)]
pub(crate) struct FaultyMulticast {
    /// The member itself. Send with [`FaultyMulticast::multicast`], which records the time.
    pub(crate) member: Multicast,
    own: Peer,
    link_faults: LinkFaults,
    rng: Chance,
    now: Instant,
    others: BTreeSet<Peer>,
    /// Delayed messages by time of departure. The number keeps the order of messages with the same time.
    held: BTreeMap<(Instant, u64), (Peer, Bytes)>,
    count: u64,
}

impl FaultyMulticast {
    /// Adds link faults to the member `own`. `seed` determines the fate of each message.
    #[must_use]
    pub(crate) fn new(own: Peer, member: Multicast, link_faults: LinkFaults, seed: u64) -> Self {
        Self {
            member,
            own,
            link_faults,
            rng: Chance::child(seed, Part::LinkFaults),
            now: Instant::ZERO,
            others: BTreeSet::new(),
            held: BTreeMap::new(),
            count: 0,
        }
    }

    /// Sends a message to the group, see [`Multicast::multicast`].
    ///
    /// # Errors
    ///
    /// [`Refused`] if nothing was sent.
    pub(crate) fn multicast(&mut self, now: Instant, message: Bytes) -> Result<(), Refused> {
        self.now = now;
        self.member.multicast(now, message)
    }

    fn hold(&mut self, to: Peer, bytes: Bytes) {
        if self.rng.happens(self.link_faults.drop) || self.held.len() >= HELD_MAX {
            return;
        }
        let at = self.now + self.rng.below_duration(self.link_faults.delay * 2);
        self.count += 1;
        self.held.insert((at, self.count), (to, bytes));
    }

    fn next_held(&mut self) -> Option<(Peer, Bytes)> {
        let first = self.held.first_entry()?;
        (first.key().0 <= self.now).then(|| first.remove())
    }
}

impl Machine for FaultyMulticast {
    type Event = <Multicast as Machine>::Event;

    fn handle_dead(&mut self, now: Instant, dead: &BTreeSet<NodeName>) {
        self.member.handle_dead(now, dead);
    }

    fn handle_silent_seeds(&mut self, now: Instant, seeds: &BTreeSet<SocketAddr>) {
        self.member.handle_silent_seeds(now, seeds);
    }

    fn handle_members(&mut self, now: Instant, live: &BTreeSet<Peer>) {
        self.now = now;
        self.others.clone_from(live);
        self.others.remove(&self.own);
        self.member.handle_members(now, live);
    }

    fn handle_message(
        &mut self,
        now: Instant,
        from: &Peer,
        bytes: &Bytes,
    ) -> Result<(), Malformed> {
        self.now = now;
        self.member.handle_message(now, from, bytes)
    }

    fn handle_tick(&mut self, now: Instant) {
        self.now = now;
        self.member.handle_tick(now);
    }

    fn poll_output(&mut self) -> Output<Self::Event> {
        loop {
            if let Some((to, bytes)) = self.next_held() {
                return Output::Send(to, bytes);
            }
            match self.member.poll_output() {
                Output::Send(to, bytes) if self.link_faults != LinkFaults::default() => {
                    self.hold(to, bytes);
                }
                Output::Broadcast(bytes) if self.link_faults != LinkFaults::default() => {
                    for to in self.others.clone() {
                        self.hold(to, bytes.clone());
                    }
                }
                Output::Timer(at) => {
                    let held = self.held.first_key_value().map(|(&(at, _), _)| at);
                    return Output::Timer(at.into_iter().chain(held).min());
                }
                output => return output,
            }
        }
    }
}
