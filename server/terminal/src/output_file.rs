//! Replaces files that several processes may write at the same time, such as backups, reports and key files.
//!
//! Each writer fills a temporary file of its own beside the target, and renames that file once it is on disk. If cron
//! starts backup B while backup A still runs, the target is therefore always the old backup, all of A, or all of B.
//!
//! A killed writer leaves its temporary file behind, and the next writer into that directory removes the file. A writer
//! holds a lock on its temporary file, which shows that the writer still runs. Some network file systems do not share locks
//! between machines, so the file's name also identifies the running kernel that keeps the lock.

use std::fs::{self, DirEntry, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use kv_basics::descriptor::is_standard_output;
use kv_basics::descriptor::{LINKS_MAX, is_descriptor, open_standard_output};

/// The start and the end of the name of every temporary file. The name omits the target, so that backups with the date in
/// their names also clean up after each other.
const PREFIX: &str = ".rumormill-";
const SUFFIX: &str = ".unfinished";
/// Time without a write after which a temporary file counts as abandoned if its lock proves nothing. Every download has
/// timed out long before.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);

/// The temporary files that this process is writing.
static UNFINISHED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

fn unfinished() -> MutexGuard<'static, Vec<PathBuf>> {
    UNFINISHED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The users who may read a new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Only the file's owner.
    Owner,
    /// Everybody whom the umask allows.
    Default,
}

/// Replaces the file at `path`, or the file to which a symbolic link there points. A pipe, a device or a descriptor such
/// as `/dev/fd/3` is written directly.
///
/// # Errors
///
/// Errors of `write` and of the system. The old file is unchanged, unless only the final sync of the directory has failed.
pub fn replace(
    path: &Path,
    readers: Readers,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let restrict = |file: &File| {
        if readers == Readers::Owner {
            make_private(file);
        }
    };
    if let Some(mut output) = open_standard_output(path) {
        restrict(&output);
        return write(&mut output);
    }
    // The caller reads through its descriptor, which would still lead to the old file after a rename.
    if is_descriptor(path) && path.is_file() {
        let mut file = File::options().write(true).truncate(true).open(path)?;
        restrict(&file);
        return write(&mut file).and_then(|()| file.sync_all());
    }
    // Replacing a pipe or a device by a file would destroy it for all programs.
    if fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir()) {
        return write(&mut File::options().write(true).open(path)?);
    }
    let path = follow_links(path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    let own_prefix = own_prefix()?;
    // The clean-up comes first, because abandoned files may have filled the disk.
    remove_abandoned(directory, &own_prefix);
    let written =
        TemporaryFile::create(directory, &own_prefix, readers).and_then(|mut temporary| {
            write(&mut temporary.file)?;
            temporary.file.sync_all()?;
            Ok(temporary)
        });
    let temporary = written.map_err(|error| name_largest_fragment(error, directory))?;
    fs::rename(&temporary.path, &path)?;
    kv_basics::directory::sync_parent(&path)
}

/// Returns the file to which a stream such as standard output is redirected. `None` if the stream is closed, or the system is not
/// Unix.
pub fn redirected_file(
    #[cfg(unix)] stream: impl std::os::fd::AsFd,
    #[cfg(not(unix))] _: impl Sized,
) -> Option<File> {
    #[cfg(unix)]
    return stream.as_fd().try_clone_to_owned().ok().map(File::from);
    #[cfg(not(unix))]
    None
}

/// Gives a regular file the mode 600. Call this before writing a secret or a backup to a file that a shell has opened.
///
/// A shell creates the file of `kv-demo keygen > keys` under its umask, which usually lets every user read the file.
/// A failure only prints a warning, because some file systems have no modes.
pub fn make_private(file: &File) {
    if let Err(error) = kv_basics::private_file::make_private(file) {
        crate::terminal::tell(format!(
            "kv-demo: other users may be able to read the output, because its file cannot get the mode 600 ({error})"
        ));
    }
}

/// Removes the temporary files of this process. Signal handlers need this, because an exit runs no destructors.
///
/// Keep the result until the process has ended, so that no other thread can create a further file.
#[must_use]
pub(crate) fn discard_all() -> impl Sized {
    let paths = unfinished();
    for path in paths.iter() {
        let _ = fs::remove_file(path);
    }
    paths
}

/// Returns the file to which a symbolic link points. Unlike with [`fs::canonicalize`], the file need not exist yet.
fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        let Ok(target) = fs::read_link(&path) else { return Ok(path) };
        path.pop();
        path.push(target);
    }
    Err(io::Error::other("the symbolic links form a loop"))
}

/// Returns the start of the names of those temporary files whose locks this process is sure to see.
fn own_prefix() -> io::Result<String> {
    // Without a boot id, no other process is known to share our locks.
    let kernel = fs::read_to_string("/proc/sys/kernel/random/boot_id").or_else(|_| random_id())?;
    Ok(format!("{PREFIX}{}-", kernel.trim()))
}

fn random_id() -> io::Result<String> {
    Ok(format!("{:016x}", u64::from_be_bytes(rumormill_net::entropy()?)))
}

fn temporary_files(directory: &Path) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(directory).into_iter().flatten().flatten().filter(|entry| {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        name.starts_with(PREFIX)
            && name.ends_with(SUFFIX)
            && entry.file_type().is_ok_and(|it| it.is_file())
    })
}

/// Adds another writer's temporary file to the error of a full disk, because a listing of the directory hides that file.
fn name_largest_fragment(error: io::Error, directory: &Path) -> io::Error {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let largest =
        temporary_files(directory).max_by_key(|entry| entry.metadata().map_or(0, |it| it.len()));
    let Some(fragment) = largest.filter(|_| is_full) else { return error };
    let advice = "takes up space, so remove it unless another command is still writing it";
    io::Error::new(error.kind(), format!("{error}: {} {advice}", fragment.path().display()))
}

/// Removes the temporary files of killed writers. Errors are ignored, because such a file may belong to another user.
fn remove_abandoned(directory: &Path, own_prefix: &str) {
    for entry in temporary_files(directory) {
        let _ = remove_if_abandoned(&entry, own_prefix);
    }
}

fn remove_if_abandoned(entry: &DirEntry, own_prefix: &str) -> io::Result<()> {
    let file = File::open(entry.path())?;
    let is_abandoned = match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => false,
        Ok(()) if entry.file_name().to_string_lossy().starts_with(own_prefix) => true,
        // The writer may run on a machine whose locks we cannot see, or the file system has no locks.
        _ => file.metadata()?.modified()?.elapsed().is_ok_and(|age| age > ABANDONED_AFTER),
    };
    if is_abandoned { fs::remove_file(entry.path()) } else { Ok(()) }
}

/// A locked file that is removed when it is dropped, unless it has been renamed.
struct TemporaryFile {
    path: PathBuf,
    file: File,
}

impl TemporaryFile {
    fn create(directory: &Path, own_prefix: &str, readers: Readers) -> io::Result<Self> {
        let mut options = File::options();
        options.write(true).create_new(true);
        if readers == Readers::Owner {
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        }
        loop {
            let path = directory.join(format!("{own_prefix}{}{SUFFIX}", random_id()?));
            let mut paths = unfinished();
            let file = options.open(&path)?;
            paths.push(path.clone());
            drop(paths);
            let temporary = Self { path, file };
            // Until we have the lock, another writer can take the file for abandoned. We then start again with a new file.
            let is_taken = matches!(temporary.file.try_lock(), Err(TryLockError::WouldBlock));
            if !is_taken && temporary.path.try_exists()? {
                return Ok(temporary);
            }
        }
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
        unfinished().retain(|path| *path != self.path);
    }
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn overlapping_writers_each_put_a_whole_file_in_place() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup");
        let first = |file: &mut File| {
            file.write_all(b"the ")?;
            replace(&path, Readers::Owner, |file| file.write_all(b"the second"))?;
            replace(&path, Readers::Owner, |_| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
            assert_eq!(fs::read(&path)?, b"the second");
            file.write_all(b"first")
        };
        replace(&path, Readers::Owner, first).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"the first");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_descriptor_gets_the_content_even_if_its_file_has_no_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = tempfile::tempfile_in(directory.path()).unwrap();
        let path = PathBuf::from(format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file)));
        replace(&path, Readers::Owner, |file| file.write_all(b"a backup")).unwrap();
        assert_eq!(io::read_to_string(file).unwrap(), "a backup");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_the_files_of_writers_that_have_ended_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let here = format!("{}1{SUFFIX}", own_prefix().unwrap());
        let elsewhere = format!("{PREFIX}elsewhere-1{SUFFIX}");
        for (name, is_old, is_locked, stays) in [
            (here.as_str(), false, false, false),
            (&here, true, true, true),
            (&elsewhere, false, false, true),
            (&elsewhere, true, true, true),
            (&elsewhere, true, false, false),
            ("backup.new", true, false, true),
        ] {
            let path = directory.path().join(name);
            let file = File::create_new(&path).unwrap();
            if is_old {
                let now = file.metadata().unwrap().modified().unwrap();
                file.set_modified(now - Duration::from_secs(3_700)).unwrap();
            }
            if is_locked {
                file.lock().unwrap();
            }
            replace(&directory.path().join("backup"), Readers::Owner, |_| Ok(())).unwrap();
            let fill = |_: &mut File| Err(io::ErrorKind::StorageFull.into());
            let error =
                replace(&directory.path().join("backup"), Readers::Owner, fill).unwrap_err();
            assert_eq!(
                error.to_string().contains(name),
                stays && name.ends_with(SUFFIX),
                "{error}"
            );
            assert_eq!(fs::remove_file(path).is_ok(), stays, "{name} {is_old} {is_locked}");
        }
    }
}
