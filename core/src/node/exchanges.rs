//! Drives a push/pull exchange of state (`docs/reference/protocol.md#exchange-of-state`).
//!
//! Each side of an exchange sends one message, called its *half*. The node passes the member list in the peer's half to
//! membership, and the user state to Serf and to the application. If the application wants to approve merges, the node
//! first holds the half back until the application has given its *verdict*.

use alloc::string::{String, ToString};
use core::net::SocketAddr;

use bytes::Bytes;

use super::Node;
use crate::event::{EventKind, StreamFailure};
use crate::identity::{AskId, StreamId};
use crate::membership::approvals::{ASK_TIMEOUT, Verdict};
use crate::membership::exchange::StateExchange;
use crate::membership::push_pull::versions_agree;
use crate::streams::type_of;
use crate::wire::difference::Inventory;
use crate::wire::message::Refusal;
use crate::wire::stream::{PushPull, StreamError, StreamMessage};

/// Maximum length of a refusal's text that is kept, in bytes.
const REFUSAL_LEN_MAX: usize = 256;

impl Node {
    /// Handles the answer in an exchange that we started. Returns the exchange if it must wait for a verdict.
    pub(super) fn on_answer(
        &mut self,
        id: StreamId,
        exchange: StateExchange,
        message: StreamMessage<'_>,
    ) -> Result<Option<StateExchange>, StreamError> {
        let failure = match message {
            StreamMessage::PushPull(list) => match self.merge_or_hold(exchange, &list) {
                Ok(held) => {
                    self.streams.close(&mut self.cx, id);
                    return Ok(held);
                }
                Err(error) => StreamFailure::Answer(error),
            },
            StreamMessage::Refusal(refusal) => StreamFailure::Refused(refusal_text(&refusal)),
            other => StreamFailure::Answer(StreamError::UnexpectedAnswer(type_of(&other).0)),
        };
        let error = match &failure {
            StreamFailure::Answer(error) => *error,
            _ => StreamError::Refused,
        };
        self.membership.fail_stream(&mut self.cx, &mut self.streams, id, failure);
        Err(error)
    }

    /// Handles the request in an exchange that a peer started. Returns the exchange if it must wait for a verdict.
    pub(super) fn serve_push_pull(
        &mut self,
        id: StreamId,
        peer: SocketAddr,
        mut exchange: PushPull<'_>,
    ) -> Result<Option<StateExchange>, StreamError> {
        // A request with an inventory asks only for the records that differ, and needs no approval. Never treat a join
        // that way, or the peer could bypass the application's verdict.
        match Inventory::split(if exchange.join { &[] } else { exchange.user_state }) {
            Ok((None, _)) => {}
            Ok((Some(inventory), state)) => {
                exchange.user_state = state;
                return self.serve_difference(id, peer, &exchange, inventory).map(|()| None);
            }
            Err(error) => {
                self.streams.refuse(&mut self.cx, id, error.into());
                return Err(error.into());
            }
        }
        let ours = StateExchange::requested(peer, id);
        if self.membership.must_ask(&self.cx, ours, &exchange)
            && versions_agree(self.membership.table(), exchange.nodes())
        {
            // Withhold our half until the verdict. memberlist answers before it asks its delegate, so a peer that it
            // refuses still gets the member list and believes that it has joined.
            self.streams.await_verdict(&self.cx, id, ASK_TIMEOUT);
            return Ok(Some(ours));
        }
        // As in memberlist, we answer before we merge, and even if the merge then fails. The initiator makes its own
        // decision about merging our half.
        self.membership.answer_with_ours(&mut self.cx, &mut self.streams, id, &exchange)?;
        let merged = self.finish_exchange(StateExchange::served(peer), &exchange);
        merged.inspect_err(|_| self.cx.stats.streams_failed += 1)?;
        Ok(None)
    }

    fn serve_difference(
        &mut self,
        id: StreamId,
        peer: SocketAddr,
        request: &PushPull<'_>,
        inventory: Inventory<'_>,
    ) -> Result<(), StreamError> {
        let has_news = self.membership.answer_difference(
            &mut self.cx,
            &mut self.streams,
            id,
            request,
            inventory,
        )?;
        if self.membership.should_merge_difference(&self.cx, request) {
            self.merge(StateExchange::served(peer), request)
                .inspect_err(|_| self.cx.stats.streams_failed += 1)?;
        }
        self.membership.on_difference_served(&mut self.cx, peer, request, has_news);
        Ok(())
    }

    /// Merges a peer's half. If the application must approve the merge first, returns the exchange instead.
    fn merge_or_hold(
        &mut self,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) -> Result<Option<StateExchange>, StreamError> {
        if !self.membership.must_ask(&self.cx, exchange, list) {
            self.finish_exchange(exchange, list)?;
            return Ok(None);
        }
        // Do not ask the application about a list that cannot be merged anyway.
        self.membership.check_versions(&mut self.cx, list)?;
        Ok(Some(exchange))
    }

    /// Applies a peer's half of an exchange atomically, and runs the follow-up actions.
    fn finish_exchange(
        &mut self,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        self.merge(exchange, list)?;
        self.membership.on_exchange_merged(&mut self.cx, &mut self.streams, exchange, list);
        if exchange.seed().is_some() {
            self.broadcast_join_intent();
        }
        self.membership.follow_up_exchange(
            &mut self.cx,
            &mut self.streams,
            exchange,
            list.user_state,
        );
        Ok(())
    }

    /// Applies a peer's half of an exchange, all or nothing.
    fn merge(&mut self, exchange: StateExchange, list: &PushPull<'_>) -> Result<(), StreamError> {
        let states = self.membership.merge_list(&mut self.cx, &mut self.streams, exchange, list)?;
        // Serf's state may require a reply, which is sent only to members. So the members had to be merged first.
        self.on_serf_message(list.user_state);
        for (channel, bytes) in states {
            let bytes = Bytes::copy_from_slice(bytes);
            let (from, join) = (exchange.peer, list.join);
            self.cx.emit(EventKind::PeerState { from, channel, bytes, join });
        }
        Ok(())
    }

    /// Applies a verdict of the application. Returns `false` if the request is no longer pending.
    pub(super) fn on_verdict(&mut self, id: AskId, verdict: Verdict) -> bool {
        if self.membership.settle_join(&mut self.cx, &mut self.streams, id, verdict) {
            return true;
        }
        let Some((exchange, inbox)) = self.membership.take_pending_merge(&mut self.streams, id)
        else {
            return false;
        };
        if let Some(StreamMessage::PushPull(list)) = inbox.message() {
            self.settle_merge(exchange, &list, verdict);
        }
        true
    }

    fn settle_merge(&mut self, exchange: StateExchange, list: &PushPull<'_>, verdict: Verdict) {
        let failure = match verdict {
            Verdict::Accept => {
                let answered = self.membership.answer_approved_exchange(
                    &mut self.cx,
                    &mut self.streams,
                    exchange,
                    list,
                );
                match answered.and_then(|()| self.finish_exchange(exchange, list)) {
                    Ok(()) => return,
                    Err(error) => StreamFailure::Answer(error),
                }
            }
            Verdict::Refuse => {
                self.cx.stats.merges_refused += 1;
                self.membership.refuse_exchange(&mut self.cx, &mut self.streams, exchange);
                StreamFailure::Vetoed
            }
        };
        if let Some(seed) = exchange.seed() {
            self.membership.seed_failed(&mut self.cx, seed, failure);
        }
    }

    /// Refuses the joins and merges that the application has not approved in time, and continues takeovers of names.
    pub(super) fn run_approvals(&mut self) {
        for id in self.membership.overdue_asks(&self.cx) {
            self.cx.stats.asks_expired += 1;
            self.on_verdict(id, Verdict::Refuse);
        }
        self.membership.run_moves(&mut self.cx, &mut self.streams);
        self.membership.run_takeovers(&mut self.cx, &mut self.streams);
    }
}

/// Returns a peer's reason for a refusal, truncated and escaped for printing.
fn refusal_text(refusal: &Refusal<'_>) -> String {
    let cut = refusal.error.len().min(REFUSAL_LEN_MAX);
    refusal.error[..cut].escape_ascii().to_string()
}
