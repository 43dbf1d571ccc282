//! Requests of peers on streams that they opened.

use core::net::SocketAddr;

use super::exchange::state_form_of;
use super::open::Phase;
use super::{Side, StateExchange};
use crate::Node;
use crate::broadcast::rumor::Arrival;
use crate::event::Delivery;
use crate::identity::{Channel, StreamId};
use crate::membership::approvals::ASK_TIMEOUT;
use crate::membership::push_pull::versions_agree;
use crate::wire::difference::Inventory;
use crate::wire::encoded;
use crate::wire::message::{Ack, Ping};
use crate::wire::stream::{PushPull, StreamError, StreamMessage};
use crate::wire::user::UserMessage;

/// Answer to a refused peer.
const REFUSAL: &str = "the merge was refused";

impl Node {
    pub(crate) fn serve(
        &mut self,
        id: StreamId,
        peer: SocketAddr,
        message: StreamMessage<'_>,
    ) -> Result<Option<StateExchange>, StreamError> {
        match message {
            StreamMessage::Ping(ping) => self.serve_ping(id, &ping)?,
            StreamMessage::PushPull(exchange) => return self.serve_push_pull(id, peer, exchange),
            StreamMessage::User(bytes) => {
                self.on_reliable(peer, bytes);
                self.streams.close(&mut self.cx, id);
            }
            StreamMessage::Ack(_) | StreamMessage::Refusal(_) => {
                self.cx.stats.streams_failed += 1;
                self.streams.close(&mut self.cx, id);
            }
        }
        Ok(None)
    }

    fn serve_ping(&mut self, id: StreamId, ping: &Ping<'_>) -> Result<(), StreamError> {
        if !self.me.is_pinged_by(ping) {
            self.cx.stats.pings_for_others += 1;
            self.streams.close(&mut self.cx, id);
            return Ok(());
        }
        if self.leaving.has_begun() && *ping.source.node == *self.me.name.as_bytes() {
            // Our successor under this name asks whether we are still here.
            self.streams.close(&mut self.cx, id);
            return Ok(());
        }
        if self.name_claim.is_inquiry_ping(ping.seq) {
            // This node has connected to itself, at an address known for its name.
            self.confirm_name();
            self.streams.close(&mut self.cx, id);
            return Ok(());
        }
        let ack = Ack { seq: ping.seq, ..Ack::default() };
        self.write_answer(id, encoded(|bytes| ack.encode(bytes)))
    }

    fn serve_push_pull(
        &mut self,
        id: StreamId,
        peer: SocketAddr,
        mut exchange: PushPull<'_>,
    ) -> Result<Option<StateExchange>, StreamError> {
        // A join is never a difference, so that it cannot bypass the application's verdict.
        match Inventory::split(if exchange.join { &[] } else { exchange.user_state }) {
            Ok((None, _)) => {}
            Ok((Some(inventory), state)) => {
                exchange.user_state = state;
                return self.serve_difference(id, peer, &exchange, inventory).map(|()| None);
            }
            Err(error) => {
                self.refuse(id, error.into());
                return Err(error.into());
            }
        }
        let ours = StateExchange { peer, side: Side::Peer, waiting: Some(id) };
        if self.must_ask(ours, &exchange) && versions_agree(&self.table, exchange.nodes()) {
            self.await_verdict(id);
            return Ok(Some(ours));
        }
        // Our view is sent as it was before the peer's half was applied, even if that half is then refused: memberlist
        // does the same, and the initiator decides for itself.
        self.answer_with_ours(id, &exchange)?;
        let merged = self.finish_exchange(StateExchange::served(peer), &exchange);
        merged.inspect_err(|_| self.cx.stats.streams_failed += 1)?;
        Ok(None)
    }

    /// Delays our half until the verdict. memberlist's is sent before its delegate is asked, so that a refused peer has
    /// the list all the same, and believes that it joined.
    fn await_verdict(&mut self, id: StreamId) {
        let Some(stream) = self.streams.open.get_mut(&id) else { return };
        stream.phase = Phase::AwaitingVerdict;
        // The verdict comes before that, or counts as a refusal.
        stream.deadline = self.cx.now + ASK_TIMEOUT + self.cx.params.stream_timeout;
    }

    fn answer_with_ours(
        &mut self,
        id: StreamId,
        exchange: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        let tombstones = self.contradicted_tombstones(exchange);
        let half = self.push_pull(exchange.join, state_form_of(exchange), &tombstones);
        self.write_answer(id, half)
    }

    /// Applies an approved exchange: the peer gets our half, if still waiting. Otherwise the peer does not consider
    /// itself joined, and will come again.
    pub(crate) fn accept_exchange(
        &mut self,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        if let Some(id) = exchange.waiting {
            self.streams.open.get(&id).ok_or(StreamError::UnknownStream)?;
            self.answer_with_ours(id, list)?;
        }
        self.finish_exchange(exchange, list)
    }

    /// Tells the peer that the application, or this node in its place, refuses the exchange.
    pub(crate) fn refuse_exchange(&mut self, exchange: StateExchange) {
        if let Some(id) = exchange.waiting.filter(|id| self.streams.open.contains_key(id)) {
            self.send_refusal(id, REFUSAL);
        }
    }

    fn on_reliable(&mut self, peer: SocketAddr, bytes: &[u8]) {
        match UserMessage::decode(bytes) {
            Ok(UserMessage::Bare) => {
                self.deliver(peer, Channel::BARE, bytes, Delivery::Reliable);
            }
            Ok(UserMessage::Direct { channel, payload }) => {
                self.deliver(peer, channel, payload, Delivery::Reliable);
            }
            // We asked for this rumour, which is too large for a datagram.
            Ok(UserMessage::Rumor(data, tree)) => {
                self.on_rumor(Arrival::numbered(&data, tree, peer));
            }
            Ok(_) | Err(_) => self.cx.stats.envelopes_refused += 1,
        }
    }
}
