//! The messages with which two members find the differences between their member tables
//! (`docs/reference/protocol.md#differences`).
//!
//! A member appends a [`TableDigest`], a hash of its table, to each ack. If the prober's own digest differs, the prober
//! starts a push/pull (an exchange of state) and sends an [`Inventory`], which has a short fingerprint of each live
//! member. The peer then replies with only the records that differ.
//!
//! A digest is the six-byte envelope header with kind 10, flags 0 and channel 0, followed by four bytes. An inventory
//! precedes the application's state in the push/pull request, and has this layout:
//!
//! | size | field |
//! |---|---|
//! | 4 | magic `52 4d 44 31` |
//! | 8 | salt |
//! | 4 | number of fingerprints |
//! | 6 each | hash of the member's name (4), salted checksum of the member's record (2) |

use super::envelope::Header;
use super::{DecodeError, Full, Reader, Sink};
use crate::identity::Channel;

pub(super) const KIND: u8 = 10;

/// First bytes of an inventory.
pub const MAGIC: [u8; 4] = *b"RMD1";

/// Bytes of a fingerprint.
const FINGERPRINT_LEN: usize = 6;

/// Sum of the hashes of all live members in a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableDigest(pub u32);

impl TableDigest {
    /// Decodes the bytes after the header. Flags, channel and trailing bytes are reserved for future use, and ignored.
    pub(super) fn read(mut header: Header<'_>) -> Result<Self, DecodeError> {
        header.body.u32("digest of members").map(Self)
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        Header::put(sink, KIND, 0, Channel::BARE)?;
        sink.put(&self.0.to_be_bytes())
    }
}

/// Short form of a live member's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// Hash of the name.
    pub name_key: u32,
    /// Salted hash of name, incarnation and address.
    pub checksum: u16,
}

/// The fingerprints of all members that the initiator of a push/pull lists as alive or suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inventory<'a> {
    /// The salt of the checksums. Each request has a new salt, so a hash collision hides a difference only once.
    pub salt: u64,
    fingerprints: &'a [[u8; FINGERPRINT_LEN]],
}

impl<'a> Inventory<'a> {
    /// Splits the state of a push/pull into its inventory, if any, and the application's state.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the inventory is cut off.
    pub fn split(state: &'a [u8]) -> Result<(Option<Self>, &'a [u8]), DecodeError> {
        const WHAT: &str = "inventory of members";
        let Some(rest) = state.strip_prefix(&MAGIC) else { return Ok((None, state)) };
        let mut reader = Reader::new(rest);
        let salt = reader.u64(WHAT)?;
        let len = (reader.u32(WHAT)? as usize).saturating_mul(FINGERPRINT_LEN);
        let (fingerprints, _) = reader.take(len, WHAT)?.as_chunks();
        Ok((Some(Self { salt, fingerprints }), reader.rest()))
    }

    /// The fingerprints, in the order of the wire.
    pub fn fingerprints(&self) -> impl ExactSizeIterator<Item = Fingerprint> + use<'a> {
        self.fingerprints.iter().map(|&[a, b, c, d, e, f]| Fingerprint {
            name_key: u32::from_be_bytes([a, b, c, d]),
            checksum: u16::from_be_bytes([e, f]),
        })
    }

    /// Writes an inventory of exactly `count` fingerprints.
    ///
    /// # Errors
    ///
    /// [`Full`], also for a count of 2^32 and more.
    pub fn put<S: Sink + ?Sized>(
        sink: &mut S,
        salt: u64,
        count: usize,
        mut fingerprints: impl Iterator<Item = Fingerprint>,
    ) -> Result<(), Full> {
        sink.put(&MAGIC)?;
        sink.put(&salt.to_be_bytes())?;
        sink.put(&u32::try_from(count).map_err(|_| Full)?.to_be_bytes())?;
        fingerprints.try_for_each(|Fingerprint { name_key, checksum }| {
            let ([a, b, c, d], [e, f]) = (name_key.to_be_bytes(), checksum.to_be_bytes());
            sink.put(&[a, b, c, d, e, f])
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::encoded;
    use super::super::user::UserMessage;
    use super::*;

    #[test]
    fn a_digest_has_these_bytes() {
        let (digest, bytes) = (TableDigest(0x0102_0304), b"RM\x1a\0\0\0\x01\x02\x03\x04");
        assert_eq!(encoded(|sink| digest.encode(sink)), bytes);
        assert_eq!(UserMessage::decode(bytes), Ok(UserMessage::TableDigest(digest)));
        assert!(UserMessage::decode(&bytes[..9]).is_err());
    }

    #[test]
    fn an_inventory_has_these_bytes_and_is_refused_when_cut_off() {
        let fingerprint = Fingerprint { name_key: 0x0102_0304, checksum: 0x0506 };
        let bytes = b"RMD1\0\0\0\0\0\0\0\x09\0\0\0\x01\x01\x02\x03\x04\x05\x06";
        assert_eq!(encoded(|sink| Inventory::put(sink, 9, 1, [fingerprint].into_iter())), bytes);
        let state = [&bytes[..], b"rest"].concat();
        let (Some(inventory), b"rest") = Inventory::split(&state).unwrap() else { panic!() };
        assert!(inventory.salt == 9 && inventory.fingerprints().eq([fingerprint]));
        assert!((MAGIC.len()..bytes.len()).all(|len| Inventory::split(&bytes[..len]).is_err()));
        assert_eq!(Inventory::split(b"RMS1"), Ok((None, &b"RMS1"[..])));
    }
}
