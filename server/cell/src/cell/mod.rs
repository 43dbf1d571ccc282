//! One server of a cell (a Raft cluster), as a state machine without sockets, disks or clocks.
//!
//! The caller passes in messages, client requests, finished disk writes and the time. After each input, the caller
//! calls [`Cell::poll_output`] to get the messages to send, the disk writes to start and the replies for clients.
//!
//! The *state* is the replicated data that results from applying the log. A *batch* is a list of Redis commands from
//! one client. The *level* is the version of the log format, which the leader raises once all servers support it.
//!
//! | module | content |
//! |---|---|
//! | [`request`] | requests of clients, and responses |
//! | `dispatch` | handling of each request |
//! | `status` | accessors for monitoring |
//! | `health` | health of this server and of the other servers |
//! | `recovery` | log recovery: whether a restarted server may vote |
//! | `forks` | checks that keep a sole voter with an old disk from leading |
//! | `founding` | bootstrap of a new cell by its first servers |
//! | `membership` | members of the cell, and automatic membership changes |
//! | `operation` | membership changes that operators request |
//! | `writes` | client writes that are not committed yet |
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
//! | `transfers` | timeouts for snapshots that are being sent to followers |
//! | `storage` | encoding of the persistent state |
//! | `remains` | disaster recovery: a new cell from the last server of a lost one |

mod apply;
mod blocked_clients;
mod blocking_commands;
mod clock;
mod dispatch;
mod forks;
mod founding;
mod health;
mod leases;
mod membership;
mod message;
mod operation;
mod proposal;
mod reads;
mod recovery;
mod remains;
pub mod request;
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
pub use self::membership::DiscoveredServer;
use self::membership::{JoinedCell, Membership};
use self::message::MessageBody;
pub use self::message::PeerMessage;
use self::reads::PendingReads;
use self::recovery::LogRecovery;
pub use self::remains::Remains;
use rumormill::codec::Malformed;

use self::request::{CallId, ClientResponse, RequestError};
use self::saves::Saves;
use self::sessions::Renewal;
use self::speculation::SpeculativeState;
use self::writes::{PendingWrites, Unsent};
use crate::command::{BatchRequest, Command, Entry, RedisWrites, Runner};
use crate::consensus::{Consensus, ServerId};
use crate::parcel::Parcel;
use crate::saved::{DiskWrite, Saved};
use crate::state::State;

/// Interval between calls of [`Cell::handle_tick`].
const TICK: Duration = Duration::from_millis(50);
/// Maximum number of missed Raft ticks that one call replays after the process was paused.
const TICKS_MAX: u32 = 3;
/// Interval between the leader's checks of the members.
const CHECK_MEMBERS_EVERY: Duration = Duration::from_millis(250);

/// Settings of a server.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Random ID of the server, generated when the server first started with an empty disk.
    pub id: ServerId,
    /// Number of servers needed to bootstrap a new cell. With 0, the server only joins an existing cell.
    pub expect: usize,
    /// Number of bytes by which the log on disk may grow before a snapshot replaces it.
    ///
    /// If half the size of the state is larger, that size applies instead. The log in memory is compacted more often,
    /// after a quarter of `snapshot_after`.
    pub snapshot_after: usize,
    /// Seed of the random number generator. Must differ on each start, because request IDs are derived from it.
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
    /// Notify subscribers of the Redis writes in the log entry with this index.
    RedisWrites(u64, RedisWrites),
    /// Tell subscribers that they may have missed messages, because a snapshot has replaced entries that this server
    /// never applied.
    RedisWritesSkipped,
}

/// A server of a cell.
#[derive(Debug)]
pub struct Cell {
    settings: Settings,
    joined: Option<JoinedCell>,
    founding: Option<Founding>,
    consensus: Consensus,
    /// Progress of log recovery. `None` once the log is known to contain every entry that this server has acknowledged.
    recovery: Option<LogRecovery>,
    forks: ForkCheck,
    state: State,
    applied: u64,
    membership: Membership,
    /// Names of live members of the gossip cluster.
    nodes: BTreeSet<Bytes>,
    /// Gossip members that have sessions bound to them and that this leader misses or has lately missed.
    node_absences: BTreeMap<Bytes, sessions::NodeAbsence>,
    /// Gossip members with sessions that this server has seen alive and then gone, whether or not it was leading.
    departed_nodes: BTreeSet<Bytes>,
    writes: PendingWrites,
    blocking_commands: BlockingCommands,
    reads: PendingReads,
    /// Entries for this server to propose as the leader.
    pending_entries: Vec<Bytes>,
    /// Time until which `pending_entries` and `pending_batches` may wait for the previous proposal.
    group_until: Instant,
    /// Redis commands for this server to execute as the leader, each with the sending server.
    pending_batches: Vec<(ServerId, BatchRequest)>,
    /// Redis data including the uncommitted writes of this leader. Set and cleared together with `leases`.
    speculation: Option<SpeculativeState>,
    runner: Runner,
    audience: Option<Arc<dyn Audience>>,
    clock: clock::ServerClock,
    renewals: BTreeMap<u64, Renewal>,
    last_renewal: u64,
    /// Timers for session TTLs and lock-delays. Present while this server leads and has applied all earlier terms.
    leases: Option<Leases>,
    /// Term and leader as of the last check, to notice elections.
    term_and_leader: (u64, Option<ServerId>),
    /// Number of elected leaders that this server has learned of since its start.
    leader_changes: u64,
    /// Term of the last leader that `leader_changes` has counted, so that reconnecting to that leader is not counted.
    counted_term: u64,
    leader_heard_at: Instant,
    /// The highest commit index that a leader has told this server.
    leader_commit: u64,
    /// Replication lag. A leader tracks each follower that responds, and a follower tracks only itself.
    lags: BTreeMap<ServerId, Lag>,
    /// Followers that are being sent a snapshot, with the time at which the transfer times out.
    sent_snapshots: BTreeMap<ServerId, Instant>,
    /// Size in bytes of the entries applied since the last snapshot.
    bytes_since_snapshot: usize,
    /// Size in bytes of the entries applied since the last snapshot on disk.
    ///
    /// After a restart, this includes entries that the snapshot covers but that are still on disk. The server may have
    /// stopped before it could delete them.
    bytes_since_disk_snapshot: usize,
    /// Size in bytes of the state in the last snapshot on disk.
    disk_snapshot_bytes: usize,
    /// Log level that this process has written to disk. Starts at 0, so that the level is written again after each
    /// restart: a crash may have lost the previous write.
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
    /// Returns an error if the content is inconsistent, which means that part of it was lost or modified.
    pub fn open(now: Instant, settings: Settings, saved: Saved) -> Result<Self, Malformed> {
        let stored = storage::open(saved)?;
        let applied = stored.log.newest_snapshot().get_metadata().index;
        let clock = clock::ServerClock::new(now, stored.log.newest_snapshot().get_metadata().term);
        let (membership, state) =
            stored.payload.as_ref().map(storage::unpack_payload).unwrap_or_default();
        // This process uses 65 536 consecutive client IDs: the lower half for writes, the upper half for
        // blocking commands.
        let first_client = seed_half(settings.seed, 0) & !0xffff;
        // Numbering starts at random, so that a late response from before a restart cannot match a new request.
        let first_number = (seed_half(settings.seed, 16) >> 80) as u64;
        let mut cell = Self {
            settings,
            saved_level: 0,
            failure: None,
            joined: stored.joined,
            founding: None,
            consensus: Consensus::new(settings.id, stored.log, settings.seed, &membership.names),
            recovery: None,
            forks: ForkCheck::new(now),
            disk_snapshot_bytes: state.bytes(),
            state,
            applied,
            membership,
            nodes: BTreeSet::new(),
            node_absences: BTreeMap::new(),
            departed_nodes: BTreeSet::new(),
            writes: PendingWrites::new(first_client),
            blocking_commands: BlockingCommands::new(first_client | 0x8000),
            reads: PendingReads::new(first_number),
            pending_entries: Vec::new(),
            group_until: now,
            pending_batches: Vec::new(),
            speculation: None,
            runner: Runner::default(),
            audience: None,
            clock,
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

    /// Sets the source of subscriber counts, which `PUBLISH` needs for its reply.
    pub fn set_audience(&mut self, audience: Arc<dyn Audience>) {
        self.audience = Some(audience);
    }

    // ── Inputs ───────────────────────────────────────────────────────────────────────────────────

    /// Updates this server's view of the gossip cluster. `nodes` has the names of all live members, servers or not.
    pub fn handle_view(
        &mut self,
        now: Instant,
        servers: BTreeMap<ServerId, DiscoveredServer>,
        nodes: BTreeSet<Bytes>,
    ) {
        self.now = self.now.max(now);
        self.membership.discovered = servers;
        self.set_live_nodes(nodes);
    }

    /// Handles timeouts. Call this when the time returned by [`deadline`](Self::deadline) is reached.
    pub fn handle_tick(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.consensus.set_names(&self.membership.names);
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

    /// Reports that a server is unreachable, so that recent messages to that server must be presumed lost.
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

    /// Returns the next action. After each input, call this repeatedly until it returns `None`.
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

    /// Sends all unsent client requests to the leader, in as few messages as possible.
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

    /// Proposes all queued requests together (group commit).
    ///
    /// While the previous group is neither on this server's disk nor committed, new requests wait for up to one tick.
    /// The disks are busy and could not store them sooner, and each extra proposal costs messages and a copy of the
    /// changed data.
    fn propose_pending(&mut self) {
        if self.now < self.group_until && self.consensus.is_saving_last_entry() {
            return;
        }
        self.group_until = self.now + TICK;
        // If Raft rejects the proposal, the servers that sent the requests will retransmit them.
        self.consensus.propose(core::mem::take(&mut self.pending_entries));
        self.execute_pending();
    }

    /// Detects a change of leader, and retransmits the requests that the previous leader may have lost.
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
            self.membership.reset_health();
            self.node_absences.clear();
            // Reads wait for this entry.
            self.log_time();
        }
        self.watch_clock();
    }

    fn reply(&mut self, id: CallId, result: Result<ClientResponse, RequestError>) {
        self.outputs.push_back(Output::Reply(id, result));
    }
}

/// Encodes a log entry without a ticket (a request ID for deduplication). The command must be safe to apply twice.
fn encode_entry(command: Command) -> Bytes {
    let mut bytes = Vec::new();
    Entry { ticket: None, command }.encode(&mut bytes);
    bytes.into()
}

/// Returns the 16 bytes of `seed` that start at `from`, as a big-endian number.
fn seed_half(seed: [u8; 32], from: usize) -> u128 {
    seed[from..from + 16].iter().fold(0, |number, &byte| number << 8 | u128::from(byte))
}
