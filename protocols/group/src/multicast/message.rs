//! The messages that the members of a multicast group exchange, and their encoding.
//!
//! Application messages travel in numbered batches called *parcels*. The parcels of one sender form its *sender log*,
//! and the log's *keeper* is the member that retransmits them. A member that is too far behind receives a *state*,
//! which is a snapshot of another member's application.

use alloc::vec::Vec;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};

use super::Order;
use super::parcel::{NUMBER_MAX, Parcel, ParcelId};
use super::total::Way;
use crate::machine::Peer;

/// Maximum number of sender logs that one message may describe.
pub(super) const SENDERS_MAX: usize = 4_096;
/// Maximum number of ranges after the first gap in an acknowledgement.
pub(super) const RANGES_MAX: usize = 64;
/// Maximum number of ranges per sender log in a state message.
pub(super) const RANGES_OF_STATE_MAX: usize = 2_048;
/// Maximum size of an application's state, in bytes.
pub const STATE_LEN_MAX: usize = 16 << 20;
/// Maximum size of a total order's state, in bytes.
const ORDER_STATE_MAX: usize = 4 << 20;

/// Acknowledgement of a sender's parcels, like TCP's selective acknowledgements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SelectiveAck {
    /// Last parcel before the first gap; also identifies the sender.
    pub(super) upto: ParcelId,
    /// Pairs of counts, `(missing, received)`, that describe the parcels after `upto`.
    pub(super) ranges: Vec<(u64, u64)>,
}

impl SelectiveAck {
    /// Returns the highest acknowledged parcel number.
    pub(super) fn top(&self) -> u64 {
        let behind = self.ranges.iter().map(|(missing, present)| missing + present);
        self.upto.number + behind.sum::<u64>()
    }

    /// Returns whether this acknowledgement shows the given parcel as missing.
    pub(super) fn lacks(&self, number: u64) -> bool {
        let mut end = self.upto.number;
        for &(missing, present) in &self.ranges {
            if (end + 1..=end + missing).contains(&number) {
                return true;
            }
            end += missing + present;
        }
        number > end
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.upto.put(out);
        out.put_count(self.ranges.len());
        for &(missing, present) in &self.ranges {
            out.put_u64(missing);
            out.put_u64(present);
        }
    }

    fn read(reader: &mut Reader<'_>, ranges_max: usize) -> Result<Self, Malformed> {
        let upto = ParcelId::read(reader)?;
        let count = reader.count(ranges_max, "ranges")?;
        let mut end = upto.number;
        let range = |_| {
            let (missing, present) = (reader.u64("missing")?, reader.u64("present")?);
            let next = end.checked_add(missing).and_then(|sum| sum.checked_add(present));
            end = next
                .filter(|&next| missing > 0 && present > 0 && next <= NUMBER_MAX)
                .ok_or(Malformed("range"))?;
            Ok((missing, present))
        };
        let ranges = (0..count).map(range).collect::<Result<_, _>>()?;
        Ok(Self { upto, ranges })
    }
}

/// A keeper's report on which parcels of a sender exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LogStatus {
    /// All members have all parcels up to this one. The id also identifies the sender.
    pub(super) stable: ParcelId,
    /// First parcel that the keeper can still send. A member that lacks earlier parcels must request a state.
    pub(super) first: u64,
    /// The last parcel that exists.
    pub(super) last: u64,
}

/// A message between members of a multicast group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// A new parcel, preceded by the number up to which all members have the sender's parcels.
    Parcel(u64, Parcel),
    /// A retransmitted parcel. Any member that has the parcel may send it.
    Resent(Parcel),
    SelectiveAck(Vec<SelectiveAck>),
    LogStatus(Vec<LogStatus>),
    /// The sender asks for the receiver's state.
    StateRequest,
    State {
        /// Parcels of each sender that the state covers.
        logs: Vec<SelectiveAck>,
        order: Bytes,
        application: Bytes,
    },
    /// A message of the total order.
    Order(Bytes),
}

impl Order {
    /// First byte of each message: all members of a group must use the same order.
    pub(super) const fn code(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Fifo => 1,
            Self::Causal => 2,
            Self::Total(Way::Sequencer) => 3,
            Self::Total(Way::Stamps) => 4,
        }
    }
}

/// Returns the code of the delivery order that the message's sender uses.
pub(super) fn order_of(bytes: &[u8]) -> Option<u8> {
    bytes.first().copied()
}

impl Message {
    pub(super) fn encode(&self, order: Order) -> Bytes {
        let mut out = Vec::with_capacity(64);
        out.push(order.code());
        match self {
            Self::Parcel(stable, parcel) => {
                out.reserve(parcel.encoded.len());
                out.push(0);
                out.put_u64(*stable);
                out.extend_from_slice(&parcel.encoded);
            }
            Self::Resent(parcel) => {
                out.push(1);
                out.extend_from_slice(&parcel.encoded);
            }
            Self::SelectiveAck(haves) => {
                out.push(2);
                out.put_count(haves.len());
                haves.iter().for_each(|ack| ack.put(&mut out));
            }
            Self::LogStatus(known) => {
                out.push(3);
                out.put_count(known.len());
                for LogStatus { stable, first, last } in known {
                    stable.put(&mut out);
                    out.put_u64(*first);
                    out.put_u64(*last);
                }
            }
            Self::StateRequest => out.push(4),
            Self::State { logs, order, application } => {
                out.push(5);
                out.put_count(logs.len());
                logs.iter().for_each(|log| log.put(&mut out));
                out.put_bytes(order);
                out.put_bytes(application);
            }
            Self::Order(bytes) => {
                out.push(6);
                out.extend_from_slice(bytes);
            }
        }
        out.into()
    }

    pub(super) fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        reader.u8("order")?;
        let kind = reader.u8("message")?;
        let rest = |reader: &Reader<'_>| bytes.slice(bytes.len() - reader.len()..);
        let message = match kind {
            0 => {
                let stable = reader.u64("stable number")?;
                return Ok(Self::Parcel(stable, Parcel::read(&rest(&reader))?));
            }
            1 => return Ok(Self::Resent(Parcel::read(&rest(&reader))?)),
            2 => {
                let count = reader.count(SENDERS_MAX, "lines")?;
                let ack = |_| SelectiveAck::read(&mut reader, RANGES_MAX);
                Self::SelectiveAck((0..count).map(ack).collect::<Result<_, _>>()?)
            }
            3 => {
                let count = reader.count(SENDERS_MAX, "lines")?;
                let known = |_| {
                    let stable = ParcelId::read(&mut reader)?;
                    let (first, last) = (reader.u64("first")?, reader.u64("last")?);
                    if first.max(last) > NUMBER_MAX {
                        return Err(Malformed("number"));
                    }
                    Ok(LogStatus { stable, first, last })
                };
                Self::LogStatus((0..count).map(known).collect::<Result<_, _>>()?)
            }
            4 => Self::StateRequest,
            5 => {
                let count = reader.count(SENDERS_MAX, "lines")?;
                let log = |_| SelectiveAck::read(&mut reader, RANGES_OF_STATE_MAX);
                let logs = (0..count).map(log).collect::<Result<_, _>>()?;
                let order = bytes.slice_ref(reader.bytes(ORDER_STATE_MAX, "order's state")?);
                let application = bytes.slice_ref(reader.bytes(STATE_LEN_MAX, "state")?);
                Self::State { logs, order, application }
            }
            6 => return Ok(Self::Order(rest(&reader))),
            _ => return Err(Malformed("message")),
        };
        reader.end("message")?;
        Ok(message)
    }
}

/// Returns the id of a peer's parcel.
pub(super) fn id(from: &Peer, number: u64) -> ParcelId {
    ParcelId { from: from.clone(), number }
}
