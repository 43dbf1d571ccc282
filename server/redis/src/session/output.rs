//! Buffer for encoded replies.

use crate::reply::{Protocol, Reply};

/// Maximum capacity that stays allocated for a client that has read everything.
const CAPACITY_KEPT_MAX: usize = 16 << 10;

/// Bytes that a client has not been sent.
#[derive(Debug, Default)]
pub(super) struct OutputBuffer {
    bytes: Vec<u8>,
    /// Number of `bytes` that have been sent.
    sent: usize,
    /// Number of bytes that have been sent since the client connected.
    sent_ever: u64,
}

impl OutputBuffer {
    pub(super) fn push(&mut self, reply: &Reply, protocol: Protocol) {
        reply.encode(protocol, &mut self.bytes);
    }

    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    pub(super) const fn len(&self) -> usize {
        self.bytes.len() - self.sent
    }

    pub(super) const fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) const fn sent_ever(&self) -> u64 {
        self.sent_ever
    }

    pub(super) fn on_sent(&mut self, len: usize) {
        self.sent += len;
        self.sent_ever += len as u64;
        if self.sent == self.bytes.len() {
            self.sent = 0;
            self.bytes.clear();
            // A single long reply must not take memory for good.
            self.bytes.shrink_to(CAPACITY_KEPT_MAX);
        } else if self.sent > self.bytes.len() / 2 {
            // The buffer of a client that is always a little behind must not grow.
            self.bytes.drain(..self.sent);
            self.sent = 0;
        }
    }
}
