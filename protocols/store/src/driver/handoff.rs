//! Decides for how long a leaving member waits until an *heir*, which is a member that stays, has its keys.
//!
//! Suppose that B is killed, and that its *successor* starts with the same name at a new address. A is now the only holder of
//! the keys, and is told to leave. A does not list the successor, because the name is still reserved for B's address. But A
//! has received messages from the successor. So A lifts the reservation, contacts the successor, and waits until the
//! successor has confirmed all keys.
//!
//! The replica tracks the confirmations, and the caller enforces the time limit of the leave.

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::{Channel, Delivery, EventKind, Instant, Node, NodeName, SEEDS_MAX, Sender};

use crate::exchange::Replica;

/// Maximum time to wait for all members to acknowledge this member's own writes. After that, one member is enough.
const ALL_ACKS_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which several members must all be silent before this member concludes that nothing reaches it.
const DEAF_AFTER: Duration = Duration::from_secs(2);
/// Time for which the last member waits for members that have gone, because they may be restarting.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after its last message for which a successor is expected. It sends its status to some member every second.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a member that lacks an heir contacts the members that could become one.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// The members that hold a copy of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Holders {
    /// Every member of the same program has a copy from its start, as with the nodes' store. So a member that has gone may
    /// return as an heir, and a member that stays silent shows a fault of the network.
    Permanent,
    /// Members open their copies when they like, as with maps. Only the members that are in sight can become heirs.
    OnDemand,
}

/// The facts about a handoff that only the caller knows.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct HandoffFacts {
    /// Whether this member's disk keeps the keys, so that they need no heir.
    pub is_durable: bool,
    /// Whether a member that the replica does not list yet is about to become a holder.
    pub expects_successor: bool,
}

/// The handoff of one replica. Create it together with the replica, because a successor may appear before the leave begins.
#[derive(Clone, Copy, Debug)]
pub struct Handoff {
    holders: Holders,
    started_at: Option<Instant>,
    search_at: Instant,
    /// The latest sender of the replica's messages that is not a member here. One is enough, because the others keep sending.
    successor: Option<Successor>,
    /// Time since which at least two other holders have been live.
    has_several_peers_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Successor {
    addr: SocketAddr,
    heard_at: Instant,
}

impl Handoff {
    /// Creates a handoff that has not started.
    #[must_use]
    pub const fn new(holders: Holders) -> Self {
        Self {
            holders,
            started_at: None,
            search_at: Instant::ZERO,
            successor: None,
            has_several_peers_since: None,
        }
    }

    /// Notices a successor by its messages on the replica's `channel`.
    pub fn on_event(&mut self, now: Instant, channel: Channel, event: &EventKind) {
        // Only datagrams count, because the source port of a stream never matches a member's address.
        if let EventKind::Message {
            from: Sender::Addr(addr),
            channel: used,
            delivery: Delivery::BestEffort,
            ..
        } = *event
            && used == channel
        {
            self.successor = Some(Successor { addr, heard_at: now });
        }
    }

    /// Sets the addresses of the members that were passed to [`Replica::set_members`].
    pub fn set_members(&mut self, now: Instant, addrs: &[SocketAddr]) {
        self.has_several_peers_since =
            (addrs.len() > 1).then(|| self.has_several_peers_since.unwrap_or(now));
        self.successor.take_if(|successor| addrs.contains(&successor.addr));
    }

    /// Starts the timeouts. Call this together with [`ReplicaDriver::start_handoff`](super::ReplicaDriver::start_handoff).
    pub fn start(&mut self, now: Instant) {
        self.started_at.get_or_insert(now);
    }

    /// Contacts the members that could become heirs, but are not live here or have never answered. Call this in every turn of a handoff.
    ///
    /// `claimants` are the processes that claim the name of a member, each with its address if that address is new.
    pub fn seek_heir(
        &mut self,
        node: &mut Node,
        now: Instant,
        replica: &Replica,
        facts: HandoffFacts,
        mut claimants: Vec<(NodeName, Option<SocketAddr>)>,
    ) {
        let is_anybody_possible = self.holders == Holders::Permanent || !claimants.is_empty();
        if now < self.search_at || !is_anybody_possible || !self.needs_heir(now, replica, facts) {
            return;
        }
        self.search_at = now + SEARCH_INTERVAL;
        // The reservation of a successor's name may outlast the time limit of the leave.
        node.admit_successors(now);
        if self.holders == Holders::Permanent && node.live_members() == 1 {
            // Dead and departed members may be back at their old addresses.
            let gone = node.members().filter(|member| !member.state.is_live());
            claimants.extend(gone.map(|member| (member.name.clone(), Some(member.addr))));
        } else if self.holders == Holders::Permanent
            && replica.is_isolated()
            && self.started_at.is_some_and(|at| now >= at + DEAF_AFTER)
        {
            // A silent peer may have restarted too quickly to be found dead, and then answers probes although it does not know us.
            let peers = replica.reported_completeness().filter_map(|(name, _)| node.member(name));
            claimants.extend(peers.map(|member| (member.name.clone(), Some(member.addr))));
        }
        // A successor's claim counts only after it has refuted our suspicion of its predecessor. We send no gossip to its
        // address, so it learns of that suspicion from an exchange of member lists.
        for (name, addr) in claimants.into_iter().take(SEEDS_MAX) {
            if let Some(addr) = addr {
                // A plain join would hand the keys to whichever cluster has this address by now.
                node.seek_member(now, &name, addr);
            }
        }
    }

    /// Returns whether there is nothing more to wait for. [`Replica::lacks_heir`] then tells whether the handoff has failed.
    #[must_use]
    pub fn is_over(&self, now: Instant, replica: &Replica, facts: HandoffFacts) -> bool {
        let Some(started_at) = self.started_at else { return false };
        let waited = now.saturating_since(started_at);
        let needs_heir = self.needs_heir(now, replica, facts);
        let expects_successor = self.expects_successor(now, facts);
        let is_nobody_in_sight = replica.members() == 0 && !expects_successor;
        if self.holders == Holders::OnDemand {
            return !needs_heir || is_nobody_in_sight;
        }
        // A member that no answer reaches, for example because its host has lost its address, can find no heir. Its leave
        // message should go out before the others declare it dead. A single silent peer proves nothing, as it may be stalled.
        let is_deaf = replica.is_isolated()
            && !expects_successor
            && waited >= DEAF_AFTER
            && self.has_several_peers_since.is_some_and(|since| now >= since + DEAF_AFTER);
        if needs_heir && !is_deaf {
            return is_nobody_in_sight && waited >= RETURN_TIMEOUT;
        }
        // Even a member with a disk waits for its own writes to spread, because its clients will next read them elsewhere.
        let written = replica.store().last_write();
        let acked_by = replica.count_acks(written);
        let is_replicated = written == 0
            || acked_by == replica.members()
            || acked_by > 0 && waited >= ALL_ACKS_TIMEOUT;
        is_replicated && !replica.store().has_bulk_writes()
    }

    fn expects_successor(&self, now: Instant, facts: HandoffFacts) -> bool {
        facts.expects_successor
            || self.successor.is_some_and(|it| now < it.heard_at + SUCCESSOR_TIMEOUT)
    }

    /// Returns whether keys would be lost if the member stopped now, although another member may yet take them.
    fn needs_heir(&self, now: Instant, replica: &Replica, facts: HandoffFacts) -> bool {
        if facts.is_durable || !replica.lacks_heir() {
            return false;
        }
        let is_cluster_ending = replica.is_handed_off() || replica.is_cluster_leaving();
        !is_cluster_ending || self.expects_successor(now, facts)
    }
}
