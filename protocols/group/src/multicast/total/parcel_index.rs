//! Tracks which parcels (batches of messages) have been received, and which have been *placed*.
//!
//! A parcel is placed when it gets its position in the total order. Each sender's parcels are received and placed in
//! sequence, so two counters per sender are enough.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use rumormill::codec::Malformed;

use super::wire::{PeerReader, PeerWriter};
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;

/// Number of senders above which old senders are forgotten. A sender is forgotten only if all its parcels are placed.
const SENDERS_MAX: usize = 1_024;
/// Maximum number of unplaced parcels in a snapshot from another member.
const WAITING_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
struct Sender {
    /// Number of the last received parcel.
    received: u64,
    /// Number of the last parcel with a position.
    placed: u64,
    /// Total number of placed parcels when this sender's last parcel was placed. The sender with the lowest value is
    /// forgotten first.
    turn: u64,
}

/// The parcels that this member knows of.
#[derive(Clone, Debug, Default)]
pub(super) struct ParcelIndex {
    senders: BTreeMap<Peer, Sender>,
    /// Parcels in the order of their arrival. Placed parcels are removed lazily.
    waiting: Vec<ParcelId>,
    /// Approximate number of parcels in `waiting` with a position.
    stale: usize,
    turn: u64,
}

impl ParcelIndex {
    /// Records a received parcel. Returns `false` if the parcel was already received or placed.
    pub(super) fn on_received(&mut self, parcel: &ParcelId) -> bool {
        let sender = self.sender(&parcel.from);
        if parcel.number <= sender.received {
            return false;
        }
        sender.received = parcel.number;
        let is_new = parcel.number > sender.placed;
        if is_new {
            self.waiting.push(parcel.clone());
        }
        is_new
    }

    /// Returns whether the parcel was received or placed. A placed parcel is certain to arrive eventually.
    pub(super) fn has(&self, parcel: &ParcelId) -> bool {
        let sender = self.senders.get(&parcel.from);
        sender.is_some_and(|sender| parcel.number <= sender.received.max(sender.placed))
    }

    /// Gives the parcel its position, after all parcels so far.
    pub(super) fn place(&mut self, parcel: &ParcelId) {
        self.turn += 1;
        let turn = self.turn;
        let sender = self.sender(&parcel.from);
        sender.placed = sender.placed.max(parcel.number);
        sender.turn = turn;
        self.stale += 1;
        if self.stale > self.waiting.len() / 2 + 16 {
            self.compact();
        }
    }

    /// Returns whether the parcel has a position.
    pub(super) fn is_placed(&self, parcel: &ParcelId) -> bool {
        self.senders.get(&parcel.from).is_some_and(|sender| parcel.number <= sender.placed)
    }

    /// Parcels without a position, in the order of arrival.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &ParcelId> {
        self.waiting.iter().filter(|parcel| !self.is_placed(parcel))
    }

    fn compact(&mut self) {
        let waiting = core::mem::take(&mut self.waiting);
        self.waiting = waiting.into_iter().filter(|parcel| !self.is_placed(parcel)).collect();
        self.stale = 0;
    }

    fn sender(&mut self, peer: &Peer) -> &mut Sender {
        if self.senders.len() >= SENDERS_MAX && !self.senders.contains_key(peer) {
            self.compact();
            let done = self.senders.iter().filter(|(_, sender)| sender.received <= sender.placed);
            let silent = done.min_by_key(|(_, sender)| sender.turn).map(|(peer, _)| peer.clone());
            silent.and_then(|silent| self.senders.remove(&silent));
        }
        self.senders.entry(peer.clone()).or_default()
    }

    /// Writes the index for another member.
    pub(super) fn put(&self, out: &mut PeerWriter) {
        out.u64(self.turn);
        out.count(self.senders.len());
        for (peer, sender) in &self.senders {
            out.peer(peer);
            out.u64(sender.received);
            out.u64(sender.placed);
            out.u64(sender.turn);
        }
        out.parcels(self.waiting());
    }

    /// Reads a state written by [`put`](Self::put).
    pub(super) fn read(reader: &mut PeerReader<'_, '_>) -> Result<Self, Malformed> {
        let mut parcel_index = Self { turn: reader.number("turn")?, ..Self::default() };
        for _ in 0..reader.count(WAITING_MAX, "senders")? {
            let peer = reader.peer()?;
            let sender = Sender {
                received: reader.number("parcel")?,
                placed: reader.number("parcel")?,
                turn: reader.number("turn")?,
            };
            parcel_index.senders.insert(peer, sender);
        }
        parcel_index.waiting = reader.parcels(WAITING_MAX)?;
        Ok(parcel_index)
    }

    /// Adapts an index from another member's snapshot: keeps its placed parcels, and takes the unplaced parcels from
    /// `own`.
    pub(super) fn add_waiting_of(&mut self, own: &Self) {
        self.waiting.clear();
        self.senders.values_mut().for_each(|sender| sender.received = sender.placed);
        for parcel in own.waiting() {
            self.on_received(parcel);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::format;

    use rumormill::{BootEpoch, NodeName};

    use super::*;

    fn parcel(from: usize, number: u64) -> ParcelId {
        let name = NodeName::new(format!("{from:05}").as_bytes()).unwrap();
        ParcelId { from: Peer { name, epoch: BootEpoch(1) }, number }
    }

    #[test]
    fn a_parcel_waits_until_it_has_its_place() {
        let mut parcel_index = ParcelIndex::default();
        assert!(
            parcel_index.on_received(&parcel(1, 1))
                && parcel_index.on_received(&parcel(2, 1))
                && parcel_index.on_received(&parcel(1, 2))
        );
        assert!(!parcel_index.on_received(&parcel(1, 2)), "it is told once");
        parcel_index.place(&parcel(1, 1));
        assert!(parcel_index.waiting().eq(&[parcel(2, 1), parcel(1, 2)]));
        parcel_index.place(&parcel(3, 1));
        assert!(!parcel_index.on_received(&parcel(3, 1)), "it had its place before it came");
        assert!(parcel_index.has(&parcel(3, 1)) && !parcel_index.has(&parcel(3, 2)));
    }

    #[test]
    fn silent_senders_are_forgotten_but_none_that_waits() {
        let mut parcel_index = ParcelIndex::default();
        parcel_index.on_received(&parcel(0, 1));
        for from in 1..2 * SENDERS_MAX {
            parcel_index.on_received(&parcel(from, 1));
            parcel_index.place(&parcel(from, 1));
        }
        assert_eq!(parcel_index.senders.len(), SENDERS_MAX);
        assert!(
            parcel_index.has(&parcel(0, 1)) && parcel_index.has(&parcel(2 * SENDERS_MAX - 1, 1))
        );
        assert!(!parcel_index.has(&parcel(1, 1)));
        assert!(parcel_index.waiting.len() <= 17, "{} are kept", parcel_index.waiting.len());
    }
}
