//! The entries by which a member acknowledges pieces.

use super::{Ticket, WHAT};
use crate::wire::control::Entry;
use crate::wire::{DecodeError, Full, Reader, Sink};

const DONE: u8 = 1;
const CONGESTED: u8 = 2;
const DEFERRED: u8 = 4;
const CATCHING_UP: u8 = 8;
const SKIPPED: u8 = 16;
const STALE_TREE: u8 = 64;

/// The answer to a piece or to a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PieceAck {
    pub(crate) ticket: Ticket,
    /// Whether the recipient has finished with the scope: each member has the piece, or must request it later. If this
    /// is false, a second, deferred ack follows when the recipient has finished.
    pub(crate) is_done: bool,
    /// Whether the piece was delayed in the queue of any member in the scope, which signals congestion.
    pub(crate) is_congested: bool,
    /// Whether this ack was sent on finishing the scope instead of on receipt. If so, it is no sample of the round
    /// trip.
    pub(crate) is_deferred: bool,
    /// Whether the recipient's link is full with the pieces that it requests, so that it asks to be skipped.
    pub(crate) is_catching_up: bool,
    /// Whether a region of the piece's subtree is unknown, or much farther away than the origin has planned.
    pub(crate) is_tree_stale: bool,
}

/// An entry in a message of acks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckEntry {
    Ack(PieceAck),
    /// The key of a member that has not got the piece of the next ack. The key takes the place of a ticket's number.
    Skipped(u32),
}

impl Entry for AckEntry {
    const LEN: usize = Ticket::LEN + 1;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let ticket = Ticket::read(reader)?;
        let flags = reader.u8(WHAT)?;
        if flags & SKIPPED != 0 {
            return Ok(Self::Skipped(ticket.number));
        }
        let [is_done, is_congested, is_deferred, is_catching_up, is_tree_stale] =
            [DONE, CONGESTED, DEFERRED, CATCHING_UP, STALE_TREE].map(|flag| flags & flag != 0);
        Ok(Self::Ack(PieceAck {
            ticket,
            is_done,
            is_congested,
            is_deferred,
            is_catching_up,
            is_tree_stale,
        }))
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        match *self {
            Self::Ack(ack) => {
                ack.ticket.put(sink)?;
                let flags = [
                    (ack.is_done, DONE),
                    (ack.is_congested, CONGESTED),
                    (ack.is_deferred, DEFERRED),
                    (ack.is_catching_up, CATCHING_UP),
                    (ack.is_tree_stale, STALE_TREE),
                ];
                sink.put(&[flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum()])
            }
            Self::Skipped(number) => {
                Ticket { number, attempt: 0 }.put(sink)?;
                sink.put(&[SKIPPED])
            }
        }
    }
}
