//! The current sizes of a [`Node`]'s queues and buffers.

use core::fmt;

use super::Node;

/// The current sizes of a node's queues and buffers; see [`Node::gauges`].
///
/// Each size is computed only when you ask for it, so reading one gauge after every datagram is cheap.
#[derive(Clone, Copy)]
pub struct Gauges<'a>(pub(super) &'a Node);

impl fmt::Debug for Gauges<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gauges")
            .field("rumors_waiting", &self.rumors_waiting())
            .field("updates_waiting", &self.updates_waiting())
            .field("rumor_bytes_waiting", &self.rumor_bytes_waiting())
            .field("payload_bytes_kept", &self.payload_bytes_kept())
            .field("relay_bytes", &self.relay_bytes())
            .field("rumors_remembered", &self.rumors_remembered())
            .field("stream_bytes", &self.stream_bytes())
            .field("events_waiting", &self.events_waiting())
            .field("rumors_ready", &self.rumors_ready())
            .field("seeds_waiting", &self.seeds_waiting())
            .field("streams_open", &self.streams_open())
            .finish()
    }
}

impl Gauges<'_> {
    /// Number of rumours that wait to be sent again.
    #[must_use]
    pub fn rumors_waiting(self) -> usize {
        self.0.broadcast.rumors_waiting()
    }

    /// Number of membership updates that wait to be sent.
    #[must_use]
    pub fn updates_waiting(self) -> usize {
        self.0.membership.updates_waiting()
    }

    /// Returns the total size in bytes of the three queues of rumours.
    ///
    /// One queue holds rumours that are ready to be sent. The second holds rumours whose retransmission is delayed, and
    /// the third holds rumours for plain memberlist members. Each queue is limited to
    /// [`Config::rumor_queue_bytes_max`](crate::Config::rumor_queue_bytes_max).
    #[must_use]
    pub fn rumor_bytes_waiting(self) -> usize {
        self.0.broadcast.bytes_waiting()
    }

    /// Returns the total size in bytes of the payloads that are cached so that other members can request them.
    #[must_use]
    pub fn payload_bytes_kept(self) -> usize {
        self.0.broadcast.bytes_kept()
    }

    /// Bytes of the payloads that the relay route holds; see
    /// [`Config::relay_bytes_max`](crate::Config::relay_bytes_max).
    #[must_use]
    pub fn relay_bytes(self) -> usize {
        self.0.broadcast.relay_figures().bytes
    }

    /// Number of remembered rumours, which prevent duplicates: at most twice
    /// [`Config::seen_max`](crate::Config::seen_max).
    #[must_use]
    pub fn rumors_remembered(self) -> usize {
        self.0.broadcast.seen_count()
    }

    /// Bytes in the buffers of all streams.
    #[must_use]
    pub fn stream_bytes(self) -> usize {
        self.0.streams.buffered()
    }

    /// Number of events that wait to be polled, not counting [`EventKind::Resync`](crate::EventKind::Resync).
    #[must_use]
    pub fn events_waiting(self) -> usize {
        self.0.cx.events.len()
    }

    /// Number of received broadcasts that become events as soon as the waiting events have been polled.
    #[must_use]
    pub fn rumors_ready(self) -> usize {
        self.0.broadcast.rumors_ready()
    }

    /// Number of seeds that have not answered yet.
    #[must_use]
    pub fn seeds_waiting(self) -> usize {
        self.0.membership.seeds_waiting()
    }

    /// Number of open streams, in both directions.
    #[must_use]
    pub fn streams_open(self) -> usize {
        self.0.streams.len()
    }
}
