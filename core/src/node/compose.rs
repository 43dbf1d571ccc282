//! From an intent to bytes: the only place where datagrams are written.

use core::net::SocketAddr;

use crate::Node;
use crate::broadcast::gossip::USER_TYPE;
use crate::broadcast::transmit_queue::{Account, Offer};
use crate::datagram::Cause;
use crate::identity::SeqNo;
use crate::log::trace;
use crate::membership::member::{MemberId, MemberState};
use crate::membership::table::Record;
use crate::membership::updates::accusation_of;
use crate::outbox::{Intent, Load};
use crate::output::Output;
use crate::wire::message::{Ack, IndirectPing, MessageType, Nack, Ping};
use crate::wire::msgpack::Blob;
use crate::wire::packet::{Checksum, PART_OVERHEAD, PacketWriter};
use crate::wire::{CRC_SINCE, Full, NACK_SINCE, Sink, SliceWriter};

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

    /// Completes a datagram and counts it; `None` if nothing was written.
    pub(crate) fn finish(
        &mut self,
        to: SocketAddr,
        writer: &mut PacketWriter<'_>,
    ) -> Option<Output> {
        let len = self.cx.packing.finish(&self.cx.params, writer);
        if len == 0 {
            return None;
        }
        self.cx.stats.packets_sent += 1;
        self.cx.stats.bytes_sent += len as u64;
        let copies = self.datagram.copies();
        match self.datagram.cause {
            Cause::Tick => self.cx.stats.rumor_copies_tick += copies,
            Cause::Forward => self.cx.stats.rumor_copies_forwarded += copies,
            // `count_supplied` counts such copies, because the kind of repair is known there.
            Cause::Repair => {}
            Cause::Control => {
                self.cx.stats.control_sent += 1;
                self.cx.stats.control_bytes_sent += len as u64;
            }
            _ => self.cx.stats.rumor_copies_piggybacked += copies,
        }
        trace!(%to, len, cause = ?self.datagram.cause, "datagram sent");
        Some(Output::Send { to, len })
    }

    fn compose(&mut self, intent: Intent, buf: &mut [u8]) -> Option<Output> {
        match intent {
            Intent::Ping { target, seq } => self.compose_ping(target, seq, buf),
            Intent::RelayedPing { target, seq } => {
                self.datagram.begin(Cause::RelayedProbe);
                self.compose_to_member(target, buf, |node, record, out| {
                    node.ping(record, seq).encode(out)
                })
            }
            Intent::AskRelay { relay, target, seq } => {
                self.compose_request(relay, target, seq, buf)
            }
            Intent::Accuse { suspect } => self.compose_accusation(suspect, buf),
            Intent::Ack { to, asker, seq, reports_death } => {
                self.datagram.begin(Cause::Ack);
                let is_current = asker.version == self.table.version();
                let asker = if is_current { asker.member } else { self.table.find_addr(to) };
                // Non-members get no news, and so no payload either.
                self.compose_answer(to, asker, reports_death, buf, |node, is_member, out| {
                    let payload = node.coordinates.payload(&node.cx.params);
                    let payload = if is_member { payload } else { &[] };
                    let payload = Blob::nil_if_empty(payload);
                    Ack { seq, payload }.encode(out)
                })
            }
            Intent::RelayedAck { to, seq } => {
                self.datagram.begin(Cause::Ack);
                self.compose_answer(to, self.table.find_addr(to), false, buf, |_, _, out| {
                    Ack { seq, ..Ack::default() }.encode(out)
                })
            }
            Intent::Nack { to, seq } => {
                self.datagram.begin(Cause::Nack);
                self.compose_answer(to, self.table.find_addr(to), false, buf, |_, _, out| {
                    Nack { seq }.encode(out)
                })
            }
            Intent::Gossip { to, load } => self.compose_gossip(to, load, buf),
            Intent::Forward { rumor, to, off_tree } => {
                self.compose_forward(rumor, to, off_tree, buf)
            }
            Intent::Fanout { rumor, to, off_tree } => self.compose_fanout(rumor, to, off_tree, buf),
            Intent::Supply { to, rumor, off_tree } => {
                self.compose_supply(to, &rumor, off_tree, buf)
            }
            Intent::Plain { rumor, except, next } => self.compose_plain(rumor, except, next, buf),
            Intent::Repeat { to, repeats, next } => self.compose_repeats(to, repeats, next, buf),
            Intent::Control { to } => self.compose_control(to, buf),
            Intent::QueryName { to } => self.compose_name_query(to, buf),
            Intent::Nearby { to, message } => {
                self.compose_message(Cause::Control, to, &message, buf)
            }
            Intent::Direct { to, message } => {
                self.compose_message(Cause::Direct, to, &message, buf)
            }
            Intent::Connect { .. } | Intent::Write { .. } | Intent::Close { .. } => None,
        }
    }

    /// Writes a user message for a single member, without its type byte.
    fn compose_message(
        &mut self,
        cause: Cause,
        to: MemberId,
        message: &[u8],
        buf: &mut [u8],
    ) -> Option<Output> {
        self.datagram.begin(cause);
        let record = self.table.get(to)?;
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, checksum_for(record));
        let written = writer.part(|out| {
            out.put(&[USER_TYPE])?;
            out.put(message)
        });
        self.expect_fit(written)?;
        self.finish(addr, &mut writer)
    }

    /// Counts a datagram that cannot be sent for lack of room.
    pub(crate) fn expect_fit(&mut self, written: Result<(), Full>) -> Option<()> {
        self.cx.stats.packets_unfit += u64::from(written.is_err());
        written.ok()
    }

    pub(crate) fn ping<'a>(&'a self, target: &'a Record, seq: SeqNo) -> Ping<'a> {
        Ping { seq, node: target.name.as_bytes().into(), source: self.me.source() }
    }

    /// Writes a probe. For a suspect, the accusation is included, so that it can refute at once (Lifeguard §IV-C), and
    /// no other news: the datagram should arrive.
    fn compose_ping(&mut self, target: MemberId, seq: SeqNo, buf: &mut [u8]) -> Option<Output> {
        self.datagram.begin(Cause::Probe);
        let record = self.table.get(target)?;
        if record.state == MemberState::Alive {
            return self.compose_to_member(target, buf, |node, record, out| {
                node.ping(record, seq).encode(out)
            });
        }
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, checksum_for(record));
        let accusation = accusation_of(record, &self.me.name);
        let written = writer
            .part(|out| self.ping(record, seq).encode(out))
            .and_then(|()| writer.part(|out| accusation.encode(MessageType::SUSPECT, out)));
        self.expect_fit(written)?;
        self.finish(addr, &mut writer)
    }

    /// Writes the accusation of a member that is still suspected, for that member.
    fn compose_accusation(&mut self, suspect: MemberId, buf: &mut [u8]) -> Option<Output> {
        self.datagram.begin(Cause::Tick);
        let record =
            self.table.get(suspect).filter(|record| record.state == MemberState::Suspect)?;
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, checksum_for(record));
        let accusation = accusation_of(record, &self.me.name);
        let written = writer.part(|out| accusation.encode(MessageType::SUSPECT, out));
        self.expect_fit(written)?;
        self.finish(addr, &mut writer)
    }

    fn compose_request(
        &mut self,
        relay: MemberId,
        target: MemberId,
        seq: SeqNo,
        buf: &mut [u8],
    ) -> Option<Output> {
        self.datagram.begin(Cause::ProbeRequest);
        // A target that was reaped meanwhile needs no probe.
        self.table.get(target)?;
        self.compose_to_member(relay, buf, |node, relay, out| {
            let target = node.table.get(target).ok_or(Full)?;
            let request = IndirectPing {
                seq,
                target: target.addr.ip_bytes().into(),
                port: target.addr.port,
                node: target.name.as_bytes().into(),
                nack: relay.versions.protocol_max() >= NACK_SINCE,
                source: node.me.source(),
            };
            request.encode(out)
        })
    }

    /// Writes a message to a member, with as much news beside it as fits. memberlist sends these without a checksum.
    fn compose_to_member(
        &mut self,
        to: MemberId,
        buf: &mut [u8],
        message: impl FnOnce(&Self, &Record, &mut SliceWriter<'_>) -> Result<(), Full>,
    ) -> Option<Output> {
        let record = self.table.get(to)?;
        let (addr, form) = (record.addr.socket_addr(), self.recipient(record));
        let mut writer = self.cx.writer(buf, Checksum::Absent);
        let written = writer.part(|out| message(self, record, out));
        self.expect_fit(written)?;
        self.fill(&mut writer, self.piggyback(), form);
        if self.datagram.cause == Cause::Probe {
            self.piggyback_digest(to, &mut writer);
        }
        self.finish(addr, &mut writer)
    }

    /// Writes an answer to an address. News is added only for members: non-members get no more than they sent. A member
    /// that this node considers dead or left is informed, because it might never learn of that otherwise: all other
    /// members have stopped their gossip to it.
    fn compose_answer(
        &mut self,
        to: SocketAddr,
        asker: Option<MemberId>,
        reports_death: bool,
        buf: &mut [u8],
        message: impl FnOnce(&Self, bool, &mut SliceWriter<'_>) -> Result<(), Full>,
    ) -> Option<Output> {
        let known = asker.and_then(|id| self.table.get(id));
        // A tombstone counts as a non-member.
        let member = known.filter(|record| !record.is_tombstone());
        let mut writer = self.cx.writer(buf, Checksum::Absent);
        let written = writer.part(|out| message(self, member.is_some(), out));
        let dead = known.filter(|record| !record.state.is_live());
        if let Some(record) = dead.filter(|record| reports_death || !record.is_tombstone()) {
            let left = record.state == MemberState::Left;
            let verdict = accusation_of(record, if left { &record.name } else { &self.me.name });
            // The verdict is piggybacked only if there is room.
            let _ = writer.part(|out| verdict.encode(MessageType::DEAD, out));
        }
        let is_comparing = |record: &Record| self.exchanges_differences_with(record);
        if self.datagram.cause == Cause::Ack && member.is_some_and(is_comparing) {
            let digest = self.table.summary().digest;
            // Without room, the next probe compares the tables.
            let _ = writer.part(|out| out.put(&[USER_TYPE]).and_then(|()| digest.encode(out)));
        }
        let form = member.map(|record| self.recipient(record));
        self.expect_fit(written)?;
        if let Some(form) = form {
            self.fill(&mut writer, self.piggyback(), form);
            if form.takes_envelopes {
                self.piggyback_controls(to, &mut writer);
            }
        }
        self.finish(to, &mut writer)
    }

    fn compose_gossip(&mut self, to: MemberId, load: Load, buf: &mut [u8]) -> Option<Output> {
        self.datagram.begin(Cause::Tick);
        let record = self.table.get(to)?;
        let (addr, form) = (record.addr.socket_addr(), self.recipient(record));
        let mut writer = self.cx.writer(buf, checksum_for(record));
        self.fill(&mut writer, load, form);
        self.finish(addr, &mut writer)
    }

    fn recipient(&self, record: &Record) -> Recipient {
        let is_original = self.cx.params.mode().gossips_as_original;
        let counts = record.state == MemberState::Alive || is_original;
        let account = if counts { Account::Budget } else { Account::MaybeDead };
        let (takes_envelopes, is_unlinked) = (record.takes_envelopes(), record.is_unlinked());
        Recipient { takes_envelopes, is_unlinked, account }
    }

    /// Kind of news that is piggybacked on probes and their answers.
    fn piggyback(&self) -> Load {
        if self.cx.params.rumor_piggyback { Load::Both } else { Load::Updates }
    }

    /// Fills a datagram with news: members first, then rumours.
    fn fill(&mut self, writer: &mut PacketWriter<'_>, load: Load, recipient: Recipient) {
        if self.updates.queue.is_empty()
            && self.rumors.waiting() == 0
            && self.datagram.cause != Cause::Tick
        {
            return;
        }
        let has_trees = self.cx.params.has_trees();
        let carries_rumors = load != Load::Updates
            && self.rumors.waiting() > 0
            && (recipient.is_unlinked || !has_trees);
        let (now, rumor_limit) = (self.cx.now, self.rumor_limit());
        let mut budget = writer.budget();
        if carries_rumors {
            self.cx.stats.rumors_dropped += self.rumors.release_delayed(now, rumor_limit) as u64;
            // Up to half of the datagram is kept for rumours, however much news of members waits,
            // as when a large cluster starts. After a tick without room for any rumour it is the whole
            // datagram, because some rumours need that.
            let share = if self.is_rumors_turn() { budget } else { budget / 2 };
            let queue = &self.rumors.queue;
            budget -= (queue.bytes() + PART_OVERHEAD * queue.len()).min(share);
        }
        if load != Load::Rumors && !self.updates.queue.is_empty() {
            let (table, limit) = (&self.table, self.update_limit());
            self.updates.queue.collect(budget, PART_OVERHEAD, limit, recipient.account, |update| {
                offer(writer.part(|out| update.encode(table, out)).is_ok(), writer)
            });
        }
        if carries_rumors {
            // A rumour that this recipient does not understand waits for another one, but not for
            // ever.
            let (keep, mut unsent) = (self.cx.params.payload_cache_for, 0);
            let datagram = &mut self.datagram;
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
                let written =
                    writer.part(|out| rumor.encode_copy(form, now, has_trees, out)).is_ok();
                if written {
                    datagram.add_copy(rumor.key);
                }
                offer(written, writer)
            });
            self.cx.stats.rumors_dropped += unsent;
        }
        if load == Load::Both && self.datagram.cause == Cause::Tick {
            let are_left_out = self.datagram.rumors().is_empty() && !self.rumors.queue.is_empty();
            // Rumours have at most every other datagram alone: this recipient may not understand them, and news of
            // members must not wait for that.
            self.rumors.were_crowded_out = are_left_out && !self.rumors.were_crowded_out;
        }
    }

    /// Returns whether this datagram is for rumours alone, because the last tick had no room for them.
    fn is_rumors_turn(&self) -> bool {
        self.rumors.were_crowded_out && self.datagram.cause == Cause::Tick
    }
}

/// Properties of a recipient that decide which news a datagram carries.
#[derive(Clone, Copy, Debug)]
struct Recipient {
    takes_envelopes: bool,
    /// Whether rumours reach the recipient by gossip only; with trees, linked members get rumours along links.
    is_unlinked: bool,
    account: Account,
}

fn offer(written: bool, writer: &PacketWriter<'_>) -> Offer {
    match written {
        true => Offer::Taken,
        false if writer.budget() == 0 => Offer::Stop,
        false => Offer::Skipped,
    }
}

pub(crate) fn checksum_for(record: &Record) -> Checksum {
    if record.versions.protocol_max() >= CRC_SINCE { Checksum::Present } else { Checksum::Absent }
}
