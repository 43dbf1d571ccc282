//! Encodes published messages and subscriber counts for the other nodes.
//!
//! ```text
//! message:  (length of the channel, 2 bytes | channel | length, 4 bytes | message)...
//!           END, 2 bytes | time by the sender's clock in milliseconds, 8 bytes | length of its name, 2 bytes | name
//!           after no messages also: (kind | clients, 4 bytes | length of the topic, 2 bytes | topic)...
//! ```

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kv_status::member_role::is_node;
use rumormill::{BootEpoch, Node, NodeName};
use rumormill_redis::topics::{Counts, Topic, TopicKind};

const END: u16 = u16::MAX;
/// Maximum length of a published message's channel, in bytes.
pub(super) const CHANNEL_LEN_MAX: usize = END as usize - 1;
/// Maximum length of a published message for other nodes, in bytes. With its channel and all headers it fits the longest
/// message of a stream.
pub(super) const MESSAGE_LEN_MAX: usize = (20 << 20) - (66 << 10);
/// Maximum size of subscriber counts in bytes. A recipient ignores longer counts.
const COUNTS_LEN_MAX: usize = 60_000;

/// Time at which a payload was sent, by the sender's wall clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) wall_ms: u64,
    pub(crate) sender: Bytes,
}

/// A decoded payload from another node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Payload {
    /// Pairs of channel and message.
    pub(super) messages: Vec<(Bytes, Bytes)>,
    /// `None` if the payload is malformed.
    pub(super) stamp: Option<Stamp>,
    /// The sender's subscriber counts. Only present in payloads without messages.
    pub(super) counts: Counts,
}

/// Name and boot epoch of another node. A restarted node is another peer.
pub(super) type Peer = (NodeName, Option<BootEpoch>);

/// Returns the other live nodes.
pub(super) fn other_nodes(node: &Node) -> BTreeSet<Peer> {
    let own = node.local().name;
    let others = node
        .members()
        .filter(|member| member.state.is_live() && is_node(member) && member.name != own);
    others.map(|member| (member.name.clone(), member.advert.map(|advert| advert.epoch))).collect()
}

/// Packs messages into payloads of at most `len_max` bytes. A longer message gets a payload of its own. A channel must
/// not be longer than [`CHANNEL_LEN_MAX`].
pub(super) fn pack(messages: Vec<(Bytes, Bytes)>, stamp: &Stamp, len_max: usize) -> Vec<BytesMut> {
    let mut end = BytesMut::new();
    put_stamp(&mut end, stamp);
    let mut payloads: Vec<BytesMut> = Vec::new();
    for (channel, message) in messages {
        let channel_len = u16::try_from(channel.len()).expect("the channel's length was checked");
        let len = u32::try_from(message.len()).expect("a command has 64 MiB at most");
        let entry_len = channel.len() + message.len() + 6;
        if payloads.last().is_none_or(|payload| payload.len() + entry_len + end.len() > len_max) {
            payloads.push(BytesMut::new());
        }
        if let Some(payload) = payloads.last_mut() {
            payload.put_u16(channel_len);
            payload.extend_from_slice(&channel);
            payload.put_u32(len);
            payload.extend_from_slice(&message);
        }
    }
    payloads.iter_mut().for_each(|payload| payload.extend_from_slice(&end));
    payloads
}

/// Encodes subscriber counts, truncated at [`COUNTS_LEN_MAX`].
pub(super) fn pack_counts<'a>(
    stamp: &Stamp,
    counts: impl Iterator<Item = (&'a Topic, usize)>,
) -> BytesMut {
    let mut payload = BytesMut::new();
    put_stamp(&mut payload, stamp);
    for ((kind, name), count) in counts {
        let Ok(len) = u16::try_from(name.len()) else { continue };
        if payload.len() + name.len() + 7 > COUNTS_LEN_MAX {
            break;
        }
        payload.put_u8(u8::from(*kind == TopicKind::Pattern));
        payload.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
        payload.put_u16(len);
        payload.extend_from_slice(name);
    }
    payload
}

fn put_stamp(payload: &mut BytesMut, stamp: &Stamp) {
    payload.put_u16(END);
    payload.put_u64(stamp.wall_ms);
    payload.put_u16(u16::try_from(stamp.sender.len()).unwrap_or(0));
    payload.extend_from_slice(&stamp.sender);
}

/// Decodes a payload, up to the first malformed entry.
pub(super) fn unpack(mut bytes: Bytes) -> Payload {
    let mut decoded = Payload::default();
    while !bytes.starts_with(&END.to_be_bytes()) {
        let Some(pair) = unpack_message(&mut bytes) else { return decoded };
        decoded.messages.push(pair);
    }
    bytes.advance(2);
    decoded.stamp = unpack_stamp(&mut bytes);
    if decoded.stamp.is_some() && decoded.messages.is_empty() && bytes.len() <= COUNTS_LEN_MAX {
        decoded.counts = core::iter::from_fn(|| unpack_count(&mut bytes)).collect();
    }
    decoded
}

fn unpack_message(bytes: &mut Bytes) -> Option<(Bytes, Bytes)> {
    let channel = unpack_name(bytes)?;
    let len = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    let message = (bytes.len() >= len).then(|| bytes.split_to(len))?;
    Some((channel, message))
}

fn unpack_stamp(bytes: &mut Bytes) -> Option<Stamp> {
    let wall_ms = bytes.try_get_u64().ok()?;
    Some(Stamp { wall_ms, sender: unpack_name(bytes)? })
}

fn unpack_count(bytes: &mut Bytes) -> Option<(Topic, usize)> {
    let kind = if bytes.try_get_u8().ok()? == 0 { TopicKind::Channel } else { TopicKind::Pattern };
    let count = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    Some(((kind, unpack_name(bytes)?), count))
}

fn unpack_name(bytes: &mut Bytes) -> Option<Bytes> {
    let len = usize::from(bytes.try_get_u16().ok()?);
    (bytes.len() >= len).then(|| bytes.split_to(len))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp() -> Stamp {
        Stamp { wall_ms: 1_700_000_000_000, sender: Bytes::from_static(b"me") }
    }

    #[test]
    fn messages_are_batched_and_truncation_loses_only_the_tail() {
        let pair = |name: &str, len| (Bytes::from(name.to_owned()), Bytes::from(vec![7; len]));
        let messages =
            vec![pair("a", 10), pair("", 0), pair("b", 90), pair("c", 500), pair("d", 1)];
        let payloads = pack(messages.clone(), &stamp(), 114);
        assert_eq!(payloads.iter().map(BytesMut::len).collect::<Vec<_>>(), [37, 111, 521, 22]);
        let read: Vec<_> =
            payloads.iter().map(|payload| unpack(payload.clone().freeze())).collect();
        assert!(read.iter().all(|decoded| decoded.stamp == Some(stamp())));
        assert_eq!(
            read.into_iter().flat_map(|decoded| decoded.messages).collect::<Vec<_>>(),
            messages
        );
        let whole = payloads[0].clone().freeze();
        for cut in 0..whole.len() {
            let decoded = unpack(whole.slice(..cut));
            assert_eq!(
                decoded.messages.len(),
                usize::from(cut >= 17) + usize::from(cut >= 23),
                "{cut}"
            );
            assert_eq!(decoded.stamp, None);
        }
    }

    #[test]
    fn too_many_subscriber_counts_are_truncated() {
        let topics: Vec<Topic> = (0..9_000)
            .map(|number| (TopicKind::Channel, Bytes::from(format!("room-{number}"))))
            .collect();
        let counts = pack_counts(&stamp(), topics.iter().map(|topic| (topic, 2))).freeze();
        let decoded = unpack(counts);
        assert!(decoded.counts.len() > 3_000 && decoded.counts[&topics[0]] == 2);
    }
}
