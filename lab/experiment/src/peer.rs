//! Reaction of a measured member to writes and rumours, and its trace. Processes with sockets and the simulator share
//! this code. Pure except for writing the trace; the current time is a parameter.

use core::fmt::Debug;
use core::net::SocketAddr;
use std::io::Write;

use bytes::Bytes;
use kv_config::Mode;
use kv_store::plain::Version;
use kv_thesis::{Arrival, Observer as _, Wall};
use rumormill::{BroadcastError, Instant, Node};

use crate::replica::{Replica, WriteError};
use crate::trace::{Recorder, RumorTag, TraceWriter, tag};

/// A replica with the trace of its node's rumours.
#[derive(Debug)]
pub struct Peer<W: Write> {
    mode: Mode,
    /// Data of the member.
    pub replica: Replica,
    /// Recorder of the trace.
    pub recorder: Recorder<W>,
    created: Option<RumorTag>,
}

impl<W: Write + Debug> Peer<W> {
    /// Creates an empty replica without a node, until [`adopt`](Self::adopt).
    #[must_use]
    pub fn new(mode: Mode, trace: Option<TraceWriter<W>>) -> Self {
        let (replica, recorder) = (Replica::new(mode, b""), Recorder::new(mode, trace));
        Self { mode, replica, recorder, created: None }
    }

    /// Assigns the replica to a node, and begins the trace with a label.
    pub fn adopt(&mut self, wall: Wall, node: &Node, label: &str) {
        self.belong_to(node);
        self.recorder.on_start(wall, node, label);
    }

    /// Assigns the replica to its restarted node, and continues the trace.
    pub(crate) fn adopt_again(&mut self, wall: Wall, node: &Node) {
        self.belong_to(node);
        self.recorder.mark(wall, node);
    }

    fn belong_to(&mut self, node: &Node) {
        self.replica = Replica::new(self.mode, node.local().name.as_bytes());
    }

    /// Id of the rumour sent by the last [`write`](Self::write).
    #[must_use]
    pub const fn created(&self) -> Option<RumorTag> {
        self.created
    }

    /// State to send in push/pulls, if changed since the last call.
    pub fn news(&mut self) -> Option<Bytes> {
        self.replica.take_changed().then(|| self.state())?
    }

    /// State to send in push/pulls. `None` if the state exceeds the maximum length.
    #[must_use]
    pub fn state(&self) -> Option<Bytes> {
        let state = self.replica.state();
        state.inspect_err(|error| tracing::error!(%error, "cannot encode the state; push/pulls send the previous one")).ok()
    }

    /// Writes a key, or deletes it if `value` is `None`, and broadcasts the change.
    ///
    /// # Errors
    ///
    /// [`WriteError`] if nothing changed.
    pub fn write(
        &mut self,
        wall: Wall,
        node: &mut Node,
        now: Instant,
        key: &[u8],
        value: Option<Bytes>,
    ) -> Result<Version, WriteError> {
        let write = self.replica.prepare(wall.ms(), key, value, node.broadcast_len_max())?;
        match node.broadcast(now, write.channel, &write.payload) {
            Ok(id) => {
                self.recorder.on_created(wall, &id, &write.payload);
                self.created = Some(tag(&id));
            }
            // No other member has a store. Members that join later receive the whole state.
            Err(BroadcastError::NotUnderstood) => {}
            Err(BroadcastError::TooLarge { len, max }) => {
                return Err(WriteError::TooLarge { len, max });
            }
            Err(_) => return Err(WriteError::Leaving),
        }
        self.replica.commit(wall.ms(), write)
    }

    /// Applies a rumour received for the first time.
    pub fn receive(&mut self, wall: Wall, arrival: &Arrival<'_>) {
        if let Err(error) = self.replica.receive(wall.ms(), arrival.channel, arrival.payload) {
            tracing::warn!(from = %arrival.from, %error, "a message was not applied");
        }
        self.recorder.on_arrival(wall, arrival);
    }

    /// Merges the state received in a push/pull.
    pub(crate) fn merge_state(&mut self, wall: Wall, from: SocketAddr, state: &[u8]) {
        match self.replica.merge_state(wall.ms(), state) {
            Ok(0) => {}
            Ok(refused) => {
                tracing::warn!(%from, refused, "entries of a peer's state were not applied");
            }
            Err(error) => tracing::warn!(%from, %error, "cannot decode the state of a peer"),
        }
    }
}
