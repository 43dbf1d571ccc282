//! Discovers nearby members, with which this node then forms *links* for forwarding broadcasts.
//!
//! Discovery runs in rounds. In each round the node sends one query, alternately to the nearest untested candidate and
//! to a random member. The query carries the sender's network coordinate. The answer carries the responder's
//! coordinate, and lists members that are close to the sender. Those members become candidates.
//!
//! A few dozen queries thus find the nearest members in a cluster of any size. Each answer also measures a round-trip
//! time. This file handles the messages, and [`vicinity`](super::vicinity) decides which members to link with.
//!
//! A node searches only while its broadcasts take trees. It always answers, because another member may still be searching.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::Kind;
use super::vicinity::Measured;
use crate::broadcast::Broadcast;
use crate::broadcast::relay::OtherMembers;
use crate::context::Context;
use crate::identity::SeqNo;
use crate::membership::Membership;
use crate::membership::coordinates::CoordinateSample;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::MemberId;
use crate::membership::table::Record;
use crate::outbox::Intent;
use crate::wire::control::Entries;
use crate::wire::encoded;
use crate::wire::nearby::{Nearby, Neighbor};

/// Maximum number of members listed in an answer.
const NAMED_MAX: usize = 8;

impl Broadcast {
    /// Runs a round of discovery, if due: changes at most one link and sends one query.
    pub(in crate::broadcast) fn discover_nearby(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
    ) {
        if !self.overlay.vicinity.poll_round(cx.now) || membership.leaving().is_done() {
            return;
        }
        self.overlay.trees.set_coordinate(membership.coordinates().own());
        let measured = membership.coordinates().measured().filter(|&(member, ..)| {
            let live = membership.table().get(member);
            let live = live.filter(|record| record.state.is_live() && record.follows_links());
            let link = live.and_then(|record| self.overlay.links.find(record.addr.socket_addr()));
            let kind = link.and_then(|link| self.overlay.links.get(link)).map(|link| link.kind);
            live.is_some() && kind.is_none_or(|kind| kind == Kind::Near)
        });
        let measured = measured.map(|(member, rtt, at)| Measured {
            member,
            is_in_other_zone: self.is_in_other_zone(cx, membership, member),
            rtt,
            at,
        });
        let measured: Vec<Measured<'_>> = measured.collect();
        for (member, step) in self.overlay.vicinity.choose_links(cx.now, &measured) {
            self.send_nearby(cx, member, &Nearby::Link(step), &[]);
        }
        self.update_nearby_links(cx, membership);
        self.send_nearby_query(cx, membership);
    }

    /// Returns whether a member advertises a different zone than this node.
    fn is_in_other_zone(&self, cx: &Context, membership: &Membership, member: MemberId) -> bool {
        membership.table().get(member).is_some_and(|record| record.is_outside(cx.params.zone))
    }

    fn send_nearby_query(&mut self, cx: &mut Context, membership: &Membership) {
        let me = membership.me().id;
        // A link's timeouts depend on its round-trip time, so prefer a linked member that has not been measured.
        let unmeasured = self.overlay.links.iter().find_map(|(id, link)| {
            let is_new = link.kind.is_discovered() && link.rtt().is_none();
            self.overlay.links.member(id, membership.table(), me).filter(|_| is_new)
        });
        let unmeasured = unmeasured.filter(|_| self.overlay.vicinity.should_query_linked());
        let named = unmeasured.or_else(|| self.overlay.vicinity.take_candidate());
        let anybody = || {
            let (order, table) = (membership.table().order(), membership.table());
            let is_other =
                |id, record: &Record| id != me && record.state.is_live() && record.follows_links();
            sample(1, order, table, Sampling::Exhaustive, &mut cx.rngs.gossip, is_other).pop()
        };
        let linked = self.overlay.links.live(membership.table(), me).len() as usize;
        if named.is_none() && linked + 1 >= membership.table().live() {
            // All members are linked already.
            return;
        }
        let Some(member) = named.or_else(anybody) else { return };
        let (number, at) = (cx.pings.next(), *membership.coordinates().own());
        self.overlay.vicinity.on_query_sent(number, member, cx.now);
        self.send_nearby(cx, member, &Nearby::Query { number, at }, &[]);
    }

    fn send_nearby(
        &self,
        cx: &mut Context,
        to: MemberId,
        nearby: &Nearby<'_>,
        members: &[Neighbor],
    ) {
        let message = encoded(|bytes| nearby.encode(members, bytes)).into();
        cx.intend(Intent::Nearby { to, message });
    }

    /// Returns the member that sent a discovery message; `None` if the sender is not a known member, or this node does
    /// not discover links.
    pub(crate) fn admit_nearby(
        &self,
        cx: &mut Context,
        membership: &Membership,
        from: SocketAddr,
    ) -> Option<MemberId> {
        let member = membership.table().find_member_at(from).filter(|&id| id != membership.me().id);
        let takes_part = cx.params.finds_links() && !membership.leaving().is_done();
        let member = member.filter(|_| takes_part);
        cx.stats.controls_refused += u64::from(member.is_none());
        member
    }

    /// Handles a discovery message of a member. Returns the coordinate in the message, which the caller must pass on to
    /// membership.
    pub(crate) fn on_nearby(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        member: MemberId,
        from: SocketAddr,
        nearby: &Nearby<'_>,
    ) -> Option<CoordinateSample> {
        match *nearby {
            Nearby::Query { number, at } => {
                self.answer_nearby_query(cx, membership, member, number, &at)
            }
            Nearby::Answer { number, at, members } => {
                let rtt = self.overlay.vicinity.on_answer(number, member, cx.now)?;
                let link = self.overlay.links.find(from);
                if let Some(link) = link.and_then(|link| self.overlay.links.get_mut(link)) {
                    link.measure(rtt);
                }
                for Neighbor { addr, rtt } in members.iter().take(NAMED_MAX) {
                    self.add_nearby_candidate(membership, member, addr, rtt);
                }
                Some(CoordinateSample { member, at, rtt: Some(rtt) })
            }
            Nearby::Link(step) => {
                let answer = self.overlay.vicinity.on_link_message(cx.now, member, step);
                if let Some(answer) = answer {
                    self.send_nearby(cx, member, &Nearby::Link(answer), &[]);
                }
                self.update_nearby_links(cx, membership);
                None
            }
        }
    }

    fn answer_nearby_query(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        to: MemberId,
        number: SeqNo,
        their: &Coordinate,
    ) -> Option<CoordinateSample> {
        if !self.overlay.vicinity.may_answer(cx.now) {
            cx.stats.questions_ignored += 1;
            return None;
        }
        let is_live = |id| membership.table().get(id).is_some_and(|record| record.state.is_live());
        let positions =
            membership.coordinates().iter().filter(|&(member, _)| member != to && is_live(member));
        let mut near: Vec<(Duration, MemberId)> =
            positions.map(|(member, at)| (at.distance(their), member)).collect();
        if near.len() > NAMED_MAX {
            near.select_nth_unstable(NAMED_MAX);
            near.truncate(NAMED_MAX);
        }
        near.sort_unstable();
        let neighbors = near.into_iter().filter_map(|(rtt, member)| {
            let record = membership.table().get(member)?;
            Some(Neighbor { addr: record.addr.socket_addr(), rtt })
        });
        let members: Vec<Neighbor> = neighbors.collect();
        let (at, none) = (*membership.coordinates().own(), Entries::none());
        self.send_nearby(cx, to, &Nearby::Answer { number, at, members: none }, &members);
        Some(CoordinateSample { member: to, at: *their, rtt: None })
    }

    /// Adds a member from an answer as a candidate, unless its round-trip time has been measured already.
    fn add_nearby_candidate(
        &mut self,
        membership: &Membership,
        named_by: MemberId,
        addr: SocketAddr,
        rtt: Duration,
    ) {
        let member = membership.table().find_member_at(addr).filter(|&id| id != membership.me().id);
        let has_links = |id| membership.table().get(id).is_some_and(Record::follows_links);
        let is_new =
            |id| id != named_by && has_links(id) && !membership.coordinates().has_measured(id);
        if let Some(member) = member.filter(|&id| is_new(id)) {
            self.overlay.vicinity.add_candidate(member, rtt);
        }
    }

    /// Updates the nearby links after a change of membership.
    pub(in crate::broadcast) fn reconcile_nearby(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
    ) {
        let is_there = |id| membership.table().get(id).is_some_and(|record| record.state.is_live());
        self.overlay.vicinity.retain_members(cx.now, is_there);
        self.update_nearby_links(cx, membership);
        // Relays need no links, and the rings suffice for the few broadcasts of members that run other programs or modes.
        let uses_relays =
            self.members_besides_relays(cx, membership).is_some_and(|it| it < OtherMembers::Linked);
        if uses_relays {
            self.overlay.vicinity.stop();
        } else if membership.table().live() > 1 {
            let rng = &mut cx.rngs.gossip;
            self.overlay.vicinity.start(cx.now, |pause| rng.below_duration(pause));
        }
    }

    /// Updates the overlay's near links to match the members that have agreed to a link.
    fn update_nearby_links(&mut self, cx: &mut Context, membership: &Membership) {
        let linked =
            self.overlay.vicinity.linked().filter_map(|member| membership.table().get(member));
        let addrs: Vec<SocketAddr> = linked.map(|record| record.addr.socket_addr()).collect();
        let changed = self.overlay.set_links(Kind::Near, &addrs);
        cx.stats.links_changed += u64::from(changed);
        if changed > 0 {
            // Behind NAT, a new neighbour may not recognise this node's source address.
            self.start_sending_name(cx.now);
        }
    }
}
