//! Answers other members' requests for the payloads of rumours that they have missed.
//!
//! A payload goes in a datagram if it fits, and over TCP otherwise. Requests that exceed the rate limit are queued.

use alloc::sync::Arc;
use core::net::SocketAddr;

use super::requests::{FETCH_TIMEOUT, Request};
use super::shares::Admission;
use crate::broadcast::Broadcast;
use crate::broadcast::rumor::ShortId;
use crate::context::Context;
use crate::membership::Membership;
use crate::outbox::Intent;
use crate::streams::Streams;

/// Whether a request bypasses the broadcast tree. The reply is then flagged, so that it does not change the tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffTree(pub(crate) bool);

impl Broadcast {
    /// Sends a payload to a member on request.
    pub(super) fn serve_payload(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        to: SocketAddr,
        id: ShortId,
        OffTree(off_tree): OffTree,
    ) {
        // Serve the queued requests first, so that a new request cannot overtake them.
        self.serve_queued_requests(cx, membership, streams);
        self.answer_request(cx, membership, streams, Request { to, id, off_tree, since: cx.now });
    }

    fn answer_request(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        request: Request,
    ) {
        let Request { to, id, off_tree, .. } = request;
        let member = membership.table().find_addr(to);
        let rumor = self.rumors.cached_short(id).map(Arc::clone);
        let Some((member, rumor)) = member.zip(rumor) else {
            cx.stats.pulls_unanswered += 1;
            return;
        };
        // The origin's window must also wait for a neighbour whose request is only queued. Otherwise the writer would go
        // at the pace of the neighbour that is served first, and evict the payloads for which the others still wait.
        let link = self.overlay.links.find(to);
        if let Some((broadcast, link)) = self.overlay.broadcasts.get_mut(id).zip(link) {
            broadcast.requested_by.insert(link);
        }
        if self.overlay.may_serve(cx.now, Some(to), rumor.message_len()) != Admission::Admitted {
            self.serve_later(cx, request);
            return;
        }
        if cx.fits_datagram(rumor.message_len()) {
            cx.intend(Intent::Supply { to: member, rumor, off_tree });
            return;
        }
        let Some(message) = rumor.reliable_message(cx.now, off_tree) else { return };
        match streams.send_reliably(cx, membership.table(), member, &message) {
            Ok(()) => self.count_supplied(cx, off_tree),
            Err(_) => cx.stats.pulls_unanswered += 1,
        }
    }

    pub(super) const fn count_supplied(&self, cx: &mut Context, off_tree: bool) {
        let copies = if off_tree {
            &mut cx.stats.rumor_copies_pulled
        } else {
            &mut cx.stats.rumor_copies_grafted
        };
        *copies += 1;
    }

    /// Queues a request that exceeds the rate limit.
    fn serve_later(&mut self, cx: &mut Context, request: Request) {
        match self.overlay.requests.add(request) {
            Admission::Admitted => return,
            Admission::OverShare => cx.stats.shares_spent += 1,
            Admission::Full => {}
        }
        cx.stats.pulls_unanswered += 1;
    }

    /// Answers the waiting requests that are due.
    pub(super) fn serve_queued_requests(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        if self.overlay.serves_again_at().is_none_or(|at| at > cx.now) {
            return;
        }
        for request in self.overlay.requests.take() {
            if cx.now.saturating_since(request.since) >= FETCH_TIMEOUT {
                // The requester has timed out by now, and has asked another member.
                cx.stats.pulls_unanswered += 1;
            } else if !self.is_known_to(request.to, request.id) {
                self.answer_request(cx, membership, streams, request);
            }
        }
    }

    fn is_known_to(&self, addr: SocketAddr, id: ShortId) -> bool {
        let broadcast = self.overlay.broadcasts.get(id).zip(self.overlay.links.find(addr));
        broadcast.is_some_and(|(broadcast, link)| broadcast.known_by.contains(link))
    }
}
