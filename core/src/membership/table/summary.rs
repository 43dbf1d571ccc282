//! Running totals over the live members of a member table (`docs/reference/protocol.md#differences`).
//!
//! One total is the *digest*, the sum of the hashes of all live records. Two nodes compare their digests to find out
//! whether their tables differ. The other totals count members by the protocol extensions that they support.

use core::net::IpAddr;

use super::Record;
use crate::wire::difference::{Fingerprint, TableDigest};

/// The digest of the live members, and their counts by capability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) digest: TableDigest,
    /// Number of members that cannot exchange table differences, and so depend on gossip.
    pub(crate) gossip_only: usize,
    /// Number of plain memberlist or Serf members, which do not understand Rumormill's message envelope.
    pub(crate) plain: usize,
    /// Number of members that send rumours along links.
    pub(crate) linked: usize,
}

impl Summary {
    pub(super) fn add(&mut self, record: &Record) {
        if record.state.is_live() {
            self.digest.0 = self.digest.0.wrapping_add(record.hash(0));
            self.gossip_only += usize::from(!record.takes_differences());
            self.plain += usize::from(!record.takes_envelopes());
            self.linked += usize::from(record.follows_links());
        }
    }

    pub(super) fn subtract(&mut self, record: &Record) {
        if record.state.is_live() {
            self.digest.0 = self.digest.0.wrapping_sub(record.hash(0));
            self.gossip_only -= usize::from(!record.takes_differences());
            self.plain -= usize::from(!record.takes_envelopes());
            self.linked -= usize::from(record.follows_links());
        }
    }
}

impl Record {
    pub(crate) fn fingerprint(&self, salt: u64) -> Fingerprint {
        let [.., high, low] = self.hash(salt).to_be_bytes();
        Fingerprint { name_key: self.name_key, checksum: u16::from_be_bytes([high, low]) }
    }

    /// Hashes the member's name, incarnation and address.
    ///
    /// The state is left out, so that a suspicion causes no exchange. Suspicions should spread only by gossip, because
    /// each node that merges one from a member list counts as another accuser.
    ///
    /// Both sides of an exchange hash all their records, so the function is much cheaper than `SipHash`. An attacker
    /// gains little from a collision, which only hides the forged record itself.
    #[allow(clippy::cast_possible_truncation, reason = "takes parts of numbers")]
    fn hash(&self, salt: u64) -> u32 {
        let ip = match self.addr.socket_addr().ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        let identity = u64::from(self.name_key) << 32 | u64::from(self.incarnation.0);
        let words = [identity, (ip >> 64) as u64, ip as u64, self.addr.port.into()];
        words.into_iter().fold(salt, |hash, word| crate::hash::mix(hash ^ word)) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Incarnation;
    use crate::membership::member::MemberState;
    use crate::membership::table::Table;
    use crate::time::Instant;

    #[test]
    fn the_hash_is_pinned_because_members_are_of_many_versions() {
        let record = Record::sample("node-a", 7_946);
        assert_eq!(
            (record.name_key, record.hash(0), record.hash(1)),
            (1_714_623_206, 200_981_005, 2_043_807_470)
        );
    }

    #[test]
    fn the_digest_follows_life_incarnation_and_address_but_not_suspicion() {
        let (mut table, _) = Table::sample(5);
        let (first, id) = (table.summary(), table.find(b"3").unwrap());
        assert_eq!((first.gossip_only, first.plain, first.linked), (5, 5, 0));
        table.put_in_state(id, MemberState::Suspect, Instant::ZERO);
        assert_eq!(table.summary(), first);
        let changes: [fn(&mut Table, _, bool); 3] = [
            |table, id, back| {
                let state = if back { MemberState::Alive } else { MemberState::Dead };
                table.set_state(id, state, Instant::ZERO);
            },
            |table, id, back| {
                table.get_mut(id).unwrap().incarnation = Incarnation(2 - u32::from(back));
            },
            |table, id, back| {
                table.set_addr(id, Record::sample("3", if back { 3 } else { 9 }).addr).unwrap();
            },
        ];
        for change in changes {
            change(&mut table, id, false);
            assert_ne!(table.summary().digest, first.digest);
            table.check();
            change(&mut table, id, true);
            assert_eq!(table.summary(), first);
        }
    }
}
