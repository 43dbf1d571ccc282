//! Joins and merges that wait for the application's approval, and name takeovers that wait for a timeout.
//!
//! memberlist lets the application veto a new member (`AliveDelegate`) or a peer's member list (`MergeDelegate`) in a
//! synchronous callback. This node never calls the application. It emits an event instead, and keeps the peer's message
//! here until the application answers with a [`Verdict`]. Meanwhile the message is neither applied nor forwarded.
//!
//! A *takeover* is an alive message that claims the name of a dead or departed member for another address. It waits
//! here until the previous owner has had time to refute the report of its death or departure.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use super::Membership;
use super::claim::{Claim, OwnedClaim};
use super::exchange::StateExchange;
use super::local_node::LocalNode;
use super::statements::Approval;
use crate::context::Context;
use crate::event::EventKind;
use crate::hash::Keyed;
use crate::identity::{AskId, NodeName};
use crate::streams::Streams;
use crate::time::Instant;
use crate::wire::stream::{Inbox, StreamMessage};

/// Time within which the application must answer a request for approval. A missing answer counts as a refusal.
pub const ASK_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of newcomers that wait for a verdict. Each holds its name and meta, 1 KiB at most.
pub const ASKED_JOINS_MAX: usize = 1_024;

/// Maximum number of member lists from joining peers that wait for a verdict, as `(in total, per IP address)`.
///
/// The limits do not apply to lists that this node has fetched from its own seeds.
const PENDING_MERGES_MAX: (usize, usize) = (16, 4);

/// Maximum number of members listed in [`EventKind::AskMerge`].
pub const ASK_MEMBERS_MAX: usize = 1_024;

/// Time for which a refusal is remembered. Gossip repeats a newcomer's alive message many times, and the application
/// should not be asked again for each copy.
const REFUSED_FOR: Duration = Duration::from_secs(60);

/// Maximum number of remembered refusals; the oldest are forgotten first.
const REFUSALS_MAX: usize = 4_096;

/// Maximum number of delayed takeovers of names, and of moves that are being checked.
pub(super) const TAKEOVERS_MAX: usize = 64;

/// Answer of the application to a question of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// Admit the new member, or merge the peer's member list.
    Accept,
    /// Discard the message that announced the new member, or the peer's member list.
    Refuse,
}

/// A new member that awaits the application's verdict.
#[derive(Debug)]
struct PendingJoin {
    claim: OwnedClaim,
    fingerprint: u64,
    until: Instant,
}

/// A peer's member list that awaits the application's verdict.
#[derive(Debug)]
struct PendingMerge {
    exchange: StateExchange,
    inbox: Inbox,
    until: Instant,
}

/// A takeover of a name, delayed because the leave message may have been forged.
#[derive(Debug)]
struct DelayedTakeover {
    claim: OwnedClaim,
    until: Instant,
}

/// All pending approvals and delayed takeovers.
#[derive(Debug)]
pub(crate) struct Approvals {
    joins: BTreeMap<AskId, PendingJoin>,
    join_names: BTreeMap<NodeName, AskId>,
    merges: BTreeMap<AskId, PendingMerge>,
    takeovers: BTreeMap<NodeName, DelayedTakeover>,
    refused: BTreeMap<u64, Instant>,
    refused_order: VecDeque<u64>,
    fingerprints: Keyed,
}

impl Approvals {
    pub(crate) fn new(rng_seed: [u8; 32]) -> Self {
        Self {
            joins: BTreeMap::new(),
            join_names: BTreeMap::new(),
            merges: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            refused: BTreeMap::new(),
            refused_order: VecDeque::new(),
            fingerprints: Keyed::new(rng_seed, 2),
        }
    }

    /// Extends the deadlines after a pause of the local process, which also paused the application.
    pub(crate) fn postpone(&mut self, by: Duration) {
        for ask in self.joins.values_mut() {
            ask.until += by;
        }
        for ask in self.merges.values_mut() {
            ask.until += by;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.joins.is_empty() && self.merges.is_empty() && self.takeovers.is_empty() {
            return None;
        }
        // All joins have the same timeout, so the oldest request expires first.
        let joins = self.joins.values().next().map(|ask| ask.until);
        let merges = self.merges.values().map(|ask| ask.until);
        let takeovers = self.takeovers.values().map(|takeover| takeover.until);
        joins.into_iter().chain(merges).chain(takeovers).min()
    }

    /// Hashes a newcomer's alive message. The incarnation is left out, because it rises with every refutation.
    fn fingerprint(&self, claim: &Claim<'_>) -> u64 {
        let port = claim.addr.port.to_be_bytes();
        self.fingerprints.parts(&[claim.name, claim.addr.ip_bytes(), &port, claim.meta])
    }

    fn is_refused(&self, fingerprint: u64, now: Instant) -> bool {
        self.refused.get(&fingerprint).is_some_and(|&until| until > now)
    }

    fn remember_refusal(&mut self, fingerprint: u64, now: Instant) {
        if self.refused.insert(fingerprint, now + REFUSED_FOR).is_none() {
            self.refused_order.push_back(fingerprint);
        }
        if self.refused_order.len() > REFUSALS_MAX
            && let Some(oldest) = self.refused_order.pop_front()
        {
            self.refused.remove(&oldest);
        }
    }

    fn take_join(&mut self, id: AskId) -> Option<PendingJoin> {
        let ask = self.joins.remove(&id)?;
        self.join_names.remove(&ask.claim.name);
        Some(ask)
    }

    fn take_due_takeover(&mut self, now: Instant) -> Option<OwnedClaim> {
        let name = self.takeovers.iter().find(|(_, takeover)| takeover.until <= now)?.0.clone();
        self.takeovers.remove(&name).map(|takeover| takeover.claim)
    }

    fn has_room_for(&self, exchange: &StateExchange) -> bool {
        if exchange.seed().is_some() {
            return true;
        }
        let served = || self.merges.values().filter(|ask| ask.exchange.seed().is_none());
        let from_there = |ask: &&PendingMerge| ask.exchange.peer.ip() == exchange.peer.ip();
        let (all, per_ip) = PENDING_MERGES_MAX;
        served().count() < all && served().filter(from_there).count() < per_ip
    }

    /// Asks the application about a new member, unless a request is pending or was refused recently.
    pub(super) fn ask_join(&mut self, cx: &mut Context, claim: &Claim<'_>) {
        let fingerprint = self.fingerprint(claim);
        if self.is_refused(fingerprint, cx.now) {
            cx.stats.joins_refused += 1;
            return;
        }
        if let Some(id) = self.join_names.get(claim.name)
            && let Some(ask) = self.joins.get_mut(id)
        {
            if ask.fingerprint == fingerprint {
                ask.claim.incarnation = ask.claim.incarnation.max(claim.incarnation);
            }
            return;
        }
        if self.joins.len() >= ASKED_JOINS_MAX {
            cx.stats.asks_dropped += 1;
            return;
        }
        let Some(claim) = OwnedClaim::copy(claim) else { return };
        let ask = cx.take_ask_id();
        cx.emit(EventKind::AskJoin {
            ask,
            name: claim.name.clone(),
            addr: claim.addr.socket_addr(),
            meta: claim.meta.clone(),
        });
        self.join_names.insert(claim.name.clone(), ask);
        let until = cx.now + ASK_TIMEOUT;
        self.joins.insert(ask, PendingJoin { claim, fingerprint, until });
    }

    /// Asks the application about a peer's member list, and keeps the list meanwhile. `Err` if too many are pending.
    fn ask_merge(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        me: &LocalNode,
        exchange: StateExchange,
        inbox: Inbox,
    ) -> Result<(), StateExchange> {
        let Some(StreamMessage::PushPull(list)) = inbox.message() else { return Ok(()) };
        if !self.has_room_for(&exchange) {
            cx.stats.asks_dropped += 1;
            return Err(exchange);
        }
        let ask = cx.take_ask_id();
        let fact = EventKind::AskMerge {
            ask,
            peer: exchange.peer,
            seed: exchange.seed(),
            members: list
                .nodes()
                .filter_map(|it| me.remote_member(&cx.params, &it))
                .take(ASK_MEMBERS_MAX)
                .collect(),
            total: list.node_count(),
        };
        cx.emit(fact);
        streams.hold_bytes(inbox.len());
        // The peer gives up after the stream timeout, so a later verdict would be useless.
        let until = cx.now + cx.params.stream_timeout.min(ASK_TIMEOUT);
        self.merges.insert(ask, PendingMerge { exchange, inbox, until });
        Ok(())
    }

    /// Delays a takeover until the name's owner has had time to refute the leave message.
    pub(super) fn hold_takeover(&mut self, cx: &mut Context, claim: &Claim<'_>, until: Instant) {
        cx.stats.takeovers_held += 1;
        if let Some(takeover) = self.takeovers.get_mut(claim.name) {
            if claim.incarnation > takeover.claim.incarnation
                && let Some(claim) = OwnedClaim::copy(claim)
            {
                *takeover = DelayedTakeover { claim, until };
            }
            return;
        }
        if self.takeovers.len() < TAKEOVERS_MAX
            && let Some(claim) = OwnedClaim::copy(claim)
        {
            self.takeovers.insert(claim.name.clone(), DelayedTakeover { claim, until });
        }
    }

    /// Returns the claims of all delayed takeovers.
    pub(super) fn delayed_claims(&self) -> Vec<OwnedClaim> {
        self.takeovers.values().map(|takeover| takeover.claim.clone()).collect()
    }

    /// Drops the delayed takeover of a name that has moved.
    pub(super) fn cancel_takeover(&mut self, name: &[u8]) {
        self.takeovers.remove(name);
    }

    /// Returns the requests that have timed out.
    fn overdue(&self, now: Instant) -> Vec<AskId> {
        let joins = self.joins.iter().map(|(&id, ask)| (id, ask.until));
        let merges = self.merges.iter().map(|(&id, ask)| (id, ask.until));
        joins.chain(merges).filter(|&(_, until)| until <= now).map(|(id, _)| id).collect()
    }

    pub(crate) fn check(&self, held_bytes: usize) {
        assert_eq!(self.joins.len(), self.join_names.len(), "every asked newcomer has one name");
        assert!(self.joins.len() <= ASKED_JOINS_MAX, "the asked newcomers stay within their limit");
        assert!(self.takeovers.len() <= TAKEOVERS_MAX, "delayed takeovers stay within their limit");
        assert_eq!(self.refused.len(), self.refused_order.len(), "every refusal has its turn");
        let bytes: usize = self.merges.values().map(|ask| ask.inbox.len()).sum();
        assert_eq!(bytes, held_bytes, "the bytes of the lists are counted");
    }
}

impl Membership {
    /// Asks the application to approve a peer's member list. Refuses the exchange if too many lists are waiting.
    pub(crate) fn ask_merge(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        inbox: Inbox,
    ) {
        let asked = self.approvals.ask_merge(cx, streams, &self.me, exchange, inbox);
        if let Err(exchange) = asked {
            self.refuse_exchange(cx, streams, exchange);
        }
    }

    /// Applies the verdict on a newcomer. Returns `false` if no newcomer waits under this id.
    pub(crate) fn settle_join(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: AskId,
        verdict: Verdict,
    ) -> bool {
        let Some(ask) = self.approvals.take_join(id) else { return false };
        match verdict {
            // Apply the precedence rules again, because the member's record may have changed while we waited.
            Verdict::Accept => {
                self.apply_claim(cx, streams, &ask.claim.as_claim(), Approval::Given);
            }
            Verdict::Refuse => {
                cx.stats.joins_refused += 1;
                self.approvals.remember_refusal(ask.fingerprint, cx.now);
            }
        }
        true
    }

    /// Removes the exchange that waits for a verdict under this id, and returns it with the peer's message.
    pub(crate) fn take_pending_merge(
        &mut self,
        streams: &mut Streams,
        id: AskId,
    ) -> Option<(StateExchange, Inbox)> {
        let PendingMerge { exchange, inbox, .. } = self.approvals.merges.remove(&id)?;
        streams.release_bytes(inbox.len());
        Some((exchange, inbox))
    }

    /// Returns the questions to the application that have timed out.
    pub(crate) fn overdue_asks(&self, cx: &Context) -> Vec<AskId> {
        self.approvals.overdue(cx.now)
    }

    /// Applies the delayed takeovers that are due.
    pub(crate) fn run_takeovers(&mut self, cx: &mut Context, streams: &mut Streams) {
        while let Some(claim) = self.approvals.take_due_takeover(cx.now) {
            self.apply_claim(cx, streams, &claim.as_claim(), Approval::Needed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::sample_parts;

    #[test]
    fn the_oldest_refusal_is_evicted_at_the_limit() {
        let mut approvals = Approvals::new([7; 32]);
        for fingerprint in 0..=4_096 {
            approvals.remember_refusal(fingerprint, Instant::ZERO);
        }
        assert!((0..=4_096).filter(|&it| approvals.is_refused(it, Instant::ZERO)).eq(1..=4_096));
        approvals.check(0);
    }

    #[test]
    fn a_takeover_beyond_the_limit_is_dropped() {
        let (mut cx, Membership { table, mut approvals, .. }) = sample_parts(70);
        for (index, (_, record)) in table.iter().enumerate() {
            let claim = Claim {
                name: record.name.as_bytes(),
                addr: record.addr,
                incarnation: record.incarnation,
                meta: b"",
                versions: record.versions,
            };
            approvals.hold_takeover(&mut cx, &claim, Instant::ZERO);
            assert_eq!(approvals.takeovers.contains_key(claim.name), index < 64);
        }
        assert_eq!(approvals.delayed_claims().len(), 64);
    }
}
