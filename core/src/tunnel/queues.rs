//! The datagrams that wait for a tunnel to open, or for its last write to end.
//!
//! A full queue drops further datagrams, as a router does. The protocols above see that as loss, and slow down or retransmit.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::wire::tunnel::{DATAGRAM_OVERHEAD, put_datagram};

/// Maximum number of bytes that wait for one member. The longest datagram fits.
const QUEUE_BYTES_MAX: usize = 64 << 10;

/// Maximum number of bytes that wait for all members together.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// The next frame for each member, by the member's address. No frame is empty.
#[derive(Debug, Default)]
pub(super) struct Queues {
    frames: BTreeMap<SocketAddr, Vec<u8>>,
    bytes: usize,
}

impl Queues {
    /// Appends a datagram to a frame of at most `frame_max` bytes. Returns `false` if the datagram was dropped.
    pub(super) fn push(&mut self, to: SocketAddr, datagram: &[u8], frame_max: usize) -> bool {
        let len = DATAGRAM_OVERHEAD + datagram.len();
        let queued = self.frames.get(&to).map_or(0, Vec::len);
        let fits =
            queued + len <= frame_max.min(QUEUE_BYTES_MAX) && self.bytes + len <= QUEUED_BYTES_MAX;
        if fits {
            put_datagram(self.frames.entry(to).or_default(), datagram);
            self.bytes += len;
        }
        fits
    }

    /// Removes and returns the frame for a member.
    pub(super) fn take(&mut self, to: SocketAddr) -> Option<Vec<u8>> {
        self.frames.remove(&to).inspect(|frame| self.bytes -= frame.len())
    }

    pub(super) fn has_frame(&self, to: SocketAddr) -> bool {
        self.frames.contains_key(&to)
    }

    pub(super) fn recipients(&self) -> impl Iterator<Item = SocketAddr> {
        self.frames.keys().copied()
    }

    pub(super) fn check(&self) {
        let bytes: usize = self.frames.values().map(Vec::len).sum();
        assert_eq!(bytes, self.bytes, "the queued bytes are counted");
        assert!(bytes <= QUEUED_BYTES_MAX, "the queued bytes stay within their limit");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_bytes_are_bounded_for_each_member_and_in_total() {
        let addr = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut queues = Queues::default();
        let datagram = [7; 1_024 - DATAGRAM_OVERHEAD];
        let mut fill = |port, frame_max| {
            (0..100).filter(|_| queues.push(addr(port), &datagram, frame_max)).count()
        };
        assert_eq!([2_047, 2_048, usize::MAX].map(|frame_max| fill(0, frame_max)), [1, 1, 62]);
        assert!((1..64).all(|port| fill(port, usize::MAX) == 64));
        assert_eq!(fill(64, usize::MAX), 0);
        assert_eq!(queues.take(addr(0)).map(|frame| frame.len()), Some(QUEUE_BYTES_MAX));
        assert!(queues.push(addr(64), &datagram, usize::MAX));
        queues.check();
    }
}
