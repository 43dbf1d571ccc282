//! Chooses the first voters of a total order, and the successors of lost voters. Each voter holds a *seat*.

use alloc::collections::BTreeSet;

use crate::machine::Peer;

/// The voters, and the number of votes that form a quorum.
pub(super) type Quorum = (BTreeSet<Peer>, usize);

/// Returns the initial voters: the first `expect` live members by name. The set is empty if there are fewer members.
pub(super) fn founders(live: &BTreeSet<Peer>, expect: usize) -> BTreeSet<Peer> {
    if live.len() < expect { BTreeSet::new() } else { live.iter().take(expect).cloned().collect() }
}

/// Returns the seats after one lost voter has been replaced by a live member.
///
/// `may(lost, successor)` decides which replacements are allowed. A new boot of the lost member is preferred.
///
/// Returns `None` if no replacement is allowed, or if no majority of the seats is live. Without that majority, the
/// change could not be committed, and neither the old nor the new holder could vote in the meantime.
pub(super) fn replace_voter(
    seats: &BTreeSet<Peer>,
    live: &BTreeSet<Peer>,
    may: impl Fn(&Peer, &Peer) -> bool,
) -> Option<BTreeSet<Peer>> {
    let pairs = || {
        let successors = |lost| live.difference(seats).map(move |successor| (lost, successor));
        seats.difference(live).flat_map(successors).filter(|(lost, successor)| may(lost, successor))
    };
    let same = pairs().find(|(lost, successor)| lost.name == successor.name);
    let (lost, successor) = same.or_else(|| pairs().next())?;
    if seats.intersection(live).count() <= seats.len() / 2 {
        return None;
    }
    let mut next = seats.clone();
    next.remove(lost);
    next.insert(successor.clone());
    Some(next)
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, NodeName};

    use super::*;

    fn peers(parcel_index: &[(&str, u32)]) -> BTreeSet<Peer> {
        let peer = |(name, epoch): &(&str, u32)| Peer {
            name: NodeName::new(name.as_bytes()).unwrap(),
            epoch: BootEpoch(*epoch),
        };
        parcel_index.iter().map(peer).collect()
    }

    #[test]
    fn a_group_is_founded_when_all_are_there() {
        assert_eq!(founders(&peers(&[("a", 1), ("b", 1)]), 3), peers(&[]));
        let four = peers(&[("a", 1), ("b", 1), ("c", 1), ("d", 1)]);
        assert_eq!(founders(&four, 3), peers(&[("a", 1), ("b", 1), ("c", 1)]));
    }

    #[test]
    fn a_seat_goes_to_the_next_boot_first() {
        let seats = peers(&[("a", 1), ("b", 1), ("c", 1)]);
        let live = peers(&[("a", 1), ("aa", 1), ("b", 1), ("c", 2)]);
        let next = peers(&[("a", 1), ("b", 1), ("c", 2)]);
        assert_eq!(replace_voter(&seats, &live, |_, _| true), Some(next));
        let other = peers(&[("a", 1), ("aa", 1), ("b", 1)]);
        let is_another = |lost: &Peer, successor: &Peer| lost.name != successor.name;
        assert_eq!(replace_voter(&seats, &live, is_another), Some(other));
        assert_eq!(replace_voter(&seats, &live, |_, _| false), None);
    }

    #[test]
    fn no_seat_changes_hands_without_a_majority() {
        let seats = peers(&[("a", 1), ("b", 1), ("c", 1)]);
        let live = peers(&[("a", 1), ("b", 2), ("c", 2)]);
        assert_eq!(replace_voter(&seats, &live, |_, _| true), None);
    }
}
