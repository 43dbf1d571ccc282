//! Tracks the origins of writes, and which writes have arrived from each origin.
//!
//! An *origin* is one incarnation of a node that writes. Each origin numbers its writes from 1, so an origin and a
//! sequence number identify a write in the whole cluster.

use core::cmp::Ordering;
use core::hash::Hasher as _;
use std::collections::BTreeMap;

use siphasher::sip::SipHasher13;

use crate::hlc::Hlc;
use crate::log::DotLog;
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

/// Hash of an [`Origin`], which stands for the origin in version vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OriginId(pub u64);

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
}

/// All origins that have ever written, this node first.
#[derive(Clone, Debug)]
pub(crate) struct Origins {
    all: Vec<OriginState>,
    by_id: BTreeMap<OriginId, OriginIndex>,
}

impl Origins {
    /// This node's own origin.
    pub(crate) const OWN: OriginIndex = OriginIndex(0);
    /// Maximum number of origins. Writes of further origins are refused.
    pub(crate) const MAX: usize = 1 << 16;

    pub(crate) fn new(own: Origin) -> Self {
        let mut origins = Self { all: Vec::new(), by_id: BTreeMap::new() };
        origins.add(own);
        origins
    }

    /// Index of an origin. New origins are added. `None` if there are too many.
    pub(crate) fn intern(&mut self, origin: &Origin) -> Option<OriginIndex> {
        match self.by_id.get(&origin.id()) {
            Some(&writer) => Some(writer),
            None if self.all.len() >= Self::MAX => None,
            None => Some(self.add(origin.clone())),
        }
    }

    fn add(&mut self, origin: Origin) -> OriginIndex {
        let writer = OriginIndex(u32::try_from(self.all.len()).expect("there are 2^16 at most"));
        let id = origin.id();
        self.by_id.insert(id, writer);
        let (received, log, out_of_order) =
            (ReceivedWrites::default(), DotLog::default(), OutOfOrderSum::default());
        let recency = Recency::default();
        self.all.push(OriginState { origin, id, received, log, out_of_order, recency });
        writer
    }

    pub(crate) fn find(&self, id: OriginId) -> Option<OriginIndex> {
        self.by_id.get(&id).copied()
    }

    pub(crate) fn get(&self, writer: OriginIndex) -> &OriginState {
        &self.all[writer.0 as usize]
    }

    pub(crate) fn get_mut(&mut self, writer: OriginIndex) -> &mut OriginState {
        &mut self.all[writer.0 as usize]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (OriginIndex, &OriginState)> {
        (0..).map(OriginIndex).zip(&self.all)
    }

    /// Returns the number up to which all writes of an origin have arrived.
    pub(crate) fn frontier(&self, id: OriginId) -> u64 {
        self.find(id).map_or(0, |writer| self.get(writer).received.frontier())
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

    /// Version vector of this node: for each origin the number up to which no write is missing.
    pub(crate) fn vector(&self) -> VersionVector {
        let heard = self.all.iter().filter(|known| known.received.frontier() > 0);
        heard.map(|known| (known.id, known.received.frontier())).collect()
    }
}
