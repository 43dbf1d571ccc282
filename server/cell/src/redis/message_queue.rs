//! The queue of published messages that a subscriber has not read yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rumormill_redis::reply::Reply;
use rumormill_redis::session::UNREAD_MESSAGES_MAX;
use tokio::sync::{mpsc, oneshot};

/// Memory overhead in bytes for each message and subscriber. The payload is extra, and all subscribers share it.
const MESSAGE_OVERHEAD: usize = 256;

/// A message in one subscriber's queue.
#[derive(Debug)]
pub(super) struct QueuedMessage {
    message: Reply,
    len: usize,
    /// This subscriber's share of the message's memory.
    memory_share: usize,
}

impl QueuedMessage {
    pub(super) fn new(message: Reply, clients: usize) -> Self {
        let len = message.wire_len();
        Self { message, len, memory_share: len / clients.max(1) + MESSAGE_OVERHEAD }
    }
}

/// A message taken from the queue.
#[derive(Debug)]
pub(super) struct ReceivedMessage {
    pub(super) message: Reply,
    /// Memory of the queue before and after the message was taken.
    pub(super) memory: [usize; 2],
}

/// Encoded length and memory use of the messages in a queue, in bytes.
#[derive(Debug, Default)]
struct QueueSize {
    len: AtomicUsize,
    memory: AtomicUsize,
}

/// Sending side of a client's messages. Dropping it closes the connection.
#[derive(Debug)]
pub(super) struct MessageSender {
    sender: mpsc::UnboundedSender<QueuedMessage>,
    size: Arc<QueueSize>,
    _close_on_drop: oneshot::Sender<()>,
}

/// Receiving side of a client's messages.
#[derive(Debug)]
pub(super) struct MessageReceiver {
    receiver: mpsc::UnboundedReceiver<QueuedMessage>,
    size: Arc<QueueSize>,
    /// Completes when the sender is dropped.
    closed: oneshot::Receiver<()>,
}

impl MessageSender {
    pub(super) fn new() -> (Self, MessageReceiver) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let (_close_on_drop, closed) = oneshot::channel();
        let size = Arc::<QueueSize>::default();
        (
            Self { sender, size: Arc::clone(&size), _close_on_drop },
            MessageReceiver { receiver, size, closed },
        )
    }

    /// Queues a message. Returns the queue's memory before and after, or `None` if the queue is over its limit.
    pub(super) fn send(&self, queued: QueuedMessage) -> Option<[usize; 2]> {
        let QueuedMessage { len, memory_share, .. } = queued;
        let len_before = self.size.len.fetch_add(len, Ordering::Relaxed);
        let before = self.size.memory.fetch_add(memory_share, Ordering::Relaxed);
        // The client may have just disconnected.
        let _ = self.sender.send(queued);
        (len_before + len <= UNREAD_MESSAGES_MAX).then_some([before, before + memory_share])
    }
}

impl MessageReceiver {
    /// Waits for the next message. If `is_wanted` is false, messages stay queued, and this only waits for the sender to
    /// be dropped. Once the sender is dropped, every call returns `None`.
    pub(super) async fn recv(&mut self, is_wanted: bool) -> Option<ReceivedMessage> {
        if self.closed.is_terminated() {
            return None;
        }
        let next = tokio::select! {
            biased;
            _ = &mut self.closed => None,
            next = self.receiver.recv(), if is_wanted => next,
        };
        next.map(|queued| self.dequeue(queued))
    }

    /// Takes a message without waiting.
    pub(super) fn try_recv(&mut self) -> Option<ReceivedMessage> {
        let next = self.receiver.try_recv().ok();
        next.map(|queued| self.dequeue(queued))
    }

    fn dequeue(
        &self,
        QueuedMessage { message, len, memory_share }: QueuedMessage,
    ) -> ReceivedMessage {
        self.size.len.fetch_sub(len, Ordering::Relaxed);
        let before = self.size.memory.fetch_sub(memory_share, Ordering::Relaxed);
        ReceivedMessage { message, memory: [before, before - memory_share] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `recv` is called again after the sender is dropped if a blocked client is killed while it has unsent replies.
    #[tokio::test]
    async fn the_end_of_the_sender_is_reported_any_number_of_times() {
        let (_, mut receiver) = MessageSender::new();
        for is_wanted in [false, false, true] {
            assert!(receiver.recv(is_wanted).await.is_none());
        }
    }
}
