//! Random gossip, as in memberlist: a rumour waits in the transmit queue, and each gossip tick sends it to random members.
//!
//! Take members A, B, C and D, a fanout of 2, and a limit of 4 transmissions.
//!
//! 1. A starts a rumour, which only queues it.
//! 2. A's next tick draws B and C, and sends the payload to both. The copy for C is lost, and A never learns that.
//! 3. B delivers the rumour and queues it, with a limit of its own. B's tick draws A and D: the sender is not excluded.
//!    A drops the duplicate, and D delivers and queues the rumour.
//! 4. A's second tick draws C and D, so C gets the rumour after all. A has now sent 4 copies, and drops the rumour from
//!    its queue.
//!
//! Only this redundancy makes up for losses. A member that no tick draws misses the rumour for good.
//!
//! The tick's datagrams are those that carry membership updates, so membership draws their
//! [targets](crate::membership::gossip_targets). Probes and acks [carry](crate::broadcast::piggyback) queued rumours too, and
//! those copies count towards the limit.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;

impl Broadcast {
    /// Queues a rumour for the next ticks, with all its transmissions still to come.
    pub(super) fn forward_at_random(&mut self, cx: &mut Context, rumor: Arc<Rumor>) {
        self.enqueue_rumor(cx, rumor, 0);
    }
}
