//! Decides which of two links should deliver the payloads of a broadcast tree to this node.
//!
//! In each tree, a node should receive payloads on exactly one link, its *parent*. Links that carry payloads are
//! *eager*. *Pruning* a link makes it lazy, so that it carries only ids, and *grafting* makes it eager again.
//!
//! Payloads that were in flight still arrive on a link after it has been pruned. The code here must not mistake that
//! link for the parent, or it would prune the real parent too and cut this node off.

use core::net::SocketAddr;
use core::time::Duration;

use super::trees::BACK_OFF;
use super::{ArrivalPath, Overlay};
use crate::broadcast::links::{Link, LinkId};
use crate::broadcast::rumor::ShortId;
use crate::context::Context;
use crate::log::debug;
use crate::membership::table::{Record, Table};

/// Minimum time that a link must save to replace the parent. It must also save a fifth of its round-trip time. Smaller
/// gains are measurement noise.
const SWAP_MARGIN: Duration = Duration::from_millis(10);

impl Overlay {
    /// Handles the first copy of a rumour, which arrived on `link`. Returns the tree's parent.
    pub(super) fn on_first_copy(
        &mut self,
        cx: &mut Context,
        (tree, id): (u8, ShortId),
        link: LinkId,
    ) -> LinkId {
        if !self.was_just_pruned(cx, tree, link) {
            // The neighbour evidently treats the link as eager, so do the same. It may have missed a PRUNE.
            self.graft(tree, link);
        }
        let eager = self.eager(tree);
        let parent = self.trees.update_parent(tree, link, eager);
        if parent != link {
            // The caller records the parent as the rumour's source, so the actual sender is confirmed here.
            self.confirm(cx, id, tree, link);
        }
        parent
    }

    /// Returns whether a link was pruned so recently that earlier payloads may still come along it.
    fn was_just_pruned(&mut self, cx: &Context, tree: u8, link: LinkId) -> bool {
        let within = self.links.get(link).map_or(Duration::ZERO, Link::confirm_timeout);
        self.trees.was_pruned(cx.now, tree, link, within)
    }

    /// Handles a duplicate that arrived on a link other than the tree's parent. One of the two links is redundant.
    pub(super) fn on_redundant_path(
        &mut self,
        cx: &mut Context,
        (tree, id): (u8, ShortId),
        link: LinkId,
    ) {
        let Some(&broadcast) = self.broadcasts.get(id) else { return };
        let eager = self.eager(tree);
        if !eager.contains(link) {
            if !self.was_just_pruned(cx, tree, link) {
                // The link is lazy here but still carries payloads, so the PRUNE was lost. Send it again.
                self.prune(cx, tree, link);
            }
        } else if broadcast.parent.is_some_and(|parent| !eager.contains(parent)) {
            // The first copy came on a link that has since been pruned. This link must stay, and becomes the parent.
            self.set_parent(tree, id, link);
        } else if let Some(late) = broadcast.late_parent(link) {
            self.set_parent(tree, id, link);
            self.prune(cx, tree, late);
        } else {
            self.prune(cx, tree, link);
        }
    }

    /// Handles a duplicate that a tree has brought on a link that exists only at the sender's end.
    pub(crate) fn prune_one_sided_link(
        &mut self,
        cx: &mut Context,
        table: &Table,
        id: ShortId,
        from: SocketAddr,
    ) {
        let Some(&broadcast) = self.broadcasts.get(id) else { return };
        let sender = table.find_member_at(from).and_then(|member| table.get(member));
        // The link is still needed if the first copy came through repair, or on a link that has since been pruned.
        if cx.params.has_trees()
            && sender.is_some_and(Record::follows_links)
            && !broadcast.phase.is_off_tree()
            && broadcast.parent.is_none_or(|parent| self.eager(broadcast.tree).contains(parent))
        {
            self.send_prune(cx, broadcast.tree, from);
        }
    }

    fn set_parent(&mut self, tree: u8, id: ShortId, link: LinkId) {
        self.trees.set_parent(tree, link);
        if let Some(broadcast) = self.broadcasts.get_mut(id) {
            broadcast.parent = Some(link);
        }
    }

    /// Makes the link to `addr` the tree's parent, if that link is clearly faster. `gain` is the time by which its
    /// announcement preceded the payload.
    pub(super) fn consider_swap(
        &mut self,
        cx: &mut Context,
        (tree, id): (u8, ShortId),
        path: ArrivalPath,
        addr: SocketAddr,
        gain: Duration,
    ) {
        let Some(better) = self.links.find(addr) else { return };
        let margin = self.links.get(better).and_then(Link::rtt);
        let margin = margin.map_or(SWAP_MARGIN, |rtt| (rtt / 5).max(SWAP_MARGIN));
        if path.link == Some(better)
            || gain <= margin
            || self.trees.was_pruned(cx.now, tree, better, BACK_OFF)
            || !self.graft(tree, better)
        {
            return;
        }
        cx.stats.swaps += 1;
        debug!(tree, by = %addr, ?gain, "tree changed: a faster path was found");
        self.trees.set_parent(tree, better);
        // If this GRAFT is lost, a later announcement on the link leads to another one.
        self.send_urgent(cx, addr, |pending| pending.swaps.push((tree, id)));
        if let Some(worse) = path.link {
            self.prune(cx, tree, worse);
        }
    }
}
