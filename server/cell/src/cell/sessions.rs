//! Renewal and expiry of sessions.
//!
//! Only the leader tracks the TTLs of sessions, so a server forwards its clients' renewals to the leader. A renewal
//! creates no log entry. When a TTL runs out, the leader proposes an entry that invalidates the session.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use kv_common::uptime::NODE_UNMET_FOR;
use rumormill::Instant;

use super::message::MessageBody;
use super::reads::PendingRead;
use super::request::{Caller, ClientResponse, RequestError};
use super::{Cell, encode_entry};
use crate::command::{Command, Ending, SessionId};
use crate::consensus::ServerId;

/// Time for which the gossip member that a session is bound to may be missing before the session is invalidated.
const NODE_MISSING_FOR: Duration = Duration::from_secs(5);
/// Interval between transmissions of a renewal until the leader responds.
const RESEND_AFTER: Duration = Duration::from_millis(250);

/// A client's renewal that the leader has not answered yet.
#[derive(Debug)]
pub(super) struct Renewal {
    pub(super) caller: Caller,
    pub(super) session: SessionId,
    pub(super) sent: Option<Instant>,
}

/// A period in which the leader has missed a gossip member that has sessions.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeAbsence {
    since: Instant,
    /// Index of the last applied entry when the absence began.
    applied: u64,
    /// Time at which the leader noticed the member's return.
    until: Option<Instant>,
}

impl Cell {
    pub(super) fn send_renewals(&mut self) {
        let Some(leader) = self.consensus.leader() else {
            return self.expire_renewals();
        };
        let (me, now) = (self.settings.id, self.now);
        let mut due = Vec::new();
        for (&number, renewal) in &mut self.renewals {
            if renewal.sent.is_none_or(|sent| sent + RESEND_AFTER <= now) {
                renewal.sent = Some(now);
                due.push((number, renewal.session));
            }
        }
        for (number, session) in due {
            if leader == me {
                self.reads.add(PendingRead::Renewal {
                    from: me,
                    number,
                    session,
                    received_at: now,
                });
            } else {
                self.send_to_cell(leader, MessageBody::Renew { number, session });
            }
        }
        self.expire_renewals();
    }

    fn expire_renewals(&mut self) {
        let now = self.now;
        let expired = self.renewals.iter().filter(|(_, renewal)| renewal.caller.deadline <= now);
        let expired: Vec<_> = expired.map(|(_, renewal)| renewal.caller.id).collect();
        self.renewals.retain(|_, renewal| now < renewal.caller.deadline);
        expired.into_iter().for_each(|id| self.reply(id, Err(RequestError::NoMajority)));
    }

    /// Renews a session after a quorum has confirmed that this server leads.
    pub(super) fn renew(
        &mut self,
        from: ServerId,
        number: u64,
        session: SessionId,
        received_at: Instant,
    ) {
        let Some(leases) = &mut self.leases else { return };
        let found = self.state.session(session).map(|session| session.spec.ttl);
        let is_alive =
            found.is_some_and(|ttl| ttl.is_none_or(|ttl| leases.renew(received_at, session, ttl)));
        if from == self.settings.id {
            self.on_renewed(number, is_alive);
        } else {
            self.send_to_cell(from, MessageBody::Renewed { number, is_alive });
        }
    }

    pub(super) fn on_renewed(&mut self, number: u64, is_alive: bool) {
        if let Some(renewal) = self.renewals.remove(&number) {
            self.reply(renewal.caller.id, Ok(ClientResponse::Renewed(is_alive)));
        }
    }

    /// Proposes commands for all timers that have expired by the leader's clock.
    pub(super) fn expire_timers(&mut self) {
        // Renewals wait for the log to be applied, so a stalled disk blocks them. Do not expire sessions in that case.
        if self.saves.is_stalled(self.ticks) {
            return;
        }
        let Some(leases) = &mut self.leases else { return };
        let expired = leases.take_expired(self.now);
        let entries =
            expired.iter().map(|timer| encode_entry(Command::TimerExpired(timer.clone())));
        if !self.consensus.propose(entries.collect()) {
            expired.into_iter().for_each(|timer| leases.put_back(self.now, timer));
        }
    }

    /// Replaces the names of the live gossip members, and remembers the departed members that have sessions.
    pub(super) fn set_live_nodes(&mut self, nodes: BTreeSet<Bytes>) {
        let before = core::mem::replace(&mut self.nodes, nodes);
        if before.is_subset(&self.nodes) {
            return;
        }
        // Names without a session are dropped, so the number of sessions limits the set.
        let owners = self.state.sessions().map(|(_, session)| &session.spec.node);
        let met =
            owners.filter(|&node| before.contains(node) || self.departed_nodes.contains(node));
        self.departed_nodes = met.filter(|&node| !self.nodes.contains(node)).cloned().collect();
    }

    /// Handles a gossip member's report that it has run for `uptime`.
    ///
    /// Suppose that the power fails everywhere, and that a lock holder's machine returns 20 s after the cell, without the
    /// holder. The leader is still waiting for that node, and would now keep its sessions for good. The uptime shows that the
    /// node was down while the leader missed it, so the leader ends the sessions from before that absence.
    pub fn handle_uptime(&mut self, now: Instant, node: &[u8], uptime: Duration) {
        self.now = self.now.max(now);
        let Some(&NodeAbsence { since, applied, until }) = self.node_absences.get(node) else {
            return;
        };
        let was_down = since + NODE_MISSING_FOR + uptime < self.now;
        // A start after the member's return is a quick restart, which keeps its sessions.
        let has_started_since = until.is_some_and(|until| until + uptime < self.now);
        // The absences of a former leader are no longer kept up to date.
        if !was_down || has_started_since || self.leases.is_none() {
            return;
        }
        let ended = self.state.sessions().filter(|(_, session)| {
            session.spec.ends_with_node && session.spec.node == node && session.created <= applied
        });
        let ended: Vec<_> = ended.map(|(id, _)| id).collect();
        for id in ended {
            // If the proposal is rejected, the next report finds the session again.
            self.consensus.propose(vec![encode_entry(Command::EndSession(id, Ending::NodeGone))]);
        }
    }

    /// Invalidates the sessions that are bound to a gossip member that has died or left.
    pub(super) fn end_orphaned_sessions(&mut self) {
        let bound = self.state.sessions().filter(|(_, session)| session.spec.ends_with_node);
        let orphans = bound.filter(|(_, session)| !self.nodes.contains(&session.spec.node));
        let orphans: Vec<_> =
            orphans.map(|(id, session)| (id, session.spec.node.clone())).collect();
        let gone: BTreeSet<_> = orphans.iter().map(|(_, node)| node).collect();
        self.node_absences.retain(|name, absence| {
            if gone.contains(name) {
                // A member that goes away again begins a new absence.
                return absence.until.is_none();
            }
            // An absence that has ended is kept for as long as the member may report its uptime.
            self.now < *absence.until.get_or_insert(self.now) + NODE_UNMET_FOR
        });
        for (id, node) in orphans {
            let has_met = self.departed_nodes.contains(&node);
            let timeout = if has_met { NODE_MISSING_FOR } else { NODE_UNMET_FOR };
            let absence = NodeAbsence { since: self.now, applied: self.applied, until: None };
            let since = self.node_absences.entry(node).or_insert(absence).since;
            if since + timeout <= self.now {
                // If the proposal is rejected, the next check finds the session again.
                self.consensus
                    .propose(vec![encode_entry(Command::EndSession(id, Ending::NodeGone))]);
            }
        }
    }
}
