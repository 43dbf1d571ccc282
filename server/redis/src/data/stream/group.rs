//! Consumer groups, and the pending entries of each consumer.

use core::cmp::Ordering;

use bytes::Bytes;

use super::super::encoding::in_batches;
use super::super::text::Text;
use super::super::tree::{Item, Tree};
use super::change::{Delivery, StreamChange};
use super::id::Id;

#[derive(Clone, Debug, Default, PartialEq)]
pub(in super::super) struct Group {
    pub(in super::super) name: Text,
    /// Id of the last entry that was delivered to a consumer.
    pub(in super::super) last: Id,
    /// Number of entries that the group has read, if known.
    pub(in super::super) read: Option<u64>,
    /// Entries that were delivered and not acknowledged, by id.
    pub(in super::super) pending: Tree<PendingEntry>,
    pub(in super::super) consumers: Tree<Consumer>,
}

/// Entry that was delivered to a consumer and not acknowledged.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in super::super) struct PendingEntry {
    pub(in super::super) id: Id,
    pub(in super::super) consumer: Text,
    pub(in super::super) delivery: Delivery,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(in super::super) struct Consumer {
    pub(in super::super) name: Text,
    /// Time of the last command, in milliseconds since 1970.
    pub(in super::super) seen: u64,
    /// Time of the last command that got new pending entries, in milliseconds since 1970.
    pub(in super::super) active: Option<u64>,
    /// Ids of the pending entries.
    pub(in super::super) pending: Tree<Id>,
}

impl Item for Group {
    type Key = Text;

    fn key(&self) -> &Text {
        &self.name
    }

    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes() + self.pending.bytes() + self.consumers.bytes()
    }
}

impl Item for PendingEntry {
    type Key = Id;

    fn key(&self) -> &Id {
        &self.id
    }

    /// The consumer shares the bytes of the name, and counts them.
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl Item for Consumer {
    type Key = Text;

    fn key(&self) -> &Text {
        &self.name
    }

    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes() + self.pending.bytes()
    }
}

/// Compares the name of a group or a consumer with `name`, in the order in which groups and consumers are sorted.
pub(in super::super) fn by_name(name: &[u8]) -> impl Fn(&Text) -> Ordering + Copy {
    move |other| (**other).cmp(name)
}

/// Inserts or replaces a group or a consumer.
pub(in super::super) fn put<T: Item<Key = Text>>(all: &mut Tree<T>, item: T) {
    let name = item.key().clone();
    all.set_by(by_name(&name), item);
}

/// Index of the item with an id, or the index for inserting such an item.
pub(in super::super) fn position_of<T: Item<Key = Id>>(all: &Tree<T>, id: Id) -> usize {
    all.find(|other| other.cmp(&id)).unwrap_or_else(|index| index)
}

impl Group {
    pub(in super::super) fn new(name: &[u8]) -> Self {
        let (pending, consumers) = (Tree::default(), Tree::default());
        Self { name: Text::name(name), last: Id::default(), read: None, pending, consumers }
    }

    pub(in super::super) fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get_by(by_name(name))
    }

    pub(in super::super) fn pending(&self, id: Id) -> Option<&PendingEntry> {
        self.pending.get_by(|other| other.cmp(&id))
    }

    fn consumer_or_new(&self, name: &[u8]) -> Consumer {
        let new = || Consumer { name: Text::name(name), ..Consumer::default() };
        self.consumer(name).cloned().unwrap_or_else(new)
    }

    pub(in super::super) fn set_seen(&mut self, consumer: &[u8], seen: u64) {
        let consumer = Consumer { seen, ..self.consumer_or_new(consumer) };
        put(&mut self.consumers, consumer);
    }

    pub(in super::super) fn set_active(&mut self, consumer: &[u8]) {
        let consumer = self.consumer_or_new(consumer);
        put(&mut self.consumers, Consumer { active: Some(consumer.seen), ..consumer });
    }

    pub(in super::super) fn assign(&mut self, consumer: &[u8], entries: &[(Id, Delivery)]) {
        for (id, _) in entries {
            if self.pending(*id).is_some_and(|old| *old.consumer != *consumer) {
                self.acknowledge(&[*id]);
            }
        }
        let mut consumer = self.consumer_or_new(consumer);
        for (id, delivery) in entries {
            let pending =
                PendingEntry { id: *id, consumer: consumer.name.clone(), delivery: *delivery };
            self.pending.set_by(|other| other.cmp(id), pending);
            consumer.pending.set_by(|other| other.cmp(id), *id);
        }
        put(&mut self.consumers, consumer);
    }

    pub(in super::super) fn acknowledge(&mut self, entries: &[Id]) {
        for id in entries {
            let Some(pending) = self.pending.remove_by(|other| other.cmp(id)) else { continue };
            let mut consumer = self.consumer_or_new(&pending.consumer);
            consumer.pending.remove_by(|other| other.cmp(id));
            put(&mut self.consumers, consumer);
        }
    }

    pub(in super::super) fn remove_consumer(&mut self, consumer: &[u8]) {
        let Some(found) = self.consumer(consumer) else { return };
        self.acknowledge(&found.pending.iter().copied().collect::<Vec<_>>());
        self.consumers.remove_by(by_name(consumer));
    }

    /// Changes that create this group.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = StreamChange> + '_ {
        let group = Bytes::from(&self.name);
        let group_change =
            StreamChange::Group { group: group.clone(), last: self.last, read: self.read };
        let consumers = self.consumers.iter().flat_map(move |one| {
            let (group, consumer) = (group.clone(), Bytes::from(&one.name));
            let seen = |seen| StreamChange::Consumer {
                group: group.clone(),
                consumer: consumer.clone(),
                seen,
            };
            let active =
                one.active.map(|at| [seen(at), StreamChange::mark_active(&group, &consumer)]);
            let times = active.into_iter().flatten().chain([seen(one.seen)]);
            let pending =
                one.pending.iter().filter_map(|&id| Some((id, self.pending(id)?.delivery)));
            let give = move |entries| {
                let (group, consumer) = (group.clone(), consumer.clone());
                StreamChange::Give { group, consumer, entries }
            };
            times.chain(in_batches(pending, |_| size_of::<(Id, Delivery)>(), give))
        });
        [group_change].into_iter().chain(consumers)
    }
}
