//! Spread of a rumour: time and sender of each node's first receipt.

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};

use super::rumor_events::RumorEvents;
use super::{Creation, NS_PER_MS, Run, after, as_ms};

/// First receipt of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receipt {
    /// Time of receipt, in nanoseconds since the creation.
    pub t_ns: u64,
    /// Receiving node.
    pub node: usize,
    /// Sending node. `None` if the trace does not say.
    pub from: Option<usize>,
    /// Number of links from the creator, as counted by the rumour, otherwise derived from the chain of senders. `None`
    /// if neither is known.
    pub hop: Option<u32>,
}

/// First receipt as recorded in the trace.
#[derive(Clone, Copy, Debug)]
struct ReceiptRecord {
    /// Time in nanoseconds since the Unix epoch, not before the creation.
    t: u64,
    /// Index of the sender's trace. `None` if there is none.
    from: Option<usize>,
    /// Hop count of the rumour. `None` if the wire format lacks it.
    hop: Option<u32>,
}

/// Infection tree of one rumour.
#[derive(Clone, Debug)]
pub(super) struct Infection {
    creation: Creation,
    /// First receipt by index of the trace. `None` for the creator, even if the rumour came back.
    receipts: Vec<Option<ReceiptRecord>>,
}

impl Infection {
    /// Builds the tree of a rumour. `senders` maps addresses to traces, of which there are `traces`.
    pub(super) fn of(
        run: &Run,
        rumor: &RumorEvents,
        senders: &BTreeMap<SocketAddr, usize>,
        traces: usize,
    ) -> Self {
        let creation = rumor.creation;
        let horizon = after(creation.t, run.horizon_ms);
        let mut receipts = vec![None; traces];
        for (index, first) in &rumor.firsts {
            if *index != creation.creator && first.t <= horizon {
                let from = first.from.and_then(|address| senders.get(&address).copied());
                let t = first.t.max(creation.t);
                receipts[*index] = Some(ReceiptRecord { t, from, hop: first.hop });
            }
        }
        Self { creation, receipts }
    }

    /// Time of creation, in nanoseconds since the Unix epoch.
    pub(super) const fn created(&self) -> u64 {
        self.creation.t
    }

    /// Index of each trace whose node received the rumour, with the delay in nanoseconds.
    pub(super) fn reached_after(&self) -> impl Iterator<Item = (usize, u64)> {
        let delay = |(index, receipt): (usize, &Option<ReceiptRecord>)| {
            receipt.map(|receipt| (index, receipt.t - self.creation.t))
        };
        let others = self.receipts.iter().enumerate().filter_map(delay);
        core::iter::once((self.creation.creator, 0)).chain(others)
    }

    /// Number of nodes with the rumour, including the creator.
    pub(super) fn reached(&self) -> u32 {
        let receivers = u32::try_from(self.receipts().count());
        receivers.expect("there are no more traces than nodes").saturating_add(1)
    }

    /// Time of the last first receipt, in nanoseconds since the Unix epoch.
    pub(super) fn last_receipt(&self) -> Option<u64> {
        self.receipts().map(|receipt| receipt.t).max()
    }

    pub(super) fn convergence_ms(&self) -> Option<f64> {
        self.last_receipt().map(|t| as_ms(t - self.creation.t))
    }

    /// Delays of all receipts in milliseconds, ascending.
    pub(super) fn receipts_ms(&self) -> Vec<f64> {
        self.delays_ns().into_iter().map(as_ms).collect()
    }

    /// Number of newly reached nodes per gossip interval, up to the last receipt.
    pub(super) fn per_epoch(&self, interval_ms: u64) -> Vec<u32> {
        let interval_ns = interval_ms.saturating_mul(NS_PER_MS);
        let mut epochs: Vec<u32> = vec![1];
        for delay in self.delays_ns() {
            let epoch = usize::try_from(delay / interval_ns).expect("EPOCHS_MAX bounds epochs");
            epochs.resize(epochs.len().max(epoch + 1), 0);
            epochs[epoch] = epochs[epoch].saturating_add(1);
        }
        epochs
    }

    /// Depth of the tree. `None` if some receiver cannot be traced back to the creator.
    pub(super) fn last_delivery_hop(&self) -> Option<u32> {
        let depths = self.depths();
        let deepest = depths.iter().flatten().copied().max().filter(|deepest| *deepest > 0);
        let placed = depths.iter().flatten().count();
        // Nodes with unknown senders, or with senders in a cycle, have no depth.
        deepest.filter(|_| u32::try_from(placed) == Ok(self.reached()))
    }

    /// Depth of each node. `None` if the node cannot be traced back to the creator.
    fn depths(&self) -> Vec<Option<u32>> {
        let mut children: Vec<Vec<usize>> = vec![Vec::new(); self.receipts.len()];
        for (node, receipt) in self.receipts.iter().enumerate() {
            if let Some(from) = receipt.and_then(|receipt| receipt.from) {
                children[from].push(node);
            }
        }
        let mut depths = vec![None; self.receipts.len()];
        let mut queue = VecDeque::from([(self.creation.creator, 0)]);
        while let Some((node, depth)) = queue.pop_front() {
            depths[node] = Some(depth);
            queue.extend(children[node].iter().map(|child| (*child, depth + 1)));
        }
        depths
    }

    /// First receipts of all nodes, in the order of time.
    pub(super) fn first_receipts(&self) -> Vec<Receipt> {
        let depths = self.depths();
        let receipt = |(node, receipt): (usize, &Option<ReceiptRecord>)| {
            let ReceiptRecord { t, from, hop } = (*receipt)?;
            let t_ns = t - self.creation.t;
            Some(Receipt { t_ns, node, from, hop: hop.or(depths[node]) })
        };
        let mut receipts: Vec<Receipt> =
            self.receipts.iter().enumerate().filter_map(receipt).collect();
        receipts.sort_by_key(|receipt| receipt.t_ns);
        receipts
    }

    fn receipts(&self) -> impl Iterator<Item = &ReceiptRecord> {
        self.receipts.iter().flatten()
    }

    fn delays_ns(&self) -> Vec<u64> {
        let mut delays: Vec<u64> =
            self.receipts().map(|receipt| receipt.t - self.creation.t).collect();
        delays.sort_unstable();
        delays
    }
}
