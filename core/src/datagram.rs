//! Purpose and content of the node's datagrams.

use smallvec::SmallVec;

use crate::broadcast::rumor::{RumorKey, ShortId};

/// Reason for which a datagram was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Cause {
    /// Our own probe.
    #[default]
    Probe,
    /// An indirect probe on behalf of another member.
    RelayedProbe,
    /// A request to probe for us.
    ProbeRequest,
    /// Answer to a probe.
    Ack,
    /// A relayed probe got no answer.
    Nack,
    /// The gossip tick.
    Tick,
    /// A rumour forwarded at once.
    Forward,
    /// A rumour sent to a member on request.
    Repair,
    /// Control messages of the overlay, without a rumour.
    Control,
    /// A message for the recipient alone.
    Direct,
}

/// Summary of a control message in a datagram, about a rumour or about the link in a broadcast tree; see
/// [`Control`](crate::wire::control::Control).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TreeControl {
    /// IHAVE: announces the rumour. An id that only confirms a receipt does not count.
    IHave(ShortId),
    /// GRAFT: asks for this rumour, and for all further ones of its tree.
    Graft(ShortId),
    /// GRAFT without the payload: asks for all further rumours of the tree.
    Swap(ShortId),
    /// PULL: asks for the payload.
    Pull(ShortId),
    /// IDONTWANT: declines the payload.
    IDontWant(ShortId),
    /// PRUNE: asks for ids alone in a tree from now on.
    Prune,
}

/// Content of a datagram, for traces and experiments.
#[derive(Clone, Debug, Default)]
pub struct Datagram {
    /// Reason for which the datagram was sent.
    pub cause: Cause,
    /// The rumours in the datagram with the number of copies of each, in order of appearance.
    rumors: SmallVec<[(ShortId, u32); 4]>,
    controls: SmallVec<[TreeControl; 4]>,
    pieces: u32,
}

impl Datagram {
    /// Number of pieces of the relay route in the datagram.
    #[must_use]
    pub const fn pieces(&self) -> u32 {
        self.pieces
    }

    /// The rumours in the datagram with the number of copies of each. Of a rumour in several pieces, the first counts.
    #[must_use]
    pub fn rumors(&self) -> &[(ShortId, u32)] {
        &self.rumors
    }

    /// The control messages in the datagram. Digests and their answers are left out, because all recent rumours are
    /// in them, for any member.
    #[must_use]
    pub fn said(&self) -> &[TreeControl] {
        &self.controls
    }

    pub(crate) fn begin(&mut self, cause: Cause) {
        self.cause = cause;
        self.rumors.clear();
        self.controls.clear();
        self.pieces = 0;
    }

    pub(crate) fn add_controls(&mut self, controls: impl IntoIterator<Item = TreeControl>) {
        self.controls.extend(controls);
    }

    /// Counts a piece, and a copy of the rumour that the piece begins.
    pub(crate) fn add_piece(&mut self, begins: Option<RumorKey>) {
        self.pieces += 1;
        begins.into_iter().for_each(|key| self.add_copy(key));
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
