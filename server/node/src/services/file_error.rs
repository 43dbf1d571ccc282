//! The error for a file or directory of service definitions that cannot be used.

use std::path::{Path, PathBuf};

use thiserror::Error;

/// A file or directory that cannot be used. The message is one line that names the fix.
#[derive(Debug, Error)]
#[error("{}: {reason}", path.display())]
pub struct FileError {
    path: PathBuf,
    reason: String,
}

impl FileError {
    pub(super) fn new(path: &Path, reason: String) -> Self {
        Self { path: path.to_owned(), reason }
    }
}
