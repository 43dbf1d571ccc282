//! Internal to Rumormill: messages of the crate `raft`. The published `raft-proto` generates the same types with a
//! protobuf compiler, and takes longer to build than Raft itself. A cell has an own encoding
//! (`server/cell/src/consensus/message.rs`), so this replacement needs only structs with accessors.

mod change;
pub mod eraftpb;

pub use self::change::{ConfChangeI, new_conf_change_single};

use self::eraftpb::ConfState;

/// The types that `raft` re-exports in its prelude.
pub mod prelude {
    pub use crate::eraftpb::{
        ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2,
        ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot, SnapshotMetadata,
    };
}

/// Returns whether both contain the same servers, in any order.
#[must_use]
pub fn conf_state_eq(one: &ConfState, other: &ConfState) -> bool {
    let sorted = |state: &ConfState| {
        let ConfState { voters, learners, voters_outgoing, learners_next, auto_leave } = state;
        let mut lists = [voters, learners, voters_outgoing, learners_next].map(Vec::clone);
        lists.iter_mut().for_each(|list| list.sort_unstable());
        (lists, *auto_leave)
    };
    sorted(one) == sorted(other)
}
