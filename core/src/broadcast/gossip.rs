//! Handling of user messages: receiving, sending on, and the rumours of each gossip tick.

use alloc::sync::Arc;
use core::net::SocketAddr;

use bytes::Bytes;

use super::classic;
use super::links::LinkSet;
use super::overlay::{ArrivalPath, PullOnly};
use super::rumor::{Arrival, Rumor, RumorId, Topic, content_key};
use super::rumors::DELAY_MAX;
use crate::Node;
use crate::errors::{BroadcastError, SendError};
use crate::event::{Delivery, EventKind, Sender};
use crate::identity::{Channel, NodeName};
use crate::membership::detection::ring::Draw;
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::outbox::{Intent, Load};
use crate::scale::retransmit_limit;
use crate::wire::control::HUB_TREE;
use crate::wire::envelope::{Data, Envelope};
use crate::wire::message::MessageType;
use crate::wire::{encoded, serf};

/// A single payload may take at most the cache size divided by this.
const CACHE_SHARE: usize = 4;

/// Largest cluster in which links are reconciled with the member table before each rumour, not only at ticks. Each
/// reconciliation scans all members.
const RECONCILED_AT_ONCE_MAX: usize = 64;

impl Node {
    /// Handles a bare user message from a datagram.
    pub(crate) fn on_bare(&mut self, from: SocketAddr, bytes: &[u8]) {
        if self.is_bare_rumor(bytes) {
            return self.on_rumor(Arrival::bare(bytes, from));
        }
        self.on_serf_message(bytes);
        if !self.relay_answer(bytes) {
            self.deliver(from, Channel::BARE, bytes, Delivery::BestEffort);
        }
    }

    /// Returns whether a bare message in a datagram is a rumour.
    fn is_bare_rumor(&self, bytes: &[u8]) -> bool {
        let is_private = self.cx.params.serf_intents && serf::is_private(bytes);
        self.cx.params.spreads_bare() && !is_private
    }

    pub(crate) fn on_rumor(&mut self, mut arrival: Arrival<'_>) {
        self.reconcile_if_stale();
        if self.cx.params.has_overlay() && !self.cx.params.supports_hubs() {
            // This node has no children, so its links must carry the payload.
            arrival.tree = arrival.tree.filter(|&tree| tree != HUB_TREE);
        }
        // A forged source must not make this node send to all hubs, as the origin does.
        let from = self.table.find_addr(arrival.from).filter(|&id| id != self.me.id);
        let mut path = self.overlay.arrival_path(&self.cx.params, &arrival);
        let first = if self.cx.params.mode().has_envelopes {
            self.rumors.observe_in_either_form(self.cx.now, &arrival)
        } else {
            self.rumors.observe(self.cx.now, arrival.key)
        };
        if first {
            let Some(rumor) = self.copy_rumor(arrival) else { return };
            self.cx.stats.rumors_received += 1;
            self.rumors.cache_payload(self.cx.now, &rumor);
            if rumor.channel == Channel::BARE {
                self.on_serf_message(&rumor.payload);
            }
            self.cx.emit(EventKind::Rumor {
                id: rumor.id.clone(),
                channel: rumor.channel,
                hop: matches!(rumor.id, RumorId::Numbered { .. }).then_some(rumor.hop),
                from: arrival.from,
                payload: rumor.payload.clone(),
            });
            if self.cx.params.has_overlay() {
                self.overlay.check_partition(
                    &mut self.cx,
                    &self.table,
                    arrival.from,
                    path,
                    &rumor.id,
                );
                // A copy from random gossip says nothing about trees.
                let sender = from.and_then(|id| self.table.get(id));
                path.off_tree |= path.link.is_none() && sender.is_some_and(Record::is_unlinked);
                self.overlay.track_broadcast(&mut self.cx, &rumor, path);
            } else {
                // Members with links may have announced the id.
                self.overlay.missing.remove(rumor.key.short());
            }
            self.spread(rumor, from);
            return;
        }
        self.cx.stats.rumor_duplicates += 1;
        self.overlay.on_duplicate(&mut self.cx, arrival.key.short(), path);
        if !self.cx.params.drops_duplicates() {
            let cached = self.rumors.cached(arrival.key).map(Arc::clone);
            if let Some(rumor) = cached.or_else(|| self.copy_rumor(arrival)) {
                self.enqueue_rumor(rumor, 0);
            }
        }
    }

    /// Reconciles the links with the member table before a rumour is forwarded, unless the next tick suffices: a member
    /// that has just joined should not miss the rumour.
    fn reconcile_if_stale(&mut self) {
        let is_small = self.table.live() <= RECONCILED_AT_ONCE_MAX;
        let is_behind = is_small && self.overlay.reconciled_version != Some(self.table.version());
        if is_behind || self.cx.params.gossip_interval.is_none() {
            self.reconcile();
        }
    }

    fn copy_rumor(&self, arrival: Arrival<'_>) -> Option<Arc<Rumor>> {
        let known = |origin: &[u8]| self.table.find(origin).and_then(|id| self.table.name_of(id));
        arrival.to_rumor(self.cx.now, known).map(Arc::new)
    }

    pub(crate) fn start_rumor(
        &mut self,
        channel: Channel,
        key: Option<u64>,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        let has_envelopes = self.cx.params.mode().has_envelopes;
        if self.leaving.has_begun() {
            return Err(BroadcastError::Left);
        }
        if !has_envelopes && channel != Channel::BARE {
            return Err(BroadcastError::ChannelInThesisMode);
        }
        if channel != Channel::BARE && !self.has_envelope_peer() {
            return Err(BroadcastError::NotUnderstood);
        }
        let (len, max) = (payload.len(), self.rumor_payload_max());
        if len > max {
            return Err(BroadcastError::TooLarge { len, max });
        }
        self.reconcile_if_stale();
        let id = match has_envelopes {
            true => self.rumors.next_id(&self.me.name, self.me.epoch),
            false => RumorId::of_content(payload),
        };
        let topic = key.map(|key| Topic { channel, key });
        if let Some(topic) = topic {
            let repeated = self.overlay.proxies.repeats.drop_topic(topic);
            self.cx.stats.rumors_replaced += (self.rumors.drop_topic(topic) + repeated) as u64;
        }
        let rumor = Arc::new(Rumor {
            topic,
            key: id.key(),
            id: id.clone(),
            channel,
            payload: Bytes::copy_from_slice(payload),
            hop: 0,
            age_ms: 0,
            received_at: self.cx.now,
            tree: self.choose_tree(len),
        });
        self.cx.stats.rumors_started += 1;
        self.rumors.observe(self.cx.now, rumor.key);
        if channel == Channel::BARE {
            // A plain peer may send the same message back bare.
            self.rumors.observe(self.cx.now, content_key(payload));
        }
        self.rumors.cache_payload(self.cx.now, &rumor);
        if self.cx.params.has_overlay() {
            self.overlay.track_broadcast(&mut self.cx, &rumor, ArrivalPath::default());
        }
        self.spread(rumor, Some(self.me.id));
        Ok(id)
    }

    /// Returns the tree for a rumour of this node with a payload of `len` bytes; `None`: the tree of the node's name.
    fn choose_tree(&self, len: usize) -> Option<u8> {
        let header = Data::overhead(self.me.name.as_bytes().len());
        if self.sends_by_hubs() && len <= self.cx.datagram_room(header) {
            return Some(HUB_TREE);
        }
        self.overlay.trees.own().filter(|_| self.cx.params.finds_links())
    }

    /// Returns whether any other member understands our envelope; `true` also without other members.
    fn has_envelope_peer(&self) -> bool {
        let takes = |(id, record): (MemberId, &Record)| {
            id != self.me.id && record.state.is_live() && record.takes_envelopes()
        };
        self.table.live() < 2 || self.table.iter().any(takes)
    }

    /// Length of the largest payload that fits a datagram alone, with its headers.
    pub(crate) fn rumor_payload_max(&self) -> usize {
        let header = match self.cx.params.mode().has_envelopes {
            true => Data::overhead(self.me.name.as_bytes().len()),
            false => 0,
        };
        let datagram = self.cx.datagram_room(header);
        if !self.cx.params.has_trees() {
            return datagram;
        }
        // Larger payloads are fetched over streams, from the payload cache.
        let cached = self.cx.params.payload_cache_bytes_max / CACHE_SHARE;
        datagram.max(cached.min(self.user_message_max() - header))
    }

    /// Disseminates a rumour: at once along links, or with the next tick. `from` is the member that sent it here, or this
    /// node if it is the origin.
    fn spread(&mut self, rumor: Arc<Rumor>, from: Option<MemberId>) {
        if self.table.live() < 2 {
            // There is no other member. Later ones get the application's state by push/pull.
            return;
        }
        if self.cx.params.has_trees() {
            let fetched = self.is_pull_only(&rumor);
            if rumor.tree == Some(HUB_TREE) {
                self.spread_by_hubs(&rumor, from, fetched);
            } else {
                self.overlay.spread(&mut self.cx, &self.table, self.me.id, &rumor, fetched);
            }
            self.forward_to_clients(&rumor, from);
            self.send_to_unlinked(rumor);
            return;
        }
        if !self.cx.fits_datagram(rumor.message_len()) {
            // The rumour arrived in a larger datagram than this node sends, and would stay queued forever.
            self.cx.stats.rumors_dropped += 1;
            return;
        }
        self.forward_to_clients(&rumor, from);
        if !self.cx.params.has_overlay() || !self.cx.params.immediate {
            self.enqueue_rumor(rumor, 0);
            return;
        }
        self.rumors.schedule_stranded_check(self.cx.now, &self.cx.params);
        let to = self.live_links_except(from);
        if !to.is_empty() {
            self.cx.intend(Intent::Forward { rumor: Arc::clone(&rumor), to, off_tree: false });
        }
        let copies = to.len();
        let rest = self.cx.params.gossip_interval.unwrap_or(DELAY_MAX);
        self.cx.stats.rumors_dropped += self.rumors.delay(self.cx.now + rest, rumor, copies) as u64;
    }

    /// Sends a rumour to this node's children, or from its origin to all hubs, and announces its id along links.
    fn spread_by_hubs(&mut self, rumor: &Arc<Rumor>, from: Option<MemberId>, fetched: PullOnly) {
        let id = rumor.key.short();
        let off_tree = self.overlay.broadcasts.get(id).is_some_and(|broadcast| broadcast.off_tree);
        let to = self.hub_recipients(rumor, from);
        if !to.is_empty() && !fetched.0 {
            self.cx.intend(Intent::Fanout { rumor: Arc::clone(rumor), to, off_tree });
        }
        self.overlay.announce_hub_rumor(&mut self.cx, &self.table, self.me.id, id, fetched);
        if off_tree {
            self.request_attachment(true);
        }
    }

    /// Queues a rumour for members that use no links. If the rumour exceeds a datagram, such members could not forward
    /// it, so the origin sends each a copy.
    fn send_to_unlinked(&mut self, rumor: Arc<Rumor>) {
        if self.overlay.unlinked.is_empty() {
            return;
        }
        if self.cx.fits_datagram(rumor.message_len()) {
            let limit = self.rumor_limit();
            self.enqueue_rumor(rumor, limit - self.overlay.unlinked.share_of(limit));
        } else if rumor.hop == 0
            && let Some(message) = rumor.reliable_message(self.cx.now, true)
        {
            for member in self.overlay.unlinked.iter().collect::<Draw>() {
                let sent = self.send_reliably(member, &message);
                self.cx.stats.rumors_dropped += u64::from(sent.is_err());
            }
        }
    }

    /// The live links, without the link to `from`.
    fn live_links_except(&self, from: Option<MemberId>) -> LinkSet {
        let from = from.and_then(|id| self.table.get(id)).map(|record| record.addr.socket_addr());
        let from = from.and_then(|addr| self.overlay.links.find(addr));
        self.overlay.links.live(&self.table, self.me.id).without(from)
    }

    fn enqueue_rumor(&mut self, rumor: Arc<Rumor>, transmits: u32) {
        self.rumors.schedule_stranded_check(self.cx.now, &self.cx.params);
        self.cx.stats.rumors_dropped += self.rumors.enqueue(rumor, transmits) as u64;
    }

    /// Drops old rumours while there are no recipients: no tick would.
    pub(crate) fn expire_stranded_rumors(&mut self) {
        let keep = self.cx.params.payload_cache_for;
        if !self.has_recipients() {
            self.cx.stats.rumors_dropped += self.rumors.expire(self.cx.now, keep) as u64;
        }
        self.rumors.stranded_at = (self.rumors.waiting() > 0).then(|| self.cx.now + keep);
    }

    /// Returns whether any datagram that this node sends by itself could carry rumours.
    fn has_recipients(&self) -> bool {
        // With trees, rumours go along links at once, and wait only for members without links.
        if self.table.live() < 2 || self.cx.params.has_trees() && self.overlay.unlinked.is_empty() {
            return false;
        }
        let rides = self.cx.params.rumor_piggyback && self.cx.params.probe_interval.is_some();
        let linked = self.cx.params.has_trees()
            || !self.cx.params.mode().follows_links
            || !self.overlay.links.live(&self.table, self.me.id).is_empty();
        rides || (self.cx.params.gossip_interval.is_some() && linked)
    }

    /// Number of times that each rumour is sent, by the number of live members, as in memberlist.
    pub(crate) fn rumor_limit(&self) -> u32 {
        retransmit_limit(self.cx.params.rumor_retransmit_mult, self.table.live())
    }

    /// Runs a gossip tick: membership news goes to random members, rumours go where the mode says.
    pub(crate) fn gossip(&mut self) {
        let limit = self.rumor_limit();
        self.cx.stats.rumors_dropped += self.rumors.release_delayed(self.cx.now, limit) as u64;
        let follows_links = self.cx.params.mode().follows_links;
        let has_rumors = !self.rumors.queue.is_empty();
        let random = if follows_links { Load::Updates } else { Load::Both };
        if !self.updates.queue.is_empty() || (has_rumors && !follows_links) {
            let all = self.table.order();
            let targets = classic::targets(all, &self.table, self.me.id, &mut self.cx);
            self.gossip_to(targets, random);
        }
        if has_rumors && self.cx.params.has_trees() {
            let targets = self.overlay.unlinked.take(self.cx.params.gossip_fanout);
            self.gossip_to(targets, Load::Rumors);
        } else if has_rumors && follows_links {
            let linked = self.overlay.links.members(&self.table, self.me.id);
            let linked = linked.as_slice();
            let targets = classic::targets(linked, &self.table, self.me.id, &mut self.cx);
            self.gossip_to(targets, Load::Rumors);
        }
    }

    fn gossip_to(&mut self, targets: Draw, load: Load) {
        for to in targets {
            self.cx.intend(Intent::Gossip { to, load });
        }
    }

    pub(crate) fn send_message(
        &mut self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        delivery: Delivery,
    ) -> Result<(), SendError> {
        let (id, record) = self
            .table
            .find(to.as_bytes())
            .and_then(|id| self.table.get(id).map(|record| (id, record)))
            .filter(|(_, record)| record.state.is_live())
            .ok_or(SendError::UnknownMember)?;
        let enveloped = record.takes_envelopes();
        if !enveloped && channel != Channel::BARE {
            return Err(SendError::NotUnderstood);
        }
        let len = payload.len();
        let header = if enveloped { Envelope::DIRECT_OVERHEAD } else { 0 };
        let max = match delivery {
            Delivery::BestEffort => self.cx.datagram_room(header),
            Delivery::Reliable => self.user_message_max() - header,
        };
        if len > max {
            return Err(SendError::TooLarge { len, max });
        }
        let message = match enveloped {
            true => encoded(|bytes| Envelope::Direct { channel, payload }.encode(bytes)).into(),
            false => Bytes::copy_from_slice(payload),
        };
        match delivery {
            Delivery::BestEffort => {
                self.cx.intend(Intent::Direct { to: id, message });
                Ok(())
            }
            Delivery::Reliable => self.send_reliably(id, &message),
        }
    }

    /// Delivers a direct message to the application.
    pub(crate) fn deliver(
        &mut self,
        from: SocketAddr,
        channel: Channel,
        payload: &[u8],
        delivery: Delivery,
    ) {
        let payload = Bytes::copy_from_slice(payload);
        let sender = self.table.find_addr(from).and_then(|id| self.table.name_of(id));
        let from = sender.map_or(Sender::Addr(from), Sender::Member);
        self.cx.emit(EventKind::Message { from, channel, payload, delivery });
    }
}

/// Type byte of a user message in a datagram.
pub(crate) const USER_TYPE: u8 = MessageType::USER.0;
