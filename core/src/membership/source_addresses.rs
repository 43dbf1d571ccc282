//! Source addresses of members that do not send from their advertised address.
//!
//! A member behind NAT, with several addresses or with a changing address, may send from another address than the
//! advertised one. Messages without a sender's name must count as that member's, so that links find their other ends.
//! Only a ping proves that a member sends from an address: the answer to a ping to the known address comes from there,
//! and no other node knows the number of the ping. A node that only claims a name is treated as a stranger.
//!
//! Each probe supplies this proof anyway. To be faster, a node states its name for a while after a new link, and on
//! request: a node that gets messages of the overlay from an unknown address asks there for a name. A member that
//! states its name from an unknown address gets an extra ping.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::Membership;
use super::member::MemberId;
use super::table::Table;
use crate::context::Context;
use crate::outbox::Intent;

/// Members with a source address that differs from the advertised one, one address each.
#[derive(Debug, Default)]
pub(crate) struct SourceAddresses {
    at: BTreeMap<SocketAddr, MemberId>,
    from: BTreeMap<MemberId, SocketAddr>,
}

impl SourceAddresses {
    fn learn(&mut self, member: MemberId, from: SocketAddr) {
        self.forget(member);
        if let Some(before) = self.at.get(&from).copied() {
            self.forget(before);
        }
        self.at.insert(from, member);
        self.from.insert(member, from);
    }

    /// Notes that the member sends from its known address, or is gone.
    pub(crate) fn forget(&mut self, member: MemberId) {
        if let Some(from) = self.from.remove(&member) {
            self.at.remove(&from);
        }
    }

    /// The known address of the member that sends from an address; the same address if there is no such member.
    pub(super) fn resolve(&self, table: &Table, from: SocketAddr) -> SocketAddr {
        let member = self.at.get(&from).and_then(|&id| table.get(id));
        let member = member.filter(|record| !record.is_tombstone());
        member.map_or(from, |record| record.addr.socket_addr())
    }

    /// Records the source address from which a ping to a member's known address was answered.
    pub(crate) fn record_source(&mut self, table: &Table, member: MemberId, from: SocketAddr) {
        let Some(record) = table.get(member) else { return };
        if record.addr.socket_addr() != from {
            self.learn(member, from);
        } else {
            self.forget(member);
            // Another member that seemed to send from here does not.
            if let Some(&other) = self.at.get(&from) {
                self.forget(other);
            }
        }
    }

    pub(crate) fn check(&self, table: &Table) {
        assert_eq!(self.at.len(), self.from.len(), "each member has one source address");
        assert!(self.at.iter().all(|(from, member)| self.from.get(member) == Some(from)));
        let is_known = |&id: &MemberId| table.get(id).is_some();
        assert!(self.from.keys().all(is_known), "a forgotten member has no source address");
    }
}

impl Membership {
    pub(crate) fn resolve_source(&self, from: SocketAddr) -> SocketAddr {
        self.source_addresses.resolve(&self.table, from)
    }

    /// Asks an unknown address that sent overlay messages for its member's name.
    pub(crate) fn query_unknown_source(&self, cx: &mut Context, from: SocketAddr) {
        let is_known = self.table.find_member_at(self.resolve_source(from)).is_some();
        if cx.params.has_overlay() && !is_known {
            cx.intend(Intent::QueryName { to: from });
        }
    }

    /// Pings the member of this name, unless it is known to send from here. Returns `true` if it was pinged.
    pub(crate) fn verify_source(
        &mut self,
        cx: &mut Context,
        from: SocketAddr,
        name: &[u8],
    ) -> bool {
        let Some(target) = self.table.find(name).filter(|&id| id != self.me.id) else {
            return false;
        };
        let Some(record) = self.table.get(target) else { return false };
        let is_known = record.addr.socket_addr() == self.resolve_source(from);
        if record.is_tombstone() || is_known || self.relays.is_verifying_source(target) {
            return false;
        }
        // Probes are answered after their timeout, too, so links may be as long.
        let within = 2 * cx.params.probe_timeout;
        self.relays.ping(cx, target, None, within)
    }
}
