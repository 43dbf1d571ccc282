//! Key rotation: one call changes the encryption key of all members.
//!
//! The protocol is in `rotation`, and its wire format is in `message`.

mod message;
mod rotation;
#[cfg(test)]
mod tests;

pub(crate) use rotation::Rotation;
