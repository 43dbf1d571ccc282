//! Encoding of values in the simplest forms that Redis 7.0 accepts.

use bytes::{BufMut as _, Bytes};

use super::super::collection::Collection as _;
use super::super::stream::{Group, Id, Stream};
use super::super::value::Value;
use super::packs::ListpackWriter;
use super::read::kind;

/// Writes the type of a value, and the value.
pub(super) fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Text(plain) => {
            out.push(kind::TEXT);
            write_text(out, plain);
        }
        Value::Long(pieces) => {
            out.push(kind::TEXT);
            write_len(out, value.text_len() as u64);
            pieces.iter().for_each(|piece| out.extend_from_slice(piece));
        }
        Value::List(list) => {
            out.push(kind::LIST);
            write_len(out, list.len() as u64);
            list.iter().for_each(|element| write_text(out, element));
        }
        Value::Set(set) => {
            out.push(kind::SET);
            write_len(out, set.len() as u64);
            set.iter().for_each(|member| write_text(out, &member.0));
        }
        Value::Hash(hash) => {
            out.push(kind::HASH);
            write_len(out, hash.len() as u64);
            for field in hash.iter() {
                write_text(out, &field.name);
                write_text(out, &field.value);
            }
        }
        Value::Packed(_) | Value::Sorted(_) => {
            out.push(kind::SORTED);
            write_len(out, value.len() as u64);
            for (score, member) in value.scored(0..value.len()) {
                write_text(out, member);
                out.put_f64_le(score);
            }
        }
        Value::Stream(all) => {
            out.push(kind::STREAM_2);
            write_stream(out, all);
        }
    }
}

fn write_len(out: &mut Vec<u8>, len: u64) {
    match u32::try_from(len) {
        Ok(len @ 0..0x40) => out.push(len.to_le_bytes()[0]),
        Ok(len) => {
            out.push(0x80);
            out.put_u32(len);
        }
        Err(_) => {
            out.push(0x81);
            out.put_u64(len);
        }
    }
}

pub(super) fn write_text(out: &mut Vec<u8>, text: &[u8]) {
    write_len(out, text.len() as u64);
    out.extend_from_slice(text);
}

// ── Streams ─────────────────────────────────────────────────────────────────────────────────────

fn write_id(out: &mut Vec<u8>, id: Id) {
    write_len(out, id.ms);
    write_len(out, id.seq);
}

fn write_long_id(out: &mut Vec<u8>, id: Id) {
    out.put_u64(id.ms);
    out.put_u64(id.seq);
}

/// Maximum number of entries in a node, and approximate maximum size in bytes: the defaults of Redis.
const NODE_MAX: (usize, usize) = (100, 4_096);

/// Distributes the entries of a stream among nodes.
fn split_into_nodes(stream: &Stream) -> Vec<Vec<(Id, Vec<Bytes>)>> {
    let mut nodes: Vec<Vec<(Id, Vec<Bytes>)>> = Vec::new();
    let mut bytes = 0;
    for entry in stream.entries.iter() {
        let words = entry.words();
        let more = words.iter().map(Bytes::len).sum::<usize>();
        bytes += more;
        match nodes.last_mut() {
            Some(node) if node.len() < NODE_MAX.0 && bytes <= NODE_MAX.1 => {
                node.push((entry.id, words));
            }
            _ => {
                nodes.push(vec![(entry.id, words)]);
                bytes = more;
            }
        }
    }
    nodes
}

fn write_stream(out: &mut Vec<u8>, stream: &Stream) {
    let nodes = split_into_nodes(stream);
    write_len(out, nodes.len() as u64);
    for entries in nodes {
        let first = entries[0].0;
        let mut key = Vec::new();
        write_long_id(&mut key, first);
        write_text(out, &key);
        write_text(out, &write_node(first, &entries));
    }
    write_len(out, stream.entries.len() as u64);
    write_id(out, stream.last);
    write_id(out, stream.first());
    write_id(out, stream.deleted);
    write_len(out, stream.added);
    write_len(out, stream.groups.len() as u64);
    stream.groups.iter().for_each(|one| write_group(out, one));
}

fn write_node(first: Id, entries: &[(Id, Vec<Bytes>)]) -> Vec<u8> {
    /// Flags of an entry that includes field names.
    const PLAIN: i64 = 0;
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    // Readers add the difference with wrapping, so that more than 63 bits work as well.
    let difference =
        |one: u64, first: u64| i64::from_le_bytes(one.wrapping_sub(first).to_le_bytes());
    let mut pack = ListpackWriter::default();
    // Number of entries, number of deleted ones, and no common field names.
    [count(entries.len()), 0, 0, 0].into_iter().for_each(|number| pack.number(number));
    for (id, words) in entries {
        pack.number(PLAIN);
        pack.number(difference(id.ms, first.ms));
        pack.number(difference(id.seq, first.seq));
        pack.number(count(words.len() / 2));
        words.iter().for_each(|word| pack.text(word));
        pack.number(count(words.len() + 4));
    }
    pack.finish()
}

fn write_group(out: &mut Vec<u8>, group: &Group) {
    write_text(out, &group.name);
    write_id(out, group.last);
    write_len(out, group.read.unwrap_or(u64::MAX));
    write_len(out, group.pending.len() as u64);
    for pending in group.pending.iter() {
        write_long_id(out, pending.id);
        out.put_u64_le(pending.delivery.at);
        write_len(out, pending.delivery.times);
    }
    write_len(out, group.consumers.len() as u64);
    for consumer in group.consumers.iter() {
        write_text(out, &consumer.name);
        out.put_u64_le(consumer.seen);
        write_len(out, consumer.pending.len() as u64);
        consumer.pending.iter().for_each(|one| write_long_id(out, *one));
    }
}
