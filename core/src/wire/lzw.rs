//! memberlist's compression: LZW as in GIF, least significant bit first, 8-bit literals
//! (`docs/reference/protocol.md#compression`).
//!
//! This file has the limits and the entry points. The encoder and the decoder are in submodules, and are compatible
//! with the crate `weezl`. After the first reset of the code table, our output may differ from Go's, but each side can
//! decode the other's output.

#[cfg(feature = "compression")]
mod codes;
#[cfg(feature = "compression")]
mod decode;
#[cfg(feature = "compression")]
mod encode;

use alloc::vec::Vec;

use thiserror::Error;

/// Maximum length of a decompressed datagram in bytes, four times the largest datagram. Without a limit, one datagram
/// could expand to 160 MB.
pub const PACKET_UNPACKED_MAX: usize = 4 * 65_536;

/// Maximum factor by which a message on a stream may expand when it is decompressed.
///
/// Any message may expand to [`PACKET_UNPACKED_MAX`] bytes. Real member lists compress by a factor of 3 to 10.
pub const STREAM_EXPANSION_MAX: usize = 64;

/// Reason for which bytes could not be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LzwError {
    /// The message specifies an algorithm other than LZW.
    #[error("compression algorithm {0} is unknown")]
    UnknownAlgorithm(u8),
    /// The input has a code that is not in the code table yet.
    #[error("the compressed bytes contain an impossible code")]
    InvalidCode,
    /// The bytes end before the end code.
    #[error("the compressed bytes are cut off")]
    Truncated,
    /// The decompressed data would exceed the limit.
    #[error("it decompresses to more than {max} bytes")]
    TooLarge {
        /// The limit in bytes.
        max: usize,
    },
    /// The crate was built without its feature `compression`.
    #[error("this program was built without compression")]
    NotBuiltIn,
}

/// The value of the field `Algo` that selects LZW in memberlist's messages.
pub const ALGORITHM: u8 = 0;

/// Decompresses `compressed` into `out`, replacing its contents. Bytes after the end code are ignored.
///
/// # Errors
///
/// [`LzwError`] if the input is invalid or expands to more than `max` bytes. `out` is then empty.
pub fn decompress(
    algorithm: u8,
    compressed: &[u8],
    max: usize,
    out: &mut Vec<u8>,
) -> Result<(), LzwError> {
    out.clear();
    let result = match algorithm {
        ALGORITHM => codec::decompress(compressed, max, out),
        other => Err(LzwError::UnknownAlgorithm(other)),
    };
    if result.is_err() {
        out.clear();
    }
    result
}

/// Compresses `bytes` into `out`, replacing its contents. Leaves `out` empty without the feature `compression`.
pub fn compress(bytes: &[u8], out: &mut Vec<u8>) {
    out.clear();
    codec::compress(bytes, out);
}

#[cfg(feature = "compression")]
mod codec {
    pub(super) use super::decode::decompress;
    pub(super) use super::encode::compress;
}

#[cfg(not(feature = "compression"))]
mod codec {
    use alloc::vec::Vec;

    use super::LzwError;

    pub(super) fn decompress(_: &[u8], _: usize, _: &mut Vec<u8>) -> Result<(), LzwError> {
        Err(LzwError::NotBuiltIn)
    }

    pub(super) fn compress(_: &[u8], _: &mut Vec<u8>) {}
}

#[cfg(test)]
#[cfg(feature = "compression")]
mod tests {
    use super::*;
    use alloc::vec;

    fn packed(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        compress(bytes, &mut out);
        out
    }

    fn unpacked(bytes: &[u8], max: usize) -> Result<Vec<u8>, LzwError> {
        let mut out = vec![1, 2, 3];
        decompress(ALGORITHM, bytes, max, &mut out).map(|()| out)
    }

    /// Returns pseudo-random bytes, which fill the code table quickly: bits 16 to 23 of a linear congruential
    /// generator.
    fn noise() -> Vec<u8> {
        let mut x = 1_u32;
        let next = |_| {
            x = x.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            (x >> 16) as u8
        };
        (0..100_000).map(next).collect()
    }

    #[test]
    fn short_vectors_are_byte_identical() {
        for (text, bytes) in [
            (&b""[..], &[0x00, 0x03, 0x02][..]),
            (b"A", &[0x00, 0x83, 0x04, 0x04]),
            (
                b"hello hello hello hello",
                &[
                    0x00, 0xd1, 0x94, 0x61, 0xc3, 0xe6, 0x0d, 0x08, 0x81, 0x04, 0x0d, 0x22, 0x2c,
                    0x78, 0x70, 0x60, 0xc1, 0x80,
                ],
            ),
        ] {
            assert_eq!(unpacked(bytes, 1_000).unwrap(), text);
            assert_eq!(packed(text), bytes);
        }
    }

    #[test]
    fn what_is_compressed_comes_back_beyond_a_full_table() {
        for len in [0, 1, 255, 3_837, 3_838, 3_839, 4_096, 4_097, 10_000, 100_000] {
            let bytes = &noise()[..len];
            assert_eq!(unpacked(&packed(bytes), len).unwrap(), bytes, "{len} bytes");
        }
    }

    #[test]
    fn the_limit_is_exact() {
        for len in [1_usize, 1_024, 1_025, 70_000] {
            let bytes = packed(&vec![b'x'; len]);
            assert_eq!(unpacked(&bytes, len).map(|out| out.len()), Ok(len));
            assert_eq!(unpacked(&bytes, len - 1), Err(LzwError::TooLarge { max: len - 1 }));
        }
    }

    #[test]
    fn bytes_without_their_end_or_with_impossible_codes_are_refused() {
        let whole = packed(b"hello hello hello hello");
        for len in 0..whole.len() - 1 {
            assert_eq!(unpacked(&whole[..len], 1_000), Err(LzwError::Truncated), "{len} bytes");
        }
        // The clear code, followed by code 300, which is not defined yet.
        assert_eq!(unpacked(&[0x00, 0x59, 0x02, 0x00], 10), Err(LzwError::InvalidCode));
        let mut longer = whole.clone();
        longer.extend_from_slice(b"whatever follows");
        assert_eq!(unpacked(&longer, 1_000).unwrap(), b"hello hello hello hello");
        let mut out = Vec::new();
        let unknown = decompress(1, &whole, 1_000, &mut out);
        assert_eq!(unknown, Err(LzwError::UnknownAlgorithm(1)));
    }
}
