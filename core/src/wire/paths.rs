//! The two messages by which pieces follow a *shortest-path tree*: the distance vector and the subtree.
//!
//! A vertex of the tree is a [`Stop`], which is either a whole region or one member. On the wire, a stop is the region's number (1)
//! and the prefix of the member's key (2). The prefix 0 stands for the whole region.
//!
//! Both messages are control messages of the [relay route](super::relay), with kind 12:
//!
//! | flags | message | body |
//! |---|---|---|
//! | 12 | distance vector | the number of a survey (4), and for each member: its stop (3), the round trip in units of 50 µs (2) |
//! | 13 | piece with a subtree | the number of stops (1), five bytes for each stop, and then a whole piece |
//!
//! A [`Subtree`] lists its stops in pre-order. The five bytes are the stop, the planned round trip from the stop's parent in units
//! of 2 ms, and the number of the stop's descendants. For example, `5 0 0 9 1, 6 0 0 9 0, 7 1 2 4 0` asks the recipient to serve
//! region 5 and the member of region 7 whose key begins with `0x0102`, and to let region 5 serve region 6.
//!
//! The subtree wraps the piece instead of following it. A member that does not know subtrees therefore refuses the piece too,
//! and cannot acknowledge stops that it has never served.

use alloc::vec::Vec;
use core::time::Duration;

use super::control::Entry;
use super::envelope::Header;
use super::span::Span;
use super::{DecodeError, Full, Reader, Sink};

/// Maximum number of stops in a subtree or a distance vector.
pub(crate) const STOPS_MAX: usize = 64;

const WHAT: &str = "subtree or distance vector";

/// Bytes for each stop of a subtree.
const BRANCH_LEN: usize = 5;
const BRANCH_UNIT_MICROS: u32 = 2_000;
const DISTANCE_UNIT_MICROS: u32 = 50;

/// A vertex of a shortest-path tree, which is either a whole region or one member of a region.
///
/// A member is identified by the first 16 bits of its key. If two members of a region share those bits, they form one stop, and
/// the member that gets a piece passes the piece on to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stop {
    pub(crate) region: u8,
    /// The first 16 bits of the key, or 0 for the whole region. The prefix 1 therefore also covers the keys that begin with 0.
    prefix: u16,
}

impl Stop {
    pub(crate) const fn whole_region(region: u8) -> Self {
        Self { region, prefix: 0 }
    }

    pub(crate) fn member(region: u8, key: u32) -> Self {
        let [a, b, ..] = key.to_be_bytes();
        Self { region, prefix: u16::from_be_bytes([a, b]).max(1) }
    }

    pub(crate) const fn is_member(self) -> bool {
        self.prefix != 0
    }

    /// Returns the range of keys that belongs to this stop.
    pub(crate) fn span(self) -> Span {
        let start = u32::from(self.prefix) << 16;
        let (first, last) = match self.prefix {
            0 => (0, u32::MAX),
            1 => (0, start | 0xffff),
            _ => (start, start | 0xffff),
        };
        Span { region: self.region, first, last }
    }

    const fn from_bytes([region, a, b]: [u8; 3]) -> Self {
        Self { region, prefix: u16::from_be_bytes([a, b]) }
    }

    const fn to_bytes(self) -> [u8; 3] {
        let [a, b] = self.prefix.to_be_bytes();
        [self.region, a, b]
    }
}

/// An entry of a distance vector, which is the sender's round trip to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Distance {
    pub(crate) to: Stop,
    /// The round trip. A longer one than 3.3 s is sent as that time.
    pub(crate) rtt: Duration,
}

impl Entry for Distance {
    const LEN: usize = 5;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let to = Stop { region: reader.u8(WHAT)?, prefix: reader.u16(WHAT)? };
        let units = reader.u16(WHAT)?;
        Ok(Self { to, rtt: Duration::from_micros(units.into()) * DISTANCE_UNIT_MICROS })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        let units = self.rtt.as_micros().div_ceil(DISTANCE_UNIT_MICROS.into());
        sink.put(&self.to.to_bytes())?;
        sink.put(&u16::try_from(units).unwrap_or(u16::MAX).to_be_bytes())
    }
}

/// The encoded list of the stops that the recipient of a piece must serve besides the piece's scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subtree<'a>(pub(crate) &'a [u8]);

/// A stop of a subtree, with the stops that lie behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Branch<'a> {
    pub(crate) stop: Stop,
    /// The round trip from the parent, as the origin has planned it. `None` if it is unknown, or exceeds 508 ms.
    pub(crate) planned_rtt: Option<Duration>,
    pub(crate) behind: Subtree<'a>,
}

impl Branch<'_> {
    /// Appends this branch to an encoded subtree.
    pub(crate) fn append_to(self, subtree: &mut Vec<u8>) {
        let units = self.planned_rtt.map(|rtt| rtt.as_micros().div_ceil(BRANCH_UNIT_MICROS.into()));
        let units = units.and_then(|units| u8::try_from(units).ok()).unwrap_or(u8::MAX);
        subtree.extend(self.stop.to_bytes());
        subtree.extend([units, self.behind.len()]);
        subtree.extend(self.behind.0);
    }
}

impl<'a> Subtree<'a> {
    pub(crate) const fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Number of stops, at all depths.
    fn len(self) -> u8 {
        u8::try_from(self.0.len() / BRANCH_LEN).unwrap_or(u8::MAX)
    }

    /// Bytes that this subtree adds to a piece.
    pub(crate) const fn overhead(self) -> usize {
        if self.is_empty() { 0 } else { Header::LEN + 1 + self.0.len() }
    }

    /// Iterates over the stops at all depths.
    pub(crate) fn stops(self) -> impl Iterator<Item = Stop> {
        let (branches, _) = self.0.as_chunks::<BRANCH_LEN>();
        branches.iter().map(|&[region, a, b, ..]| Stop::from_bytes([region, a, b]))
    }

    /// Iterates over the stops at the top level. The iteration ends at a stop that claims more descendants than there are.
    pub(crate) fn branches(self) -> impl Iterator<Item = Branch<'a>> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let (&[region, a, b, units, descendants], after) = rest.split_first_chunk()?;
            let behind;
            (behind, rest) = after.split_at_checked(BRANCH_LEN * usize::from(descendants))?;
            let rtt = Duration::from_micros(units.into()) * BRANCH_UNIT_MICROS;
            let (stop, planned_rtt) =
                (Stop::from_bytes([region, a, b]), (units < u8::MAX).then_some(rtt));
            Some(Branch { stop, planned_rtt, behind: Self(behind) })
        })
    }

    /// Returns the longest subtree that one copy carries, when the holder of this subtree serves the stops at the top level.
    pub(crate) fn longest_passed_on(self) -> Self {
        self.branches().map(|branch| branch.behind).max_by_key(|it| it.len()).unwrap_or_default()
    }

    /// Returns the largest number of children of any stop, or of the subtree's holder, which sends `other_copies` too.
    pub(crate) fn fanout_max(self, other_copies: usize) -> usize {
        let fanouts = self.branches().map(|branch| branch.behind.fanout_max(0));
        fanouts.fold(other_copies + self.branches().count(), usize::max)
    }

    /// Counts the stops that a walk from the top level reaches.
    fn count_reachable(self) -> usize {
        self.branches().map(|branch| 1 + branch.behind.count_reachable()).sum()
    }

    /// Returns whether a member can belong to two of the stops.
    fn has_overlap(self) -> bool {
        let mut stops: Vec<_> = self.stops().collect();
        // A whole region sorts directly before its members, so it suffices to compare neighbours.
        stops.sort_unstable();
        stops.windows(2).any(|pair| pair[0].span().overlaps(pair[1].span()))
    }

    /// Reads a subtree, and checks that it is a tree whose stops do not overlap.
    ///
    /// Each member then gets one copy, and each hop passes on fewer stops than it got. No subtree can therefore make a piece
    /// circle or multiply.
    pub(super) fn read(body: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let len = usize::from(body.u8(WHAT)?);
        let subtree = Self(body.take(BRANCH_LEN * len, WHAT)?);
        let is_valid = (1..=STOPS_MAX).contains(&len)
            && subtree.count_reachable() == len
            && !subtree.has_overlap();
        is_valid.then_some(subtree).ok_or(DecodeError::OutOfRange { what: WHAT })
    }

    pub(super) fn put<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[self.len()])?;
        sink.put(self.0)
    }
}

#[cfg(test)]
mod tests;
