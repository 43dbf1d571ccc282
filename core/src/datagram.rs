//! A description of each datagram that the node sends, for traces and statistics: why it was sent and what it holds.
//!
//! A *rumour* is an application broadcast. In mode `matching`, rumours travel along trees of links (the *overlay*),
//! which members maintain with *control messages*. On the *relay route*, rumours travel in fragments called *pieces*.

use smallvec::SmallVec;

use crate::broadcast::rumor::{RumorKey, ShortId};

/// Reason for which a datagram was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Cause {
    /// Our own probe.
    #[default]
    Probe,
    /// An indirect probe on behalf of another member, or a ping that checks the source address or the loss of a member.
    RelayedProbe,
    /// A request that another member probe a target on our behalf.
    ProbeRequest,
    /// Answer to a probe.
    Ack,
    /// A report that the target of an indirect probe did not answer.
    Nack,
    /// Periodic gossip.
    Tick,
    /// A rumour forwarded at once.
    Forward,
    /// A rumour sent to a member on request.
    Repair,
    /// Control messages without a rumour: those of the overlay, and the announcement of this node's new address.
    Control,
    /// A direct message to a single member.
    Direct,
}

/// A summary of one [`Control`](crate::wire::control::Control) message in a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TreeControl {
    /// IHAVE: announces a rumour. An IHAVE that only confirms the receipt of a payload is not recorded.
    IHave(ShortId),
    /// GRAFT: requests this rumour and all later rumours of its tree.
    Graft(ShortId),
    /// GRAFT without a payload request: requests only the later rumours of the tree.
    Swap(ShortId),
    /// PULL: asks for the payload.
    Pull(ShortId),
    /// IDONTWANT: declines the payload.
    IDontWant(ShortId),
    /// PRUNE: asks the recipient to send only ids, and no payloads, for a tree from now on.
    Prune,
}

/// Content of a datagram, for traces and experiments.
#[derive(Clone, Debug, Default)]
pub struct Datagram {
    /// Reason for which the datagram was sent.
    pub cause: Cause,
    /// The rumours in the datagram with the number of copies of each, in order of appearance.
    rumors: SmallVec<(ShortId, u32), 4>,
    controls: SmallVec<TreeControl, 4>,
    pieces: u32,
    pub(crate) bundled: u32,
    pub(crate) is_retransmission: bool,
}

impl Datagram {
    /// Number of pieces of the relay route in the datagram. A piece that spans several datagrams counts in each of them.
    #[must_use]
    pub const fn pieces(&self) -> u32 {
        self.pieces
    }

    /// Number of rumours that share the datagram's pieces, without the first rumour of each piece.
    #[must_use]
    pub const fn bundled(&self) -> u32 {
        self.bundled
    }

    /// Returns whether the datagram repeats a payload that was probably lost on its way to the same member.
    ///
    /// A runtime that passes datagrams to the system in batches can tell from this whether such batches arrive.
    #[must_use]
    pub const fn is_retransmission(&self) -> bool {
        self.is_retransmission
    }

    /// Returns the rumours in the datagram, each with its number of copies. A rumour that is split into pieces counts
    /// only in the datagram with its first piece.
    #[must_use]
    pub fn rumors(&self) -> &[(ShortId, u32)] {
        &self.rumors
    }

    /// Returns the control messages in the datagram. Digests and their answers are omitted, because they list all
    /// recent rumours regardless of the recipient.
    #[must_use]
    pub fn said(&self) -> &[TreeControl] {
        &self.controls
    }

    pub(crate) fn begin(&mut self, cause: Cause) {
        self.cause = cause;
        self.rumors.clear();
        self.controls.clear();
        self.pieces = 0;
        self.bundled = 0;
        self.is_retransmission = false;
    }

    pub(crate) fn add_controls(&mut self, controls: impl IntoIterator<Item = TreeControl>) {
        self.controls.extend(controls);
    }

    /// Counts a piece, and a copy of each rumour that begins in that piece.
    pub(crate) fn add_piece(&mut self, begun: &[RumorKey]) {
        self.pieces += 1;
        // The rumours of one piece differ from each other, so a full bundle needs no search.
        if self.rumors.is_empty() {
            self.rumors.extend(begun.iter().map(|key| (key.short(), 1)));
        } else {
            begun.iter().for_each(|&key| self.add_copy(key));
        }
    }

    pub(crate) fn add_copy(&mut self, key: RumorKey) {
        let id = key.short();
        match self.rumors.iter_mut().find(|(other, _)| *other == id) {
            Some((_, copies)) => *copies += 1,
            None => self.rumors.push((id, 1)),
        }
    }

    pub(crate) fn copies(&self) -> u64 {
        self.rumors.iter().map(|&(_, copies)| u64::from(copies)).sum()
    }
}
