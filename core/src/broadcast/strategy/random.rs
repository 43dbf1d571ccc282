//! Random gossip, as in memberlist: a rumour waits in the transmit queue, and each gossip tick sends it to random members.
//!
//! Take members A, B, C and D, a fanout of 2, and a limit of 4 transmissions.
//!
//! 1. A starts a rumour, which only queues it.
//! 2. A's next tick draws B and C, and sends the payload to both. The copy for C is lost, and A never learns that.
//! 3. B delivers the rumour and queues it, with a limit of its own. B's tick draws A and D: the sender is not excluded.
//!    A drops the duplicate, and D delivers and queues the rumour.
//! 4. A's second tick draws C and D, so C gets the rumour after all. A has now sent 4 copies, and drops the rumour from
//!    its queue.
//!
//! Only this redundancy makes up for losses. A member that no tick draws misses the rumour for good.
//!
//! The tick's datagrams are those that carry membership updates, so membership draws their
//! [targets](crate::membership::gossip_targets). Probes and acks [carry](crate::broadcast::piggyback) queued rumours too, and
//! those copies count towards the limit.
//!
//! With [`classic_immediate`](crate::ExtraConfig::classic_immediate), A sends its first two copies when it starts the
//! rumour, and B sends its first two when the rumour arrives. Ticks send the rest, as after a [flood](super::flood).

use alloc::sync::Arc;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::Rumor;
use crate::context::Context;
use crate::membership::Membership;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::{MemberId, MemberState};
use crate::membership::table::Record;
use crate::outbox::Intent;

impl Broadcast {
    /// Queues a rumour for the next ticks, with all its transmissions still to come.
    pub(super) fn forward_at_random(&mut self, cx: &mut Context, rumor: Arc<Rumor>) {
        self.enqueue_rumor(cx, rumor, 0);
    }

    /// Sends a rumour to random members other than `from`. Ticks send the remaining transmissions, after a delay of one
    /// gossip interval.
    pub(super) fn push_at_random(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: Arc<Rumor>,
        from: Option<MemberId>,
    ) {
        let (table, me) = (membership.table(), membership.me().id);
        let is_target = |id: MemberId, record: &Record| {
            let is_understood = rumor.form_for(record.takes_envelopes()).is_some();
            id != me && Some(id) != from && record.state == MemberState::Alive && is_understood
        };
        let count = cx.params.gossip_fanout.min(self.rumor_limit(cx, membership) as usize);
        let rng = &mut cx.rngs.gossip;
        let mut copies = 0;
        for to in sample(count, table.order(), table, Sampling::Exhaustive, rng, is_target) {
            cx.intend(Intent::Push { to, rumor: Arc::clone(&rumor) });
            copies += 1;
        }
        self.enqueue_rumor_later(cx, rumor, copies);
    }
}
