//! The steady view: the live members, without those that flap or lose many packets
//! (`docs/reference/protocol.md#the-steady-view`).
//!
//! The member table cannot keep a sick member out, because the member refutes every accusation. The view therefore
//! remembers what the table forgets. Suppose that C loses most of the packets that it sends:
//!
//! 1. A fails to probe C, and gossips a suspicion. C refutes the suspicion. Every member sees both messages, and
//!    records a *strike* against C.
//! 2. B and D suspect C too, and C soon has several strikes from different accusers.
//! 3. Each member checks that its own probes of the other members are answered. If so, the member *excludes* C.
//! 4. C's network is repaired, and the strikes stop. After a quiet time, each member *readmits* C.
//!
//! A member that returns from death twice in a short time is excluded in the same way.
//!
//! Healthy members get strikes too, if they are far away or if the link to their site is bad. A node therefore pings C
//! before it excludes C, and does not blame C if the answers merely come late. The node also excludes at most a fifth of
//! the members, and blames the network if more members than that have the same trouble.
//!
//! The view is a local opinion, and is never sent. Members agree only because they see nearly the same gossip. A member
//! that crashes and stays dead gets no [`History`], so a mass failure costs no memory here.

mod history;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use smallvec::SmallVec;

use super::Membership;
use super::exclusion::{Exclusion, ExclusionReason};
use super::member::{MemberId, MemberState};
use super::table::Table;
use crate::config::Params;
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::{NodeName, SeqNo};
use crate::log::debug;
use crate::outbox::Intent;
use crate::time::Instant;
use history::{History, STRIKES_MAX, Verdict};

/// The time in probe intervals for which evidence counts. An excluded member must be quiet for just as long.
///
/// A sick member gets a strike every few intervals, so a quiet time of this length is very unlikely to be chance.
const WINDOW_INTERVALS: u32 = 45;

/// The number of windows for which the history of a dead member is kept. A sick member can stay dead for longer than
/// one window, and must not return with a clean record.
const DEAD_WINDOWS: u32 = 4;

/// The number of strikes that exclude a member while no other member has a strike.
const STRIKES_MIN: usize = 4;

/// The number of different accusers that an exclusion needs. One or two accusers may be sick themselves.
const ACCUSERS_MIN: usize = 3;

/// At most one in this many live members is excluded, like Envoy's `max_ejection_percent`. One member can always be.
const MEMBERS_PER_EXCLUSION: usize = 5;

/// The number of members that can have the same trouble by coincidence, even in the smallest cluster.
const COINCIDENCE_MAX: usize = 2;

/// Maximum number of members with a history. If so many members are in trouble, the network is at fault.
const HISTORIES_MAX: usize = 1_024;

/// The histories of the members that were recently in trouble. The map is empty in a healthy cluster.
#[derive(Debug, Default)]
pub(crate) struct SteadyView(BTreeMap<MemberId, History>);

impl SteadyView {
    /// Returns the history of a member, which is created if necessary. Returns `None` if there is no room.
    fn history(&mut self, now: Instant, member: MemberId) -> Option<&mut History> {
        let has_room = self.0.len() < HISTORIES_MAX || self.0.contains_key(&member);
        has_room.then(|| self.0.entry(member).or_insert_with(|| History::new(now)))
    }

    /// Returns the verdict against a member, which may be dead.
    fn verdict(&self, member: MemberId) -> Option<Verdict> {
        self.0.get(&member)?.verdict
    }

    /// Returns whether a member is excluded, or has enough strikes to be a candidate for exclusion.
    fn is_troubled(&self, cx: &Context, member: MemberId) -> bool {
        self.0.get(&member).is_some_and(|history| {
            history.verdict.is_some()
                || history.accusers(cx.now, window(&cx.params)).count() >= STRIKES_MIN
        })
    }

    /// Returns the number of strikes that exclude `member`, in a cluster of `live` members.
    ///
    /// The threshold rises with the share of the other members that have a strike. On a network that is bad for
    /// everybody, some of a thousand members would reach any fixed threshold by chance. A small cluster counts as one
    /// of twelve members, so that each member with a strike raises the threshold by at most one.
    fn threshold(&self, cx: &Context, member: MemberId, live: usize) -> usize {
        const RISE_MAX: usize = STRIKES_MAX - STRIKES_MIN;
        let is_struck = |history: &History| {
            history.accusers(cx.now, window(&cx.params)).any(|accuser| accuser != member)
        };
        let others = self.0.iter().filter(|&(&id, _)| id != member);
        let struck = others.filter(|(_, history)| is_struck(history)).count();
        STRIKES_MIN + RISE_MAX * struck / live.clamp(RISE_MAX, HISTORIES_MAX)
    }

    /// Returns whether a member has enough strikes, from enough accusers, to be excluded.
    fn is_lossy(&self, cx: &Context, member: MemberId, live: usize) -> bool {
        let Some(history) = self.0.get(&member) else { return false };
        let mut accusers: SmallVec<_, STRIKES_MAX> =
            history.accusers(cx.now, window(&cx.params)).collect();
        let strikes = accusers.len();
        accusers.sort_unstable();
        accusers.dedup();
        // In a cluster of three, both other members must agree. A cluster of two cannot tell which member is sick.
        let accusers_min = live.saturating_sub(1).clamp(2, ACCUSERS_MIN);
        strikes >= STRIKES_MIN
            && accusers.len() >= accusers_min
            && strikes >= self.threshold(cx, member, live)
    }

    /// Returns whether so many members have the same trouble as `member` that a common cause is likely, such as the link
    /// to their site. The limit on exclusions alone would still exclude a part of that site.
    fn is_widespread(
        &self,
        cx: &Context,
        member: MemberId,
        reason: ExclusionReason,
        live: usize,
    ) -> bool {
        let has_same_trouble = |history: &History| match reason {
            // The members of a site return one by one, so the first of them must see the others' previous return.
            ExclusionReason::Flapping => history.returned_at.is_some(),
            ExclusionReason::Lossy => {
                let accusers = history.accusers(cx.now, window(&cx.params));
                // Strikes fall at random, so one member of a site often has fewer than the rest. A still lower number would
                // count the healthy victims of sick accusers, and delay the exclusion of those accusers.
                accusers.filter(|&accuser| accuser != member).count() >= STRIKES_MIN - 1
            }
        };
        let others =
            self.0.iter().filter(|&(&id, history)| id != member && has_same_trouble(history));
        others.count() >= exclusions_max(live).max(COINCIDENCE_MAX)
    }

    /// Records an ack. Returns `false` if the ack answers no ping that a strike has caused.
    pub(super) fn on_ack(&mut self, cx: &Context, seq: SeqNo) -> bool {
        self.0.values_mut().any(|history| history.on_ack(cx.now, seq, cx.params.probe_timeout))
    }

    /// Forgets a member that has left or was removed from the table.
    pub(super) fn forget(&mut self, member: MemberId) {
        self.0.remove(&member);
    }

    pub(super) fn check(&self, table: &Table, me: MemberId) {
        assert!(self.0.len() <= HISTORIES_MAX, "the histories stay within their limit");
        assert!(!self.0.contains_key(&me), "a node never excludes itself");
        for (&member, history) in &self.0 {
            assert!(table.get(member).is_some(), "no history outlives its member");
            history.check();
        }
    }
}

/// The time for which evidence counts.
fn window(params: &Params) -> Duration {
    params.usual_probe_interval().saturating_mul(WINDOW_INTERVALS)
}

/// Returns the maximum number of excluded members in a cluster of `live` members.
fn exclusions_max(live: usize) -> usize {
    (live / MEMBERS_PER_EXCLUSION).max(1)
}

impl Membership {
    /// Returns the exclusion of a live member, or `None` if the member is in the steady view or is not live.
    pub(crate) fn exclusion(&self, member: MemberId) -> Option<Exclusion> {
        let verdict = self.steady.verdict(member)?;
        self.table.get(member)?.state.is_live().then_some(verdict.exclusion)
    }

    /// Returns whether a live member is excluded from the steady view.
    ///
    /// The table's version grows whenever the result changes.
    pub(crate) fn is_excluded(&self, member: MemberId) -> bool {
        self.exclusion(member).is_some()
    }

    /// Returns the live members that are excluded from the steady view.
    pub(crate) fn exclusions(&self) -> impl Iterator<Item = (MemberId, Exclusion)> {
        self.steady.0.keys().filter_map(|&member| Some((member, self.exclusion(member)?)))
    }

    /// Returns whether this node may blame `member` for lost packets, because the other members answer its probes.
    ///
    /// The probes of troubled members do not count. Otherwise two sick members would shield each other.
    pub(super) fn hears_others_well(&self, cx: &Context, member: MemberId) -> bool {
        let counts = |other| other != member && !self.steady.is_troubled(cx, other);
        cx.params.probe_interval.is_some() && self.prober.has_good_reception(counts)
    }

    /// Returns the first accuser of a suspect that is neither excluded nor far away. Such members accuse healthy members,
    /// so their accusations earn no strike.
    pub(super) fn find_credible_accuser(&self, suspect: MemberId) -> Option<MemberId> {
        let is_credible = |history: &History| history.verdict.is_none() && !history.is_far();
        let accusers = self.table.suspicion(suspect)?.accusers();
        accusers.iter().copied().find(|accuser| self.steady.0.get(accuser).is_none_or(is_credible))
    }

    /// Records that a member has refuted a suspicion, and excludes the member if that happens too often.
    pub(super) fn record_strike(&mut self, cx: &mut Context, member: MemberId, accuser: MemberId) {
        let Some(history) = self.steady.history(cx.now, member) else { return };
        history.add_strike(cx.now, accuser);
        let window = window(&cx.params);
        let is_far = history.is_far();
        if cx.params.probe_interval.is_some() && history.needs_ping(cx.now, window) {
            let seq = cx.pings.next();
            history.add_ping(seq);
            // The ping is sent twice, because a long path loses a packet now and then, and only an answer proves distance.
            for _ in 0..2 {
                cx.intend(Intent::LossCheckPing { target: member, seq });
            }
        }
        if !is_far
            && (history.verdict.is_some() || self.steady.is_lossy(cx, member, self.table.live()))
        {
            self.exclude(cx, member, ExclusionReason::Lossy);
        }
    }

    /// Records that a dead member has returned, and excludes the member if it had only just returned before it died.
    pub(super) fn record_return(&mut self, cx: &mut Context, member: MemberId, died_at: Instant) {
        let Some(history) = self.steady.history(cx.now, member) else { return };
        let last_return = history.returned_at.replace(cx.now);
        history.updated_at = cx.now;
        if let Some(verdict) = &mut history.verdict {
            // The time for which the member was dead was not a quiet time.
            verdict.renewed_at = cx.now;
            let reason = verdict.exclusion.reason;
            self.report_exclusion(cx, member, reason);
            // Another member may have been excluded in its place meanwhile.
            self.readmit_surplus(cx);
        } else if last_return.is_some_and(|at| died_at.saturating_since(at) < window(&cx.params)) {
            self.exclude(cx, member, ExclusionReason::Flapping);
        }
    }

    /// Begins or renews the exclusion of a live member, unless this node or the whole network may be at fault.
    fn exclude(&mut self, cx: &mut Context, member: MemberId, reason: ExclusionReason) {
        let live = self.table.live();
        if !self.hears_others_well(cx, member)
            || self.steady.is_widespread(cx, member, reason, live)
        {
            debug!(
                member = self.table.name_of(member).map(tracing::field::display),
                %reason,
                "member not excluded: other members have trouble too"
            );
            return;
        }
        let has_room = self.exclusions().count() < exclusions_max(live);
        let Some(history) = self.steady.0.get_mut(&member) else { return };
        if let Some(verdict) = &mut history.verdict {
            verdict.renewed_at = cx.now;
            return;
        }
        if !has_room {
            return;
        }
        let exclusion = Exclusion { reason, since: cx.now };
        history.verdict = Some(Verdict { exclusion, renewed_at: cx.now });
        cx.stats.exclusions += 1;
        self.table.note_change();
        self.report_exclusion(cx, member, reason);
    }

    fn report_exclusion(&self, cx: &mut Context, member: MemberId, reason: ExclusionReason) {
        if let Some(name) = self.table.name_of(member) {
            cx.emit(EventKind::Excluded { name, reason });
        }
    }

    /// Readmits the members that have been quiet for long enough, and drops the histories that no longer matter.
    pub(crate) fn review_steady_view(&mut self, cx: &mut Context) {
        let window = window(&cx.params);
        let now = cx.now;
        let mut readmitted = Vec::new();
        self.steady.0.retain(|&member, history| {
            let Some(record) = self.table.get(member) else { return false };
            match record.state {
                MemberState::Alive => {
                    let is_quiet = |verdict: &mut Verdict| verdict.renewed_at + window <= now;
                    if history.verdict.take_if(is_quiet).is_some() {
                        readmitted.push(record.name.clone());
                    }
                    now < history.updated_at + window
                }
                // The suspicion will soon end, with a strike or with a death.
                MemberState::Suspect => true,
                MemberState::Dead | MemberState::Left => {
                    now < record.since + window.saturating_mul(DEAD_WINDOWS)
                }
            }
        });
        self.report_readmissions(cx, readmitted);
        self.readmit_surplus(cx);
    }

    /// Readmits the excluded members that exceed the limit, for example because the cluster has shrunk.
    fn readmit_surplus(&mut self, cx: &mut Context) {
        loop {
            let surplus = self.exclusions().nth(exclusions_max(self.table.live()));
            let Some((member, _)) = surplus else { return };
            let Some(history) = self.steady.0.get_mut(&member) else { return };
            history.verdict = None;
            self.report_readmissions(cx, self.table.name_of(member).into_iter().collect());
        }
    }

    /// Readmits all members, because this node has stopped probing. Without probe ticks, no exclusion would ever end.
    pub(crate) fn reset_steady_view(&mut self, cx: &mut Context) {
        let excluded: Vec<_> =
            self.exclusions().filter_map(|(member, _)| self.table.name_of(member)).collect();
        self.steady = SteadyView::default();
        self.report_readmissions(cx, excluded);
    }

    fn report_readmissions(&mut self, cx: &mut Context, names: Vec<NodeName>) {
        for name in names {
            self.table.note_change();
            cx.emit(EventKind::Readmitted { name });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_and_strikes_are_limited_in_number() {
        let (table, _) = Table::sample(2_000);
        let me = table.find(b"0").unwrap();
        let mut view = SteadyView::default();
        for (member, _) in table.iter().filter(|&(member, _)| member != me) {
            if let Some(history) = view.history(Instant::ZERO, member) {
                (0..2 * STRIKES_MAX).for_each(|_| history.add_strike(Instant::ZERO, me));
            }
        }
        assert_eq!(view.0.len(), HISTORIES_MAX);
        view.check(&table, me);
    }
}
