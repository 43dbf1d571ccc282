//! Compact encoding for messages that mention the same peers many times.
//!
//! A message starts with a table of its peers, and the body refers to each peer by its index in that table.

use alloc::vec::Vec;

use rumormill::codec::{Malformed, Reader, Write as _};

use crate::machine::Peer;
use crate::multicast::parcel::{NUMBER_MAX, ParcelId};

/// Maximum number of voters.
pub(super) const SEATS_MAX: usize = 1_024;
/// Maximum number of peers in a message.
const PEERS_MAX: usize = 1 << 16;

/// Writes values with references to peers.
#[derive(Debug, Default)]
pub(super) struct PeerWriter {
    peers: Vec<Peer>,
    body: Vec<u8>,
}

impl PeerWriter {
    pub(super) fn u8(&mut self, value: u8) {
        self.body.push(value);
    }

    pub(super) fn bool(&mut self, value: bool) {
        self.body.put_bool(value);
    }

    pub(super) fn u64(&mut self, value: u64) {
        self.body.put_u64(value);
    }

    pub(super) fn count(&mut self, count: usize) {
        self.body.put_count(count);
    }

    pub(super) fn peer(&mut self, peer: &Peer) {
        let known = self.peers.iter().position(|known| known == peer);
        let index = known.unwrap_or_else(|| {
            self.peers.push(peer.clone());
            self.peers.len() - 1
        });
        self.body.put_count(index);
    }

    pub(super) fn peers<'a>(&mut self, peers: impl ExactSizeIterator<Item = &'a Peer>) {
        self.count(peers.len());
        peers.for_each(|peer| self.peer(peer));
    }

    /// Writes a list of parcel ids. Consecutive parcels of one sender are encoded as a single range.
    pub(super) fn parcels<'a>(&mut self, parcels: impl Iterator<Item = &'a ParcelId>) {
        let mut runs: Vec<(&ParcelId, u64)> = Vec::new();
        for parcel in parcels {
            match runs.last_mut() {
                Some((first, len))
                    if first.from == parcel.from && first.number + *len == parcel.number =>
                {
                    *len += 1;
                }
                _ => runs.push((parcel, 1)),
            }
        }
        self.count(runs.len());
        for (first, len) in runs {
            self.peer(&first.from);
            self.u64(first.number);
            self.u64(len);
        }
    }

    /// Returns the buffer, for values that have their own encoder.
    pub(super) const fn body(&mut self) -> &mut Vec<u8> {
        &mut self.body
    }

    /// Appends the peers and the values to `out`.
    pub(super) fn finish(self, out: &mut Vec<u8>) {
        out.put_count(self.peers.len());
        self.peers.iter().for_each(|peer| peer.put(out));
        out.extend_from_slice(&self.body);
    }
}

/// Reads values written by [`PeerWriter`].
#[derive(Debug)]
pub(super) struct PeerReader<'a, 'b> {
    peers: Vec<Peer>,
    pub(super) body: &'b mut Reader<'a>,
}

impl<'a, 'b> PeerReader<'a, 'b> {
    pub(super) fn new(reader: &'b mut Reader<'a>) -> Result<Self, Malformed> {
        let count = reader.count(PEERS_MAX, "peers")?;
        let peers = (0..count).map(|_| Peer::read(reader)).collect::<Result<_, _>>()?;
        Ok(Self { peers, body: reader })
    }

    pub(super) fn bool(&mut self, what: &'static str) -> Result<bool, Malformed> {
        self.body.bool(what)
    }

    /// Reads a number of at most `NUMBER_MAX`, so that additions cannot overflow.
    pub(super) fn number(&mut self, what: &'static str) -> Result<u64, Malformed> {
        let number = self.body.u64(what)?;
        if number <= NUMBER_MAX { Ok(number) } else { Err(Malformed(what)) }
    }

    /// Reads a difference, and returns its sum with `base`.
    pub(super) fn sum(&mut self, base: u64, what: &'static str) -> Result<u64, Malformed> {
        let sum = base.checked_add(self.number(what)?);
        sum.filter(|sum| *sum <= NUMBER_MAX).ok_or(Malformed(what))
    }

    pub(super) fn count(&mut self, max: usize, what: &'static str) -> Result<usize, Malformed> {
        self.body.count(max, what)
    }

    pub(super) fn peer(&mut self) -> Result<Peer, Malformed> {
        let index = self.body.count(PEERS_MAX, "peer")?;
        self.peers.get(index).cloned().ok_or(Malformed("peer"))
    }

    pub(super) fn peers<T: FromIterator<Peer>>(&mut self) -> Result<T, Malformed> {
        (0..self.count(SEATS_MAX, "peers")?).map(|_| self.peer()).collect()
    }

    /// Reads a list of at most `max` parcel ids.
    pub(super) fn parcels(&mut self, max: usize) -> Result<Vec<ParcelId>, Malformed> {
        let mut parcels = Vec::new();
        for _ in 0..self.count(max, "parcels")? {
            let (from, first) = (self.peer()?, self.number("parcel")?);
            let len = self.count(max - parcels.len(), "parcels")? as u64;
            parcels
                .extend((first..first + len).map(|number| ParcelId { from: from.clone(), number }));
        }
        Ok(parcels)
    }
}
