//! Forwards rumours (broadcasts) to *plain* members, which run memberlist or Serf instead of Rumormill.
//!
//! Plain members take no part in broadcast trees, and cannot request a missed rumour. Two Rumormill members act as
//! *proxies* for each plain member, which is then their *client*. A proxy sends each rumour on channel 0 to its clients
//! at once, and retransmits it at gossip ticks.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::proxies::Backlog;
use super::repeats::{Audience, Repeat};
use crate::broadcast::Broadcast;
use crate::broadcast::overlay::shares::Admission;
use crate::broadcast::rumor::{Form, Rumor};
use crate::context::Context;
use crate::datagram::Cause;
use crate::identity::Channel;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::outbox::Intent;
use crate::output::Output;
use crate::streams::Streams;
use crate::time::Instant;

/// Maximum number of missed rumours that are sent to a plain member after its proxies have died. The newest are sent.
const LATE_MAX: usize = 1_024;

impl Broadcast {
    /// Updates the plain members for which this node is a proxy, and sends them the messages that they missed because
    /// their proxies died unnoticed.
    pub(in crate::broadcast) fn reconcile_plain_members(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        let backlogs =
            self.overlay.proxies.reconcile(membership.table(), membership.me().id, cx.now);
        self.overlay.clients = self.overlay.proxies.clients(membership.me().id);
        for Backlog { client, before } in backlogs {
            self.send_backlog(cx, membership, streams, before, client);
        }
    }

    fn send_backlog(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        before: Instant,
        client: MemberId,
    ) {
        let since = cx.now.before(cx.params.payload_cache_for);
        let is_owed = |rumor: &&Arc<Rumor>| {
            rumor.channel == Channel::BARE
                && rumor.received_at < before
                && rumor.received_at >= since
        };
        let late: Vec<Arc<Rumor>> = self.rumors.recent().filter(is_owed).cloned().collect();
        let first = late.len().saturating_sub(LATE_MAX);
        cx.stats.rumors_dropped += first as u64;
        for rumor in late.into_iter().skip(first) {
            if self.overlay.may_serve(cx.now, None, rumor.message_len()) != Admission::Admitted {
                cx.stats.rumors_dropped += 1;
            } else if cx.fits_datagram(rumor.message_len()) {
                self.repeat_later(cx, &rumor, Audience::One(client));
                cx.intend(Intent::Supply { to: client, rumor, off_tree: true });
            } else {
                self.forward_by_stream(cx, membership, streams, client, &rumor);
            }
        }
    }

    /// Forwards a rumour to this node's clients, other than `except`. Does nothing unless the rumour is on channel 0.
    pub(in crate::broadcast) fn forward_to_clients(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        rumor: &Arc<Rumor>,
        except: Option<MemberId>,
    ) {
        if rumor.channel != Channel::BARE || self.overlay.clients.is_empty() {
            return;
        }
        if cx.fits_datagram(rumor.message_len()) {
            self.repeat_later(cx, rumor, Audience::AllBut(except));
            let rumor = Arc::clone(rumor);
            cx.intend(Intent::Plain { rumor, except, next: 0 });
            return;
        }
        let clients = self.overlay.clients.clone();
        for client in clients.into_iter().filter(|&client| Some(client) != except) {
            self.forward_by_stream(cx, membership, streams, client, rumor);
        }
    }

    fn repeat_later(&mut self, cx: &mut Context, rumor: &Arc<Rumor>, to: Audience) {
        if cx.params.gossip_interval.is_none() {
            // Without ticks there are no retransmissions.
            return;
        }
        let bytes_max = cx.params.rumor_queue_bytes_max;
        let dropped = self.overlay.proxies.repeats.add(Arc::clone(rumor), to, bytes_max);
        cx.stats.rumors_dropped += dropped as u64;
    }

    /// Retransmits to plain members at a tick. The proxies of a member together send each message as often as a member
    /// in mode `classic` would.
    pub(in crate::broadcast) fn repeat_to_clients(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
    ) {
        let proxies = u32::try_from(self.overlay.proxies.per_client()).unwrap_or(1);
        let times = self.rumor_limit(cx, membership);
        let repeats: Arc<[Repeat]> = self.overlay.proxies.repeats.next(times, proxies).into();
        if repeats.is_empty() {
            return;
        }
        for &to in &self.overlay.clients {
            cx.intend(Intent::Repeat { to, repeats: Arc::clone(&repeats), next: 0 });
        }
    }

    /// Writes as many messages as fit a datagram, and requeues the rest.
    pub(in crate::broadcast) fn compose_repeats(
        &self,
        cx: &mut Context,
        membership: &Membership,
        to: MemberId,
        repeats: Arc<[Repeat]>,
        mut next: usize,
        buf: &mut [u8],
    ) -> Option<Output> {
        cx.datagram.begin(Cause::Tick);
        let is_plain = |record: &&Record| record.state.is_live() && !record.takes_envelopes();
        let record = membership.table().get(to).filter(is_plain)?;
        let (addr, now) = (record.addr.socket_addr(), cx.now);
        let mut writer = cx.writer(buf, record.checksum());
        while let Some(Repeat { rumor, to: audience, .. }) = repeats.get(next) {
            if audience.has(to) {
                let written = writer.part(|out| rumor.encode(Form::Bare, now, out));
                if written.is_err() && writer.parts() > 0 {
                    break;
                }
                // Enabling encryption shrinks the room in a datagram. Skip a message that no longer fits, so that it
                // does not block the rest.
                if cx.expect_fit(written).is_some() {
                    cx.datagram.add_copy(rumor.key);
                }
            }
            next += 1;
        }
        let sent = cx.finish(addr, &mut writer);
        if sent.is_some() && next < repeats.len() {
            cx.outbox.push_front(Intent::Repeat { to, repeats, next });
        }
        sent
    }

    /// Sends a plain member a message that exceeds a datagram, over a stream. If too many streams are open, the member
    /// misses the message, as if it were unreachable.
    fn forward_by_stream(
        &self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        client: MemberId,
        rumor: &Rumor,
    ) {
        let sent = streams.send_reliably(cx, membership.table(), client, &rumor.payload);
        cx.stats.rumors_dropped += u64::from(sent.is_err());
    }
}
