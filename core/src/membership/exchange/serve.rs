//! Answers the pings and push/pull requests that peers send over streams.

use core::net::SocketAddr;

use super::StateExchange;
use super::lists::state_form_of;
use crate::context::Context;
use crate::identity::StreamId;
use crate::membership::Membership;
use crate::membership::push_pull::versions_agree;
use crate::streams::Streams;
use crate::wire::encoded;
use crate::wire::message::{Ack, Ping};
use crate::wire::stream::{PushPull, StreamError};

/// The error text that a peer receives if its merge is refused.
const REFUSAL: &str = "the merge was refused";

impl Membership {
    pub(crate) fn serve_ping(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        ping: &Ping<'_>,
    ) -> Result<(), StreamError> {
        if !self.me.is_pinged_by(ping) || self.has_yielded_name(cx) {
            cx.stats.pings_for_others += 1;
            streams.close(cx, id);
            return Ok(());
        }
        if self.leaving.has_begun() && *ping.source.node == *self.me.name.as_bytes() {
            // A new node with our name is checking whether the name is in use. We are leaving, so stay silent.
            streams.close(cx, id);
            return Ok(());
        }
        if self.name_claim.is_arbitration_ping(ping.seq) {
            // This is our own ping, sent to find a node with our name. The address in question is therefore ours.
            self.confirm_name(cx);
            streams.close(cx, id);
            return Ok(());
        }
        if *ping.source.node == *self.me.name.as_bytes()
            && let Some(rival) = ping.source.node_addr()
        {
            self.contest_name(cx, streams, rival.socket_addr());
        }
        let ack = Ack { seq: ping.seq, ..Ack::default() };
        streams.write_answer(cx, id, encoded(|bytes| ack.encode(bytes)))
    }

    /// Returns the address of the peer that has sent `list` from `source`, if this node is still alone.
    pub(crate) fn find_first_peer(
        &self,
        cx: &Context,
        source: SocketAddr,
        list: &PushPull<'_>,
    ) -> Option<SocketAddr> {
        if self.table.live() > 1 || !versions_agree(&self.table, list.nodes()) {
            return None;
        }
        // A peer that is not joining lists this node already, and its source shows the network on which it does.
        if !list.join {
            return Some(source);
        }
        // A list does not mark its sender. If no member has the source's address, we take the first record, which is
        // the sender's own in Rumormill's lists.
        self.live_addrs(cx, list)
            .filter_map(|(is_ours, addr)| (!is_ours).then_some(addr))
            .filter(|addr| cx.params.allows(addr.ip()))
            .min_by_key(|addr| addr.ip() != source.ip())
    }

    pub(crate) fn answer_with_ours(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        exchange: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        let tombstones = self.contradicted_tombstones(exchange);
        let half = self.push_pull(cx, exchange.join, state_form_of(exchange), &tombstones);
        streams.write_answer(cx, id, half)
    }

    /// Sends our half after the application has approved an exchange that a peer started.
    ///
    /// Fails if the peer has closed the stream meanwhile. That peer does not consider itself joined, and will retry.
    pub(crate) fn answer_approved_exchange(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
        list: &PushPull<'_>,
    ) -> Result<(), StreamError> {
        match exchange.waiting {
            Some(id) if streams.is_open(id) => self.answer_with_ours(cx, streams, id, list),
            Some(_) => Err(StreamError::UnknownStream),
            None => Ok(()),
        }
    }

    /// Tells the peer that the exchange is refused, if the peer is still waiting for our answer.
    pub(crate) fn refuse_exchange(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        exchange: StateExchange,
    ) {
        if let Some(id) = exchange.waiting.filter(|&id| streams.is_open(id)) {
            streams.send_refusal(cx, id, REFUSAL);
        }
    }
}
