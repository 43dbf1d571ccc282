//! Computes the *floor*: ring links that keep broadcasts flowing when a node's other neighbours die.
//!
//! A ring orders all live members by a hash of their names. Each node has a link to its successor and to its
//! predecessor. Both ends derive the link from the member list, without exchanging a message (Rapid §4.1).
//!
//! An *eager* link carries the payloads of broadcasts. A *lazy* link carries only their ids.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::hash;
use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};

/// Maximum number of rings.
pub(crate) const RINGS_MAX: usize = 2;

/// Number of live members at which a second ring is added. In a cluster this large, a single ring takes too long to
/// traverse, and both neighbours of some node die together too often.
const SECOND_RING_FROM: usize = 1_000;

/// Number of live members below which the second ring is dropped. Without this hysteresis, a cluster of about that size
/// would add and drop links at each join and death.
const SECOND_RING_TO: usize = 800;

/// Returns the number of rings for a cluster with `live` members. `kept` is the previous result.
///
/// Between the two thresholds, members may disagree, because they joined at different times. That is harmless. If only
/// one end knows a link, that end still sends ids, and the other end requests the rumours that it lacks.
pub(crate) const fn ring_count(live: usize, kept: usize) -> usize {
    let from = if kept < RINGS_MAX { SECOND_RING_FROM } else { SECOND_RING_TO };
    if live < from { 1 } else { RINGS_MAX }
}

/// In a large cluster with discovered links, only one in this many ring links starts eager.
///
/// Ring links are usually long-distance links. If all are eager, about a fifth of them deliver payloads slightly
/// earlier than nearby links do. Those links stay in the tree, and each costs an intercontinental copy.
const EAGER_ONE_IN: u128 = 5;

/// Number of live members from which only some ring links start eager. The rule ends below `SPARSE_EAGER_TO`, with the
/// same kind of hysteresis as [`SECOND_RING_TO`].
const SPARSE_EAGER_FROM: usize = 1_500;
const SPARSE_EAGER_TO: usize = 1_200;

/// Returns whether only some ring links start eager in a cluster of this size. `had` is the previous result.
pub(crate) const fn has_sparse_eager_links(live: usize, had: bool) -> bool {
    live >= if had { SPARSE_EAGER_TO } else { SPARSE_EAGER_FROM }
}

/// Returns whether the ring link between two members starts eager. Both ends compute the same result.
pub(crate) fn starts_eager(one: &NodeName, other: &NodeName) -> bool {
    let (first, second) = (one.min(other).as_bytes(), one.max(other).as_bytes());
    let len = u8::try_from(first.len()).expect("a name has at most 255 bytes");
    hash::agreed(&[b"gate", &[len], first, second]).is_multiple_of(EAGER_ONE_IN)
}

/// Position of a name in a ring. Equal positions are ordered by name.
fn position(ring: usize, name: &[u8]) -> u128 {
    hash::ring_position(u8::try_from(ring).unwrap_or(u8::MAX), name)
}

/// Returns the addresses of `me`'s neighbours in `rings` rings, without duplicates. Members that use no links are not
/// in the rings.
pub(crate) fn neighbors(table: &Table, me: MemberId, rings: usize) -> Vec<SocketAddr> {
    let mut found = Vec::new();
    for addr in (0..rings).flat_map(|ring| neighbors_in_ring(table, me, ring)).flatten() {
        if !found.contains(&addr) {
            found.push(addr);
        }
    }
    found
}

/// Returns the addresses of `me`'s successor and predecessor. Scans all members, unless the table has sorted its rings.
fn neighbors_in_ring(table: &Table, me: MemberId, ring: usize) -> [Option<SocketAddr>; 2] {
    let Some(my_record) = table.get(me) else { return [None; 2] };
    let mine = position(ring, my_record.name.as_bytes());
    let is_candidate =
        |id, record: &Record| id != me && record.state.is_live() && record.follows_links();
    if let Some(members) = table.walk_ring(ring, mine) {
        let mut addrs = members
            .filter(|&(id, record)| is_candidate(id, record))
            .map(|(_, record)| record.addr.socket_addr());
        let next = addrs.next();
        return [next, addrs.next_back().or(next)];
    }
    // The closest member found so far in each direction, with its distance around the ring.
    let (mut next, mut previous) = (None, None);
    for (id, record) in table.iter() {
        // The first 16 bits of the positions rule out nearly all members, without hashing their names.
        let steps = record.ring_prefix(ring).wrapping_sub(my_record.ring_prefix(ring));
        let is_beyond = |steps: u16, best: Option<(u128, SocketAddr)>| {
            best.is_some_and(|(best, _)| u128::from(steps) > (best >> 112) + 1)
        };
        if is_beyond(steps, next) && is_beyond(steps.wrapping_neg(), previous) {
            continue;
        }
        if !is_candidate(id, record) {
            continue;
        }
        let theirs = position(ring, record.name.as_bytes());
        let (ahead, behind) = (theirs.wrapping_sub(mine), mine.wrapping_sub(theirs));
        let addr = record.addr.socket_addr();
        if next.is_none_or(|(best, _)| ahead < best) {
            next = Some((ahead, addr));
        }
        if previous.is_none_or(|(best, _)| behind < best) {
            previous = Some((behind, addr));
        }
    }
    [next, previous].map(|best| best.map(|(_, addr)| addr))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::BootEpoch;
    use crate::membership::member::MemberState;
    use crate::time::Instant;
    use crate::wire::tags::{Advert, CAPABILITY_LINKS};

    fn table(size: u16) -> Table {
        let (mut table, _) = Table::sample(size);
        let advert = Advert { capabilities: CAPABILITY_LINKS, epoch: BootEpoch(1), zone: 0 };
        let ids: Vec<MemberId> = table.iter().map(|(id, _)| id).collect();
        for id in ids {
            table.get_mut(id).unwrap().set_meta(&advert.add_to(b"").unwrap());
        }
        table
    }

    fn ports(table: &Table, name: &str) -> Vec<u16> {
        let me = table.find(name.as_bytes()).unwrap();
        neighbors(table, me, ring_count(table.live(), 1)).iter().map(SocketAddr::port).collect()
    }

    #[test]
    fn the_ring_closes_over_all_and_both_ends_agree() {
        let table = table(50);
        let mut at = ports(&table, "0")[0];
        let (mut before, mut seen) = (0, Vec::from([0]));
        while at != 0 {
            let around = ports(&table, &alloc::format!("{at}"));
            assert_eq!(around.len(), 2);
            assert!(around.contains(&before), "{at} knows {before}");
            seen.push(at);
            let on = around.into_iter().find(|&port| port != before).unwrap();
            (before, at) = (at, on);
        }
        assert_eq!(seen.len(), 50);
    }

    #[test]
    fn sorted_rings_give_the_same_neighbours_as_a_scan_while_members_die() {
        let mut scanned = table(20);
        let mut sorted = scanned.clone();
        sorted.sort_rings();
        let ids: Vec<MemberId> = scanned.iter().map(|(id, _)| id).collect();
        for &dead in &ids {
            for &me in &ids {
                assert_eq!(neighbors(&sorted, me, RINGS_MAX), neighbors(&scanned, me, RINGS_MAX));
            }
            scanned.set_state(dead, MemberState::Dead, Instant::ZERO);
            sorted.set_state(dead, MemberState::Dead, Instant::ZERO);
        }
        assert!(sorted.walk_ring(0, 0).is_some() && scanned.walk_ring(0, 0).is_none());
    }

    #[test]
    fn a_size_between_the_boundaries_changes_no_links() {
        assert_eq!([1_499, 1_500].map(|live| has_sparse_eager_links(live, false)), [false, true]);
        assert_eq!([1_199, 1_200].map(|live| has_sparse_eager_links(live, true)), [false, true]);
    }

    #[test]
    fn a_gate_is_one_to_both_ends_and_pinned_because_they_are_of_many_versions() {
        let name = |n: u32| NodeName::new(alloc::format!("Node{n}")).unwrap();
        let gates = (1..=400).filter(|&n| starts_eager(&name(0), &name(n)));
        let gates: Vec<u32> = gates.collect();
        assert!(gates.iter().all(|&n| starts_eager(&name(n), &name(0))));
        assert_eq!((gates.len(), &gates[..3]), (79, &[3, 8, 13][..]));
    }

    #[test]
    fn who_dies_makes_neighbours_of_its_neighbours() {
        let mut table = table(10);
        let around = ports(&table, "3");
        let dead = table.find(b"3").unwrap();
        table.set_state(dead, MemberState::Dead, Instant::ZERO);
        let [a, b] = around[..] else { panic!("two neighbours: {around:?}") };
        assert!(ports(&table, &alloc::format!("{a}")).contains(&b));
        assert!(ports(&table, &alloc::format!("{b}")).contains(&a));
    }

    #[test]
    fn few_members_and_plain_ones_make_a_short_floor() {
        assert!(ports(&table(1), "0").is_empty());
        assert_eq!(ports(&table(2), "0"), [1]);
        let (plain, _) = Table::sample(5);
        assert!(ports(&plain, "0").is_empty(), "they do not take envelopes");
    }

    #[test]
    fn a_thousand_members_have_two_rings() {
        assert!(ports(&table(1_000), "7").len() > 2);
    }

    #[test]
    fn the_second_ring_comes_at_1000_and_goes_below_800() {
        let after = |kept| [799, 800, 801, 999, 1_000, 1_001].map(|live| ring_count(live, kept));
        assert_eq!(after(1), [1, 1, 1, 1, 2, 2]);
        assert_eq!(after(2), [1, 2, 2, 2, 2, 2]);
        assert_eq!(after(0), after(1), "a node that has kept none yet");
    }

    #[test]
    fn a_cluster_that_hovers_around_a_boundary_keeps_its_rings() {
        for (sizes, kept) in [([1_000, 999, 1_001, 999], 2), ([799, 800, 801, 799], 1)] {
            let mut rings_now = ring_count(sizes[0], 2);
            for live in sizes {
                rings_now = ring_count(live, rings_now);
                assert_eq!(rings_now, kept, "{live}");
            }
        }
    }
}
