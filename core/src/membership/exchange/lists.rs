//! Composes and merges the messages of a push/pull exchange (`docs/reference/protocol.md#exchange-of-state`).
//!
//! Each side sends one message, called its *half*, with a list of members and the application's state. A *whole list*
//! has all members, whereas a *difference* has only the records in which the two tables differ. Members that have long
//! been dead (*tombstones*) are listed only if the peer may need them.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{Side, StateExchange};
use crate::context::Context;
use crate::event::{EventKind, RemoteMember};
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
use crate::wire::{Full, META_LEN_MAX, Sink, encoded, sections};

/// Maximum number of a seed's suspects that are remembered for the application.
const UNKNOWN_SUSPECTS_MAX: usize = 16;

/// Maximum number of members that we suspect and notify because one difference lists them as dead.
///
/// After a partition, every difference lists the whole other side as dead.
const DIFFERENCE_ACCUSATIONS_MAX: usize = 2 * BULK_MIN;

/// Maximum number of suspects that we notify because one whole list has them as dead. The limit leaves an eighth of the
/// outbox for other datagrams.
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
        // When a join starts, neither side knows whether the other runs Rumormill, so it may withhold its application
        // state. Both know by now, so a second exchange can carry that state.
        let held_back = sent == UserState::Nothing && !self.channel_states.by_channel.is_empty();
        let peer_held_back = !their_state.starts_with(&sections::MAGIC);
        let has_more_state = record.takes_envelopes() && (held_back || peer_held_back);
        // If each node considered the other dead, both have just found out and refuted it. The second exchange carries
        // their refutations.
        let is_apart = !record.state.is_live();
        if has_more_state || is_apart {
            self.push_pull_with(cx, streams, member, ExchangePurpose::RestOfJoin);
        }
    }

    /// Opens a stream to find out which node owns this node's name. Returns `false` if no stream can be opened now.
    ///
    /// With `ping`, it sends a ping addressed to our own name, which only a node of that name answers. Without `ping`,
    /// it sends an empty push/pull to get the peer's member list. That list is searched for the name, but not merged.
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

    /// Returns our tombstones of members that the peer still lists as live, so that our answer can correct the peer.
    pub(super) fn contradicted_tombstones(&self, theirs: &PushPull<'_>) -> BTreeSet<MemberId> {
        let buried = |node: NodeState<'_>| {
            let id = self.table.find(&node.alive.node)?;
            let record = self.table.get(id)?;
            (record.is_tombstone() && node.alive.incarnation <= record.incarnation).then_some(id)
        };
        theirs.nodes().filter(|node| node.state.is_live()).filter_map(buried).collect()
    }

    /// Returns the tombstones to include in an exchange that this node starts.
    ///
    /// When a partition heals, each side may hold tombstones of the other side's members. All tombstones are then
    /// sent, so that those members can refute their deaths. Other exchanges include none.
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

    /// Composes a half with the whole member list, the given tombstones, and the application's state in this `form`.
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

    /// Composes a half that consists of `members`, the encoded `inventory` (which may be empty), and the application's
    /// state. The state is left out if it would make the message too long.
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
        // The peer would reject the oversized message, including the member list. Send the list alone.
        without_state(self, 0)
    }

    /// Writes the header and the records of a half. Omits our own record if we have lost our name to another node.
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
            // Go by our own purpose, not by the peer's `join` flag, so that a seed cannot bypass the approval.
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
                    self.note_unknown_suspects(cx, list);
                    self.seed_answered(cx, seed);
                }
            }
        }
    }

    /// Remembers the suspects in a seed's list that the merge has dropped, because only an alive statement adds a member.
    fn note_unknown_suspects(&mut self, cx: &Context, list: &PushPull<'_>) {
        let suspects = list.nodes().filter(|node| {
            node.state == WireState::SUSPECT
                && node.alive.meta.len() <= META_LEN_MAX
                && self.table.find(&node.alive.node).is_none()
        });
        let suspects = suspects.filter_map(|node| self.me.remote_member(&cx.params, &node));
        self.unknown_suspects = suspects.take(UNKNOWN_SUSPECTS_MAX).collect();
    }

    pub(crate) fn unknown_suspects(&self) -> &[RemoteMember] {
        &self.unknown_suspects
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
        // A name conflict makes two tables differ permanently. To avoid reporting it at every exchange, we merge a
        // conflicting record only in periodic exchanges, which are those that carry application state.
        let skips_conflicts = is_difference && list.user_state.is_empty();
        for node in list.nodes() {
            if skips_conflicts && node.state == WireState::ALIVE && self.is_conflicting(cx, &node) {
                continue;
            }
            let provenance = self.provenance(cx, exchange, &node);
            if provenance == Provenance::FirstHand {
                self.check_for_own_move(cx, &node);
            }
            if gives_notice && node.state == WireState::DEAD {
                self.merge_verdict(cx, streams, &node, provenance, is_difference, &mut accusations);
            } else {
                self.merge_member(cx, streams, &node, provenance);
            }
        }
    }

    /// Merges a record that the peer lists as dead.
    ///
    /// If we consider the member alive, it becomes a suspect. We notify the suspect directly, because an overloaded
    /// gossip queue may drop the suspect message. `accusations` is the number of notifications that are still allowed.
    ///
    /// A difference comes from a live member, so we trust it enough to shorten the suspicion. A whole list may come
    /// from a node that was partitioned from the cluster, so the suspicion keeps its normal timeout.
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
            // Skip the record. A later exchange will report the death again, unless the member has refuted it.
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

    /// Classifies a record in a peer's list. The record is first-hand if we started the exchange and the record
    /// describes the peer or this node.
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

/// Returns the format in which the initiator of an exchange can parse our application state.
///
/// The initiator understands per-channel sections if it sent sections itself. A joining node sends no state, so in
/// that case we check whether all members in its list run Rumormill.
pub(super) fn state_form_of(exchange: &PushPull<'_>) -> UserState {
    let takes_envelopes = |NodeState { alive, .. }: NodeState<'_>| {
        let versions = Versions::from_wire(&alive.vsn);
        versions.is_some_and(|versions| takes_envelopes(&alive.meta, versions))
    };
    let sectioned = exchange.user_state.starts_with(&sections::MAGIC)
        || (exchange.join && exchange.node_count() > 0 && exchange.nodes().all(takes_envelopes));
    if sectioned { UserState::Sections } else { UserState::Blob }
}
