//! Shared context of a node's parts: the time, the parameters, random numbers, and the queues for outgoing messages and
//! events.
//!
//! A separate field of the node, so that a part can be borrowed mutably while it reports events, queues datagrams and
//! counts.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::config::Params;
use crate::datagram::{Cause, Datagram};
use crate::event::{EventKind, EventQueue};
use crate::hash::Keyed;
use crate::identity::{AskId, BootEpoch, SeqNo};
use crate::log::{log_fact, trace};
use crate::outbox::{Intent, Outbox};
use crate::output::Output;
use crate::packing::Packing;
use crate::rng::{Rng, RngStream, Rngs};
use crate::stats::Stats;
use crate::time::Instant;
use crate::wire::Full;
use crate::wire::packet::{Checksum, PacketWriter};

/// State shared by all parts of a node; passed as `cx`.
#[derive(Debug)]
pub(crate) struct Context {
    /// Time of the last call.
    pub(crate) now: Instant,
    /// The deadline last handed out, to measure the runtime's lag.
    announced_deadline: Option<Instant>,
    pub(crate) params: Params,
    pub(crate) packing: Packing,
    pub(crate) rngs: Rngs,
    pub(crate) pings: PingNumbers,
    pub(crate) outbox: Outbox,
    pub(crate) events: EventQueue,
    pub(crate) stats: Stats,
    /// Arrival time of the last datagram or stream that no key decrypted.
    pub(crate) undecryptable_at: Option<Instant>,
    /// Arrival time of the last datagram with another label.
    pub(crate) label_mismatch_at: Option<Instant>,
    /// Cause and content of the datagram that is being composed, or was composed last.
    pub(crate) datagram: Datagram,
    /// Number of the next question to the application.
    next_ask: u64,
}

impl Context {
    pub(crate) fn new(now: Instant, params: Params, rng_seed: [u8; 32], mut rngs: Rngs) -> Self {
        let nonce_rng = Rng::child(rng_seed, RngStream::Nonces);
        let count = rngs.membership.next_u32();
        Self {
            now,
            announced_deadline: None,
            packing: Packing::new(params.keyring.clone(), nonce_rng),
            rngs,
            pings: PingNumbers { count, hash: Keyed::new(rng_seed, 3) },
            outbox: Outbox::default(),
            events: EventQueue::new(params.events_max),
            stats: Stats::default(),
            undecryptable_at: None,
            label_mismatch_at: None,
            datagram: Datagram::default(),
            next_ask: 0,
            params,
        }
    }

    /// Advances the time to `now`, never backwards, and measures the runtime's lag. If the lag exceeds the probe
    /// timeout, returns the time for which the process may have been paused.
    pub(crate) fn advance(&mut self, now: Instant) -> Option<Duration> {
        if now < self.now {
            self.stats.clock_regressions += 1;
            return None;
        }
        let last = core::mem::replace(&mut self.now, now);
        let promised = self.announced_deadline.take_if(|promised| *promised <= now)?;
        self.stats.lag = now.saturating_since(promised);
        self.stats.lag_max = self.stats.lag_max.max(self.stats.lag);
        (self.stats.lag >= self.params.probe_timeout).then(|| now.saturating_since(last))
    }

    /// Records the deadline given to the runtime. If it has passed already, the lag counts from now.
    pub(crate) fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.announced_deadline = deadline.map(|at| at.max(self.now));
    }

    /// Queues an event for the application.
    pub(crate) fn emit(&mut self, fact: EventKind) {
        log_fact(&fact);
        self.stats.events_dropped += self.events.push(self.now, fact);
    }

    /// Counts a sign that an earlier boot had this node's epoch, and reports the first sign.
    pub(crate) fn report_reused_epoch(&mut self, epoch: BootEpoch) {
        self.stats.boot_epoch_reuses += 1;
        if self.stats.boot_epoch_reuses == 1 {
            self.emit(EventKind::BootEpochReused { epoch });
        }
    }

    /// Returns the id for a new question to the application.
    pub(crate) const fn take_ask_id(&mut self) -> AskId {
        let id = AskId(self.next_ask);
        self.next_ask += 1;
        id
    }

    /// Counts a datagram or a stream that no key decrypts, and records its arrival time.
    pub(crate) const fn count_undecryptable(&mut self) {
        self.stats.undecryptable += 1;
        self.undecryptable_at = Some(self.now);
    }

    /// Queues an action. Returns `false` if the outbox is full and the action was dropped.
    #[inline]
    pub(crate) fn intend(&mut self, intent: Intent) -> bool {
        let is_full = self.outbox.push(intent).is_err();
        self.stats.outbox_overflows += u64::from(is_full);
        !is_full
    }

    // ── Layers ──────────────────────────────────────────────────────────────────────────────────

    /// Begins a datagram.
    pub(crate) fn writer<'b>(&self, buf: &'b mut [u8], checksum: Checksum) -> PacketWriter<'b> {
        self.packing.writer(&self.params, buf, checksum)
    }

    /// Encodes a request for a stream, with all layers.
    pub(crate) fn frame_request(&mut self, message: Vec<u8>) -> Vec<u8> {
        self.packing.request(&self.params, message)
    }

    /// Returns whether a user message, its type byte included, fits a datagram of ours alone.
    pub(crate) fn fits_datagram(&self, message_len: usize) -> bool {
        message_len + self.packing.datagram_overhead(&self.params) <= self.params.packet_size_max()
    }

    /// The largest payload of one user message that fits a datagram behind a header of our own.
    pub(crate) fn datagram_room(&self, header: usize) -> usize {
        let around = self.packing.datagram_overhead(&self.params) + 1 + header;
        self.params.packet_size_max().saturating_sub(around)
    }

    /// Completes a datagram and counts it; `None` if nothing was written.
    pub(crate) fn finish(
        &mut self,
        to: SocketAddr,
        writer: &mut PacketWriter<'_>,
    ) -> Option<Output> {
        let len = self.packing.finish(&self.params, writer);
        if len == 0 {
            return None;
        }
        self.stats.packets_sent += 1;
        self.stats.bytes_sent += len as u64;
        let copies = self.datagram.copies();
        match self.datagram.cause {
            Cause::Tick => self.stats.rumor_copies_tick += copies,
            Cause::Forward => self.stats.rumor_copies_forwarded += copies,
            // `count_supplied` counts such copies, because the kind of repair is known there.
            Cause::Repair => {}
            Cause::Control => {
                self.stats.control_sent += 1;
                self.stats.control_bytes_sent += len as u64;
            }
            _ => self.stats.rumor_copies_piggybacked += copies,
        }
        trace!(%to, len, cause = ?self.datagram.cause, "datagram sent");
        Some(Output::Send { to, len })
    }

    /// Counts a datagram that cannot be sent for lack of room.
    pub(crate) fn expect_fit(&mut self, written: Result<(), Full>) -> Option<()> {
        self.stats.packets_unfit += u64::from(written.is_err());
        written.ok()
    }
}

/// Numbers of pings. An answer counts if it has the number of a ping, so the next number must be unpredictable.
#[derive(Debug)]
pub(crate) struct PingNumbers {
    count: u32,
    hash: Keyed,
}

impl PingNumbers {
    pub(crate) fn next(&mut self) -> SeqNo {
        self.count = self.count.wrapping_add(1);
        let [a, b, c, d, ..] = self.hash.bytes(&self.count.to_be_bytes()).to_be_bytes();
        SeqNo(u32::from_be_bytes([a, b, c, d]))
    }
}

#[cfg(test)]
impl Context {
    /// Returns the context of a node with [`Params::quick`] at time zero.
    pub(crate) fn sample() -> Self {
        let rngs = Rngs::new([1; 32], Rng::child([1; 32], RngStream::Membership));
        Self::new(Instant::ZERO, Params::quick(), [1; 32], rngs)
    }
}
