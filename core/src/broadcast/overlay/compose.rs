//! Datagrams of the overlay: rumours along links, and control messages.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::controls::{Digest, Pending, Purpose};
use crate::Node;
use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::{Form, Rumor, ShortId};
use crate::datagram::Cause;
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::node::compose::checksum_for;
use crate::outbox::Intent;
use crate::output::Output;
use crate::wire::message::MessageType;
use crate::wire::packet::{Checksum, PacketWriter};
use crate::wire::speaker::Speaker;
use crate::wire::{Full, Sink};

impl Node {
    /// Writes a copy for the first link whose member can take the rumour, and requeues the remaining links.
    pub(crate) fn compose_forward(
        &mut self,
        rumor: Arc<Rumor>,
        mut to: LinkSet,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        // A neighbour may have announced the rumour meanwhile.
        let broadcast = self.overlay.broadcasts.get(rumor.key.short());
        let known_by = broadcast.map_or(LinkSet::EMPTY, |broadcast| broadcast.known_by);
        let mut sent = None;
        while sent.is_none()
            && let Some(link) = to.pop()
        {
            let end = self.overlay.links.member(link, &self.table, self.me.id);
            if let Some(end) = end.filter(|_| !known_by.contains(link)) {
                sent = self.compose_copy(end, &rumor, off_tree, Cause::Forward, buf);
            }
        }
        sent.as_ref()?;
        if !to.is_empty() {
            self.cx.outbox.push_front(Intent::Forward { rumor, to, off_tree });
        }
        sent
    }

    /// Writes a copy for the last member of the list, and requeues the others.
    pub(crate) fn compose_fanout(
        &mut self,
        rumor: Arc<Rumor>,
        mut to: Vec<MemberId>,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        let sent = self.compose_copy(to.pop()?, &rumor, off_tree, Cause::Forward, buf);
        if !to.is_empty() {
            self.cx.outbox.push_front(Intent::Fanout { rumor, to, off_tree });
        }
        sent
    }

    pub(crate) fn compose_supply(
        &mut self,
        to: MemberId,
        rumor: &Rumor,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        let sent = self.compose_copy(to, rumor, off_tree, Cause::Repair, buf)?;
        self.count_supplied(off_tree);
        Some(sent)
    }

    pub(crate) fn compose_plain(
        &mut self,
        rumor: Arc<Rumor>,
        except: Option<MemberId>,
        mut next: usize,
        buf: &mut [u8],
    ) -> Option<Output> {
        let mut sent = None;
        while sent.is_none()
            && let Some(&client) = self.overlay.clients.get(next)
        {
            next += 1;
            let live = self.table.get(client).is_some_and(|record| record.state.is_live());
            if live && Some(client) != except {
                sent = self.compose_copy(client, &rumor, false, Cause::Forward, buf);
            }
        }
        sent.as_ref()?;
        if next < self.overlay.clients.len() {
            self.cx.outbox.push_front(Intent::Plain { rumor, except, next });
        }
        sent
    }

    /// Writes a copy of a rumour, alone in its datagram.
    fn compose_copy(
        &mut self,
        to: MemberId,
        rumor: &Rumor,
        off_tree: bool,
        cause: Cause,
        buf: &mut [u8],
    ) -> Option<Output> {
        self.datagram.begin(cause);
        let record = self.table.get(to)?;
        let form = rumor.form_for(record.takes_envelopes())?;
        let addr = record.addr.socket_addr();
        let mut writer = self.cx.writer(buf, checksum_for(record));
        let written = writer.part(|out| rumor.encode_copy(form, self.cx.now, off_tree, out));
        self.expect_fit(written)?;
        if form == Form::Enveloped {
            self.put_name(&mut writer);
            self.piggyback_controls(addr, &mut writer);
        }
        self.datagram.add_copy(rumor.key);
        self.finish(addr, &mut writer)
    }

    /// Adds the control messages that wait for a member to a datagram for that member.
    pub(crate) fn piggyback_controls(&mut self, to: SocketAddr, writer: &mut PacketWriter<'_>) {
        if let Some(mut pending) = self.overlay.controls.take(to) {
            self.adapt_to_recipient(to, &mut pending);
            pending.write(writer, self.cx.now, &mut self.datagram);
            self.overlay.controls.restore(to, pending);
        }
    }

    /// Adds a digest to a probe, to compare recent rumours with the target.
    pub(crate) fn piggyback_digest(&mut self, target: MemberId, writer: &mut PacketWriter<'_>) {
        let Some(record) = self.table.get(target).filter(|record| record.takes_envelopes()) else {
            return;
        };
        let (to, supports_hubs) = (record.addr.socket_addr(), record.supports_hubs());
        self.piggyback_controls(to, writer);
        let digest = self.overlay.digest_for_probe(&self.cx, to, Digest::room(writer));
        if let Some(mut digest) = digest {
            if !supports_hubs {
                digest.hide_hub_tree();
            }
            digest.write(writer);
        }
    }

    /// Writes as many of a member's pending control messages as fit a datagram, and requeues the rest.
    pub(crate) fn compose_control(&mut self, to: SocketAddr, buf: &mut [u8]) -> Option<Output> {
        self.datagram.begin(Cause::Control);
        let mut pending = self.overlay.controls.take(to)?;
        let record = self.table.find_addr(to).and_then(|id| self.table.get(id));
        let Some(record) = record.filter(|record| record.takes_envelopes()) else {
            self.cx.stats.controls_dropped += pending.len() as u64;
            return None;
        };
        self.adapt_to_recipient(to, &mut pending);
        if pending.is_empty() {
            return None;
        }
        let mut writer = self.cx.writer(buf, checksum_for(record));
        pending.write(&mut writer, self.cx.now, &mut self.datagram);
        if !pending.is_empty() && writer.parts() > 0 {
            self.overlay.controls.put_back(to, pending);
            self.cx.outbox.push_front(Intent::Control { to });
        }
        if writer.parts() > 0 {
            self.put_name(&mut writer);
        }
        self.finish(to, &mut writer)
    }

    /// Adds this node's name, if the recipient may not know the sender and the datagram has room.
    fn put_name(&self, writer: &mut PacketWriter<'_>) {
        if self.me.is_sending_name(self.cx.now) {
            let _ = put_speaker(writer, Speaker::Name(self.me.name.as_bytes()));
        }
    }

    /// Asks an address for the name of its member. The query is shorter than the datagram that caused it, so it cannot
    /// amplify.
    pub(crate) fn compose_name_query(&mut self, to: SocketAddr, buf: &mut [u8]) -> Option<Output> {
        self.datagram.begin(Cause::Control);
        let mut writer = self.cx.writer(buf, Checksum::Absent);
        let written = put_speaker(&mut writer, Speaker::Query);
        self.expect_fit(written)?;
        self.finish(to, &mut writer)
    }

    /// Drops announcements of rumours that the member has announced meanwhile, and trees that it would refuse.
    fn adapt_to_recipient(&self, to: SocketAddr, pending: &mut Pending) {
        let record = self.table.find_addr(to).and_then(|id| self.table.get(id));
        if !record.is_some_and(Record::supports_hubs) {
            pending.hide_hub_tree();
        }
        let Some(link) = self.overlay.links.find(to) else { return };
        let is_known = |id: ShortId| {
            let broadcast = self.overlay.broadcasts.get(id);
            broadcast.is_some_and(|broadcast| broadcast.known_by.contains(link))
        };
        pending.announced.retain(|waiting| {
            matches!(waiting.purpose, Purpose::Confirm | Purpose::Pass) || !is_known(waiting.id)
        });
    }
}

fn put_speaker(writer: &mut PacketWriter<'_>, speaker: Speaker<'_>) -> Result<(), Full> {
    writer.part(|out| {
        out.put(&[MessageType::USER.0])?;
        speaker.encode(out)
    })
}
