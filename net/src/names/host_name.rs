//! A host name, its lookups in the background, and its last good answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;
use std::{fmt, thread};

use rumormill::Instant;

/// Addresses of a seed, without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// Addresses to try first. A successful lookup returns at least one.
    pub first: Vec<SocketAddr>,
    /// Addresses to try if the first ones do not answer: the same hosts with another port.
    pub otherwise: Vec<SocketAddr>,
}

impl Addresses {
    /// Iterates over all addresses in the order in which they should be tried.
    pub fn all(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.first.iter().chain(&self.otherwise).copied()
    }

    /// Whether `addr` is among the addresses.
    #[must_use]
    pub fn include(&self, addr: SocketAddr) -> bool {
        self.all().any(|found| found == addr)
    }
}

impl From<Vec<SocketAddr>> for Addresses {
    fn from(first: Vec<SocketAddr>) -> Self {
        Self { first, otherwise: Vec::new() }
    }
}

/// A lookup that may block. The caller runs it in the background, and polls the name again afterwards.
pub type LookupJob = Box<dyn FnOnce() + Send>;

/// Runs a lookup on a new thread, and then calls `wake`. A lookup that hangs does not delay the exit of the process.
pub fn spawn_lookup(job: LookupJob, wake: impl FnOnce() + Send + 'static) {
    let run = move || {
        job();
        wake();
    };
    // If the system refuses the thread, the job is dropped, and `HostName::poll` counts that as a failed lookup.
    let _ = thread::Builder::new().name("resolver".to_owned()).spawn(run);
}

/// Addresses of a name, or the reason why it has none, as a message for people.
type Answer = Result<Addresses, String>;
/// Blocking lookup of one name.
type Resolve = Arc<dyn Fn() -> Answer + Send + Sync>;

/// A host name with its last good answer. At most one lookup of the name runs at a time.
pub struct HostName {
    pub(super) text: String,
    /// `None` if the text is an address, which needs no lookup.
    resolve: Option<Resolve>,
    pub(super) addresses: Addresses,
    error: Option<String>,
    /// Start of the latest lookup.
    started_at: Option<Instant>,
    running: Option<Receiver<Answer>>,
}

impl HostName {
    /// Creates a name that has no addresses yet. `resolve` may block.
    pub fn new(text: String, resolve: impl Fn() -> Answer + Send + Sync + 'static) -> Self {
        Self::with(text, Some(Arc::new(resolve)), Addresses::default())
    }

    /// Creates a name that always stands for one address.
    #[must_use]
    pub fn fixed(addr: SocketAddr) -> Self {
        Self::with(addr.to_string(), None, vec![addr].into())
    }

    fn with(text: String, resolve: Option<Resolve>, addresses: Addresses) -> Self {
        Self { text, resolve, addresses, error: None, started_at: None, running: None }
    }

    /// Returns the name as it was given.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the answer of the last successful lookup, which is empty if there was none.
    #[must_use]
    pub const fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the error of the last lookup, if that lookup has failed.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns the start of the lookup that is running, if any.
    #[must_use]
    pub fn running_since(&self) -> Option<Instant> {
        self.running.as_ref().and(self.started_at)
    }

    /// Records the result of a first lookup that the caller has made itself.
    #[must_use]
    pub fn with_answer(mut self, now: Instant, answer: Result<Vec<SocketAddr>, String>) -> Self {
        self.started_at = Some(now);
        match answer {
            Ok(addresses) => self.addresses = addresses.into(),
            Err(error) => self.error = Some(error),
        }
        self
    }

    /// Returns when the next lookup is due. Returns `None` while a lookup runs, and if no further one is needed.
    pub(super) fn due_at(&self, interval: Duration) -> Option<Instant> {
        let Some(started_at) = self.started_at else { return Some(Instant::ZERO) };
        (self.running.is_none() && self.resolve.is_some()).then(|| started_at + interval)
    }

    /// Passes a lookup to `spawn` if the last one began at least `interval` ago, and takes the result of a lookup that
    /// has finished. In the second case, the function returns the addresses that the name had before.
    pub fn poll(
        &mut self,
        now: Instant,
        interval: Duration,
        spawn: &dyn Fn(LookupJob),
    ) -> Option<Addresses> {
        if self.due_at(interval).is_some_and(|due_at| due_at <= now) {
            self.started_at = Some(now);
            let Some(resolve) = self.resolve.clone() else { return Some(Addresses::default()) };
            let (sender, receiver) = mpsc::channel();
            self.running = Some(receiver);
            // The receiver is gone if the name has been dropped in the meantime.
            spawn(Box::new(move || sender.send(resolve()).unwrap_or_default()));
        }
        let answer = match self.running.as_ref()?.try_recv() {
            Ok(answer) => answer,
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Disconnected) => {
                Err("the thread of the lookup has failed".to_owned())
            }
        };
        self.running = None;
        let before = self.addresses.clone();
        match answer {
            Ok(addresses) => (self.addresses, self.error) = (addresses, None),
            // The name keeps its addresses, because a partition may also have cut off the DNS server.
            Err(error) => {
                if self.error.as_ref() != Some(&error) {
                    tracing::warn!(name = %self.text, %error, "a name was not resolved, and will be looked up again");
                }
                self.error = Some(error);
            }
        }
        Some(before)
    }
}

impl fmt::Debug for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostName").field(&self.text).field(&self.addresses).finish()
    }
}
