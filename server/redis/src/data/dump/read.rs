//! Decoding of values in the forms that Redis 6 to 8, Valkey and KeyDB write.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};

use super::super::call::split_changes;
use super::super::lists::append;
use super::super::stream::{Delivery, Id, Stream, StreamChange, pack};
use super::super::write::Change;
use super::error::{DumpError, take};
use super::{lzf, packs};
use crate::float;
use crate::words::whole;

/// Data that the server of a dump stores with a value, but a dataset here does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Expiry times of single fields of a hash.
    FieldExpiry,
    /// Ids for the deduplication of entries that a producer sends again (`XADD IDMP`).
    ProducerIds,
}

/// Content of a dump.
#[derive(Clone, Debug, PartialEq)]
pub struct Content {
    /// Changes that create the value.
    pub changes: Vec<Change>,
    /// Data that the value would lose in a dataset here.
    pub loss: Option<Loss>,
}

/// Project whose type numbers a dump uses: from 22 on, Redis and Valkey use the same numbers for different types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Numbering {
    Redis,
    Valkey,
}

impl Numbering {
    /// First version number of Valkey's format. Lower numbers are versions of Redis.
    const VALKEY_FROM: u16 = 80;

    pub(super) const fn of_version(version: u16) -> Self {
        if version < Self::VALKEY_FROM { Self::Redis } else { Self::Valkey }
    }
}

pub(super) mod kind {
    pub(in super::super) const TEXT: u8 = 0;
    pub(in super::super) const LIST: u8 = 1;
    pub(in super::super) const SET: u8 = 2;
    pub(in super::super) const HASH: u8 = 4;
    pub(in super::super) const SORTED: u8 = 5;
    pub(super) const LIST_ZIPLIST: u8 = 10;
    pub(super) const SET_INTSET: u8 = 11;
    pub(super) const SORTED_ZIPLIST: u8 = 12;
    pub(super) const HASH_ZIPLIST: u8 = 13;
    pub(super) const LIST_ZIPLISTS: u8 = 14;
    pub(super) const STREAM: u8 = 15;
    pub(super) const HASH_LISTPACK: u8 = 16;
    pub(super) const SORTED_LISTPACK: u8 = 17;
    pub(super) const LIST_LISTPACKS: u8 = 18;
    /// Includes the number of entries that were ever added.
    pub(in super::super) const STREAM_2: u8 = 19;
    pub(super) const SET_LISTPACK: u8 = 20;
    /// Includes the time of the last delivery to each consumer.
    pub(in super::super) const STREAM_3: u8 = 21;
    /// Redis only: includes the expiry time of each field.
    pub(super) const HASH_EXPIRING: u8 = 24;
    pub(super) const HASH_LISTPACK_EXPIRING: u8 = 25;
    /// Redis only: includes ids for deduplication.
    pub(super) const STREAM_4: u8 = 26;
    /// Redis only: includes entries that consumers have returned.
    pub(super) const STREAM_5: u8 = 27;
    /// Valkey only: includes the expiry time of each field.
    pub(super) const VALKEY_HASH_EXPIRING: u8 = 22;
}

/// Decodes a value of a type from the start of some bytes.
pub(super) fn read(numbering: Numbering, kind: u8, from: &mut Bytes) -> Result<Content, DumpError> {
    let (changes, loss) = match (numbering, kind) {
        (_, ..=kind::STREAM_3) => (read_common(kind, from)?, None),
        (Numbering::Redis, kind::HASH_EXPIRING | kind::HASH_LISTPACK_EXPIRING)
        | (Numbering::Valkey, kind::VALKEY_HASH_EXPIRING) => expiring_hash(kind, from)?,
        (Numbering::Redis, kind::STREAM_4 | kind::STREAM_5) => {
            let changes = read_stream(kind, from)?;
            (changes, has_producers(from)?.then_some(Loss::ProducerIds))
        }
        _ => return Err(DumpError::Kind(kind)),
    };
    // Only streams may be empty, and an empty stream still takes a change.
    if changes.is_empty() { Err(DumpError::Malformed) } else { Ok(Content { changes, loss }) }
}

/// Decodes the types that Redis and Valkey have in common.
fn read_common(kind: u8, from: &mut Bytes) -> Result<Vec<Change>, DumpError> {
    Ok(match kind {
        kind::TEXT => vec![Change::Put(read_text(from)?)],
        kind::LIST => append(read_list(from, read_text)?),
        kind::LIST_ZIPLIST => append(packs::ziplist(read_text(from)?)?),
        kind::LIST_ZIPLISTS => {
            append(read_list(from, |from| packs::ziplist(read_text(from)?))?.into_iter().flatten())
        }
        kind::LIST_LISTPACKS => {
            let node = |from: &mut Bytes| match read_len(from)? {
                1 => Ok(vec![read_text(from)?]),
                2 => packs::listpack(read_text(from)?),
                _ => Err(DumpError::Malformed),
            };
            append(read_list(from, node)?.into_iter().flatten())
        }
        kind::SET => split_changes(read_list(from, read_text)?, Bytes::len, Change::Members),
        kind::SET_INTSET => {
            split_changes(packs::intset(read_text(from)?)?, Bytes::len, Change::Members)
        }
        kind::SET_LISTPACK => {
            split_changes(packs::listpack(read_text(from)?)?, Bytes::len, Change::Members)
        }
        kind::HASH => {
            hash_changes(read_list(from, |from| Ok([read_text(from)?, read_text(from)?]))?)
        }
        kind::HASH_ZIPLIST => hash_changes(pairs(&packs::ziplist(read_text(from)?)?)?),
        kind::HASH_LISTPACK => hash_changes(pairs(&packs::listpack(read_text(from)?)?)?),
        kind::SORTED => sorted_set_changes(read_list(from, |from| {
            let member = read_text(from)?;
            Ok((from.try_get_f64_le().map_err(|_| DumpError::CutOff)?, member))
        })?)?,
        kind::SORTED_ZIPLIST => {
            sorted_set_changes(parse_scores(&packs::ziplist(read_text(from)?)?)?)?
        }
        kind::SORTED_LISTPACK => {
            sorted_set_changes(parse_scores(&packs::listpack(read_text(from)?)?)?)?
        }
        kind::STREAM | kind::STREAM_2 | kind::STREAM_3 => read_stream(kind, from)?,
        other => return Err(DumpError::Kind(other)),
    })
}

/// Decodes a hash whose fields may have expiry times, and reports whether any does.
fn expiring_hash(kind: u8, from: &mut Bytes) -> Result<(Vec<Change>, Option<Loss>), DumpError> {
    let mut expires = false;
    let fields: Vec<[Bytes; 2]> = if kind == kind::VALKEY_HASH_EXPIRING {
        let fields =
            read_list(from, |from| Ok(([read_text(from)?, read_text(from)?], read_i64(from)?)))?;
        expires = fields.iter().any(|(_, at)| *at >= 0);
        fields.into_iter().map(|(field, _)| field).collect()
    } else {
        // The earliest expiry time: the times of the fields are relative to it.
        read_i64(from)?;
        let fields: Vec<(Bytes, [Bytes; 2])> = if kind == kind::HASH_EXPIRING {
            read_list(from, |from| {
                Ok((read_len(from)?.to_string().into(), [read_text(from)?, read_text(from)?]))
            })?
        } else {
            let elements = packs::listpack(read_text(from)?)?;
            let (threes, rest) = elements.as_chunks::<3>();
            if !rest.is_empty() {
                return Err(DumpError::Malformed);
            }
            let field =
                |[name, value, at]: &[Bytes; 3]| (at.clone(), [name.clone(), value.clone()]);
            threes.iter().map(field).collect()
        };
        expires = expires || fields.iter().any(|(at, _)| **at != *b"0");
        fields.into_iter().map(|(_, field)| field).collect()
    };
    Ok((hash_changes(fields), expires.then_some(Loss::FieldExpiry)))
}

fn hash_changes(fields: Vec<[Bytes; 2]>) -> Vec<Change> {
    let fields = fields.into_iter().map(|[name, value]| (name, value));
    split_changes(fields, |(name, value)| name.len() + value.len(), Change::Fields)
}

fn sorted_set_changes(scores: Vec<(f64, Bytes)>) -> Result<Vec<Change>, DumpError> {
    if scores.iter().any(|(score, _)| score.is_nan()) {
        return Err(DumpError::Malformed);
    }
    Ok(split_changes(scores, |(_, member)| member.len() + 8, Change::Scores))
}

fn pairs(all: &[Bytes]) -> Result<Vec<[Bytes; 2]>, DumpError> {
    let (twos, rest) = all.as_chunks::<2>();
    if rest.is_empty() { Ok(twos.to_vec()) } else { Err(DumpError::Malformed) }
}

fn parse_scores(all: &[Bytes]) -> Result<Vec<(f64, Bytes)>, DumpError> {
    let score = |[member, score]: [Bytes; 2]| {
        float::read(&score).map(|score| (score, member)).ok_or(DumpError::Malformed)
    };
    pairs(all)?.into_iter().map(score).collect()
}

// ── Strings and numbers ──────────────────────────────────────────────────────────────────────────

/// Length, or the number of a special form of string.
enum Len {
    Plain(u64),
    Special(u8),
}

fn len_or_special(from: &mut Bytes) -> Result<Len, DumpError> {
    let first = from.try_get_u8().map_err(|_| DumpError::CutOff)?;
    let low = first & 0x3f;
    Ok(match (first >> 6, first) {
        (0, _) => Len::Plain(low.into()),
        (1, _) => {
            let next = from.try_get_u8().map_err(|_| DumpError::CutOff)?;
            Len::Plain(u16::from_be_bytes([low, next]).into())
        }
        (_, 0x80) => Len::Plain(from.try_get_u32().map_err(|_| DumpError::CutOff)?.into()),
        (_, 0x81) => Len::Plain(from.try_get_u64().map_err(|_| DumpError::CutOff)?),
        (3, _) => Len::Special(low),
        _ => return Err(DumpError::Malformed),
    })
}

/// Reads a length, or another number that is not negative.
pub(super) fn read_len(from: &mut Bytes) -> Result<u64, DumpError> {
    match len_or_special(from)? {
        Len::Plain(len) => Ok(len),
        Len::Special(_) => Err(DumpError::Malformed),
    }
}

fn small_len(from: &mut Bytes) -> Result<usize, DumpError> {
    usize::try_from(read_len(from)?).map_err(|_| DumpError::Malformed)
}

/// Reads a string, perhaps stored as an integer or compressed.
pub(super) fn read_text(from: &mut Bytes) -> Result<Bytes, DumpError> {
    match len_or_special(from)? {
        Len::Plain(len) => take(from, usize::try_from(len).unwrap_or(usize::MAX)),
        Len::Special(width @ 0..=2) => {
            let mut number = take(from, 1 << width)?;
            let len = number.len();
            Ok(number.get_int_le(len).to_string().into())
        }
        Len::Special(3) => {
            let (packed, len) = (small_len(from)?, small_len(from)?);
            Ok(lzf::decompress(&take(from, packed)?, len)?.into())
        }
        Len::Special(_) => Err(DumpError::Malformed),
    }
}

/// Reads a list of items. Allocates nothing in advance, as the count is only claimed.
fn read_list<T>(
    from: &mut Bytes,
    one: impl Fn(&mut Bytes) -> Result<T, DumpError>,
) -> Result<Vec<T>, DumpError> {
    let count = read_len(from)?;
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(one(from)?);
    }
    Ok(all)
}

// ── Streams ─────────────────────────────────────────────────────────────────────────────────────

fn read_id(from: &mut Bytes) -> Result<Id, DumpError> {
    Ok(Id { ms: read_len(from)?, seq: read_len(from)? })
}

/// Reads an id in sixteen bytes.
fn read_long_id(from: &mut Bytes) -> Result<Id, DumpError> {
    let mut bytes = take(from, 16)?;
    Ok(Id { ms: bytes.get_u64(), seq: bytes.get_u64() })
}

fn read_i64(from: &mut Bytes) -> Result<i64, DumpError> {
    from.try_get_i64_le().map_err(|_| DumpError::CutOff)
}

/// Reads a time in milliseconds since 1970.
fn read_time(from: &mut Bytes) -> Result<u64, DumpError> {
    Ok(u64::try_from(read_i64(from)?).unwrap_or(0))
}

/// Skips the ids for deduplication. Returns whether there are any.
fn has_producers(from: &mut Bytes) -> Result<bool, DumpError> {
    let (_seconds, _ids_max) = (read_len(from)?, read_len(from)?);
    let producers = read_list(from, |from| {
        read_text(from)?;
        read_list(from, |from| Ok((read_text(from)?, read_id(from)?)))
    })?;
    let (_added, _repeated) = (read_len(from)?, read_len(from)?);
    Ok(producers.iter().any(|ids| !ids.is_empty()))
}

fn read_stream(kind: u8, from: &mut Bytes) -> Result<Vec<Change>, DumpError> {
    let nodes = read_list(from, |from| {
        let first = read_long_id(&mut read_text(from)?).map_err(|_| DumpError::Malformed)?;
        read_entries(first, packs::listpack(read_text(from)?)?)
    })?;
    let entries: Vec<(Id, Bytes)> = nodes.into_iter().flatten().collect();
    let (count, last) = (read_len(from)?, read_id(from)?);
    let (deleted, added) = if kind == kind::STREAM {
        (Id::default(), count)
    } else {
        let _first = read_id(from)?;
        (read_id(from)?, read_len(from)?)
    };
    let mut changes = split_changes(entries, |(_, packed)| packed.len(), StreamChange::Entries);
    changes.push(StreamChange::State { last, deleted, added });
    let mut whole = Stream::default();
    changes.iter().for_each(|change| whole.change(change));
    let groups = read_list(from, |from| read_group(kind, &whole, from))?;
    changes.extend(groups.into_iter().flatten());
    Ok(changes.into_iter().map(Change::Stream).collect())
}

/// Reads the entries of a node. Field names that are the same as in the first entry are stored only once.
fn read_entries(first: Id, elements: Vec<Bytes>) -> Result<Vec<(Id, Bytes)>, DumpError> {
    const IS_DELETED: i64 = 1;
    const HAS_SAME_NAMES: i64 = 2;
    let mut elements = elements.into_iter();
    let mut next = || elements.next().ok_or(DumpError::Malformed);
    let number = |word: Bytes| whole(&word).ok_or(DumpError::Malformed);
    let (left, deleted) = (number(next()?)?, number(next()?)?);
    let names = (0..number(next()?)?).map(|_| next()).collect::<Result<Vec<_>, _>>()?;
    next()?;
    let mut entries = Vec::new();
    for _ in 0..left.saturating_add(deleted) {
        let (flags, ms, seq) = (number(next()?)?, number(next()?)?, number(next()?)?);
        let mut words = Vec::new();
        if flags & HAS_SAME_NAMES != 0 {
            for name in &names {
                words.extend([name.clone(), next()?]);
            }
        } else {
            for _ in 0..number(next()?)? {
                words.extend([next()?, next()?]);
            }
        }
        // Skips the number of elements of the entry.
        next()?;
        if flags & IS_DELETED == 0 {
            let (ms, seq) = (first.ms.wrapping_add_signed(ms), first.seq.wrapping_add_signed(seq));
            entries.push((Id { ms, seq }, pack(&words)));
        }
    }
    Ok(entries)
}

fn read_group(kind: u8, stream: &Stream, from: &mut Bytes) -> Result<Vec<StreamChange>, DumpError> {
    let (group, last) = (read_text(from)?, read_id(from)?);
    // The greatest number means that it is not known.
    let read = if kind == kind::STREAM {
        stream.count_to(last)
    } else {
        Some(read_len(from)?).filter(|&read| read != u64::MAX)
    };
    let delivery = |from: &mut Bytes| {
        Ok((read_long_id(from)?, Delivery { at: read_time(from)?, times: read_len(from)? }))
    };
    let pending: BTreeMap<Id, Delivery> = read_list(from, delivery)?.into_iter().collect();
    let consumer = |from: &mut Bytes| {
        let (consumer, seen) = (read_text(from)?, read_time(from)?);
        if kind >= kind::STREAM_3 {
            read_time(from)?;
        }
        let entries = read_list(from, |from| {
            let id = read_long_id(from)?;
            Ok((id, *pending.get(&id).ok_or(DumpError::Malformed)?))
        })?;
        let seen =
            StreamChange::Consumer { group: group.clone(), consumer: consumer.clone(), seen };
        let give = |entries| {
            let (group, consumer) = (group.clone(), consumer.clone());
            StreamChange::Give { group, consumer, entries }
        };
        // Dumps that are written here have a single time. Redis takes it for the last delivery, too.
        let active = StreamChange::mark_active(&group, &consumer);
        Ok([vec![seen, active], split_changes(entries, |_| size_of::<(Id, Delivery)>(), give)]
            .concat())
    };
    let consumers = read_list(from, consumer)?;
    // Pending entries without a consumer wait for another delivery, and would be lost here.
    if kind == kind::STREAM_5 && read_len(from)? > 0 {
        return Err(DumpError::Kind(kind));
    }
    let group_change = StreamChange::Group { group: group.clone(), last, read };
    Ok([group_change].into_iter().chain(consumers.into_iter().flatten()).collect())
}
