//! Push/pulls that carry only the difference between two member tables (`docs/reference/protocol.md#differences`).
//!
//! Suppose that A probes B, and B's ack carries a *digest* (a hash of B's table) that differs from A's own:
//!
//! 1. A opens a stream to B. It sends its own record and an *inventory*, which is a short fingerprint of each live
//!    member in A's table.
//! 2. B answers with the records that are missing from the inventory or differ from it.
//! 3. If the inventory shows that A knows something that B does not, B picks A as the partner of its next exchange.
//!
//! Request and answer are merged like any other member list, so the same checks apply.

use alloc::vec::Vec;
use core::net::SocketAddr;

use hashbrown::HashTable;

use crate::context::Context;
use crate::hash::mix;
use crate::identity::StreamId;
use crate::membership::Membership;
use crate::membership::anti_entropy::Partner;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::{MemberId, MemberState};
use crate::membership::table::Record;
use crate::streams::{ExchangePurpose, Role, Streams, UserState};
use crate::wire::difference::{Fingerprint, Inventory, TableDigest};
use crate::wire::stream::{PushPull, StreamError};
use crate::wire::{encoded, sections};

impl Membership {
    /// Returns whether this node asks a member for differences, and sends it digests.
    pub(crate) fn exchanges_differences_with(&self, cx: &Context, record: &Record) -> bool {
        record.takes_differences() && cx.params.exchanges_differences()
    }

    /// Compares our table with the digest that came with the ack of one of our probes.
    ///
    /// Digests in other datagrams are ignored. An ack is hard to forge, because it must echo the sequence number.
    pub(crate) fn on_table_digest(&mut self, member: MemberId, digest: TableDigest) {
        let differs = digest != self.table.summary().digest;
        self.anti_entropy.partner = differs.then_some(Partner { member, digest: Some(digest) });
    }

    /// Asks a member for the difference, if an exchange is due.
    pub(crate) fn run_anti_entropy(&mut self, cx: &mut Context, streams: &mut Streams) {
        let is_member = !self.leaving.has_begun() && !self.name_claim.is_lost();
        if !self.anti_entropy.is_due(cx.now) || !cx.params.exchanges_differences() || !is_member {
            return;
        }
        let me = self.me.id;
        let is_fit = |id, record: &Record| {
            id != me && record.state == MemberState::Alive && record.takes_differences()
        };
        let member = match self.anti_entropy.partner.take() {
            // Gossip has made the tables equal in the meantime.
            Some(partner) if partner.digest == Some(self.table.summary().digest) => return,
            Some(Partner { member, .. }) => Some(member),
            None => {
                let (all, rng) = (self.table.order(), &mut cx.rngs.push_pull);
                sample(1, all, &self.table, Sampling::Exhaustive, rng, is_fit).first().copied()
            }
        };
        self.anti_entropy.on_started(cx.now, cx.params.usual_probe_interval());
        let record = member.and_then(|id| self.table.get(id).filter(|record| is_fit(id, record)));
        if let Some(addr) = record.map(|record| record.addr.socket_addr()) {
            let role =
                Role::PushPull { purpose: ExchangePurpose::Difference, sent: UserState::Nothing };
            streams.dial(cx, addr, role, Vec::new());
        }
    }

    /// Composes the request for a difference.
    pub(super) fn difference_request(&mut self, cx: &mut Context, form: UserState) -> Vec<u8> {
        let salt = cx.rngs.push_pull.next_u64();
        let live = self.table.iter().filter(|(_, record)| record.state.is_live());
        let fingerprints = live.map(|(_, record)| record.fingerprint(salt));
        let inventory =
            encoded(|bytes| Inventory::put(bytes, salt, self.table.live(), fingerprints));
        self.compose_half(cx, false, &[self.me.id], &inventory, form)
    }

    /// Answers a request for a difference. Returns whether the peer knows something that this node does not.
    pub(crate) fn answer_difference(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        request: &PushPull<'_>,
        inventory: Inventory<'_>,
    ) -> Result<bool, StreamError> {
        let (members, has_news) = self.compare(cx, inventory, self.find_initiator(request));
        let form = if has_state(request) { UserState::Sections } else { UserState::Nothing };
        let half = self.compose_half(cx, false, &members, &[], form);
        streams.write_answer(cx, id, half)?;
        Ok(has_news)
    }

    /// Returns whether the request for a difference is to be merged.
    pub(crate) fn should_merge_difference(&self, cx: &Context, request: &PushPull<'_>) -> bool {
        // A name conflict makes two tables differ permanently. To avoid reporting it at every exchange, we merge a
        // conflicting record only in periodic exchanges, which are those that carry application state.
        has_state(request)
            || !request.nodes().next().is_some_and(|node| self.is_conflicting(cx, &node))
    }

    /// Completes a request for a difference. A peer that `has_news` becomes the partner of the next exchange.
    pub(crate) fn on_difference_served(
        &mut self,
        cx: &mut Context,
        peer: SocketAddr,
        request: &PushPull<'_>,
        has_news: bool,
    ) {
        cx.stats.differences_served += 1;
        cx.stats.push_pulls_served += u64::from(has_state(request));
        // A peer must not direct our requests at another host.
        let is_peer = |&id: &MemberId| {
            let record = self.table.get(id);
            record.is_some_and(|record| record.addr.socket_addr().ip() == peer.ip().to_canonical())
        };
        if let Some(member) = self.find_initiator(request).filter(|id| has_news && is_peer(id)) {
            self.anti_entropy.partner = Some(Partner { member, digest: None });
        }
    }

    fn find_initiator(&self, request: &PushPull<'_>) -> Option<MemberId> {
        self.table.find(&request.nodes().next()?.alive.node)
    }

    /// Compares a peer's inventory with our table.
    ///
    /// Returns the members to list in the answer, and whether the peer has a record that we lack. The answer always
    /// lists this node and the initiator. From its own record, the initiator learns whether we know it by its name,
    /// and whether we suspect it.
    fn compare(
        &self,
        cx: &mut Context,
        inventory: Inventory<'_>,
        initiator: Option<MemberId>,
    ) -> (Vec<MemberId>, bool) {
        let fingerprints = inventory.fingerprints().take(cx.params.members_max);
        // The peer chooses the keys of this hash table. A secret in the hash prevents hash flooding.
        let secret = cx.rngs.push_pull.next_u64();
        let position = |name_key: u32| mix(secret ^ u64::from(name_key));
        let mut theirs = HashTable::<Fingerprint>::with_capacity(fingerprints.len());
        for new in fingerprints {
            let is_same = |old: &Fingerprint| old.name_key == new.name_key;
            theirs.entry(position(new.name_key), is_same, |old| position(old.name_key)).insert(new);
        }
        let (mut members, mut known) = (Vec::new(), 0);
        for (id, record) in self.table.iter() {
            let key = record.name_key;
            let stated = theirs.find(position(key), |stated| stated.name_key == key);
            let is_same =
                stated.is_some_and(|stated| *stated == record.fingerprint(inventory.salt));
            known += usize::from(is_same);
            let differs = if record.state.is_live() { !is_same } else { stated.is_some() };
            if differs || id == self.me.id || Some(id) == initiator {
                members.push(id);
            }
        }
        (members, known < theirs.len())
    }
}

/// Returns whether the request for a difference carries the application's state, as periodic exchanges do.
fn has_state(request: &PushPull<'_>) -> bool {
    request.user_state.starts_with(&sections::MAGIC)
}
