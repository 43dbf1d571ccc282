//! Adds queued rumours (the application's broadcasts) to the datagrams of gossip ticks and probes.
//!
//! These datagrams also carry membership updates. The code here divides the space, so that neither kind starves the
//! other.

use super::Broadcast;
use super::rumors::is_stale;
use crate::config::Params;
use crate::context::Context;
use crate::datagram::Cause;
use crate::membership::Membership;
use crate::membership::member::MemberState;
use crate::membership::table::Record;
use crate::transmit_queue::{Account, Offer, offer};
use crate::wire::packet::{PART_OVERHEAD, PacketWriter};

/// The properties of a recipient that determine which updates and rumours it gets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recipient {
    pub(crate) takes_envelopes: bool,
    /// Whether the recipient gets rumours only by random gossip. Other members get them along broadcast trees, if
    /// enabled.
    is_unlinked: bool,
    pub(crate) account: Account,
}

impl Recipient {
    pub(crate) fn new(params: &Params, record: &Record) -> Self {
        let is_original = params.mode().gossips_as_original;
        let counts = record.state == MemberState::Alive || is_original;
        let account = if counts { Account::Budget } else { Account::MaybeDead };
        let (takes_envelopes, is_unlinked) = (record.takes_envelopes(), record.is_unlinked());
        Self { takes_envelopes, is_unlinked, account }
    }
}

impl Broadcast {
    /// Returns whether there are queued rumours that may be sent to this recipient.
    pub(crate) fn has_rumors_for(&self, cx: &Context, recipient: Recipient) -> bool {
        self.rumors.waiting() > 0 && (recipient.is_unlinked || !cx.params.has_trees())
    }

    /// Returns how many of a datagram's `budget` bytes membership updates must leave for rumours.
    pub(crate) fn reserve_room(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        budget: usize,
    ) -> usize {
        self.release_delayed_rumors(cx, membership);
        // Reserve up to half of the datagram, even if many membership updates are queued, as when a large cluster
        // starts. A large rumour may need more than half. So if no rumour fitted the previous tick's datagram, reserve
        // up to the whole datagram.
        let share = if self.is_rumors_turn(cx) { budget } else { budget / 2 };
        let queue = &self.rumors.queue;
        (queue.bytes() + PART_OVERHEAD * queue.len()).min(share)
    }

    /// Queues the delayed rumours that are due.
    pub(crate) fn release_delayed_rumors(&mut self, cx: &mut Context, membership: &Membership) {
        let limit = self.rumor_limit(cx, membership);
        cx.stats.rumors_dropped += self.rumors.release_delayed(cx.now, limit) as u64;
    }

    /// Fills the rest of a datagram with queued rumours.
    pub(crate) fn write_rumors(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        writer: &mut PacketWriter<'_>,
        recipient: Recipient,
    ) {
        let has_trees = cx.params.has_trees();
        let (now, rumor_limit) = (cx.now, self.rumor_limit(cx, membership));
        // A rumour that this recipient cannot parse stays queued for other recipients, until it expires.
        let (keep, mut unsent) = (cx.params.payload_cache_for, 0);
        let datagram = &mut cx.datagram;
        let (budget, account) = (writer.budget(), recipient.account);
        self.rumors.queue.collect(budget, PART_OVERHEAD, rumor_limit, account, |rumor| {
            let age = now.saturating_since(rumor.received_at);
            if has_trees && age > keep || is_stale(rumor, now, &cx.params) {
                // The rumour has expired while there was no recipient for it, or no room in the datagrams.
                unsent += 1;
                return Offer::Drop;
            }
            let Some(form) = rumor.form_for(recipient.takes_envelopes) else {
                unsent += u64::from(age > keep);
                return if age > keep { Offer::Drop } else { Offer::Skipped };
            };
            let written = writer.part(|out| rumor.encode_copy(form, now, has_trees, out)).is_ok();
            if written {
                datagram.add_copy(rumor.key);
                self.rumors.own_copies_sent += u64::from(rumor.is_own);
            }
            offer(written, writer)
        });
        cx.stats.rumors_dropped += unsent;
    }

    /// Records whether the datagram of a tick had room for any queued rumour.
    pub(crate) fn on_tick_filled(&mut self, cx: &Context) {
        let are_left_out = cx.datagram.rumors().is_empty() && !self.rumors.queue.is_empty();
        // Never reserve two whole datagrams in a row. The rumours may have been left out because the recipient cannot
        // parse them, and membership updates must not starve in that case.
        self.rumors.were_crowded_out = are_left_out && !self.rumors.were_crowded_out;
    }

    /// Returns whether rumours may use the whole of this datagram, because the previous tick had no room for them.
    pub(crate) fn is_rumors_turn(&self, cx: &Context) -> bool {
        self.rumors.were_crowded_out && cx.datagram.cause == Cause::Tick
    }
}
