//! Gossip among neighbours: like [random gossip](super::random), but a tick draws its targets from this node's links.
//!
//! Take the chain of links A – B – C – D, a fanout of 2, and a limit of 4 transmissions.
//!
//! 1. A starts a rumour, which only queues it.
//! 2. A's next tick sends the payload to B, its only neighbour. The copy is lost, and A's next tick sends another.
//! 3. B delivers the rumour and queues it. B's tick sends it to A, which drops the duplicate, and to C.
//! 4. C's tick sends it to B and D. Each member goes on until it has sent 4 copies.
//!
//! So every hop waits for a tick. If C is dead, no tick brings the rumour to D. In mode `matching`, the ring links and
//! the repair by digests close that gap.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::detection::ring::Draw;
use crate::membership::gossip_targets::gossip_targets;

impl Broadcast {
    /// Queues a rumour for the next ticks, with all its transmissions still to come.
    pub(super) fn forward_to_neighbors(&mut self, cx: &mut Context, rumor: Arc<Rumor>) {
        self.enqueue_rumor(cx, rumor, 0);
    }

    /// Draws the neighbours that get the queued rumours at a tick.
    pub(super) fn draw_neighbors(&self, cx: &mut Context, membership: &Membership) -> Draw {
        let linked = self.overlay.links.members(membership.table(), membership.me().id);
        gossip_targets(linked.as_slice(), membership.table(), membership.me().id, cx)
    }
}
