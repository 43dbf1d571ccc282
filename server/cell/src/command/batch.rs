//! Batches of Redis commands, which a server forwards to the leader, and their replies.
//!
//! A batch holds consecutive commands from one connection. Only the leader executes a batch, and it logs the resulting
//! writes. So commands that use the clock or random numbers have the same effect on every server.

use core::time::Duration;
use std::io::Write as _;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use rumormill::codec::Reader;
use rumormill_redis::data::{Context, Dataset, PREFETCHED_MAX, Wait, parse_wait};
use rumormill_redis::reply::{Fault, Protocol, Reply};
use rumormill_redis::request::{COMMAND_LEN_MAX, WORDS_MAX};

use super::watched::has_any_changed;
use super::{LIST_BLOCKED, RedisWrites, Runner, Ticket};
use crate::form::{Count, Form, List, Read, UpTo, form};
use crate::server_id::ServerId;

/// A batch as it is sent to the leader.
#[derive(Clone, Debug)]
pub(crate) struct BatchRequest {
    /// Deduplicates retries of the batch.
    pub(crate) ticket: Ticket,
    pub(crate) batch: Arc<Batch>,
    /// State of a blocking command such as `BLPOP`; `None` if the client does not block.
    pub(crate) blocked: Option<BlockedState>,
}

/// State of a client blocked by its command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockedState {
    /// Time for which the client has been blocked.
    pub(crate) waited: Duration,
    /// Set if the client's wait should be cancelled.
    pub(crate) end: Option<End>,
}

/// The reply that a blocked client gets when its wait is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Reply as after the command's timeout.
    Timeout,
    /// Reply with the error `UNBLOCKED`.
    Error,
}

/// Maximum number of steps in a batch. A connection puts further commands into the next batch.
pub const STEPS_MAX: usize = 131_072;
/// Maximum size in bytes of the reply to a batch. A command whose reply does not fit is still executed, but its reply
/// is replaced by an error.
const ANSWERS_LEN_MAX: usize = 64 << 20;
/// Maximum number of keys that a connection watches.
pub const WATCHED_MAX: usize = 16_384;
/// Maximum size in bytes of the writes in an entry. Longer writes continue in the next entry.
pub(crate) const WRITES_MAX: usize = 256 << 10;
/// Maximum length in bytes of a reply that the state keeps for retries.
pub(crate) const STORED_REPLY_MAX: usize = 1 << 10;
/// Replaces `STORED_REPLY_MAX` for blocking commands. The limit is higher because a popped element exists only in the
/// reply, and is lost if the reply is dropped.
pub(crate) const STORED_ELEMENT_MAX: usize = 32 << 10;
/// Maximum number of keys in the leader's answer to [`LIST_BLOCKED`].
pub(crate) const KEY_WAITERS_MAX: usize = 1_000;
/// Maximum number of replies in one entry.
pub(crate) const ANSWERS_MAX: usize = 4_096;

/// Commands of one connection, executed without commands of other connections in between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Database selected by the connection.
    pub db: u8,
    /// Protocol version of the connection.
    pub protocol: Protocol,
    /// Wall-clock time of the server that received the batch, in Unix milliseconds.
    ///
    /// Absolute times in commands are interpreted against this clock. The first batch also starts the cell's clock.
    pub wall_ms: u64,
    /// The steps in order.
    pub steps: Vec<BatchStep>,
}

/// A key on which clients are blocked, with the number of those clients at each server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyWaiters {
    pub(crate) db: u8,
    pub(crate) key: Bytes,
    pub(crate) at: Vec<(ServerId, usize)>,
}

/// A step of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchStep {
    /// Executes a command on the data.
    Run(Vec<Bytes>),
    /// Appends a reply that the client's server has already computed, for a command that does not access the data.
    Say(Bytes),
    /// Executes the next `len` steps as a transaction, or none of them if a watched key has changed.
    Exec {
        /// The watched keys.
        watched: Vec<Watched>,
        /// Number of steps in the transaction.
        len: usize,
    },
}

impl BatchStep {
    /// First argument of a command, which is a key for most commands.
    pub(crate) fn likely_key(&self) -> Option<&[u8]> {
        if let Self::Run(words) = self { words.get(1).map(AsRef::as_ref) } else { None }
    }
}

/// A watched key, with its version at the time of `WATCH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// Database of the key.
    pub db: u8,
    /// The key.
    pub key: Bytes,
    /// Version of the key: the sequence number of its last change. For a missing key, the version tells when the key was
    /// missing, or is 0.
    pub changed: u64,
}

/// The reply to a batch: the database that is selected after the batch, and the bytes to send to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchReply(Bytes);

impl BatchReply {
    /// Placeholder for a reply that was too long to keep. The batch was executed.
    pub(crate) const LOST: Self = Self(Bytes::new());

    fn new(db: u8, protocol: Protocol, reply: &Reply) -> Self {
        let mut out = vec![db];
        reply.encode(protocol, &mut out);
        Self(out.into())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the reply is a single nil, which a blocking command returns if it finds nothing.
    pub(crate) fn found_nothing(&self) -> bool {
        matches!(self.0.get(1..), Some(b"$-1\r\n" | b"*-1\r\n" | b"_\r\n"))
    }

    /// Decodes the reply to [`LIST_BLOCKED`].
    pub(crate) fn awaited(self) -> Option<Vec<KeyWaiters>> {
        let (_, said) = self.open()?;
        let head = said.iter().position(|&byte| byte == b'\n')? + 1;
        List::<KeyWaiters, KEY_WAITERS_MAX>::read(&mut Reader::new(&said[head..]), "who waits").ok()
    }

    /// Splits the reply into the selected database and the bytes for the client.
    ///
    /// Returns `None` if the batch was executed but its reply was too large to keep for a retry.
    #[must_use]
    pub fn open(mut self) -> Option<(u8, Bytes)> {
        let db = self.0.try_get_u8().ok()?;
        Some((db, self.0))
    }
}

/// Returns how many milliseconds a server's wall clock is ahead of the cell's clock, truncated to whole seconds.
///
/// The two clocks are read at slightly different moments. A more precise offset would jitter between commands, and a
/// client would read back a different expiry time than it had set.
pub(crate) const fn ahead_ms(wall_ms: u64, now_ms: u64) -> i64 {
    wall_ms.cast_signed().saturating_sub(now_ms.cast_signed()) / 1_000 * 1_000
}

impl Batch {
    /// Executes all steps with the time and randomness of `ctx`, which collects the writes.
    #[must_use]
    pub fn run(&self, runner: &mut Runner, dataset: &mut Dataset, ctx: &mut Context) -> BatchReply {
        self.run_with(runner, dataset, ctx, &mut |_, _, _| {})
    }

    /// Like [`run`](Self::run), but calls `serve` after each command and each transaction, to serve blocked clients.
    pub(crate) fn run_with(
        &self,
        runner: &mut Runner,
        dataset: &mut Dataset,
        ctx: &mut Context,
        serve: &mut dyn FnMut(&mut Runner, &mut Dataset, &mut Context),
    ) -> BatchReply {
        ctx.db = self.db;
        ctx.wall_ahead_ms = ahead_ms(self.wall_ms, ctx.now_ms);
        // The first byte is the database, filled in below.
        let mut out = vec![0];
        let mut steps = self.steps.iter();
        // Number of steps left in the current transaction.
        let mut to_come = 0_usize;
        while let Some(step) = steps.next() {
            let index = self.steps.len() - steps.len() - 1;
            if index.is_multiple_of(PREFETCHED_MAX) && steps.len() > 0 {
                let next = self.steps[index..].iter().take(PREFETCHED_MAX);
                dataset.prefetch(ctx.db, next.filter_map(BatchStep::likely_key));
            }
            to_come = to_come.saturating_sub(1);
            match step {
                BatchStep::Say(answer) => out.extend_from_slice(answer),
                BatchStep::Run(words) => {
                    let reply = runner.run(dataset, ctx, words);
                    let is_short = out.len() + reply.wire_len() <= ANSWERS_LEN_MAX;
                    let too_long =
                        || Reply::Fault("carried out, but the answer is too long".into());
                    let reply = if is_short { reply } else { too_long() };
                    reply.encode(self.protocol, &mut out);
                }
                BatchStep::Exec { watched, len } => {
                    if has_any_changed(watched, dataset, ctx.now_ms) {
                        Reply::NoList.encode(self.protocol, &mut out);
                        steps.by_ref().take(*len).for_each(drop);
                    } else {
                        // The next replies are the elements of this array. Writing to a vector cannot fail.
                        let _ = write!(out, "*{len}\r\n");
                        to_come = *len;
                    }
                }
            }
            if to_come == 0 {
                let before = (ctx.db, ctx.wall_ahead_ms);
                serve(runner, dataset, ctx);
                (ctx.db, ctx.wall_ahead_ms) = before;
            }
        }
        out[0] = ctx.db;
        BatchReply(out.into())
    }

    /// Returns the keys and timeout to wait for, if the batch consists of a single blocking command.
    pub(crate) fn waits(&self) -> Option<Wait> {
        if let [BatchStep::Run(words)] = &self.steps[..] { parse_wait(words) } else { None }
    }

    /// Returns the consumer group if the batch is a single `XREADGROUP`. Call [`waits`](Self::waits) first, which
    /// validates the syntax.
    pub(crate) fn group(&self) -> Option<&Bytes> {
        let [BatchStep::Run(words)] = &self.steps[..] else { return None };
        let (name, mut rest) = words.split_first()?;
        if !name.eq_ignore_ascii_case(b"XREADGROUP") {
            return None;
        }
        loop {
            rest = match rest {
                [name, group, ..] if name.eq_ignore_ascii_case(b"GROUP") => return Some(group),
                [name, rest @ ..] if name.eq_ignore_ascii_case(b"NOACK") => rest,
                // COUNT and BLOCK take a number.
                [name, _, rest @ ..] if !name.eq_ignore_ascii_case(b"STREAMS") => rest,
                _ => return None,
            }
        }
    }

    /// Reply for a blocked client that is unblocked without an element.
    pub(crate) fn unblocked_reply(&self, end: End) -> BatchReply {
        if end == End::Error {
            let why = "client unblocked via CLIENT UNBLOCK";
            return self.error_reply(Fault::new("UNBLOCKED", why));
        }
        // The form of the nil reply depends on the command. Running the command on an empty dataset produces it.
        let (runner, ctx) = (&mut Runner::default(), &mut Context::default());
        let said = self.run(runner, &mut Dataset::default(), ctx);
        let nothing = || BatchReply::new(self.db, self.protocol, &Reply::NoList);
        if said.found_nothing() { said } else { nothing() }
    }

    /// Error reply to the batch's only command.
    pub(crate) fn error_reply(&self, why: Fault) -> BatchReply {
        BatchReply::new(self.db, self.protocol, &Reply::Fault(why))
    }

    pub(crate) fn lists_blocked_clients(&self) -> bool {
        matches!(&self.steps[..], [BatchStep::Run(words)] if matches!(&words[..], [word] if word == LIST_BLOCKED))
    }

    /// Reply to [`LIST_BLOCKED`].
    pub(crate) fn blocked_clients_reply(&self, all: &Vec<KeyWaiters>) -> BatchReply {
        let mut bytes = Vec::new();
        List::<KeyWaiters, KEY_WAITERS_MAX>::write(all, &mut bytes);
        BatchReply::new(self.db, self.protocol, &Reply::Bytes(bytes.into()))
    }
}

form!(
    impl struct Batch {
        db: u8,
        protocol: Protocol,
        wall_ms: u64,
        steps: List<BatchStep, STEPS_MAX>,
    }
);

type Word = UpTo<COMMAND_LEN_MAX>;

form!(impl enum BatchStep {
    0 => Run(words: List<Word, WORDS_MAX>),
    1 => Say(answer: Word),
    2 => Exec { watched: List<Watched, WATCHED_MAX>, len: Count<STEPS_MAX> },
});

form!(
    impl struct KeyWaiters {
        db: u8,
        key: Word,
        at: List<(ServerId, Count<{ usize::MAX }>), { usize::MAX }>,
    }
);

form!(
    impl struct Watched {
        db: u8,
        key: Word,
        changed: u64,
    }
);

form!(
    impl struct BatchRequest {
        ticket: Ticket,
        batch: Arc<Batch>,
        blocked: Option<BlockedState>,
    }
);

form!(
    impl struct BlockedState {
        waited: Duration,
        end: Option<End>,
    }
);

form!(impl enum End { 0 => Timeout, 1 => Error });

form!(impl struct BatchReply(UpTo<{ ANSWERS_LEN_MAX + COMMAND_LEN_MAX }>));

impl Form for Protocol {
    fn write(value: &Self, out: &mut Vec<u8>) {
        bool::write(&(*value == Self::Resp3), out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        Ok(if bool::read(reader, what)? { Self::Resp3 } else { Self::Resp2 })
    }
}

form!(
    impl struct RedisWrites {
        now_ms: u64,
        begins: bool,
        ends: bool,
        writes: UpTo<WRITES_MAX>,
        answers: List<(Ticket, BatchReply), ANSWERS_MAX>,
    }
);
