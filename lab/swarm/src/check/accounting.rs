//! Checks that a simulated node never drops the contents of a datagram without counting them.
//!
//! Suppose that A sends B a datagram with two rumours (gossiped broadcasts). The checker records these contents under
//! the hash of the datagram's bytes. When B receives the same bytes, B's counters or events must show two rumours, new
//! or duplicate. Likewise, B must answer a probe or count it as refused.
//!
//! A duplicated, delayed or replayed datagram has the same bytes, so it is checked too. A corrupted datagram has no
//! record and is skipped. Membership updates and acks may leave no trace, so other rules check those.
//!
//! Relays forward rumours in *pieces*, which have their own counter. A rumour is delivered only when it is complete and
//! all earlier rumours of its origin have been delivered. One piece may therefore cause no event, or many.

use std::collections::{BTreeMap, VecDeque};

use rumormill::{Cause, Node, Stats};

use super::digest;

/// Maximum number of remembered datagrams. Older datagrams are not checked.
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
    /// Further rumours that share those pieces.
    bundled: u64,
    cause: Cause,
}

/// The contents of recently sent datagrams, keyed by the hash of their bytes.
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
        let (pieces, bundled) = (datagram.pieces().into(), datagram.bundled().into());
        let (key, load) =
            (digest(bytes), Contents { label, copies, pieces, bundled, cause: datagram.cause });
        if self.loads.insert(key, load).is_none() {
            self.order.push_back(key);
        }
        if self.order.len() > KEPT_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.loads.remove(&oldest);
        }
    }

    /// Returns the recorded contents of a datagram, or `None` if no node has sent these bytes recently.
    pub(super) fn load(&self, bytes: &[u8]) -> Option<Contents> {
        self.loads.get(&digest(bytes)).copied()
    }
}

/// Counters of a node in one boot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counters {
    /// Numbers of received rumours, as `[duplicates, new]`.
    rumors: [u64; 2],
    pieces: u64,
    /// Control messages and pieces for which the node has no use in its mode.
    controls_refused: u64,
    refused: u64,
    /// Probes and indirect probe requests that were handled without a direct ack, by relaying or refusing them.
    questions: u64,
    /// Datagrams that took a tunnel. The checker cannot see them, because they leave as the bytes of a stream.
    tunneled: u64,
    events_dropped: u64,
    told: ObservedCounts,
}

/// Acks and events of a node since its start, as counted by the checker.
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
            tunneled: stats.tunnel_packets_sent,
            events_dropped: stats.events_dropped,
            told,
        }
    }

    /// Compares the change since `before` with the received datagram, and describes the first mismatch, if any.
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
        // Skip datagrams from a cluster with another label, which the node rightly refuses.
        let load = load.filter(|load| load.label == digest(label))?;
        let refused = self.refused - before.refused;
        if refused > 0 {
            return Some(format!("{refused} of what a member sent was refused: {load:?}"));
        }
        let pieces = self.pieces - before.pieces;
        if load.pieces > 0 || pieces > 0 {
            let counted = pieces + self.controls_refused - before.controls_refused;
            return (pieces > load.pieces
                || counted < load.pieces
                || known > pieces + load.bundled)
                .then(|| {
                    format!("{load:?} came, {pieces} pieces and {known} known rumours are counted")
                });
        }
        // A payload without a channel header is a direct message to some nodes and a rumour to others, so count both.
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
        let is_answered = answers == 1 || answers == 0 && self.tunneled > before.tunneled;
        (asks && !is_answered)
            .then(|| format!("{load:?} came, {answers} answers and refusals are counted"))
    }
}
