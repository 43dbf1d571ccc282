//! Persistent state of a server, and the writes that change it. To the disk, all values are plain bytes.

use std::collections::BTreeMap;

use crate::parcel::Parcel;

/// Content of a server's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// Single values.
    pub metadata: BTreeMap<MetadataKey, Vec<u8>>,
    /// Snapshot of the state, in parts of any length.
    pub snapshot: Vec<Vec<u8>>,
    /// Log entries by index.
    pub entries: BTreeMap<u64, Vec<u8>>,
}

/// Key of a single value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetadataKey {
    /// Version of the storage format. Programs refuse to open unknown versions.
    Format,
    /// Random ID of the server, drawn when the disk was empty.
    Server,
    /// ID of the cell to which the server belongs.
    Cell,
    /// Raft's hard state: term, vote and commit index.
    Vote,
    /// Reason why the log may lack entries that the server has acknowledged, as text. Empty or absent if it is
    /// complete.
    Loss,
}

/// Value of [`MetadataKey::Loss`] in a copied folder, which may be older than the original was.
pub const COPY: &str = "the folder is a copy, and may be older than what the server confirmed";

/// An atomic write to a disk. Writes are applied in order.
#[derive(Clone, Debug, Default)]
pub struct DiskWrite {
    /// Number that [`Cell::handle_saved`](crate::cell::Cell::handle_saved) receives once this write and all before it
    /// would survive a power failure.
    pub number: u64,
    /// Set if other servers rely on this write, as on a vote. Must be synced at once, however rarely the disk is synced
    /// otherwise.
    pub is_promise: bool,
    /// Set for a background write, which later writes may overtake: a snapshot of data that the disk already contains,
    /// together with the removal of the entries covered by the snapshot. A later snapshot supersedes an earlier one.
    pub may_wait: bool,
    /// Single values to replace.
    pub metadata: Vec<(MetadataKey, Vec<u8>)>,
    /// A new snapshot.
    pub snapshot: Option<Parcel>,
    /// Removes all entries from this index on.
    pub cut_from: Option<u64>,
    /// Removes all entries before this index.
    pub cut_before: Option<u64>,
    /// Entries to add after the removals.
    pub entries: Vec<(u64, Vec<u8>)>,
}

impl Saved {
    /// Applies a write.
    pub fn take(&mut self, save: &DiskWrite) {
        self.metadata.extend(save.metadata.iter().cloned());
        if let Some(snapshot) = &save.snapshot {
            self.snapshot = vec![snapshot.to_vec()];
        }
        if let Some(from) = save.cut_from {
            self.entries.split_off(&from);
        }
        if let Some(before) = save.cut_before {
            self.entries = self.entries.split_off(&before);
        }
        self.entries.extend(save.entries.iter().cloned());
    }
}
