//! The simulated world: machines, network, gossip and time. It checks the invariants at every step, and panics if one
//! is violated.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Arguments, Debug, Formatter};
use std::time::Duration;

use bytes::Bytes;
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{CallId, Caller, ClientRequest, ClientResponse, RequestError};
use rumormill_coord::cell::{Cell, DiscoveredServer, Health, Output, Remains, Settings};
use rumormill_coord::command::{LEVEL, Record};
use rumormill_coord::saved::Saved;
use rumormill_coord::state::State;
use rumormill_redis::data::Dataset;

use super::rng::{MS, SECOND, SeededRng, Time};
use super::server::{PendingCall, Server};

/// Timeout of a request, by the server's clock.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between updates of a member's view of gossip.
const GOSSIP_EVERY: Time = 200 * MS;
/// Maximum length in bytes of a message to the server behind a narrow link.
const NARROW_MAX: usize = 1_000;

pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) rng: SeededRng,
    pub(crate) servers: BTreeMap<ServerId, Server>,
    pub(crate) network: Network,
    /// Names of clients' machines that are alive.
    pub(crate) clients: BTreeSet<Bytes>,
    /// Scheduled events, in order of time.
    queue: BTreeMap<(Time, u64), Event>,
    events: u64,
    asks: u64,
    is_traced: bool,
    watched: Invariants,
    /// Last index of the lost cell, if this cell was recovered from it.
    pub(crate) moved_at: u64,
    /// Servers of the lost cell.
    lost: Vec<ServerId>,
    /// Set if disks may be replaced by older copies.
    pub(crate) has_old_copies: bool,
    /// A server whose log may differ from the cell's, and which may stop for that reason.
    pub(crate) fork: Option<ServerId>,
}

/// Facts on which all servers must agree forever.
#[derive(Default)]
struct Invariants {
    cell: Option<u128>,
    /// Leaders by term.
    leaders: BTreeMap<u64, ServerId>,
    /// Hash of the state by applied index.
    states: BTreeMap<u64, u32>,
}

/// Loss and delay of messages.
#[derive(Default)]
pub(crate) struct Network {
    /// Lost messages per thousand.
    pub(crate) lost: u64,
    /// Duplicated messages per thousand.
    pub(crate) doubled: u64,
    /// Maximum delay of ordinary messages.
    pub(crate) delay: Time,
    /// Slow messages per thousand, and their maximum delay.
    pub(crate) late: u64,
    pub(crate) long_delay: Time,
    /// Partitioned pairs of sender and receiver.
    pub(crate) cut: BTreeMap<(ServerId, ServerId), Time>,
    /// Pairs in which the first server believes that the second is dead.
    pub(crate) rumours: BTreeMap<(ServerId, ServerId), Time>,
    /// A server that receives no message longer than [`NARROW_MAX`].
    pub(crate) narrow: Option<ServerId>,
}

enum Event {
    Message { to: ServerId, bytes: Vec<u8> },
    Unreachable { from: ServerId, to: ServerId },
    Saved { server: ServerId, boot: u64, number: u64 },
    Tick { server: ServerId, boot: u64 },
    Gossip { server: ServerId, boot: u64 },
    Start { server: ServerId, boot: u64 },
    Ask { server: ServerId, ask: ClientRequest, asked: PendingCall },
    Client(usize, ClientEvent),
    Fault,
}

/// Input of a simulated client.
pub(crate) enum ClientEvent {
    /// The client's timer has fired.
    Wake(u64),
    Reply(Reply),
}

/// A server's response to a client.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) call: u64,
    pub(crate) answer: Result<ClientResponse, RequestError>,
    /// Records that the client asked for, if the read was allowed.
    pub(crate) records: Vec<Option<Record>>,
    pub(crate) applied: u64,
    /// Redis' data at the time of the read.
    pub(crate) data: RedisData,
}

/// Redis' data, wrapped so that they are not printed.
pub(crate) struct RedisData(pub(crate) Option<Box<(Dataset, u64)>>);

impl Debug for RedisData {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("RedisData")
    }
}

/// An event that the caller has to handle.
pub(crate) enum WorldEvent {
    Client(usize, ClientEvent),
    Fault,
}

impl Network {
    pub(crate) fn lets_through(&self, now: Time, from: ServerId, to: ServerId) -> bool {
        self.cut.get(&(from, to)).is_none_or(|&until| until <= now)
    }

    fn takes(&self, rng: &mut SeededRng) -> Time {
        let most = if rng.below(1_000) < self.late { self.long_delay } else { self.delay };
        rng.between(100, most.max(100))
    }
}

impl World {
    pub(crate) fn new(seed: u64, is_traced: bool) -> Self {
        Self {
            now: 0,
            rng: SeededRng::new(seed),
            servers: BTreeMap::new(),
            network: Network { delay: MS, long_delay: MS, ..Network::default() },
            clients: BTreeSet::new(),
            queue: BTreeMap::new(),
            events: 0,
            asks: 0,
            is_traced,
            watched: Invariants::default(),
            moved_at: 0,
            lost: Vec::new(),
            has_old_copies: false,
            fork: None,
        }
    }

    pub(crate) fn trace(&self, what: Arguments<'_>) {
        if self.is_traced {
            println!("{:>10.3} ms  {what}", self.now as f64 / 1_000.0);
        }
    }

    // ── Machines ────────────────────────────────────────────────────────────────────────────────

    /// A machine with an empty disk, which is started at some time.
    pub(crate) fn add_server(
        &mut self,
        name: Bytes,
        expect: usize,
        snapshot_after: usize,
        start_at: Time,
    ) -> ServerId {
        let id = ServerId(self.rng.between(1, 1 << 40));
        let settings = Settings { id, expect, snapshot_after, seed: [0; 32] };
        self.trace(format_args!("{id:?} is {name:?}, expects {expect}"));
        self.servers.insert(id, Server::new(name, settings, &mut self.rng));
        self.start_at(id, start_at);
        id
    }

    pub(crate) fn start_at(&mut self, server: ServerId, at: Time) {
        let boot = self.servers[&server].boot;
        self.push(at, Event::Start { server, boot });
    }

    /// The power fails, or the process is killed.
    pub(crate) fn stop(&mut self, server: ServerId) {
        self.trace(format_args!("{server:?} stops"));
        self.servers.get_mut(&server).unwrap().stop(&mut self.rng);
    }

    pub(crate) fn hang_disk(&mut self, server: ServerId, until: Time) {
        self.servers.get_mut(&server).unwrap().disk_hangs_until = until;
    }

    pub(crate) fn fill_disk(&mut self, server: ServerId, until: Time) {
        let server = self.servers.get_mut(&server).unwrap();
        (server.disk_is_full_until, server.reserve) = (until, self.rng.pick(&[0, 10, 1_000]));
    }

    /// A disk finishes the writes up to this number, unless it is sick. After a failed sync the server ends, as the
    /// program does, and its supervisor starts it again.
    fn sync(&mut self, id: ServerId, number: u64) {
        let (now, server) = (self.now, self.servers.get_mut(&id).unwrap());
        let (boot, clock) = (server.boot, server.clock);
        if !server.can_sync(now) {
            return self.push(now + 100 * MS, Event::Saved { server: id, boot, number });
        }
        if core::mem::take(&mut server.fails_next_sync) {
            server.lose_unsynced_writes();
            self.stop(id);
            return self.start_at(id, now + 100 * MS);
        }
        server.synced(number);
        if let Some(cell) = &mut server.cell {
            cell.handle_saved(clock.at(now), number);
        }
    }

    /// Delivers a node's report of its uptime to all running servers.
    pub(crate) fn report_uptime(&mut self, node: &str, seconds: u64) {
        for server in self.servers.values_mut() {
            if let Some(cell) = &mut server.cell {
                cell.handle_uptime(
                    server.clock.at(self.now),
                    node.as_bytes(),
                    Duration::from_secs(seconds),
                );
            }
        }
    }

    /// The state machine of a server that runs.
    pub(crate) fn cell(&self, server: ServerId) -> &Cell {
        self.servers[&server].cell.as_ref().unwrap()
    }

    /// A stopped server becomes a cell of its own with what is left of the old one. All others are gone.
    pub(crate) fn found_anew(&mut self, server: ServerId, remains: Remains) -> ServerId {
        self.servers.values_mut().for_each(|server| server.is_gone = true);
        let Server { name, settings, .. } = &self.servers[&server];
        let (name, snapshot_after) = (name.clone(), settings.snapshot_after);
        let id = self.add_server(name, 0, snapshot_after, self.now);
        self.moved_at = remains.last_entry().1;
        self.lost = remains.others().map(|(server, _)| server).chain([server]).collect();
        let mut disk = Saved::default();
        disk.take(&remains.found(self.rng.id(), id, 0));
        self.servers.get_mut(&id).unwrap().replace_disk(disk);
        self.watched = Invariants::default();
        self.trace(format_args!("{id:?} goes on with what {server:?} has"));
        id
    }

    /// Restarts the servers that were given up, with their old disks.
    pub(crate) fn let_the_lost_come_back(&mut self) {
        for server in core::mem::take(&mut self.lost) {
            self.servers.get_mut(&server).unwrap().is_lost = true;
            self.start_at(server, self.now);
        }
    }

    /// Returns the running servers.
    pub(crate) fn running(&self) -> Vec<ServerId> {
        self.cells().map(|(id, _)| id).collect()
    }

    /// Returns the state machines of the cell's present and future members.
    fn cells(&self) -> impl Iterator<Item = (ServerId, &Cell)> {
        let wanted = self.servers.iter().filter(|(_, server)| !server.is_lost);
        wanted.filter_map(|(&id, server)| Some((id, server.cell.as_ref()?)))
    }

    pub(crate) fn leader(&self) -> Option<ServerId> {
        let leaders = self.cells().filter(|(_, cell)| cell.leads());
        leaders.map(|(id, cell)| (cell.term(), id)).max().map(|(_, id)| id)
    }

    /// Returns the voters, if all running servers agree on them.
    pub(crate) fn voters(&self) -> Option<Vec<ServerId>> {
        let mut all = self.cells().map(|(_, cell)| {
            let voters = cell.servers().into_iter().filter(|(_, _, votes)| *votes);
            voters.map(|(id, _, _)| id).collect::<Vec<_>>()
        });
        let first = all.next().filter(|voters| !voters.is_empty())?;
        all.all(|others| others == first).then_some(first)
    }

    /// Returns whether all machines run and have synced their disks.
    pub(crate) fn is_settled(&self) -> bool {
        let mut wanted = self.servers.values().filter(|server| !server.is_gone);
        wanted.all(|server| server.cell.is_some() && server.has_synced())
    }

    // ── Time ────────────────────────────────────────────────────────────────────────────────────

    fn push(&mut self, at: Time, event: Event) {
        self.events += 1;
        self.queue.insert((at.max(self.now), self.events), event);
    }

    pub(crate) fn wake(&mut self, client: usize, word: u64, at: Time) {
        self.push(at, Event::Client(client, ClientEvent::Wake(word)));
    }

    pub(crate) fn wake_faults(&mut self, at: Time) {
        self.push(at, Event::Fault);
    }

    /// Runs until an event concerns the caller, or until the deadline.
    pub(crate) fn next(&mut self, until: Time) -> Option<WorldEvent> {
        loop {
            let first = self.queue.first_entry().filter(|first| first.key().0 < until);
            let Some(first) = first else {
                self.now = self.now.max(until);
                return None;
            };
            let ((at, _), event) = first.remove_entry();
            self.now = at;
            match event {
                Event::Client(client, word) => return Some(WorldEvent::Client(client, word)),
                Event::Fault => return Some(WorldEvent::Fault),
                event => self.happen(event),
            }
        }
    }

    fn happen(&mut self, event: Event) {
        let (id, boot) = match &event {
            Event::Message { to, .. } => (*to, None),
            Event::Unreachable { from, .. } => (*from, None),
            Event::Ask { server, .. } => (*server, None),
            Event::Saved { server, boot, .. }
            | Event::Tick { server, boot }
            | Event::Gossip { server, boot }
            | Event::Start { server, boot } => (*server, Some(*boot)),
            Event::Client(..) | Event::Fault => return,
        };
        let now = self.now;
        let server = self.servers.get_mut(&id).unwrap();
        if boot.is_some_and(|boot| boot != server.boot) {
            return;
        }
        if now < server.stands_until {
            let until = server.stands_until;
            return self.push(until, event);
        }
        if matches!(event, Event::Start { .. }) {
            return self.start(id);
        }
        let clock = server.clock;
        let is_message = matches!(event, Event::Message { .. });
        let Some(cell) = &mut server.cell else { return };
        cell.set_disk_full(now < server.disk_is_full_until);
        cell.set_wall_clock(clock.at(now), server.wall_start_ms + now / MS);
        match event {
            Event::Message { bytes, .. } => {
                // No server sends invalid messages, so a refusal is a bug unless a server has lost entries.
                if let Err(error) = cell.handle_message(clock.at(now), &bytes) {
                    assert!(self.has_old_copies, "{id:?} refuses a message: {error}");
                }
            }
            Event::Unreachable { to, .. } => cell.handle_unreachable(clock.at(now), to),
            Event::Saved { number, .. } => self.sync(id, number),
            Event::Tick { boot, .. } => {
                cell.handle_tick(clock.at(now));
                let next = clock.when(cell.deadline());
                self.push(next, Event::Tick { server: id, boot });
            }
            Event::Gossip { boot, .. } => {
                self.gossip(id);
                let next = self.rng.between(GOSSIP_EVERY / 2, GOSSIP_EVERY * 3 / 2);
                self.push(now + next, Event::Gossip { server: id, boot });
            }
            Event::Ask { ask, asked, .. } => {
                self.asks += 1;
                let asker = Caller { id: CallId(self.asks), deadline: clock.at(now) + TIMEOUT };
                let waits = matches!(ask, ClientRequest::RunBlocking(..));
                let until = if waits { Time::MAX / 2 } else { clock.when(asker.deadline) };
                server.asked.insert(asker.id, PendingCall { until, ..asked });
                cell.handle_request(clock.at(now), asker, ask);
            }
            Event::Start { .. } | Event::Client(..) | Event::Fault => {}
        }
        // Some messages arrive in a batch, before any output is polled.
        if is_message && self.rng.one_in(4) {
            return;
        }
        self.do_what_is_wanted(id);
    }

    fn start(&mut self, id: ServerId) {
        let now = self.now;
        let server = self.servers.get_mut(&id).unwrap();
        if server.is_gone && !server.is_lost || server.cell.is_some() {
            return;
        }
        server.start(now, &mut self.rng);
        let boot = server.boot;
        self.trace(format_args!("{id:?} starts"));
        self.push(now, Event::Tick { server: id, boot });
        self.push(now, Event::Gossip { server: id, boot });
    }

    /// Stops all ticks: only messages and disks cause further events.
    pub(crate) fn end_ticks(&mut self) {
        self.queue.retain(|_, event| !matches!(event, Event::Tick { .. }));
    }

    /// Ends all faults of the network and of gossip.
    pub(crate) fn heal(&mut self) {
        self.network = Network { delay: MS, late: 20, long_delay: 5 * MS, ..Network::default() };
        for server in self.servers.values_mut() {
            (server.disk_is_slow_until, server.fails_next_sync) = (0, false);
            (server.disk_hangs_until, server.disk_is_full_until) = (0, 0);
            // Servers that are too old for the cell are upgraded.
            server.reads = LEVEL;
        }
        let all: Vec<_> = self.servers.keys().copied().collect();
        all.into_iter().for_each(|server| self.start_at(server, self.now));
    }

    /// Returns whether all servers serve one cell and know its leader, and the servers of a lost cell know that they
    /// were removed.
    pub(crate) fn is_formed(&self) -> bool {
        let mut lost = self.servers.values().filter(|server| server.is_lost);
        if !lost.all(|server| server.cell.as_ref().is_some_and(Cell::is_removed)) {
            return false;
        }
        let mut wanted = self.servers.values().filter(|server| !server.is_gone);
        wanted.all(|server| {
            let serves =
                |cell: &Cell| cell.is_removed() || cell.leader().is_some() && cell.applied() > 1;
            server.cell.as_ref().is_some_and(serves)
        })
    }

    /// No session, lock or timer is left.
    pub(crate) fn is_quiet(&self) -> bool {
        let is_quiet =
            |state: &State| state.sessions().next().is_none() && state.timers().is_empty();
        let ends = |data: (Dataset, u64)| data.0.next_end(0).is_some();
        self.last_state().is_some_and(is_quiet) && !self.last_data().is_some_and(ends)
    }

    /// Returns Redis' data of the server that has applied the most entries.
    pub(crate) fn last_data(&self) -> Option<(Dataset, u64)> {
        self.cells().map(|(_, cell)| cell).max_by_key(|cell| cell.applied())?.data()
    }

    /// The state of the server that has applied most, if any runs.
    pub(crate) fn last_state(&self) -> Option<&State> {
        self.cells().map(|(_, cell)| cell).max_by_key(|cell| cell.applied()).map(Cell::state)
    }

    /// Describes the progress of all servers.
    pub(crate) fn describe(&self) -> String {
        let each = self.servers.iter().map(|(id, server)| {
            let cell = server.cell.as_ref().map_or_else(|| "off".to_owned(), summary);
            format!("\n{id:?} {:?}: {cell}", server.name)
        });
        each.collect()
    }

    // ── What servers want ───────────────────────────────────────────────────────────────────────

    fn do_what_is_wanted(&mut self, id: ServerId) {
        loop {
            let server = self.servers.get_mut(&id).unwrap();
            let Some(cell) = &mut server.cell else { return };
            match cell.poll_output() {
                None => break,
                Some(Output::Send(to, message)) => self.send(id, to, &message.to_vec()),
                Some(Output::Save(save)) => {
                    let is_slow = self.now < server.disk_is_slow_until;
                    let is_slow = is_slow || self.rng.one_in(100);
                    let most = if is_slow { 300 * MS } else { server.disk_takes };
                    let takes = self.rng.between(200, most);
                    let (number, boot) = (save.number, server.boot);
                    let at = server.save(self.now, takes, save);
                    self.push(at, Event::Saved { server: id, boot, number });
                }
                Some(Output::RedisWrites(..) | Output::RedisWritesSkipped) => {}
                Some(Output::Reply(ask, answer)) => {
                    let asked = server.asked.remove(&ask).expect("a question is answered once");
                    let may_look = answer == Ok(ClientResponse::ReadAllowed);
                    let read = |key: &Bytes| cell.state().get(key);
                    let records = asked.reads.iter().filter(|_| may_look).map(read).collect();
                    let applied = cell.applied();
                    let data = RedisData(cell.data().filter(|_| may_look).map(Box::new));
                    let reply = Reply { call: asked.call, answer, records, applied, data };
                    let takes = self.network.takes(&mut self.rng);
                    let at = self.now + takes;
                    self.push(at, Event::Client(asked.client, ClientEvent::Reply(reply)));
                }
            }
        }
        self.watch(id);
    }

    fn send(&mut self, from: ServerId, to: ServerId, bytes: &[u8]) {
        let is_there = self.servers.get(&to).is_some_and(|server| server.cell.is_some());
        let is_lost = self.rng.below(1_000) < self.network.lost;
        let is_too_long = self.network.narrow == Some(to) && bytes.len() > NARROW_MAX;
        if !is_there || is_lost || is_too_long || !self.network.lets_through(self.now, from, to) {
            if self.rng.one_in(4) {
                let at = self.now + self.rng.between(MS, 100 * MS);
                self.push(at, Event::Unreachable { from, to });
            }
            return;
        }
        let times = 1 + usize::from(self.rng.below(1_000) < self.network.doubled);
        for _ in 0..times {
            let at = self.now + self.network.takes(&mut self.rng);
            self.push(at, Event::Message { to, bytes: bytes.to_vec() });
        }
    }

    /// Sends a request to a server. A stopped server never responds.
    pub(crate) fn ask(
        &mut self,
        (client, call): (usize, u64),
        server: ServerId,
        ask: ClientRequest,
        reads: Vec<Bytes>,
    ) {
        if self.rng.below(1_000) < self.network.lost {
            return;
        }
        let at = self.now + self.network.takes(&mut self.rng);
        let asked = PendingCall { client, call, reads, until: 0 };
        self.push(at, Event::Ask { server, ask, asked });
    }

    /// Updates a member's view of gossip. Each member has its own delay, and its view may be wrong.
    fn gossip(&mut self, me: ServerId) {
        let now = self.now;
        let truth = |(&id, server): (&ServerId, &Server)| {
            let seen = DiscoveredServer {
                name: server.name.clone(),
                is_alive: server.cell.is_some(),
                has_left: server.has_left,
                cell: server.cell.as_ref().and_then(Cell::cell),
                expect: server.settings.expect,
                level: server.reads,
                health: server.cell.as_ref().map_or(Health::Unreachable, Cell::health),
            };
            (id, seen)
        };
        let all: Vec<_> = self.servers.iter().map(truth).collect();
        let server = self.servers.get_mut(&me).unwrap();
        for (id, seen) in all {
            let is_slandered = self.network.rumours.get(&(me, id)).is_some_and(|&end| now < end);
            let is_heard = seen.is_alive && self.network.lets_through(now, id, me) && !is_slandered;
            if id == me || (is_heard || seen.has_left) && self.rng.one_in(2) {
                server.view.insert(id, seen);
            } else if !is_heard && (is_slandered || self.rng.one_in(10)) {
                server
                    .view
                    .entry(id)
                    .and_modify(|seen| (seen.is_alive, seen.health) = (false, Health::Unreachable));
            }
        }
        if let Some(cell) = &mut server.cell {
            cell.handle_view(server.clock.at(now), server.view.clone(), self.clients.clone());
        }
    }

    // ── What must always hold ───────────────────────────────────────────────────────────────────

    fn watch(&mut self, id: ServerId) {
        let server = &self.servers[&id];
        let Some(cell) = &server.cell else { return };
        if self.fork == Some(id) {
            return;
        }
        assert_eq!(cell.failure(), None, "{id:?} exits: {:?}", cell.divergence());
        let could_answer =
            |asked: &&PendingCall| asked.until.max(server.stands_until) + SECOND < self.now;
        if let Some(late) = server.asked.values().find(could_answer) {
            panic!("{id:?} does not answer client {}'s call {}", late.client, late.call);
        }
        if server.is_lost {
            return;
        }
        // A cell that has committed nothing but its founding may still be abandoned.
        if let Some(mine) = cell.cell().filter(|_| cell.applied() > 1) {
            let first = *self.watched.cell.get_or_insert(mine);
            assert_eq!(first, mine, "there are two cells");
        }
        if cell.leads() {
            let first = *self.watched.leaders.entry(cell.term()).or_insert(id);
            assert_eq!(first, id, "term {} has two leaders", cell.term());
        }
        let (applied, seen) = (cell.applied(), (cell.applied(), cell.awaited_cell()));
        if seen == server.watched {
            return;
        }
        let state = digest(cell);
        let first = *self.watched.states.entry(applied).or_insert(state);
        let is_same = first == state || applied <= 1;
        assert!(is_same, "{id:?} has another state after entry {applied} than others");
        self.trace(format_args!("{id:?}: {}", summary(cell)));
        self.servers.get_mut(&id).unwrap().watched = seen;
    }
}

/// Hashes the state and the list of members.
fn digest(cell: &Cell) -> u32 {
    let mut bytes = Vec::new();
    cell.state().encode(&mut bytes);
    for (server, _, votes) in cell.servers() {
        bytes.extend(server.0.to_be_bytes());
        bytes.push(votes.into());
    }
    crc32fast::hash(&bytes)
}

fn summary(cell: &Cell) -> String {
    if let Some((cell, founder)) = cell.awaited_cell() {
        return format!("waits for {founder:?} to found {cell:x}");
    }
    let (term, applied, leader) = (cell.term(), cell.applied(), cell.leader());
    let servers = cell.servers();
    let voters: Vec<_> = servers.iter().filter(|server| server.2).map(|server| server.0).collect();
    let learners = servers.len() - voters.len();
    let health = cell.health().name();
    format!(
        "term {term}, entry {applied}, leader {leader:?}, voters {voters:?}, {learners} learn, {health}"
    )
}
