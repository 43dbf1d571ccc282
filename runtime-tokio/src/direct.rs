//! Reliable messages to one member: backpressure for the sender, and a receipt for each message.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll};

use rumormill::{Channel, EventKind, MessageFailure, MessageId, Node, NodeName, SendError};
use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;

use crate::Cluster;
use crate::shared::{Shared, State};

type Outcome = Result<(), MessageFailure>;

/// Outcome of a message that [`Cluster::send`] has queued. Await it to learn whether the recipient has acknowledged the
/// message. Dropping it does not cancel the message.
#[derive(Debug)]
pub struct Receipt(oneshot::Receiver<Outcome>);

impl Future for Receipt {
    type Output = Result<(), MessageFailure>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|outcome| outcome.unwrap_or(Err(MessageFailure::Left)))
    }
}

impl Cluster {
    /// Sends a message to one member, whose application receives it as [`EventKind::Message`] from
    /// [`events`](Self::events), with this member's name. The messages for one member arrive in order and at most once.
    ///
    /// The call returns as soon as the message is queued, so a loop sends as fast as the recipient reads. It waits while
    /// 8 MiB are queued for the recipient. Cancel safe, as in `select!`: a cancelled call has sent nothing.
    ///
    /// Each queued message is acknowledged or fails, and the [`Receipt`] tells which. A failure is also an
    /// [`EventKind::MessageFailed`] with the payload, so a program may drop its receipts and watch its events instead.
    /// [`leave`](Self::leave) waits up to 5 s for the queued messages.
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
    /// An acknowledgement means that the recipient has put the message into its subscriptions. A subscription that is
    /// being read slows its senders down. One that is not read for an eighth of
    /// [`stream_timeout`](rumormill::Config::stream_timeout) no longer does, and drops its oldest events at
    /// [the limit](crate::EVENTS_MAX). [`Node::send_reliable`] says what holds for members of memberlist and of release
    /// 0.1.3.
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
    /// Waits until the node accepts a reliable message, and then calls `on_queued` under the same lock. No `await`
    /// follows that, so a cancelled call has sent nothing.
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

/// Returns whether an event reports a failed message of a map, a group or an election. Those protocols repair their
/// losses, and the application did not send the message.
pub(crate) const fn is_internal_failure(fact: &EventKind) -> bool {
    matches!(fact, EventKind::MessageFailed { channel: Channel(0xfff0..=0xfff2), .. })
}

/// Receipts whose messages are pending, oldest first for each recipient.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    pending: BTreeMap<NodeName, VecDeque<(MessageId, oneshot::Sender<Outcome>)>>,
    /// Number of acknowledged messages at the last [`settle`](Self::settle).
    acknowledged: u64,
    has_new_failure: bool,
}

impl Receipts {
    fn add(&mut self, to: &NodeName, id: MessageId) -> Receipt {
        let (sender, receiver) = oneshot::channel();
        self.pending.entry(to.clone()).or_default().push_back((id, sender));
        Receipt(receiver)
    }

    /// Completes the receipt of a message that has failed.
    pub(crate) fn on_event(&mut self, fact: &EventKind) {
        let EventKind::MessageFailed { id: failed, to, reason, .. } = fact else { return };
        self.has_new_failure = true;
        let Some(receipts) = self.pending.get_mut(to) else { return };
        // Failures are reported in order, so the earlier messages were acknowledged.
        complete_oldest(receipts, &|id| {
            (id <= *failed).then_some(if id == *failed { Err(*reason) } else { Ok(()) })
        });
    }

    /// Completes the receipts of acknowledged messages. Returns whether the node's queues have shrunk since the last
    /// call.
    pub(crate) fn settle(&mut self, node: &Node) -> bool {
        let acknowledged = node.stats().messages_acknowledged;
        let has_new_ack = std::mem::replace(&mut self.acknowledged, acknowledged) != acknowledged;
        if !std::mem::take(&mut self.has_new_failure) && !has_new_ack {
            return false;
        }
        self.pending.retain(|to, receipts| {
            complete_oldest(receipts, &|id| (!node.is_message_pending(to, id)).then_some(Ok(())));
            !receipts.is_empty()
        });
        true
    }

    /// Completes all receipts, because the member has ended.
    pub(crate) fn end(&mut self, node: &Node) {
        self.settle(node);
        self.pending.clear();
    }
}

/// Completes the oldest receipt for as long as `outcome_of` knows its outcome.
fn complete_oldest(
    receipts: &mut VecDeque<(MessageId, oneshot::Sender<Outcome>)>,
    outcome_of: &dyn Fn(MessageId) -> Option<Outcome>,
) {
    while let Some(outcome) = receipts.front().and_then(|&(id, _)| outcome_of(id))
        && let Some((_, receipt)) = receipts.pop_front()
    {
        // The application may have dropped the receipt.
        let _ = receipt.send(outcome);
    }
}
