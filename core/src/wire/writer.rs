//! The destinations to which all encoders of the wire protocol write.

use alloc::vec::Vec;

use thiserror::Error;

/// The error for a write that does not fit. The caller must roll back any part of the record that it has already
/// written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the buffer has no room for the record")]
pub struct Full;

/// The destination of an encoder, such as a fixed datagram buffer, a growing `Vec`, or a byte counter.
pub trait Sink {
    /// Appends all of `bytes`, or nothing if they do not fit.
    ///
    /// # Errors
    ///
    /// [`Full`] if they do not fit.
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full>;
}

/// A sink that writes into the caller's buffer, and can roll back a partial write.
#[derive(Debug)]
pub struct SliceWriter<'a> {
    buf: &'a mut [u8],
    len: usize,
}

impl<'a> SliceWriter<'a> {
    /// Starts at the front of `buf`; its length is the limit.
    #[must_use]
    pub const fn new(buf: &'a mut [u8]) -> Self {
        Self { buf, len: 0 }
    }

    /// Number of bytes written.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether nothing has been written.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Discards everything after the first `len` bytes. Use it to roll back a record that did not fit.
    pub fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Bytes written so far.
    #[must_use]
    pub fn written(&self) -> &[u8] {
        &self.buf[..self.len]
    }

    /// Bytes written so far, to patch a header.
    #[must_use]
    pub fn written_mut(&mut self) -> &mut [u8] {
        &mut self.buf[..self.len]
    }

    /// The whole buffer, written or not.
    #[must_use]
    pub const fn into_inner(self) -> &'a mut [u8] {
        self.buf
    }

    /// Returns the whole buffer, including the unwritten part, without consuming the writer.
    pub(super) const fn buffer_mut(&mut self) -> &mut [u8] {
        self.buf
    }

    /// Inserts a gap of `len` bytes at offset `at`, by moving the later bytes towards the end.
    ///
    /// # Errors
    ///
    /// [`Full`] if the buffer has no room for them.
    pub fn insert_gap(&mut self, at: usize, len: usize) -> Result<(), Full> {
        let end = self.len.checked_add(len).filter(|&end| end <= self.buf.len()).ok_or(Full)?;
        self.buf.copy_within(at..self.len, at + len);
        self.len = end;
        Ok(())
    }
}

impl Sink for SliceWriter<'_> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        let end = self.len.checked_add(bytes.len()).ok_or(Full)?;
        self.buf.get_mut(self.len..end).ok_or(Full)?.copy_from_slice(bytes);
        self.len = end;
        Ok(())
    }
}

impl Sink for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.extend_from_slice(bytes);
        Ok(())
    }
}

struct Counter(usize);

impl Sink for Counter {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0 += bytes.len();
        Ok(())
    }
}

/// Number of bytes that `encode` would write.
///
/// ```
/// use rumormill::wire::{encoded_len, Sink};
/// assert_eq!(encoded_len(|sink| sink.put(b"four")), 4);
/// ```
pub fn encoded_len(encode: impl FnOnce(&mut dyn Sink) -> Result<(), Full>) -> usize {
    let mut counter = Counter(0);
    // An encoder fails only if its sink is full, and a counter never is.
    let _ = encode(&mut counter);
    counter.0
}

/// Runs `encode` on a new vector, and returns the vector.
pub(crate) fn encoded(encode: impl FnOnce(&mut Vec<u8>) -> Result<(), Full>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let written = encode(&mut bytes);
    debug_assert!(written.is_ok(), "a vector is never full");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_does_not_fit_leaves_no_trace_after_roll_back() {
        let mut buf = [0; 6];
        let mut writer = SliceWriter::new(&mut buf);
        writer.put(b"abcd").unwrap();
        let mark = writer.len();
        assert_eq!(writer.put(b"ef"), Ok(()));
        assert_eq!(writer.put(b"g"), Err(Full));
        writer.truncate(mark);
        assert_eq!(writer.written(), b"abcd");
    }

    #[test]
    fn a_gap_moves_what_follows_it() {
        let mut buf = [0; 6];
        let mut writer = SliceWriter::new(&mut buf);
        writer.put(b"abcd").unwrap();
        assert_eq!(writer.insert_gap(1, 3), Err(Full));
        writer.insert_gap(1, 2).unwrap();
        writer.written_mut()[1..3].copy_from_slice(b"XY");
        assert_eq!(writer.written(), b"aXYbcd");
    }
}
