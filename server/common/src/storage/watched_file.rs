//! A file whose writer notices when another process overwrites it in place, as `cp` does.
//!
//! Such a file keeps its path and its inode, and locks do not stop the other process. So the writer remembers a few of its
//! own recent writes, the *witnesses*, and reads them back before and after each commit. A commit is a series of writes that
//! ends with a sync.
//!
//! Suppose that an operator copies a backup over the store of a running node. The next commit finds another header, and fails
//! before it has written anything, so the backup stays intact. If the copy lands in the middle of a commit, that commit may
//! write its own header over the copy. But the page of the previous commit is gone, so the check after the sync fails.
//!
//! The same check reveals a second writer on a network share whose locks do not reach other machines.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::file::{open_file, read_file, reopen_file, sync_file};
use super::path_watch::PathWatch;

/// Maximum length of a witness in bytes.
const WITNESS_LEN_MAX: usize = 4 << 10;

/// A file that only this process may write. Clones share the file.
///
/// Before you acknowledge a write, [sync](Self::sync) it, and make sure that the file is not [missing](Self::is_missing).
#[derive(Clone, Debug)]
pub struct WatchedFile(Arc<SharedFile>);

#[derive(Debug)]
struct SharedFile {
    path: PathBuf,
    path_watch: PathWatch,
    witnessed: Mutex<WitnessedFile>,
    /// Set for good once a witness has differed.
    is_overwritten: AtomicBool,
}

/// An open file with its witnesses.
#[derive(Debug)]
struct WitnessedFile {
    file: File,
    /// The last write at offset 0.
    header: Option<Witness>,
    /// The first other write of the last commit.
    synced: Option<Witness>,
    /// The first other write of the present commit.
    unsynced: Option<Witness>,
    /// Whether the present commit has begun, and has therefore made its first check.
    is_in_commit: bool,
}

/// Bytes that this process has written.
#[derive(Debug)]
struct Witness {
    offset: u64,
    bytes: Vec<u8>,
}

impl WatchedFile {
    /// Opens or creates the file, as [`open_file`] does.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = open_file(path)?;
        let witnessed =
            WitnessedFile { file, header: None, synced: None, unsynced: None, is_in_commit: false };
        Ok(Self(Arc::new(SharedFile {
            path: path.to_owned(),
            path_watch: PathWatch::open(path)?,
            witnessed: Mutex::new(witnessed),
            is_overwritten: AtomicBool::new(false),
        })))
    }

    /// Opens the same file again after a failed write or sync, so that reads show what is really on the disk.
    pub(super) fn reopen(&self) -> io::Result<()> {
        if self.is_missing() {
            let why = "the file has been moved, deleted or replaced";
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        let mut witnessed = self.lock();
        witnessed.abandon_commit();
        witnessed.file = reopen_file(&self.0.path)?;
        self.check_witnesses(&witnessed)
    }

    /// Returns a second handle of the file. Use it only to read and to lock.
    pub(super) fn clone_handle(&self) -> io::Result<File> {
        self.lock().file.try_clone()
    }

    /// Reads the whole file, which must have checksums. Blocks that the disk cannot read are zeros.
    ///
    /// # Errors
    ///
    /// Other I/O errors of the system.
    pub fn read_all(&self) -> io::Result<Vec<u8>> {
        read_file(&self.lock().file)
    }

    /// Writes bytes at an offset.
    ///
    /// # Errors
    ///
    /// I/O errors of the system, or an error because the file [has been overwritten](Self::is_overwritten).
    pub fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut witnessed = self.begin_change(offset..offset + bytes.len() as u64)?;
        write_all_at(&witnessed.file, offset, bytes).inspect_err(|_| witnessed.abandon_commit())?;
        let witness = if offset == 0 { &mut witnessed.header } else { &mut witnessed.unsynced };
        witness.get_or_insert_with(|| {
            let bytes = bytes[..bytes.len().min(WITNESS_LEN_MAX)].to_vec();
            Witness { offset, bytes }
        });
        Ok(())
    }

    /// Truncates or extends the file.
    pub(super) fn set_len(&self, len: u64) -> io::Result<()> {
        self.begin_change(len..u64::MAX)?.file.set_len(len)
    }

    /// Ends a commit: syncs the file, and checks that nobody has overwritten it.
    ///
    /// # Errors
    ///
    /// A [failed sync](super::is_failed_sync), or an error of [`check_content`](Self::check_content).
    pub fn sync(&self) -> io::Result<()> {
        let mut witnessed = self.lock();
        sync_file(&witnessed.file).inspect_err(|_| witnessed.abandon_commit())?;
        self.check_witnesses(&witnessed)?;
        witnessed.synced = witnessed.unsynced.take().or(witnessed.synced.take());
        witnessed.is_in_commit = false;
        Ok(())
    }

    /// Checks that the file still has what this process has written, even if the other writer runs on another machine.
    ///
    /// # Errors
    ///
    /// I/O errors of the system, or an error because the file [has been overwritten](Self::is_overwritten).
    pub fn check_content(&self) -> io::Result<()> {
        // NFS and FUSE answer reads from this machine's cache, and promise to refresh that cache only when the file is opened.
        // A file that cannot be opened is a matter for `is_missing`.
        drop(File::open(&self.0.path));
        self.check_witnesses(&self.lock())
    }

    /// Returns whether an earlier check has found that another process has written to the file. All later writes fail.
    #[must_use]
    pub fn is_overwritten(&self) -> bool {
        self.0.is_overwritten.load(Ordering::Relaxed)
    }

    /// Returns whether the next start would not find this file at its path. Writes still succeed, and the file may come back.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        self.0.path_watch.is_missing()
    }

    fn lock(&self) -> MutexGuard<'_, WitnessedFile> {
        self.0.witnessed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prepares a change of a range of bytes. The check comes first, so that the other process's content stays intact.
    fn begin_change(&self, changed: Range<u64>) -> io::Result<MutexGuard<'_, WitnessedFile>> {
        let mut witnessed = self.lock();
        if !witnessed.is_in_commit || self.is_overwritten() {
            self.check_witnesses(&witnessed)?;
            witnessed.is_in_commit = true;
        }
        let WitnessedFile { header, synced, unsynced, .. } = &mut *witnessed;
        for witness in [header, synced, unsynced] {
            witness.take_if(|witness| witness.overlaps(&changed));
        }
        Ok(witnessed)
    }

    fn check_witnesses(&self, witnessed: &WitnessedFile) -> io::Result<()> {
        if self.is_overwritten() || !witnessed.has_all_witnesses()? {
            self.0.is_overwritten.store(true, Ordering::Relaxed);
            return Err(io::Error::other("another process has overwritten the file"));
        }
        Ok(())
    }
}

impl WitnessedFile {
    fn has_all_witnesses(&self) -> io::Result<bool> {
        for witness in [&self.header, &self.synced, &self.unsynced].into_iter().flatten() {
            if !witness.is_in(&self.file)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Forgets the writes of a commit that has failed. The disk may lose them, which must not look like another writer.
    fn abandon_commit(&mut self) {
        (self.header, self.unsynced, self.is_in_commit) = (None, None, false);
    }
}

impl Witness {
    const fn overlaps(&self, range: &Range<u64>) -> bool {
        self.offset < range.end && range.start < self.offset + self.bytes.len() as u64
    }

    fn is_in(&self, file: &File) -> io::Result<bool> {
        let mut found = vec![0; self.bytes.len()];
        match read_exact_at(file, self.offset, &mut found) {
            Ok(()) => Ok(found == self.bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error),
        }
    }
}

#[cfg(unix)]
fn read_exact_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, out, offset)
}

#[cfg(unix)]
fn write_all_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset)
}

#[cfg(windows)]
fn read_exact_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    let len = std::os::windows::fs::FileExt::seek_read(file, out, offset)?;
    if len == out.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

#[cfg(windows)]
fn write_all_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match std::os::windows::fs::FileExt::seek_write(file, &bytes[done..], offset + done as u64)?
        {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            len => done += len,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Writes a page and a header, as a commit of a database does.
    fn write_commit(file: &WatchedFile, number: u8) -> io::Result<()> {
        file.write_at(u64::from(number) * 100, &[number; 100])?;
        file.write_at(0, &[number; 10])
    }

    /// Returns a file with two commits, and its content after the first.
    fn create_file(path: &Path) -> (WatchedFile, Vec<u8>) {
        let file = WatchedFile::open(path).unwrap();
        write_commit(&file, 1).and_then(|()| file.sync()).unwrap();
        let older = fs::read(path).unwrap();
        write_commit(&file, 2).and_then(|()| file.sync()).unwrap();
        (file, older)
    }

    #[test]
    fn a_copy_between_two_commits_stays_intact_and_ends_all_writes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let (file, older) = create_file(&path);
        let own = fs::read(&path).unwrap();
        fs::write(&path, &older).unwrap();
        write_commit(&file, 3).unwrap_err();
        assert!(file.is_overwritten() && file.set_len(0).is_err() && file.reopen().is_err());
        assert_eq!(fs::read(&path).unwrap(), older);
        // The process may have read the other content meanwhile.
        fs::write(&path, own).unwrap();
        file.check_content().unwrap_err();
    }

    #[test]
    fn a_copy_at_any_point_of_a_commit_fails_that_commit() {
        for (is_older, steps_before) in [(true, 1), (true, 2), (false, 1), (false, 2)] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("file");
            let (file, older) = create_file(&path);
            let copy = if is_older { older } else { fs::read(&path).unwrap() };
            for (step, offset) in [(1, 300), (2, 0)] {
                file.write_at(offset, &[3; 10]).unwrap();
                if step == steps_before {
                    fs::write(&path, &copy).unwrap();
                }
            }
            assert!(file.sync().is_err(), "older: {is_older}, after step {steps_before}");
        }
    }

    #[test]
    fn own_changes_and_an_equal_copy_are_no_overwrite() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let (file, _) = create_file(&path);
        fs::write(&path, fs::read(&path).unwrap()).unwrap();
        file.write_at(250, &[7; 100]).unwrap();
        file.write_at(5, &[7; 10]).unwrap();
        file.sync().unwrap();
        file.set_len(260).and_then(|()| file.sync()).unwrap();
        file.reopen().unwrap();
        file.check_content().unwrap();
    }
}
