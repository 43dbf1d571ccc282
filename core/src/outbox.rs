//! Queue of outgoing actions as short intents. Their bytes are composed when polled, with the freshest news.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::net::SocketAddr;

use bytes::Bytes;

use crate::broadcast::links::LinkSet;
use crate::broadcast::rumor::Rumor;
use crate::broadcast::unlinked::repeats::Repeat;
use crate::identity::{SeqNo, StreamId};
use crate::membership::member::MemberId;

/// Maximum number of datagrams pending between two drains. A runtime drains after each input, so a full outbox means
/// that it does not; the newest datagrams are dropped then, as a network would.
pub(crate) const DATAGRAMS_MAX: usize = 4_096;

/// Cached lookup of the member at the address that an answer goes to, valid while the table has this version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub(crate) member: Option<MemberId>,
    pub(crate) version: u64,
}

/// A pending datagram or stream action.
#[derive(Debug)]
pub(crate) enum Intent {
    /// Our own probe.
    Ping { target: MemberId, seq: SeqNo },
    /// An indirect probe on behalf of another member.
    RelayedPing { target: MemberId, seq: SeqNo },
    /// Ask `relay` to probe `target` for us.
    AskRelay { relay: MemberId, target: MemberId, seq: SeqNo },
    /// Tell a suspect of the accusation.
    Accuse { suspect: MemberId },
    /// Answer a probe; `to` need not be a member. `reports_death`: also report its death to a member that is a
    /// tombstone.
    Ack { to: SocketAddr, asker: Asker, seq: SeqNo, reports_death: bool },
    /// Forward the ack of an indirect probe to its requester.
    RelayedAck { to: SocketAddr, seq: SeqNo },
    /// Tell a requester that the target did not answer.
    Nack { to: SocketAddr, seq: SeqNo },
    /// A gossip tick's datagram.
    Gossip { to: MemberId, load: Load },
    /// A rumour along links.
    Forward { rumor: Arc<Rumor>, to: LinkSet, off_tree: bool },
    /// A new rumour to a random member.
    Push { to: MemberId, rumor: Arc<Rumor> },
    /// A rumour to a member that asked for it.
    Supply { to: MemberId, rumor: Arc<Rumor>, off_tree: bool },
    /// A rumour to the plain members for which this node is a proxy, from index `next` on, but not back to its sender.
    Plain { rumor: Arc<Rumor>, except: Option<MemberId>, next: usize },
    /// Repeat messages to a plain member at a tick, from index `next` on.
    Repeat { to: MemberId, repeats: Arc<[Repeat]>, next: usize },
    /// Ask an unknown address for the name of its member.
    QueryName { to: SocketAddr },
    /// Control messages of the overlay.
    Control { to: SocketAddr },
    /// A message of the discovery of nearby members.
    Nearby { to: MemberId, message: Bytes },
    /// A message for one member.
    Direct { to: MemberId, message: Bytes },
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

/// Kind of news in a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Membership updates.
    Updates,
    /// Rumours.
    Rumors,
    /// Membership updates first, then rumours.
    Both,
}

/// Intents in order. Stream actions are always taken: each stream has few, and streams are
/// limited in number.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    intents: VecDeque<Intent>,
    datagrams: usize,
}

/// The outbox is full; this datagram is dropped.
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
