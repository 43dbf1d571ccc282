//! Notices that a path no longer leads to the file or directory that is in use.
//!
//! On Unix, an open file can be deleted, replaced, moved away, or hidden by a volume that is mounted over its directory. Writes
//! to such a file and its syncs still succeed, but the next start would not find them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A handle of a file or directory that this process writes, and the path at which the next start will look for it.
#[derive(Debug)]
pub struct PathWatch {
    file: File,
    path: PathBuf,
    /// Some file systems in user space report no links for any file.
    counts_links: bool,
    /// Some file systems report different inodes for an open file and for its path.
    has_stable_inode: bool,
}

/// The attributes that show whether a file is still in its place.
#[derive(Clone, Copy)]
struct Inode {
    /// The device, and the inode's number on that device.
    id: (u64, u64),
    links: u64,
}

impl Inode {
    #[cfg(unix)]
    fn of(attributes: io::Result<fs::Metadata>) -> Option<Self> {
        use std::os::unix::fs::MetadataExt as _;
        attributes.ok().map(|it| Self { id: (it.dev(), it.ino()), links: it.nlink() })
    }

    /// The standard library reports these attributes only on Unix.
    #[cfg(not(unix))]
    fn of(_: io::Result<fs::Metadata>) -> Option<Self> {
        None
    }
}

/// Returns an absolute path that does not pass through the working directory if `path` starts by leaving that directory.
/// Otherwise a file at `../data` would count as missing once somebody has removed the working directory.
fn make_absolute(path: &Path) -> io::Result<PathBuf> {
    if path.is_absolute() {
        return Ok(path.to_owned());
    }
    let (mut base, mut rest) = (std::env::current_dir()?, path.strip_prefix(".").unwrap_or(path));
    while let Ok(below) = rest.strip_prefix("..") {
        base.pop();
        rest = below;
    }
    Ok(base.join(rest))
}

impl PathWatch {
    /// Starts to watch the file that has this path now.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        // A relative path would follow the working directory when that directory is moved or hidden. The absolute path is
        // of no use if this user may not search one of its directories.
        let absolute = make_absolute(path).ok().filter(|absolute| absolute.exists());
        let (open, named) = (Inode::of(file.metadata()), Inode::of(fs::metadata(path)));
        Ok(Self {
            file,
            path: absolute.unwrap_or_else(|| path.to_owned()),
            counts_links: open.is_some_and(|open| open.links > 0),
            has_stable_inode: open.zip(named).is_some_and(|(open, named)| open.id == named.id),
        })
    }

    /// Returns whether the path leads nowhere or to another file. A file that was only moved or hidden may come back.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        // Every error counts: a new volume may deny the access instead of showing that it lacks the file.
        let Ok(named) = fs::metadata(&self.path) else { return true };
        let (Some(open), Some(named)) = (Inode::of(self.file.metadata()), Inode::of(Ok(named)))
        else {
            return false;
        };
        self.counts_links && open.links == 0 || self.has_stable_inode && named.id != open.id
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    fn create_watched(path: &Path) -> PathWatch {
        fs::write(path, "data").unwrap();
        PathWatch::open(path).unwrap()
    }

    #[test]
    fn a_file_is_missing_while_its_path_leads_nowhere_or_to_another_file() {
        let root = tempfile::tempdir().unwrap();
        let [folder, moved] = ["folder", "moved"].map(|name| root.path().join(name));
        fs::create_dir(&folder).unwrap();
        let path = folder.join("store");
        let watches = [create_watched(&path), PathWatch::open(&folder).unwrap()];
        let are_missing = || watches.each_ref().map(PathWatch::is_missing);
        fs::rename(&folder, &moved).unwrap();
        assert_eq!(are_missing(), [true; 2]);
        fs::create_dir(&folder).unwrap();
        assert_eq!(are_missing(), [true; 2]);
        fs::rename(&moved, &folder).unwrap();
        assert_eq!(are_missing(), [false; 2]);
        fs::remove_file(&path).unwrap();
        assert_eq!(are_missing(), [true, false]);
    }

    #[test]
    fn a_path_that_leaves_the_working_directory_does_not_depend_on_it() {
        let here = std::env::current_dir().unwrap();
        let absolute = |path| make_absolute(Path::new(path)).unwrap();
        assert_eq!(absolute("./../data"), here.parent().unwrap().join("data"));
        assert_eq!(absolute("link/../data"), here.join("link/../data"));
    }

    #[test]
    fn a_replaced_file_is_missing_although_it_keeps_another_name() {
        let folder = tempfile::tempdir().unwrap();
        let [path, link] = ["store", "link"].map(|name| folder.path().join(name));
        let watch = create_watched(&path);
        fs::hard_link(&path, &link).unwrap();
        assert!(!watch.is_missing());
        fs::remove_file(&path).unwrap();
        fs::copy(&link, &path).unwrap();
        assert!(watch.is_missing());
    }
}
