//! Delivers published messages to this node's subscribers, and disconnects the subscribers when messages may be lost.
//!
//! Redis promises that a subscriber gets every message while its connection lasts. Programs rely on that: for example,
//! they empty a local cache when they reconnect. So closing the connection is how a node reports a loss.

use kv_config::names;
use kv_store::{Now, Replica};
use kv_terminal::terminal::escape;
use rumormill::{EventKind, NodeName};
use rumormill_mio::Ctl;
use rumormill_redis::session::UNREAD_MESSAGES_MAX;

use super::super::fanout::{self, Payload, Stamp};
use super::{Clients, limits, token_of};
use crate::channels::PUBLISHED;

/// Size of pending pushed messages, in bytes, above which they are flushed before the turn ends.
const PUSH_FLUSH_THRESHOLD: usize = 64 << 10;

/// The reason why published messages may have been lost.
///
/// The gossip layer does not know the channel of what it has lost, so the loss may just as well concern writes, which
/// anti-entropy repairs.
#[derive(Debug)]
pub(super) enum MessageLoss {
    /// Broadcasts of this member will never arrive.
    MissedBroadcasts(NodeName),
    /// The node has dropped events, because the event loop did not take them in time.
    DroppedEvents,
}

impl MessageLoss {
    fn describe(&self) -> String {
        match self {
            Self::MissedBroadcasts(origin) => {
                format!("this node has missed broadcasts of {}", escape(&names::text(origin)))
            }
            Self::DroppedEvents => "this node has dropped events under overload".to_owned(),
        }
    }
}

impl Clients {
    /// Records the events that concern Pub/Sub. The next call of [`serve`](Self::serve) acts on them.
    pub(crate) fn on_event(&mut self, fact: &EventKind) {
        match fact {
            EventKind::Rumor { channel: PUBLISHED, payload, .. }
            | EventKind::Message { channel: PUBLISHED, payload, .. } => {
                self.remote_payloads.push(payload.clone());
            }
            EventKind::MessageFailed { channel: PUBLISHED, to, payload, reason, .. } => {
                self.shared.outbox.on_message_failed(to, payload, *reason);
            }
            EventKind::RumorsMissed { origin, .. } => {
                self.loss = Some(MessageLoss::MissedBroadcasts(origin.clone()));
            }
            EventKind::Resync { .. } => self.loss = Some(MessageLoss::DroppedEvents),
            _ => {}
        }
    }

    /// Ends the sessions of all subscribers, if a loss has been reported since the last call.
    ///
    /// A session ends as after `QUIT`. The client still gets the messages that did arrive, and the replies to the commands
    /// that have been executed.
    pub(super) fn close_subscribers_after_loss(&mut self) {
        let Some(loss) = self.loss.take() else { return };
        let subscribers: Vec<_> = self.shared.topics.clients().map(|(key, _)| key).collect();
        for &key in &subscribers {
            self.shared.topics.remove(key);
            if let Some(client) = self.clients.get_mut(&token_of(key)) {
                client.session.is_over = true;
                self.enqueue(token_of(key));
            }
        }
        if !subscribers.is_empty()
            && let Some(suppressed) = self.loss_warnings.pass(tokio::time::Instant::now())
        {
            tracing::warn!(
                subscribers = subscribers.len(),
                suppressed,
                "Redis subscribers are disconnected, because they may lack messages: {}",
                loss.describe()
            );
        }
    }

    /// Delivers messages published on other nodes. A message can arrive late, or from before this node's start, so a
    /// message goes only to clients that were subscribed when it was published.
    pub(super) fn deliver_remote_messages(
        &mut self,
        ctl: &mut Ctl<'_>,
        replica: &Replica,
        now: Now,
    ) {
        for payload in core::mem::take(&mut self.remote_payloads) {
            let Payload { messages, stamp, counts } = fanout::unpack(payload);
            let at_ms = stamp.as_ref().map_or(u64::MAX, |Stamp { wall_ms, sender }| {
                // Add 1 ms, because both clocks are truncated to milliseconds.
                let local_ms = wall_ms.saturating_add_signed(1 - replica.clock_ahead_ms(sender));
                now.steady_ms.saturating_sub(now.wall_ms.saturating_sub(local_ms))
            });
            for (channel, message) in &messages {
                self.shared.topics.deliver_from(at_ms, channel, message);
            }
            if let Some(stamp) = stamp.filter(|_| messages.is_empty()) {
                if *stamp.sender == *replica.store().own().name {
                    self.announcer.on_reminder();
                } else {
                    self.shared.topics.elsewhere.hear(stamp.sender, stamp.wall_ms, counts);
                }
            }
            self.deliver_pushes(ctl);
        }
    }

    /// Moves published messages to the output buffers of their subscribers.
    pub(super) fn deliver_pushes(&mut self, ctl: &mut Ctl<'_>) {
        let mut len = 0;
        for (key, push) in core::mem::take(&mut self.shared.topics.mail) {
            let Some(client) = self.clients.get_mut(&token_of(key)) else { continue };
            if !client.session.caller.may_receive(&push) {
                continue;
            }
            client.session.push(&push);
            let token = client.token;
            if client.session.unsent_len() > PUSH_FLUSH_THRESHOLD && client.may_write_early() {
                // Flush early, so that a message with many subscribers is not buffered once for each.
                let _ = client.write();
            }
            if client.session.unsent_len() > UNREAD_MESSAGES_MAX {
                self.drop_slow(ctl, token);
                continue;
            }
            self.served.push(token);
            len += push.wire_len();
            if len > limits::MEMORY_MAX / 4 {
                len = 0;
                self.evict(ctl);
            }
        }
    }
}
