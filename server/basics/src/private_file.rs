//! Keeps other users from reading a file that somebody else has created, such as a shell for `> FILE`, or `cp` for a restore.

use std::fs::File;
use std::io;

/// Gives a regular file the mode 600 if other users have any access to it. A pipe or a device stays as it is.
///
/// # Errors
///
/// I/O errors of the system, as for another user's file, or on a file system without modes.
pub fn make_private(file: &File) -> io::Result<()> {
    let about = file.metadata()?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        if about.is_file() && about.permissions().mode() & 0o077 != 0 {
            return file.set_permissions(std::fs::Permissions::from_mode(0o600));
        }
    }
    let _ = about;
    Ok(())
}
