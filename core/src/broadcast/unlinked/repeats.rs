//! The queue of broadcasts that this node retransmits to *plain* members, which run memberlist or Serf.
//!
//! Plain members neither acknowledge a message nor request a lost one. Their *proxies*, the Rumormill members that
//! forward to them, therefore send each message as often as random gossip would.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::broadcast::rumor::{Rumor, RumorKey, Topic};
use crate::membership::member::MemberId;

/// Subset of a node's plain members that get a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// All but the sender of the message.
    AllBut(Option<MemberId>),
    /// A single member that had missed the message.
    One(MemberId),
}

impl Audience {
    pub(crate) fn has(self, client: MemberId) -> bool {
        match self {
            Self::AllBut(sender) => sender != Some(client),
            Self::One(only) => only == client,
        }
    }
}

/// A message awaiting retransmission.
#[derive(Clone, Debug)]
pub(crate) struct Repeat {
    pub(crate) rumor: Arc<Rumor>,
    pub(crate) to: Audience,
    /// Number of times that the message has been sent to each recipient.
    sent: u32,
}

/// All repeated messages, in the order of their first transmission.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    waiting: VecDeque<Repeat>,
    bytes: usize,
}

impl Repeats {
    /// Adds a message that was just sent for the first time. Returns the number of older messages dropped to stay
    /// within `bytes_max`.
    pub(crate) fn add(&mut self, rumor: Arc<Rumor>, to: Audience, bytes_max: usize) -> usize {
        self.bytes += rumor.message_len();
        self.waiting.push_back(Repeat { rumor, to, sent: 1 });
        let mut dropped = 0;
        while self.bytes > bytes_max
            && let Some(oldest) = self.waiting.pop_front()
        {
            self.bytes -= oldest.rumor.message_len();
            dropped += 1;
        }
        dropped
    }

    /// Returns the messages to retransmit at this gossip tick, and drops those that have been sent often enough.
    ///
    /// Each plain member should get a message `times` times in total. That number is divided among its `proxies`.
    pub(crate) fn next(&mut self, times: u32, proxies: u32) -> Vec<Repeat> {
        let is_due = |repeat: &Repeat| {
            let share = match repeat.to {
                Audience::AllBut(_) => times.div_ceil(proxies),
                // Only one proxy sends a missed message, so it must send all copies itself.
                Audience::One(_) => times,
            };
            repeat.sent < share
        };
        self.retain(is_due);
        let due = self.waiting.iter().cloned().collect();
        self.waiting.iter_mut().for_each(|repeat| repeat.sent += 1);
        self.retain(is_due);
        due
    }

    /// Stops retransmitting a message. Returns `false` if the message was not queued.
    pub(crate) fn withdraw(&mut self, key: RumorKey) -> bool {
        self.retain(|repeat| repeat.rumor.key != key) > 0
    }

    /// Stops retransmitting messages on a topic. Returns their number.
    pub(crate) fn drop_topic(&mut self, topic: Topic) -> usize {
        self.retain(|repeat| repeat.rumor.topic != Some(topic))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Rumor> {
        self.waiting.iter().map(|repeat| &*repeat.rumor)
    }

    pub(crate) fn has(&self, key: RumorKey) -> bool {
        self.waiting.iter().any(|repeat| repeat.rumor.key == key)
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn retain(&mut self, keep: impl Fn(&Repeat) -> bool) -> usize {
        let before = self.waiting.len();
        self.waiting.retain(keep);
        self.bytes = self.count_bytes();
        before - self.waiting.len()
    }

    fn count_bytes(&self) -> usize {
        self.waiting.iter().map(|repeat| repeat.rumor.message_len()).sum()
    }

    pub(crate) fn check(&self) {
        assert_eq!(self.bytes, self.count_bytes(), "the bytes for plain members are counted");
    }

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::rumor::RumorId;
    use crate::identity::Channel;
    use crate::membership::table::Table;
    use crate::time::Instant;

    fn rumor(payload: &'static [u8]) -> Arc<Rumor> {
        let id = RumorId::of_content(payload);
        Arc::new(Rumor {
            topic: Some(Topic { channel: Channel::BARE, key: payload.len() as u64 }),
            key: id.key(),
            id,
            channel: Channel::BARE,
            payload: payload.into(),
            hop: 0,
            age_ms: 0,
            received_at: Instant::ZERO,
            is_own: false,
            tree: None,
        })
    }

    fn next(repeats: &mut Repeats, times: u32) -> Vec<Vec<u8>> {
        let next = repeats.next(times, 1);
        repeats.check();
        next.iter().map(|repeat| repeat.rumor.payload.to_vec()).collect()
    }

    #[test]
    fn a_message_is_repeated_until_it_was_sent_so_often() {
        let mut repeats = Repeats::default();
        repeats.add(rumor(b"old"), Audience::AllBut(None), 100);
        assert_eq!(next(&mut repeats, 3), [b"old"]);
        repeats.add(rumor(b"new"), Audience::AllBut(None), 100);
        assert_eq!(next(&mut repeats, 3), [b"old", b"new"]);
        assert_eq!(next(&mut repeats, 3), [b"new"]);
        assert!(next(&mut repeats, 3).is_empty());
        assert_eq!(repeats.bytes(), 0);
    }

    #[test]
    fn a_budget_that_shrinks_ends_what_has_been_sent_so_often() {
        let mut repeats = Repeats::default();
        repeats.add(rumor(b"old"), Audience::AllBut(None), 100);
        assert_eq!(next(&mut repeats, 8), [b"old"]);
        assert!(next(&mut repeats, 2).is_empty());
        assert_eq!(repeats.bytes(), 0);
    }

    #[test]
    fn proxies_share_the_budget_but_for_what_one_brings_alone() {
        let mut repeats = Repeats::default();
        let (table, _) = Table::sample(1);
        let client = table.find(b"0").unwrap();
        repeats.add(rumor(b"news"), Audience::AllBut(None), 100);
        repeats.add(rumor(b"late"), Audience::One(client), 100);
        let ticks: Vec<usize> = (0..4).map(|_| repeats.next(4, 2).len()).collect();
        assert_eq!(ticks, [2, 1, 1, 0], "beside the first copy of each");
    }

    #[test]
    fn beyond_the_byte_limit_the_oldest_are_dropped() {
        let mut repeats = Repeats::default();
        let len = rumor(b"old").message_len();
        assert_eq!(repeats.add(rumor(b"old"), Audience::AllBut(None), len), 0);
        assert_eq!(repeats.add(rumor(b"new"), Audience::AllBut(None), len), 1);
        assert_eq!(repeats.add(rumor(b"too long"), Audience::AllBut(None), len), 2);
        repeats.check();
        assert_eq!(repeats.bytes(), 0);
    }

    #[test]
    fn what_is_withdrawn_or_replaced_is_repeated_no_more() {
        let mut repeats = Repeats::default();
        for payload in [&b"1"[..], b"22", b"333"] {
            repeats.add(rumor(payload), Audience::AllBut(None), 100);
        }
        assert!(repeats.has(rumor(b"1").key) && repeats.withdraw(rumor(b"1").key));
        assert!(!repeats.has(rumor(b"1").key) && !repeats.withdraw(rumor(b"1").key));
        assert_eq!(repeats.drop_topic(rumor(b"22").topic.unwrap()), 1);
        assert_eq!(next(&mut repeats, 2), [b"333"]);
    }
}
