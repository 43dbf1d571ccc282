//! Conversion between a server's persistent state and the bytes on its disk.
//!
//! `open` decodes what the disk holds at startup. Most other functions build a `DiskWrite` for the caller to carry out.

use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use rumormill::codec::Malformed;

use super::membership::{JoinedCell, Membership};
use crate::consensus::{self, Log, LossKind, ServerId, SnapshotPayload};
use crate::disk;
use crate::form::{Form, from_bytes, to_bytes};
use crate::parcel::{LongReader, Parcel};
use crate::saved::{COPY, DiskWrite, MetadataKey, Saved};
use crate::state::State;

/// Version of the encoding. Changes whenever older programs would misread the data.
const VERSION: u8 = 1;
/// Maximum size in bytes of an encoded state.
const STATE_MAX: usize = 3 << 30;

/// The data of a snapshot: the members and the state after a given log entry.
#[derive(Debug, Default)]
pub(super) struct SnapshotContent {
    pub(super) membership: Membership,
    pub(super) state: Arc<State>,
}

/// Decoded content of a disk.
pub(super) struct StoredCell {
    pub(super) joined: Option<JoinedCell>,
    pub(super) log: Log,
    /// Payload of the newest snapshot.
    pub(super) payload: Option<SnapshotPayload>,
    /// Size in bytes of the entries that are still on disk although the snapshot covers them.
    pub(super) covered_bytes: usize,
}

/// Decodes the content of a disk.
///
/// # Errors
///
/// Returns an error if a part is damaged, or the parts are inconsistent.
pub(super) fn open(saved: Saved) -> Result<StoredCell, Malformed> {
    let value_of = |key| saved.metadata.get(&key).map(Vec::as_slice);
    let joined = value_of(MetadataKey::Cell).map_or(Ok(None), |bytes| from_bytes(bytes, "cell"))?;
    let hard_state = value_of(MetadataKey::Vote).map_or_else(|| Ok(HardState::default()), read)?;
    let (snapshot, payload) = read_snapshot(saved.snapshot)?;
    let mut entries = Vec::with_capacity(saved.entries.len());
    for (index, bytes) in saved.entries {
        let entry: Entry = from_bytes(&bytes, "entry")?;
        if entry.index != index {
            return Err(Malformed("log: wrong index of an entry"));
        }
        entries.push(entry);
    }
    let covered = entries.iter().filter(|entry| entry.index <= snapshot.get_metadata().index);
    let covered_bytes = covered.map(consensus::size).sum();
    let mut log = Log::open(snapshot, payload.clone(), entries, hard_state).map_err(Malformed)?;
    log.set_loss(match value_of(MetadataKey::Loss) {
        None | Some([]) => None,
        Some(reason) if reason != COPY.as_bytes() => Some(LossKind::Damage),
        // Ignore a copied disk if there is only one voter, because no other server could restore its log.
        Some(_) => (log.conf_state().voters.len() > 1).then_some(LossKind::Copy),
    });
    Ok(StoredCell { joined, log, payload, covered_bytes })
}

/// Returns a write that records which cell the server has joined.
pub(super) fn joined_cell(joined: Option<JoinedCell>) -> DiskWrite {
    let metadata = vec![(MetadataKey::Cell, to_bytes(&joined))];
    DiskWrite { is_promise: true, metadata, ..DiskWrite::default() }
}

/// Returns a write with the changes to Raft's log and hard state.
pub(super) fn raft(save: &consensus::Save) -> DiskWrite {
    // Membership changes are always synced. A server that forgot new voters could commit entries without them.
    let changes_servers =
        save.entries.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal);
    let mut all =
        DiskWrite { is_promise: save.is_promise || changes_servers, ..DiskWrite::default() };
    if let Some((snapshot, payload)) = &save.snapshot {
        all.snapshot = Some(append_payload(write(snapshot), Some(payload)));
        all.cut_from = Some(0);
    }
    if let Some(first) = save.entries.first() {
        all.cut_from = all.cut_from.or(Some(first.index));
    }
    all.metadata.push((MetadataKey::Vote, write(&save.hard_state)));
    all.entries = save.entries.iter().map(|entry| (entry.index, entry_bytes(entry))).collect();
    all
}

/// Returns a write that sets the file format for a log level, so that older programs refuse to open the files.
pub(super) fn level(level: usize) -> DiskWrite {
    DiskWrite { metadata: vec![(MetadataKey::Format, disk::format(level))], ..DiskWrite::default() }
}

/// Encodes an entry without spare capacity, because many entries may queue up for a slow disk.
fn entry_bytes(entry: &Entry) -> Vec<u8> {
    let mut out = Vec::with_capacity(consensus::size(entry));
    Entry::write(entry, &mut out);
    out
}

/// Returns a write that records why acknowledged entries are missing. An empty `reason` clears the record.
pub(super) fn loss(reason: &str) -> DiskWrite {
    DiskWrite {
        is_promise: true,
        metadata: vec![(MetadataKey::Loss, reason.into())],
        ..DiskWrite::default()
    }
}

/// Returns a write that persists the hard state, so that its commit index survives a restart.
pub(super) fn hard_state(hard_state: &HardState) -> DiskWrite {
    DiskWrite {
        is_promise: true,
        metadata: vec![(MetadataKey::Vote, write(hard_state))],
        ..DiskWrite::default()
    }
}

/// Returns a background write that stores a snapshot, and then deletes the entries before `keep_from`.
pub(super) fn snapshot(
    snapshot: &Snapshot,
    payload: &SnapshotPayload,
    keep_from: u64,
) -> DiskWrite {
    let cut_before = Some(keep_from);
    let snapshot = Some(append_payload(write(snapshot), Some(payload)));
    DiskWrite { may_wait: true, snapshot, cut_before, ..DiskWrite::default() }
}

/// Creates the log of a new cell.
pub(super) fn bootstrap(
    joined: JoinedCell,
    members: &[ServerId],
    membership: &Membership,
    state: &State,
) -> (DiskWrite, Log) {
    let peers = ConfState {
        voters: members.iter().map(|server| server.0).collect(),
        ..ConfState::default()
    };
    // The index is greater than 1 only after disaster recovery, when the state comes from a lost cell.
    let index = state.applied().max(1);
    let (snapshot, payload) =
        (consensus::snapshot(index, 1, peers), new_payload(membership, state));
    let hard_state = HardState { term: 1, commit: index, ..HardState::default() };
    let save = consensus::Save {
        snapshot: Some((snapshot.clone(), SnapshotPayload::clone(&payload))),
        hard_state: hard_state.clone(),
        is_promise: true,
        ..consensus::Save::default()
    };
    let mut save = raft(&save);
    save.metadata
        .extend([(MetadataKey::Cell, to_bytes(&Some(joined))), (MetadataKey::Loss, Vec::new())]);
    let log = Log::open(snapshot, Some(payload), Vec::new(), hard_state);
    let log = log.expect("a log of one snapshot has no gaps");
    (save, log)
}

/// Captures members and state as they are now.
pub(super) fn new_payload(membership: &Membership, state: &State) -> SnapshotPayload {
    Arc::new(SnapshotContent { membership: membership.clone(), state: Arc::new(state.clone()) })
}

/// Marks all entries of a disk as committed.
pub(super) fn commit_all_entries(saved: &mut Saved) -> Result<(), Malformed> {
    if let (Some(bytes), Some((&last, _))) =
        (saved.metadata.get_mut(&MetadataKey::Vote), saved.entries.last_key_value())
    {
        let hard_state: HardState = read(bytes)?;
        *bytes = write(&HardState { commit: hard_state.commit.max(last), ..hard_state });
    }
    Ok(())
}

/// Returns the members and the state of a snapshot.
pub(super) fn unpack_payload(payload: &SnapshotPayload) -> (Membership, State) {
    let content = payload.downcast_ref::<SnapshotContent>();
    content
        .map(|SnapshotContent { membership, state }| (membership.clone(), State::clone(state)))
        .unwrap_or_default()
}

/// Appends the encoded payload to `head`.
pub(super) fn append_payload(head: Vec<u8>, payload: Option<&SnapshotPayload>) -> Parcel {
    let content = payload.and_then(|payload| payload.downcast_ref());
    let Some(SnapshotContent { membership, state }) = content else { return head.into() };
    let mut before = vec![VERSION];
    membership.encode(&mut before);
    Parcel::with_state(head, before, Arc::clone(state))
}

/// Decodes a payload written by [`append_payload`].
///
/// # Errors
///
/// Returns an error if the bytes are damaged, or written by a newer program.
pub(super) fn read_payload(reader: &mut LongReader) -> Result<SnapshotPayload, Malformed> {
    if reader.count(STATE_MAX, "snapshot")? != reader.len() {
        return Err(Malformed("snapshot"));
    }
    read_version(reader)?;
    let membership = reader.next(|reader, _| Membership::decode(reader), "servers")?;
    Ok(Arc::new(SnapshotContent { membership, state: Arc::new(State::read_whole(reader)?) }))
}

/// Decodes the snapshot of a disk with its payload.
fn read_snapshot(parts: Vec<Vec<u8>>) -> Result<(Snapshot, Option<SnapshotPayload>), Malformed> {
    if parts.is_empty() {
        return Ok((Snapshot::default(), None));
    }
    let reader = &mut LongReader::from(parts);
    read_version(reader)?;
    let snapshot = reader.form("snapshot")?;
    Ok((snapshot, Some(read_payload(reader)?)))
}

fn read_version(reader: &mut LongReader) -> Result<(), Malformed> {
    strip_version(&[reader.u8("version")?]).map(|_| ())
}

fn strip_version(bytes: &[u8]) -> Result<&[u8], Malformed> {
    match bytes {
        [VERSION, rest @ ..] => Ok(rest),
        _ => Err(Malformed("version: written by a newer program")),
    }
}

fn write<T: Form>(value: &T) -> Vec<u8> {
    let mut out = vec![VERSION];
    T::write(value, &mut out);
    out
}

fn read<T: Form>(bytes: &[u8]) -> Result<T, Malformed> {
    from_bytes(strip_version(bytes)?, "metadata")
}
