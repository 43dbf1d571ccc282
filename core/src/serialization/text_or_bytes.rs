//! Serializes byte strings that are usually text, such as names and labels.
//!
//! In a human-readable format, valid UTF-8 becomes a string, and other bytes become a list of numbers. A lossy
//! conversion to a string would change the identity of a member.

use alloc::vec::Vec;
use core::fmt;

use serde::Serializer;
use serde::de::{self, Deserializer, SeqAccess, Visitor};

pub(crate) fn serialize<S: Serializer>(bytes: &[u8], out: S) -> Result<S::Ok, S::Error> {
    match core::str::from_utf8(bytes) {
        _ if !out.is_human_readable() => out.serialize_bytes(bytes),
        Ok(text) => out.serialize_str(text),
        Err(_) => out.collect_seq(bytes),
    }
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
    // Binary formats are not self-describing, so the deserializer must request the type that was written.
    match input.is_human_readable() {
        true => input.deserialize_any(BytesVisitor),
        false => input.deserialize_byte_buf(BytesVisitor),
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, or a list of bytes")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Vec<u8>, E> {
        Ok(text.into())
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<u8>, A::Error> {
        core::iter::from_fn(|| list.next_element::<u8>().transpose()).collect()
    }
}
