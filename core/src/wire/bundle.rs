//! The two formats with which the [relay route](super::relay) has fewer units of work. Both have kind 14, and a member sends
//! them only to a peer that has acknowledged a piece.
//!
//! A *bundle* is a piece that holds several whole broadcasts with consecutive serials. Its header is that of the first
//! broadcast, and its bytes are a list of [entries](BundleEntry).
//!
//! A *train* is a piece that is longer than a datagram. The encoded piece is cut into [segments](Segment), which have flag 16.

use core::ops::Range;

use super::control::Entry;
use super::envelope::Header;
use super::{DecodeError, Full, Reader, Sink};
use crate::identity::Channel;

pub(super) const KIND: u8 = 14;
pub(super) const SEGMENT: u8 = 16;

const WHAT: &str = "bundle or segment";

/// Maximum number of broadcasts in a bundle.
pub(crate) const BUNDLED_MAX: u16 = 256;

/// Maximum length of a train in bytes, and maximum number of its segments.
pub(crate) const TRAIN_LEN_MAX: usize = 32 << 10;
pub(crate) const SEGMENTS_MAX: u8 = 64;

/// One broadcast in a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BundleEntry<'a> {
    pub(crate) channel: Channel,
    /// The broadcast's sequence number minus that of the bundle. Replaced broadcasts and other feeds leave gaps.
    pub(crate) sequence_offset: u16,
    pub(crate) payload: &'a [u8],
}

impl<'a> BundleEntry<'a> {
    /// Bytes before the payload: the channel, the offset and the payload's length.
    pub(crate) const OVERHEAD: usize = 6;

    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let (channel, sequence_offset) = (Channel(reader.u16(WHAT)?), reader.u16(WHAT)?);
        let len = reader.u16(WHAT)?;
        Ok(Self { channel, sequence_offset, payload: reader.take(len.into(), WHAT)? })
    }

    pub(crate) fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        let len = u16::try_from(self.payload.len()).map_err(|_| Full)?;
        sink.put([self.channel.0, self.sequence_offset, len].map(u16::to_be_bytes).as_flattened())?;
        sink.put(self.payload)
    }

    /// Iterates over the entries of a bundle whose bytes are known to be valid.
    pub(crate) fn read_all(bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        let mut reader = Reader::new(bytes);
        core::iter::from_fn(move || Self::read(&mut reader).ok())
    }
}

/// Checks the entries of a bundle with this sequence number, and returns how many there are.
pub(super) fn count_entries(bytes: &[u8], sequence: u64) -> Result<u16, DecodeError> {
    let (mut reader, mut count, mut previous) = (Reader::new(bytes), 0, None);
    let out_of_range = DecodeError::OutOfRange { what: WHAT };
    while !reader.is_empty() {
        let offset = BundleEntry::read(&mut reader)?.sequence_offset;
        let ascends = previous.replace(offset).map_or(offset == 0, |previous| previous < offset);
        if !ascends || count == BUNDLED_MAX || sequence.checked_add(offset.into()).is_none() {
            return Err(out_of_range);
        }
        count += 1;
    }
    if count < 2 { Err(out_of_range) } else { Ok(count) }
}

/// The fields that all segments of a train share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrainHeader {
    /// A number that differs for each train of one sender.
    pub(crate) number: u32,
    /// Length of the encoded piece.
    pub(crate) len: u16,
    pub(crate) segments: u8,
}

impl TrainHeader {
    /// Returns the bytes of a segment. All segments but the last are equally long, so one system call can send them.
    pub(crate) fn range_of(self, index: u8) -> Range<usize> {
        let len = usize::from(self.len);
        let step = len.div_ceil(self.segments.into());
        let start = (step * usize::from(index)).min(len);
        start..(start + step).min(len)
    }
}

impl Entry for TrainHeader {
    const LEN: usize = 7;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { number: reader.u32(WHAT)?, len: reader.u16(WHAT)?, segments: reader.u8(WHAT)? })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&self.number.to_be_bytes())?;
        sink.put(&self.len.to_be_bytes())?;
        sink.put(&[self.segments])
    }
}

/// The part of a train that one datagram carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment<'a> {
    pub(crate) train: TrainHeader,
    pub(crate) index: u8,
    pub(crate) bytes: &'a [u8],
}

impl<'a> Segment<'a> {
    pub(crate) const OVERHEAD: usize = Header::LEN + TrainHeader::LEN + 1;

    pub(super) fn read(Header { mut body, .. }: Header<'a>) -> Result<Self, DecodeError> {
        let (train, index, bytes) = (TrainHeader::read(&mut body)?, body.u8(WHAT)?, body.rest());
        let is_valid = index < train.segments
            && train.segments <= SEGMENTS_MAX
            && usize::from(train.len) <= TRAIN_LEN_MAX
            && bytes.len() == train.range_of(index).len();
        is_valid
            .then_some(Self { train, index, bytes })
            .ok_or(DecodeError::OutOfRange { what: WHAT })
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    pub(crate) fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        Header::put(sink, KIND, SEGMENT, Channel::BARE)?;
        self.train.put(sink)?;
        sink.put(&[self.index])?;
        sink.put(self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::encoded;
    use super::*;

    #[test]
    fn a_bundle_has_a_limited_number_of_ascending_entries() {
        let count = |offsets: &[u16], sequence| {
            let entry = |sequence_offset| BundleEntry {
                channel: Channel(1),
                sequence_offset,
                payload: b"x",
            };
            let bytes = encoded(|out| offsets.iter().try_for_each(|&it| entry(it).put(out)));
            assert!(count_entries(&bytes[..bytes.len() - 1], sequence).is_err());
            count_entries(&bytes, sequence).ok()
        };
        let many = alloc::vec::Vec::from_iter(0..=BUNDLED_MAX);
        assert_eq!(count(&many[..BUNDLED_MAX.into()], 0), Some(BUNDLED_MAX));
        assert_eq!([&[0][..], &[1, 2], &[0, 2, 2], &many].map(|it| count(it, 0)), [None; 4]);
        assert_eq!([5, 4].map(|room| count(&[0, 5], u64::MAX - room)), [Some(2), None]);
    }

    #[test]
    fn a_segment_must_lie_within_a_train_of_limited_size() {
        let is_read = |(len, segments, index, bytes)| {
            let train = TrainHeader { number: 1, len, segments };
            let segment = Segment { train, index, bytes: &[7; 1_000][..bytes] };
            let message = encoded(|out| segment.encode(out));
            Segment::read(Header::read(&message).unwrap().unwrap()) == Ok(segment)
        };
        assert_eq!([(10, 3, 1, 4), (10, 3, 2, 2)].map(is_read), [true; 2]);
        let invalid =
            [(10, 3, 2, 4), (10, 3, 3, 0), (0, 0, 0, 0), (65, 65, 0, 1), (40_000, 40, 0, 1_000)];
        assert_eq!(invalid.map(is_read), [false; 5]);
    }
}
