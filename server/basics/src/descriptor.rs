//! Recognises paths that stand for an open file descriptor, such as `/dev/stdout`, `/dev/fd/3` and `/proc/self/fd/1`.

use std::fs::{self, File};
use std::path::Path;

/// Maximum length of a chain of symbolic links, as in Linux.
pub const LINKS_MAX: usize = 40;

/// Returns whether a path stands for a file descriptor, directly or through symbolic links.
#[must_use]
pub fn is_descriptor(path: &Path) -> bool {
    let follow = |path: &std::path::PathBuf| Some(path.parent()?.join(fs::read_link(path).ok()?));
    let chain = core::iter::successors(std::path::absolute(path).ok(), follow);
    chain.take(LINKS_MAX).filter_map(|path| path.parent()?.canonicalize().ok()).any(|directory| {
        directory == Path::new("/dev/fd")
            || directory.starts_with("/proc") && directory.ends_with("fd")
    })
}

/// Returns whether a path stands for standard output, or for another descriptor of the same stream, as after `3>&1`. A
/// command that writes a file there must keep its messages out of standard output.
#[must_use]
pub fn is_standard_output(path: &Path) -> bool {
    open_standard_output(path).is_some()
}

/// Returns a handle of standard output if the path [stands for it](is_standard_output). Opening the path instead would fail
/// for a socket, and would lose the position in a file.
#[cfg(unix)]
#[must_use]
pub fn open_standard_output(path: &Path) -> Option<File> {
    use std::os::fd::AsFd as _;
    use std::os::unix::fs::MetadataExt as _;
    let named = fs::metadata(path).ok().filter(|_| is_descriptor(path))?;
    let output = File::from(std::io::stdout().as_fd().try_clone_to_owned().ok()?);
    let own = output.metadata().ok()?;
    ((named.dev(), named.ino()) == (own.dev(), own.ino())).then_some(output)
}

/// Returns `None`, because only Unix has paths for descriptors.
#[cfg(not(unix))]
#[must_use]
pub const fn open_standard_output(_: &Path) -> Option<File> {
    None
}
