//! Encodes outgoing datagrams at the moment when the program polls for them.
//!
//! The parts of the node do not queue bytes. They queue an [`Intent`], such as "ping this member". This module turns
//! the intent into a datagram, and fills the spare room with the latest gossip: membership updates first, and then
//! broadcasts (*rumours*). [`Broadcast`](crate::broadcast::Broadcast) encodes the datagrams of its own protocols.

use core::net::SocketAddr;

use super::Node;
use crate::broadcast::piggyback::Recipient;
use crate::datagram::Cause;
use crate::identity::SeqNo;
use crate::membership::member::{MemberId, MemberState};
use crate::membership::table::Record;
use crate::membership::updates::accusation_of;
use crate::outbox::{Intent, Load};
use crate::output::Output;
use crate::wire::message::{Ack, IndirectPing, MessageType, Nack};
use crate::wire::msgpack::Blob;
use crate::wire::packet::{Checksum, PacketWriter};
use crate::wire::{Full, NACK_SINCE, Sink, SliceWriter};

impl Node {
    /// Turns an intent into an output; `None` if the intent is obsolete.
    pub(super) fn execute_intent(&mut self, intent: Intent, buf: &mut [u8]) -> Option<Output> {
        match intent {
            Intent::Connect { stream, to } => Some(Output::Connect { stream, to }),
            Intent::Close { stream } => Some(Output::Close { stream }),
            Intent::Write { stream } => {
                let len = self.streams.next_chunk(stream, buf)?;
                Some(Output::Write { stream, len })
            }
            datagram => {
                let limit = self.cx.params.packet_size_max();
                self.compose(datagram, &mut buf[..limit])
            }
        }
    }

    fn compose(&mut self, intent: Intent, buf: &mut [u8]) -> Option<Output> {
        match intent {
            Intent::Ping { target, seq } => self.compose_ping(target, seq, buf),
            Intent::RelayedPing { target, seq } => {
                self.cx.datagram.begin(Cause::RelayedProbe);
                self.compose_to_member(target, buf, |node, record, out| {
                    node.membership.me().ping(record, seq).encode(out)
                })
            }
            Intent::LossCheckPing { target, seq } => self.compose_loss_check(target, seq, buf),
            Intent::MovePing { target, to, seq } => {
                self.membership.compose_move_ping(&mut self.cx, target, to, seq, buf)
            }
            Intent::AnnounceMove { to } => {
                self.membership.compose_move_announcement(&mut self.cx, to, buf)
            }
            Intent::AskRelay { relay, target, seq } => {
                self.compose_request(relay, target, seq, buf)
            }
            Intent::Accuse { suspect } => self.compose_accusation(suspect, buf),
            Intent::Ack { to, asker, seq, reports_death } => {
                self.cx.datagram.begin(Cause::Ack);
                let is_current = asker.version == self.membership.table().version();
                let asker =
                    if is_current { asker.member } else { self.membership.table().find_addr(to) };
                // The ack to a non-member must stay small to prevent amplification, so it has no payload.
                self.compose_answer(to, asker, reports_death, buf, |node, is_member, out| {
                    let payload = node.membership.coordinates().payload(&node.cx.params);
                    let payload = if is_member { payload } else { &[] };
                    let payload = Blob::nil_if_empty(payload);
                    Ack { seq, payload }.encode(out)
                })
            }
            Intent::RelayedAck { to, seq } => {
                self.cx.datagram.begin(Cause::Ack);
                let asker = self.membership.table().find_addr(to);
                let ack = Ack { seq, ..Ack::default() };
                self.compose_answer(to, asker, false, buf, |_, _, out| ack.encode(out))
            }
            Intent::Nack { to, seq } => {
                self.cx.datagram.begin(Cause::Nack);
                let asker = self.membership.table().find_addr(to);
                self.compose_answer(to, asker, false, buf, |_, _, out| Nack { seq }.encode(out))
            }
            Intent::Gossip { to, load } => self.compose_gossip(to, load, buf),
            Intent::Forward { .. }
            | Intent::Push { .. }
            | Intent::Supply { .. }
            | Intent::Plain { .. }
            | Intent::Repeat { .. }
            | Intent::Control { .. }
            | Intent::QueryName { .. } => {
                self.broadcast.compose(&mut self.cx, &self.membership, intent, buf)
            }
            Intent::Nearby { to, message } => {
                self.compose_message(Cause::Control, to, &message, buf)
            }
            Intent::Direct { to, message } => {
                self.compose_message(Cause::Direct, to, &message, buf)
            }
            Intent::DirectToAddr { to, message } => {
                self.cx.datagram.begin(Cause::Direct);
                self.write_user_message(to, Checksum::Present, &message, buf)
            }
            Intent::Connect { .. } | Intent::Write { .. } | Intent::Close { .. } => None,
        }
    }

    /// Writes a user message for a single member. `message` must not include the type byte, which is added here.
    fn compose_message(
        &mut self,
        cause: Cause,
        to: MemberId,
        message: &[u8],
        buf: &mut [u8],
    ) -> Option<Output> {
        self.cx.datagram.begin(cause);
        let record = self.membership.table().get(to)?;
        self.write_user_message(record.addr.socket_addr(), record.checksum(), message, buf)
    }

    fn write_user_message(
        &mut self,
        addr: SocketAddr,
        checksum: Checksum,
        message: &[u8],
        buf: &mut [u8],
    ) -> Option<Output> {
        let mut writer = self.cx.writer(buf, checksum);
        let written = writer.part(|out| {
            out.put(&[MessageType::USER.0])?;
            out.put(message)
        });
        self.cx.expect_fit(written)?;
        self.cx.finish(addr, &mut writer)
    }

    /// Writes the ping of a probe.
    ///
    /// A ping to a suspect includes the suspect message, so that the member can refute at once (Lifeguard §IV-C). It
    /// includes no other gossip, because a small datagram is more likely to arrive.
    fn compose_ping(&mut self, target: MemberId, seq: SeqNo, buf: &mut [u8]) -> Option<Output> {
        self.cx.datagram.begin(Cause::Probe);
        let record = self.membership.table().get(target)?;
        if record.state == MemberState::Alive {
            return self.compose_to_member(target, buf, |node, record, out| {
                node.membership.me().ping(record, seq).encode(out)
            });
        }
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, record.checksum());
        let accusation = accusation_of(record, &self.membership.me().name);
        let written = writer.part(|out| self.membership.me().ping(record, seq).encode(out));
        self.cx.expect_fit(written)?;
        if writer.part(|out| accusation.encode(MessageType::SUSPECT, out)).is_err() {
            // With very long names, a small datagram holds only one of the two messages.
            self.cx.intend(Intent::Accuse { suspect: target });
        }
        self.cx.finish(addr, &mut writer)
    }

    /// Writes a ping of a loss check, without gossip.
    ///
    /// A loss check sends its pings in bursts. If the pings carried gossip, one burst would spend all transmissions of
    /// an update or a rumour on a single member, which already seems to lose packets.
    fn compose_loss_check(
        &mut self,
        target: MemberId,
        seq: SeqNo,
        buf: &mut [u8],
    ) -> Option<Output> {
        self.cx.datagram.begin(Cause::RelayedProbe);
        let record = self.membership.table().get(target)?;
        let mut writer = self.cx.writer(buf, Checksum::Absent);
        let written = writer.part(|out| self.membership.me().ping(record, seq).encode(out));
        self.cx.expect_fit(written)?;
        self.cx.finish(record.addr.socket_addr(), &mut writer)
    }

    /// Writes a datagram that tells a suspect of the suspicion. Returns `None` if the member is no longer suspected.
    fn compose_accusation(&mut self, suspect: MemberId, buf: &mut [u8]) -> Option<Output> {
        self.cx.datagram.begin(Cause::Tick);
        let record = self
            .membership
            .table()
            .get(suspect)
            .filter(|record| record.state == MemberState::Suspect)?;
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, record.checksum());
        let accusation = accusation_of(record, &self.membership.me().name);
        let written = writer.part(|out| accusation.encode(MessageType::SUSPECT, out));
        self.cx.expect_fit(written)?;
        self.cx.finish(addr, &mut writer)
    }

    fn compose_request(
        &mut self,
        relay: MemberId,
        target: MemberId,
        seq: SeqNo,
        buf: &mut [u8],
    ) -> Option<Output> {
        self.cx.datagram.begin(Cause::ProbeRequest);
        // A target that was reaped meanwhile needs no probe.
        self.membership.table().get(target)?;
        self.compose_to_member(relay, buf, |node, relay, out| {
            let target = node.membership.table().get(target).ok_or(Full)?;
            let request = IndirectPing {
                seq,
                target: target.addr.ip_bytes().into(),
                port: target.addr.port,
                node: target.name.as_bytes().into(),
                nack: relay.versions.protocol_max() >= NACK_SINCE,
                source: node.membership.me().source(),
            };
            request.encode(out)
        })
    }

    /// Writes a message to a member, and piggybacks as much gossip as fits.
    fn compose_to_member(
        &mut self,
        to: MemberId,
        buf: &mut [u8],
        message: impl FnOnce(&Self, &Record, &mut SliceWriter<'_>) -> Result<(), Full>,
    ) -> Option<Output> {
        let record = self.membership.table().get(to)?;
        let (addr, form) = (record.addr.socket_addr(), Recipient::new(&self.cx.params, record));
        let is_probe = self.cx.datagram.cause == Cause::Probe;
        // As in memberlist, there is no checksum, unless offers ride along. A corrupted offer would claim broadcasts that do
        // not exist yet, and its recipient would give them up before they are sent.
        let has_offers = is_probe && record.relays() && self.broadcast.has_offers(&self.cx);
        let checksum = if has_offers { self.cx.needed_checksum() } else { Checksum::Absent };
        let mut writer = self.cx.writer(buf, checksum);
        let written = writer.part(|out| message(self, record, out));
        self.cx.expect_fit(written)?;
        if has_offers {
            // Relays omit members mostly while the member list changes, which is when gossip would fill the whole probe.
            self.broadcast.piggyback_offers(&self.cx, &mut writer);
        }
        self.fill(&mut writer, self.piggyback(), form);
        if is_probe {
            self.broadcast.piggyback_digest(&mut self.cx, &self.membership, to, &mut writer);
        }
        self.cx.finish(addr, &mut writer)
    }

    /// Writes an ack or a nack.
    ///
    /// Gossip is piggybacked only for members, so that a non-member gets little more than it sent. If we consider the
    /// recipient dead or departed, we add a dead message. The recipient might otherwise never find out, because the
    /// other members have stopped gossiping to it.
    fn compose_answer(
        &mut self,
        to: SocketAddr,
        asker: Option<MemberId>,
        reports_death: bool,
        buf: &mut [u8],
        message: impl FnOnce(&Self, bool, &mut SliceWriter<'_>) -> Result<(), Full>,
    ) -> Option<Output> {
        let known = asker.and_then(|id| self.membership.table().get(id));
        // A tombstone counts as a non-member.
        let member = known.filter(|record| !record.is_tombstone());
        let mut writer = self.cx.writer(buf, Checksum::Absent);
        let written = writer.part(|out| message(self, member.is_some(), out));
        let dead = known.filter(|record| !record.state.is_live());
        if let Some(record) = dead.filter(|record| reports_death || !record.is_tombstone()) {
            let left = record.state == MemberState::Left;
            let verdict =
                accusation_of(record, if left { &record.name } else { &self.membership.me().name });
            // The dead message is optional, so ignore the error if it does not fit.
            let _ = writer.part(|out| verdict.encode(MessageType::DEAD, out));
        }
        let is_comparing =
            |record: &Record| self.membership.exchanges_differences_with(&self.cx, record);
        if self.cx.datagram.cause == Cause::Ack && member.is_some_and(is_comparing) {
            let digest = self.membership.table().summary().digest;
            // The digest of our member table is optional too. If it does not fit, a later probe compares the tables.
            let _ = writer
                .part(|out| out.put(&[MessageType::USER.0]).and_then(|()| digest.encode(out)));
        }
        let form = member.map(|record| Recipient::new(&self.cx.params, record));
        self.cx.expect_fit(written)?;
        if let Some(form) = form {
            self.fill(&mut writer, self.piggyback(), form);
            if form.takes_envelopes {
                self.broadcast.piggyback_controls(&mut self.cx, to, &mut writer);
            }
        }
        self.cx.finish(to, &mut writer)
    }

    fn compose_gossip(&mut self, to: MemberId, load: Load, buf: &mut [u8]) -> Option<Output> {
        self.cx.datagram.begin(Cause::Tick);
        let record = self.membership.table().get(to)?;
        let (addr, form) = (record.addr.socket_addr(), Recipient::new(&self.cx.params, record));
        let mut writer = self.cx.writer(buf, record.checksum());
        self.fill(&mut writer, load, form);
        self.cx.finish(addr, &mut writer)
    }

    /// Kind of news that is piggybacked on probes and their answers.
    fn piggyback(&self) -> Load {
        if self.cx.params.rumor_piggyback { Load::Both } else { Load::Updates }
    }

    /// Fills the rest of a datagram with gossip: membership updates first, then rumours.
    fn fill(&mut self, writer: &mut PacketWriter<'_>, load: Load, recipient: Recipient) {
        let has_updates = self.membership.updates_waiting() > 0;
        let is_tick = self.cx.datagram.cause == Cause::Tick;
        if !has_updates && self.broadcast.rumors_waiting() == 0 && !is_tick {
            return;
        }
        let carries_rumors =
            load != Load::Updates && self.broadcast.has_rumors_for(&self.cx, recipient);
        let mut budget = writer.budget();
        if carries_rumors {
            budget -= self.broadcast.reserve_room(&mut self.cx, &self.membership, budget);
        }
        if load != Load::Rumors && has_updates {
            let whole = writer.budget();
            self.membership.write_updates(&self.cx, writer, budget, recipient.account);
            // An update with long metadata can exceed the share that rumours leave, above all in a small datagram, and
            // would starve while rumours keep coming. So such an update takes turns with the rumours at ticks.
            let are_left_out = budget < whole && writer.budget() == whole;
            if are_left_out && is_tick && !self.broadcast.is_rumors_turn(&self.cx) {
                self.membership.write_updates(&self.cx, writer, whole, recipient.account);
            }
        }
        if carries_rumors {
            self.broadcast.write_rumors(&mut self.cx, &self.membership, writer, recipient);
        }
        if load == Load::Both && is_tick {
            self.broadcast.on_tick_filled(&self.cx);
        }
    }
}
