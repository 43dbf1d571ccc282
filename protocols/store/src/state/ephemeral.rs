//! The index of ephemeral keys by writer, and the writers that are absent.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::RowId;
use crate::origin::{OriginIndex, Origins};

/// Ephemeral keys, and absent writers.
#[derive(Clone, Debug, Default)]
pub(crate) struct EphemeralKeys {
    keys: BTreeSet<(OriginIndex, RowId)>,
    /// Absent writers, and the time since which each is absent, on the steady clock.
    pub(crate) away: BTreeMap<OriginIndex, u64>,
    /// Time after which the keys of an absent writer are deleted, in milliseconds. `None` selects the default.
    pub(crate) timeout_ms: Option<u64>,
    /// Current generation of each member that has announced one. A generation identifies one incarnation of a node.
    pub(crate) generations: BTreeMap<Box<[u8]>, u64>,
    /// Writers that the last check for absent writers included.
    pub(crate) checked: BTreeSet<OriginIndex>,
    /// True if the keys of a writer may be visible although the writer is absent, or the reverse.
    pub(crate) is_check_due: bool,
}

impl EphemeralKeys {
    pub(crate) fn add(&mut self, writer: OriginIndex, row: RowId) {
        self.keys.insert((writer, row));
        self.is_check_due |= !self.checked.contains(&writer);
    }

    pub(crate) fn remove(&mut self, writer: OriginIndex, row: RowId) {
        self.keys.remove(&(writer, row));
    }

    pub(crate) fn is_away(&self, writer: OriginIndex) -> bool {
        self.away.contains_key(&writer)
    }

    pub(crate) fn of(&self, writer: OriginIndex) -> Vec<RowId> {
        let keys = self.keys.range((writer, RowId(0))..=(writer, RowId(u32::MAX)));
        keys.map(|&(_, row)| row).collect()
    }

    pub(crate) fn writers(&self) -> BTreeSet<OriginIndex> {
        let first_from = |writer| Some(self.keys.range((writer, RowId(0))..).next()?.0);
        let next = |writer: &OriginIndex| first_from(OriginIndex(writer.0 + 1));
        core::iter::successors(first_from(Origins::OWN), next).collect()
    }
}
