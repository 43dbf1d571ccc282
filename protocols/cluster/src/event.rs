//! The events of the protocols for the application.

use std::collections::VecDeque;

use bytes::Bytes;
use rumormill::{Channel, Keyring, NodeName};
use rumormill_group::election::Leadership;

use crate::error::{JoinError, LeaveError, RequestError, RotateError};
use crate::group_event::GroupEvent;
use crate::id::{Caller, JoinId, QueryId, RequestId, SaveTicket};

/// The events that report the progress of the application's own commands, so their number is bounded by those commands.
pub(crate) type Outcomes = VecDeque<ProtocolEvent>;

/// An event from [`Protocols::poll_event`](crate::Protocols::poll_event).
#[derive(Debug)]
#[non_exhaustive]
pub enum ProtocolEvent {
    /// A [join](crate::Protocols::join) has reached a seed and loaded the open maps, or has failed.
    JoinEnded {
        /// The result of the call.
        id: JoinId,
        /// After an error that [is retried](JoinError::is_retried), the node keeps trying in the background.
        result: Result<(), JoinError>,
    },
    /// A newly [opened](crate::Protocols::open_map) map has the values of the live members, or has stopped waiting for them.
    ///
    /// A member that has met nobody yet reports this at once. [`is_ready`](crate::Protocols::is_ready) tells whether values may be missing.
    MapLoaded {
        /// Name of the map.
        map: String,
    },
    /// A key was loaded, or any member has changed it. A slow reader skips intermediate values.
    MapChanged {
        /// Name of the map.
        map: String,
        /// The key.
        key: String,
        /// The present value, or `None` if the key was removed, has expired, or is hidden because its owner is dead.
        value: Option<Bytes>,
    },
    /// A request on a channel that this member [serves](crate::Protocols::serve).
    Request {
        /// The channel of the request.
        channel: Channel,
        /// Pass this to [`reply`](crate::Protocols::reply).
        caller: Caller,
        /// The caller's bytes.
        payload: Bytes,
    },
    /// A [request](crate::Protocols::request) of this member has its answer, or has failed.
    Answered {
        /// The result of the call.
        id: RequestId,
        /// The answer, or an error that tells whether the request [may have run](RequestError::may_have_run).
        result: Result<Bytes, RequestError>,
    },
    /// One recipient of a [query](crate::Protocols::query) has answered or failed.
    QueryAnswered {
        /// The result of the call.
        id: QueryId,
        /// The recipient.
        member: NodeName,
        /// The answer, or the reason why there is none.
        result: Result<Bytes, RequestError>,
    },
    /// Each recipient of a query has had its [`QueryAnswered`](Self::QueryAnswered).
    QueryEnded {
        /// The result of the call.
        id: QueryId,
    },
    /// The leader of an [election](crate::Protocols::elect) has changed. A slow reader gets only the latest change.
    Leader {
        /// Name of the election.
        election: String,
        /// The new leader, or `None` if there is none now.
        leadership: Option<Leadership>,
    },
    /// An event of a [multicast group](crate::Protocols::join_group).
    Group {
        /// Name of the group.
        group: String,
        /// The event.
        event: GroupEvent,
    },
    /// You must store something durably, and then call [`saved`](crate::Protocols::saved). Its protocol pauses until then.
    Save {
        /// Pass this to `saved`.
        ticket: SaveTicket,
        /// The data to store.
        record: Record,
    },
    /// A [rotation](crate::Protocols::rotate) that this member has started has ended.
    Rotated(Result<(), RotateError>),
    /// A request or a multicast that was refused for lack of room may succeed now.
    Writable,
    /// The member has left the cluster. Send the node's remaining output, and stop your loop.
    Left(Result<(), LeaveError>),
}

/// Data that must survive a restart; see [`ProtocolEvent::Save`].
#[derive(Clone, Debug)]
pub enum Record {
    /// This member's vote. Without it, a restarted member could vote twice, and help to elect a second leader.
    Ballot {
        /// Name of the election.
        election: String,
        /// At the next start, decode these bytes with [`Ballot::from_bytes`](rumormill_group::votes::Ballot::from_bytes) for
        /// [`Terms::ballot`](rumormill_group::election::Terms::ballot).
        bytes: Bytes,
    },
    /// The keys for [`Config::keyring`](rumormill::Config::keyring) at the next start, primary key first. Without them, a
    /// restarted member could not rejoin.
    Keyring(Keyring),
}
