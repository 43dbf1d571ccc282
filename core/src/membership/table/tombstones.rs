//! Tombstones: the records of members that died or left so long ago that they no longer receive gossip.
//!
//! memberlist forgets such a member, including its last incarnation. Suppose that A dies while B is disconnected. When
//! B returns, it still lists A as alive, and so revives A in the whole cluster. We keep A's record as a tombstone,
//! whose incarnation shows that B's entry is stale.
//!
//! A tombstone is not probed, and does not count towards the cluster size. A push/pull includes it only to correct a
//! peer that lists the member as live, or to heal a partition.

use core::net::SocketAddr;
use core::time::Duration;

use alloc::vec::Vec;

use super::{MEMBERS_PER_ADDR_MAX, Table};
use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::NodeAddr;

/// Lower and upper bound of the limit on the number of tombstones.
///
/// Between these bounds, the limit is the peak number of live members. With the current number, a shrinking cluster
/// would drop tombstones just when it needs them most. The upper bound protects against a peer that invents members.
const TOMBSTONES_MAX: (usize, usize) = (32, 1_024);

/// Retention of dead members and of those that left.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// Time after its death for which a member still counts as part of the cluster. It then becomes a tombstone.
    pub(crate) gossip: Duration,
    /// Time after the member's death at which its tombstone is removed.
    pub(crate) tombstones: Duration,
}

impl Table {
    /// Cleans up at the end of a probe round, and shuffles the probe order (`docs/reference/protocol.md#gossip`).
    ///
    /// Members other than `me` that have been gone for longer than `keep.gossip` become tombstones. Expired and surplus
    /// tombstones are removed, and `reaped` is called for each of them.
    pub(crate) fn reap_and_shuffle(
        &mut self,
        me: MemberId,
        now: Instant,
        keep: Retention,
        rng: &mut Rng,
        mut reaped: impl FnMut(MemberId, NodeName),
    ) {
        let mut order = core::mem::take(&mut self.order);
        order.retain(|&index| {
            let id = self.id_of(index);
            let stays = self.get(id).is_none_or(|record| {
                let age = now.saturating_since(record.since);
                id == me || record.state.is_live() || age <= keep.gossip
            });
            if !stays {
                self.make_tombstone(id);
            }
            stays
        });
        rng.shuffle(&mut order);
        self.order = order;
        for tombstone in self.expired_tombstones(now, keep.tombstones) {
            if let Some(name) = self.remove_tombstone(tombstone) {
                reaped(tombstone, name);
            }
        }
    }

    fn make_tombstone(&mut self, id: MemberId) {
        let Some(record) = self.get_mut(id) else { return };
        record.set_tombstone(true);
        self.tombstones.push_back(id.index);
    }

    fn expired_tombstones(&self, now: Instant, keep: Duration) -> Vec<MemberId> {
        let (least, most) = TOMBSTONES_MAX;
        let surplus = self.tombstones.len().saturating_sub(self.live_peak.clamp(least, most));
        let is_old = |index| now.saturating_since(self.record(index).since) > keep;
        let tombstones = self.tombstones.iter().copied().enumerate();
        let unwanted = tombstones.filter(|&(position, index)| position < surplus || is_old(index));
        unwanted.map(|(_, index)| self.id_of(index)).collect()
    }

    /// Removes a member that is dead or has left, tombstone or not. Returns its name.
    pub(crate) fn forget(&mut self, id: MemberId) -> Option<NodeName> {
        let record = self.get(id).filter(|record| !record.state.is_live())?;
        if !record.is_tombstone() {
            self.order.retain(|&index| index != id.index);
            self.make_tombstone(id);
        }
        self.remove_tombstone(id)
    }

    /// Removes a tombstone. Returns its name.
    pub(crate) fn remove_tombstone(&mut self, id: MemberId) -> Option<NodeName> {
        if !self.get(id)?.is_tombstone() {
            return None;
        }
        self.tombstones.retain(|&index| index != id.index);
        self.remove(id).map(|record| record.name)
    }

    /// Makes a tombstone part of the cluster again.
    pub(super) fn revive(&mut self, id: MemberId) {
        let Some(record) = self.get_mut(id).filter(|record| record.is_tombstone()) else { return };
        record.set_tombstone(false);
        self.tombstones.retain(|&index| index != id.index);
        self.append_to_order(id.index);
    }

    /// Returns the oldest tombstone that must be dropped so that a member can be inserted at, or moved to, an address;
    /// `None` if there is room, or if dropping none would help.
    pub(crate) fn tombstone_to_evict(&self, addr: NodeAddr, is_new: bool) -> Option<MemberId> {
        let addr: SocketAddr = addr.socket_addr();
        let is_full = is_new && self.records() >= self.members_max;
        let is_crowded = self.at(addr).count() >= MEMBERS_PER_ADDR_MAX;
        if !is_full && !is_crowded {
            return None;
        }
        let is_there = |index: u32| self.record(index).addr.socket_addr() == addr;
        let tombstone = self.tombstones.iter().find(|&&index| !is_crowded || is_there(index));
        tombstone.map(|&index| self.id_of(index))
    }

    /// All tombstones, oldest first.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.tombstones.iter().map(|&index| self.id_of(index))
    }

    /// The member at an address, unless it is a tombstone.
    pub(crate) fn find_member_at(&self, addr: SocketAddr) -> Option<MemberId> {
        let found = self.find_record_at(addr);
        found.filter(|(_, record)| !record.is_tombstone()).map(|(id, _)| id)
    }

    pub(super) fn check_tombstones(&self, buried: usize) {
        assert!(self.tombstones.len() <= self.records(), "tombstones are records");
        for &index in &self.tombstones {
            let record = self.record(index);
            assert!(
                record.is_tombstone() && !record.state.is_live(),
                "only the dead have tombstones"
            );
        }
        assert_eq!(buried, self.tombstones.len(), "every tombstone is listed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::member::MemberState;
    use crate::membership::table::Record;
    use alloc::format;

    const SECOND: Duration = Duration::from_secs(1);
    const KEEP: Retention =
        Retention { gossip: Duration::from_secs(30), tombstones: Duration::from_secs(3_600) };

    fn at(seconds: u32) -> Instant {
        Instant::ZERO + seconds * SECOND
    }

    fn reap(table: &mut Table, rng: &mut Rng, now: Instant) -> Vec<NodeName> {
        let me = table.find(b"0").unwrap();
        let mut names = Vec::new();
        table.reap_and_shuffle(me, now, KEEP, rng, |_, name| names.push(name));
        table.check();
        names
    }

    #[test]
    fn the_long_dead_leave_the_cluster_and_stay_known() {
        let (mut table, mut rng) = Table::sample(4);
        let dead = table.find(b"2").unwrap();
        table.set_state(dead, MemberState::Dead, at(0));
        assert!(reap(&mut table, &mut rng, at(30)).is_empty());
        assert_eq!((table.len(), table.tombstones().count()), (4, 0), "it still hears gossip");
        assert!(reap(&mut table, &mut rng, at(31)).is_empty());
        assert_eq!((table.len(), table.records(), table.live()), (3, 4, 3));
        assert_eq!(table.tombstones().collect::<Vec<_>>(), [dead]);
        assert!((0..3).all(|index| table.order().get(index) != Some(dead)), "nobody probes it");
        let addr = table.get(dead).unwrap().addr.socket_addr();
        assert_eq!((table.find(b"2"), table.find_addr(addr)), (Some(dead), Some(dead)));
        assert_eq!(table.find_member_at(addr), None);
        assert!(reap(&mut table, &mut rng, at(3_600)).is_empty());
        assert_eq!(reap(&mut table, &mut rng, at(3_601)), [NodeName::new("2").unwrap()]);
        assert_eq!((table.records(), table.find(b"2")), (3, None));
    }

    #[test]
    fn whoever_comes_back_from_a_grave_is_probed_again() {
        let (mut table, mut rng) = Table::sample(3);
        let dead = table.find(b"1").unwrap();
        table.set_state(dead, MemberState::Left, at(0));
        reap(&mut table, &mut rng, at(31));
        table.set_state(dead, MemberState::Alive, at(40));
        table.check();
        assert_eq!((table.len(), table.tombstones().count(), table.live()), (3, 0, 3));
        assert!((0..3).any(|index| table.order().get(index) == Some(dead)));
    }

    #[test]
    fn a_cluster_that_shrinks_keeps_its_tombstones_up_to_the_limit() {
        for (live, died, most) in [(8, 62, 62), (100, 900, 900), (10, 1_200, 1_024)] {
            let (mut table, mut rng) = Table::sample(live + died);
            for name in live..live + died {
                let id = table.find(format!("{name}").as_bytes()).unwrap();
                table.set_state(id, MemberState::Dead, at(0));
            }
            let forgotten = reap(&mut table, &mut rng, at(31));
            assert_eq!(table.tombstones().count(), most, "of {live} live ones");
            assert_eq!(forgotten.len(), usize::from(died) - most);
        }
    }

    #[test]
    fn members_that_come_and_go_leave_as_many_tombstones_as_the_cluster_ever_had_members() {
        for (live, most) in [(10, 32), (60, 61)] {
            let (mut table, mut rng) = Table::sample(live);
            for port in live..live + 100 {
                let id = table.insert(Record::sample(&format!("{port}"), port), &mut rng).unwrap();
                table.set_state(id, MemberState::Left, at(0));
            }
            reap(&mut table, &mut rng, at(31));
            assert_eq!(table.tombstones().count(), most, "of {live} live ones");
        }
    }

    #[test]
    fn graves_make_room() {
        let mut rng = Rng::child([5; 32], crate::rng::RngStream::Membership);
        let mut table = Table::new([1; 32], 3);
        for port in 0..3 {
            table.insert(Record::sample(&format!("{port}"), port), &mut rng).unwrap();
        }
        let addr = |port| Record::sample("x", port).addr;
        assert_eq!(table.tombstone_to_evict(addr(9), true), None, "there is none");
        let dead = table.find(b"1").unwrap();
        table.set_state(dead, MemberState::Dead, at(0));
        reap(&mut table, &mut rng, at(31));
        assert_eq!(table.tombstone_to_evict(addr(9), true), Some(dead));
        assert_eq!(table.tombstone_to_evict(addr(9), false), None, "nobody is added");
        assert_eq!(table.remove_tombstone(dead), Some(NodeName::new("1").unwrap()));
        assert_eq!(table.remove_tombstone(dead), None);
        assert!(table.insert(Record::sample("9", 9), &mut rng).is_ok());
        table.check();
    }

    #[test]
    fn at_a_crowded_address_a_grave_of_that_address_makes_room() {
        let (mut table, mut rng) = Table::sample(3);
        for index in 1..MEMBERS_PER_ADDR_MAX {
            table.insert(Record::sample(&format!("more {index}"), 2), &mut rng).unwrap();
        }
        let [elsewhere, here] = [&b"1"[..], b"2"].map(|name| table.find(name).unwrap());
        for dead in [elsewhere, here] {
            table.set_state(dead, MemberState::Dead, at(0));
        }
        reap(&mut table, &mut rng, at(31));
        let addr = table.get(here).unwrap().addr;
        assert_eq!(table.tombstone_to_evict(addr, true), Some(here));
        assert_eq!(table.tombstone_to_evict(addr, false), Some(here));
    }
}
