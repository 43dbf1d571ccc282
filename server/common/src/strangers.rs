//! The budget of a port for connections that have not authenticated.
//!
//! Suppose that a stranger opens silent connections to a port. If those connections counted against the port's limit,
//! they would keep out the clients that have the secret. If the port stopped accepting instead, those clients would wait
//! behind the stranger in the kernel's queue. So a port always accepts, and each new connection first takes a seat in a
//! small budget of its own. When that budget is full, the address with the most seats loses its oldest seat. A client
//! that authenticates gives up its seat, and only then counts against the port's limit.
//!
//! Valid clients are strangers too until they have spoken, and thousands of them may connect at once. So strangers may
//! also borrow the places that clients leave free. No client loses by that, because a client always begins as a stranger,
//! and takes its place along when it authenticates.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::metrics::Metrics;

/// Maximum number of unauthenticated connections of a port, which bounds their memory. A port's listen queue holds as
/// many connections, so the port can take in any burst that the kernel has accepted.
pub const STRANGERS_MAX: usize = 4_096;
/// Maximum number of file descriptors that a port sets aside for strangers, and so withholds from clients.
const RESERVE_MAX: usize = 1_024;

/// Number of connections that newer connections have displaced, at all ports of the process.
static DISPLACED: AtomicU64 = AtomicU64::new(0);

/// Counts a connection that was closed to make room. Only a port that does not use [`Strangers`] must call this.
pub fn count_displaced() {
    DISPLACED.fetch_add(1, Ordering::Relaxed);
}

/// Adds the metric about displaced connections.
pub fn add_metrics(metrics: &mut Metrics) {
    let help = "Unauthenticated connections that a full port has closed to make room for newer connections.";
    metrics.add("connections_displaced_total", help, DISPLACED.load(Ordering::Relaxed));
}

/// The numbers of connections that a port allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortLimits {
    /// Maximum number of connections that have authenticated, or need not.
    pub clients: usize,
    /// Number of places that are reserved for other connections. 0 if the port asks for no secret.
    pub strangers: usize,
}

impl PortLimits {
    /// Divides the `files` of a port. A port that asks for a secret sets a quarter aside for strangers.
    #[must_use]
    pub fn new(files: usize, clients_max: usize, requires_secret: bool) -> Self {
        let strangers = if requires_secret { files.div_ceil(4).min(RESERVE_MAX) } else { 0 };
        Self { clients: (files - strangers).min(clients_max), strangers }
    }
}

/// The unauthenticated connections of a port.
#[derive(Debug)]
pub struct Strangers {
    seats_max: usize,
    state: Mutex<Seating>,
}

#[derive(Debug, Default)]
struct Seating {
    last_id: u64,
    taken: usize,
    /// The seats of each source by their ids, each with the signal that closes its connection.
    by_source: BTreeMap<IpAddr, BTreeMap<u64, Arc<Notify>>>,
}

impl Seating {
    fn remove(&mut self, source: IpAddr, id: u64) -> Option<Arc<Notify>> {
        let seats = self.by_source.get_mut(&source)?;
        let eviction = seats.remove(&id)?;
        if seats.is_empty() {
            self.by_source.remove(&source);
        }
        self.taken -= 1;
        Some(eviction)
    }

    /// Takes the oldest seat from the source that has the most seats.
    fn evict(&mut self) -> Option<Arc<Notify>> {
        let candidates = self.by_source.iter().filter_map(|(&source, seats)| {
            Some((core::cmp::Reverse(seats.len()), *seats.keys().next()?, source))
        });
        let (_, id, source) = candidates.min()?;
        self.remove(source, id)
    }
}

impl Strangers {
    /// Creates a budget of `seats_max` connections.
    #[must_use]
    pub fn new(seats_max: usize) -> Arc<Self> {
        Arc::new(Self { seats_max, state: Mutex::default() })
    }

    /// Gives a connection a seat. The connection must close when `eviction` is notified.
    #[must_use]
    pub fn seat(self: &Arc<Self>, from: IpAddr, eviction: &Arc<Notify>) -> Seat {
        self.seat_borrowing(0, from, eviction)
    }

    /// Like [`seat`](Self::seat), at a port whose clients leave `free_places` unused.
    pub(crate) fn seat_borrowing(
        self: &Arc<Self>,
        free_places: usize,
        from: IpAddr,
        eviction: &Arc<Notify>,
    ) -> Seat {
        let mut state = self.lock();
        if state.taken >= (self.seats_max + free_places).min(STRANGERS_MAX)
            && let Some(evicted) = state.evict()
        {
            count_displaced();
            evicted.notify_one();
        }
        state.last_id += 1;
        state.taken += 1;
        let seat = Seat { strangers: Arc::clone(self), source: source(from), id: state.last_id };
        state.by_source.entry(seat.source).or_default().insert(seat.id, Arc::clone(eviction));
        seat
    }

    fn lock(&self) -> MutexGuard<'_, Seating> {
        // A panic leaves valid numbers.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of one connection in the budget. Dropping it frees the place.
#[derive(Debug)]
pub struct Seat {
    strangers: Arc<Strangers>,
    source: IpAddr,
    id: u64,
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.strangers.lock().remove(self.source, self.id);
    }
}

/// Address by which clients are grouped: IPv6 by /64 network, since clients can freely choose addresses within.
pub(crate) fn source(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V6(ip) if !ip.is_loopback() => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_from_one_network_evicts_only_its_own_connections() {
        let strangers = Strangers::new(4);
        let seat = |from: &str| strangers.seat(from.parse().unwrap(), &Arc::default());
        let client = seat("192.0.2.1");
        let crowd: Vec<_> = (0..100).map(|host| seat(&format!("2001:db8::{host}"))).collect();
        let ids = |source| strangers.lock().by_source[&source].keys().copied().collect::<Vec<_>>();
        assert_eq!(ids(client.source), [1]);
        assert_eq!(ids(crowd[0].source), [99, 100, 101]);
        drop((client, crowd));
        let state = strangers.lock();
        assert!(state.taken == 0 && state.by_source.is_empty());
    }
}
