//! The handle through which the rest of the process sends requests to its server.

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

    /// Proposes a command and waits until it is applied. With a ticket, a retry at any server is applied only once.
    ///
    /// # Errors
    ///
    /// [`RequestError`]; after [`RequestError::NoMajority`] and [`RequestError::LeftBehind`] the command may still be applied.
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
    /// [`RequestError`]; after [`RequestError::NoMajority`] and [`RequestError::LeftBehind`] the batch may still be applied.
    pub async fn run_batch(&self, batch: Arc<Batch>) -> Result<BatchReply, RequestError> {
        self.request(ClientRequest::RunBatch(batch), REQUEST_TIMEOUT, batch_reply).await
    }

    /// Runs a client's blocking command, such as `BLPOP`, at the leader. A caller that stops waiting must call
    /// [`unblock`](Self::unblock), or the element that the command pops is lost.
    ///
    /// # Errors
    ///
    /// As [`run_batch`](Self::run_batch).
    pub async fn run_blocking(
        &self,
        client: u64,
        batch: Arc<Batch>,
    ) -> Result<BatchReply, RequestError> {
        self.request(ClientRequest::RunBlocking(client, batch), REQUEST_TIMEOUT, batch_reply).await
    }

    /// Unblocks a client with the given reply. Returns `false` if the client was not blocked.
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

    /// Reads the server's state. With `awaited`, first waits for that change, at most for the given time.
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
        // The caller may have stopped waiting.
        self.submit(request, timeout, read, |result| drop(sender.send(result))).await;
        receiver.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Queues a request. The server's task passes the response through `read` to `on_reply`, which is dropped instead
    /// if the server stops.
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
