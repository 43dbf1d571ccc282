//! Limits on the combined memory of all clients.

use kv_common::client_memory::{EVICTION_ERROR, round_down_to_step};
use mio::Token;
use rumormill_mio::Ctl;

use super::{Clients, token_of};

/// Maximum memory of all clients together, in bytes. Above that, the largest client is disconnected.
pub(super) const MEMORY_MAX: usize = 160 << 20;
/// Threshold for backpressure, in bytes: above it, clients must read their replies before more input is accepted.
const MEMORY_LOW_THRESHOLD: usize = 128 << 20;

impl Clients {
    /// Updates the memory accounted to a client.
    pub(super) fn count_memory(&mut self, token: Token) {
        let Some(client) = self.clients.get_mut(&token) else { return };
        let now = round_down_to_step(client.memory());
        let before = core::mem::replace(&mut client.accounted_bytes, now);
        if now != before {
            self.memory.change(client.session.client, before, now);
        }
    }

    /// Disconnects the largest clients until the total is within the limit.
    pub(super) fn evict(&mut self, ctl: &mut Ctl<'_>) {
        for at in 0..self.served.len() {
            self.count_memory(self.served[at]);
        }
        while let Some(key) = self.memory.evict() {
            let token = token_of(key);
            let Some(client) = self.clients.get_mut(&token) else { continue };
            client.session.evict(EVICTION_ERROR);
            client.held_command = None;
            if client.session.is_aborted() {
                self.drop_slow(ctl, token);
            } else {
                self.shared.topics.remove(key);
                self.log_dropped(token);
                self.enqueue(token);
            }
        }
        self.is_memory_low = self.memory.total() > MEMORY_LOW_THRESHOLD;
    }

    pub(super) fn drop_slow(&mut self, ctl: &mut Ctl<'_>, token: Token) {
        self.log_dropped(token);
        self.remove(ctl, token);
    }

    fn log_dropped(&self, token: Token) {
        let addr = self.shared.clients.get(token.0 as u64).map(|info| info.addr.to_string());
        tracing::warn!(client = addr, "dropped: too much waits for it to read or to say");
    }
}
