//! What a member's application knows, and what must hold for it.

use std::collections::BTreeSet;

use rumormill::codec::{Reader, Write as _};
use rumormill_group::multicast::Order;

/// A message: its id, and what its sender had delivered when sending it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Message {
    pub(crate) id: Id,
    pub(crate) after: Vec<Id>,
}

/// Process, boot and number from 0 on.
pub(crate) type Id = (usize, u32, u64);

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, self.id);
        put_all(&mut out, self.after.iter().copied());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let mut reader = Reader::new(bytes);
        Self { id: read(&mut reader), after: read_all(&mut reader) }
    }
}

fn put(out: &mut Vec<u8>, (process, boot, number): Id) {
    out.put_u64(process as u64);
    out.put_u64(boot.into());
    out.put_u64(number);
}

fn read(reader: &mut Reader<'_>) -> Id {
    let mut number = || reader.u64("id").unwrap();
    (number() as usize, number() as u32, number())
}

fn put_all(out: &mut Vec<u8>, ids: impl ExactSizeIterator<Item = Id>) {
    out.put_count(ids.len());
    ids.for_each(|id| put(out, id));
}

fn read_all(reader: &mut Reader<'_>) -> Vec<Id> {
    let count = reader.count(usize::MAX, "ids").unwrap();
    (0..count).map(|_| read(reader)).collect()
}

/// The application of a member, from one start to the next.
#[derive(Debug, Default)]
pub(crate) struct Application {
    pub(crate) known: BTreeSet<Id>,
    /// What came with states and not as messages.
    covered: BTreeSet<Id>,
    /// All in the order in which it came, where there is one for all.
    pub(crate) log: Vec<Id>,
    pub(crate) states: usize,
}

impl Application {
    /// The newest known message of each boot.
    pub(crate) fn newest(&self) -> Vec<Id> {
        let is_newest = |&&(process, boot, number): &&Id| {
            self.known
                .range((process, boot, number + 1)..)
                .next()
                .is_none_or(|next| (next.0, next.1) != (process, boot))
        };
        self.known.iter().filter(is_newest).copied().collect()
    }

    /// Takes a message, which must come once and in its order.
    pub(crate) fn deliver(&mut self, order: Order, message: &Message) {
        let id = message.id;
        let is_news = self.known.insert(id) || (order == Order::None && self.covered.remove(&id));
        assert!(is_news, "{id:?} came twice");
        self.log.push(id);
        if order != Order::None && id.2 > 0 {
            assert!(
                self.known.contains(&(id.0, id.1, id.2 - 1)),
                "{id:?} came before its predecessor"
            );
        }
        if matches!(order, Order::Causal | Order::Total(_)) {
            let missing = message.after.iter().find(|before| !self.known.contains(before));
            assert_eq!(missing, None, "{id:?} came before what its sender knew");
        }
    }

    pub(crate) fn save(&self, order: Order) -> Vec<u8> {
        let mut out = Vec::new();
        let known = self.known.iter().copied().collect::<Vec<_>>();
        let ids = if matches!(order, Order::Total(_)) { &self.log } else { &known };
        put_all(&mut out, ids.iter().copied());
        out
    }

    pub(crate) fn merge(&mut self, order: Order, state: &[u8]) {
        self.states += 1;
        let ids = read_all(&mut Reader::new(state));
        if matches!(order, Order::Total(_)) {
            assert!(ids.starts_with(&self.log), "another order, or an older state");
            self.log.clone_from(&ids);
        }
        for id in ids {
            if self.known.insert(id) {
                self.covered.insert(id);
            }
        }
    }
}
