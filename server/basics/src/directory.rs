//! Makes changes of a directory durable.

use std::fs::File;
use std::io;
use std::path::Path;

/// Syncs the directory that contains `path`. Without that, a crash of the machine may undo the creation or the renaming
/// of `path`.
///
/// # Errors
///
/// I/O errors of the system. A directory that cannot be synced at all, as on some network file systems or without the
/// permission to list it, is no error.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    if cfg!(not(unix)) {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match File::open(parent.unwrap_or(Path::new("."))).and_then(|parent| parent.sync_all()) {
        Err(error) if matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported) => {
            Ok(())
        }
        synced => synced,
    }
}
