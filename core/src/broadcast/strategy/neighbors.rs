//! Gossip among neighbours. This works like [random gossip](super::random), except that each gossip tick chooses its
//! targets only among the members to which this node has links.
//!
//! Suppose that the links form the chain A – B – C – D. The fanout is 2, and each member sends a rumour 4 times.
//!
//! 1. A starts a rumour (a broadcast). The rumour is queued, and nothing is sent yet.
//! 2. A's next tick sends the payload to B, its only neighbour. The copy is lost, and A's next tick sends another.
//! 3. B delivers the rumour and queues it. B's tick sends it to A, which drops the duplicate, and to C.
//! 4. C's tick sends it to B and D. Each member goes on until it has sent 4 copies.
//!
//! Every hop therefore waits for a tick. If C is dead, this strategy never reaches D. Mode `matching` solves that with
//! additional links in a ring of all members, and by comparing recent ids.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::detection::ring::Draw;
use crate::membership::gossip_targets::gossip_targets;

impl Broadcast {
    /// Queues a rumour for the next gossip ticks, without sending a copy now.
    pub(super) fn forward_to_neighbors(&mut self, cx: &mut Context, rumor: Arc<Rumor>) {
        self.enqueue_rumor(cx, rumor, 0);
    }

    /// Chooses the random neighbours that get the queued rumours at a gossip tick.
    pub(super) fn draw_neighbors(&self, cx: &mut Context, membership: &Membership) -> Draw {
        let linked = self.overlay.links.members(membership.table(), membership.me().id);
        gossip_targets(linked.as_slice(), membership.table(), membership.me().id, cx)
    }
}
