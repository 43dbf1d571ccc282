//! Errors of decoding.

use bytes::Bytes;
use thiserror::Error;

/// Error when decoding a dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DumpError {
    /// The input ends within a value.
    #[error("a value is cut off")]
    CutOff,
    /// No server writes such a value.
    #[error("a value is damaged")]
    Malformed,
    /// Unknown type: a module or a later version of the server wrote the value.
    #[error("a value has the unknown kind {0}")]
    Kind(u8),
    /// The checksum does not match.
    #[error("a dump is damaged")]
    Checksum,
    /// Hash with expiry times for single fields: datasets here do not support these.
    #[error("a hash has fields that expire, which are not kept here")]
    FieldExpiry,
}

/// Takes `len` bytes.
pub(super) fn take(from: &mut Bytes, len: usize) -> Result<Bytes, DumpError> {
    if len > from.len() { Err(DumpError::CutOff) } else { Ok(from.split_to(len)) }
}
