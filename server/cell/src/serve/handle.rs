//! The handle through which the HTTP and Redis ports, and other tasks, send requests to this process's cell server.
//!
//! One task owns the server's state. The handle queues a request for that task, and waits for the response.

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::input::{Input, PendingRequest};
use crate::cell::Cell;
use crate::cell::request::{
    AwaitedChange, ClientRequest, ClientResponse, Freshness, Operation, RequestError,
};
use crate::command::{Batch, BatchReply, Command, End, Outcome, SessionId, Ticket};

/// Maximum time that a request waits for a quorum.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to the server. Clones are cheap.
#[derive(Clone)]
pub struct Handle(pub(super) mpsc::Sender<Input>);

/// A handle that does not keep the server running.
pub(super) struct WeakHandle(mpsc::WeakSender<Input>);

impl WeakHandle {
    pub(super) fn upgrade(&self) -> Option<Handle> {
        self.0.upgrade().map(Handle)
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handle")
    }
}

impl Handle {
    pub(super) fn downgrade(&self) -> WeakHandle {
        WeakHandle(self.0.downgrade())
    }

    /// Proposes a command and waits until it is applied.
    ///
    /// The ticket identifies the request. If a retry carries the same ticket, the command is applied only once, even if
    /// the retry goes to another server.
    ///
    /// # Errors
    ///
    /// Returns a [`RequestError`]. After [`RequestError::NoMajority`] or [`RequestError::LeftBehind`] the outcome is
    /// unknown: the command may still be applied.
    pub async fn write(
        &self,
        command: Command,
        ticket: Option<Ticket>,
    ) -> Result<Outcome, RequestError> {
        let request = ClientRequest::Change(command, ticket);
        self.request(request, REQUEST_TIMEOUT, |response, _| match response {
            ClientResponse::Changed(outcome) => Some(outcome),
            _ => None,
        })
        .await
    }

    /// Runs a batch of Redis commands at the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`RequestError`]. After [`RequestError::NoMajority`] or [`RequestError::LeftBehind`] the outcome is
    /// unknown: the batch may still be applied.
    pub async fn run_batch(&self, batch: Arc<Batch>) -> Result<BatchReply, RequestError> {
        self.request(ClientRequest::RunBatch(batch), REQUEST_TIMEOUT, batch_reply).await
    }

    /// Runs a client's blocking command, such as `BLPOP`, at the leader.
    ///
    /// If you stop waiting for the result, you must call [`unblock`](Self::unblock). Otherwise the command stays
    /// active, and the element that it pops later is lost.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`run_batch`](Self::run_batch).
    pub async fn run_blocking(
        &self,
        client: u64,
        batch: Arc<Batch>,
    ) -> Result<BatchReply, RequestError> {
        self.request(ClientRequest::RunBlocking(client, batch), REQUEST_TIMEOUT, batch_reply).await
    }

    /// Ends a client's blocking command with the reply that `end` selects. Returns whether the client was blocked.
    ///
    /// # Errors
    ///
    /// [`RequestError::Stopped`]
    pub async fn unblock(&self, client: u64, end: End) -> Result<bool, RequestError> {
        self.request(ClientRequest::Unblock(client, end), REQUEST_TIMEOUT, |response, _| {
            match response {
                ClientResponse::Unblocked(was_blocked) => Some(was_blocked),
                _ => None,
            }
        })
        .await
    }

    /// Calls `read` on the server's state, and returns the result.
    ///
    /// If `awaited` is given, first waits until that change happens or its timeout expires. The closure runs in the
    /// server's main loop, so it must be quick.
    ///
    /// # Errors
    ///
    /// [`RequestError`]
    pub async fn read<R: Send + 'static>(
        &self,
        freshness: Freshness,
        awaited: Option<(AwaitedChange, Duration)>,
        read: impl FnOnce(&Cell) -> R + Send + 'static,
    ) -> Result<R, RequestError> {
        let (until, timeout) = match awaited {
            Some((awaited, wait)) => (Some(awaited), wait.max(Duration::from_millis(1))),
            None => (None, REQUEST_TIMEOUT),
        };
        self.request(ClientRequest::Read { freshness, until }, timeout, |_, cell| Some(read(cell)))
            .await
    }

    /// Like [`read`](Self::read), for the keys and other data of clients.
    ///
    /// A server that has no cell yet refuses even a stale read. Its empty state is no earlier state of any cell, so the
    /// server would deny keys that exist, and a backup would be empty.
    pub(crate) async fn read_data<R: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl FnOnce(&Cell) -> R + Send + 'static,
    ) -> Result<R, RequestError> {
        let read_if_founded = |cell: &Cell| cell.cell().map(|_| read(cell));
        self.read(freshness, None, read_if_founded).await?.ok_or(RequestError::NotFounded)
    }

    /// Renews a session. Returns `false` if the session has expired or was destroyed.
    ///
    /// # Errors
    ///
    /// [`RequestError`]
    pub async fn renew_session(&self, session: SessionId) -> Result<bool, RequestError> {
        self.request(ClientRequest::RenewSession(session), REQUEST_TIMEOUT, |response, _| {
            match response {
                ClientResponse::Renewed(is_alive) => Some(is_alive),
                _ => None,
            }
        })
        .await
    }

    /// Runs an operator's request, such as a leadership transfer or the removal of a server.
    ///
    /// # Errors
    ///
    /// [`RequestError`]
    pub async fn operate(&self, operation: Operation) -> Result<(), RequestError> {
        self.request(ClientRequest::Operate(operation), REQUEST_TIMEOUT, |_, _| Some(())).await
    }

    async fn request<R: Send + 'static>(
        &self,
        request: ClientRequest,
        timeout: Duration,
        read: impl FnOnce(ClientResponse, &Cell) -> Option<R> + Send + 'static,
    ) -> Result<R, RequestError> {
        let (sender, receiver) = oneshot::channel();
        // A failure to send the result is ignored: it only means that the caller has stopped waiting.
        self.submit(request, timeout, read, |result| drop(sender.send(result))).await;
        receiver.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Queues a request without waiting for the response.
    ///
    /// The server's task converts the response with `read`, and passes the result to `on_reply`. If the server stops
    /// first, `on_reply` is dropped without being called.
    pub(crate) async fn submit<R>(
        &self,
        request: ClientRequest,
        timeout: Duration,
        read: impl FnOnce(ClientResponse, &Cell) -> Option<R> + Send + 'static,
        on_reply: impl FnOnce(Result<R, RequestError>) + Send + 'static,
    ) {
        let reply = Box::new(move |response: Result<ClientResponse, RequestError>, cell: &Cell| {
            on_reply(response.and_then(|it| read(it, cell).ok_or(RequestError::Stopped)));
        });
        let _ = self.0.send(Input::ClientRequest(PendingRequest { request, timeout, reply })).await;
    }
}

pub(crate) fn batch_reply(response: ClientResponse, _: &Cell) -> Option<BatchReply> {
    if let ClientResponse::BatchReply(reply) = response { Some(reply) } else { None }
}
