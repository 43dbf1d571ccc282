//! Heals partitions by contacting *lost peers* (members that were declared dead) and seeds again.
//!
//! memberlist forgets dead members after a while and never dials them again, so a long partition becomes permanent.
//! This node remembers their addresses, and occasionally contacts them. About six members search per minute, whatever
//! the size of the cluster. Ringpop uses the same rate.
//!
//! Each search tries one missing seed, one of the latest losses and one older loss. The three are drawn separately, so
//! that a hundred workers that were killed yesterday cannot crowd out the other side of today's partition.
//!
//! A seed is trusted by its address, until the application forgets the seed. A lost peer is trusted only by its name,
//! because its address may have gone to a member of another cluster. So the push/pull with a lost peer starts only after
//! the peer has answered a ping for that name.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::push_pull::SEEDS_MAX;
use super::table::{Record, Table};
use crate::identity::NodeName;
use crate::rng::Rng;
use crate::time::Instant;

/// Maximum number of remembered lost peers. Beyond that, the oldest is dropped.
pub(super) const LOST_MAX: usize = 128;

/// Average number of members in the whole cluster that contact a lost peer in each healing interval.
const SEARCHERS: usize = 3;

/// Number of the latest losses that are drawn separately from the older ones.
const RECENT_LOSSES: usize = 4;

/// The first pause between the searches of a node that has lost its last peer.
const FIRST_PAUSE_ALONE: Duration = Duration::from_secs(1);

/// A peer that was believed dead.
#[derive(Clone, Debug)]
pub(super) struct LostPeer {
    pub(super) name: NodeName,
    pub(super) addr: SocketAddr,
    since: Instant,
}

/// The addresses to contact in one healing interval.
#[derive(Debug, Default)]
pub(super) struct Search {
    pub(super) seeds: Vec<SocketAddr>,
    pub(super) lost: Vec<LostPeer>,
}

/// Lost peers and seeds, to be contacted again.
#[derive(Debug, Default)]
pub(crate) struct Healer {
    /// Lost peers in the order of loss.
    lost: Vec<LostPeer>,
    /// The seeds that the application has given and not forgotten, including those that have answered.
    seeds: Vec<SocketAddr>,
}

impl Healer {
    /// Records that a peer was declared dead.
    pub(super) fn add_lost(&mut self, name: NodeName, addr: SocketAddr, now: Instant) {
        self.forget_peer(&name);
        if self.lost.len() >= LOST_MAX {
            self.lost.remove(0);
        }
        self.lost.push(LostPeer { name, addr, since: now });
    }

    /// Stops searching for a peer.
    pub(super) fn forget_peer(&mut self, name: &NodeName) {
        self.lost.retain(|lost| lost.name != *name);
    }

    /// Stops contacting an address, both as a seed and as the address of a lost peer.
    pub(super) fn forget_addr(&mut self, addr: SocketAddr) {
        self.seeds.retain(|&seed| seed != addr);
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

    pub(super) fn seeds(&self) -> &[SocketAddr] {
        &self.seeds
    }

    /// Iterates over the addresses of the seeds and of the lost peers.
    pub(super) fn addrs(&self) -> impl Iterator<Item = SocketAddr> {
        self.seeds.iter().copied().chain(self.lost.iter().map(|lost| lost.addr))
    }

    /// Stops searching altogether.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the pause before the next search, if this node has lost all its peers. The pause grows with the silence.
    ///
    /// In a larger cluster, the gossip of many members soon crosses a partition that has ended. Two members have nothing
    /// left to gossip, and would stay apart for up to a whole healing interval.
    pub(super) fn pause_alone(&self, now: Instant, table: &Table) -> Option<Duration> {
        let latest = self.lost.last().filter(|_| table.live() == 1)?;
        Some((now.saturating_since(latest.since) / 2).max(FIRST_PAUSE_ALONE))
    }

    /// Picks seeds and lost peers that are not live members, and forgets peers that were lost more than `keep` ago.
    ///
    /// In a large cluster the search is empty most of the time, at random, so that only about [`SEARCHERS`] members make
    /// an attempt.
    pub(super) fn pick(
        &mut self,
        now: Instant,
        keep: Duration,
        table: &Table,
        rng: &mut Rng,
    ) -> Search {
        let is_live = |found: Option<(_, &Record)>| found.is_some_and(|(_, it)| it.state.is_live());
        self.lost.retain(|lost| {
            now.saturating_since(lost.since) <= keep
                && !is_live(table.find_record(lost.name.as_bytes()))
                && !is_live(table.find_record_at(lost.addr))
        });
        if rng.below(table.live()) >= SEARCHERS {
            return Search::default();
        }
        // A node that is alone cannot count on other searchers, so it tries several seeds. They may include its own
        // address, in case another node has that address by now.
        let is_alone = table.live() == 1;
        let mut seeds = self.seeds.clone();
        seeds.retain(|&seed| is_alone || !is_live(table.find_record_at(seed)));
        rng.shuffle(&mut seeds);
        seeds.truncate(if is_alone { SEARCHERS } else { 1 });
        let (older, recent) = self.lost.split_at(self.lost.len().saturating_sub(RECENT_LOSSES));
        let drawn = [recent, older].into_iter().filter_map(|lost| lost.get(rng.below(lost.len())));
        let lost = drawn.filter(|lost| !seeds.contains(&lost.addr)).cloned().collect();
        Search { seeds, lost }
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

    fn lose(healer: &mut Healer, port: u16, now: Instant) {
        healer.add_lost(NodeName::new(alloc::format!("{port}")).unwrap(), addr(port), now);
    }

    fn ports(search: &Search) -> Vec<u16> {
        let lost = search.lost.iter().map(|lost| &lost.addr);
        search.seeds.iter().chain(lost).map(SocketAddr::port).collect()
    }

    #[test]
    fn the_missing_are_picked_until_they_are_back_or_given_up() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        let mut pick = |healer: &mut Healer, now, members| {
            ports(&healer.pick(now, HOUR, &Table::sample(members).0, &mut rng))
        };
        assert!(pick(&mut healer, at(0), 2).is_empty());
        lose(&mut healer, 2, at(0));
        assert_eq!(pick(&mut healer, at(1), 2), [2]);
        assert!(pick(&mut healer, at(2), 3).is_empty(), "it is back");
        assert!(pick(&mut healer, at(3), 2).is_empty(), "and forgotten");
        healer.add_lost(NodeName::new("1").unwrap(), addr(9), at(3));
        assert!(pick(&mut healer, at(4), 2).is_empty(), "it is back at another address");
        lose(&mut healer, 2, at(10));
        assert_eq!(pick(&mut healer, at(3_610), 2), [2]);
        assert!(pick(&mut healer, at(3_611), 2).is_empty(), "given up");
        healer.remember_seed(addr(2));
        assert_eq!(pick(&mut healer, at(9_999), 2), [2], "seeds do not expire");
        assert!(pick(&mut healer, at(9_999), 3).is_empty());
        assert_eq!(pick(&mut healer, at(9_999), 2), [2]);
    }

    #[test]
    fn a_cluster_asks_as_often_whatever_its_size() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        lose(&mut healer, 999, at(0));
        for (members, least, most) in [(1, 3_000, 3_000), (3, 3_000, 3_000), (300, 15, 60)] {
            let (table, _) = Table::sample(members);
            let asked: usize =
                (0..3_000).map(|_| healer.pick(at(0), HOUR, &table, &mut rng).lost.len()).sum();
            assert!((least..=most).contains(&asked), "{asked} of 3000 with {members} members");
        }
    }

    #[test]
    fn the_lonely_ask_a_few_seeds_at_a_time_and_each_in_turn() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        let (table, _) = Table::sample(1);
        healer.remember_seed(addr(0));
        assert_eq!(healer.pick(at(0), HOUR, &table, &mut rng).seeds, [addr(0)], "once");
        for port in 0..10 {
            healer.remember_seed(addr(port));
        }
        let mut asked = [0; 10];
        for _ in 0..1_000 {
            let some = healer.pick(at(0), HOUR, &table, &mut rng).seeds;
            assert_eq!(some.len(), SEARCHERS);
            some.iter().for_each(|seed| asked[usize::from(seed.port())] += 1);
        }
        assert!(asked.iter().all(|times| (200..400).contains(times)), "{asked:?}");
    }

    #[test]
    fn memory_is_bounded_and_the_latest_are_kept() {
        let (mut healer, mut rng) = (Healer::default(), rng());
        for port in 0..1_000 {
            lose(&mut healer, port, at(u32::from(port)));
            healer.remember_seed(addr(1_000 + port));
        }
        assert_eq!((healer.lost.len(), healer.seeds.len()), (LOST_MAX, SEEDS_MAX));
        let (table, _) = Table::sample(2);
        for _ in 0..100 {
            let picked = ports(&healer.pick(at(1_000), HOUR, &table, &mut rng));
            assert!(matches!(picked[..], [1_936..2_000, 996..1_000, 872..996]), "{picked:?}");
        }
    }
}
