//! The session of a client, without sockets and clock. Turns received bytes into commands to execute, bytes to send,
//! and the decision to close the connection.
//!
//! A server drives the session:
//!
//! 1. [`receive`](Session::receive) takes received bytes, as long as [`wants_input`](Session::wants_input).
//! 2. [`next_request`](Session::next_request) returns the next command. [`permit`](Session::permit) and
//!    [`admit`](Session::admit) decide whether to execute the command now; [`reply`](Session::reply) takes the result.
//! 3. [`output`](Session::output) goes to the client, and [`on_sent`](Session::on_sent) records the progress.
//! 4. [`update_timers`](Session::update_timers) is called after each of these steps, and at the time that the last call
//!    returned.
//! 5. The connection is closed as soon as [`is_finished`](Session::is_finished).
//!
//! Commands about the session, such as `HELLO` and `MULTI`, are in [`commands`].

pub mod commands;
mod output;
mod transaction;

use core::time::Duration;

use bytes::Bytes;

use crate::clients::Activity;
use crate::commands::Command;
use crate::reply::{Fault, OK, Protocol, Reply};
use crate::request::{Malformed, Requests, UNAUTHENTICATED_KEPT_MAX};
use crate::topics::{self, ClientKey, Topics};
use crate::transaction::{Transaction, WatchedKeys};
use crate::words::small_number;
use output::OutputBuffer;

/// Commands are executed only while unread replies take at most this many bytes. Later commands are queued: many clients
/// write all commands of a pipeline before reading.
const UNREAD_MAX: usize = 1 << 20;
/// Like [`UNREAD_MAX`] while the server is short of memory. No commands are queued behind unread replies then.
const UNREAD_MAX_WHEN_SHORT: usize = 256 << 10;
/// Maximum of unread replies and unexecuted commands in bytes.
const KEPT_MAX: usize = 128 << 20;
/// Maximum size of unread messages of subscriptions in bytes. A client that falls further behind is disconnected, and
/// so learns that messages were lost.
pub const UNREAD_MESSAGES_MAX: usize = 32 << 20;
/// Maximum time for which a client may read nothing. Then the client gets an error or, if the session is already
/// closing, is disconnected.
const STALLED_MAX: Duration = Duration::from_secs(10);

/// Replies that a client wants, by `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReplyMode {
    #[default]
    On,
    Off,
    /// No reply to this command and the next command.
    SkipNext,
    /// No reply to this command.
    Skip,
}

/// Session of a client.
#[derive(Debug)]
pub struct Session {
    /// Key of the client at the server.
    pub client: ClientKey,
    /// Version of the protocol for replies.
    pub protocol: Protocol,
    /// Number of the selected database.
    pub db: u8,
    /// The client accepts reads from this server that may miss the latest writes (`READONLY`).
    pub is_read_only: bool,
    /// No further commands are executed: the session ends when the client has read all replies.
    pub is_over: bool,
    /// A command such as `BLPOP` is blocked. The next commands have to wait.
    pub is_blocked: bool,
    /// The client has given the password, or needs none.
    is_authenticated: bool,
    /// Timeout for giving the password; `None`: no password is needed.
    authenticate_within: Option<Duration>,
    /// Start of the time for giving the password, on the monotonic clock in milliseconds.
    since_ms: u64,
    /// Time for sending the reply to a wrong password, on the monotonic clock in milliseconds.
    reply_at_ms: Option<u64>,
    reply_mode: ReplyMode,
    transaction: Option<Transaction>,
    watched: WatchedKeys,
    /// `WATCH` has failed since the last transaction, so the next transaction must fail as well: not every client
    /// checks the reply to `WATCH`.
    has_failed_to_watch: bool,
    /// Memory that the client's subscriptions take, in bytes.
    subscriptions_len: usize,
    connection: ConnectionState,
}

/// The part of a session that outlives `RESET`.
#[derive(Debug, Default)]
struct ConnectionState {
    requests: Requests,
    /// There may be a whole command in `requests`.
    has_requests: bool,
    /// Name of the last command. `None`: there was none yet, or a refused one.
    last_command: Option<&'static str>,
    /// The client will send nothing more.
    has_ended: bool,
    output: OutputBuffer,
    /// Input is discarded, so that the client can still read the error.
    is_refused: bool,
    /// The connection is closed without further replies.
    is_closed: bool,
    /// Start of the time without progress in reading, and the number of bytes sent until then.
    stalled: Option<(u64, u64)>,
}

impl Session {
    /// Creates the session of a client. `authenticate_within`: timeout for giving the password, if there is a password.
    #[must_use]
    pub fn new(client: ClientKey, now_ms: u64, authenticate_within: Option<Duration>) -> Self {
        Self {
            client,
            protocol: Protocol::default(),
            db: 0,
            is_read_only: false,
            is_over: false,
            is_blocked: false,
            is_authenticated: authenticate_within.is_none(),
            authenticate_within,
            since_ms: now_ms,
            reply_at_ms: None,
            reply_mode: ReplyMode::On,
            transaction: None,
            watched: WatchedKeys::default(),
            has_failed_to_watch: false,
            subscriptions_len: 0,
            connection: ConnectionState::default(),
        }
    }

    /// Executes `SELECT` at a server whose number of databases is `databases`.
    ///
    /// # Errors
    ///
    /// There is no such database.
    pub fn select(&mut self, words: &[Bytes], databases: u8) -> Result<Reply, Fault> {
        let db = u8::try_from(small_number(&words[1])?).ok().filter(|db| *db < databases);
        self.db = db.ok_or("DB index is out of range")?;
        Ok(OK)
    }

    /// State for `CLIENT LIST`, after a command at a time on the monotonic clock in milliseconds.
    #[must_use]
    pub fn activity(&self, at_ms: u64) -> Activity {
        let Self { db, protocol, is_blocked, .. } = *self;
        let (command, queued) =
            (self.connection.last_command, self.transaction.as_ref().map(Transaction::queued));
        Activity { at_ms, command, db, protocol, queued, is_blocked }
    }

    /// Makes the session as if the client had just connected.
    fn reset(&mut self, now_ms: u64) {
        let connection = core::mem::take(&mut self.connection);
        // A client that has never authenticated must not gain time by resetting.
        let since_ms = if self.is_authenticated { now_ms } else { self.since_ms };
        *self = Self { connection, ..Self::new(self.client, since_ms, self.authenticate_within) };
    }

    // ── Input ───────────────────────────────────────────────────────────────────────────────────

    /// Returns whether the server should read from the client. `is_low_on_memory` refers to the memory for clients.
    #[must_use]
    pub fn wants_input(&self, is_low_on_memory: bool) -> bool {
        let ConnectionState { requests, output, .. } = &self.connection;
        if self.connection.has_ended {
            false
        } else if self.is_over {
            self.connection.is_refused
        } else if self.is_waiting() || self.must_read(is_low_on_memory) {
            let kept_max = match is_low_on_memory {
                _ if !self.is_authenticated => UNAUTHENTICATED_KEPT_MAX,
                true => UNREAD_MAX_WHEN_SHORT,
                false => KEPT_MAX,
            };
            requests.len() + output.len() < kept_max
        } else {
            !self.connection.has_requests
        }
    }

    /// Takes received bytes. An empty slice means that the client has closed the sending side.
    pub fn receive(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            self.connection.has_ended = true;
        } else if !self.is_over {
            self.connection.requests.extend(bytes);
            self.connection.has_requests = true;
        }
    }

    /// Received commands that have not been executed. The last command may be incomplete.
    #[must_use]
    pub const fn requests(&self) -> &Requests {
        &self.connection.requests
    }

    /// Returns whether a further command may be executed now, if received.
    #[must_use]
    pub fn may_execute(&self, is_low_on_memory: bool) -> bool {
        self.connection.has_requests
            && !self.is_over
            && !self.is_waiting()
            && !self.must_read(is_low_on_memory)
    }

    /// Returns the next command, if complete and allowed to be executed now.
    ///
    /// # Errors
    ///
    /// The input violates the protocol: the server must [`refuse`](Self::refuse) the client after all outstanding
    /// replies.
    pub fn next_request(
        &mut self,
        is_low_on_memory: bool,
    ) -> Result<Option<Vec<Bytes>>, Malformed> {
        if !self.may_execute(is_low_on_memory) {
            return Ok(None);
        }
        let words = self.connection.requests.next(self.is_authenticated)?;
        if words.is_none() {
            self.connection.has_requests = false;
        } else {
            self.reply_mode = match self.reply_mode {
                ReplyMode::SkipNext => ReplyMode::Skip,
                ReplyMode::Skip => ReplyMode::On,
                other => other,
            };
        }
        Ok(words)
    }

    /// Returns whether the next commands have to wait for a blocked command or a delayed reply.
    const fn is_waiting(&self) -> bool {
        self.is_blocked || self.reply_at_ms.is_some()
    }

    // ── Output ──────────────────────────────────────────────────────────────────────────────────

    /// Bytes that can be sent now.
    #[must_use]
    pub fn output(&self) -> &[u8] {
        if self.reply_at_ms.is_some() { &[] } else { self.connection.output.unsent() }
    }

    /// Length of all replies and messages that the client has not been sent, in bytes.
    #[must_use]
    pub fn unsent_len(&self) -> usize {
        self.connection.output.len()
    }

    /// Records that `len` bytes of the [`output`](Self::output) were sent.
    pub fn on_sent(&mut self, len: usize) {
        self.connection.output.on_sent(len);
    }

    /// Returns whether the client wants a reply to the present command.
    #[must_use]
    pub fn wants_reply(&self) -> bool {
        self.reply_mode == ReplyMode::On
    }

    /// Replies to the present command, if the client wants that.
    pub fn reply(&mut self, reply: &Reply) {
        if self.wants_reply() {
            self.connection.output.push(reply, self.protocol);
        }
    }

    /// Appends an already encoded reply to the output.
    pub fn reply_encoded(&mut self, reply: &[u8]) {
        if self.wants_reply() {
            self.connection.output.extend(reply);
        }
    }

    /// Sends a message regardless of `CLIENT REPLY`, such as a message of a subscription.
    pub fn push(&mut self, message: &Reply) {
        self.connection.output.push(message, self.protocol);
    }

    /// Returns whether the client has to read before further commands are executed.
    #[must_use]
    pub fn must_read(&self, is_low_on_memory: bool) -> bool {
        let max = match is_low_on_memory {
            _ if !self.is_authenticated => UNAUTHENTICATED_KEPT_MAX,
            true => UNREAD_MAX_WHEN_SHORT,
            false => UNREAD_MAX,
        };
        self.unsent_len() > max
    }

    // ── End of the session ───────────────────────────────────────────────────────────────────────

    /// Ends the session with a reason after all other replies. Further input is discarded for a while: closing the
    /// connection at once would reset it while the client still sends, and the client would not read the reason.
    pub fn refuse(&mut self, why: impl Into<Fault>) {
        self.connection.output.push(&Reply::Fault(why.into()), self.protocol);
        (self.is_over, self.connection.is_refused) = (true, true);
        (self.connection.requests, self.connection.has_requests) = Default::default();
        (self.transaction, self.watched) = Default::default();
    }

    /// Ends the session to free memory. The connection of a client that does not read is closed at once, without the
    /// reason.
    pub fn evict(&mut self, why: impl Into<Fault>) {
        if self.must_read(true) {
            (self.connection.is_closed, self.connection.output) = (true, OutputBuffer::default());
        }
        self.refuse(why);
    }

    /// Returns whether the client has yet to read the reason for the end of the session. The server shuts down the
    /// sending side of the connection, and discards all input.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.connection.is_refused && !self.is_finished()
    }

    /// Returns whether the connection is to be closed without further replies: the client reads none, or has gone.
    #[must_use]
    pub const fn is_aborted(&self) -> bool {
        self.connection.is_closed || self.connection.has_ended && self.is_waiting()
    }

    /// Returns whether the connection is to be closed, also because all commands have been executed and all replies sent.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        let ConnectionState { has_ended, has_requests, is_refused, .. } = self.connection;
        let has_said_all = self.is_over && !is_refused || has_ended && !has_requests;
        self.is_aborted() || has_said_all && self.unsent_len() == 0
    }

    /// Applies all timeouts up to a time on the monotonic clock in milliseconds. Returns the time of the next timeout.
    pub fn update_timers(&mut self, now_ms: u64, is_low_on_memory: bool) -> Option<u64> {
        let after = |since_ms: u64, time: Duration| {
            since_ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
        };
        self.reply_at_ms.take_if(|at_ms| *at_ms <= now_ms);
        let within = self.authenticate_within.filter(|_| !self.is_authenticated);
        let authenticated_by = within.map(|within| after(self.since_ms, within));
        self.connection.is_closed |= authenticated_by.is_some_and(|by_ms| by_ms <= now_ms);

        let mut refused_at = None;
        if self.is_over || self.must_read(is_low_on_memory) && !self.wants_input(is_low_on_memory) {
            let sent = self.connection.output.sent_ever();
            let since = self.connection.stalled.filter(|(_, before)| *before == sent);
            let (since_ms, _) = *self.connection.stalled.insert(since.unwrap_or((now_ms, sent)));
            let mut at_ms = after(since_ms, STALLED_MAX);
            if at_ms <= now_ms {
                if self.is_over {
                    self.connection.is_closed = true;
                } else {
                    self.refuse(
                        "too many answers wait for this client: read them while you send commands. What came after the \
                         answers before this one was not carried out",
                    );
                }
                self.connection.stalled = Some((now_ms, sent));
                at_ms = after(now_ms, STALLED_MAX);
            }
            refused_at = Some(at_ms);
        } else {
            self.connection.stalled = None;
        }
        [self.reply_at_ms, authenticated_by, refused_at].into_iter().flatten().min()
    }

    /// Memory that the session takes, in bytes.
    #[must_use]
    pub fn memory(&self) -> usize {
        let ConnectionState { requests, output, .. } = &self.connection;
        let transaction = self.transaction.as_ref().map_or(0, Transaction::bytes);
        let begun = transaction + self.watched.bytes() + self.subscriptions_len;
        requests.len() + output.capacity() + begun
    }

    // ── Subscriptions ───────────────────────────────────────────────────────────────────────────

    /// Executes `SUBSCRIBE`, `UNSUBSCRIBE` and similar commands.
    ///
    /// # Errors
    ///
    /// As [`Topics::subscribe`].
    pub fn subscribe(&mut self, topics: &mut Topics, words: &[Bytes]) -> Result<Reply, Fault> {
        let reply = if words[0].to_ascii_lowercase().ends_with(b"unsubscribe") {
            Ok(topics::commands::unsubscribe(topics, self.client, words))
        } else {
            topics::commands::subscribe(topics, self.client, words)
        };
        self.subscriptions_len = topics.bytes(self.client);
        reply
    }

    /// Returns whether the client has any subscription.
    #[must_use]
    pub const fn is_subscribed(&self) -> bool {
        self.subscriptions_len > 0
    }

    /// Returns whether a command asks if the server is ready. A subscriber's `PING` only keeps its connection alive.
    #[must_use]
    pub fn is_probe(&self, command: &str) -> bool {
        command == "ping" && !self.is_subscribed()
    }

    // ── Permission ──────────────────────────────────────────────────────────────────────────────

    /// Returns whether the client has given a valid secret, or needs none.
    #[must_use]
    pub const fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Checks whether the client may use a command now.
    ///
    /// # Errors
    ///
    /// The password is missing, or the command is not allowed in a transaction or for a subscriber.
    pub fn permit<R>(&self, command: &Command<R>) -> Result<(), Fault> {
        if !self.is_authenticated && !matches!(command.name, "auth" | "hello" | "quit" | "reset") {
            return Err(Fault::new("NOAUTH", "Authentication required."));
        }
        if self.is_subscribed() {
            topics::commands::permit(command, self.protocol)?;
        }
        if self.transaction.is_some() && command.name.ends_with("subscribe") {
            return Err("Command not allowed inside a transaction".into());
        }
        Ok(())
    }
}
