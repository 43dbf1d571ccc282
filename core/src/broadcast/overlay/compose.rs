//! Writes the outgoing datagrams of the broadcast overlay, which carry rumours and control messages.
//!
//! Other code only queues an `Intent`, which says what to send to whom. The datagram is written when the runtime polls
//! for output, so it reflects the state at that time.

use alloc::sync::Arc;
use core::net::SocketAddr;
use core::time::Duration;

use super::controls::{Digest, Pending, Purpose};
use crate::broadcast::Broadcast;
use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::{Form, Rumor, ShortId};
use crate::context::Context;
use crate::datagram::Cause;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::outbox::Intent;
use crate::output::Output;
use crate::time::Instant;
use crate::wire::message::MessageType;
use crate::wire::packet::{Checksum, PacketWriter};
use crate::wire::speaker::Speaker;
use crate::wire::{Full, Sink};

/// Time for which a node adds its name to its datagrams after a peer has asked for it. The time is long, so that
/// members to which the node rarely sends learn the name too.
const NAMED_FOR: Duration = Duration::from_secs(60);

impl Broadcast {
    /// Writes the datagram for an intent. Returns `None` if the intent is obsolete, or does not concern broadcasts.
    pub(crate) fn compose(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        intent: Intent,
        buf: &mut [u8],
    ) -> Option<Output> {
        match intent {
            Intent::Forward { rumor, to, off_tree } => {
                self.compose_forward(cx, membership, rumor, to, off_tree, buf)
            }
            Intent::Push { to, rumor } => {
                cx.datagram.begin(Cause::Forward);
                self.compose_copy(cx, membership, to, &rumor, false, buf)
            }
            Intent::Supply { to, rumor, off_tree } => {
                self.compose_supply(cx, membership, to, &rumor, off_tree, buf)
            }
            Intent::Plain { rumor, except, next } => {
                self.compose_plain(cx, membership, rumor, except, next, buf)
            }
            Intent::Repeat { to, repeats, next } => {
                self.compose_repeats(cx, membership, to, repeats, next, buf)
            }
            Intent::Control { to } => self.compose_control(cx, membership, to, buf),
            Intent::QueryName { to } => self.compose_name_query(cx, to, buf),
            _ => None,
        }
    }

    /// Writes a copy of the rumour for the first link in `to` that needs it, and requeues the intent for the other
    /// links.
    fn compose_forward(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: Arc<Rumor>,
        mut to: LinkSet,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        // Skip the neighbours that have announced the rumour since the intent was queued.
        let broadcast = self.overlay.broadcasts.get(rumor.key.short());
        let known_by = broadcast.map_or(LinkSet::EMPTY, |broadcast| broadcast.known_by);
        let mut sent = None;
        while sent.is_none()
            && let Some(link) = to.pop()
        {
            let end = self.overlay.links.member(link, membership.table(), membership.me().id);
            if let Some(end) = end.filter(|_| !known_by.contains(link)) {
                cx.datagram.begin(Cause::Forward);
                sent = self.compose_copy(cx, membership, end, &rumor, off_tree, buf);
            }
        }
        sent.as_ref()?;
        if !to.is_empty() {
            cx.outbox.push_front(Intent::Forward { rumor, to, off_tree });
        }
        sent
    }

    fn compose_supply(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        to: MemberId,
        rumor: &Rumor,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        cx.datagram.begin(Cause::Repair);
        // Trees have no acks, so a request is their only sign of a loss.
        cx.datagram.is_retransmission = true;
        let sent = self.compose_copy(cx, membership, to, rumor, off_tree, buf)?;
        self.count_supplied(cx, off_tree);
        Some(sent)
    }

    fn compose_plain(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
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
            let live = membership.table().get(client).is_some_and(|record| record.state.is_live());
            if live && Some(client) != except {
                cx.datagram.begin(Cause::Forward);
                sent = self.compose_copy(cx, membership, client, &rumor, false, buf);
            }
        }
        sent.as_ref()?;
        if next < self.overlay.clients.len() {
            cx.outbox.push_front(Intent::Plain { rumor, except, next });
        }
        sent
    }

    /// Writes a datagram with one copy of a rumour. The caller must have called `cx.datagram.begin`.
    fn compose_copy(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        to: MemberId,
        rumor: &Rumor,
        off_tree: bool,
        buf: &mut [u8],
    ) -> Option<Output> {
        let record = membership.table().get(to)?;
        let form = rumor.form_for(record.takes_envelopes())?;
        let addr = record.addr.socket_addr();
        let mut writer = cx.writer(buf, record.checksum());
        let written = writer.part(|out| rumor.encode_copy(form, cx.now, off_tree, out));
        cx.expect_fit(written)?;
        if form == Form::Enveloped {
            self.put_name(cx, membership, &mut writer);
            self.piggyback_controls(cx, addr, &mut writer);
        }
        cx.datagram.add_copy(rumor.key);
        cx.finish(addr, &mut writer)
    }

    /// Adds a member's pending control messages to a datagram that is being sent to that member anyway.
    pub(crate) fn piggyback_controls(
        &mut self,
        cx: &mut Context,
        to: SocketAddr,
        writer: &mut PacketWriter<'_>,
    ) {
        if let Some(mut pending) = self.overlay.controls.take(to) {
            self.drop_known_announcements(to, &mut pending);
            pending.write(writer, cx.now, &mut cx.datagram);
            self.overlay.controls.restore(to, pending);
        }
    }

    /// Adds a digest of the recent rumours to a probe, so that the target can detect rumours that it has missed on a tree.
    pub(crate) fn piggyback_digest(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        target: MemberId,
        writer: &mut PacketWriter<'_>,
    ) {
        let Some(record) = membership.table().get(target).filter(|record| record.takes_envelopes())
        else {
            return;
        };
        let to = record.addr.socket_addr();
        self.piggyback_controls(cx, to, writer);
        let digest = self.overlay.digest_for_probe(cx, to, Digest::room(writer));
        if let Some(digest) = digest {
            digest.write(writer);
        }
    }

    /// Writes as many of a member's pending control messages as fit a datagram, and requeues the rest.
    fn compose_control(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        to: SocketAddr,
        buf: &mut [u8],
    ) -> Option<Output> {
        cx.datagram.begin(Cause::Control);
        let mut pending = self.overlay.controls.take(to)?;
        let record = membership.table().find_addr(to).and_then(|id| membership.table().get(id));
        let Some(record) = record.filter(|record| record.takes_envelopes()) else {
            cx.stats.controls_dropped += pending.len() as u64;
            return None;
        };
        self.drop_known_announcements(to, &mut pending);
        if pending.is_empty() {
            return None;
        }
        let mut writer = cx.writer(buf, record.checksum());
        pending.write(&mut writer, cx.now, &mut cx.datagram);
        if !pending.is_empty() && writer.parts() > 0 {
            self.overlay.controls.put_back(to, pending);
            cx.outbox.push_front(Intent::Control { to });
        }
        if writer.parts() > 0 {
            self.put_name(cx, membership, &mut writer);
        }
        cx.finish(to, &mut writer)
    }

    /// Adds this node's name to its datagrams for the next `NAMED_FOR`.
    ///
    /// This happens when a peer asks for the name, and also for each new link. Behind NAT, our source address may be
    /// the known address of another member. The neighbour would then mistake us for that member, and never ask.
    pub(crate) fn start_sending_name(&mut self, now: Instant) {
        self.named_until = Some(now + NAMED_FOR);
    }

    /// Handles a peer's request for this node's name. On the relay route, that peer need not be a neighbour.
    pub(crate) fn on_name_query(&mut self, now: Instant) {
        self.start_sending_name(now);
        if let Some(route) = &mut self.relay {
            route.send_name_until(now + NAMED_FOR);
        }
    }

    /// Returns whether this node currently adds its name to its datagrams.
    fn is_sending_name(&self, now: Instant) -> bool {
        self.named_until.is_some_and(|until| now < until)
    }

    /// Adds this node's name, if the recipient may not know the sender and the datagram has room.
    fn put_name(&self, cx: &Context, membership: &Membership, writer: &mut PacketWriter<'_>) {
        if self.is_sending_name(cx.now) {
            let _ = put_speaker(writer, Speaker::Name(membership.me().name.as_bytes()));
        }
    }

    /// Asks the member at an unknown address for its name. The query is shorter than the datagram that triggered it, so
    /// it cannot be used for traffic amplification.
    fn compose_name_query(
        &self,
        cx: &mut Context,
        to: SocketAddr,
        buf: &mut [u8],
    ) -> Option<Output> {
        cx.datagram.begin(Cause::Control);
        let mut writer = cx.writer(buf, Checksum::Absent);
        let written = put_speaker(&mut writer, Speaker::Query);
        cx.expect_fit(written)?;
        cx.finish(to, &mut writer)
    }

    /// Drops the queued announcements of rumours that the recipient is now known to have. Confirmations are kept.
    fn drop_known_announcements(&self, to: SocketAddr, pending: &mut Pending) {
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
