//! Source addresses of members that do not send from their advertised address.
//!
//! A member that is behind NAT, or has several interfaces, may send from an address other than its advertised one. Many
//! broadcast messages carry no sender name, so the receiver must map such a source address to the member.
//!
//! A name in a datagram proves nothing, because anybody could send it. The proof is a ping. Suppose that B advertises
//! address X but sends from Y. When A pings X, the ack comes from Y. Only B knows the sequence number of that ping, so
//! A now attributes datagrams from Y to B.
//!
//! Regular probes find these addresses eventually, but there is a faster way. When A receives a broadcast message from
//! the unknown address Y, it asks Y for its name. B replies with its name, and A pings X at once. B also sends its name
//! unasked for a while after it has gained a new broadcast neighbour.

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

    /// Removes the member's source address, because the member is gone or sends from its advertised address.
    pub(crate) fn forget(&mut self, member: MemberId) {
        if let Some(from) = self.from.remove(&member) {
            self.at.remove(&from);
        }
    }

    /// Maps a source address to the advertised address of the member that sends from it. Returns `from` if there is
    /// none.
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
            // This address belongs to `member`, so drop any mapping of it to another member.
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

    /// Keeps a member that has just announced its address from being taken for an earlier user of that address.
    pub(super) fn on_address_announced(&mut self, cx: &mut Context, id: MemberId) {
        let Some(addr) = self.table.get(id).map(|record| record.addr.socket_addr()) else { return };
        let within = 2 * cx.params.probe_timeout;
        if self.source_addresses.at.contains_key(&addr) {
            // Another member has sent from this address. An ack from the address ends that attribution.
            self.indirect_pings.ping(cx, id, None, within);
        }
        let Some(previous) = self.table.assume_occupant(id) else { return };
        if addr == self.me.addr.socket_addr() {
            return self.table.confirm_occupant(self.me.id);
        }
        // The announcement may be old gossip about the predecessor, so ping both names.
        for member in [id, previous] {
            if !self.indirect_pings.is_verifying_source(member) {
                self.indirect_pings.ping(cx, member, None, within);
            }
        }
    }

    /// Asks the sender of a broadcast message for its name, if the source address belongs to no known member.
    pub(crate) fn query_unknown_source(&self, cx: &mut Context, from: SocketAddr) {
        let is_known = self.table.find_member_at(self.resolve_source(from)).is_some();
        if cx.params.has_overlay() && !is_known {
            cx.intend(Intent::QueryName { to: from });
        }
    }

    /// Pings the member called `name`, to verify that it sends from `from`. Returns whether a ping was sent.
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
        if record.is_tombstone() || is_known || self.indirect_pings.is_verifying_source(target) {
            return false;
        }
        // On a slow link the ack can take longer than the probe timeout, so wait twice as long.
        let within = 2 * cx.params.probe_timeout;
        self.indirect_pings.ping(cx, target, None, within)
    }
}
