//! Streams as values, and the effects of changes.
//!
//! | module | contents |
//! |---|---|
//! | `id` | ids of entries |
//! | `group` | consumer groups and their pending entries |
//! | `count` | number of entries that a group has read |
//! | `change` | changes to a stream, and the encoding of changes |

mod change;
mod count;
mod group;
mod id;

use bytes::Bytes;

use super::encoding::in_batches;
use super::text::Text;
use super::tree::{Item, Tree};
use crate::reply::Reply;
pub(super) use change::pack;
use change::unpack;
pub use change::{Delivery, StreamChange};
pub(super) use group::{Group, PendingEntry, position_of};
use group::{by_name, put};
pub use id::Id;
pub(super) use id::NewEntryId;

/// Stream. The key stays when no entries are left.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Stream {
    pub(super) entries: Tree<StreamEntry>,
    pub(super) groups: Tree<Group>,
    /// Id of the last entry that was added.
    pub(super) last: Id,
    /// Greatest id that was deleted other than by trimming.
    pub(super) deleted: Id,
    /// Number of entries that were ever added.
    pub(super) added: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct StreamEntry {
    pub(super) id: Id,
    /// Names and values of the fields in turn, as [`pack`] encodes them.
    pub(super) packed: Text,
}

impl Item for StreamEntry {
    type Key = Id;

    fn key(&self) -> &Id {
        &self.id
    }

    fn heap_bytes(&self) -> usize {
        self.packed.heap_bytes()
    }
}

impl StreamEntry {
    pub(super) fn words(&self) -> Vec<Bytes> {
        unpack((&self.packed).into())
    }

    pub(super) fn reply(&self) -> Reply {
        let words = self.words().into_iter().map(Reply::Bytes).collect();
        Reply::List(vec![id_reply(self.id), Reply::List(words)])
    }
}

pub(super) fn id_reply(id: Id) -> Reply {
    Reply::text(id.to_string())
}

impl Stream {
    /// Approximate size of all allocations of the stream in bytes, without `size_of::<Stream>()`.
    pub(super) fn heap_bytes(&self) -> usize {
        self.entries.bytes() + self.groups.bytes()
    }

    pub(super) fn entry(&self, id: Id) -> Option<&StreamEntry> {
        self.entries.get_by(|other| other.cmp(&id))
    }

    /// Id of the first entry; 0-0 if there is none.
    pub(super) fn first(&self) -> Id {
        self.entries.get(0).map_or_else(Id::default, |entry| entry.id)
    }

    /// Indices of the entries with ids from `first` to `last`, both included.
    pub(super) fn index_range(&self, first: Id, last: Id) -> core::ops::Range<usize> {
        let end =
            last.next().map_or_else(|| self.entries.len(), |next| position_of(&self.entries, next));
        position_of(&self.entries, first).min(end)..end
    }

    pub(super) fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get_by(by_name(name))
    }

    // ── Changes ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn change(&mut self, change: &StreamChange) {
        match change {
            StreamChange::Entries(entries) => entries.iter().for_each(|(id, packed)| {
                let entry = StreamEntry { id: *id, packed: packed[..].into() };
                self.entries.set_by(|other| other.cmp(id), entry);
                self.last = self.last.max(*id);
                self.added = self.added.saturating_add(1);
            }),
            StreamChange::Trim(count) => {
                let count = usize::try_from(*count).unwrap_or(usize::MAX).min(self.entries.len());
                self.entries.splice(0..count, core::iter::empty());
            }
            StreamChange::Without(entries) => {
                for id in entries {
                    if self.entries.remove_by(|other| other.cmp(id)).is_some() {
                        self.deleted = self.deleted.max(*id);
                    }
                }
            }
            StreamChange::State { last, deleted, added } => {
                (self.last, self.deleted, self.added) = (*last, *deleted, *added);
            }
            StreamChange::WithoutGroup(group) => {
                self.groups.remove_by(by_name(group));
            }
            StreamChange::Group { group, last, read } => {
                self.change_group(group, |group| (group.last, group.read) = (*last, *read));
            }
            StreamChange::Consumer { group, consumer, seen } => {
                self.change_group(group, |group| group.set_seen(consumer, *seen));
            }
            StreamChange::WithoutConsumer { group, consumer } => {
                self.change_group(group, |group| group.remove_consumer(consumer));
            }
            StreamChange::Give { group, consumer, .. } if change.marks_active() => {
                self.change_group(group, |group| group.set_active(consumer));
            }
            StreamChange::Give { group, consumer, entries } => {
                self.change_group(group, |group| group.assign(consumer, entries));
            }
            StreamChange::Done { group, entries } => {
                self.change_group(group, |group| group.acknowledge(entries));
            }
        }
    }

    fn change_group(&mut self, name: &[u8], change: impl FnOnce(&mut Group)) {
        let mut group = self.group(name).cloned().unwrap_or_else(|| Group::new(name));
        change(&mut group);
        put(&mut self.groups, group);
    }

    /// Changes that create this stream, each of limited length.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = StreamChange> + '_ {
        let entries = self.entries.iter().map(|entry| (entry.id, Bytes::from(&entry.packed)));
        let entries = in_batches(entries, |(_, packed)| packed.len(), StreamChange::Entries);
        let (last, deleted, added) = (self.last, self.deleted, self.added);
        let state = StreamChange::State { last, deleted, added };
        entries.chain([state]).chain(self.groups.iter().flat_map(Group::to_changes))
    }
}
