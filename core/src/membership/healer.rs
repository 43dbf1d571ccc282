//! Heals partitions by contacting *lost peers* (members that were declared dead) and seeds again.
//!
//! memberlist forgets dead members after a while and never dials them again, so a long partition becomes permanent.
//! This node remembers their addresses, and occasionally starts a push/pull with one of them. The whole cluster makes
//! about six such attempts per minute, whatever its size. Ringpop uses the same rate.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::push_pull::SEEDS_MAX;
use crate::rng::Rng;
use crate::time::Instant;

/// Maximum number of remembered lost peers. Beyond that, the oldest is dropped.
pub(super) const LOST_MAX: usize = 128;

/// Average number of members in the whole cluster that contact a lost peer in each healing interval.
const SEARCHERS: usize = 3;

/// A peer that was believed dead.
#[derive(Clone, Copy, Debug)]
struct LostPeer {
    addr: SocketAddr,
    since: Instant,
}

/// Lost peers and seeds, to be contacted again.
#[derive(Debug, Default)]
pub(crate) struct Healer {
    /// Lost peers in the order of loss.
    lost: Vec<LostPeer>,
    /// All seeds ever given to this node, to find the other members after starting alone.
    seeds: Vec<SocketAddr>,
}

impl Healer {
    /// Records that a peer was declared dead.
    pub(super) fn add_lost(&mut self, addr: SocketAddr, now: Instant) {
        self.lost.retain(|lost| lost.addr != addr);
        if self.lost.len() >= LOST_MAX {
            self.lost.remove(0);
        }
        self.lost.push(LostPeer { addr, since: now });
    }

    /// Stops searching for a peer.
    pub(crate) fn forget(&mut self, addr: SocketAddr) {
        self.lost.retain(|lost| lost.addr != addr);
    }

    /// Records a seed.
    pub(crate) fn remember_seed(&mut self, addr: SocketAddr) {
        if self.seeds.contains(&addr) {
            return;
        }
        if self.seeds.len() >= SEEDS_MAX {
            self.seeds.remove(0);
        }
        self.seeds.push(addr);
    }

    /// Stops searching altogether.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Picks a lost peer or a seed that is not a live member, and forgets peers that were lost more than `keep` ago.
    ///
    /// Returns `None` if nobody is missing. In a large cluster it also returns `None` most of the time, at random, so
    /// that only about [`SEARCHERS`] members make an attempt.
    pub(crate) fn pick(
        &mut self,
        now: Instant,
        keep: Duration,
        live_members: usize,
        rng: &mut Rng,
        is_live: impl Fn(SocketAddr) -> bool,
    ) -> Option<SocketAddr> {
        self.lost.retain(|lost| now.saturating_since(lost.since) <= keep && !is_live(lost.addr));
        if rng.below(live_members) >= SEARCHERS {
            return None;
        }
        let seeds = self.seeds.iter().copied().filter(|&seed| !is_live(seed));
        let missing: Vec<_> = self.lost.iter().map(|lost| lost.addr).chain(seeds).collect();
        missing.get(rng.below(missing.len())).copied()
    }

    /// Returns a few seeds for a node that has no live peers.
    ///
    /// Such a node cannot rely on the lost peers alone. They may have moved, or forged members may have displaced them.
    pub(crate) fn some_seeds(&self, rng: &mut Rng) -> impl Iterator<Item = SocketAddr> + '_ {
        let first = rng.below(self.seeds.len());
        let some = SEARCHERS.min(self.seeds.len());
        self.seeds.iter().copied().cycle().skip(first).take(some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::RngStream;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn at(seconds: u32) -> Instant {
        Instant::ZERO + seconds * SECOND
    }

    fn rng() -> Rng {
        Rng::child([5; 32], RngStream::Healing)
    }

    #[test]
    fn the_missing_are_picked_until_they_are_back_or_given_up() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        let mut pick = |healer: &mut Healer, now, live: u16| {
            healer.pick(now, HOUR, 1, &mut rng, |missing| missing == addr(live))
        };
        assert_eq!(pick(&mut healer, at(0), 0), None);
        healer.add_lost(addr(1), at(0));
        assert_eq!(pick(&mut healer, at(1), 0), Some(addr(1)));
        assert_eq!(pick(&mut healer, at(2), 1), None, "it is back");
        assert_eq!(pick(&mut healer, at(3), 0), None, "and forgotten");
        healer.add_lost(addr(2), at(10));
        assert_eq!(pick(&mut healer, at(3_610), 0), Some(addr(2)));
        assert_eq!(pick(&mut healer, at(3_611), 0), None, "given up");
        healer.remember_seed(addr(3));
        assert_eq!(pick(&mut healer, at(9_999), 0), Some(addr(3)), "seeds are never given up");
        assert_eq!(pick(&mut healer, at(9_999), 3), None);
        assert_eq!(pick(&mut healer, at(9_999), 0), Some(addr(3)));
    }

    #[test]
    fn a_cluster_asks_as_often_whatever_its_size() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        healer.add_lost(addr(1), at(0));
        for (members, least, most) in [(1, 3_000, 3_000), (3, 3_000, 3_000), (300, 15, 60)] {
            let turns = 0..3_000;
            let asked = turns
                .filter(|_| healer.pick(at(0), HOUR, members, &mut rng, |_| false).is_some())
                .count();
            assert!((least..=most).contains(&asked), "{asked} of 3000 with {members} members");
        }
    }

    #[test]
    fn the_lonely_ask_a_few_seeds_at_a_time_and_each_in_turn() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        assert_eq!(healer.some_seeds(&mut rng).count(), 0);
        healer.remember_seed(addr(0));
        assert_eq!(healer.some_seeds(&mut rng).collect::<Vec<_>>(), [addr(0)], "once");
        for port in 0..10 {
            healer.remember_seed(addr(port));
        }
        let mut asked = [0; 10];
        for _ in 0..1_000 {
            let some: Vec<_> = healer.some_seeds(&mut rng).collect();
            assert_eq!(some.len(), SEARCHERS);
            some.iter().for_each(|seed| asked[usize::from(seed.port())] += 1);
        }
        assert!(asked.iter().all(|times| (200..400).contains(times)), "{asked:?}");
    }

    #[test]
    fn memory_is_bounded_and_the_latest_are_kept() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        for port in 0..1_000 {
            healer.add_lost(addr(port), at(u32::from(port)));
            healer.remember_seed(addr(port));
        }
        assert_eq!((healer.lost.len(), healer.seeds.len()), (LOST_MAX, SEEDS_MAX));
        for _ in 0..1_000 {
            let picked = healer.pick(at(1_000), HOUR, 1, &mut rng, |_| false).unwrap();
            assert!(picked.port() >= 1_000 - 128);
        }
    }
}
