//! Writes of commands at a server whose keys merge with keys of other servers. Each write keeps the original meaning:
//! an addition, for example, can be merged with additions at other servers.

use core::ops::Range;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::write::Change;

/// Write to a key, with the original meaning.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyWrite {
    /// Sets the key to the string in the dataset, as soon as all commands have run.
    Text,
    /// Like `Text`, for a HyperLogLog sketch, which is to be [merged](super::merge_sketches) with those of other servers.
    Sketch,
    /// Adds to the number that the key holds.
    Add(i64),
    /// Adds to the number in a field of a hash.
    AddToField(Bytes, i64),
    /// Adds to the score of a member of a sorted set.
    AddToScore(Bytes, f64),
    /// Removes the members of a sorted set that have these ranks.
    RemoveRanks(Range<usize>),
    /// Any other change. Elements that exist may be added again, since another server may delete them at the same time.
    Change(Change),
}

/// Writes of a command or a script, in order.
#[derive(Clone, Debug, Default)]
pub struct WriteSet {
    writes: Vec<(Bytes, KeyWrite)>,
    /// Keys whose last write is [`KeyWrite::Text`]: further changes to the string need no write.
    texts: BTreeSet<Bytes>,
}

impl WriteSet {
    /// The writes, each with the name of the key.
    #[must_use]
    pub fn writes(&self) -> &[(Bytes, KeyWrite)] {
        &self.writes
    }

    pub(super) fn push(&mut self, key: &Bytes, write: KeyWrite) {
        match &write {
            KeyWrite::Text if !self.texts.insert(key.clone()) => return,
            KeyWrite::Text => {}
            KeyWrite::Sketch if self.writes.last() == Some(&(key.clone(), KeyWrite::Sketch)) => {
                return;
            }
            KeyWrite::Sketch | KeyWrite::Add(_) | KeyWrite::Change(Change::Ends(_))
                if self.texts.contains(key) =>
            {
                return;
            }
            _ => drop(self.texts.remove(key)),
        }
        self.writes.push((key.clone(), write));
    }
}

impl From<Change> for KeyWrite {
    fn from(change: Change) -> Self {
        match change {
            Change::Put(_) | Change::Patch { .. } => Self::Text,
            other => Self::Change(other),
        }
    }
}

impl Change {
    /// Returns whether this changes elements of a hash, a set or a sorted set.
    pub(super) const fn is_about_elements(&self) -> bool {
        matches!(self, Self::Fields(_) | Self::Members(_) | Self::Scores(_) | Self::Without(_))
    }
}
