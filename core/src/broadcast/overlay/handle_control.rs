//! Control messages from other members, and the periodic work of the overlay. The decisions are in
//! [`overlay`](crate::broadcast::overlay); the methods here also need the rumours or the members.

use core::net::SocketAddr;

use super::serve_pull::OffTree;
use super::{AnnouncementSource, DigestScope, PullOnly};
use crate::Node;
use crate::broadcast::links::LinkId;
use crate::broadcast::rumor::{Rumor, ShortId};
use crate::wire::control::{Branch, Control, Entries, HUB_TREE};

impl Node {
    /// Returns whether a rumour is sent on request only: it exceeds a datagram, or recipients could not see that it is
    /// off its tree.
    pub(crate) fn is_pull_only(&self, rumor: &Rumor) -> PullOnly {
        PullOnly(!self.cx.fits_datagram(rumor.message_len()) || self.overlay.would_mislead(rumor))
    }

    pub(crate) fn on_control(&mut self, from: SocketAddr, control: Control<'_>) {
        let is_member = self.table.find_member_at(from).is_some_and(|id| id != self.me.id);
        if !is_member || !self.cx.params.mode().has_envelopes || self.leaving.is_done() {
            self.cx.stats.controls_refused += 1;
            return;
        }
        let link = self.overlay.links.find(from);
        if let Some(link) = link {
            self.overlay.on_link_activity(self.cx.now, link);
        }
        match control {
            Control::IHave { answer, fetch, passed, entries } => {
                let source = AnnouncementSource { from, link, answer, fetch, passed };
                for entry in entries.iter() {
                    self.overlay.on_announced(&mut self.cx, &self.rumors, source, entry);
                }
            }
            Control::Graft { send, entries } => self.on_graft(from, link, send, entries),
            Control::Prune { trees } => {
                let Some(link) = link else { return };
                for tree in trees.iter() {
                    self.overlay.prune_locally(self.cx.now, tree, link);
                }
            }
            Control::IDontWant { ids } => {
                let Some(link) = link else { return };
                for id in ids.iter() {
                    self.overlay.on_unwanted(&self.rumors, ShortId(id), link);
                }
            }
            Control::Digest { answer, whole, entries } => {
                let wants =
                    answer.then_some(if whole { DigestScope::Whole } else { DigestScope::Hot });
                let (cx, rumors) = (&mut self.cx, &self.rumors);
                self.overlay.on_digest(cx, rumors, from, link, wants, entries);
            }
            Control::Pull { later: true, ids } => {
                self.overlay.on_lacking(&mut self.cx, from, ids);
            }
            Control::Pull { later: false, ids } => {
                ids.iter().for_each(|id| self.serve_payload(from, ShortId(id), OffTree(true)));
            }
        }
    }

    fn on_graft(
        &mut self,
        from: SocketAddr,
        link: Option<LinkId>,
        send: bool,
        entries: Entries<'_, Branch>,
    ) {
        for Branch { tree, id } in entries.iter() {
            let rumor = self.rumors.cached_short(ShortId(id));
            let PullOnly(is_fetched) = rumor.map_or(PullOnly(false), |r| self.is_pull_only(r));
            // Payloads that are sent only on request, or by hubs, use no tree of links.
            let uses_tree = self.cx.params.has_trees() && !is_fetched && tree != HUB_TREE;
            if let Some(link) = link.filter(|_| uses_tree) {
                self.overlay.graft(tree, link);
            }
            if send {
                self.serve_payload(from, ShortId(id), OffTree(link.is_none()));
            }
        }
    }

    /// Runs all due work of the overlay.
    pub(crate) fn run_overlay(&mut self) {
        self.overlay.handle_overdue(&mut self.cx);
        self.overlay.request_missing(&mut self.cx);
        self.serve_queued_requests();
        self.overlay.flush_announcements(&mut self.cx);
        self.discover_nearby();
    }

    /// Brings links and clients up to date with the member table.
    pub(crate) fn reconcile(&mut self) {
        if !self.cx.params.has_overlay() {
            return;
        }
        if self.overlay.reconciled_version != Some(self.table.version()) {
            self.overlay.reconciled_version = Some(self.table.version());
            let finds_links = self.cx.params.finds_links();
            if self.cx.params.floor || finds_links {
                self.overlay.reconcile_rings(&self.table, self.me.id, finds_links);
            }
            if finds_links {
                self.overlay.trees.assign_trees(&self.table, self.me.id, self.cx.params.trees);
                self.reconcile_nearby();
                self.reconcile_hubs();
            }
            self.reconcile_plain_members();
            self.overlay.unlinked.reconcile(&self.table);
        }
        for addr in self.overlay.reconcile_liveness(&self.table, self.me.id) {
            self.overlay.send_catch_up_digest(&mut self.cx, addr);
            self.me.start_sending_name(self.cx.now);
        }
        self.overlay.check_isolation(&mut self.cx, &self.table);
    }
}
