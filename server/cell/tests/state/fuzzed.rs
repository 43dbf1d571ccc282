//! What must hold for whatever other servers say, and for whatever a disk holds. The fuzz targets `cell` and `disk`
//! run this, and `hostile.rs` does so for their corpora.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill_coord::ServerId;
use rumormill_coord::cell::request::{CallId, Caller, ClientRequest, Freshness, Operation};
use rumormill_coord::cell::{Cell, DiscoveredServer, Output, Settings};
use rumormill_coord::command::{
    Command, Condition, Ending, Entry, LEVEL, LockMode, Op, Outcome, REDIS_LEVEL, SessionId,
    SessionSpec,
};
use rumormill_coord::saved::{MetadataKey, Saved};
use rumormill_coord::state::State;

/// Number of servers. Their IDs start at 1.
pub(crate) const SERVERS: u64 = 3;
/// The server that receives the input. It did not bootstrap the cell.
pub(crate) const VICTIM: ServerId = ServerId(2);

/// Maximum output of a server at a time, beyond its input: it is asked for little, and some need all of it.
const SAYS_MAX: usize = 64 << 10;

/// Short, so that values lie in several parts.
const SNAPSHOT_PART: usize = 50;

const FACTS: [MetadataKey; 3] = [MetadataKey::Server, MetadataKey::Cell, MetadataKey::Vote];

/// A server whose disk is quick, and whose clients ask for something now and then.
pub(crate) struct Server {
    pub(crate) cell: Cell,
    pub(crate) disk: Saved,
    now: Instant,
    asked: u64,
}

impl Server {
    pub(crate) fn start(id: ServerId, disk: Saved) -> Result<Self, Malformed> {
        let seed = [id.0.to_le_bytes()[0]; 32];
        let settings = Settings { id, expect: 3, snapshot_after: 1 << 10, seed };
        let mut cell = Cell::open(Instant::ZERO, settings, disk.clone())?;
        let seen = |id: u64| {
            let name = Bytes::from(format!("server-{id}"));
            let (is_alive, has_left, cell, expect) = (true, false, None, 3);
            let health = rumormill_coord::cell::Health::Healthy;
            let seen =
                DiscoveredServer { name, is_alive, has_left, cell, expect, level: LEVEL, health };
            (ServerId(id), seen)
        };
        cell.handle_view(Instant::ZERO, (1..=SERVERS).map(seen).collect(), BTreeSet::new());
        Ok(Self { cell, disk, now: Instant::ZERO, asked: 0 })
    }

    /// What others are told after this message; without one, time passes.
    pub(crate) fn hear(&mut self, message: &[u8]) -> Vec<(ServerId, Vec<u8>)> {
        if message.is_empty() {
            self.now = self.cell.deadline();
            self.cell.handle_tick(self.now);
            self.ask_for_something();
        } else {
            // Taken or refused.
            let _ = self.cell.handle_message(self.now, message);
        }
        self.do_what_is_wanted()
    }

    fn ask_for_something(&mut self) {
        self.asked += 1;
        let (session, key) = (SessionId(1), Bytes::from_static(b"key"));
        let spec = SessionSpec {
            name: Bytes::new(),
            node: Bytes::new(),
            ends_with_node: false,
            ttl: Some(Duration::from_secs(10)),
            lock_delay: Duration::ZERO,
            deletes_locked: false,
        };
        let ask = match self.asked % 16 {
            0 => ClientRequest::Change(Command::OpenSession(session, spec), None),
            4 => ClientRequest::Change(Command::Txn(vec![acquire(key, session)]), None),
            8 => ClientRequest::Read { freshness: Freshness::Agreed, until: None },
            12 => ClientRequest::RenewSession(session),
            _ => return,
        };
        self.ask(ask);
    }

    pub(crate) fn ask(&mut self, ask: ClientRequest) {
        let until = self.now + Duration::from_secs(1);
        self.cell.handle_request(self.now, Caller { id: CallId(self.asked), deadline: until }, ask);
    }

    fn do_what_is_wanted(&mut self) -> Vec<(ServerId, Vec<u8>)> {
        let mut said = Vec::new();
        while let Some(output) = self.cell.poll_output() {
            match output {
                Output::Send(to, message) => said.push((to, message.to_vec())),
                Output::Save(save) => {
                    self.disk.take(&save);
                    self.cell.handle_saved(self.now, save.number);
                }
                Output::Reply(..) | Output::RedisWrites(..) | Output::RedisWritesSkipped => {}
            }
        }
        said
    }

    /// What it has written it can read, and it is the same then.
    fn start_again(&self) {
        let mut again = Self::start(VICTIM, self.disk.clone()).expect("what it wrote it reads");
        again.do_what_is_wanted();
        if again.cell.applied() == self.cell.applied() {
            assert!(again.cell.state() == self.cell.state(), "a restart changes the state");
        }
    }
}

fn acquire(key: Bytes, session: SessionId) -> Op {
    let (mode, waits) = (LockMode::Write, true);
    Op::Acquire { key, session, mode, waits, value: None, flags: None }
}

/// Messages one after the other, each behind its length. Where there is none, time passes.
pub(crate) fn messages(bytes: &[u8]) {
    let mut server = Server::start(VICTIM, Saved::default()).expect("an empty disk is fine");
    let mut reader = Reader::new(bytes);
    while let Ok(message) = reader.bytes(usize::MAX, "message") {
        let said = server.hear(message);
        let len: usize = said.iter().map(|(_, message)| message.len()).sum();
        assert!(len < SAYS_MAX + 8 * bytes.len(), "{len} bytes after a message");
    }
    server.start_again();
}

/// Bytes that may be an entry, an answer, a state without its checksum, or a whole disk.
pub(crate) fn disk(bytes: &[u8]) {
    if let Ok(entry) = Entry::decode(bytes) {
        let mut again = Vec::new();
        entry.encode(&mut again);
        assert_eq!(again, bytes, "an entry has one form");
        // Nobody logs what the state's level does not allow.
        let (mut state, raise) = (State::default(), Command::RaiseVersion(LEVEL));
        state.apply(1, &Entry { ticket: None, command: raise }, &mut Vec::new());
        lives_on(state, entry);
    }
    let mut reader = Reader::new(bytes);
    if let Ok(outcome) = Outcome::decode(&mut reader) {
        let mut again = Vec::new();
        outcome.encode(&mut again);
        assert_eq!(again, bytes[..bytes.len() - reader.len()], "an answer has one form");
    }
    let whole = [bytes, &crc32fast::hash(bytes).to_be_bytes()].concat();
    if let Ok(state) = State::decode(&whole) {
        let mut again = Vec::new();
        state.encode(&mut again);
        // The data of Redis' clients are read as writes, and several ways lead to the same data.
        if state.level() < REDIS_LEVEL {
            assert_eq!(again, whole, "a state has one form");
        }
        assert!(State::decode(&again).as_ref() == Ok(&state), "what it wrote it reads");
        let (key, value) = (Bytes::from_static(b"key"), Bytes::new());
        let (condition, owner) = (Condition::Always, None);
        let set = Op::Set { key, value, flags: None, condition, owner };
        lives_on(state, Entry { ticket: None, command: Command::Txn(vec![set]) });
    }
    if let Some(mut server) = unpack(bytes).and_then(|disk| Server::start(VICTIM, disk).ok()) {
        for _ in 0..50 {
            server.hear(b"");
        }
        server.start_again();
    }
}

/// Whatever a state holds after an entry can end, and what is left can be read.
fn lives_on(mut state: State, entry: Entry) {
    let mut index = state.applied();
    let mut apply = |state: &mut State, entry| {
        index += 1;
        state.apply(index, &entry, &mut Vec::new());
    };
    apply(&mut state, entry);
    let timers = state.timers().into_iter().map(|(timer, _)| Command::TimerExpired(timer));
    let sessions = state.sessions().map(|(id, _)| Command::EndSession(id, Ending::Closed));
    for command in timers.chain(sessions).collect::<Vec<_>>() {
        apply(&mut state, Entry { ticket: None, command });
    }
    assert!(state.sessions().next().is_none(), "a session does not end");
    let mut bytes = Vec::new();
    state.encode(&mut bytes);
    assert!(State::decode(&bytes).as_ref() == Ok(&state), "a state cannot be read");
}

/// A disk in one piece: its facts by their places, its snapshot and its log.
pub(crate) fn pack(disk: &Saved) -> Vec<u8> {
    let mut out = Vec::new();
    for fact in FACTS {
        out.put_bytes(disk.metadata.get(&fact).map_or(b"", |bytes| bytes));
    }
    out.put_bytes(&disk.snapshot.concat());
    for (&index, entry) in &disk.entries {
        out.put_u64(index);
        out.put_bytes(entry);
    }
    out
}

fn unpack(bytes: &[u8]) -> Option<Saved> {
    let mut reader = Reader::new(bytes);
    let mut metadata = BTreeMap::new();
    for fact in FACTS {
        let bytes = reader.bytes(usize::MAX, "fact").ok()?;
        if !bytes.is_empty() {
            metadata.insert(fact, bytes.to_vec());
        }
    }
    let snapshot = reader.bytes(usize::MAX, "snapshot").ok()?;
    let snapshot = snapshot.chunks(SNAPSHOT_PART).map(<[u8]>::to_vec).collect();
    let mut entries = BTreeMap::new();
    while !reader.is_empty() {
        let index = reader.u64("index").ok()?;
        entries.insert(index, reader.bytes(usize::MAX, "entry").ok()?.to_vec());
    }
    Some(Saved { metadata, snapshot, entries })
}

/// The lead goes to a server.
pub(crate) const fn hand_over(to: ServerId) -> ClientRequest {
    ClientRequest::Operate(Operation::Transfer(Some(to)))
}
