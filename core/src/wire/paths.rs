//! The two messages by which pieces follow a *shortest-path tree* of regions: the distance vector and the subtree.
//!
//! Both are control messages of the [relay route](super::relay), with kind 12:
//!
//! | flags | message | body |
//! |---|---|---|
//! | 10 | distance vector | the number of a survey (4), and for each region: its number (1), the round trip in units of 50 µs (2) |
//! | 11 | piece with a subtree | the number of regions (1), three bytes for each region, and then a whole piece |
//!
//! A [`Subtree`] lists its regions in pre-order. The three bytes are the region's number, the planned round trip from the
//! region's parent in units of 2 ms, and the number of the region's descendants. For example, `5 9 1, 6 9 0, 7 4 0` asks the
//! recipient to serve the regions 5 and 7, and to let region 5 serve region 6.
//!
//! The subtree wraps the piece instead of following it. A member that does not know subtrees therefore refuses the piece too,
//! and cannot acknowledge regions that it has never served.

use alloc::vec::Vec;
use core::time::Duration;

use super::control::Entry;
use super::envelope::Header;
use super::{DecodeError, Full, Reader, Sink};

/// Maximum number of regions in a subtree or a distance vector. A member uses no more anchors than this.
pub(crate) const REGIONS_MAX: usize = 64;

const WHAT: &str = "subtree or distance vector";

/// Bytes for each region of a subtree.
const BRANCH_LEN: usize = 3;
const BRANCH_UNIT_MICROS: u32 = 2_000;
const DISTANCE_UNIT_MICROS: u32 = 50;

/// An entry of a distance vector, which is the sender's round trip to the anchor of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Distance {
    pub(crate) region: u8,
    /// The round trip. A longer one than 3.3 s is sent as that time.
    pub(crate) rtt: Duration,
}

impl Entry for Distance {
    const LEN: usize = 3;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (region, units) = (reader.u8(WHAT)?, reader.u16(WHAT)?);
        Ok(Self { region, rtt: Duration::from_micros(units.into()) * DISTANCE_UNIT_MICROS })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        let units = self.rtt.as_micros().div_ceil(DISTANCE_UNIT_MICROS.into());
        sink.put(&[self.region])?;
        sink.put(&u16::try_from(units).unwrap_or(u16::MAX).to_be_bytes())
    }
}

/// The encoded list of the regions that the recipient of a piece must serve besides its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subtree<'a>(pub(crate) &'a [u8]);

/// A region of a subtree, with the regions that lie behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Branch<'a> {
    pub(crate) region: u8,
    /// The round trip from the parent region, as the origin has measured it. `None` if it exceeds 508 ms.
    pub(crate) planned_rtt: Option<Duration>,
    pub(crate) behind: Subtree<'a>,
}

impl Branch<'_> {
    /// Appends this branch to an encoded subtree.
    pub(crate) fn append_to(self, subtree: &mut Vec<u8>) {
        let units = self.planned_rtt.map(|rtt| rtt.as_micros().div_ceil(BRANCH_UNIT_MICROS.into()));
        let units = units.and_then(|units| u8::try_from(units).ok()).unwrap_or(u8::MAX);
        subtree.extend([self.region, units, self.behind.len()]);
        subtree.extend(self.behind.0);
    }
}

impl<'a> Subtree<'a> {
    pub(crate) const fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Number of regions, at all depths.
    fn len(self) -> u8 {
        u8::try_from(self.0.len() / BRANCH_LEN).unwrap_or(u8::MAX)
    }

    /// Bytes that this subtree adds to a piece.
    pub(crate) const fn overhead(self) -> usize {
        if self.is_empty() { 0 } else { Header::LEN + 1 + self.0.len() }
    }

    /// Iterates over the regions at all depths.
    pub(crate) fn regions(self) -> impl Iterator<Item = u8> {
        self.0.iter().step_by(BRANCH_LEN).copied()
    }

    /// Iterates over the regions at the top level. Stops at a region that claims more descendants than there are.
    pub(crate) fn branches(self) -> impl Iterator<Item = Branch<'a>> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let (&[region, units, descendants], after) = rest.split_first_chunk()?;
            let behind;
            (behind, rest) = after.split_at_checked(BRANCH_LEN * usize::from(descendants))?;
            let rtt = Duration::from_micros(units.into()) * BRANCH_UNIT_MICROS;
            let planned_rtt = (units < u8::MAX).then_some(rtt);
            Some(Branch { region, planned_rtt, behind: Self(behind) })
        })
    }

    /// Counts the regions that a walk from the top level reaches.
    fn count_reachable(self) -> usize {
        self.branches().map(|branch| 1 + branch.behind.count_reachable()).sum()
    }

    /// Reads a subtree, and checks that it is a tree in which no region occurs twice.
    ///
    /// Each region then gets one copy, and each hop passes on fewer regions than it got. No subtree can therefore make a piece
    /// circle or multiply.
    pub(super) fn read(body: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let len = usize::from(body.u8(WHAT)?);
        let subtree = Self(body.take(BRANCH_LEN * len, WHAT)?);
        let mut is_named = [false; 256];
        let is_new = |region: u8| !core::mem::replace(&mut is_named[usize::from(region)], true);
        let is_valid = (1..=REGIONS_MAX).contains(&len)
            && subtree.count_reachable() == len
            && subtree.regions().all(is_new);
        is_valid.then_some(subtree).ok_or(DecodeError::OutOfRange { what: WHAT })
    }

    pub(super) fn put<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[self.len()])?;
        sink.put(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::encoded;

    const MS: Duration = Duration::from_millis(1);

    fn is_valid(list: &[u8]) -> bool {
        Subtree::read(&mut Reader::new(&encoded(|bytes| Subtree(list).put(bytes)))).is_ok()
    }

    #[test]
    fn a_subtree_has_these_bytes() {
        let branches = [
            Branch { region: 5, planned_rtt: Some(18 * MS), behind: Subtree(&[6, 9, 0]) },
            Branch { region: 7, planned_rtt: None, behind: Subtree::default() },
        ];
        let mut list = Vec::new();
        branches.iter().for_each(|branch| branch.append_to(&mut list));
        assert_eq!(list, [5, 9, 1, 6, 9, 0, 7, 255, 0]);
        assert!(Subtree(&list).branches().eq(branches) && Subtree(&list).regions().eq([5, 6, 7]));
    }

    #[test]
    fn a_round_trip_that_is_too_long_for_its_byte_is_unknown() {
        let planned = [508, 509, 60_000].map(|millis| {
            let (mut list, behind) = (Vec::new(), Subtree::default());
            Branch { region: 1, planned_rtt: Some(millis * MS), behind }.append_to(&mut list);
            Subtree(&list).branches().next().unwrap().planned_rtt
        });
        assert_eq!(planned, [Some(508 * MS), None, None]);
    }

    #[test]
    fn only_a_tree_of_at_most_64_different_regions_is_accepted() {
        let chain =
            |len: u8| (0..len).flat_map(|region| [region, 1, len - region - 1]).collect::<Vec<_>>();
        assert_eq!([0, 1, 64, 65].map(|len| is_valid(&chain(len))), [false, true, true, false]);
        assert!(!is_valid(&[5, 9, 1, 5, 9, 0]), "a region lies behind itself");
        assert!(!is_valid(&[5, 9, 0, 5, 9, 0]), "a region would get two copies");
        assert!(!is_valid(&[5, 9, 2, 6, 9, 0]), "a descendant is missing");
        assert!(!is_valid(&[5, 9, 1, 6, 9, 1, 7, 9, 0]), "a branch overlaps its parent's end");
    }

    #[test]
    fn a_distance_is_rounded_up_and_saturates() {
        for (rtt, bytes) in [(MS + MS / 100, [7, 0, 21]), (9_000 * MS, [7, 255, 255])] {
            assert_eq!(encoded(|out| Distance { region: 7, rtt }.put(out)), bytes);
        }
        let read = Distance::read(&mut Reader::new(&[7, 0, 20]));
        assert_eq!(read, Ok(Distance { region: 7, rtt: MS }));
    }
}
