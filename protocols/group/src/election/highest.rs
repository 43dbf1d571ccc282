//! The member with the highest name leads. No message is needed.

use rumormill::Instant;
use rumormill::codec::{Malformed, Reader};

use super::contest::{ElectionProtocol, GroupView};
use crate::machine::Peer;

#[derive(Debug, Default)]
pub(super) struct Highest {
    /// Whether this member has withdrawn from the election, and only observes it.
    is_retired: bool,
}

impl ElectionProtocol for Highest {
    fn retire(&mut self, _: Instant) {
        self.is_retired = true;
    }

    fn on_message(
        &mut self,
        _: Instant,
        _: &GroupView,
        _: &Peer,
        _: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        // A member that has retired from another algorithm gets its messages until the others have heard of that.
        if self.is_retired { Ok(()) } else { Err(Malformed("message: this algorithm has none")) }
    }

    fn leader(&self, _: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        let leader = if self.is_retired { view.others().max()? } else { view.highest() };
        Some((leader.clone(), None))
    }
}
