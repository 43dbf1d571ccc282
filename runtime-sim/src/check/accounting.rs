//! Accounting of datagrams: the content of a datagram shows in the counters, the answers or the events of the recipient
//! of an unchanged copy.
//!
//! The sender names the contents of each datagram, and the record is kept under the datagram's bytes: a copy that was
//! doubled, held back or replayed has the same record, a datagram that was changed on the way has none. News of members
//! and answers to probes leave no trace if they say nothing new; other rules check them.
//!
//! Pieces of the relay route are counted as pieces. A rumour is told once it is complete and the earlier rumours of its
//! origin have been told, so one piece may cause no event or many.

use std::collections::{BTreeMap, VecDeque};

use rumormill::{Cause, Node, Stats};

use super::digest;

/// Maximum number of remembered datagrams; the content of older datagrams is unknown.
const KEPT_MAX: usize = 1 << 15;

/// Content of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    /// Hash of the sender's cluster label.
    label: u64,
    /// Copies of rumours.
    copies: u64,
    /// Pieces of the relay route.
    pieces: u64,
    cause: Cause,
}

/// Contents of the datagrams in flight, by their bytes.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    loads: BTreeMap<u64, Contents>,
    order: VecDeque<u64>,
}

impl InFlight {
    /// Records the datagram that a node has just sent.
    pub(super) fn sent(&mut self, node: &Node, bytes: &[u8]) {
        let datagram = node.last_datagram();
        let copies = datagram.rumors().iter().map(|&(_, copies)| u64::from(copies)).sum();
        let label = digest(&node.params().label);
        let pieces = datagram.pieces().into();
        let (key, load) =
            (digest(bytes), Contents { label, copies, pieces, cause: datagram.cause });
        if self.loads.insert(key, load).is_none() {
            self.order.push_back(key);
        }
        if self.order.len() > KEPT_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.loads.remove(&oldest);
        }
    }

    /// Content of a datagram; `None` if no such datagram was sent, or long ago.
    pub(super) fn load(&self, bytes: &[u8]) -> Option<Contents> {
        self.loads.get(&digest(bytes)).copied()
    }
}

/// Counters of a node in one boot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counters {
    /// Rumours known before, and new rumours.
    rumors: [u64; 2],
    pieces: u64,
    /// Control messages and pieces for which the node has no use in its mode.
    controls_refused: u64,
    refused: u64,
    /// Refused probes, and requests taken or refused.
    questions: u64,
    events_dropped: u64,
    told: ObservedCounts,
}

/// Observed answers and events of a node in one boot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ObservedCounts {
    pub(super) acks: u64,
    pub(super) rumors: u64,
    /// Number of messages received in datagrams.
    pub(super) messages: u64,
}

impl Counters {
    /// The present counters.
    pub(super) const fn of(stats: &Stats, told: ObservedCounts) -> Self {
        Self {
            rumors: [stats.rumor_duplicates, stats.rumors_received],
            pieces: stats.pieces_received,
            controls_refused: stats.controls_refused,
            refused: stats.packets_refused
                + stats.messages_malformed
                + stats.parts_cut_off
                + stats.envelopes_refused,
            questions: stats.pings_for_others
                + stats.questions_ignored
                + stats.relays
                + stats.relays_refused
                + stats.outbox_overflows
                + stats.packets_unfit,
            events_dropped: stats.events_dropped,
            told,
        }
    }

    /// Describes what the counters have missed in a turn, if anything.
    pub(super) fn find_discrepancy(
        &self,
        before: &Self,
        load: Option<Contents>,
        label: &[u8],
    ) -> Option<String> {
        let [known, new] = [0, 1].map(|index| self.rumors[index] - before.rumors[index]);
        let dropped = self.events_dropped - before.events_dropped;
        let told = self.told.rumors - before.told.rumors;
        if told > new || told + dropped < new {
            return Some(format!(
                "{new} rumours are new, {told} are told, {dropped} events dropped"
            ));
        }
        // Datagrams of another cluster are refused.
        let load = load.filter(|load| load.label == digest(label))?;
        let refused = self.refused - before.refused;
        if refused > 0 {
            return Some(format!("{refused} of what a member sent was refused: {load:?}"));
        }
        let pieces = self.pieces - before.pieces;
        if load.pieces > 0 || pieces > 0 {
            let counted = pieces + self.controls_refused - before.controls_refused;
            return (pieces > load.pieces || counted < load.pieces || known > pieces).then(|| {
                format!("{load:?} came, {pieces} pieces and {known} known rumours are counted")
            });
        }
        // Some nodes treat a bare message as a direct message, the rest as a rumour.
        let messages = self.told.messages - before.told.messages;
        let counted = known + new + messages;
        if load.cause == Cause::Direct {
            return (counted + dropped == 0)
                .then(|| "a message for one came, it was neither told nor dropped".to_owned());
        }
        if counted > load.copies || counted + dropped < load.copies {
            return Some(format!(
                "{load:?} came, {known} known and {new} new rumours and {messages} messages are counted"
            ));
        }
        let answers = self.told.acks - before.told.acks + self.questions - before.questions;
        let asks = matches!(load.cause, Cause::Probe | Cause::RelayedProbe | Cause::ProbeRequest);
        (asks && answers != 1)
            .then(|| format!("{load:?} came, {answers} answers and refusals are counted"))
    }
}
