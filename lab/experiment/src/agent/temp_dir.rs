//! Temporary folders.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Temporary folder accessible to this user only. Removed with all its contents when dropped.
#[derive(Debug)]
pub(crate) struct TempDir(PathBuf);

impl TempDir {
    /// Creates a folder that did not exist before, so that no other user can have put files into it.
    ///
    /// # Errors
    ///
    /// Path of the folder, and the error of the operating system.
    pub(crate) fn new() -> Result<Self, (PathBuf, io::Error)> {
        let parent = std::env::temp_dir();
        let random = rumormill_mio::entropy::<8>().map_err(|error| (parent.clone(), error))?;
        let path = parent.join(format!("kv-demo-{:016x}", u64::from_be_bytes(random)));
        match create(&path) {
            Ok(()) => Ok(Self(path)),
            Err(error) => Err((path, error)),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Removes the files in the folder.
    pub(crate) fn clear(&self) {
        let Ok(entries) = fs::read_dir(&self.0) else { return };
        for entry in entries.flatten() {
            // Errors are ignored: a remaining file is overwritten by the next run, or removed with the folder.
            let _ = fs::remove_file(entry.path());
        }
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn create(path: &Path) -> io::Result<()> {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "only Unix sets a mode"))]
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    {
        use std::os::unix::fs::DirBuilderExt as _;
        builder.mode(0o700);
    }
    builder.create(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_cleared_and_removed_with_its_files() {
        let temp_dir = TempDir::new().unwrap();
        let file = temp_dir.path().join("Node1.log");
        fs::write(&file, "text").unwrap();
        temp_dir.clear();
        assert!(!file.exists() && temp_dir.path().exists());
        fs::write(&file, "text").unwrap();
        let path = temp_dir.path().to_owned();
        drop(temp_dir);
        assert!(!path.exists());
    }
}
