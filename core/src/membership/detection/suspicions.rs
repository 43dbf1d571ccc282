//! Starts and confirms suspicions, and declares a suspect dead when its suspicion times out
//! (`docs/reference/protocol.md#suspicion`).

use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use super::suspicion::{Bounds, Suspicion};
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::{Incarnation, NodeName};
use crate::log::debug;
use crate::membership::Membership;
use crate::membership::member::{MemberId, MemberState};
use crate::membership::precedence::{AccusationVerdict, judge_suspect};
use crate::membership::table::Table;
use crate::membership::updates::Update;
use crate::time::Instant;

/// Deadlines of suspicions. The suspicions themselves are in the table.
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    /// May include old deadlines, of suspicions that have ended or were shortened.
    deadlines: BinaryHeap<Reverse<(Instant, MemberId)>>,
    /// For each dead member, the time for which it was suspected before it was declared dead.
    lasted: BTreeMap<MemberId, Duration>,
}

impl Suspicions {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.peek().map(|entry| entry.0.0)
    }

    fn schedule(&mut self, table: &Table, deadline: Instant, suspect: MemberId) {
        self.deadlines.push(Reverse((deadline, suspect)));
        self.compact(table);
    }

    /// Drops obsolete deadlines once they are the majority, so that rapid alternation of suspicion and refutation costs
    /// no memory.
    pub(crate) fn compact(&mut self, table: &Table) {
        if self.deadlines.len() > 2 * table.len() {
            let running = table.suspicions();
            self.deadlines =
                running.map(|(id, suspicion)| Reverse((suspicion.deadline(), id))).collect();
        }
    }

    /// Returns the next suspect whose timeout has expired, and discards obsolete deadlines on the way.
    fn pop_due(&mut self, table: &Table, now: Instant) -> Option<MemberId> {
        while self.deadline().is_some_and(|at| at <= now) {
            let Reverse((_, id)) = self.deadlines.pop()?;
            if table.suspicion(id).is_some_and(|suspicion| suspicion.deadline() <= now) {
                return Some(id);
            }
        }
        None
    }

    /// Extends all suspicions by `lost`, the length of a local pause. No suspicion then expires before `earliest`.
    pub(crate) fn postpone(&mut self, table: &mut Table, lost: Duration, earliest: Instant) {
        let suspects: Vec<_> = table.suspicions().map(|(id, _)| id).collect();
        for id in suspects {
            let Some(suspicion) = table.suspicion_mut(id) else { continue };
            suspicion.postpone(lost.max(earliest.saturating_since(suspicion.deadline())));
            let deadline = suspicion.deadline();
            self.schedule(table, deadline, id);
        }
    }

    /// Duration of the suspicion of a dead member.
    pub(crate) fn lasted(&self, dead: MemberId) -> Duration {
        self.lasted.get(&dead).copied().unwrap_or_default()
    }

    /// Forgets a member that has returned or been reaped.
    pub(crate) fn forget(&mut self, member: MemberId) {
        self.lasted.remove(&member);
    }

    pub(crate) fn check(&self, table: &Table) {
        let is_gone = |id| table.get(id).is_some_and(|record| !record.state.is_live());
        assert!(self.lasted.keys().all(|&id| is_gone(id)), "durations are kept only for the dead");
        assert!(self.deadlines.len() <= 2 * table.len(), "old deadlines are bounded");
    }
}

impl Membership {
    /// Shortest and longest timeout of a suspicion that begins now.
    pub(in crate::membership) fn suspicion_bounds(&self, cx: &Context) -> Bounds {
        Bounds::new(&cx.params, self.table.len())
    }

    /// Handles a suspicion raised by this node after a failed probe, or by a peer.
    pub(in crate::membership) fn suspect_member(
        &mut self,
        cx: &mut Context,
        id: MemberId,
        incarnation: Incarnation,
        accuser: NodeName,
    ) {
        let Some(record) = self.table.get(id) else { return };
        match judge_suspect(record, self.subject(Some(id)), incarnation) {
            AccusationVerdict::Stale => {}
            AccusationVerdict::Refute => self.refute(cx, incarnation, Some(accuser)),
            AccusationVerdict::Confirm => self.confirm_suspicion(cx, id, accuser),
            // The member is already gone, so we record it as dead at the new incarnation. We gossip only the
            // suspicion, which the member can refute if it is alive.
            AccusationVerdict::Amend => {
                let update = Update::Suspect { member: id, from: accuser };
                self.amend_gone(cx, id, incarnation, MemberState::Dead, update);
            }
            AccusationVerdict::Accept => self.begin_suspicion(cx, id, incarnation, accuser),
        }
    }

    fn begin_suspicion(
        &mut self,
        cx: &mut Context,
        id: MemberId,
        incarnation: Incarnation,
        accuser: NodeName,
    ) {
        let by = self.table.find(accuser.as_bytes());
        let suspicion = Suspicion::start(cx.now, self.suspicion_bounds(cx), by);
        let deadline = suspicion.deadline();
        self.table.suspect(id, suspicion, cx.now);
        let Some(record) = self.table.get_mut(id) else { return };
        record.incarnation = incarnation;
        let name = record.name.clone();
        self.suspicions.schedule(&self.table, deadline, id);
        self.queue_update(cx, Update::Suspect { member: id, from: accuser.clone() });
        cx.emit(EventKind::Suspected { name, accuser, incarnation });
    }

    /// Confirms a suspicion. Only accusers known as live members count, so that an outsider cannot shorten the timeout
    /// by inventing names.
    fn confirm_suspicion(&mut self, cx: &mut Context, id: MemberId, accuser: NodeName) {
        let Some(by) = self.table.find(accuser.as_bytes()) else { return };
        if !self.table.get(by).is_some_and(|record| record.state.is_live()) {
            return;
        }
        let Some(suspicion) = self.table.suspicion_mut(id) else { return };
        if suspicion.confirm(by) {
            let deadline = suspicion.deadline();
            self.suspicions.schedule(&self.table, deadline, id);
            self.queue_update(cx, Update::Suspect { member: id, from: accuser });
        }
    }

    /// Shortens a suspicion, because another member has already declared the suspect dead.
    ///
    /// The minimum timeout allows for gossip to carry the accusation to the suspect, and the refutation back. Here only
    /// the way back remains, so half of the minimum is enough. We never leave less than the minimum timeout of the
    /// smallest cluster.
    pub(in crate::membership) fn shorten_suspicion(&mut self, cx: &Context, id: MemberId) {
        let rest = (self.suspicion_bounds(cx).min / 2).max(Bounds::new(&cx.params, 1).min);
        let Some(suspicion) = self.table.suspicion_mut(id) else { return };
        if suspicion.shorten(cx.now + rest) {
            let deadline = suspicion.deadline();
            self.suspicions.schedule(&self.table, deadline, id);
        }
    }

    /// Declares suspects dead after their timeout.
    pub(crate) fn run_suspicions(&mut self, cx: &mut Context) {
        while let Some(id) = self.suspicions.pop_due(&self.table, cx.now) {
            self.declare_dead(cx, id);
        }
    }

    /// Declares a member dead whose suspicion has timed out.
    ///
    /// Members of memberlist believe a dead message at once. A node that may itself be at
    /// fault therefore gossips only the suspicion again, which a healthy member can refute.
    fn declare_dead(&mut self, cx: &mut Context, id: MemberId) {
        let Some((record, suspicion)) = self.table.get(id).zip(self.table.suspicion(id)) else {
            return;
        };
        let name = record.name.clone();
        let addr = record.addr.socket_addr();
        let incarnation = record.incarnation;
        let accusers = suspicion.accusers().iter();
        let accusers = accusers.filter_map(|&accuser| self.table.name_of(accuser)).collect();
        let lacks_confirmations = suspicion.lacks_confirmations();
        cx.stats.suspicions_expired += 1;
        cx.stats.suspicions_expired_lonely += u64::from(lacks_confirmations);
        self.suspicions.lasted.insert(id, cx.now.saturating_since(suspicion.started_at()));
        self.healer.add_lost(name.clone(), addr, cx.now);
        let me = self.me.name.clone();
        let update = if lacks_confirmations || self.prober.has_missed_answers() {
            debug!(member = %name, "death gossiped as a suspicion: this node may be at fault");
            Update::Suspect { member: id, from: me.clone() }
        } else {
            Update::Dead { member: id, from: me.clone() }
        };
        self.mark_gone(cx, id, incarnation, MemberState::Dead, update);
        cx.emit(EventKind::Failed { name, addr, reported_by: me, accusers });
    }
}
