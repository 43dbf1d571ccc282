//! Packs the queued control messages of the broadcast trees (such as PRUNE, GRAFT and IHAVE) into a datagram.
//!
//! Each message has a header and a list of *entries*, usually one entry per rumour. A list that does not fit is
//! continued in the next datagram. Digests, which list recent rumours for comparison, are not split.

use alloc::vec::Vec;

use super::{Announcement, Digest, Pending, Purpose};
use crate::broadcast::rumor::ShortId;
use crate::datagram::{Datagram, TreeControl};
use crate::time::Instant;
use crate::wire::Sink;
use crate::wire::control::{Announced, Branch, Control, Entries, Entry};
use crate::wire::envelope::Envelope;
use crate::wire::message::MessageType;
use crate::wire::packet::{PART_OVERHEAD, PacketWriter};

impl Pending {
    /// Writes as many entries as fit, and keeps the rest. Prunes, grafts and pulls come first, because a member is
    /// waiting for their effect.
    pub(crate) fn write(
        &mut self,
        writer: &mut PacketWriter<'_>,
        now: Instant,
        datagram: &mut Datagram,
    ) {
        let branch = |&(tree, id): &(u8, ShortId)| Branch { tree, id: id.0 };
        let id = |id: &ShortId| id.0;
        let done =
            put(writer, &Control::Prune { trees: Entries::none() }, &self.prunes, |&tree| tree);
        datagram.add_controls(self.prunes.drain(..done).map(|_| TreeControl::Prune));
        let graft = |send| Control::Graft { send, entries: Entries::none() };
        let done = put(writer, &graft(true), &self.grafts, branch);
        datagram.add_controls(self.grafts.drain(..done).map(|(_, id)| TreeControl::Graft(id)));
        let done = put(writer, &graft(false), &self.swaps, branch);
        datagram.add_controls(self.swaps.drain(..done).map(|(_, id)| TreeControl::Swap(id)));
        let done = put(writer, &Control::IDontWant { ids: Entries::none() }, &self.unwanted, id);
        datagram.add_controls(self.unwanted.drain(..done).map(TreeControl::IDontWant));
        let pull = |later| Control::Pull { later, ids: Entries::none() };
        let done = put(writer, &pull(false), &self.pulls, id);
        datagram.add_controls(self.pulls.drain(..done).map(TreeControl::Pull));
        // The recipient draws conclusions from the ids that a digest or its answer omits. These messages are therefore
        // never split, and are sent even if they are empty.
        if let Some(ids) = self.lacking.take_if(|ids| has_room::<u64>(writer, ids.len())) {
            put_even_if_empty(writer, &pull(true), &ids, id);
        }
        let fits = |digest: &mut Digest| has_room::<Branch>(writer, digest.entries.len());
        if let Some(digest) = self.digest.take_if(fits) {
            digest.write(writer);
        }
        put_announced(writer, &mut self.announced, now, datagram);
    }
}

impl Digest {
    /// Number of entries for which a datagram has room.
    pub(crate) fn room(writer: &PacketWriter<'_>) -> usize {
        room_for::<Branch>(writer)
    }

    pub(crate) fn write(&self, writer: &mut PacketWriter<'_>) {
        let Self { answer, whole, .. } = *self;
        let digest = Control::Digest { answer, whole, entries: Entries::none() };
        let branch = |&(tree, id): &(u8, ShortId)| Branch { tree, id: id.0 };
        put_even_if_empty(writer, &digest, &self.entries, branch);
    }
}

fn put_announced(
    writer: &mut PacketWriter<'_>,
    announced: &mut Vec<Announcement>,
    now: Instant,
    datagram: &mut Datagram,
) {
    for purpose in [Purpose::Ask, Purpose::Fetch, Purpose::Pass, Purpose::Lazy] {
        let is_of = |waiting: &Announcement| match waiting.purpose {
            Purpose::Confirm | Purpose::Alarm => purpose == Purpose::Lazy,
            Purpose::AskBatched => purpose == Purpose::Ask,
            other => other == purpose,
        };
        let of_kind: Vec<Announcement> = announced.iter().filter(|w| is_of(w)).copied().collect();
        let control = Control::IHave {
            answer: purpose == Purpose::Ask,
            fetch: purpose == Purpose::Fetch,
            passed: purpose == Purpose::Pass,
            entries: Entries::none(),
        };
        let done = put(writer, &control, &of_kind, |waiting| Announced {
            id: waiting.id.0,
            tree: waiting.tree,
            hold_ms: u8::try_from(now.saturating_since(waiting.since).as_millis())
                .unwrap_or(u8::MAX),
        });
        let told = of_kind[..done].iter().filter(|waiting| waiting.purpose != Purpose::Confirm);
        datagram.add_controls(told.map(|waiting| TreeControl::IHave(waiting.id)));
        let mut left = done;
        announced.retain(|waiting| {
            let is_done = left > 0 && is_of(waiting);
            left -= usize::from(is_done);
            !is_done
        });
    }
}

/// Writes one message with as many of `items` as fit. Returns the number of items written.
fn put<T, E: Entry>(
    writer: &mut PacketWriter<'_>,
    control: &Control<'_>,
    items: &[T],
    entry: impl Fn(&T) -> E,
) -> usize {
    if items.is_empty() { 0 } else { put_even_if_empty(writer, control, items, entry) }
}

/// Overhead of a control message besides its entries, in bytes.
const OVERHEAD: usize = PART_OVERHEAD + 1 + Envelope::CONTROL_OVERHEAD;

/// Number of entries for which a datagram has room.
fn room_for<E: Entry>(writer: &PacketWriter<'_>) -> usize {
    writer.budget().saturating_sub(OVERHEAD) / E::LEN
}

/// Returns whether a message with this many entries should be written now. That is so if it fits, or if the datagram is
/// empty, because the next datagram would have no more room.
fn has_room<E: Entry>(writer: &PacketWriter<'_>, entries: usize) -> bool {
    writer.parts() == 0 || OVERHEAD + entries * E::LEN <= writer.budget()
}

fn put_even_if_empty<T, E: Entry>(
    writer: &mut PacketWriter<'_>,
    control: &Control<'_>,
    items: &[T],
    entry: impl Fn(&T) -> E,
) -> usize {
    let count = items.len().min(room_for::<E>(writer));
    if count == 0 && !items.is_empty() {
        return 0;
    }
    let written = writer.part(|out| {
        out.put(&[MessageType::USER.0])?;
        Envelope::encode_control(control, items[..count].iter().map(&entry), out)
    });
    if written.is_ok() { count } else { 0 }
}
