//! Backpressure from the cluster: a command that would add to the node's backlog waits, and its client is not read from.
//!
//! Only writes and `PUBLISH` wait, so other clients keep reading. TCP then slows a waiting client down, and the node
//! holds no more than one command and one read buffer for it. A write does not wait for the backlog of `PUBLISH`.
//!
//! Writes wait in the same way while a commit awaits the last step of a bulk write. Their replies would have to wait for that
//! commit anyway, and a stream of further bulk writes could put the commit off for ever.

use bytes::Bytes;
use rumormill::{Node, TrafficClass};
use rumormill_mio::{Ctl, NodeKey};

use super::super::commands::{self, Traffic};
use super::super::fanout::{self, Stamp};
use super::super::session::SharedState;
use super::Clients;

/// Bytes of messages published in one turn, from which further messages wait for the next turn.
const PUBLISHED_PER_TURN_MAX: usize = 1 << 20;

/// Returns whether a command has to wait until the cluster has caught up, or until the store takes writes again.
pub(super) fn must_wait(
    words: &[Bytes],
    node: &Node,
    shared: &SharedState,
    defers_writes: bool,
) -> bool {
    if defers_writes && may_write(words) {
        return true;
    }
    let are_messages_waiting =
        !shared.outbox.is_empty() || shared.published_len >= PUBLISHED_PER_TURN_MAX;
    if !node.is_congested() && !are_messages_waiting {
        return false;
    }
    match commands::traffic(words) {
        Traffic::None => false,
        Traffic::Writes => node.is_congested_for(TrafficClass::Writes),
        Traffic::Messages => true,
    }
}

/// Returns whether a command is a write, a script or `EXEC`.
fn may_write(words: &[Bytes]) -> bool {
    commands::traffic(words) != Traffic::None && !words[0].eq_ignore_ascii_case(b"publish")
}

impl Clients {
    /// Passes this turn's published messages and the subscriber counts to the node. `was_congested` is the node's state
    /// before this turn's writes were broadcast.
    pub(crate) fn forward_messages(
        &mut self,
        ctl: &mut Ctl<'_>,
        node: NodeKey,
        wall_ms: u64,
        was_congested: bool,
    ) {
        let SharedState { topics, outbox, published_len, .. } = &mut self.shared;
        self.announcer.on_turn(ctl, node, topics, wall_ms);
        *published_len = 0;
        if !topics.news.is_empty() {
            let sender = Bytes::copy_from_slice(ctl.node(node).local().name.as_bytes());
            let len_max = ctl.node(node).broadcast_len_max().min(PUBLISHED_PER_TURN_MAX);
            let messages = core::mem::take(&mut topics.news);
            for payload in fanout::pack(messages, &Stamp { wall_ms, sender }, len_max) {
                outbox.push_for_all(payload.freeze());
            }
        }
        if !outbox.is_empty() {
            ctl.call(node, |node, now| outbox.flush(node, now, !was_congested));
        }
        self.resume_throttled(ctl.node(node));
    }

    /// Returns whether acknowledged messages have yet to be passed to the node.
    pub(crate) fn has_unsent_messages(&self) -> bool {
        !self.shared.outbox.is_empty() || !self.shared.topics.news.is_empty()
    }

    /// Returns the number of acknowledged messages that were given up, counting each once for each node that may lack it.
    pub(crate) const fn lost_messages(&self) -> u64 {
        self.shared.outbox.lost_messages()
    }

    /// Gives up the messages that [`forward_messages`](Self::forward_messages) has left waiting. Returns their number.
    pub(crate) fn drop_unsent_messages(&mut self) -> u64 {
        let payloads = self.shared.outbox.take_all();
        payloads.map(|payload| fanout::unpack(payload).messages.len() as u64).sum()
    }

    /// Resumes the clients whose commands may run now. They come first in the queue, in the order in which they began to
    /// wait, so that a fast writer cannot starve them.
    pub(super) fn resume_throttled(&mut self, node: &Node) {
        let mut resumed = Vec::new();
        self.throttled.retain(|token| {
            let Some(client) = self.clients.get_mut(token) else { return false };
            let held = client.held_command.as_deref();
            client.is_throttled =
                held.is_some_and(|words| must_wait(words, node, &self.shared, self.defers_writes));
            if !client.is_throttled && !core::mem::replace(&mut client.is_queued, true) {
                resumed.push(*token);
            }
            client.is_throttled
        });
        resumed.into_iter().rev().for_each(|token| self.queue.push_front(token));
    }
}
