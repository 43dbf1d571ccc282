//! Total order: the same for all members of a group of known size. Without a majority, the order stops.
//!
//! | module | contents |
//! |---|---|
//! | `consensus` | a log replicated to a majority of the voters, the members with a seat |
//! | `log` | its entries |
//! | `leader` | the leader's replication to its followers |
//! | `roster` | assignment of seats |
//! | `parcel_index` | received parcels, and parcels with a position in the order |
//! | `sequencer` | ordering by the leader |
//! | `stamps` | ordering by proposed timestamps: their exchange, and the end of a view |
//! | `merge` | the proposed times, merged into one order |
//! | `message`, `wire` | the messages, and their bytes |

mod consensus;
mod leader;
mod log;
mod merge;
mod message;
mod parcel_index;
mod roster;
mod sequencer;
mod stamps;
#[cfg(test)]
mod tests;
mod wire;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;
use rumormill::Instant;

use self::consensus::Consensus;
use self::log::{EntryKind, Log, View};
use self::message::{OrderMessage, ReportKind};
use self::parcel_index::ParcelIndex;
use self::sequencer::Sequencer;
use self::stamps::Stamps;
use self::wire::{PeerReader, PeerWriter};
use super::parcel::ParcelId;
use crate::codec::{Malformed, Reader};
use crate::machine::Peer;

/// Method that determines the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// A leader numbers the parcels.
    Sequencer,
    /// All members propose a time for each parcel, and the latest counts, as in ISIS.
    Stamps,
}

/// Maximum number of undelivered parcels in another member's state.
const READY_MAX: usize = 1 << 20;

/// The total order of parcels. It knows only their ids; the layer above sends their contents.
#[derive(Debug)]
pub struct Total {
    consensus: Consensus,
    parcel_index: ParcelIndex,
    /// Parcels numbered by this member as leader.
    sequencer: Option<Sequencer>,
    /// The proposed times, with [`Way::Stamps`].
    stamps: Option<Stamps>,
    /// Parcels with a final position, not delivered yet.
    ready: VecDeque<ParcelId>,
}

impl Total {
    /// For a group of `expect` members.
    ///
    /// The order begins when `expect` members are there. Further members get all parcels, but have no vote until a
    /// voter is lost. When the group begins, there must be at most half as many members more than `expect`.
    pub fn new(now: Instant, own: Peer, way: Way, expect: usize, seed: [u8; 32]) -> Self {
        Self {
            consensus: Consensus::new(now, own.clone(), expect, seed),
            parcel_index: ParcelIndex::default(),
            sequencer: None,
            stamps: (way == Way::Stamps).then(|| Stamps::new(own)),
            ready: VecDeque::new(),
        }
    }

    /// Sets the live members of the group by gossip, including this member.
    pub fn on_members(&mut self, now: Instant, live: &BTreeSet<Peer>) {
        self.consensus.on_members(now, live);
        if let Some(stamps) = &mut self.stamps {
            stamps.on_members(live);
        }
        self.make_progress(now);
    }

    /// Notes a received or sent parcel. Parcels of each sender come in order and without a gap.
    pub fn on_parcel(&mut self, now: Instant, parcel: &ParcelId) {
        if self.parcel_index.on_received(parcel) {
            if let Some(stamps) = &mut self.stamps {
                stamps.on_parcel(parcel, &self.parcel_index);
            }
            if let Some(sequencer) = &mut self.sequencer {
                sequencer.add(parcel);
            }
        }
        self.consensus.on_parcel(&self.parcel_index, self.delivered_index());
        self.make_progress(now);
    }

    /// Handles a message of another member's total order.
    ///
    /// # Errors
    ///
    /// [`Malformed`]; nothing has changed.
    pub fn on_message(&mut self, now: Instant, from: &Peer, bytes: &[u8]) -> Result<(), Malformed> {
        match OrderMessage::read(bytes)? {
            OrderMessage::Vote(vote) => self.consensus.on_vote_message(now, from, vote),
            OrderMessage::Append(append) => {
                self.consensus.on_append(
                    now,
                    from,
                    append,
                    &self.parcel_index,
                    self.delivered_index(),
                );
            }
            OrderMessage::AppendResponse(answer) => self.consensus.on_answer(now, from, &answer),
            OrderMessage::StampReport(report) => {
                let is_over = matches!(report.kind, ReportKind::End(epoch) if !self.consensus.observe_epoch(now, epoch));
                if let Some(stamps) = self.stamps.as_mut().filter(|_| !is_over) {
                    stamps.on_report(now, from, report);
                }
            }
        }
        self.make_progress(now);
        Ok(())
    }

    /// Runs the due timers.
    pub fn on_tick(&mut self, now: Instant) {
        self.consensus.on_tick(now);
        self.make_progress(now);
    }

    /// Time of the next call of [`on_tick`](Self::on_tick).
    pub fn wake_at(&self, now: Instant) -> Option<Instant> {
        let stamps =
            self.stamps.as_ref().and_then(|stamps| stamps.wake_at(now, &self.parcel_index));
        let backlog = self.sequencer.as_ref().filter(|sequencer| sequencer.has_backlog());
        let write = backlog.and_then(|_| self.consensus.free_at());
        [Some(self.consensus.wake_at(now)), stamps, write].into_iter().flatten().min()
    }

    /// Next message to another member. It may be lost.
    pub fn next_message(&mut self) -> Option<(Peer, Bytes)> {
        let stamps = self.stamps.as_mut();
        self.consensus.next_message().or_else(|| stamps?.next_message())
    }

    /// Next parcel for all members, once that is final. The parcel itself may still be missing here.
    pub fn peek(&self) -> Option<&ParcelId> {
        self.ready.front()
    }

    /// Removes the next parcel, once the application has got it.
    pub fn pop(&mut self) {
        self.ready.pop_front();
        self.apply();
    }

    /// Returns whether this member is part of a majority that can make progress. Otherwise messages wait.
    pub fn serves(&self, now: Instant) -> bool {
        self.consensus.serves(now) && !self.is_behind()
    }

    /// Returns whether this member leads a majority. With [`Way::Sequencer`] the leader is the sequencer.
    pub fn leads(&self, now: Instant) -> bool {
        self.consensus.leads().is_some() && self.consensus.has_lease(now)
    }

    /// Members that vote on the order, as far as known here, each in a single boot. `None` before the group begins.
    ///
    /// The group goes on as long as a majority is alive. A restarted member needs some time to get a seat again. If a
    /// majority is lost at once, the group stops until all members have restarted.
    pub fn seats(&self) -> Option<&BTreeSet<Peer>> {
        self.consensus.log().seats()
    }

    /// Returns whether this member has fallen so far behind that only the state of another one helps.
    pub fn is_behind(&self) -> bool {
        self.consensus.is_behind() || self.stamps.as_ref().is_some_and(Stamps::is_behind)
    }

    /// Processes all changes, and informs the other members.
    fn make_progress(&mut self, now: Instant) {
        self.consensus.update_commit(now);
        if self.stamps.is_some() {
            self.renew_view(now);
        } else {
            self.sequence_parcels(now);
        }
        self.consensus.update_commit(now);
        self.apply();
        if let Some(stamps) = &mut self.stamps {
            stamps.send_due(now, &self.parcel_index);
        }
        self.consensus.replicate(now);
    }

    /// Numbers the received parcels, if this member is the sequencer.
    fn sequence_parcels(&mut self, now: Instant) {
        let epoch = self.consensus.leads();
        if epoch != self.sequencer.as_ref().map(|sequencer| sequencer.epoch) {
            let log = self.consensus.log();
            self.sequencer = epoch.map(|epoch| Sequencer::new(epoch, log, &self.parcel_index));
        }
        let Some(sequencer) = &mut self.sequencer else { return };
        if let Some(view) = self.consensus.next_view(now)
            && self.consensus.log().seats() != Some(&view.seats)
        {
            self.consensus.append(EntryKind::View(view));
        }
        while self.consensus.free_at().is_some_and(|at| now >= at)
            && let Some(parcels) = sequencer.take()
        {
            self.consensus.append(EntryKind::Parcels(parcels));
        }
    }

    /// Begins the next view, if this member leads and the proposers have to change.
    fn renew_view(&mut self, now: Instant) {
        let (Some(stamps), leads) = (&mut self.stamps, self.consensus.leads()) else { return };
        stamps.set_leading(leads);
        let (Some(epoch), Some(view)) = (leads, self.consensus.next_view(now)) else { return };
        let log = self.consensus.log();
        if log.last_view().is_some_and(|last| stamps.is_in(last))
            && (stamps.is_over(&view.proposers) || log.seats() != Some(&view.seats))
            && let Some((before, settled)) = stamps.settle(epoch, &self.parcel_index)
        {
            self.consensus.append(EntryKind::View(View { before, settled, ..view }));
        }
    }

    /// Gives parcels their position, after delivery of all earlier parcels.
    fn apply(&mut self) {
        while self.ready.is_empty() {
            if let Some(stamps) = &mut self.stamps
                && let Some(parcel) = stamps.next(&self.parcel_index)
            {
                self.place(&[parcel]);
                continue;
            }
            let Some(entry) = self.consensus.log().next().cloned() else { break };
            match (&entry.kind, &mut self.stamps) {
                (EntryKind::View(view), Some(stamps)) => {
                    let Some(rest) = stamps.rest(view) else { break };
                    self.place(rest);
                    let log = self.consensus.log();
                    if let Some(stamps) = &mut self.stamps {
                        stamps.enter((log.group(), log.applied() + 1), view, &self.parcel_index);
                    }
                }
                (EntryKind::Parcels(parcels), None) => self.place(parcels),
                _ => {}
            }
            self.consensus.advance();
        }
    }

    fn place(&mut self, parcels: &[ParcelId]) {
        parcels.iter().for_each(|parcel| self.parcel_index.place(parcel));
        self.ready.extend(parcels.iter().cloned());
    }

    /// Last entry whose parcels are all delivered.
    fn delivered_index(&self) -> u64 {
        self.consensus.log().applied().saturating_sub(u64::from(!self.ready.is_empty()))
    }

    // ── State transfer ──────────────────────────────────────────────────────────────────────────

    /// Writes this member's state of the order, for a member that is behind. The state of the application must go with
    /// it.
    ///
    /// Parcels without a position are no part of that state: the other member learns of its own such parcels by
    /// [`on_parcel`](Self::on_parcel).
    pub fn save(&self, out: &mut Vec<u8>) {
        let log = self.consensus.log();
        let mut state = PeerWriter::default();
        state.u64(log.group());
        state.u64(log.epoch_at(log.applied()).unwrap_or(0));
        state.u64(log.applied());
        let nobody = (0, BTreeSet::new());
        let (view, seats) = log.view().unwrap_or(&nobody);
        state.u64(*view);
        state.peers(seats.iter());
        state.parcels(self.ready.iter());
        self.parcel_index.put(&mut state);
        if let Some(stamps) = &self.stamps {
            stamps.put(&mut state);
        }
        state.finish(out);
    }

    /// Continues from another member's state. Parcels received here and not there still count as received.
    ///
    /// # Errors
    ///
    /// [`Malformed`], also if the state is older than this member's own; nothing has changed.
    pub fn restore(&mut self, now: Instant, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let mut state = PeerReader::new(reader)?;
        let (group, epoch) = (state.number("group")?, state.number("epoch")?);
        let (applied, view) = (state.number("entry")?, state.number("view")?);
        let seats: BTreeSet<Peer> = state.peers()?;
        let ready: VecDeque<ParcelId> = state.parcels(READY_MAX)?.into();
        let mut parcel_index = ParcelIndex::read(&mut state)?;
        let stamps = self.stamps.is_some().then(|| Stamps::read(&mut state)).transpose()?;
        let count = stamps.as_ref().map_or(0, |(_, merge)| merge.count());
        let log = self.consensus.log();
        let is_older = log.is_founded()
            && (group != log.group() || (applied, count, Reverse(ready.len())) < self.progress());
        if is_older || seats.is_empty() || !(1..=applied).contains(&view) {
            return Err(Malformed("older state"));
        }
        parcel_index.add_waiting_of(&self.parcel_index);
        self.parcel_index = parcel_index;
        self.ready = ready;
        self.sequencer = None;
        self.consensus.restore(Log::from_snapshot(group, (epoch, applied), (view, seats.clone())));
        if let (Some(own), Some(stamps)) = (&mut self.stamps, stamps) {
            own.restore((group, view), seats, stamps, &self.parcel_index);
        }
        self.make_progress(now);
        Ok(())
    }

    /// Progress of this member: the last applied entry, the number of parcels with a position in the present view, and
    /// how many of them the application lacks.
    fn progress(&self) -> (u64, u64, Reverse<usize>) {
        let count = self.stamps.as_ref().map_or(0, Stamps::count);
        (self.consensus.log().applied(), count, Reverse(self.ready.len()))
    }
}
