//! Serializes a whole store to bytes, and restores it.
//!
//! A snapshot contains the items, the tombstones, the version vector and the *floor*, which is the vector up to which
//! tombstones have been collected.
//!
//! A restored store behaves like a node that has been partitioned since the snapshot. For example, A saves a snapshot
//! with the key `k`. B deletes `k` and later collects the tombstone, which raises B's floor. When A restores the
//! snapshot, its vector is below that floor. So A fetches the list of the writes that B still holds, and drops `k`. B
//! never accepts `k` from A, because B's vector shows that B has already seen that write.
//!
//! ```text
//! snapshot:  "RMSS" | version | label | vector and floor | record... | checksum
//! ```
//!
//! Since version 2, the first record may be the ledger of retired writers. Since version 3, records have an age. Since
//! version 4, the vector lists the writes beyond gaps, and a changed expiry comes with the expiry that it has replaced.
//!
//! The label, the vector and each record are prefixed with their length as a varint. The vector and the records have
//! the [disk encoding](crate::saved). The checksum is the big-endian SipHash-1-3 of all earlier bytes, with an all-zero
//! key.

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};
use siphasher::sip::SipHasher13;
use thiserror::Error;

use crate::log::RowId;
use crate::origin::Origin;
use crate::saved;
use crate::store::{Limits, Store};
use crate::wire::{RecordEncoder, WireError};

const MAGIC: &[u8] = b"RMSS";
const VERSION: u8 = 4;

/// Reason why bytes cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The bytes do not start with the magic number of a snapshot.
    #[error("the bytes are not a snapshot: pass exactly what `snapshot` returned")]
    NotASnapshot,
    /// A later release wrote the snapshot.
    #[error("the snapshot has format {0}, and this release reads formats up to {VERSION}: upgrade")]
    Version(u8),
    /// The checksum or the content is wrong.
    #[error("the snapshot is damaged or cut off: restore another one, or start without")]
    Damaged,
    /// The snapshot's label, given here, is not the expected one.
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

/// Encodes a store. The label identifies the data set, so that the snapshot cannot be restored into an unrelated one.
#[must_use]
pub fn encode(store: &Store, label: &str) -> Vec<u8> {
    let mut out = [MAGIC, &[VERSION]].concat();
    out.put_bytes(label.as_bytes());
    out.put_bytes(&store.known());
    if !store.origins.ledger.is_empty() {
        out.put_bytes(&store.ledger_record());
    }
    let (mut record, mut scratch) = (Vec::new(), RecordEncoder::default());
    for id in (0..store.table.capacity()).map(RowId) {
        record.clear();
        if store.append_record(&mut record, &mut scratch, id).is_some() {
            out.put_bytes(&record);
        }
    }
    out.extend(checksum(&out));
    out
}

/// Restores a store from a snapshot, which must have the given label.
///
/// The generation of `own` is raised above that of the snapshot's writer. That writer may have kept writing after the
/// snapshot, and its sequence numbers must not be reused.
///
/// # Errors
///
/// Returns [`SnapshotError`] if the bytes are not an intact snapshot of a known version with this label.
pub fn decode(
    snapshot: &[u8],
    label: &str,
    mut own: Origin,
    limits: Limits,
    hash_key: [u8; 16],
) -> Result<Store, SnapshotError> {
    match snapshot.strip_prefix(MAGIC).ok_or(SnapshotError::NotASnapshot)? {
        [] | [1..=VERSION, ..] => {}
        [version, ..] => return Err(SnapshotError::Version(*version)),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Now, SetOptions};

    /// Snapshot of `bob`, which has retired `ada` after that writer had set the key `kept`.
    const SNAPSHOT_2: &[u8] = b"RMSS\x02\x05flags-\x02\x04\x03bob\x80\x80\x80\xc0\xd6\xfc\xf3\xc5\x01\x01\x03bob\x02\x00\x00\x01retired!\
        \xfb\xc6\xa9\xb0\x81\x9c\x87\x97\x01\x01\x01\x00\x00\"\x02\x0b\x03bob\x00\x00\x00\x00\x00\x00\x00\x00\
        \xfb\xc6\xa9\xb0\x81\x9c\x87\x97\x01\x01f\x7f\xdd\xa7kqi\x90\x01\x01\x1d\x02\x01\x01\x03ada\x01\x01\x03\
        \x04kept\x01\x8b\xcf\xe5h\x00\x00\x00\x00\x01\x00\x00\x011\xe4\x17nX/r\x84\xc6";

    #[test]
    fn a_snapshot_of_format_2_is_restored_with_its_ledger() {
        let origin = |name: &[u8]| Origin { name: name.into(), generation: 1 };
        let mut ada = Store::new(origin(b"ada"), Limits::default(), [1; 16]);
        let now = Now { wall_ms: 1_700_000_000_000, steady_ms: 0 };
        ada.set(now, b"kept", b"1", SetOptions::default()).unwrap();
        let store =
            decode(SNAPSHOT_2, "flags", origin(b"bob"), Limits::default(), [1; 16]).unwrap();
        assert_eq!((store.digest(), store.vector()), (ada.digest(), ada.vector()));
        assert_eq!(store.retired_writers(), 1);
    }
}
