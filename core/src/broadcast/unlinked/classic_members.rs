//! Tracks the *unlinked* members: Rumormill members in mode `classic`, which take no part in broadcast trees or
//! relaying.
//!
//! All other members send rumours (broadcasts) to them at gossip ticks. The senders share this work, so that an
//! unlinked member gets about as many copies as it would in a cluster that runs entirely in mode `classic`.
//!
//! Recipients are chosen round-robin. If there are only a few unlinked members, this reaches all of them, whereas a
//! random choice might miss one.

use alloc::vec::Vec;

use crate::membership::detection::ring::Draw;
use crate::membership::member::MemberId;
use crate::membership::table::Table;

#[derive(Debug, Default)]
pub(crate) struct Unlinked {
    members: Vec<MemberId>,
    next: usize,
    /// Number of members with links, including this node.
    linked: usize,
}

impl Unlinked {
    /// Updates the list from the member table.
    pub(crate) fn reconcile(&mut self, table: &Table) {
        self.linked = table.summary().linked;
        let live = table.iter().filter(|(_, record)| record.state.is_live());
        let unlinked = live.filter(|(_, record)| record.is_unlinked());
        // `take` ends the scan at once in the usual case, in which there is no unlinked member.
        self.members = unlinked.map(|(id, _)| id).take(table.live() - self.linked).collect();
    }

    /// Returns how many copies of a rumour this node must send, so that each unlinked member gets `limit` copies from
    /// all senders together. The result is at least 1 and at most `limit`.
    pub(crate) fn share_of(&self, limit: u32) -> u32 {
        let all = limit as usize * self.members.len();
        let share = all.div_ceil(self.linked.max(1));
        u32::try_from(share).unwrap_or(limit).clamp(1, limit.max(1))
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().copied()
    }

    /// Returns up to `count` distinct members, continuing round-robin from the previous call.
    pub(crate) fn take(&mut self, count: usize) -> Draw {
        let len = self.members.len();
        let first = self.next;
        let turns = (0..count.min(len)).map(|turn| self.members[(first + turn) % len]);
        let taken: Draw = turns.collect();
        self.next = (first + taken.len()) % len.max(1);
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::BootEpoch;
    use crate::membership::member::MemberState;
    use crate::time::Instant;
    use crate::wire::tags::{Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS};

    #[test]
    fn all_get_their_turn_and_members_with_links_and_plain_ones_none() {
        let (mut table, _) = Table::sample(8);
        let ids: Vec<MemberId> = table.iter().map(|(id, _)| id).collect();
        for (index, &id) in ids.iter().enumerate().skip(1) {
            let links = if index > 5 { CAPABILITY_LINKS } else { 0 };
            let capabilities = CAPABILITY_ENVELOPE | links;
            let advert = Advert { capabilities, epoch: BootEpoch(1), zone: 0 };
            table.get_mut(id).unwrap().set_meta(&advert.add_to(b"").unwrap());
        }
        table.set_state(ids[5], MemberState::Dead, Instant::ZERO);
        let mut unlinked = Unlinked::default();
        unlinked.reconcile(&table);
        assert_eq!(*unlinked.take(3), [ids[1], ids[2], ids[3]]);
        assert_eq!(*unlinked.take(9), [ids[4], ids[1], ids[2], ids[3]], "nobody twice");
        assert_eq!(unlinked.linked, 2);
        assert_eq!(
            (unlinked.share_of(4), unlinked.share_of(1)),
            (4, 1),
            "twice as many are served"
        );
        unlinked.members.truncate(1);
        unlinked.linked = 99;
        assert_eq!(unlinked.share_of(12), 1, "99 copies are more than enough for one");
        unlinked.reconcile(&Table::sample(1).0);
        assert!(unlinked.take(3).is_empty());
    }
}
