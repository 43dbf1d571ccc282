//! Temporary folders.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// Creates a new temporary folder that only this user can access, so that no other user can put files into it.
///
/// # Errors
///
/// Returns the path of the parent folder, and the error of the operating system.
pub(crate) fn create() -> Result<TempDir, (PathBuf, io::Error)> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("kv-demo-");
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.tempdir().map_err(|error| (tempfile::env::temp_dir(), error))
}

/// Removes the files in a folder.
pub(crate) fn clear(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        // Errors are ignored: a remaining file is overwritten by the next run, or removed with the folder.
        let _ = fs::remove_file(entry.path());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(unix)]
    fn other_users_cannot_access_the_folder() {
        use std::os::unix::fs::MetadataExt as _;
        assert_eq!(create().unwrap().path().metadata().unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    fn the_folder_is_cleared_and_removed_with_its_files() {
        let temp_dir = create().unwrap();
        let file = temp_dir.path().join("Node1.log");
        fs::write(&file, "text").unwrap();
        clear(temp_dir.path());
        assert!(!file.exists() && temp_dir.path().exists());
        fs::write(&file, "text").unwrap();
        let path = temp_dir.path().to_owned();
        drop(temp_dir);
        assert!(!path.exists());
    }
}
