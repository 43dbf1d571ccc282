//! Incoming pings, requests for indirect probes, and acks (`docs/reference/protocol.md#probes`).

use core::net::SocketAddr;

use super::relays::Requester;
use crate::context::Context;
use crate::identity::SeqNo;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::membership::updates::accusation_of;
use crate::outbox::{Asker, Intent};
use crate::streams::Streams;
use crate::wire::difference::TableDigest;
use crate::wire::encoded_len;
use crate::wire::message::{Ack, IndirectPing, MessageType, NodeAddr, Ping, Source};
use crate::wire::packet::{COMPOUND_OVERHEAD, PART_OVERHEAD, label_overhead};

/// Maximum number of answers to one datagram, for members and for non-members. Non-members get at most eleven tenths of
/// the bytes received, headers included, and no news, so that this node cannot amplify traffic to a forged source
/// (`docs/reference/protocol.md#hostile-datagrams`).
pub(crate) const ANSWERS_MAX: usize = 4;
const STRANGER_ANSWERS_MAX: usize = 1;

/// Bytes of an IPv4 and a UDP header.
const HEADERS_LEN: usize = 28;

/// Answers caused by one datagram so far.
#[derive(Debug)]
pub(crate) struct Answers {
    pub(crate) datagram_len: usize,
    pub(crate) given: usize,
    /// The datagram has the ack of our own probe, so its sender can receive from this node.
    pub(crate) has_our_ack: bool,
    /// Target of that probe, unless a relay may have sent the ack.
    pub(crate) acked_by: Option<MemberId>,
    /// Digest of the sender's member table.
    pub(crate) digest: Option<TableDigest>,
    /// The datagram has messages that are understood only if their sender is known.
    pub(crate) needs_sender: bool,
}

impl Membership {
    pub(crate) fn on_ping(
        &self,
        cx: &mut Context,
        from: SocketAddr,
        ping: &Ping<'_>,
        answers: &mut Answers,
    ) {
        if !self.me.is_pinged_by(ping) {
            cx.stats.pings_for_others += 1;
            return;
        }
        let to = self.reply_address(from, &ping.source);
        let asker = self.find_asker(to);
        if self.may_answer(cx, asker.member, ping.seq, answers) {
            let reports_death = self.may_report_death(cx, asker.member, ping.seq, answers);
            cx.intend(Intent::Ack { to, asker, seq: ping.seq, reports_death });
        }
    }

    /// The member at the address that an answer goes to.
    fn find_asker(&self, to: SocketAddr) -> Asker {
        Asker { member: self.table.find_addr(to), version: self.table.version() }
    }

    /// Returns whether a datagram from the address of a tombstone is long enough to be answered with the news of its
    /// death too: the sender counts as a non-member, and must get hardly more than it sent.
    fn may_report_death(
        &self,
        cx: &Context,
        asker: Option<MemberId>,
        seq: SeqNo,
        answers: &Answers,
    ) -> bool {
        let member = asker.and_then(|id| self.table.get(id));
        let Some(record) = member.filter(|record| record.is_tombstone()) else { return false };
        let verdict = accusation_of(record, &record.name);
        let verdict = encoded_len(|sink| verdict.encode(MessageType::DEAD, sink));
        self.is_within_amplification_limit(
            cx,
            seq,
            COMPOUND_OVERHEAD + 2 * PART_OVERHEAD + verdict,
            answers,
        )
    }

    /// Returns whether an ack with `more` further bytes is at most a tenth longer than the non-member's datagram.
    fn is_within_amplification_limit(
        &self,
        cx: &Context,
        seq: SeqNo,
        more: usize,
        answers: &Answers,
    ) -> bool {
        let label = label_overhead(&cx.params.label);
        let ack = label + encoded_len(|sink| Ack { seq, ..Ack::default() }.encode(sink));
        let wire_len = |len: usize| len + HEADERS_LEN;
        wire_len(ack + more) * 10 <= wire_len(answers.datagram_len) * 11
    }

    /// Returns whether a datagram may cause one more answer. An honest datagram has one request; one with hundreds of
    /// pings is an attempt to flood a forged source address.
    fn may_answer(
        &self,
        cx: &mut Context,
        asker: Option<MemberId>,
        seq: SeqNo,
        answers: &mut Answers,
    ) -> bool {
        let member = asker.and_then(|id| self.table.get(id));
        let may = if member.is_some_and(|record| !record.is_tombstone()) {
            answers.given < ANSWERS_MAX
        } else {
            answers.given < STRANGER_ANSWERS_MAX
                && self.is_within_amplification_limit(cx, seq, 0, answers)
        };
        answers.given += usize::from(may);
        cx.stats.questions_ignored += u64::from(!may);
        may
    }

    /// Address for the answer to a ping. A peer behind NAT names another address than its datagrams come from. The
    /// named address is trusted only if it has the sender's IP or belongs to a member: any other could be the victim of
    /// an attack (`docs/reference/protocol.md#hostile-datagrams`).
    fn reply_address(&self, from: SocketAddr, source: &Source<'_>) -> SocketAddr {
        let Some(wanted) = source.node_addr().filter(|wanted| !wanted.is_at(from)) else {
            return from;
        };
        let wanted = wanted.socket_addr();
        let trusted =
            wanted.ip() == from.ip().to_canonical() || self.table.find_member_at(wanted).is_some();
        if trusted { wanted } else { from }
    }

    pub(crate) fn on_indirect_ping(
        &mut self,
        cx: &mut Context,
        from: SocketAddr,
        ping: &IndirectPing<'_>,
        answers: &mut Answers,
    ) {
        let requester = self.reply_address(from, &ping.source);
        let asker = self.find_asker(requester);
        if !self.may_answer(cx, asker.member, ping.seq, answers) {
            return;
        }
        let target = self.relay_target(cx, ping);
        if target == Some(self.me.id) {
            // memberlist pings itself through the network, with the same outcome.
            let (to, seq) = (requester, ping.seq);
            cx.intend(Intent::Ack { to, asker, seq, reports_death: false });
            return;
        }
        let Some(target) = target else {
            cx.stats.relays_refused += 1;
            return;
        };
        let timeout = cx.params.probe_timeout;
        // A nack after the whole timeout would reach the requester after the end of its probe, and count against its
        // own health (`docs/reference/protocol.md#probes`).
        let nack_at = ping.nack.then(|| cx.now + timeout * 4 / 5);
        let requester = Requester { addr: requester, seq: ping.seq, nack_at };
        let is_accepted = self.relays.ping(cx, target, Some(requester), timeout);
        cx.stats.relays += u64::from(is_accepted);
    }

    /// Returns the target of an indirect probe. Only members are probed, at their known address.
    fn relay_target(&self, cx: &Context, ping: &IndirectPing<'_>) -> Option<MemberId> {
        let port = self.me.port_or_own(&cx.params, ping.port);
        let addr = NodeAddr::from_wire(&ping.target, port)?.socket_addr();
        let id = self.table.find(&ping.node)?;
        let record = self.table.get(id)?;
        (record.addr.socket_addr() == addr).then_some(id)
    }

    pub(crate) fn on_ack(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        from: SocketAddr,
        ack: &Ack<'_>,
        answers: &mut Answers,
    ) {
        if let Some(probe) = self.prober.find(ack.seq) {
            answers.acked_by = probe.is_direct().then_some(probe.target);
            answers.has_our_ack = true;
            return self.on_probe_ack(cx, streams, from, ack);
        }
        let Some(relay) = self.relays.take(ack.seq) else {
            cx.stats.acks_unmatched += 1;
            return;
        };
        self.source_addresses.record_source(&self.table, relay.target, from);
        if let Some(Requester { addr, seq, .. }) = relay.requester {
            cx.intend(Intent::RelayedAck { to: addr, seq });
        }
    }

    /// Sends nacks for unanswered indirect probes, and drops expired ones.
    pub(crate) fn run_relays(&mut self, cx: &mut Context) {
        self.relays.run(cx);
    }
}
