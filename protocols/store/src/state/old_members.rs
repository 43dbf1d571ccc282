//! The members that ran release 0.1.6 when this store last saw them. The store strips no value while it knows one.
//!
//! That release does not apply the expiry of a stripped value to the bytes that it holds. An absent member may return at
//! any moment of the tombstone time, so the list is kept for that long, and is saved with the version vector.

use crate::digest::hash_bytes;
use crate::origin_id::OriginId;
use crate::vector::VersionVector;

/// Maximum number of members in the list. A single one is enough to keep the values.
const MEMBERS_MAX: usize = 256;
/// The upper half of every id in the list, which tells its entries from the other saved figures.
const ID_PREFIX: u64 = u32::from_be_bytes(*b"old!") as u64;

/// For the id of each member's name, the running time in milliseconds at which the member was last seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldMembers(VersionVector);

fn id_of(name: &[u8]) -> OriginId {
    OriginId(ID_PREFIX << 32 | hash_bytes(name) >> 32)
}

impl OldMembers {
    pub(crate) fn restore(saved: &VersionVector) -> Self {
        Self(saved.iter().filter(|(id, _)| id.0 >> 32 == ID_PREFIX).collect())
    }

    pub(crate) fn save(&self) -> impl Iterator<Item = (OriginId, u64)> {
        self.0.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn on_status(&mut self, name: &[u8], is_old: bool, running_ms: u64) {
        if !is_old {
            self.0.set(id_of(name), 0);
        } else if self.0.len() < MEMBERS_MAX {
            self.0.set(id_of(name), running_ms.max(1));
        }
    }

    /// Notes the members that are present, and forgets those that have been absent for `kept_ms`.
    pub(crate) fn refresh<'a>(
        &mut self,
        present: impl Iterator<Item = &'a [u8]>,
        running_ms: u64,
        kept_ms: u64,
    ) {
        if self.is_empty() {
            return;
        }
        for id in present.map(id_of) {
            if self.0.get(id) > 0 {
                self.0.raise(id, running_ms);
            }
        }
        self.0.retain(|_, seen_ms| running_ms.saturating_sub(seen_ms) <= kept_ms);
    }
}
