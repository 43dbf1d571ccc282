//! Notices that a file in use has been deleted, or that another file has taken its path.
//!
//! On Unix, writes to such a file and its syncs still succeed, but the next start would not find them. A path that leads nowhere
//! proves nothing, because the directory may only have been renamed. So the open file is also asked for its number of links.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A further handle of a file that this process writes. Clones share the handle.
#[derive(Clone, Debug)]
pub struct DeletionWatch {
    file: Arc<File>,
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

impl DeletionWatch {
    /// Starts to watch the file that has this path now.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = Arc::new(File::open(path)?);
        let (open, named) = (Inode::of(file.metadata()), Inode::of(fs::metadata(path)));
        Ok(Self {
            file,
            path: path.to_owned(),
            counts_links: open.is_some_and(|open| open.links > 0),
            has_stable_inode: open.zip(named).is_some_and(|(open, named)| open.id == named.id),
        })
    }

    /// Returns whether no directory lists the file any more, or its path leads to another file.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        let Some(open) = Inode::of(self.file.metadata()) else { return false };
        let is_replaced =
            || Inode::of(fs::metadata(&self.path)).is_some_and(|named| named.id != open.id);
        self.counts_links && open.links == 0 || self.has_stable_inode && is_replaced()
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    fn create_watched(path: &Path) -> DeletionWatch {
        fs::write(path, "data").unwrap();
        DeletionWatch::open(path).unwrap()
    }

    #[test]
    fn a_file_counts_as_deleted_once_it_is_removed_or_replaced_but_not_if_it_is_renamed() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| folder.path().join(name));
        let [first, second] = [&a, &b].map(|path| create_watched(path));
        fs::rename(&a, &c).unwrap();
        assert!(!first.is_deleted() && !second.is_deleted());
        fs::rename(&b, &c).unwrap();
        assert!(first.is_deleted() && !second.is_deleted());
        fs::remove_file(&c).unwrap();
        assert!(second.is_deleted());
    }

    #[test]
    fn a_replaced_file_counts_as_deleted_although_it_keeps_another_name() {
        let folder = tempfile::tempdir().unwrap();
        let [path, link] = ["store", "link"].map(|name| folder.path().join(name));
        let watch = create_watched(&path);
        fs::hard_link(&path, &link).unwrap();
        assert!(!watch.is_deleted());
        fs::remove_file(&path).unwrap();
        fs::copy(&link, &path).unwrap();
        assert!(watch.is_deleted());
    }
}
