//! A whole store as bytes: its items with their versions, its tombstones, its version vector and its floor.
//!
//! A restored store is in the position of a node that was cut off since the snapshot. For example, A saves a snapshot
//! with the key `k`. B deletes `k`, and later collects the tombstone, which raises B's floor. When A restores the
//! snapshot, its vector is below that floor, so A fetches the list of current writes and drops `k`. B never takes `k`
//! from A, because B's vector shows that it has had that write.
//!
//! ```text
//! snapshot:  "RMSS" | version 1 | label | vector and floor | record... | checksum
//! ```
//!
//! The label, the vector and each record have a varint for their length in front. Vector and records are encoded as
//! [for a disk](crate::saved). The checksum is the SipHash-1-3 of all earlier bytes with a key of zeros, big-endian.

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};
use siphasher::sip::SipHasher13;
use thiserror::Error;

use crate::log::CellId;
use crate::origin::Origin;
use crate::saved;
use crate::store::{Limits, Store};
use crate::wire::{self, RecordEncoder, WireError};

const MAGIC: &[u8] = b"RMSS";
const VERSION: u8 = 1;

/// Reason why bytes cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The bytes do not begin as a snapshot does.
    #[error("the bytes are not a snapshot: pass exactly what `snapshot` returned")]
    NotASnapshot,
    /// A later release wrote the snapshot.
    #[error("the snapshot has format {0}, and this release reads format {VERSION}: upgrade")]
    Version(u8),
    /// The checksum or the content is wrong.
    #[error("the snapshot is damaged or cut off: restore another one, or start without")]
    Damaged,
    /// The snapshot has this other label.
    #[error("the snapshot was taken of {0:?}: restore it under that name")]
    Label(String),
}

impl From<Malformed> for SnapshotError {
    fn from(_: Malformed) -> Self {
        Self::Damaged
    }
}

impl From<WireError> for SnapshotError {
    fn from(_: WireError) -> Self {
        Self::Damaged
    }
}

fn checksum(bytes: &[u8]) -> [u8; 8] {
    SipHasher13::new().hash(bytes).to_be_bytes()
}

/// Encodes a store. The label names the data, because the versions of unrelated stores must never mix.
#[must_use]
pub fn encode(store: &Store, label: &str) -> Vec<u8> {
    let mut out = [MAGIC, &[VERSION]].concat();
    out.put_bytes(label.as_bytes());
    out.put_bytes(&store.known());
    let mut record = RecordEncoder::default();
    for id in (0..store.table.capacity()).map(CellId) {
        if let Some((key, item)) = store.table.key(id).zip(store.table.item(id)) {
            record.clear();
            record.add(key, &item);
            out.put_bytes(&wire::encode_news(&record, &store.origins));
        }
    }
    out.extend(checksum(&out));
    out
}

/// Restores a store from a snapshot with this label. The generation of `own` is raised above that of the snapshot's
/// writer, which may have used further numbers for its writes after the snapshot.
///
/// # Errors
///
/// [`SnapshotError`].
pub fn decode(
    snapshot: &[u8],
    label: &str,
    mut own: Origin,
    limits: Limits,
    hash_key: [u8; 16],
) -> Result<Store, SnapshotError> {
    match snapshot.strip_prefix(MAGIC).ok_or(SnapshotError::NotASnapshot)? {
        [version, ..] if *version != VERSION => return Err(SnapshotError::Version(*version)),
        _ => {}
    }
    let checked = snapshot.split_last_chunk().filter(|(content, sum)| checksum(content) == **sum);
    let body = checked.and_then(|(content, _)| content.get(MAGIC.len() + 1..));
    let mut reader = Reader::new(body.ok_or(SnapshotError::Damaged)?);
    let found = reader.text(usize::MAX, "label")?;
    if found != label {
        return Err(SnapshotError::Label(found.to_owned()));
    }
    let known = reader.owned(usize::MAX, "vector")?;
    own.generation = own.generation.max(saved::writer(&known)?.generation.saturating_add(1));
    let mut records: Vec<Bytes> = Vec::new();
    while !reader.is_empty() {
        records.push(reader.owned(usize::MAX, "record")?);
    }
    Ok(Store::restore(&known, records, own, limits, hash_key)?)
}
