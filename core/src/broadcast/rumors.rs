//! A node's storage for *rumours*, which are the application's broadcasts.
//!
//! It has three parts. The seen-cache holds ids, to detect duplicates. The payload cache holds recent rumours, to
//! answer members that missed them. The queue holds the rumours that the next gossip ticks will send.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::ops::RangeInclusive;
use core::time::Duration;

use super::payload_cache::PayloadCache;
use super::rumor::{
    Arrival, BootKeys, Rumor, RumorId, RumorKey, ShortId, Source, Topic, came_bare, content_key,
};
use super::seen::SeenCache;
use crate::config::Params;
use crate::context::Context;
use crate::identity::{BootEpoch, Channel, NodeName};
use crate::time::Instant;
use crate::transmit_queue::TransmitQueue;

/// Delay before a forwarded rumour is queued for retransmission, if there is no gossip interval to use as the delay.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(10);

/// Base-2 logarithm of the size of a block of sequence numbers. If a node finds that an earlier boot used the same
/// epoch, it skips to a new block, so that its rumour ids stay unique.
pub(super) const SEQUENCE_BLOCK_BITS: u32 = 32;

/// A rumour that was forwarded at once, and whose retransmission by a tick is delayed.
#[derive(Debug)]
struct DelayedRumor {
    until: Instant,
    transmits: u32,
    rumor: Arc<Rumor>,
}

/// All rumours of a node.
#[derive(Debug)]
pub(crate) struct Rumors {
    seen: SeenCache,
    cache: PayloadCache,
    /// Rumours for gossip ticks and for piggybacking.
    pub(crate) queue: TransmitQueue<Arc<Rumor>, Topic>,
    delayed: VecDeque<DelayedRumor>,
    delayed_bytes: usize,
    queue_bytes_max: usize,
    next_sequence: u64,
    /// Time of the next check for *stranded* rumours, which stay queued because there is nobody to send them to.
    pub(crate) stranded_at: Option<Instant>,
    /// Whether the last datagram of a tick had no room for any waiting rumour.
    pub(crate) were_crowded_out: bool,
    /// Number of copies of this node's own rumours that have left the queue. A drain measures its progress by them.
    pub(super) own_copies_sent: u64,
}

impl Rumors {
    pub(crate) fn new(rng_seed: [u8; 32], params: &Params) -> Self {
        Self {
            seen: SeenCache::new(rng_seed, params.seen_max, params.seen_for),
            cache: PayloadCache::new(params.payload_cache_bytes_max, params.payload_cache_for),
            queue: TransmitQueue::new(params.rumor_queue_bytes_max),
            delayed: VecDeque::new(),
            delayed_bytes: 0,
            queue_bytes_max: params.rumor_queue_bytes_max,
            next_sequence: 0,
            stranded_at: None,
            were_crowded_out: false,
            own_copies_sent: 0,
        }
    }

    /// Allocates the id for a new rumour of this node.
    pub(super) fn next_id(&mut self, origin: &NodeName, epoch: BootEpoch) -> RumorId {
        // Skip ids that are already known. An earlier node with the same name and epoch may have used them.
        let boot = BootKeys::new(origin.as_bytes(), epoch);
        while self.has_seen(boot, self.next_sequence) {
            self.next_sequence += 1;
        }
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        RumorId::Numbered { origin: origin.clone(), epoch, sequence }
    }

    /// Moves the sequence counter past the block that contains `sequence`, which an earlier boot may have used. Returns
    /// `false` if the counter is already past `sequence`.
    pub(super) fn skip_block_of(&mut self, sequence: u64) -> bool {
        // Leaves headroom, so that a forged number cannot make the counter overflow.
        let block = (sequence >> SEQUENCE_BLOCK_BITS).min(u64::from(u32::MAX) - 2);
        let is_ahead = sequence >= self.next_sequence;
        if is_ahead {
            self.next_sequence = self.next_sequence.max((block + 1) << SEQUENCE_BLOCK_BITS);
        }
        is_ahead
    }

    /// Marks an id as seen. Returns `true` if it is new.
    pub(super) fn observe(&mut self, now: Instant, key: RumorKey) -> bool {
        self.seen.observe(now, key)
    }

    /// Marks consecutive ids of the relay route as seen. Returns `false` and marks none of them, unless all are new.
    pub(super) fn observe_run(
        &mut self,
        now: Instant,
        boot: BootKeys,
        sequences: RangeInclusive<u64>,
    ) -> bool {
        self.seen.observe_run(now, boot, sequences)
    }

    /// Returns whether a numbered rumour was received or started before.
    pub(super) fn has_seen(&self, boot: BootKeys, sequence: u64) -> bool {
        self.seen.contains_any(boot, sequence..=sequence)
    }

    /// Returns whether a rumour is so old that this node may have received it before, and forgotten its id since.
    pub(super) fn may_have_forgotten(&self, now: Instant, arrival: &Arrival<'_>) -> bool {
        now.before(Duration::from_millis(arrival.age_ms.into())) < self.seen.complete_since()
    }

    /// Marks a received rumour as seen. Returns `true` if it is new.
    ///
    /// A rumour on channel 0 can arrive twice with different ids. One copy has our header with a sequence number. The
    /// other is *bare*, because a plain memberlist member forwarded only the payload. Whichever copy arrives second is
    /// a duplicate. Two numbered rumours with equal payloads remain distinct, and a bare copy is matched with only the
    /// first of them.
    pub(super) fn observe_in_either_form(&mut self, now: Instant, arrival: &Arrival<'_>) -> bool {
        if matches!(arrival.source, Source::Content) {
            // Expire old ids first. A bare id is a hash of the payload, and an application may send the same bytes
            // again later.
            self.seen.expire(now);
        }
        if !self.observe(now, arrival.key) {
            return false;
        }
        match arrival.source {
            Source::Numbered { .. } if arrival.channel == Channel::BARE => {
                let content = content_key(arrival.payload);
                self.observe(now, content);
                !self.seen.forget(came_bare(content))
            }
            Source::Numbered { .. } => true,
            Source::Content => self.observe(now, came_bare(arrival.key)),
        }
    }

    /// The payload cache's copy of a rumour.
    pub(super) fn cached(&self, key: RumorKey) -> Option<&Arc<Rumor>> {
        self.cache.get(key)
    }

    /// The payload cache's copy of a rumour, by the short form of its id.
    pub(super) fn cached_short(&self, id: ShortId) -> Option<&Arc<Rumor>> {
        self.cache.get_short(id)
    }

    /// Rumours in the payload cache, in the order of arrival.
    pub(super) fn recent(&self) -> impl Iterator<Item = &Arc<Rumor>> {
        self.cache.iter()
    }

    /// Returns whether a rumour with this short id was received or started before.
    pub(crate) fn knows(&mut self, id: ShortId) -> bool {
        self.seen.contains_short(id)
    }

    /// Keeps a payload for later requests.
    pub(super) fn cache_payload(&mut self, now: Instant, rumor: &Arc<Rumor>) {
        self.cache.insert(now, rumor);
    }

    /// Bytes of all rumours that wait for a tick, delayed or not.
    pub(crate) fn bytes_waiting(&self) -> usize {
        self.queue.bytes() + self.delayed_bytes
    }

    /// Bytes of the rumours of one origin that wait for a tick and may still be sent. Scans the whole queue.
    pub(super) fn bytes_waiting_from(&self, cx: &Context, origin: &NodeName) -> usize {
        self.iter_waiting()
            .filter(|it| it.id.origin() == Some(origin) && !is_stale(it, cx.now, &cx.params))
            .map(Rumor::message_len)
            .sum()
    }

    /// Bytes of the payloads in the cache.
    pub(crate) const fn bytes_kept(&self) -> usize {
        self.cache.bytes()
    }

    /// Number of known ids.
    pub(crate) fn seen_count(&self) -> usize {
        self.seen.len()
    }

    /// Queues a rumour for the tick. Returns the number of rumours dropped to make room.
    pub(super) fn enqueue(&mut self, rumor: Arc<Rumor>, transmits: u32) -> usize {
        self.queue.insert(rumor.topic, rumor.message_len(), rumor, transmits)
    }

    /// Holds a rumour back until the time `until`, and then queues it for retransmission. `transmits` is the number of
    /// copies already sent. Returns the number of rumours dropped to make room.
    pub(crate) fn delay(&mut self, until: Instant, rumor: Arc<Rumor>, transmits: u32) -> usize {
        self.delayed_bytes += rumor.message_len();
        self.delayed.push_back(DelayedRumor { until, transmits, rumor });
        let mut dropped = 0;
        while self.delayed_bytes > self.queue_bytes_max && self.pop_delayed().is_some() {
            dropped += 1;
        }
        dropped
    }

    /// Queues the delayed rumours that are due and have been sent fewer than `limit` times. Returns the number dropped
    /// to make room.
    pub(crate) fn release_delayed(&mut self, now: Instant, limit: u32) -> usize {
        let mut dropped = 0;
        while self.delayed.front().is_some_and(|delayed| delayed.until <= now)
            && let Some(DelayedRumor { transmits, rumor, .. }) = self.pop_delayed()
        {
            if transmits < limit {
                dropped += self.enqueue(rumor, transmits);
            }
        }
        dropped
    }

    /// Schedules the check for queued rumours without recipients.
    pub(super) fn schedule_stranded_check(&mut self, now: Instant, params: &Params) {
        if self.stranded_at.is_none() && !params.mode().gossips_as_original {
            self.stranded_at = Some(now + params.payload_cache_for);
        }
    }

    /// Drops the queued rumours that arrived more than `keep` ago. Returns their number.
    pub(super) fn expire(&mut self, now: Instant, keep: Duration) -> usize {
        let young = |rumor: &Rumor| now.saturating_since(rumor.received_at) <= keep;
        self.retain_delayed(young) + self.queue.retain(|rumor| young(rumor))
    }

    /// Drops waiting rumours on a topic. Returns their number.
    pub(super) fn drop_topic(&mut self, topic: Topic) -> usize {
        let delayed = self.retain_delayed(|rumor| rumor.topic != Some(topic));
        delayed + usize::from(self.queue.remove(topic))
    }

    /// Cancels the remaining transmissions of a rumour. Returns `false` if none were pending.
    pub(crate) fn withdraw(&mut self, key: RumorKey) -> bool {
        let delayed = self.retain_delayed(|rumor| rumor.key != key);
        delayed + self.queue.retain(|rumor| rumor.key != key) > 0
    }

    fn retain_delayed(&mut self, keep: impl Fn(&Rumor) -> bool) -> usize {
        let before = self.delayed.len();
        self.delayed.retain(|delayed| keep(&delayed.rumor));
        self.delayed_bytes = self.delayed.iter().map(|r| r.rumor.message_len()).sum();
        before - self.delayed.len()
    }

    fn pop_delayed(&mut self) -> Option<DelayedRumor> {
        let delayed = self.delayed.pop_front()?;
        self.delayed_bytes -= delayed.rumor.message_len();
        Some(delayed)
    }

    /// Returns whether a rumour waits to be sent again.
    pub(crate) fn is_waiting(&self, key: RumorKey) -> bool {
        self.iter_waiting().any(|rumor| rumor.key == key)
    }

    /// The rumours that wait for a tick, delayed or not.
    pub(super) fn iter_waiting(&self) -> impl Iterator<Item = &Rumor> {
        let delayed = self.delayed.iter().map(|delayed| &delayed.rumor);
        self.queue.iter().chain(delayed).map(Arc::as_ref)
    }

    /// Number of rumours that wait to be sent again.
    pub(crate) fn waiting(&self) -> usize {
        self.queue.len() + self.delayed.len()
    }

    pub(crate) fn check(&self) {
        self.queue.check();
        self.cache.check();
        let bytes: usize = self.delayed.iter().map(|r| r.rumor.message_len()).sum();
        assert_eq!(bytes, self.delayed_bytes, "the resting bytes are counted");
    }

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.queue.len() + self.cache.check_cost() + self.delayed.len()
    }
}

/// Returns whether a rumour is too old to be gossiped.
///
/// A member that has forgotten the id would deliver the rumour again, and queue it again, so a burst would echo. The
/// age includes the queues of earlier hops. The other half of `seen_for` is a margin for the time on the network.
pub(super) fn is_stale(rumor: &Rumor, now: Instant, params: &Params) -> bool {
    let age = Duration::from_millis(rumor.age_ms.into()) + now.saturating_since(rumor.received_at);
    age > params.seen_for / 2 && !params.mode().gossips_as_original
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::rumor::numbered_key;
    use crate::config::Config;

    #[test]
    fn no_id_is_given_that_a_rumour_of_an_earlier_boot_has() {
        let params = Params::try_from(Config::memberlist()).unwrap();
        let mut rumors = Rumors::new([1; 32], &params);
        let (me, epoch) = (NodeName::new("node-a").unwrap(), BootEpoch(1));
        let mut next = |heard: Option<u64>| {
            if let Some(sequence) = heard {
                rumors.observe(Instant::ZERO, numbered_key(me.as_bytes(), epoch, sequence));
            }
            let id = rumors.next_id(&me, epoch);
            let RumorId::Numbered { sequence, .. } = id else { panic!("{id:?}") };
            sequence
        };
        assert_eq!([None, Some(1), Some(5), None, None].map(&mut next), [0, 2, 3, 4, 6]);
    }

    #[test]
    fn a_forged_sequence_number_leaves_room_for_further_broadcasts() {
        let mut rumors = Rumors::new([1; 32], &Params::memberlist());
        assert!(rumors.skip_block_of(7) && !rumors.skip_block_of(8));
        assert_eq!(rumors.next_sequence, 1 << 32);
        assert!(rumors.skip_block_of(u64::MAX));
        assert!(u64::MAX - rumors.next_sequence > 1 << 32);
    }

    #[test]
    fn a_forwarded_rumour_rests_and_then_has_the_rest_of_its_budget() {
        let params = Params::try_from(Config::memberlist()).unwrap();
        let mut rumors = Rumors::new([1; 32], &params);
        let until = Instant::from_micros(1_000);
        rumors.delay(until, Arc::new(Rumor::sample(Channel(1))), 3);
        rumors.delay(until, Arc::new(Rumor::sample(Channel(2))), 8);
        rumors.release_delayed(Instant::from_micros(999), 8);
        assert_eq!((rumors.queue.len(), rumors.waiting()), (0, 2));
        rumors.release_delayed(until, 8);
        assert_eq!((rumors.queue.len(), rumors.waiting()), (1, 1), "the second is spent");
        rumors.check();
    }
}
