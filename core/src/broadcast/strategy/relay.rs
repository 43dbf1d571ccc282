//! The relay strategy, which chooses a new forwarding tree for each piece of a broadcast.
//!
//! It is used by members that discover their own links, as long as all members with links support it. This file
//! connects the node to the mechanisms in [`relay`](crate::broadcast::relay).
//!
//! A broadcast is cut into *pieces* that each fit a datagram, or on a fast path a train of up to 64 datagrams.
//! Each copy of a piece carries a *scope*, the set of
//! members to which the recipient must deliver it. Nearby members form a *region*. Suppose that a large cluster
//! includes A and B in Frankfurt, and C and D in Tokyo:
//!
//! 1. A broadcasts 100 bytes. A sends one copy to B, and one to C with the scope "all of Tokyo". C acknowledges the
//!    copy and forwards it to D. After D's ack, C tells A that its scope is done.
//! 2. A sends its next broadcast to D, which forwards it to C. In this way C and D share the load.
//! 3. The third broadcast goes to C again, but C has died. A gets no ack within about a round trip, and gives the scope
//!    to D. A avoids C as a relay until C answers a ping. D also fails to reach C, and tells A that it has skipped C.
//! 4. A broadcasts 200 kB, which is about 150 pieces. Sending each piece to each region would overload A's uplink. So A
//!    sends most pieces only once, to nearby members in turn, with the whole cluster as the scope. B then distributes
//!    its pieces as A did in step 1. Every relay forwards a piece at once, without waiting for the whole payload.
//! 5. D is unreachable for ten seconds, and the other members skip it. Afterwards, A tells D what it has missed, and D
//!    requests those broadcasts. If A no longer has them, D reports [`RumorsMissed`](crate::EventKind::RumorsMissed).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::broadcast::Broadcast;
use crate::broadcast::gossip::{NewRumor, Route};
use crate::broadcast::overlay::ArrivalPath;
use crate::broadcast::relay::{Bundle, OtherMembers, PieceSource};
use crate::broadcast::rumor::{Arrival, BootKeys, Rumor};
use crate::context::Context;
use crate::identity::Channel;
use crate::membership::Membership;
use crate::output::Output;
use crate::streams::Streams;
use crate::wire::bundle::{BundleEntry, Segment};
use crate::wire::envelope::Data;
use crate::wire::packet::PacketWriter;
use crate::wire::relay::{Piece, Position, RelayControl};
use crate::wire::tags::Place;

impl Broadcast {
    /// Returns which kind of non-relaying members the cluster has. Returns `None` if this node itself cannot relay.
    pub(in crate::broadcast) fn members_besides_relays(
        &self,
        cx: &Context,
        membership: &Membership,
    ) -> Option<OtherMembers> {
        let route = self
            .relay
            .as_ref()
            .filter(|_| cx.params.relays() && membership.my_record().relays())?;
        Some(route.other_members(membership.table()))
    }

    /// Starts a broadcast of this node on the relay route.
    pub(super) fn start_relayed(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        rumor: &Arc<Rumor>,
    ) {
        if let Some(route) = &mut self.relay {
            route.start(cx, membership.table(), Arc::clone(rumor));
        }
    }

    /// Counts a received piece or segment. A node without the relay route refuses both.
    pub(crate) const fn count_piece(&self, cx: &mut Context) {
        match self.relay {
            Some(_) => cx.stats.pieces_received += 1,
            None => cx.stats.controls_refused += 1,
        }
    }

    /// Stores a segment. Returns the encoded piece if the segment completes its train.
    pub(crate) fn receive_segment(
        &mut self,
        cx: &Context,
        from: SocketAddr,
        segment: &Segment<'_>,
    ) -> Option<Vec<u8>> {
        self.relay.as_mut()?.on_segment(cx.now, from, segment)
    }

    /// Relays a piece with several broadcasts, and normally queues them for delivery together. Returns those that the caller
    /// must pass to [`deliver_and_forward`](Self::deliver_and_forward) singly instead.
    pub(crate) fn receive_bundle(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        source: PieceSource<'_>,
        piece: &Piece<'_>,
    ) -> Vec<NewRumor> {
        self.reconcile_if_stale(cx, membership, streams);
        let (table, now) = (membership.table(), cx.now);
        let known_origin = |name: &[u8]| table.find(name).and_then(|id| table.name_of(id));
        let from = source.from;
        let first = Arrival::numbered(&piece.data, None, from);
        let head = Arrival { payload: &[], ..first }.to_rumor(now, known_origin);
        let Some((route, head)) = self.relay.as_mut().zip(head) else { return Vec::new() };
        let bundle = Bundle {
            head: Arc::new(Rumor { payload: source.keep_payload(piece), ..head }),
            count: piece.count,
        };
        let mut are_new = route.find_lacking(now, table, piece);
        let Data { origin, epoch, sequence, payload, .. } = piece.data;
        let boot = BootKeys::new(origin, epoch);
        let (has_bare, last_offset) =
            BundleEntry::read_all(payload).fold((false, 0), |(has_bare, _), entry| {
                (has_bare || entry.channel == Channel::BARE, entry.sequence_offset)
            });
        // Usually the broadcasts have consecutive numbers, and no other route has brought or announced any of them.
        let is_new_run = last_offset == piece.count - 1
            && !has_bare
            && !are_new.contains(&false)
            && self.overlay.missing.is_empty()
            && self.rumors.observe_run(now, boot, sequence..=sequence + u64::from(last_offset));
        if !is_new_run {
            let entries = BundleEntry::read_all(payload).zip(&mut are_new);
            for (BundleEntry { channel, sequence_offset, payload }, is_new) in
                entries.filter(|it| *it.1)
            {
                let key = boot.key(sequence + u64::from(sequence_offset));
                self.overlay.missing.remove(key.short());
                *is_new = self
                    .rumors
                    .observe_in_either_form(now, &Arrival { key, channel, payload, ..first });
            }
        }
        route.on_bundle(cx, table, source, piece, !are_new.contains(&true));
        // Replays are recorded singly, and so are the broadcasts that members outside the route may need.
        if !are_new.contains(&false)
            && !has_bare
            && self.overlay.unlinked.is_empty()
            && !self.replays.is_too_old(now, &bundle.head)
            && origin != membership.me().name.as_bytes()
        {
            route.accept(cx, piece.position, Some((bundle, from)));
            return Vec::new();
        }
        let mut new = Vec::new();
        for ((rumor, serial), is_new) in bundle.unpack(0).zip(piece.serials()).zip(are_new) {
            let position = Position { serial, ..piece.position };
            if !is_new {
                cx.stats.rumor_duplicates += 1;
                route.accept(cx, position, None);
                continue;
            }
            if rumor.channel == Channel::BARE {
                self.rumors.cache_payload(now, &rumor);
            }
            new.push(NewRumor { rumor, from, route: Route::Relays(position) });
        }
        new
    }

    pub(crate) fn rumors_ready(&self) -> usize {
        self.relay.as_ref().map_or(0, |route| route.rumors_ready())
    }

    /// Relays a piece. Returns the rumour if the piece completes a new one; the caller must then pass it to
    /// [`deliver_and_forward`](Self::deliver_and_forward).
    pub(crate) fn receive_piece(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        source: PieceSource<'_>,
        piece: &Piece<'_>,
    ) -> Option<NewRumor> {
        self.reconcile_if_stale(cx, membership, streams);
        let route = self.relay.as_mut()?;
        let arrival = Arrival::numbered(&piece.data, None, source.from);
        let Data { origin, epoch, sequence, .. } = piece.data;
        let boot = BootKeys::new(origin, epoch);
        let is_known = self.rumors.has_seen(boot, sequence);
        let payload =
            route.on_piece(cx, membership.table(), source, piece, (arrival.key, is_known))?;
        let is_first = if arrival.channel == Channel::BARE {
            self.rumors.observe_in_either_form(cx.now, &Arrival { payload: &payload, ..arrival })
        } else {
            self.rumors.observe_run(cx.now, boot, sequence..=sequence)
        };
        let empty = Arrival { payload: &[], ..arrival };
        let table = membership.table();
        let known_origin = |name: &[u8]| table.find(name).and_then(|id| table.name_of(id));
        let Some(rumor) = is_first.then(|| empty.to_rumor(cx.now, known_origin)).flatten() else {
            cx.stats.rumor_duplicates += 1;
            route.accept(cx, piece.position, None);
            return None;
        };
        let rumor = Arc::new(Rumor { payload, ..rumor });
        if rumor.channel == Channel::BARE {
            // If this node is a proxy for plain memberlist members, it retransmits to them from this cache.
            self.rumors.cache_payload(cx.now, &rumor);
        }
        self.overlay.missing.remove(rumor.key.short());
        Some(NewRumor { rumor, from: source.from, route: Route::Relays(piece.position) })
    }

    /// Handles a message of the relay route that carries no payload.
    pub(crate) fn on_relay_control(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        from: SocketAddr,
        message: RelayControl<'_>,
    ) {
        match &mut self.relay {
            Some(route) => route.on_control(cx, membership.table(), from, message),
            None => cx.stats.controls_refused += 1,
        }
    }

    /// Handles a message of the relay route that came over a stream.
    pub(crate) fn on_streamed_relay_control(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        message: RelayControl<'_>,
    ) {
        let handled = self
            .relay
            .as_mut()
            .and_then(|route| route.on_stream_control(cx, membership.table(), message));
        cx.stats.envelopes_refused += u64::from(handled.is_none());
    }

    /// Writes the next datagram of the relay route. If there is none, and the event queue is empty, emits the event for
    /// the next received broadcast.
    #[inline]
    pub(crate) fn poll_relays(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        buf: &mut [u8],
    ) -> Option<Output> {
        let route = self.relay.as_mut()?;

        let output = route.poll_datagram(cx, membership.table(), &membership.me().name, buf);
        if output.is_none() && cx.events.len() == 0 {
            route.report_next(cx);
        }
        output
    }

    /// Returns whether this node has recent broadcasts of the relay route to offer.
    pub(crate) fn has_offers(&self, cx: &Context) -> bool {
        self.relay.as_ref().is_some_and(|route| route.has_offers(cx))
    }

    /// Adds offers to a probe, so that the target can detect relayed broadcasts that it has missed.
    pub(crate) fn piggyback_offers(&mut self, cx: &Context, writer: &mut PacketWriter<'_>) {
        if let Some(route) = &mut self.relay {
            route.piggyback_offers(cx, writer);
        }
    }

    /// Handles the timeouts of the relay route.
    pub(crate) fn run_relays(&mut self, cx: &mut Context, membership: &Membership) {
        if let Some(route) = &mut self.relay {
            route.run_timers(cx, membership.table());
        }
    }

    /// Runs the relay route's work of a gossip tick.
    pub(in crate::broadcast) fn maintain_relays(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        let Some(route) = &mut self.relay else { return };
        route.on_tick(cx, membership.table());
        for (to, message) in route.take_stream_messages() {
            // A message for which no stream is free counts as lost. The origin repeats its heartbeats.
            let _ = streams.send_reliably(cx, membership.table(), to, &message);
        }
        // Members that do not relay cannot use the route's repair. Hand the relayed broadcasts to the overlay, whose
        // digests those members understand.
        let off_tree = match route.other_members(membership.table()) {
            OtherMembers::None => return,
            // Random gossip delivers nearly everything to members in mode `classic`, so routine digests suffice.
            OtherMembers::Unlinked => false,
            // A member that supports only trees has joined, so start an active repair. That member lacks the recently
            // relayed broadcasts, and those from origins that do not know of it yet.
            OtherMembers::Linked => true,
        };
        for rumor in route.take_recent(cx.params.payload_cache_bytes_max) {
            self.rumors.cache_payload(cx.now, &rumor);
            self.overlay.track_broadcast(cx, &rumor, ArrivalPath { link: None, off_tree });
        }
    }

    /// Advances the choice of this node's region. If the region or the node's role in it changes, returns the new
    /// place, which the caller must advertise.
    pub(crate) fn choose_place(&mut self, cx: &Context, membership: &Membership) -> Option<Place> {
        let me = membership.my_record();
        let takes_part = cx.params.relays() && me.relays() && !membership.leaving().has_begun();
        let route = self.relay.as_mut().filter(|_| takes_part)?;
        // The region is advertised in a tag in the node's metadata. If the tag did not fit, the region cannot change.
        let place = Place::of(me.advert()?.capabilities);
        Some(route.choose_place(cx, membership.table(), place)).filter(|&new| new != place)
    }
}
