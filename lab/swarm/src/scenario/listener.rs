//! The application that runs on every node of a simulated scenario.
//!
//! The application records the numbered test messages that it receives. It also offers them as its push/pull state, so
//! a node that misses a broadcast can get it from a peer later. Large *bulk* payloads are left out of that state.

use core::hash::Hasher as _;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::{Channel, Event, EventKind};
use rumormill_sim::{App, Ctl};
use siphasher::sip::SipHasher13;

use super::NODES_DRAWN_MAX;

pub(super) const CHANNEL: Channel = Channel(7);

/// The channel of bulk payloads, which are not part of the state.
pub(super) const BULK_CHANNEL: Channel = Channel(8);

/// Length of a [`message`] in bytes.
pub(super) const MESSAGE_LEN: usize = 16;

/// Number of calls of `on_turn` between two saves to the simulated disk.
const SYNC_EVERY: usize = 97;

/// The simulated storage of a process, which determines the data that survives a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Disk {
    /// No disk is simulated, so a crash loses all received messages, and they are not counted as lost.
    #[default]
    None,
    /// A crash rolls the set of received messages back to the last save.
    Saved,
}

#[derive(Debug, Default)]
pub(super) struct Listener {
    pub(super) heard: BTreeSet<u64>,
    /// The lengths of the bulk payloads that this boot has received, by their numbers.
    pub(super) bulk: BTreeMap<u64, usize>,
    saved: BTreeSet<u64>,
    disk: Disk,
    is_changed: bool,
    turns: usize,
    /// Number of received messages that crashes have lost because they were not saved yet.
    pub(super) lost: u64,
    /// Number of received messages that no process can have sent.
    pub(super) garbled: u64,
}

/// Encodes a test message: its number, followed by a checksum that reveals corruption.
pub(super) fn message(number: u64) -> [u8; MESSAGE_LEN] {
    let mut message = [0; MESSAGE_LEN];
    let (head, tail) = message.split_at_mut(8);
    head.copy_from_slice(&number.to_be_bytes());
    tail.copy_from_slice(&checksum(number).to_be_bytes());
    message
}

/// A broadcast of `len` bytes, at least the length of a [`message`].
pub(super) fn long_message(number: u64, len: usize) -> Vec<u8> {
    let head = message(number);
    let filler = (head.len()..len).map(|index| filler(number, index));
    head.into_iter().chain(filler).collect()
}

fn filler(number: u64, index: usize) -> u8 {
    let [.., low] = number.to_be_bytes();
    let [.., place] = index.to_be_bytes();
    low.wrapping_mul(7) ^ place
}

/// Returns node metadata derived from `seed`. It is encoded as a tag map, so that the node can add its own tag.
pub(super) fn tags(seed: u64) -> Vec<u8> {
    let value = format!("{seed:016x}");
    let head = [0xff, 0x81, 0xa1, b'v', 0xa0 | 16];
    head.into_iter().chain(value.into_bytes()).collect()
}

fn checksum(number: u64) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(1, 2);
    hasher.write_u64(number.to_be());
    hasher.finish()
}

impl Listener {
    pub(super) fn new(disk: Disk) -> Self {
        Self { disk, ..Self::default() }
    }

    /// Returns whether to check the node's invariants in this turn.
    ///
    /// The check takes longer with more members, so a large cluster runs it only every few turns.
    const fn is_audit_due(&self, members: usize) -> bool {
        self.turns.is_multiple_of(members.div_ceil(NODES_DRAWN_MAX))
    }

    /// Handles a message of any length.
    pub(super) fn receive_one(&mut self, bytes: &[u8]) {
        let number = bytes.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        if bytes == long_message(number, bytes.len()) {
            self.is_changed |= self.heard.insert(number);
        } else {
            self.garbled += 1;
        }
    }

    fn receive_bulk(&mut self, bytes: &[u8]) {
        let number = bytes.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        if bytes == long_message(number, bytes.len()) {
            self.bulk.insert(number, bytes.len());
        } else {
            self.garbled += 1;
        }
    }

    /// Merges a peer's push/pull state, which lists the first `MESSAGE_LEN` bytes of every message that the peer has.
    pub(super) fn receive_state(&mut self, bytes: &[u8]) {
        let (messages, rest) = bytes.as_chunks::<MESSAGE_LEN>();
        self.garbled += u64::from(!rest.is_empty());
        for told in messages {
            let number = told.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
            if *told == message(number) {
                self.is_changed |= self.heard.insert(number);
            } else {
                self.garbled += 1;
            }
        }
    }
}

impl App for Listener {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { channel: BULK_CHANNEL, payload, .. } => self.receive_bulk(&payload),
            EventKind::Rumor { payload, .. } | EventKind::Message { payload, .. } => {
                self.receive_one(&payload);
            }
            EventKind::PeerState { channel: CHANNEL, bytes, .. } => self.receive_state(&bytes),
            _ => {}
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if core::mem::take(&mut self.is_changed) {
            let state = self.heard.iter().flat_map(|&number| message(number)).collect();
            ctl.call(|node, _| node.set_channel_state(CHANNEL, state));
        }
        self.turns += 1;
        if self.disk == Disk::Saved && self.turns.is_multiple_of(SYNC_EVERY) {
            self.saved.clone_from(&self.heard);
        }
        // With debug assertions, the node already checks its invariants when its outputs are drained.
        if !cfg!(debug_assertions) && self.is_audit_due(ctl.node().live_members()) {
            ctl.node().check_invariants();
        }
    }

    fn on_crash(&mut self) {
        if self.disk == Disk::Saved {
            self.lost += self.heard.difference(&self.saved).count() as u64;
        }
        self.heard.clone_from(&self.saved);
        self.bulk.clear();
        self.is_changed = !self.heard.is_empty();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::NODES_MAX;

    #[test]
    fn books_of_small_clusters_are_looked_at_in_every_turn_and_of_large_ones_less_often() {
        let due = |members| {
            let at = |turns| Listener { turns, ..Listener::default() }.is_audit_due(members);
            (1..=160).filter(|&turns| at(turns)).count()
        };
        assert_eq!([1, 2, NODES_DRAWN_MAX, NODES_MAX].map(due), [160, 160, 160, 10]);
    }

    #[test]
    fn what_was_not_told_is_not_heard() {
        let mut listener = Listener::default();
        let mut bytes = [message(1), message(2)].concat();
        bytes[17] ^= 1;
        bytes.push(9);
        listener.receive_state(&bytes);
        assert_eq!((listener.heard, listener.garbled), (BTreeSet::from([1]), 2));
    }

    #[test]
    fn a_long_message_is_heard_whole_or_not() {
        let mut listener = Listener::default();
        for len in [16, 17, 5_000] {
            let mut bytes = long_message(9, len);
            listener.receive_one(&bytes);
            bytes[len - 1] ^= 1;
            listener.receive_one(&bytes);
        }
        listener.receive_one(b"short");
        assert_eq!((listener.heard, listener.garbled), (BTreeSet::from([9]), 4));
    }

    #[test]
    fn a_crash_leaves_what_was_saved() {
        for (disk, left, lost) in [(Disk::None, 0, 0), (Disk::Saved, 1, 1)] {
            let mut listener = Listener::new(disk);
            listener.receive_state(&message(1));
            if disk == Disk::Saved {
                listener.saved.clone_from(&listener.heard);
            }
            listener.receive_state(&message(2));
            listener.on_crash();
            assert_eq!((listener.heard.len(), listener.lost), (left, lost));
        }
    }
}
