//! Writes: the small changes to a dataset that are sent to its replicas.
//!
//! Every replica must get the same result. A write therefore carries final values, and applying it reads no clock,
//! draws no random number and does no arithmetic. For example, `INCR` is replicated as the counter's new value.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::encoding::{
    DecodeWriteError, TEXT_LEN_MAX, put_bytes, put_list, put_varint, read_bytes, read_list,
    read_varint,
};
use super::stream::StreamChange;
use crate::topics::TopicKind;

/// Write to a dataset. Applying the same writes to equal datasets gives equal datasets.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Changes a key.
    Key {
        /// Number of the database. Clients use the numbers below [`DATABASES`]. The number [`DATABASES`] selects an
        /// internal database, which holds the libraries of Redis functions.
        db: u8,
        /// Name of the key.
        key: Bytes,
        /// Change to the key.
        change: Change,
    },
    /// Deletes all keys of a database.
    Flush {
        /// Number of the database.
        db: u8,
    },
    /// Swaps two databases.
    Swap {
        /// Number of the first database.
        a: u8,
        /// Number of the second database.
        b: u8,
    },
    /// Publishes a message to the subscribers of a channel. Changes no key.
    Publish {
        /// Kind of the channel.
        kind: TopicKind,
        /// Name of the channel.
        channel: Bytes,
        /// Message.
        message: Bytes,
    },
    /// Sets the dataset's write counter. A key that changes later takes its new version from this counter.
    ///
    /// [`Dataset::to_writes`](super::Dataset::to_writes) emits this write last.
    Count(u64),
}

/// Change to a key. A key of another type is replaced, a missing one is created, and a collection that becomes empty is
/// deleted.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Deletes the key.
    Delete,
    /// Sets the expiry time, in milliseconds since 1970; 0: never.
    Ends(u64),
    /// Copies value and expiry time of another key.
    CopyOf {
        /// Number of the other key's database.
        db: u8,
        /// Name of the other key.
        key: Bytes,
    },
    /// Sets the value to a string. The expiry time stays.
    Put(Bytes),
    /// Overwrites a string from an offset on. Zeros fill the gap if the string is shorter.
    Patch {
        /// Offset in bytes.
        at: u64,
        /// Bytes that are written.
        bytes: Bytes,
    },
    /// Sets fields of a hash.
    Fields(Vec<(Bytes, Bytes)>),
    /// Adds members to a set.
    Members(Vec<Bytes>),
    /// Sets scores of members of a sorted set. No score is NaN.
    Scores(Vec<(f64, Bytes)>),
    /// Deletes fields of a hash, or members of a set or a sorted set.
    Without(Vec<Bytes>),
    /// Replaces some elements of a list by new elements.
    Splice {
        /// Index of the first element that is replaced.
        at: u64,
        /// Number of elements that are removed.
        without: u64,
        /// Elements that are inserted.
        with: Vec<Bytes>,
    },
    /// Sets the version for `WATCH`.
    Changed(u64),
    /// Changes a stream.
    Stream(StreamChange),
}

mod kind {
    pub(super) const FLUSH: u8 = 0;
    pub(super) const SWAP: u8 = 1;
    pub(super) const COUNT: u8 = 2;
    pub(super) const DELETE: u8 = 3;
    pub(super) const ENDS: u8 = 4;
    pub(super) const COPY_OF: u8 = 5;
    pub(super) const PUT: u8 = 6;
    pub(super) const PATCH: u8 = 7;
    pub(super) const FIELDS: u8 = 8;
    pub(super) const MEMBERS: u8 = 9;
    pub(super) const SCORES: u8 = 10;
    pub(super) const WITHOUT: u8 = 11;
    pub(super) const SPLICE: u8 = 12;
    pub(super) const CHANGED: u8 = 13;
    pub(super) const STREAM: u8 = 14;
    // Further changes to keys continue from here.
    pub(super) const UPGRADE: u8 = 253;
    pub(super) const PUBLISH: u8 = 254;
    pub(super) const SPUBLISH: u8 = 255;
}

/// Number of databases.
pub const DATABASES: u8 = 16;
/// Number of the database that holds the libraries of functions. Clients cannot select it.
pub(super) const LIBRARIES: u8 = DATABASES;

impl Write {
    /// Switches the dataset to the [second format](super::upgrade).
    ///
    /// This write is represented as a `Count` with a value that the counter never reaches. A new enum variant would
    /// break programs that match exhaustively on `Write`.
    pub const UPGRADE: Self = Self::Count(u64::MAX);

    /// Appends the encoded write.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Key { db, key, change } => change.encode(*db, key, out),
            Self::Flush { db } => out.extend([kind::FLUSH, *db]),
            Self::Swap { a, b } => out.extend([kind::SWAP, *a, *b]),
            Self::Publish { kind, channel, message } => {
                out.push(if *kind == TopicKind::Shard { kind::SPUBLISH } else { kind::PUBLISH });
                put_bytes(out, channel);
                put_bytes(out, message);
            }
            &Self::UPGRADE => out.push(kind::UPGRADE),
            Self::Count(count) => {
                out.push(kind::COUNT);
                put_varint(out, *count);
            }
        }
    }

    /// Decodes a write from the start of some bytes, without copying keys and values.
    ///
    /// # Errors
    ///
    /// [`DecodeWriteError`]. The rest of the bytes cannot be decoded then.
    pub fn decode(from: &mut Bytes) -> Result<Self, DecodeWriteError> {
        let kind = from.try_get_u8().map_err(|_| DecodeWriteError::CutOff)?;
        match kind {
            kind::FLUSH => Ok(Self::Flush { db: read_database(from)? }),
            kind::SWAP => Ok(Self::Swap { a: read_database(from)?, b: read_database(from)? }),
            kind::COUNT => Ok(Self::Count(read_varint(from)?)),
            kind::UPGRADE => Ok(Self::UPGRADE),
            kind::PUBLISH | kind::SPUBLISH => Ok(Self::Publish {
                kind: if kind == kind::SPUBLISH { TopicKind::Shard } else { TopicKind::Channel },
                channel: read_bytes(from)?,
                message: read_bytes(from)?,
            }),
            _ => {
                let (db, key) = (read_database(from)?, read_bytes(from)?);
                Ok(Self::Key { db, key, change: Change::decode(kind, from)? })
            }
        }
    }
}

impl Change {
    const fn kind(&self) -> u8 {
        match self {
            Self::Delete => kind::DELETE,
            Self::Ends(_) => kind::ENDS,
            Self::CopyOf { .. } => kind::COPY_OF,
            Self::Put(_) => kind::PUT,
            Self::Patch { .. } => kind::PATCH,
            Self::Fields(_) => kind::FIELDS,
            Self::Members(_) => kind::MEMBERS,
            Self::Scores(_) => kind::SCORES,
            Self::Without(_) => kind::WITHOUT,
            Self::Splice { .. } => kind::SPLICE,
            Self::Changed(_) => kind::CHANGED,
            Self::Stream(_) => kind::STREAM,
        }
    }

    fn encode(&self, db: u8, key: &Bytes, out: &mut Vec<u8>) {
        out.extend([self.kind(), db]);
        put_bytes(out, key);
        match self {
            Self::Delete => {}
            Self::Ends(number) | Self::Changed(number) => put_varint(out, *number),
            Self::CopyOf { db, key } => {
                out.push(*db);
                put_bytes(out, key);
            }
            Self::Put(bytes) => put_bytes(out, bytes),
            Self::Patch { at, bytes } => {
                put_varint(out, *at);
                put_bytes(out, bytes);
            }
            Self::Fields(fields) => {
                put_varint(out, fields.len() as u64);
                for (name, value) in fields {
                    put_bytes(out, name);
                    put_bytes(out, value);
                }
            }
            Self::Scores(scores) => {
                put_varint(out, scores.len() as u64);
                for (score, member) in scores {
                    out.put_f64(*score);
                    put_bytes(out, member);
                }
            }
            Self::Members(all) | Self::Without(all) => put_list(out, all),
            Self::Splice { at, without, with } => {
                put_varint(out, *at);
                put_varint(out, *without);
                put_list(out, with);
            }
            Self::Stream(change) => change.encode(out),
        }
    }

    fn decode(kind: u8, from: &mut Bytes) -> Result<Self, DecodeWriteError> {
        Ok(match kind {
            kind::DELETE => Self::Delete,
            kind::ENDS => Self::Ends(read_varint(from)?),
            kind::COPY_OF => Self::CopyOf { db: read_database(from)?, key: read_bytes(from)? },
            kind::PUT => Self::Put(read_bytes(from)?),
            kind::PATCH => {
                let (at, bytes) = (read_varint(from)?, read_bytes(from)?);
                if at.saturating_add(bytes.len() as u64) > TEXT_LEN_MAX as u64 {
                    return Err(DecodeWriteError::TooLong);
                }
                Self::Patch { at, bytes }
            }
            kind::FIELDS => {
                Self::Fields(read_list(from, |from| Ok((read_bytes(from)?, read_bytes(from)?)))?)
            }
            kind::MEMBERS => Self::Members(read_list(from, read_bytes)?),
            kind::SCORES => {
                Self::Scores(read_list(from, |from| Ok((read_score(from)?, read_bytes(from)?)))?)
            }
            kind::WITHOUT => Self::Without(read_list(from, read_bytes)?),
            kind::SPLICE => Self::Splice {
                at: read_varint(from)?,
                without: read_varint(from)?,
                with: read_list(from, read_bytes)?,
            },
            kind::CHANGED => Self::Changed(read_varint(from)?),
            kind::STREAM => Self::Stream(StreamChange::decode(from)?),
            other => return Err(DecodeWriteError::Kind(other)),
        })
    }
}

fn read_database(from: &mut Bytes) -> Result<u8, DecodeWriteError> {
    let db = from.try_get_u8().map_err(|_| DecodeWriteError::CutOff)?;
    if db <= LIBRARIES { Ok(db) } else { Err(DecodeWriteError::Database(db)) }
}

fn read_score(from: &mut Bytes) -> Result<f64, DecodeWriteError> {
    let score = from.try_get_f64().map_err(|_| DecodeWriteError::CutOff)?;
    if score.is_nan() { Err(DecodeWriteError::Score) } else { Ok(score) }
}
