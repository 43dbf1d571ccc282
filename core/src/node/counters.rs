//! The methods that read the counters and the queue sizes of a [`Node`].

use super::Node;
use crate::datagram::Datagram;
use crate::stats::Stats;

/// # Counters and queue sizes
impl Node {
    /// Counters of the node.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.cx.stats
    }

    /// Returns Lifeguard's local health score, from 0 (healthy) to `awareness_max - 1`.
    ///
    /// A probe may take `score + 1` probe intervals, so a slow node waits longer before it suspects a member.
    #[must_use]
    #[doc(alias("awareness", "lifeguard"))]
    pub fn health(&self) -> u32 {
        self.membership.health()
    }

    /// Number of rumours that wait to be sent again.
    #[must_use]
    pub fn rumors_waiting(&self) -> usize {
        self.broadcast.rumors_waiting()
    }

    /// Number of membership updates that wait to be sent.
    #[must_use]
    pub fn updates_waiting(&self) -> usize {
        self.membership.updates_waiting()
    }

    /// Returns the total size in bytes of the three queues of rumours.
    ///
    /// One queue holds rumours that are ready to be sent. The second holds rumours whose retransmission is delayed, and
    /// the third holds rumours for plain memberlist members. Each queue is limited to
    /// [`Config::rumor_queue_bytes_max`](crate::Config::rumor_queue_bytes_max).
    #[must_use]
    pub fn rumor_bytes_waiting(&self) -> usize {
        self.broadcast.bytes_waiting()
    }

    /// Returns the total size in bytes of the payloads that are cached so that other members can request them.
    #[must_use]
    pub fn payload_bytes_kept(&self) -> usize {
        self.broadcast.bytes_kept()
    }

    /// Bytes of the payloads that the relay route holds; see
    /// [`ExtraConfig::relay_bytes_max`](crate::ExtraConfig::relay_bytes_max).
    #[must_use]
    pub fn relay_bytes(&self) -> usize {
        self.broadcast.relay_figures().bytes
    }

    /// Number of remembered rumours, which prevent duplicates: at most twice
    /// [`Config::seen_max`](crate::Config::seen_max).
    #[must_use]
    pub fn rumors_remembered(&self) -> usize {
        self.broadcast.seen_count()
    }

    /// Bytes in the buffers of all streams.
    #[must_use]
    pub fn stream_bytes(&self) -> usize {
        self.streams.buffered()
    }

    /// Number of events that wait to be polled, not counting [`EventKind::Resync`](crate::EventKind::Resync).
    #[must_use]
    pub fn events_waiting(&self) -> usize {
        self.cx.events.len()
    }

    /// Number of received broadcasts that become events as soon as the waiting events have been polled.
    #[must_use]
    #[doc(hidden)]
    pub fn rumors_ready(&self) -> usize {
        self.broadcast.rumors_ready()
    }

    /// Number of seeds that have not answered yet.
    #[must_use]
    pub fn seeds_waiting(&self) -> usize {
        self.membership.seeds_waiting()
    }

    /// Number of open streams, in both directions.
    #[must_use]
    pub fn streams_open(&self) -> usize {
        self.streams.len()
    }

    /// Content and cause of the last [`Output::Send`](crate::output::Output::Send), for traces.
    #[must_use]
    pub fn last_datagram(&self) -> &Datagram {
        &self.cx.datagram
    }
}
