//! Sending of reliable messages to one member, with backpressure.

use rumormill::{Channel, MessageId, NodeName, SendError};
use tokio::task::coop::consume_budget;

use crate::Cluster;
use crate::receipts::Receipt;
use crate::shared::{Shared, State};

impl Cluster {
    /// Sends a reliable message to one member.
    ///
    /// The recipient gets an [`EventKind::Message`] with this member's name from [`events`](Self::events). Messages to
    /// the same member arrive in order and at most once.
    ///
    /// The call returns as soon as the message is queued. It waits while 8 MiB are queued for the recipient, so a loop
    /// sends as fast as the recipient reads. The call is cancel safe: a cancelled call has sent nothing.
    ///
    /// Each queued message is acknowledged or fails, and the [`Receipt`] tells which. A failure is also an
    /// [`EventKind::MessageFailed`] with the payload, so a program may drop its receipts and watch its events instead.
    /// [`leave`](Self::leave) waits for the queued messages, within its time limit.
    ///
    /// ```
    /// use rumormill_tokio::rumormill::{Channel, NodeName};
    /// use rumormill_tokio::{Cluster, NodeOptions};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let ada = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
    /// # let bob = Cluster::start(NodeOptions::quick("bob", "127.0.0.1:0")?).await?;
    /// # ada.join(&[bob.local_addr()]).await?;
    /// let (worker, mut receipts) = (NodeName::new("bob")?, Vec::new());
    /// for job in 0..1_000_u32 {
    ///     receipts.push((job, ada.send(&worker, Channel(1), &job.to_be_bytes()).await?));
    /// }
    /// for (job, receipt) in receipts {
    ///     if let Err(failure) = receipt.await {
    ///         println!("job {job} may not have arrived: {failure}");
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// An acknowledgement means that the recipient has queued the message for its event subscriptions. A slow
    /// subscriber applies backpressure to the senders. But a subscriber that reads nothing for an eighth of
    /// [`stream_timeout`](rumormill::Config::stream_timeout) stops applying backpressure, and loses its oldest events
    /// at [the limit](crate::EVENTS_MAX). See [`Node::send_reliable`] for the guarantees when the recipient runs
    /// memberlist.
    ///
    /// [`EventKind::Message`]: rumormill::EventKind::Message
    /// [`EventKind::MessageFailed`]: rumormill::EventKind::MessageFailed
    /// [`Node::send_reliable`]: rumormill::Node::send_reliable
    ///
    /// # Errors
    ///
    /// [`SendError`]; the message was not sent. The error is [`Left`](SendError::Left) if this member has ended.
    pub async fn send(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
    ) -> Result<Receipt, SendError> {
        self.shared()
            .send_when_room(to, channel, payload, |state, id| state.receipts.add(to, id))
            .await
    }
}

impl Shared {
    /// Waits until the node accepts a reliable message, and then calls `on_queued` without releasing the lock.
    ///
    /// Cancel safe: nothing is awaited after the message is queued, so a cancelled call has sent nothing.
    pub(crate) async fn send_when_room<R>(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        mut on_queued: impl FnMut(&mut State, MessageId) -> R,
    ) -> Result<R, SendError> {
        // A loop of sends must let the driver run, also on a runtime with one thread.
        consume_budget().await;
        loop {
            let dequeued = self.dequeued.notified();
            let sent = self.call(|state, now| {
                if state.listeners.has_ended() {
                    return Err(SendError::Left);
                }
                let id = state.node.send_reliable(now, to, channel, payload)?;
                Ok(on_queued(state, id))
            });
            match sent {
                Err(SendError::BuffersFull { .. }) => dequeued.await,
                sent => return sent,
            }
        }
    }
}
