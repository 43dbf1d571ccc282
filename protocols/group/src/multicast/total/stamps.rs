//! The total order by proposed times, as in ISIS: without a leader, as long as all proposers are there.
//!
//! Every proposer sends its times for received parcels to all members, and all merge them by the same rule. A proposal
//! is merged when a majority of the seats has it.
//!
//! If a proposer is lost, or another one joins, the leader ends the view. A majority of the seats stops: these members
//! accept no further proposals, and send the leader all that they have. Any proposal that a member has merged is held
//! by a majority, so also by one of the stopped members. Therefore the leader finds each parcel whose position any
//! member knows, with its time and with all parcels before it. Parcels with a time from every proposer are settled in
//! the order of time, and the rest start over in the next view. If the leader fails, the next one does the same, after
//! making sure that nothing that older leaders wanted to settle can still be committed.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::Instant;

use super::log::{View, ViewId};
use super::merge::{Merge, Stamp};
use super::message::{OrderMessage, Part, ReportKind, StampReport};
use super::parcel_index::ParcelIndex;
use super::wire::{PeerReader, PeerWriter};
use crate::codec::Malformed;
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;
use crate::votes::AHEAD_MAX;

/// Minimum time between two messages with new proposals, so that many proposals share a message.
const PACE: Duration = Duration::from_millis(2);
/// Time to wait for the next parcel before asking other members.
const RETRY: Duration = Duration::from_millis(50);
/// Maximum number of new proposals in a message to all, which has to fit into a datagram.
const NEWS_MAX: usize = 128;
/// Maximum number of proposals in a message with missing proposals.
const PARTS_MAX: usize = 1_024;

/// Progress of another member by its reports: see [`StampReport`].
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
    /// This member ends the view, as the leader of that epoch.
    Ending(u64),
    /// This member has stopped for the leader of that epoch.
    Ended(u64),
}

#[derive(Debug)]
pub(super) struct Stamps {
    own: Peer,
    live: BTreeSet<Peer>,
    /// Present view, with the members that had a seat at its beginning.
    view: ViewId,
    seats: BTreeSet<Peer>,
    merge: Merge,
    phase: Phase,
    others: BTreeMap<Peer, PeerProgress>,
    /// The latest time that this member has seen.
    clock: u64,
    /// Parcels without a proposed time of this member.
    backlog: VecDeque<ParcelId>,
    /// Whether the other members no longer keep the proposals missing here.
    is_behind: bool,
    /// Number of proposals of each proposer in the last report to the others, and its time.
    reported: Vec<u64>,
    reported_at: Option<Instant>,
    /// Time at which this member asks the others for the next parcel. Reset after each parcel.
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

    /// Settled parcels without a position here; `None` if earlier parcels are missing.
    pub(super) fn rest<'a>(&mut self, next: &'a View) -> Option<&'a [ParcelId]> {
        let known = self.count().checked_sub(next.before);
        self.is_behind |= known.is_none();
        // No member has got further than the settled parcels.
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

    /// Returns whether the view has to end: other members are to propose times, or some have stopped.
    pub(super) fn is_over(&self, proposers: &BTreeSet<Peer>) -> bool {
        let has_ended = self.others.values().any(|other| other.ended > 0);
        has_ended || self.phase != Phase::Running || !self.merge.proposers().iter().eq(proposers)
    }

    /// Returns whether this is the view that an entry has begun.
    pub(super) fn is_in(&self, view: ViewId) -> bool {
        self.view == view
    }

    /// Ends the view as the leader of an epoch. Once all is known, returns the settled parcels, and the number of
    /// parcels before them in the view.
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
        // Missing parcels will come: all proposers have them.
        if !settled.iter().all(|parcel| parcel_index.has(parcel)) {
            return None;
        }
        self.phase = Phase::Ended(epoch);
        Some((before, settled))
    }

    /// Sets the epoch in which this member leads, if any. A former leader that was ending the view has stopped like the
    /// rest.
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

    /// Drops proposals known to all members. Only proposers keep proposals for members without a seat, and only while
    /// there is room.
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

    /// Asks the members with a seat for their proposals, or to end the view.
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

    /// Time from which on new proposals may be sent. No member waits for proposals of one without a seat.
    fn free_at(&self) -> Option<Instant> {
        let pace = if self.seats.contains(&self.own) { PACE } else { RETRY };
        self.reported_at.map(|at| at + pace)
    }

    pub(super) fn wake_at(&self, now: Instant, parcel_index: &ParcelIndex) -> Option<Instant> {
        let news = (self.merge.have() != self.reported).then(|| self.free_at().unwrap_or(now));
        let ask = self.ask_at.filter(|_| self.is_waiting(parcel_index));
        news.into_iter().chain(ask).min()
    }

    /// Sends all due messages. Call this after everything else.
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

    /// Handles a report of another member about its progress. A request to end the view must be the leader's.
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
        // A message to a single member begins where its proposals end, or at the oldest kept proposal.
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

    /// Asks a stopped member for all its proposals, possibly in several messages: the leader needs them to end a view.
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

    /// Continues from another member's state of a view.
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
                // A stopped member must not have more proposals than reported.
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
