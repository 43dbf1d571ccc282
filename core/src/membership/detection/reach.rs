//! Tracks whether each member is reachable by datagrams (UDP) and by streams (TCP).
//!
//! A firewall may pass only one of the two, which is easy to overlook (memberlist #264). If streams are blocked, the
//! cluster looks healthy but cannot exchange state. If datagrams are blocked, every probe needs its fallback stream,
//! until the datagrams take a [tunnel](crate::tunnel).
//!
//! Probes test datagrams, and each outgoing stream tests streams. One failed stream proves nothing, because the member
//! may have been overloaded. After a failure, each probe of that member therefore also opens a stream. An answer clears
//! the failure, and a second failure confirms it.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use crate::context::Context;
use crate::event::EventKind;
use crate::membership::Membership;
use crate::membership::member::{MemberId, MemberState, Reach};
use crate::membership::table::Table;

/// Maximum number of remembered members with reachability problems; further ones are not reported.
pub(super) const TRACKED_MAX: usize = 1_024;

/// Failures in a row after which streams to a member count as lost.
const STREAM_FAILURES_MIN: u8 = 2;

/// The state of the tunnel for this node's datagrams to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TunnelState {
    /// UDP works, as far as this node knows.
    #[default]
    Unneeded,
    Open,
    /// A new dial has failed. The member has probably died, so its reach stays as it was until a probe is answered.
    Broken,
}

/// Recent transport failures of a member.
#[derive(Clone, Copy, Debug, Default)]
struct TransportFailures {
    datagrams_lost: bool,
    tunnel: TunnelState,
    stream_failures: u8,
    /// Whether the member has acknowledged a probe by datagram since the first of those stream failures. A process that
    /// was killed refuses streams too, and only such an ack shows that its datagrams still get through.
    has_acked_since: bool,
}

impl TransportFailures {
    fn reach(self) -> Reach {
        if self.datagrams_lost {
            Reach::StreamsOnly
        } else if self.stream_failures >= STREAM_FAILURES_MIN && self.has_acked_since {
            Reach::DatagramsOnly
        } else if self.tunnel != TunnelState::Unneeded {
            Reach::Tunneled
        } else {
            Reach::Both
        }
    }

    fn is_none(self) -> bool {
        !self.datagrams_lost && self.tunnel == TunnelState::Unneeded && self.stream_failures == 0
    }
}

/// The members with reachability problems. Such members are rare, so a map is cheaper than a field in each record.
#[derive(Debug, Default)]
pub(crate) struct Reachability(BTreeMap<MemberId, TransportFailures>);

impl Reachability {
    pub(crate) fn reach(&self, member: MemberId) -> Reach {
        self.0.get(&member).map_or(Reach::Both, |failures| failures.reach())
    }

    /// Changes the known problems of a member. Returns the new reachability, if different.
    fn change(
        &mut self,
        member: MemberId,
        change: impl FnOnce(&mut TransportFailures),
    ) -> Option<Reach> {
        let before = self.0.get(&member).copied().unwrap_or_default();
        let mut after = before;
        change(&mut after);
        if after.is_none() {
            self.0.remove(&member);
        } else if self.0.len() < TRACKED_MAX || self.0.contains_key(&member) {
            self.0.insert(member, after);
        } else {
            return None;
        }
        (before.reach() != after.reach()).then_some(after.reach())
    }

    fn change_and_report(
        &mut self,
        cx: &mut Context,
        table: &Table,
        member: MemberId,
        change: impl FnOnce(&mut TransportFailures),
    ) {
        let Some(reach) = self.change(member, change) else { return };
        let Some(name) = table.name_of(member) else { return };
        cx.stats.reach_changes += 1;
        cx.emit(EventKind::ReachChanged { name, reach });
    }

    /// Records that a probe was answered, perhaps through other members. A broken tunnel is then no sign of a death.
    pub(super) fn on_any_ack(&mut self, cx: &mut Context, table: &Table, member: MemberId) {
        if self.0.get(&member).is_some_and(|failures| failures.tunnel == TunnelState::Broken) {
            self.change_and_report(cx, table, member, |it| it.tunnel = TunnelState::Unneeded);
        }
    }

    /// Records that a probe was answered by a datagram in time.
    pub(super) fn on_datagram_ack(&mut self, cx: &mut Context, table: &Table, member: MemberId) {
        self.change_and_report(cx, table, member, |failures| {
            failures.datagrams_lost = false;
            failures.has_acked_since = failures.stream_failures > 0;
        });
    }

    /// Records that a probe was answered only over a stream.
    pub(super) fn on_stream_only_ack(&mut self, cx: &mut Context, table: &Table, member: MemberId) {
        self.change_and_report(cx, table, member, |failures| {
            failures.datagrams_lost = true;
            (failures.stream_failures, failures.has_acked_since) = (0, false);
        });
    }

    /// Records that an outgoing stream to this address was answered.
    pub(crate) fn on_stream_answered(&mut self, cx: &mut Context, table: &Table, peer: SocketAddr) {
        if let Some(member) = table.find_member_at(peer) {
            self.change_and_report(cx, table, member, |failures| {
                (failures.stream_failures, failures.has_acked_since) = (0, false);
            });
        }
    }

    /// Records that an outgoing stream to this address was refused, broke, or stayed silent.
    pub(crate) fn on_stream_failed(
        &mut self,
        cx: &mut Context,
        table: &Table,
        me: MemberId,
        peer: SocketAddr,
    ) {
        // Behind NAT a node may not reach itself.
        let member = table.find_member_at(peer).filter(|&member| member != me);
        let Some(member) = member else { return };
        // Count failures only for alive members. A suspect may be dead, which says nothing about a firewall.
        if table.get(member).is_some_and(|record| record.state == MemberState::Alive) {
            self.change_and_report(cx, table, member, |failures| {
                failures.stream_failures = failures.stream_failures.saturating_add(1);
            });
        }
    }

    /// Returns whether the next probe of a member also uses a stream.
    pub(super) fn should_probe_stream(&self, member: MemberId) -> bool {
        self.0.get(&member).is_some_and(|failures| failures.stream_failures > 0)
    }

    /// Forgets a member that is gone, has moved or has restarted.
    pub(crate) fn forget(&mut self, member: MemberId) {
        self.0.remove(&member);
    }

    pub(crate) fn check(&self) {
        assert!(self.0.len() <= TRACKED_MAX, "the troubled members stay within their limit");
        assert!(self.0.values().all(|failures| !failures.is_none()), "no trouble, no entry");
    }
}

impl Membership {
    /// Records whether this node's datagrams for the member at an address take a tunnel.
    pub(crate) fn set_tunnel(&mut self, cx: &mut Context, peer: SocketAddr, tunnel: TunnelState) {
        let Some(member) = self.find_live_member_at(peer) else { return };
        self.reachability.change_and_report(cx, &self.table, member, |failures| {
            // A new tunnel is taken to work. If the next probe needs its fallback stream nevertheless, the fault shows again.
            let is_new = tunnel == TunnelState::Open && failures.tunnel != TunnelState::Open;
            failures.datagrams_lost &= !is_new;
            failures.tunnel = tunnel;
        });
    }

    /// Records that a frame has arrived through the tunnel from an address. If this node's datagrams take a tunnel too, both
    /// directions work again.
    pub(crate) fn on_tunnel_frame(&mut self, cx: &mut Context, peer: SocketAddr) {
        let Some(member) = self.find_live_member_at(peer) else { return };
        self.reachability.change_and_report(cx, &self.table, member, |failures| {
            failures.datagrams_lost &= failures.tunnel != TunnelState::Open;
        });
    }

    fn find_live_member_at(&self, addr: SocketAddr) -> Option<MemberId> {
        let is_live = |&id: &MemberId| self.table.get(id).is_some_and(|it| it.state.is_live());
        self.table.find_member_at(addr).filter(is_live)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;

    #[test]
    fn one_failure_is_a_doubt_two_are_told_and_one_answer_clears() {
        let (table, _) = Table::sample(1);
        let member = table.find(b"0").unwrap();
        let mut reachability = Reachability::default();
        let fails = |reachability: &mut Reachability| {
            reachability.change(member, |failures| failures.stream_failures += 1)
        };
        assert_eq!(fails(&mut reachability), None);
        assert_eq!(fails(&mut reachability), None, "the member may have been killed");
        let acked = reachability.change(member, |failures| failures.has_acked_since = true);
        assert_eq!(acked, Some(Reach::DatagramsOnly));
        assert_eq!(fails(&mut reachability), None, "once");
        let passed = reachability.change(member, |failures| failures.stream_failures = 0);
        assert_eq!((passed, reachability.0.len()), (Some(Reach::Both), 0));
        fails(&mut reachability);
        assert_eq!(reachability.change(member, |failures| failures.stream_failures = 0), None);
        reachability.check();
    }

    #[test]
    fn the_troubled_are_limited_in_number() {
        let (table, _) = Table::sample(2_000);
        let mut reachability = Reachability::default();
        for (id, _) in table.iter() {
            reachability.change(id, |failures| failures.datagrams_lost = true);
        }
        assert_eq!(reachability.0.len(), TRACKED_MAX);
        let (last, _) = table.iter().last().unwrap();
        assert_eq!(reachability.reach(last), Reach::Both);
        reachability.check();
    }
}
