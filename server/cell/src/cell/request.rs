//! The requests that a client can send to any server of a cell, and their responses.

// To add a request to a cell:
//
// 1. Add a variant to `Operation` in this file, and implement its effect in `operation.rs`.
// 2. Write the HTTP handler in `server/cell/src/http/operator.rs`, and add its route to `routes.rs`.
// 3. Write the client in `kv-demo/src/cell/operate.rs`, and the command in `kv-demo/src/cli/cell.rs`.
// 4. Describe the route in `docs/reference/cell-http.md`.
// 5. Finish the command as `docs/hacking.md#add-a-client-command` describes.

use std::sync::Arc;

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::{Malformed, Reader, Write as _};
use thiserror::Error;

use crate::command::{Batch, BatchReply, Command, End, Outcome, SessionId, Ticket};
use crate::consensus::ServerId;
use crate::form::{Form, Read};
use crate::state::State;

/// ID of a request on this server, chosen by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientRequest {
    /// Changes the state. The change is applied at most once, even if the server sends it to several leaders.
    ///
    /// If the client supplies a ticket (a unique request ID), the client can also safely retry, on any server.
    Change(Command, Option<Ticket>),
    /// Requests permission to read the state. The caller may read after [`ClientResponse::ReadAllowed`], and must do so
    /// before it next calls into the cell.
    Read {
        /// Required freshness of the state.
        freshness: Freshness,
        /// Change to wait for, until the caller's deadline.
        until: Option<AwaitedChange>,
    },
    /// Renews a session's TTL.
    RenewSession(SessionId),
    /// Changes the members of the cell, or the leader.
    Operate(Operation),
    /// Executes Redis commands, including writes.
    RunBatch(Arc<Batch>),
    /// Executes a blocking Redis command for the client with this number. Each client can have one blocking command at
    /// a time.
    RunBlocking(u64, Arc<Batch>),
    /// Unblocks the client with this number, on request or after a disconnect.
    Unblock(u64, End),
}

/// Changes of members and leader by operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Gives a learner a vote without waiting for the automatic promotion.
    Promote(ServerId),
    /// Removes a server for good.
    Remove(ServerId),
    /// Transfers leadership to the given server. With `None`, prefers the healthy voter with the longest log.
    Transfer(Option<ServerId>),
}

impl Form for Operation {
    fn write(value: &Self, out: &mut Vec<u8>) {
        let (kind, server) = match *value {
            Self::Promote(server) => (0, server),
            Self::Remove(server) => (1, server),
            Self::Transfer(server) => (2, server.unwrap_or(ServerId(0))),
        };
        out.push(kind);
        out.put_u64(server.0);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        let (kind, server) = (reader.u8(what)?, ServerId(reader.u64("server")?));
        Ok(match kind {
            0 => Self::Promote(server),
            1 => Self::Remove(server),
            2 => Self::Transfer(Some(server).filter(|server| server.0 != 0)),
            _ => return Err(Malformed(what)),
        })
    }
}

/// Freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Linearizable: includes everything acknowledged to any client before the request.
    Agreed,
    /// State of this server: possibly stale, but available without a quorum.
    Local,
}

/// The change that a blocking query waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitedChange {
    /// The part of the state to watch.
    pub topic: Topic,
    /// The query waits until the topic's modify index exceeds this value.
    pub after: u64,
}

impl AwaitedChange {
    /// Returns whether the change is already part of a state.
    #[must_use]
    pub fn has_happened(&self, state: &State) -> bool {
        self.topic.changed_at(state) > self.after
    }
}

/// Part of the state to watch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A key.
    Key(Bytes),
    /// All keys with this prefix.
    Prefix(Bytes),
    /// The list of sessions.
    Sessions,
    /// The position of a session in the queue for a key's lock. Changes when the session gets the lock, leaves the
    /// queue or ends. Other events of the key, such as a grant to another session, do not count.
    Turn(Bytes, SessionId),
}

impl Topic {
    /// Returns the topic's modify index. [`Topic::Turn`] has 0 while the session is queued, and `u64::MAX` otherwise.
    #[must_use]
    pub fn changed_at(&self, state: &State) -> u64 {
        match self {
            Self::Key(key) => state.key_changed_at(key),
            Self::Prefix(prefix) => state.changed_at(prefix),
            Self::Sessions => state.sessions_changed_at(),
            Self::Turn(key, id) => {
                let waits = state.session(*id).is_some_and(|it| it.waits.contains_key(key));
                if waits { 0 } else { u64::MAX }
            }
        }
    }
}

/// Successful response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientResponse {
    /// The change is committed, with this outcome.
    Changed(Outcome),
    /// The state is as fresh as required: the caller may read now.
    ReadAllowed,
    /// Result of a renewal: `false` if the session has expired or was closed.
    Renewed(bool),
    /// The operation has started.
    OperationStarted,
    /// Replies to the Redis commands.
    BatchReply(BatchReply),
    /// Whether the client was blocked.
    Unblocked(bool),
}

/// Reason why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// No majority responded in time.
    #[error(
        "no quorum: a majority of the cell's servers does not respond. A change may still be applied: check that before you try \
         again"
    )]
    NoMajority,
    /// The server's disk stopped while a change was under way, so the server cannot learn the result.
    #[error(
        "this server's disk hangs or is full: ask another server. The change may still be applied: check that before you try again"
    )]
    LeftBehind,
    /// Too many requests are pending.
    #[error("this server has too many pending requests: try again later")]
    Busy,
    /// The server does not belong to a cell yet.
    #[error("this server does not belong to a cell yet: it waits for other servers")]
    NotFounded,
    /// The server has accepted an invitation to a cell, and the server that sent it is not running.
    #[error(
        "this server does not belong to a cell yet: it waits for the server that invited it, which may have started the cell. \
         Start that server with its old --data-dir. If its disk is lost, stop all servers that wait for it, remove their \
         --data-dir, and start them again"
    )]
    FounderGone,
    /// The server has stopped.
    #[error("this server has stopped")]
    Stopped,
    /// The request is impossible, for this reason.
    #[error("{0}")]
    Refused(&'static str),
}

/// A caller that waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// ID of the request.
    pub id: CallId,
    /// Time at which the request fails with [`RequestError::NoMajority`]. A watch instead succeeds without a change.
    pub deadline: Instant,
}
