//! Dispatches the incoming control messages of the broadcast trees, and runs their periodic work.
//!
//! The tree logic itself is in [`overlay`](crate::broadcast::overlay). The methods here connect it to the rumour cache
//! and the member table.

use core::net::SocketAddr;

use super::serve_pull::OffTree;
use super::{AnnouncementSource, DigestScope, PullOnly};
use crate::broadcast::Broadcast;
use crate::broadcast::rumor::{Rumor, ShortId};
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::table::Record;
use crate::streams::Streams;
use crate::wire::control::{Branch, Control, Entries};

impl Broadcast {
    /// Returns whether a rumour is only announced, so that neighbours must request its payload.
    ///
    /// This applies to a rumour that exceeds a datagram. It also applies to a plain memberlist message that was pulled
    /// outside its tree, because that format has no flag to tell recipients so.
    pub(in crate::broadcast) fn is_pull_only(&self, cx: &Context, rumor: &Rumor) -> PullOnly {
        PullOnly(!cx.fits_datagram(rumor.message_len()) || self.overlay.would_mislead(rumor))
    }

    pub(crate) fn on_control(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        from: SocketAddr,
        control: Control<'_>,
    ) {
        let is_member =
            membership.table().find_member_at(from).is_some_and(|id| id != membership.me().id);
        if !is_member || !cx.params.mode().has_envelopes || membership.leaving().is_done() {
            cx.stats.controls_refused += 1;
            return;
        }
        let link = self.overlay.links.find(from);
        if let Some(link) = link {
            self.overlay.on_link_activity(cx.now, link);
        }
        match control {
            Control::IHave { answer, fetch, passed, entries } => {
                let source = AnnouncementSource { from, link, answer, fetch, passed };
                for entry in entries.iter() {
                    self.overlay.on_announced(cx, &mut self.rumors, source, entry);
                }
                self.release_confirmed(cx);
            }
            Control::Graft { send, entries } => {
                self.on_graft(cx, membership, streams, from, send, entries);
            }
            Control::Prune { trees } => {
                let Some(link) = link else { return };
                for tree in trees.iter() {
                    self.overlay.prune_locally(cx.now, tree, link);
                }
            }
            Control::IDontWant { ids } => {
                let Some(link) = link else { return };
                for id in ids.iter() {
                    self.overlay.on_unwanted(&mut self.rumors, ShortId(id), link);
                }
            }
            Control::Digest { answer, whole, entries } => {
                let wants =
                    answer.then_some(if whole { DigestScope::Whole } else { DigestScope::Hot });
                self.overlay.on_digest(cx, &mut self.rumors, from, link, wants, entries);
            }
            Control::Pull { later: true, ids } => {
                self.overlay.on_lacking(cx, from, ids);
            }
            Control::Pull { later: false, ids } => {
                ids.iter().for_each(|id| {
                    self.serve_payload(cx, membership, streams, from, ShortId(id), OffTree(true));
                });
            }
        }
    }

    fn on_graft(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        from: SocketAddr,
        send: bool,
        entries: Entries<'_, Branch>,
    ) {
        let link = self.overlay.links.find(from);
        for Branch { tree, id } in entries.iter() {
            let rumor = self.rumors.cached_short(ShortId(id));
            let PullOnly(is_fetched) = rumor.map_or(PullOnly(false), |r| self.is_pull_only(cx, r));
            // A request for a payload that is never pushed must not change the tree.
            let uses_tree = cx.params.has_trees() && !is_fetched;
            if let Some(link) = link.filter(|_| uses_tree) {
                self.overlay.graft(tree, link);
            }
            if send {
                self.serve_payload(
                    cx,
                    membership,
                    streams,
                    from,
                    ShortId(id),
                    OffTree(link.is_none()),
                );
            }
        }
    }

    /// Runs all due work of the overlay.
    pub(crate) fn run_overlay(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        self.overlay.handle_overdue(cx);
        self.overlay.request_missing(cx);
        self.serve_queued_requests(cx, membership, streams);
        self.overlay.flush_announcements(cx);
        self.discover_nearby(cx, membership);
    }

    /// Updates the links, and the lists of members without links, from the member table.
    pub(crate) fn reconcile(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        if !cx.params.has_overlay() {
            return;
        }
        if let Some(route) = &mut self.relay {
            route.reconcile(cx, membership);
        }
        if self.overlay.reconciled_version != Some(membership.table().version()) {
            self.overlay.reconciled_version = Some(membership.table().version());
            let finds_links = cx.params.finds_links();
            if cx.params.floor || finds_links {
                self.overlay.reconcile_rings(membership.table(), membership.me().id, finds_links);
            }
            if finds_links {
                self.overlay.trees.assign_trees(
                    membership.table(),
                    membership.me().id,
                    cx.params.trees,
                );
                self.reconcile_nearby(cx, membership);
            }
            self.reconcile_plain_members(cx, membership, streams);
            self.overlay.unlinked.reconcile(membership.table());
        }
        for addr in self.overlay.reconcile_liveness(membership.table(), membership.me().id) {
            self.overlay.send_catch_up_digest(cx, addr);
            let record =
                membership.table().find_addr(addr).and_then(|id| membership.table().get(id));
            if let Some(route) = self.relay.as_mut().filter(|_| record.is_some_and(Record::relays))
            {
                route.send_offers(cx, addr);
            }
            self.start_sending_name(cx.now);
        }
        self.overlay.check_isolation(cx, membership.table());
    }
}
