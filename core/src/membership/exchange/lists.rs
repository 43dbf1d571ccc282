//! This node's half of an exchange, and the merge of a peer's half (`docs/reference/protocol.md#exchange-of-state`).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{Side, StateExchange};
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::{Channel, SeqNo};
use crate::membership::Membership;
use crate::membership::anti_entropy::BULK_MIN;
use crate::membership::member::MemberId;
use crate::membership::plausibility::Provenance;
use crate::membership::push_pull::versions_agree;
use crate::membership::table::Record;
use crate::membership::updates::alive_of;
use crate::outbox::{DATAGRAMS_MAX, Intent};
use crate::streams::{ExchangePurpose, Role, Streams, UserState, stream_room};
use crate::time::Instant;
use crate::wire::message::{NodeAddr, NodeState, PushPullHeader, Versions, WireState};
use crate::wire::stream::{PushPull, StreamError, USER_STATE_MAX};
use crate::wire::tags::takes_envelopes;
use crate::wire::{Full, Sink, encoded, sections};

/// Maximum number of members that are told of a suspicion because of one difference. After a partition, differences
/// accuse whole sides again and again.
const DIFFERENCE_ACCUSATIONS_MAX: usize = 2 * BULK_MIN;

/// Maximum number of members that are told of a suspicion because of one whole list; leaves room in the outbox.
const LIST_ACCUSATIONS_MAX: usize = DATAGRAMS_MAX * 7 / 8;

impl Membership {
    /// Starts a second exchange after a join or the healing of a partition, if the first could not carry everything.
    pub(crate) fn follow_up_exchange(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        their_state: &[u8],
    ) {
        let Side::Us { purpose: ExchangePurpose::Join { .. } | ExchangePurpose::Heal, sent } =
            exchange.side
        else {
            return;
        };
        let Some(member) = self.table.find_addr(exchange.peer) else { return };
        let Some(record) = self.table.get(member) else { return };
        // A join starts with an unknown peer. State that either side withheld for that reason is exchanged now that
        // both know each other.
        let held_back = sent == UserState::Nothing && !self.channel_states.by_channel.is_empty();
        let peer_held_back = !their_state.starts_with(&sections::MAGIC);
        let has_more_state = record.takes_envelopes() && (held_back || peer_held_back);
        // Two nodes that considered each other dead learned that in this exchange and have refuted it. The next
        // exchange carries the refutations.
        let is_apart = !record.state.is_live();
        if has_more_state || is_apart {
            self.push_pull_with(cx, streams, member, ExchangePurpose::RestOfJoin);
        }
    }

    /// Checks an address for this node's name. With a `ping`, only a node of the same name answers. Without, the list
    /// of members there is requested, only to find the name: no list is sent, and nothing of the answer is applied.
    /// Returns `false` if no stream can be opened now.
    pub(in crate::membership) fn query_name_owner(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        addr: SocketAddr,
        ping: Option<SeqNo>,
        until: Instant,
    ) -> bool {
        let nothing = PushPullHeader { nodes: 0, user_state_len: 0, join: false };
        let request = encoded(|bytes| match ping {
            Some(seq) => self.me.ping(self.my_record(), seq).encode(bytes),
            None => nothing.encode(bytes),
        });
        let request = cx.frame_request(request);
        let is_allowed = cx.params.allows(addr.ip());
        if !is_allowed || streams.check_buffers(cx, Role::NameQuery, request.len()).is_err() {
            return false;
        }
        let stream = streams.dial(cx, addr, Role::NameQuery, request);
        stream.inspect(|&id| streams.set_deadline(id, until)).is_some()
    }

    // ── State ───────────────────────────────────────────────────────────────────────────────────

    pub(super) fn state_form_for(&self, member: Option<MemberId>) -> UserState {
        match member.and_then(|id| self.table.get(id)) {
            Some(record) if record.is_tombstone() => UserState::Nothing,
            Some(record) if record.takes_envelopes() => UserState::Sections,
            Some(_) => UserState::Blob,
            None => UserState::Nothing,
        }
    }

    /// Returns the tombstones that a peer's half contradicts, to be reported to the peer.
    pub(super) fn contradicted_tombstones(&self, theirs: &PushPull<'_>) -> BTreeSet<MemberId> {
        let buried = |node: NodeState<'_>| {
            let id = self.table.find(&node.alive.node)?;
            let record = self.table.get(id)?;
            (record.is_tombstone() && node.alive.incarnation <= record.incarnation).then_some(id)
        };
        theirs.nodes().filter(|node| node.state.is_live()).filter_map(buried).collect()
    }

    /// Returns the tombstones that the initiator of an exchange sends: all if two parts of a cluster may hold
    /// tombstones of each other, otherwise none.
    pub(super) fn tombstones_for(&self, purpose: ExchangePurpose) -> BTreeSet<MemberId> {
        match purpose {
            ExchangePurpose::Heal | ExchangePurpose::RestOfJoin => {
                self.table.tombstones().collect()
            }
            ExchangePurpose::Join { .. }
            | ExchangePurpose::AntiEntropy
            | ExchangePurpose::Difference => BTreeSet::new(),
        }
    }

    /// Composes one half of an exchange: the members, and the application's state if a peer takes both.
    pub(super) fn push_pull(
        &mut self,
        cx: &mut Context,
        join: bool,
        form: UserState,
        tombstones: &BTreeSet<MemberId>,
    ) -> Vec<u8> {
        let is_listed =
            |(id, record): &(MemberId, &Record)| !record.is_tombstone() || tombstones.contains(id);
        let members: Vec<_> = self.table.iter().filter(is_listed).map(|(id, _)| id).collect();
        self.compose_half(cx, join, &members, &[], form)
    }

    /// Composes a half with these members, and an encoded inventory or nothing before the application's state.
    pub(super) fn compose_half(
        &mut self,
        cx: &mut Context,
        join: bool,
        members: &[MemberId],
        inventory: &[u8],
        form: UserState,
    ) -> Vec<u8> {
        let state = self.user_state(form);
        let without_state = |node: &Self, state_len: usize| {
            encoded(|bytes| {
                node.put_members(bytes, join, inventory.len() + state_len, members)?;
                bytes.put(inventory)
            })
        };
        let mut half = without_state(self, state.len());
        let room = stream_room(cx).saturating_sub(half.len());
        let room = room.min((USER_STATE_MAX as usize).saturating_sub(inventory.len()));
        if state.len() <= room {
            half.extend_from_slice(&state);
            return half;
        }
        cx.stats.channel_states_unsent += 1;
        if !core::mem::replace(&mut self.channel_states.is_oversize_reported, true) {
            cx.emit(EventKind::StateTooLong { len: state.len(), max: room });
        }
        // A peer would refuse the whole exchange for the state, and membership matters more.
        without_state(self, 0)
    }

    /// Writes the header and the records of a half; omits this node if its name belongs to another.
    fn put_members(
        &self,
        bytes: &mut Vec<u8>,
        join: bool,
        state_len: usize,
        members: &[MemberId],
    ) -> Result<(), Full> {
        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        let omitted = self.name_claim.is_lost().then_some(self.me.id);
        let members = members.iter().filter(|&&id| Some(id) != omitted);
        let mut records = members.filter_map(|&id| self.table.get(id));
        let nodes = count(records.clone().count());
        PushPullHeader { nodes, user_state_len: count(state_len), join }.encode(bytes)?;
        records.try_for_each(|record| {
            NodeState { alive: alive_of(record), state: record.state.to_wire() }.encode(bytes)
        })
    }

    fn user_state(&self, form: UserState) -> Vec<u8> {
        let states = &self.channel_states.by_channel;
        match form {
            UserState::Nothing => Vec::new(),
            UserState::Blob => states.get(&Channel::BARE).map_or(Vec::new(), |blob| blob.to_vec()),
            UserState::Sections => {
                let all = states.iter().map(|(&channel, bytes)| (channel, &**bytes));
                encoded(|bytes| sections::put(bytes, all))
            }
        }
    }

    /// Returns whether the application is asked before a peer's half is applied.
    pub(crate) fn must_ask(
        &self,
        cx: &Context,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) -> bool {
        let joins = match exchange.side {
            Side::Peer => list.join,
            // A seed cannot choose whether our application is asked.
            Side::Us { purpose, .. } => {
                matches!(purpose, ExchangePurpose::Join { .. } | ExchangePurpose::Heal)
            }
        };
        cx.params.ask_merges && joins
    }

    /// Completes an exchange whose half has been merged: counts it, checks this node's name, and reports a seed.
    pub(crate) fn on_exchange_merged(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) {
        match exchange.side {
            Side::Peer => {
                cx.stats.push_pulls_served += 1;
                self.check_own_name_in_request(cx, streams, list);
            }
            Side::Us { purpose: ExchangePurpose::Difference, sent } => {
                cx.stats.differences_pulled += 1;
                cx.stats.push_pulls_completed += u64::from(sent != UserState::Nothing);
                self.check_own_name_in_difference(cx, streams, exchange.peer, list);
            }
            Side::Us { purpose, .. } => {
                cx.stats.push_pulls_completed += 1;
                self.check_own_name_in_answer(
                    cx,
                    streams,
                    exchange.peer,
                    list,
                    exchange.seed().is_some(),
                );
                cx.stats.heals_answered += u64::from(purpose == ExchangePurpose::Heal);
                if let Some(seed) = exchange.seed() {
                    self.seeds.remove(seed);
                    self.seed_answered(cx, seed);
                }
            }
        }
    }

    pub(crate) fn check_versions(
        &self,
        cx: &mut Context,
        list: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        if versions_agree(&self.table, list.nodes()) {
            return Ok(());
        }
        cx.stats.push_pulls_incompatible += 1;
        Err(StreamError::IncompatibleVersions)
    }

    /// Applies the members in a peer's half, all or nothing. Returns the application's state in the half, by channel.
    pub(crate) fn merge_list<'a>(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        list: &PushPull<'a>,
    ) -> Result<Vec<(Channel, &'a [u8])>, StreamError> {
        self.check_versions(cx, list)?;
        let mut states = Vec::new();
        let sectioned = sections::read(list.user_state, |channel, bytes| {
            states.push((channel, bytes));
        })?;
        if sectioned.is_none() && !list.user_state.is_empty() {
            states.push((Channel::BARE, list.user_state));
        }
        self.begin_batch();
        self.merge_members(cx, streams, exchange, list);
        self.end_batch(cx);
        Ok(states)
    }

    fn merge_members(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) {
        let is_difference =
            matches!(exchange.side, Side::Us { purpose: ExchangePurpose::Difference, .. });
        let mut accusations =
            if is_difference { DIFFERENCE_ACCUSATIONS_MAX } else { LIST_ACCUSATIONS_MAX };
        let gives_notice = cx.params.exchanges_differences();
        // A conflict keeps tables different. Only periodic exchanges report it again and again.
        let skips_conflicts = is_difference && list.user_state.is_empty();
        for node in list.nodes() {
            if skips_conflicts && node.state == WireState::ALIVE && self.is_conflicting(cx, &node) {
                continue;
            }
            let provenance = self.provenance(cx, exchange, &node);
            if gives_notice && node.state == WireState::DEAD {
                self.merge_verdict(cx, streams, &node, provenance, is_difference, &mut accusations);
            } else {
                self.merge_member(cx, streams, &node, provenance);
            }
        }
    }

    /// Applies a record of a member that is dead in a peer's list. If it is alive here, it becomes a suspect and is
    /// told so directly, because gossip may shed the accusation. That uses up one of the `accusations`.
    ///
    /// The sender of a difference is a live member, so its verdict counts like all confirmations. The sender of a whole
    /// list may have been cut off.
    fn merge_verdict(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        node: &NodeState<'_>,
        provenance: Provenance,
        is_difference: bool,
        accusations: &mut usize,
    ) {
        let Some(id) = self.table.find(&node.alive.node) else { return };
        let was_suspect = self.table.is_suspect_at(id, node.alive.incarnation);
        if is_difference && *accusations == 0 && !was_suspect && id != self.me.id {
            // A later exchange brings the verdict again, or the refutation.
            return;
        }
        self.merge_member(cx, streams, node, provenance);
        if !self.table.is_suspect_at(id, node.alive.incarnation) {
            return;
        }
        if !was_suspect && *accusations > 0 {
            *accusations -= 1;
            cx.intend(Intent::Accuse { suspect: id });
        }
        if is_difference {
            self.shorten_suspicion(cx, id);
        }
    }

    /// Source of a member's record in a list.
    fn provenance(
        &self,
        cx: &Context,
        exchange: StateExchange,
        node: &NodeState<'_>,
    ) -> Provenance {
        let is_about_us = *node.alive.node == *self.me.name.as_bytes();
        let addr =
            NodeAddr::from_wire(&node.alive.addr, self.me.port_or_own(&cx.params, node.alive.port));
        let is_about_peer = addr.is_some_and(|addr| addr.socket_addr() == exchange.peer);
        match exchange.side {
            Side::Us { .. } if is_about_us || is_about_peer => Provenance::FirstHand,
            Side::Us { .. } | Side::Peer => Provenance::Hearsay(None),
        }
    }
}

/// Form in which the initiator of an exchange understands our state. The form follows from its own state, or, for a
/// joining node that did not know us, from the adverts of its listed members.
pub(super) fn state_form_of(exchange: &PushPull<'_>) -> UserState {
    let takes_envelopes = |NodeState { alive, .. }: NodeState<'_>| {
        let versions = Versions::from_wire(&alive.vsn);
        versions.is_some_and(|versions| takes_envelopes(&alive.meta, versions))
    };
    let sectioned = exchange.user_state.starts_with(&sections::MAGIC)
        || (exchange.join && exchange.node_count() > 0 && exchange.nodes().all(takes_envelopes));
    if sectioned { UserState::Sections } else { UserState::Blob }
}
