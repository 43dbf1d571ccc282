//! Total order by proposed timestamps, as in ISIS.
//!
//! The voters hold *seats*, and the live voters are the *proposers*. Each proposer assigns a time to every parcel
//! (batch of messages) that it receives, and sends this *proposal* to all members. A member uses a proposal only once a
//! majority of the seats has it. All members merge the proposals by the same rule, so they give each parcel the same
//! *position* in the order.
//!
//! The leader is needed only when the proposers change, which ends the current *view*. Suppose that A leads, and that
//! the proposer C dies:
//!
//! 1. A tells the voters to stop. A stopped member accepts no more proposals, and sends A all the proposals that it
//!    has.
//! 2. A waits until a majority has stopped. Every proposal that any member has used is held by a majority, and
//!    therefore by a stopped member. So A can reconstruct every position that any member has assigned.
//! 3. A *settles* the view: it orders the parcels that have a time from every proposer, and writes that order into the
//!    replicated log, together with the next view.
//! 4. The remaining parcels get new proposals in the next view.
//!
//! If A fails, the next leader repeats these steps. It first commits an entry of its own epoch, so that an uncommitted
//! settlement by A can no longer take effect.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::Malformed;

use super::log::{View, ViewId};
use super::merge::{Merge, Stamp};
use super::message::{OrderMessage, Part, ReportKind, StampReport};
use super::parcel_index::ParcelIndex;
use super::wire::{PeerReader, PeerWriter};
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;
use crate::votes::AHEAD_MAX;

/// Minimum time between two messages with new proposals, so that many proposals share a message.
const PACE: Duration = Duration::from_millis(2);
/// Time without progress after which we request missing proposals from the other members.
const RETRY: Duration = Duration::from_millis(50);
/// Maximum number of new proposals in a message to all, which has to fit into a datagram.
const NEWS_MAX: usize = 128;
/// Maximum number of proposals in a message with missing proposals.
const PARTS_MAX: usize = 1_024;

/// Progress of another member, copied from its latest [`StampReport`].
#[derive(Debug)]
struct PeerProgress {
    is_live: bool,
    have: Vec<u64>,
    count: u64,
    ended: u64,
    asked_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// This member is the leader of the given epoch, and is collecting proposals in order to end the view.
    Ending(u64),
    /// This member has stopped at the request of the given epoch's leader.
    Ended(u64),
}

#[derive(Debug)]
pub(super) struct Stamps {
    own: Peer,
    live: BTreeSet<Peer>,
    /// Id of the current view. `seats` holds the voters at the start of that view.
    view: ViewId,
    seats: BTreeSet<Peer>,
    merge: Merge,
    phase: Phase,
    others: BTreeMap<Peer, PeerProgress>,
    /// The latest time that this member has seen.
    clock: u64,
    /// Parcels for which this member has not proposed a time yet.
    backlog: VecDeque<ParcelId>,
    /// True if we lack proposals that the other members have already dropped, so that we need a snapshot.
    is_behind: bool,
    /// For each proposer, the number of proposals that our last report announced.
    reported: Vec<u64>,
    reported_at: Option<Instant>,
    /// Time at which we request missing proposals. The timer restarts whenever a parcel gets its position.
    ask_at: Option<Instant>,
    messages: VecDeque<(Peer, Bytes)>,
}

impl Stamps {
    pub(super) fn new(own: Peer) -> Self {
        Self {
            own,
            live: BTreeSet::new(),
            view: (0, 0),
            seats: BTreeSet::new(),
            merge: Merge::default(),
            phase: Phase::Running,
            others: BTreeMap::new(),
            clock: 0,
            backlog: VecDeque::new(),
            is_behind: false,
            reported: Vec::new(),
            reported_at: None,
            ask_at: None,
            messages: VecDeque::new(),
        }
    }

    pub(super) const fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Number of parcels with a position in this view.
    pub(super) fn count(&self) -> u64 {
        self.merge.count()
    }

    // ── Views ───────────────────────────────────────────────────────────────────────────────────

    /// Returns the parcels that the entry `next` settles and that have no position here yet.
    ///
    /// Returns `None` if we have not reached the first of the settled parcels.
    pub(super) fn rest<'a>(&mut self, next: &'a View) -> Option<&'a [ParcelId]> {
        let known = self.count().checked_sub(next.before);
        self.is_behind |= known.is_none();
        // No member can have ordered more parcels than the leader has settled, so `known` is within the list.
        next.settled.get(usize::try_from(known?).ok()?..)
    }

    /// Enters the next view. Parcels without a position get new times.
    pub(super) fn enter(&mut self, id: ViewId, view: &View, parcel_index: &ParcelIndex) {
        self.begin(id, view.seats.clone(), Merge::new(&view.proposers));
        self.backlog = parcel_index.waiting().cloned().collect();
        self.propose(parcel_index);
    }

    fn begin(&mut self, view: ViewId, seats: BTreeSet<Peer>, merge: Merge) {
        (self.view, self.seats, self.merge) = (view, seats, merge);
        self.phase = Phase::Running;
        self.reported = vec![0; self.merge.proposers().len()];
        self.is_behind = false;
        self.ask_at = None;
        self.others.clear();
        self.update_peers();
    }

    pub(super) fn on_members(&mut self, live: &BTreeSet<Peer>) {
        self.live.clone_from(live);
        self.update_peers();
    }

    fn update_peers(&mut self) {
        let (own, live, seats) = (&self.own, &self.live, &self.seats);
        self.others.retain(|peer, _| live.contains(peer) || seats.contains(peer));
        for peer in live.union(seats).filter(|peer| *peer != own) {
            let have = vec![0; self.merge.proposers().len()];
            let new = PeerProgress { is_live: false, have, count: 0, ended: 0, asked_at: None };
            self.others.entry(peer.clone()).or_insert(new).is_live = live.contains(peer);
        }
    }

    /// Returns whether the view must end, because the proposers have changed or some member has already stopped.
    pub(super) fn is_over(&self, proposers: &BTreeSet<Peer>) -> bool {
        let has_ended = self.others.values().any(|other| other.ended > 0);
        has_ended || self.phase != Phase::Running || !self.merge.proposers().iter().eq(proposers)
    }

    /// Returns whether `view` is the current view.
    pub(super) fn is_in(&self, view: ViewId) -> bool {
        self.view == view
    }

    /// Starts or continues to end the view, as the leader of `epoch`.
    ///
    /// Returns `None` until a majority has stopped and sent its proposals. Then returns the number of the view's
    /// earlier parcels, and the settled parcels that follow them.
    pub(super) fn settle(
        &mut self,
        epoch: u64,
        parcel_index: &ParcelIndex,
    ) -> Option<(u64, Vec<ParcelId>)> {
        if self.phase != Phase::Ending(epoch) {
            self.phase = Phase::Ending(epoch);
            self.ask_at = None;
            self.ask_all(ReportKind::End(epoch));
        }
        let have = self.merge.have();
        let is_known = |peer: &&Peer| {
            let other = self.others.get(*peer);
            **peer == self.own
                || other.is_some_and(|other| {
                    other.ended == epoch
                        && other.have.iter().zip(&have).all(|(theirs, own)| theirs <= own)
                })
        };
        if self.seats.iter().filter(is_known).count() <= self.seats.len() / 2 {
            return None;
        }
        let (before, settled) = self.merge.settle(parcel_index);
        // Wait until we have all settled parcels. They will arrive, because every proposer has received them.
        if !settled.iter().all(|parcel| parcel_index.has(parcel)) {
            return None;
        }
        self.phase = Phase::Ended(epoch);
        Some((before, settled))
    }

    /// Sets the epoch in which this member leads, if any. If it loses leadership while ending the view, it stays
    /// stopped.
    pub(super) fn set_leading(&mut self, leading: Option<u64>) {
        if let Phase::Ending(epoch) = self.phase
            && leading != Some(epoch)
        {
            self.phase = Phase::Ended(epoch);
        }
    }

    // ── Times ───────────────────────────────────────────────────────────────────────────────────

    /// Handles a received parcel.
    pub(super) fn on_parcel(&mut self, parcel: &ParcelId, parcel_index: &ParcelIndex) {
        self.backlog.push_back(parcel.clone());
        self.propose(parcel_index);
    }

    fn own_index(&self) -> Option<usize> {
        self.merge.proposers().iter().position(|peer| *peer == self.own)
    }

    /// Proposes times for the received parcels, later than all times that this member has seen.
    fn propose(&mut self, parcel_index: &ParcelIndex) {
        let Some(own) = self.own_index().filter(|_| self.phase == Phase::Running) else { return };
        while !self.merge.is_full()
            && let Some(parcel) = self.backlog.pop_front()
        {
            if !parcel_index.is_placed(&parcel) {
                self.clock += 1;
                self.merge.push(own, Stamp { parcel, time: self.clock });
            }
        }
    }

    /// The next parcel in the total order.
    pub(super) fn next(&mut self, parcel_index: &ParcelIndex) -> Option<ParcelId> {
        let own = self.merge.have();
        let safe: Vec<u64> = (0..own.len())
            .map(|proposer| {
                let has = |peer| match self.others.get(peer) {
                    _ if *peer == self.own => own[proposer],
                    other => other.map_or(0, |other| other.have[proposer]),
                };
                let mut have: Vec<u64> = self.seats.iter().map(has).collect();
                have.sort_unstable_by(|a, b| b.cmp(a));
                have.get(self.seats.len() / 2).copied().unwrap_or(0)
            })
            .collect();
        let next = self.merge.next(&safe, parcel_index);
        if next.is_some() {
            self.ask_at = None;
        }
        next
    }

    /// Drops the proposals that all live voters have.
    ///
    /// A proposer also retains proposals for members without a seat, as long as it has room.
    fn cut(&mut self, parcel_index: &ParcelIndex) {
        let mut had = self.merge.have();
        let waits_for_all = self.own_index().is_some() && !self.merge.is_full();
        for (peer, other) in self.others.iter().filter(|(_, other)| other.is_live) {
            if waits_for_all || self.seats.contains(peer) {
                had.iter_mut().zip(&other.have).for_each(|(had, theirs)| *had = *theirs.min(had));
            }
        }
        self.merge.cut(&had, parcel_index);
        let known = self.others.values().map(|other| other.count).min();
        self.merge.cut_placed(known.unwrap_or(u64::MAX).min(self.count()));
    }

    // ── Sending ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn next_message(&mut self) -> Option<(Peer, Bytes)> {
        self.messages.pop_front()
    }

    fn encode_report(&self, kind: ReportKind, parts: Vec<Part>) -> Bytes {
        let ended = if let Phase::Ended(epoch) = self.phase { epoch } else { 0 };
        let (view, count, have) = (self.view, self.count(), self.merge.have());
        OrderMessage::StampReport(StampReport { view, kind, ended, count, have, parts }).bytes()
    }

    /// Sends a member its missing proposals.
    fn send_missing(&mut self, to: &Peer, kind: ReportKind) {
        let Some(other) = self.others.get(to) else { return };
        let mut room = PARTS_MAX;
        let mut parts = Vec::new();
        for (proposer, (theirs, own)) in other.have.iter().zip(self.merge.have()).enumerate() {
            if *theirs < own {
                let (first, stamps) = self.merge.part(proposer, *theirs, room);
                room -= stamps.len();
                parts.push(Part { proposer, first, stamps });
            }
        }
        self.messages.push_back((to.clone(), self.encode_report(kind, parts)));
    }

    /// Sends a request of the given kind to all live voters: either for missing proposals, or to end the view.
    fn ask_all(&mut self, kind: ReportKind) {
        let is_asked = |peer: &&Peer| self.others.get(*peer).is_some_and(|other| other.is_live);
        for peer in self.seats.iter().filter(is_asked).cloned().collect::<Vec<_>>() {
            self.send_missing(&peer, kind);
        }
    }

    fn is_waiting(&self, parcel_index: &ParcelIndex) -> bool {
        self.view != (0, 0)
            && (self.phase != Phase::Running || parcel_index.waiting().next().is_some())
    }

    /// Returns the earliest time of our next report. A member without a seat reports less often, since nobody waits for
    /// it.
    fn free_at(&self) -> Option<Instant> {
        let pace = if self.seats.contains(&self.own) { PACE } else { RETRY };
        self.reported_at.map(|at| at + pace)
    }

    pub(super) fn wake_at(&self, now: Instant, parcel_index: &ParcelIndex) -> Option<Instant> {
        let news = (self.merge.have() != self.reported).then(|| self.free_at().unwrap_or(now));
        let ask = self.ask_at.filter(|_| self.is_waiting(parcel_index));
        news.into_iter().chain(ask).min()
    }

    /// Queues all messages that are due. Call this last after each input, so that the messages include all changes.
    pub(super) fn send_due(&mut self, now: Instant, parcel_index: &ParcelIndex) {
        self.cut(parcel_index);
        self.propose(parcel_index);
        let have = self.merge.have();
        if have != self.reported && self.free_at().is_none_or(|at| now >= at) {
            self.reported_at = Some(now);
            let before = core::mem::replace(&mut self.reported, have);
            let part = self.own_index().map(|proposer| {
                let (first, stamps) = self.merge.part(proposer, before[proposer], NEWS_MAX);
                self.reported[proposer] = first + stamps.len() as u64;
                Part { proposer, first, stamps }
            });
            let news = part.into_iter().filter(|part| !part.stamps.is_empty()).collect();
            let bytes = self.encode_report(ReportKind::News, news);
            let is_seated = self.seats.contains(&self.own);
            let listens = |peer| is_seated || self.merge.proposers().contains(peer);
            let live = self.others.iter().filter(|(peer, other)| other.is_live && listens(*peer));
            self.messages.extend(live.map(|(peer, _)| (peer.clone(), bytes.clone())));
        }
        if self.is_waiting(parcel_index) {
            if self.ask_at.is_some_and(|at| now >= at) {
                self.ask_at = None;
                let ending = if let Phase::Ending(epoch) = self.phase { Some(epoch) } else { None };
                self.ask_all(ending.map_or(ReportKind::StampReport, ReportKind::End));
            }
            self.ask_at = self.ask_at.or(Some(now + RETRY));
        }
    }

    /// Handles another member's report. The caller must have checked that a request to end the view has a current
    /// epoch.
    pub(super) fn on_report(&mut self, now: Instant, from: &Peer, report: StampReport) {
        let Some(other) = self.others.get_mut(from) else { return };
        let times = report.parts.iter().filter_map(|part| part.stamps.last());
        let is_far =
            times.map(|stamp| stamp.time).max() > Some(self.clock.saturating_add(AHEAD_MAX));
        if report.view != self.view || report.have.len() != other.have.len() || is_far {
            return;
        }
        other.have.iter_mut().zip(&report.have).for_each(|(known, has)| *known = *has.max(known));
        other.count = other.count.max(report.count);
        other.ended = other.ended.max(report.ended);
        let (mut is_gap, before) = (false, self.merge.have());
        if !matches!(self.phase, Phase::Ended(_)) {
            for part in report.parts {
                self.clock = part.stamps.last().map_or(0, |stamp| stamp.time).max(self.clock);
                is_gap |= !self.merge.extend(part.proposer, part.first, part.stamps);
            }
        }
        // A report for us alone starts where our proposals end. If it leaves a gap, the sender has dropped proposals
        // that we need.
        if report.kind != ReportKind::News && (is_gap || self.merge.have() != before) {
            self.is_behind = is_gap;
        }
        match report.kind {
            ReportKind::News if is_gap && other.asked_at.is_none_or(|at| now >= at + PACE) => {
                other.asked_at = Some(now);
                self.send_missing(from, ReportKind::StampReport);
            }
            ReportKind::News => {}
            ReportKind::None => self.ask_for_rest(from),
            ReportKind::StampReport => self.send_missing(from, ReportKind::None),
            ReportKind::End(epoch) => {
                self.phase = Phase::Ended(epoch);
                self.send_missing(from, ReportKind::None);
            }
        }
    }

    /// Requests more proposals from a stopped member if it has some that we lack. The leader needs them all to end the
    /// view.
    fn ask_for_rest(&mut self, from: &Peer) {
        let Phase::Ending(epoch) = self.phase else { return };
        if self.is_behind {
            return;
        }
        let have = self.merge.have();
        if self.others.get(from).is_some_and(|other| {
            other.ended == epoch && other.have.iter().zip(have).any(|(theirs, own)| *theirs > own)
        }) {
            self.send_missing(from, ReportKind::End(epoch));
        }
    }

    // ── State transfer ──────────────────────────────────────────────────────────────────────────

    pub(super) fn put(&self, out: &mut PeerWriter) {
        out.u64(self.clock);
        self.merge.put(out);
    }

    pub(super) fn read(reader: &mut PeerReader<'_, '_>) -> Result<(u64, Merge), Malformed> {
        Ok((reader.number("time")?, Merge::read(reader)?))
    }

    /// Loads the state of a view from another member's snapshot.
    pub(super) fn restore(
        &mut self,
        view: ViewId,
        seats: BTreeSet<Peer>,
        (clock, mut merge): (u64, Merge),
        parcel_index: &ParcelIndex,
    ) {
        let phase = if self.view == view { self.phase } else { Phase::Running };
        if self.view == view {
            merge.add_streams_of(&self.merge);
            if matches!(phase, Phase::Ended(_)) {
                // A stopped member must not gain proposals beyond those that it has reported to the leader.
                merge.forget_behind(&self.merge.have());
            }
        }
        self.clock = self.clock.max(clock);
        self.begin(view, seats, merge);
        self.phase = phase;
        let proposed = self.own_index().map(|own| self.merge.proposed(own)).unwrap_or_default();
        let is_new = |parcel: &&ParcelId| !proposed.contains(*parcel);
        self.backlog = parcel_index.waiting().filter(is_new).cloned().collect();
    }
}
