//! Holds back messages with keys until the sender's disk has those keys.
//!
//! Suppose that A renames a large hash, and B fetches the first half of the writes. If A crashed before its commit, nobody
//! would have the second half, and the hash would stay split between both names. So A's reply waits for the commit.
//!
//! Statuses, requests and acks do not wait. They change no keys, and a late status would make A's clock seem wrong.

use std::collections::VecDeque;

use crate::exchange::OutgoingMessage;
use crate::wire;

/// Maximum memory of the waiting messages in bytes. That is a full batch for each of about thirty members.
const MEMORY_MAX: usize = 8 << 20;

/// A queue of messages, each with the number of the commit for which it waits.
#[derive(Debug, Default)]
pub struct WithheldMessages {
    queue: VecDeque<(u64, OutgoingMessage)>,
    /// Memory of the queue in bytes.
    memory: usize,
}

fn measure(message: &OutgoingMessage) -> usize {
    size_of::<OutgoingMessage>() + message.to.len() + message.message.len()
}

impl WithheldMessages {
    /// Keeps a message until `commit` is durable, or returns the message if it need not wait.
    ///
    /// Above the limit, the oldest messages are dropped. Their recipients ask again after a timeout.
    pub fn withhold(&mut self, commit: u64, message: OutgoingMessage) -> Option<OutgoingMessage> {
        if !wire::changes_keys(&message.message) {
            return Some(message);
        }
        self.memory += measure(&message);
        self.queue.push_back((commit, message));
        while self.memory > MEMORY_MAX {
            self.release(u64::MAX);
        }
        None
    }

    /// Returns the next message that may be sent, now that all commits up to `saved` are durable.
    pub fn release(&mut self, saved: u64) -> Option<OutgoingMessage> {
        let (_, message) = self.queue.pop_front_if(|(commit, _)| *commit <= saved)?;
        self.memory -= measure(&message);
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Limits, Now, Origin, OriginId, SetOptions, Store};

    #[test]
    fn only_messages_with_keys_wait_and_the_oldest_make_room() {
        let own = Origin { name: b"a"[..].into(), generation: 1 };
        let mut store = Store::new(own, Limits::default(), [7; 16]);
        store.set(Now::default(), b"k", &vec![0; 1_000_000], SetOptions::default()).unwrap();
        let news = store.news(0, usize::MAX).remove(0);
        let to_b = |message| OutgoingMessage { to: b"b"[..].into(), message, by_stream: true };
        let mut withheld = WithheldMessages::default();
        assert!(withheld.withhold(1, to_b(wire::encode_ack(b"a", (OriginId(1), 1)))).is_some());
        for commit in 1..=10 {
            assert!(withheld.withhold(commit, to_b(news.clone())).is_none());
        }
        let mut count_released = |saved| core::iter::from_fn(|| withheld.release(saved)).count();
        assert_eq!([2, 3, 10].map(&mut count_released), [0, 1, 7]);
        assert_eq!(withheld.memory, 0);
    }
}
