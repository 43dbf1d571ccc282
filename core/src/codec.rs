//! A compact binary encoding for the messages and stored data of the crates that build on this one.
//!
//! Decoding never panics: any input yields a value or an error. Each method of `Reader` takes an argument `what`, the
//! name of the value, which appears in the error.

use alloc::vec::Vec;

use bytes::Bytes;
use thiserror::Error;

/// A decoding error, with the name of the malformed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("malformed {0}")]
pub struct Malformed(pub &'static str);

/// A cursor that decodes one value after another from a byte slice.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Number of bytes left.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rest.len()
    }

    /// Returns whether all bytes have been read.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads one byte.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if no byte is left.
    pub fn u8(&mut self, what: &'static str) -> Result<u8, Malformed> {
        let (&first, rest) = self.rest.split_first().ok_or(Malformed(what))?;
        self.rest = rest;
        Ok(first)
    }

    /// Reads a boolean.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if no byte is left, or if the byte is neither 0 nor 1.
    pub fn bool(&mut self, what: &'static str) -> Result<bool, Malformed> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed(what)),
        }
    }

    /// Reads a varint: seven bits per byte, least significant group first.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if the varint is truncated, overflows 64 bits, or is not in its shortest form.
    pub fn u64(&mut self, what: &'static str) -> Result<u64, Malformed> {
        let mut number = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8(what)?;
            let bits = u64::from(byte & 0x7f);
            let is_longer_than_needed = byte == 0 && shift > 0;
            if bits << shift >> shift != bits || is_longer_than_needed {
                return Err(Malformed(what));
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(Malformed(what))
    }

    /// Reads a 16-byte identifier, big endian.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if fewer than 16 bytes are left.
    pub fn u128(&mut self, what: &'static str) -> Result<u128, Malformed> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(Malformed(what))?;
        self.rest = rest;
        Ok(u128::from_be_bytes(*bytes))
    }

    /// Reads a length-prefixed byte string of at most `max` bytes.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if the length is malformed, exceeds `max`, or exceeds the remaining input.
    pub fn bytes(&mut self, max: usize, what: &'static str) -> Result<&'a [u8], Malformed> {
        let len = self.count(max, what)?;
        let (bytes, rest) = self.rest.split_at_checked(len).ok_or(Malformed(what))?;
        self.rest = rest;
        Ok(bytes)
    }

    /// Like [`bytes`](Self::bytes), but returns a copy, so that the result does not keep the whole message in memory.
    ///
    /// # Errors
    ///
    /// As [`bytes`](Self::bytes).
    pub fn owned(&mut self, max: usize, what: &'static str) -> Result<Bytes, Malformed> {
        self.bytes(max, what).map(Bytes::copy_from_slice)
    }

    /// Reads a length-prefixed UTF-8 string of at most `max` bytes.
    ///
    /// # Errors
    ///
    /// As [`bytes`](Self::bytes), and if the bytes are not UTF-8.
    pub fn text(&mut self, max: usize, what: &'static str) -> Result<&'a str, Malformed> {
        core::str::from_utf8(self.bytes(max, what)?).map_err(|_| Malformed(what))
    }

    /// Reads the number of values that follow, which may be at most `max`.
    ///
    /// The count is only the sender's claim, so do not use it to allocate memory in advance.
    ///
    /// # Errors
    ///
    /// As [`u64`](Self::u64).
    pub fn count(&mut self, max: usize, what: &'static str) -> Result<usize, Malformed> {
        let count = usize::try_from(self.u64(what)?).ok();
        count.filter(|&count| count <= max).ok_or(Malformed(what))
    }

    /// Checks that all input has been read.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if bytes are left.
    pub const fn end(&self, what: &'static str) -> Result<(), Malformed> {
        if self.is_empty() { Ok(()) } else { Err(Malformed(what)) }
    }
}

/// Writes values for [`Reader`].
pub trait Write {
    /// Writes a boolean.
    fn put_bool(&mut self, value: bool);
    /// Writes a varint.
    fn put_u64(&mut self, value: u64);
    /// Writes a 16-byte identifier, big endian.
    fn put_u128(&mut self, value: u128);
    /// Writes the number of values or bytes that follow.
    fn put_count(&mut self, count: usize);
    /// Writes a length-prefixed byte string.
    fn put_bytes(&mut self, bytes: &[u8]);
}

impl Write for Vec<u8> {
    fn put_bool(&mut self, value: bool) {
        self.push(value.into());
    }

    fn put_u64(&mut self, mut value: u64) {
        while value > 0x7f {
            self.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.push((value & 0x7f) as u8);
    }

    fn put_u128(&mut self, value: u128) {
        self.extend_from_slice(&value.to_be_bytes());
    }

    fn put_count(&mut self, count: usize) {
        self.put_u64(count as u64);
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_count(bytes.len());
        self.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(number: u64, id: u128, flag: bool, bytes: Vec<u8>) {
            let mut out = Vec::new();
            out.put_u64(number);
            out.put_u128(id);
            out.put_bool(flag);
            out.put_bytes(&bytes);
            let mut reader = Reader::new(&out);
            prop_assert_eq!(reader.u64("number"), Ok(number));
            prop_assert_eq!(reader.u128("id"), Ok(id));
            prop_assert_eq!(reader.bool("flag"), Ok(flag));
            prop_assert_eq!(reader.bytes(bytes.len(), "bytes"), Ok(&bytes[..]));
            prop_assert_eq!(reader.end("end"), Ok(()));
        }

        /// Each value has exactly one encoding, so that equal states encode to equal bytes.
        #[test]
        fn a_number_that_is_read_is_written_the_same(bytes: Vec<u8>) {
            let mut reader = Reader::new(&bytes);
            if let Ok(number) = reader.u64("number") {
                let mut out = Vec::new();
                out.put_u64(number);
                prop_assert_eq!(&bytes[..bytes.len() - reader.len()], &out[..]);
            }
        }
    }

    #[test]
    fn lengths_beyond_the_limit_or_the_end_are_refused() {
        let mut out = Vec::new();
        out.put_bytes(b"four");
        assert_eq!(Reader::new(&out).bytes(3, "word"), Err(Malformed("word")));
        assert_eq!(Reader::new(&out[..4]).bytes(9, "word"), Err(Malformed("word")));
        assert_eq!(Reader::new(&[0x80, 0]).u64("number"), Err(Malformed("number")));
        assert_eq!(Reader::new(&[0xff; 10]).u64("number"), Err(Malformed("number")));
    }
}
