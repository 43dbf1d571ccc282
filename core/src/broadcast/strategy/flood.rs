//! The flooding strategy: a node sends a new rumour (broadcast) at once to all live neighbours except its sender.
//!
//! Suppose that the links are A – B, A – C, B – C and C – D, and that each member sends a rumour at most 4 times.
//!
//! 1. A starts a rumour, and sends the payload to B and C at once.
//! 2. B sends it to C. C sends it to B and D. B and C each drop a duplicate. Unlike a broadcast tree, flooding keeps
//!    using the link between them.
//! 3. The copy for D is lost. C has used 2 of its 4 transmissions, and queues the rumour after one gossip interval.
//! 4. C's next gossip tick sends the remaining copies to [random neighbours](super::neighbors), and probably reaches D.
//!    Otherwise D can still discover the loss when members compare their recent ids, and request the payload.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::outbox::Intent;

impl Broadcast {
    /// Sends a rumour on all live links except the link to `from`. Gossip ticks send the remaining transmissions, after
    /// a delay of one gossip interval.
    pub(super) fn flood(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: Arc<Rumor>,
        from: Option<MemberId>,
    ) {
        let to = self.live_links_except(membership, from);
        if !to.is_empty() {
            cx.intend(Intent::Forward { rumor: Arc::clone(&rumor), to, off_tree: false });
        }
        self.enqueue_rumor_later(cx, rumor, to.len());
    }

    /// The live links, without the link to `from`.
    fn live_links_except(&self, membership: &Membership, from: Option<MemberId>) -> LinkSet {
        let from =
            from.and_then(|id| membership.table().get(id)).map(|record| record.addr.socket_addr());
        let from = from.and_then(|addr| self.overlay.links.find(addr));
        self.overlay.links.live(membership.table(), membership.me().id).without(from)
    }
}
