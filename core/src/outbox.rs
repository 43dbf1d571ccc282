//! The queue of actions that the node wants its runtime to perform.
//!
//! The queue holds *intents*, which are short descriptions such as "ping this member". The node builds the bytes of a
//! datagram only when the runtime polls for it, so that the datagram can carry the latest membership updates.
//!
//! Below, a *rumour* is an application broadcast, and *links* connect the members that forward rumours to each other.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::net::SocketAddr;

use bytes::Bytes;

use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::Rumor;
use crate::broadcast::unlinked::repeats::Repeat;
use crate::identity::{SeqNo, StreamId};
use crate::membership::member::MemberId;

/// Maximum number of datagrams in the outbox. Further datagrams are dropped, as on a congested network.
///
/// A runtime should empty the outbox after each input, so the limit is normally never reached.
pub(crate) const DATAGRAMS_MAX: usize = 4_096;

/// The cached result of looking up which member sent a ping. It is valid only while the member table has this
/// `version`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub(crate) member: Option<MemberId>,
    pub(crate) version: u64,
}

/// A pending datagram or stream action.
#[derive(Debug)]
pub(crate) enum Intent {
    /// Send a direct probe.
    Ping { target: MemberId, seq: SeqNo },
    /// Ping `target` outside this node's own probes: for another member, or to check its source address.
    RelayedPing { target: MemberId, seq: SeqNo },
    /// Ping `target` to measure its packet loss or its distance, or to test whether UDP reaches it. This ping never takes a tunnel.
    LossCheckPing { target: MemberId, seq: SeqNo },
    /// Ping the name of `target` at its old or its new address, to check a move.
    MovePing { target: MemberId, to: SocketAddr, seq: SeqNo },
    /// Tell a member that this node's name has moved to this node's address.
    AnnounceMove { to: MemberId },
    /// Ask `relay` to probe `target` for us.
    AskRelay { relay: MemberId, target: MemberId, seq: SeqNo },
    /// Notify a member that it is suspected, so that it can refute.
    Accuse { suspect: MemberId },
    /// Answer a probe. `to` need not be a member. A prober that our table lists as dead is notified of that, too. If
    /// the prober has been dead for so long that only a tombstone remains, it is notified only with `reports_death`.
    Ack { to: SocketAddr, asker: Asker, seq: SeqNo, reports_death: bool },
    /// Forward the ack of an indirect probe to its requester.
    RelayedAck { to: SocketAddr, seq: SeqNo },
    /// Tell a requester that the target did not answer.
    Nack { to: SocketAddr, seq: SeqNo },
    /// Send the datagram of a gossip tick.
    Gossip { to: MemberId, load: Load },
    /// Forward a rumour along a set of links.
    Forward { rumor: Arc<Rumor>, to: LinkSet, off_tree: bool },
    /// Send a new rumour to a random member.
    Push { to: MemberId, rumor: Arc<Rumor> },
    /// Send a rumour to a member that requested it.
    Supply { to: MemberId, rumor: Arc<Rumor>, off_tree: bool },
    /// Send a rumour to the plain memberlist members that this node serves as their proxy, starting at index `next`.
    /// Skip `except`, from which the rumour came.
    Plain { rumor: Arc<Rumor>, except: Option<MemberId>, next: usize },
    /// Retransmit rumours to a plain memberlist member at a gossip tick, starting at index `next`.
    Repeat { to: MemberId, repeats: Arc<[Repeat]>, next: usize },
    /// Ask the node at an unknown address for its name.
    QueryName { to: SocketAddr },
    /// Send the pending control messages about rumours and links, such as IHAVE and PRUNE.
    Control { to: SocketAddr },
    /// Send a message that serves to discover nearby members.
    Nearby { to: MemberId, message: Bytes },
    /// Send a direct message to one member.
    Direct { to: MemberId, message: Bytes },
    /// Send a direct message to an address at which no member is known.
    DirectToAddr { to: SocketAddr, message: Bytes },
    /// Open a stream.
    Connect { stream: StreamId, to: SocketAddr },
    /// Write the next chunk of a stream.
    Write { stream: StreamId },
    /// Close a stream.
    Close { stream: StreamId },
}

impl Intent {
    const fn is_datagram(&self) -> bool {
        !matches!(self, Self::Connect { .. } | Self::Write { .. } | Self::Close { .. })
    }
}

/// The content of a gossip datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Membership updates.
    Updates,
    /// Rumours.
    Rumors,
    /// Membership updates first, then rumours.
    Both,
}

/// A FIFO queue of intents. Only datagrams count towards its limit. Stream actions are never dropped, and need no limit
/// because the number of streams is bounded and each stream has few pending actions.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    intents: VecDeque<Intent>,
    datagrams: usize,
}

/// The error for a datagram that was dropped because the outbox is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overflow;

impl Outbox {
    #[inline]
    pub(crate) fn push(&mut self, intent: Intent) -> Result<(), Overflow> {
        if intent.is_datagram() {
            if self.datagrams >= DATAGRAMS_MAX {
                return Err(Overflow);
            }
            self.datagrams += 1;
        }
        self.intents.push_back(intent);
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.intents.is_empty()
    }

    pub(crate) fn pop(&mut self) -> Option<Intent> {
        let intent = self.intents.pop_front()?;
        self.datagrams -= usize::from(intent.is_datagram());
        Some(intent)
    }

    /// Puts a partly executed intent back at the front.
    pub(crate) fn push_front(&mut self, intent: Intent) {
        self.datagrams += usize::from(intent.is_datagram());
        self.intents.push_front(intent);
    }

    pub(crate) fn check(&self) {
        let datagrams = self.intents.iter().filter(|intent| intent.is_datagram()).count();
        assert_eq!(datagrams, self.datagrams, "the pending datagrams are counted");
        assert!(datagrams <= DATAGRAMS_MAX, "the outbox stays within its limit");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nack() -> Intent {
        Intent::Nack { to: SocketAddr::from(([10, 0, 0, 1], 1)), seq: SeqNo(1) }
    }

    #[test]
    fn datagrams_are_limited_and_stream_actions_are_not() {
        let mut outbox = Outbox::default();
        for _ in 0..DATAGRAMS_MAX {
            assert_eq!(outbox.push(nack()), Ok(()));
        }
        assert_eq!(outbox.push(nack()), Err(Overflow));
        assert_eq!(outbox.push(Intent::Close { stream: StreamId(1) }), Ok(()));
        outbox.pop();
        outbox.check();
        assert_eq!(outbox.push(nack()), Ok(()));
        outbox.check();
    }
}
