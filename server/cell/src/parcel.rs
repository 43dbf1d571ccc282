//! Streaming of payloads that may contain a snapshot of the whole state, for the disk or for another server.
//!
//! A `Parcel` encodes the state part by part while it is written, and a `LongReader` frees each part after decoding it.
//! Encoding everything at once would double the memory use and block the server for too long.

use std::collections::VecDeque;
use std::sync::Arc;

use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill_redis::request::COMMAND_LEN_MAX;

use crate::form::{Form, Read};
use crate::state::State;

/// Size in bytes of each part of an encoded state, except the last. A part and the database's overhead just fit into a
/// 1 MiB page. A slightly larger part would need a 2 MiB page.
const PART_LEN: usize = (1 << 20) - 256;
/// Maximum length in bytes of one encoded item in a state: the longest argument of a Redis command, plus framing.
pub(crate) const VALUE_MAX: usize = COMMAND_LEN_MAX + (64 << 10);

/// A payload to save or to send.
#[derive(Clone, Debug, Default)]
pub struct Parcel {
    head: Vec<u8>,
    state: Option<PackedState>,
}

/// A state that is not encoded yet, and the bytes that precede its encoding.
#[derive(Clone, Debug)]
struct PackedState {
    before: Vec<u8>,
    state: Arc<State>,
}

impl From<Vec<u8>> for Parcel {
    fn from(head: Vec<u8>) -> Self {
        Self { head, state: None }
    }
}

impl Parcel {
    /// Creates a payload that consists of `head`, the length of the rest, `before` and the encoded state.
    pub(crate) const fn with_state(head: Vec<u8>, before: Vec<u8>, state: Arc<State>) -> Self {
        Self { head, state: Some(PackedState { before, state }) }
    }

    /// The whole payload, if it contains no state.
    pub(crate) fn short(&self) -> Option<&[u8]> {
        self.state.is_none().then_some(&self.head)
    }

    /// Splits the payload into its header and an iterator over the rest.
    pub(crate) fn split(self) -> (ParcelHead, ParcelParts) {
        let Some(PackedState { before, state }) = self.state else {
            let parts = ParcelParts { pieces: Box::new(core::iter::empty()), buffer: Vec::new() };
            return (ParcelHead { bytes: self.head, has_len: false }, parts);
        };
        let pieces = Box::new(Arc::unwrap_or_clone(state).into_pieces());
        (ParcelHead { bytes: self.head, has_len: true }, ParcelParts { pieces, buffer: before })
    }

    /// The whole payload at once.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let (head, parts) = self.clone().split();
        let rest: Vec<_> = parts.flatten().collect();
        let mut all = head.before(rest.len());
        all.extend(rest);
        all
    }
}

/// Header of a payload.
pub(crate) struct ParcelHead {
    bytes: Vec<u8>,
    has_len: bool,
}

impl ParcelHead {
    /// Returns the header's bytes, given the length of the rest.
    pub(crate) fn before(mut self, len: usize) -> Vec<u8> {
        if self.has_len {
            self.bytes.put_count(len);
        }
        self.bytes
    }
}

/// An iterator that encodes a state part by part. It frees the state as it goes, unless a clone shares the data.
pub(crate) struct ParcelParts {
    pieces: Box<dyn Iterator<Item = Vec<u8>> + Send>,
    buffer: Vec<u8>,
}

impl Iterator for ParcelParts {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        while self.buffer.len() < PART_LEN {
            let Some(piece) = self.pieces.next() else { break };
            self.buffer.extend(piece);
        }
        let rest = self.buffer.split_off(self.buffer.len().min(PART_LEN));
        let part = core::mem::replace(&mut self.buffer, rest);
        (!part.is_empty()).then_some(part)
    }
}

/// Decodes a long payload that arrives in parts, value by value, and frees each part after reading it.
#[derive(Debug, Default)]
pub struct LongReader {
    parts: VecDeque<Vec<u8>>,
    /// Bytes of the first part that were read already.
    at: usize,
    /// Checksum of everything read since [`begin_checksum`](Self::begin_checksum).
    checksum: crc32fast::Hasher,
}

impl From<Vec<Vec<u8>>> for LongReader {
    fn from(parts: Vec<Vec<u8>>) -> Self {
        Self { parts: parts.into(), ..Self::default() }
    }
}

impl From<&[u8]> for LongReader {
    fn from(bytes: &[u8]) -> Self {
        vec![bytes.to_vec()].into()
    }
}

impl LongReader {
    /// Reads the next value.
    pub(crate) fn next<T>(
        &mut self,
        read: impl Fn(&mut Reader<'_>, &'static str) -> Read<T>,
        what: &'static str,
    ) -> Read<T> {
        loop {
            let part = self.parts.front().map_or(&[][..], |part| &part[self.at..]);
            let mut reader = Reader::new(part);
            let value = read(&mut reader, what);
            if value.is_ok() || self.parts.len() < 2 || part.len() > VALUE_MAX {
                let len = part.len() - reader.len();
                self.checksum.update(&part[..len]);
                self.at += len;
                return value;
            }
            // The value may continue in the next part.
            let mut first = self.parts.pop_front().unwrap_or_default();
            first.drain(..core::mem::take(&mut self.at));
            first.extend(self.parts.pop_front().unwrap_or_default());
            self.parts.push_front(first);
        }
    }

    pub(crate) fn form<T: Form>(&mut self, what: &'static str) -> Read<T> {
        self.next(T::read, what)
    }

    pub(crate) fn u8(&mut self, what: &'static str) -> Read<u8> {
        fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<u8> {
            reader.u8(what)
        }
        self.next(read, what)
    }

    pub(crate) fn count(&mut self, max: usize, what: &'static str) -> Read<usize> {
        self.next(|reader, what| reader.count(max, what), what)
    }

    /// Number of unread bytes.
    pub(crate) fn len(&self) -> usize {
        self.parts.iter().map(Vec::len).sum::<usize>() - self.at
    }

    pub(crate) fn end(&self, what: &'static str) -> Read<()> {
        if self.len() == 0 { Ok(()) } else { Err(Malformed(what)) }
    }

    pub(crate) fn begin_checksum(&mut self) {
        self.checksum.reset();
    }

    /// Reads a checksum and compares it with the checksum of all bytes read before.
    pub(crate) fn check(&mut self, what: &'static str) -> Read<()> {
        let expected = self.checksum.clone().finalize().to_be_bytes();
        for byte in expected {
            if self.u8(what)? != byte {
                return Err(Malformed(what));
            }
        }
        Ok(())
    }
}
