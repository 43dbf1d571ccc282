//! Wire format of map discovery. A member asks "I have these maps; do you?", and the recipient answers for each map.
//!
//! A *generation* is a number that identifies one copy of a map. It changes when the copy's member restarts.
//!
//! ```text
//! message:  02 | 01 for a question, 00 for an answer | sender's name | entry...
//! entry:    name of a map | generation of the sender's copy, or 0 if it has none
//! ```
//!
//! Numbers are varints, and each name has its length in front. An answer without entries is a *deferral*: its sender has one
//! of the maps, but does not list the asker yet.

use rumormill::NodeName;
use rumormill::codec::{Reader, Write as _};

/// First byte of every discovery message. Replication messages use the same channel, but start with another byte.
const KIND: u8 = 2;
/// Maximum length of the entries of a question in bytes, so that question and answer fit a datagram.
pub(super) const NAMES_LEN_MAX: usize = 800;

/// Question or answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DiscoveryMessage<'a> {
    pub(super) is_question: bool,
    pub(super) from: NodeName,
    /// Names of maps, each with the generation of the sender's copy if the sender has the map.
    pub(super) maps: Vec<(&'a str, Option<u64>)>,
}

impl<'a> DiscoveryMessage<'a> {
    /// Maximum length in bytes of the entry for a map.
    pub(super) const fn entry_len_max(map: &str) -> usize {
        1 + map.len() + 10
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![KIND, self.is_question.into()];
        out.put_bytes(self.from.as_bytes());
        for (map, generation) in &self.maps {
            out.put_bytes(map.as_bytes());
            out.put_u64(generation.unwrap_or(0));
        }
        out
    }

    /// Decodes a message. `None` if the bytes are anything else.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[KIND])?);
        let is_question = reader.bool("kind").ok()?;
        let from = NodeName::new(reader.bytes(bytes.len(), "sender").ok()?).ok()?;
        if reader.len() > NAMES_LEN_MAX {
            return None;
        }
        let mut maps = Vec::new();
        while !reader.is_empty() {
            let map = reader.text(NAMES_LEN_MAX, "map").ok()?;
            let generation = reader.u64("generation").ok()?;
            maps.push((map, (generation > 0).then_some(generation)));
        }
        Some(Self { is_question, from, maps })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_fixed_bytes_and_others_are_refused() {
        let from = NodeName::new("ada").unwrap();
        let maps = vec![("flags", Some(300)), ("x", None)];
        let answer = DiscoveryMessage { is_question: false, from, maps };
        let bytes = b"\x02\x00\x03ada\x05flags\xac\x02\x01x\x00";
        assert_eq!(answer.encode(), bytes);
        assert_eq!(DiscoveryMessage::decode(bytes), Some(answer));
        let too_long = [&b"\x02\x01\x03ada"[..], &[0; NAMES_LEN_MAX + 2]].concat();
        for other in [&bytes[..bytes.len() - 1], &bytes[1..], b"\x02\x02\x03ada", &too_long] {
            assert_eq!(DiscoveryMessage::decode(other), None);
        }
    }
}
