//! The process's limit of open files. Connections, gossip and the disk all need file descriptors.

use std::sync::LazyLock;

/// File descriptors reserved for gossip, the disk and the rest. Gossip alone can have 128 streams.
const RESERVED: usize = 160;
/// Minimum number of connections, however low the limit is, so that operators can still diagnose the process.
const CONNECTIONS_MIN: usize = 16;

static LIMIT: LazyLock<usize> = LazyLock::new(raise_limit);

/// Returns the maximum number of client connections of all ports together.
#[must_use]
pub fn max_connections() -> usize {
    LIMIT.saturating_sub(RESERVED).max(CONNECTIONS_MIN)
}

/// A port's part of [`max_connections`], in 32nds. The parts of a node add up to the whole, and so do those of a cell's
/// server. The clients of one port can therefore never take the file descriptors of another port.
#[derive(Clone, Copy, Debug)]
pub struct Share(usize);

impl Share {
    /// The HTTP port of a cell's server.
    pub const CELL_HTTP: Self = Self(18);
    /// The Redis port and the Sentinel port of a cell's server, together.
    pub const CELL_REDIS: Self = Self(10);
    /// The port for the other servers of the cell. The port for other datacentres has the same share again.
    pub const CELL_PEERS: Self = Self(2);
    /// The Redis port of a node.
    pub const NODE_REDIS: Self = Self(18);
    /// The TCP connections to a node's DNS port. Forwarded DNS queries have the same share again. The node's HTTP port
    /// gets all that DNS and Redis do not use.
    pub const NODE_DNS: Self = Self(2);

    /// Returns the number of file descriptors in this share.
    #[must_use]
    pub fn files(self) -> usize {
        (max_connections().saturating_mul(self.0) / 32).max(1)
    }
}

/// Raises the limit as far as allowed, and returns the result. Many systems start a process with 1024.
#[cfg(unix)]
fn raise_limit() -> usize {
    use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
    /// Limits to try. The second is the maximum on macOS.
    const WANTED: [rlim_t; 2] = [32_768, 10_240];
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return 1_024 };
    let mut more = WANTED.into_iter().map(|wanted| wanted.min(hard)).filter(|&more| more > soft);
    let more = more.find(|&more| setrlimit(Resource::RLIMIT_NOFILE, more, hard).is_ok());
    usize::try_from(more.unwrap_or(soft)).unwrap_or(usize::MAX)
}

#[cfg(not(unix))]
fn raise_limit() -> usize {
    usize::MAX
}

/// Returns the number of open files and connections of this process, and the limit.
#[cfg(unix)]
#[must_use]
pub fn open_and_limit() -> Option<(u64, u64)> {
    use nix::errno::Errno;
    use nix::sys::resource::{Resource, getrlimit};
    let (max, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let open = match std::fs::read_dir("/dev/fd") {
        Ok(open) => open.count() as u64,
        // At the limit, this folder cannot be opened either.
        Err(error) if error.raw_os_error() == Some(Errno::EMFILE as i32) => max,
        Err(_) => 0,
    };
    Some((open, max))
}

/// Returns the number of open files and connections of this process, and the limit.
#[cfg(not(unix))]
#[must_use]
pub const fn open_and_limit() -> Option<(u64, u64)> {
    None
}
