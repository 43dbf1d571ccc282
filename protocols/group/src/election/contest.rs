//! The trait that every election algorithm implements, and the view of the group that the algorithms share.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader};
use rumormill::{BootEpoch, Instant, NodeName};

use crate::machine::Peer;
use crate::votes::Position;

/// Members of the group as seen by this member.
#[derive(Debug)]
pub(super) struct GroupView {
    pub(super) own: Peer,
    /// The live members, including this member.
    pub(super) live: BTreeSet<Peer>,
    /// Dead members that may come back. While a member's state changes, it is briefly in both `live` and `dead`.
    pub(super) dead: BTreeSet<NodeName>,
    /// Expected number of members; 0 if unknown.
    pub(super) expected: usize,
    /// Number of changes of `live`.
    pub(super) number: u64,
}

impl GroupView {
    /// Returns the size of a majority. Dead members count, because they may be alive on the other side of a partition.
    pub(super) fn quorum(&self) -> usize {
        let dead = self.dead.iter().filter(|name| self.live_peer(name).is_none()).count();
        self.expected.max(self.live.len() + dead) / 2 + 1
    }

    /// Returns whether this member may report a leader that no majority has voted for. If the group's size is known,
    /// that requires a majority of the members to be live.
    pub(super) fn may_follow(&self) -> bool {
        self.expected == 0 || self.live.len() >= self.quorum()
    }

    pub(super) fn highest(&self) -> &Peer {
        self.live.last().unwrap_or(&self.own)
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Peer> {
        self.live.iter().filter(|&peer| *peer != self.own)
    }

    /// Returns the current boot of a live member.
    pub(super) fn live_peer(&self, name: &NodeName) -> Option<&Peer> {
        let first = Peer { name: name.clone(), epoch: BootEpoch(0) };
        self.live.range(first..).next().filter(|peer| peer.name == *name)
    }
}

/// An election algorithm. It receives messages only from live members, and must tolerate loss, duplication and delay.
pub(super) trait ElectionProtocol: fmt::Debug + Send {
    /// Distrusts the stored ballot, if the algorithm has ballots. Call this method before any other.
    fn begin_recovery(&mut self, now: Instant) {
        let _ = now;
    }

    /// Returns whether a recovery is under way, and lacks the answer of this voter.
    fn lacks_answer(&self, voter: &NodeName) -> bool {
        let _ = voter;
        false
    }

    /// Makes way for another leader, if the algorithm can do that. The view has another live member.
    fn retire(&mut self, now: Instant) {
        let _ = now;
    }

    /// Handles a change of the view. `joined` lists the new members. Other members may have left.
    fn on_view(&mut self, now: Instant, view: &GroupView, joined: &[Peer]) {
        let _ = (now, view, joined);
    }

    /// Handles a message of another member.
    ///
    /// # Errors
    ///
    /// Returns [`Malformed`] if the message is invalid. The state is unchanged then.
    fn on_message(
        &mut self,
        now: Instant,
        view: &GroupView,
        from: &Peer,
        body: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let _ = (now, view, from, body);
        Err(Malformed("message: this algorithm has none"))
    }

    /// Runs the due timers.
    fn on_tick(&mut self, now: Instant, view: &GroupView) {
        let _ = (now, view);
    }

    /// Time of the next call of [`on_tick`](Self::on_tick). The leader may change then, too.
    fn wake_at(&self, now: Instant) -> Option<Instant> {
        let _ = now;
        None
    }

    /// Returns the leader, with the epoch if a majority has agreed.
    fn leader(&self, now: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)>;

    /// Returns the latest known epoch, if the algorithm has epochs.
    #[cfg(feature = "tracing")]
    fn epoch(&self) -> Option<u64> {
        None
    }

    /// Takes the next message to another member.
    fn next_message(&mut self, view: &GroupView) -> Option<(Peer, Vec<u8>)> {
        let _ = view;
        None
    }

    /// Returns the state that must be persisted before the next message is sent, if that state has changed.
    fn unsaved(&mut self) -> Option<Bytes> {
        None
    }

    /// Sets the position of this member's latest change. Voters reject candidates whose position is behind their own.
    fn set_position(&mut self, position: Position) {
        let _ = position;
    }

    /// Sets the Unix time at `now`, if the algorithm has epochs.
    fn set_unix_time(&mut self, now: Instant, unix_time: Duration) {
        let _ = (now, unix_time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_has_just_died_counts_once_for_the_quorum() {
        let peer = |name: &str| Peer { name: NodeName::new(name).unwrap(), epoch: BootEpoch(1) };
        let (live, dead) = (["a", "b", "c"].map(peer).into(), [peer("c").name].into());
        let mut view = GroupView { own: peer("a"), live, dead, expected: 0, number: 0 };
        assert_eq!(view.quorum(), 2);
        view.live.remove(&peer("b"));
        view.live.remove(&peer("c"));
        assert_eq!(view.quorum(), 2, "a dead member still counts");
    }
}
