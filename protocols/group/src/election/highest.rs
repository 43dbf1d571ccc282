//! The member with the highest name leads. No message is needed.

use rumormill::Instant;

use super::contest::{ElectionProtocol, GroupView};
use crate::machine::Peer;

#[derive(Debug)]
pub(super) struct Highest;

impl ElectionProtocol for Highest {
    fn leader(&self, _: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        Some((view.highest().clone(), None))
    }
}
