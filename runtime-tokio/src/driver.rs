//! The driver: the background task that does all I/O for a member's node.
//!
//! The node is a state machine without sockets or timers. The driver passes it received datagrams and the current time.
//! It then *drains* the node: it polls the node's outputs and executes them, by sending datagrams, opening streams and
//! delivering events to the application's subscriptions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, mem};

use rumormill::{EventKind, Instant, Node, Output};
use rumormill_mio::{SendGuard, SendOutcome, canonical};
use tokio::sync::mpsc;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use tokio::time::sleep_until;

use crate::events::{EVENTS_MAX, is_pausable};
use crate::receipts::is_internal_failure;
use crate::shared::{Shared, State};
use crate::transport::{InputTask, Port};

/// Size of the buffers in bytes: the largest datagram, and the largest chunk written to a stream.
const BUFFER_LEN: usize = 65_536;
/// Maximum number of datagrams read at once, so that other tasks of the runtime are not starved.
const READS_MAX: usize = 256;
/// Number of events after which the driver yields to other tasks. A subscriber on the same thread can read only while
/// the driver yields, so a burst of events would otherwise overflow its queue.
const EVENTS_PER_YIELD: usize = EVENTS_MAX / 8;
/// Interval at which the driver checks whether a slow subscriber has caught up, so that reliable messages can resume.
const PAUSE_INTERVAL: Duration = Duration::from_millis(1);
/// Time for which the driver sleeps if the node has no timer set.
const DAY: Duration = Duration::from_secs(86_400);

pub(crate) struct Driver {
    pub(crate) shared: Arc<Shared>,
    pub(crate) port: Port,
}

/// Whether the member still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberStatus {
    Running,
    Left,
}

/// Guard that wakes all waiting tasks when the driver exits, even if the driver panics.
struct EndGuard {
    shared: Arc<Shared>,
    /// Dropping this receiver completes the futures of `Cluster::ended`.
    _running: mpsc::Receiver<()>,
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.shared.lock().end();
        self.shared.changed.notify_waiters();
        self.shared.dequeued.notify_waiters();
    }
}

impl Driver {
    /// Runs until the member has left or the last `Cluster` is dropped.
    pub(crate) async fn run(
        self,
        input: InputTask,
        mut clusters: mpsc::Receiver<()>,
        running: mpsc::Receiver<()>,
    ) {
        let shared = Arc::clone(&self.shared);
        let _end = EndGuard { shared: Arc::clone(&shared), _running: running };
        // Locals are dropped in reverse order, so this rebinding closes the listener before `_end` announces the exit.
        // The application may then bind the same port again at once.
        let input = input;
        crate::environment::select! {
            () = self.drive() => {}
            () = input => {}
            _ = clusters.recv() => {}
        }
    }

    async fn drive(self) {
        let mut driver_loop = DriverLoop {
            driver: &self,
            guard: SendGuard::default(),
            retained: None,
            wake_at: None,
            members_version: 0,
            unyielded_events: 0,
            are_messages_paused: false,
            out: vec![0; BUFFER_LEN],
            packet: vec![0; BUFFER_LEN],
        };
        while driver_loop.drain() == MemberStatus::Running {
            if driver_loop.must_yield() {
                yield_now().await;
                driver_loop.unyielded_events = 0;
                driver_loop.tick();
                continue;
            }
            let wake_at = driver_loop.wake_at.unwrap_or_else(|| self.shared.now() + DAY);
            let is_retained = driver_loop.retained.is_some();
            let status = crate::environment::select! {
                () = self.port.readable() => driver_loop.receive(),
                () = self.port.writable(), if is_retained => MemberStatus::Running,
                () = self.shared.called.notified() => MemberStatus::Running,
                () = sleep_until(self.shared.clock_at(wake_at)) => MemberStatus::Running,
            };
            if status == MemberStatus::Left {
                return;
            }
            driver_loop.retry();
            driver_loop.tick();
            consume_budget().await;
        }
    }
}

/// State of the driver's loop.
struct DriverLoop<'a> {
    driver: &'a Driver,
    guard: SendGuard,
    /// A datagram that could not be sent because the socket buffer was full. Until it is sent, we do not poll the node,
    /// because further datagrams would be lost. `guard` limits how long this may take.
    retained: Option<(SocketAddr, Vec<u8>)>,
    wake_at: Option<Instant>,
    /// Version of the member list when its watchers were last woken.
    members_version: u64,
    /// Number of events for the application since the driver last yielded for them.
    unyielded_events: usize,
    /// Whether the node has paused incoming reliable messages, because a subscriber has too many unread ones.
    are_messages_paused: bool,
    out: Vec<u8>,
    packet: Vec<u8>,
}

impl DriverLoop<'_> {
    const fn must_yield(&self) -> bool {
        self.unyielded_events >= EVENTS_PER_YIELD
    }

    /// Pauses incoming reliable messages while a subscriber lags. The senders then wait, and no message is dropped.
    fn pace_messages(&mut self, state: &mut State) {
        let stall_timeout = state.node.params().stream_timeout / 8;
        self.are_messages_paused = state.listeners.has_slow_reader(stall_timeout);
        state.node.set_messages_paused(self.are_messages_paused);
    }

    /// Executes the node's outputs until none is left, the socket buffer is full, or the driver must yield.
    fn drain(&mut self) -> MemberStatus {
        if self.are_messages_paused {
            self.pace_messages(&mut self.driver.shared.lock());
        }
        while self.retained.is_none() && !self.must_yield() {
            let mut locked = self.driver.shared.lock();
            let state = &mut *locked;
            match state.node.poll_output(&mut self.out) {
                Output::Send { to, len } => {
                    drop(locked);
                    self.send(to, len);
                }
                Output::Connect { stream, to } => {
                    let chunks = state.open(stream);
                    self.driver.port.dial(&self.driver.shared, stream, to, chunks);
                }
                Output::Write { stream, len } => {
                    // The channel has space: the node sends one chunk at a time.
                    let chunks = state.streams.get(&stream);
                    let _ = chunks.map(|chunks| chunks.try_send(self.out[..len].to_vec()));
                }
                Output::Close { stream } => drop(state.streams.remove(&stream)),
                Output::Event(event) => {
                    let now = self.driver.shared.now();
                    state.receipts.on_event(&event.fact);
                    if state.requests.on_event(&mut state.node, now, &event) {
                        self.unyielded_events += 1;
                    } else if !state.machines.on_event(&mut state.node, now, &event)
                        && !is_internal_failure(&event.fact)
                    {
                        state.listeners.push(&event);
                        if is_pausable(&event) {
                            self.pace_messages(state);
                        }
                        self.unyielded_events += 1;
                    }
                    if matches!(event.fact, EventKind::LeaveDone) {
                        return MemberStatus::Left;
                    }
                }
                Output::Timer(wake_at) => {
                    let now = self.driver.shared.now();
                    if state.machines.turn(&mut state.node, now, &self.driver.shared)
                        || state.requests.retry_answers(&mut state.node, now)
                    {
                        continue;
                    }
                    self.on_drained(state, wake_at);
                    return MemberStatus::Running;
                }
            }
        }
        MemberStatus::Running
    }

    /// Schedules the next wake-up, and notifies tasks that wait for queue space or for a change of the member list.
    fn on_drained(&mut self, state: &mut State, node_wakes_at: Option<Instant>) {
        let shared = &self.driver.shared;
        let now = shared.now();
        let recheck_at = self.are_messages_paused.then(|| now + PAUSE_INTERVAL);
        state.batch_bytes = 0;
        let deadlines =
            [node_wakes_at, state.machines.wake_at(), recheck_at, state.admit_broadcast(now)];
        self.wake_at = deadlines.into_iter().flatten().min();
        shared.polled.notify_waiters();
        if state.receipts.settle(&state.node) {
            shared.dequeued.notify_waiters();
        }
        let version = state.node.members_version();
        if mem::replace(&mut self.members_version, version) != version {
            shared.changed.notify_waiters();
        }
    }

    fn send(&mut self, to: SocketAddr, len: usize) {
        let (Driver { shared, port }, datagram) = (self.driver, &self.out[..len]);
        match port.try_send(&mut self.guard, shared.now(), to, datagram) {
            SendOutcome::Sent | SendOutcome::Refused => {}
            SendOutcome::Retained => self.retained = Some((to, datagram.to_vec())),
            SendOutcome::Shed => _ = shared.datagrams_shed.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn retry(&mut self) {
        if let Some((to, datagram)) = self.retained.take() {
            self.out[..datagram.len()].copy_from_slice(&datagram);
            self.send(to, datagram.len());
        }
    }

    /// Passes a bounded number of datagrams to the node, and sends the answers to each before reading the next.
    fn receive(&mut self) -> MemberStatus {
        for _ in 0..READS_MAX {
            match self.driver.port.try_receive(&mut self.packet) {
                Ok((len, from)) => {
                    let mut state = self.driver.shared.lock();
                    let now = self.driver.shared.now();
                    // The node counts invalid packets itself, so the error can be ignored.
                    let _ = state.node.handle_packet(now, canonical(from), &self.packet[..len]);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // UDP reports errors about previously sent datagrams here, such as an ICMP "port unreachable".
                Err(error) => tracing::trace!(%error, "failed to receive a datagram"),
            }
            if self.drain() == MemberStatus::Left {
                return MemberStatus::Left;
            }
            if self.must_yield() {
                break;
            }
        }
        MemberStatus::Running
    }

    /// Wakes the node if its deadline has passed.
    fn tick(&mut self) {
        let mut state = self.driver.shared.lock();
        let now = self.driver.shared.now();
        if self.wake_at.take_if(|at| *at <= now).is_some() {
            Node::handle_tick(&mut state.node, now);
        }
    }
}

/// Flushes the last broadcasts, because a program may drop its member as soon as `broadcast` has returned.
impl Drop for DriverLoop<'_> {
    fn drop(&mut self) {
        while !std::thread::panicking() && self.retained.is_none() {
            let mut state = self.driver.shared.lock();
            if state.batch_bytes == 0 {
                return;
            }
            let output = state.node.poll_output(&mut self.out);
            drop(state);
            match output {
                Output::Send { to, len } => self.send(to, len),
                Output::Timer(_) => return,
                _ => {}
            }
        }
    }
}
