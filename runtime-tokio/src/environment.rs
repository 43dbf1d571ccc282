//! Everything nondeterministic that a member takes from its host: random numbers, the wall clock, files, host names,
//! threads, and the order in which `select!` polls.
//!
//! Within a simulation, each of these comes from the simulated world instead, so that a seed repeats a run exactly.
//! Other modules of this crate must therefore use this module instead of calling the operating system directly.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use rumormill_net::{Clock, LookupJob, StartError};
use tokio::task::JoinHandle;

/// Returns early with the given expression if this thread runs a simulation. Otherwise does nothing.
macro_rules! return_if_simulated {
    (|$world:pat_param| $simulated:expr) => {
        #[cfg(feature = "simulation")]
        if let Some($world) = crate::simulation::world::World::current() {
            return $simulated;
        }
    };
}

/// Wrapper of tokio's `select!` that is deterministic within a simulation.
///
/// Tokio polls the branches in a random order, and stable tokio cannot seed that generator. So a simulation polls them
/// from top to bottom. In production the order stays random, so that a busy branch cannot starve the others.
macro_rules! select {
    ($($branches:tt)*) => {{
        #[cfg(feature = "simulation")]
        let selected = if crate::simulation::world::World::current().is_some() {
            tokio::select! { biased; $($branches)* }
        } else {
            tokio::select! { $($branches)* }
        };
        #[cfg(not(feature = "simulation"))]
        let selected = tokio::select! { $($branches)* };
        selected
    }};
}
pub(crate) use select;

/// Returns `N` random bytes.
pub(crate) fn entropy<const N: usize>() -> io::Result<[u8; N]> {
    return_if_simulated!(|world| Ok(world.entropy()));
    rumormill_net::entropy()
}

/// The wall clock of the host on which a member runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WallClock {
    /// Address of the member, by which a simulation finds the host.
    #[cfg_attr(not(feature = "simulation"), allow(dead_code, reason = "there is one real clock"))]
    pub(crate) member: SocketAddr,
}

impl WallClock {
    /// Time since the Unix epoch.
    pub(crate) fn read(self) -> Duration {
        return_if_simulated!(|world| world.wall_clock_at(self.member));
        rumormill_net::wall_clock()
    }
}

/// Starts the clock that measures how long the machine is suspended. A simulated machine has none.
pub(crate) fn start_host_clock() -> Option<Clock> {
    return_if_simulated!(|_| None);
    Some(Clock::start())
}

/// Spawns the task of the member at this address. A simulation suspends the task while the member's host is paused.
#[cfg_attr(not(feature = "simulation"), allow(unused_variables, reason = "there is one real host"))]
pub(crate) fn spawn_member(member: SocketAddr, task: impl Future<Output = ()> + Send + 'static) {
    return_if_simulated!(|world| world.spawn_member(member, task));
    tokio::spawn(task);
}

/// Runs a job that may block. A simulation uses an ordinary task instead of a thread, because the timing of a thread is
/// not reproducible.
pub(crate) fn spawn_blocking<R: Send + 'static>(
    job: impl FnOnce() -> R + Send + 'static,
) -> JoinHandle<R> {
    return_if_simulated!(|_| tokio::spawn(async move { job() }));
    tokio::task::spawn_blocking(job)
}

/// Runs the lookup of a host name on a thread, and then calls `wake`. A simulation uses a task instead.
///
/// Tokio's pool of blocking threads would make the shutdown of the runtime wait for a silent DNS server.
pub(crate) fn spawn_lookup(job: LookupJob, wake: impl FnOnce() + Send + 'static) {
    return_if_simulated!(|_| drop(tokio::spawn(async move {
        job();
        wake();
    })));
    rumormill_net::spawn_lookup(job, wake);
}

/// Resolves the `HOST:PORT` of a seed, preferring the address family of `own`. Blocks.
pub(crate) fn resolve(own: SocketAddr, seed: &str) -> Result<Vec<SocketAddr>, StartError> {
    return_if_simulated!(|world| world.resolve(seed));
    rumormill_net::resolve_for(own, seed)
}

/// The disk of the host on which a member runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk {
    /// Address of the member, by which a simulation finds the host.
    #[cfg_attr(not(feature = "simulation"), allow(dead_code, reason = "there is one real disk"))]
    pub(crate) member: SocketAddr,
}

impl Disk {
    pub(crate) fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        return_if_simulated!(|world| world.read_file(self.member, path));
        fs::read(path)
    }

    /// Replaces a file atomically: writes a new file and renames it.
    pub(crate) fn write(self, path: &Path, content: &[u8]) -> io::Result<()> {
        return_if_simulated!(|world| world.write_file(self.member, path, content));
        let mut new = path.as_os_str().to_owned();
        new.push(".new");
        let mut file = File::create(&new)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        // The rename must survive a power failure, too.
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        if cfg!(unix) { File::open(folder.unwrap_or(Path::new(".")))?.sync_all() } else { Ok(()) }
    }
}
