//! Fast failure detection after most members have died (`docs/reference/protocol.md#mass-failures`).
//!
//! A *relay* is a member that is asked for an indirect probe. It sends a nack if the target does not answer.
//!
//! Lifeguard blames missing nacks on the local node. That is wrong when most members have died, because random relays
//! are dead then too. Suppose that only A, B and C survive of a hundred members:
//!
//! 1. A probes X, which is dead. A then asks three random relays, which are dead as well. No nack arrives, so A's
//!    health score rises. A now starts to record the members that send it suspect messages, acks or nacks. These
//!    members are A's *responders*.
//! 2. B gossips a suspect message to A, and so becomes a responder. A next probes Y, which is also dead. This time, A
//!    chooses B as a relay.
//! 3. B sends a nack. The nack shows that A's network works, and that B cannot reach Y either. We say that the failure
//!    is *corroborated*. A lowers its score, and starts an extra probe at once.
//!
//! Each corroborated failure starts one extra probe, and an ack starts none. A node therefore settles at about one
//! answered probe per interval, and all survivors together probe no more often than the whole cluster did before. A
//! node that receives nothing has no responders, and slows down as Lifeguard prescribes.

use alloc::vec::Vec;

use crate::membership::member::MemberId;

/// Maximum number of responders. One probe uses far fewer, so its choice of relays is still random.
const RESPONDERS_MAX: usize = 16;

/// Number of consecutive successful probes after which a node drops its responders.
///
/// While a third of the members is dead, the chance of such a run is about 1 in 650.
const ANSWERS_UNTIL_CALM: u8 = 16;

/// Members that this node has recently received a message from. The list is empty in a healthy cluster.
#[derive(Debug, Default)]
pub(crate) struct Responders {
    /// The responders, oldest first.
    members: Vec<MemberId>,
    /// Number of successful probes that are still needed before we stop collecting responders. 0 if not collecting.
    answers_needed: u8,
}

impl Responders {
    /// Returns whether the senders of messages are to be [added](Self::add).
    pub(super) const fn is_collecting(&self) -> bool {
        self.answers_needed > 0
    }

    pub(super) fn members(&self) -> &[MemberId] {
        &self.members
    }

    /// Adds a responder, and evicts the oldest one if the list is full.
    ///
    /// A known responder is not moved to the end. Members that cannot reach our targets send the most nacks, and would
    /// otherwise push the other responders out.
    pub(super) fn add(&mut self, member: MemberId) {
        if self.members.contains(&member) {
            return;
        }
        if self.members.len() == RESPONDERS_MAX {
            self.members.remove(0);
        }
        self.members.push(member);
    }

    /// Begins to collect responders, because most relays of a failed probe were silent. Those relays may have died since
    /// they became responders, so they are dropped.
    pub(super) fn on_silent_relays(&mut self, silent: impl Iterator<Item = MemberId>) {
        self.answers_needed = ANSWERS_UNTIL_CALM;
        for relay in silent {
            self.members.retain(|&member| member != relay);
        }
    }

    /// Restarts the count of successful probes, if we are collecting responders.
    pub(super) const fn on_probe_failed(&mut self) {
        if self.is_collecting() {
            self.answers_needed = ANSWERS_UNTIL_CALM;
        }
    }

    /// Counts an answered probe, and drops all responders after enough of them in a row.
    pub(super) fn on_probe_answered(&mut self) {
        match self.answers_needed {
            0 => {}
            1 => *self = Self::default(),
            _ => self.answers_needed -= 1,
        }
    }

    pub(super) fn check(&self) {
        assert!(self.members.len() <= RESPONDERS_MAX, "the responders stay within their limit");
        assert!(self.is_collecting() || self.members.is_empty(), "a calm node has no responders");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;

    fn members(count: u16) -> Vec<MemberId> {
        Table::sample(count).0.iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn the_newest_responders_stay_unless_they_were_silent() {
        let (members, mut responders) = (members(20), Responders::default());
        responders.on_silent_relays(core::iter::empty());
        members.iter().for_each(|&member| responders.add(member));
        responders.add(members[4]);
        assert_eq!(responders.members(), &members[4..]);
        responders.on_silent_relays(members[..6].iter().copied());
        assert_eq!(responders.members(), &members[6..]);
        responders.check();
    }

    #[test]
    fn only_silent_relays_begin_the_collection_and_a_series_of_answers_ends_it() {
        let mut responders = Responders::default();
        responders.on_probe_failed();
        assert!(!responders.is_collecting());
        responders.on_silent_relays(core::iter::empty());
        responders.add(members(1)[0]);
        for _ in 0..2 {
            responders.on_probe_failed();
            (1..ANSWERS_UNTIL_CALM).for_each(|_| responders.on_probe_answered());
            assert_eq!(responders.members().len(), 1);
        }
        responders.on_probe_answered();
        assert!(!responders.is_collecting() && responders.members().is_empty());
    }
}
