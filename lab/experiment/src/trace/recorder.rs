//! Conversion of a node's activity to trace events.

use core::fmt::Debug;
use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kv_config::Mode;
use kv_thesis::message;
use kv_thesis::{Arrival, Observer, Wall};
use rumormill::{Cause, Channel, Datagram, Node, RumorId, ShortId, TreeControl};
use thiserror::Error;

use super::{Event, RumorTag, Saying, TOLD_MAX, TraceFormat, TraceWriter, Why};

/// Error of a trace file that cannot be created.
#[derive(Debug, Error)]
#[error("{}: the trace cannot be written ({source}): name a file in a folder that exists", path.display())]
pub struct TraceFileError {
    /// Path of the file.
    pub path: PathBuf,
    /// Error of the operating system.
    pub source: io::Error,
}

/// Creates a recorder that writes to a file.
///
/// Each event is written at once, so the trace is complete while the node runs and after the node was killed.
///
/// # Errors
///
/// [`TraceFileError`] if the file cannot be created.
pub(crate) fn record_to(
    path: &Path,
    format: TraceFormat,
    mode: Mode,
) -> Result<Recorder<File>, TraceFileError> {
    let file =
        File::create(path).map_err(|source| TraceFileError { path: path.to_owned(), source })?;
    Ok(Recorder { is_buffered: false, ..Recorder::new(mode, Some(TraceWriter::new(file, format))) })
}

/// Records the trace of one node. Does nothing without a writer.
#[derive(Debug)]
pub struct Recorder<W: Write> {
    mode: Mode,
    trace: Option<TraceWriter<W>>,
    /// Remaining number of recorded datagrams with nothing but ids. `None` before the measurement.
    told_left: Option<u32>,
    /// Whether events may wait in memory until the end, which saves a system call for each.
    is_buffered: bool,
    /// Whether datagrams without a rumour are recorded too, from the beginning of the measurement.
    pub(crate) records_overhead: bool,
}

impl<W: Write> Recorder<W> {
    /// Creates a recorder for a node in the given mode.
    #[must_use]
    pub const fn new(mode: Mode, trace: Option<TraceWriter<W>>) -> Self {
        Self { mode, trace, told_left: None, is_buffered: true, records_overhead: false }
    }

    /// Records the beginning of the measurement.
    pub fn mark(&mut self, at: Wall, node: &Node) {
        self.told_left.get_or_insert(TOLD_MAX);
        self.record(&Event::Mark { t: at.0, counters: counters(node) }, None);
    }

    /// Records the end, and flushes the trace.
    pub fn end(&mut self, at: Wall, node: &Node) {
        self.record(&Event::End { t: at.0, counters: counters(node) }, None);
        self.flush();
    }

    /// Returns the underlying writer of a complete trace. `None` without a trace, or after a write error.
    #[must_use]
    pub(crate) fn into_trace(self) -> Option<W> {
        self.trace?.into_inner().ok()
    }

    fn flush(&mut self) {
        if let Some(Err(error)) = self.trace.as_mut().map(TraceWriter::flush) {
            tracing::error!(%error, "the end of the trace could not be written");
        }
    }

    fn note_said(&mut self, at: Wall, to: SocketAddr, said: &[TreeControl]) {
        let Some(left) = self.told_left.as_mut().filter(|_| !said.is_empty()) else { return };
        if said.iter().all(|said| matches!(said, TreeControl::IHave(_))) {
            let Some(rest) = left.checked_sub(1) else { return };
            *left = rest;
        }
        let said = said.iter().map(|&said| saying(said)).collect();
        self.record(&Event::Tell { t: at.0, to, said }, None);
    }

    /// Records an event. `message` is the payload of its rumour if that may contain a thesis message.
    fn record(&mut self, event: &Event, message: Option<&[u8]>) {
        let Some(trace) = &mut self.trace else { return };
        let thesis_id = message.and_then(message::id_of).map(|id| id.0);
        let recorded = trace.record(event, thesis_id);
        if let Err(error) =
            recorded.and_then(|()| if self.is_buffered { Ok(()) } else { trace.flush() })
        {
            tracing::error!(%error, "the trace cannot be written and ends here");
            self.trace = None;
        }
    }
}

impl<W: Write + Debug> Observer for Recorder<W> {
    fn on_start(&mut self, at: Wall, node: &Node, label: &str) {
        let (mode, node, addr) = (self.mode, label.to_owned(), node.local().addr);
        self.record(&Event::Node { t: at.0, node, addr, mode }, None);
    }

    fn on_created(&mut self, at: Wall, id: &RumorId, payload: &[u8]) {
        self.record(&Event::Create { t: at.0, id: tag(id) }, Some(payload));
    }

    fn on_arrival(&mut self, at: Wall, arrival: &Arrival<'_>) {
        let &Arrival { id, channel, payload, from, hop } = arrival;
        let event = Event::Recv { t: at.0, id: tag(id), from: Some(from), hop: hop.map(u32::from) };
        self.record(&event, (channel == Channel::BARE).then_some(payload));
    }

    /// Records datagrams with rumours or control messages.
    fn on_datagram(&mut self, at: Wall, to: SocketAddr, len: usize, datagram: &Datagram) {
        if self.trace.is_none() {
            return;
        }
        self.note_said(at, to, datagram.said());
        let wants_all = self.records_overhead && self.told_left.is_some();
        if datagram.rumors().is_empty() && !wants_all {
            return;
        }
        let rumors = datagram.rumors().iter().map(|&(id, copies)| (RumorTag(id.0), copies));
        let event = Event::Send {
            t: at.0,
            to,
            why: why(datagram.cause),
            bytes: u32::try_from(len).unwrap_or(u32::MAX),
            rumors: rumors.collect(),
        };
        self.record(&event, None);
    }

    fn on_end(&mut self) {
        self.flush();
    }
}

fn counters(node: &Node) -> BTreeMap<String, u64> {
    let stats = node.stats();
    let counters = [
        ("packets_received", stats.packets_received),
        ("packets_sent", stats.packets_sent),
        ("bytes_sent", stats.bytes_sent),
        ("rumor_duplicates", stats.rumor_duplicates),
        ("rumor_copies_tick", stats.rumor_copies_tick),
        ("rumor_copies_forwarded", stats.rumor_copies_forwarded),
        ("rumor_copies_piggybacked", stats.rumor_copies_piggybacked),
        ("rumor_copies_grafted", stats.rumor_copies_grafted),
        ("rumor_copies_pulled", stats.rumor_copies_pulled),
        ("pieces_sent", stats.pieces_sent),
        ("rumors_dropped", stats.rumors_dropped),
        ("control_sent", stats.control_sent),
        ("control_bytes_sent", stats.control_bytes_sent),
        ("eager_flips", stats.eager_flips),
        ("links", u64::try_from(node.links().count()).unwrap_or(u64::MAX)),
        ("links_changed", stats.links_changed),
        ("grafts_sent", stats.grafts_sent),
        ("prunes_sent", stats.prunes_sent),
        ("probes_failed", stats.probes_failed),
        ("refutations", stats.refutations),
        ("lag_max_us", u64::try_from(stats.lag_max.as_micros()).unwrap_or(u64::MAX)),
    ];
    counters.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

const fn why(cause: Cause) -> Why {
    match cause {
        Cause::Tick => Why::Tick,
        Cause::Forward => Why::Now,
        Cause::Probe => Why::Probe,
        Cause::RelayedProbe => Why::Relay,
        Cause::ProbeRequest => Why::Ask,
        Cause::Ack => Why::Ack,
        Cause::Nack => Why::Nack,
        Cause::Repair => Why::Repair,
        Cause::Control => Why::Control,
        Cause::Direct => Why::Other,
    }
}

const fn saying(said: TreeControl) -> (Saying, Option<RumorTag>) {
    const fn of(saying: Saying, id: ShortId) -> (Saying, Option<RumorTag>) {
        (saying, Some(RumorTag(id.0)))
    }
    match said {
        TreeControl::IHave(id) => of(Saying::IHave, id),
        TreeControl::Graft(id) => of(Saying::Graft, id),
        TreeControl::Swap(id) => of(Saying::Swap, id),
        TreeControl::Pull(id) => of(Saying::Pull, id),
        TreeControl::IDontWant(id) => of(Saying::IDontWant, id),
        TreeControl::Prune => (Saying::Prune, None),
    }
}

/// Id of a rumour in traces.
#[must_use]
pub fn tag(id: &RumorId) -> RumorTag {
    RumorTag(id.short().0)
}
