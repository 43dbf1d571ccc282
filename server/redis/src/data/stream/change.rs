//! Changes to streams, and the encoding of changes.

use bytes::{Buf as _, Bytes};

use super::super::encoding::{
    DecodeWriteError, put_bytes, put_list, put_varint, read_bytes, read_list, read_varint,
};
use super::id::Id;

/// Change to a stream. Missing groups and consumers are created.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamChange {
    /// Adds entries, given by id and fields. The names and values of the fields are encoded in turn.
    Entries(Vec<(Id, Bytes)>),
    /// Deletes this many of the oldest entries.
    Trim(u64),
    /// Deletes entries by id.
    Without(Vec<Id>),
    /// Sets the state of a stream apart from entries and groups.
    State {
        /// Id of the last entry that was added.
        last: Id,
        /// Greatest id that was deleted other than by trimming.
        deleted: Id,
        /// Number of entries that were ever added.
        added: u64,
    },
    /// Sets the position of a group in the stream.
    Group {
        /// Name of the group.
        group: Bytes,
        /// Id of the last entry that was delivered to a consumer.
        last: Id,
        /// Number of entries that the group has read, if known.
        read: Option<u64>,
    },
    /// Deletes a group.
    WithoutGroup(Bytes),
    /// Sets the time of a consumer's last command.
    Consumer {
        /// Name of the group.
        group: Bytes,
        /// Name of the consumer.
        consumer: Bytes,
        /// Time in milliseconds since 1970.
        seen: u64,
    },
    /// Deletes a consumer with all pending entries.
    WithoutConsumer {
        /// Name of the group.
        group: Bytes,
        /// Name of the consumer.
        consumer: Bytes,
    },
    /// Assigns pending entries to a consumer, instead of another consumer of the group. Without entries, notes that the
    /// consumer's last command was a delivery: earlier versions can read that form, and ignore it.
    Give {
        /// Name of the group.
        group: Bytes,
        /// Name of the consumer.
        consumer: Bytes,
        /// Ids of the entries, with the last delivery.
        entries: Vec<(Id, Delivery)>,
    },
    /// Removes entries from the pending entries of a group.
    Done {
        /// Name of the group.
        group: Bytes,
        /// Ids of the entries.
        entries: Vec<Id>,
    },
}

/// Last delivery of a pending entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// Time of the delivery, in milliseconds since 1970.
    pub at: u64,
    /// Number of deliveries so far.
    pub times: u64,
}

mod kind {
    pub(super) const ENTRIES: u8 = 0;
    pub(super) const TRIM: u8 = 1;
    pub(super) const WITHOUT: u8 = 2;
    pub(super) const STATE: u8 = 3;
    pub(super) const GROUP: u8 = 4;
    pub(super) const WITHOUT_GROUP: u8 = 5;
    pub(super) const CONSUMER: u8 = 6;
    pub(super) const WITHOUT_CONSUMER: u8 = 7;
    pub(super) const GIVE: u8 = 8;
    pub(super) const DONE: u8 = 9;
}

impl StreamChange {
    /// Change which notes that the last command of a consumer was a delivery.
    pub(in super::super) fn mark_active(group: &Bytes, consumer: &Bytes) -> Self {
        Self::Give { group: group.clone(), consumer: consumer.clone(), entries: Vec::new() }
    }

    pub(in super::super) const fn marks_active(&self) -> bool {
        matches!(self, Self::Give { entries, .. } if entries.is_empty())
    }

    pub(in super::super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Entries(entries) => {
                out.push(kind::ENTRIES);
                put_varint(out, entries.len() as u64);
                for (id, packed) in entries {
                    put_id(out, *id);
                    put_bytes(out, packed);
                }
            }
            Self::Trim(count) => {
                out.push(kind::TRIM);
                put_varint(out, *count);
            }
            Self::Without(entries) => {
                out.push(kind::WITHOUT);
                put_ids(out, entries);
            }
            Self::State { last, deleted, added } => {
                out.push(kind::STATE);
                put_id(out, *last);
                put_id(out, *deleted);
                put_varint(out, *added);
            }
            Self::Group { group, last, read } => {
                out.push(kind::GROUP);
                put_bytes(out, group);
                put_id(out, *last);
                put_varint(out, read.map_or(0, |read| read.saturating_add(1)));
            }
            Self::WithoutGroup(group) => {
                out.push(kind::WITHOUT_GROUP);
                put_bytes(out, group);
            }
            Self::Consumer { group, consumer, seen } => {
                out.push(kind::CONSUMER);
                put_bytes(out, group);
                put_bytes(out, consumer);
                put_varint(out, *seen);
            }
            Self::WithoutConsumer { group, consumer } => {
                out.push(kind::WITHOUT_CONSUMER);
                put_bytes(out, group);
                put_bytes(out, consumer);
            }
            Self::Give { group, consumer, entries } => {
                out.push(kind::GIVE);
                put_bytes(out, group);
                put_bytes(out, consumer);
                put_varint(out, entries.len() as u64);
                for (id, delivery) in entries {
                    put_id(out, *id);
                    put_varint(out, delivery.at);
                    put_varint(out, delivery.times);
                }
            }
            Self::Done { group, entries } => {
                out.push(kind::DONE);
                put_bytes(out, group);
                put_ids(out, entries);
            }
        }
    }

    pub(in super::super) fn decode(from: &mut Bytes) -> Result<Self, DecodeWriteError> {
        Ok(match from.try_get_u8().map_err(|_| DecodeWriteError::CutOff)? {
            kind::ENTRIES => {
                Self::Entries(read_list(from, |from| Ok((read_id(from)?, read_bytes(from)?)))?)
            }
            kind::TRIM => Self::Trim(read_varint(from)?),
            kind::WITHOUT => Self::Without(read_list(from, read_id)?),
            kind::STATE => Self::State {
                last: read_id(from)?,
                deleted: read_id(from)?,
                added: read_varint(from)?,
            },
            kind::GROUP => Self::Group {
                group: read_bytes(from)?,
                last: read_id(from)?,
                read: read_varint(from)?.checked_sub(1),
            },
            kind::WITHOUT_GROUP => Self::WithoutGroup(read_bytes(from)?),
            kind::CONSUMER => Self::Consumer {
                group: read_bytes(from)?,
                consumer: read_bytes(from)?,
                seen: read_varint(from)?,
            },
            kind::WITHOUT_CONSUMER => {
                Self::WithoutConsumer { group: read_bytes(from)?, consumer: read_bytes(from)? }
            }
            kind::GIVE => {
                let (group, consumer) = (read_bytes(from)?, read_bytes(from)?);
                let delivery = |from: &mut Bytes| {
                    Ok((
                        read_id(from)?,
                        Delivery { at: read_varint(from)?, times: read_varint(from)? },
                    ))
                };
                Self::Give { group, consumer, entries: read_list(from, delivery)? }
            }
            kind::DONE => {
                Self::Done { group: read_bytes(from)?, entries: read_list(from, read_id)? }
            }
            other => return Err(DecodeWriteError::Kind(other)),
        })
    }
}

fn put_id(out: &mut Vec<u8>, id: Id) {
    put_varint(out, id.ms);
    put_varint(out, id.seq);
}

fn put_ids(out: &mut Vec<u8>, ids: &[Id]) {
    put_varint(out, ids.len() as u64);
    ids.iter().for_each(|id| put_id(out, *id));
}

fn read_id(from: &mut Bytes) -> Result<Id, DecodeWriteError> {
    Ok(Id { ms: read_varint(from)?, seq: read_varint(from)? })
}

/// Encodes the fields of an entry: names and values in turn.
pub(in super::super) fn pack(words: &[Bytes]) -> Bytes {
    let len = words.iter().map(|word| word.len() + 2).sum::<usize>();
    let mut out = Vec::with_capacity(len + 2);
    put_list(&mut out, words);
    out.into()
}

/// Decodes the fields of an entry, without copying the bytes.
pub(in super::super) fn unpack(mut packed: Bytes) -> Vec<Bytes> {
    read_list(&mut packed, read_bytes).unwrap_or_default()
}
