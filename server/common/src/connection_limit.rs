//! Limits on the clients of an HTTP port. Each connection takes a file descriptor. Requests take memory until the
//! response, and responses until the client has read all.
//!
//! When a limit is reached, new clients replace idle ones. A source address can use at most three quarters of either
//! limit, so that other clients are still served.
//!
//! Connections that have not authenticated count against neither limit. They have [a budget of their own](crate::strangers).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::client_memory::{ClientMemory, round_down_to_step};
use crate::strangers::{PortLimits, Seat, Strangers, source};

/// Maximum size in bytes of the requests and responses kept for all clients together.
const MEMORY_MAX: usize = 256 << 20;
/// Length in bytes from which a stranger's request counts as long. A stranger's request ends with its head.
const LONG_REQUEST_LEN: usize = 8 << 10;
/// Maximum number of strangers with a long request. This limit bounds the memory of strangers.
const LONG_REQUESTS_MAX: usize = 64;

/// Connections of a port, with limits.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    connections_max: usize,
    memory_max: usize,
    /// `None` if the port asks for no secret.
    strangers: Option<Arc<Strangers>>,
    long_requests: Arc<Strangers>,
    state: Mutex<LimiterState>,
}

#[derive(Debug)]
struct LimiterState {
    /// Logical clock for the start of idle times, and for connection ids.
    clock: u64,
    connections: BTreeMap<u64, Connection>,
    sources: BTreeMap<IpAddr, SourceUsage>,
    memory: ClientMemory,
}

#[derive(Debug)]
struct Connection {
    source: IpAddr,
    /// Logical time of the last response; `None` while a request is being answered.
    idle_since: Option<u64>,
    /// Memory in bytes that is accounted to the connection.
    memory: usize,
    /// Notified when the connection has to close.
    eviction: Arc<Notify>,
}

/// Resources used by all connections of one source.
#[derive(Debug, Default)]
struct SourceUsage {
    connections: usize,
    memory: usize,
}

impl LimiterState {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Finds the connection that has been idle for the longest time, among those that match.
    fn longest_idle(&self, matches: impl Fn(&Connection) -> bool) -> Option<u64> {
        let matching = self.connections.iter().filter(|(_, connection)| matches(connection));
        matching.filter_map(|(&id, it)| Some((it.idle_since?, id))).min().map(|(_, id)| id)
    }

    fn remove(&mut self, id: u64) -> Option<Connection> {
        self.set_memory(id, 0);
        self.memory.remove(id);
        let connection = self.connections.remove(&id)?;
        if let Some(usage) = self.sources.get_mut(&connection.source) {
            usage.connections -= 1;
            if usage.connections == 0 {
                self.sources.remove(&connection.source);
            }
        }
        Some(connection)
    }

    /// Sets the memory of a connection. Returns the memory of its source.
    fn set_memory(&mut self, id: u64, memory: usize) -> Option<usize> {
        let connection = self.connections.get_mut(&id)?;
        let before = core::mem::replace(&mut connection.memory, memory);
        let usage = self.sources.get_mut(&connection.source)?;
        usage.memory = usage.memory + memory - before;
        self.memory.change(id, before, memory);
        Some(usage.memory)
    }
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: PortLimits) -> Arc<Self> {
        Self::with_memory(limits, MEMORY_MAX)
    }

    fn with_memory(limits: PortLimits, memory_max: usize) -> Arc<Self> {
        let state = LimiterState {
            clock: 0,
            connections: BTreeMap::new(),
            sources: BTreeMap::new(),
            memory: ClientMemory::new(memory_max),
        };
        Arc::new(Self {
            connections_max: limits.clients,
            memory_max,
            strangers: (limits.strangers > 0).then(|| Strangers::new(limits.strangers)),
            long_requests: Strangers::new(LONG_REQUESTS_MAX),
            state: Mutex::new(state),
        })
    }

    fn lock(&self) -> MutexGuard<'_, LimiterState> {
        // A panic leaves valid numbers.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Admits a new connection. At a port that asks for a secret, the connection begins as a stranger. Otherwise the
    /// connection is a client at once, and the result is `None` if there is no room for it.
    pub(crate) fn admit(self: &Arc<Self>, from: IpAddr) -> Option<Arc<ConnectionSlot>> {
        let id = self.lock().tick();
        let slot = Arc::new(ConnectionSlot {
            limiter: Arc::clone(self),
            id,
            source: source(from),
            eviction: Arc::default(),
            seats: Mutex::default(),
            request_len: AtomicUsize::new(0),
            response_len: AtomicUsize::new(0),
            unsent_len: AtomicUsize::new(0),
            accounted: AtomicUsize::new(0),
            is_active: AtomicBool::new(false),
            is_refused: AtomicBool::new(false),
        });
        slot.demote();
        (slot.is_stranger() || self.add_client(&slot).is_some()).then_some(slot)
    }

    /// Counts a connection as a client, evicting an idle client if a limit is reached. `None` if all are active.
    fn add_client(&self, slot: &ConnectionSlot) -> Option<()> {
        let ConnectionSlot { id, source, .. } = *slot;
        let mut state = self.lock();
        let of_source = state.sources.get(&source).map_or(0, |usage| usage.connections);
        let evicted = if of_source >= source_share(self.connections_max) {
            Some(state.longest_idle(|connection| connection.source == source)?)
        } else if state.connections.len() >= self.connections_max {
            Some(state.longest_idle(|_| true)?)
        } else {
            None
        };
        if let Some(connection) = evicted.and_then(|id| state.remove(id)) {
            connection.eviction.notify_one();
        }
        let idle_since = (!slot.is_active()).then(|| state.tick());
        let connection =
            Connection { source, idle_since, memory: 0, eviction: Arc::clone(&slot.eviction) };
        state.connections.insert(id, connection);
        state.memory.add(id);
        state.sources.entry(source).or_default().connections += 1;
        Some(())
    }
}

/// Maximum share of a limit for a single source.
const fn source_share(limit: usize) -> usize {
    limit - limit / 4
}

/// An admitted connection. Dropping it releases the resources.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    limiter: Arc<ConnectionLimiter>,
    id: u64,
    source: IpAddr,
    eviction: Arc<Notify>,
    /// The seats of a stranger: one for the connection, and another for a long request. A client has none.
    seats: Mutex<Vec<Seat>>,
    /// Received bytes of the request.
    request_len: AtomicUsize,
    /// Length of the response. It takes memory until the system has taken the last byte.
    response_len: AtomicUsize,
    /// Bytes of the response that the system has not taken yet.
    unsent_len: AtomicUsize,
    /// Memory that the limiter has on record for the connection.
    accounted: AtomicUsize,
    /// Set from the complete head of a request to its response.
    is_active: AtomicBool,
    /// Set if there is no memory for the request or the response.
    is_refused: AtomicBool,
}

impl ConnectionSlot {
    /// Waits until the connection has to close in favour of other clients.
    pub(crate) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    /// Returns whether the port asks for a secret that the connection has not shown.
    pub(crate) fn is_stranger(&self) -> bool {
        !self.seats().is_empty()
    }

    /// Turns a stranger into a client. Returns `false` if there is no room for another client.
    pub(crate) fn promote(&self) -> bool {
        let mut seats = self.seats();
        if !seats.is_empty() && self.limiter.add_client(self).is_some() {
            seats.clear();
        }
        seats.is_empty()
    }

    /// Turns the connection into a stranger, if the port asks for a secret.
    pub(crate) fn demote(&self) {
        let mut seats = self.seats();
        if let Some(strangers) = self.limiter.strangers.as_ref().filter(|_| seats.is_empty()) {
            let mut state = self.limiter.lock();
            state.remove(self.id);
            let free_places = self.limiter.connections_max.saturating_sub(state.connections.len());
            self.accounted.store(0, Ordering::Relaxed);
            seats.push(strangers.seat_borrowing(free_places, self.source, &self.eviction));
        }
    }

    fn seats(&self) -> MutexGuard<'_, Vec<Seat>> {
        self.seats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the connection as active until the returned guard is dropped. Active connections are not evicted as idle.
    pub(crate) fn begin_request(self: &Arc<Self>) -> ActiveRequest {
        self.is_active.store(true, Ordering::Relaxed);
        self.is_refused.store(false, Ordering::Relaxed);
        self.response_len.store(0, Ordering::Relaxed);
        self.unsent_len.store(0, Ordering::Relaxed);
        self.set_idle(false);
        ActiveRequest(Arc::clone(self))
    }

    /// Returns whether a request waits for its response.
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Lets a new client evict the connection like an idle one, although its request has no response yet.
    pub(crate) fn allow_eviction(&self) {
        self.set_idle(true);
    }

    fn set_idle(&self, is_idle: bool) {
        let mut state = self.limiter.lock();
        let now = state.tick();
        // The connection may have been evicted just now.
        if let Some(connection) = state.connections.get_mut(&self.id) {
            connection.idle_since = is_idle.then_some(now);
        }
    }

    /// Accounts for received bytes of a request. Returns `false` if there is no memory for them and the request has no
    /// complete head. After that, the refusal is sent as the response instead.
    pub(crate) fn add_received(&self, len: usize) -> bool {
        self.request_len.fetch_add(len, Ordering::Relaxed);
        self.update_memory() || self.is_active()
    }

    /// Replaces the request by a response of this length in the accounts. Returns `false` if there is no memory.
    pub(crate) fn set_response(&self, len: usize) -> bool {
        self.request_len.store(0, Ordering::Relaxed);
        self.response_len.store(len, Ordering::Relaxed);
        self.unsent_len.store(len, Ordering::Relaxed);
        self.update_memory()
    }

    /// Records that the system has taken bytes of the response.
    pub(crate) fn on_sent(&self, len: usize) {
        let before = self.unsent_len.load(Ordering::Relaxed);
        if before > 0 {
            self.unsent_len.store(before.saturating_sub(len), Ordering::Relaxed);
            if before <= len {
                self.response_len.store(0, Ordering::Relaxed);
                self.update_memory();
                self.set_idle(true);
            }
        }
    }

    /// Returns whether the present request was refused for lack of memory.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    /// Reports the present memory to the limiter. Beyond the limit, the clients with the highest usage are evicted.
    /// Returns `false` if this client is among them, or if the source exceeds its share.
    fn update_memory(&self) -> bool {
        let parts =
            [&self.request_len, &self.response_len].map(|part| part.load(Ordering::Relaxed));
        let mut seats = self.seats();
        if seats.len() == 1 && parts[0] >= LONG_REQUEST_LEN {
            seats.push(self.limiter.long_requests.seat(self.source, &self.eviction));
        }
        if !seats.is_empty() {
            return true;
        }
        let max = self.limiter.memory_max;
        // A single response may be larger than the whole limit: a backup.
        let now = round_down_to_step(parts[0].saturating_add(parts[1]).min(max / 2));
        if self.accounted.swap(now, Ordering::Relaxed) == now {
            return !self.is_refused();
        }
        let mut state = self.limiter.lock();
        let of_source = state.set_memory(self.id, now);
        let mut has_room = of_source.is_some_and(|memory| memory <= source_share(max));
        while let Some(id) = state.memory.evict() {
            if id == self.id {
                has_room = false;
            } else if let Some(connection) = state.remove(id) {
                connection.eviction.notify_one();
            }
        }
        if !has_room {
            // The memory is freed, and the client may send another request.
            state.set_memory(self.id, 0);
            state.memory.add(self.id);
            for part in [&self.request_len, &self.response_len, &self.unsent_len, &self.accounted] {
                part.store(0, Ordering::Relaxed);
            }
            self.is_refused.store(true, Ordering::Relaxed);
        }
        has_room
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.lock().remove(self.id);
    }
}

/// Guard of a connection whose request is being answered.
#[derive(Debug)]
pub(crate) struct ActiveRequest(Arc<ConnectionSlot>);

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.is_active.store(false, Ordering::Relaxed);
        if self.0.unsent_len.load(Ordering::Relaxed) == 0 {
            self.0.set_idle(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(clients: usize) -> PortLimits {
        PortLimits { clients, strangers: 0 }
    }

    #[test]
    fn strangers_take_neither_the_connections_nor_the_memory_of_clients() {
        let limiter =
            ConnectionLimiter::with_memory(PortLimits { clients: 2, strangers: 2 }, 1_600 * KIB);
        let admit = || limiter.admit(ip("192.0.2.1")).unwrap();
        let idle = admit();
        assert!(idle.is_stranger() && idle.promote() && idle.add_received(700 * KIB));
        let crowd = [(); 50].map(|()| admit());
        assert!(crowd.iter().all(|it| it.add_received(128 * KIB) && !is_connected(it)));
        assert!(is_connected(&idle) && admit().promote());
        idle.demote();
        assert!(!is_connected(&idle) && limiter.lock().memory.total() == 0);
    }

    #[tokio::test]
    async fn a_burst_borrows_the_free_places_of_clients_and_no_more() {
        let is_evicted = async |slot: &ConnectionSlot| {
            tokio::time::timeout(core::time::Duration::ZERO, slot.evicted()).await.is_ok()
        };
        let limiter = ConnectionLimiter::new(PortLimits { clients: 8, strangers: 2 });
        let admit = || limiter.admit(ip("192.0.2.1")).unwrap();
        let burst = [(); 10].map(|()| admit());
        assert!(burst[..6].iter().all(|it| it.promote()));
        let _one_too_many = admit();
        for (position, slot) in burst.iter().enumerate() {
            assert_eq!(is_evicted(slot).await, position == 6, "only the oldest stranger goes");
        }
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn is_connected(slot: &ConnectionSlot) -> bool {
        slot.limiter.lock().connections.contains_key(&slot.id)
    }

    #[test]
    fn idle_connections_are_evicted_and_active_ones_are_not() {
        let limiter = ConnectionLimiter::new(open(4));
        let one = ip("192.0.2.1");
        let busy = [limiter.admit(one).unwrap(), limiter.admit(one).unwrap()];
        let requests = [busy[0].begin_request(), busy[1].begin_request()];
        let idle = limiter.admit(one).unwrap();
        let other = limiter.admit(ip("192.0.2.2")).unwrap();
        // The source has reached its share, so its own idle connection is evicted.
        let next = limiter.admit(one).unwrap();
        assert!(
            !is_connected(&idle) && is_connected(&other) && busy.iter().all(|it| is_connected(it))
        );
        let next_request = next.begin_request();
        assert!(limiter.admit(ip("::ffff:192.0.2.1")).is_none(), "all three are active");
        // All connections are taken, so the one that has been idle for the longest time is evicted.
        let third = limiter.admit(ip("192.0.2.3")).unwrap();
        assert!(!is_connected(&other) && is_connected(&third));
        drop((requests, next_request));
        drop((busy, idle, other, next, third));
        let state = limiter.lock();
        assert!(state.connections.is_empty() && state.sources.is_empty());
    }

    const KIB: usize = 1 << 10;

    #[test]
    fn one_source_cannot_take_all_memory() {
        let limiter = ConnectionLimiter::with_memory(open(8), 1_600 * KIB);
        let both = ["2001:db8::1", "2001:db8::2"].map(|from| limiter.admit(ip(from)).unwrap());
        let other = limiter.admit(ip("2001:db8:1::1")).unwrap();
        assert!(
            both[0].add_received(700 * KIB) && !both[1].add_received(600 * KIB),
            "same network"
        );
        assert!(other.add_received(600 * KIB) && is_connected(&both[0]));
        assert!(both[0].set_response(0), "the request is answered");
        drop((both, other));
        assert_eq!(limiter.lock().memory.total(), 0);
    }

    #[test]
    fn clients_that_use_most_memory_are_evicted() {
        let limiter = ConnectionLimiter::with_memory(open(8), 1_600 * KIB);
        let [reader, sender, third, other] =
            [1, 2, 3, 4].map(|n| limiter.admit(ip(&format!("192.0.2.{n}"))).unwrap());
        let request = reader.begin_request();
        assert!(reader.set_response(10_000 * KIB), "a single response may exceed the limit");
        drop(request);
        assert!(limiter.lock().connections[&reader.id].idle_since.is_none(), "it still reads");
        assert!(sender.add_received(700 * KIB) && third.add_received(200 * KIB));
        assert!(!is_connected(&reader) && is_connected(&sender) && is_connected(&third));
        // The client that uses most is refused itself.
        assert!(other.add_received(700 * KIB) && !sender.add_received(200 * KIB));
        assert!(is_connected(&other));
        let _request = third.begin_request();
        assert!(third.set_response(100));
        third.on_sent(200);
        assert!(limiter.lock().connections[&third.id].idle_since.is_some(), "all was sent");
    }
}
