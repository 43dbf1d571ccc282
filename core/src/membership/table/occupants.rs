//! Decides which of several live members is really at their common address.
//!
//! Suppose that A is killed, and B starts at A's address. Both are listed as live until A's failure is detected. B's
//! datagrams must not count as A's meanwhile, and messages for A must not reach B. The table assumes that the member
//! which announced the address last is its *occupant*. An ack settles the question, because a node answers only pings
//! for its own name.

use core::net::SocketAddr;

use super::Table;
use crate::membership::member::MemberId;

/// The member that is believed to be at a shared address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Occupant {
    index: u32,
    has_answered: bool,
}

impl Table {
    /// Makes a member that has just announced its address the occupant. Returns the previous occupant, if it is live.
    pub(crate) fn assume_occupant(&mut self, id: MemberId) -> Option<MemberId> {
        let addr = self.get(id)?.addr.socket_addr();
        if self.is_occupant(addr, id.index) {
            return None;
        }
        let others = self.at(addr).filter(|&(other, it)| other != id && it.state.is_live());
        let others = others.map(|(other, _)| other);
        let previous =
            others.max_by_key(|other| (self.is_occupant(addr, other.index), other.index));
        if previous.is_some() {
            self.occupants.insert(addr, Occupant { index: id.index, has_answered: false });
            self.version += 1;
        } else {
            self.occupants.remove(&addr);
        }
        previous
    }

    /// Records that a member has answered a ping at its address.
    pub(crate) fn confirm_occupant(&mut self, id: MemberId) {
        let Some(addr) = self.get(id).map(|record| record.addr.socket_addr()) else { return };
        if let Some(occupant) = self.occupants.get_mut(&addr) {
            let confirmed = Occupant { index: id.index, has_answered: true };
            // Confirming the assumed occupant is a change too, because only that displaces the others at the address.
            self.version += u64::from(core::mem::replace(occupant, confirmed) != confirmed);
        }
    }

    /// Returns whether another live member has proved that it has this member's address.
    pub(crate) fn is_displaced(&self, id: MemberId) -> bool {
        let occupant = self.get(id).and_then(|it| self.occupants.get(&it.addr.socket_addr()));
        occupant.is_some_and(|it| {
            it.has_answered && it.index != id.index && self.record(it.index).state.is_live()
        })
    }

    pub(super) fn is_occupant(&self, addr: SocketAddr, index: u32) -> bool {
        self.occupants.get(&addr).is_some_and(|occupant| occupant.index == index)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Record;
    use super::*;

    #[test]
    fn the_version_changes_once_when_an_ack_displaces_a_member() {
        let (mut table, mut rng) = Table::sample(1);
        let predecessor = table.find(b"0").unwrap();
        let successor = table.insert(Record::sample("successor", 0), &mut rng).unwrap();
        assert_eq!(table.assume_occupant(successor), Some(predecessor));
        assert!(!table.is_displaced(predecessor));
        let changes = [(); 2].map(|()| {
            let before = table.version();
            table.confirm_occupant(successor);
            table.version() != before
        });
        assert_eq!(changes, [true, false]);
        assert!(table.is_displaced(predecessor));
    }
}
