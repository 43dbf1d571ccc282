//! Merges the timestamps that members propose for parcels (batches of messages) into one total order.
//!
//! Each *proposer* assigns increasing times to parcels as they arrive, and these proposals form its *stream*. A
//! parcel's final time is the highest time that any proposer gives it. Parcels are *placed*, which means that they get
//! their position in the order, by ascending final time.
//!
//! For example, A proposes 1 for parcel x and 2 for y, and B proposes 1 for y and 3 for x. The final times are 2 for y
//! and 3 for x, so y comes first. A missing proposal can only raise a parcel's time. So the parcel with the lowest time
//! can be placed as soon as every proposer has proposed a time for it.
//!
//! A *view* is a period with a fixed set of proposers. Each view has its own merge.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use rumormill::codec::Malformed;

use super::parcel_index::ParcelIndex;
use super::wire::{PeerReader, PeerWriter};
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;

/// Maximum number of a member's proposals kept for other members.
pub(super) const STREAM_MAX: usize = 16_384;
/// Maximum number of placed parcels that we remember for members that have not placed them yet.
const PLACED_MAX: usize = 4_096;

/// Time that a member proposes for a parcel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) parcel: ParcelId,
    pub(super) time: u64,
}

/// The proposals of one proposer, by ascending time.
#[derive(Clone, Debug, Default)]
struct Stream {
    /// Number of proposals dropped from the front.
    cut: u64,
    stamps: VecDeque<Stamp>,
    /// Number of merged proposals.
    merged: u64,
}

impl Stream {
    fn len(&self) -> u64 {
        self.cut + self.stamps.len() as u64
    }

    /// Appends a proposal. Ignores it unless its time is later than that of the previous proposal.
    fn add(&mut self, stamp: Stamp) {
        if self.stamps.back().is_none_or(|last| last.time < stamp.time) {
            self.stamps.push_back(stamp);
        }
    }

    /// Returns the retained proposals that have at least the given index.
    fn from(&self, index: u64) -> impl Iterator<Item = &Stamp> {
        self.stamps
            .iter()
            .skip(usize::try_from(index.saturating_sub(self.cut)).unwrap_or(usize::MAX))
    }
}

/// Parcels that have at least one proposal but are not placed yet.
#[derive(Clone, Debug, Default)]
struct Queue {
    /// For each parcel, the number of proposals and the highest proposed time.
    open: BTreeMap<ParcelId, (usize, u64)>,
    by_time: BTreeSet<(u64, ParcelId)>,
}

impl Queue {
    fn add(&mut self, stamp: &Stamp) {
        let (count, time) = self.open.entry(stamp.parcel.clone()).or_default();
        *count += 1;
        if *count == 1 || stamp.time > *time {
            self.by_time.remove(&(*time, stamp.parcel.clone()));
            *time = stamp.time;
            self.by_time.insert((*time, stamp.parcel.clone()));
        }
    }

    /// Removes and returns the parcel with the lowest time, if `needed` proposers have proposed a time for it.
    fn next(&mut self, needed: usize) -> Option<ParcelId> {
        let (_, parcel) = self.by_time.first()?;
        if self.open.get(parcel)?.0 < needed {
            return None;
        }
        let (_, parcel) = self.by_time.pop_first()?;
        self.open.remove(&parcel);
        Some(parcel)
    }
}

/// Order of parcels within a view.
#[derive(Clone, Debug, Default)]
pub(super) struct Merge {
    /// Members that propose times.
    proposers: Vec<Peer>,
    streams: Vec<Stream>,
    queue: Queue,
    /// The most recently placed parcels, in order. `before` counts the earlier parcels of this view.
    placed: VecDeque<ParcelId>,
    before: u64,
}

impl Merge {
    pub(super) fn new(proposers: &BTreeSet<Peer>) -> Self {
        let proposers: Vec<Peer> = proposers.iter().cloned().collect();
        let streams = proposers.iter().map(|_| Stream::default()).collect();
        Self { proposers, streams, ..Self::default() }
    }

    pub(super) fn proposers(&self) -> &[Peer] {
        &self.proposers
    }

    /// Number of received proposals of each proposer.
    pub(super) fn have(&self) -> Vec<u64> {
        self.streams.iter().map(Stream::len).collect()
    }

    /// Number of parcels with a position in this view.
    pub(super) fn count(&self) -> u64 {
        self.before + self.placed.len() as u64
    }

    // ── Proposals ───────────────────────────────────────────────────────────────────────────────

    pub(super) fn is_full(&self) -> bool {
        self.streams.iter().any(|stream| stream.stamps.len() >= STREAM_MAX)
    }

    pub(super) fn push(&mut self, proposer: usize, stamp: Stamp) {
        self.streams[proposer].add(stamp);
    }

    /// Truncates each stream to the length that `have` gives for it.
    pub(super) fn forget_behind(&mut self, have: &[u64]) {
        for (stream, have) in self.streams.iter_mut().zip(have) {
            let len = usize::try_from(have.saturating_sub(stream.cut)).unwrap_or(usize::MAX);
            stream.stamps.truncate(len);
        }
    }

    /// Appends proposals that start at the index `first` to a stream. Returns `false` if that would leave a gap.
    pub(super) fn extend(&mut self, proposer: usize, first: u64, stamps: Vec<Stamp>) -> bool {
        let Some(stream) = self.streams.get_mut(proposer) else { return true };
        let Some(known) = stream.len().checked_sub(first) else { return false };
        let room = (2 * STREAM_MAX).saturating_sub(stream.stamps.len());
        let news = stamps.into_iter().skip(usize::try_from(known).unwrap_or(usize::MAX));
        news.take(room).for_each(|stamp| stream.add(stamp));
        true
    }

    /// Returns up to `max` retained proposals of a proposer, starting at `index`, and the index of the first one
    /// returned.
    pub(super) fn part(&self, proposer: usize, index: u64, max: usize) -> (u64, Vec<Stamp>) {
        let stream = &self.streams[proposer];
        (index.max(stream.cut), stream.from(index).take(max).cloned().collect())
    }

    /// Drops the proposals that all members have received and whose parcels are placed.
    pub(super) fn cut(&mut self, had_by_all: &[u64], parcel_index: &ParcelIndex) {
        for (stream, had) in self.streams.iter_mut().zip(had_by_all) {
            while stream.cut < stream.merged.min(*had)
                && stream.stamps.front().is_some_and(|stamp| parcel_index.is_placed(&stamp.parcel))
            {
                stream.stamps.pop_front();
                stream.cut += 1;
            }
        }
    }

    // ── The order ───────────────────────────────────────────────────────────────────────────────

    /// Merges each stream up to the length that `safe` gives for it, and places and returns the next parcel if
    /// possible.
    pub(super) fn next(&mut self, safe: &[u64], parcel_index: &ParcelIndex) -> Option<ParcelId> {
        merge(&mut self.streams, &mut self.queue, safe, parcel_index);
        let parcel = self.queue.next(self.proposers.len())?;
        self.placed.push_back(parcel.clone());
        Some(parcel)
    }

    /// Forgets the placed parcels that all members have placed too, and the oldest ones beyond `PLACED_MAX`.
    pub(super) fn cut_placed(&mut self, known_by_all: u64) {
        while self.before < known_by_all || self.placed.len() > PLACED_MAX {
            if self.placed.pop_front().is_none() {
                break;
            }
            self.before += 1;
        }
    }

    /// Computes the final order of a view that is ending. Returns the number of earlier parcels, and the last parcels.
    ///
    /// Parcels that have a proposal from every proposer are ordered by time. The other parcels are left for the next
    /// view.
    pub(super) fn settle(&self, parcel_index: &ParcelIndex) -> (u64, Vec<ParcelId>) {
        let (mut streams, mut queue) = (self.streams.clone(), self.queue.clone());
        merge(&mut streams, &mut queue, &self.have(), parcel_index);
        let is_decided = |parcel: &ParcelId| {
            queue.open.get(parcel).is_some_and(|(count, _)| *count == self.proposers.len())
        };
        let decided =
            queue.by_time.iter().map(|(_, parcel)| parcel).filter(|next| is_decided(next));
        (self.before, self.placed.iter().chain(decided).cloned().collect())
    }

    // ── State transfer ──────────────────────────────────────────────────────────────────────────

    pub(super) fn put(&self, out: &mut PeerWriter) {
        out.u64(self.count());
        out.peers(self.proposers.iter());
        for stream in &self.streams {
            out.u64(stream.cut);
            put_stamps(stream.stamps.iter(), out);
        }
    }

    pub(super) fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        let before = reader.number("count")?;
        let mut merge = Self { before, proposers: reader.peers()?, ..Self::default() };
        for _ in 0..merge.proposers.len() {
            let cut = reader.number("place")?;
            let stamps = read_stamps(reader, 2 * STREAM_MAX)?.into();
            merge.streams.push(Stream { cut, stamps, merged: cut });
        }
        Ok(merge)
    }

    /// Extends a merge from a snapshot by the further proposals in our own merge of the same view.
    ///
    /// We may have acknowledged those proposals, so other members rely on us to keep them.
    pub(super) fn add_streams_of(&mut self, own: &Self) {
        for (stream, own) in self.streams.iter_mut().zip(&own.streams) {
            if own.cut <= stream.len() {
                own.from(stream.len()).cloned().for_each(|stamp| stream.add(stamp));
            }
        }
    }

    /// Returns the parcels in the retained part of a proposer's stream.
    pub(super) fn proposed(&self, proposer: usize) -> BTreeSet<&ParcelId> {
        self.streams[proposer].stamps.iter().map(|stamp| &stamp.parcel).collect()
    }
}

/// Moves proposals from the streams to the queue. Skips parcels that are already placed, as happens after a snapshot.
fn merge(streams: &mut [Stream], queue: &mut Queue, safe: &[u64], parcel_index: &ParcelIndex) {
    for (stream, safe) in streams.iter_mut().zip(safe) {
        let end = stream.len().min(*safe);
        let count = usize::try_from(end.saturating_sub(stream.merged)).unwrap_or(usize::MAX);
        let news = stream.from(stream.merged).take(count);
        news.filter(|stamp| !parcel_index.is_placed(&stamp.parcel))
            .for_each(|stamp| queue.add(stamp));
        stream.merged = stream.merged.max(end);
    }
}

/// Encodes proposals. Times only increase, so each time is written as the difference from the previous one.
pub(super) fn put_stamps<'a>(
    stamps: impl ExactSizeIterator<Item = &'a Stamp>,
    out: &mut PeerWriter,
) {
    out.count(stamps.len());
    let mut last = 0;
    for stamp in stamps {
        out.peer(&stamp.parcel.from);
        out.u64(stamp.parcel.number);
        out.u64(stamp.time - last);
        last = stamp.time;
    }
}

pub(super) fn read_stamps(
    reader: &mut PeerReader<'_, '_>,
    max: usize,
) -> Result<Vec<Stamp>, Malformed> {
    let mut time = 0;
    let mut stamps = Vec::new();
    for _ in 0..reader.count(max, "stamps")? {
        let parcel = ParcelId { from: reader.peer()?, number: reader.number("parcel")? };
        time = reader.sum(time, "time")?;
        stamps.push(Stamp { parcel, time });
    }
    Ok(stamps)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rumormill::{BootEpoch, NodeName};

    use super::*;

    fn peer(index: u8) -> Peer {
        Peer { name: NodeName::new([b'a' + index]).unwrap(), epoch: BootEpoch(1) }
    }

    /// Proposals of three members for the same parcels, each in another order.
    fn streams() -> impl Strategy<Value = Vec<Vec<Stamp>>> {
        let parcels: Vec<u64> = (1..12).collect();
        let stream = (Just(parcels).prop_shuffle(), proptest::collection::vec(1_u64..9, 11));
        let stamps = stream.prop_map(|(parcels, pauses)| {
            let mut time = 0;
            let stamp = |(number, pause)| {
                time += pause;
                Stamp { parcel: ParcelId { from: peer(9), number }, time }
            };
            parcels.into_iter().zip(pauses).map(stamp).collect()
        });
        proptest::collection::vec(stamps, 3)
    }

    /// Merges each stream up to its index in `ends`. The parcel index stays empty, so no parcel is skipped as placed.
    fn merged(streams: &[Vec<Stamp>], ends: &[usize]) -> (Merge, Vec<ParcelId>) {
        let mut merge = Merge::new(&(0..3).map(peer).collect());
        for (proposer, (stream, end)) in streams.iter().zip(ends).enumerate() {
            assert!(merge.extend(proposer, 0, stream[..*end].to_vec()));
        }
        let (safe, parcel_index) = (merge.have(), ParcelIndex::default());
        let order = core::iter::from_fn(|| merge.next(&safe, &parcel_index)).collect();
        (merge, order)
    }

    proptest! {
        /// The order that one member has placed is a prefix of every longer order, including the one settled at the end
        /// of the view.
        #[test]
        fn all_merge_alike(
            streams in streams(),
            ends in proptest::collection::vec((0_usize..12, 0_usize..12), 3),
        ) {
            let less: Vec<usize> = ends.iter().map(|(a, b)| *a.min(b)).collect();
            let more: Vec<usize> = ends.iter().map(|(a, b)| *a.max(b)).collect();
            let (_, first) = merged(&streams, &less);
            let (merge, longer) = merged(&streams, &more);
            let (before, settled) = merge.settle(&ParcelIndex::default());
            prop_assert_eq!(before, 0);
            let (_, all) = merged(&streams, &[11, 11, 11]);
            for order in [first, longer] {
                prop_assert!(all.starts_with(&order), "{:?} and {:?}", order, all);
                prop_assert!(settled.starts_with(&order), "{:?} and {:?}", order, settled);
            }
            prop_assert_eq!(all.len(), 11, "what all have proposed a time for comes out");
        }
    }

    #[test]
    fn gaps_are_noticed_and_what_is_known_is_skipped() {
        let stamp = |number| Stamp { parcel: ParcelId { from: peer(0), number }, time: number };
        let mut merge = Merge::new(&(0..1).map(peer).collect());
        assert!(merge.extend(0, 0, (1..4).map(stamp).collect()));
        assert!(!merge.extend(0, 4, (5..6).map(stamp).collect()));
        assert!(merge.extend(0, 1, (2..6).map(stamp).collect()));
        assert_eq!(merge.have(), [5]);
    }
}
