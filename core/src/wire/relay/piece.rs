//! Pieces, which carry the payloads of relayed broadcasts. [The parent module](super) describes their bytes.

use core::ops::Range;

use super::{KIND_CONTROL, KIND_PIECE, Position, Ticket, WHAT, WITH_SUBTREE, put_numbers};
use crate::identity::Channel;
use crate::wire::control::Entry;
use crate::wire::envelope::{Data, Header, decode_data, encode_data};
use crate::wire::paths::Subtree;
use crate::wire::span::Span;
use crate::wire::{DecodeError, Full, Reader, Sink, bundle};

const SCOPE_MASK: u8 = 3;
const PARTIAL: u8 = 4;
const REQUESTED: u8 = 8;

/// The members to which the recipient of a piece must deliver that piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only the recipient itself.
    Recipient,
    /// A span that contains the recipient.
    Span(Span),
    /// A span that the sender cannot reach, and asks the recipient to reach instead. The recipient must not delegate it
    /// as another detour, because detours could then form a loop.
    Detour(Span),
    /// All members.
    Cluster,
}

/// A fragment of a broadcast's payload, as one member sends it to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece<'a> {
    pub(crate) ticket: Ticket,
    pub(crate) scope: Scope,
    /// The further stops to which the recipient must deliver the piece. Only a span has them.
    pub(crate) subtree: Subtree<'a>,
    pub(crate) position: Position,
    /// Number of broadcasts in the piece. A piece with several is a [`bundle`], whose bytes are a list of entries.
    pub(crate) count: u16,
    /// Number of earlier broadcasts of the feed that were unacknowledged when the origin sent the piece, saturating.
    pub(crate) unsettled: u16,
    /// Offset of the bytes in the whole payload.
    pub(crate) offset: u32,
    /// Length of the whole payload.
    pub(crate) total: u32,
    /// The broadcast's id and the piece's bytes. `off_tree` is set if the piece answers a request.
    pub(crate) data: Data<'a>,
}

impl<'a> Piece<'a> {
    /// Maximum length of the header for an origin's name of `name_len` bytes.
    pub(crate) const fn overhead(name_len: usize) -> usize {
        Data::overhead(name_len) + Ticket::LEN + 9 + 14 + 8
    }

    pub(crate) const fn serials(&self) -> Range<u32> {
        self.position.serial..self.position.serial + self.count as u32
    }

    /// Returns whether the piece holds the whole payload.
    pub(crate) const fn has_whole_payload(&self) -> bool {
        self.data.payload.len() == self.total as usize
    }

    /// Decodes the bytes after the envelope's header.
    pub(in crate::wire) fn read(header: Header<'a>) -> Result<Self, DecodeError> {
        let Header { flags, channel, mut body, .. } = header;
        let ticket = Ticket::read(&mut body)?;
        let scope = match flags & SCOPE_MASK {
            0 => Scope::Recipient,
            1 => Scope::Span(read_span(&mut body)?),
            2 => Scope::Detour(read_span(&mut body)?),
            _ => Scope::Cluster,
        };
        let position = Position { feed: body.u64(WHAT)?, serial: body.u32(WHAT)? };
        let unsettled = body.u16(WHAT)?;
        let part = match flags & PARTIAL {
            0 => None,
            _ => Some((body.u32(WHAT)?, body.u32(WHAT)?)),
        };
        let data = Data { off_tree: flags & REQUESTED != 0, ..decode_data(channel, 0, &mut body)? };
        let out_of_range = DecodeError::OutOfRange { what: WHAT };
        let len = u32::try_from(data.payload.len()).map_err(|_| out_of_range)?;
        let (offset, total) = part.unwrap_or((0, len));
        let is_inside = offset.checked_add(len).is_some_and(|end| end <= total);
        let count = match header.kind {
            KIND_PIECE => 1,
            _ if part.is_some() => return Err(out_of_range),
            _ => bundle::count_entries(data.payload, data.sequence)?,
        };
        if !is_inside
            || (len == 0 && total > 0)
            || position.serial.checked_add(count.into()).is_none()
        {
            return Err(out_of_range);
        }
        let subtree = Subtree::default();
        Ok(Self { ticket, scope, subtree, position, count, unsettled, offset, total, data })
    }

    /// Decodes a subtree and the piece after it.
    pub(in crate::wire) fn read_with_subtree(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let subtree = Subtree::read(&mut body)?;
        let is_piece = |it: &Header<'_>| {
            it.kind == KIND_PIECE || it.kind == bundle::KIND && it.flags & bundle::SEGMENT == 0
        };
        let out_of_range = DecodeError::OutOfRange { what: WHAT };
        let piece = Self::read(Header::read(body.rest())?.filter(is_piece).ok_or(out_of_range)?)?;
        match piece.scope {
            // A member that is in both the scope and the subtree would get the piece twice.
            Scope::Span(span) if !subtree.stops().any(|stop| stop.span().overlaps(span)) => {
                Ok(Self { subtree, ..piece })
            }
            _ => Err(out_of_range),
        }
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    pub(crate) fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        if !self.subtree.is_empty() {
            Header::put(sink, KIND_CONTROL, WITH_SUBTREE, Channel(0))?;
            self.subtree.put(sink)?;
        }
        let (scope, span) = match self.scope {
            Scope::Recipient => (0, None),
            Scope::Span(span) => (1, Some(span)),
            Scope::Detour(span) => (2, Some(span)),
            Scope::Cluster => (3, None),
        };
        let partial = if self.has_whole_payload() { 0 } else { PARTIAL };
        let requested = if self.data.off_tree { REQUESTED } else { 0 };
        let kind = if self.count == 1 { KIND_PIECE } else { bundle::KIND };
        Header::put(sink, kind, scope | partial | requested, self.data.channel)?;
        self.ticket.put(sink)?;
        if let Some(Span { region, first, last }) = span {
            sink.put(&[region])?;
            put_numbers(sink, [first, last])?;
        }
        sink.put(&self.position.feed.to_be_bytes())?;
        sink.put(&self.position.serial.to_be_bytes())?;
        sink.put(&self.unsettled.to_be_bytes())?;
        if !self.has_whole_payload() {
            put_numbers(sink, [self.offset, self.total])?;
        }
        encode_data(&self.data, sink)
    }
}

fn read_span(body: &mut Reader<'_>) -> Result<Span, DecodeError> {
    Ok(Span { region: body.u8(WHAT)?, first: body.u32(WHAT)?, last: body.u32(WHAT)? })
}
