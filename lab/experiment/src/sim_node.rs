//! Simulated node of an experiment, with the same replica and trace as a process, in virtual time.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use bytes::Bytes;
use kv_store::plain::Version;
use kv_thesis::{Arrival, CHANNEL, Observer as _, Wall};
use rumormill::{Datagram, Event, EventKind, Instant};
use rumormill_sim::{App, Ctl};

use crate::peer::Peer;
use crate::replica::WriteError;
use crate::trace::{RumorTag, tag};
use crate::trace_file::TraceFile;

/// Wall clock at the start of every simulation: 2023-11-14T22:13:20Z.
const EPOCH_NS: u64 = 1_700_000_000_000_000_000;

/// Application of a simulated node.
#[derive(Debug)]
pub struct SimNode {
    /// Replica with its trace.
    pub peer: Peer<TraceFile>,
    rumors: BTreeSet<RumorTag>,
}

impl SimNode {
    /// Creates a node with an empty replica.
    #[must_use]
    pub const fn new(peer: Peer<TraceFile>) -> Self {
        Self { peer, rumors: BTreeSet::new() }
    }

    /// Returns whether the node created or received a rumour.
    #[must_use]
    pub fn has(&self, rumor: RumorTag) -> bool {
        self.rumors.contains(&rumor)
    }

    /// Writes a key, or deletes it if `value` is `None`, and broadcasts the change.
    ///
    /// # Errors
    ///
    /// [`WriteError`] if nothing changed.
    pub fn write(
        &mut self,
        ctl: &mut Ctl<'_>,
        key: &[u8],
        value: Option<Bytes>,
    ) -> Result<Version, WriteError> {
        let peer = &mut self.peer;
        let version = ctl.call(|node, now| peer.write(wall(now), node, now, key, value))?;
        self.rumors.extend(peer.created());
        Ok(version)
    }
}

/// Converts virtual time to wall clock time.
#[must_use]
pub fn wall(now: Instant) -> Wall {
    Wall(EPOCH_NS + now.as_micros() * 1_000)
}

impl App for SimNode {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { id, channel, hop, via, payload } => {
                let arrival = Arrival { id: &id, channel, payload: &payload, from: via, hop };
                self.peer.receive(wall(ctl.now()), &arrival);
                self.rumors.insert(tag(&id));
            }
            EventKind::PeerState { from, channel: CHANNEL, bytes, .. } => {
                self.peer.merge_state(wall(ctl.now()), from, &bytes);
            }
            _ => {}
        }
    }

    fn on_datagram(&mut self, now: Instant, to: SocketAddr, len: usize, datagram: &Datagram) {
        self.peer.recorder.on_datagram(wall(now), to, len, datagram);
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if let Some(state) = self.peer.news() {
            ctl.call(|node, _| node.set_channel_state(CHANNEL, state));
        }
    }
}
