//! The leader's queue of blocked Redis clients, for the whole cell.
//!
//! A client is blocked when a command such as `BLPOP` finds nothing. When another command writes to the awaited key,
//! the leader executes the blocked commands again, starting with the client that has waited longest.
//!
//! The queue is not replicated. After an election, each server tells the new leader which of its clients are blocked
//! and how long they have waited.

use core::cmp::Reverse;
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use rumormill::Instant;
use rumormill_redis::data::{AwaitedItem, Context, Dataset, Wait, Write};

use crate::command::{
    Batch, BatchReply, BatchRequest, End, KEY_WAITERS_MAX, KeyWaiters, RequestId, Runner, Ticket,
};
use crate::consensus::ServerId;

/// Maximum number of blocked clients.
const CLIENTS_MAX: usize = 100_000;
/// Maximum estimated memory in bytes for all blocked commands.
const BYTES_MAX: usize = 128 << 20;
/// Estimated overhead in bytes for each blocked command, and for each of its keys.
const KEY_BYTES: usize = 256;
/// Maximum number of clients that one batch of commands unblocks. Their replies must fit into the batch's log entry.
const UNBLOCKED_MAX: usize = 512;
/// Maximum total size in bytes of those replies.
const UNBLOCKED_BYTES_MAX: usize = 64 << 10;

/// Sort key of the queue: the time at which the client began to wait, then a counter that breaks ties.
///
/// The time is in microseconds on the leader's clock. It is negative if the wait began before that clock started.
type QueuePosition = (i64, u64);

/// A client in the queue.
#[derive(Clone, Debug)]
pub(super) struct BlockedClient {
    /// The server to which the client is connected.
    pub(super) server: ServerId,
    pub(super) ticket: Ticket,
    pub(super) batch: Arc<Batch>,
    wait: Wait,
    /// Reply to the command if nothing was found.
    empty_reply: BatchReply,
    since: i64,
    deadline: Option<Instant>,
}

/// A client that has left the queue, with the reply.
#[derive(Debug)]
pub(super) struct Unblocked {
    pub(super) client: BlockedClient,
    pub(super) reply: BatchReply,
    /// Set if the command has written something.
    pub(super) has_changed: bool,
}

/// Groups the clients that wait for the same kind of item in a key.
///
/// Once the key has nothing left for a group, the rest of the group is skipped. So the cost of adding an element does
/// not depend on the number of waiting clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaitKind {
    db: u8,
    what: AwaitedItem,
    /// Consumer group of a stream: each consumer group receives every entry.
    group: Option<Bytes>,
}

#[derive(Debug, Default)]
pub(super) struct BlockedClients {
    clients: BTreeMap<QueuePosition, BlockedClient>,
    positions: BTreeMap<RequestId, QueuePosition>,
    keys: BTreeMap<Bytes, BTreeMap<WaitKind, BTreeSet<QueuePosition>>>,
    /// Number of waiting clients per server, by database and key.
    counts: BTreeMap<(u8, Bytes), BTreeMap<ServerId, usize>>,
    deadlines: BTreeSet<(Instant, QueuePosition)>,
    /// Awaited keys that have been written, and whose clients have not been retried yet. Oldest write first.
    written_keys: VecDeque<(u8, Bytes)>,
    arrivals: u64,
    bytes: usize,
}

impl BlockedClient {
    /// Creates a queue entry for a command that returned `reply`. Returns `None` if the command found something, is not
    /// a blocking command, or has already timed out.
    pub(super) fn new(
        now: Instant,
        server: ServerId,
        run: &BatchRequest,
        reply: &BatchReply,
    ) -> Option<Self> {
        if !reply.found_nothing() {
            return None;
        }
        let (blocked, wait) = (run.blocked?, run.batch.waits()?);
        let left = wait.timeout.map(|timeout| timeout.saturating_sub(blocked.waited));
        let waited = i64::try_from(blocked.waited.as_micros()).unwrap_or(i64::MAX);
        let client = Self {
            server,
            ticket: run.ticket,
            batch: Arc::clone(&run.batch),
            wait,
            empty_reply: reply.clone(),
            since: now.as_micros().cast_signed().saturating_sub(waited),
            deadline: left.map(|left| now + left),
        };
        (left != Some(Duration::ZERO)).then_some(client)
    }

    const fn id(&self) -> RequestId {
        self.ticket.id()
    }

    fn kind(&self) -> WaitKind {
        WaitKind { db: self.batch.db, what: self.wait.what, group: self.batch.group().cloned() }
    }

    fn bytes(&self) -> usize {
        let words: usize = self.wait.keys.iter().map(Bytes::len).sum();
        KEY_BYTES * (1 + self.wait.keys.len()) + words
    }

    /// Ends the wait without a result.
    fn unblocked(self, end: End) -> Unblocked {
        let reply = match end {
            End::Timeout => self.empty_reply.clone(),
            End::Error => self.batch.unblocked_reply(end),
        };
        Unblocked { client: self, reply, has_changed: false }
    }
}

impl BlockedClients {
    pub(super) fn contains(&self, id: RequestId) -> bool {
        self.positions.contains_key(&id)
    }

    pub(super) fn has_room(&self) -> bool {
        self.clients.len() < CLIENTS_MAX && self.bytes < BYTES_MAX
    }

    /// Keys with the most waiting clients.
    pub(super) fn most_awaited_keys(&self) -> Vec<KeyWaiters> {
        let clients = |at: &BTreeMap<ServerId, usize>| at.values().sum::<usize>();
        let mut all: Vec<_> = self.counts.iter().map(|(of, at)| (clients(at), of, at)).collect();
        all.sort_by_key(|(clients, ..)| Reverse(*clients));
        let most = all.into_iter().take(KEY_WAITERS_MAX);
        let keys = most.map(|(_, (db, key), at)| KeyWaiters {
            db: *db,
            key: key.clone(),
            at: at.iter().map(|(&server, &clients)| (server, clients)).collect(),
        });
        keys.collect()
    }

    /// Earliest timeout of a blocked client.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(end, _)| *end)
    }

    pub(super) fn add(&mut self, client: BlockedClient) {
        self.arrivals += 1;
        let position = (client.since, self.arrivals);
        self.bytes += client.bytes();
        self.positions.insert(client.id(), position);
        self.deadlines.extend(client.deadline.map(|deadline| (deadline, position)));
        let kind = client.kind();
        for key in &client.wait.keys {
            let of_key = self.keys.entry(key.clone()).or_default();
            if of_key.entry(kind.clone()).or_default().insert(position) {
                let at = self.counts.entry((kind.db, key.clone())).or_default();
                *at.entry(client.server).or_default() += 1;
            }
        }
        self.clients.insert(position, client);
    }

    pub(super) fn remove(&mut self, id: RequestId) -> Option<BlockedClient> {
        let position = self.positions.remove(&id)?;
        let client = self.clients.remove(&position)?;
        self.bytes -= client.bytes();
        if let Some(deadline) = client.deadline {
            self.deadlines.remove(&(deadline, position));
        }
        let kind = client.kind();
        for key in &client.wait.keys {
            let Some(of_key) = self.keys.get_mut(key) else { continue };
            if let Some(positions) = of_key.get_mut(&kind) {
                if positions.remove(&position) {
                    uncount(&mut self.counts, &(kind.db, key.clone()), client.server);
                }
                if positions.is_empty() {
                    of_key.remove(&kind);
                }
            }
            if of_key.is_empty() {
                self.keys.remove(key);
            }
        }
        Some(client)
    }

    /// Removes all clients of an unreachable server, because an element popped for a dead client would be lost. If the
    /// server is still alive, it retransmits its clients' commands.
    pub(super) fn remove_server(&mut self, server: ServerId) {
        let ids = self.clients.values().filter(|client| client.server == server);
        let ids: Vec<RequestId> = ids.map(BlockedClient::id).collect();
        ids.into_iter().for_each(|id| drop(self.remove(id)));
    }

    /// Removes a client, because of a timeout or on request.
    pub(super) fn unblock(&mut self, id: RequestId, end: End) -> Option<Unblocked> {
        self.remove(id).map(|client| client.unblocked(end))
    }

    /// Removes the clients with expired timeouts.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Unblocked> {
        let mut expired = Vec::new();
        while let Some((_, position)) = self.deadlines.first().filter(|(end, _)| *end <= now)
            && let Some(id) = self.clients.get(position).map(BlockedClient::id)
        {
            expired.extend(self.unblock(id, End::Timeout));
        }
        expired
    }

    // ── Writes to keys ───────────────────────────────────────────────────────────────────────────

    /// Adds each key that `writes` touch to `written_keys`, if a client waits for that key.
    fn note_writes(&mut self, writes: &[Write]) {
        for write in writes {
            match write {
                Write::Key { db, key, .. } => {
                    let is_last =
                        self.written_keys.back().is_some_and(|last| last == &(*db, key.clone()));
                    if self.keys.contains_key(key) && !is_last {
                        self.written_keys.push_back((*db, key.clone()));
                    }
                }
                Write::Flush { .. } | Write::Swap { .. } => {
                    let all = self.keys.iter();
                    let all = all.flat_map(|(key, of_key)| {
                        of_key.keys().map(move |kind| (kind.db, key.clone()))
                    });
                    self.written_keys.extend(all);
                }
                Write::Count(_) | Write::Publish { .. } => {}
            }
        }
    }

    pub(super) fn has_written_keys(&self) -> bool {
        !self.written_keys.is_empty()
    }

    /// Retries the blocked commands whose keys are touched by `ctx.writes[from..]`.
    ///
    /// Stops early at `UNBLOCKED_MAX` clients or `UNBLOCKED_BYTES_MAX` bytes of replies. The next call continues there.
    pub(super) fn serve(
        &mut self,
        unblocked: &mut Vec<Unblocked>,
        from: usize,
        runner: &mut Runner,
        dataset: &mut Dataset,
        ctx: &mut Context,
    ) {
        if self.clients.is_empty() {
            return self.written_keys.clear();
        }
        self.note_writes(&ctx.writes[from..]);
        while let Some((db, key)) = self.written_keys.pop_front() {
            let kinds = self.keys.get(&key).into_iter().flatten();
            let kinds: Vec<WaitKind> =
                kinds.filter(|(kind, _)| kind.db == db).map(|(kind, _)| kind.clone()).collect();
            for kind in kinds {
                let mut last = None;
                while kind.what.may_be_in(dataset, db, &key, ctx.now_ms)
                    && let Some(position) = self.next_client(&key, &kind, last)
                {
                    let bytes: usize =
                        unblocked.iter().map(|unblocked| unblocked.reply.len()).sum();
                    if unblocked.len() >= UNBLOCKED_MAX || bytes >= UNBLOCKED_BYTES_MAX {
                        self.written_keys.push_front((db, key));
                        return;
                    }
                    last = Some(position);
                    let is_unblocked = self.retry(position, unblocked, runner, dataset, ctx);
                    if !is_unblocked && kind.group.is_some() {
                        break;
                    }
                }
            }
        }
    }

    /// Next client after `last` that waits for a key.
    fn next_client(
        &self,
        key: &Bytes,
        kind: &WaitKind,
        last: Option<QueuePosition>,
    ) -> Option<QueuePosition> {
        let positions = self.keys.get(key)?.get(kind)?;
        positions.range((last.map_or(Unbounded, Excluded), Unbounded)).next().copied()
    }

    /// Executes a client's command again. Returns `false` if the client stays blocked.
    fn retry(
        &mut self,
        position: QueuePosition,
        unblocked: &mut Vec<Unblocked>,
        runner: &mut Runner,
        dataset: &mut Dataset,
        ctx: &mut Context,
    ) -> bool {
        let Some(client) = self.clients.get(&position) else { return false };
        let before = ctx.writes.len();
        let reply = client.batch.run(runner, dataset, ctx);
        let has_changed = ctx.writes.len() > before;
        let has_found = has_changed || reply != client.empty_reply;
        if has_found {
            let id = client.id();
            unblocked.extend(self.remove(id).map(|client| Unblocked {
                client,
                reply,
                has_changed,
            }));
            self.note_writes(&ctx.writes[before..]);
        }
        has_found
    }
}

fn uncount(
    counts: &mut BTreeMap<(u8, Bytes), BTreeMap<ServerId, usize>>,
    of: &(u8, Bytes),
    server: ServerId,
) {
    let Some(at) = counts.get_mut(of) else { return };
    if let Some(clients) = at.get_mut(&server) {
        *clients -= 1;
        if *clients == 0 {
            at.remove(&server);
        }
    }
    if at.is_empty() {
        counts.remove(of);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::command::{BatchStep, BlockedState};

    fn run(number: u64, line: &str) -> BatchRequest {
        let words = line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes()));
        let batch = Batch { steps: vec![BatchStep::Run(words.collect())], ..Batch::default() };
        let ticket = Ticket { asker: 1, number, done: 0 };
        let blocked = Some(BlockedState { waited: Duration::ZERO, end: None });
        BatchRequest { ticket, batch: Arc::new(batch), blocked }
    }

    /// 1 000 workers of each of two groups wait for a stream, and a single entry is added.
    #[test]
    fn an_entry_is_offered_to_one_worker_of_each_group() {
        let offered = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&offered);
        let mut runner = Runner::default().wrap(move |_, run| {
            count.fetch_add(1, Ordering::Relaxed);
            run()
        });
        let (mut dataset, mut ctx) = (Dataset::default(), Context::default());
        for group in ["one", "two"] {
            let create = format!("XGROUP CREATE stream {group} $ MKSTREAM");
            let _ = run(0, &create).batch.run(&mut runner, &mut dataset, &mut ctx);
        }
        let mut queue = BlockedClients::default();
        for number in 0..2_000 {
            let group = if number % 2 == 0 { "one" } else { "two" };
            let reads =
                format!("XREADGROUP NOACK GROUP {group} w{number} BLOCK 0 STREAMS stream >");
            let run = run(number, &reads);
            let reply = run.batch.run(&mut runner, &mut dataset, &mut ctx);
            queue.add(BlockedClient::new(Instant::ZERO, ServerId(1), &run, &reply).unwrap());
        }
        assert_eq!(queue.most_awaited_keys()[0].at, [(ServerId(1), 2_000)]);
        let before = ctx.writes.len();
        let add = run(0, "XADD stream * field value");
        let _ = add.batch.run(&mut runner, &mut dataset, &mut ctx);
        offered.store(0, Ordering::Relaxed);
        let mut unblocked = Vec::new();
        queue.serve(&mut unblocked, before, &mut runner, &mut dataset, &mut ctx);
        let unblocked: Vec<_> = unblocked.iter().map(|unblocked| unblocked.client.id().1).collect();
        assert_eq!(unblocked, [0, 1], "who has waited longest in each group");
        // In each group, the first worker takes the entry and the second finds nothing. Recording the delivery writes
        // to the stream, which checks the groups once more.
        assert!(offered.load(Ordering::Relaxed) <= 6, "{offered:?}");
        assert_eq!(queue.most_awaited_keys()[0].at, [(ServerId(1), 1_998)]);
    }
}
