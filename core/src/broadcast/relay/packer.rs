//! Packs short broadcasts into one piece, and splits a piece that does not suit the path to a peer.
//!
//! Each hop decides for itself. Suppose that A bundles 200 broadcasts into a piece of 14 kB, which B must forward to C, D and E.
//! C gets the piece as it is. D is behind a narrow line, and gets 13 bundles that each fit a datagram. E has sent no ack yet, and
//! gets 200 ordinary pieces. Each broadcast keeps its own serial, so all of them count and repair their losses alike.

use alloc::vec::Vec;

use super::fragment::Fragment;
use crate::broadcast::rumor::RumorKey;
use crate::identity::Channel;
use crate::wire::bundle::{BUNDLED_MAX, BundleEntry};

/// The pieces that a path carries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grain {
    /// Maximum number of bytes in a piece, without its header.
    pub(super) room: usize,
    pub(super) allows_bundles: bool,
}

impl Grain {
    pub(super) fn admits(self, fragment: &Fragment) -> bool {
        fragment.bytes.len() <= self.room && (self.allows_bundles || fragment.count() == 1)
    }

    /// Splits a fragment into parts that this grain admits.
    pub(super) fn split(self, fragment: &Fragment) -> Vec<Fragment> {
        let mut parts = Vec::new();
        for part in pack(fragment.unbundle(), if self.allows_bundles { self.room } else { 0 }) {
            let len = part.bytes.len();
            if len <= self.room {
                parts.push(part);
            } else {
                let starts = (0..len).step_by(self.room);
                parts.extend(starts.map(|start| part.slice(start..len.min(start + self.room))));
            }
        }
        parts
    }
}

/// Joins neighbouring fragments of one feed into bundles of at most `room` bytes. No given fragment may be a bundle.
pub(super) fn pack(fragments: Vec<Fragment>, room: usize) -> impl Iterator<Item = Fragment> {
    let mut fragments = fragments.into_iter().peekable();
    core::iter::from_fn(move || {
        let mut packer = Packer::new(fragments.next()?, room);
        while let Some(next) = fragments.peek()
            && packer.first.is_followed_by(next)
            && packer.try_add(next.keys[0], next.sequence, next.channel, &next.bytes)
        {
            fragments.next();
        }
        Some(packer.finish())
    })
}

/// A piece to which further broadcasts can be added.
#[derive(Debug)]
pub(super) struct Packer {
    /// The first broadcast, but with the keys of all.
    first: Fragment,
    /// The encoded entries. They stay empty until there is a second broadcast.
    entries: Vec<u8>,
    last_sequence: u64,
    room: usize,
}

impl Packer {
    pub(super) const fn new(first: Fragment, room: usize) -> Self {
        Self { last_sequence: first.sequence, first, entries: Vec::new(), room }
    }

    /// Adds the whole broadcast with the next serial. Returns `false` if that broadcast needs another piece.
    pub(super) fn try_add(
        &mut self,
        key: RumorKey,
        sequence: u64,
        channel: Channel,
        payload: &[u8],
    ) -> bool {
        let first = &self.first;
        let len = self.entries.len().max(BundleEntry::OVERHEAD + first.bytes.len());
        let fits = first.has_whole_payload()
            && first.count() < BUNDLED_MAX
            && sequence > self.last_sequence
            && len + BundleEntry::OVERHEAD + payload.len() <= self.room;
        let Some(Ok(sequence_offset)) = fits.then(|| u16::try_from(sequence - first.sequence))
        else {
            return false;
        };
        let first =
            BundleEntry { channel: first.channel, sequence_offset: 0, payload: &first.bytes };
        let unwritten = self.entries.is_empty().then_some(first);
        if unwritten.is_some() {
            // Growing step by step would copy a long bundle several times.
            self.entries.reserve_exact(self.room);
        }
        for entry in
            unwritten.into_iter().chain([BundleEntry { channel, sequence_offset, payload }])
        {
            let written = entry.put(&mut self.entries);
            debug_assert!(written.is_ok(), "a piece has less than 64 KiB");
        }
        self.first.keys.push(key);
        self.last_sequence = sequence;
        true
    }

    pub(super) fn finish(mut self) -> Fragment {
        if !self.entries.is_empty() {
            // The archive counts only the length, so it must not keep spare capacity.
            self.first.set_whole(self.entries.into_boxed_slice().into());
        }
        self.first
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::broadcast::rumor::Rumor;
    use crate::time::Instant;
    use crate::wire::encoded;
    use crate::wire::relay::{Position, Scope, Ticket};
    use crate::wire::user::UserMessage;

    /// Lists each byte with the numbers that identify it. `None` marks the start of a broadcast, which may be empty.
    fn describe(fragments: &[Fragment]) -> Vec<(u32, u64, Channel, u32, Option<u8>)> {
        let mut bytes = Vec::new();
        for it in fragments.iter().flat_map(Fragment::unbundle) {
            let start = (it.offset == 0).then_some((it.total, None));
            let all =
                start.into_iter().chain((it.offset..).zip(it.bytes.iter().copied().map(Some)));
            bytes.extend(
                all.map(|(at, byte)| (it.position.serial, it.sequence, it.channel, at, byte)),
            );
        }
        bytes
    }

    proptest! {
        #[test]
        fn packing_and_splitting_keep_every_broadcast(
            broadcasts in prop::collection::vec((0..40_usize, 1..3_u32, 0..40_000_u64), 1..20),
            rooms in [1..300_usize, 1..100],
            allows_bundles: bool,
        ) {
            let (mut serial, mut sequence, mut singles) = (0, 0, Vec::new());
            for (len, serial_step, sequence_step) in broadcasts {
                (serial, sequence) = (serial + serial_step, sequence + sequence_step);
                let rumor = Rumor { payload: (0..len as u8).collect(), ..Rumor::sample(Channel(len as u16)) };
                let mut single = Fragment::whole(&rumor, Position { feed: 1, serial }, Instant::ZERO).unwrap();
                single.sequence = sequence;
                singles.push(single);
            }
            let grain = Grain { room: rooms[1], allows_bundles };
            let parts: Vec<_> = pack(singles.clone(), rooms[0]).flat_map(|it| grain.split(&it)).collect();
            assert_eq!(describe(&parts), describe(&singles));
            for part in &parts {
                assert!(grain.admits(part));
                let piece = part.to_piece(Instant::ZERO, Ticket { number: 1, attempt: 0 }, Scope::Cluster);
                assert_eq!(UserMessage::decode(&encoded(|out| piece.encode(out))), Ok(UserMessage::Piece(piece)));
            }
        }
    }
}
