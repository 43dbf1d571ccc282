//! Received requests of one channel that wait for the application.

use std::collections::VecDeque;

use bytes::Bytes;
use rumormill::Instant;

use crate::id::ReturnAddress;

/// Maximum number of unread requests per channel.
const REQUESTS_MAX: usize = 4_096;
/// Maximum size in bytes of the unread requests of a channel.
const BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    requests: VecDeque<(ReturnAddress, Bytes)>,
    bytes: usize,
}

impl Inbox {
    /// Queues a request, or returns its address if the inbox is full.
    pub(super) fn push(
        &mut self,
        now: Instant,
        address: ReturnAddress,
        payload: Bytes,
    ) -> Result<(), ReturnAddress> {
        self.drop_expired(now);
        if self.requests.len() >= REQUESTS_MAX || self.bytes + payload.len() > BYTES_MAX {
            return Err(address);
        }
        self.bytes += payload.len();
        self.requests.push_back((address, payload));
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Iterates over the callers of the unread requests.
    pub(super) fn list_unread(&self) -> impl Iterator<Item = &ReturnAddress> {
        self.requests.iter().map(|(address, _)| address)
    }

    /// Removes the oldest request whose caller may still wait.
    pub(super) fn pop(&mut self, now: Instant) -> Option<(ReturnAddress, Bytes)> {
        self.drop_expired(now);
        self.pop_front()
    }

    /// Drops the requests at the front whose callers have given up. Otherwise an overloaded application would spend all
    /// its time on answers that come too late.
    fn drop_expired(&mut self, now: Instant) {
        while self.requests.front().is_some_and(|(address, _)| address.deadline < now) {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) -> Option<(ReturnAddress, Bytes)> {
        self.requests.pop_front().inspect(|(_, payload)| self.bytes -= payload.len())
    }
}
