//! Ordered multicast: `Cluster::group` and the `Group` handle.
//!
//! The protocols are in the crate `rumormill-group`. This module runs them beside the node, and queues the delivered
//! messages for the application.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use rumormill_group::Peer;
use rumormill_group::multicast::{Event, Multicast, Order, Refused, Settings};

use crate::Cluster;
use crate::environment::entropy;
use crate::participation::ParticipationError;
use crate::shared::machines::{EventHandler, MachineHandle, MachineKind, NextStep, UnreadQueue};

/// Maximum size in bytes of unread messages.
const UNREAD_MAX: usize = 64 << 20;
/// Interval, in received bytes, at which the queue is checked against `UNREAD_MAX`.
const CHECK_EVERY: usize = UNREAD_MAX / 8;

/// Event of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupEvent {
    /// Message of a member, possibly of this member itself.
    Message {
        /// The sender.
        from: Peer,
        /// Content of the message.
        message: Bytes,
    },
    /// This member has missed some messages.
    ///
    /// That happens if it joined late, left 64 MiB unread, or was partitioned from the sender. A sender keeps messages
    /// for only 30 s after declaring a recipient dead, so both sides of a longer partition may get this event.
    Missed,
    /// Whether this member can reach a majority. Without one, totally ordered messages are not delivered.
    Serves(bool),
}

impl GroupEvent {
    fn len(&self) -> usize {
        // The 128 bytes approximate the memory that an event needs besides its content.
        let text = if let Self::Message { message, .. } = self { message.len() } else { 0 };
        text + 128
    }
}

/// Handle to a multicast group; see [`Cluster::group`]. Dropping the handle removes this member from the group.
pub struct Group(MachineHandle<Multicast, GroupEvent>);

impl Cluster {
    /// Joins the multicast group with this name.
    ///
    /// All members of the group receive each message once, despite packet loss. If some messages are no longer
    /// available, a member gets [`GroupEvent::Missed`] in their place. The participants recognise each other by an
    /// internal tag.
    ///
    /// With a total order, delivery starts when `members` participants are present, and continues while a majority is
    /// alive. `Way::Sequencer` is the right total order for nearly all uses. The other orders ignore `members`.
    ///
    /// ```no_run
    /// use rumormill_tokio::GroupEvent;
    /// use rumormill_tokio::rumormill_group::multicast::{Order, total::Way};
    /// # async fn talk(cluster: rumormill_tokio::Cluster) -> Result<(), Box<dyn std::error::Error>> {
    /// let lobby = cluster.group("lobby", Order::Total(Way::Sequencer), 3)?;
    /// lobby.send("hello").await?;
    /// while let Some(event) = lobby.next().await {
    ///     if let GroupEvent::Message { from, message } = event {
    ///         println!("{from}: {}", message.escape_ascii());
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A member that joins late or restarts misses the messages that all members had already received. It may receive
    /// messages that were still in flight, even a second time after a restart. To transfer state to such members, drive
    /// a [`Multicast`] yourself, with a [`MachineDriver`](rumormill_group::MachineDriver).
    ///
    /// The handle does not keep the member running, so also keep a [`Cluster`]. A member that has left a group cannot
    /// join that group again.
    ///
    /// # Errors
    ///
    /// If this member takes part in the group already or has left it, or if the name is longer than 59 bytes or does
    /// not fit into the member's tags: see [`ParticipationError`].
    pub fn group(&self, name: &str, order: Order, members: usize) -> io::Result<Group> {
        let settings = Settings { order, expect: members, seed: entropy()? };
        let mut uncounted = 0;
        let push_event = move |unread: &mut UnreadQueue<GroupEvent>, event: GroupEvent| {
            uncounted += event.len();
            unread.push_back(event);
            if uncounted > CHECK_EVERY {
                uncounted = 0;
                if unread.iter().map(GroupEvent::len).sum::<usize>() > UNREAD_MAX {
                    unread.clear();
                    unread.push_back(GroupEvent::Missed);
                }
            }
        };
        Ok(Group(MachineHandle::begin(
            Arc::clone(self.shared()),
            (MachineKind::Group, name),
            |now, own| Multicast::new(now, own, &settings),
            handle_event(push_event),
        )?))
    }
}

fn handle_event(
    mut push_event: impl FnMut(&mut UnreadQueue<GroupEvent>, GroupEvent) + Send + 'static,
) -> EventHandler<Multicast, GroupEvent> {
    Box::new(move |multicast, now, event, unread| {
        match event {
            Event::Message { from, message } => {
                push_event(unread, GroupEvent::Message { from, message });
            }
            // This API has no application state, so we send an empty one. If that fails, the new member asks again.
            Event::StateWanted(ticket) => drop(multicast.give_state(now, &ticket, Bytes::new())),
            Event::State { .. } => push_event(unread, GroupEvent::Missed),
            Event::Serves(serves) => push_event(unread, GroupEvent::Serves(serves)),
            Event::OtherOrder(peer) => {
                tracing::warn!(%peer, "a member of the group uses another order: its messages are ignored");
            }
        }
        NextStep::Continue
    })
}

impl Group {
    /// Sends a message to all members of the group, including this member.
    ///
    /// Waits while too many earlier messages are undelivered, or while the node's broadcasts are backlogged. `Ok` means
    /// only that the message is queued. The message may still be lost if this member is partitioned for a long time, or
    /// if it crashes or leaves before [`settled`](Self::settled) has returned.
    ///
    /// # Errors
    ///
    /// If the message is longer than 1 MiB, or the member has left or stopped.
    pub async fn send(&self, message: impl Into<Bytes>) -> io::Result<()> {
        let message = message.into();
        let sent = self.0.retry_with_node(|multicast, node, now| {
            // A message that waits in the node's backlog would time out, and be retransmitted to every member.
            if node.is_backlogged() {
                return None;
            }
            let sent = multicast.multicast(now, message.clone());
            (sent != Err(Refused::Full)).then_some(sent)
        });
        let sent = sent.await.ok_or(ParticipationError::Left)?;
        sent.map_err(|refused| io::Error::new(io::ErrorKind::InvalidInput, refused))
    }

    /// Waits for the next event of the group; `None` if the member has left or stopped. Cancel safe, as in `select!`.
    pub async fn next(&self) -> Option<GroupEvent> {
        self.0.next().await
    }

    /// Waits until all live members of the group have received this member's messages. Call it before leaving.
    ///
    /// The call does not wait for dead members. If this member is partitioned from all others, the call therefore
    /// returns once it has declared them dead, although nobody has its messages. The call also returns when this member
    /// stops.
    pub async fn settled(&self) {
        self.0.retry(|multicast, _| multicast.is_settled().then_some(())).await;
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").finish_non_exhaustive()
    }
}
