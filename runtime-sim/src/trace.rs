//! Records the steps of a simulation, as a running hash for comparing runs and optionally as readable lines.

use core::fmt::{self, Write as _};
use core::hash::Hasher as _;
use core::net::SocketAddr;
use std::io::{self, Write};

use rumormill::{Instant, StreamId};
use siphasher::sip128::{Hasher128 as _, SipHasher13};

use crate::process::ProcessId;

/// A 128-bit fingerprint of a run. Equal runs have equal hashes, and different runs in practice do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hash(pub u128);

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// One thing that happened to a process, with the peer address or the stream involved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    Start,
    Crash,
    Wake,
    /// A datagram came from this address.
    Packet(SocketAddr, &'a [u8]),
    /// A datagram from this address was dropped, because the process was down or its receive queue was full.
    Missed(SocketAddr, &'a [u8]),
    /// A datagram was sent.
    Send {
        to: SocketAddr,
        fate: Sent,
        bytes: &'a [u8],
    },
    /// A connection from this address was accepted.
    Accept(SocketAddr),
    /// A connection from this address was refused, by a node that is full or by a process that is down.
    Refused(SocketAddr),
    Connected(StreamId),
    Bytes(StreamId, &'a [u8]),
    Written(StreamId),
    Closed(StreamId),
    Failed(StreamId),
    /// A process delivered an event to its application, by number.
    Event(u64),
}

/// Fate of a sent datagram. The time of arrival shows in later steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    Once,
    Twice,
    Lost,
    /// No process has that address.
    Nowhere,
    /// The link is cut.
    Cut,
    /// The datagram waits for its link to open.
    Waits,
    /// The queue of the link is full.
    Overflowed,
}

/// The other side of a step.
#[derive(Clone, Copy, Debug)]
enum Peer {
    None,
    Addr(SocketAddr),
    Stream(StreamId),
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("-"),
            Self::Addr(addr) => addr.fmt(f),
            Self::Stream(stream) => stream.fmt(f),
        }
    }
}

impl Step<'_> {
    /// Returns the number that represents this step in the hash, and its name in a readable trace.
    const fn tag(&self) -> (u8, &'static str) {
        match self {
            Self::Start => (1, "start"),
            Self::Crash => (2, "crash"),
            Self::Wake => (3, "wake"),
            Self::Packet(..) => (4, "packet"),
            Self::Accept(_) => (5, "accept"),
            Self::Connected(_) => (6, "connected"),
            Self::Bytes(..) => (7, "bytes"),
            Self::Written(_) => (8, "written"),
            Self::Closed(_) => (9, "closed"),
            Self::Failed(_) => (10, "failed"),
            Self::Event(_) => (11, "event"),
            Self::Missed(..) => (12, "missed"),
            Self::Refused(_) => (13, "refused"),
            Self::Send { fate: Sent::Once, .. } => (14, "send"),
            Self::Send { fate: Sent::Twice, .. } => (15, "doubled"),
            Self::Send { fate: Sent::Lost, .. } => (16, "lost"),
            Self::Send { fate: Sent::Nowhere, .. } => (17, "nowhere"),
            Self::Send { fate: Sent::Cut, .. } => (18, "cut"),
            Self::Send { fate: Sent::Waits, .. } => (19, "waits"),
            Self::Send { fate: Sent::Overflowed, .. } => (20, "overflow"),
        }
    }

    const fn peer(&self) -> Peer {
        match *self {
            Self::Start | Self::Crash | Self::Wake | Self::Event(_) => Peer::None,
            Self::Packet(addr, _)
            | Self::Missed(addr, _)
            | Self::Send { to: addr, .. }
            | Self::Accept(addr)
            | Self::Refused(addr) => Peer::Addr(addr),
            Self::Connected(stream)
            | Self::Bytes(stream, _)
            | Self::Written(stream)
            | Self::Closed(stream)
            | Self::Failed(stream) => Peer::Stream(stream),
        }
    }

    const fn bytes(&self) -> &[u8] {
        match self {
            Self::Packet(_, bytes)
            | Self::Missed(_, bytes)
            | Self::Send { bytes, .. }
            | Self::Bytes(_, bytes) => bytes,
            _ => &[],
        }
    }
}

/// Hashes every step of a world and, if asked, writes a line for it.
pub struct Tracer {
    is_off: bool,
    hasher: SipHasher13,
    lines: Option<Box<dyn Write + Send>>,
    error: Option<io::Error>,
    /// Buffer for the other party of a step.
    peer: String,
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("hash", &self.hash()).finish_non_exhaustive()
    }
}

impl Default for Tracer {
    fn default() -> Self {
        let hasher = SipHasher13::new_with_keys(0, 0);
        Self { is_off: false, hasher, lines: None, error: None, peer: String::new() }
    }
}

impl Tracer {
    /// Creates a tracer that records nothing, so its hash never changes.
    ///
    /// Use it for large simulations whose hashes are not compared. Hashing all traffic takes a tenth of the run time.
    #[must_use]
    pub fn off() -> Self {
        Self { is_off: true, ..Self::default() }
    }

    /// Creates a tracer that also writes one line per step.
    ///
    /// A line has six columns, separated by spaces:
    ///
    /// 1. The time in microseconds.
    /// 2. The index of the process.
    /// 3. The kind of step.
    /// 4. The peer's address, the stream id, or `-`.
    /// 5. The number of bytes, or the sequence number of an application event.
    /// 6. A checksum of the bytes.
    ///
    /// For a datagram, the kind is one of these:
    ///
    /// - `send`: sent normally.
    /// - `doubled`: sent, and will arrive twice.
    /// - `lost`: lost at random.
    /// - `nowhere`: no process has the destination address.
    /// - `cut`: dropped on a cut link.
    /// - `waits`: queued until the link opens.
    /// - `overflow`: dropped by a full queue.
    /// - `packet`: received.
    /// - `missed`: arrived at a process that is down or whose receive queue is full.
    pub fn with_lines(lines: impl Write + Send + 'static) -> Self {
        Self { lines: Some(Box::new(lines)), ..Self::default() }
    }

    /// The hash of all steps so far.
    #[must_use]
    pub fn hash(&self) -> Hash {
        Hash(self.hasher.finish128().as_u128())
    }

    /// Writes out the buffered lines.
    ///
    /// # Errors
    ///
    /// Returns the first error that occurred while writing a line or flushing.
    pub fn flush(&mut self) -> io::Result<()> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        self.lines.as_mut().map_or(Ok(()), Write::flush)
    }

    pub(crate) fn record(&mut self, at: Instant, process: ProcessId, step: Step<'_>) {
        if self.is_off {
            return;
        }
        let (tag, name) = step.tag();
        let bytes = step.bytes();
        let detail = if let Step::Event(number) = step { number } else { bytes.len() as u64 };
        self.peer.clear();
        write!(self.peer, "{}", step.peer()).expect("a string takes everything");
        let mut head = [0; 33];
        head[0] = tag;
        head[1..9].copy_from_slice(&at.as_micros().to_be_bytes());
        head[9..17].copy_from_slice(&(process.index() as u64).to_be_bytes());
        head[17..25].copy_from_slice(&detail.to_be_bytes());
        head[25..].copy_from_slice(&(self.peer.len() as u64).to_be_bytes());
        self.hasher.write(&head);
        self.hasher.write(self.peer.as_bytes());
        self.hasher.write(bytes);
        if let Some(lines) = &mut self.lines {
            let written = writeln!(
                lines,
                "{:>12} {:>5} {name:<9} {:<21} {detail:>6} {:016x}",
                at.as_micros(),
                process.index(),
                self.peer,
                checksum(bytes),
            );
            if let Err(error) = written {
                self.error.get_or_insert(error);
                self.lines = None;
            }
        }
    }
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut hasher = siphasher::sip::SipHasher13::new_with_keys(0, 0);
    hasher.write(bytes);
    hasher.finish()
}
