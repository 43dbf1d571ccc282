//! The file with the last known addresses of the other servers. They are seeds at the next start, in addition to
//! `--join`. The file is separate from the database, so that it survives when a damaged database is moved away.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use rumormill_host::storage::replace_private_file;
use tokio::task::{JoinHandle, spawn_blocking};

/// Name of the file: a checksum in the first line, then one address per line. Earlier versions wrote no checksum, and
/// skip lines that are not addresses.
const FILE: &str = "servers";
const CHECKSUM: &str = "crc32 ";

/// Keeps the file up to date without waiting for the disk. A server whose disk hangs must still announce that by gossip.
#[derive(Debug)]
pub(super) struct SeedFile {
    folder: PathBuf,
    /// The content of the file. `None` if the file is damaged.
    saved: Option<BTreeSet<SocketAddr>>,
    writing: Option<JoinHandle<()>>,
}

impl SeedFile {
    /// `saved` is the result of [`read`].
    pub(super) const fn new(folder: PathBuf, saved: Option<BTreeSet<SocketAddr>>) -> Self {
        Self { folder, saved, writing: None }
    }

    /// Starts saving the addresses if they have changed. While a write is in progress, a later call does that.
    pub(super) fn update(&mut self, servers: BTreeSet<SocketAddr>) {
        let is_busy = self.writing.as_ref().is_some_and(|writing| !writing.is_finished());
        // An isolated server keeps the addresses that it has saved.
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

/// Reads the addresses. Returns `None` and logs a warning if the file is damaged. A missing file gives an empty set:
/// this server has never seen another.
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
    // No program writes an empty list.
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
        let folder = std::env::temp_dir().join(format!("coord-seeds-{}", std::process::id()));
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir(&folder).unwrap();
        assert_eq!(read(&folder), Some(BTreeSet::new()));
        let servers = ["127.0.0.1:7201", "[::1]:7202"].map(|server| server.parse().unwrap());
        let servers = BTreeSet::from(servers);
        let path = folder.join(FILE);
        fs::write(&path, "127.0.0.1:7201\n[::1]:7202\n").unwrap();
        assert_eq!(read(&folder).as_ref(), Some(&servers));
        write(&folder, &servers).unwrap();
        assert_eq!(read(&folder).as_ref(), Some(&servers));
        let whole = fs::read(&path).unwrap();
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&folder), None, "bit {bit}");
        }
        for len in 0..whole.len() {
            fs::write(&path, &whole[..len]).unwrap();
            assert_eq!(read(&folder), None, "{len} bytes are left");
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
