//! The entry points for *rumours*, which are the application's broadcasts: starting a rumour, and receiving one.
//!
//! A received rumour is deduplicated, delivered to the application, and passed to a forwarding strategy. Depending on
//! the mode, the strategy sends it along *links* to fixed neighbours, through relays, or to random members at the next
//! gossip ticks.
//!
//! A rumour normally travels in an *envelope*, our header with its origin and sequence number. A *bare* rumour is a
//! plain memberlist user message without that header.

use alloc::sync::Arc;
use core::net::SocketAddr;

use bytes::Bytes;

use super::Broadcast;
use super::overlay::ArrivalPath;
use super::relay::OtherMembers;
use super::rumor::{Arrival, BootKeys, Rumor, RumorId, RumorKey, Topic, content_key};
use super::rumors::{DELAY_MAX, SEQUENCE_BLOCK_BITS};
use super::strategy::Strategy;
use crate::context::Context;
use crate::errors::BroadcastError;
use crate::event::EventKind;
use crate::identity::Channel;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::scale::retransmit_limit;
use crate::streams::{Streams, user_message_max};
use crate::wire::envelope::Data;
use crate::wire::relay::Position;

/// A single payload may take at most the cache size divided by this.
const CACHE_SHARE: usize = 4;

/// Maximum cluster size at which links are updated from the member table before each rumour. Larger clusters update
/// them only at gossip ticks, because each update scans all members.
const RECONCILED_AT_ONCE_MAX: usize = 64;

/// A rumour that has arrived for the first time, and has been neither delivered nor forwarded yet.
#[derive(Debug)]
pub(crate) struct NewRumor {
    pub(crate) rumor: Arc<Rumor>,
    /// Address that sent the copy.
    pub(super) from: SocketAddr,
    pub(super) route: Route,
}

/// The route by which a rumour has arrived.
#[derive(Clone, Copy, Debug)]
pub(super) enum Route {
    /// In a single message: along a link, by gossip, or on request.
    Whole(ArrivalPath),
    /// In pieces from relays.
    Relays(Position),
}

impl Broadcast {
    /// Records a copy of a rumour. Returns the rumour if it is new; the caller must then pass it to
    /// [`deliver_and_forward`](Self::deliver_and_forward).
    pub(crate) fn receive_rumor(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        arrival: Arrival<'_>,
    ) -> Option<NewRumor> {
        self.reconcile_if_stale(cx, membership, streams);
        let path = self.overlay.arrival_path(&cx.params, &arrival);
        let first = if self.rumors.may_have_forgotten(cx.now, &arrival) {
            // Losing a very late rumour is better than delivering it twice, and starting its spread anew.
            self.overlay.missing.remove(arrival.key.short());
            false
        } else if cx.params.mode().has_envelopes {
            self.rumors.observe_in_either_form(cx.now, &arrival)
        } else {
            self.rumors.observe(cx.now, arrival.key)
        };
        if first {
            let rumor = self.copy_rumor(cx, membership, arrival)?;
            self.rumors.cache_payload(cx.now, &rumor);
            return Some(NewRumor { rumor, from: arrival.from, route: Route::Whole(path) });
        }
        cx.stats.rumor_duplicates += 1;
        self.overlay.on_duplicate(cx, arrival.key.short(), path);
        if path.link.is_none() && !path.off_tree {
            self.overlay.prune_one_sided_link(
                cx,
                membership.table(),
                arrival.key.short(),
                arrival.from,
            );
        }
        if !cx.params.drops_duplicates() {
            // The echo of an own rumour is queued as a foreign one, so that a leave does not wait for endless echoes.
            let cached = self.rumors.cached(arrival.key).map(|cached| match cached.is_own {
                true => Arc::new(Rumor { is_own: false, ..Rumor::clone(cached) }),
                false => Arc::clone(cached),
            });
            if let Some(rumor) = cached.or_else(|| self.copy_rumor(cx, membership, arrival)) {
                self.enqueue_rumor(cx, rumor, 0);
            }
        }
        None
    }

    /// Delivers a new rumour to the application, and forwards it.
    ///
    /// A rumour whose origin is this node's own name comes from an earlier boot, and is not delivered. It is still
    /// forwarded, because other members may depend on this node for it.
    pub(crate) fn deliver_and_forward(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        new: NewRumor,
    ) {
        let NewRumor { rumor, from: addr, route } = new;
        // `forward` treats a rumour from this node as newly started. A forged source address must not trigger that.
        let from = membership.table().find_addr(addr).filter(|&id| id != membership.me().id);
        let is_own = rumor.id.origin() == Some(&membership.me().name);
        if is_own {
            self.on_own_rumor(cx, membership, &rumor.id);
        } else {
            self.replays.on_arrival(cx, &rumor);
        }
        let mut path = match route {
            Route::Whole(path) => path,
            Route::Relays(position) => {
                match &mut self.relay {
                    Some(route) if is_own => route.accept_own(cx, position, &rumor),
                    Some(route) => {
                        route.accept(cx, position, Some((Arc::clone(&rumor).into(), addr)));
                    }
                    None => {}
                }
                return self.forward(cx, membership, streams, (Strategy::Relay, rumor), from);
            }
        };
        if !is_own {
            cx.stats.rumors_received += 1;
            cx.emit(EventKind::Rumor {
                id: rumor.id.clone(),
                channel: rumor.channel,
                hop: matches!(rumor.id, RumorId::Numbered { .. }).then_some(rumor.hop),
                via: addr,
                payload: rumor.payload.clone(),
            });
        }
        if cx.params.has_overlay() {
            self.overlay.check_partition(cx, membership.table(), addr, path, &rumor.id);
            // A member without links gossips at random, so its copy must not change a tree.
            let sender = from.and_then(|id| membership.table().get(id));
            path.off_tree |= path.link.is_none() && sender.is_some_and(Record::is_unlinked);
            self.overlay.track_broadcast(cx, &rumor, path);
        } else {
            // This node has no trees, but another member may have announced the id. Stop waiting for the payload.
            self.overlay.missing.remove(rumor.key.short());
        }
        self.forward(cx, membership, streams, (Strategy::of_node(&cx.params), rumor), from);
    }

    /// Handles a rumour from an earlier boot of this node. If that boot used the same epoch, this node skips ahead in
    /// its sequence numbers, so that its new rumours are not mistaken for duplicates.
    fn on_own_rumor(&mut self, cx: &mut Context, membership: &Membership, id: &RumorId) {
        cx.stats.own_rumors_ignored += 1;
        cx.stats.rumor_duplicates += 1;
        if let RumorId::Numbered { epoch, sequence, .. } = *id
            && epoch == membership.me().epoch
            && self.rumors.skip_block_of(sequence)
        {
            cx.report_reused_epoch(epoch);
        }
    }

    /// Updates the links from the member table, so that a member that has just joined does not miss the next rumour.
    ///
    /// A large cluster leaves this to the next gossip tick, unless ticks are disabled.
    pub(super) fn reconcile_if_stale(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
    ) {
        let is_small = membership.table().live() <= RECONCILED_AT_ONCE_MAX;
        let is_behind =
            is_small && self.overlay.reconciled_version != Some(membership.table().version());
        if is_behind || cx.params.gossip_interval.is_none() {
            self.reconcile(cx, membership, streams);
        }
    }

    fn copy_rumor(
        &self,
        cx: &Context,
        membership: &Membership,
        arrival: Arrival<'_>,
    ) -> Option<Arc<Rumor>> {
        let known = |origin: &[u8]| {
            membership.table().find(origin).and_then(|id| membership.table().name_of(id))
        };
        arrival.to_rumor(cx.now, known).map(Arc::new)
    }

    pub(crate) fn start_rumor(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        streams: &mut Streams,
        channel: Channel,
        key: Option<u64>,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        let has_envelopes = cx.params.mode().has_envelopes;
        if !has_envelopes && channel != Channel::BARE {
            return Err(BroadcastError::ChannelInThesisMode);
        }
        if channel != Channel::BARE && !self.has_envelope_peer(membership) {
            return Err(BroadcastError::NotUnderstood);
        }
        if let Some(route) = &mut self.relay {
            route.reconcile(cx, membership);
        }
        let (len, max) = (payload.len(), self.rumor_payload_max(cx, membership));
        if len > max {
            return Err(BroadcastError::TooLarge { len, max });
        }
        self.reconcile_if_stale(cx, membership, streams);
        if let Some(earlier) = membership.me().earlier_incarnation {
            // An earlier boot may have used the same epoch, and thus the same rumour ids. Every boot refutes a higher
            // incarnation than the previous boot did. The incarnation therefore selects an unused block of sequence
            // numbers.
            self.rumors.skip_block_of(u64::from(earlier.0) << SEQUENCE_BLOCK_BITS);
        }
        let id = match has_envelopes {
            true => self.rumors.next_id(&membership.me().name, membership.me().epoch),
            false => RumorId::of_content(payload),
        };
        let topic = key.map(|key| Topic { channel, key });
        if let Some(topic) = topic {
            let repeated = self.overlay.proxies.repeats.drop_topic(topic);
            let unsent = self
                .relay
                .as_mut()
                .map_or(0, |route| route.retain_waiting(|rumor| rumor.topic != Some(topic)));
            cx.stats.rumors_replaced += (self.rumors.drop_topic(topic) + repeated + unsent) as u64;
        }
        let rumor = Arc::new(Rumor {
            topic,
            key: id.key(),
            id: id.clone(),
            channel,
            payload: Bytes::copy_from_slice(payload),
            hop: 0,
            age_ms: 0,
            received_at: cx.now,
            is_own: true,
            tree: self.overlay.trees.own().filter(|_| cx.params.finds_links()),
        });
        cx.stats.rumors_started += 1;
        let strategy = self.origin_strategy(cx, membership);
        match (strategy, &id) {
            (Strategy::Relay, &RumorId::Numbered { ref origin, epoch, sequence }) => self
                .rumors
                .observe_run(cx.now, BootKeys::new(origin.as_bytes(), epoch), sequence..=sequence),
            _ => self.rumors.observe(cx.now, rumor.key),
        };
        if channel == Channel::BARE {
            // A plain memberlist member may send this payload back without the envelope. Treat that as a duplicate.
            self.rumors.observe(cx.now, content_key(payload));
        }
        if strategy != Strategy::Relay || channel == Channel::BARE {
            self.rumors.cache_payload(cx.now, &rumor);
        }
        if strategy != Strategy::Relay && cx.params.has_overlay() {
            self.overlay.track_broadcast(cx, &rumor, ArrivalPath::default());
        }
        self.enter_window(cx, membership, strategy, &rumor);
        self.forward(cx, membership, streams, (strategy, rumor), Some(membership.me().id));
        Ok(id)
    }

    /// Returns the strategy for the rumours that this node starts.
    pub(crate) fn origin_strategy(&self, cx: &Context, membership: &Membership) -> Strategy {
        match self.members_besides_relays(cx, membership) {
            Some(OtherMembers::None | OtherMembers::Unlinked) => Strategy::Relay,
            Some(OtherMembers::Linked) | None => Strategy::of_node(&cx.params),
        }
    }

    /// Returns whether all live Rumormill members relay, including this node.
    pub(crate) fn do_all_relay(&self, cx: &Context, membership: &Membership) -> bool {
        self.members_besides_relays(cx, membership) == Some(OtherMembers::None)
    }

    /// Returns whether at least one other live member understands our envelope, or this node is alone.
    fn has_envelope_peer(&self, membership: &Membership) -> bool {
        let takes = |(id, record): (MemberId, &Record)| {
            id != membership.me().id && record.state.is_live() && record.takes_envelopes()
        };
        membership.table().live() < 2 || membership.table().iter().any(takes)
    }

    /// Returns the maximum payload length in bytes that can be delivered to all current members.
    pub(crate) fn rumor_payload_max(&self, cx: &Context, membership: &Membership) -> usize {
        let header = match cx.params.mode().has_envelopes {
            true => Data::overhead(membership.me().name.as_bytes().len()),
            false => 0,
        };
        let datagram = cx.datagram_room(header);
        if !cx.params.has_trees() {
            return datagram;
        }
        // With trees, members fetch larger payloads over TCP, so a payload must fit the sender's cache.
        let cached = cx.params.payload_cache_bytes_max / CACHE_SHARE;
        let fetched = datagram.max(cached.min(user_message_max(cx) - header));
        let all_relay = self.do_all_relay(cx, membership);
        self.relay
            .as_ref()
            .filter(|_| all_relay)
            .map_or(fetched, |route| fetched.max(route.payload_max()))
    }

    pub(super) fn enqueue_rumor(&mut self, cx: &mut Context, rumor: Arc<Rumor>, transmits: u32) {
        self.rumors.schedule_stranded_check(cx.now, &cx.params);
        cx.stats.rumors_dropped += self.rumors.enqueue(rumor, transmits) as u64;
    }

    /// Queues a rumour that was just sent `transmits` times, so that ticks repeat it only after one gossip interval.
    pub(super) fn enqueue_rumor_later(
        &mut self,
        cx: &mut Context,
        rumor: Arc<Rumor>,
        transmits: u32,
    ) {
        self.rumors.schedule_stranded_check(cx.now, &cx.params);
        let delay = cx.params.gossip_interval.unwrap_or(DELAY_MAX);
        cx.stats.rumors_dropped += self.rumors.delay(cx.now + delay, rumor, transmits) as u64;
    }

    /// Drops expired rumours from the queue while there is nobody to send them to. They would otherwise stay forever,
    /// because the queue normally drops rumours only while filling a datagram.
    pub(crate) fn expire_stranded_rumors(&mut self, cx: &mut Context, membership: &Membership) {
        let keep = cx.params.payload_cache_for;
        if !self.has_recipients(cx, membership) {
            cx.stats.rumors_dropped += self.rumors.expire(cx.now, keep) as u64;
        }
        self.rumors.stranded_at = (self.rumors.waiting() > 0).then(|| cx.now + keep);
    }

    /// Returns whether gossip ticks or probes currently have a recipient for queued rumours.
    pub(super) fn has_recipients(&self, cx: &Context, membership: &Membership) -> bool {
        // With trees, neighbours get rumours at once. The queue then serves only the members that have no links.
        if membership.table().live() < 2
            || cx.params.has_trees() && self.overlay.unlinked.is_empty()
        {
            return false;
        }
        let rides = cx.params.rumor_piggyback && cx.params.probe_interval.is_some();
        let linked = cx.params.has_trees()
            || !cx.params.mode().follows_links
            || !self.overlay.links.live(membership.table(), membership.me().id).is_empty();
        rides || (cx.params.gossip_interval.is_some() && linked)
    }

    /// Returns the number of times that each rumour is sent. It grows with the cluster size, as in memberlist.
    pub(super) fn rumor_limit(&self, cx: &Context, membership: &Membership) -> u32 {
        retransmit_limit(cx.params.rumor_retransmit_mult, membership.table().live())
    }

    /// Cancels the remaining transmissions of a rumour. Returns `false` if none were pending.
    pub(crate) fn withdraw(&mut self, cx: &mut Context, id: &RumorId) -> bool {
        let is_repeated = self.overlay.proxies.repeats.withdraw(id.key());
        let key = id.key();
        let is_unsent = self
            .relay
            .as_mut()
            .is_some_and(|route| route.retain_waiting(|rumor| rumor.key != key) > 0);
        let withdrawn = self.rumors.withdraw(key) || is_repeated || is_unsent;
        cx.stats.rumors_replaced += u64::from(withdrawn);
        withdrawn
    }

    /// Returns whether a rumour waits to be sent again.
    pub(crate) fn is_waiting(&self, key: RumorKey) -> bool {
        self.rumors.is_waiting(key)
            || self.overlay.proxies.repeats.has(key)
            || self.relay.as_ref().is_some_and(|route| route.is_waiting(key))
    }

    /// Returns whether any rumour waits for the next gossip tick.
    pub(crate) fn has_queued_rumors(&self) -> bool {
        !self.rumors.queue.is_empty()
    }
}
