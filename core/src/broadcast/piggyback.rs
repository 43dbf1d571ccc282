//! Queued rumours in the datagrams of gossip ticks and probes, which they share with membership updates.

use super::Broadcast;
use crate::config::Params;
use crate::context::Context;
use crate::datagram::Cause;
use crate::membership::Membership;
use crate::membership::member::MemberState;
use crate::membership::table::Record;
use crate::transmit_queue::{Account, Offer, offer};
use crate::wire::packet::{PART_OVERHEAD, PacketWriter};

/// Properties of a recipient that decide which news a datagram carries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recipient {
    pub(crate) takes_envelopes: bool,
    /// Whether rumours reach the recipient by gossip only; with trees, linked members get rumours along links.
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
    /// Returns whether any rumours wait that a datagram to this recipient may carry.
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
        // Up to half of the datagram is kept for rumours, however much news of members waits,
        // as when a large cluster starts. After a tick without room for any rumour it is the whole
        // datagram, because some rumours need that.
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
        // A rumour that this recipient does not understand waits for another one, but not for
        // ever.
        let (keep, mut unsent) = (cx.params.payload_cache_for, 0);
        let datagram = &mut cx.datagram;
        let (budget, account) = (writer.budget(), recipient.account);
        self.rumors.queue.collect(budget, PART_OVERHEAD, rumor_limit, account, |rumor| {
            let age = now.saturating_since(rumor.received_at);
            if has_trees && age > keep {
                // There was no recipient for a while, and the rumour is too old now.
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
            }
            offer(written, writer)
        });
        cx.stats.rumors_dropped += unsent;
    }

    /// Records whether the datagram of a tick had room for any queued rumour.
    pub(crate) fn on_tick_filled(&mut self, cx: &Context) {
        let are_left_out = cx.datagram.rumors().is_empty() && !self.rumors.queue.is_empty();
        // Rumours have at most every other datagram alone: this recipient may not understand them, and news of
        // members must not wait for that.
        self.rumors.were_crowded_out = are_left_out && !self.rumors.were_crowded_out;
    }

    /// Returns whether this datagram is for rumours alone, because the last tick had no room for them.
    fn is_rumors_turn(&self, cx: &Context) -> bool {
        self.rumors.were_crowded_out && cx.datagram.cause == Cause::Tick
    }
}
