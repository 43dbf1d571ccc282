//! Passes the outcomes of the protocols to the tasks that wait for them, and the drops of handles back to the protocols.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::task::Waker;

use bytes::Bytes;
use rumormill::{Channel, Node, NodeName};
use rumormill_cluster::{
    JoinError, JoinId, ProtocolEvent, Protocols, QueryId, Record, RequestError, RequestId,
    RotateError, SaveTicket, Time,
};
use rumormill_group::election::Leadership;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use crate::sync::lock;

/// A recipient of a query, with its answer or failure.
pub(crate) type QueryAnswer = (NodeName, Result<Bytes, RequestError>);

/// Keeps the member's task running for as long as it holds the sender.
pub(crate) type QueryInterest = Mutex<Option<tokio::sync::mpsc::Sender<()>>>;

/// A query that has not ended.
#[derive(Debug)]
pub(crate) struct QueryWaiter {
    /// The queue needs no limit, because each recipient has one outcome.
    pub(crate) answers: UnboundedSender<QueryAnswer>,
    /// The reader of the answers owns the interest, so that dropping the reader releases the member at once.
    pub(crate) interest: Weak<QueryInterest>,
}

/// Something whose last handle the application has dropped.
#[derive(Debug)]
pub(crate) enum Release {
    Election(String),
    Group(String),
    Keys,
    Query(QueryId),
    Join(JoinId),
}

/// Guard that reports a [`Release`] when it is dropped. It takes no lock, so a handle can be dropped anywhere.
#[derive(Debug)]
pub(crate) struct ReleaseGuard(Option<Release>, mpsc::Sender<Release>);

impl Drop for ReleaseGuard {
    fn drop(&mut self) {
        // Sending fails only if the member's state is gone.
        let _ = self.0.take().map(|release| self.1.send(release));
    }
}

/// The part of a handle that stores the votes of an election, or the keys.
pub(crate) trait Storage: Send + Sync {
    /// Stores the record in the background, and then reports the result to the protocols.
    fn save(self: Arc<Self>, ticket: SaveTicket, record: Record);
}

/// An election whose handle exists.
#[derive(Debug)]
pub(crate) struct ElectionWaiter {
    pub(crate) storage: Weak<dyn Storage>,
    /// The latest change that the application has not read.
    pub(crate) unread: Option<Option<Leadership>>,
    /// Whether the vote could not be stored.
    pub(crate) has_failed: bool,
}

#[derive(Debug)]
pub(crate) struct Waiters {
    pub(crate) joins: BTreeMap<JoinId, oneshot::Sender<Result<(), JoinError>>>,
    pub(crate) requests: BTreeMap<RequestId, oneshot::Sender<Result<Bytes, RequestError>>>,
    pub(crate) queries: BTreeMap<QueryId, QueryWaiter>,
    /// The tasks that wait for a request to serve.
    pub(crate) servers: BTreeMap<Channel, Waker>,
    pub(crate) elections: BTreeMap<String, ElectionWaiter>,
    pub(crate) key_storage: Option<Weak<dyn Storage>>,
    pub(crate) rotation: Option<oneshot::Sender<Result<(), RotateError>>>,
    releases: (mpsc::Sender<Release>, mpsc::Receiver<Release>),
}

impl Waiters {
    pub(super) fn new() -> Self {
        Self {
            joins: BTreeMap::new(),
            requests: BTreeMap::new(),
            queries: BTreeMap::new(),
            servers: BTreeMap::new(),
            elections: BTreeMap::new(),
            key_storage: None,
            rotation: None,
            releases: mpsc::channel(),
        }
    }

    pub(crate) fn guard(&self, release: Release) -> ReleaseGuard {
        ReleaseGuard(Some(release), self.releases.0.clone())
    }

    /// Ends the participations and calls whose handles were dropped.
    pub(crate) fn apply_releases(&mut self, protocols: &mut Protocols, node: &Node, time: Time) {
        while let Ok(release) = self.releases.1.try_recv() {
            match release {
                Release::Election(name) => {
                    protocols.resign(time, &name);
                    self.elections.remove(&name);
                }
                Release::Group(name) => protocols.leave_group(time, &name),
                Release::Query(id) => {
                    protocols.forget_query(id);
                    self.queries.remove(&id);
                }
                Release::Join(id) => {
                    protocols.forget_join(id);
                    self.joins.remove(&id);
                }
                Release::Keys => {
                    protocols.refuse_keys(node, time);
                    // The failure of the old handle's rotation must not reach the caller of a new handle.
                    self.dispatch(protocols);
                }
            }
        }
    }

    /// Wakes the tasks for which the protocols have an outcome or a request.
    pub(crate) fn dispatch(&mut self, protocols: &mut Protocols) {
        self.servers.retain(|channel, waker| {
            let is_readable = protocols.has_request(*channel);
            if is_readable {
                waker.wake_by_ref();
            }
            !is_readable
        });
        while let Some(event) = protocols.poll_outcome() {
            self.on_outcome(event);
        }
    }

    /// Sending fails if the receiving task has just given up, which needs no handling.
    fn on_outcome(&mut self, event: ProtocolEvent) {
        match event {
            ProtocolEvent::Answered { id, result } => {
                let _ = self.requests.remove(&id).map(|caller| caller.send(result));
            }
            ProtocolEvent::QueryAnswered { id, member, result } => {
                let _ = self.queries.get(&id).map(|query| query.answers.send((member, result)));
            }
            ProtocolEvent::QueryEnded { id } => {
                if let Some(interest) =
                    self.queries.remove(&id).and_then(|it| it.interest.upgrade())
                {
                    lock(&interest).take();
                }
            }
            ProtocolEvent::JoinEnded { id, result } => {
                let _ = self.joins.remove(&id).map(|caller| caller.send(result));
            }
            ProtocolEvent::Rotated(result) => {
                let _ = self.rotation.take().map(|caller| caller.send(result));
            }
            ProtocolEvent::Leader { election, leadership } => {
                if let Some(waiter) = self.elections.get_mut(&election).filter(|it| !it.has_failed)
                {
                    waiter.unread = Some(leadership);
                }
            }
            ProtocolEvent::Save { ticket, record } => {
                let storage = match &record {
                    Record::Ballot { election, .. } => {
                        self.elections.get(election).map(|it| &it.storage)
                    }
                    Record::Keyring(_) => self.key_storage.as_ref(),
                };
                // Without a handle, the protocol is about to end.
                if let Some(storage) = storage.and_then(Weak::upgrade) {
                    storage.save(ticket, record);
                }
            }
            // The tasks that wait for anything else check their conditions after each turn.
            _ => {}
        }
    }

    /// Wakes the remaining tasks, because the member has ended.
    pub(super) fn end(&mut self, protocols: &mut Protocols) {
        self.dispatch(protocols);
        std::mem::take(&mut self.servers).into_values().for_each(Waker::wake);
    }
}
