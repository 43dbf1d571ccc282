//! Parcels: numbered batches of one sender's messages. Multicast sends, acknowledges and orders whole parcels.

use alloc::vec::Vec;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};

use crate::machine::Peer;

/// Maximum length of a message, in bytes.
pub const MESSAGE_LEN_MAX: usize = 1 << 20;
/// Maximum number of messages in a parcel. The size limit alone would allow too many empty messages.
pub(super) const MESSAGES_MAX: usize = 4_096;
/// Maximum number of causal dependencies of a parcel. A parcel has at most one for each sender.
pub(super) const SEEN_MAX: usize = 4_096;

/// Maximum parcel number. Larger numbers are rejected, so that incrementing a number cannot overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// Id of a parcel. Each boot of a member numbers its parcels from 1 on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ParcelId {
    /// The sender.
    pub from: Peer,
    /// Number of the parcel.
    pub number: u64,
}

impl ParcelId {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        self.from.put(out);
        out.put_u64(self.number);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (from, number) = (Peer::read(reader)?, reader.u64("number")?);
        if number > NUMBER_MAX { Err(Malformed("number")) } else { Ok(Self { from, number }) }
    }
}

/// A parcel, kept until all members have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parcel {
    pub(super) id: ParcelId,
    /// Direct causal dependencies: parcels that the sender had delivered before it sent this one.
    pub(super) seen: Vec<ParcelId>,
    pub(super) messages: Vec<Bytes>,
    /// Encoded form of the parcel.
    pub(super) encoded: Bytes,
}

impl Parcel {
    pub(super) fn new(id: ParcelId, seen: Vec<ParcelId>, messages: Vec<Bytes>) -> Self {
        let mut out =
            Vec::with_capacity(messages.iter().map(|one| one.len() + 3).sum::<usize>() + 64);
        id.put(&mut out);
        out.put_count(seen.len());
        seen.iter().for_each(|one| one.put(&mut out));
        out.put_count(messages.len());
        messages.iter().for_each(|one| out.put_bytes(one));
        Self { id, seen, messages, encoded: out.into() }
    }

    /// Decodes a parcel. The messages are slices of `encoded`, not copies.
    pub(super) fn read(encoded: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        let id = ParcelId::read(&mut reader)?;
        if id.number == 0 {
            return Err(Malformed("number"));
        }
        let seen = reader.count(SEEN_MAX, "parcels seen")?;
        let seen = (0..seen).map(|_| ParcelId::read(&mut reader)).collect::<Result<_, _>>()?;
        let count = reader.count(MESSAGES_MAX, "messages")?;
        let message =
            |_| reader.bytes(MESSAGE_LEN_MAX, "message").map(|one| encoded.slice_ref(one));
        let messages = (0..count).map(message).collect::<Result<_, _>>()?;
        reader.end("parcel")?;
        Ok(Self { id, seen, messages, encoded: encoded.clone() })
    }

    /// The memory that the parcel takes, in bytes.
    pub(super) fn cost(&self) -> usize {
        self.encoded.len() + 32 * self.messages.len() + 64 * (1 + self.seen.len())
    }
}
