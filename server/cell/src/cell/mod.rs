//! One server of a cell as a state machine, without sockets, disks and clocks: methods take inputs, and
//! [`Cell::poll_output`] returns what to do.
//!
//! | module | content |
//! |---|---|
//! | [`request`] | requests of clients, and responses |
//! | `dispatch` | handling of each request |
//! | `status` | accessors for monitoring |
//! | `health` | health of this server and of the others |
//! | `recovery` | log recovery: whether a restarted server may vote |
//! | `forks` | checks that keep a sole voter with an old disk from leading |
//! | `founding` | foundation of a cell by its first servers |
//! | `roster` | members of the cell, and automatic changes of them |
//! | `operation` | changes of the members by operators |
//! | `writes` | changes until they are committed |
//! | `speculation` | Redis commands, which the leader executes before they are committed |
//! | `proposal` | log entries with the effects of Redis commands |
//! | `blocking_commands` | blocking Redis commands of this server's clients |
//! | `blocked_clients` | the leader's queue of blocked clients of all servers |
//! | `reads` | reads that wait for a quorum or for a change |
//! | `sessions` | renewal and expiry of sessions |
//! | `leases` | timers of the leader |
//! | `apply` | handling of Raft's output: committed entries, messages, disk writes |
//! | `message` | messages between servers |
//! | `saves` | disk writes in progress, and compaction of the log |
//! | `transfers` | snapshots on their way to followers |
//! | `storage` | encoding of the persistent state |
//! | `remains` | disaster recovery: a new cell from the last server of a lost one |

mod apply;
mod blocked_clients;
mod blocking_commands;
mod dispatch;
mod forks;
mod founding;
mod health;
mod leases;
mod message;
mod operation;
mod proposal;
mod reads;
mod recovery;
mod remains;
pub mod request;
mod roster;
mod saves;
mod sessions;
mod speculation;
mod status;
mod storage;
mod transfers;
mod writes;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use rumormill::Instant;
use rumormill_redis::data::Audience;

use self::blocking_commands::BlockingCommands;
use self::forks::ForkCheck;
use self::founding::Founding;
use self::health::Lag;
pub use self::health::{Health, VoterCounts};
use self::leases::Leases;
use self::message::MessageBody;
pub use self::message::PeerMessage;
use self::reads::PendingReads;
use self::recovery::LogRecovery;
pub use self::remains::Remains;
use self::request::{CallId, ClientResponse, RequestError};
pub use self::roster::DiscoveredServer;
use self::roster::{JoinedCell, Roster};
use self::saves::Saves;
use self::sessions::Renewal;
use self::speculation::SpeculativeState;
use self::writes::{PendingWrites, Unsent};
use crate::codec::Malformed;
use crate::command::{BatchRequest, Command, Entry, RedisWrites, Runner};
use crate::consensus::{Consensus, ServerId};
use crate::parcel::Parcel;
use crate::saved::{DiskWrite, Saved};
use crate::state::State;

/// Interval between calls of [`Cell::handle_tick`].
const TICK: Duration = Duration::from_millis(50);
/// Maximum number of Raft ticks that are made up for after a pause.
const TICKS_MAX: u32 = 3;
/// Interval between the leader's checks of the members.
const CHECK_MEMBERS_EVERY: Duration = Duration::from_millis(250);

/// Settings of a server.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Random ID of the server, drawn when its disk was empty.
    pub id: ServerId,
    /// Number of servers that found a new cell. 0: only join an existing cell.
    pub expect: usize,
    /// Size of log entries in bytes after which a snapshot replaces them on disk, or half the size of the state if that
    /// is larger. In memory, a quarter is enough.
    pub snapshot_after: usize,
    /// Seed of the random number generator, different for each start.
    pub seed: [u8; 32],
}

/// Action that the caller has to carry out.
#[derive(Debug)]
pub enum Output {
    /// Send a message to another server. Messages may be lost.
    Send(ServerId, Parcel),
    /// Write to the disk.
    Save(DiskWrite),
    /// Respond to a client's request.
    Reply(CallId, Result<ClientResponse, RequestError>),
    /// Publish the changes of the Redis data made by the entry with this index.
    RedisWrites(u64, RedisWrites),
}

/// A server of a cell.
#[derive(Debug)]
pub struct Cell {
    settings: Settings,
    joined: Option<JoinedCell>,
    founding: Option<Founding>,
    consensus: Consensus,
    /// `None` once the log is known to contain everything that this server has acknowledged.
    recovery: Option<LogRecovery>,
    forks: ForkCheck,
    state: State,
    applied: u64,
    roster: Roster,
    /// Names of live members of the gossip cluster.
    nodes: BTreeSet<Bytes>,
    missing_nodes: BTreeMap<Bytes, Instant>,
    writes: PendingWrites,
    blocking_commands: BlockingCommands,
    reads: PendingReads,
    /// Entries for this server to propose as the leader.
    pending_entries: Vec<Bytes>,
    /// Time until which `pending_entries` and `pending_batches` may wait for the previous proposal.
    group_until: Instant,
    /// Redis commands for this server to execute as the leader, each with the sending server.
    pending_batches: Vec<(ServerId, BatchRequest)>,
    /// Present whenever `leases` is.
    speculation: Option<SpeculativeState>,
    runner: Runner,
    audience: Option<Arc<dyn Audience>>,
    /// Time when this server last received the cell's time from the log.
    time_received_at: Instant,
    renewals: BTreeMap<u64, Renewal>,
    last_renewal: u64,
    /// Present while this server leads and has applied all entries of earlier terms.
    leases: Option<Leases>,
    /// Term and leader as of the last check, to notice elections.
    term_and_leader: (u64, Option<ServerId>),
    /// Number of elected leaders that this server has learned of since its start.
    leader_changes: u64,
    /// Term of the last leader that `leader_changes` has counted. Finding the same leader again is no change.
    counted_term: u64,
    leader_heard_at: Instant,
    /// The highest commit index that a leader has told this server.
    leader_commit: u64,
    /// Progress through the log: at the leader for each follower that responds, and at a follower for itself.
    lags: BTreeMap<ServerId, Lag>,
    /// Snapshots being sent, with the time of the timeout.
    sent_snapshots: BTreeMap<ServerId, Instant>,
    /// Size in bytes of the entries applied since the last snapshot.
    bytes_since_snapshot: usize,
    /// Size in bytes of the entries applied since the last snapshot on disk. After a start, the older entries that the
    /// disk still has count too: the server may have stopped before it had removed them.
    bytes_since_disk_snapshot: usize,
    /// Size in bytes of the state in the last snapshot on disk.
    disk_snapshot_bytes: usize,
    /// Level of the log that was written to the disk since the start. 0 at first, as the last write before a crash may
    /// be missing.
    saved_level: usize,
    /// Reason why this server must stop: an entry is unreadable, or the states have diverged.
    failure: Option<Malformed>,
    saves: Saves,
    now: Instant,
    /// Number of ticks since the start. Unlike the time, it hardly advances while the process is paused.
    ticks: u64,
    tick_at: Instant,
    check_members_at: Instant,
    outputs: VecDeque<Output>,
}

impl Cell {
    /// Starts a server with the content of its disk.
    ///
    /// # Errors
    ///
    /// Returns an error if the content is inconsistent: a part was lost or modified.
    pub fn open(now: Instant, settings: Settings, saved: Saved) -> Result<Self, Malformed> {
        let stored = storage::open(saved)?;
        let applied = stored.log.newest_snapshot().get_metadata().index;
        let (roster, state) =
            stored.payload.as_ref().map(storage::unpack_payload).unwrap_or_default();
        // The lowest 16 bits number the client IDs of this boot: one half for writes, the other for blocking commands.
        let first_client = seed_half(settings.seed, 0) & !0xffff;
        // Random, so that a late response to a request of an earlier boot matches no request of this one.
        let first_number = (seed_half(settings.seed, 16) >> 80) as u64;
        let mut cell = Self {
            settings,
            saved_level: 0,
            failure: None,
            joined: stored.joined,
            founding: None,
            consensus: Consensus::new(settings.id, stored.log, settings.seed, &roster.names),
            recovery: None,
            forks: ForkCheck::new(now),
            disk_snapshot_bytes: state.bytes(),
            state,
            applied,
            roster,
            nodes: BTreeSet::new(),
            missing_nodes: BTreeMap::new(),
            writes: PendingWrites::new(first_client),
            blocking_commands: BlockingCommands::new(first_client | 0x8000),
            reads: PendingReads::new(first_number),
            pending_entries: Vec::new(),
            group_until: now,
            pending_batches: Vec::new(),
            speculation: None,
            runner: Runner::default(),
            audience: None,
            time_received_at: now,
            renewals: BTreeMap::new(),
            last_renewal: first_number,
            leases: None,
            term_and_leader: (0, None),
            leader_changes: 0,
            counted_term: 0,
            leader_heard_at: now,
            leader_commit: 0,
            lags: BTreeMap::new(),
            sent_snapshots: BTreeMap::new(),
            bytes_since_snapshot: 0,
            saves: Saves::default(),
            bytes_since_disk_snapshot: stored.covered_bytes,
            now,
            ticks: 0,
            tick_at: now + TICK,
            check_members_at: now,
            outputs: VecDeque::new(),
        };
        if cell.serves_cell() || cell.has_loss() {
            cell.begin_recovery();
        }
        Ok(cell)
    }

    /// Sets the runner that executes Redis commands when this server leads.
    pub fn set_runner(&mut self, runner: Runner) {
        self.runner = runner;
    }

    /// Sets the audience, from which Redis commands get the number of receivers of a published message.
    pub fn set_audience(&mut self, audience: Arc<dyn Audience>) {
        self.audience = Some(audience);
    }

    // ── Inputs ───────────────────────────────────────────────────────────────────────────────────

    /// Updates the view of gossip: discovered servers, and names of all live members.
    pub fn handle_view(
        &mut self,
        now: Instant,
        servers: BTreeMap<ServerId, DiscoveredServer>,
        nodes: BTreeSet<Bytes>,
    ) {
        self.now = self.now.max(now);
        self.roster.discovered = servers;
        self.nodes = nodes;
    }

    /// Handles timeouts. Due at [`deadline`](Self::deadline).
    pub fn handle_tick(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.consensus.set_names(&self.roster.names);
        for _ in 0..TICKS_MAX {
            if self.now < self.tick_at {
                break;
            }
            self.tick_at += TICK;
            self.ticks += 1;
            if !self.awaits_leader() {
                self.consensus.tick();
            }
        }
        self.tick_at = self.tick_at.max(self.now);
        let expired = self.writes.on_tick(self.now).into_iter();
        for id in expired.chain(self.blocking_commands.on_tick(self.now)) {
            self.reply(id, Err(RequestError::NoMajority));
        }
        let (unconfirmed, unchanged) = self.reads.on_tick(self.now);
        unconfirmed.into_iter().for_each(|id| self.reply(id, Err(RequestError::NoMajority)));
        unchanged.into_iter().for_each(|id| self.reply(id, Ok(ClientResponse::ReadAllowed)));
        self.watch_lags();
        self.watch_disk();
        self.ask_for_log_reports();
        self.send_renewals();
        self.expire_timers();
        self.log_time();
        self.expire_snapshots();
        if self.check_members_at <= self.now {
            self.check_members_at = self.now + CHECK_MEMBERS_EVERY;
            if self.consensus.is_caught_up() {
                self.check_members();
            } else if !self.serves_cell() {
                self.progress_founding();
            } else {
                self.finish_removal();
            }
        }
    }

    /// Reports that a server was unreachable, so that the last messages to it are lost.
    pub fn handle_unreachable(&mut self, now: Instant, server: ServerId) {
        self.now = self.now.max(now);
        self.consensus.report_unreachable(server);
        self.doubt_snapshot(server);
        if let Some(speculation) = &mut self.speculation {
            speculation.queue.remove_server(server);
        }
        if self.consensus.leader() == Some(server) {
            self.blocking_commands.send_all_again();
        }
    }

    /// Returns the next action, or `None` if there is nothing to do. Call it until then after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        while self.outputs.is_empty() && self.advance() {}
        self.outputs.pop_front()
    }

    // ── Progress ─────────────────────────────────────────────────────────────────────────────────

    /// Makes one step of progress. Returns `false` if there was nothing to do.
    fn advance(&mut self) -> bool {
        if self.failure.is_some() {
            return false;
        }
        self.send_pending();
        let Some(output) = self.consensus.poll_output() else {
            return self.complete_reads();
        };
        self.handle_consensus_output(output);
        self.check_leader();
        self.complete_reads();
        self.compact_log();
        true
    }

    /// Sends all unsent requests of clients to the leader, together.
    fn send_pending(&mut self) {
        self.propose_marker();
        let Some(leader) = self.consensus.leader() else { return };
        if self.writes.has_unsent() || self.blocking_commands.has_unsent() {
            let term = self.consensus.term();
            let Unsent { entries, mut batches } = self.writes.take_unsent(self.now, term);
            batches.extend(self.blocking_commands.take_unsent(self.now, term));
            if leader == self.settings.id {
                self.pending_entries.extend(entries);
                self.pending_batches.extend(batches.into_iter().map(|batch| (leader, batch)));
            } else {
                for entries in entries.chunks(message::FORWARDED_MAX) {
                    self.send_to_cell(leader, MessageBody::Propose(entries.to_vec()));
                }
                for batches in batches.chunks(message::FORWARDED_MAX) {
                    self.send_to_cell(
                        leader,
                        MessageBody::RunBatches { term, batches: batches.to_vec() },
                    );
                }
            }
        }
        self.propose_pending();
        if let Some(number) = self.reads.start_confirmation(self.now) {
            self.consensus.request_read_index(number);
        }
    }

    /// Proposes the requests of all servers' clients as a group (group commit). Requests wait while the
    /// previous group is neither on this server's disk nor committed: the busy disks could not save them any sooner, and
    /// every proposal costs messages and a copy of the changed data.
    fn propose_pending(&mut self) {
        if self.now < self.group_until && self.consensus.is_saving_last_entry() {
            return;
        }
        self.group_until = self.now + TICK;
        // A rejected proposal is sent again later.
        self.consensus.propose(core::mem::take(&mut self.pending_entries));
        self.execute_pending();
    }

    /// Reacts to an election: requests sent to the previous leader may be lost.
    fn check_leader(&mut self) {
        let term_and_leader = (self.consensus.term(), self.consensus.leader());
        if term_and_leader != self.term_and_leader {
            self.term_and_leader = term_and_leader;
            (self.leases, self.speculation) = (None, None);
            self.pending_entries.clear();
            self.pending_batches.clear();
            if term_and_leader.1.is_some() {
                let counted_term = core::mem::replace(&mut self.counted_term, term_and_leader.0);
                self.leader_changes += u64::from(counted_term != term_and_leader.0);
                self.writes.send_all_again();
                self.blocking_commands.send_all_again();
                self.reads.restart_confirmation();
                self.renewals.values_mut().for_each(|renewal| renewal.sent = None);
            }
        }
        if self.leases.is_none() && self.consensus.is_caught_up() {
            self.leases = Some(Leases::begin(self.now, self.state.timers()));
            self.speculation = Some(self.begin_speculation());
            self.runner.load_scripts(self.state.data().scripts.iter());
            self.roster.reset_health();
            self.missing_nodes.clear();
        }
    }

    fn reply(&mut self, id: CallId, result: Result<ClientResponse, RequestError>) {
        self.outputs.push_back(Output::Reply(id, result));
    }
}

/// Encodes an entry without a ticket, for commands that are proposed again if lost.
fn encode_entry(command: Command) -> Bytes {
    let mut bytes = Vec::new();
    Entry { ticket: None, command }.encode(&mut bytes);
    bytes.into()
}

/// 16 bytes of the seed as a number.
fn seed_half(seed: [u8; 32], from: usize) -> u128 {
    seed[from..from + 16].iter().fold(0, |number, &byte| number << 8 | u128::from(byte))
}
