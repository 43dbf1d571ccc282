//! Handlers for incoming pings, requests for indirect probes, and acks (`docs/reference/protocol.md#probes`).
//!
//! The source address of a datagram can be forged. The handlers therefore limit the number, size and destination of
//! their replies, so that nobody can use this node for a reflection attack.

use core::net::SocketAddr;

use super::indirect_pings::Requester;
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

/// Maximum number of replies to one datagram from a member.
///
/// A non-member gets a single reply, without piggybacked gossip. That reply is at most 10 % longer than the request,
/// headers included (`docs/reference/protocol.md#hostile-datagrams`).
pub(crate) const ANSWERS_MAX: usize = 4;
const STRANGER_ANSWERS_MAX: usize = 1;

/// Bytes of an IPv4 and a UDP header.
const HEADERS_LEN: usize = 28;

/// State that is collected while the messages of one datagram are handled, such as the number of replies so far.
#[derive(Debug)]
pub(crate) struct Answers {
    pub(crate) datagram_len: usize,
    /// Whether the datagram has arrived through a tunnel.
    pub(crate) is_tunneled: bool,
    pub(crate) given: usize,
    /// Whether the datagram acknowledges one of our probes. That proves that its sender receives our datagrams.
    pub(crate) has_our_ack: bool,
    /// The target of the acknowledged probe. `None` once the probe is indirect, because a relay may have sent the ack.
    pub(crate) acked_by: Option<MemberId>,
    /// Digest of the sender's member table.
    pub(crate) digest: Option<TableDigest>,
    /// Whether the datagram contains a message that we can only process if we know which member sent it.
    pub(crate) needs_sender: bool,
}

impl Answers {
    /// Returns the state for a datagram of `datagram_len` bytes that has arrived by UDP.
    pub(crate) const fn new(datagram_len: usize) -> Self {
        Self {
            datagram_len,
            is_tunneled: false,
            given: 0,
            has_our_ack: false,
            acked_by: None,
            digest: None,
            needs_sender: false,
        }
    }
}

impl Membership {
    pub(crate) fn on_ping(
        &self,
        cx: &mut Context,
        from: SocketAddr,
        ping: &Ping<'_>,
        answers: &mut Answers,
    ) {
        if !self.me.is_pinged_by(ping) || self.has_yielded_name(cx) {
            cx.stats.pings_for_others += 1;
            return;
        }
        cx.was_pinged = true;
        let to = self.reply_address(from, &ping.source);
        let asker = self.find_asker(to);
        if self.may_answer(cx, asker.member, ping.seq, answers) {
            let reports_death = self.may_report_death(cx, asker.member, ping.seq, answers);
            cx.intend(Intent::Ack { to, asker, seq: ping.seq, reports_death });
        }
    }

    /// Looks up the member at the reply address `to`.
    fn find_asker(&self, to: SocketAddr) -> Asker {
        Asker { member: self.table.find_addr(to), version: self.table.version() }
    }

    /// Returns whether the ack may also tell the sender that we consider it dead.
    ///
    /// This concerns a sender that has been dead for so long that its record is a tombstone. Such a sender counts as a
    /// non-member, so the ack and the dead message together must stay within the amplification limit.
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

    /// Returns whether we may send one more reply to this datagram, and counts the reply.
    ///
    /// An honest datagram contains one request. A datagram with hundreds of pings is an attempt to flood a forged
    /// source.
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

    /// Returns the address to which the reply to a ping is sent.
    ///
    /// A ping contains a reply address, which differs from the datagram's source if the peer is behind NAT. We use the
    /// reply address only if it has the source's IP or belongs to a member. Any other address could be the victim of a
    /// reflection attack (`docs/reference/protocol.md#hostile-datagrams`).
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
            // We are the target, so acknowledge directly. memberlist pings itself over the network instead.
            let (to, seq) = (requester, ping.seq);
            cx.intend(Intent::Ack { to, asker, seq, reports_death: false });
            return;
        }
        let Some(target) = target else {
            cx.stats.relays_refused += 1;
            return;
        };
        let timeout = cx.params.probe_timeout;
        // Send the nack before the timeout. Otherwise it would arrive after the requester's probe has ended, and the
        // requester would blame its own health for the missing nack (`docs/reference/protocol.md#probes`).
        let nack_at = ping.nack.then(|| cx.now + timeout * 4 / 5);
        let requester = Requester { addr: requester, seq: ping.seq, nack_at };
        let is_accepted = self.indirect_pings.ping(cx, target, Some(requester), timeout);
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
        // The steady view judges the path of datagrams, and a tunnel would hide that path's losses and add its own delay.
        let is_measured = !answers.is_tunneled;
        if is_measured && self.prober.loss_check.as_mut().is_some_and(|it| it.on_ack(ack.seq)) {
            return;
        }
        let Some(ping) = self.indirect_pings.take(ack.seq) else {
            let is_matched =
                self.moves.on_ack(ack.seq) || is_measured && self.steady.on_ack(cx, ack.seq);
            cx.stats.acks_unmatched += u64::from(!is_matched);
            return;
        };
        self.table.confirm_occupant(ping.target);
        self.source_addresses.record_source(&self.table, ping.target, from);
        if let Some(Requester { addr, seq, .. }) = ping.requester {
            cx.intend(Intent::RelayedAck { to: addr, seq });
        }
    }

    /// Sends nacks for unanswered indirect probes, and drops expired ones.
    pub(crate) fn run_indirect_pings(&mut self, cx: &mut Context) {
        self.indirect_pings.run(cx);
    }
}
