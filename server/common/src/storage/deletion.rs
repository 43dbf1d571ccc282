//! Notices that a file in use has been deleted, or replaced by a rename.
//!
//! On Unix, writes to such a file and its syncs still succeed, but the system frees the file when the process ends. The open
//! file is asked for its number of links, because a look at its path would also reject a directory that was only renamed.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A further handle of a file that this process writes. Clones share the handle.
#[derive(Clone, Debug)]
pub struct DeletionWatch(Option<Arc<File>>);

impl DeletionWatch {
    /// Starts to watch the file that has this path now.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        // Some file systems in user space report no links for any file.
        let counts_links = count_links(&file).is_some_and(|links| links > 0);
        Ok(Self(counts_links.then(|| Arc::new(file))))
    }

    /// Returns whether no directory lists the file any more.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.0.as_deref().and_then(count_links) == Some(0)
    }
}

#[cfg(unix)]
fn count_links(file: &File) -> Option<u64> {
    file.metadata().ok().map(|about| std::os::unix::fs::MetadataExt::nlink(&about))
}

/// The standard library reports the number of links only on Unix.
#[cfg(not(unix))]
const fn count_links(_: &File) -> Option<u64> {
    None
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_counts_as_deleted_once_it_is_removed_or_replaced_but_not_if_it_is_renamed() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| folder.path().join(name));
        let [first, second] = [&a, &b].map(|path| {
            fs::write(path, "data").unwrap();
            DeletionWatch::open(path).unwrap()
        });
        fs::rename(&a, &c).unwrap();
        assert!(!first.is_deleted() && !second.is_deleted());
        fs::rename(&b, &c).unwrap();
        assert!(first.is_deleted() && !second.is_deleted());
        fs::remove_file(&c).unwrap();
        assert!(second.is_deleted());
    }
}
