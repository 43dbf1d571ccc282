//! The smoothed round-trip time to each member.
//!
//! These times are stored outside the member records. Simulated nodes share pages of records copy-on-write, so a time
//! inside a record would make every probe copy a page.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

/// A smoothed round trip in microseconds; 0 while nothing was measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rtt(u32);

impl Rtt {
    /// Adds a sample to the moving average with a weight of 1/8, as TCP does (RFC 6298 §2).
    pub(crate) fn measure(&mut self, sample: Duration) {
        let sample = u32::try_from(sample.as_micros()).unwrap_or(u32::MAX).max(1);
        let smoothed = match self.0 {
            0 => sample.into(),
            old => (u64::from(old) * 7 + u64::from(sample) + 4) / 8,
        };
        self.0 = u32::try_from(smoothed).unwrap_or(u32::MAX);
    }

    pub(crate) fn get(self) -> Option<Duration> {
        (self.0 > 0).then(|| Duration::from_micros(self.0.into()))
    }
}

/// Number of members whose round-trip times share one allocation, called a piece.
const PIECE_LEN: usize = 64;

/// Round-trip times, indexed by the member's slot in the table. Each piece is allocated when it is first written.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips(Vec<Option<Box<[Rtt; PIECE_LEN]>>>);

impl RoundTrips {
    pub(crate) fn get(&self, index: u32) -> Option<Duration> {
        let index = index as usize;
        self.0.get(index / PIECE_LEN)?.as_ref()?[index % PIECE_LEN].get()
    }

    pub(crate) fn measure(&mut self, index: u32, sample: Duration) {
        let (piece, offset) = (index as usize / PIECE_LEN, index as usize % PIECE_LEN);
        if piece >= self.0.len() {
            self.0.resize(piece + 1, None);
        }
        self.0[piece].get_or_insert_with(|| Box::new([Rtt::default(); PIECE_LEN]))[offset]
            .measure(sample);
    }

    pub(crate) fn forget(&mut self, index: u32) {
        let (piece, offset) = (index as usize / PIECE_LEN, index as usize % PIECE_LEN);
        if let Some(Some(piece)) = self.0.get_mut(piece) {
            piece[offset] = Rtt::default();
        }
    }
}
