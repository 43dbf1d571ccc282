//! Checks that forged messages cannot inflate a member's incarnation or take over its name.
//!
//! The checks compare what other nodes believe with the true history of the name's *owner*, the real member.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::{Incarnation, Instant, Member, MemberState, Node, NodeName, Params};

use super::MemberRecord;

/// Maximum jump to an incarnation that the owner never used. It is twice the lead over the clock that nodes accept.
const LEAP_MAX: u32 = 1 << 17;

/// For each name, the highest incarnation and all addresses that its owner has had, across restarts.
#[derive(Debug, Default)]
pub(super) struct Owners(BTreeMap<NodeName, Owner>);

#[derive(Debug, Default)]
struct Owner {
    highest: Incarnation,
    homes: BTreeSet<SocketAddr>,
}

impl Owners {
    /// Records a node's current address and incarnation.
    pub(super) fn note(&mut self, node: &Node) {
        let Member { name, addr, incarnation, .. } = node.local();
        let owner = match self.0.get_mut(name) {
            Some(owner) => owner,
            None => self.0.entry(name.clone()).or_default(),
        };
        if owner.highest < incarnation {
            owner.highest = incarnation;
        }
        if !owner.homes.contains(&addr) {
            owner.homes.insert(addr);
        }
    }

    /// Returns whether a live member's incarnation jumped by more than `LEAP_MAX`, to a value that it never reached.
    pub(super) fn has_leapt(&self, before: &MemberRecord, now: &MemberRecord) -> bool {
        let is_stated = |owner: &Owner| now.incarnation <= owner.highest;
        before.state.is_live()
            && now.incarnation.0 > before.incarnation.0.saturating_add(LEAP_MAX)
            && self.0.get(&now.name).is_some_and(|owner| !is_stated(owner))
    }

    /// Returns whether a name moved to an address that its owner never had, while the name was still reserved.
    ///
    /// A reservation ends early for an address that answers a ping for the name. Only an owner answers such a ping here,
    /// so the whole reservation applies to every other address, even with a gossip key.
    pub(super) fn is_hijacked(
        &self,
        at: Instant,
        before: &MemberRecord,
        now: &MemberRecord,
        params: &Params,
    ) -> bool {
        let Some(owner) = self.0.get(&now.name) else { return false };
        let was_home = owner.homes.contains(&before.addr) && !owner.homes.contains(&now.addr);
        // The node's clock may run up to 10 % fast, which shortens the reservation.
        let is_bound =
            |gone: Instant| at.saturating_since(gone) < bound_for(before, params) * 9 / 10;
        was_home && before.gone_at.is_none_or(is_bound)
    }
}

/// Returns the time for which the name of a dead or departed member stays reserved.
///
/// A leave message may be forged, so the owner gets the minimum suspicion timeout to refute it.
fn bound_for(gone: &MemberRecord, params: &Params) -> Duration {
    match gone.state {
        MemberState::Left => params.probe_interval.unwrap_or_default() * params.suspicion_mult,
        _ => params.reclaim_after.unwrap_or(params.gossip_to_dead),
    }
}
