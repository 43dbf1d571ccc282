//! The Redis listener and its connections, on the node's event loop. No client may stall the loop: each turn has a time
//! budget, and each client gets one read per turn.

mod backpressure;
mod limits;
mod revocation;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv_config::secret::Password;
use kv_store::{Now, Replica};
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Token};
use rumormill::{EventKind, Instant};
use rumormill_host::access::Access;
use rumormill_host::client_memory::ClientMemory;
use rumormill_host::file_limit;
use rumormill_host::strangers::count_displaced;
use rumormill_host::tls::ServerConfig;
use rumormill_mio::{Ctl, NodeKey};
use rumormill_redis::clients::{ClientInfo, ClientMetric};
use rumormill_redis::data::{AccessTracker, Memory};
use rumormill_redis::introduction::Names;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::session::UNREAD_MESSAGES_MAX;
use rumormill_redis::topics::ClientKey;

use super::client::{Client, ConnectionState};
use super::commands;
use super::eviction;
use super::fanout::{self, Payload, Stamp};
use super::keyspace;
use super::session::{CommandEnv, Session, SharedState};
use super::subscriber_counts::CountAnnouncer;
use super::transport::Transport;
use crate::channels::PUBLISHED;

/// Maximum number of clients.
const CLIENTS_MAX: usize = 800;
/// Size of pending pushed messages, in bytes, above which they are flushed before the turn ends.
const PUSH_FLUSH_THRESHOLD: usize = 64 << 10;
/// Maximum number of bytes read from one client at a time.
const READ_LEN: usize = 64 << 10;
/// Time budget for clients per turn of the event loop, so that gossip is not delayed.
const TURN_BUDGET: Duration = Duration::from_millis(10);
/// Interval between ack requests to the other nodes while a client is in `WAIT`.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay of the first ack request: the write has only just been sent.
const FIRST_ACK_POLL_DELAY: Duration = Duration::from_millis(2);
/// Maximum number of connections accepted per turn, so that a flood of connections delays neither gossip nor clients.
const ACCEPTS_PER_TURN: usize = 32;
/// Backoff after `accept` failed, usually because too many files are open.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// Maximum number of messages that wait to be delivered to subscribers.
const PENDING_MESSAGES_MAX: usize = 1_000;

/// Returns the maximum number of clients, which is lower where a process may open few files.
pub(crate) fn clients_max() -> usize {
    CLIENTS_MAX.min(file_limit::Share::NODE_REDIS.files())
}

/// The Redis listener and its connections.
#[derive(Debug)]
pub(crate) struct Clients {
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    /// Token of the listener, from the first turn on.
    token: Option<Token>,
    /// Time of the next `accept`, if connections may be pending.
    accept_at: Option<Instant>,
    clients: BTreeMap<Token, Client>,
    /// Clients with pending work, in the order in which they are served.
    queue: VecDeque<Token>,
    /// Clients that were served in this turn, whose replies are to be sent.
    served: Vec<Token>,
    /// Clients whose replies wait for the disk.
    awaiting_disk: BTreeSet<Token>,
    /// Clients whose next command waits for the network, the longest first.
    throttled: Vec<Token>,
    /// Clients blocked in `WAIT`.
    awaiting_acks: Vec<Token>,
    poll_acks_at: Instant,
    /// Time at which the connections of revoked tokens are closed next.
    check_revocations_at: Instant,
    shared: SharedState,
    buffer: Vec<u8>,
    /// Memory usage of all clients.
    memory: ClientMemory,
    /// Client memory is nearly used up, so backpressure applies.
    is_memory_low: bool,
    /// Time of the next timeout of a session.
    timer_at: Option<Instant>,
    /// Payloads from other nodes that have not been delivered to subscribers yet.
    remote_payloads: Vec<Bytes>,
    announcer: CountAnnouncer,
}

/// The store and its status, lent to the clients for one turn.
#[derive(Debug)]
pub(crate) struct StoreAccess<'a> {
    pub(crate) replica: &'a mut Replica,
    pub(crate) now: Now,
    /// Number of the last change that is synced to disk.
    pub(crate) saved: u64,
    /// Error message for writes while the disk fails.
    pub(crate) disk_error: Option<&'static str>,
    /// The node is leaving and rejects writes.
    pub(crate) is_leaving: bool,
}

impl Clients {
    pub(crate) fn new(
        listener: TcpListener,
        port: u16,
        password: Option<Password>,
        tls: Option<Arc<ServerConfig>>,
        access: Access,
        is_on_disk: bool,
    ) -> Self {
        Self {
            listener,
            tls,
            token: None,
            accept_at: Some(Instant::ZERO),
            clients: BTreeMap::new(),
            queue: VecDeque::new(),
            served: Vec::new(),
            awaiting_disk: BTreeSet::new(),
            throttled: Vec::new(),
            awaiting_acks: Vec::new(),
            poll_acks_at: Instant::ZERO,
            check_revocations_at: Instant::ZERO,
            shared: SharedState { password, access, port, is_on_disk, ..SharedState::default() },
            buffer: vec![0; READ_LEN],
            memory: ClientMemory::new(limits::MEMORY_MAX),
            is_memory_low: false,
            timer_at: None,
            remote_payloads: Vec::new(),
            announcer: CountAnnouncer::default(),
        }
    }

    /// Enables cache mode: conditional commands are evaluated on the local replica, and keys are evicted according to
    /// `memory`.
    pub(crate) fn enable_cache_mode(&mut self, memory: Memory) {
        self.shared.is_cache = true;
        self.shared.memory = memory;
        self.shared.access_tracker = AccessTracker::new(memory.policy);
    }

    pub(crate) fn metrics(&self) -> Vec<ClientMetric> {
        self.shared.client_metrics()
    }

    /// Records a readiness event; the work is done at the end of the turn.
    pub(crate) fn on_ready(&mut self, now: Instant, token: Token, event: &mio::event::Event) {
        if self.token == Some(token) {
            self.accept_at = Some(now);
        } else if let Some(client) = self.clients.get_mut(&token) {
            client.on_ready(event);
            self.enqueue(token);
        }
    }

    fn enqueue(&mut self, token: Token) {
        if let Some(client) = self.clients.get_mut(&token)
            && !core::mem::replace(&mut client.is_queued, true)
        {
            self.queue.push_back(token);
        }
    }

    /// Returns the time of the next turn.
    pub(crate) fn wake_at(&self) -> Option<Instant> {
        // Messages of other nodes may have arrived after this turn's replies were sent.
        let has_work =
            !(self.queue.is_empty() && self.served.is_empty() && self.remote_payloads.is_empty());
        let queued = has_work.then_some(Instant::ZERO);
        let announcement = self.announcer.wake_at(&self.shared.topics);
        let waits = self.awaiting_acks.iter().filter_map(|token| {
            let until_ms = self.clients.get(token)?.session.wait?.until_ms?;
            Some(instant_from_ms(until_ms))
        });
        let ack_poll = (!self.awaiting_acks.is_empty()).then_some(self.poll_acks_at);
        let timers = [
            self.accept_at,
            self.timer_at,
            self.shared.outbox.wake_at(),
            self.revocation_check_at(),
        ]
        .into_iter()
        .flatten();
        waits.chain(queued).chain(ack_poll).chain(timers).chain([announcement]).min()
    }

    // ── Listener ────────────────────────────────────────────────────────────────────────────────

    fn accept_connections(&mut self, ctl: &mut Ctl<'_>) {
        let now = ctl.now();
        if self.token.is_none() {
            self.shared.since_ms = now.as_micros() / 1_000;
            self.token = ctl.register(&mut self.listener, Interest::READABLE).ok();
        }
        if self.accept_at.is_none_or(|at| now < at) {
            return;
        }
        self.accept_at = None;
        for _ in 0..ACCEPTS_PER_TURN {
            match self.listener.accept() {
                Ok((socket, addr)) => self.add_client(ctl, socket, addr),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The client closed the connection before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Too many open files: `accept` keeps failing until one is closed.
                Err(_) => {
                    self.accept_at = Some(now + ACCEPT_BACKOFF);
                    return;
                }
            }
        }
        self.accept_at = Some(now);
    }

    fn add_client(&mut self, ctl: &mut Ctl<'_>, mut socket: TcpStream, addr: SocketAddr) {
        // At the limit, an unauthenticated client is disconnected to make room.
        if self.clients.len() >= clients_max()
            && !self
                .shared
                .clients
                .first_unauthenticated()
                .inspect(|_| count_displaced())
                .is_some_and(|key| self.remove(ctl, token_of(key)))
        {
            let mut reply = Vec::new();
            // Client libraries recognize this error and retry.
            let fault = Fault::from("max number of clients reached");
            Reply::Fault(fault).encode(Default::default(), &mut reply);
            // Best effort: the socket is closed next.
            let _ = io::Write::write(&mut socket, &reply);
            return;
        }
        // Replies are small, and clients wait for each.
        let _ = socket.set_nodelay(true);
        let interest = Interest::READABLE | Interest::WRITABLE;
        let Ok(token) = ctl.register(&mut socket, interest) else { return };
        let local = socket.local_addr().unwrap_or(addr);
        let Some(transport) = Transport::new(socket, self.tls.as_ref()) else { return };
        let (key, since_ms) = (token.0 as ClientKey, ctl.now().as_micros() / 1_000);
        let id = self.shared.clients.next_id();
        let info = ClientInfo { id, addr, local, since_ms, names: Names::default() };
        self.shared.clients.insert(key, info);
        self.shared.clients.set_authenticated(key, !self.shared.requires_secret());
        let session = Session::new(key, &self.shared, since_ms);
        self.clients.insert(token, Client::new(transport, token, session));
        self.memory.add(key);
        self.enqueue(token);
    }

    fn remove(&mut self, ctl: &mut Ctl<'_>, token: Token) -> bool {
        let Some(mut client) = self.clients.remove(&token) else { return false };
        self.shared.clients.remove(client.session.client);
        self.shared.topics.remove(client.session.client);
        self.memory.remove(client.session.client);
        self.awaiting_acks.retain(|&other| other != token);
        self.throttled.retain(|&other| other != token);
        if client.transport.is_tls() {
            client.transport.shutdown_write();
        }
        // The socket is closed even if this fails.
        let _ = ctl.deregister(&mut client.transport.socket, token);
        true
    }

    // ── Commands ────────────────────────────────────────────────────────────────────────────────

    /// Reads and executes commands for at most [`TURN_BUDGET`]. [`send_replies`](Self::send_replies) sends the replies,
    /// and [`forward_messages`](Self::forward_messages) the published messages.
    pub(crate) fn serve(
        &mut self,
        ctl: &mut Ctl<'_>,
        node: NodeKey,
        store_access: StoreAccess<'_>,
    ) {
        let StoreAccess { replica, now, saved, disk_error, is_leaving } = store_access;
        self.shared.disk_error = disk_error;
        self.remove_revoked(ctl);
        self.accept_connections(ctl);
        self.shared.topics.now_ms = now.steady_ms;
        self.deliver_remote_messages(ctl, replica, now);
        self.resume_synced(saved);
        if self.timer_at.take_if(|at| *at <= ctl.now()).is_some() {
            // Serving a client checks its timeouts.
            let all: Vec<Token> = self.clients.keys().copied().collect();
            all.into_iter().for_each(|token| self.enqueue(token));
        }
        if disk_error.is_some() {
            // These writes may be lost, so their success replies must never be sent.
            let unsaved = self.clients.values().filter(|client| client.awaited_change.is_some());
            let unsaved: Vec<_> = unsaved.map(|client| client.token).collect();
            for token in unsaved {
                self.remove(ctl, token);
            }
        }
        self.complete_waits(ctl.now(), now, replica);
        self.resume_throttled(ctl.node(node));
        let until = ctl.now() + TURN_BUDGET;
        for _ in 0..self.queue.len() {
            let Some(token) = self.queue.pop_front() else { break };
            let Some(client) = self.clients.get_mut(&token) else { continue };
            client.is_queued = false;
            self.shared.topics.now_ms = ctl.now().as_micros() / 1_000;
            let env = CommandEnv {
                replica,
                node: ctl.node(node),
                now,
                shared: &mut self.shared,
                is_leaving,
            };
            let state = serve_one(client, &mut self.buffer, self.is_memory_low, env);
            if client.session.is_blocked && !self.awaiting_acks.contains(&token) {
                self.awaiting_acks.push(token);
                self.poll_acks_at = self.poll_acks_at.min(ctl.now() + FIRST_ACK_POLL_DELAY);
            }
            let is_held = client.held_command.is_some() && client.awaited_change.is_none();
            if is_held && !core::mem::replace(&mut client.is_throttled, true) {
                self.throttled.push(token);
            }
            self.served.push(token);
            if state == ConnectionState::Closed {
                self.remove(ctl, token);
            }
            for killed in self.shared.clients.take_killed() {
                self.remove(ctl, token_of(killed));
            }
            self.deliver_pushes(ctl);
            if ctl.now() >= until {
                break;
            }
        }
        // Replicated writes may have pushed the store over its limit.
        let shared = &mut self.shared;
        let mut env = CommandEnv { replica, node: ctl.node(node), now, shared, is_leaving };
        eviction::evict_if_full(&mut env, true);
        let SharedState { topics, access_tracker, .. } = &mut self.shared;
        keyspace::publish_events(replica.store_mut(), topics, access_tracker);
        self.deliver_pushes(ctl);
        self.evict(ctl);
    }

    /// Moves published messages to the output buffers of their subscribers.
    fn deliver_pushes(&mut self, ctl: &mut Ctl<'_>) {
        let mut len = 0;
        for (key, push) in core::mem::take(&mut self.shared.topics.mail) {
            let Some(client) = self.clients.get_mut(&token_of(key)) else { continue };
            if !client.session.caller.may_receive(&push) {
                continue;
            }
            client.session.push(&push);
            let token = client.token;
            if client.session.unsent_len() > PUSH_FLUSH_THRESHOLD && client.may_write_early() {
                // Flush early, so that a message with many subscribers is not buffered once for each.
                let _ = client.write();
            }
            if client.session.unsent_len() > UNREAD_MESSAGES_MAX {
                self.drop_slow(ctl, token);
                continue;
            }
            self.served.push(token);
            len += push.wire_len();
            if len > limits::MEMORY_MAX / 4 {
                len = 0;
                self.evict(ctl);
            }
        }
    }

    /// Sends replies. If `awaited` is a change number, replies to writes are held back until that change is synced to
    /// disk.
    pub(crate) fn send_replies(&mut self, ctl: &mut Ctl<'_>, awaited: Option<u64>) {
        for token in core::mem::take(&mut self.served) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            if core::mem::take(&mut client.session.has_written)
                && let Some(change) = awaited
            {
                client.awaited_change = Some(change);
            }
            if client.awaited_change.is_some() {
                self.awaiting_disk.insert(token);
                continue;
            }
            let written = client.write();
            let timer_ms =
                client.session.update_timers(ctl.now().as_micros() / 1_000, self.is_memory_low);
            // A timeout may have closed the session, possibly with an error to send first.
            if written == ConnectionState::Closed || client.write() == ConnectionState::Closed {
                self.remove(ctl, token);
                continue;
            }
            self.timer_at = self.timer_at.into_iter().chain(timer_ms.map(instant_from_ms)).min();
            if client.has_work(self.is_memory_low) {
                self.enqueue(token);
            }
            self.count_memory(token);
        }
    }

    /// Resumes the clients whose writes are on disk, now that all changes up to `saved` are synced.
    fn resume_synced(&mut self, saved: u64) {
        for token in core::mem::take(&mut self.awaiting_disk) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            client.awaited_change.take_if(|change| *change <= saved);
            if client.awaited_change.is_some() {
                self.awaiting_disk.insert(token);
            } else {
                self.enqueue(token);
            }
        }
    }

    /// Replies to each `WAIT` that has enough acknowledgements or has timed out.
    fn complete_waits(&mut self, at: Instant, now: Now, replica: &mut Replica) {
        for token in core::mem::take(&mut self.awaiting_acks) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            let Some(wait) = client.session.wait else { continue };
            let members = replica.count_acks(wait.write);
            if members >= wait.members
                || wait.until_ms.is_some_and(|until_ms| now.steady_ms >= until_ms)
            {
                (client.session.wait, client.session.is_blocked) = (None, false);
                client.session.reply(&Reply::count(members));
                self.enqueue(token);
            } else {
                self.awaiting_acks.push(token);
            }
        }
        if self.awaiting_acks.is_empty() {
            self.poll_acks_at = at + ACK_POLL_INTERVAL;
        } else if self.poll_acks_at <= at {
            self.poll_acks_at = at + ACK_POLL_INTERVAL;
            let waits = self.awaiting_acks.iter();
            let writes =
                waits.filter_map(|token| Some(self.clients.get(token)?.session.wait?.write));
            replica.request_missing_acks(now, writes.max().unwrap_or(0));
        }
    }

    /// Handles the events of the Pub/Sub channel. A payload from another node is delivered at the end of the turn.
    pub(crate) fn on_event(&mut self, fact: &EventKind) {
        match fact {
            EventKind::Rumor { channel: PUBLISHED, payload, .. }
            | EventKind::Message { channel: PUBLISHED, payload, .. } => {
                self.remote_payloads.push(payload.clone());
            }
            EventKind::MessageFailed { channel: PUBLISHED, to, payload, reason, .. } => {
                self.shared.outbox.on_message_failed(to, payload, *reason);
            }
            _ => {}
        }
    }

    /// Delivers messages published on other nodes. A message can arrive late, or from before this node's start, so a
    /// message goes only to clients that were subscribed when it was published.
    fn deliver_remote_messages(&mut self, ctl: &mut Ctl<'_>, replica: &Replica, now: Now) {
        for payload in core::mem::take(&mut self.remote_payloads) {
            let Payload { messages, stamp, counts } = fanout::unpack(payload);
            let at_ms = stamp.as_ref().map_or(u64::MAX, |Stamp { wall_ms, sender }| {
                // Add 1 ms, because both clocks are truncated to milliseconds.
                let local_ms = wall_ms.saturating_add_signed(1 - replica.clock_ahead_ms(sender));
                now.steady_ms.saturating_sub(now.wall_ms.saturating_sub(local_ms))
            });
            for (channel, message) in &messages {
                self.shared.topics.deliver_from(at_ms, channel, message);
            }
            if let Some(stamp) = stamp.filter(|_| messages.is_empty()) {
                if *stamp.sender == *replica.store().own().name {
                    self.announcer.on_reminder();
                } else {
                    self.shared.topics.elsewhere.hear(stamp.sender, stamp.wall_ms, counts);
                }
            }
            self.deliver_pushes(ctl);
        }
    }
}

/// Converts milliseconds on the steady clock to an `Instant`.
fn instant_from_ms(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(ms)
}

fn token_of(client: ClientKey) -> Token {
    Token(usize::try_from(client).unwrap_or(usize::MAX))
}

fn serve_one(
    client: &mut Client,
    buffer: &mut [u8],
    is_memory_low: bool,
    mut env: CommandEnv<'_>,
) -> ConnectionState {
    let state = client.read(buffer, is_memory_low);
    if client.session.is_over {
        client.held_command = None;
    }
    if state == ConnectionState::Closed || client.awaited_change.is_some() || client.is_throttled {
        return state;
    }
    // Bound the work per turn: execute at most one read buffer's worth of pipelined commands.
    let session = &mut client.session;
    let rest = session.requests().len().saturating_sub(buffer.len());
    let (mut prefetched, commands_before) = (0, env.shared.total_commands);
    while session.requests().len() >= rest && env.shared.topics.mail.len() < PENDING_MESSAGES_MAX {
        if prefetched == 0 {
            prefetched = commands::prefetch(session.requests(), env.replica.store());
        }
        prefetched = prefetched.saturating_sub(1);
        let held = client.held_command.take();
        match held.map_or_else(|| session.next_request(is_memory_low), |words| Ok(Some(words))) {
            Ok(Some(words)) if backpressure::must_wait(&words, env.node, env.shared) => {
                client.held_command = Some(words);
                break;
            }
            Ok(Some(words)) => {
                let reply = commands::run(&words, session, &mut env);
                session.reply(&reply);
                session.is_blocked = session.wait.is_some();
            }
            Ok(None) => break,
            Err(malformed) => session.refuse(malformed),
        }
    }
    if env.shared.total_commands > commands_before {
        env.shared.clients.set_activity(session.client, session.activity(env.now.steady_ms));
    }
    ConnectionState::Open
}
