//! Links of limited bandwidth that several processes share, such as the VPN between an office and a data centre.
//!
//! A *line* carries the traffic from one set of processes to another, in one direction. Traffic passes its sender's
//! uplink, then each line that applies, and then its receiver's downlink.

use std::collections::BTreeSet;

use super::bottleneck::{Bandwidth, Bottleneck};
use super::queue::Hop;
use super::{Watch, World, WorldEvent};
use crate::process::{App, ProcessId};

/// Identifies a line that [`World::add_line`] has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineId(usize);

#[derive(Debug)]
pub(super) struct Line {
    senders: BTreeSet<ProcessId>,
    receivers: BTreeSet<ProcessId>,
    pub(super) queue: Option<Bottleneck>,
    bytes: u64,
}

impl<A: App, W: Watch> World<A, W> {
    /// Makes all traffic from any of the `senders` to any of the `receivers` share one queue of limited bandwidth.
    ///
    /// Datagrams and streams share the line as in [`set_bandwidth`](Self::set_bandwidth). The line has one direction, so
    /// a cable between two sites takes two calls. To limit the way out of a site, pass all other processes as `receivers`.
    pub fn add_line(
        &mut self,
        senders: &[ProcessId],
        receivers: &[ProcessId],
        bandwidth: Bandwidth,
    ) -> LineId {
        let [senders, receivers] = [senders, receivers].map(|ids| ids.iter().copied().collect());
        let index = self.lines.len();
        self.lines.push(Line { senders, receivers, queue: None, bytes: 0 });
        self.set_limit(Hop::Line(index), Some(bandwidth));
        LineId(index)
    }

    /// Returns the bytes that a line has accepted: datagrams with their headers, and the bytes of streams.
    ///
    /// # Panics
    ///
    /// If the line belongs to another world.
    #[must_use]
    pub fn line_bytes(&self, line: LineId) -> u64 {
        self.lines[line.0].bytes
    }

    pub(super) fn count_on_line(&mut self, hop: Hop, bytes: u64) {
        if let Hop::Line(index) = hop {
            self.lines[index].bytes += bytes;
        }
    }

    /// Makes a datagram or a stream event pass the lines between two processes, in the order of their creation.
    pub(super) fn via_lines(
        &self,
        from: ProcessId,
        to: ProcessId,
        event: WorldEvent,
    ) -> WorldEvent {
        let lines = self.lines.iter().enumerate().rev();
        let passed =
            lines.filter(|(_, it)| it.senders.contains(&from) && it.receivers.contains(&to));
        passed.fold(event, |event, (index, _)| WorldEvent::Link {
            hop: Hop::Line(index),
            new: Some(Box::new(event)),
        })
    }
}
