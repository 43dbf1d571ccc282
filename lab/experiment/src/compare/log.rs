//! The record of one run, which is the same for processes and simulated nodes.

use std::collections::BTreeMap;

use rumormill_sim::HEADERS_LEN;

use crate::trace::RumorTag;

/// All broadcasts of a run, including those of the warm-up.
#[derive(Debug, Default)]
pub(super) struct RunLog {
    /// The broadcasts in the order of their start.
    pub(super) broadcasts: Vec<BroadcastLog>,
    /// The position of each broadcast in `broadcasts`.
    positions: BTreeMap<RumorTag, usize>,
    /// Bytes of control messages that all nodes sent after the warm-up.
    pub(super) control_bytes: u64,
    /// The datagrams without a copy that were sent after the warm-up, by sender and receiver.
    pub(super) overhead: BTreeMap<(usize, usize), Overhead>,
}

/// Datagrams without a copy, and their bytes including headers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overhead {
    pub(super) datagrams: u64,
    pub(super) bytes: u64,
}

/// The spread of one broadcast. Times are in nanoseconds on a clock that all nodes share.
#[derive(Debug)]
pub(super) struct BroadcastLog {
    pub(super) started_ns: u64,
    /// Time of the latest first receipt, or of the start if no node has received the broadcast.
    pub(super) last_receipt_ns: u64,
    /// Number of nodes that have received the broadcast, without the origin.
    pub(super) receivers: usize,
    /// All that was sent, by sender and receiver.
    pub(super) traffic: BTreeMap<(usize, usize), Traffic>,
}

/// Copies of one broadcast, with their share of the bytes of the datagrams that carried them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) copies: u64,
    pub(super) bytes: u64,
}

impl RunLog {
    /// Records the start of a broadcast. Call this before its copies and receipts are recorded, or they are ignored.
    pub(super) fn record_start(&mut self, id: RumorTag, at_ns: u64) {
        self.positions.insert(id, self.broadcasts.len());
        let (started_ns, last_receipt_ns, traffic) = (at_ns, at_ns, BTreeMap::new());
        self.broadcasts.push(BroadcastLog { started_ns, last_receipt_ns, receivers: 0, traffic });
    }

    /// Records the first receipt of a broadcast at some node.
    pub(super) fn record_receipt(&mut self, id: RumorTag, at_ns: u64) {
        if let Some(broadcast) = self.find(id) {
            broadcast.receivers += 1;
            broadcast.last_receipt_ns = broadcast.last_receipt_ns.max(at_ns);
        }
    }

    /// Records a datagram of `len` bytes from one node to another. The copies in a datagram share its bytes equally.
    pub(super) fn record_datagram(
        &mut self,
        ends: (usize, usize),
        len: u64,
        rumors: &[(RumorTag, u32)],
    ) {
        if rumors.is_empty() {
            let overhead = self.overhead.entry(ends).or_default();
            overhead.datagrams += 1;
            overhead.bytes += len + HEADERS_LEN;
        }
        let all_copies: u64 = rumors.iter().map(|&(_, copies)| u64::from(copies)).sum();
        for &(id, copies) in rumors {
            if let Some(broadcast) = self.find(id) {
                let traffic = broadcast.traffic.entry(ends).or_default();
                traffic.copies += u64::from(copies);
                traffic.bytes += (len + HEADERS_LEN) * u64::from(copies) / all_copies.max(1);
            }
        }
    }

    /// Records a datagram with a later piece of a long payload. A copy counts with its first piece, so this adds only
    /// bytes. Such a datagram does not name its broadcast, but only the latest one is under way.
    pub(super) fn record_piece(&mut self, ends: (usize, usize), len: u64, at_ns: u64) {
        if let Some(broadcast) = self.broadcasts.iter_mut().rfind(|it| it.started_ns <= at_ns) {
            broadcast.traffic.entry(ends).or_default().bytes += len + HEADERS_LEN;
        }
    }

    fn find(&mut self, id: RumorTag) -> Option<&mut BroadcastLog> {
        self.broadcasts.get_mut(*self.positions.get(&id)?)
    }
}
