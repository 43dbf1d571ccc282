//! Discovery of nearby members, and negotiation of links with them. [`vicinity`](super::vicinity) selects the members.
//!
//! A node queries other members for members near itself, alternating between the nearest candidate and a random member.
//! A query carries the sender's coordinate. The answer carries the responder's coordinate and the members it knows to
//! be near the sender. So a few dozen queries find the neighbourhood, however large the cluster, and every answer
//! measures a round trip.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::Kind;
use super::vicinity::Measured;
use crate::Node;
use crate::identity::SeqNo;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::outbox::Intent;
use crate::wire::control::Entries;
use crate::wire::encoded;
use crate::wire::nearby::{Nearby, Neighbor};

/// Number of members named in an answer.
const NAMED_MAX: usize = 8;

impl Node {
    /// Runs a round of discovery, if due: changes at most one link and sends one query.
    pub(crate) fn discover_nearby(&mut self) {
        if !self.overlay.vicinity.poll_round(self.cx.now) || self.leaving.is_done() {
            return;
        }
        self.overlay.trees.set_coordinate(self.coordinates.own());
        let measured = self.coordinates.measured().filter(|measured| {
            let live = self.table.get(measured.member);
            let live = live.filter(|record| record.state.is_live() && record.follows_links());
            let link = live.and_then(|record| self.overlay.links.find(record.addr.socket_addr()));
            let kind = link.and_then(|link| self.overlay.links.get(link)).map(|link| link.kind);
            live.is_some() && kind.is_none_or(|kind| kind == Kind::Near)
        });
        let measured = measured.map(|measured| {
            let is_elsewhere = self.is_in_other_zone(measured.member);
            Measured { is_in_other_zone: is_elsewhere, ..measured }
        });
        let measured: Vec<Measured<'_>> = measured.collect();
        for (member, step) in self.overlay.vicinity.choose_links(self.cx.now, &measured) {
            self.send_nearby(member, &Nearby::Link(step), &[]);
        }
        self.update_nearby_links();
        self.send_nearby_query();
    }

    /// Returns whether a member advertises a different zone than this node.
    fn is_in_other_zone(&self, member: MemberId) -> bool {
        self.table.get(member).is_some_and(|record| record.is_outside(self.cx.params.zone))
    }

    fn send_nearby_query(&mut self) {
        let me = self.me.id;
        // The round trip of a link decides how it is used, so linked members come first.
        let unmeasured = self.overlay.links.iter().find_map(|(id, link)| {
            let is_new = link.kind.is_discovered() && link.rtt().is_none();
            self.overlay.links.member(id, &self.table, me).filter(|_| is_new)
        });
        let unmeasured = unmeasured.filter(|_| self.overlay.vicinity.should_query_linked());
        let named = unmeasured.or_else(|| self.overlay.vicinity.take_candidate());
        let anybody = || {
            let (order, table) = (self.table.order(), &self.table);
            let is_other =
                |id, record: &Record| id != me && record.state.is_live() && record.follows_links();
            sample(1, order, table, Sampling::Exhaustive, &mut self.cx.rngs.gossip, is_other).pop()
        };
        let linked = self.overlay.links.live(&self.table, me).len() as usize;
        if named.is_none() && linked + 1 >= self.table.live() {
            // All members are linked already.
            return;
        }
        let Some(member) = named.or_else(anybody) else { return };
        let (number, at) = (self.cx.pings.next(), *self.coordinates.own());
        self.overlay.vicinity.on_query_sent(number, member, self.cx.now);
        self.send_nearby(member, &Nearby::Query { number, at }, &[]);
    }

    fn send_nearby(&mut self, to: MemberId, nearby: &Nearby<'_>, members: &[Neighbor]) {
        let message = encoded(|bytes| nearby.encode(members, bytes)).into();
        self.cx.intend(Intent::Nearby { to, message });
    }

    /// Handles a discovery message. Returns `false` if the sender is not a known member, or this node does not discover
    /// links.
    pub(crate) fn on_nearby(&mut self, from: SocketAddr, nearby: &Nearby<'_>) -> bool {
        let member = self.table.find_member_at(from).filter(|&id| id != self.me.id);
        let takes_part = self.cx.params.finds_links() && !self.leaving.is_done();
        let Some(member) = member.filter(|_| takes_part) else {
            self.cx.stats.controls_refused += 1;
            return false;
        };
        match *nearby {
            Nearby::Query { number, at } => self.answer_nearby_query(member, number, &at),
            Nearby::Answer { number, at, members } => {
                let Some(rtt) = self.overlay.vicinity.on_answer(number, member, self.cx.now) else {
                    return true;
                };
                self.table.measure_rtt(member, rtt);
                let link = self.overlay.links.find(from);
                if let Some(link) = link.and_then(|link| self.overlay.links.get_mut(link)) {
                    link.measure(rtt);
                }
                let is_valid = self.coordinates.observe(member, at, rtt, self.cx.now);
                self.cx.stats.coordinate_resets += u64::from(!is_valid);
                for Neighbor { addr, rtt } in members.iter().take(NAMED_MAX) {
                    self.add_nearby_candidate(addr, rtt);
                }
            }
            Nearby::Link(step) => {
                let answer = self.overlay.vicinity.on_link_message(self.cx.now, member, step);
                if let Some(answer) = answer {
                    self.send_nearby(member, &Nearby::Link(answer), &[]);
                }
                self.update_nearby_links();
            }
        }
        true
    }

    fn answer_nearby_query(&mut self, to: MemberId, number: SeqNo, their: &Coordinate) {
        if !self.overlay.vicinity.may_answer(self.cx.now) {
            self.cx.stats.questions_ignored += 1;
            return;
        }
        let is_live = |id| self.table.get(id).is_some_and(|record| record.state.is_live());
        let positions =
            self.coordinates.iter().filter(|&(member, _)| member != to && is_live(member));
        let mut near: Vec<(Duration, MemberId)> =
            positions.map(|(member, at)| (at.distance(their), member)).collect();
        if near.len() > NAMED_MAX {
            near.select_nth_unstable(NAMED_MAX);
            near.truncate(NAMED_MAX);
        }
        near.sort_unstable();
        let neighbors = near.into_iter().filter_map(|(rtt, member)| {
            let record = self.table.get(member)?;
            Some(Neighbor { addr: record.addr.socket_addr(), rtt })
        });
        let members: Vec<Neighbor> = neighbors.collect();
        self.coordinates.store_coordinate(to, *their, self.cx.now);
        let (at, none) = (*self.coordinates.own(), Entries::none());
        self.send_nearby(to, &Nearby::Answer { number, at, members: none }, &members);
    }

    /// Records a member that an answer named as nearby, unless its round trip has been measured already.
    fn add_nearby_candidate(&mut self, addr: SocketAddr, rtt: Duration) {
        let member = self.table.find_member_at(addr).filter(|&id| id != self.me.id);
        let has_links = |id| self.table.get(id).is_some_and(Record::follows_links);
        let is_new = |id| has_links(id) && !self.coordinates.has_measured(id);
        if let Some(member) = member.filter(|&id| is_new(id)) {
            self.overlay.vicinity.add_candidate(member, rtt);
        }
    }

    /// Updates the nearby links after a change of membership.
    pub(crate) fn reconcile_nearby(&mut self) {
        let is_there = |id| self.table.get(id).is_some_and(|record| record.state.is_live());
        self.overlay.vicinity.retain_members(self.cx.now, is_there);
        self.update_nearby_links();
        if self.table.live() > 1 {
            let rng = &mut self.cx.rngs.gossip;
            self.overlay.vicinity.start(self.cx.now, |pause| rng.below_duration(pause));
        }
    }

    /// Sets the links to the nearby members that have agreed.
    pub(super) fn update_nearby_links(&mut self) {
        let linked = self.overlay.vicinity.linked().filter_map(|member| self.table.get(member));
        let addrs: Vec<SocketAddr> = linked.map(|record| record.addr.socket_addr()).collect();
        let changed = self.overlay.set_links(Kind::Near, &addrs);
        self.cx.stats.links_changed += u64::from(changed);
        if changed > 0 {
            // The new neighbours may not know the address from which this node sends.
            self.me.start_sending_name(self.cx.now);
        }
    }
}
