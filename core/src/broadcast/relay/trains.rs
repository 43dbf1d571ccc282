//! Cuts a long piece into the segments of a *train*, and joins the segments that arrive.
//!
//! Routing, timers and acks cost the same for a piece of any length. On a fast path without losses, a piece may therefore span
//! up to 64 datagrams, which the runtime sends with one system call. The rest of the route treats them as one datagram.
//!
//! Suppose that A sends B a piece of 20 kB in 17 segments, and that one of them is lost. B acknowledges nothing. Once A is
//! certain of a loss, it stops using trains, and sends the same bytes again as 18 ordinary pieces. B forgets the incomplete train.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use crate::time::Instant;
use crate::wire::bundle::{Segment, TrainHeader};
use crate::wire::relay::Piece;

/// Maximum number of incomplete trains. A further one evicts the oldest, whose sender takes that for a loss.
const INCOMPLETE_MAX: usize = 128;

/// Time after which an incomplete train is forgotten. Its segments have left within a few milliseconds.
const INCOMPLETE_FOR: Duration = Duration::from_secs(1);

/// The sender of a received piece, and the buffer in which the piece lies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PieceSource<'a> {
    pub(crate) from: SocketAddr,
    /// The train that consists of the piece. Without one, the piece lies in the runtime's buffer.
    pub(crate) train: Option<&'a Bytes>,
}

impl PieceSource<'_> {
    /// Returns the payload of the piece in a form that this node can keep.
    ///
    /// A train holds only the piece's header beside that payload, so sharing the train keeps no other bytes alive.
    pub(in crate::broadcast) fn keep_payload(self, piece: &Piece<'_>) -> Bytes {
        let payload = piece.data.payload;
        self.train.map_or_else(|| Bytes::copy_from_slice(payload), |train| train.slice_ref(payload))
    }
}

/// The train whose segments this node is sending.
#[derive(Debug, Default)]
pub(super) struct OutgoingTrain {
    header: TrainHeader,
    bytes: Vec<u8>,
    next_index: u8,
}

impl OutgoingTrain {
    /// Begins a train with segments of at most `room` bytes. Returns `None` if the piece is too long for any train.
    pub(super) fn begin(&mut self, piece: &Piece<'_>, room: usize) -> Option<TrainHeader> {
        self.bytes.clear();
        piece.encode(&mut self.bytes).ok()?;
        self.header = TrainHeader {
            // Tickets begin at random, so the trains of an earlier boot have other numbers.
            number: piece.ticket.number,
            len: self.bytes.len().try_into().ok()?,
            segments: self.bytes.len().div_ceil(room).try_into().ok()?,
        };
        self.next_index = 0;
        Some(self.header)
    }

    pub(super) fn next_segment(&mut self) -> Option<Segment<'_>> {
        let index = Some(self.next_index).filter(|&index| index < self.header.segments)?;
        self.next_index += 1;
        Some(Segment { train: self.header, index, bytes: &self.bytes[self.header.range_of(index)] })
    }
}

#[derive(Debug)]
struct IncompleteTrain {
    from: SocketAddr,
    header: TrainHeader,
    began_at: Instant,
    bytes: Vec<u8>,
    /// One bit for each segment that has arrived.
    arrived: u64,
}

/// The trains of which some segments have arrived, oldest first.
#[derive(Debug, Default)]
pub(super) struct IncomingTrains(VecDeque<IncompleteTrain>);

impl IncomingTrains {
    /// Stores a segment. Returns the encoded piece if the segment completes its train.
    pub(super) fn insert(
        &mut self,
        now: Instant,
        from: SocketAddr,
        segment: &Segment<'_>,
    ) -> Option<Vec<u8>> {
        let header = segment.train;
        let found = self.0.iter().rposition(|it| it.header == header && it.from == from);
        let index = found.unwrap_or_else(|| {
            if self.0.len() == INCOMPLETE_MAX {
                self.0.pop_front();
            }
            let bytes = Vec::with_capacity(header.len.into());
            self.0.push_back(IncompleteTrain { from, header, began_at: now, bytes, arrived: 0 });
            self.0.len() - 1
        });
        let train = &mut self.0[index];
        let range = header.range_of(segment.index);
        if let Some(gap) = train.bytes.get_mut(range.clone()) {
            gap.copy_from_slice(segment.bytes);
        } else {
            // Segments usually arrive in order, and then no byte needs to be zeroed first.
            train.bytes.resize(range.start, 0);
            train.bytes.extend_from_slice(segment.bytes);
        }
        train.arrived |= 1 << segment.index;
        if train.arrived.count_ones() < header.segments.into() {
            return None;
        }
        self.0.remove(index).map(|train| train.bytes)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|train| now < train.began_at + INCOMPLETE_FOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(trains: &mut IncomingTrains, port: usize, index: u8) -> Option<Vec<u8>> {
        let train = TrainHeader { number: 1, len: 3, segments: 3 };
        let from = SocketAddr::from(([10, 0, 0, 1], port as u16));
        trains.insert(Instant::ZERO, from, &Segment { train, index, bytes: &[index] })
    }

    #[test]
    fn a_train_needs_each_segment_from_its_own_sender_in_any_order() {
        let mut trains = IncomingTrains::default();
        for (port, index) in [(1, 2), (1, 0), (1, 2), (2, 1)] {
            assert_eq!(insert(&mut trains, port, index), None);
        }
        assert_eq!(insert(&mut trains, 1, 1).unwrap(), [0, 1, 2]);
    }

    #[test]
    fn incomplete_trains_are_bounded_by_number_and_age() {
        let mut trains = IncomingTrains::default();
        (0..=INCOMPLETE_MAX).for_each(|port| drop(insert(&mut trains, port, 0)));
        assert_eq!(trains.0.len(), INCOMPLETE_MAX);
        trains.expire(Instant::ZERO + INCOMPLETE_FOR);
        assert!(trains.0.is_empty());
    }
}
