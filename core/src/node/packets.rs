//! Handling of each message in a datagram (`docs/protocol.md#datagrams`, `#probes`).

use core::net::SocketAddr;

use crate::Node;
use crate::broadcast::rumor::Arrival;
use crate::event::Delivery;
use crate::identity::SeqNo;
use crate::log::trace;
use crate::membership::detection::relays::Requester;
use crate::membership::member::MemberId;
use crate::membership::plausibility::Provenance;
use crate::membership::updates::accusation_of;
use crate::outbox::{Asker, Intent};
use crate::packing::Label;
use crate::wire::difference::TableDigest;
use crate::wire::encoded_len;
use crate::wire::message::{Ack, IndirectPing, Message, MessageType, NodeAddr, Ping, Source};
use crate::wire::packet::{COMPOUND_OVERHEAD, Opener, PART_OVERHEAD, PacketError, label_overhead};
use crate::wire::user::UserMessage;

/// Maximum number of answers to one datagram, for members and for non-members. Non-members get at most eleven tenths of
/// the bytes received, headers included, and no news, so that this node cannot amplify traffic to a forged source
/// (`docs/protocol.md#hostile-datagrams`).
const ANSWERS_MAX: usize = 4;
const STRANGER_ANSWERS_MAX: usize = 1;

/// Bytes of an IPv4 and a UDP header.
const HEADERS_LEN: usize = 28;

/// Answers caused by one datagram so far.
#[derive(Debug)]
struct Answers {
    datagram_len: usize,
    given: usize,
    /// The datagram has the ack of our own probe, so its sender can receive from this node.
    has_our_ack: bool,
    /// Target of that probe, unless a relay may have sent the ack.
    acked_by: Option<MemberId>,
    /// Digest of the sender's member table.
    digest: Option<TableDigest>,
    /// The datagram has messages that are understood only if their sender is known.
    needs_sender: bool,
}

impl Node {
    pub(super) fn on_packet(&mut self, from: SocketAddr, packet: &[u8]) -> Result<(), PacketError> {
        self.cx.stats.packets_received += 1;
        self.cx.stats.bytes_received += packet.len() as u64;
        let result = self.apply_packet(from, packet);
        trace!(%from, len = packet.len(), ?result, "datagram received");
        match result {
            Ok(()) => self.overlay.on_datagram(&self.cx),
            Err(error) => {
                self.cx.stats.packets_refused += 1;
                self.cx.stats.label_mismatches += u64::from(error == PacketError::LabelMismatch);
                self.cx.stats.undecryptable += u64::from(matches!(error, PacketError::Sealed(_)));
            }
        }
        result
    }

    fn apply_packet(&mut self, from: SocketAddr, packet: &[u8]) -> Result<(), PacketError> {
        // The opener is taken out, so that messages may borrow from its buffers while the node
        // changes.
        let mut opener = core::mem::take(&mut self.cx.packing.opener);
        let result = self.apply_opened(from, packet, &mut opener);
        self.cx.packing.opener = opener;
        result
    }

    fn apply_opened(
        &mut self,
        from: SocketAddr,
        packet: &[u8],
        opener: &mut Opener,
    ) -> Result<(), PacketError> {
        let label = Label::received(&self.cx.params, packet);
        let mut parts = opener.open(packet, self.cx.packing.protection(&self.cx.params, label))?;
        let alone = !parts.is_compound();
        let mut answers = Answers {
            datagram_len: packet.len(),
            given: 0,
            has_our_ack: false,
            acked_by: None,
            digest: None,
            needs_sender: false,
        };
        for part in parts.by_ref() {
            if self.is_old_news(from, part) {
                continue;
            }
            // Matched by reference: a message is large, and should not be moved again.
            match &Message::decode(part) {
                Ok(message) => self.on_message(from, message, &mut answers),
                Err(error) if alone => return Err((*error).into()),
                Err(_) => self.cx.stats.messages_malformed += 1,
            }
        }
        self.cx.stats.parts_cut_off += parts.cut_off() as u64;
        // Compared last, when the news in the datagram has been applied.
        if let Some((member, digest)) = answers.acked_by.zip(answers.digest) {
            self.on_table_digest(member, digest);
        }
        if answers.needs_sender && answers.given == 0 {
            self.query_unknown_source(from);
        }
        Ok(())
    }

    // Inlined into the loop over all messages, the function would prepare data of all kinds for each datagram.
    #[inline(never)]
    fn on_message(&mut self, from: SocketAddr, message: &Message<'_>, answers: &mut Answers) {
        // Pings state their own return address.
        match message {
            Message::Ping(ping) => self.on_ping(from, ping, answers),
            Message::IndirectPing(ping) => self.on_indirect_ping(from, ping, answers),
            Message::Ack(ack) => self.on_ack(from, ack, answers),
            Message::Nack(nack) => self.on_nack(self.resolve_source(from), *nack),
            Message::Alive(alive) => {
                let provenance = Provenance::Hearsay(Some(self.resolve_source(from)));
                self.on_alive(Some(from), alive, provenance);
            }
            Message::Suspect(accusation) => self.on_suspect(self.resolve_source(from), accusation),
            Message::Dead(accusation) => {
                self.on_dead(self.resolve_source(from), accusation, answers.has_our_ack);
            }
            Message::User(bytes) => self.on_user(from, bytes, answers),
        }
    }

    fn on_user(&mut self, from: SocketAddr, bytes: &[u8], answers: &mut Answers) {
        let message = UserMessage::decode(bytes);
        answers.needs_sender |= !matches!(
            message,
            Ok(UserMessage::Bare | UserMessage::Speaker(_) | UserMessage::TableDigest(_))
        );
        let speaker = self.resolve_source(from);
        match message {
            Ok(UserMessage::Bare) => self.on_bare(speaker, bytes),
            Ok(UserMessage::Rumor(data, tree)) => {
                self.on_rumor(Arrival::numbered(&data, tree, speaker));
            }
            Ok(UserMessage::Direct { channel, payload }) => {
                self.deliver(speaker, channel, payload, Delivery::BestEffort);
            }
            Ok(UserMessage::Control(control)) => self.on_control(speaker, control),
            Ok(UserMessage::Speaker(said)) => {
                answers.given += usize::from(self.on_speaker(from, said));
            }
            Ok(UserMessage::Nearby(_) | UserMessage::Hub(_)) if answers.given >= ANSWERS_MAX => {
                self.cx.stats.questions_ignored += 1;
            }
            Ok(UserMessage::Nearby(nearby)) => {
                answers.given += usize::from(self.on_nearby(speaker, &nearby));
            }
            Ok(UserMessage::TableDigest(digest)) => answers.digest = Some(digest),
            Ok(UserMessage::Hub(message)) => {
                answers.given += usize::from(self.on_hub_message(speaker, message));
            }
            Err(_) => self.cx.stats.envelopes_refused += 1,
        }
    }

    fn on_ping(&mut self, from: SocketAddr, ping: &Ping<'_>, answers: &mut Answers) {
        if !self.me.is_pinged_by(ping) {
            self.cx.stats.pings_for_others += 1;
            return;
        }
        let to = self.reply_address(from, &ping.source);
        let asker = self.find_asker(to);
        if self.may_answer(asker.member, ping.seq, answers) {
            let reports_death = self.may_report_death(asker.member, ping.seq, answers);
            self.cx.intend(Intent::Ack { to, asker, seq: ping.seq, reports_death });
        }
    }

    /// The member at the address that an answer goes to.
    fn find_asker(&self, to: SocketAddr) -> Asker {
        Asker { member: self.table.find_addr(to), version: self.table.version() }
    }

    /// Returns whether a datagram from the address of a tombstone is long enough to be answered with the news of its
    /// death too: the sender counts as a non-member, and must get hardly more than it sent.
    fn may_report_death(&self, asker: Option<MemberId>, seq: SeqNo, answers: &Answers) -> bool {
        let member = asker.and_then(|id| self.table.get(id));
        let Some(record) = member.filter(|record| record.is_tombstone()) else { return false };
        let verdict = accusation_of(record, &record.name);
        let verdict = encoded_len(|sink| verdict.encode(MessageType::DEAD, sink));
        self.is_within_amplification_limit(
            seq,
            COMPOUND_OVERHEAD + 2 * PART_OVERHEAD + verdict,
            answers,
        )
    }

    /// Returns whether an ack with `more` further bytes is at most a tenth longer than the non-member's datagram.
    fn is_within_amplification_limit(&self, seq: SeqNo, more: usize, answers: &Answers) -> bool {
        let label = label_overhead(&self.cx.params.label);
        let ack = label + encoded_len(|sink| Ack { seq, ..Ack::default() }.encode(sink));
        let wire_len = |len: usize| len + HEADERS_LEN;
        wire_len(ack + more) * 10 <= wire_len(answers.datagram_len) * 11
    }

    /// Returns whether a datagram may cause one more answer. An honest datagram has one request; one with hundreds of
    /// pings is an attempt to flood a forged source address.
    fn may_answer(&mut self, asker: Option<MemberId>, seq: SeqNo, answers: &mut Answers) -> bool {
        let member = asker.and_then(|id| self.table.get(id));
        let may = if member.is_some_and(|record| !record.is_tombstone()) {
            answers.given < ANSWERS_MAX
        } else {
            answers.given < STRANGER_ANSWERS_MAX
                && self.is_within_amplification_limit(seq, 0, answers)
        };
        answers.given += usize::from(may);
        self.cx.stats.questions_ignored += u64::from(!may);
        may
    }

    /// Address for the answer to a ping. A peer behind NAT names another address than its datagrams come from. The
    /// named address is trusted only if it has the sender's IP or belongs to a member: any other could be the victim of
    /// an attack (`docs/protocol.md#hostile-datagrams`).
    fn reply_address(&self, from: SocketAddr, source: &Source<'_>) -> SocketAddr {
        let Some(wanted) = source.node_addr().filter(|wanted| !wanted.is_at(from)) else {
            return from;
        };
        let wanted = wanted.socket_addr();
        let trusted =
            wanted.ip() == from.ip().to_canonical() || self.table.find_member_at(wanted).is_some();
        if trusted { wanted } else { from }
    }

    fn on_indirect_ping(
        &mut self,
        from: SocketAddr,
        ping: &IndirectPing<'_>,
        answers: &mut Answers,
    ) {
        let requester = self.reply_address(from, &ping.source);
        let asker = self.find_asker(requester);
        if !self.may_answer(asker.member, ping.seq, answers) {
            return;
        }
        let target = self.relay_target(ping);
        if target == Some(self.me.id) {
            // memberlist pings itself through the network, with the same outcome.
            let (to, seq) = (requester, ping.seq);
            self.cx.intend(Intent::Ack { to, asker, seq, reports_death: false });
            return;
        }
        let Some(target) = target else {
            self.cx.stats.relays_refused += 1;
            return;
        };
        let timeout = self.cx.params.probe_timeout;
        // A nack after the whole timeout would reach the requester after the end of its probe, and count against its
        // own health (`docs/protocol.md#probes`).
        let nack_at = ping.nack.then(|| self.cx.now + timeout * 4 / 5);
        let requester = Requester { addr: requester, seq: ping.seq, nack_at };
        let is_accepted = self.relays.ping(&mut self.cx, target, Some(requester), timeout);
        self.cx.stats.relays += u64::from(is_accepted);
    }

    /// Returns the target of an indirect probe. Only members are probed, at their known address.
    fn relay_target(&self, ping: &IndirectPing<'_>) -> Option<MemberId> {
        let port = self.me.port_or_own(&self.cx.params, ping.port);
        let addr = NodeAddr::from_wire(&ping.target, port)?.socket_addr();
        let id = self.table.find(&ping.node)?;
        let record = self.table.get(id)?;
        (record.addr.socket_addr() == addr).then_some(id)
    }

    fn on_ack(&mut self, from: SocketAddr, ack: &Ack<'_>, answers: &mut Answers) {
        if let Some(probe) = self.prober.find(ack.seq) {
            answers.acked_by = probe.is_direct().then_some(probe.target);
            answers.has_our_ack = true;
            return self.on_probe_ack(from, ack);
        }
        let Some(relay) = self.relays.take(ack.seq) else {
            self.cx.stats.acks_unmatched += 1;
            return;
        };
        self.source_addresses.record_source(&self.table, relay.target, from);
        if let Some(Requester { addr, seq, .. }) = relay.requester {
            self.cx.intend(Intent::RelayedAck { to: addr, seq });
        }
    }
}
