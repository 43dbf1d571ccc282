//! Complete broadcasts in the form in which they have arrived: singly, or packed into one *bundle*.
//!
//! The archive and the sequencer keep a bundle packed. A short broadcast then costs them no allocation and no entry of its own.

use alloc::sync::Arc;

use bytes::Bytes;

use super::rumor_cost;
use crate::broadcast::rumor::{Rumor, RumorId};
use crate::wire::bundle::BundleEntry;

/// One or more complete broadcasts with consecutive serials.
#[derive(Clone, Debug)]
pub(in crate::broadcast) struct Bundle {
    /// The first broadcast. If there are several, its payload is replaced by the [entries](BundleEntry) of all.
    pub(in crate::broadcast) head: Arc<Rumor>,
    pub(in crate::broadcast) count: u16,
}

impl From<Arc<Rumor>> for Bundle {
    fn from(head: Arc<Rumor>) -> Self {
        Self { head, count: 1 }
    }
}

impl Bundle {
    /// The memory that the bundle takes.
    pub(super) fn cost(&self) -> usize {
        rumor_cost(&self.head)
    }

    pub(super) fn id_of(&self, entry: &BundleEntry<'_>) -> RumorId {
        let mut id = self.head.id.clone();
        if let RumorId::Numbered { sequence, .. } = &mut id {
            *sequence += u64::from(entry.sequence_offset);
        }
        id
    }

    /// Iterates over the broadcasts after the first `skipped` ones. Their payloads do not keep the bundle in memory.
    pub(in crate::broadcast) fn unpack(&self, skipped: usize) -> impl Iterator<Item = Arc<Rumor>> {
        let single = (self.count == 1 && skipped == 0).then(|| Arc::clone(&self.head));
        let entries = BundleEntry::read_all(if self.count == 1 { &[] } else { &self.head.payload });
        single.into_iter().chain(entries.skip(skipped).map(|entry| {
            let id = self.id_of(&entry);
            let payload = Bytes::copy_from_slice(entry.payload);
            Arc::new(Rumor {
                topic: None,
                key: id.key(),
                id,
                channel: entry.channel,
                payload,
                ..*self.head
            })
        }))
    }
}
