//! Tracks the origins of writes, and which writes have arrived from each origin.
//!
//! An *origin* is one incarnation of a node that writes. Each origin numbers its writes from 1, so an origin and a
//! sequence number identify a write in the whole cluster.
//!
//! Periodic work visits only the *active* origins. A retired origin keeps its state while an item refers to it. After
//! that, only its entry in the ledger remains, from which the state is rebuilt if a message mentions the origin.

use core::cmp::Ordering;
use core::hash::Hasher as _;
use std::collections::{BTreeMap, BTreeSet};

use siphasher::sip::SipHasher13;

use crate::hlc::Hlc;
use crate::ledger::Ledger;
use crate::log::DotLog;
pub use crate::origin_id::OriginId;
use crate::out_of_order::OutOfOrderSum;
use crate::received::ReceivedWrites;
use crate::recency::Recency;
use crate::vector::VersionVector;

/// One incarnation of a node that writes.
///
/// A node takes a new generation whenever it may have lost some of its writes, so that it never reuses a sequence
/// number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// Name of the node.
    pub name: Box<[u8]>,
    /// Start of the incarnation, in milliseconds since the Unix epoch. 0 for programs that do not number their writes:
    /// see [`plain`](crate::plain).
    pub generation: u64,
}

impl Origin {
    /// Short form of the origin, for version vectors.
    #[must_use]
    pub fn id(&self) -> OriginId {
        // The hash has no secret key, since all nodes must get the same id.
        let mut hash = SipHasher13::new();
        hash.write(&self.generation.to_be_bytes());
        hash.write(&self.name);
        OriginId(hash.finish())
    }
}

/// Index of an origin in [`Origins`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OriginIndex(pub(crate) u32);

/// Identifier of a write, as in dotted version vectors: its origin and its sequence number.
///
/// Numbers start at 1. The number 0 marks a write from a program that does not number its writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Dot {
    pub(crate) writer: OriginIndex,
    pub(crate) number: u64,
}

/// Time and writer of a write: a total order in which later writes are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) at: Hlc,
    pub(crate) writer: OriginIndex,
}

/// State of replication from one origin.
#[derive(Clone, Debug)]
pub(crate) struct OriginState {
    pub(crate) origin: Origin,
    pub(crate) id: OriginId,
    /// Numbers of the writes that have arrived.
    pub(crate) received: ReceivedWrites,
    /// Maps the sequence number of each write that has not been superseded to the table row of its key.
    pub(crate) log: DotLog,
    /// Checksum of the writes that have arrived although earlier ones are missing.
    pub(crate) out_of_order: OutOfOrderSum,
    pub(crate) recency: Recency,
    /// Copy of the origin's number in the ledger.
    pub(crate) retired: u64,
    /// Number of places in the store that hold the origin's index, nearly all of them in items.
    references: usize,
    pub(crate) is_active: bool,
}

impl OriginState {
    /// Returns whether the origin belongs into the short vector.
    pub(crate) const fn has_unretired_writes(&self) -> bool {
        self.received.frontier() > self.retired
    }
}

/// All origins that have ever written, this node first.
#[derive(Clone, Debug)]
pub(crate) struct Origins {
    /// The states by index. They are boxed, so that a freed index costs little memory.
    all: Vec<Option<Box<OriginState>>>,
    free: Vec<OriginIndex>,
    active: BTreeSet<OriginIndex>,
    /// The origins from which a write has arrived beyond a gap. They may be inactive, but their states are never freed.
    gapped: BTreeSet<OriginIndex>,
    pub(crate) ledger: Ledger,
    by_id: BTreeMap<OriginId, OriginIndex>,
}

impl Origins {
    /// This node's own origin.
    pub(crate) const OWN: OriginIndex = OriginIndex(0);
    /// Maximum number of origins with a state. Writes of further origins are refused.
    pub(crate) const MAX: usize = 1 << 17;

    pub(crate) fn new(own: Origin) -> Self {
        let mut origins = Self {
            all: Vec::new(),
            free: Vec::new(),
            active: BTreeSet::new(),
            gapped: BTreeSet::new(),
            ledger: Ledger::default(),
            by_id: BTreeMap::new(),
        };
        origins.add(own);
        origins
    }

    /// Index of an origin. New origins are added. `None` if there are too many.
    pub(crate) fn intern(&mut self, origin: &Origin) -> Option<OriginIndex> {
        match self.by_id.get(&origin.id()) {
            Some(&writer) => Some(writer),
            None if self.len() >= Self::MAX => None,
            None => Some(self.add(origin.clone())),
        }
    }

    fn add(&mut self, origin: Origin) -> OriginIndex {
        let writer = self.free.pop().unwrap_or_else(|| {
            self.all.push(None);
            OriginIndex(
                u32::try_from(self.all.len() - 1).expect("the number of origins is limited"),
            )
        });
        let id = origin.id();
        let retired = self.ledger.get(id);
        let mut received = ReceivedWrites::default();
        received.raise(retired);
        self.all[writer.0 as usize] = Some(Box::new(OriginState {
            origin,
            id,
            received,
            log: DotLog::default(),
            out_of_order: OutOfOrderSum::default(),
            recency: Recency::default(),
            retired,
            references: 0,
            is_active: false,
        }));
        self.by_id.insert(id, writer);
        self.activate(writer);
        writer
    }

    /// Number of origins with a state.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Includes an origin in the periodic work, at least until the next [`sweep`](Self::sweep).
    pub(crate) fn activate(&mut self, writer: OriginIndex) {
        if !core::mem::replace(&mut self.get_mut(writer).is_active, true) {
            self.active.insert(writer);
        }
    }

    /// Records whether an origin has a gap. Call this whenever its first gap has opened or its last gap has closed.
    pub(crate) fn set_gapped(&mut self, writer: OriginIndex, has_gap: bool) {
        if has_gap {
            self.gapped.insert(writer);
        } else {
            self.gapped.remove(&writer);
        }
    }

    pub(crate) fn add_reference(&mut self, writer: OriginIndex) {
        self.get_mut(writer).references += 1;
    }

    pub(crate) fn remove_reference(&mut self, writer: OriginIndex) {
        self.get_mut(writer).references -= 1;
        // The next sweep may be able to free the state.
        self.activate(writer);
    }

    /// Deactivates the origins whose writes are all retired, and frees the states to which no item refers.
    /// An origin for which `is_needed` returns true is left for a later sweep.
    ///
    /// Returns the freed indexes. The caller must forget them, because they will be used for other origins.
    pub(crate) fn sweep(&mut self, is_needed: impl Fn(OriginId) -> bool) -> Vec<OriginIndex> {
        let idle = self.iter().filter(|&(writer, known)| {
            writer != Self::OWN
                && !known.has_unretired_writes()
                && known.out_of_order.is_empty()
                && !is_needed(known.id)
        });
        let mut idle: Vec<_> = idle.map(|(writer, _)| writer).collect();
        for &writer in &idle {
            self.active.remove(&writer);
            self.get_mut(writer).is_active = false;
        }
        // Only the state knows which writes have arrived beyond a gap. Without it, they could be accepted again.
        idle.retain(|&writer| {
            let known = self.get(writer);
            known.references == 0 && !known.received.has_gap()
        });
        for known in idle.iter().filter_map(|writer| self.all[writer.0 as usize].take()) {
            self.by_id.remove(&known.id);
        }
        self.free.extend(&idle);
        idle
    }

    pub(crate) fn find(&self, id: OriginId) -> Option<OriginIndex> {
        self.by_id.get(&id).copied()
    }

    pub(crate) fn get(&self, writer: OriginIndex) -> &OriginState {
        self.all[writer.0 as usize].as_ref().expect("only unused origins are freed")
    }

    pub(crate) fn get_mut(&mut self, writer: OriginIndex) -> &mut OriginState {
        self.all[writer.0 as usize].as_mut().expect("only unused origins are freed")
    }

    /// Returns the active origins.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (OriginIndex, &OriginState)> {
        self.active.iter().map(|&writer| (writer, self.get(writer)))
    }

    /// Returns the origins from which a write has arrived beyond a gap, whether or not they are active.
    pub(crate) fn iter_gapped(&self) -> impl Iterator<Item = (OriginIndex, &OriginState)> {
        self.gapped.iter().map(|&writer| (writer, self.get(writer)))
    }

    /// Returns the active origins, and the retired origins to which an item refers.
    pub(crate) fn iter_held(&self) -> impl Iterator<Item = (OriginIndex, &OriginState)> {
        (0..)
            .map(OriginIndex)
            .zip(&self.all)
            .filter_map(|(writer, known)| Some((writer, known.as_deref()?)))
    }

    /// Returns the number up to which all writes of an origin have arrived.
    pub(crate) fn frontier(&self, id: OriginId) -> u64 {
        self.find(id)
            .map_or_else(|| self.ledger.get(id), |writer| self.get(writer).received.frontier())
    }

    /// Returns whether all writes of a vector have arrived.
    pub(crate) fn has_all(&self, vector: &VersionVector) -> bool {
        vector.iter().all(|(id, number)| self.frontier(id) >= number)
    }

    pub(crate) fn covers(&self, dot: Dot) -> bool {
        dot.number == 0 || self.get(dot.writer).received.has(dot.number)
    }

    /// Orders stamps by time, then by the writer's name. [Plain entries](crate::plain::Entry) have the same order.
    pub(crate) fn compare(&self, a: Stamp, b: Stamp) -> Ordering {
        a.at.cmp(&b.at).then_with(|| {
            if a.writer == b.writer {
                return Ordering::Equal;
            }
            self.get(a.writer).origin.cmp(&self.get(b.writer).origin)
        })
    }

    /// Returns the entries of this node's version vector that are not in the ledger.
    pub(crate) fn short_vector(&self) -> VersionVector {
        let unretired = self.iter().filter(|(_, known)| known.has_unretired_writes());
        unretired.map(|(_, known)| (known.id, known.received.frontier())).collect()
    }

    /// Returns the short vector together with the entries of the retired origins to which an item refers.
    pub(crate) fn held_vector(&self) -> VersionVector {
        self.iter_held().map(|(_, known)| (known.id, known.received.frontier())).collect()
    }
}
