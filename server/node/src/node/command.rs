//! Requests from other threads to the node's event loop.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kv_catalog::Record;
use kv_status::answers::{Change, JoinOutcome, KnownLeader, LeaderQuery};
use rumormill::{AskId, Keyring};
use tokio::sync::oneshot;

use super::leader;
use super::leave::LeaveReport;
use super::snapshot::NodeSnapshot;
use super::store_fault::StoreFault;
use super::watchers::{self, VersionText};
use super::write;
use crate::disk::SnapshotReply;

/// A request to the event loop. A requester that gives up drops the receiver of `reply`, which is harmless.
pub(crate) enum Command {
    /// Runs a closure on the node's state.
    Inspect(Box<dyn FnOnce(&NodeSnapshot<'_>) + Send>),
    /// Sets or deletes a key, and replicates the write.
    Write {
        key: Bytes,
        /// `None` deletes the key.
        value: Option<Bytes>,
        /// Receives the version of the write.
        reply: write::Reply,
    },
    /// Deletes several keys in one turn, so that they share a broadcast and a sync. Each delete has its own reply.
    DeleteKeys(Vec<(Bytes, write::Reply)>),
    /// Waits until a key's version changes.
    Watch {
        key: Bytes,
        /// Version that the client has. `None`: the current version.
        known: Option<VersionText>,
        /// Receives the new value and version, or `None` if there are too many watchers.
        reply: watchers::Reply,
    },
    /// Waits until the leader changes.
    Leader {
        /// Algorithm and key that select the leader.
        question: LeaderQuery,
        /// Leader that the client knows.
        known: KnownLeader,
        /// Receives the new leader.
        reply: leader::Reply,
    },
    /// Lists membership changes, or waits for the next change.
    Changes {
        /// Number of the last change that the client has.
        after: u64,
        /// Wait if there is no later change yet.
        waits: bool,
        /// Receives the later changes.
        reply: oneshot::Sender<Vec<Change>>,
    },
    /// Wakes the loop, because the lookup of a seed's name has finished.
    LookupFinished,
    /// Tries once to join each address, and reports the outcomes.
    JoinOnce {
        /// Addresses to join, without duplicates.
        seeds: Vec<SocketAddr>,
        /// Timeout for all addresses together.
        within: Duration,
        /// Receives the outcome per address, or `None` if too many joins are pending.
        reply: oneshot::Sender<Option<Vec<(SocketAddr, JoinOutcome)>>>,
    },
    /// Removes a dead or departed member from the member list.
    Forget {
        /// Name of the member, as the node prints it.
        name: String,
        /// Receives whether there was such a member.
        reply: oneshot::Sender<bool>,
    },
    /// Leaves the cluster gracefully and stops. A node that is already leaving ignores this command.
    Leave,
    /// Ends the leave at once, and reports what the node gives up.
    AbortLeave,
    /// Leaves the cluster gracefully and stops.
    LeaveAndReply {
        /// Whether the node's disk will be deleted, so that another node must take all keys.
        decommissions: bool,
        /// Receives the outcome once the leave message has been sent.
        reply: oneshot::Sender<LeaveReport>,
    },
    /// Replaces the encryption keys.
    SetKeys {
        /// The complete new keyring.
        ring: Keyring,
        /// Notified once the keys are in use.
        reply: oneshot::Sender<()>,
    },
    /// Outcome of a key change that a Serf agent requested.
    KeysChanged {
        /// Id of the request.
        ask: AskId,
        /// The error message has one line.
        outcome: Result<(), String>,
    },
    /// Report of the writer thread: changes up to this number are durable, and the disk may be failing.
    Saved(u64, Option<StoreFault>),
    /// Takes a snapshot of the store on disk, for a backup.
    Snapshot(SnapshotReply),
    /// Announces a local service, or its removal, to the other nodes.
    SetService {
        /// Id of the service.
        id: String,
        /// `None` removes the service.
        service: Option<Box<Record>>,
        /// Receives a one-line error if the service cannot be announced.
        reply: oneshot::Sender<Result<(), String>>,
    },
}
