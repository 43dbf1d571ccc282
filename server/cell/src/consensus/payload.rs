//! Keeps the payload of a snapshot (the cell's state) outside the `raft` crate.
//!
//! `raft` expects a snapshot's data as bytes, but encoding the state up front would double its memory use. `raft` never
//! reads those bytes, so we give it a small handle that refers to a payload in a table. The payload is freed when the
//! last copy of the handle is dropped.

use core::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;

/// Content of a snapshot, shared by all copies.
pub(crate) type SnapshotPayload = Arc<dyn Any + Send + Sync>;

/// Payloads of a server's snapshots.
#[derive(Clone, Debug, Default)]
pub(super) struct PayloadTable {
    last: u64,
    payloads: BTreeMap<u64, Weak<dyn Any + Send + Sync>>,
}

/// The owner of the bytes in a snapshot's `data` field. It keeps the payload alive while those bytes exist.
struct PayloadHandle {
    number: [u8; 8],
    _payload: SnapshotPayload,
}

impl AsRef<[u8]> for PayloadHandle {
    fn as_ref(&self) -> &[u8] {
        &self.number
    }
}

impl PayloadTable {
    /// Adds a payload, and returns the handle to put in the snapshot's `data` field.
    pub(super) fn put(&mut self, payload: SnapshotPayload) -> Bytes {
        self.payloads.retain(|_, payload| payload.strong_count() > 0);
        self.last += 1;
        self.payloads.insert(self.last, Arc::downgrade(&payload));
        Bytes::from_owner(PayloadHandle { number: self.last.to_be_bytes(), _payload: payload })
    }

    /// Returns the payload with this reference, if the table contains it.
    pub(super) fn get(&self, bytes: &[u8]) -> Option<SnapshotPayload> {
        let number = u64::from_be_bytes(bytes.try_into().ok()?);
        self.payloads.get(&number)?.upgrade()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_freed_with_the_last_copy_of_its_bytes() {
        let mut table = PayloadTable::default();
        let bytes = table.put(Arc::new("state"));
        let copy = bytes.clone();
        drop(bytes);
        assert_eq!(table.get(&copy).unwrap().downcast_ref(), Some(&"state"));
        drop(copy.clone());
        let number = copy.to_vec();
        drop(copy);
        assert!(table.get(&number).is_none() && table.get(b"").is_none());
        drop(table.put(Arc::new(1)));
        assert_eq!(table.payloads.len(), 1, "the first one is forgotten");
    }
}
