//! The server of a cell that `--cell` names, and the addresses of that name.
//!
//! The named server need not be in the node's gossip cluster, so the node may not see it go. The requests therefore
//! drive the lookups: a request gets an answer that is at most a second old, unless the DNS is slow or fails.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv_config::SeedAddr;
use kv_config::resolve::{Resolver, host_names};
use rumormill_mio::{Clock, HostName, LookupJob, spawn_lookup};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Age of an answer from which a request starts a new lookup.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// Time from the start of a lookup after which requests no longer wait for it, but use the last good answer.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

/// The value of `--cell`, with the last good answer for its host. All requests share one lookup.
#[derive(Debug)]
pub(crate) struct NamedCell {
    given: SeedAddr,
    name: Mutex<HostName>,
    clock: Clock,
    /// Notified when a lookup has finished.
    finished: Arc<Notify>,
}

impl NamedCell {
    /// Starts the first lookup, so that the name has a last good answer even before the first request.
    pub(crate) fn start(given: SeedAddr) -> Arc<Self> {
        // `--dns-server` applies only to the names in `--join`.
        let mut names = host_names(&[given.clone().into()], &Resolver::new(None), |_, found| found);
        Arc::new(Self::with_name(given, names.remove(0)))
    }

    fn with_name(given: SeedAddr, name: HostName) -> Self {
        let (name, clock) = (Mutex::new(name), Clock::start());
        let cell = Self { given, name, clock, finished: Arc::default() };
        drop(cell.poll());
        cell
    }

    /// Returns the addresses of the name, and whether they are stale because the last lookup has failed. Returns an
    /// error only if the name has never resolved.
    pub(crate) async fn addresses(&self) -> Result<(Vec<SocketAddr>, bool), String> {
        // This future must exist before the poll, or the end of the lookup could pass unnoticed.
        let finished = self.finished.notified();
        if let Some(wait) = self.time_to_wait() {
            // After a timeout, the last good answer serves.
            let _ = timeout(wait, finished).await;
        }
        let name = self.poll();
        let addrs = name.addresses().first.clone();
        if addrs.is_empty() {
            let error = name.error().unwrap_or("the name has no address yet");
            return Err(format!("{self}: {error}"));
        }
        Ok((addrs, name.error().is_some()))
    }

    /// Starts a lookup if one is due. Returns how long a request should wait for the running lookup, if at all.
    fn time_to_wait(&self) -> Option<Duration> {
        let name = self.poll();
        let elapsed = self.clock.now().saturating_since(name.running_since()?);
        let has_answer = !name.addresses().first.is_empty();
        if has_answer { LOOKUP_WAIT.checked_sub(elapsed) } else { Some(Duration::MAX) }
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

impl Deref for NamedCell {
    type Target = SeedAddr;

    fn deref(&self) -> &SeedAddr {
        &self.given
    }
}

impl std::fmt::Display for NamedCell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.given.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn requests_use_the_last_good_answer_while_the_dns_fails_or_hangs() {
        let (answers, receiver) = mpsc::channel::<Result<Vec<SocketAddr>, String>>();
        let receiver = Mutex::new(receiver);
        let name = HostName::new("server:8500".to_owned(), move || {
            let answer = receiver.lock().unwrap().recv().map_err(|error| error.to_string())?;
            answer.map(Into::into)
        });
        let cell = NamedCell::with_name("server:8500".parse().unwrap(), name);
        let [old, new] = [1, 2].map(|host| vec![SocketAddr::from(([192, 0, 2, host], 8500))]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let ask = || runtime.block_on(cell.addresses());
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
