//! The retry schedule for seeds, and the check of protocol versions before two member lists are merged.
//!
//! A *seed* is an address through which the application asked to join. The node joins by a push/pull with the seed,
//! which the module `exchange` carries out (`docs/reference/protocol.md#exchange-of-state`).

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::member::MemberState;
use super::table::Table;
use crate::identity::StreamId;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::{NodeState, Versions, WireState};

/// Maximum number of seeds.
pub const SEEDS_MAX: usize = 64;

/// An address given to `join` that has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Seed {
    addr: SocketAddr,
    attempts: u32,
    state: SeedState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SeedState {
    Due(Instant),
    Trying(StreamId),
}

/// Seeds that have not answered yet. Each is retried indefinitely, with exponential backoff.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    seeds: Vec<Seed>,
}

impl Seeds {
    /// Adds a seed to be tried at once; `false` if the list is full.
    pub(crate) fn add(&mut self, addr: SocketAddr, now: Instant) -> bool {
        if self.seeds.iter().any(|seed| seed.addr == addr) {
            return true;
        }
        if self.seeds.len() >= SEEDS_MAX {
            return false;
        }
        self.seeds.push(Seed { addr, attempts: 0, state: SeedState::Due(now) });
        true
    }

    /// Time of the next attempt.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let due = self.seeds.iter().filter_map(|seed| match seed.state {
            SeedState::Due(at) => Some(at),
            SeedState::Trying(_) => None,
        });
        due.min()
    }

    /// A seed whose attempt is due.
    pub(crate) fn due(&self, now: Instant) -> Option<SocketAddr> {
        let due = |seed: &&Seed| matches!(seed.state, SeedState::Due(at) if at <= now);
        self.seeds.iter().find(due).map(|seed| seed.addr)
    }

    pub(crate) fn on_attempt_started(&mut self, addr: SocketAddr, stream: StreamId) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.addr == addr) {
            seed.state = SeedState::Trying(stream);
        }
    }

    /// Removes a seed that answered, or is not wanted any more.
    pub(crate) fn remove(&mut self, addr: SocketAddr) {
        self.seeds.retain(|seed| seed.addr != addr);
    }

    /// Records a failed attempt. Returns the number of failed attempts, and the backoff.
    pub(crate) fn on_attempt_failed(
        &mut self,
        addr: SocketAddr,
        now: Instant,
        first: Duration,
        max: Duration,
        rng: &mut Rng,
    ) -> Option<(u32, Duration)> {
        let seed = self.seeds.iter_mut().find(|seed| seed.addr == addr)?;
        let doubled = first.saturating_mul(1_u32.checked_shl(seed.attempts).unwrap_or(u32::MAX));
        seed.attempts = seed.attempts.saturating_add(1);
        // Subtract up to 25 % of jitter, so that nodes that start together do not retry together.
        let pause = doubled.min(max);
        let pause = pause - rng.below_duration(pause / 4);
        seed.state = SeedState::Due(now + pause);
        Some((seed.attempts, pause))
    }

    /// Removes all seeds.
    pub(crate) fn clear(&mut self) {
        self.seeds.clear();
    }

    pub(crate) fn addrs(&self) -> impl ExactSizeIterator<Item = SocketAddr> {
        self.seeds.iter().map(|seed| seed.addr)
    }
}

/// Range of one protocol's versions among all members of an exchange (`docs/reference/protocol.md#versions`).
#[derive(Clone, Copy, Debug)]
struct VersionRange {
    /// Lowest and highest version that every live member understands.
    understood: (u8, u8),
    /// Lowest and highest version that any member speaks.
    spoken: (u8, u8),
}

impl VersionRange {
    const EMPTY: Self = Self { understood: (0, u8::MAX), spoken: (u8::MAX, 0) };

    fn add(&mut self, [min, max, spoken]: [u8; 3], is_alive: bool) {
        if is_alive {
            self.understood = (self.understood.0.max(min), self.understood.1.min(max));
        }
        self.spoken = (self.spoken.0.min(spoken), self.spoken.1.max(spoken));
    }

    const fn agrees(&self) -> bool {
        self.understood.0 <= self.spoken.0 && self.spoken.1 <= self.understood.1
    }
}

/// Returns whether our table and the `remote` list have compatible protocol versions.
///
/// Every alive member must understand the version that each member speaks. A record without version bytes counts as
/// speaking version 0.
pub(crate) fn versions_agree<'a>(
    table: &Table,
    remote: impl Iterator<Item = NodeState<'a>>,
) -> bool {
    let (mut protocol, mut delegate) = (VersionRange::EMPTY, VersionRange::EMPTY);
    let mut add = |versions: Versions, is_alive| {
        protocol.add(versions.protocol(), is_alive);
        delegate.add(versions.delegate(), is_alive);
    };
    for node in remote {
        match Versions::from_wire(&node.alive.vsn) {
            Some(versions) => add(versions, node.state == WireState::ALIVE),
            None => add(Versions::new([0; 3], [0; 3]), false),
        }
    }
    for (_, record) in table.iter().filter(|(_, record)| !record.is_tombstone()) {
        add(record.versions, record.state == MemberState::Alive);
    }
    protocol.agrees() && delegate.agrees()
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::membership::table::Record;
    use crate::rng::RngStream;
    use crate::wire::message::Alive;
    use crate::wire::msgpack::Blob;

    const SECOND: Duration = Duration::from_secs(1);

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[test]
    fn a_seed_is_retried_with_growing_pauses_until_it_answers() {
        let mut rng = Rng::child([5; 32], RngStream::PushPull);
        let (mut seeds, mut now) = (Seeds::default(), Instant::ZERO);
        assert!(seeds.add(addr(1), now));
        let mut pauses = Vec::new();
        for attempt in 1..=10 {
            assert_eq!(seeds.due(now), Some(addr(1)));
            seeds.on_attempt_started(addr(1), StreamId(1));
            assert_eq!((seeds.due(now), seeds.deadline()), (None, None));
            let (attempts, pause) =
                seeds.on_attempt_failed(addr(1), now, SECOND, 30 * SECOND, &mut rng).unwrap();
            assert_eq!(attempts, attempt);
            pauses.push(pause);
            now = seeds.deadline().unwrap();
        }
        for (pause, whole) in pauses.iter().zip([1, 2, 4, 8, 16, 30, 30, 30, 30, 30]) {
            let whole = whole * SECOND;
            assert!(*pause <= whole && *pause > whole * 3 / 4, "{pause:?} of {whole:?}");
        }
        seeds.remove(addr(1));
        assert_eq!((seeds.deadline(), seeds.addrs().len()), (None, 0));
    }

    #[test]
    fn seeds_are_limited_and_a_repeated_one_counts_once() {
        let mut seeds = Seeds::default();
        for port in 0..SEEDS_MAX as u16 {
            assert!(seeds.add(addr(port), Instant::ZERO));
        }
        assert!(seeds.add(addr(0), Instant::ZERO));
        assert!(!seeds.add(addr(9_999), Instant::ZERO));
    }

    fn agree(local: [u8; 6], remote: &[(&'static [u8], WireState)]) -> bool {
        let mut rng = Rng::child([5; 32], RngStream::Membership);
        let mut table = Table::new([1; 32], 10);
        let mut record = Record::sample("local", 1);
        record.versions = Versions::from_wire(&local).unwrap();
        table.insert(record, &mut rng).unwrap();
        let nodes = remote.iter().map(|&(vsn, state)| NodeState {
            alive: Alive { vsn: Blob::Borrowed(vsn), ..Alive::default() },
            state,
        });
        versions_agree(&table, nodes)
    }

    #[test]
    fn versions_must_lie_in_the_range_of_every_live_member() {
        let ours = [1, 5, 2, 0, 0, 0];
        let alive = WireState::ALIVE;
        assert!(agree(ours, &[(&[1, 5, 2, 0, 0, 0], alive)]));
        assert!(agree(ours, &[(&[1, 4, 3, 0, 0, 0], alive)]));
        assert!(!agree(ours, &[(&[3, 5, 3, 0, 0, 0], alive)]), "they cannot read our 2");
        assert!(!agree(ours, &[(&[1, 7, 6, 0, 0, 0], alive)]), "we cannot read their 6");
        assert!(!agree(ours, &[(&[1, 5, 2, 2, 5, 4], alive)]), "a Serf agent wants 2 to 5");
        assert!(agree([1, 5, 2, 2, 5, 4], &[(&[1, 5, 2, 2, 5, 5], alive)]));
    }

    #[test]
    fn a_dead_record_does_not_narrow_the_range_but_must_lie_in_it() {
        let ours = [1, 5, 2, 0, 0, 0];
        let dead = WireState::DEAD;
        assert!(agree(ours, &[(&[3, 5, 3, 0, 0, 0], dead)]));
        assert!(!agree(ours, &[(&[1, 7, 6, 0, 0, 0], dead)]));
        assert!(!agree(ours, &[(&[], dead)]), "no version bytes count as version 0");
    }
}
