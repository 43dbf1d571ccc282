//! Accounts for memory that a server uses for its clients: incomplete commands and bodies, commands queued for `EXEC`,
//! watched keys, subscriptions, and unread responses and messages.
//!
//! All clients share a limit. When it is exceeded, the client with the highest usage is evicted, which spares all
//! clients with little usage.

use std::collections::BTreeMap;

/// Granularity in bytes. A client with less memory counts as 0, so that the accounts of most clients never change.
const GRANULARITY: usize = 16 << 10;

/// Error for an evicted client.
pub const EVICTION_ERROR: &str = "the memory for clients is full, and this one takes most of it: read the answers while you send, and \
     send less between MULTI and EXEC or in one command";

/// Rounds a size down to the granularity of the accounts. The caller reports only changes of this value to
/// [`ClientMemory::change`].
#[must_use]
pub const fn round_down_to_step(bytes: usize) -> usize {
    bytes - bytes % GRANULARITY
}

/// Memory of each client in bytes, and the limit for all.
#[derive(Debug)]
pub struct ClientMemory {
    max: usize,
    total: usize,
    clients: BTreeMap<u64, usize>,
}

impl ClientMemory {
    /// Creates accounts without clients, with a limit in bytes for all clients together.
    #[must_use]
    pub const fn new(max: usize) -> Self {
        Self { max, total: 0, clients: BTreeMap::new() }
    }

    /// Memory of all clients in bytes.
    #[must_use]
    pub const fn total(&self) -> usize {
        self.total
    }

    /// Adds a client without memory.
    pub fn add(&mut self, client: u64) {
        self.clients.insert(client, 0);
    }

    /// Removes a client and its memory.
    pub fn remove(&mut self, client: u64) {
        self.total -= self.clients.remove(&client).unwrap_or(0);
    }

    /// Changes a part of a client's memory. Ignores clients that were removed.
    pub fn change(&mut self, client: u64, before: usize, after: usize) {
        if let Some(bytes) = self.clients.get_mut(&client) {
            let now = (*bytes + after).saturating_sub(before);
            self.total = self.total - *bytes + now;
            *bytes = now;
        }
    }

    /// Removes the client with the highest usage if the limit is exceeded, and returns the client's id. Call this until
    /// the result is `None`, and free the memory of each returned client.
    pub fn evict(&mut self) -> Option<u64> {
        if self.total <= self.max {
            return None;
        }
        let (&client, _) = self.clients.iter().max_by_key(|(_, bytes)| **bytes)?;
        self.remove(client);
        Some(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_use_most_are_evicted_until_the_limit_is_kept() {
        let mut memory = ClientMemory::new(100);
        for (client, bytes) in [(1, 30), (2, 50), (3, 20)] {
            memory.add(client);
            memory.change(client, 0, bytes);
        }
        assert_eq!((memory.total(), memory.evict()), (100, None));
        memory.change(3, 20, 90);
        assert_eq!([(); 3].map(|()| memory.evict()), [Some(3), None, None]);
        // The memory of an evicted client is freed later.
        memory.change(3, 90, 10);
        memory.change(1, 30, 0);
        assert_eq!(memory.total(), 50);
        memory.remove(2);
        assert_eq!(memory.total(), 0);
    }
}
