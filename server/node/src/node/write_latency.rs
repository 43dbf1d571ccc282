//! Replication latency of local writes, for the status page: the time until all members have a write.
//!
//! Members acknowledge writes only periodically, so the node requests acks for a write that it times. The measurement
//! ends with the last acknowledgement, so it includes the return trip. Timing a write costs two datagrams per member,
//! which is more than the write itself, so a node that writes often times only a sample.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kv_store::{Now, Replica};
use rumormill::Instant;

/// Number of writes kept.
const HISTORY_LEN: usize = 32;
/// Maximum number of writes timed at once; further writes are not timed.
const IN_FLIGHT_MAX: usize = 8;
/// Time that each timed write uses up, per member: on average the node requests five acks a second.
const COST_PER_MEMBER: Duration = Duration::from_millis(200);
/// Number of writes that are timed in a row after a quiet period, in a cluster of any size.
const BURST_WRITES: u32 = 4;
/// Time that a node may use up in advance beyond that, so that a small cluster times dozens of writes in a row.
const BURST_TIME: Duration = Duration::from_secs(10);
/// Delay of the first poll per member, so that the poll does not overtake the write.
const FIRST_POLL_DELAY: Duration = Duration::from_micros(200);
/// Pause after a poll, multiplied by the square of the number of members polled. Members that were silent answer a
/// poll with an entry per writer, and the pause caps that cost at 260 kB/s for any cluster size.
const POLL_PAUSE: Duration = Duration::from_micros(50);
/// Time after which timing is abandoned: a member with a full store may never accept the write.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A local write and its replication progress.
#[derive(Clone, Debug)]
pub(super) struct TimedWrite {
    number: u64,
    pub(super) key: Bytes,
    /// Time of the write, in milliseconds since the Unix epoch.
    pub(super) at_ms: u64,
    since: Instant,
    is_in_flight: bool,
    /// Number of members that have acknowledged the write.
    pub(super) acked_by: usize,
    /// Number of members expected to acknowledge the write.
    pub(super) members: usize,
    /// Time until the last acknowledgement.
    pub(super) took: Option<Duration>,
}

/// The latest local writes.
#[derive(Debug)]
pub(super) struct WriteLatencies {
    writes: VecDeque<TimedWrite>,
    /// Sequence number of the last write considered for timing.
    seen: u64,
    poll_at: Instant,
    /// Earliest time of the next poll that the bandwidth limit allows.
    throttled_until: Instant,
    /// Time up to which the timed writes have used up the budget.
    spent_until: Instant,
}

impl WriteLatencies {
    /// Starts after the write with sequence number `written`.
    pub(super) const fn new(written: u64) -> Self {
        let [poll_at, throttled_until, spent_until] = [Instant::ZERO; 3];
        Self { writes: VecDeque::new(), seen: written, poll_at, throttled_until, spent_until }
    }

    /// Iterates over the writes, newest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &TimedWrite> {
        self.writes.iter().rev()
    }

    /// Returns when [`on_turn`](Self::on_turn) must be called next.
    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.in_flight().next().map(|_| self.poll_at)
    }

    fn in_flight(&self) -> impl Iterator<Item = &TimedWrite> {
        self.writes.iter().filter(|write| write.is_in_flight)
    }

    /// Records new writes and acknowledgements, and polls the members that have not acknowledged.
    pub(super) fn on_turn(&mut self, now: Instant, at: Now, replica: &mut Replica) {
        self.start_timing(now, at, replica);
        if self.in_flight().next().is_none() {
            return;
        }
        let acks: Vec<u64> = replica.acks().map(|(_, number)| number).collect();
        for write in self.writes.iter_mut().filter(|write| write.is_in_flight) {
            let passed = now.saturating_since(write.since);
            write.members = acks.len();
            write.acked_by = acks.iter().filter(|&&number| number >= write.number).count();
            if write.acked_by == write.members {
                write.took = Some(passed);
            }
            write.is_in_flight = write.took.is_none() && passed < TIMEOUT;
        }
        let last = self.in_flight().last().map(|write| (write.number, write.since));
        if let Some((number, since)) = last.filter(|_| now >= self.poll_at) {
            let polled =
                u32::try_from(replica.request_missing_acks(at, number)).unwrap_or(u32::MAX);
            self.throttled_until = now + POLL_PAUSE.saturating_mul(polled.saturating_mul(polled));
            self.poll_at = self.throttled_until.max(now + now.saturating_since(since) / 4);
        }
    }

    /// Starts timing the last write of this turn, which represents all of them: they are broadcast together.
    fn start_timing(&mut self, now: Instant, at: Now, replica: &Replica) {
        let number = replica.store().last_write();
        let is_new = core::mem::replace(&mut self.seen, number) < number;
        let members = u32::try_from(replica.members()).unwrap_or(u32::MAX);
        let cost = COST_PER_MEMBER.saturating_mul(members);
        let is_affordable = self.spent_until < now + BURST_TIME + cost * (BURST_WRITES - 1);
        if !is_new || !is_affordable || self.in_flight().count() >= IN_FLIGHT_MAX {
            return;
        }
        let Some(key) = replica.store().keys_written(number - 1).last() else { return };
        let key = Bytes::copy_from_slice(key);
        if self.writes.len() == HISTORY_LEN
            && let Some(oldest) = self.writes.iter().position(|write| !write.is_in_flight)
        {
            self.writes.remove(oldest);
        }
        self.spent_until = self.spent_until.max(now) + cost;
        self.poll_at = self.throttled_until.max(now + FIRST_POLL_DELAY.saturating_mul(members));
        let (acked_by, members, took) = (0, 0, None);
        let (since, at_ms, is_in_flight) = (now, at.wall_ms, true);
        let write = TimedWrite { number, key, at_ms, since, is_in_flight, acked_by, members, took };
        self.writes.push_back(write);
    }
}

#[cfg(test)]
mod tests {
    use kv_store::{Limits, Origin, SetOptions, Store};

    use super::*;

    const NAMES: [&[u8]; 2] = [b"a", b"b"];

    fn replica(name: &[u8]) -> Replica {
        let origin = Origin { name: name.into(), generation: 1 };
        let mut replica = Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16]);
        replica.set_last_unbroadcast(0);
        replica.set_members(at(0), NAMES.into_iter().filter(|other| *other != name));
        replica
    }

    fn at(steady_ms: u64) -> Now {
        Now { wall_ms: 1_800_000_000_000 + steady_ms, steady_ms }
    }

    /// Delivers messages between two replicas until neither has any.
    fn exchange(now: Now, a: &mut Replica, b: &mut Replica) {
        loop {
            let (from_a, from_b) = (a.poll(), b.poll());
            if from_a.is_none() && from_b.is_none() {
                return;
            }
            from_a.into_iter().for_each(|outgoing| b.receive(now, &outgoing.message).unwrap());
            from_b.into_iter().for_each(|outgoing| a.receive(now, &outgoing.message).unwrap());
        }
    }

    #[test]
    fn a_write_is_timed_until_acknowledged_and_polls_do_not_replicate_it() {
        let [mut a, mut b] = NAMES.map(replica);
        exchange(at(0), &mut a, &mut b);
        let mut write_latency = WriteLatencies::new(0);
        let mut turn = |ms: u64, a: &mut Replica| {
            write_latency.on_turn(Instant::ZERO + Duration::from_millis(ms), at(ms), a);
            write_latency.iter().next().map(|write| (write.acked_by, write.took))
        };
        assert_eq!(turn(1, &mut a), None);
        a.store_mut().set(at(2), b"k", b"v", SetOptions::default()).unwrap();
        for ms in [2, 4, 20] {
            assert_eq!(turn(ms, &mut a), Some((0, None)));
            exchange(at(ms), &mut a, &mut b);
            assert_eq!(b.store().get(b"k"), None, "it is measured, and not helped");
        }
        let news = a.store_mut().news(0, 1_200);
        news.iter().for_each(|part| b.receive(at(21), part).unwrap());
        assert_eq!(turn(32, &mut a), Some((0, None)));
        exchange(at(32), &mut a, &mut b);
        assert_eq!(turn(33, &mut a), Some((1, Some(Duration::from_millis(31)))));
        assert_eq!(write_latency.wake_at(), None);
    }

    #[test]
    fn a_busy_writer_requests_five_acks_a_second() {
        let [mut a, mut b] = NAMES.map(replica);
        exchange(at(0), &mut a, &mut b);
        let (mut write_latency, mut requests) = (WriteLatencies::new(0), 0);
        for ms in (0..100_000).step_by(10) {
            let written = a.store_mut().set(at(ms), b"k", b"v", SetOptions::default()).unwrap();
            let news = a.store_mut().news(written.number - 1, 1_200);
            news.iter().for_each(|part| b.receive(at(ms), part).unwrap());
            for ms in [ms, ms + 1] {
                write_latency.on_turn(Instant::ZERO + Duration::from_millis(ms), at(ms), &mut a);
            }
            while let Some(request) = a.poll() {
                requests += 1;
                b.receive(at(ms + 1), &request.message).unwrap();
            }
            exchange(at(ms + 1), &mut a, &mut b);
        }
        assert!((500..560).contains(&requests), "{requests} requests in 100 s");
    }

    #[test]
    fn the_history_is_bounded() {
        let mut a = replica(b"a");
        a.set_members(at(0), []);
        let mut write_latency = WriteLatencies::new(0);
        for ms in 0..100 {
            a.store_mut().set(at(ms), b"k", b"v", SetOptions::default()).unwrap();
            write_latency.on_turn(Instant::ZERO + Duration::from_millis(ms), at(ms), &mut a);
        }
        assert_eq!(write_latency.iter().count(), HISTORY_LEN);
        assert_eq!(write_latency.iter().next().unwrap().at_ms, at(99).wall_ms);
    }
}
