//! Answers Serf's queries, and relays the answers of other members (`docs/how-to/interop.md#with-serf`).
//!
//! An agent broadcasts a query, and each member answers that agent directly. The query may also request copies of each
//! answer through other members, in case the direct answer is lost. This node acknowledges queries, and answers those
//! that list or change encryption keys. The application decides on each key change.

use alloc::collections::{BTreeMap, VecDeque};
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use super::Serf;
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::AskId;
use crate::membership::Membership;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::{MemberId, MemberState};
use crate::outbox::Intent;
use crate::time::Instant;
use crate::wire::encoded;
use crate::wire::keyring::KeyError;
use crate::wire::serf_query::{Answer, KeyOrder, Query, Relay, put_key_answer};

/// Maximum number of answers sent per second, including copies and relayed answers.
///
/// One short query makes every member answer. Without a limit, forged queries could make the cluster flood one member.
const ANSWERS_PER_SECOND: u32 = 64;

/// Maximum number of relayed copies of an answer, whatever the query asks for.
const COPIES_MAX: usize = 5;

/// Upper bound on a query's timeout. Serf's own is 3.2 s for up to 9 members, and 3.2 s more for each factor of ten.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The first protocol version in which agents relay answers.
const RELAY_SINCE: u8 = 5;

/// Maximum number of key changes that wait for the application. A few suffice, since operators rotate keys step by
/// step.
const CHANGES_MAX: usize = 4;

/// Maximum number of remembered key changes, so that a late copy of a query does not repeat its change.
const KNOWN_MAX: usize = 64;

/// Maximum length in bytes of the reason for a failed key change: the answer must fit a datagram.
const REASON_LEN_MAX: usize = 256;

/// State of queries between Serf's agents and this node.
#[derive(Debug, Default)]
pub(super) struct Queries {
    changes: BTreeMap<AskId, PendingQuery>,
    known: VecDeque<(u64, u32)>,
    /// Start of the current one-second window, and the number of answers sent in it.
    sent: (Instant, u32),
}

/// Data needed to answer a query.
#[derive(Clone, Copy, Debug)]
struct PendingQuery {
    ltime: u64,
    id: u32,
    asker: SocketAddr,
    copies: usize,
    until: Instant,
}

impl Queries {
    /// Records a query about keys. Returns `false` if the same query has been seen before.
    fn is_new(&mut self, pending: &PendingQuery) -> bool {
        let id = (pending.ltime, pending.id);
        if self.known.contains(&id) {
            return false;
        }
        if self.known.len() >= KNOWN_MAX {
            self.known.pop_front();
        }
        self.known.push_back(id);
        true
    }

    /// Returns whether one more answer may be sent in this second.
    fn may_answer(&mut self, now: Instant) -> bool {
        let (since, sent) = &mut self.sent;
        if now.saturating_since(*since) >= Duration::from_secs(1) {
            (*since, *sent) = (now, 0);
        }
        *sent += 1;
        *sent <= ANSWERS_PER_SECOND
    }
}

impl Serf {
    /// Answers a user message that is a query.
    pub(crate) fn on_query(&mut self, cx: &mut Context, membership: &Membership, bytes: &[u8]) {
        let Ok(Some(query)) = Query::decode(bytes, membership.me().name.as_bytes()) else { return };
        if !query.is_for_us {
            return;
        }
        let pending = PendingQuery {
            ltime: query.ltime,
            id: query.id,
            asker: query.asker,
            copies: usize::from(query.relays).min(COPIES_MAX),
            until: cx.now + query.timeout.min(TIMEOUT_MAX),
        };
        if query.wants_ack {
            self.answer_query(cx, membership, pending, &[]);
        }
        if let Some(order) = query.key_order().transpose()
            && self.queries.is_new(&pending)
        {
            self.on_key_order(cx, membership, pending, order);
        }
    }

    fn on_key_order(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        pending: PendingQuery,
        order: Result<KeyOrder, KeyError>,
    ) {
        let now = cx.now;
        self.queries.changes.retain(|_, change| change.until > now);
        if !cx.packing.is_sealed(&cx.params) {
            // Without mandatory encryption, anybody could have sent the query, and could read keys in the answer.
            self.answer_key_query(
                cx,
                membership,
                pending,
                Err("this member sends or accepts plaintext"),
            );
            return;
        }
        match order {
            Ok(KeyOrder::List) => {
                let keys = Ok(Some(&cx.packing.keyring));
                let payload = encoded(|bytes| put_key_answer(bytes, keys));
                self.answer_query(cx, membership, pending, &payload);
            }
            Ok(KeyOrder::Change(_)) if self.queries.changes.len() >= CHANGES_MAX => {
                cx.stats.asks_dropped += 1;
                self.answer_key_query(
                    cx,
                    membership,
                    pending,
                    Err("too many changes are under way, try again"),
                );
            }
            Ok(KeyOrder::Change(change)) => {
                let ask = cx.take_ask_id();
                self.queries.changes.insert(ask, pending);
                cx.emit(EventKind::AskKeyChange { ask, from: pending.asker, change });
            }
            Err(error) => {
                self.answer_key_query(cx, membership, pending, Err(&alloc::format!("{error}")));
            }
        }
    }

    /// Answers a key change with its outcome. Returns `false` if the query has expired.
    pub(crate) fn on_key_outcome(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        ask: AskId,
        outcome: Result<(), &str>,
    ) -> bool {
        let Some(pending) = self.queries.changes.remove(&ask) else { return false };
        if pending.until <= cx.now {
            return false;
        }
        self.answer_key_query(cx, membership, pending, outcome);
        true
    }

    fn answer_key_query(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        pending: PendingQuery,
        outcome: Result<(), &str>,
    ) {
        let outcome = outcome.map(|()| None).map_err(|reason| {
            let ends = 0..=reason.len().min(REASON_LEN_MAX);
            &reason[..ends.rev().find(|&at| reason.is_char_boundary(at)).unwrap_or_default()]
        });
        self.answer_query(
            cx,
            membership,
            pending,
            &encoded(|bytes| put_key_answer(bytes, outcome)),
        );
    }

    /// Answers a query directly, and through relays if the query requests copies.
    fn answer_query(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        pending: PendingQuery,
        payload: &[u8],
    ) {
        let PendingQuery { ltime, id, asker, copies, .. } = pending;
        let answer = Answer { ltime, id, from: membership.me().name.as_bytes(), payload };
        let answer = encoded(|bytes| answer.encode(bytes));
        let Some(to) = self.send_answer(cx, membership, asker, &answer).filter(|_| copies > 0)
        else {
            return;
        };
        let Some(name) = membership.table().name_of(to) else { return };
        let relay = Relay { to: asker, answer: &answer };
        let relay = encoded(|bytes| relay.encode(bytes, name.as_bytes()));
        let me = membership.me().id;
        let relays = sample(
            copies,
            membership.table().order(),
            membership.table(),
            Sampling::Exhaustive,
            &mut cx.rngs.membership,
            |id, record| {
                let is_other = id != me && id != to && record.state == MemberState::Alive;
                // Choose only Serf agents. A Rumormill member relays only with `serf_intents`, which we cannot see.
                let passes_on = !record.takes_envelopes();
                is_other && passes_on && record.versions.protocol_max() >= RELAY_SINCE
            },
        );
        for relay_member in relays {
            self.send_bare(cx, relay_member, &relay);
        }
    }

    /// Relays an answer to the member that asked. Returns `false` if the message is not a relay request.
    pub(crate) fn relay_answer(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        bytes: &[u8],
    ) -> bool {
        if !cx.params.serf_intents {
            return false;
        }
        match Relay::decode(bytes) {
            Ok(None) => return false,
            Ok(Some(relay)) => drop(self.send_answer(cx, membership, relay.to, relay.answer)),
            Err(_) => cx.stats.query_answers_dropped += 1,
        }
        true
    }

    /// Sends an answer to `to` if a live member has that address, and returns the member.
    ///
    /// Other addresses are refused, because a forged query could direct the answers at any host.
    fn send_answer(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        to: SocketAddr,
        answer: &[u8],
    ) -> Option<MemberId> {
        let member = membership.table().find_addr(to).filter(|&id| id != membership.me().id);
        let is_live = |id: &MemberId| {
            membership.table().get(*id).is_some_and(|record| record.state.is_live())
        };
        let Some(member) = member.filter(is_live) else {
            cx.stats.query_answers_dropped += 1;
            return None;
        };
        self.send_bare(cx, member, answer).then_some(member)
    }

    fn send_bare(&mut self, cx: &mut Context, to: MemberId, message: &[u8]) -> bool {
        let message = Bytes::copy_from_slice(message);
        let sent = self.queries.may_answer(cx.now) && cx.intend(Intent::Direct { to, message });
        let count = if sent {
            &mut cx.stats.query_answers_sent
        } else {
            &mut cx.stats.query_answers_dropped
        };
        *count += 1;
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_key_changes_are_remembered() {
        let asker = SocketAddr::from(([10, 0, 0, 1], 1));
        let query = |id| PendingQuery { ltime: 1, id, asker, copies: 0, until: Instant::ZERO };
        let mut queries = Queries::default();
        assert!((0..=64).all(|id| queries.is_new(&query(id))));
        assert!((1..=64).all(|id| !queries.is_new(&query(id))));
        assert!(queries.is_new(&query(0)), "the oldest change is forgotten");
    }
}
