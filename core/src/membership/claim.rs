//! Validation of alive messages (`docs/reference/protocol.md#hostile-statements`).
//!
//! In an alive message, a member announces its name, address, incarnation, metadata and protocol versions. A [`Claim`]
//! is such a message after validation. No field of the message is used before that.

use alloc::sync::Arc;

use thiserror::Error;

use crate::identity::{Incarnation, NAME_LEN_MAX, NodeName};
use crate::wire::META_LEN_MAX;
use crate::wire::message::{Alive, NodeAddr, Versions};

/// A valid alive statement; see `docs/reference/protocol.md#hostile-statements`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) addr: NodeAddr,
    pub(crate) incarnation: Incarnation,
    pub(crate) meta: &'a [u8],
    pub(crate) versions: Versions,
}

/// A claim that owns its bytes.
#[derive(Clone, Debug)]
pub(crate) struct OwnedClaim {
    pub(crate) name: NodeName,
    pub(crate) addr: NodeAddr,
    pub(crate) incarnation: Incarnation,
    pub(crate) meta: Arc<[u8]>,
    pub(crate) versions: Versions,
}

impl OwnedClaim {
    /// Copies a claim. `None` for an invalid name, which a checked claim never has.
    pub(crate) fn copy(claim: &Claim<'_>) -> Option<Self> {
        let Claim { name, addr, incarnation, meta, versions } = *claim;
        let name = NodeName::new(name).ok()?;
        Some(Self { name, addr, incarnation, meta: meta.into(), versions })
    }

    pub(super) fn as_claim(&self) -> Claim<'_> {
        let Self { name, addr, incarnation, meta, versions } = self;
        Claim {
            name: name.as_bytes(),
            addr: *addr,
            incarnation: *incarnation,
            meta,
            versions: *versions,
        }
    }
}

/// Reason for which an alive statement is invalid. The statement is dropped and counted; nothing changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum BadClaim {
    #[error("the name has 0 or more than {NAME_LEN_MAX} bytes")]
    Name,
    #[error("the address has neither 4 nor 16 bytes")]
    Address,
    #[error("the meta has more than {META_LEN_MAX} bytes")]
    Meta,
    #[error("the version bytes are missing or contradict each other")]
    Versions,
}

impl<'a> Claim<'a> {
    /// Validates a peer's alive message. A port of 0 is replaced by `own_port`, as in memberlist's protocol version 1.
    pub(crate) fn check(alive: &'a Alive<'_>, own_port: u16) -> Result<Self, BadClaim> {
        if alive.node.is_empty() || alive.node.len() > NAME_LEN_MAX {
            return Err(BadClaim::Name);
        }
        if alive.meta.len() > META_LEN_MAX {
            return Err(BadClaim::Meta);
        }
        let port = if alive.port == 0 { own_port } else { alive.port };
        let addr = NodeAddr::from_wire(&alive.addr, port).ok_or(BadClaim::Address)?;
        let versions = Versions::from_wire(&alive.vsn).ok_or(BadClaim::Versions)?;
        check_versions(versions)?;
        let incarnation = alive.incarnation;
        Ok(Self { name: &alive.node, addr, incarnation, meta: &alive.meta, versions })
    }
}

/// Rejects version ranges that are zero or contradictory (`docs/reference/protocol.md#versions`).
///
/// Such a record must never enter the table: Go's memberlist would refuse every push/pull with a node that lists it.
/// The same is true of a record for which [`can_exchange`] returns `false`.
fn check_versions(versions: Versions) -> Result<(), BadClaim> {
    let [pmin, pmax, pcur] = versions.protocol();
    let [dmin, dmax, dcur] = versions.delegate();
    if pmin == 0 || pmin > pcur || pcur > pmax || dmin > dcur || dcur > dmax {
        return Err(BadClaim::Versions);
    }
    Ok(())
}

/// Returns whether two nodes can exchange state: each understands the versions that the other speaks
/// (`docs/reference/protocol.md#versions`). A single member that is incompatible with the local node makes every
/// push/pull fail.
pub(super) fn can_exchange(one: Versions, other: Versions) -> bool {
    understands(one, other) && understands(other, one)
}

fn understands(listener: Versions, speaker: Versions) -> bool {
    let within = |[min, max, _]: [u8; 3], [_, _, spoken]: [u8; 3]| min <= spoken && spoken <= max;
    within(listener.protocol(), speaker.protocol())
        && within(listener.delegate(), speaker.delegate())
}

/// Returns whether a suspect or dead message with this incarnation can be refuted.
///
/// A refutation needs a higher incarnation, so an accusation at `u32::MAX` cannot be refuted. An alive message may
/// still carry `u32::MAX`, to refute a suspicion at `u32::MAX - 1`.
pub(super) fn is_refutable(incarnation: Incarnation) -> bool {
    incarnation.0 < u32::MAX
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::wire::msgpack::Blob;

    fn good_alive() -> Alive<'static> {
        Alive {
            incarnation: Incarnation(1),
            node: Blob::Borrowed(b"m"),
            addr: Blob::Borrowed(&[127, 0, 0, 1]),
            port: 7_946,
            meta: Blob::Nil,
            vsn: Blob::Borrowed(&[1, 5, 2, 0, 0, 0]),
        }
    }

    fn refused(change: impl FnOnce(&mut Alive<'static>)) -> Option<BadClaim> {
        let mut alive = good_alive();
        change(&mut alive);
        Claim::check(&alive, 1).err()
    }

    #[test]
    fn claims_that_make_no_sense_are_named() {
        static LONG: [u8; 600] = [b'x'; 600];
        let long = |len| Blob::Borrowed(&LONG[..len]);
        assert_eq!(refused(|_| {}), None);
        assert_eq!(refused(|a| a.node = Blob::Nil), Some(BadClaim::Name));
        assert_eq!(refused(|a| a.node = long(255)), None);
        assert_eq!(refused(|a| a.node = long(256)), Some(BadClaim::Name));
        assert_eq!(refused(|a| a.meta = long(512)), None);
        assert_eq!(refused(|a| a.meta = long(513)), Some(BadClaim::Meta));
        assert_eq!(refused(|a| a.addr = long(16)), None);
        assert_eq!(refused(|a| a.addr = long(5)), Some(BadClaim::Address));
        assert_eq!(refused(|a| a.incarnation.0 = u32::MAX), None);
        for (vsn, verdict) in [
            (&[1, 5, 2, 0, 0][..], Some(BadClaim::Versions)),
            (&[1, 5, 2, 2, 5, 4, 9], None),
            (&[0, 5, 2, 0, 0, 0], Some(BadClaim::Versions)),
            (&[1, 5, 6, 0, 0, 0], Some(BadClaim::Versions)),
            (&[3, 5, 2, 0, 0, 0], Some(BadClaim::Versions)),
            (&[1, 5, 2, 1, 1, 0], Some(BadClaim::Versions)),
        ] {
            let vsn: &'static [u8] = Vec::leak(vsn.to_vec());
            assert_eq!(refused(|a| a.vsn = Blob::Borrowed(vsn)), verdict, "{vsn:?}");
        }
    }

    #[test]
    fn two_nodes_exchange_state_if_each_speaks_what_the_other_understands() {
        let versions = |bytes: [u8; 6]| Versions::from_wire(&bytes).unwrap();
        let ours = [1, 5, 2, 0, 0, 0];
        let serf = [1, 5, 2, 2, 5, 4];
        for (one, other, can) in [
            (ours, ours, true),
            (ours, [1, 4, 3, 0, 0, 0], true),
            (ours, [2, 9, 5, 0, 0, 0], true),
            (ours, [1, 7, 6, 0, 0, 0], false),
            (ours, [3, 5, 3, 0, 0, 0], false),
            (ours, [1, 5, 2, 0, 5, 0], true),
            (ours, [1, 5, 2, 0, 5, 1], false),
            (ours, serf, false),
            (serf, [1, 5, 2, 2, 5, 2], true),
            (serf, [1, 5, 2, 2, 5, 5], true),
            (serf, [1, 5, 2, 5, 5, 5], false),
        ] {
            let (one, other) = (versions(one), versions(other));
            assert_eq!(can_exchange(one, other), can, "{one:?} {other:?}");
            assert_eq!(can_exchange(other, one), can, "{other:?} {one:?}");
        }
    }

    #[test]
    fn port_zero_means_the_receivers_own() {
        let mut alive = good_alive();
        alive.port = 0;
        assert_eq!(Claim::check(&alive, 7_946).unwrap().addr.port, 7_946);
    }
}
