//! Decides for how long a leaving node waits until other nodes have its keys. The caller enforces the leave's time limit.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Delivery, Fact, Instant, Sender};

use super::StoreService;
use crate::channels::STORE;

/// Maximum time to wait for all members to acknowledge this node's writes. After that, one member is enough.
const ALL_ACKS_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which several nodes must all be silent before this node concludes that nothing reaches it.
const DEAF_AFTER: Duration = Duration::from_secs(2);
/// Time for which the last node waits for members that have gone, because they may be restarting.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after its last message for which a successor is expected. It sends its status to some member every second.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);

/// A node that has sent us messages of the store, but is not a member here yet.
///
/// Typically it has restarted at a new address, while its name is still reserved for the old address. Remembering the
/// latest such node is enough, because the others keep sending.
#[derive(Clone, Copy, Debug)]
pub(super) struct Successor {
    pub(super) addr: SocketAddr,
    heard_at: Instant,
}

/// Outcome of the handoff: how many members have all writes of the leaving node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HandoffOutcome {
    written: u64,
    acked_by: usize,
    members: usize,
    is_on_disk: bool,
    /// True if the node has no disk, and no member that stays has confirmed all of the node's keys.
    pub(crate) may_lose_keys: bool,
}

impl core::fmt::Display for HandoffOutcome {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let Self { written, acked_by, members, is_on_disk, may_lose_keys } = self;
        match (written, acked_by, members) {
            (0, ..) | (_, 1.., _) if *may_lose_keys => f.write_str(
                "no member that stays has confirmed all of its keys, so some may be lost",
            ),
            (0, ..) => f.write_str("it has written nothing that must be handed over"),
            (_, _, 0) if *is_on_disk => f.write_str("its disk has what it wrote"),
            (_, _, 0) => f.write_str("nobody is left who has what it wrote"),
            (_, 0, _) => f.write_str("no other member has all that it wrote"),
            (_, acked_by, members) if acked_by == members => {
                f.write_str("all others have what it wrote")
            }
            _ => write!(f, "{acked_by} of {members} others have all that it wrote"),
        }
    }
}

impl StoreService {
    pub(super) const fn note_successor(&mut self, now: Instant, fact: &Fact) {
        // Only datagrams count, because the source port of a stream never matches a member's address.
        if let Fact::Message {
            from: Sender::Addr(addr),
            channel: STORE,
            delivery: Delivery::BestEffort,
            ..
        } = *fact
        {
            self.successor = Some(Successor { addr, heard_at: now });
        }
    }

    fn expects_successor(&self, now: Instant) -> bool {
        self.successor.is_some_and(|successor| now < successor.heard_at + SUCCESSOR_TIMEOUT)
    }

    /// Returns whether answers evidently do not reach this node, for example because its host has lost its address. A single
    /// silent node proves nothing, because that node may be stalled.
    fn is_deaf(&self, now: Instant, waited: Duration) -> bool {
        self.replica.is_isolated()
            && !self.expects_successor(now)
            && waited >= DEAF_AFTER
            && self.has_several_peers_since.is_some_and(|since| now >= since + DEAF_AFTER)
    }

    fn is_on_disk(&self) -> bool {
        self.disk.is_some() && self.disk_fault().is_none()
    }

    /// Starts asking the members which writes they have, until [`finish_handoff`](Self::finish_handoff).
    pub(crate) fn start_handoff(&mut self, now: Instant) {
        self.driver.start_handoff(&mut self.replica, now);
    }

    /// Returns whether keys would be lost if the node stopped now, although another node may yet take them.
    pub(crate) fn needs_handoff(&self, now: Instant) -> bool {
        if self.is_on_disk() || !self.replica.lacks_heir() {
            return false;
        }
        let is_cluster_ending = self.replica.is_handed_off() || self.replica.is_cluster_leaving();
        !is_cluster_ending || self.expects_successor(now)
    }

    /// Returns whether the store has nothing more to wait for. `waited` is the time since the start of the handoff.
    pub(crate) fn is_drained(&self, now: Instant, waited: Duration) -> bool {
        let members = self.replica.members();
        // A deaf node can find no heir, and its leave message should go out before the others declare it dead. It still waits
        // for its own writes below, and reports that nobody has confirmed the other keys.
        if self.needs_handoff(now) && !self.is_deaf(now, waited) {
            return members == 0 && !self.expects_successor(now) && waited >= RETURN_TIMEOUT;
        }
        let written = self.store().last_write();
        let acked_by = self.replica.count_acks(written);
        let is_replicated =
            written == 0 || acked_by == members || acked_by > 0 && waited >= ALL_ACKS_TIMEOUT;
        is_replicated && !self.store().has_bulk_writes()
    }

    /// Ends the handoff, whether or not the store has drained.
    pub(crate) fn finish_handoff(&mut self) -> HandoffOutcome {
        self.driver.stop_handoff();
        let written = self.store().last_write();
        HandoffOutcome {
            written,
            acked_by: self.replica.count_acks(written),
            members: self.replica.members(),
            is_on_disk: self.is_on_disk(),
            may_lose_keys: !self.is_on_disk() && self.replica.lacks_heir(),
        }
    }
}
