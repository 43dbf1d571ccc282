//! The record of a write that a full store has refused.

use crate::origin::Dot;

/// Write of another node for which there was no room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusedWrite {
    pub(crate) dot: Dot,
    /// Time of the refusal, on the steady clock.
    pub(crate) at: u64,
}
