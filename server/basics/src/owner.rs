//! Explains a denied access to a file that belongs to another user, as after a trial with `sudo`.

use std::io;
use std::path::Path;

/// Advice for a data directory to which the access is denied. Another directory would abandon the data.
pub const OWN_THE_FOLDER: &str = "create the folder of --data-dir if it is missing, and make this user \
    the owner of that folder and its files, with write access";

/// Adds the owner of `path` and the user of this process to a denied access, if the two differ. Any other error is returned
/// unchanged.
#[must_use]
pub fn name_owner(path: &Path, error: io::Error) -> io::Error {
    match (error.kind() == io::ErrorKind::PermissionDenied).then(|| describe_owner(path)).flatten()
    {
        Some(owner) => io::Error::new(error.kind(), format!("{error}; {owner}")),
        None => error,
    }
}

#[cfg(unix)]
fn describe_owner(path: &Path) -> Option<String> {
    use std::os::unix::fs::MetadataExt as _;

    use nix::unistd::{Uid, User};

    let name = |id: Uid| match User::from_uid(id) {
        Ok(Some(user)) => user.name,
        _ => format!("user {id}"),
    };
    // If the file is missing or hidden, the nearest visible directory has denied the access.
    let path = std::path::absolute(path).ok()?;
    let (path, about) = path.ancestors().find_map(|it| Some((it, it.metadata().ok()?)))?;
    let (owner, user) = (Uid::from_raw(about.uid()), Uid::effective());
    (owner != user).then(|| {
        format!(
            "{} belongs to {}, but this process runs as {}",
            path.display(),
            name(owner),
            name(user)
        )
    })
}

#[cfg(not(unix))]
const fn describe_owner(_: &Path) -> Option<String> {
    None
}
