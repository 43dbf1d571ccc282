//! Internal to Rumormill: the part of the crate `protobuf` that `raft` uses. The messages are in `raft-proto`.

use core::fmt;

/// A message, with an encoding if needed.
pub trait Message {
    /// Length of the encoded message in bytes.
    fn compute_size(&self) -> u32 {
        self.write_to_bytes().map_or(0, |bytes| u32::try_from(bytes.len()).unwrap_or(u32::MAX))
    }

    /// Encodes the message.
    ///
    /// # Errors
    ///
    /// [`ProtobufError`] if the message has no encoding.
    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        Err(ProtobufError)
    }

    /// Decodes what [`write_to_bytes`](Self::write_to_bytes) has written.
    ///
    /// # Errors
    ///
    /// [`ProtobufError`] if the bytes are invalid.
    fn merge_from_bytes(&mut self, _: &[u8]) -> Result<(), ProtobufError> {
        Err(ProtobufError)
    }
}

/// Error for invalid bytes, and for messages without an encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProtobufError;

impl fmt::Display for ProtobufError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid bytes, or a message without an encoding")
    }
}

impl core::error::Error for ProtobufError {}
