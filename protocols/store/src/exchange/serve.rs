//! Answers the requests of a member that [fetches](super::fetch) from this node.
//!
//! A reply is a batch of writes, a page of the ledger, or a list of current writes. Each of them can fill a slow link
//! for seconds, so the same two rules apply to all of them. A reply has the [size](super::pace) that suits the link.
//! And a reply is sent only once, although the member repeats its request over a stream when a datagram has had no
//! reply in time. A second copy would only compete with the first for bandwidth.

use bytes::Bytes;

use super::Replica;
use super::pace::{ReplySizer, STREAM_REPLY_TIMEOUT_MS};
use crate::store::{Now, Store};
use crate::wire::{self, FetchRequest};

/// A request that arrived by datagram and was answered over a stream.
#[derive(Clone, Debug)]
pub(super) struct StreamedReply {
    request: FetchRequest,
    /// Time on the steady clock at which the member stops waiting for the reply.
    expires_at: u64,
}

impl Replica {
    pub(super) fn on_fetch_request(&mut self, now: Now, from: &[u8], request: FetchRequest) {
        if let FetchRequest::Batch(want) = &request {
            self.note_vector(from, &want.have, want.ledger);
        }
        let streamed = self.peers.get_mut(from).and_then(|peer| peer.streamed_reply.take());
        let is_repeated = streamed
            .is_some_and(|reply| reply.request == request && now.steady_ms < reply.expires_at);
        if is_repeated && self.by_stream {
            return;
        }
        let mut stranger = ReplySizer::default();
        let sizer = self.peers.get_mut(from).map_or(&mut stranger, |peer| &mut peer.reply_sizer);
        let room = sizer.next_len(now.steady_ms, continues_fetch(&request));
        let reply = encode_reply(&mut self.store, &request, room);
        sizer.on_sent(now.steady_ms, reply.len());
        if self.send(from, reply)
            && !self.by_stream
            && let Some(peer) = self.peers.get_mut(from)
        {
            let expires_at = now.steady_ms + STREAM_REPLY_TIMEOUT_MS;
            peer.streamed_reply = Some(StreamedReply { request, expires_at });
        }
    }
}

/// Returns whether the arrival of our last reply has triggered this request.
fn continues_fetch(request: &FetchRequest) -> bool {
    match request {
        FetchRequest::Batch(want) => !want.sent.is_empty(),
        FetchRequest::CurrentWrites { .. } | FetchRequest::Ledger { .. } => true,
    }
}

/// Encodes a reply of about `room` bytes.
fn encode_reply(store: &mut Store, request: &FetchRequest, room: usize) -> Bytes {
    match *request {
        FetchRequest::Batch(ref want) => store.next_batch(want, room),
        FetchRequest::CurrentWrites { after } => {
            wire::encode_current_writes(&store.own().name, &store.current_writes(after, room))
        }
        FetchRequest::Ledger { first, ledger } => store.ledger_page(ledger, first, room),
    }
}
