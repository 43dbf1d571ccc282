//! Encoding of [`Write`](super::Write)s by varints and length-prefixed byte strings.

use bytes::{Buf as _, Bytes};
use thiserror::Error;

/// Maximum length of a string in bytes, as in Redis.
pub const TEXT_LEN_MAX: usize = 512 << 20;

/// Error when decoding a [`Write`](super::Write).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeWriteError {
    /// The input ends within a write.
    #[error("a write is cut off")]
    CutOff,
    /// Unknown kind of write: from a later version, or damaged.
    #[error("a write has the unknown kind {0}")]
    Kind(u8),
    /// There is no database with this number.
    #[error("there is no database {0}")]
    Database(u8),
    /// A string would have more than [`TEXT_LEN_MAX`] bytes.
    #[error("a text has {TEXT_LEN_MAX} bytes at most")]
    TooLong,
    /// A score is NaN.
    #[error("a score is not a number")]
    Score,
}

/// Appends a varint: seven bits in each byte, the lowest first. The highest bit says that more bytes follow.
pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(0x80 | number.to_le_bytes()[0]);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

pub(super) fn read_varint(from: &mut Bytes) -> Result<u64, DecodeWriteError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = from.try_get_u8().map_err(|_| DecodeWriteError::CutOff)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DecodeWriteError::CutOff)
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &Bytes) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(super) fn read_bytes(from: &mut Bytes) -> Result<Bytes, DecodeWriteError> {
    let len = usize::try_from(read_varint(from)?).unwrap_or(usize::MAX);
    if len > from.len() { Err(DecodeWriteError::CutOff) } else { Ok(from.split_to(len)) }
}

pub(super) fn put_list(out: &mut Vec<u8>, all: &[Bytes]) {
    put_varint(out, all.len() as u64);
    all.iter().for_each(|bytes| put_bytes(out, bytes));
}

/// Reads a list of items. Allocates nothing in advance, as the length is only claimed.
pub(super) fn read_list<T>(
    from: &mut Bytes,
    one: impl Fn(&mut Bytes) -> Result<T, DecodeWriteError>,
) -> Result<Vec<T>, DecodeWriteError> {
    let count = read_varint(from)?;
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(one(from)?);
    }
    Ok(all)
}

/// Approximate size of the items in one write, in bytes.
const BATCH_LEN: usize = 16 << 10;

/// Groups items into batches of about [`BATCH_LEN`] bytes, and makes something of each batch.
pub(super) fn in_batches<'a, T: 'a, C>(
    items: impl Iterator<Item = T> + 'a,
    len: impl Fn(&T) -> usize + 'a,
    make: impl Fn(Vec<T>) -> C + 'a,
) -> impl Iterator<Item = C> + 'a {
    let mut items = items.peekable();
    core::iter::from_fn(move || {
        items.peek()?;
        let (mut batch, mut sum) = (Vec::new(), 0);
        while sum < BATCH_LEN
            && let Some(item) = items.next()
        {
            sum += len(&item) + 8;
            batch.push(item);
        }
        Some(make(batch))
    })
}
