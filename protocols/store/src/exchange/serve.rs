//! Answers the requests of a member that [fetches](super::fetch) from this node.
//!
//! A reply is a batch of writes, a page of the ledger, or a list of current writes. Each of them can fill a slow link
//! for seconds, so the same two rules apply to all of them. A reply has the [size](super::pace) that suits the link.
//! And a reply is sent only once, although the member repeats its request over a stream when a datagram has had no
//! reply in time. A second copy would only compete with the first for bandwidth.

use bytes::Bytes;

use super::pace::{ReplySizer, STREAM_REPLY_TIMEOUT_MS, TIMEOUT_MAX_MS};
use super::{Replica, Transport};
use crate::store::Now;
use crate::wire::{self, BatchRequest, FetchRequest};

/// A request that arrived by datagram and was answered over a stream.
#[derive(Clone, Debug)]
pub(super) struct StreamedReply {
    request: FetchRequest,
    /// Time on the steady clock at which the member stops waiting for the reply.
    expires_at: u64,
}

impl Replica {
    pub(super) fn on_fetch_request(
        &mut self,
        now: Now,
        from: &[u8],
        request: FetchRequest,
        via: Transport,
    ) {
        if let FetchRequest::Batch(want) = &request {
            self.note_vector(from, &want.have, want.ledger);
        }
        let streamed = self.peers.get_mut(from).and_then(|peer| peer.streamed_reply.take());
        let is_repeated = streamed
            .is_some_and(|reply| reply.request == request && now.steady_ms < reply.expires_at);
        if is_repeated && via == Transport::Stream {
            return;
        }
        let known = self.peers.get(from).map(|peer| peer.reply_sizer);
        let mut sizer: ReplySizer = known.unwrap_or_default();
        let room = sizer.next_len(now.steady_ms, continues_fetch(&request));
        let reply = self.encode_reply(now, from, &request, room);
        sizer.on_sent(now.steady_ms, reply.len());
        if let Some(peer) = self.peers.get_mut(from) {
            peer.reply_sizer = sizer;
        }
        if self.send(from, reply, via) == Transport::Stream
            && via == Transport::Datagram
            && let Some(peer) = self.peers.get_mut(from)
        {
            let expires_at = now.steady_ms + STREAM_REPLY_TIMEOUT_MS;
            peer.streamed_reply = Some(StreamedReply { request, expires_at });
        }
    }

    /// Encodes a reply of about `room` bytes.
    fn encode_reply(&mut self, now: Now, to: &[u8], request: &FetchRequest, room: usize) -> Bytes {
        match *request {
            FetchRequest::Batch(ref want) => self.encode_batch(now, to, want, room),
            FetchRequest::CurrentWrites { after } => {
                // The member will drop the writes that the list omits, so it needs every write that has superseded one
                // by now. The transfer from before the list does not have to bring those writes.
                self.store.transfers.remove(to);
                let list = self.store.current_writes(after, room);
                wire::encode_current_writes(&self.store.own().name, &list)
            }
            FetchRequest::Ledger { first, ledger } => self.store.ledger_page(ledger, first, room),
        }
    }

    /// Continues the member's transfer, or begins a new one if the request has no bookmark of that transfer.
    fn encode_batch(&mut self, now: Now, to: &[u8], want: &BatchRequest, room: usize) -> Bytes {
        let running = self.store.transfers.remove(to);
        let resumed = running.and_then(|mut running| running.resume(&want.sent).then_some(running));
        let is_first = resumed.is_none();
        let mut transfer = resumed.unwrap_or_else(|| {
            let id = self.draw() ^ now.wall_ms;
            self.store.begin_transfer(want, id)
        });
        let (batch, is_last) = self.store.next_batch(&transfer, want, room);
        // A lost last batch must not make the member start a long transfer again, so the transfer stays for a while.
        transfer.expires_at =
            now.steady_ms + if is_last { STREAM_REPLY_TIMEOUT_MS } else { 2 * TIMEOUT_MAX_MS };
        // Only members get a transfer that lasts, which limits the number of transfers.
        if !(is_first && is_last) && self.peers.contains_key(to) {
            self.store.transfers.insert(to.into(), transfer);
        }
        batch
    }

    /// Drops the transfers of members that have gone or have stopped asking.
    pub(super) fn expire_transfers(&mut self, now: Now) {
        self.store.transfers.retain(|member, transfer| {
            now.steady_ms < transfer.expires_at && self.peers.contains_key(member)
        });
    }
}

/// Returns whether the arrival of our last reply has triggered this request.
fn continues_fetch(request: &FetchRequest) -> bool {
    match request {
        FetchRequest::Batch(want) => !want.sent.is_empty(),
        FetchRequest::CurrentWrites { .. } | FetchRequest::Ledger { .. } => true,
    }
}
