//! Forwarding by [hubs](crate::broadcast::hubs), in clusters with more members than trees.

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::outbox::Intent;

impl Broadcast {
    /// Sends a rumour to this node's children, or from its origin to all hubs, and announces its id along links.
    pub(super) fn forward_by_hubs(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: &Arc<Rumor>,
        from: Option<MemberId>,
    ) {
        let fetched = self.is_pull_only(cx, rumor);
        let id = rumor.key.short();
        let off_tree =
            self.overlay.broadcasts.get(id).is_some_and(|broadcast| broadcast.phase.is_off_tree());
        let to = self.hub_recipients(membership, rumor, from);
        if !to.is_empty() && !fetched.0 {
            cx.intend(Intent::Fanout { rumor: Arc::clone(rumor), to, off_tree });
        }
        self.overlay.announce_hub_rumor(cx, membership.table(), membership.me().id, id, fetched);
        if off_tree {
            self.request_attachment(cx, membership, true);
        }
    }
}
