//! The thread that writes a server's files.
//!
//! A write normally goes to the journal, and later moves to the database together with other writes. After each of
//! these steps, the thread records the new position in the watermark file, which reveals lost writes at the next start.
//!
//! While the disk is full, writes that do not fit into the journal wait in memory and are retried. Any other error
//! stops the thread, and the server exits. That includes a failed sync, even for lack of space, because it is then
//! unknown which earlier writes have reached the disk.
//!
//! While the database or the journal is not at its path, no write is reported as safe. The server keeps running, because
//! the files may come back, and because its state may be the last copy, of which an operator can still take a backup.
//!
//! A file that another process has overwritten stops the thread. That process may be a second server with the same identity,
//! on a network share without locks. If this server went on, it would renew sessions that the other server lets expire.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kv_common::storage::{self, StorageError, WatchedFile};
use kv_common::watermark::{Position, Watermark};
use redb::{Database, ReadableDatabase as _, ReadableTable as _};
use rumormill::Instant;
use rumormill_net::{Clock, entropy};

use super::journal::{self, Journal, Room};
use super::observer::SyncObserver;
use super::snapshot::{BackgroundSnapshot, SnapshotWriter, drop_old_parts, drop_unused_parts};
use super::{
    FACTS, FORMAT_KEY, Files, Fsync, LOG, MARK_KEY, STAMP_KEY, SYNC_AFTER, Stamp, created_at,
    database_key, format,
};
use crate::form::{from_bytes, to_bytes};
use crate::saved::{DiskWrite, FILES_DELETED, MetadataKey};

/// Interval between syncs of the watermark, as a multiple of the duration of the previous sync.
///
/// The watermark thus takes about 1 % of the disk's time. On most disks the interval is some tens of milliseconds. It
/// never exceeds `SYNC_AFTER`.
const WATERMARK_PAUSE: u32 = 100;
/// Interval of write attempts while the disk is full.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval at which an idle thread checks whether its files are still its own.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Free space in bytes that is needed before a write is retried. The database grows by more than the data written.
const ROOM_MIN: u64 = 4 << 20;
/// Maximum size in bytes of entries that wait for a sync with [`Fsync::Everysec`].
const UNSYNCED_MAX: usize = 8 << 20;
/// Free space in bytes below which even [`Fsync::Everysec`] syncs before it acknowledges. Otherwise an acknowledged
/// write might later not fit on the disk.
const ROOM_TO_WAIT: u64 = 64 << 20;
/// Maximum size in bytes of the data in a database that is compacted while the server runs.
///
/// Compaction blocks all writes, so a larger database is compacted only at startup. The limit is also below the size of
/// a growing cell's first snapshot, where compaction would be wasted.
const COMPACTED_MAX: usize = 8 << 20;
/// Minimum interval between compactions, so that a busy server does not shrink and grow its file at every snapshot.
const COMPACTION_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct Writer<F> {
    /// `None` after a failed write, until the database is opened again.
    database: Option<Database>,
    path: PathBuf,
    journal: Journal,
    watermark: Watermark,
    /// Position of database and journal, as recorded in the watermark.
    position: Position,
    /// Creation time of the database file when it was last known to be complete. Used to detect a copied file.
    created_at: u64,
    /// Format version in the database.
    format: Vec<u8>,
    /// Writes that are not in the database yet. The journal has the first `in_journal` of them.
    pending: Vec<DiskWrite>,
    in_journal: usize,
    /// Size in bytes of the entries in `pending`.
    pending_len: usize,
    /// Set while the disk is full. Shared with other threads.
    is_full: Arc<AtomicBool>,
    /// The file below the database.
    file: WatchedFile,
    /// Set while the database or the journal is not at its path. Shared with other threads.
    is_deleted: Arc<AtomicBool>,
    fsync: Fsync,
    on_saved: F,
    observer: SyncObserver,
    /// Number of the last write that has not been reported as safe.
    last_unreported: Option<u64>,
    /// Number of the last write that is stored, but is reported only when the files are back at their paths.
    last_withheld: Option<u64>,
    clock: Clock,
    /// Time of the next sync, or of the next attempt on a full disk.
    sync_at: Option<Instant>,
    /// Time of the next sync of the watermark.
    watermark_sync_at: Option<Instant>,
    /// Duration of the last sync of the watermark.
    watermark_sync_time: Duration,
    /// Background snapshot in progress.
    background: Option<BackgroundSnapshot>,
    /// Newer background snapshot that waits for the current one.
    next_background: Option<DiskWrite>,
    /// Earliest time of the next compaction.
    may_compact_at: Instant,
}

impl<F: Fn(Result<u64, String>)> Writer<F> {
    /// Creates a writer for open files. The journal has all `pending` writes.
    pub(super) fn new(files: Files, pending: Vec<DiskWrite>, fsync: Fsync, on_saved: F) -> Self {
        let Files { database, path, journal, watermark, position, created_at, format, file } =
            files;
        Self {
            database: Some(database),
            path,
            journal,
            watermark,
            position,
            created_at,
            format,
            in_journal: pending.len(),
            pending_len: 0,
            pending,
            is_full: Arc::default(),
            file,
            is_deleted: Arc::default(),
            fsync,
            on_saved,
            observer: SyncObserver::default(),
            last_unreported: None,
            last_withheld: None,
            clock: Clock::start(),
            sync_at: None,
            watermark_sync_at: None,
            watermark_sync_time: Duration::ZERO,
            background: None,
            next_background: None,
            may_compact_at: Instant::ZERO,
        }
    }

    /// Shared flag that is set while the disk is full.
    pub(super) fn is_full(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_full)
    }

    /// Shared flag that is set while the files are not at their paths.
    pub(super) fn is_deleted(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_deleted)
    }

    /// Shared receiver of the durations of syncs.
    pub(super) fn observer(&self) -> SyncObserver {
        self.observer.clone()
    }

    pub(super) fn run(mut self, work: &Receiver<DiskWrite>) {
        if let Err(error) = self.work(work) {
            if self.journal.file().is_overwritten() {
                // The journal's records are still in memory. The database takes them, unless it was overwritten too.
                let _ = self.catch_up();
            }
            let folder = self.path.parent().unwrap_or(&self.path);
            (self.on_saved)(Err(format!("{}: {error}", folder.display())));
        }
    }

    fn work(&mut self, work: &Receiver<DiskWrite>) -> Result<(), redb::Error> {
        loop {
            let next_sync = [self.sync_at, self.watermark_sync_at].into_iter().flatten().min();
            let has_snapshot = self.background.is_some() || self.next_background.is_some();
            let first = match next_sync {
                _ if has_snapshot => work.recv_timeout(Duration::ZERO),
                None => work.recv_timeout(FILE_CHECK_INTERVAL),
                Some(at) => work.recv_timeout(at.saturating_since(self.clock.now())),
            };
            if first.is_err() {
                self.check_files()?;
            }
            let is_last = matches!(first, Err(RecvTimeoutError::Disconnected));
            let saves = first.into_iter().chain(work.try_iter());
            let saves: Vec<_> = saves.filter_map(|save| self.defer_snapshot(save)).collect();
            let logged = entries_len(&saves);
            let stored = self.store(saves, is_last).and_then(|()| self.advance_background(logged));
            self.tolerate_full_disk(stored)?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Stores `saves`, and any earlier writes whose sync is due. Then reports them through `on_saved`.
    fn store(&mut self, saves: Vec<DiskWrite>, is_last: bool) -> Result<(), redb::Error> {
        let now = self.clock.now();
        let is_due = is_last || self.sync_at.is_some_and(|at| at <= now);
        if is_due || !saves.is_empty() {
            self.last_unreported = saves.last().map(|save| save.number).or(self.last_unreported);
            let waits = self.can_wait(&saves);
            self.pending_len += entries_len(&saves);
            self.pending.extend(saves);
            if is_due || !waits && !self.add_to_journal(Room::Normal)? {
                self.catch_up()?;
                self.sync_at = None;
            } else if waits {
                self.sync_at = self.sync_at.or(Some(now + SYNC_AFTER));
            }
            // Report only in this branch, after a successful write. The thread also wakes up for the watermark and for
            // snapshots, and at those times writes that a full disk refused may still be only in memory.
            if let Some(last) = self.last_unreported.take() {
                self.report_saved(last)?;
            }
        }
        if self.watermark_sync_at.is_some_and(|at| is_last || at <= now) {
            let began = self.clock.now();
            self.watermark_sync_at = None;
            self.watermark.sync()?;
            self.watermark_sync_time = self.clock.now().saturating_since(began);
        }
        Ok(())
    }

    /// Reports that the writes up to `number` are safe, as soon as a restart would find them.
    fn report_saved(&mut self, number: u64) -> io::Result<()> {
        self.last_withheld = self.last_withheld.max(Some(number));
        self.check_files()
    }

    /// Checks that the database and the journal are at their paths, and logs each change of that. If they are, reports the
    /// withheld writes.
    ///
    /// # Errors
    ///
    /// One of the files has been overwritten, or cannot be read.
    fn check_files(&mut self) -> io::Result<()> {
        let files = [&self.file, self.journal.file()];
        files.into_iter().try_for_each(WatchedFile::check_content)?;
        let is_deleted = files.into_iter().any(WatchedFile::is_missing);
        let path = self.path.display();
        match (self.is_deleted.swap(is_deleted, Ordering::Relaxed), is_deleted) {
            (false, true) => tracing::error!("{path}: {FILES_DELETED}"),
            (true, false) => {
                tracing::info!("{path}: the files are back, so writes are accepted again");
            }
            _ => {}
        }
        if let Some(number) = self.last_withheld.take_if(|_| !is_deleted) {
            (self.on_saved)(Ok(number));
        }
        Ok(())
    }

    /// Returns whether writes may be acknowledged before they are on disk.
    fn can_wait(&self, saves: &[DiskWrite]) -> bool {
        self.fsync == Fsync::Everysec
            && !self.is_full.load(Ordering::Relaxed)
            && !saves.iter().any(|save| save.is_promise || save.snapshot.is_some())
            && self.pending_len + entries_len(saves) <= UNSYNCED_MAX
            && storage::free_space(&self.path).is_none_or(|room| room >= ROOM_TO_WAIT)
    }

    /// Adds new writes to the journal. Returns `false` if they must go to the database.
    fn add_to_journal(&mut self, room: Room) -> Result<bool, redb::Error> {
        let new = &self.pending[self.in_journal..];
        if !new.is_empty() {
            // A second server changes the database first. Our record would then destroy one of that server's records.
            self.file.check_content()?;
            let began = self.clock.now();
            if !self.journal.add(new, room)? {
                return Ok(false);
            }
            self.observer.report(self.clock.now().saturating_since(began));
        }
        self.in_journal = self.pending.len();
        self.position.records = self.journal.records();
        self.write_watermark(self.clock.now())?;
        Ok(true)
    }

    /// Records the position in the watermark, and schedules its next sync.
    fn write_watermark(&mut self, now: Instant) -> io::Result<()> {
        self.watermark_sync_at
            .get_or_insert(now + SYNC_AFTER.min(self.watermark_sync_time * WATERMARK_PAUSE));
        self.watermark.write(self.position)
    }

    /// Writes the next part of a background snapshot.
    fn advance_background(&mut self, logged: usize) -> Result<(), redb::Error> {
        if self.background.is_none()
            && let Some(save) = self.next_background.take()
        {
            if !self.pending.is_empty() {
                // The snapshot replaces some of the pending entries.
                self.catch_up()?;
            }
            self.background = Some(BackgroundSnapshot::new(save));
        }
        if let (Some(background), Some(database)) = (&mut self.background, &self.database) {
            self.file.check_content()?;
            match background.advance(database, logged, &self.observer) {
                Ok(None) => {}
                Ok(Some(number)) => {
                    let data_len = background.data_len();
                    self.background = None;
                    self.report_saved(number)?;
                    let now = self.clock.now();
                    if data_len <= COMPACTED_MAX
                        && self.next_background.is_none()
                        && self.may_compact_at <= now
                        && self.shrink(data_len)?
                    {
                        self.may_compact_at = now + COMPACTION_PAUSE;
                    }
                }
                Err(error) => {
                    // Nothing is lost: the log still has the entries that the snapshot was to replace.
                    (self.database, self.background) = (None, None);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Compacts the database if the file is much larger than its `data_len` bytes of data. Returns whether it did.
    ///
    /// Do not call this during a background snapshot, because the parts written so far would be removed.
    pub(super) fn shrink(&mut self, data_len: usize) -> Result<bool, redb::Error> {
        let is_oversized = storage::is_oversized(&self.path, data_len);
        let Some(mut database) = self.database.take_if(|_| is_oversized) else { return Ok(false) };
        drop_unused_parts(&database)?;
        storage::compact(&mut database, &self.path)?;
        self.database = Some(database);
        Ok(true)
    }

    /// Schedules another attempt if the disk is full. Returns all other errors.
    pub(super) fn tolerate_full_disk(
        &mut self,
        stored: Result<(), redb::Error>,
    ) -> Result<(), redb::Error> {
        let Err(error) = stored else { return Ok(()) };
        if !is_full(&error) {
            return Err(error);
        }
        if !self.is_full.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "{}: the disk is full, so this server rejects writes until there is free space",
                self.path.display()
            );
        }
        if self.database.is_none() {
            self.reopen()?;
        }
        // Use the journal's reserve, because the server cannot apply committed entries until they are on its disk.
        match self.add_to_journal(Room::DiskIsFull) {
            Ok(true) => {
                if let Some(last) = self.last_unreported.take() {
                    self.report_saved(last)?;
                }
            }
            Err(error) if !is_full(&error) => return Err(error),
            Ok(false) | Err(_) => {}
        }
        self.sync_at = Some(self.clock.now() + RETRY_AFTER);
        Ok(())
    }

    /// Sets `save` aside and returns `None` if it is a background snapshot. Otherwise returns it for writing now.
    fn defer_snapshot(&mut self, mut save: DiskWrite) -> Option<DiskWrite> {
        // Drop the format if it is unchanged. Servers save it after each start, and it cannot go to the journal. On a
        // full disk, that write would block the votes behind it.
        save.metadata.retain(|(key, bytes)| *key != MetadataKey::Format || *bytes != self.format);
        if save.may_wait {
            self.next_background = Some(save);
            return None;
        }
        if save.snapshot.is_some() {
            // Cancel background snapshots, which are older and must not replace this snapshot.
            (self.background, self.next_background) = (None, None);
        }
        Some(save)
    }

    /// Writes everything pending to the database, and syncs it.
    pub(super) fn catch_up(&mut self) -> Result<(), redb::Error> {
        let has_room = || storage::free_space(&self.path).is_none_or(|room| room >= ROOM_MIN);
        if self.is_full.load(Ordering::Relaxed) && !has_room() {
            return Err(redb::Error::Io(io::ErrorKind::StorageFull.into()));
        }
        // A transaction reads pages before its first write, and must not follow the pointers of another database.
        self.file.check_content()?;
        let database = self.database.take().ok_or(redb::Error::PreviousIo)?;
        let position = Position { commits: self.position.commits + 1, records: 0, ..self.position };
        if self.position.commits == 0 {
            // Before the first commit, sync the new database ID to the watermark, so that both match
            // after a power failure.
            self.watermark.write(position)?;
            self.watermark.sync()?;
        }
        for (key, bytes) in self.pending.iter().flat_map(|save| &save.metadata) {
            match key {
                // The loss record now says whether the file is complete, so stop treating the file as a copy.
                MetadataKey::Loss => self.created_at = created_at(&self.path),
                MetadataKey::Format => self.format.clone_from(bytes),
                _ => {}
            }
        }
        let mark = self.commit(&database, position)?;
        self.database = Some(database);
        self.pending.clear();
        (self.in_journal, self.pending_len) = (0, 0);
        self.position = position;
        self.journal.begin(mark)?;
        self.write_watermark(self.clock.now())?;
        if self.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!("{}: the disk has free space again", self.path.display());
        }
        Ok(())
    }

    /// Commits all pending writes and the new position to the database. Returns the new mark, the ID that the journal's
    /// next records must carry.
    fn commit(
        &self,
        database: &Database,
        Position { database: id, commits, .. }: Position,
    ) -> Result<Option<journal::Mark>, redb::Error> {
        let writing = database.begin_write()?;
        for parcel in self.pending.iter().filter_map(|save| save.snapshot.clone()) {
            let mut snapshot = SnapshotWriter::new(parcel);
            while snapshot.write_part(&writing)? {}
            while drop_old_parts(&writing)? {}
        }
        let mut mark = None;
        {
            let (mut metadata, mut log) = (writing.open_table(FACTS)?, writing.open_table(LOG)?);
            for save in &self.pending {
                for (key, bytes) in &save.metadata {
                    metadata.insert(database_key(*key), bytes.as_slice())?;
                }
                if let Some(from) = save.cut_from {
                    log.retain_in(from.., |_, _| false)?;
                }
                if let Some(before) = save.cut_before {
                    log.retain_in(..before, |_, _| false)?;
                }
                for (index, bytes) in &save.entries {
                    log.insert(index, bytes.as_slice())?;
                }
            }
            // The first format gets no mark and thus no journal, because older versions would open it
            // and miss the journal.
            if metadata.get(FORMAT_KEY)?.is_some_and(|it| it.value() != format(0)) {
                let next: journal::Mark = entropy()?;
                metadata.insert(MARK_KEY, next.as_slice())?;
                mark = Some(next);
            }
            let (mark, created_at) = (mark.unwrap_or_default().to_vec(), self.created_at);
            let stamp = Stamp { database: id, commits, mark, created_at };
            metadata.insert(STAMP_KEY, to_bytes(&stamp).as_slice())?;
        }
        self.observer.commit(writing)?;
        Ok(mark)
    }

    /// Reopens the database after a failed commit. The commit may have reached the disk despite the error. In that case
    /// the pending writes are done, and the journal restarts.
    fn reopen(&mut self) -> Result<(), redb::Error> {
        let database =
            storage::reopen(&self.file, super::CACHE_LEN).map_err(|error| match error {
                StorageError::Folder(error) => redb::Error::Io(error),
                StorageError::InUse => redb::Error::DatabaseAlreadyOpen,
                StorageError::Damaged(why) => redb::Error::Corrupted(why),
            })?;
        let (stamp, mark) = {
            let metadata = database.begin_read()?.open_table(FACTS)?;
            let stamp = metadata.get(STAMP_KEY)?;
            let mark = metadata.get(MARK_KEY)?.and_then(|mark| mark.value().try_into().ok());
            (stamp.and_then(|it| from_bytes::<Stamp>(it.value(), "stamp").ok()), mark)
        };
        self.database = Some(database);
        let Position { database, commits, .. } = self.position;
        let stamp = stamp.map(|stamp| (stamp.database, stamp.commits));
        if stamp == Some((database, commits + 1)) {
            self.position = Position { database, commits: commits + 1, records: 0 };
            self.pending.clear();
            (self.in_journal, self.pending_len) = (0, 0);
            self.journal.begin(mark)?;
            self.write_watermark(self.clock.now())?;
        } else if commits > 0 && stamp != Some((database, commits)) {
            return Err(redb::Error::Corrupted("the file was replaced by another one".to_owned()));
        }
        Ok(())
    }
}

/// Total size of the entries in bytes.
fn entries_len(saves: &[DiskWrite]) -> usize {
    let entries = saves.iter().flat_map(|save| &save.entries);
    entries.map(|(_, bytes)| bytes.len()).sum()
}

fn is_full(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(error) if storage::is_full(error))
}
