//! Relays the requests of all Redis clients to the task that runs Raft, and relays the replies back.
//!
//! That task runs on another thread, and waking a thread costs more than executing a command. So the relay sends all
//! requests from one turn of the event loop together, and all reads among them share one quorum check. Replies return
//! through the relay's single task, which also saves wake-ups.

use std::sync::Arc;

use rumormill_redis::data::Dataset;
use tokio::sync::{mpsc, oneshot};

use crate::cell::request::{ClientRequest, Freshness, RequestError};
use crate::command::{Batch, BatchReply};
use crate::serve::{Handle, REQUEST_TIMEOUT, batch_reply};

/// The dataset and the cell's time; `None` until all servers support Redis commands.
type ReadResult = Result<Option<(Dataset, u64)>, RequestError>;
type BatchResult = Result<BatchReply, RequestError>;

/// Input of the relay's task.
enum RelayInput {
    Read(oneshot::Sender<ReadResult>),
    Batch(Arc<Batch>, oneshot::Sender<BatchResult>),
    ReadDone(Vec<oneshot::Sender<ReadResult>>, ReadResult),
    BatchDone(oneshot::Sender<BatchResult>, BatchResult),
}

/// A handle to the relay's task. The channel needs no limit, because each client has only one request in flight.
#[derive(Clone, Debug)]
pub(super) struct Relay(mpsc::UnboundedSender<RelayInput>);

impl Relay {
    /// Returns a relay and its task, which never ends.
    pub(super) fn new(handle: Handle) -> (Self, impl Future<Output = ()>) {
        let (sender, inputs) = mpsc::unbounded_channel();
        (Self(sender.clone()), Self(sender).run(handle, inputs))
    }

    /// Returns the dataset with every write that was committed before this call.
    pub(super) async fn read(&self) -> ReadResult {
        let (sender, receiver) = oneshot::channel();
        self.send(RelayInput::Read(sender));
        receiver.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Runs a batch at the leader, like [`Handle::run_batch`].
    pub(super) async fn run_batch(&self, batch: Arc<Batch>) -> BatchResult {
        let (sender, receiver) = oneshot::channel();
        self.send(RelayInput::Batch(batch, sender));
        receiver.await.unwrap_or(Err(RequestError::Stopped))
    }

    fn send(&self, input: RelayInput) {
        // If the port has closed, the senders in the input are dropped, and their receivers report that.
        let _ = self.0.send(input);
    }

    async fn run(self, handle: Handle, mut queue: mpsc::UnboundedReceiver<RelayInput>) {
        let mut inputs = Vec::new();
        while queue.recv_many(&mut inputs, usize::MAX).await > 0 {
            let mut readers = Vec::new();
            // Replies to clients that have disconnected are dropped.
            for input in inputs.drain(..) {
                match input {
                    RelayInput::Read(client) => readers.push(client),
                    RelayInput::Batch(batch, client) => {
                        self.submit_batch(&handle, batch, client).await;
                    }
                    RelayInput::ReadDone(clients, result) => {
                        clients.into_iter().for_each(|client| drop(client.send(result.clone())));
                    }
                    RelayInput::BatchDone(client, result) => drop(client.send(result)),
                }
            }
            if !readers.is_empty() {
                self.submit_read(&handle, readers).await;
            }
        }
    }

    async fn submit_read(&self, handle: &Handle, clients: Vec<oneshot::Sender<ReadResult>>) {
        let relay = self.clone();
        let request = ClientRequest::Read { freshness: Freshness::Agreed, until: None };
        let on_reply = move |result| relay.send(RelayInput::ReadDone(clients, result));
        handle.submit(request, REQUEST_TIMEOUT, |_, cell| Some(cell.data()), on_reply).await;
    }

    async fn submit_batch(
        &self,
        handle: &Handle,
        batch: Arc<Batch>,
        client: oneshot::Sender<BatchResult>,
    ) {
        let relay = self.clone();
        let on_reply = move |result| relay.send(RelayInput::BatchDone(client, result));
        handle.submit(ClientRequest::RunBatch(batch), REQUEST_TIMEOUT, batch_reply, on_reply).await;
    }
}
