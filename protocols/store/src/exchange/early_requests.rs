//! Holds fetch requests from nodes that this node does not know as members yet.
//!
//! When a partition heals, A may see B again before B sees A. If A now requests missing writes from B, B cannot address
//! a reply. B therefore keeps the request, and answers it as soon as A becomes a member. Otherwise A would be stuck
//! until its timeout, because a node runs only one fetch at a time.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Replica, STREAM_REPLY_TIMEOUT_MS, Transport};
use crate::store::Now;

/// Maximum number of requests that are kept. Beyond that, the oldest is dropped.
const EARLY_REQUESTS_MAX: usize = 16;

/// Last request of a node that was not a member when the request arrived.
#[derive(Debug)]
pub(super) struct EarlyRequest {
    from: Box<[u8]>,
    message: Bytes,
    via: Transport,
    /// Time on the steady clock at which the sender stops waiting for the reply.
    expires_at: u64,
}

impl Replica {
    pub(super) fn keep_early_request(
        &mut self,
        now: Now,
        from: &[u8],
        message: &Bytes,
        via: Transport,
    ) {
        self.early_requests.retain(|request| *request.from != *from);
        if self.early_requests.len() == EARLY_REQUESTS_MAX {
            self.early_requests.pop_front();
        }
        self.early_requests.push_back(EarlyRequest {
            from: from.into(),
            message: message.clone(),
            via,
            expires_at: now.steady_ms + STREAM_REPLY_TIMEOUT_MS,
        });
    }

    /// Answers the requests of nodes that have become members.
    pub(super) fn answer_early_requests(&mut self, now: Now) {
        let requests = core::mem::take(&mut self.early_requests).into_iter();
        let awaited = requests.filter(|request| now.steady_ms < request.expires_at);
        let due: VecDeque<_>;
        (due, self.early_requests) =
            awaited.partition(|request| self.peers.contains_key(&request.from));
        for request in due {
            // Errors were reported when the message arrived.
            let _ = self.on_message(now, &request.message, request.via);
        }
    }
}
