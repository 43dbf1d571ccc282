//! Flooding: a new rumour goes at once to all live neighbours but its sender.
//!
//! Take the links A – B, A – C, B – C and C – D, and a limit of 4 transmissions.
//!
//! 1. A starts a rumour, and sends the payload to B and C at once.
//! 2. B sends it to C. C sends it to B and D. B and C each drop a duplicate, and the link between them stays in use:
//!    flooding prunes nothing.
//! 3. The copy for D is lost. C has used 2 of its 4 transmissions, and queues the rumour after one gossip interval.
//! 4. C's next tick sends the remaining copies to [random neighbours](super::neighbors), and probably reaches D. If it
//!    does not, D can still learn the id from a digest of the repair, and pull the payload.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::outbox::Intent;

impl Broadcast {
    /// Sends a rumour along all live links but the one to `from`. Ticks send the remaining transmissions, after a delay
    /// of one gossip interval.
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
