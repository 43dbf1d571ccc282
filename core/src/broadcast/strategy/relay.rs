//! Relays that are chosen for each piece: the strategy of members that find their links themselves, while all members
//! with links support it. [`relay`](crate::broadcast::relay) has the mechanisms.
//!
//! Take A and B in Frankfurt, and C and D in Tokyo, as part of a cluster that is large enough to have regions.
//!
//! 1. A broadcasts 100 bytes. A sends one copy to C with the scope "all of Tokyo", and one to B. C acknowledges the
//!    receipt and sends a copy to D. After D's ack, C tells A that its scope is done.
//! 2. A's next broadcast enters Tokyo at D, which sends a copy to C. So both relay equally much.
//! 3. The third goes to C again, but C has died. A gets no ack, retransmits once, and then gives the scope to D. A
//!    passes C over until C answers a ping. D tries C in vain, and gives up once C is suspected.
//! 4. A broadcasts 200 kB, which are some 150 pieces. A cannot afford a copy of each piece for each region. So it sends
//!    most pieces only once, to nearby members in turn, with the scope "all". B then does for its pieces what A did in
//!    step 1. Every relay forwards a piece at once, long before it has the whole payload.
//! 5. D is cut off for ten seconds, and the others give up its copies. Afterwards a later piece, or an offer on a probe,
//!    shows D a gap in the numbers of A's broadcasts, and D requests them. If nobody has them any more, D reports
//!    [`RumorsMissed`](crate::EventKind::RumorsMissed).
//!
//! | if a copy gets no ack | then |
//! |---|---|
//! | and its recipient answers other copies | the copy is retransmitted, up to five times |
//! | and its recipient stays silent after one retransmission | the scope goes to another member in it |
//! | and no member of the scope answers | a member outside the scope is asked to try, once (a *detour*) |
//! | and the member is suspected, or has been silent for two seconds with no detour left | the copy is left to repair |

use alloc::sync::Arc;
use core::net::SocketAddr;

use crate::broadcast::Broadcast;
use crate::broadcast::gossip::{NewRumor, Route};
use crate::broadcast::overlay::ArrivalPath;
use crate::broadcast::relay::OtherMembers;
use crate::broadcast::rumor::{Arrival, Rumor};
use crate::context::Context;
use crate::identity::Channel;
use crate::membership::Membership;
use crate::output::Output;
use crate::streams::Streams;
use crate::wire::relay::{Piece, RelayControl};
use crate::wire::tags::Place;

impl Broadcast {
    /// Returns the members besides relays, if this node could start a broadcast on the relay route at all.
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

    /// Relays a piece. Returns the rumour if the piece completes a new one; the caller must then pass it to
    /// [`deliver_and_forward`](Self::deliver_and_forward).
    pub(crate) fn receive_piece(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        from: SocketAddr,
        piece: &Piece<'_>,
    ) -> Option<NewRumor> {
        self.reconcile_if_stale(cx, membership, streams);
        let Some(route) = &mut self.relay else {
            cx.stats.controls_refused += 1;
            return None;
        };
        let arrival = Arrival::numbered(&piece.data, None, from);
        let is_known = self.rumors.has_seen(arrival.key);
        let payload =
            route.on_piece(cx, membership.table(), from, piece, (arrival.key, is_known))?;
        let is_first =
            self.rumors.observe_in_either_form(cx.now, &Arrival { payload: &payload, ..arrival });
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
            // A proxy finds here what it must send again to plain members.
            self.rumors.cache_payload(cx.now, &rumor);
        }
        self.overlay.missing.remove(rumor.key.short());
        Some(NewRumor { rumor, from, route: Route::Relays(piece.position) })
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

    /// Writes the next datagram of the relay route. Without one, queues the event of the next relayed broadcast.
    #[inline]
    pub(crate) fn poll_relays(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        buf: &mut [u8],
    ) -> Option<Output> {
        let route = self.relay.as_mut()?;
        let limit = cx.params.packet_size_max();
        let output =
            route.poll_datagram(cx, membership.table(), &membership.me().name, &mut buf[..limit]);
        if output.is_none() && cx.events.len() == 0 {
            route.report_next(cx);
        }
        output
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
    ) {
        let Some(route) = &mut self.relay else { return };
        route.on_tick(cx, membership.table());
        // Members that do not relay understand no offers, so the overlay's digests offer them what was relayed.
        let off_tree = match route.other_members(membership.table()) {
            OtherMembers::None => return,
            // Gossip ticks bring members in mode `classic` nearly everything, so occasional digests suffice.
            OtherMembers::Unlinked => false,
            // A member that knows only trees has joined. It lacks all that was relayed shortly before, or is still
            // relayed by origins that have not heard of the member yet.
            OtherMembers::Linked => true,
        };
        for rumor in route.take_recent(cx.params.payload_cache_bytes_max) {
            self.rumors.cache_payload(cx.now, &rumor);
            self.overlay.track_broadcast(cx, &rumor, ArrivalPath { link: None, off_tree });
        }
    }

    /// Takes a step in the choice of this node's region. Returns the node's new place, which the caller must advertise.
    pub(crate) fn choose_place(&mut self, cx: &Context, membership: &Membership) -> Option<Place> {
        let me = membership.my_record();
        let takes_part = cx.params.relays() && me.relays() && !membership.leaving().has_begun();
        let route = self.relay.as_mut().filter(|_| takes_part)?;
        // A node without room for our tag cannot state a region.
        let place = Place::of(me.advert()?.capabilities);
        Some(route.choose_place(cx, membership.table(), place)).filter(|&new| new != place)
    }
}
