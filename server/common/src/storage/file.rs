//! Files and directories that survive a crash of the machine.
//!
//! A failed sync must not be repeated. Linux marks the pages that it could not write as clean, and reports the error
//! once. Suppose that a thin pool is full for a moment while a server commits. If the server opens the file again, it
//! reads the commit from the page cache, and the next sync succeeds without writing anything. The server acknowledges
//! the commit, and after a reboot the file has holes. A restart of the process does not help, because the page cache
//! outlives the process. So [`sync_file`] discards the cached pages after a failure, and [`open_file`] discards them
//! before anything is read.
//!
//! The blocks that were lost then read as old data, as zeros, or on some kernels as an I/O error until the next mount.
//! [`read_or_zero`] turns that error into zeros, so that the checksums of each file decide what is missing.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

pub use kv_basics::directory::sync_parent;
use kv_basics::owner::name_owner;
use kv_basics::private_file::make_private;
use thiserror::Error;

/// Size in bytes of the blocks that a disk loses as a whole.
const BLOCK_LEN: usize = 4 << 10;
/// Number of bytes that are copied at a time.
const COPY_CHUNK_LEN: usize = 1 << 20;

/// A failed sync. It is wrapped in an [`io::Error`] of the kind `Other`, so that no caller takes it for a full disk,
/// after which a write may simply be repeated.
#[derive(Debug, Error)]
#[error("fsync failed: {0}")]
struct SyncError(io::Error);

/// Returns whether an error is that of a failed sync.
#[must_use]
pub fn is_failed_sync(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(inner) if inner.is::<SyncError>())
}

/// Returns whether an error says that the file system had no space for a write. A failed sync never counts as that.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether an error is `EIO`, for which the standard library has no kind.
pub(super) fn is_device_error(error: &io::Error) -> bool {
    cfg!(unix) && error.raw_os_error() == Some(5)
}

/// Fills `out` with the bytes from `offset` on, and with zeros for each block that the disk cannot read. Use it only for
/// data whose checksums are verified afterwards.
pub(super) fn read_or_zero(
    offset: u64,
    out: &mut [u8],
    read: impl Fn(u64, &mut [u8]) -> io::Result<()>,
) -> io::Result<()> {
    match read(offset, out) {
        Err(error) if is_device_error(&error) => {}
        done => return done,
    }
    for (offset, block) in (offset..).step_by(BLOCK_LEN).zip(out.chunks_mut(BLOCK_LEN)) {
        match read(offset, block) {
            Err(error) if is_device_error(&error) => block.fill(0),
            done => done?,
        }
    }
    Ok(())
}

fn read_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    read_or_zero(offset, out, |offset, out| {
        let mut file = file;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(out)
    })
}

/// Reads a whole file that has checksums. Blocks that the disk cannot read are zeros.
///
/// # Errors
///
/// Other I/O errors of the system.
pub fn read_file(file: &File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?];
    read_at(file, 0, &mut bytes)?;
    Ok(bytes)
}

/// Syncs the content and the length of a file.
///
/// # Errors
///
/// An error for which [`is_failed_sync`] holds. Any part of what was written since the last sync may then be lost, and
/// a later sync does not bring it back.
pub fn sync_file(file: &File) -> io::Result<()> {
    file.sync_data().map_err(|error| {
        // The next `open_file` tries again, and reports its error.
        let _ = discard_cached_pages(file);
        io::Error::other(SyncError(error))
    })
}

/// Makes later reads come from the disk. Pages that are still dirty stay in the cache, so the caller must sync first.
fn discard_cached_pages(file: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
        // Some kernels are built without this call.
        match posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED) {
            Ok(()) | Err(nix::errno::Errno::ENOSYS) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = file;
        Ok(())
    }
}

/// Options for a file with access for its owner only, as it contains data of clients.
fn private_options() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Opens or creates a file for reading and writing, and leaves access only to its owner. The file's name and everything
/// that the caller reads from the file are on the disk, whatever happened to the last process that wrote it.
///
/// # Errors
///
/// I/O errors of the system.
pub fn open_file(path: &Path) -> io::Result<File> {
    let file = private_options().read(true).write(true).create(true).truncate(false).open(path);
    let file = file.map_err(|error| name_owner(path, error))?;
    // A restore by `cp` gives the file the mode of the backup or of the umask.
    if let Err(error) = make_private(&file) {
        tracing::warn!(%error, path = %path.display(), "other users may be able to read this file, which cannot get the mode 600");
    }
    sync_parent(path)?;
    sync_and_discard(file)
}

/// Like [`open_file`], but the file must exist.
pub(super) fn reopen_file(path: &Path) -> io::Result<File> {
    sync_and_discard(File::options().read(true).write(true).open(path)?)
}

fn sync_and_discard(file: File) -> io::Result<File> {
    sync_file(&file)?;
    discard_cached_pages(&file)?;
    Ok(file)
}

/// Creates a directory with access for its owner only, and its missing ancestors. Each new one is synced into its parent.
///
/// # Errors
///
/// I/O errors of the system.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    let mut private = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut private, 0o700);
    // The ancestors get the usual mode, because the directories of other users may follow there.
    let created = missing.get(1).map_or(Ok(()), fs::create_dir_all);
    let created = created.and_then(|()| private.recursive(true).create(path));
    created.map_err(|error| name_owner(path, error))?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Atomically replaces a file, with access for its owner only. After a crash, either the old or the new file is there,
/// complete.
///
/// The file must lie in a data directory that this process has locked. The temporary file has a fixed name, so two writers
/// would damage each other's work. Commands use `kv_terminal::output_file` instead.
///
/// # Errors
///
/// I/O errors of the system. The old file is unchanged, unless only the final sync of the directory has failed.
pub fn replace_private_file(
    path: &Path,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<File> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".new");
    // A crash may have left this file, with any mode.
    let _ = fs::remove_file(&unfinished);
    let file = private_options().write(true).create_new(true).open(&unfinished);
    let mut file = file.map_err(|error| name_owner(Path::new(&unfinished), error))?;
    let replaced = write(&mut file).and_then(|()| {
        file.sync_all()?;
        fs::rename(&unfinished, path)
    });
    if let Err(error) = replaced {
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    sync_parent(path)?;
    Ok(file)
}

/// Copies a file that has checksums, with access for its owner only. Blocks that the disk cannot read become zeros.
///
/// # Errors
///
/// I/O errors of the system. No partial copy is left behind, as it could fill the disk for good.
pub fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let original = File::open(from)?;
    let len = original.metadata()?.len();
    let mut buffer = vec![0; COPY_CHUNK_LEN];
    let write = |copy: &mut File| {
        (0..len).step_by(COPY_CHUNK_LEN).try_for_each(|offset| {
            let rest = usize::try_from(len - offset).unwrap_or(usize::MAX);
            let chunk = &mut buffer[..rest.min(COPY_CHUNK_LEN)];
            read_at(&original, offset, chunk)?;
            copy.write_all(chunk)
        })
    };
    replace_private_file(to, write).map(drop)
}

/// Returns the number of bytes that this process can still write to the disk of a file; `None` if unknown.
#[must_use]
pub fn free_space(path: &Path) -> Option<u64> {
    #[cfg(unix)]
    #[allow(clippy::useless_conversion, reason = "some systems have shorter numbers here")]
    {
        let disk = nix::sys::statvfs::statvfs(path).ok()?;
        // Some network file systems report no size.
        if disk.blocks() == 0 {
            return None;
        }
        Some(u64::from(disk.blocks_available()).saturating_mul(u64::from(disk.fragment_size())))
    }
    #[cfg(not(unix))]
    {
        let _ = path;
        None
    }
}

/// Checks that the disk of `path` has `needed` bytes of free space. A disk of unknown size passes.
///
/// # Errors
///
/// An error of the kind `StorageFull`, whose message has both sizes.
pub fn require_space(path: &Path, needed: u64) -> io::Result<()> {
    let Some(free) = free_space(path).filter(|&free| free < needed) else { return Ok(()) };
    let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
    let message = format!("that needs {needed} MiB of free space, and the disk has {free} MiB");
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_owner_reads_a_private_file_and_an_unfinished_one_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let (path, unfinished) =
            (folder.path().join("keys.json"), folder.path().join("keys.json.new"));
        for path in [&path, &unfinished] {
            fs::write(path, "old").unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
        }
        let full = |file: &mut File| {
            file.write_all(b"ne")?;
            Err(io::ErrorKind::StorageFull.into())
        };
        assert_eq!(
            replace_private_file(&path, full).unwrap_err().kind(),
            io::ErrorKind::StorageFull
        );
        assert_eq!((fs::read(&path).unwrap(), unfinished.exists()), (b"old".to_vec(), false));
        replace_private_file(&path, |file| file.write_all(b"new")).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_failed_copy_leaves_nothing_behind() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("new/as/well");
        create_directory(&folder).unwrap();
        // A directory can be opened, but not read.
        copy_file(root.path(), &folder.join("copy")).unwrap_err();
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
        assert!(is_full(&require_space(&folder, u64::MAX).unwrap_err()));
        require_space(&folder, 1).unwrap();
    }

    #[test]
    fn only_the_blocks_that_cannot_be_read_become_zeros() {
        let failing_with = |code| {
            move |offset: u64, out: &mut [u8]| {
                out.fill(7);
                let is_lost = (offset..offset + out.len() as u64).contains(&(2 * BLOCK_LEN as u64));
                if is_lost { Err(io::Error::from_raw_os_error(code)) } else { Ok(()) }
            }
        };
        let mut out = vec![1; 3 * BLOCK_LEN];
        read_or_zero(BLOCK_LEN as u64, &mut out, failing_with(nix::libc::EIO)).unwrap();
        assert!(out == [[7; BLOCK_LEN], [0; BLOCK_LEN], [7; BLOCK_LEN]].concat());
        read_or_zero(BLOCK_LEN as u64, &mut out, failing_with(nix::libc::ESTALE)).unwrap_err();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_failed_sync_is_not_taken_for_a_full_disk() {
        // This device has no space for writes, and rejects syncs.
        let mut device = File::options().write(true).open("/dev/full").unwrap();
        let (write, sync) = (device.write_all(b"x").unwrap_err(), sync_file(&device).unwrap_err());
        assert!(is_full(&write) && !is_failed_sync(&write));
        assert!(!is_full(&sync) && is_failed_sync(&sync));
    }
}
