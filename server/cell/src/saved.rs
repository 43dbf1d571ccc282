//! The persistent state of a server, and the writes that change it. At this layer, all values are opaque bytes.

use std::collections::BTreeMap;

use crate::parcel::Parcel;

/// Message of a server whose next start would not find its open database or journal. `kv-demo doctor` recognises the words
/// "been deleted or replaced".
pub(crate) const FILES_DELETED: &str = "this server's files have been deleted or replaced, or a move or a mount hides them, so it \
    refuses writes: put the files back, or before you stop the server, save the cell with `kv-demo cell backup FILE` at its \
    leader, or here with `--stale`";

/// Content of a server's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// Small values that are stored next to the log, such as the server's ID and its vote.
    pub metadata: BTreeMap<MetadataKey, Vec<u8>>,
    /// Snapshot of the state, in parts of any length.
    pub snapshot: Vec<Vec<u8>>,
    /// Log entries by index.
    pub entries: BTreeMap<u64, Vec<u8>>,
}

/// The key of a metadata value.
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

/// The value of [`MetadataKey::Loss`] if the data directory is a copy, and may therefore be out of date.
pub const COPY: &str = "the folder is a copy, and may be older than what the server confirmed";

/// An atomic write to a disk. Writes are applied in order.
#[derive(Clone, Debug, Default)]
pub struct DiskWrite {
    /// Sequence number of the write. Pass it to [`Cell::handle_saved`](crate::cell::Cell::handle_saved) once this write
    /// and all earlier writes are stored.
    pub number: u64,
    /// Set if Raft's safety depends on this write, as with a vote. Such a write must be synced before it is reported as
    /// saved, whatever the fsync policy.
    pub is_promise: bool,
    /// Set for a background write, which later writes may overtake.
    ///
    /// Such a write only compacts the log: it stores a snapshot and removes the entries that the snapshot covers. A
    /// later snapshot supersedes it.
    pub may_wait: bool,
    /// Metadata values to replace.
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
