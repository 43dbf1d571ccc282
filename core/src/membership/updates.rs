//! The queue of alive, suspect and dead messages (*updates*) that wait to be gossiped.
//!
//! The queue holds at most one update per member. When thousands of members change at once, gossip cannot keep up. If
//! all live members can repair their tables by exchanging differences over streams, the node therefore *sheds* (drops)
//! the surplus updates, and relies on those exchanges.

use alloc::vec::Vec;

use super::Membership;
use super::anti_entropy::BULK_MIN;
use super::gossip_targets::gossip_targets;
use super::member::MemberId;
use super::table::{Record, Table};
use crate::context::Context;
use crate::identity::NodeName;
use crate::outbox::{Intent, Load};
use crate::transmit_queue::{Account, TransmitQueue, offer};
use crate::wire::message::{Accusation, Alive, MessageType};
use crate::wire::msgpack::Blob;
use crate::wire::packet::{PART_OVERHEAD, PacketWriter};
use crate::wire::{Full, Sink, encoded_len};

/// Maximum total size of the queued updates, in bytes.
///
/// One update has at most about 900 bytes. The limit leaves room for over a hundred thousand updates of typical size.
const UPDATES_BYTES_MAX: usize = 16 << 20;

/// Maximum number of queued updates while shedding is allowed.
///
/// An update further back would wait for seconds. After a mass start, a longer queue would fill all datagrams for
/// minutes.
const BACKLOG_MAX: usize = 64;

/// A queued membership message. The member's fields are read at send time. They cannot be stale, because a newer
/// update replaces the queued message.
#[derive(Debug)]
pub(crate) enum Update {
    Alive(MemberId),
    Suspect { member: MemberId, from: NodeName },
    Dead { member: MemberId, from: NodeName },
}

impl Update {
    const fn member(&self) -> MemberId {
        match self {
            Self::Alive(member) | Self::Suspect { member, .. } | Self::Dead { member, .. } => {
                *member
            }
        }
    }

    /// Writes the message; [`Full`] if it does not fit, or if the member was reaped. Nothing is written for a
    /// reaped member.
    pub(crate) fn encode<S: Sink + ?Sized>(&self, table: &Table, sink: &mut S) -> Result<(), Full> {
        let Some(record) = table.get(self.member()) else { return Err(Full) };
        match self {
            Self::Alive(_) => alive_of(record).encode(sink),
            Self::Suspect { from, .. } => {
                accusation_of(record, from).encode(MessageType::SUSPECT, sink)
            }
            Self::Dead { from, .. } => accusation_of(record, from).encode(MessageType::DEAD, sink),
        }
    }
}

/// Alive message of a member, as last received.
pub(crate) fn alive_of(record: &Record) -> Alive<'_> {
    Alive {
        incarnation: record.incarnation,
        node: record.name.as_bytes().into(),
        addr: record.addr.ip_bytes().into(),
        port: record.addr.port,
        meta: Blob::nil_if_empty(record.meta()),
        vsn: record.versions.as_bytes()[..].into(),
    }
}

pub(crate) fn accusation_of<'a>(record: &'a Record, from: &'a NodeName) -> Accusation<'a> {
    Accusation {
        incarnation: record.incarnation,
        node: record.name.as_bytes().into(),
        from: from.as_bytes().into(),
    }
}

/// Membership updates that wait for gossip.
#[derive(Debug)]
pub(crate) struct Updates {
    /// The newest statement about each member, as long as it has to be sent.
    pub(crate) queue: TransmitQueue<Update>,
    /// Present while a peer's list is being merged.
    batch: Option<Batch>,
}

/// Changes by the list that is being merged.
#[derive(Debug, Default)]
struct Batch {
    changes: usize,
    /// Updates that are held back until the merge ends. They are shed if the list causes [`BULK_MIN`] changes or more.
    held: Vec<Update>,
}

impl Updates {
    pub(crate) fn new() -> Self {
        Self { queue: TransmitQueue::new(UPDATES_BYTES_MAX), batch: None }
    }

    /// Queues a statement, replacing any older statement about the member.
    pub(crate) fn add(&mut self, cx: &mut Context, table: &Table, update: Update) {
        let len = encoded_len(|sink| update.encode(table, sink));
        let key = update.member().as_u64();
        cx.stats.updates_dropped += self.queue.insert(Some(key), len, update, 0) as u64;
    }

    /// Queues a statement of this node before all other news.
    pub(super) fn add_urgent(&mut self, cx: &mut Context, table: &Table, update: Update) {
        let len = encoded_len(|sink| update.encode(table, sink));
        let key = update.member().as_u64();
        cx.stats.updates_dropped += self.queue.insert_urgent(key, len, update) as u64;
    }

    pub(crate) fn has(&self, member: MemberId) -> bool {
        self.queue.contains(member.as_u64())
    }

    pub(crate) fn remove(&mut self, member: MemberId) {
        self.queue.remove(member.as_u64());
    }
}

impl Membership {
    /// Queues an update for gossip. Updates are shed only if every live member can exchange differences.
    pub(super) fn queue_update(&mut self, cx: &mut Context, update: Update) {
        let may_shed = self.table.summary().gossip_only == 0 && cx.params.exchanges_differences();
        let Self { updates, table, .. } = self;
        if may_shed && update.member() == self.me.id {
            // Never shed or delay our own updates, because only this node can refute a suspicion of itself.
            return updates.add_urgent(cx, table, update);
        }
        if let Some(batch) = &mut updates.batch {
            batch.changes += 1;
            batch.held.retain(|held| held.member() != update.member());
            if may_shed {
                // Remove the member's queued update. Its fields are read at send time, so it would mix old and new.
                updates.queue.remove(update.member().as_u64());
                batch.held.push(update);
                if batch.changes >= BULK_MIN {
                    cx.stats.updates_shed += batch.held.len() as u64;
                    batch.held.clear();
                }
                return;
            }
        }
        updates.add(cx, table, update);
        if may_shed {
            cx.stats.updates_shed += updates.queue.truncate(BACKLOG_MAX) as u64;
        }
    }

    /// Starts to hold back the updates that a peer's list causes, until [`end_batch`](Self::end_batch).
    pub(super) fn begin_batch(&mut self) {
        self.updates.batch = Some(Batch::default());
    }

    /// Ends the merge of a member list. Queues the held updates, and starts fast exchanges if there were many changes.
    pub(super) fn end_batch(&mut self, cx: &mut Context) {
        let Batch { changes, held } = self.updates.batch.take().unwrap_or_default();
        for update in held {
            // The member may be gone: its tombstone can be evicted to make room for a later record of the same list.
            if self.table.get(update.member()).is_some() {
                self.queue_update(cx, update);
            }
        }
        self.anti_entropy.on_merged(cx.now, changes, cx.params.usual_probe_interval());
    }

    /// Writes waiting updates into at most `budget` bytes of a datagram.
    pub(crate) fn write_updates(
        &mut self,
        cx: &Context,
        writer: &mut PacketWriter<'_>,
        budget: usize,
        account: Account,
    ) {
        let (table, limit) = (&self.table, self.update_limit(cx));
        self.updates.queue.collect(budget, PART_OVERHEAD, limit, account, |update| {
            offer(writer.part(|out| update.encode(table, out)).is_ok(), writer)
        });
    }

    /// Number of updates that wait to be sent.
    pub(crate) fn updates_waiting(&self) -> usize {
        self.updates.queue.len()
    }

    /// Sends a gossip tick's datagrams to random members.
    pub(crate) fn gossip(&self, cx: &mut Context, load: Load) {
        for to in gossip_targets(self.table.order(), &self.table, self.me.id, cx) {
            cx.intend(Intent::Gossip { to, load });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_beyond_the_limit_are_dropped_and_counted() {
        let ((table, _), mut cx) = (Table::sample(4), Context::sample());
        let [a, b, c, d] =
            [b"0", b"1", b"2", b"3"].map(|name| Update::Alive(table.find(name).unwrap()));
        let len = encoded_len(|sink| d.encode(&table, sink));
        let mut updates = Updates { queue: TransmitQueue::new(len * 5 / 2), batch: None };
        [a, b, c].into_iter().for_each(|update| updates.add(&mut cx, &table, update));
        assert_eq!(cx.stats.updates_dropped, 1);
        updates.add_urgent(&mut cx, &table, d);
        assert_eq!(cx.stats.updates_dropped, 2);
    }
}
