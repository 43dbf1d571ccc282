//! The file below a database. redb's own backend reports a failed sync like a failed write, and callers must tell the
//! two apart.

use std::fs::File;
use std::io;
use std::ops::Bound;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

use super::file::sync_file;

/// A [`FileBackend`] that syncs with [`sync_file`].
#[derive(Debug)]
pub(super) struct DatabaseFile {
    backend: FileBackend,
    /// A second handle of the backend's file.
    file: File,
}

impl DatabaseFile {
    pub(super) fn new(file: File) -> io::Result<Self> {
        Ok(Self { backend: FileBackend::new(file.try_clone()?), file })
    }
}

impl StorageBackend for DatabaseFile {
    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(sync_file(&self.file)?)
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.backend.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.backend.set_len(len)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.backend.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.backend.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.backend.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.backend.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.backend.query_lock_range(start, end)
    }
}
