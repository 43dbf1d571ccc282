//! Queues the control messages of the broadcast trees, and applies their local effects.
//!
//! In each tree, a link is *eager* (it carries payloads) or *lazy* (it carries only rumour ids). GRAFT makes a link
//! eager, and PRUNE makes it lazy. IHAVE announces an id. IDONTWANT tells a neighbour not to send a payload.

use core::net::SocketAddr;

use super::Overlay;
use super::controls::{Announcement, Due, Pending, Purpose};
use crate::broadcast::links::{LinkId, LinkSet};
use crate::broadcast::rumor::ShortId;
use crate::context::Context;
use crate::outbox::Intent;
use crate::time::Instant;

impl Overlay {
    /// Makes a link eager in a tree, without sending a message. Returns `true` if the link was lazy.
    pub(super) fn graft(&mut self, tree: u8, link: LinkId) -> bool {
        let first = self.links.initially_eager();
        let is_new = self.trees.graft(tree, link, first);
        if is_new {
            self.on_tree_changed(tree);
        }
        is_new
    }

    /// Makes a link lazy in a tree, without sending a message.
    pub(super) fn prune_locally(&mut self, now: Instant, tree: u8, link: LinkId) {
        let first = self.links.initially_eager();
        self.trees.prune(now, tree, link, first);
    }

    /// Makes a link lazy in a tree, and sends PRUNE so that the neighbour does the same.
    pub(crate) fn prune(&mut self, cx: &mut Context, tree: u8, link: LinkId) {
        self.prune_locally(cx.now, tree, link);
        self.on_tree_changed(tree);
        let Some(addr) = self.links.get(link).map(|link| link.addr) else { return };
        self.send_prune(cx, tree, addr);
    }

    /// Sends PRUNE to a member, which need not be a neighbour.
    pub(super) fn send_prune(&mut self, cx: &mut Context, tree: u8, addr: SocketAddr) {
        let is_queued = self.send_urgent(cx, addr, |pending| pending.prunes.push(tree));
        cx.stats.prunes_sent += u64::from(is_queued);
    }

    /// Sends IDONTWANT to neighbours that may be about to send a large rumour that this node has.
    pub(crate) fn send_idontwant(&mut self, cx: &mut Context, id: ShortId, links: LinkSet) {
        for link in links.iter() {
            let Some(addr) = self.links.get(link).map(|link| link.addr) else { continue };
            let is_queued = self.send_urgent(cx, addr, |pending| pending.unwanted.push(id));
            cx.stats.payloads_declined += u64::from(is_queued);
        }
    }

    /// Confirms to a neighbour that this node has a rumour.
    pub(crate) fn confirm(&mut self, cx: &mut Context, id: ShortId, tree: u8, link: LinkId) {
        self.announce(cx, link, id, tree, Purpose::Confirm);
    }

    pub(crate) fn announce(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        id: ShortId,
        tree: u8,
        purpose: Purpose,
    ) {
        let Some(addr) = self.links.get(link).map(|link| link.addr) else { return };
        self.announce_at(cx, addr, id, tree, purpose);
    }

    /// Queues an announcement for a member, which need not be a neighbour.
    pub(super) fn announce_at(
        &mut self,
        cx: &mut Context,
        addr: SocketAddr,
        id: ShortId,
        tree: u8,
        purpose: Purpose,
    ) {
        let waiting = Announcement { id, tree, since: cx.now, purpose };
        let due = self.controls.announce(addr, waiting);
        self.plan_control_datagram(cx, addr, due);
    }

    /// Queues an urgent control message. Returns `false` if the queue is full.
    pub(super) fn send_urgent(
        &mut self,
        cx: &mut Context,
        to: SocketAddr,
        add: impl FnOnce(&mut Pending),
    ) -> bool {
        let due = self.controls.push_urgent(to, add);
        self.plan_control_datagram(cx, to, due);
        matches!(due, Due::Now | Due::Later)
    }

    /// Sends the batched announcements, if their deadline has passed.
    pub(super) fn flush_announcements(&mut self, cx: &mut Context) {
        if self.controls.deadline().is_some_and(|at| at <= cx.now) {
            for to in self.controls.flush() {
                self.plan_control_datagram(cx, to, Due::Now);
            }
        }
    }

    fn plan_control_datagram(&mut self, cx: &mut Context, to: SocketAddr, due: Due) {
        match due {
            Due::Now => {
                if !cx.intend(Intent::Control { to }) {
                    self.controls.postpone(to, cx.now);
                }
            }
            Due::Later => {}
            Due::Dropped => cx.stats.controls_dropped += 1,
            Due::OverShare => cx.stats.shares_spent += 1,
        }
    }
}
