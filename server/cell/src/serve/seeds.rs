//! Stores the last known addresses of the cell's other servers in a file.
//!
//! After a restart, the server uses these addresses as gossip seeds, in addition to those given with `--join`. The file
//! is separate from the database, so that the addresses remain when an operator moves a damaged database away.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use kv_common::storage::replace_private_file;
use tokio::task::{JoinHandle, spawn_blocking};

/// Name of the file in the data directory.
///
/// The first line holds a checksum, and each further line holds one address. Earlier versions wrote no checksum. They
/// can still read this format, because they skip any line that is not an address.
const FILE: &str = "servers";
const CHECKSUM: &str = "crc32 ";

/// Keeps the address file up to date by writing it in the background.
///
/// The caller must never wait for the disk, because a server whose disk hangs still has to report that fault by gossip.
#[derive(Debug)]
pub(super) struct SeedFile {
    folder: PathBuf,
    /// The addresses that were last read from the file or passed to a write. `None` if the file is damaged.
    saved: Option<BTreeSet<SocketAddr>>,
    writing: Option<JoinHandle<()>>,
}

impl SeedFile {
    /// Creates the writer. Pass the result of [`read`] as `saved`.
    pub(super) const fn new(folder: PathBuf, saved: Option<BTreeSet<SocketAddr>>) -> Self {
        Self { folder, saved, writing: None }
    }

    /// Starts writing the addresses to the file if they have changed.
    ///
    /// Does nothing while an earlier write is still in progress, so call this periodically.
    pub(super) fn update(&mut self, servers: BTreeSet<SocketAddr>) {
        let is_busy = self.writing.as_ref().is_some_and(|writing| !writing.is_finished());
        // An empty set is never saved: an isolated server needs the old addresses to find the other servers again.
        if is_busy || servers.is_empty() || self.saved.as_ref() == Some(&servers) {
            return;
        }
        self.saved = Some(servers.clone());
        let folder = self.folder.clone();
        self.writing = Some(spawn_blocking(move || {
            if let Err(error) = write(&folder, &servers) {
                tracing::warn!(%error, "cannot save the other servers' addresses for the next start");
            }
        }));
    }
}

/// Reads the saved addresses. Logs a warning and returns `None` if the file is damaged.
///
/// Returns an empty set if the file is missing, which means that this server has never seen another server.
pub(super) fn read(folder: &Path) -> Option<BTreeSet<SocketAddr>> {
    let seeds = read_file(folder);
    if seeds.is_none() {
        tracing::warn!(
            "{}: the file is damaged, and ignored: this server finds the others by --join, or waits until they find it",
            folder.join(FILE).display()
        );
    }
    seeds
}

fn read_file(folder: &Path) -> Option<BTreeSet<SocketAddr>> {
    let text = match fs::read_to_string(folder.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Some(BTreeSet::new()),
        text => text.ok()?,
    };
    let mut addresses = text.as_str();
    if let Some(rest) = text.strip_prefix(CHECKSUM) {
        let (checksum, rest) = rest.split_once('\n')?;
        addresses = (checksum == checksum_of(rest)).then_some(rest)?;
    }
    let servers: Option<BTreeSet<_>> = addresses.lines().map(|line| line.parse().ok()).collect();
    // No version writes a file without addresses, so such a file is damaged.
    servers.filter(|servers| !servers.is_empty())
}

/// Replaces the file.
///
/// # Errors
///
/// Any I/O error; the old file is then unchanged.
pub(super) fn write(folder: &Path, servers: &BTreeSet<SocketAddr>) -> io::Result<()> {
    let mut addresses = String::new();
    for server in servers {
        // Writing to a string cannot fail.
        let _ = writeln!(addresses, "{server}");
    }
    let text = format!("{CHECKSUM}{}\n{addresses}", checksum_of(&addresses));
    replace_private_file(&folder.join(FILE), |file| file.write_all(text.as_bytes())).map(drop)
}

fn checksum_of(addresses: &str) -> String {
    format!("{:08x}", crc32fast::hash(addresses.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_addresses_are_refused_and_files_of_earlier_programs_are_read() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read(folder.path()), Some(BTreeSet::new()));
        let servers = ["127.0.0.1:7201", "[::1]:7202"].map(|server| server.parse().unwrap());
        let servers = BTreeSet::from(servers);
        let path = folder.path().join(FILE);
        fs::write(&path, "127.0.0.1:7201\n[::1]:7202\n").unwrap();
        assert_eq!(read(folder.path()).as_ref(), Some(&servers));
        write(folder.path(), &servers).unwrap();
        assert_eq!(read(folder.path()).as_ref(), Some(&servers));
        let whole = fs::read(&path).unwrap();
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(folder.path()), None, "bit {bit}");
        }
        for len in 0..whole.len() {
            fs::write(&path, &whole[..len]).unwrap();
            assert_eq!(read(folder.path()), None, "{len} bytes are left");
        }
    }
}
