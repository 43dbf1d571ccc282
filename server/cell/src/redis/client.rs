//! Executes the commands of one Redis client.
//!
//! Pipelined commands are collected into a *batch*. If any command in the batch may write, the leader executes the
//! whole batch. Otherwise this server executes it, after a quorum has confirmed that its state is current.

use core::mem::take;
use core::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kv_common::guard::on_wrong_password;
use rumormill_redis::commands::{Command, CommandKind};
use rumormill_redis::data::{Context, DATABASES, Dataset, parse_wait};
use rumormill_redis::reply::{self, OK, Reply};
use rumormill_redis::request::WORDS_MAX;
use rumormill_redis::session::Session;
use rumormill_redis::session::commands::{Server, SessionCommand};

use super::commands::{self, Handler};
use super::connection::Connection;
use super::errors::{UPGRADE_PENDING, read_error, reply_lost, write_error};
use super::introspection::CellView;
use super::{Outcome, SharedState};
use crate::cell::Cell;
use crate::cell::request::{Freshness, RequestError};
use crate::command::{
    Batch, BatchReply, BatchStep, RUN_RESTRICTED, Runner, STEPS_MAX, encode_watched,
};
use crate::serve::wall_ms;

/// Size in bytes at which a batch is executed. The command that crosses this limit is still part of the batch.
const BATCH_LEN_MAX: usize = 1 << 20;
/// Number of commands at which a batch is executed. A transaction is never split, so it may exceed this limit.
const BATCH_COMMANDS_MAX: usize = 8_192;
/// Maximum number of commands in a transaction, so that it still fits at the end of a full batch.
const TRANSACTION_COMMANDS_MAX: usize = STEPS_MAX - BATCH_COMMANDS_MAX;
/// Maximum total size in bytes of the access rules that one transaction sends to the leader.
///
/// If the client's token has rules, each script and each command that lists keys carries its own copy of them. The
/// normal size limit for transactions does not count these copies.
const TRANSACTION_RULES_MAX: usize = 4 << 20;

pub(super) struct Client<'a> {
    pub(super) shared: &'a SharedState,
    pub(super) session: Session,
    pub(super) connection: Connection<'a>,
    /// The port number, if the client connected to the Sentinel port rather than the Redis port.
    sentinel_port: Option<u16>,
    /// Steps of the next batch.
    steps: Vec<BatchStep>,
    steps_len: usize,
    needs_data: bool,
    may_write: bool,
    /// Size in bytes of the access rules that will accompany the commands queued since `MULTI`.
    queued_rules_len: usize,
}

impl<'a> Client<'a> {
    pub(super) const fn new(
        session: Session,
        shared: &'a SharedState,
        connection: Connection<'a>,
        sentinel_port: Option<u16>,
    ) -> Self {
        Self {
            shared,
            session,
            connection,
            sentinel_port,
            steps: Vec::new(),
            steps_len: 0,
            needs_data: false,
            may_write: false,
            queued_rules_len: 0,
        }
    }

    /// Serves the client until it disconnects or the port closes.
    pub(super) async fn run(mut self) {
        loop {
            self.execute_requests().await;
            if !self.connection.drive_io(&mut self.session).await {
                return self.connection.close(&self.session).await;
            }
        }
    }

    /// Awaits a future while keeping the connection's I/O going. Returns `None` if the connection ends first.
    pub(super) async fn wait_for<T>(&mut self, awaited: impl Future<Output = T>) -> Option<T> {
        let mut awaited = pin!(awaited);
        loop {
            tokio::select! {
                biased;
                output = &mut awaited => return Some(output),
                is_open = self.connection.drive_io(&mut self.session) => if !is_open {
                    return None;
                },
            }
        }
    }

    // ── Commands ────────────────────────────────────────────────────────────────────────────────

    /// Executes all buffered commands, as long as the client keeps reading the replies.
    async fn execute_requests(&mut self) {
        let (is_memory_low, mut was_active) = (self.shared.is_memory_low(), false);
        loop {
            match self.session.next_request(is_memory_low) {
                Ok(Some(words)) => {
                    self.shared.stats.commands.fetch_add(1, Ordering::Relaxed);
                    self.handle_request(words).await;
                    was_active = true;
                    let is_batch_full =
                        self.steps.len() >= BATCH_COMMANDS_MAX || self.steps_len >= BATCH_LEN_MAX;
                    // Replies are suppressed for a whole batch or not at all, so end the batch if
                    // `CLIENT REPLY` mutes it.
                    if is_batch_full || !self.session.wants_reply() {
                        self.flush().await;
                    }
                }
                Ok(None) => break,
                Err(malformed) => {
                    self.flush().await;
                    self.session.refuse(malformed);
                }
            }
        }
        self.flush().await;
        self.connection.update_memory(&mut self.session);
        if was_active {
            self.record_activity();
        }
    }

    /// Updates what `CLIENT LIST` shows of this client.
    pub(super) fn record_activity(&self) {
        let activity = self.session.activity(self.shared.now_ms());
        self.shared.clients().set_activity(self.session.client, activity);
    }

    /// Finds a command that the client may use, and checks that the batch has room for the caller's rules.
    fn find_command(&mut self, words: &[Bytes]) -> Result<&'static Command<Handler>, reply::Fault> {
        let command = commands::find(words, &self.session, &mut self.connection.caller)?;
        if !self.session.is_in_transaction() {
            self.queued_rules_len = 0;
        }
        if let Some(caller) = self.connection.caller.encode_for(command) {
            let is_full = self.queued_rules_len > TRANSACTION_RULES_MAX;
            if is_full || words.len() + 2 > WORDS_MAX {
                return Err(
                    "the command or transaction is too long for a token with rules: split it"
                        .into(),
                );
            }
            self.queued_rules_len += caller.len();
        }
        Ok(command)
    }

    async fn handle_request(&mut self, words: Vec<Bytes>) {
        let mut found = self.find_command(&words);
        if let Ok(command) = found
            && let Err(fault) = self.replicate_script(command.name, &words).await
        {
            found = Err(fault);
        }
        if found.as_ref().is_ok_and(|command| self.session.is_probe(command.name))
            && let Err(error) = self.check_founded().await
        {
            found = Err(read_error(error));
        }
        match self.session.admit(found, &words) {
            Ok(command) => self.execute(command, words).await,
            Err(reply) => self.reply(Ok(reply)),
        }
    }

    async fn execute(&mut self, command: &Command<Handler>, words: Vec<Bytes>) {
        self.connection.caller.record_changes(command, &words);
        match command.run {
            Handler::Data if parse_wait(&words).is_some() => {
                self.flush().await;
                self.run_blocking(command.kind == CommandKind::Read, &words).await;
            }
            Handler::Data | Handler::Leader => self.add_to_batch(command, words),
            Handler::Unblock => {
                self.flush().await;
                let unblocked = self.unblock(&words).await;
                self.reply(unblocked);
            }
            Handler::Exec => self.exec().await,
            Handler::Watch => {
                self.flush().await;
                let watched = self.watch(&words).await;
                self.reply(watched);
            }
            Handler::Subscription { is_subscribe } => {
                self.flush().await;
                self.change_subscriptions(is_subscribe, &words).await;
            }
            Handler::Session(command) => {
                if command.is_barrier {
                    self.flush().await;
                }
                let reply = self.run_session_command(command, &words);
                self.reply(reply);
            }
            Handler::ReadOnly(is_read_only) => {
                self.flush().await;
                self.session.is_read_only = is_read_only;
                self.reply(Ok(OK));
            }
            Handler::Inspect(inspect) => {
                self.flush().await;
                let view =
                    CellView::read(self.shared).await.map(|view| view.at(self.sentinel_port));
                self.reply(view.and_then(|view| inspect(&words, &view)));
            }
            Handler::Local(_) | Handler::Help | Handler::Refuse(_) => {
                let result = commands::run_local(command, &words, self.shared);
                self.reply(result);
            }
        }
    }

    fn run_session_command(&mut self, command: SessionCommand, words: &[Bytes]) -> Outcome {
        let shared = self.shared;
        let (mut topics, mut clients) = (shared.pubsub.topics(), shared.clients());
        let mut server = Server {
            now_ms: shared.now_ms(),
            check_password: &|word| shared.password.as_ref().map(|password| password.matches(word)),
            on_wrong_password,
            clients: &mut clients,
            topics: &mut topics,
            role: if shared.is_follower.load(Ordering::Relaxed) { "slave" } else { "master" },
            databases: DATABASES,
        };
        let reply =
            command.run_as(&mut self.connection.caller, words, &mut self.session, &mut server);
        let killed = clients.take_killed();
        drop((topics, clients));
        for client in killed {
            shared.disconnect(client);
        }
        reply
    }

    fn add_to_batch(&mut self, command: &Command<Handler>, mut words: Vec<Bytes>) {
        self.needs_data = true;
        // Without `STORE` or `STOREDIST`, these commands only read. They are slow, so keep them off the leader.
        let stores =
            |word: &Bytes| word.get(..5).is_some_and(|it| it.eq_ignore_ascii_case(b"store"));
        let only_reads = matches!(command.name, "sort" | "georadius" | "georadiusbymember")
            && !words.iter().any(stores);
        self.may_write |= command.kind == CommandKind::Write && !only_reads
            || matches!(command.run, Handler::Leader);
        if let Some(caller) = self.connection.caller.encode_for(command) {
            words.insert(0, Bytes::from_static(RUN_RESTRICTED));
            words.push(caller);
        }
        self.steps_len += words.iter().map(Bytes::len).sum::<usize>();
        self.steps.push(BatchStep::Run(words));
    }

    /// Queues a reply after the replies of the commands that are already in the batch.
    pub(super) fn reply(&mut self, reply: Result<Reply, reply::Fault>) {
        let reply = reply.unwrap_or_else(Reply::Fault);
        if self.steps.is_empty() {
            return self.session.reply(&reply);
        }
        let mut encoded = Vec::new();
        reply.encode(self.session.protocol, &mut encoded);
        self.steps_len += encoded.len();
        self.steps.push(BatchStep::Say(encoded.into()));
    }

    async fn exec(&mut self) {
        let (watched, commands) = match self.session.exec() {
            Ok(transaction) => transaction,
            Err(fault) => return self.reply(Err(fault)),
        };
        if commands.len() > TRANSACTION_COMMANDS_MAX {
            let reason = format!("a transaction has at most {TRANSACTION_COMMANDS_MAX} commands");
            return self.reply(Err(reason.into()));
        }
        self.needs_data |= !watched.is_empty();
        let watched = encode_watched(watched);
        self.steps.push(BatchStep::Exec { watched, len: commands.len() });
        for words in commands {
            let found = self.find_command(&words);
            match found.inspect(|command| self.connection.caller.record_changes(command, &words)) {
                Ok(command) => match command.run {
                    Handler::Data | Handler::Leader => self.add_to_batch(command, words),
                    // `SELECT` changes the database of the following commands, so it must run inside the batch.
                    Handler::Session(_) if command.name == "select" => {
                        self.add_to_batch(command, words);
                    }
                    Handler::Session(command) => {
                        let reply = self.run_session_command(command, &words);
                        self.reply(reply);
                    }
                    Handler::Inspect(inspect) => {
                        let view = CellView::read(self.shared)
                            .await
                            .map(|view| view.at(self.sentinel_port));
                        self.reply(view.and_then(|view| inspect(&words, &view)));
                    }
                    _ => {
                        let result = commands::run_local(command, &words, self.shared);
                        self.reply(result);
                    }
                },
                Err(fault) => self.reply(Err(fault)),
            }
        }
    }

    async fn watch(&mut self, words: &[Bytes]) -> Outcome {
        let (data, db) = (self.read_dataset().await.map_err(read_error), self.session.db);
        let version =
            data.map(|(dataset, now_ms)| move |key: &Bytes| dataset.watch_version(db, key, now_ms));
        self.session.watch(words, version)
    }

    // ── Batches ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn batch(&self, steps: Vec<BatchStep>) -> Arc<Batch> {
        let Session { db, protocol, .. } = self.session;
        Arc::new(Batch { db, protocol, wall_ms: wall_ms(), steps })
    }

    /// Executes the next batch.
    async fn flush(&mut self) {
        let steps = take(&mut self.steps);
        let (needs_data, may_write) = (take(&mut self.needs_data), take(&mut self.may_write));
        self.connection.in_flight_len = take(&mut self.steps_len);
        if steps.is_empty() {
            return;
        }
        self.connection.update_memory(&mut self.session);
        if self.session.is_over {
            // The client was just evicted for using too much memory. It gets that error instead of the replies.
            return;
        }
        let supported = if may_write { self.check_redis_supported().await } else { Ok(()) };
        let batch = self.batch(steps);
        let result = if let Err(error) = supported {
            Err(read_error(error))
        } else if !needs_data {
            Ok(batch.run(&mut Runner::default(), &mut Dataset::default(), &mut Context::default()))
        } else if may_write {
            self.run_at_leader(&batch).await
        } else {
            self.run_locally(&batch).await
        };
        match result.and_then(|result| result.open().ok_or_else(reply_lost)) {
            Ok((db, replies)) => {
                self.session.db = db;
                self.session.reply_encoded(&replies);
            }
            Err(fault) => self.fail_batch(&batch, &fault),
        }
        self.connection.in_flight_len = 0;
        self.connection.update_memory(&mut self.session);
    }

    async fn run_locally(&self, batch: &Arc<Batch>) -> Result<BatchReply, reply::Fault> {
        let (mut dataset, now_ms) = self.read_dataset().await.map_err(read_error)?;
        let chance = self.shared.next_seed.fetch_add(1 << 32, Ordering::Relaxed);
        let mut ctx = Context { now_ms, chance, ..Context::default() };
        let result = batch.run(&mut self.shared.stats.read_runner(), &mut dataset, &mut ctx);
        // A read can write: `PFCOUNT` caches its estimate in the value. Repeat such a batch at the leader, unless the
        // client chose `READONLY`, which must work without a quorum.
        if ctx.writes.is_empty() || self.session.is_read_only {
            return Ok(result);
        }
        self.run_at_leader(batch).await
    }

    async fn run_at_leader(&self, batch: &Arc<Batch>) -> Result<BatchReply, reply::Fault> {
        self.shared.relay.run_batch(Arc::clone(batch)).await.map_err(write_error)
    }

    /// Checks that the cell's log has reached the level of Redis commands, which a new or an upgraded log lacks at first.
    ///
    /// Call this before [`batch`](Self::batch). The check may wait for a new cell's first election, and the first
    /// batch's timestamp must be fresh, because it starts the cell's clock.
    pub(super) async fn check_redis_supported(&self) -> Result<(), RequestError> {
        if !self.shared.is_redis_supported.load(Ordering::Relaxed) {
            self.read_dataset().await?;
            self.shared.is_redis_supported.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Fails while commands on keys would answer `LOADING`, so that a probe with `PING` holds clients back.
    async fn check_founded(&self) -> Result<(), RequestError> {
        // A Sentinel has no data to load.
        if self.sentinel_port.is_none() && !self.shared.is_founded.load(Ordering::Relaxed) {
            let cell = self.shared.handle.read(Freshness::Local, None, Cell::cell).await?;
            cell.ok_or(RequestError::NotFounded)?;
            self.shared.is_founded.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the consistency of this client's reads: linearizable, unless the client has sent `READONLY`.
    pub(super) const fn freshness(&self) -> Freshness {
        if self.session.is_read_only { Freshness::Local } else { Freshness::Agreed }
    }

    pub(super) async fn read_dataset(&self) -> Result<(Dataset, u64), RequestError> {
        let data = match self.freshness() {
            Freshness::Agreed => self.shared.relay.read().await,
            Freshness::Local => self.shared.handle.read(Freshness::Local, None, Cell::data).await,
        };
        data?.ok_or(RequestError::Refused(UPGRADE_PENDING))
    }

    /// Replies with the error to each command of a failed batch, and once to each transaction in it.
    fn fail_batch(&mut self, batch: &Batch, fault: &reply::Fault) {
        let mut steps = batch.steps.iter();
        while let Some(step) = steps.next() {
            match step {
                BatchStep::Say(encoded) => {
                    self.session.reply_encoded(encoded);
                    continue;
                }
                BatchStep::Run(_) => {}
                BatchStep::Exec { len, .. } => steps.by_ref().take(*len).for_each(drop),
            }
            self.session.reply(&Reply::Fault(fault.clone()));
        }
    }
}
