//! Rendezvous hashing (Thaler and Ravishankar 1996), which assigns an owner to each key without any messages.
//!
//! Every member hashes the key with each member's name, and the member with the highest hash owns the key. When a
//! member joins or leaves, only the keys that it gains or loses change their owner.

use core::hash::Hasher as _;

use bytes::Bytes;
use rumormill::{Instant, NodeName};
use siphasher::sip::SipHasher13;

use super::contest::{ElectionProtocol, GroupView};
use crate::machine::Peer;

/// The SipHash key that all members use. Never change it, or old and new versions would compute different owners.
const AGREED_KEY: &[u8; 16] = b"rumormill-owners";

/// Returns the weight of a member for a key.
///
/// The member with the highest weight owns the key. If two weights are equal, the higher name wins.
#[must_use]
pub fn weight(key: &[u8], member: &NodeName) -> u64 {
    let mut hasher = SipHasher13::new_with_key(AGREED_KEY);
    hasher.write(&(key.len() as u64).to_le_bytes());
    hasher.write(key);
    hasher.write(member.as_bytes());
    hasher.finish()
}

/// Returns the owner of a key among the given members.
///
/// Members agree on the owner only while their member lists agree, so the result is a [`Hint`](super::Basis::Hint).
///
/// Pass the names of [`Node::steady_members`](rumormill::Node::steady_members) if keys should stay away from a member
/// that flaps or loses much of its traffic.
///
/// ```
/// use rumormill::NodeName;
/// use rumormill_group::election::owner;
///
/// let members = ["ada", "bob", "eve"].map(|name| NodeName::new(name).unwrap());
/// let daily = owner(b"daily report", &members).unwrap();
/// let others = members.iter().filter(|member| *member != daily);
/// assert_ne!(owner(b"daily report", others), Some(daily));
/// ```
pub fn owner<'a>(
    key: &[u8],
    members: impl IntoIterator<Item = &'a NodeName>,
) -> Option<&'a NodeName> {
    members.into_iter().max_by_key(|&member| (weight(key, member), member))
}

#[derive(Debug)]
pub(super) struct Rendezvous {
    pub(super) key: Bytes,
}

impl ElectionProtocol for Rendezvous {
    fn leader(&self, _: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        let owner = owner(&self.key, view.live.iter().map(|peer| &peer.name))?;
        view.live_peer(owner).map(|owner| (owner.clone(), None))
    }
}

#[cfg(test)]
mod tests {
    use std::format;
    use std::vec::Vec;

    use super::*;

    fn names(count: usize) -> Vec<NodeName> {
        (0..count).map(|number| NodeName::new(format!("node-{number}")).unwrap()).collect()
    }

    #[test]
    fn weights_are_pinned_because_all_members_must_agree() {
        let name = NodeName::new("ada").unwrap();
        assert_eq!(
            [weight(b"", &name), weight(b"job", &name)],
            [12_313_795_216_449_946_616, 12_451_567_611_972_559_006]
        );
    }

    #[test]
    fn only_the_keys_of_a_member_that_goes_move_and_all_own_some() {
        let members = names(10);
        let mut owned = [0; 10];
        for key in 0..10_000_u32 {
            let key = key.to_be_bytes();
            let before = owner(&key, &members).unwrap();
            owned[members.iter().position(|member| member == before).unwrap()] += 1;
            let after = owner(&key, &members[1..]).unwrap();
            assert!(before == after || *before == members[0]);
        }
        assert!(owned.iter().all(|count| (850..1_150).contains(count)), "{owned:?}");
    }
}
