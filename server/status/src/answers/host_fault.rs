//! Faults of the host that keep a running node from serving clients, with their fixes.

use std::io::ErrorKind;
use std::time::Duration;

use kv_basics::file_limit;

/// Time after which a request that waits for a disk gets an error. A healthy disk is slower only for moments.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// Open files and connections that a node needs at least to serve clients and gossip at the same time.
const FILES_MIN: u64 = 128;
/// With fewer free file descriptors, connections will soon be refused.
const FILES_SPARE: u64 = 16;

/// Fault of the host that a node runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFault {
    /// The disk of the store is full.
    DiskFull,
    /// The disk of the store is read-only.
    DiskReadOnly,
    /// The disk of the store fails for another reason.
    DiskFails,
    /// The limit of open files and connections is too low.
    FewFiles,
    /// Nearly all permitted files and connections are open.
    NoFilesLeft,
}

impl HostFault {
    const ALL: [Self; 5] =
        [Self::DiskFull, Self::DiskReadOnly, Self::DiskFails, Self::FewFiles, Self::NoFilesLeft];

    /// Classifies an error of the disk that has the store.
    #[must_use]
    pub const fn of_disk(error: ErrorKind) -> Self {
        match error {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::DiskFull,
            ErrorKind::ReadOnlyFilesystem => Self::DiskReadOnly,
            _ => Self::DiskFails,
        }
    }

    /// Checks whether the limit of open files will soon cause refused connections.
    #[must_use]
    pub fn of_files() -> Option<Self> {
        let (open, max) = file_limit::open_and_limit()?;
        if max < FILES_MIN {
            return Some(Self::FewFiles);
        }
        (open + FILES_SPARE > max).then_some(Self::NoFilesLeft)
    }

    /// Message of one line: the fault, a colon, and the fix.
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            Self::DiskFull => {
                "the disk with the store is full, so writes are refused: make room on it"
            }
            Self::DiskReadOnly => {
                "the disk with the store is read-only, so writes are refused: make it writable"
            }
            Self::DiskFails => {
                "the disk does not take the store, so writes are refused: the node's log says why"
            }
            Self::FewFiles => {
                "the node may have too few files and connections open at once: allow it 1024, by `ulimit -n 1024` or LimitNOFILE=1024"
            }
            Self::NoFilesLeft => {
                "the node has nearly as many files and connections open as it may: allow it more, by `ulimit -n` or LimitNOFILE="
            }
        }
    }

    /// Splits a line into fault and fix, if it is the message of a fault.
    #[must_use]
    pub fn named(line: &str) -> Option<(&'static str, &'static str)> {
        let trouble = Self::ALL.into_iter().find(|trouble| trouble.words() == line.trim_end())?;
        trouble.words().split_once(": ")
    }
}

impl core::fmt::Display for HostFault {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(self.words())
    }
}
