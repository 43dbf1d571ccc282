//! The servers of a cell that `--cell` names, and the addresses of those names.
//!
//! A named server need not be in the node's gossip cluster, so the node may not see it go. The requests therefore
//! drive the lookups: a request gets an answer that is at most a second old, unless the DNS is slow or fails.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_config::SeedAddr;
use kv_config::resolve::{Resolver, host_names};
use rumormill_mio::Clock;
use rumormill_net::{HostName, LookupJob, spawn_lookup};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Age of an answer from which a request starts a new lookup.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// Time from the start of a lookup after which requests no longer wait for it, but use the last good answer.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

/// The servers in `--cell`, in the given order. There is at least one.
#[derive(Debug)]
pub(crate) struct NamedCell(Vec<NamedServer>);

/// An address to which a name in `--cell` resolves.
#[derive(Debug)]
pub(crate) struct NamedAddr<'a> {
    pub(crate) addr: SocketAddr,
    /// The host as it was given, for which the server's certificate must be valid.
    pub(crate) host: &'a str,
    /// Whether the name is the first in `--cell`.
    pub(crate) is_first: bool,
    /// Whether the last lookup of the name has failed.
    pub(crate) is_stale: bool,
}

impl NamedCell {
    /// Starts to look the names up. Returns `None` if there are none.
    pub(crate) fn start<'a>(given: impl Iterator<Item = &'a SeedAddr>) -> Option<Arc<Self>> {
        let servers: Vec<_> = given.cloned().map(NamedServer::start).collect();
        (!servers.is_empty()).then(|| Arc::new(Self(servers)))
    }

    /// Returns whether `--cell` has several entries, which may belong to different cells by mistake.
    pub(crate) const fn is_list(&self) -> bool {
        self.0.len() > 1
    }

    /// Returns the addresses of all names. Returns an error only if no name has ever resolved.
    pub(crate) async fn addresses(&self) -> Result<Vec<NamedAddr<'_>>, String> {
        // A name whose lookup hangs must not hold up the others, unless there is no address at all.
        if self.is_list()
            && let Ok(addrs) = self.resolve(LOOKUP_WAIT).await
        {
            return Ok(addrs);
        }
        self.resolve(Duration::MAX).await
    }

    /// Collects the addresses. `first_wait` limits the wait for a name that has never resolved.
    async fn resolve(&self, first_wait: Duration) -> Result<Vec<NamedAddr<'_>>, String> {
        // The other lookups run while we wait for the first one, so that the waits do not add up.
        for server in &self.0[1..] {
            drop(server.poll());
        }
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for (index, server) in self.0.iter().enumerate() {
            match server.addresses(first_wait).await {
                Ok((addrs, is_stale)) => {
                    let host = &server.given.host;
                    let named = |addr| NamedAddr { addr, host, is_first: index == 0, is_stale };
                    found.extend(addrs.into_iter().map(named));
                }
                Err(error) => errors.push(error),
            }
        }
        if found.is_empty() { Err(errors.join("; ")) } else { Ok(found) }
    }
}

/// An entry of `--cell`, with the last good answer for its host. All requests share one lookup.
#[derive(Debug)]
struct NamedServer {
    given: SeedAddr,
    name: Mutex<HostName>,
    clock: Clock,
    /// Notified when a lookup has finished.
    finished: Arc<Notify>,
}

impl NamedServer {
    /// Starts the first lookup, so that the name has a last good answer even before the first request.
    fn start(given: SeedAddr) -> Self {
        // `--dns-server` applies only to the names in `--join`.
        let mut names = host_names(&[given.clone().into()], &Resolver::new(None), |_, found| found);
        Self::with_name(given, names.remove(0))
    }

    fn with_name(given: SeedAddr, name: HostName) -> Self {
        let (name, clock) = (Mutex::new(name), Clock::start());
        let server = Self { given, name, clock, finished: Arc::default() };
        drop(server.poll());
        server
    }

    /// Returns the addresses of the name, and whether they are stale because the last lookup has failed. Returns an
    /// error only if the name has never resolved.
    async fn addresses(&self, first_wait: Duration) -> Result<(Vec<SocketAddr>, bool), String> {
        // This future must exist before the poll, or the end of the lookup could pass unnoticed.
        let finished = self.finished.notified();
        if let Some(wait) = self.time_to_wait(first_wait) {
            // After a timeout, the last good answer serves.
            let _ = timeout(wait, finished).await;
        }
        let name = self.poll();
        let addrs = name.addresses().first.clone();
        if addrs.is_empty() {
            let error = name.error().unwrap_or("the name has no address yet");
            return Err(format!("{}: {error}", self.given));
        }
        Ok((addrs, name.error().is_some()))
    }

    /// Starts a lookup if one is due. Returns how long a request should wait for the running lookup, if at all.
    fn time_to_wait(&self, first_wait: Duration) -> Option<Duration> {
        let name = self.poll();
        let elapsed = self.clock.now().saturating_since(name.running_since()?);
        let has_answer = !name.addresses().first.is_empty();
        let wait = if has_answer { LOOKUP_WAIT } else { first_wait };
        wait.checked_sub(elapsed)
    }

    fn poll(&self) -> MutexGuard<'_, HostName> {
        let spawn = |job: LookupJob| {
            let finished = Arc::clone(&self.finished);
            spawn_lookup(job, move || finished.notify_waiters());
        };
        let mut name = self.name.lock().unwrap_or_else(PoisonError::into_inner);
        // A result may have waited for hours, in which case the second round starts the next lookup.
        let now = self.clock.now();
        while name.poll(now, LOOKUP_INTERVAL, &spawn).is_some() {}
        name
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_name_that_fails_or_hangs_does_not_hide_the_others() {
        let addr = SocketAddr::from(([192, 0, 2, 1], 8500));
        let mut answers = Vec::new();
        let servers = ["hangs:1", "fails:1", "works:1"].map(|given| {
            let (sender, receiver) = mpsc::channel::<Result<Vec<SocketAddr>, String>>();
            answers.push(sender);
            let receiver = Mutex::new(receiver);
            let name = HostName::new(given.to_owned(), move || {
                receiver.lock().unwrap().recv().map_err(|error| error.to_string())?.map(Into::into)
            });
            NamedServer::with_name(given.parse().unwrap(), name)
        });
        answers[1].send(Err("no such name".to_owned())).unwrap();
        answers[2].send(Ok(vec![addr])).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(servers[2].addresses(Duration::MAX)).unwrap();
        let cell = NamedCell(servers.into());
        let found = runtime.block_on(cell.addresses()).unwrap();
        assert!(
            matches!(found[..], [NamedAddr { host: "works", is_first: false, .. }]),
            "{found:?}"
        );
    }

    #[test]
    fn requests_use_the_last_good_answer_while_the_dns_fails_or_hangs() {
        let (answers, receiver) = mpsc::channel::<Result<Vec<SocketAddr>, String>>();
        let receiver = Mutex::new(receiver);
        let name = HostName::new("server:8500".to_owned(), move || {
            let answer = receiver.lock().unwrap().recv().map_err(|error| error.to_string())?;
            answer.map(Into::into)
        });
        let server = NamedServer::with_name("server:8500".parse().unwrap(), name);
        let [old, new] = [1, 2].map(|host| vec![SocketAddr::from(([192, 0, 2, host], 8500))]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let ask = || runtime.block_on(server.addresses(Duration::MAX));
        let wait_for = |expected| {
            let is_there = (0..3_000).any(|_| {
                std::thread::sleep(Duration::from_millis(10));
                ask() == expected
            });
            assert!(is_there, "{expected:?} differs from {:?}", ask());
        };
        answers.send(Ok(old.clone())).unwrap();
        assert_eq!(ask(), Ok((old.clone(), false)));
        std::thread::sleep(LOOKUP_INTERVAL);
        assert_eq!(ask(), Ok((old.clone(), false)), "the second lookup hangs");
        answers.send(Err("no such name".to_owned())).unwrap();
        wait_for(Ok((old, true)));
        answers.send(Ok(new.clone())).unwrap();
        wait_for(Ok((new, false)));
    }
}
